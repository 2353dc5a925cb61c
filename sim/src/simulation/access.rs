//! The listener and the certificate of a client's connection.

use highwater_core::config::SecurityProtocol;
use highwater_core::ids::ConnectionId;

use super::{Event, OnConnection, Simulation};
use crate::client::Entrance;
use crate::network::Dialler;

impl Simulation {
    /// A client begins to connect to a broker.
    pub(super) fn dial_as_client(&mut self, client: usize, id: ConnectionId, broker: usize, entrance: Entrance) {
        let (protocol, certificate) = match entrance {
            Entrance::Plaintext => (SecurityProtocol::Plaintext, None),
            Entrance::Sasl => (SecurityProtocol::SaslPlaintext, None),
            Entrance::Tls(subject) => (SecurityProtocol::Ssl, Some(subject)),
        };
        let listener = self.brokers[broker].config.listeners.iter().position(|it| it.protocol == protocol);
        let listener = listener.expect("clients know the listeners of their run");
        let at = self.network.dial(id, Dialler::Client(client), (broker, listener), self.queue.now());
        self.network.find(id).expect("it was just dialled").certificate = certificate;
        self.queue.schedule(at, Event::Connection { id, what: OnConnection::Dialled });
    }
}
