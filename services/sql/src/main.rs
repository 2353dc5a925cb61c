//! The `highwater-sql` program: a shell, a server, and a test runner.
//!
//! A statement runs on a thread of its own, which blocks on the brokers. Sockets are served by the main thread, and
//! persistent queries by a few threads that each drive a `Node`.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod audit;
mod brokers;
mod cluster;
mod config;
mod dialect;
#[cfg(test)]
mod manual;
mod permissions;
mod postgres;
mod rest;
mod server;
mod services;
mod shell;
mod test_runner;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use highwater_program::exit;
use highwater_program::failure;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// SQL over topics. Without a command, it is a shell.
#[derive(Parser)]
#[command(name = "highwater-sql", bin_name = "highwater sql", version = highwater_usage::VERSION)]
#[command(after_help = format!("Example: highwater sql -e 'SELECT * FROM orders LIMIT 5'\n\n{}", exit::HELP))]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    shell: shell::Args,
}

#[derive(Subcommand)]
enum Command {
    /// Run a server. Those with one ksql.service.id form a cluster.
    #[command(after_help = "Example: highwater sql serve --bootstrap localhost:9092")]
    Serve(server::Args),
    /// Run statements against input and expected output, without a broker.
    Test(test_runner::Args),
    #[command(flatten)]
    Usage(highwater_usage::Command),
}

fn main() -> ExitCode {
    let Arguments { command, shell } = Arguments::try_parse().unwrap_or_else(|error| failure::exit_with_usage(&error));
    let outcome = match command {
        Some(Command::Serve(args)) => server::run(&args),
        Some(Command::Test(args)) => test_runner::run(&args),
        Some(Command::Usage(command)) => command.run::<Arguments>().map_err(failure::Failure::failed),
        None => shell::run(&shell),
    };
    failure::report("highwater sql", outcome).into()
}

#[cfg(test)]
#[path = "../../../tests/support/examples.rs"]
mod examples;

#[cfg(test)]
mod tests {
    use super::{Arguments, examples};

    #[test]
    fn the_common_commands_have_examples_that_parse() {
        let common = ["", "serve"];
        examples::check::<Arguments>("highwater sql", &common);
    }
}
