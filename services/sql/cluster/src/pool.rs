//! The connections to the brokers, which all queries of a thread share.
//!
//! Each query needs a group and a transactional id of its own, and so has its own protocol state. Its connections are
//! *logical*: one leases a real connection from its first request until its last response. The pool authenticates, so
//! the queries have no credentials.
//!
//! Invariants:
//! * The requests in flight of a logical connection are on one real connection, so they stay in order.
//! * A real connection carries the requests of one lease, so a response that a broker holds back delays no other query.
//! * Every request has a response: nobody produces with `acks=0`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_base::ids::ConnectionId;
use highwater_base::time::Instant;
use highwater_client_machine::{Address, ClientConfig, Effect, Event, Network, NetworkConfig, Outbox, PeerInput};

/// After this time without a lease a connection is closed. It is longer than the interval between heartbeats.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// A logical connection: its owner, and the owner's id for it.
pub(crate) type Logical = (u64, ConnectionId);

pub(crate) struct Pool {
    /// For the driver.
    pub effects: Vec<Effect>,
    /// For the owners.
    pub inputs: VecDeque<(Logical, PeerInput)>,
    config: NetworkConfig,
    /// The address of each logical connection, and the real one that it has leased last.
    logical: BTreeMap<Logical, (Address, Option<ConnectionId>)>,
    real: BTreeMap<ConnectionId, Real>,
    /// The real connections without a lease, and since when.
    idle: BTreeMap<ConnectionId, Instant>,
    last_id: u64,
}

struct Real {
    address: Address,
    /// Has only this connection. It connects and authenticates, and sees none of the leases' requests.
    handshake: Network<()>,
    lease: Option<Lease>,
}

struct Lease {
    user: Logical,
    /// The sends that wait for the handshake.
    waiting: Vec<Effect>,
    in_flight: usize,
}

impl Pool {
    pub fn new(config: &ClientConfig) -> Self {
        Self {
            effects: Vec::new(),
            inputs: VecDeque::new(),
            config: config.into(),
            logical: BTreeMap::new(),
            real: BTreeMap::new(),
            idle: BTreeMap::new(),
            last_id: 0,
        }
    }

    /// Carries out what an owner asks of its logical connections.
    pub fn handle_effect(&mut self, now: Instant, owner: u64, effect: Effect) {
        match effect {
            Effect::Connect { connection, address } => {
                self.logical.insert((owner, connection), (address, None));
                self.inputs.push_back(((owner, connection), PeerInput::Connected));
            }
            Effect::Send { connection, frame } => {
                let Some(id) = self.lease(now, (owner, connection)) else { return };
                let lease = self.real.get_mut(&id).and_then(|real| real.lease.as_mut()).expect("it was just leased");
                lease.waiting.push(Effect::Send { connection: id, frame });
                self.advance(now, id, Outbox::default());
            }
            Effect::Close { connection } => {
                // A client gives up on a request when its broker is silent.
                if let Some(address) = self.close((owner, connection)) {
                    self.close_idle(|_, real| real.address == address);
                }
            }
        }
    }

    /// Handles what has happened on a real connection.
    pub fn handle_input(&mut self, now: Instant, id: ConnectionId, input: PeerInput) {
        let Some(real) = self.real.get_mut(&id) else { return };
        let mut out = Outbox::default();
        match (input, real.lease.as_mut().filter(|lease| lease.in_flight > 0)) {
            (PeerInput::Disconnected(reason), _) => return self.fail(id, reason),
            (input @ PeerInput::Frame(_), Some(lease)) => {
                self.inputs.push_back((lease.user, input));
                lease.in_flight -= 1;
                if lease.in_flight == 0 {
                    real.lease = None;
                    self.idle.insert(id, now);
                }
                return;
            }
            (input, Some(lease)) => return self.inputs.push_back((lease.user, input)),
            (PeerInput::Connected, None) => real.handshake.on_connected(now, id, &mut out),
            (PeerInput::Progress, None) => real.handshake.on_progress(now, id),
            (PeerInput::Frame(frame), None) => _ = real.handshake.on_frame(now, id, frame, &mut out),
        }
        self.advance(now, id, out);
    }

    /// Closes the logical connections of an owner that has ended.
    pub fn remove_owner(&mut self, owner: u64) {
        let open = self.logical.range((owner, ConnectionId(0))..(owner + 1, ConnectionId(0)));
        for user in open.map(|(user, _)| *user).collect::<Vec<_>>() {
            self.close(user);
        }
    }

