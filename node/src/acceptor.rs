//! Accepts connections and distributes them round-robin over the data shards, unless another broker asks for one.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use highwater_core::ids::ConnectionId;
use slog::{Logger, debug, warn};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::affinity::Affinity;
use crate::host::{OpenSockets, Reserved};
use crate::limits::ConnectionLimits;
use crate::shard::{Accepted, InboxSender, Message};

/// The pause after `accept` fails for lack of descriptors or memory.
const BACK_OFF: Duration = Duration::from_millis(100);
/// Minimum interval between two log lines about rejected connections.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(1);
/// How many exemptions are kept, and for how long.
const EXEMPTIONS_MAX: usize = 256;
const EXEMPTION_LIFETIME: Duration = Duration::from_secs(2);

/// An address that a broker listens on.
#[derive(Debug)]
pub struct Bound {
    /// Which of the configured listeners it serves.
    pub listener: usize,
    /// The socket.
    pub socket: Reserved,
    /// Where it listens.
    pub address: SocketAddr,
}

/// What all listeners of a broker share. They run on one thread.
#[derive(Debug)]
pub struct Acceptor {
    shards: Vec<InboxSender>,
    limits: ConnectionLimits,
    sockets: OpenSockets,
    /// Whether new connections are closed immediately.
    is_rejecting: Rc<Cell<bool>>,
    accepted: Cell<u64>,
    /// The listener that brokers share with clients, if there is one.
    replication_listener: Option<usize>,
    /// The latest connections between nodes. A broker that is refused on that listener makes one, and tries again; each
    /// admits one connection from its address beyond the limits.
    exemptions: RefCell<VecDeque<(IpAddr, Instant)>>,
    rejections: Rejections,
    log: Logger,
}

/// Rejections come in floods: one line per second reports their count.
#[derive(Debug, Default)]
struct Rejections {
    unreported: Cell<u64>,
    reported_at: Cell<Option<Instant>>,
}

impl Acceptor {
    /// An acceptor for the data shards behind `shards`.
    pub fn new(
        shards: Vec<InboxSender>,
        limits: ConnectionLimits,
        sockets: OpenSockets,
        replication_listener: Option<usize>,
        log: Logger,
    ) -> Rc<Self> {
        assert!(!shards.is_empty(), "a broker has a data shard");
        Rc::new(Self {
            shards,
            limits,
            sockets,
            is_rejecting: Rc::default(),
            accepted: Cell::new(0),
            replication_listener,
            exemptions: RefCell::default(),
            rejections: Rejections::default(),
            log,
        })
    }

    /// The flag that makes the acceptor close new connections immediately.
    pub fn rejecting_flag(&self) -> Rc<Cell<bool>> {
        Rc::clone(&self.is_rejecting)
    }

    /// Accepts on one socket until the task is dropped. The connection limits do not apply if its listener
    /// `is_internal`: clients must not lock out followers and the controller.
    pub async fn run(self: Rc<Self>, socket: TcpListener, listener: usize, is_internal: bool) {
        loop {
            match socket.accept().await {
                Ok((stream, peer)) => self.admit(listener, is_internal, stream, peer),
                Err(error) if is_about_one_connection(&error) => {
                    debug!(self.log, "connection lost"; "reason" => %error)
                }
                Err(error) => {
                    self.refuse("cannot accept connections", &error);
                    tokio::time::sleep(BACK_OFF).await;
                }
            }
        }
    }

    fn admit(&self, listener: usize, is_internal: bool, stream: TcpStream, peer: SocketAddr) {
        if self.is_rejecting.get() {
            return;
        }
        if is_internal {
            self.add_exemption(peer.ip());
        }
        let is_exempt = is_internal || self.replication_listener == Some(listener) && self.take_exemption(peer.ip());

        let permit = match (!is_exempt).then(|| self.limits.admit(peer.ip())).transpose() {
            Ok(permit) => permit,
            Err(refused) => return self.refuse(&format!("connection from {} refused", peer.ip()), &refused),
        };
        let socket = match self.sockets.take(stream, is_exempt) {
            Ok(socket) => socket,
            Err(error) if error.kind() == io::ErrorKind::QuotaExceeded => {
                return self.refuse(&format!("connection from {} refused", peer.ip()), &error);
            }
            Err(error) => return debug!(self.log, "connection lost"; "reason" => %error),
        };
        let number = self.accepted.get();
        self.accepted.set(number + 1);
        let shards = u16::try_from(self.shards.len()).expect("shard ids have 16 bits");
        let serves_brokers = is_internal || self.replication_listener == Some(listener);
        let affinity = Affinity::of_port(peer.port(), shards).filter(|_| serves_brokers);
        let index = affinity.map_or((number % u64::from(shards)) as usize, |affinity| affinity.index.into());

        let id = ConnectionId(number);
        let accepted = Accepted { id, socket, listener, peer: peer.ip().to_canonical(), permit };
        self.shards[index].send(Message::Accepted(accepted));
    }

    fn add_exemption(&self, address: IpAddr) {
        let mut exemptions = self.exemptions.borrow_mut();
        exemptions.truncate(EXEMPTIONS_MAX - 1);
        exemptions.push_front((address.to_canonical(), Instant::now()));
    }

    fn take_exemption(&self, address: IpAddr) -> bool {
        let mut exemptions = self.exemptions.borrow_mut();
        exemptions.retain(|(_, added_at)| added_at.elapsed() < EXEMPTION_LIFETIME);
        let position = exemptions.iter().position(|(exempt, _)| *exempt == address.to_canonical());
        position.and_then(|position| exemptions.remove(position)).is_some()
    }

    fn refuse(&self, what: &str, reason: &dyn std::fmt::Display) {
        if let Some(count) = self.rejections.count() {
            warn!(self.log, "{}", what; "reason" => %reason, "refusals" => count);
        }
    }
}

impl Rejections {
    /// Counts one, and returns how many there were since the last report if it is time for the next.
    fn count(&self) -> Option<u64> {
        let now = Instant::now();
        self.unreported.set(self.unreported.get() + 1);
        if self.reported_at.get().is_some_and(|at| now.duration_since(at) < REJECTION_LOG_INTERVAL) {
            return None;
        }
        self.reported_at.set(Some(now));
        Some(self.unreported.replace(0))
    }
}

/// Errors that `accept` passes on from the connection that it would have returned.
fn is_about_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind;
    matches!(error.kind(), ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset | ErrorKind::ConnectionRefused)
}
