//! Decides from its variables which image a container was written for.

use std::net::{ToSocketAddrs as _, UdpSocket};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use highwater_program::failure::Failure;

use crate::front::Front;
use crate::service::Service;
use crate::variables::Variables;
use crate::volume;

/// The longest wait for the engine's name server, which responds at once for the names of containers.
const LOOKUP_WAIT_MAX: Duration = Duration::from_millis(200);

/// Keys that only a broker's block has.
const BROKER_KEYS: [&str; 7] = [
    "LISTENERS",
    "ADVERTISED_LISTENERS",
    "ADVERTISED_HOST_NAME",
    "NODE_ID",
    "BROKER_ID",
    "PROCESS_ROLES",
    "CONTROLLER_QUORUM_VOTERS",
];

/// The prefixes of variables that only the block of one role has.
const DECISIVE: [(Role, &[&str]); 4] = [
    (Role::Front(Front::Registry), &["SCHEMA_REGISTRY_KAFKASTORE_", "SCHEMA_REGISTRY_KAFKA_BROKERS"]),
    (Role::Service(Service::Connect), &["CONNECT_BOOTSTRAP_SERVERS", "CONFIG_STORAGE_TOPIC"]),
    (Role::Service(Service::Sql), &["KSQL_BOOTSTRAP_SERVERS"]),
    (Role::Front(Front::Rest), &["KAFKA_REST_BOOTSTRAP_SERVERS", "KAFKA_REST_ZOOKEEPER_CONNECT"]),
];

/// The prefixes that count if nothing is decisive. The first row that matches applies.
const SUGGESTIVE: [(Role, &[&str]); 7] = [
    (Role::Broker, &["KAFKA_ZOOKEEPER_CONNECT", "KAFKA_CFG_", "ZOOKEEPER_CONNECT"]),
    (Role::ZooKeeper, &["ZOOKEEPER_", "ZOO_", "ALLOW_ANONYMOUS_LOGIN", "SERVER_COUNT"]),
    (Role::Service(Service::Sql), &["KSQL_LISTENERS", "KSQL_KSQL_"]),
    (Role::SqlShell, &["KSQL_"]),
    (Role::Service(Service::Connect), &["CONNECT_"]),
    (Role::Front(Front::Rest), &["KAFKA_REST_"]),
    (Role::Front(Front::Registry), &["SCHEMA_REGISTRY_"]),
];

/// The prefixes of user interfaces and other clients.
const FOREIGN: [&str; 8] = [
    "AKHQ_",
    "BOOTSTRAP_SERVER",
    "CONTROL_CENTER_",
    "KAFKA_BOOTSTRAP_SERVER",
    "KAFKA_BROKERCONNECT",
    "KAFKA_BROKERS",
    "KAFKA_CLUSTERS_",
    "ZK_HOSTS",
];

/// What a container without a command runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A broker, a controller or both.
    Broker,
    Front(Front),
    Service(Service),
    /// A shell that keeps the container alive for `docker exec … ksql`.
    SqlShell,
    ZooKeeper,
}

impl Role {
    /// The role that the variables ask for, if any.
    pub fn of(variables: &Variables) -> Result<Option<Self>, Failure> {
        let mut asked = Vec::new();
        let broker_key = BROKER_KEYS.into_iter().find(|key| variables.broker(key).is_some());
        asked.extend(broker_key.map(|key| (Self::Broker, format!("KAFKA_{key}"))));
        for (role, prefixes) in DECISIVE {
            asked.extend(variables.starting_with(prefixes).map(|name| (role, name.to_owned())));
        }

        match &asked[..] {
            // The image confluent-local is a broker with a REST proxy.
            [(role, _)] | [(role @ Self::Broker, _), (Self::Front(Front::Rest), _)] => Ok(Some(*role)),
            [(_, first), (_, second), ..] => Err(Failure::usage(format_args!(
                "{first} and {second} ask for different roles, and a container has one. Remove the variables of the \
                 other, or give a command such as `serve`"
            ))),
            [] => Self::suggested_by(variables),
        }
    }

