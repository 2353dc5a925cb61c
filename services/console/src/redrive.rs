//! Redrives a share group's dead letters as the caller.
//!
//! Each line of the response has the counts so far. The last one has `is_complete`, or is an error. If the page goes
//! away, the run stores its position and stops.

use std::future::poll_fn;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_client_machine::{Target, TopicPartition};
use highwater_client_session::{RequestError, Timer};
use highwater_http::Stream;
use highwater_redrive::{Cause, Driver, Options, RedriveError, Report, Scan};
use highwater_rest::reading::FetchEvent;
use highwater_rest::{Failure, Lease};
use highwater_wire::{AnyRequest, RequestMessage};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, lines_head};
use crate::groups;
use crate::reader::Reader;

/// How long requests are retried without progress.
const TIMEOUT: Duration = Duration::from_secs(30);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// Names a checkbox of the dialog in `web/pages/share-group.js`.
const SKIP_ADVICE: &str = "To continue, select “Skip what has been deleted”.";

#[derive(Deserialize)]
struct Redrive {
    group: String,
    from_beginning: bool,
    #[serde(default)]
    skips_deleted: bool,
}

struct ConsoleDriver<'a> {
    call: &'a Call,
    session: Lease,
    stream: &'a mut dyn Stream,
    /// When the last line was written; `None` until the response has begun.
    written_at: Option<Instant>,
}

pub(crate) async fn preview(call: &Call, stream: &mut dyn Stream) -> Result<(), Failure> {
    respond(call, stream, true).await
}

pub(crate) async fn run(call: &Call, stream: &mut dyn Stream) -> Result<(), Failure> {
    respond(call, stream, false).await
}

async fn respond(call: &Call, stream: &mut dyn Stream, is_dry_run: bool) -> Result<(), Failure> {
    let Redrive { group, from_beginning, skips_deleted } = call.body()?;
    // Otherwise even a preview could create the offsets topic.
    groups::locate(call, &group).await?;

    let options =
        Options { group: &group, is_dry_run, from_beginning, copies_at: None, skips_deleted, timeout: TIMEOUT };
    let mut driver = ConsoleDriver { call, session: call.session()?, stream, written_at: None };
    let mut report = Report::default();
    let outcome = highwater_redrive::run(&mut driver, options, &mut report).await.map_err(failure_of);
    if outcome.is_err() && driver.written_at.is_none() {
        return outcome;
    }

    driver.write(json!({"report": report, "is_complete": outcome.is_ok()})).await;
    if let Err(failure) = outcome {
        driver.write(json!({"error_code": failure.error_code, "message": failure.message})).await;
    }
    Ok(())
}

impl ConsoleDriver<'_> {
    /// Returns whether the page is still there.
    async fn write(&mut self, line: Value) -> bool {
        if self.written_at.replace(self.instant()).is_none() {
            self.stream.begin(lines_head(200));
        }
        let is_open = poll_fn(|context| self.stream.poll_writable(context)).await.is_ok();
        if is_open {
            self.stream.write(format!("{line}\n").into());
        }
        is_open
    }
}

impl Driver for ConsoleDriver<'_> {
    async fn call<R>(&mut self, target: Target, request: R) -> Result<R::Response, Cause>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        self.session.call(target, request).await.map_err(|error| match error {
            RequestError::Call(error) => error.into(),
            RequestError::Malformed(_) => Cause::Other(error.to_string()),
        })
    }

    async fn read(&mut self, partition: &TopicPartition, scan: &mut Scan<'_>) -> Result<(), Cause> {
        let cause_of = |failure: Failure| Cause::Other(failure.message);
        let mut reader = Reader::new(self.call, partition, scan.position());
        while !scan.is_complete() {
            match reader.next().await.map_err(cause_of)? {
                FetchEvent::Records(mut backlog) => {
                    while !scan.is_complete()
                        && let Some(record) = backlog.next(&self.call.proxy).await.map_err(cause_of)?
                    {
                        scan.handle_record(&record);
                    }
                }
                FetchEvent::Rejected(failure) => return Err(cause_of(failure)),
                FetchEvent::Other(event) => scan.handle_event(&event)?,
            }
        }
        Ok(())
    }

    async fn report(&mut self, report: &Report) -> bool {
        let is_due = self.written_at.is_none_or(|at| self.instant() >= at + PROGRESS_INTERVAL);
        !is_due || self.write(json!({"report": report})).await
    }
}

impl Timer for ConsoleDriver<'_> {
    fn instant(&self) -> Instant {
        self.call.host().now().mono
    }

    async fn sleep(&self, duration: Duration) {
        self.call.host().sleep_until(self.instant() + duration).await;
    }
}

fn failure_of(RedriveError { action, cause }: RedriveError) -> Failure {
    let (error_code, reason) = match &cause {
        Cause::Rejected(code) => (Failure::of_kafka(*code, None).error_code, cause.to_string()),
        Cause::Call(_) | Cause::Busy | Cause::Unwritten(_) | Cause::Stopped => (503, cause.to_string()),
        Cause::UnreadTopic(_) | Cause::Other(_) => (422, cause.to_string()),
        // The messages of these name flags of the command line.
        Cause::Deleted | Cause::NoCopy(_) => (422, format!("a letter's record has been deleted. {SKIP_ADVICE}")),
        Cause::LettersDeleted(partition, offset) => {
            (422, format!("the letters below offset {offset} of {partition} were deleted unread. {SKIP_ADVICE}"))
        }
    };
    Failure::new(error_code, format_args!("Cannot {action}: {reason}"))
}
