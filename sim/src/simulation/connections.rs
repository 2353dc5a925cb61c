//! Connections: requests travel from clients to shards, and responses travel back.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bytes::{Buf, Bytes};
use highwater_core::Input;
use highwater_core::ids::{ConnectionId, ShardId};
use highwater_core::outbox::{ConnectionInput, Flow, Part, Reply};

use super::tenancy::TENANT_SHARD;
use super::{Event, OnConnection, Simulation};
use crate::client::ClientEvent;
use crate::disk::is_flipped;
use crate::network::Dialler;
use crate::noise::{damage_answer, damage_request};
use crate::rng::Stream;

impl Simulation {
    pub(super) fn on_connection(&mut self, id: ConnectionId, what: OnConnection) {
        match what {
            OnConnection::Dialled => self.dialled(id),
            OnConnection::Connected => self.notify_dialler(id, "connected", ClientEvent::Connected(id)),
            OnConnection::Bytes(bytes) => self.bytes_arrive(id, bytes),
            OnConnection::Progress => self.part_arrives(id),
            OnConnection::Reply(reply) => self.reply_arrives(id, &reply),
            OnConnection::ClosedByClient => self.closed_by_client(id),
            OnConnection::ClosedByBroker => {
                self.trace.record(|recorder| recorder.hangs_up(self.queue.now(), id));
                self.notify_dialler(id, "closed", ClientEvent::Closed(id));
                // A connection that was reset during its setup may have been accepted since.
                self.end_at_broker(id);
                self.network.forget(id);
            }
        }
    }

    /// A running broker accepts on a random shard, a stopped one resets the connection, and a dead machine does
    /// nothing.
    fn dialled(&mut self, id: ConnectionId) {
        if self.exceeds_connection_limit(id) {
            self.outcome.branch("limit reached: connections");
            return self.reset(id);
        }
        let is_in_process = self.is_tenant_in_process();
        let Some(connection) = self.network.find(id) else { return };
        let (broker, listener) = (connection.broker, connection.listener);
        match (&self.brokers[broker].process, self.brokers[broker].is_there) {
            (Some(process), _) if process.is_deaf => return self.reset(id),
            (Some(_), _) => {}
            (None, true) => return self.reset(id),
            (None, false) => return,
        }
        let shard = ShardId(self.process_rng.between(1, u64::from(self.brokers[broker].shards)) as u16);
        connection.accepted = Some((self.brokers[broker].incarnation, shard));
        let certificate = connection.certificate.map(str::to_owned);
        let opened = match connection.dialler {
            Dialler::Shard { broker: own, shard: TENANT_SHARD, .. } if own == broker && is_in_process => {
                ConnectionInput::OpenedInProcess
            }
            _ => ConnectionInput::Opened { listener, peer: IpAddr::V4(Ipv4Addr::LOCALHOST), certificate },
        };
        self.push_input(broker, shard, Input::Connection(id, opened));
        self.say(id, OnConnection::Connected);
    }

    /// Delivers an event to the client, after all earlier ones on the connection.
    pub(super) fn say(&mut self, id: ConnectionId, what: OnConnection) {
        let at = self.network.arrival_at_client(id, self.queue.now());
        self.queue.schedule(at, Event::Connection { id, what });
    }

    /// A client sends bytes.
    pub(super) fn send(&mut self, id: ConnectionId, bytes: Bytes) {
        let Some((dialler, broker)) = self.network.find(id).map(|known| (known.dialler, known.broker)) else { return };
        self.trace.record(|recorder| recorder.request(self.queue.now(), id, (dialler.node(), broker), &bytes));
        let bytes = self.maybe_corrupt(broker, &bytes, damage_request).unwrap_or(bytes);
        self.network.towards_broker(id, bytes, self.queue.now(), |at, piece| {
            self.trace.record(|recorder| recorder.request_arrives(at));
            self.queue.schedule(at, Event::Connection { id, what: OnConnection::Bytes(piece) });
        });
    }

    /// What arrives of a frame to or from a broker, if it is corrupted in transit.
    fn maybe_corrupt(
        &mut self,
        broker: usize,
        frame: &Bytes,
        damage: fn(&Bytes, &mut Stream) -> Option<Bytes>,
    ) -> Option<Bytes> {
        let per_mille = self.brokers[broker].noise_per_mille;
        if per_mille == 0 || !self.damage_rng.chance(per_mille) {
            return None;
        }
        let damaged = damage(frame, &mut self.damage_rng)?;
        self.outcome.branch("message corrupted in transit");
        self.oracle.note_noise(self.queue.now());
        Some(damaged)
    }

    fn bytes_arrive(&mut self, id: ConnectionId, bytes: Bytes) {
        self.trace.event(self.queue.now(), "bytes", id.0);
        self.trace.bytes(&bytes);
        let Some(connection) = self.network.find(id) else { return };
        if connection.paused {
            return connection.unread.push_back(bytes);
        }
        self.read(id, &bytes);
    }

    /// Splits bytes into frames for the shard that owns the connection.
    fn read(&mut self, id: ConnectionId, bytes: &Bytes) {
        let Some(connection) = self.network.find(id) else { return };
        let (Some((incarnation, shard)), broker) = (connection.accepted, connection.broker) else { return };
        if !self.is_running(broker, incarnation) {
            // A restarted machine knows nothing of earlier connections.
            if self.brokers[broker].is_there {
                self.reset(id);
            }
            return;
        }
        let mut rest = &bytes[..];
        while let Some(connection) = self.network.find(id) {
            let frame = match connection.reader.next(&mut rest) {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(_) => return self.close_by_broker(id),
            };
            connection.requests_in_progress += 1;
            self.push_input(broker, shard, Input::Connection(id, ConnectionInput::Frame(frame, None)));
        }
    }

