//! Brokers whose variables name ZooKeeper and no controllers. They meet there, and then form a quorum of their own.
//!
//! One znode has the [`Roster`], which each broker updates by compare-and-set before it starts. So exactly one broker
//! bootstraps the cluster, and one with the data of another cluster stops. No metadata is kept in ZooKeeper, and a
//! running cluster does not use it.
//!
//! A ZooKeeper without a volume loses the roster. So a process beside each broker writes its entry again, and a broker
//! without data waits for that before it takes a missing roster for a first start.

mod protocol;
mod roster;
mod session;
pub(crate) mod stand_in;

use std::io;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use std::{fs, thread};

use highwater_keys::Properties;
use highwater_program::failure::Failure;
use highwater_text::properties;

use self::roster::{Candidate, Placement, Roster, node_port};
use self::session::Session;
use crate::net::{Location, RETRY_PAUSE};
use crate::variables::Variables;
use crate::{broker, note, random_id, volume, warn};

/// How long ZooKeeper may take to start.
const START_WAIT_MAX: Duration = Duration::from_secs(40);
/// How long its name may take to resolve. After that, its block is taken to be removed.
const NAME_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a broker may take from its registration until it listens.
const LISTEN_WAIT_MAX: Duration = Duration::from_secs(3);
/// How often a running broker looks for its entry.
const ENTRY_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long running brokers may take to write a lost roster again.
const ROSTER_WAIT_MAX: Duration = Duration::from_secs(3);

/// The name of the listener between nodes that is added.
const LISTENER: &str = "NODES";

/// Why a broker is not registered.
#[derive(Debug, thiserror::Error)]
enum JoinError {
    /// Another attempt may succeed.
    #[error(transparent)]
    Unavailable(#[from] io::Error),
    #[error("brokers of Apache Kafka use this ZooKeeper, and cannot form a cluster with Highwater. Stop them first")]
    KafkaRuns,
    #[error(
        "the data directory belongs to the cluster {own}, but ZooKeeper knows the cluster {registered}. Keep this \
         volume: a broker without data has probably started first, and formed a new cluster. If so, stop all brokers, \
         set aside the data of that one and of ZooKeeper, and start the brokers that have data first"
    )]
    OtherCluster { own: String, registered: String },
    #[error(
        "several brokers that name ZooKeeper replicate without authentication, but this cluster has an authorizer or \
         a secured inter-broker listener. Set KAFKA_CONTROLLER_QUORUM_VOTERS, with a secured controller listener"
    )]
    Secured,
    #[error("the broker at {0} has the same id. Give each its own KAFKA_BROKER_ID and advertised listeners")]
    SameId(Location),
}

