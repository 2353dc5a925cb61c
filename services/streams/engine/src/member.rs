//! One thread of an application: a member of its group, with its tasks, its consumer and its transactional producer.
//!
//! A *replica* is a member's local copy of one task's state. A *checkpoint* is the metadata committed with a task's
//! offsets, such as its stream time and changelog ends.
//!
//! Invariants:
//! * Outputs, changelog records and offsets of all its tasks commit in one transaction, with the group's generation. The
//!   coordinator therefore rejects the transaction of a member that has lost its tasks (KIP-447).
//! * A task runs only from a state that has exactly its committed checkpoint.
//! * A task is given up only once its work is committed or rolled back, and gets a new owner only in the next rebalance.
//!
//! Deliberately absent: KIP-1071, so that it runs on any broker that has transactions.

mod assignment;
mod checkpoint_log;
mod client_clock;
mod commit;
mod damage;
mod destinations;
mod diagnosis;
mod group;
mod leftovers;
mod letters;
mod offsets;
mod placements;
mod prefetch;
mod probe;
mod progress;
mod protocol;
mod rebalance;
mod rejection;
mod replica;
mod replicas;
mod search;
mod shutdown;
mod slice;
mod stalls;
mod stats;
mod topics;
mod work;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_base::time::{Instant, Now};
use highwater_client_machine::{
    Acks, Answer, Client, ClientConfig, Event, Isolation, NEW_PARTITION_WAIT, Operation, OutOfRange,
    Outbox as ClientOutbox, Target, TopicPartition,
};
use highwater_wire::AnyRequest;

use self::checkpoint_log::CheckpointLog;
use self::client_clock::ClientClock;
pub(crate) use self::commit::log_changes;
use self::destinations::Destinations;
use self::diagnosis::Diagnosis;
use self::group::Group;
use self::leftovers::Leftovers;
use self::letters::SourceReader;
use self::placements::PeerPlacements;
use self::prefetch::Fetching;
use self::progress::Inquiries;
pub use self::protocol::{Endpoint, Routes};
use self::replica::{Converter, Role, StateFolder};
pub use self::replica::{Flush, Flushed};
use self::replicas::Replicas;
use self::shutdown::Shutdown;
use self::slice::Scheduler;
pub use self::stalls::Stall;
use self::stalls::Stalls;
pub use self::stats::Stats;
use self::topics::Topics;
use self::writer::Writer;
use crate::context::{Output, Shared};
use crate::error::fail;
use crate::layout::{Layout, TaskId};
use crate::topology::SubTopology;
use crate::{
    Bug, Directory, Driver, Error, ErrorKind, Input, Level, Machine, Membership, Outbox, Query, Result, Rows, Settings,
    Topology,
};

/// How often whatever has no deadline of its own is looked at.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after a step has failed for a reason that may pass.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The replica with the global tables. It is in no assignment.
const GLOBALS: TaskId = TaskId { part: usize::MAX, partition: 0 };

/// One thread of an application: its membership of the group, its tasks and its transactions.
///
/// Each of these has its own type. The member routes inputs to them, and orders the steps that involve several.
pub struct Member {
    topology: Topology,
    settings: Settings,
    folder: StateFolder,
    client: Client,
    client_clock: ClientClock,
    requests: Requests,
    topics: Topics,
    /// `None` until the topics are ready.
    layout: Option<Layout>,
    converter: Converter,
    group: Group,
    writer: Writer,
    destinations: Destinations,
    source_reader: SourceReader,
    diagnosis: Diagnosis,
    stalls: Stalls,
    inquiries: Inquiries,
    placements: PeerPlacements,
    leftovers: Leftovers,
    checkpoint_log: CheckpointLog,
    replicas: Replicas,
    output: Output,
    stats: Stats,
    scheduler: Scheduler,
    review_at: Instant,
    fetching: Fetching,
    shutdown: Shutdown,
}

