//! One shard's thread: its machine, its connections, and the event loop that drives them.
//!
//! The loop takes a batch of inputs, passes each to the machine, fires the timers that are due, and then performs the
//! outbox once. One fsync covers a whole batch.
//!
//! Invariants:
//! * A shard never blocks on another shard, a client or a healthy disk.
//! * After a halt the machine receives no more input.

mod alarm;
mod connections;
mod dialer;
mod frames;
mod in_process;
mod inbox;
mod peers;
mod sync_worker;
mod wal_worker;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::Clock;
use highwater_core::event::{AccessEvent, Event};
use highwater_core::ids::{JobId, ShardId};
use highwater_core::measure::{Gauge, Measures};
use highwater_core::message::ShardMessage;
use highwater_core::metadata::Image;
use highwater_core::metadata::validation::ValidationRequest;
use highwater_core::outbox::{Halt, Job, Machine};
use highwater_core::remote::store::StoreRequest;
use highwater_core::time::Instant;
use highwater_core::{Input, Outbox};
use slog::Logger;
use tokio::sync::mpsc::{self, UnboundedSender};
use tokio::sync::{oneshot, watch};

use self::alarm::Alarm;
pub use self::connections::ConnectionConfig;
use self::connections::Connections;
pub use self::dialer::Dialer;
pub use self::frames::FrameQueue;
pub use self::in_process::InProcessLink;
use self::in_process::{Delivery, InProcessConnections};
pub use self::inbox::{Accepted, Inbox, InboxSender, Message, inbox};
pub use self::peers::PeerConnections;
use self::sync_worker::SyncWorkers;
use self::wal_worker::WalWorkers;
use crate::affinity::Affinity;
use crate::audit::Durability;
use crate::connection::memory_of;
use crate::disk::{MakeDurable, OverwriteDurably, ShardStorage, WalRing};
use crate::events;
use crate::host::Store;
use crate::repeats::Repeats;

/// Messages of other threads that one batch takes.
const MESSAGES_PER_BATCH: usize = 1024;
/// The memory of responses at which a batch is interrupted: only their connections count them against the budget.
const RESPONSE_BYTES_PER_BATCH: usize = 1024 * 1024;
/// Deadlines that one batch serves; the rest is due again at once.
const TIMEOUTS_PER_BATCH: usize = 64;
/// How soon a shard looks again whether a peer has caught up.
const CONGESTION_POLL: Duration = Duration::from_millis(1);
/// How long a stopping shard lets clients read their last responses.
const LINGER_MAX: Duration = Duration::from_secs(2);

/// The newest image that the controller has sent to the data shards; `None` before the first.
pub type Images = watch::Receiver<Option<Arc<Image>>>;

/// The shards' requests for schema validation.
pub type ValidationRequests = mpsc::Receiver<(ShardId, ValidationRequest)>;

/// A shard's report to the broker's main thread.
#[derive(Debug)]
pub enum Report {
    /// Its machine is open.
    Opened(ShardId),
    /// It has recovered and serves.
    Ready(ShardId),
    /// Leadership has moved to other brokers.
    Left,
    /// It has stopped, and so must the broker.
    Halted(ShardId, Halt),
}

/// What a shard's thread is made of, besides its machine.
#[derive(Debug)]
pub struct ShardContext {
    /// Which shard.
    pub id: ShardId,
    /// What other threads send it.
    pub inbox: Inbox,
    /// The inboxes of all shards, its own included, by shard id.
    pub peers: Vec<InboxSender>,
    /// Where it reports that it is ready or has halted.
    pub reports: UnboundedSender<Report>,
    /// Where it publishes images for the services.
    pub images: watch::Sender<Option<Arc<Image>>>,
    /// Where it sends the batches whose schemas must be looked up.
    pub validations: mpsc::Sender<(ShardId, ValidationRequest)>,
    /// Where it sends the requests of tiered storage.
    pub store: Store,
    /// What its changes wait for.
    pub durability: Durability,
    /// The process's clocks.
    pub clock: Clock,
    /// How it connects to other nodes.
    pub dialer: Dialer,
    /// How connections are served.
    pub connections: ConnectionConfig,
    /// Where events go.
    pub log: Logger,
}