/// Replaces `zookeeper.connect` by the keys of a quorum, unless the variables have those.
pub(crate) fn maybe_join(variables: &mut Variables) -> Result<(), Failure> {
    let quorum_keys =
        ["CONTROLLER_QUORUM_VOTERS", "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "CONTROLLER_LISTENER_NAMES", "JOIN"];
    if quorum_keys.iter().any(|name| variables.broker(name).is_some()) {
        return Ok(());
    }
    let Some(servers) = variables.remove_broker("ZOOKEEPER_CONNECT") else { return Ok(()) };

    let candidate = candidate(variables)?;
    // Kafka needs this replication factor for a single broker, and of several at least one has a higher id.
    let seems_alone =
        variables.broker("OFFSETS_TOPIC_REPLICATION_FACTOR") == Some("1") && candidate.id.is_none_or(|id| id <= 1);

    let placement = match register_patiently(&servers, &candidate, seems_alone) {
        Ok(placement) => placement,
        Err(JoinError::Unavailable(error)) if candidate.has_data || seems_alone => {
            warn(format_args!(
                "ZooKeeper at {servers} is unavailable ({error}). This broker starts without it, so new brokers will \
                 not join its cluster"
            ));
            Placement::unregistered(&candidate)
        }
        Err(JoinError::Unavailable(error)) => {
            return Err(Failure::failed(format_args!(
                "ZooKeeper at {servers} is unavailable ({error}), and without it each broker would form a cluster of \
                 its own. Start it; for a single broker, remove KAFKA_ZOOKEEPER_CONNECT"
            )));
        }
        Err(error) => return Err(Failure::usage(error)),
    };

    if !candidate.is_secured {
        let mut keeper = variables.highwater();
        keeper.args(["container", "keep-registered", "--", &servers, &placement.id.to_string(), &placement.cluster_id]);
        keeper.stdin(Stdio::null()).stdout(Stdio::null()).spawn().map_err(Failure::failed)?;
    }

    note(format_args!("this is broker {} of the cluster {}", placement.id, placement.cluster_id));
    configure(variables, &placement, candidate.is_secured);
    Ok(())
}

/// Registers the broker of the parent process again whenever ZooKeeper has lost it, until that process ends.
pub(crate) fn keep_registered(
    variables: &Variables,
    servers: &str,
    id: u32,
    cluster_id: String,
) -> Result<(), Failure> {
    let broker = parent_id();
    let candidate = Candidate { id: Some(id), cluster_id, has_data: true, ..candidate(variables)? };
    while parent_id() == broker {
        match watch_entry(servers, &candidate, || parent_id() == broker) {
            Ok(()) | Err(JoinError::Unavailable(_)) => thread::sleep(RETRY_PAUSE),
            Err(error) => return Err(Failure::failed(error)),
        }
    }
    Ok(())
}

/// Uses one session for as long as it lasts, since ZooKeeper logs each.
fn watch_entry(servers: &str, candidate: &Candidate, is_running: impl Fn() -> bool) -> Result<(), JoinError> {
    let mut session = Session::open(servers)?;
    while is_running() {
        if !session.read_roster()?.is_some_and(|(roster, _)| roster.has(candidate)) {
            register(servers, candidate)?;
        }
        thread::sleep(ENTRY_CHECK_INTERVAL);
    }
    Ok(())
}

/// The brokers that are registered; none while ZooKeeper is unavailable.
pub(crate) fn registered_brokers(servers: &str) -> Vec<Location> {
    let stored = Session::open(servers).and_then(|mut session| session.read_roster());
    stored.ok().flatten().map(|(roster, _)| roster.client_addresses()).unwrap_or_default()
}

/// The addresses of the registered brokers, as `bootstrap.servers`. It waits for the first.
pub(crate) fn bootstrap_servers(servers: &str) -> Result<String, Failure> {
    let deadline = Instant::now() + START_WAIT_MAX;
    while Instant::now() < deadline {
        let brokers = registered_brokers(servers);
        if !brokers.is_empty() {
            return Ok(Location::join(&brokers));
        }
        thread::sleep(RETRY_PAUSE);
    }
    Err(Failure::failed(format_args!(
        "no broker is registered in ZooKeeper at {servers}; use --bootstrap-server. Users cannot be created before \
         the brokers start: list them in the brokers' KAFKA_SASL_JAAS_CONFIG, as user_NAME=\"PASSWORD\""
    )))
}

fn candidate(variables: &Variables) -> Result<Candidate, Failure> {
    let directory = variables.get("HIGHWATER_LOG_DIR").or(variables.broker("LOG_DIRS")).unwrap_or(volume::DEFAULT);
    let meta = fs::read_to_string(Path::new(directory).join(volume::META_FILE)).unwrap_or_default();
    let meta: Properties = properties::parse(&meta).into_iter().collect();
    let stored = |key: &str| meta.get(key).map(String::as_str).filter(|value| !value.is_empty());

    let id = variables.broker("NODE_ID").or(variables.broker("BROKER_ID")).filter(|id| *id != "-1");
    let id = id.or(stored("node.id")).map(str::parse).transpose();
    let cluster_id = stored("cluster.id").or(variables.broker("CLUSTER_ID")).or(variables.get("CLUSTER_ID"));

    let advertised = ["ADVERTISED_LISTENERS", "ADVERTISED_HOST_NAME", "ADVERTISED_PORT"];
    let advertised: Vec<_> = advertised.iter().filter_map(|name| variables.broker(name)).collect();

    let name = broker::inter_broker_listener(variables);
    let listeners = broker::listeners(variables);
    let listener = listeners.iter().find(|listener| listener.scheme == name).cloned();
    let is_plaintext = listener.is_some() && broker::protocol(variables, &name) == "PLAINTEXT";

    Ok(Candidate {
        id: id.map_err(|_| Failure::usage("KAFKA_BROKER_ID must be a number"))?,
        cluster_id: cluster_id.map_or_else(random_id, |id| Ok(id.to_owned()))?,
        advertised: advertised.join(" "),
        has_data: stored("cluster.id").is_some(),
        client_port: listener.as_ref().or(listeners.first()).map_or(0, |listener| listener.port),
        bound_host: listener.filter(|listener| !listener.is_wildcard()).map(|listener| listener.host),
        is_secured: !is_plaintext || restricts_anonymous(variables),
    })
}

/// Whether Kafka would keep an unauthenticated peer from acting as a broker.
fn restricts_anonymous(variables: &Variables) -> bool {
    let is_open =
        variables.broker("ALLOW_EVERYONE_IF_NO_ACL_FOUND").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let mut super_users = variables.broker("SUPER_USERS").unwrap_or_default().split(';');
    variables.broker("AUTHORIZER_CLASS_NAME").is_some()
        && !is_open
        && !super_users.any(|user| user.trim() == "User:ANONYMOUS")
}

fn register_patiently(servers: &str, candidate: &Candidate, seems_alone: bool) -> Result<Placement, JoinError> {
    let start = Instant::now();
    let wait_max = |error: &io::Error| match error.kind() {
        io::ErrorKind::NotFound => NAME_WAIT_MAX,
        _ => START_WAIT_MAX,
    };
    let mut may_have_peers = !candidate.has_data && !seems_alone;
    loop {
        let awaited = if may_have_peers { await_roster(servers) } else { Ok(()) };
        may_have_peers &= awaited.is_err();

        match awaited.and_then(|()| register(servers, candidate)) {
            Err(JoinError::Unavailable(error)) if start.elapsed() < wait_max(&error) => {
                // The first pauses are short, since a stand-in in this container is only milliseconds behind.
                thread::sleep(start.elapsed().min(RETRY_PAUSE));
            }
            // The session of a Kafka broker that was killed takes a while to expire.
            Err(JoinError::KafkaRuns) if start.elapsed() < START_WAIT_MAX => thread::sleep(LISTEN_WAIT_MAX),
            outcome => return outcome,
        }
    }
}

fn await_roster(servers: &str) -> Result<(), JoinError> {
    let mut session = Session::open(servers)?;
    let deadline = Instant::now() + ROSTER_WAIT_MAX;
    while session.read_roster()?.is_none() && Instant::now() < deadline {
        thread::sleep(RETRY_PAUSE);
    }
    Ok(())
}

fn register(servers: &str, candidate: &Candidate) -> Result<Placement, JoinError> {
    let mut session = Session::open(servers)?;
    if session.has_kafka_controller()? {
        return Err(JoinError::KafkaRuns);
    }

    let (roster, version) = session.read_roster()?.unzip();
    let mut roster = roster.unwrap_or_else(|| Roster::new(candidate));
    let host = candidate.bound_host.clone().map_or_else(|| session.own_host(), Ok)?;
    let placement = roster.place(candidate, &host)?;
    if let Some(rival) = placement.predecessor.clone().filter(is_running) {
        return Err(JoinError::SameId(rival));
    }

    session.write_roster(&roster, version)?;
    Ok(placement)
}

fn is_running(node: &Location) -> bool {
    let deadline = Instant::now() + LISTEN_WAIT_MAX;
    while Instant::now() < deadline {
        if node.connect().is_ok() {
            return true;
        }
        thread::sleep(RETRY_PAUSE);
    }
    false
}

fn configure(variables: &mut Variables, placement: &Placement, is_secured: bool) {
    variables.remove_broker("BROKER_ID");
    variables.set_broker("NODE_ID", placement.id);
    variables.set_broker("CLUSTER_ID", &placement.cluster_id);

    // Kafka's inter-broker listener serves clients too, so it must not become the one between nodes. A secured broker
    // is alone, and has no listener of this name.
    variables.set_broker("CONTROLLER_LISTENER_NAMES", LISTENER);
    if is_secured {
        return;
    }

    add_node_listener(variables, placement);
    if placement.is_new_cluster {
        variables.default_broker("CONTROLLER_QUORUM_FOUNDING_DELAY_MS", 0);
    }
    variables.set_broker("CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", Location::join(&placement.others));
}

fn add_node_listener(variables: &mut Variables, placement: &Placement) {
    let listeners = broker::listeners(variables);
    let address = Location::new(&placement.host, node_port(placement.id));

    // The keys of Kafka before 3.0 do not count beside `listeners`.
    let old_host = variables.remove_broker("ADVERTISED_HOST_NAME").unwrap_or_default();
    let old_port = variables.remove_broker("ADVERTISED_PORT").and_then(|port| port.parse().ok());
    if let Some(first) = listeners.first() {
        let advertised = Location::new(&old_host, old_port.unwrap_or(first.port));
        variables.default_broker("ADVERTISED_LISTENERS", format!("{}://{advertised}", first.scheme));
    }

    let mut written: Vec<_> = listeners.iter().map(|listener| format!("{}://{listener}", listener.scheme)).collect();
    written.push(format!("{LISTENER}://{address}"));
    variables.set_broker("LISTENERS", written.join(","));

    let protocols: Properties = listeners
        .iter()
        .map(|listener| (listener.scheme.clone(), broker::protocol(variables, &listener.scheme)))
        .collect();
    let map: String = protocols.iter().map(|(name, protocol)| format!("{name}:{protocol},")).collect();
    variables.set_broker("LISTENER_SECURITY_PROTOCOL_MAP", format!("{map}{LISTENER}:PLAINTEXT"));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The stand-in was recreated without a volume, together with a new broker. That one formed a second cluster.
    #[test]
    fn a_new_broker_joins_the_running_ones_although_the_roster_was_lost() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let servers = format!("127.0.0.1:{port}");
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        thread::spawn(move || stand_in::run(&Variables::parse(&format!("ZOOKEEPER_CLIENT_PORT={port}")), &path));

        let variables =
            |id| Variables::parse(&format!("KAFKA_BROKER_ID={id} KAFKA_LOG_DIRS={}", directory.path().display()));
        let running = variables(1);
        let watched = servers.clone();
        thread::spawn(move || keep_registered(&running, &watched, 1, "old".to_owned()));

        let placement = register_patiently(&servers, &candidate(&variables(2)).unwrap(), false).unwrap();
        assert_eq!((placement.cluster_id.as_str(), placement.others.len()), ("old", 1));
    }

    #[test]
    fn a_broker_without_the_inter_broker_listener_registers_its_first() {
        assert_eq!(candidate(&Variables::parse("KAFKA_LISTENERS=SASL_SSL://:7")).unwrap().client_port, 7);
    }

    #[test]
    fn a_broker_is_secured_unless_kafka_would_let_anybody_replicate() {
        for (variables, expected) in [
            ("", false),
            ("KAFKA_LISTENERS=PLAINTEXT://:1,SSL://:2", false),
            ("KAFKA_LISTENERS=PLAINTEXT://:1,SSL://:2 KAFKA_SECURITY_INTER_BROKER_PROTOCOL=SSL", true),
            ("KAFKA_LISTENERS=SASL_SSL://:1", true),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT", true),
            ("KAFKA_AUTHORIZER_CLASS_NAME=a KAFKA_SUPER_USERS=User:a", true),
            ("KAFKA_AUTHORIZER_CLASS_NAME=a KAFKA_SUPER_USERS=User:a;User:ANONYMOUS", false),
            ("KAFKA_AUTHORIZER_CLASS_NAME=a KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true", false),
        ] {
            assert_eq!(candidate(&Variables::parse(variables)).unwrap().is_secured, expected, "{variables}");
        }
    }
}
