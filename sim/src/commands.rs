//! The subcommands, one per file.

#[cfg(planted)]
mod decisive;
mod demo;
mod excerpt;
#[cfg(planted)]
mod flaws;
mod hunt;
mod measure;
#[cfg(planted)]
mod planted;
mod progress;
mod replay;
mod run;
mod shrink;
#[cfg(planted)]
mod sources;

use std::process::ExitCode;

use clap::Subcommand;
use highwater_sim::report::count;

/// A subcommand of the simulator.
#[derive(Debug, Subcommand)]
pub enum Command {
    Demo(demo::Demo),
    Run(run::Run),
    Replay(replay::Replay),
    Shrink(shrink::Shrink),
    Measure(measure::Measure),
    Hunt(hunt::Hunt),
    #[cfg(planted)]
    Planted(planted::Planted),
    #[cfg(planted)]
    Decisive(decisive::Decisive),
}

impl Command {
    /// Runs the subcommand.
    pub fn run(&self) -> ExitCode {
        match self {
            Self::Demo(demo) => demo.run(),
            Self::Run(run) => run.run(),
            Self::Replay(replay) => replay.run(),
            Self::Shrink(shrink) => shrink.run(),
            Self::Measure(measure) => measure.run(),
            Self::Hunt(hunt) => hunt.run(),
            #[cfg(planted)]
            Self::Planted(planted) => planted.run(),
            #[cfg(planted)]
            Self::Decisive(decisive) => decisive.run(),
        }
    }
}

/// A panic in the core is reported as a violation with its seed, so the default message would only be noise.
fn silence_panics() {
    std::panic::set_hook(Box::new(|_| {}));
}

/// Prints an error that prevented the command from running, and returns exit code 2.
fn usage_error(reason: &str) -> ExitCode {
    const USAGE: u8 = 2;
    eprintln!("error: {reason}");
    ExitCode::from(USAGE)
}
