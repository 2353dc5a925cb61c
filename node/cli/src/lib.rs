//! The subcommands that talk to a broker or look into its files.
//!
//! Results go to standard output, as text for people or with `--json` as one object a line; everything else goes to
//! standard error. What a command has written when it fails is true.

mod acl;
mod bench;
mod broker;
mod cluster;
mod configs;
mod consume;
mod coordinator;
mod data_keys;
mod error;
mod format;
mod group;
mod json;
mod log;
mod login;
mod metrics;
mod options;
mod produce;
mod progress;
mod properties;
mod quorum;
mod quota;
mod table;
mod timestamp;
mod token;
mod topic;
mod transaction;
mod user;

use std::future::Future;

use clap::Subcommand;

use self::error::CliError;
pub(crate) use self::options::parse_address;
pub(crate) use self::properties::{PropertiesOption, spell_out_config};
use crate::exit::Exit;

/// What clients and operators do.
#[derive(Debug, Subcommand)]
pub enum Command {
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
    /// Look at the quorum that keeps the metadata, say who votes, repair it.
    #[command(subcommand)]
    Quorum(quorum::Command),
    /// Look into a data directory or a segment file, without a broker.
    #[command(subcommand)]
    Log(log::Command),
    /// Measure how fast a cluster takes records and gives them back, Highwater or any other that speaks Kafka's protocol.
    #[command(subcommand)]
    Bench(bench::Command),
    /// Print what there is to know about the brokers' metrics: their list, a dashboard, rules for alerts.
    #[command(subcommand)]
    Metrics(metrics::Command),
}

/// Runs one subcommand to its exit code.
pub fn run(command: Command) -> Exit {
    let result = match command {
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
        Command::Quorum(command) => wait_for(quorum::run(command)),
        Command::Log(command) => log::run(&command),
        Command::Bench(command) => wait_for(bench::run(command)),
        Command::Metrics(command) => metrics::run(&command),
    };
    match result {
        Ok(()) => Exit::Ok,
        // Whoever reads our output has seen enough.
        Err(CliError::Output(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => Exit::Ok,
        Err(CliError::No) => Exit::Failed,
        Err(error) => {
            eprintln!("highwater: {error}");
            error.exit()
        }
    }
}

fn wait_for(work: impl Future<Output = Result<(), CliError>>) -> Result<(), CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::Failed(format!("cannot start: {error}")))?;
    let result = runtime.block_on(work);
    // A thread may still wait for standard input; there is no reason to wait for it.
    runtime.shutdown_background();
    result
}
