//! The connections that a shard owns.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt::Display;
use std::io;
use std::net::IpAddr;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use highwater_audit::{Interface, Record};
use highwater_audit_shared::SharedJournal;
use highwater_client::tls::RevocationCheck;
use highwater_core::gateway::{FrameError, FrameReader};
use highwater_core::ids::{ConnectionId, ShardId};
use highwater_core::outbox::{ConnectionInput, Flow, Halt, ReleasedConnection, Reply};
use slog::{Logger, debug, info, warn};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::ShardContext;
use super::frames::FrameQueue;
use super::inbox::{Accepted, InboxSender, Message};
use crate::connection::{
    self, Backlog, Closing, Connection, ConnectionCounts, Departure, Ended, Established, FrameBudgets, HandshakeError,
    HandshakeOutcome, Link, ResponseBudget, Scratch, SocketTimes, Stream,
};
use crate::disk::DiskWaits;
use crate::host::{SendError, Socket};
use crate::limits::ConnectionPermit;
use crate::repeats::Repeats;
use crate::tls::{ListenerTls, Tls};

/// How connections are served.
#[derive(Clone, Debug)]
pub struct ConnectionConfig {
    /// The largest request (`socket.request.max.bytes`).
    pub request_bytes_max: u32,
    /// How long nothing may move on a connection (`connections.max.idle.ms`); `None` is for ever.
    pub idle_max: Option<Duration>,
    /// The TLS of each listener, and of connections to other nodes.
    pub tls: Tls,
    /// Whether each listener requires SASL authentication.
    pub has_sasl: Vec<bool>,
    /// Whether each listener is the one between nodes.
    pub is_internal: Vec<bool>,
    /// `queued.max.unsynced.bytes`.
    pub unsynced_bytes_max: u64,
    /// The wait markers of the threads that use the disk.
    pub disk_waits: Arc<DiskWaits>,
    /// How much of the disk's time old records may take while syncs wait (`fetch.backlog.disk.percent`).
    pub backlog_percent: u32,
    /// The node's audit log.
    pub audit: SharedJournal,
    /// The connections of all shards.
    pub counts: ConnectionCounts,
    /// The memory for the unsent responses of all shards.
    pub responses: ResponseBudget,
}

/// How often idle and slow connections are looked for.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a large request may take to arrive while others wait for the memory that it holds.
const LARGE_REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a response may keep the disk space of a deleted segment. Its client then reconnects and fetches again.
const DELETED_FILE_TIME_MAX: Duration = Duration::from_secs(10);

/// The first bytes of a TLS handshake, in the position of a frame's length.
const HANDSHAKE_MARK: [u8; 2] = [0x16, 0x03];

/// The connections of one shard. A clone is another handle to them.
#[derive(Clone)]
pub struct Connections {
    shard: ShardId,
    /// The inboxes of all shards, by shard id.
    inboxes: Rc<[InboxSender]>,
    config: Rc<ConnectionConfig>,
    open: Rc<Table>,
    frames: Rc<FrameQueue>,
    scratch: Scratch,
    budgets: FrameBudgets,
    backlog: Rc<Backlog>,
    times: Rc<SocketTimes>,
    log: Logger,
}

#[derive(Default)]
struct Table {
    links: RefCell<HashMap<ConnectionId, Rc<Link>>>,
    closed: Notify,
    failure: RefCell<Option<io::Error>>,
    rejections: Repeats,
}

/// What is known of a connection before a byte of it is read.
#[derive(Debug)]
struct Arrival {
    id: ConnectionId,
    listener: usize,
    peer: IpAddr,
    permit: Option<ConnectionPermit>,
    log: Logger,
}

/// A connection on its way from one shard to another.
#[derive(Debug)]
pub struct HandedOver {
    arrival: Arrival,
    stream: Stream,
    revocation: Option<RevocationCheck>,
    departure: Departure,
}

impl Connections {
    /// No connections yet.
    pub fn new(context: &ShardContext) -> Self {
        let config = Rc::new(context.connections.clone());
        let log = context.log.clone();
        let open = Rc::new(Table::default());
        let budgets = FrameBudgets::new(config.unsynced_bytes_max);
        tokio::task::spawn_local(sweep(Rc::downgrade(&open), config.idle_max));
        let times = Rc::new(SocketTimes::new(context.clock, log.clone()));
        let backlog = Rc::new(Backlog::new(Arc::clone(&config.disk_waits), config.backlog_percent));
        Self {
            shard: context.id,
            inboxes: context.peers.as_slice().into(),
            config,
            open,
            frames: Rc::default(),
            scratch: connection::scratch(),
            budgets,
            backlog,
            times,
            log,
        }
    }

