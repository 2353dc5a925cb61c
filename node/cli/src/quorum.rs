//! `quorum status|add|remove`: the voters of a running cluster.

use std::time::Duration;

use clap::Subcommand;
use highwater_client::{Clock, Session, SessionError};
use highwater_client_machine::admin::cluster::describe_quorum;
use highwater_client_machine::{CallError, Target};
use highwater_client_session::Retry;
use highwater_program::terminal::table::Table;
use highwater_wire::add_raft_voter::{self, AddRaftVoterRequest};
use highwater_wire::describe_quorum::{DescribeQuorumResponse, ReplicaState};
use highwater_wire::{AnyRequest, ErrorCode, RemoveRaftVoterRequest, RequestMessage, Uuid};
use serde::Serialize;

use crate::error::{CliError, error_of};
use crate::json;
use crate::options::ClientOptions;
use crate::timestamp::format_timestamp;

/// How long a node may take to become a voter, in milliseconds.
const ADD_MAX_MS: i32 = 10_000;

/// The retries while there is no active controller.
const RETRY: Retry = Retry { timeout: Duration::from_secs(5), backoff: Duration::from_millis(100) };

/// How long a command that works without the active controller waits for it. Readiness probes often allow one second.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// What to say when [`controller_responds`] is false.
pub(crate) const SILENT_CONTROLLER: &str =
    "the active controller does not respond, so more brokers may be down (see `highwater cluster health`)";

/// The subcommands of `quorum` for a running cluster.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the voters and learners of the quorum, and the lag of each.
    Status {
        /// The connection flags.
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Make a node a voter: one that was removed, or one beyond controller.quorum.voter.count.
    Add {
        /// The node's node.id.
        node: i32,
        /// The connection flags.
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Demote a voter to a learner. It is not promoted again until you run `quorum add`.
    ///
    /// If this leaves fewer voters than controller.quorum.voter.count, other nodes are promoted.
    Remove {
        /// The node's node.id.
        node: i32,
        /// The connection flags.
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Status { client } => status(&client).await,
        Command::Add { node, client } => add(&client, node).await,
        Command::Remove { node, client } => remove(&client, node).await,
    }
}

/// A node's role in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Role {
    /// The active controller.
    Leader,
    /// A follower that votes.
    Voter,
    /// A follower that does not vote.
    Learner,
}

#[derive(Debug, Serialize)]
struct Row {
    node: i32,
    role: Role,
    directory: String,
    /// How many entries it is behind; `None` if it has not contacted the current leader.
    lag: Option<i64>,
    /// When it was last caught up with the leader.
    caught_up_ms: Option<i64>,
}

/// Prints a line for each member.
async fn status(options: &ClientOptions) -> Result<(), CliError> {
    let rows = rows(&describe(&mut options.session()).await?);
    if options.json {
        return rows.iter().try_for_each(json::print).map_err(CliError::from);
    }
    let mut table = Table::new(&["NODE", "ROLE", "LAG", "CAUGHT UP", "DIRECTORY"]);
    for row in rows {
        let role = match row.role {
            Role::Leader => "leader",
            Role::Voter => "voter",
            Role::Learner => "learner",
        };
        table.row(vec![
            row.node.to_string(),
            role.to_owned(),
            row.lag.map_or("-".to_owned(), |lag| lag.to_string()),
            row.caught_up_ms.map_or("-".to_owned(), format_timestamp),
            row.directory,
        ]);
    }
    table.print("")?;
    Ok(())
}

/// Makes a node a voter.
async fn add(options: &ClientOptions, node: i32) -> Result<(), CliError> {
    let mut session = options.session();
    let described = describe(&mut session).await?;
    // The node has registered its own address. The listener name is the one that all nodes share.
    let names = described.nodes.iter().flat_map(|node| &node.listeners).map(|listener| listener.name.clone());
    let listener = |name| add_raft_voter::Listener { name, ..Default::default() };
    let request = AddRaftVoterRequest {
        timeout_ms: ADD_MAX_MS,
        voter_id: node,
        voter_directory_id: directory(&described, node)?,
        listeners: names.take(1).map(listener).collect(),
        ..Default::default()
    };
    let what = format!("add node {node} as a voter");
    decide(&mut session, Target::Any, &what, request, |response| (response.error_code, response.error_message)).await
}