impl ShardContext {
    fn data_shards(&self) -> u16 {
        u16::try_from(self.peers.len() - 1).expect("shard ids have 16 bits")
    }
}

/// Opens a machine on this thread and runs it until it halts.
pub async fn run<M: Machine, D>(
    open: impl FnOnce(D) -> Result<M, Halt>,
    storage: ShardStorage<D, impl MakeDurable, impl OverwriteDurably>,
    context: ShardContext,
) {
    let (id, reports) = (context.id, context.reports.clone());
    // The receiver lives as long as the process.
    let report = |report| drop(reports.send(report));
    let machine = match open(storage.disk) {
        Ok(machine) => machine,
        Err(halt) => return report(Report::Halted(id, halt)),
    };
    report(Report::Opened(id));
    report(Report::Halted(
        id,
        drive(machine, storage.syncer, storage.tail_syncers, storage.overwriters, storage.wal_ring, context).await,
    ));
}

async fn drive<M: Machine, S: MakeDurable>(
    machine: M,
    syncer: S,
    tail_syncers: Vec<S>,
    overwriters: Vec<impl OverwriteDurably>,
    wal_ring: Option<WalRing>,
    context: ShardContext,
) -> Halt {
    let inbox = || context.peers[usize::from(context.id.0)].clone();
    let workers = SyncWorkers::start(context.id, syncer, tail_syncers, inbox())
        .and_then(|syncs| Ok((syncs, WalWorkers::start(context.id, overwriters, wal_ring, inbox())?)));
    let workers = match workers {
        Ok(workers) => workers,
        Err(error) => {
            return Halt::Io { action: "cannot start the threads of", path: format!("shard {}", context.id), error };
        }
    };
    let mut shard = Shard::new(machine, context, workers);
    let halt = shard.serve().await;
    if matches!(halt, Halt::Stopped) {
        shard.connections.flush(LINGER_MAX).await;
    }
    halt
}

struct Shard<M, S, O> {
    machine: M,
    /// The machine's next timeout, as of the end of the last batch. Only an input changes it.
    due: Option<Instant>,
    context: ShardContext,
    syncs: SyncWorkers<S>,
    overwrites: WalWorkers<O>,
    connections: Connections,
    in_process: InProcessConnections,
    peers: PeerConnections,
    messages: Vec<Message>,
    batch: Vec<Input>,
    out: Outbox,
    /// Pending requests for the machine's counters, in order.
    measuring: VecDeque<oneshot::Sender<Measures>>,
    repeats: Repeats,
    alarm: Alarm,
}

impl<M: Machine, S: MakeDurable, O: OverwriteDurably> Shard<M, S, O> {
    fn new(machine: M, context: ShardContext, (syncs, overwrites): (SyncWorkers<S>, WalWorkers<O>)) -> Self {
        let connections = Connections::new(&context);
        let mut peers = PeerConnections::new(context.dialer.clone());
        peers.affinity = context.id.0.checked_sub(1).map(|index| Affinity { index, shards: context.data_shards() });
        Self {
            due: machine.poll_timeout().map(|(at, _)| at),
            machine,
            context,
            syncs,
            overwrites,
            connections,
            in_process: InProcessConnections::default(),
            peers,
            messages: Vec::new(),
            batch: Vec::new(),
            out: Outbox::default(),
            measuring: VecDeque::new(),
            repeats: Repeats::default(),
            alarm: Alarm::default(),
        }
    }

    async fn serve(&mut self) -> Halt {
        loop {
            // Connections read and write between two batches.
            if self.batch.is_empty() {
                yield_at_least_once(self.wait()).await;
                self.collect();
            } else {
                tokio::task::yield_now().await;
            }
            self.handle_batch();
            if let Some(halt) = self.deliver() {
                return halt;
            }
            self.connections.set_queued_request_bytes(self.machine.queued_request_bytes());
        }
    }

