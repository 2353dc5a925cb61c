//! `broker drain|forget`, and the dispatch of its other subcommands.

use std::time::Duration;

use clap::Subcommand;
use highwater_base::ids::BrokerId;
use highwater_client::Session;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::print_line;
use highwater_wire::{DrainBrokerRequest, ErrorCode, RevokeNodeRequest, UnregisterBrokerRequest};
use serde::Serialize;

use super::broker_config;
use super::error::{CliError, error_of};
use super::json;
use super::options::ClientOptions;
use super::quorum;

/// Interval between two checks of a drain's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const LIST_TIMEOUT_MS: i32 = 5000;

/// An active controller that has stopped counts as running until its successor has fenced it.
const FORGET_RETRIES_MAX: usize = 6;

/// Configure, drain and unregister brokers.
#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Config(broker_config::Command),
    /// Reassign all partitions away from a broker: leadership at once, replicas a few at a time.
    ///
    /// Prints progress until no replica is left. Interrupting the command does not stop or undo the drain. A replica
    /// for which no other broker is available stays until one is. So does a replica whose rack has only brokers that are
    /// down: start one of them, or drain those too.
    #[command(after_help = "Example: highwater broker drain 3")]
    Drain {
        /// The broker's node.id.
        broker: i32,
        /// End the drain and allow replicas on the broker again. Running reassignments finish; none is reversed.
        #[arg(long)]
        undo: bool,
        /// Start the drain and return without waiting for it.
        #[arg(long, conflicts_with = "undo")]
        no_wait: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Unregister a broker that is permanently stopped. Its remaining replicas count as lost.
    Forget {
        /// The broker's node.id.
        broker: i32,
        /// Also if it is running: revoke its node key, close its connections, and cancel all unused join tokens.
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Config(command) => broker_config::run(command).await,
        Command::Drain { broker, undo, no_wait, client } => drain(&client, broker, undo, no_wait).await,
        Command::Forget { broker, force: false, client } => forget(&client, broker).await,
        Command::Forget { broker, force: true, client } => revoke(&client, broker).await,
    }
}

/// The replicas that remain on a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct Remaining {
    broker: i32,
    replicas: usize,
    leaders: usize,
    /// Replicas for which no other broker is available.
    stuck: usize,
}

async fn drain(options: &ClientOptions, broker: i32, undo: bool, no_wait: bool) -> Result<(), CliError> {
    let mut session = options.session();
    let request = DrainBrokerRequest { broker_id: broker, is_drained: !undo };
    let response = session.call(Target::Any, request).await?;
    if let Some(code) = error_of(response.error_code) {
        return Err(CliError::rejected(&format!("drain broker {broker}"), code, response.error_message.as_deref()));
    }
    if undo {
        return Ok(());
    }
    let mut shown = None;
    let mut idle_polls = 0;
    loop {
        // The controller starts every reassignment that it can. A broker's metadata may lag behind the end of the last.
        idle_polls = if is_idle(&mut session).await { idle_polls + 1 } else { 0 };
        let remaining = count_remaining(&mut session, broker, idle_polls > 1).await?;

        // The only report must say whether the replicas are stuck, which takes a second poll.
        if no_wait && idle_polls == 1 && remaining.replicas > 0 {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }

        if shown != Some(remaining) {
            show(options, remaining)?;
            shown = Some(remaining);
        }
        if no_wait || remaining.replicas == 0 {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether no reassignment is in progress.
async fn is_idle(session: &mut Session) -> bool {
    let moving = session.call(Target::Any, admin::partitions::list_reassignments(None, LIST_TIMEOUT_MS)).await;
    moving.is_ok_and(|moving| moving.error_code == 0 && moving.topics.is_empty())
}

async fn count_remaining(session: &mut Session, broker: i32, is_idle: bool) -> Result<Remaining, CliError> {
    let request = admin::topics::describe_all();
    let metadata = session.call(Target::Any, request).await?;
    let mut remaining = Remaining { broker, replicas: 0, leaders: 0, stuck: 0 };
    for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
        let is_replica = partition.replica_nodes.contains(&broker);
        remaining.replicas += usize::from(is_replica);
        remaining.leaders += usize::from(partition.leader_id == broker);
        remaining.stuck += usize::from(is_replica && is_idle);
    }
    Ok(remaining)
}

fn show(options: &ClientOptions, remaining: Remaining) -> Result<(), CliError> {
    if options.json {
        json::print(&remaining)?;
        return Ok(());
    }
    let Remaining { broker, replicas, leaders, stuck } = remaining;
    let text = match (replicas, stuck) {
        (0, _) => format!("Broker {broker} has no replicas left."),
        (_, 0) => format!("Broker {broker}: {replicas} replicas left, {leaders} of them leaders"),
        _ => format!(
            "Broker {broker}: {replicas} replicas left, {leaders} of them leaders; {stuck} cannot be reassigned \
             until another broker is available that keeps their spread over the racks"
        ),
    };
    print_line(&text)?;
    Ok(())
}

async fn forget(options: &ClientOptions, broker: i32) -> Result<(), CliError> {
    let mut session = options.session();
    let mut retries = 0;
    loop {
        let response = session.call(Target::Any, UnregisterBrokerRequest { broker_id: broker }).await?;
        match error_of(response.error_code) {
            None => return Ok(()),
            Some(ErrorCode::InvalidRequest | ErrorCode::NotController) if retries < FORGET_RETRIES_MAX => retries += 1,
            Some(code) => {
                let what = format!("unregister broker {broker}");
                return Err(CliError::rejected(&what, code, response.error_message.as_deref()));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Asks through another broker, since the revoked one loses its connection to the controller before it can respond.
async fn revoke(options: &ClientOptions, node_id: i32) -> Result<(), CliError> {
    let mut session = options.session();
    let request = admin::cluster::metadata();
    let brokers = session.call(Target::Any, request).await?.brokers;
    let other = brokers.iter().find(|other| other.node_id != node_id);
    let target = other.map_or(Target::Any, |other| Target::Broker(BrokerId(other.node_id)));
    let what = format!("revoke node {node_id}");
    let request = RevokeNodeRequest { node_id };
    quorum::decide(&mut session, target, &what, request, |response| (response.error_code, response.error_message)).await
}
