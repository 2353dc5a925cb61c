//! The command line: which subcommand runs, with which flags.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use highwater_security::Secret;

use crate::cli;
use crate::exit;
use crate::serve;
use crate::status::{self, StatusArgs};
use crate::tls::cluster::{MalformedToken, Token};

/// A message broker that speaks Kafka's protocol.
#[derive(Debug, Parser)]
#[command(name = "highwater", version, after_help = exit::HELP, args_conflicts_with_subcommands = true)]
pub struct Args {
    /// What to do; `serve` if nothing is named.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// The flags of `serve`, which may stand without its name.
    #[command(flatten)]
    pub serve: ServeArgs,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a broker (what `highwater` without a subcommand does).
    Serve(ServeArgs),
    /// Tell whether a broker serves; exits 0 if it does, else 1.
    Status(StatusArgs),
    /// What clients and operators do.
    #[command(flatten)]
    Cli(cli::Command),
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
        Some(Command::Status(status_args)) => status::run(&status_args),
        Some(Command::Cli(command)) => cli::run(command),
    };
    exit.into()
}
