//! A registry's connections to brokers, with one request in progress at a time.
//!
//! A request that gets no response is simply forgotten. After a backoff the registry works out anew what to send.
//!
//! A *step* says what a request is for. The *leader* is that of the one partition of `_schemas`.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, ConnectionId, LeaderEpoch, Offset, PartitionIndex};
use highwater_base::time::Instant;
use highwater_base::{Address, Backoff};
use highwater_client_machine::{Answer, Arrival, Effect, Network, NetworkConfig, Outbox, PeerInput, Unsupported, Wake};
use highwater_metadata::Image;
use highwater_metadata::config::{BrokerConfig, SCHEMAS_TOPIC};
use highwater_wire::{AnyRequest, EncodeError};

use super::steps::Step;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than any wait that a request asks a broker for.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The wait after a first failure; it doubles up to [`BACKOFF_MAX`].
const BACKOFF: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// A registry's connections to brokers, with at most one request in flight.
pub(super) struct Link {
    network: Network<()>,
    out: Outbox,
    own_address: Address,
    /// The offset of the image that it follows.
    image_offset: Option<Offset>,
    leader: Option<(BrokerId, LeaderEpoch)>,
    exchange: Option<Exchange>,
    failures: u32,
    last_error: Option<String>,
    paused_until: Option<Instant>,
    wake_at: Option<Instant>,
}

/// The step in progress, with its request and then its response.
struct Exchange {
    step: Step,
    to: BrokerId,
    /// `None` once it is sent.
    request: Option<AnyRequest>,
    answer: Option<Answer>,
    began: Instant,
}

/// The response to a step.
pub(super) struct Reply {
    pub(super) answer: Answer,
    /// When the step began.
    pub(super) began: Instant,
}

/// Why a request cannot be sent on a connection that is ready.
#[derive(Debug, thiserror::Error)]
enum TransmitError {
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

impl Link {
    pub(super) fn new(config: &BrokerConfig, own_address: Address, seed: u64) -> Self {
        let network = Network::new(NetworkConfig {
            bootstrap: Vec::new(),
            client_id: format!("registry-{}", config.node_id).into(),
            login: config.access.node_login.clone(),
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            retry_backoff: BACKOFF,
            retry_backoff_max: BACKOFF_MAX,
            seed,
            first_connection: ConnectionId(0),
        });
        Self {
            network,
            out: Outbox::default(),
            own_address,
            image_offset: None,
            leader: None,
            exchange: None,
            failures: 0,
            last_error: None,
            paused_until: None,
            wake_at: None,
        }
    }

    /// The leader of the topic's partition, and its epoch. A step is cancelled when they change.
    pub(super) fn leader(&self) -> Option<(BrokerId, LeaderEpoch)> {
        self.leader
    }

    /// Why the last step failed, unless one has succeeded since.
    pub(super) fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Whether it neither has a step in progress nor backs off.
    pub(super) fn is_idle(&self) -> bool {
        self.exchange.is_none() && self.paused_until.is_none()
    }

    /// Whether an append still waits for its connection.
    pub(super) fn has_unsent_append(&self) -> bool {
        matches!(self.exchange, Some(Exchange { step: Step::Append { .. }, request: Some(_), .. }))
    }

    pub(super) fn can_send(&mut self, now: Instant) -> bool {
        self.paused_until.take_if(|until| *until <= now);
        self.is_idle()
    }

    /// Adopts the brokers' addresses and the leader, and closes connections that have timed out.
    pub(super) fn follow(&mut self, now: Instant, image: &Image) {
        for lost in self.network.expire(now, &mut self.out) {
            self.take(now, lost);
        }

        if self.image_offset == Some(image.offset()) {
            return;
        }
        self.image_offset = Some(image.offset());

        let addresses = self.addresses(image);
        let partition = image.topic(SCHEMAS_TOPIC).and_then(|topic| topic.partition(PartitionIndex(0)));
        let leader = partition.and_then(|partition| Some((partition.leader?, partition.leader_epoch)));
        let has_gone = |exchange: &Exchange| !addresses.contains_key(&exchange.to);
        let is_outdated = self.leader != leader || self.exchange.as_ref().is_some_and(has_gone);
        self.leader = leader;
        if is_outdated {
            self.cancel(now);
        }

        for lost in self.network.set_brokers(now, &addresses, &mut self.out) {
            self.take(now, lost);
        }
    }

