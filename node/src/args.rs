//! The command line: which subcommand runs, with which flags.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use highwater_cli as cli;
use highwater_cli_bench as bench;
use highwater_security::Secret;

use crate::commands::{log, metrics, quorum};
use crate::exit;
use crate::serve;
use crate::tls::cluster::{MalformedToken, Token};

/// A message broker that speaks Kafka's protocol.
#[derive(Debug, Parser)]
#[command(name = "highwater", version, after_help = exit::HELP, args_conflicts_with_subcommands = true)]
struct Args {
    /// What to do; `serve` if nothing is named.
    #[command(subcommand)]
    command: Option<Command>,
    /// The flags of `serve`, which may stand without its name.
    #[command(flatten)]
    serve: ServeArgs,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker (what `highwater` without a subcommand does).
    Serve(ServeArgs),
    /// What clients and operators do.
    #[command(flatten)]
    Cli(cli::Command),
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

/// The flags of `serve`.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct ServeArgs {
    /// The data directory [default: ./highwater-data].
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// An address to listen on, may be given several times [default: 127.0.0.1:9092].
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Vec<String>,
    /// A file of configuration keys: TOML, or a Kafka broker's `server.properties`.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// A configuration key, stronger than the environment and the file; may be given several times.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Encrypt and authenticate everything: SASL_SSL with ACLs for clients, on port 9092 of every address unless --listen says
    /// otherwise, and SSL between nodes on the next port.
    #[arg(long, help_heading = "Security")]
    pub secure: bool,
    /// Encrypt and authenticate what nodes say to each other, and leave clients as they are.
    #[arg(long, conflicts_with = "secure", help_heading = "Security")]
    pub secure_nodes: bool,
    /// Be a node of the cluster whose `highwater cluster invite` has printed this token. Keep the flag for later starts.
    #[arg(long, value_name = "TOKEN", env = "HIGHWATER_JOIN", hide_env_values = true, help_heading = "Security")]
    pub join: Option<Secret>,
}

impl ServeArgs {
    /// What `--join` says. The parser of flags would quote a token that it refuses.
    ///
    /// # Errors
    /// It is no token.
    pub fn token(&self) -> Result<Option<Token>, MalformedToken> {
        self.join.as_ref().map(Token::parse).transpose()
    }
}

/// Runs the process from its command line to its exit code.
pub fn run() -> ExitCode {
    let args = Args::parse_from(cli::spell_out_config(std::env::args_os().collect()));
    let exit = match args.command {
        None => serve::run(&args.serve),
        Some(Command::Serve(serve_args)) => serve::run(&serve_args),
        Some(Command::Cli(command)) => cli::run(command),
        Some(Command::Quorum(command)) => cli::report(quorum::run(command)),
        Some(Command::Log(command)) => cli::report(log::run(&command)),
        Some(Command::Bench(command)) => cli::report(cli::wait_for(bench::run(command))),
        Some(Command::Metrics(command)) => cli::report(metrics::run(&command)),
    };
    exit.into()
}
