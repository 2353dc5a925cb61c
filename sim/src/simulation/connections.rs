//! Connections: requests travel from clients to shards, and responses travel back.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bytes::{Buf, Bytes};
use highwater_core::Input;
use highwater_core::config::SecurityProtocol;
use highwater_core::ids::{ConnectionId, ShardId};
use highwater_core::message::ShardMessage;
use highwater_core::outbox::{ConnectionInput, Flow, Part, Reply};

use super::limits::{count_pause, exceeds_connection_limit};
use super::narrow_links::maybe_trickle;
use super::operator::complain;
use super::tenancy::TENANT_SHARD;
use super::{Environment, Event, OnConnection};
use crate::client::Entrance;
use crate::disk::is_flipped;
use crate::network::{Dialler, Network};
use crate::noise::{damage_answer, damage_request};
use crate::rng::{Concern, Stream};

/// Carries bytes over the network, and is the brokers' end of each connection.
///
/// It never calls a client: what arrives at that end is returned to the event loop.
pub(super) struct Connections {
    pub network: Network,
    /// The counter for connection ids.
    pub made: u64,
}

/// A response that has reached the end that opened its connection.
pub(super) struct Response {
    pub dialler: Dialler,
    /// The frame without its length prefix.
    pub frame: Bytes,
    /// Whether it was corrupted, on disk or in transit.
    pub is_damaged: bool,
}

impl Connections {
    pub fn new(env: &Environment) -> Self {
        let frame_bytes_max = env.brokers[0].config.socket_request_max_bytes;
        let rng = Stream::new(env.seed, Concern::Network, 0);
        Self { network: Network::new(&env.options, frame_bytes_max, rng), made: 0 }
    }

    pub fn next_id(&mut self) -> ConnectionId {
        self.made += 1;
        ConnectionId(self.made)
    }

    /// The initiator of a connection, unless it has closed its end.
    pub fn listening_dialler(&mut self, id: ConnectionId) -> Option<Dialler> {
        let connection = self.network.find(id)?;
        connection.client_listens.then_some(connection.dialler)
    }

    /// A client begins to connect to a broker.
    pub fn dial_as_client(
        &mut self,
        env: &mut Environment,
        client: usize,
        id: ConnectionId,
        broker: usize,
        entrance: Entrance,
    ) {
        let (protocol, certificate) = match entrance {
            Entrance::Plaintext => (SecurityProtocol::Plaintext, None),
            Entrance::Sasl => (SecurityProtocol::SaslPlaintext, None),
            Entrance::Tls(subject) => (SecurityProtocol::Ssl, Some(subject)),
        };
        let listener = env.brokers[broker].config.listeners.iter().position(|it| it.protocol == protocol);
        let listener = listener.expect("clients know the listeners of their run");
        let at = self.network.dial(id, Dialler::Client(client), (broker, listener), env.queue.now());
        self.network.find(id).expect("it was just dialled").certificate = certificate;
        env.queue.schedule(at, Event::Connection { id, what: OnConnection::Dialled });
    }

    /// A running broker accepts on a random shard, a stopped one resets the connection, and a dead machine does
    /// nothing.
    pub fn dialled(&mut self, env: &mut Environment, id: ConnectionId, is_tenant_in_process: bool) {
        if exceeds_connection_limit(env, &mut self.network, id) {
            env.outcome.branch("limit reached: connections");
            return self.reset(env, id);
        }

        let Some(connection) = self.network.find(id) else { return };
        let (broker, listener) = (connection.broker, connection.listener);
        match (&env.brokers[broker].process, env.brokers[broker].is_there) {
            (Some(process), _) if process.is_deaf => return self.reset(env, id),
            (Some(_), _) => {}
            (None, true) => return self.reset(env, id),
            (None, false) => return,
        }

        let shard = ShardId(env.process_rng.between(1, u64::from(env.brokers[broker].shards)) as u16);
        connection.accepted = Some((env.brokers[broker].incarnation, shard));
        let certificate = connection.certificate.map(str::to_owned);
        let opened = match connection.dialler {
            Dialler::Shard { broker: own, shard: TENANT_SHARD, .. } if own == broker && is_tenant_in_process => {
                ConnectionInput::OpenedInProcess
            }
            _ => ConnectionInput::Opened { listener, peer: IpAddr::V4(Ipv4Addr::LOCALHOST), certificate },
        };
        env.push_input(broker, shard, Input::Connection(id, opened));
        self.say(env, id, OnConnection::Connected);
    }

    /// Delivers an event to the client, after all earlier ones on the connection.
    fn say(&mut self, env: &mut Environment, id: ConnectionId, what: OnConnection) {
        let at = self.network.arrival_at_client(id, env.queue.now());
        env.queue.schedule(at, Event::Connection { id, what });
    }

