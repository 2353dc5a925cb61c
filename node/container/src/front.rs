//! A container in place of a schema registry or a REST proxy. Both live in the brokers, so it relays connections there.
//!
//! It never uses the credentials in its variables: each caller authenticates to the broker, as without it.

use std::cell::RefCell;
use std::io::{self, Read as _, Write as _};
use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use highwater_http::Method;
use highwater_http_client::Endpoint;
use highwater_keys::Properties;
use highwater_program::failure::Failure;
use highwater_wire::api_versions::RELAY_CLIENT_ID;
use highwater_wire::{ApiVersionsRequest, encode_request};
use tokio::net::TcpStream;

use crate::net::{self, Location};
use crate::service::reject_own_authentication;
use crate::variables::Variables;
use crate::{note, warn, zookeeper};

/// How long the brokers may take to start.
const START_WAIT_MAX: Duration = Duration::from_secs(60);
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long a broker may take to open its port after it was asked to.
const OPENING_WAIT_MAX: Duration = Duration::from_secs(2);
const KAFKA_PORT: u16 = 9092;
const JSON: &str = "application/json";

const BOOTSTRAP_KEYS: [&str; 3] = ["kafkastore.bootstrap.servers", "bootstrap.servers", "kafka.brokers"];
const ZOOKEEPER_KEYS: [&str; 2] = ["kafkastore.connection.url", "zookeeper.connect"];
const LEVEL_KEYS: [&str; 2] = ["schema.compatibility.level", "avro.compatibility.level"];
const LISTENER_KEYS: [&str; 3] = ["listeners", "port", "host.name"];

/// An API that a broker of the image serves on a port of its own, so that publishing it exposes no more than that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Front {
    /// The schema registry alone.
    Registry,
    /// The REST proxy with the registry, without the console.
    Rest,
}

/// The brokers to relay to.
struct Brokers {
    front: Front,
    keys: Properties,
    /// The one that gets all connections while it is reachable, since a consumer instance lives on one broker.
    current: RefCell<Location>,
}

impl Front {
    /// The port on which brokers serve it.
    pub fn broker_port(self) -> u16 {
        match self {
            Self::Registry => 18081,
            Self::Rest => 18082,
        }
    }

    fn keys(self, variables: &Variables) -> Properties {
        match self {
            Self::Registry => variables.keys("SCHEMA_REGISTRY_"),
            Self::Rest => variables.keys("KAFKA_REST_"),
        }
    }

    pub(crate) fn listeners(self, variables: &Variables) -> Vec<Location> {
        let keys = self.keys(variables);
        let customary = if self == Self::Registry { 8081 } else { 8082 };
        let port = keys.get("port").and_then(|port| port.parse().ok()).unwrap_or(customary);
        let mut listeners = Location::list(keys.get("listeners").map_or("http://0.0.0.0", String::as_str), port);
        listeners.dedup_by(|later, earlier| later.port == earlier.port && earlier.is_wildcard());
        listeners
    }

    pub(crate) fn run(self, variables: &Variables) -> Result<(), Failure> {
        let keys = self.keys(variables);
        let listeners = self.listeners(variables);
        check(&keys, &listeners)?;

        let used = [&BOOTSTRAP_KEYS[..], &ZOOKEEPER_KEYS, &LEVEL_KEYS, &LISTENER_KEYS].concat();
        let unused: Vec<_> = keys.keys().map(String::as_str).filter(|key| !used.contains(key)).collect();
        if !unused.is_empty() {
            warn(format_args!("the brokers serve this API, so these keys have no effect: {}", unused.join(", ")));
        }

        net::run_server(async move {
            let found = tokio::task::spawn_blocking(move || self.wait_for_brokers(keys));
            let brokers = Rc::new(found.await.map_err(Failure::failed)??);
            for listener in listeners {
                let brokers = Rc::clone(&brokers);
                listener.serve(move |client| Rc::clone(&brokers).relay(client)).await?;
                // Scripts wait for the first words.
                note(format_args!("Server started, listening for requests on {listener} and relaying to the brokers"));
            }
            Ok(())
        })
    }

    fn wait_for_brokers(self, keys: Properties) -> Result<Brokers, Failure> {
        let servers = first_of(&keys, &BOOTSTRAP_KEYS).unwrap_or("the brokers in ZooKeeper");
        note(format_args!("waiting for port {} on the hosts of {servers}", self.broker_port()));

        let deadline = Instant::now() + START_WAIT_MAX;
        while Instant::now() < deadline {
            let found = self.open_ports(&keys).find(|broker| prepare(broker, &keys).is_some());
            if let Some(current) = found {
                return Ok(Brokers { front: self, keys, current: RefCell::new(current) });
            }
            thread::sleep(net::RETRY_PAUSE);
        }

        Err(Failure::failed(format_args!(
            "no broker responds on port {} of the bootstrap servers' hosts. Name the brokers' containers, which must \
             run this image without a command. A broker with TLS opens that port only if \
             HIGHWATER_HTTP_SECURITY_LISTENER_NAME names a listener without TLS",
            self.broker_port()
        )))
    }

