//! Expands `--secure`, `--secure-nodes` and `--join` into configuration keys.
//!
//! The operator's settings take precedence, with two exceptions: there is always an inter-node listener, and it always
//! uses SSL.

use highwater_core::config::{BrokerConfig, broker_key};

use super::{LoadError, Pair, unquoted};
use crate::args::ServeArgs;
use crate::tls::cluster::Token;

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const PROTOCOLS: &str = "listener.security.protocol.map";

/// How a command line secures a broker.
pub(super) struct Securing {
    token: Option<Token>,
    /// The flag, for error messages.
    flag: &'static str,
    /// Whether client listeners are secured too.
    pub secures_clients: bool,
}

impl Securing {
    /// None without one of the flags.
    pub fn of(args: &ServeArgs) -> Result<Option<Self>, LoadError> {
        let token = args.token()?;
        let flags = [(token.is_some(), "--join"), (args.secure, "--secure"), (args.secure_nodes, "--secure-nodes")];
        let secures_clients = args.secure || !args.secure_nodes && token.as_ref().is_some_and(|token| token.is_secure);
        Ok(flags.into_iter().find(|(is_given, _)| *is_given).map(|(_, flag)| Self { token, flag, secures_clients }))
    }

    /// The operator's pairs, after the defaults that they may override and before the settings that they may not.
    pub fn surround(&self, own: Vec<Pair>) -> Vec<Pair> {
        let names = ["controller.listener.names", "inter.broker.listener.name"];
        let internal = names.into_iter().map(|key| value(&own, key)).find(|name| !name.is_empty());
        let internal = internal.unwrap_or("INTERNAL").to_ascii_uppercase();
        let mut pairs = self.defaults(&internal.to_ascii_lowercase());
        pairs.extend(own);
        let listeners = with_listener(value(&pairs, "listeners"), &internal);
        let protocols = with_ssl(value(&pairs, PROTOCOLS), &internal);
        pairs.extend(listeners.map(|listeners| self.pair("listeners", listeners)));
        pairs.push(self.pair(PROTOCOLS, protocols));
        pairs
    }

    fn defaults(&self, internal: &str) -> Vec<Pair> {
        // A keystore that is set for all listeners is meant for clients, and so is the truststore beside it.
        let keystore = ["ssl.keystore.location", "ssl.keystore.key", "ssl.keystore.certificate.chain"];
        let mut pairs: Vec<_> = keystore.map(|key| self.pair(&format!("listener.name.{internal}.{key}"), "")).into();
        if self.secures_clients {
            pairs.push(self.pair("listeners", "SASL_SSL://:9092"));
            pairs.push(self.pair("authorizer.class.name", AUTHORIZER));
        }
        if let Some(token) = &self.token {
            pairs.push(self.pair("node.id", token.node_id));
            pairs.push(self.pair("cluster.id", &token.cluster_id));
            pairs.push(self.pair("controller.quorum.bootstrap.servers", &token.address));
        }
        pairs
    }

    fn pair(&self, key: &str, value: impl ToString) -> Pair {
        Pair { key: key.to_owned(), value: value.to_string(), source: self.flag.to_owned() }
    }
}

/// Rejects a configuration that contradicts `--secure`.
pub(super) fn check_secure(config: &BrokerConfig) -> Result<(), LoadError> {
    if let Some(open) = config.listeners.iter().find(|listener| !listener.protocol.is_encrypted()) {
        return Err(LoadError::NotSecure(format!("listener {} uses {}", open.name, open.protocol.name())));
    }
    if config.access.policy.is_some() {
        Ok(())
    } else {
        Err(LoadError::NotSecure("no authorizer is configured".to_owned()))
    }
}

/// The effective value of a key; empty if it has none.
fn value<'a>(pairs: &'a [Pair], key: &str) -> &'a str {
    let set = pairs.iter().rfind(|pair| pair.key == key).map(|pair| unquoted(&pair.value));
    set.or_else(|| broker_key(key)?.default).unwrap_or_default().trim()
}

/// The listeners with one called `name` at the port after that of the first; none if there is one, or the first is
/// malformed.
fn with_listener(listeners: &str, name: &str) -> Option<String> {
    let named = listeners.split(',').map(|listener| listener.trim().split_once("://")).collect::<Option<Vec<_>>>()?;
    if named.iter().any(|(other, _)| other.eq_ignore_ascii_case(name)) {
        return None;
    }
    let (host, port) = named.first()?.1.rsplit_once(':')?;
    let port = match port.parse::<u16>().ok()? {
        0 => 0,
        port => port.checked_add(1)?,
    };
    Some(format!("{listeners},{name}://{host}:{port}"))
}

fn with_ssl(protocols: &str, name: &str) -> String {
    let is_other = |pair: &&str| pair.split_once(':').is_none_or(|(other, _)| !other.trim().eq_ignore_ascii_case(name));
    let own = format!("{name}:SSL");
    protocols.split(',').filter(is_other).chain([own.as_str()]).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::super::load;
    use super::*;

    fn listeners(args: &ServeArgs) -> Result<String, String> {
        let config = load(args, [].into_iter()).map_err(|error| error.to_string())?;
        let listeners = config.listeners.iter().map(|it| format!("{} {}:{}", it.protocol.name(), it.host, it.port));
        Ok(listeners.collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn secure_encrypts_both_listeners_and_refuses_one_that_is_open() {
        let secure = |listen: &[&str]| {
            let listen = listen.iter().map(|&address| address.to_owned()).collect();
            listeners(&ServeArgs { secure: true, listen, ..ServeArgs::default() })
        };
        assert_eq!(secure(&[]).unwrap(), "SASL_SSL :9092, SSL :9093");
        assert_eq!(secure(&["[::1]:7"]).unwrap(), "SASL_SSL ::1:7, SSL ::1:8");
        assert_eq!(secure(&["SSL://a:1", "INTERNAL://b:5"]).unwrap(), "SSL a:1, SSL b:5");
        assert!(secure(&["PLAINTEXT://a:1"]).unwrap_err().contains("listener PLAINTEXT uses PLAINTEXT"));
    }

    #[test]
    fn secure_nodes_changes_the_listener_between_nodes_whatever_its_name_and_no_other() {
        let set = [
            "listeners=PLAINTEXT://a:1,CONTROLLER://a:5",
            "controller.listener.names=controller",
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        ];
        let args = ServeArgs { secure_nodes: true, set: set.map(str::to_owned).into(), ..ServeArgs::default() };
        assert_eq!(listeners(&args).unwrap(), "PLAINTEXT a:1, SSL a:5");
    }
}