    /// Closes idle connections, and those whose handshake has timed out. To be called a few times a second.
    pub fn expire(&mut self, now: Instant) {
        self.close_idle(|since, _| since + IDLE_MAX <= now);

        let waiting =
            self.real.iter().filter(|(_, real)| real.lease.as_ref().is_some_and(|lease| lease.in_flight == 0));
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            let mut out = Outbox::default();
            self.real.get_mut(&id).expect("a failure closes no other lease").handshake.expire(now, &mut out);
            self.advance(now, id, out);
        }
        self.check();
    }

    fn check(&self) {
        for (id, real) in &self.real {
            assert_eq!(real.lease.is_none(), self.idle.contains_key(id), "a connection is either leased or idle");
        }
        assert!(self.idle.keys().all(|id| self.real.contains_key(id)), "a closed connection is never leased again");
    }

    /// The real connection of a logical one, or `None` if that has ended. It prefers the one that it had last, since a
    /// broker may keep a fetch session with the connection's thread, and then the oldest, so that spare ones expire.
    fn lease(&mut self, now: Instant, user: Logical) -> Option<ConnectionId> {
        let (address, last) = self.logical.get(&user)?.clone();
        if self.leased_by(user, last).is_some() {
            return last;
        }

        let mut idle = last.filter(|id| self.idle.contains_key(id)).into_iter().chain(self.idle.keys().copied());
        let id = idle.find(|id| self.real[id].address == address).unwrap_or_else(|| self.open(now, &address));
        self.idle.remove(&id);
        self.real.get_mut(&id)?.lease = Some(Lease { user, waiting: Vec::new(), in_flight: 0 });
        self.logical.insert(user, (address, Some(id)));
        Some(id)
    }

    fn leased_by(&self, user: Logical, last: Option<ConnectionId>) -> Option<ConnectionId> {
        last.filter(|id| self.real.get(id).and_then(|real| real.lease.as_ref()).is_some_and(|lease| lease.user == user))
    }

    fn open(&mut self, now: Instant, address: &Address) -> ConnectionId {
        self.last_id += 1;
        let id = ConnectionId(self.last_id);
        let config = NetworkConfig { bootstrap: vec![address.clone()], first_connection: id, ..self.config.clone() };

        let mut out = Outbox::default();
        let mut handshake = Network::new(config);
        handshake.any_ready(now, &mut out);
        self.effects.append(&mut out.effects);
        self.real.insert(id, Real { address: address.clone(), handshake, lease: None });
        id
    }

    /// Passes on what a handshake has done, and sends the waiting requests once it is complete. A session that is about
    /// to expire is renewed first.
    fn advance(&mut self, now: Instant, id: ConnectionId, mut out: Outbox) {
        if out.effects.contains(&Effect::Close { connection: id }) {
            self.effects.push(Effect::Close { connection: id });
            let reason = match out.events.pop() {
                Some(Event::Unreachable { reason, .. }) => reason,
                _ => "unexpected response".to_owned(),
            };
            return self.fail(id, reason);
        }

        let real = self.real.get_mut(&id).expect("the caller has found it");
        if let Some(lease) = &mut real.lease
            && (lease.in_flight > 0 || real.handshake.any_ready(now, &mut out).is_some())
        {
            lease.in_flight += lease.waiting.len();
            out.effects.append(&mut lease.waiting);
        }
        self.effects.append(&mut out.effects);
    }

    /// Removes a broken connection. If it was leased, the idle connections to the same broker are closed too: they may
    /// be dead without a sign, and each would cost a request's timeout.
    fn fail(&mut self, id: ConnectionId, reason: String) {
        self.idle.remove(&id);
        let Some(Real { address, lease: Some(lease), .. }) = self.real.remove(&id) else { return };
        self.logical.remove(&lease.user);
        self.inputs.push_back((lease.user, PeerInput::Disconnected(reason)));
        self.close_idle(|_, real| real.address == address);
    }

    /// Returns the address if requests were in flight, whose responses no other lease may get.
    fn close(&mut self, user: Logical) -> Option<Address> {
        let (address, last) = self.logical.remove(&user)?;
        let connection = self.leased_by(user, last)?;
        self.real.remove(&connection);
        self.effects.push(Effect::Close { connection });
        Some(address)
    }

    fn close_idle(&mut self, is_closed: impl Fn(Instant, &Real) -> bool) {
        let closed: Vec<_> = self.idle.extract_if(.., |id, since| is_closed(*since, &self.real[id])).collect();
        for (connection, _) in closed {
            self.real.remove(&connection);
            self.effects.push(Effect::Close { connection });
        }
    }
}
