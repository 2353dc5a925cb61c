//! `cluster describe|health|rebalance|invite|services|revoke`, and `cluster start|status|stop` for local clusters.

mod describe;
mod health;
mod invite;
mod local;
mod ports;
mod process;
mod rebalance;
mod services;
mod start;
mod status;
mod stop;

use std::path::PathBuf;

use clap::Subcommand;

pub use self::local::{LocalCluster, free_port};
pub(crate) use self::process::last_line;
pub use self::status::voters;
use super::error::CliError;
use super::options::ClientOptions;

/// Describe, check and rebalance a cluster, invite a node or a service, or run a local cluster.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the cluster id, the controller and the brokers, including those that are down.
    Describe {
        /// How to reach the cluster.
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Check brokers, partitions, the quorum and disks. Exits 0 if the cluster is healthy, else 1.
    #[command(after_help = "Example: highwater cluster health --can-stop 2")]
    Health(health::Args),
    /// Even out the brokers' replicas and leaders, by size and rack: a new broker gets its share.
    ///
    /// Waits for reassignments in progress, prints a plan, and carries it out in throttled batches. After an
    /// interruption the current batch continues, throttled. Run the command again to finish and remove the throttle.
    Rebalance(rebalance::Args),
    /// Print a single-use token with which a node, a Connect worker or a SQL server joins a secure cluster.
    Invite(invite::Args),
    /// List the Connect workers and SQL servers that have joined.
    Services(services::Args),
    /// Delete the user and the ACLs of a worker or a server that has joined, or cancel its token.
    Revoke {
        /// Its user, as `cluster services` or `cluster invite` has printed it.
        user: String,
        /// How to reach the cluster.
        #[command(flatten)]
        cluster: services::Args,
    },
    /// Run a local cluster for development.
    ///
    /// Broker N listens on the N-th port counting from --port, and keeps its files in DIR/N: its process id in `pid`,
    /// its log in `broker.log`, the address of its metrics in `metrics` and its data in `data`. If the cluster already
    /// exists, this starts the brokers that are down.
    #[command(after_help = "Example: highwater cluster start --nodes 3 --detach")]
    Start(start::Args),
    /// Show the state of each broker of a local cluster. Exits 0 if all are serving, else 1.
    Status {
        /// Which cluster.
        #[command(flatten)]
        location: Location,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Stop a local cluster and keep its data.
    Stop {
        /// Which cluster.
        #[command(flatten)]
        location: Location,
        /// Stop only this broker; repeatable.
        #[arg(long, value_name = "N")]
        only: Vec<usize>,
    },
}

/// The location of a local cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct Location {
    /// The cluster's directory.
    #[arg(long, value_name = "DIR", default_value = "highwater-cluster")]
    dir: PathBuf,
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Describe { client } => describe::run(&client).await,
        Command::Health(args) => health::run(&args).await,
        Command::Rebalance(args) => rebalance::run(&args).await,
        Command::Invite(args) => invite::run(&args).await,
        Command::Services(args) => services::list(&args),
        Command::Revoke { user, cluster } => services::revoke(&cluster, &user),
        Command::Start(args) => start::run(args).await,
        Command::Status { location, json } => status::run(&location, json).await,
        Command::Stop { location, only } => stop::run(&location, &only).await,
    }
}
