//! `highwater bench`: a load generator that uses less CPU than the broker that it measures.
//!
//! It is a crate of its own because it must be optimised, and the rest of the command line need not be.

mod broker_latency;
mod end_to_end;
mod read;
mod schedule;
mod write;

use std::time::Duration;

use highwater_cli::error::CliError;

/// Bytes per "MB", as in Kafka's own tools.
const MB: f64 = 1024.0 * 1024.0;

/// The subcommands of `bench`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Produce random records round-robin to all partitions of a topic; print throughput and latency.
    Write(write::Args),
    /// Consume a topic from start to end; print throughput.
    Read(read::Args),
}

/// Runs the subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Write(args) => tokio::task::LocalSet::new().run_until(write::run(args)).await,
        Command::Read(args) => read::run(args).await,
    }
}

/// Records and megabytes per second.
#[derive(Debug, serde::Serialize)]
struct Throughput {
    records_per_s: f64,
    mb_per_s: f64,
}

impl Throughput {
    fn of(records: u64, bytes: u64, time: Duration) -> Self {
        Self { records_per_s: records as f64 / time.as_secs_f64(), mb_per_s: bytes as f64 / MB / time.as_secs_f64() }
    }
}

impl std::fmt::Display for Throughput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.0} records/s, {:.1} MB/s", self.records_per_s, self.mb_per_s)
    }
}
