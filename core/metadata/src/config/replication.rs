//! Kafka's inter-broker listener, which carries the records between brokers if the controller listener is unauthenticated.
//!
//! A secured controller listener admits only nodes, so it keeps that traffic: the other one may be less protected.

use highwater_security::sasl::Login;

use super::access::read_inter_broker_credentials;
use super::{BrokerConfig, Configs, SecurityProtocol};

/// How a broker reaches the others on a listener that clients use too.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplicationListener {
    /// The listener's name.
    pub name: String,
    /// Its protocol.
    pub protocol: SecurityProtocol,
    /// The broker's credentials, if the listener uses SASL and its JAAS entry has any.
    pub login: Option<Login>,
    /// Whether the broker never falls back to the controller listener. The driver sets it.
    pub is_required: bool,
}

impl ReplicationListener {
    /// Selects the listener as Kafka does. The `settings` have their secrets.
    pub(super) fn read(config: &BrokerConfig, settings: &Configs) -> Option<Self> {
        let controller = config.internal_listener().filter(|_| has_controller_listener(settings))?;
        let name = ["inter.broker.listener.name", "security.inter.broker.protocol"]
            .iter()
            .find_map(|key| Some(settings.get(*key)?.trim()).filter(|name| !name.is_empty()))
            .unwrap_or("PLAINTEXT");
        let listener = config.listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(name))?;
        if !config.has_unauthenticated_nodes() || listener.name == controller.name {
            return None;
        }

        let login = read_inter_broker_credentials(settings, listener).ok().filter(|_| listener.protocol.has_sasl());
        Some(Self { name: listener.name.clone(), protocol: listener.protocol, login, is_required: false })
    }
}

impl BrokerConfig {
    /// Whether other brokers may expect IdentifyBroker from this one, as they also do during a migration to TLS.
    pub fn identifies_itself(&self) -> bool {
        has_controller_listener(&self.settings) && self.has_unauthenticated_nodes()
    }

    /// Whether the listener between nodes accepts anyone.
    pub fn has_unauthenticated_nodes(&self) -> bool {
        self.internal_listener().is_some_and(|listener| match listener.protocol {
            SecurityProtocol::Plaintext => true,
            SecurityProtocol::Ssl => self.allows_unauthenticated_nodes,
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => false,
        })
    }

    /// Whether it has an authorizer, or a client listener with TLS or SASL.
    pub fn secures_clients(&self) -> bool {
        let mut for_clients = self.listeners.iter().enumerate().filter(|(index, _)| !self.is_internal(*index));
        self.access.policy.is_some()
            || for_clients.any(|(_, listener)| listener.protocol != SecurityProtocol::Plaintext)
    }
}

fn has_controller_listener(settings: &Configs) -> bool {
    settings.get("controller.listener.names").is_some_and(|names| !names.trim().is_empty())
}
