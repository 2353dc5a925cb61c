//! A member's transactional producer, and what it has sent in its open transaction.
//!
//! To *seal* a task is to set its changes aside for the commit, apart from those that it makes afterwards.
//!
//! Invariants, asserted by [`Writer::check`]:
//! * Records are in flight only while there is a producer that has started.
//! * Only a transaction that has begun has records.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_base::ids::{CommandId, Offset};
use highwater_base::time::Instant;
use highwater_client_machine::{
    Client, Operation, OutgoingRecord, PackedRecords, ProducerConfig, ProducerHandle, TopicPartition, TransactionStep,
    TransactionalConfig,
};

use super::Requests;
use super::letters::PendingLetters;
use super::replica::Committed;
use crate::checkpoint::Checkpoint;
use crate::context::{Drops, Output, Shared, payload_bytes};
use crate::layout::TaskId;
use crate::progress::Ledger;
use crate::topology::StoreId;
use crate::{Bug, Deviations, Settings};

pub(super) struct Writer {
    pub handle: ProducerHandle,
    /// The configuration with which the next producer starts.
    pub config: ProducerConfig,
    pub phase: Phase,
    pub transaction: Transaction,
    /// When the first step since the last commit began was noticed.
    pub dirty_since: Option<Instant>,
    /// When the last commit began.
    pub sealed_at: Instant,
    /// The commit interval does not end before.
    pub deferred_until: Instant,
    /// The steps since the last commit began.
    pub steps: usize,
}

pub(super) enum Phase {
    /// There is no producer before this time.
    Absent(Instant),
    Starting,
    Open,
    /// The records before the commit are on their way.
    Draining(Vec<Sealed>),
    Committing(Vec<Sealed>),
}

#[derive(Default)]
pub(super) struct Transaction {
    /// The `Produce`s without an outcome.
    pub in_flight: BTreeSet<CommandId>,
    pub ends: BTreeMap<TopicPartition, Offset>,
    pub ledger: Ledger,
    /// Its computed and dead-letter topics.
    pub destinations: BTreeSet<Arc<str>>,
    pub letters: PendingLetters,
    /// Copies of its records, while rejections are traced.
    pub copies: Vec<OutgoingRecord>,
    pub copied_bytes: usize,
    /// What its sealed tasks have dropped.
    pub dropped: Drops,
    /// Whether a sealed task has placements that are yet to be compared with the committed ones.
    pub has_new_placements: bool,
    has_records: bool,
}

/// What a task commits.
pub(super) struct Sealed {
    pub task: TaskId,
    pub committed: Committed,
    pub changed: BTreeSet<StoreId>,
    /// Whether the commit counts as progress.
    pub has_advanced: bool,
}

impl Writer {
    pub fn new(id: String, config: ProducerConfig, settings: &Settings) -> Self {
        let transactional = Some(TransactionalConfig { id, timeout: settings.transaction_timeout, bumps_epochs: true });
        Self {
            handle: ProducerHandle(0),
            config: ProducerConfig { transactional, ..config },
            phase: Phase::Absent(Instant(0)),
            transaction: Transaction::default(),
            dirty_since: None,
            sealed_at: Instant(0),
            deferred_until: Instant(0),
            steps: 0,
        }
    }

    pub fn has_started(&self) -> bool {
        !matches!(self.phase, Phase::Absent(_) | Phase::Starting)
    }

    /// Whether the transaction's timeout may be running.
    pub fn has_begun(&self) -> bool {
        self.transaction.has_records || !self.sealed().is_empty()
    }

