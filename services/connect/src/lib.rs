//! Kafka Connect without a JVM: the program around the worker.
//!
//! It reads the operator's files, gives the worker its clocks, threads and connections, serves the REST API, and is a
//! client of that API on the command line. A program with connectors of its own is this `main`:
//!
//! ```text
//! let mut plugins = highwater_connect::plugins();
//! plugins.connectors.push(Arc::new(MyConnector));
//! highwater_connect::main_with(plugins)
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod commands;
mod compare;
mod config;
mod files;
mod host;
#[cfg(test)]
mod manual;
mod plugins;
mod providers;
mod run;
mod server;
mod trial;

use std::process::ExitCode;

use clap::Parser;
use highwater_connect_api::Plugins;
use highwater_program::exit;
use highwater_program::failure::{self, Failure};

pub use self::plugins::plugins;

/// Kafka Connect without a JVM.
#[derive(Parser)]
#[command(name = "highwater-connect", bin_name = "highwater connect", version = highwater_usage::VERSION)]
#[command(after_help = exit::HELP)]
enum Command {
    /// Run a worker, and the connectors in the files.
    #[command(after_help = "Example: highwater connect run shop.properties --bootstrap localhost:9092")]
    Run(run::Args),
    /// Show a connector's first records before and after its transforms, without writing anything.
    #[command(after_help = "Example: highwater connect try shop.properties --count 3")]
    Try(trial::Args),
    /// Compare a mirror's source with this cluster. Exits 1 unless the source can be switched off.
    Compare(compare::Args),
    #[command(flatten)]
    Client(Box<commands::Command>),
    #[command(flatten)]
    Usage(highwater_usage::Command),
}

/// Runs the process from its command line to its exit code, with these plug-ins. A panic on the calling thread aborts
/// the process.
pub fn main_with(plugins: Plugins) -> ExitCode {
    host::abort_on_panic_of_this_thread();
    failure::report("highwater connect", run_command(plugins)).into()
}

fn run_command(plugins: Plugins) -> Result<(), Failure> {
    let variables = std::env::vars_os().map(|(name, _)| name);
    for name in std::env::args_os().chain(variables) {
        highwater_keys::reject_removed(&name.to_string_lossy()).map_err(Failure::usage)?;
    }

    match Command::try_parse().unwrap_or_else(|error| failure::exit_with_usage(&error)) {
        Command::Run(args) => run::run(&args, plugins),
        Command::Try(args) => trial::run(&args, plugins),
        Command::Compare(args) => compare::run(&args),
        Command::Client(command) => commands::run(&command),
        Command::Usage(command) => command.run::<Command>().map_err(Failure::failed),
    }
}

#[cfg(test)]
#[path = "../../../tests/support/examples.rs"]
mod examples;

#[cfg(test)]
mod tests {
    use super::{Command, examples};

    #[test]
    fn the_common_commands_have_examples_that_parse() {
        let common = ["run", "try", "create", "status"];
        examples::check::<Command>("highwater connect", &common);
    }
}
