//! `cluster describe|invite`, and `cluster start|status|stop`: whole clusters on this machine, for development.

mod describe;
mod invite;
mod local;
mod process;
mod start;
mod status;
mod stop;

use std::path::PathBuf;

use clap::Subcommand;

use super::error::CliError;
use super::options::ClientOptions;

/// Look at the brokers, invite one, or run a whole cluster on this machine.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the cluster's id, its controller and its brokers.
    Describe {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Print a token with which one machine joins a secured cluster: `highwater serve --join TOKEN`.
    Invite(invite::Args),
    /// Run a whole cluster on this machine, for development.
    ///
    /// Broker N listens on the N-th port from --port on and keeps all it has in DIR/N: its process id in `pid`, what it
    /// logs in `broker.log`, its data in `data`. Where the cluster exists already, the brokers that are down are started.
    Start(start::Args),
    /// Show which brokers of a local cluster run; exits 0 if all of them serve, else 1.
    Status {
        #[command(flatten)]
        place: Place,
        /// Print one JSON object a line.
        #[arg(long)]
        json: bool,
    },
    /// Stop a local cluster. Its data stay.
    Stop {
        #[command(flatten)]
        place: Place,
        /// Stop only this broker; may be given several times.
        #[arg(long, value_name = "N")]
        only: Vec<usize>,
    },
}

/// Where a local cluster is.
#[derive(Clone, Debug, clap::Args)]
pub struct Place {
    /// The cluster's directory.
    #[arg(long, value_name = "DIR", default_value = "highwater-cluster")]
    dir: PathBuf,
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Describe { client } => describe::run(&client).await,
        Command::Invite(args) => invite::run(&args).await,
        Command::Start(args) => start::run(args).await,
        Command::Status { place, json } => status::run(&place, json).await,
        Command::Stop { place, only } => stop::run(&place, &only).await,
    }
}
