//! `sim hunt`: how long the simulator takes to find each planted bug, as a table in the docs.
//!
//! An ordinary build holds no planted bug: it builds a simulator that does, and becomes that.

#[cfg(planted)]
mod searches;
#[cfg(planted)]
mod table;

use std::process::ExitCode;

use highwater_sim::plant::Bug;

/// Searches for each planted bug, and writes into docs/contributing/planted-bugs.md how many seeds that takes.
///
/// Each search has worlds of its own. Then each bug is searched for without one class of faults at a time, to learn which it needs. Bugs
/// that share their worlds get their rows together, the oldest rows first. The exit code is 1 if a search gave up, or a world failed without any bug.
#[derive(Debug, clap::Args)]
pub struct Hunt {
    /// Only these bugs.
    #[arg(long, value_delimiter = ',', value_name = "NAME,...")]
    only: Vec<Bug>,
    /// In how many seeds a search gives up.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..=SEEDS_MAX))]
    seeds: u64,
    /// How often each bug is searched for.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100))]
    searches: u64,
    /// Stop after so many minutes. Rows whose searches have not all ended by then stay as they are.
    #[arg(long)]
    minutes: Option<f64>,
}

/// More seeds than any search needs; each search has so many of its own.
const SEEDS_MAX: u64 = 1_000_000;

#[cfg(not(planted))]
impl Hunt {
    pub fn run(&self) -> ExitCode {
        super::planted_build::exec("release")
    }
}

#[cfg(planted)]
impl Hunt {
    pub fn run(&self) -> ExitCode {
        match searches::run(self) {
            Ok(code) => code,
            Err(error) => super::usage_error(&format!("{}: {error}", table::path().display())),
        }
    }
}
