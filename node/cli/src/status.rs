//! `highwater status`: a readiness check for operators, scripts and probes.

use std::time::Duration;

use highwater_client::keys::parse_address;
use highwater_client::{Session, SessionError};
use highwater_client_machine::{Address, CallError, ClientConfig, Target, admin};
use highwater_client_options::PropertiesOption;
use highwater_program::exit::Exit;
use highwater_wire::ErrorCode;
use highwater_wire::describe_cluster::DescribeClusterBroker;
use highwater_wire::metadata::MetadataResponse;
use serde_json::{Value, json};

use crate::admin::describe_cluster;
use crate::block_on;
use crate::quorum::{SILENT_CONTROLLER, controller_responds};

/// The flags of `status`.
#[derive(Clone, Debug, clap::Args)]
pub struct StatusArgs {
    /// The broker to check [default: from --config, or localhost:9092].
    #[arg(
        long,
        short = 'b',
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        env = "HIGHWATER_BOOTSTRAP",
        value_delimiter = ',',
        value_parser = parse_address
    )]
    pub bootstrap: Vec<Address>,
    /// Timeout in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..=3_600_000))]
    pub timeout_ms: u64,
    /// Print one JSON object.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    properties: PropertiesOption,
}

/// Why a broker does not count as ready.
#[derive(Debug, thiserror::Error)]
enum NotReady {
    #[error("cannot start: {0}")]
    NoRuntime(std::io::Error),
    #[error("no connection to {0}")]
    Unreachable(String),
    #[error("timed out waiting for a response from {0}: {1}")]
    Silent(String, String),
    #[error("unusable response from {0}: {1}")]
    Strange(String, SessionError),
    #[error("{0} responds, but reports no brokers or no controller yet")]
    Leaderless(String),
}

/// What a ready broker reports.
struct Ready {
    metadata: MetadataResponse,
    /// The fenced brokers. They do not make this broker any less ready.
    down: Vec<DescribeClusterBroker>,
    controller_responds: bool,
}

/// Checks whether a broker is ready and prints one line about it.
pub fn run(args: &StatusArgs) -> Exit {
    let config = client_config(args);
    let outcome = block_on(ask(args, &config)).map_err(NotReady::NoRuntime).flatten();
    let exit = if outcome.is_ok() { Exit::Ok } else { Exit::Failed };
    match (outcome, args.json) {
        (Ok(response), true) => println!("{}", as_json(&shown(&config), &response)),
        (Ok(response), false) => println!("ready: {}", as_text(&response)),
        (Err(reason), true) => {
            println!("{}", json!({ "ready": false, "bootstrap": shown(&config), "reason": reason.to_string() }));
        }
        (Err(reason), false) => eprintln!("not ready: {reason}"),
    }
    exit
}

fn as_text(Ready { metadata: response, down, controller_responds }: &Ready) -> String {
    let brokers: Vec<String> = response
        .brokers
        .iter()
        .map(|broker| format!("{} at {}:{}", broker.node_id, broker.host, broker.port))
        .collect();
    let cluster = response.cluster_id.as_deref().unwrap_or("unknown");
    let down: Vec<String> =
        down.iter().map(|broker| format!("{} at {}:{}", broker.broker_id, broker.host, broker.port)).collect();
    let down = match down.as_slice() {
        [] => String::new(),
        [broker] => format!("; broker {broker} is down (see `highwater cluster health`)"),
        brokers => format!("; brokers {} are down (see `highwater cluster health`)", brokers.join(", ")),
    };
    let doubt = if *controller_responds { String::new() } else { format!("; {SILENT_CONTROLLER}") };
    format!("cluster {cluster}, controller {}, brokers {}{down}{doubt}", response.controller_id, brokers.join(", "))
}

fn as_json(bootstrap: &str, Ready { metadata: response, down, controller_responds }: &Ready) -> Value {
    let brokers = response.brokers.iter();
    let brokers: Vec<Value> = brokers
        .map(|broker| json!({ "id": broker.node_id, "host": broker.host, "port": broker.port, "rack": broker.rack }))
        .collect();
    let down: Vec<Value> = down
        .iter()
        .map(|broker| json!({ "id": broker.broker_id, "host": broker.host, "port": broker.port, "rack": broker.rack }))
        .collect();
    json!({
        "ready": true,
        "bootstrap": bootstrap,
        "cluster_id": response.cluster_id,
        "controller_id": response.controller_id,
        "brokers": brokers,
        "down_brokers": down,
        "controller_responds": controller_responds,
    })
}

async fn ask(args: &StatusArgs, config: &ClientConfig) -> Result<Ready, NotReady> {
    let bootstrap = shown(config);
    let mut session = Session::with_connector(config, args.properties.connector());
    let request = admin::cluster::metadata();
    let response = session.call(Target::Any, request).await.map_err(|error| match error {
        SessionError::NoBroker(reason) | SessionError::Refused(reason) => NotReady::Unreachable(reason),
        SessionError::Call(CallError::NotSent(reason) | CallError::Unanswered(reason)) => {
            NotReady::Silent(bootstrap.clone(), reason)
        }
        other => NotReady::Strange(bootstrap.clone(), other),
    })?;
    if response.error_code != ErrorCode::None as i16 || response.brokers.is_empty() || response.controller_id < 0 {
        return Err(NotReady::Leaderless(bootstrap));
    }
    // Readiness does not depend on these requests, which older Kafka brokers do not support.
    let mut down = describe_cluster(&mut session).await.map(|cluster| cluster.brokers).unwrap_or_default();
    down.retain(|broker| broker.is_fenced);
    Ok(Ready { metadata: response, down, controller_responds: controller_responds(&mut session).await })
}

fn client_config(args: &StatusArgs) -> ClientConfig {
    let at_most = Duration::from_millis(args.timeout_ms);
    let mut config = args.properties.config(&args.bootstrap);
    (config.connect_timeout, config.request_timeout, config.call_timeout) = (at_most, at_most, at_most);
    config
}

fn shown(config: &ClientConfig) -> String {
    config.bootstrap.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