    /// Forgets the step in progress, and ends a backoff.
    pub(super) fn cancel(&mut self, now: Instant) {
        // A late response would be mistaken for that of the next step.
        let is_in_flight = |exchange: &Exchange| exchange.request.is_none() && exchange.answer.is_none();
        if let Some(exchange) = self.exchange.take().filter(is_in_flight) {
            self.network.hang_up(now, exchange.to, "the request is outdated", &mut self.out);
        }
        self.failures = 0;
        self.paused_until = None;
    }

    /// Sends a request as soon as there is a connection.
    pub(super) fn send(&mut self, now: Instant, step: Step, to: BrokerId, request: AnyRequest) {
        assert!(self.is_idle(), "one request is in progress at a time");
        if !self.network.knows(to) {
            return self.fail(now, format!("broker {to} has no inter-broker listener"));
        }
        self.exchange = Some(Exchange { step, to, request: Some(request), answer: None, began: now });
    }

    pub(super) fn handle(&mut self, now: Instant, id: ConnectionId, input: PeerInput) {
        let arrival = match input {
            PeerInput::Connected => return self.network.on_connected(now, id, &mut self.out),
            PeerInput::Progress => return self.network.on_progress(now, id),
            PeerInput::Frame(frame) => self.network.on_frame(now, id, frame, &mut self.out),
            PeerInput::Disconnected(reason) => self.network.on_disconnected(now, id, &reason, &mut self.out),
        };
        if let Some(arrival) = arrival {
            self.take(now, arrival);
        }
    }

    /// Ends the step in progress if its response has arrived.
    pub(super) fn take_answer(&mut self) -> Option<(Step, Reply)> {
        let Exchange { step, answer, began, .. } = self.exchange.take_if(|exchange| exchange.answer.is_some())?;
        Some((step, Reply { answer: answer?, began }))
    }

    pub(super) fn succeed(&mut self) {
        self.failures = 0;
        self.last_error = None;
    }

    /// Backs off.
    pub(super) fn fail(&mut self, now: Instant, error: String) {
        self.pause(now + Backoff::new(BACKOFF, BACKOFF_MAX).delay(self.failures));
        self.failures = self.failures.saturating_add(1);
        self.last_error = Some(error);
    }

    pub(super) fn pause(&mut self, until: Instant) {
        self.paused_until = Some(until);
    }

    /// Sends what can be sent, and hands the effects to the driver.
    pub(super) fn drive(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        // Only the step in progress needs a connection, and `maybe_transmit` requests that one again.
        self.network.forget_wishes();
        if let Err(error) = self.maybe_transmit(now) {
            self.exchange = None;
            self.fail(now, error.to_string());
        }

        let mut wake = Wake::new(now);
        self.network.wake(&mut wake);
        self.wake_at = wake.earliest();

        effects.append(&mut self.out.effects);
        self.out.events.clear();
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.wake_at.into_iter().chain(self.paused_until).min()
    }

    pub(super) fn check(&self) {
        self.network.check();
    }

    /// The addresses of this broker and of all that are not fenced.
    fn addresses(&self, image: &Image) -> BTreeMap<BrokerId, Address> {
        let config = image.broker_config();
        let mut addresses: BTreeMap<_, _> = image
            .brokers()
            .filter(|broker| !broker.is_fenced)
            .filter_map(|broker| Some((broker.id, broker.endpoint(&config.inter_broker_listener_name)?.address()?)))
            .collect();
        addresses.insert(config.node_id, self.own_address.clone());
        addresses
    }

    fn maybe_transmit(&mut self, now: Instant) -> Result<(), TransmitError> {
        let Some(exchange) = self.exchange.as_mut().filter(|exchange| exchange.request.is_some()) else {
            return Ok(());
        };
        let Some(connection) = self.network.ready(now, exchange.to, &mut self.out) else { return Ok(()) };

        let request = exchange.request.take().expect("it is not sent yet");
        let version = connection.version_for(request.key())?;
        connection.send(now, &request, version, (), &mut self.out)?;
        Ok(())
    }

    fn take(&mut self, now: Instant, arrival: Arrival<()>) {
        match arrival {
            Arrival::Answered((), answer) => {
                self.exchange.as_mut().expect("a cancelled request loses its connection").answer = Some(answer);
            }
            Arrival::Lost { broker, reason, .. } => {
                let is_affected = |exchange: &mut Exchange| Some(exchange.to) == broker && exchange.answer.is_none();
                if let Some(exchange) = self.exchange.take_if(is_affected) {
                    self.fail(now, format!("cannot reach broker {}: {reason}", exchange.to));
                }
            }
        }
    }
}
