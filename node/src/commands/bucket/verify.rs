//! `bucket verify`, which only reads, and may run beside the cluster.
//!
//! A running cluster deletes the objects that it has replaced. A log with problems is therefore checked again as a
//! newer catalog has it.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::progress::Progress;
use highwater_cli::{format_size, json};
use highwater_core::config::BrokerConfig;
use highwater_core::restore::RestoreError;
use highwater_object_store::Store;
use highwater_program::terminal::table::{counted, print_line};
use serde::Serialize;

use super::catalog::Catalog;
use super::log_check::{LogCheck, Problem};
use super::{StoreArgs, failed, parse_generation};

/// How often one log is checked again.
const RECHECKS_MAX: usize = 3;
/// A younger catalog is not read again, or many damaged logs would each cost a listing.
const CATALOG_AGE_MIN: Duration = Duration::from_secs(5);

/// The arguments of `bucket verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// Verify this generation of the bucket instead of production's.
    #[arg(long, value_name = "HEX", value_parser = parse_generation)]
    generation: Option<u64>,
    /// Print one JSON object for each problem, and then one for the totals.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreArgs,
}

struct Verification {
    store: Store,
    config: Arc<BrokerConfig>,
    catalog: Catalog,
    progress: Progress,
    summary: Summary,
}

#[derive(Default, Serialize)]
struct Summary {
    generation: String,
    point: Option<u64>,
    partitions: usize,
    /// Those that are intact.
    extents: usize,
    bytes: u64,
    problems: usize,
}

#[derive(Serialize)]
struct ProblemRow<'a> {
    partition: &'a str,
    #[serde(flatten)]
    problem: Problem,
}

/// Runs the subcommand.
pub fn run(args: &VerifyArgs) -> Result<(), CliError> {
    let mut verification = Verification::begin(args)?;
    let partitions: Vec<_> = verification.catalog.logs.keys().cloned().collect();
    for partition in &partitions {
        for problem in verification.check(partition).map_err(failed)? {
            verification.progress.clear();
            ProblemRow { partition, problem }.print(args.json)?;
        }
    }

    verification.progress.clear();
    verification.summary.print(args.json)?;
    verification.summary.verdict()
}

impl Verification {
    fn begin(args: &VerifyArgs) -> Result<Self, CliError> {
        let (config, mut store) = args.store.open()?;
        let catalog = Catalog::read(&mut store, &config, args.generation);
        let Some(catalog) = catalog.map_err(failed)? else {
            let missing =
                if args.generation.is_some() { "no such generation, or it is pruned" } else { "no cluster's objects" };
            return Err(CliError::NotFound(format!("the bucket has {missing}; check remote.storage.url")));
        };

        let summary =
            Summary { generation: format!("{:016x}", catalog.generation), point: catalog.point, ..Summary::default() };
        Ok(Self { store, config, catalog, progress: Progress::alone(), summary })
    }

    fn check(&mut self, partition: &str) -> Result<Vec<Problem>, RestoreError> {
        let Self { store, config, catalog, progress, summary } = self;
        summary.partitions += 1;
        let position = format!("partition {} of {}", summary.partitions, catalog.logs.len());
        let mut on_intact = |bytes| {
            summary.extents += 1;
            summary.bytes += bytes;
            progress.show(|_| format!("{position}: {} verified", format_size(summary.bytes)));
        };

        // A log that a newer catalog lacks has been deleted.
        let log_in = |catalog: &Catalog| catalog.logs.get(partition).cloned().unwrap_or_default();
        let mut check = LogCheck::new(store, &mut on_intact);
        let mut problems = check.run(&log_in(catalog))?;
        for _ in 0..RECHECKS_MAX {
            if problems.is_empty() || catalog.read_at.elapsed() < CATALOG_AGE_MIN {
                break;
            }
            let newer = Catalog::read(&mut store.clone(), config, Some(catalog.generation))?;
            let Some(newer) = newer.filter(|newer| newer.point.is_some() == catalog.point.is_some()) else { break };
            *catalog = newer;
            problems = check.run(&log_in(catalog))?;
        }

        summary.problems += problems.len();
        Ok(problems)
    }
}

impl Summary {
    fn print(&self, is_json: bool) -> Result<(), CliError> {
        if is_json {
            return Ok(json::print(self)?);
        }
        let basis = self.point.map_or("no restore point".to_owned(), |number| format!("restore point {number}"));
        Ok(print_line(&format!(
            "Generation {}, {basis}: {}, {} with {}.",
            self.generation,
            counted(self.partitions, "partition"),
            counted(self.extents, "intact extent"),
            format_size(self.bytes)
        ))?)
    }

    fn verdict(&self) -> Result<(), CliError> {
        if self.problems == 0 {
            return Ok(());
        }
        let mut message = format!("the bucket has {}", counted(self.problems, "missing or corrupt object"));
        if self.point.is_none() {
            message.push_str("; without a restore point, an unfinished upload or deletion looks the same");
        }
        Err(CliError::Damaged(message))
    }
}

impl ProblemRow<'_> {
    fn print(&self, is_json: bool) -> Result<(), CliError> {
        if is_json {
            return Ok(json::print(self)?);
        }
        let Problem { object, reason, offsets } = &self.problem;
        let offsets =
            offsets.map_or("all tiered records".to_owned(), |[first, last]| format!("offsets {first} to {last}"));
        Ok(print_line(&format!("{}, {offsets}: {object}: {reason}", self.partition))?)
    }
}