    /// A client sends bytes.
    pub fn send(&mut self, env: &mut Environment, id: ConnectionId, bytes: Bytes) {
        let Some((dialler, broker)) = self.network.find(id).map(|known| (known.dialler, known.broker)) else { return };
        env.trace.record(|recorder| recorder.request(env.queue.now(), id, (dialler.node(), broker), &bytes));
        let bytes = maybe_corrupt(env, broker, &bytes, damage_request).unwrap_or(bytes);
        self.network.towards_broker(id, bytes, env.queue.now(), |at, piece| {
            env.trace.record(|recorder| recorder.request_arrives(at));
            env.queue.schedule(at, Event::Connection { id, what: OnConnection::Bytes(piece) });
        });
    }

    pub fn bytes_arrive(&mut self, env: &mut Environment, id: ConnectionId, bytes: Bytes) {
        env.trace.event(env.queue.now(), "bytes", id.0);
        env.trace.bytes(&bytes);
        let Some(connection) = self.network.find(id) else { return };
        if connection.paused {
            return connection.unread.push_back(bytes);
        }
        self.read(env, id, &bytes);
    }

    /// Splits bytes into frames for the shard that owns the connection.
    fn read(&mut self, env: &mut Environment, id: ConnectionId, bytes: &Bytes) {
        let Some(connection) = self.network.find(id) else { return };
        let (Some((incarnation, shard)), broker) = (connection.accepted, connection.broker) else { return };
        if !env.is_running(broker, incarnation) {
            // A restarted machine knows nothing of earlier connections.
            if env.brokers[broker].is_there {
                self.reset(env, id);
            }
            return;
        }
        let mut rest = &bytes[..];
        while let Some(connection) = self.network.find(id) {
            let frame = match connection.reader.next(&mut rest) {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(_) => return self.close_by_broker(env, id),
            };
            connection.requests_in_progress += 1;
            env.push_input(broker, shard, Input::Connection(id, ConnectionInput::Frame(frame, None)));
        }
    }

    /// Sends a response to the client. Its file slices are read on arrival: by then the file may be deleted, and only
    /// the pins keep the bytes.
    pub fn reply(&mut self, env: &mut Environment, id: ConnectionId, reply: Reply) {
        if let Some(connection) = self.network.find(id).filter(|connection| connection.accepted.is_some()) {
            connection.requests_in_progress = connection.requests_in_progress.saturating_sub(1);
            env.trace.record(|recorder| recorder.answer(env.queue.now(), id, &reply));
            maybe_trickle(env, &mut self.network, id, &reply);
            self.say(env, id, OnConnection::Reply(reply));
        }
    }

    /// Reads a response that reaches its client. Returns `None` if there is nothing to pass on.
    pub fn reply_arrives(&mut self, env: &mut Environment, id: ConnectionId, reply: &Reply) -> Option<Response> {
        let bytes = match resolve(reply) {
            Ok(bytes) => bytes,
            Err(error) if is_rotten(reply) => {
                self.meet_encrypted_damage(env, id, &error);
                return None;
            }
            Err(error) => {
                env.oracle.require(false, "PinnedBytes", || format!("the file bytes of a response are gone: {error}"));
                return None;
            }
        };
        env.trace.event(env.queue.now(), "reply", id.0);
        env.trace.bytes(&bytes);
        env.trace.record(|recorder| recorder.answer_arrives(env.queue.now(), id, &bytes));

        let connection = self.network.find(id).filter(|connection| connection.client_listens)?;
        let dialler = connection.dialler;
        let broker = connection.broker;
        if is_forgotten(env, dialler) {
            self.remove(env, id);
            return None;
        }

        let prefix = bytes.first_chunk().map_or(-1, |prefix| i32::from_be_bytes(*prefix));
        let framed = usize::try_from(prefix).is_ok_and(|len| len + 4 == bytes.len());
        env.oracle
            .require(framed, "Framing", || format!("a frame of {} bytes has the length prefix {prefix}", bytes.len()));
        if !framed {
            return None;
        }

        let is_rotten = is_rotten(reply);
        if is_rotten {
            complain(env, broker);
        }
        let damaged = maybe_corrupt(env, broker, &bytes, damage_answer).filter(|damaged| *damaged != bytes);
        let is_damaged = is_rotten || damaged.is_some();
        let mut frame = damaged.unwrap_or(bytes);
        frame.advance(4);
        Some(Response { dialler, frame, is_damaged })
    }

    /// Corrupt batches of an encrypted topic are never sent: the driver fails to decrypt them, ends the connection, and
    /// reports that to the shard that owns the log.
    fn meet_encrypted_damage(&mut self, env: &mut Environment, id: ConnectionId, error: &std::io::Error) {
        let Some((broker, accepted)) = self.network.find(id).map(|found| (found.broker, found.accepted)) else {
            return;
        };
        self.reset(env, id);
        let Some((_, shard)) = accepted.filter(|(incarnation, _)| env.is_running(broker, *incarnation)) else {
            return;
        };
        let report = ShardMessage::of_read_failure(error, env.brokers[broker].shards);
        env.oracle.require(report.is_some(), "NoHalt", || format!("broker {} halts on a fetch: {error}", broker + 1));
        if let Some((owner, message)) = report {
            env.push_input(broker, owner, Input::Shard(shard, message));
        }
    }

