//! `highwater connect snapshot`: sends a signal to a connector for change data capture.
//!
//! The signal travels in the connector's configuration, so it needs no table or topic, and is authorized and audited
//! like any edit. The task notes the outcome in its offsets, and the key is then removed again.

use std::thread::sleep;
use std::time::{Duration, Instant};

use highwater_http::Method::{Get, Patch};
use highwater_http::percent::encode;
use highwater_program::failure::Failure;
use serde_json::{Value, json};

use super::{Named, Options, cell, items};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    connector: Named,
    /// Names or regular expressions, as SCHEMA.TABLE or DATABASE.TABLE.
    #[arg(value_name = "TABLE", required_unless_present = "action")]
    tables: Vec<String>,
    /// Read only the rows that meet this SQL condition.
    #[arg(long = "where", value_name = "CONDITION", conflicts_with = "action")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    condition: Option<String>,
    /// Afterwards, have the sinks delete the rows that the tables no longer have.
    #[arg(long, conflicts_with_all = ["action", "condition"])]
    repair: bool,
    /// Like --repair, and send truncations first, which empty the copies until the rows have arrived.
    #[arg(long, conflicts_with_all = ["action", "condition"])]
    replace: bool,
    /// Cancel the snapshots of these tables, or of all.
    #[arg(long, group = "action")]
    stop: bool,
    /// Pause the snapshots. Changes are still streamed.
    #[arg(long, group = "action", conflicts_with = "tables")]
    pause: bool,
    /// Resume the paused snapshots.
    #[arg(long, group = "action", conflicts_with = "tables")]
    resume: bool,
}

pub(super) fn run(options: &Options, args: &Args) -> Result<(), Failure> {
    let connector = &args.connector;
    check_connector(options, connector)?;

    let (kind, action) = args.kind();
    let mut signal = json!({ "type": kind, "data": { "data-collections": args.tables } });
    if let Some(condition) = &args.condition {
        signal["data"]["additional-condition"] = json!(condition);
    }
    if args.repair {
        signal["data"]["repair"] = json!(true);
    }
    if args.replace {
        signal["data"]["replace"] = json!(true);
    }

    let id = u64::from_le_bytes(highwater_os::seed().map_err(Failure::failed)?);
    let key = format!("signal.request.{id}");
    let set = |value: Value| options.call(Patch, &connector.path("/config"), Some(&json!({ &key: value })));
    set(signal.to_string().into())?;

    let Some(outcome) = wait_for_outcome(options, connector, id)? else {
        return Err(Failure::failed(format_args!(
            "the task has not taken the request yet; it stays in the configuration as {key}, and runs once the task \
             does. `highwater connect status {}` shows whether it has failed",
            connector.name
        )));
    };
    set(Value::Null)?;

    if outcome != "accepted" {
        return Err(Failure::usage(outcome));
    }
    Ok(options.confirm(&connector.name, action)?)
}

impl Args {
    /// The signal's type, and the words that confirm it.
    fn kind(&self) -> (&'static str, &'static str) {
        match self {
            Self { stop: true, .. } => ("stop-snapshot", "stopped the snapshot of"),
            Self { pause: true, .. } => ("pause-snapshot", "paused the snapshot of"),
            Self { resume: true, .. } => ("resume-snapshot", "resumed the snapshot of"),
            Self { .. } => ("execute-snapshot", "requested a snapshot from"),
        }
    }
}

/// Fails unless the connector takes signals now, and a restart of its task does no harm.
fn check_connector(options: &Options, connector: &Named) -> Result<(), Failure> {
    let config = options.call(Get, &connector.path("/config"), None)?;
    let class = cell(&config["connector.class"]);
    let keys = options.call(Get, &format!("/connector-plugins/{}/config", encode(&class)), None)?;
    // Only Highwater's capture connectors have this key. Java's take no requests through their offsets.
    if !items(&keys).iter().any(|key| key["name"] == "snapshot.slice.ms") {
        return Err(Failure::usage(format_args!("{class} takes no requests for snapshots on this worker")));
    }

    if cell(&config["snapshot.mode"]).trim().eq_ignore_ascii_case("always") {
        return Err(Failure::usage(
            "with snapshot.mode=always this would read all tables; use a signalling table or topic",
        ));
    }

    let status = options.call(Get, &connector.path("/status"), None)?;
    match status["connector"]["state"].as_str() {
        Some("PAUSED" | "STOPPED") => Err(Failure::failed("the connector is paused or stopped; resume it first")),
        _ => Ok(()),
    }
}

/// What the task has made of a request; `None` after the timeout.
fn wait_for_outcome(options: &Options, connector: &Named, id: u64) -> Result<Option<String>, Failure> {
    let field = format!("request.{id}");
    let deadline = Instant::now() + Duration::from_secs(options.timeout);
    while Instant::now() < deadline {
        sleep(POLL_INTERVAL);
        let offsets = options.call(Get, &connector.path("/offsets"), None)?;
        let mut outcomes = items(&offsets["offsets"]).iter().map(|entry| &entry["offset"][&field]);
        if let Some(outcome) = outcomes.find(|outcome| outcome.is_string()) {
            return Ok(Some(cell(outcome)));
        }
    }
    Ok(None)
}