    /// Sends a response to the client. Its file slices are read on arrival: by then the file may be deleted, and only
    /// the pins keep the bytes.
    pub(super) fn reply(&mut self, id: ConnectionId, reply: Reply) {
        if let Some(connection) = self.network.find(id).filter(|connection| connection.accepted.is_some()) {
            connection.requests_in_progress = connection.requests_in_progress.saturating_sub(1);
            self.trace.record(|recorder| recorder.answer(self.queue.now(), id, &reply));
            self.maybe_trickle(id, &reply);
            self.say(id, OnConnection::Reply(reply));
        }
    }

    fn reply_arrives(&mut self, id: ConnectionId, reply: &Reply) {
        let bytes = match resolve(reply) {
            Ok(bytes) => bytes,
            Err(error) if is_rotten(reply) => return self.meet_encrypted_damage(id, &error),
            Err(error) => {
                return self
                    .oracle
                    .require(false, "PinnedBytes", || format!("the file bytes of a response are gone: {error}"));
            }
        };
        self.trace.event(self.queue.now(), "reply", id.0);
        self.trace.bytes(&bytes);
        self.trace.record(|recorder| recorder.answer_arrives(self.queue.now(), id, &bytes));
        let Some(connection) = self.network.find(id) else { return };
        if !connection.client_listens {
            return;
        }
        let (dialler, broker) = (connection.dialler, connection.broker);
        if self.is_forgotten(dialler) {
            self.end_at_broker(id);
            return self.network.forget(id);
        }
        let prefix = bytes.first_chunk().map_or(-1, |prefix| i32::from_be_bytes(*prefix));
        let framed = usize::try_from(prefix).is_ok_and(|len| len + 4 == bytes.len());
        self.oracle
            .require(framed, "Framing", || format!("a frame of {} bytes has the length prefix {prefix}", bytes.len()));
        if framed {
            let is_rotten = is_rotten(reply);
            if is_rotten {
                self.complain(broker);
            }
            let damaged = self.maybe_corrupt(broker, &bytes, damage_answer).filter(|damaged| *damaged != bytes);
            self.oracle.set_answer_damaged(is_rotten || damaged.is_some());
            let mut frame = damaged.unwrap_or(bytes);
            frame.advance(4);
            self.notify(dialler, ClientEvent::Frame(id, frame));
            self.oracle.set_answer_damaged(false);
        }
    }

    /// Whether a connection belongs to a process that went down silently, on a machine that has since restarted.
    fn is_forgotten(&self, dialler: Dialler) -> bool {
        let Dialler::Shard { broker, incarnation, .. } = dialler else { return false };
        !self.is_running(broker, incarnation) && self.brokers[broker].is_there
    }

    fn notify_dialler(&mut self, id: ConnectionId, what: &str, event: ClientEvent) {
        self.trace.event(self.queue.now(), what, id.0);
        let Some(connection) = self.network.find(id) else { return };
        if connection.client_listens {
            let dialler = connection.dialler;
            self.notify(dialler, event);
        }
    }

    fn notify(&mut self, dialler: Dialler, event: ClientEvent) {
        match dialler {
            Dialler::Client(client) => self.notify_client(client, event),
            Dialler::Shard { broker, incarnation, shard, name } => {
                self.notify_shard((broker, incarnation, shard), name, event)
            }
        }
    }

    /// The client closes a connection. The broker notices after the bytes in flight, plus `after`.
    pub(super) fn close_by_client(&mut self, id: ConnectionId, after: Duration) {
        let Some(connection) = self.network.find(id) else { return };
        connection.client_listens = false;
        self.trace.record(|recorder| recorder.hangs_up(self.queue.now(), id));
        let at = self.network.arrival_at_broker(id, self.queue.now() + after);
        self.queue.schedule(at, Event::Connection { id, what: OnConnection::ClosedByClient });
    }

    fn closed_by_client(&mut self, id: ConnectionId) {
        self.trace.event(self.queue.now(), "hangs up", id.0);
        self.end_at_broker(id);
        self.network.forget(id);
    }

    /// Applies the core's flow control to a connection.
    pub(super) fn flow(&mut self, id: ConnectionId, flow: &Flow) {
        let Some(connection) = self.network.find(id) else { return };
        match flow {
            Flow::Pause => {
                connection.paused = true;
                self.count_pause(id);
            }
            Flow::Resume => {
                connection.paused = false;
                for bytes in std::mem::take(&mut connection.unread) {
                    self.read(id, &bytes);
                }
            }
            Flow::Authenticated | Flow::FromNode | Flow::AllowIdle(_) | Flow::PreferShard(_) => {}
            Flow::Close(_) => self.close_by_broker(id),
        }
    }

    /// The broker closes a connection. The core is notified, as for every closed connection.
    fn close_by_broker(&mut self, id: ConnectionId) {
        self.end_at_broker(id);
        self.say(id, OnConnection::ClosedByBroker);
    }

    /// Both ends lose the connection; what is under way to the client may still arrive.
    pub(super) fn reset(&mut self, id: ConnectionId) {
        self.end_at_broker(id);
        self.say(id, OnConnection::ClosedByBroker);
    }

    /// Notifies the owning shard that a connection is closed.
    fn end_at_broker(&mut self, id: ConnectionId) {
        let Some(connection) = self.network.find(id) else { return };
        let (broker, accepted) = (connection.broker, connection.accepted.take());
        connection.unread.clear();
        if let Some((incarnation, shard)) = accepted
            && self.is_running(broker, incarnation)
        {
            self.push_input(broker, shard, Input::Connection(id, ConnectionInput::Closed));
        }
    }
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