/// What the parts of a member ask of its client. It is passed on after all events are handled.
#[derive(Default)]
struct Requests {
    operations: Vec<Operation>,
    last_id: u64,
}

impl Member {
    /// A member that starts with its first input. `process` identifies its state folder, so it stays the same across restarts.
    pub fn new(
        topology: &Topology,
        settings: Settings,
        client: ClientConfig,
        directory: Box<dyn Directory>,
        process: &str,
        endpoint: Endpoint,
    ) -> Self {
        let may_auto_create = client.create_topics;
        let client = with_guarantees(client, &settings);
        let transactional_id = format!("{}-{process}-{}", settings.application, endpoint.thread);
        Self {
            topics: Topics::new(&topology.0, &settings),
            destinations: Destinations::new(may_auto_create, &settings),
            source_reader: SourceReader::default(),
            diagnosis: Diagnosis::default(),
            stalls: Stalls::default(),
            client_clock: ClientClock::new(&settings),
            writer: Writer::new(transactional_id, client.producer.clone(), &settings),
            group: Group::new(process, endpoint, client.seed),
            client: Client::new(&client),
            topology: topology.clone(),
            settings,
            folder: StateFolder::new(directory),
            requests: Requests::default(),
            inquiries: Inquiries::default(),
            placements: PeerPlacements::default(),
            leftovers: Leftovers::Due(Instant(0)),
            checkpoint_log: CheckpointLog::default(),
            layout: None,
            converter: Converter::default(),
            replicas: Replicas::default(),
            output: Output::default(),
            stats: Stats::default(),
            scheduler: Scheduler::default(),
            review_at: Instant(0),
            fetching: Fetching::default(),
            shutdown: Shutdown::default(),
        }
    }

    /// The number of tasks that it runs or keeps state for.
    pub fn local_tasks(&self) -> usize {
        self.replicas.len()
    }

    /// Sets its share of the memory. The caches of stores that are open keep their size.
    pub fn set_memory_bytes(&mut self, bytes: usize) {
        self.settings.memory_bytes = bytes;
    }

    /// Sets [`Settings::slice`].
    pub fn set_slice(&mut self, slice: (usize, Duration)) {
        self.settings.slice = slice;
    }

    /// Reads the committed state of a partition, or of a global table.
    ///
    /// # Errors
    /// The query does not fit the store, or this member does not run the task at present.
    pub fn query(&self, query: &Query, partition: i32) -> Result<Rows> {
        let graph = &self.topology.0;
        let store = query.store_in(graph)?;
        let part = graph.parts.iter().position(|part| part.stores.contains(&store));
        match self.replicas.get(&part.map_or(GLOBALS, |part| TaskId { part, partition })) {
            Some(replica) if matches!(replica.role, Role::Running(_)) || part.is_none() && replica.is_loaded() => {
                query.run(&replica.state, store)
            }
            _ => fail!(Unavailable, "partition {partition} of store {} is not running here", query.store),
        }
    }

    fn drain(&mut self, now: Now, received: &mut ClientOutbox, out: &mut Outbox) {
        out.effects.append(&mut received.effects);
        for event in received.events.drain(..) {
            let outcome = self.handle_event(now, event, out);
            self.stop_on_error(now, outcome);
        }
    }

    fn handle_event(&mut self, now: Now, event: Event, out: &mut Outbox) -> Result<()> {
        match event {
            Event::Answered { id, outcome } => self.handle_response(now, id, outcome.ok(), out),
            Event::Unreachable { address, reason, is_fatal } => {
                if is_fatal && self.layout.is_none() {
                    fail!(Config, "cannot connect to {address}: {reason}");
                }
                self.stats
                    .warn(now.mono, "connection", out, || format!("the connection to {address} has failed: {reason}"));
                Ok(())
            }
            Event::Fetched { .. } | Event::ReachedEnd { .. } | Event::ConsumeFailed { .. } => {
                self.handle_fetch(now, event, out)
            }
            Event::Appended { id, partition, offsets } => {
                self.writer.handle_appended(id, partition, offsets);
                Ok(())
            }
            Event::Produced { id, outcome } if self.topics.waits_for(id) => {
                self.topics.handle_registered(now.mono, outcome.err(), &mut self.requests)
            }
            Event::Produced { id, outcome } => self.handle_produced(now, id, outcome, out),
            Event::Transacted { producer, outcome } => self.handle_transacted(now, producer, outcome, out),
            event => self.handle_group_event(now, event, out),
        }
    }