    /// The send latency of their responses.
    pub fn times(&self) -> &SocketTimes {
        &self.times
    }

    /// What the connections have for the machine.
    pub fn frames(&self) -> Rc<FrameQueue> {
        Rc::clone(&self.frames)
    }

    /// Takes the bytes of the requests that wait in the machine, which count against the memory for produce requests.
    pub fn set_queued_request_bytes(&self, bytes: usize) {
        self.budgets.produce.set_queued(bytes + self.frames.produce_bytes());
    }

    /// The number of connections whose produce request waits for memory.
    pub fn waiting_producers(&self) -> usize {
        self.budgets.produce.waiting()
    }

    /// Takes over an accepted connection.
    pub fn open(&self, accepted: Accepted) {
        let Accepted { id, socket, listener, peer, permit } = accepted;
        let log = self.log_of(id, peer);
        let socket = match Socket::new(socket) {
            Ok(socket) => socket,
            Err(error) => return debug!(log, "connection lost before it was served"; "reason" => %error),
        };
        let arrival = Arrival { id, listener, peer, permit, log };
        match self.config.tls.listener(listener) {
            Some(tls) => drop(tokio::task::spawn_local(self.clone().handshake_and_serve(arrival, socket, tls.clone()))),
            None => self.serve(arrival, Established::plain(socket, BytesMut::new())),
        }
    }

    /// Takes over a connection from another shard.
    pub fn adopt(&self, HandedOver { mut arrival, stream, revocation, departure }: HandedOver) {
        arrival.log = self.log_of(arrival.id, arrival.peer);
        let stream = match stream.register_here() {
            Ok(stream) => stream,
            Err(error) => return debug!(arrival.log, "connection ended"; "reason" => %error),
        };
        debug!(arrival.log, "connection moved to the shard of its partitions");

        let is_authenticated = true;
        let responses = self.config.responses.clone();
        let link = Link::new(is_authenticated, revocation, Rc::clone(&self.backlog), responses, departure.placement);
        // A connection that keeps moving could miss the sweeps of both shards.
        link.close_if_revoked();
        self.frames.push(arrival.id, ConnectionInput::Adopt(departure.state));
        self.spawn(arrival, link, stream, BytesMut::new());
    }

    fn log_of(&self, id: ConnectionId, peer: IpAddr) -> Logger {
        self.log.new(slog::o!("connection" => id.0, "peer" => peer.to_string()))
    }

    fn serve(&self, arrival: Arrival, Established { stream, first, certificate, revocation }: Established) {
        let Arrival { id, listener, peer, .. } = arrival;
        let placement = self.config.counts.place(self.shard);
        let responses = self.config.responses.clone();
        let link =
            Link::new(!self.config.has_sasl[listener], revocation, Rc::clone(&self.backlog), responses, placement);
        if self.config.is_internal[listener] {
            link.flow(Flow::FromNode);
        }
        self.frames.push(id, ConnectionInput::Opened { listener, peer, certificate });
        self.spawn(arrival, link, stream, first);
    }

    /// Starts the task of a connection.
    fn spawn(&self, mut arrival: Arrival, link: Link, stream: Stream, first: BytesMut) {
        let link = Rc::new(link);
        self.open.links.borrow_mut().insert(arrival.id, Rc::clone(&link));
        let mut connection = Connection {
            id: arrival.id,
            stream,
            reader: FrameReader::new(self.config.request_bytes_max),
            link,
            frames: Rc::clone(&self.frames),
            scratch: Rc::clone(&self.scratch),
            permit: arrival.permit.take(),
            budgets: self.budgets.clone(),
            is_producing: false,
            last_frame_len: 0,
            frame_since: None,
            times: Rc::clone(&self.times),
        };

        let connections = self.clone();
        tokio::task::spawn_local(async move {
            let outcome = connection.run(first).await;
            connections.open.links.borrow_mut().remove(&arrival.id);
            connections.open.closed.notify_one();
            match outcome {
                Ok(departure) => connections.hand_over(arrival, connection, departure),
                Err(ended) => connections.report_end(&arrival.log, ended),
            }
        });
    }

    fn hand_over(&self, arrival: Arrival, connection: Connection, departure: Departure) {
        let inbox = &self.inboxes[usize::from(departure.placement.shard().0)];
        inbox.send(Message::HandedOver(Box::new(HandedOver {
            arrival: Arrival { permit: connection.permit, ..arrival },
            stream: connection.stream,
            revocation: connection.link.take_revocation(),
            departure,
        })));
    }

