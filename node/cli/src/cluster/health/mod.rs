//! `cluster health`: whether a cluster has all its redundancy, and whether a node may be stopped now.

mod observe;
mod report;
mod tiered;

use std::time::Duration;

use highwater_program::terminal::table::{Table, list, print_line};
use tokio::time::{Instant, sleep};

use self::observe::Observation;
use self::report::{Report, Status};
use crate::admin::Admin;
use crate::error::CliError;
use crate::json;
use crate::options::ClientOptions;
use crate::size::format_size;

/// A broker or controller that takes longer than this to respond counts as unreachable.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(5);
/// Interval between two checks with `--wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The flags of `cluster health`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Exit 0 if these nodes can be stopped together now: every partition keeps min.insync.replicas, and the quorum
    /// keeps a majority. Other problems do not affect the exit code.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    can_stop: Vec<i32>,
    /// With --can-stop, disregard partitions that have no more replicas than min.insync.replicas, such as those with a
    /// single replica: no broker of theirs can ever be stopped without an outage.
    #[arg(long, requires = "can_stop")]
    ignore_unreplicated: bool,
    /// Also fail on warnings, such as a rack whose loss would stop a partition.
    #[arg(long, conflicts_with = "can_stop")]
    strict: bool,
    /// Repeat the check for up to this long, until it passes.
    #[arg(long, value_name = "SECONDS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=86_400))]
    wait: u64,
    /// A disk that is fuller than this is a problem.
    #[arg(long, value_name = "PERCENT", default_value_t = 90, value_parser = clap::value_parser!(u8).range(0..=100))]
    disk_used_max: u8,
    #[command(flatten)]
    client: ClientOptions,
}

/// Runs the subcommand.
pub async fn run(args: &Args) -> Result<(), CliError> {
    let deadline = Instant::now() + Duration::from_secs(args.wait);
    let report = loop {
        let outcome = check(args).await;
        let is_final = match &outcome {
            Ok(report) => passes(report, args.strict),
            Err(error) => matches!(error, CliError::NotFound(_)),
        };
        if is_final || Instant::now() >= deadline {
            break outcome?;
        }
        sleep(POLL_INTERVAL).await;
    };
    let printed = if args.client.json { json::print(&report) } else { print(&report) };
    // The result takes precedence, because a closed pipe alone would count as success.
    if passes(&report, args.strict) { Ok(printed?) } else { Err(CliError::No) }
}

async fn check(args: &Args) -> Result<Report, CliError> {
    let timeout = RESPONSE_TIME_MAX.min(Duration::from_secs(args.client.timeout));
    let observation = Observation::read(&mut Admin::with_timeout(&args.client, timeout)).await?;
    if let Some(unknown) = args.can_stop.iter().find(|node| observation.lacks_node(**node)) {
        return Err(CliError::NotFound(format!("there is no node {unknown}; see `highwater quorum status`")));
    }
    let mut report = Report::of(&observation, args.disk_used_max);
    if !args.can_stop.is_empty() {
        report.can_stop = Some(report::can_stop(&observation, &args.can_stop, args.ignore_unreplicated));
    }
    Ok(report)
}

fn passes(report: &Report, is_strict: bool) -> bool {
    let is_healthy = report.status == Status::Healthy && (!is_strict || report.warnings.is_empty());
    report.can_stop.as_ref().map_or(is_healthy, |stop| stop.safe)
}

fn print(report: &Report) -> std::io::Result<()> {
    print_line(&format!("Cluster {} is {}", report.cluster_id, report.status.name()))?;
    report.problems.iter().try_for_each(|problem| print_line(&format!("  {problem}")))?;
    report.warnings.iter().try_for_each(|warning| print_line(&format!("  warning: {warning}")))?;
    print_line("")?;
    print_brokers(report)?;
    print_line("")?;
    let partitions = &report.partitions;
    print_line(&format!(
        "Partitions: {} in all, {} without a leader, {} below min.insync.replicas, {} under-replicated, {} being \
         reassigned",
        partitions.total,
        partitions.leaderless.len(),
        partitions.under_min_isr.len(),
        partitions.under_replicated.len(),
        partitions.reassigning
    ))?;
    print_line(&match &report.quorum {
        Some(quorum) => {
            format!(
                "Quorum: leader {}, voters {}, in sync {}",
                quorum.leader,
                list(&quorum.voters),
                list(&quorum.in_sync)
            )
        }
        None => "Quorum: unknown".to_owned(),
    })?;
    if let Some(tiered) = &report.tiered_storage {
        print_line(&format!("Tiered storage: {tiered}"))?;
        if let Some(generation) = tiered.generation() {
            print_line(&format!("Generation: {generation}"))?;
        }
    }
    let Some(stop) = &report.can_stop else { return Ok(()) };
    let noun = if stop.nodes.len() == 1 { "Node" } else { "Nodes" };
    let verb = if stop.safe { "can" } else { "cannot" };
    print_line(&format!("\n{noun} {} {verb} be stopped safely now", list(&stop.nodes)))?;
    stop.reasons.iter().try_for_each(|reason| print_line(&format!("  {reason}")))
}

fn print_brokers(report: &Report) -> std::io::Result<()> {
    let mut table = Table::new(&[
        "BROKER",
        "ADDRESS",
        "RACK",
        "STATE",
        "REPLICAS",
        "LEADERS",
        "SIZE",
        "DISK USED",
        "ON DISK",
        "FREE",
    ]);
    for broker in &report.brokers {
        table.row(vec![
            broker.id.to_string(),
            format!("{}:{}", broker.host, broker.port),
            broker.rack.clone().unwrap_or_default(),
            broker.state.to_owned(),
            broker.replicas.to_string(),
            broker.leaders.to_string(),
            broker.bytes.map_or("-".to_owned(), format_size),
            broker.disk_used_percent.map_or("-".to_owned(), |percent| format!("{percent}%")),
            broker.allocated_bytes.map_or("-".to_owned(), format_size),
            broker.disk_free_bytes.map_or("-".to_owned(), format_size),
        ]);
    }
    table.print("")
}