    /// Passes a response to the part that has sent its request.
    fn handle_response(&mut self, now: Now, id: CommandId, answer: Option<Answer>, out: &mut Outbox) -> Result<()> {
        if self.topics.waits_for(id) {
            let layout =
                self.topics.handle_response(now.mono, answer.as_ref(), &self.topology.0, &self.settings, out)?;
            self.settings.has_legacy_keys |= self.topics.has_legacy_keys;
            if let Some(layout) = layout {
                self.adopt(now, layout, out)?;
            }
        } else if self.inquiries.waits_for(id) {
            let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
            let may_continue =
                self.inquiries.handle_response(id, answer.as_ref(), shared, &mut self.replicas, &mut self.requests);
            if may_continue {
                self.scheduler.wake(now.mono);
            }
        } else if self.placements.waits_for(id) {
            let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
            self.placements.handle_response(now.mono, answer.as_ref(), shared)?;
        } else if self.destinations.waits_for(id) {
            self.handle_destinations(now, id, answer.as_ref(), out);
        } else if self.source_reader.waits_for(id) {
            self.handle_sources(now.mono, answer.as_ref(), out)?;
        } else if self.diagnosis.waits_for(id) {
            self.diagnosis.handle_topic_config(answer.as_ref(), &mut self.output.rejections);
        } else {
            self.handle_offsets(now, id, answer.as_ref(), out)?;
        }
        Ok(())
    }

    fn handle_fetch(&mut self, now: Now, event: Event, out: &mut Outbox) -> Result<()> {
        let partition = event.consumed_partition().expect("it is an event of the consumer");
        self.fetching.note_event(&event);

        if self.checkpoint_log.reads(partition) {
            let replicas = &mut self.replicas;
            return self.checkpoint_log.handle_fetch(now.mono, event, replicas, &self.client, &mut self.requests);
        }
        if self.leftovers.reads(partition) {
            let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
            let coordinator = self.group.coordinator();
            return self.leftovers.handle_fetch(now.mono, event, shared, coordinator, &self.client, &mut self.requests);
        }
        let reader = self.reader_of(partition);
        let Some(replica) = reader.and_then(|task| self.replicas.get_mut(&task)) else { return Ok(()) };
        self.scheduler.wake(now.mono);
        self.fetching.note_received(now.mono);
        replica.handle_fetch(now.mono, event, &self.topology.0, &self.settings, &mut self.stats, out)
    }

    fn reader_of(&self, partition: &TopicPartition) -> Option<TaskId> {
        let graph = &self.topology.0;
        let topic = self.layout.as_ref()?.names.iter().position(|name| **name == partition.topic)?;
        let reads = |part: &SubTopology| {
            graph.inputs(part).any(|input| input == topic)
                || part.progress.contains(&topic)
                || part.ticks == Some(topic)
                || part.stores.iter().any(|store| graph.stores[*store].topic == topic)
        };
        Some(graph.parts.iter().position(reads).map_or(GLOBALS, |part| TaskId { part, partition: partition.index.0 }))
    }

    /// Takes the layout that the topics have: the first, or one in which a topic without state has grown.
    fn adopt(&mut self, now: Now, layout: Layout, out: &mut Outbox) -> Result<()> {
        if self.settings.starts_at_end && self.settings.first_partitions.is_empty() {
            self.settings.first_partitions = self.topics.first_partitions(&self.topology.0, &layout);
        }

        let shared = shared_of(&self.topology, Some(&layout), &self.settings);
        if self.layout.is_none() && self.converter.maybe_convert(shared, &self.folder, &mut self.requests, out)? {
            return Ok(());
        }
        if self.layout.replace(layout).is_some() {
            self.roll_back(now);
            self.group.request_rejoin();
            self.replicas.revoke_all();
            return self.open_globals(now, out);
        }

        self.open_local_state(now, out)?;
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        self.group.join(shared, &self.replicas, &self.client, &mut self.requests);
        Ok(())
    }