    fn suggested_by(variables: &Variables) -> Result<Option<Self>, Failure> {
        if let Some(name) = variables.starting_with(&FOREIGN) {
            return Err(Failure::usage(format_args!(
                "{name} configures a client or a user interface, which this image does not replace. Keep the block's \
                 original image, or give the command `serve` to start a broker. A worker of Debezium's image also \
                 needs CONFIG_STORAGE_TOPIC"
            )));
        }
        Ok(SUGGESTIVE.into_iter().find(|(_, prefixes)| variables.starting_with(prefixes).is_some()).map(|row| row.0))
    }

    /// The role of a container without variables. ZooKeeper and ksqlDB's shell need none, and have customary names.
    pub fn by_host_name() -> Self {
        if Path::new(volume::DEFAULT).join(volume::META_FILE).exists() {
            return Self::Broker;
        }
        if fs::read_to_string("/proc/sys/kernel/hostname").is_ok_and(|name| names_zookeeper(&name)) {
            return Self::ZooKeeper;
        }

        // A service's name is not its host name, and only the engine's name server knows it.
        let (found, roles) = mpsc::channel();
        for (name, role) in [
            ("zookeeper", Self::ZooKeeper),
            ("zoo", Self::ZooKeeper),
            ("zk", Self::ZooKeeper),
            ("ksqldb-cli", Self::SqlShell),
            ("ksql-cli", Self::SqlShell),
        ] {
            let found = found.clone();
            thread::spawn(move || {
                if is_own_name(name) {
                    _ = found.send(role);
                }
            });
        }

        drop(found);
        roles.recv_timeout(LOOKUP_WAIT_MAX).unwrap_or(Self::Broker)
    }
}

fn names_zookeeper(host: &str) -> bool {
    let label = host.split('.').next().unwrap_or(host).to_ascii_lowercase();
    let names_broker = label.contains("kafka") || label.contains("broker");
    (label.starts_with("zoo") || label.starts_with("zk")) && !names_broker
}

fn is_own_name(name: &str) -> bool {
    let mut addresses = (name, 0).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| !address.ip().is_loopback() && UdpSocket::bind(address).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_decide_the_role() {
        for (variables, expected) in [
            ("KAFKA_LOG_DIRS=/a HIGHWATER_KAFKA_ENV=true", "None"),
            ("SCHEMA_REGISTRY_SERVICE_HOST=a CONNECT_PORT=tcp://a:1 KSQL_LISTENERS=", "None"),
            ("KAFKA_CFG_PROCESS_ROLES=controller", "Some(Broker)"),
            ("HIGHWATER_NODE_ID=1 SCHEMA_REGISTRY_URL=a KAFKA_BOOTSTRAP_SERVERS=b", "Some(Broker)"),
            ("KAFKA_NODE_ID=1 KAFKA_REST_BOOTSTRAP_SERVERS=a", "Some(Broker)"),
            ("ZOOKEEPER_CONNECT=a", "Some(Broker)"),
            ("ZOOKEEPER_CLIENT_PORT=1 KAFKA_OPTS=a", "Some(ZooKeeper)"),
            ("SCHEMA_REGISTRY_HOST_NAME=a", "Some(Front(Registry))"),
            ("KAFKA_REST_BOOTSTRAP_SERVERS=a SCHEMA_REGISTRY_URL=b", "Some(Front(Rest))"),
            ("CONNECT_BOOTSTRAP_SERVERS=a KAFKA_HEAP_OPTS=b", "Some(Service(Connect))"),
            ("BOOTSTRAP_SERVERS=a CONFIG_STORAGE_TOPIC=b", "Some(Service(Connect))"),
            ("KSQL_BOOTSTRAP_SERVERS=a KSQL_CONNECT_BOOTSTRAP_SERVERS=a", "Some(Service(Sql))"),
            ("KSQL_CONFIG_DIR=/a", "Some(SqlShell)"),
            ("KAFKA_NODE_ID=1 CONNECT_BOOTSTRAP_SERVERS=a", "different roles"),
            ("CONTROL_CENTER_BOOTSTRAP_SERVERS=a", "does not replace"),
            ("KAFKA_CLUSTERS_0_NAME=a", "does not replace"),
        ] {
            let role = format!("{:?}", Role::of(&Variables::parse(variables)));
            assert!(role.contains(expected), "{variables}: {role}");
        }
    }
}
