//! `sim hunt`: how many seeds it takes to find each planted bug, as a table in the docs.

#[cfg(planted)]
mod searches;
#[cfg(planted)]
mod table;

use std::process::ExitCode;

use highwater_sim::plant::Bug;

/// Searches for each planted bug, and records in docs/contributing/planted-bugs.md how many seeds that takes.
///
/// Builds a simulator with planted bugs first, with the profile in the environment variable PROFILE (default: release).
/// Each search has its own range of seeds. Each bug is then searched for without one fault class at a time, to find the
/// classes that it requires. Bugs without a row come first. The exit code is 1 if a search gave up, or a seed failed
/// without a planted bug.
#[derive(Debug, clap::Args)]
pub struct Hunt {
    /// Search only for these bugs. The default is every bug for which the page lists no directed test.
    #[arg(long, value_delimiter = ',', value_name = "NAME,...")]
    only: Vec<Bug>,
    /// The number of seeds after which a search gives up.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..=SEEDS_MAX))]
    seeds: u64,
    /// The number of searches for each bug.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100))]
    searches: u64,
    /// Do not search for the required fault classes. Each row keeps those that it has.
    #[arg(long)]
    skip_classes: bool,
    /// Stop after this many minutes. Rows with unfinished searches stay unchanged.
    #[arg(long)]
    minutes: Option<f64>,
}

/// The size of each search's range of seeds, which is more than any search needs.
const SEEDS_MAX: u64 = 1_000_000;

#[cfg(not(planted))]
impl Hunt {
    pub fn run(&self) -> ExitCode {
        super::usage_error(&highwater_sim::plant::exec_planted_build("sim", "release").to_string())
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
