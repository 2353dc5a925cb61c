//! What all of a node's connections to other brokers share: TLS, and the outcomes of their routes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use highwater_client::Connector;
use highwater_client_machine::{Address, Effect};
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::PeerInput;
use highwater_core::route::{Route, Stage};
use slog::Logger;
use tokio::time::{Instant, timeout};

use super::{Images, PeerConnections};
use crate::tls::Tls;

/// How often a broker that has fallen back tries the inter-broker listener again.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The id of a connection that belongs to no machine.
const ONLY: ConnectionId = ConnectionId(0);

/// How a node connects to the others.
#[derive(Clone, Debug)]
pub struct Dialer {
    pub(super) tls: Tls,
    pub(super) log: Logger,
    /// Present if connections may need a [`Route`].
    images: Option<Images>,
    failures: Arc<Mutex<BTreeMap<Address, Failure>>>,
}

/// A route's last failed attempt. A listener that drops packets outlasts a machine's connection.
#[derive(Debug)]
struct Failure {
    next: Stage,
    tried_at: Instant,
}

impl Dialer {
    /// One that connects to the addresses as they are, as the quorum does.
    pub fn new(tls: Tls, log: Logger) -> Self {
        Self { tls, log, images: None, failures: Arc::default() }
    }

    /// One for the traffic that may carry records.
    #[must_use]
    pub fn with_routes(self, images: Images) -> Self {
        Self { images: Some(images), ..self }
    }

    /// The connector for connections without a route.
    pub fn connector(&self) -> &Connector {
        self.tls.connector()
    }

    /// The route of a new connection, if it needs one.
    pub fn route(&self, address: &Address) -> Option<Route> {
        let image = self.images.as_ref()?.borrow().clone()?;
        Route::to(&image, address, self.failures().get(address).map_or(Stage::First, |failure| failure.next))
    }

    /// Sends one request on a new connection that has a route, and returns the response.
    pub async fn call(self, address: Address, frame: Bytes) -> Option<Bytes> {
        let mut peers = self.connect(address).await?;
        peers.carry_out(Effect::Send { connection: ONLY, frame });
        loop {
            match peers.next().await.1 {
                PeerInput::Connected | PeerInput::Progress => {}
                PeerInput::Frame(response) => return Some(response),
                PeerInput::Disconnected(_) => return None,
            }
        }
    }

    /// Sets the stage with which the next route to a broker begins.
    pub(super) fn remember(&self, address: &Address, next: Stage) {
        if next == Stage::First {
            self.failures().remove(address);
        } else {
            self.failures().insert(address.clone(), Failure { next, tried_at: Instant::now() });
        }
    }

    /// Whether a connection that has fallen back should be replaced. This also starts a new attempt when one is due.
    pub(super) fn has_recovered(&self, address: &Address) -> bool {
        if let Some(failure) = self.failures().get_mut(address) {
            if failure.tried_at.elapsed() >= RETRY_INTERVAL {
                failure.tried_at = Instant::now();
                tokio::spawn(self.clone().retry(address.clone()));
            }
            return false;
        }
        self.route(address).is_some_and(|route| route.is_direct())
    }

    async fn retry(self, address: Address) {
        let fresh = Self { failures: Arc::default(), ..self.clone() };
        let connected = timeout(RETRY_INTERVAL, fresh.clone().connect(address.clone())).await;
        if matches!(connected, Ok(Some(_))) && fresh.failures().is_empty() {
            self.remember(&address, Stage::First);
        }
    }

    async fn connect(self, address: Address) -> Option<PeerConnections> {
        let mut peers = PeerConnections::new(self);
        peers.carry_out(Effect::Connect { connection: ONLY, address });
        matches!(peers.next().await.1, PeerInput::Connected).then_some(peers)
    }

    fn failures(&self) -> MutexGuard<'_, BTreeMap<Address, Failure>> {
        self.failures.lock().expect("nothing panics under this lock")
    }
}
