//! The subcommands of `highwater` that are clients of a cluster.
//!
//! This crate does not depend on the broker's process, and is compiled at a low `opt-level`. The load generator, which
//! must be fast, is `highwater-cli-bench`.
//!
//! Results go to standard output, as text for people or with `--json` as one object a line; everything else goes to
//! standard error. What a command has written when it fails is true.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod acl;
mod broker;
mod cluster;
mod configs;
mod consume;
mod coordinator;
pub mod error;
mod format;
mod group;
pub mod json;
mod login;
pub mod options;
pub mod produce;
pub mod progress;
mod properties;
pub mod quorum;
mod quota;
mod status;
pub mod table;
mod timestamp;
mod token;
pub mod topic;
mod transaction;
mod user;

use std::io;
use std::pin::Pin;

use clap::Subcommand;
use highwater_environment::exit::Exit;

use self::error::CliError;
pub use self::properties::spell_out_config;

/// What clients and operators do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Tell whether a broker serves; exits 0 if it does, else 1.
    Status(status::StatusArgs),
    /// Create, list, describe, change and delete topics.
    #[command(subcommand)]
    Topic(topic::Command),
    /// Write records: one for each line of standard input or of files.
    Produce(produce::Args),
    /// Read records and print them.
    Consume(consume::Args),
    /// Look at consumer groups, configure, move and delete them.
    #[command(subcommand)]
    Group(group::Command),
    /// Look at transactions, find those that hang, abort them.
    #[command(subcommand)]
    Transaction(transaction::Command),
    /// Make, list and delete the users who log in with a password.
    #[command(subcommand)]
    User(user::Command),
    /// Say who may do what, and find out why somebody may not.
    #[command(subcommand)]
    Acl(acl::Command),
    /// Make, renew and end delegation tokens.
    #[command(subcommand)]
    Token(token::Command),
    /// Limit how much of each broker a user, a client id or an address may use.
    #[command(subcommand)]
    Quota(quota::Command),
    /// Look at the brokers, invite one, or run a whole cluster on this machine.
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Empty brokers and forget them.
    #[command(subcommand)]
    Broker(broker::Command),
}

/// Runs one subcommand to its exit code.
pub fn run(command: Command) -> Exit {
    let result = match command {
        Command::Status(args) => return status::run(&args),
        Command::Topic(command) => wait_for(topic::run(command)),
        Command::Produce(args) => wait_for(produce::run(args)),
        Command::Consume(args) => wait_for(consume::run(args)),
        Command::Group(command) => wait_for(group::run(command)),
        Command::Transaction(command) => wait_for(transaction::run(command)),
        Command::User(command) => wait_for(user::run(command)),
        Command::Acl(command) => wait_for(acl::run(command)),
        Command::Token(command) => wait_for(token::run(command)),
        Command::Quota(command) => wait_for(quota::run(command)),
        Command::Cluster(command) => wait_for(cluster::run(command)),
        Command::Broker(command) => wait_for(broker::run(command)),
    };
    report(result)
}

/// Prints the error of a subcommand, if any, and returns its exit code.
pub fn report(result: Result<(), CliError>) -> Exit {
    match result {
        Ok(()) => Exit::Ok,
        // Whoever reads our output has seen enough.
        Err(CliError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Ok,
        Err(CliError::No) => Exit::Failed,
        Err(error) => {
            eprintln!("highwater: {error}");
            error.exit()
        }
    }
}

/// Runs an asynchronous subcommand on this thread.
pub fn wait_for(work: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    // Boxed, so that the runtime's code is generated once instead of once per subcommand.
    let work: Pin<Box<dyn Future<Output = _> + '_>> = Box::pin(work);
    block_on(work).map_err(|error| CliError::Failed(format!("cannot start: {error}")))?
}

fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);
    // A thread may still be blocked on standard input.
    runtime.shutdown_background();
    Ok(result)
}
