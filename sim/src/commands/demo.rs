//! `sim demo`: the simulator catches a planted bug, from the search to the timeline.

#[cfg(planted)]
mod steps;

use std::path::PathBuf;
use std::process::ExitCode;

use highwater_sim::plant::Bug;

/// Plants a known bug, finds a seed that exposes it, shrinks the case and writes its timeline.
///
/// Builds a simulator with planted bugs first, with the profile in the environment variable PROFILE (default: dev).
/// The exit code is 1 if no seed exposes the bug.
#[derive(Debug, clap::Args)]
pub struct Demo {
    /// The bug to plant; docs/contributing/planted-bugs.md lists them.
    #[arg(long, value_name = "NAME", default_value_t = Bug::TruncateToHighWatermark)]
    plant: Bug,
    /// The number of seeds after which the search gives up.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The directory for the case and the timeline.
    #[arg(long, value_name = "DIR", default_value = "target/demo")]
    out: PathBuf,
}

impl Demo {
    #[cfg(not(planted))]
    pub fn run(&self) -> ExitCode {
        super::usage_error(&highwater_sim::plant::exec_planted_build("sim", "dev").to_string())
    }

    #[cfg(planted)]
    pub fn run(&self) -> ExitCode {
        match steps::run(self) {
            Ok(()) => ExitCode::SUCCESS,
            Err(reason) => {
                eprintln!("error: {reason}");
                ExitCode::FAILURE
            }
        }
    }
}