    /// Whether it has a producer, and waits for no response.
    pub fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Open) && self.transaction.in_flight.is_empty()
    }

    pub fn is_idle(&self) -> bool {
        self.is_settled() && self.dirty_since.is_none()
    }

    /// When the next commit begins.
    pub fn due_at(&self, settings: &Settings) -> Option<Instant> {
        let since = self.dirty_since.filter(|_| matches!(self.phase, Phase::Open))?;
        Some(self.deferred_until.max(since + settings.commit_interval))
    }

    /// The tasks of the commit in progress.
    pub fn sealed(&self) -> &[Sealed] {
        match &self.phase {
            Phase::Draining(sealed) | Phase::Committing(sealed) => sealed,
            Phase::Absent(_) | Phase::Starting | Phase::Open => &[],
        }
    }

    pub fn note_ends(&mut self, ends: BTreeMap<TopicPartition, Offset>) {
        // Acknowledgements may arrive in any order.
        for (partition, end) in ends {
            let highest = self.transaction.ends.entry(partition).or_insert(end);
            *highest = end.max(*highest);
        }
    }

    pub fn handle_appended(&mut self, id: CommandId, partition: TopicPartition, offsets: Range<Offset>) {
        if self.transaction.in_flight.contains(&id) {
            self.transaction.ledger.note_appended(partition, offsets);
        }
    }

    pub fn send(&mut self, output: &mut Output, requests: &mut Requests) {
        self.transaction.ledger.note_sent(std::mem::take(&mut output.authors));
        self.transaction.destinations.append(&mut output.destinations);
        for letter in output.letters.drain(..) {
            self.transaction.letters.add(letter);
        }
        if output.rejections.is_tracing {
            self.transaction.copies.extend(output.records.unpack());
            self.transaction.copied_bytes += output.bytes;
        }
        self.produce_packed(output.take_packed(), requests);
    }

    /// Sends dead letters that have waited for their source records.
    pub fn send_letters(&mut self, letters: Vec<OutgoingRecord>, keeps_copies: bool, requests: &mut Requests) {
        self.transaction.destinations.extend(letters.first().map(|letter| Arc::clone(&letter.topic)));
        if keeps_copies {
            self.transaction.copies.extend_from_slice(&letters);
            self.transaction.copied_bytes += letters.iter().map(payload_bytes).sum::<usize>();
        }
        self.produce(letters, requests);
    }

    pub fn produce(&mut self, records: Vec<OutgoingRecord>, requests: &mut Requests) {
        self.produce_packed(records.into_iter().collect(), requests);
    }

    fn produce_packed(&mut self, records: PackedRecords, requests: &mut Requests) {
        if records.is_empty() {
            return;
        }
        let id = requests.next_id();
        self.transaction.in_flight.insert(id);
        self.transaction.has_records = true;
        requests.operations.push(Operation::ProducePacked { producer: self.handle, id, records });
    }

    /// Sends the last records of the transaction, which commits once all are acknowledged.
    pub fn begin_commit(&mut self, now: Instant, sealed: Vec<Sealed>, output: &mut Output, requests: &mut Requests) {
        self.transaction.dropped = std::mem::take(&mut output.dropped);
        self.send(output, requests);

        self.phase = Phase::Draining(sealed);
        self.sealed_at = now;
        self.dirty_since = None;
        self.steps = 0;
    }

    /// Commits the sealed tasks, whose records are all acknowledged. Returns `None` if the member has no generation, or
    /// if an offset is unknown, as it can be for a batch that a broker has recognized as a retry.
    pub fn maybe_commit(&mut self, shared: Shared<'_>, client: &Client, requests: &mut Requests) -> Option<()> {
        let Phase::Draining(sealed) = &mut self.phase else { return Some(()) };

        let mut offsets = client.group_offsets()?;
        if shared.settings.has(Bug::NoGeneration) {
            offsets.member_id.clear();
            offsets.generation = -1;
        }

        let mut metadata = BTreeMap::new();
        for sealed in sealed.iter_mut() {
            let mut checkpoint = complete_checkpoint(sealed, &self.transaction.ends, shared)?;
            for (topic, position) in &sealed.committed.positions {
                let partition = shared.layout.partition(*topic, sealed.task.partition);
                offsets.offsets.insert(partition.clone(), Offset(*position));

                if shared.graph.parts[sealed.task.part].progress.contains(topic) {
                    metadata.insert(partition.clone(), checkpoint.print_id_of(&partition.topic));
                } else {
                    metadata.insert(partition, checkpoint.print());
                    checkpoint.deviations = Deviations::default();
                }
            }
        }
        let progress = std::mem::take(&mut self.transaction.ledger).into_records(shared)?;

        self.phase = Phase::Committing(std::mem::take(sealed));
        self.produce(progress, requests);
        requests.operations.push(Operation::CommitTransaction { producer: self.handle, offsets, metadata });
        Some(())
    }

    /// Drops the producer. Its successor has the same transactional id, so its start ends the open transaction.
    pub fn discard(&mut self, until: Instant, requests: &mut Requests) {
        requests.operations.push(Operation::RemoveProducer(self.handle));
        self.reset(Phase::Absent(until));
    }

    /// Forgets the transaction and all work since.
    pub fn reset(&mut self, phase: Phase) {
        self.phase = phase;
        self.transaction = Transaction::default();
        self.dirty_since = None;
        self.steps = 0;
    }

    pub fn start(&mut self, requests: &mut Requests) {
        self.handle = ProducerHandle(self.handle.0 + 1);
        self.phase = Phase::Starting;
        requests.operations.push(Operation::AddProducer { producer: self.handle, config: self.config.clone() });
        requests.operations.push(Operation::ReportOffsets(self.handle));
        requests.operations.push(Operation::Transact { producer: self.handle, step: TransactionStep::Start });
    }

    pub fn check(&self) {
        let Transaction { in_flight, ends, has_records, .. } = &self.transaction;
        assert!(self.has_started() || !has_records, "records are sent only after earlier producers are fenced");
        assert!(*has_records || in_flight.is_empty() && ends.is_empty(), "no offset is of an earlier transaction");

        let is_writable = matches!(self.phase, Phase::Open | Phase::Draining(_));
        assert!(is_writable || self.transaction.letters.is_empty(), "a transaction commits with all its letters");
    }
}

/// Enters the new ends of a task's changelogs into its checkpoint, and returns that.
fn complete_checkpoint(
    sealed: &mut Sealed,
    ends: &BTreeMap<TopicPartition, Offset>,
    shared: Shared<'_>,
) -> Option<Checkpoint> {
    let checkpoint = sealed.committed.checkpoint.as_mut().expect("it was sealed with one");
    for spec in sealed.changed.iter().map(|store| &shared.graph.stores[*store]) {
        let end = ends.get(&shared.layout.partition(spec.topic, sealed.task.partition))?;
        checkpoint.stores.get_mut(&spec.name).expect("it has a mark for each store").end = end.0;
    }
    Some(checkpoint.clone())
}
