//! `group redrive`: returns dead-lettered records to their share group.

use std::time::Duration;

use highwater_base::time::Instant;
use highwater_client::{Clock, Session, SessionError};
use highwater_client_machine::{Isolation, Operation, OutOfRange, Position, Target, TopicPartition};
use highwater_client_session::Timer;
use highwater_program::signals::Signals;
use highwater_program::terminal::table::{counted, print_line};
use highwater_redrive::{Cause, Driver, Options, RedriveError, Report, Scan};
use highwater_wire::{AnyRequest, RequestMessage};
use serde::Serialize;

use super::rejected;
use crate::error::CliError;
use crate::json;
use crate::options::ClientOptions;
use crate::progress::Progress;

/// How long a call waits for one broker before the leader or the coordinator is looked up again.
const CALL_TIMEOUT_MAX: Duration = Duration::from_secs(10);
const FETCH_BYTES_MAX: i32 = 1 << 20;

/// The arguments of `group redrive`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The share group. It may have active members.
    group: String,
    /// Count the dead letters without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Include the dead letters that earlier runs have redriven.
    #[arg(long)]
    from_beginning: bool,
    /// Where a record has been deleted, produce its letter's copy to the topic again. All readers of the topic get it.
    #[arg(long)]
    from_copies: bool,
    /// Give up the letters of deleted records that cannot be delivered, instead of failing at the first.
    #[arg(long)]
    skip_deleted: bool,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(Serialize)]
struct ReportRow<'a> {
    group: &'a str,
    dry_run: bool,
    #[serde(flatten)]
    report: Report,
}

struct CliDriver<'a> {
    options: &'a ClientOptions,
    session: Session,
    clock: Clock,
    signals: Signals,
    progress: Progress,
}

/// Redrives, and prints the counts even if it fails halfway.
pub async fn run(args: &Args) -> Result<(), CliError> {
    let mut config = args.client.config();
    config.call_timeout = config.call_timeout.min(CALL_TIMEOUT_MAX);
    let mut driver = CliDriver {
        options: &args.client,
        session: args.client.session_with(&config),
        clock: Clock::start(),
        signals: Signals::listen().map_err(|error| CliError::Failed(format!("cannot wait for signals: {error}")))?,
        progress: Progress::alone(),
    };
    let options = Options {
        group: &args.group,
        is_dry_run: args.dry_run,
        from_beginning: args.from_beginning,
        copies_at: args.from_copies.then(|| driver.clock.now().wall),
        skips_deleted: args.skip_deleted,
        timeout: Duration::from_secs(args.client.timeout),
    };

    let mut report = Report::default();
    let outcome = highwater_redrive::run(&mut driver, options, &mut report).await;
    driver.progress.clear();
    if outcome.is_ok() || report != Report::default() {
        print(args, report)?;
    }
    outcome.map_err(|error| match error {
        RedriveError { action, cause: Cause::Rejected(code) } => rejected(&action, code),
        error => CliError::Failed(error.to_string()),
    })
}

impl Driver for CliDriver<'_> {
    async fn call<R>(&mut self, target: Target, request: R) -> Result<R::Response, Cause>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        self.session.call(target, request).await.map_err(cause_of)
    }

    async fn read(&mut self, partition: &TopicPartition, scan: &mut Scan<'_>) -> Result<(), Cause> {
        let mut config = self.options.config();
        config.create_topics = false;
        config.consumer.isolation = Isolation::ReadUncommitted;
        config.consumer.out_of_range = OutOfRange::Earliest;
        config.consumer.fetch_bytes_max = FETCH_BYTES_MAX;
        config.consumer.fetch_sessions = false;

        // A session of its own, so that nothing is fetched while the leaders are busy.
        let mut session = self.options.session_with(&config);
        session.operate([Operation::Assign { partition: partition.clone(), from: Position::Offset(scan.position()) }]);
        while !scan.is_complete() {
            tokio::select! {
                outcome = advance(&mut session, scan) => outcome?,
                () = self.signals.next() => return Err(Cause::Stopped),
                () = tokio::time::sleep(config.call_timeout) => {
                    return Err(Cause::Other("its leader does not respond".to_owned()));
                }
            }
        }
        Ok(())
    }

    async fn report(&mut self, report: &Report) -> bool {
        self.progress.show(|_| counted(report.redriven as usize, "record"));
        tokio::select! {
            biased;
            () = self.signals.next() => false,
            () = std::future::ready(()) => true,
        }
    }
}

impl Timer for CliDriver<'_> {
    fn instant(&self) -> Instant {
        self.clock.mono()
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}

/// Consumes until the scan's position has moved.
async fn advance(session: &mut Session, scan: &mut Scan<'_>) -> Result<(), Cause> {
    let before = scan.position();
    while scan.position() == before {
        let event = session.next_event().await.map_err(cause_of)?;
        scan.handle_event(&event)?;
    }
    Ok(())
}

fn cause_of(error: SessionError) -> Cause {
    match error {
        SessionError::Call(error) => error.into(),
        SessionError::NoBroker(_) | SessionError::Refused(_) | SessionError::Answer(_) => {
            Cause::Other(CliError::from(error).to_string())
        }
    }
}

fn print(args: &Args, report: Report) -> Result<(), CliError> {
    if args.client.json {
        return Ok(json::print(&ReportRow { group: &args.group, dry_run: args.dry_run, report })?);
    }

    let verb = if args.dry_run { "Would redrive up to" } else { "Redrove" };
    print_line(&format!("{verb} {} to group {}", counted(report.redriven as usize, "record"), args.group))?;
    let skipped = [
        (report.unfinished, "the record is still unfinished"),
        (report.deleted, "the record has been deleted"),
        (report.duplicates, "duplicate"),
        (report.invalid, "malformed, or of a partition that the group does not read; --from-beginning tries again"),
    ];
    for (count, reason) in skipped.into_iter().filter(|(count, _)| *count > 0) {
        print_line(&format!("  {} skipped: {reason}", counted(count as usize, "letter")))?;
    }
    Ok(())
}
