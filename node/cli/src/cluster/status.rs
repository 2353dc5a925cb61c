//! `cluster status`: the state of each broker of a local cluster.

use std::time::Duration;

use highwater_client::Session;
use highwater_core::client::{ClientConfig, Target};
use highwater_wire::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use rustix::process::Pid;
use serde::Serialize;

use super::Place;
use super::local::LocalCluster;
use crate::error::CliError;
use crate::json;
use crate::quorum;
use crate::table::{Table, print_line};

/// Request timeout for a running broker.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Prints a line for each broker.
pub async fn run(place: &Place, as_json: bool) -> Result<(), CliError> {
    let cluster = LocalCluster::open(&place.dir)?;
    let standings = standings(&cluster).await;
    print(&cluster, &standings, as_json)?;
    let missing = standings.iter().filter(|standing| standing.state != State::Serving).count();
    match missing {
        0 => Ok(()),
        _ => Err(CliError::Failed(format!("{missing} of {} brokers not serving", standings.len()))),
    }
}

/// How a broker is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// It has no process.
    Down,
    /// Its process runs but does not respond.
    Silent,
    /// It responds, but is not an active member of the cluster.
    Waiting,
    /// It is an active part of the cluster.
    Serving,
}

/// The observed state of a broker.
#[derive(Debug)]
pub struct Standing {
    broker: usize,
    pid: Option<Pid>,
    pub state: State,
    /// The active controller, according to this broker.
    controller: Option<i32>,
}

/// Queries every broker.
pub async fn standings(cluster: &LocalCluster) -> Vec<Standing> {
    let mut standings = Vec::new();
    for broker in cluster.brokers() {
        standings.push(standing(cluster, broker).await);
    }
    standings
}

/// Queries one broker.
pub async fn standing(cluster: &LocalCluster, broker: usize) -> Standing {
    let mut standing = Standing { broker, pid: cluster.pid(broker), state: State::Down, controller: None };
    if standing.pid.is_none() {
        return standing;
    }
    let Some(answer) = ask(cluster, broker).await else {
        return Standing { state: State::Silent, ..standing };
    };
    let is_listed = answer.brokers.iter().any(|listed| id_of(broker) == listed.broker_id && !listed.is_fenced);
    standing.controller = (answer.controller_id >= 0).then_some(answer.controller_id);
    standing.state = if is_listed && standing.controller.is_some() { State::Serving } else { State::Waiting };
    standing
}

/// Prints the brokers' states.
pub fn print(cluster: &LocalCluster, standings: &[Standing], as_json: bool) -> Result<(), CliError> {
    // A broker that is not serving may have stale metadata.
    let of_serving = |standing: &&Standing| standing.state == State::Serving;
    let controller = standings.iter().filter(of_serving).find_map(|standing| standing.controller);
    if as_json { print_json(cluster, standings, controller) } else { print_text(cluster, standings, controller) }
}

/// The number of voters in the metadata quorum, according to a broker.
pub async fn voters(cluster: &LocalCluster, broker: usize) -> Option<usize> {
    quorum::voter_count(&mut session(cluster, broker)).await.ok()
}

async fn ask(cluster: &LocalCluster, broker: usize) -> Option<DescribeClusterResponse> {
    let answer = session(cluster, broker).call(Target::Any, DescribeClusterRequest::default()).await.ok()?;
    (answer.error_code == 0).then_some(answer)
}

fn session(cluster: &LocalCluster, broker: usize) -> Session {
    let mut config = ClientConfig::new(vec![cluster.address(broker)]);
    config.client_id = "highwater-cli".to_owned();
    config.connect_timeout = ANSWER_MAX;
    config.request_timeout = ANSWER_MAX;
    config.call_timeout = ANSWER_MAX;
    Session::new(&config)
}

#[derive(Serialize)]
struct BrokerRow {
    cluster_id: String,
    broker: usize,
    address: String,
    pid: Option<i32>,
    state: State,
    controller: bool,
}

fn print_json(cluster: &LocalCluster, standings: &[Standing], controller: Option<i32>) -> Result<(), CliError> {
    for standing in standings {
        json::print(&BrokerRow {
            cluster_id: cluster.id().to_owned(),
            broker: standing.broker,
            address: cluster.address(standing.broker).to_string(),
            pid: standing.pid.map(|pid| pid.as_raw_nonzero().get()),
            state: standing.state,
            controller: controller == Some(id_of(standing.broker)),
        })?;
    }
    Ok(())
}

fn print_text(cluster: &LocalCluster, standings: &[Standing], controller: Option<i32>) -> Result<(), CliError> {
    print_line(&format!("Cluster {} in {}", cluster.id(), cluster.dir().display()))?;
    let mut table = Table::new(&["BROKER", "PID", "ADDRESS", "STATE", "ROLE"]);
    for standing in standings {
        let state = match standing.state {
            State::Down => "down",
            State::Silent => "silent",
            State::Waiting => "waiting",
            State::Serving => "serving",
        };
        let role = if controller == Some(id_of(standing.broker)) { "controller" } else { "" };
        table.row(vec![
            standing.broker.to_string(),
            standing.pid.map(|pid| pid.to_string()).unwrap_or_default(),
            cluster.address(standing.broker).to_string(),
            state.to_owned(),
            role.to_owned(),
        ]);
    }
    table.print("")?;
    Ok(())
}

fn id_of(broker: usize) -> i32 {
    i32::try_from(broker).expect("there are fewer brokers than ports")
}