/// Demotes a voter to a learner.
async fn remove(options: &ClientOptions, node: i32) -> Result<(), CliError> {
    let mut session = options.session();
    let voter_directory_id = directory(&describe(&mut session).await?, node)?;
    let request = RemoveRaftVoterRequest { voter_id: node, voter_directory_id, ..Default::default() };
    let what = format!("remove node {node} as a voter");
    decide(&mut session, Target::Any, &what, request, |response| (response.error_code, response.error_message)).await
}

/// Retries while there is no active controller: a controller that is being removed transfers leadership first.
pub(crate) async fn decide<R: RequestMessage + Clone + Into<AnyRequest>>(
    session: &mut Session,
    target: Target,
    what: &str,
    request: R,
    outcome: impl Fn(R::Response) -> (i16, Option<String>),
) -> Result<(), CliError> {
    let clock = Clock::start();
    let mut attempts = None;
    loop {
        let (code, message) = outcome(session.call(target.clone(), request.clone()).await?);
        match error_of(code) {
            None => return Ok(()),
            Some(ErrorCode::NotController) => {}
            Some(code) => return Err(CliError::rejected(what, code, message.as_deref())),
        }

        // The timeout starts at the first rejection, since adding a voter may itself take longer.
        let attempts = attempts.get_or_insert_with(|| RETRY.start(&clock));
        if !attempts.back_off(&clock).await {
            return Err(CliError::Failed(format!("cannot {what}: there is no active controller")));
        }
    }
}

/// The number of voters, according to the session's broker.
pub(crate) async fn voter_count(session: &mut Session) -> Result<usize, CliError> {
    Ok(rows(&describe(session).await?).iter().filter(|row| row.role != Role::Learner).count())
}

/// Whether the active controller responds promptly. Without one, no broker is fenced and the dead ones look alive.
pub(crate) async fn controller_responds(session: &mut Session) -> bool {
    match tokio::time::timeout(PROBE_TIMEOUT, session.call(Target::Any, describe_quorum())).await {
        Ok(Ok(response)) => {
            !matches!(error_of(response.error_code), Some(ErrorCode::NotController | ErrorCode::RequestTimedOut))
        }
        // A broker without this API gives no reason for doubt.
        Ok(Err(error)) => matches!(error, SessionError::Call(CallError::Unsupported(_))),
        Err(_) => false,
    }
}

async fn describe(session: &mut Session) -> Result<DescribeQuorumResponse, CliError> {
    let described = session.call(Target::Any, describe_quorum()).await?;
    check("describe the quorum", described.error_code, described.error_message.as_deref())?;
    Ok(described)
}

fn rows(described: &DescribeQuorumResponse) -> Vec<Row> {
    let Some(quorum) = described.topics.iter().flat_map(|topic| &topic.partitions).next() else { return Vec::new() };
    let end = quorum.current_voters.iter().find(|voter| voter.replica_id == quorum.leader_id);
    let end = end.map_or(quorum.high_watermark, |leader| leader.log_end_offset);
    let row = |state: &ReplicaState, role| Row {
        node: state.replica_id,
        role,
        directory: state.replica_directory_id.to_string(),
        lag: (state.log_end_offset >= 0).then_some(end - state.log_end_offset),
        caught_up_ms: (state.last_caught_up_timestamp >= 0).then_some(state.last_caught_up_timestamp),
    };
    let voter = |state: &ReplicaState| {
        row(state, if state.replica_id == quorum.leader_id { Role::Leader } else { Role::Voter })
    };
    let learners = quorum.observers.iter().map(|state| row(state, Role::Learner));
    quorum.current_voters.iter().map(voter).chain(learners).collect()
}

/// A member's directory id. A node that lost its directory is briefly two members; the voter is preferred.
fn directory(described: &DescribeQuorumResponse, node: i32) -> Result<Uuid, CliError> {
    let partitions = || described.topics.iter().flat_map(|topic| &topic.partitions);
    let voters = partitions().flat_map(|quorum| &quorum.current_voters);
    let members = voters.chain(partitions().flat_map(|quorum| &quorum.observers));
    let found = members.into_iter().find(|member| member.replica_id == node);
    let missing =
        || CliError::NotFound(format!("node {node} is not a member of the quorum; it joins when it is started"));
    found.map(|member| member.replica_directory_id).ok_or_else(missing)
}

fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), CliError> {
    error_of(code).map_or(Ok(()), |code| Err(CliError::rejected(what, code, message)))
}