    /// Waits until there is something to handle.
    async fn wait(&mut self) {
        if self.due.is_some_and(|at| at <= self.context.clock.mono()) {
            return;
        }
        let deadline = self.due.map(|at| self.context.clock.deadline(at));
        let congested = self.is_congested();
        let frames = self.connections.frames();
        tokio::select! {
            biased;
            () = self.context.inbox.receive(&mut self.messages, MESSAGES_PER_BATCH) => {}
            () = self.overwrites.completed() => {}
            (connection, input) = self.peers.next() => self.batch.push(Input::Peer(connection, input)),
            () = frames.filled(), if !congested => {}
            () = tokio::time::sleep(CONGESTION_POLL), if congested => {}
            () = self.alarm.wait(deadline) => {}
        }
    }

    /// Moves what is there into the batch: other threads first, since responses may wait for them.
    fn collect(&mut self) {
        self.overwrites.take_completed(&mut self.batch);
        self.context.inbox.take(&mut self.messages, MESSAGES_PER_BATCH);
        for message in self.messages.drain(..) {
            match message {
                Message::Input(input) => self.batch.push(input),
                Message::Accepted(accepted) => self.connections.open(accepted),
                Message::HandedOver(connection) => self.connections.adopt(*connection),
                Message::OpenedInProcess(id, replies) => self.batch.push(self.in_process.open(id, replies)),
                Message::Measure(input, asker) => {
                    self.measuring.push_back(asker);
                    self.batch.push(input);
                }
            }
        }
        self.peers.take(&mut self.batch, MESSAGES_PER_BATCH);
        if !self.is_congested() {
            self.connections.frames().take_all(&mut self.batch);
        }
    }

    fn is_congested(&self) -> bool {
        self.context.peers.iter().any(InboxSender::is_congested)
    }

    /// Handles the batch, or as much of it as it takes to build [`RESPONSE_BYTES_PER_BATCH`], and the due timeouts.
    fn handle_batch(&mut self) {
        let mut response_bytes = 0;
        let mut postponed = Vec::new();
        let mut now = self.context.clock.now();
        let mut batch = self.batch.drain(..);
        let mut timeouts = std::iter::repeat_with(|| Input::Timeout).take(TIMEOUTS_PER_BATCH);
        while self.out.halt.is_none() {
            let due_timeout = || {
                self.due = self.machine.poll_timeout().map(|(at, _)| at);
                timeouts.next().filter(|_| self.due.is_some_and(|at| at <= now.mono))
            };
            let Some(input) = batch.next().or_else(due_timeout) else { break };

            let replies_before = self.out.replies.len();
            self.machine.handle(now, input, &mut self.out);
            now = self.context.clock.now();
            self.machine.note_handled(now.mono);

            response_bytes +=
                self.out.replies[replies_before..].iter().map(|(_, reply)| memory_of(reply)).sum::<usize>();
            if response_bytes >= RESPONSE_BYTES_PER_BATCH {
                postponed.extend(batch.by_ref());
            }
        }

        drop(batch);
        self.batch.append(&mut postponed);
    }

