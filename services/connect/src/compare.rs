//! `connect compare`: says whether the source cluster of a mirror can be switched off.

use std::cell::Cell;
use std::io::{self, Write as _};
use std::time::Duration;

use highwater_connect_api::{Error, ErrorKind};
use highwater_connect_mirror::{Finding, Progress, Report, compare};
use highwater_connect_worker::Scope;
use highwater_program::failure::Failure;
use highwater_program::terminal::json;
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::config::{Environment, Sources, WorkerConfig};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    sources: Sources,
    /// Print the result as one JSON object.
    #[arg(long)]
    json: bool,
}

/// Fails if the clusters differ.
pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    let config = WorkerConfig::load(&args.sources, &Environment::read())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let report = runtime.block_on(read_clusters(&config)).map_err(|error| match error.kind {
        ErrorKind::Config => Failure::usage(error),
        ErrorKind::Data | ErrorKind::Unavailable | ErrorKind::Failed => Failure::failed(error),
    })?;

    if args.json {
        json::print(&to_json(&report))?;
    } else {
        print(&report)?;
    }

    match report.differences.len() {
        0 => Ok(()),
        count => Err(Failure::failed(format_args!("do not switch the source cluster off; differences: {count}"))),
    }
}

async fn read_clusters(config: &WorkerConfig) -> Result<Report, Error> {
    let mut connectors = Vec::new();
    for (_, connector) in config.connectors.values() {
        connectors.push(config.providers.resolve(connector, &Scope::Operator)?);
    }

    let due_at = Cell::new(Instant::now());
    let show = |Progress { partitions, partitions_total, records, .. }| {
        if due_at.get() <= Instant::now() {
            due_at.set(Instant::now() + PROGRESS_INTERVAL);
            _ = writeln!(io::stderr(), "{partitions} of {partitions_total} partitions done, {records} records read");
        }
    };
    compare(&connectors, config.client_keys(), &show).await
}

fn print(report: &Report) -> io::Result<()> {
    for (label, findings) in [("note", &report.notes), ("difference", &report.differences)] {
        for Finding { area, subject, message } in findings {
            print_line(&one_line(&format!("{label}: {area}: {subject}: {message}")))?;
        }
    }

    let Progress { partitions, records, groups, schemas, .. } = report.compared;
    print_line(&format!("partitions: {partitions}, records read: {records}, groups: {groups}, schemas: {schemas}"))?;
    if report.differences.is_empty() {
        let condition = if report.notes.is_empty() { "" } else { ", if the notes are as you expect" };
        print_line(&format!("the source cluster can be switched off{condition}"))?;
    }
    Ok(())
}

fn to_json(report: &Report) -> Value {
    let entry =
        |finding: &Finding| json!({"area": finding.area, "subject": finding.subject, "message": finding.message});
    json!({
        "can_switch_off": report.differences.is_empty(),
        "differences": report.differences.iter().map(entry).collect::<Value>(),
        "notes": report.notes.iter().map(entry).collect::<Value>(),
        "partitions": report.compared.partitions,
        "records_read": report.compared.records,
        "groups": report.compared.groups,
        "schemas": report.compared.schemas,
    })
}