    /// The client closes a connection. The broker notices after the bytes in flight, plus `after`.
    pub fn close_by_client(&mut self, env: &mut Environment, id: ConnectionId, after: Duration) {
        let Some(connection) = self.network.find(id) else { return };
        connection.client_listens = false;
        env.trace.record(|recorder| recorder.hangs_up(env.queue.now(), id));
        let at = self.network.arrival_at_broker(id, env.queue.now() + after);
        env.queue.schedule(at, Event::Connection { id, what: OnConnection::ClosedByClient });
    }

    pub fn closed_by_client(&mut self, env: &mut Environment, id: ConnectionId) {
        env.trace.event(env.queue.now(), "hangs up", id.0);
        self.remove(env, id);
    }

    /// Applies the core's flow control to a connection.
    pub fn flow(&mut self, env: &mut Environment, id: ConnectionId, flow: &Flow) {
        let Some(connection) = self.network.find(id) else { return };
        match flow {
            Flow::Pause => {
                connection.paused = true;
                count_pause(env, &mut self.network, id);
            }
            Flow::Resume => {
                connection.paused = false;
                for bytes in std::mem::take(&mut connection.unread) {
                    self.read(env, id, &bytes);
                }
            }
            Flow::Authenticated | Flow::FromNode | Flow::AllowIdle(_) | Flow::PreferShard(_) => {}
            Flow::Close(_) => self.close_by_broker(env, id),
        }
    }

    /// The broker closes a connection. The core is notified, as for every closed connection.
    fn close_by_broker(&mut self, env: &mut Environment, id: ConnectionId) {
        self.end_at_broker(env, id);
        self.say(env, id, OnConnection::ClosedByBroker);
    }

    /// Both ends lose the connection; what is under way to the client may still arrive.
    fn reset(&mut self, env: &mut Environment, id: ConnectionId) {
        self.end_at_broker(env, id);
        self.say(env, id, OnConnection::ClosedByBroker);
    }

    /// Resets all connections to a broker.
    pub fn reset_all(&mut self, env: &mut Environment, broker: usize) {
        for id in self.network.of_broker(broker) {
            self.reset(env, id);
        }
    }

    /// Closes all connections of a broker whose process has ended, incoming and outgoing.
    pub fn hang_up(&mut self, env: &mut Environment, index: usize) {
        for id in self.network.of_broker(index) {
            if self.network.find(id).is_some_and(|connection| connection.accepted.take().is_some()) {
                self.say(env, id, OnConnection::ClosedByBroker);
            }
        }
        for id in self.network.made_by_broker(index) {
            self.close_by_client(env, id, Duration::ZERO);
        }
    }

    /// Removes a connection whose client has gone, and notifies the shard that accepted it.
    pub fn remove(&mut self, env: &mut Environment, id: ConnectionId) {
        self.end_at_broker(env, id);
        self.network.forget(id);
    }

    /// Notifies the owning shard that a connection is closed.
    fn end_at_broker(&mut self, env: &mut Environment, id: ConnectionId) {
        let Some(connection) = self.network.find(id) else { return };
        let (broker, accepted) = (connection.broker, connection.accepted.take());
        connection.unread.clear();
        if let Some((incarnation, shard)) = accepted
            && env.is_running(broker, incarnation)
        {
            env.push_input(broker, shard, Input::Connection(id, ConnectionInput::Closed));
        }
    }
}

/// What arrives of a frame to or from a broker, if it is corrupted in transit.
fn maybe_corrupt(
    env: &mut Environment,
    broker: usize,
    frame: &Bytes,
    damage: fn(&Bytes, &mut Stream) -> Option<Bytes>,
) -> Option<Bytes> {
    let per_mille = env.brokers[broker].noise_per_mille;
    if per_mille == 0 || !env.damage_rng.chance(per_mille) {
        return None;
    }
    let damaged = damage(frame, &mut env.damage_rng)?;
    env.outcome.branch("message corrupted in transit");
    env.oracle.note_noise(env.queue.now());
    Some(damaged)
}

/// Whether a connection belongs to a process that went down silently, on a machine that has since restarted.
fn is_forgotten(env: &Environment, dialler: Dialler) -> bool {
    let Dialler::Shard { broker, incarnation, .. } = dialler else { return false };
    !env.is_running(broker, incarnation) && env.brokers[broker].is_there
}

/// Whether a response contains corrupt file bytes.
fn is_rotten(reply: &Reply) -> bool {
    reply.parts.iter().any(|part| matches!(part, Part::File(slice) if is_flipped(slice)))
}

/// The bytes of a response, including its file slices.
fn resolve(reply: &Reply) -> std::io::Result<Bytes> {
    if let [Part::Bytes(bytes)] = &reply.parts[..] {
        return Ok(bytes.clone());
    }
    let mut whole = Vec::with_capacity(reply.parts.iter().map(|part| part.len() as usize).sum());
    for part in &reply.parts {
        match part {
            Part::Bytes(bytes) => whole.extend_from_slice(bytes),
            Part::File(slice) => whole.extend_from_slice(&slice.read().map_err(|error| slice.blame(error))?),
        }
    }
    Ok(whole.into())
}