    /// Carries out what the machine has decided.
    fn deliver(&mut self) -> Option<Halt> {
        // First, so that no response leaves the shard before its audit record is stored.
        for event in &self.out.events {
            if let Event::Access(event) = event {
                crate::audit::record(&self.context.connections.audit, self.context.id, event);
            }
            if let Event::Access(AccessEvent::ChangeBegan { call, .. }) = event {
                self.start_audit_wait(*call);
            }
        }
        for request in self.out.syncs.drain(..) {
            self.syncs.request(request);
        }
        let mut newest = None;
        for (to, message) in self.out.shards.drain(..) {
            if let ShardMessage::Image(image) = &message {
                newest = Some(Arc::clone(image));
            }
            let peer = &self.context.peers[usize::from(to.0)];
            peer.send(Message::Input(Input::Shard(self.context.id, message)));
        }
        // After the shards, so that a service asks none about a partition that it does not know yet.
        if newest.is_some() {
            self.context.images.send_replace(newest);
        }
        // Submitting takes time, in which the other shards can work.
        for write in self.out.overwrites.drain(..) {
            self.overwrites.request(write);
        }
        for (connection, reply) in self.out.replies.drain(..) {
            match InProcessConnections::has_kind_of(connection) {
                true => self.in_process.deliver(connection, Delivery::Reply(reply)),
                false => self.connections.reply(connection, reply),
            }
        }
        for effect in self.out.peers.drain(..) {
            self.peers.carry_out(effect);
        }
        for (connection, flow) in self.out.flow.drain(..) {
            match InProcessConnections::has_kind_of(connection) {
                true => self.in_process.flow(connection, &flow),
                false => self.connections.flow(connection, flow),
            }
        }
        for (connection, state) in self.out.released.drain(..) {
            self.connections.handle_released(connection, state);
        }
        for (id, job) in std::mem::take(&mut self.out.jobs) {
            self.start_job(id, job);
        }
        for request in std::mem::take(&mut self.out.store) {
            self.start_store_request(request);
        }
        for request in self.out.validations.drain(..) {
            // Without verdicts, the batches fail with a retriable error.
            let failure = Message::Input(Input::Validated(request.ticket, Vec::new()));
            if self.context.validations.try_send((self.context.id, request)).is_err() {
                self.context.peers[usize::from(self.context.id.0)].send(failure);
            }
        }
        for mut measures in self.out.measures.drain(..) {
            measures.requests.sends = self.connections.times().sends();
            *measures.gauges.entry(Gauge::WaitingProducers).or_default() += self.connections.waiting_producers();
            // The scrape may have timed out.
            let _ = self.measuring.pop_front().expect("a machine measures when it is asked to").send(measures);
        }
        for event in std::mem::take(&mut self.out.events) {
            self.report_event(&event);
        }
        self.out.halt.take().or_else(|| self.handle_read_failure())
    }

    /// A response could not be read from a log, which has closed its connection. Corruption goes to the shard that owns
    /// the log; any other error halts the broker.
    fn handle_read_failure(&self) -> Option<Halt> {
        let halt = self.connections.take_failure()?;
        let shards = self.context.data_shards();
        let Halt::Io { error, .. } = &halt else { return Some(halt) };
        let Some((owner, message)) = ShardMessage::of_read_failure(error, shards) else { return Some(halt) };
        self.context.peers[usize::from(owner.0)].send(Message::Input(Input::Shard(self.context.id, message)));
        None
    }

    fn start_job(&self, id: JobId, job: Job) {
        let inbox = self.context.peers[usize::from(self.context.id.0)].clone();
        tokio::task::spawn_blocking(move || {
            inbox.send(Message::Input(Input::JobDone { job: id, output: job.run().into() }));
        });
    }

    fn start_audit_wait(&self, call: u64) {
        let inbox = self.context.peers[usize::from(self.context.id.0)].clone();
        let durability = self.context.durability.clone();
        tokio::task::spawn_local(async move {
            durability.wait().await;
            inbox.send(Message::Input(Input::AuditSynced(call)));
        });
    }

    fn start_store_request(&self, StoreRequest { id, operation, timeout }: StoreRequest) {
        let inbox = self.context.peers[usize::from(self.context.id.0)].clone();
        self.context.store.submit(operation, timeout, move |result| {
            inbox.send(Message::Input(Input::Stored(id, Box::new(result))));
        });
    }

    fn report_event(&self, event: &Event) {
        events::log(&self.context.log, event, &self.repeats);
        let report = match event {
            Event::Ready => Report::Ready(self.context.id),
            Event::Left => Report::Left,
            #[cfg(not(madsim))]
            Event::RelayRequested => return crate::services::RELAY_REQUESTS.notify_one(),
            Event::Roster(roster) => return self.context.connections.tls.follow(roster),
            _ => return,
        };
        let _ = self.context.reports.send(report);
    }
}

/// Awaits `future`, and lets other tasks run even if it is ready at once. A needless yield costs a system call.
async fn yield_at_least_once(future: impl Future<Output = ()>) {
    let mut future = pin!(future);
    let mut has_yielded = false;
    poll_fn(|cx| {
        let polled = future.as_mut().poll(cx);
        has_yielded |= polled.is_pending();
        polled
    })
    .await;

    if !has_yielded {
        tokio::task::yield_now().await;
    }
}

/// Without a deadline, it sleeps for ever.
pub async fn sleep_until(deadline: Option<tokio::time::Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