    /// Does all that the last input has made due.
    fn review(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        if self.review_at <= now.mono {
            self.review_at = now.mono + REVIEW_INTERVAL;
            self.review_stalls(now.mono, out);
            self.scheduler.wake(now.mono);
        }
        if self.shutdown.is_overdue(now.mono) || self.shutdown.has_begun() && self.layout.is_none() {
            self.shutdown.set_complete(true);
            return Ok(());
        }

        self.topics.maybe_send(now.mono, &mut self.requests);
        if self.layout.is_some() {
            self.review_replicas(now, out)?;
            self.review_progress(now)?;
            self.review_diagnosis(now);
            self.review_transaction(now, out)?;
            self.review_letters(now.mono);
            self.review_destinations(now.mono);
            self.review_group();
            self.review_offsets(now);
            self.review_fetching(now.mono);
        }
        Ok(())
    }

    fn review_fetching(&mut self, now: Instant) {
        let is_full = self.is_full();
        self.fetching.review(now, is_full, &self.scheduler, &mut self.replicas, &self.settings, &mut self.requests);
    }

    /// Changes of the state may take half of the budget, and records to send an eighth. The caches of the local disk have a
    /// quarter, and fetched records the rest.
    fn is_full(&self) -> bool {
        let budget = self.settings.memory_bytes;
        let state = self.replicas.state_bytes();
        let unsent = self.output.bytes + self.writer.transaction.letters.bytes;
        state.iter().sum::<usize>() > budget / 2
            || state[0] > budget / 8
            || unsent + self.client.buffered_bytes(self.writer.handle) >= budget / 8
    }

    fn stop_on_error(&mut self, now: Now, outcome: Result<()>) {
        if let Err(error) = outcome {
            self.stop(now, Err(error.in_application(&self.settings.application)));
        }
    }

    /// After an error nothing more is committed.
    fn stop(&mut self, now: Now, outcome: Result<()>) {
        let has_failed = outcome.is_err() && !self.shutdown.has_failed();
        if !self.shutdown.has_begun() || has_failed {
            self.shutdown.begin(now.mono, outcome);
            self.replicas.revoke_all();
        }
        if has_failed {
            self.abandon(now);
        }
    }
}

impl Machine for Member {
    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        if self.shutdown.is_complete() {
            return;
        }
        let client_now = self.client_clock.advance(now);
        let mut received = ClientOutbox::default();

        match input {
            Input::Connection(id, input) => self.client.handle(client_now, input.on(id), &mut received),
            Input::Flushed(flushed) => {
                let outcome = self.handle_flushed(now, flushed, out);
                self.stop_on_error(now, outcome);
            }
            Input::Stop => self.stop(now, Ok(())),
            Input::Timeout => {
                if self.client.poll_timeout().is_some_and(|at| at <= client_now.mono) {
                    self.client.handle(client_now, highwater_client_machine::Input::Timeout, &mut received);
                }
                self.drain(now, &mut received, out);
                let outcome = self.maybe_work(now, out);
                self.stop_on_error(now, outcome);
            }
        }

