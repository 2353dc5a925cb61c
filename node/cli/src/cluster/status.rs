//! `cluster status`: the state of each broker of a local cluster.

use std::net::SocketAddr;
use std::time::Duration;

use highwater_client::Session;
use highwater_client_machine::{ClientConfig, Target, admin};
use highwater_program::terminal::table::{Table, print_line};
use highwater_wire::describe_cluster::DescribeClusterResponse;
use rustix::process::Pid;
use serde::Serialize;

use super::local::LocalCluster;
use super::{Location, ports};
use crate::error::CliError;
use crate::json;
use crate::quorum;

/// Request timeout for a running broker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Prints a line for each broker.
pub async fn run(location: &Location, as_json: bool) -> Result<(), CliError> {
    let cluster = LocalCluster::open(&location.dir)?;
    let broker_statuses = broker_statuses(&cluster).await;
    print(&cluster, &broker_statuses, as_json)?;
    let missing = broker_statuses.iter().filter(|broker_status| broker_status.state != State::Serving).count();
    match missing {
        0 => Ok(()),
        _ => Err(CliError::Failed(format!("{missing} of {} brokers not serving", broker_statuses.len()))),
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
pub struct BrokerStatus {
    broker: usize,
    pid: Option<Pid>,
    pub state: State,
    /// The active controller, according to this broker.
    controller: Option<i32>,
}

/// Queries every broker.
pub async fn broker_statuses(cluster: &LocalCluster) -> Vec<BrokerStatus> {
    let mut broker_statuses = Vec::new();
    for broker in cluster.brokers() {
        broker_statuses.push(broker_status(cluster, broker).await);
    }
    broker_statuses
}

/// Queries one broker.
pub async fn broker_status(cluster: &LocalCluster, broker: usize) -> BrokerStatus {
    let mut broker_status = BrokerStatus { broker, pid: cluster.pid(broker), state: State::Down, controller: None };
    if broker_status.pid.is_none() {
        return broker_status;
    }
    let Some(response) = ask(cluster, broker).await else {
        return BrokerStatus { state: State::Silent, ..broker_status };
    };
    let is_listed = response.brokers.iter().any(|listed| id_of(broker) == listed.broker_id && !listed.is_fenced);
    broker_status.controller = (response.controller_id >= 0).then_some(response.controller_id);
    broker_status.state = if is_listed && broker_status.controller.is_some() { State::Serving } else { State::Waiting };
    broker_status
}

/// Prints the brokers' states.
pub fn print(cluster: &LocalCluster, broker_statuses: &[BrokerStatus], as_json: bool) -> Result<(), CliError> {
    // A broker that is not serving may have stale metadata.
    let of_serving = |broker_status: &&BrokerStatus| broker_status.state == State::Serving;
    let controller = broker_statuses.iter().filter(of_serving).find_map(|broker_status| broker_status.controller);
    if as_json {
        print_json(cluster, broker_statuses, controller)
    } else {
        print_text(cluster, broker_statuses, controller)
    }
}

/// The number of voters in the metadata quorum, according to a broker.
pub async fn voters(cluster: &LocalCluster, broker: usize) -> Option<usize> {
    quorum::voter_count(&mut session(cluster, broker)).await.ok()
}

async fn ask(cluster: &LocalCluster, broker: usize) -> Option<DescribeClusterResponse> {
    let response = session(cluster, broker).call(Target::Any, admin::cluster::describe()).await.ok()?;
    (response.error_code == 0).then_some(response)
}

fn session(cluster: &LocalCluster, broker: usize) -> Session {
    let mut config = ClientConfig::new(vec![cluster.address(broker)]);
    config.client_id = "highwater-cli".to_owned();
    config.connect_timeout = REQUEST_TIMEOUT;
    config.request_timeout = REQUEST_TIMEOUT;
    config.call_timeout = REQUEST_TIMEOUT;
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
    metrics: Option<SocketAddr>,
    http: Option<SocketAddr>,
}

fn print_json(
    cluster: &LocalCluster,
    broker_statuses: &[BrokerStatus],
    controller: Option<i32>,
) -> Result<(), CliError> {
    for broker_status in broker_statuses {
        json::print(&BrokerRow {
            cluster_id: cluster.id().to_owned(),
            broker: broker_status.broker,
            address: cluster.address(broker_status.broker).to_string(),
            pid: broker_status.pid.map(|pid| pid.as_raw_nonzero().get()),
            state: broker_status.state,
            controller: controller == Some(id_of(broker_status.broker)),
            metrics: ports::METRICS.address(cluster, broker_status.broker),
            http: ports::HTTP.address(cluster, broker_status.broker),
        })?;
    }
    Ok(())
}

fn print_text(
    cluster: &LocalCluster,
    broker_statuses: &[BrokerStatus],
    controller: Option<i32>,
) -> Result<(), CliError> {
    print_line(&format!("Cluster {} in {}", cluster.id(), cluster.dir().display()))?;
    let mut table = Table::new(&["BROKER", "PID", "ADDRESS", "STATE", "ROLE", "METRICS", "REGISTRY"]);
    for broker_status in broker_statuses {
        let state = match broker_status.state {
            State::Down => "down",
            State::Silent => "silent",
            State::Waiting => "waiting",
            State::Serving => "serving",
        };
        let role = if controller == Some(id_of(broker_status.broker)) { "controller" } else { "" };
        table.row(vec![
            broker_status.broker.to_string(),
            broker_status.pid.map(|pid| pid.to_string()).unwrap_or_default(),
            cluster.address(broker_status.broker).to_string(),
            state.to_owned(),
            role.to_owned(),
            ports::METRICS
                .address(cluster, broker_status.broker)
                .map(|it| format!("http://{it}/metrics"))
                .unwrap_or_default(),
            ports::HTTP.address(cluster, broker_status.broker).map(|it| it.to_string()).unwrap_or_default(),
        ]);
    }
    table.print("")?;
    Ok(())
}

fn id_of(broker: usize) -> i32 {
    i32::try_from(broker).expect("there are fewer brokers than ports")
}