    /// Asks one broker after another to open its port, and yields those that accept connections.
    fn open_ports(self, keys: &Properties) -> impl Iterator<Item = Location> {
        let brokers = match first_of(keys, &BOOTSTRAP_KEYS) {
            Some(servers) => Location::list(servers, KAFKA_PORT),
            None => first_of(keys, &ZOOKEEPER_KEYS).map(zookeeper::registered_brokers).unwrap_or_default(),
        };
        brokers.into_iter().filter_map(move |broker| {
            // The port may be open although the request fails.
            let patience = request_ports(&broker).map_or(Duration::ZERO, |()| OPENING_WAIT_MAX);
            let deadline = Instant::now() + patience;

            let port = Location::new(&broker.host, self.broker_port());
            while port.connect().is_err() {
                if Instant::now() >= deadline {
                    return None;
                }
                thread::sleep(net::RETRY_PAUSE);
            }
            Some(port)
        })
    }
}

impl Brokers {
    async fn relay(self: Rc<Self>, client: TcpStream) -> io::Result<()> {
        let current = self.current.borrow().clone();
        if let Ok(server) = net::connect_upstream(&current).await {
            return net::relay(client, server).await;
        }

        // A broker that has restarted has to be asked again, and ZooKeeper has the new addresses of replaced containers.
        let front = self.front;
        let keys = self.keys.clone();
        let found = tokio::task::spawn_blocking(move || front.open_ports(&keys).next()).await?;
        let broker = found.ok_or(io::ErrorKind::HostUnreachable)?;
        if self.current.replace(broker.clone()) != broker {
            warn(format_args!("{current} is unreachable; relaying to {broker}"));
        }
        net::relay(client, net::connect_upstream(&broker).await?).await
    }
}

/// Asks a broker for the ports of relays, with a request that needs no authentication.
fn request_ports(broker: &Location) -> io::Result<()> {
    let request = encode_request(&ApiVersionsRequest::default(), 0, 0, Some(RELAY_CLIENT_ID));
    let mut stream = broker.connect()?;
    stream.set_read_timeout(Some(OPENING_WAIT_MAX))?;
    stream.write_all(&request.map_err(io::Error::other)?.into_bytes())?;
    stream.read_exact(&mut [0])
}

fn first_of<'a>(keys: &'a Properties, names: &[&str]) -> Option<&'a str> {
    names.iter().find_map(|name| keys.get(*name)).map(String::as_str)
}

/// Rejects what a relay cannot provide.
fn check(keys: &Properties, listeners: &[Location]) -> Result<(), Failure> {
    reject_own_authentication(keys)?;

    let has_tls =
        keys.iter().any(|(key, value)| key.ends_with("security.protocol") && value.to_uppercase().ends_with("SSL"));
    if has_tls || listeners.iter().any(|listener| listener.scheme != "HTTP") {
        return Err(Failure::usage(
            "this container only relays plain HTTP to the brokers, but its variables ask for TLS. Remove it, set \
             HIGHWATER_HTTP_LISTENERS=https://0.0.0.0:8081 on the brokers, and point its clients there",
        ));
    }

    if first_of(keys, &BOOTSTRAP_KEYS).or(first_of(keys, &ZOOKEEPER_KEYS)).is_none() {
        return Err(Failure::usage(
            "the variables are those of a schema registry or REST proxy, but name no brokers. Set \
             SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS or KAFKA_REST_BOOTSTRAP_SERVERS",
        ));
    }
    Ok(())
}

/// Gives an empty registry the configured compatibility level. Returns `None` if the broker does not serve yet.
fn prepare(broker: &Location, keys: &Properties) -> Option<()> {
    // A broker accepts an address as the `Host`, but not every name.
    let address = broker.connect().ok()?.peer_addr().ok()?;
    let endpoint = Endpoint::new(&format!("http://{address}"), None, REQUEST_WAIT_MAX).ok()?;
    let call =
        |method, path, body| endpoint.call(method, path, JSON, body).ok().filter(|response| response.status < 500);

    let subjects = call(Method::Get, "/subjects", None)?;
    if subjects.status == 401 {
        warn(
            "the cluster is secured, so each caller must send its own Kafka user and password. On the brokers, \
             HIGHWATER_HTTP_SECURITY_LISTENER_NAME chooses the listener whose authentication applies",
        );
    }
    let Some(level) = first_of(keys, &LEVEL_KEYS).map(str::to_ascii_uppercase) else { return Some(()) };

    // Later, the level may have been changed through the API, which takes precedence.
    let body = serde_json::json!({ "compatibility": level }).to_string();
    if subjects.body[..] == *b"[]" {
        call(Method::Put, "/config", Some(body.as_bytes()))?;
    }

    let config = serde_json::from_slice::<serde_json::Value>(&call(Method::Get, "/config", None)?.body);
    if !config.is_ok_and(|config| config["compatibilityLevel"] == level) {
        warn(format_args!("the compatibility level {level} is not applied; set it with PUT /config"));
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_front_that_would_be_less_protected_than_written_stops() {
        for (variable, expected) in [
            ("AUTHENTICATION_METHOD=NONE", "Ok"),
            ("KAFKASTORE_SECURITY_PROTOCOL=SASL_PLAINTEXT", "Ok"),
            ("AUTHENTICATION_METHOD=BASIC", "authentication.method"),
            ("SCHEMA_REGISTRY_RESOURCE_EXTENSION_CLASS=a.Security", "extension.class"),
            ("KAFKASTORE_SECURITY_PROTOCOL=SASL_SSL", "TLS"),
            ("LISTENERS=http://:1,https://:2", "TLS"),
        ] {
            let variables = Variables::parse(&format!("SCHEMA_REGISTRY_KAFKA_BROKERS=a:1 SCHEMA_REGISTRY_{variable}"));
            let outcome = check(&Front::Registry.keys(&variables), &Front::Registry.listeners(&variables));
            assert!(format!("{outcome:?}").contains(expected), "{variable}: {outcome:?}");
        }
    }
}