        // An operation may end at once, and its event may cause more.
        loop {
            self.drain(now, &mut received, out);
            let outcome = self.review(now, out);
            self.stop_on_error(now, outcome);
            if self.requests.operations.is_empty() {
                return;
            }
            self.client.operate(client_now, std::mem::take(&mut self.requests.operations), &mut received);
        }
    }

    fn poll_timeout(&self) -> Instant {
        let client = self.client.poll_timeout().map(|at| self.client_clock.to_real(at));
        let work = self.scheduler.poll_timeout();
        [client, work, self.writer.due_at(&self.settings)].into_iter().flatten().fold(self.review_at, Instant::min)
    }

    fn outcome(&self) -> Option<&Result<()>> {
        self.shutdown.outcome()
    }

    fn attach(&mut self, driver: Arc<dyn Driver>) {
        self.settings.driver = driver;
    }

    fn memberships(&self) -> Vec<Membership> {
        let Some(own) = self.client.group_offsets().filter(|_| !self.settings.has(Bug::UnboundedSlice)) else {
            return Vec::new();
        };
        vec![Membership {
            heartbeat_interval: self.settings.heartbeat_interval,
            poll_interval_max: self.settings.poll_interval_max,
            group: own.group,
            member_id: own.member_id,
            generation: own.generation,
        }]
    }

    fn check(&self) {
        assert!(self.requests.operations.is_empty(), "every operation has reached the client");
        assert!(self.output.calls.is_empty(), "each step queues its own asynchronous calls");
        assert!(self.layout.is_some() || self.replicas.is_empty(), "tasks follow from the topics");
        self.writer.check();
        if self.diagnosis.is_searching() {
            assert!(self.writer.sealed().is_empty(), "the transactions of a search are never committed");
        }

        let mut is_dirty = false;
        for (id, replica) in self.replicas.iter() {
            let is_sealed = self.writer.sealed().iter().any(|sealed| sealed.task == *id);
            let Role::Running(task) = &replica.role else {
                assert!(!is_sealed, "a task is given up only after its commit has ended");
                continue;
            };
            task.check();
            assert!(task.is_dirty || replica.state.bytes()[0] == 0, "every change is committed with its offsets");
            is_dirty |= task.is_dirty;
        }
        assert!(is_dirty || self.output.records.is_empty(), "every output is committed with its offsets");
    }
}

impl Requests {
    fn next_id(&mut self) -> CommandId {
        self.last_id += 1;
        CommandId(self.last_id)
    }

    fn call(&mut self, target: Target, request: impl Into<AnyRequest>) -> CommandId {
        let id = self.next_id();
        self.operations.push(Operation::Call { id, target, request: Box::new(request.into()) });
        id
    }
}

/// What all tasks share, without the global tables. It takes fields, so that the member's others stay mutable.
fn shared_of<'a>(topology: &'a Topology, layout: Option<&'a Layout>, settings: &'a Settings) -> Shared<'a> {
    Shared { graph: &topology.0, layout: layout.expect("the topics are ready"), settings, globals: None }
}

/// Sets what the guarantees and the memory budget depend on, whatever the keys say.
fn with_guarantees(mut config: ClientConfig, settings: &Settings) -> ClientConfig {
    config.create_topics = false;

    let producer = &mut config.producer;
    producer.acks = Acks::All;
    producer.idempotent = true;
    producer.transactional = None;
    producer.buffer_bytes_max = usize::MAX / 2;
    producer.retries_max = u32::MAX;
    producer.new_partition_wait = NEW_PARTITION_WAIT;

    let consumer = &mut config.consumer;
    consumer.isolation =
        if settings.has(Bug::ReadUncommitted) { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
    consumer.out_of_range = OutOfRange::Fail;
    // Small records take several times their bytes once they are decoded.
    consumer.fetch_bytes_max =
        consumer.fetch_bytes_max.min(i32::try_from(settings.memory_bytes / 64).unwrap_or(i32::MAX));
    config
}

/// An error for a broker's code, unless it is none or may pass.
fn permanent(code: i16, about: impl std::fmt::Display) -> Result<()> {
    match highwater_wire::ErrorCode::try_from(code) {
        Ok(known) if code == 0 || known.retriable() => Ok(()),
        Ok(known) => Err(Error::new(ErrorKind::Topic, format_args!("{about}: {} ({known})", known.description()))),
        Err(_) => fail!(Topic, "{about}: error {code}"),
    }
}