    fn report_end(&self, log: &Logger, ended: Ended) {
        match ended {
            Ended::BadFrame(error) => info!(log, "connection closed"; "reason" => explain(error)),
            Ended::Here(Closing::Revoked | Closing::Unread | Closing::HoldsDeletedFile) => {
                info!(log, "connection closed"; "reason" => %ended)
            }
            Ended::Send(SendError::File(error)) => drop(self.open.failure.borrow_mut().get_or_insert(error)),
            Ended::ByClient | Ended::Here(_) | Ended::Io(_) | Ended::Send(SendError::Socket(_)) => {
                debug!(log, "connection ended"; "reason" => %ended);
            }
        }
    }

    async fn handshake_and_serve(self, arrival: Arrival, socket: Socket, tls: ListenerTls) {
        let failed = if tls.join_handler.is_some() { "machine refused by the nodes" } else { "TLS handshake failed" };
        match connection::accept_tls(socket, &tls).await {
            Ok(HandshakeOutcome::Served(established)) => self.serve(arrival, established),
            Ok(HandshakeOutcome::Applicant { stream, public_key, join_handler }) => {
                match join_handler.handle(stream, &public_key).await {
                    Ok(node) => info!(arrival.log, "node joined with its token"; "node" => node.0),
                    Err(error) => self.report(&arrival, failed, &error),
                }
            }
            Err(error @ HandshakeError::Silent) => debug!(arrival.log, "connection ended"; "reason" => %error),
            Err(HandshakeError::Certificate(reason)) => {
                self.report(&arrival, failed, &reason);
                self.config.audit.record(Record::unauthenticated(Interface::Kafka, None, arrival.peer, reason));
            }
            Err(error) => self.report(&arrival, failed, &error),
        }
    }

    fn report(&self, Arrival { peer, log, .. }: &Arrival, what: &str, reason: &dyn Display) {
        if let Some(left_out) = self.open.rejections.count(Instant::now(), format!("{peer} {reason}")) {
            warn!(log, "{}", what; "reason" => %reason, "left_out" => left_out);
        }
    }

    /// Sends a response, unless the connection has ended meanwhile.
    pub fn reply(&self, connection: ConnectionId, reply: Reply) {
        if let Some(link) = self.open.links.borrow().get(&connection) {
            link.reply(reply);
        }
    }

    /// Changes how a connection is read, unless it has ended meanwhile.
    pub fn flow(&self, connection: ConnectionId, flow: Flow) {
        if let Some(link) = self.open.links.borrow().get(&connection) {
            link.flow(flow);
        }
    }

    /// Continues a handover, unless the connection has ended meanwhile.
    pub fn handle_released(&self, connection: ConnectionId, state: Option<Box<dyn ReleasedConnection>>) {
        if let Some(link) = self.open.links.borrow().get(&connection) {
            link.handle_released(state);
        }
    }

    /// A log that could not be read for a response: the broker must stop.
    pub fn take_failure(&self) -> Option<Halt> {
        let error = self.open.failure.borrow_mut().take()?;
        Some(Halt::Io { action: "cannot serve a fetch from", path: "a log".to_owned(), error })
    }

    /// Waits until every connection has sent what is queued, or for `at_most`.
    pub async fn flush(&self, at_most: Duration) {
        for link in self.open.links.borrow().values() {
            link.flow(Flow::Close(highwater_core::outbox::CloseReason::Stopping));
        }
        let all_closed = async {
            while !self.open.links.borrow().is_empty() {
                self.open.closed.notified().await;
            }
        };
        // Clients that do not read their responses in time are dropped.
        let _ = tokio::time::timeout(at_most, all_closed).await;
    }
}

fn explain(error: FrameError) -> String {
    match error {
        FrameError::TooLarge { len, .. } | FrameError::TooEarly(len)
            if len.to_be_bytes().starts_with(&HANDSHAKE_MARK) =>
        {
            "the client uses TLS, but this listener does not".to_owned()
        }
        FrameError::TooLarge { .. } | FrameError::TooEarly(_) | FrameError::Negative(_) => error.to_string(),
    }
}

/// Closes idle, slow, stalled and revoked connections, for as long as the table exists.
async fn sweep(table: Weak<Table>, idle_max: Option<Duration>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(table) = table.upgrade() else { return };
        let now = Instant::now();
        let links = table.links.borrow();
        for link in links.values() {
            link.close_if_revoked();
            link.close_if_holding_file_removed_for(DELETED_FILE_TIME_MAX);
        }
        if let Some(limit) = idle_max.and_then(|idle_max| now.checked_sub(idle_max)) {
            links.values().for_each(|link| link.close_if_idle_since(limit));
        }
        if let Some(limit) = now.checked_sub(LARGE_REQUEST_TIME_MAX) {
            links.values().for_each(|link| link.close_if_slow_since(limit));
        }
    }
}
