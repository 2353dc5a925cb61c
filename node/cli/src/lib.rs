//! The subcommands of `highwater` that are clients of a cluster.
//!
//! This crate does not depend on `highwater-core` or the node, and is compiled at a low `opt-level`. The load
//! generator, which must be fast, is `highwater-cli-bench`.
//!
//! Results go to standard output, as text or with `--json` as one object per line; everything else goes to standard
//! error. Output that a command printed before failing is still valid.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod acl;
mod admin;
mod audit;
pub mod balance;
mod broker;
mod broker_config;
pub mod cluster;
mod config_flag;
mod configs;
mod consume;
mod coordinator;
mod delete_records;
mod dev;
mod election;
pub mod error;
mod feature;
mod format;
mod group;
pub mod json;
mod offsets;
pub mod options;
mod partition_file;
pub mod produce;
pub mod progress;
pub mod quorum;
mod quota;
mod reassignment;
mod registry;
mod rule;
mod schema;
mod size;
mod status;
mod streams;
mod timestamp;
mod token;
mod top;
mod topic;
mod transaction;
mod user;

use std::io;
use std::pin::Pin;

use clap::Subcommand;
use highwater_program::exit::Exit;

pub use self::config_flag::spell_out_config;
pub use self::dev::{build_command, find_program};
pub use self::election::{Election, election_request};
use self::error::CliError;
pub use self::group::reset::{Scope, Targets, commit_request, parse_scope};
pub use self::offsets::{offsets, required_offsets};
pub use self::schema::codec::SchemaCodec;
pub use self::size::format_size;
pub use self::timestamp::format_timestamp;
pub use self::topic::metadata as topic_metadata;
pub use self::user::RESTORE_ADMIN_FILE;

/// The subcommands that are clients of a cluster.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a broker with the console, Connect and SQL on this machine, until Ctrl-C.
    #[command(after_help = "Example: highwater dev --demo")]
    Dev(dev::Args),
    /// Check whether a broker is ready. Exits 0 if it is, else 1.
    #[command(after_help = "Example: highwater status --bootstrap localhost:9092")]
    Status(status::StatusArgs),
    /// Create, list, describe, alter and delete topics; elect leaders and delete records.
    #[command(subcommand)]
    Topic(topic::Command),
    /// Produce one record per line of standard input or of files.
    Produce(produce::Args),
    /// Consume records and print them.
    Consume(consume::Args),
    /// Register, inspect, compare and delete schemas in a schema registry.
    #[command(subcommand)]
    Schema(schema::Command),
    /// List, describe, configure and delete consumer and share groups, and reset their offsets.
    #[command(subcommand)]
    Group(group::Command),
    /// Reset Streams applications.
    #[command(subcommand)]
    Streams(streams::Command),
    /// List, describe and abort transactions, and find hanging ones.
    #[command(subcommand)]
    Transaction(transaction::Command),
    /// Create, list and delete users for password authentication (SCRAM, PLAIN).
    #[command(subcommand)]
    User(user::Command),
    /// Manage ACLs, and find out why a request is denied.
    #[command(subcommand)]
    Acl(acl::Command),
    /// Show who has changed what, and who was denied.
    Audit(audit::Args),
    /// Create, list, renew and expire delegation tokens.
    #[command(subcommand)]
    Token(token::Command),
    /// Manage quotas for users, client ids and IP addresses.
    #[command(subcommand)]
    Quota(quota::Command),
    /// Set rules for topics, and list the topics that break them.
    #[command(subcommand)]
    Rule(rule::Command),
    /// Show the busiest clients, topics and partitions, and the clients that are throttled or fail.
    #[command(after_help = "Example: highwater top --limit 5")]
    Top(top::Args),
    /// Configure, drain and unregister brokers.
    #[command(subcommand)]
    Broker(broker::Command),
    /// Move replicas to other brokers, or change a replication factor.
    #[command(subcommand)]
    Reassignment(reassignment::Command),
    /// List and set feature levels.
    #[command(subcommand)]
    Feature(feature::Command),
}

/// Runs one subcommand to its exit code.
pub fn run(command: Command) -> Exit {
    let result = match command {
        Command::Dev(args) => wait_for(dev::run(args)),
        Command::Status(args) => return status::run(&args),
        Command::Topic(command) => wait_for(topic::run(command)),
        Command::Produce(args) => wait_for(produce::run(args)),
        Command::Consume(args) => wait_for(consume::run(args)),
        Command::Schema(command) => schema::run(&command),
        Command::Group(command) => wait_for(group::run(command)),
        Command::Streams(command) => wait_for(streams::run(command)),
        Command::Transaction(command) => wait_for(transaction::run(command)),
        Command::User(command) => wait_for(user::run(command)),
        Command::Acl(command) => wait_for(acl::run(command)),
        Command::Audit(args) => wait_for(audit::run(args)),
        Command::Token(command) => wait_for(token::run(command)),
        Command::Quota(command) => wait_for(quota::run(command)),
        Command::Rule(command) => wait_for(rule::run(command)),
        Command::Top(args) => wait_for(top::run(args)),
        Command::Broker(command) => wait_for(broker::run(command)),
        Command::Reassignment(command) => wait_for(reassignment::run(command)),
        Command::Feature(command) => wait_for(feature::run(command)),
    };
    report(result)
}

/// Prints the error of a subcommand, if any, and returns its exit code.
pub fn report(result: Result<(), CliError>) -> Exit {
    match result {
        Ok(()) => Exit::Ok,
        // The reader closed the pipe, as `head` does.
        Err(CliError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Ok,
        Err(CliError::No) => Exit::Failed,
        Err(error) => {
            eprintln!("highwater: {}", error.message());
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

/// Runs a future on a new runtime, on this thread.
pub fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(work);
    // A thread may still be blocked on standard input.
    runtime.shutdown_background();
    Ok(result)
}
