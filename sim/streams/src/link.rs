//! How clients reach the simulated brokers.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_client_machine::{
    Address, Client, ClientConfig, Effect, Event, Input, Isolation, Operation, Outbox, PeerInput, ProducerHandle,
    TopicPartition,
};
use highwater_core::Now;
use highwater_core::ids::ConnectionId;
use highwater_core::time::{Instant, WallMs};
use highwater_sim::clock::SimTime;
use highwater_sim::tenant::Host;

pub(crate) const BROKERS: usize = 3;
/// The only producer of a [`Link`].
pub(crate) const PRODUCER: ProducerHandle = ProducerHandle(0);
/// The simulator's faults are short, so clients give up on a connection sooner than by default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A client that suffers only the faults of the network. It moves to another machine when its own goes down.
pub(crate) struct Link {
    client: Client,
    number: u64,
    wire: Wire,
    /// The broker whose machine it is on, and its incarnation.
    machine: Option<(usize, u64)>,
    out: Outbox,
}

/// Who has a [`Link`].
#[derive(Clone, Copy)]
pub(crate) enum Owner {
    Producer = 1,
    Consumer,
    Administrator,
}

/// The connections of one client, under ids that no other client on its machine has.
pub(crate) struct Wire {
    prefix: u64,
    open: BTreeSet<ConnectionId>,
}

impl Link {
    pub fn new(owner: Owner) -> Self {
        // Instances number their clients from 1.
        Self::numbered((owner as u64) << 24)
    }

    /// Closes its connections, and replaces the client with one that knows nothing.
    pub fn reset(&mut self, host: &mut Host<'_>) {
        let machine = self.machine.filter(|(broker, incarnation)| host.incarnation(*broker) == Some(*incarnation));
        self.wire.close_all(machine.map(|(broker, _)| broker), host);
        *self = Self::numbered(self.number + 1);
    }

    pub fn owns(&self, id: ConnectionId) -> bool {
        self.wire.own(id).is_some()
    }

    pub fn receive(&mut self, now: SimTime, id: ConnectionId, input: PeerInput) {
        if let Some(own) = self.wire.own(id) {
            self.client.handle(clock(now), input.on(own), &mut self.out);
        }
    }

    pub fn submit(&mut self, operations: Vec<Operation>, host: &mut Host<'_>) {
        self.client.operate(clock(host.now()), operations, &mut self.out);
        self.transmit(host);
    }

    /// Does what is due, and returns the client's events.
    pub fn poll(&mut self, host: &mut Host<'_>) -> Vec<Event> {
        if self.poll_timeout().is_some_and(|at| at <= host.now()) {
            self.client.handle(clock(host.now()), Input::Timeout, &mut self.out);
        }
        self.transmit(host);
        std::mem::take(&mut self.out.events)
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        self.client.poll_timeout().map(|at| SimTime(at.0))
    }

    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        self.client.lag(partition)
    }

    fn numbered(number: u64) -> Self {
        let mut config = client_config(number);
        config.create_topics = false;
        config.consumer.isolation = Isolation::ReadCommitted;
        config.producer.buffer_bytes_max = usize::MAX / 2;
        // Small batches let fetches end anywhere.
        config.producer.batch_bytes = 200;

        let mut client = Client::new(&config);
        let mut out = Outbox::default();
        let add = Operation::AddProducer { producer: PRODUCER, config: config.producer };
        client.operate(Now::default(), [add], &mut out);
        Self { client, number, wire: Wire::new(number), machine: None, out }
    }

    fn transmit(&mut self, host: &mut Host<'_>) {
        if self.machine.take_if(|(broker, incarnation)| host.incarnation(*broker) != Some(*incarnation)).is_some() {
            for connection in self.wire.close_all(None, host) {
                let input = Input::Disconnected(connection, "its machine is down".to_owned());
                self.client.handle(clock(host.now()), input, &mut self.out);
            }
        }

        self.machine =
            self.machine.or_else(|| (0..BROKERS).find_map(|broker| Some((broker, host.incarnation(broker)?))));
        if let Some((broker, _)) = self.machine {
            for effect in self.out.effects.drain(..) {
                self.wire.perform(effect, broker, host);
            }
        }
    }
}

impl Wire {
    pub fn new(client: u64) -> Self {
        Self { prefix: client << 32, open: BTreeSet::new() }
    }

    pub fn perform(&mut self, mut effect: Effect, broker: usize, host: &mut Host<'_>) {
        let (Effect::Connect { connection, .. } | Effect::Send { connection, .. } | Effect::Close { connection }) =
            &mut effect;
        let own = std::mem::replace(connection, ConnectionId(connection.0 | self.prefix));
        match effect {
            Effect::Connect { .. } => _ = self.open.insert(own),
            Effect::Close { .. } => _ = self.open.remove(&own),
            Effect::Send { .. } => {}
        }
        host.perform(broker, effect);
    }

    /// The client's own id for one of its connections.
    pub fn own(&self, id: ConnectionId) -> Option<ConnectionId> {
        Some(ConnectionId(id.0 ^ self.prefix)).filter(|own| self.open.contains(own))
    }

    /// Returns the connections that were open.
    pub fn close_all(&mut self, broker: Option<usize>, host: &mut Host<'_>) -> BTreeSet<ConnectionId> {
        let open = std::mem::take(&mut self.open);
        for (broker, own) in broker.into_iter().flat_map(|broker| open.iter().map(move |own| (broker, own))) {
            host.perform(broker, Effect::Close { connection: ConnectionId(own.0 | self.prefix) });
        }
        open
    }
}

pub(crate) fn client_config(seed: u64) -> ClientConfig {
    let bootstrap = (1..=BROKERS).map(|number| Address { host: format!("broker-{number}"), port: 9092 });
    let mut config = ClientConfig::new(bootstrap.collect());
    config.seed = seed;
    config.retry_backoff = Duration::from_millis(20);
    config.request_timeout = REQUEST_TIMEOUT;
    config.connect_timeout = REQUEST_TIMEOUT;
    config.call_timeout = 2 * REQUEST_TIMEOUT;

    config.producer.linger = Duration::ZERO;
    config.producer.ack_timeout = REQUEST_TIMEOUT / 2;
    // A batch must fit a segment, and internal topics have segments from 4 KiB on.
    config.producer.batch_bytes = 2048;
    config.consumer.fetch_wait_max = Duration::from_millis(300);
    config
}

fn clock(now: SimTime) -> Now {
    Now { mono: Instant(now.0), wall: WallMs(now.wall_ms()) }
}
