//! The command line: which subcommand runs, with which flags.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::BoolishValueParser;
use clap::{Parser, Subcommand};
use highwater_cli as cli;
use highwater_cli_bench as bench;
use highwater_security::Secret;

use crate::commands::{backup, bucket, cluster, hand_over, log, metrics, quorum};
use crate::exit;
use crate::serve;
use crate::tls::cluster::{MalformedToken, Token};

/// A Kafka-compatible message broker.
#[derive(Debug, Parser)]
#[command(name = "highwater", version = highwater_usage::VERSION)]
#[command(after_help = format!("{}\n\n{}", highwater_cli_kafka::overview(), exit::HELP))]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    /// The subcommand; `serve` by default.
    #[command(subcommand)]
    command: Option<Command>,
    /// The flags of `serve`, which also work without naming the subcommand.
    #[command(flatten)]
    serve: ServeArgs,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker (the default without a subcommand).
    #[command(after_help = "Example: highwater serve --data ./data --set num.partitions=3")]
    Serve(ServeArgs),
    /// The subcommands that are clients of a cluster.
    #[command(flatten)]
    Cli(cli::Command),
    /// Describe, check, rebalance and restore a cluster, invite a node, or run a local cluster.
    #[command(subcommand)]
    Cluster(cluster::Command),
    /// Inspect the metadata quorum, change its voters, or recover it.
    #[command(subcommand)]
    Quorum(quorum::Command),
    /// Dump or verify a data directory or a segment file, offline.
    #[command(subcommand)]
    Log(log::Command),
    /// Copy the data directory of a single node consistently, while it serves or is stopped.
    ///
    /// Run this on the node's machine. The backup has every record that was acknowledged before the command began, whole
    /// transactions, and the groups, users, ACLs and schemas. Master keys are needed only if __transaction_state is
    /// encrypted.
    #[command(after_help = "Example: highwater backup /backups/monday --data highwater-data")]
    Backup(backup::BackupArgs),
    /// Verify a backup, and create a data directory from it.
    #[command(after_help = "Example: highwater restore /backups/monday --data restored")]
    Restore(backup::RestoreArgs),
    /// Maintain the bucket of tiered storage and restore points.
    #[command(subcommand)]
    Bucket(bucket::Command),
    /// Benchmark the produce and consume performance of Highwater or any Kafka-compatible cluster.
    #[command(subcommand)]
    Bench(bench::Command),
    /// Run your own application under faults, and report the records that it loses, duplicates or reorders.
    Test(Box<highwater_cli_test::Args>),
    /// Print the list of metrics, a Grafana dashboard or Prometheus alerting rules.
    #[command(subcommand)]
    Metrics(metrics::Command),
    /// Run Connect's workers and manage connectors, with the program `highwater-connect`.
    Connect(hand_over::Args),
    /// Query topics with SQL, or run a SQL server, with the program `highwater-sql`.
    Sql(hand_over::Args),
    /// The entry point and the health check of the container image.
    #[command(subcommand, hide = true)]
    Container(highwater_container::Command),
    /// Completions and man pages.
    #[command(flatten)]
    Usage(highwater_usage::Command),
}

/// The flags of `serve`.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct ServeArgs {
    /// The data directory [default: ./highwater-data].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// An address to listen on; repeatable [default: 127.0.0.1:9092].
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Vec<String>,
    /// A configuration file: TOML, or a Kafka broker's `server.properties`.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Set a configuration key, which takes precedence over the environment and the file; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Apply `KAFKA_*` environment variables as Kafka's container images do. This also allows an unauthenticated
    /// listener between nodes, with a warning.
    #[arg(long, env = "HIGHWATER_KAFKA_ENV", value_parser = BoolishValueParser::new())]
    pub kafka_env: bool,
    /// Serve the registry and the REST proxy to their containers, and log Kafka's words for a completed start.
    #[arg(long, hide = true)]
    pub drop_in: bool,
    /// Check the configuration and print its settings, without starting a broker.
    #[arg(long)]
    pub check: bool,
    /// Encrypt and authenticate all connections: SASL_SSL with ACLs for clients, on port 9092 of all interfaces unless
    /// --listen is given, and SSL between nodes on the next port.
    #[arg(long, help_heading = "Security")]
    pub secure: bool,
    /// Encrypt and authenticate inter-node traffic only; client listeners are unchanged.
    #[arg(long, conflicts_with = "secure", help_heading = "Security")]
    pub secure_nodes: bool,
    /// Join a cluster with a token from `highwater cluster invite`. Keep the flag on later starts.
    #[arg(long, value_name = "TOKEN", env = "HIGHWATER_JOIN", hide_env_values = true, help_heading = "Security")]
    pub join: Option<Secret>,
}

impl ServeArgs {
    /// The token of `--join`. It is parsed here because clap would print a rejected token in its error.
    ///
    /// # Errors
    /// The token is malformed.
    pub fn token(&self) -> Result<Option<Token>, MalformedToken> {
        self.join.as_ref().map(Token::parse).transpose()
    }
}

/// Runs the process from its command line to its exit code.
pub fn run() -> ExitCode {
    if let Some(exit) = highwater_cli_kafka::maybe_run(std::env::args_os()) {
        return exit;
    }

    let args = Args::try_parse_from(cli::spell_out_config(std::env::args_os().collect()));
    let args = args.unwrap_or_else(|error| highwater_program::failure::exit_with_usage(&error));
    let exit = match args.command {
        None => serve::run(&args.serve),
        Some(Command::Serve(serve_args)) => serve::run(&serve_args),
        Some(Command::Cli(command)) => cli::run(command),
        Some(Command::Cluster(command)) => cli::report(cluster::run(command)),
        Some(Command::Quorum(command)) => cli::report(quorum::run(command)),
        Some(Command::Log(command)) => cli::report(log::run(&command)),
        Some(Command::Backup(args)) => cli::report(backup::run(&args)),
        Some(Command::Restore(args)) => cli::report(backup::restore(&args)),
        Some(Command::Bucket(command)) => cli::report(bucket::run(&command)),
        Some(Command::Bench(command)) => cli::report(cli::wait_for(bench::run(command))),
        Some(Command::Test(args)) => return highwater_cli_test::run(&args),
        Some(Command::Metrics(command)) => cli::report(metrics::run(&command)),
        Some(Command::Connect(_)) => cli::report(hand_over::run("highwater-connect")),
        Some(Command::Sql(_)) => cli::report(hand_over::run("highwater-sql")),
        Some(Command::Container(command)) => command.run(highwater_container::Program {
            is_subcommand: |name| name == "help" || Command::has_subcommand(name),
            log_dirs_in: crate::config::log_dirs_in,
        }),
        Some(Command::Usage(command)) => cli::report(command.run::<Args>().map_err(Into::into)),
    };
    exit.into()
}

#[cfg(test)]
#[path = "../../tests/support/examples.rs"]
mod examples;

#[cfg(test)]
mod tests {
    use super::{Args, examples};

    #[test]
    fn the_common_commands_have_examples_that_parse() {
        let common = [
            "serve",
            "dev",
            "status",
            "produce",
            "consume",
            "topic create",
            "topic list",
            "topic describe",
            "topic alter",
            "topic delete",
            "group list",
            "group describe",
            "group reset-offsets",
            "schema register",
            "user create",
            "acl create",
            "acl why",
            "quota set",
            "broker drain",
            "cluster start",
            "cluster health",
            "backup",
            "restore",
        ];
        examples::check::<Args>("highwater", &common);
    }
}
