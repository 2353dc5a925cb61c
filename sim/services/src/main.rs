//! `sim-services`: runs and replays seeds.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use highwater_sim::report::Outcome;
use highwater_sim::trace::{EventLog, print_line};
use highwater_sim_services::{Bug, run_seed};

/// Simulates the schema registry on simulated brokers. The exit code is 1 if a seed fails.
#[derive(Debug, Parser)]
#[command(name = "sim-services")]
struct Args {
    #[command(subcommand)]
    command: Command,
    /// Plant a bug, to see whether the checks find it.
    #[arg(long, global = true, value_name = "NAME")]
    plant: Option<Bug>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a range of seeds, and count the rare states that they reach.
    Run {
        /// The number of seeds.
        #[arg(long, default_value_t = 200)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
    },
    /// Run one seed, and print its events.
    Replay {
        /// The seed.
        seed: u64,
        /// Write the run's timeline to this HTML file instead.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    let Args { command, plant } = Args::parse();
    let has_held = match command {
        Command::Run { seeds, from } => run(from..from.saturating_add(seeds), plant),
        Command::Replay { seed, html: None } => report(&run_seed(seed, plant, Some(&EventLog::printed()))),
        Command::Replay { seed, html: Some(path) } => write_timeline(seed, plant, &path),
    };
    if has_held { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(seeds: std::ops::Range<u64>, plant: Option<Bug>) -> bool {
    let (mut failed, mut reached) = (0, BTreeMap::<_, u64>::new());
    for seed in seeds.clone() {
        let outcome = run_seed(seed, plant, None);
        failed += u64::from(!report(&outcome));
        for (state, count) in outcome.branches.iter().filter(|(state, _)| state.starts_with("registry")) {
            *reached.entry(*state).or_default() += count;
        }
    }
    reached.iter().for_each(|(state, count)| print_line(format_args!("{count:>9}  {state}")));
    print_line(format_args!("{} seeds, {failed} failed", seeds.end - seeds.start));
    failed == 0
}

fn write_timeline(seed: u64, plant: Option<Bug>, path: &Path) -> bool {
    let recorded = EventLog::recorded();
    let outcome = run_seed(seed, plant, Some(&recorded));
    let again = format!("cargo run --bin sim-services -- replay {seed}");
    let written = File::create(path).and_then(|file| recorded.write_html(BufWriter::new(file), &outcome, again));
    written.inspect_err(|error| eprintln!("cannot write {}: {error}", path.display())).is_ok() & report(&outcome)
}

/// Prints a violation, and returns whether there was none.
fn report(outcome: &Outcome) -> bool {
    let Some(violation) = &outcome.violation else { return true };
    print_line(format_args!("seed {} violates {}: {}", outcome.seed, violation.property, violation.witness));
    false
}
