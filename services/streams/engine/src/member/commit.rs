//! A member's transactions.
//!
//! A commit seals the tasks' changes and sends them to the changelogs, waits until all records are acknowledged, and then
//! commits the offsets with the ends of the changelogs. Meanwhile the tasks go on, and their records wait for the next
//! transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_base::ids::{CommandId, Offset, PartitionIndex};
use highwater_base::time::{Instant, Now, WallMs};
use highwater_client_machine::{
    Operation, OutgoingRecord, ProduceError, ProduceErrorReason, ProducerConfig, ProducerHandle, TopicPartition,
    TransactionError, TransactionStep, TransactionalConfig,
};
use highwater_wire::ErrorCode;

use super::replica::{Committed, Role};
use super::{GLOBALS, Member, Outbox, RETRY_PAUSE, Requests};
use crate::checkpoint::LoggedCommit;
use crate::context::{Output, Shared};
use crate::error::fail;
use crate::layout::TaskId;
use crate::progress::Ledger;
use crate::state::{State, split_stamp};
use crate::task::Task;
use crate::{Bug, Result, Settings};

pub(super) struct Writer {
    pub handle: ProducerHandle,
    config: ProducerConfig,
    phase: Phase,
    /// The `Produce`s without an outcome.
    in_flight: BTreeSet<CommandId>,
    /// Of the open transaction.
    ends: BTreeMap<TopicPartition, Offset>,
    ledger: Ledger,
    /// When the first step since the last commit began was noticed.
    dirty_since: Option<Instant>,
}

enum Phase {
    /// There is no producer before this time.
    Absent(Instant),
    Starting,
    Open,
    /// The records before the commit are on their way.
    Draining(Vec<Sealed>),
    Committing(Vec<Sealed>),
}

/// What a task commits.
struct Sealed {
    task: TaskId,
    committed: Committed,
    /// The stores that have changed.
    changed: BTreeSet<usize>,
}

impl Writer {
    pub fn new(id: String, config: ProducerConfig, settings: &Settings) -> Self {
        let transactional = Some(TransactionalConfig { id, timeout: settings.transaction_timeout, bumps_epochs: true });
        let (in_flight, ends) = Default::default();
        let config = ProducerConfig { transactional, ..config };
        Self {
            handle: ProducerHandle(0),
            config,
            phase: Phase::Absent(Instant(0)),
            in_flight,
            ends,
            ledger: Ledger::default(),
            dirty_since: None,
        }
    }

    pub fn has_started(&self) -> bool {
        !matches!(self.phase, Phase::Absent(_) | Phase::Starting)
    }

    /// Whether no transaction of this member is left for the brokers to time out.
    pub fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Open) && self.in_flight.is_empty()
    }

    pub fn is_idle(&self) -> bool {
        self.is_settled() && self.dirty_since.is_none()
    }

    pub fn due_at(&self, settings: &Settings) -> Option<Instant> {
        self.dirty_since.filter(|_| matches!(self.phase, Phase::Open)).map(|since| since + settings.commit_interval)
    }

    /// Another error aborts the transaction when it is to commit.
    pub fn handle_produced(
        &mut self,
        id: CommandId,
        outcome: Result<BTreeMap<TopicPartition, Offset>, ProduceError>,
    ) -> Result<()> {
        if !self.in_flight.remove(&id) {
            return Ok(());
        }
        match outcome {
            Ok(ends) => ends
                .into_iter()
                .for_each(|(at, end)| _ = self.ends.entry(at).and_modify(|it| *it = end.max(*it)).or_insert(end)),
            Err(error) if is_permanent(&error.reason) => {
                fail!(Topic, "the brokers reject the application's records: {error}")
            }
            Err(_) => {}
        }
        Ok(())
    }

    pub fn handle_appended(&mut self, id: CommandId, partition: TopicPartition, offsets: Range<Offset>) {
        if self.in_flight.contains(&id) {
            self.ledger.note_appended(partition, offsets);
        }
    }

    fn send(&mut self, output: &mut Output, requests: &mut Requests) {
        self.ledger.note_sent(std::mem::take(&mut output.authors));
        self.produce(output.take(), requests);
    }

    fn produce(&mut self, records: Vec<OutgoingRecord>, requests: &mut Requests) {
        if !records.is_empty() {
            let id = requests.next_id();
            self.in_flight.insert(id);
            requests.operations.push(Operation::Produce { producer: self.handle, id, records });
        }
    }

    /// Drops the producer. Its successor has the same transactional id, so its start ends the open transaction.
    fn discard(&mut self, until: Instant, requests: &mut Requests) {
        requests.operations.push(Operation::RemoveProducer(self.handle));
        self.ledger = Ledger::default();
        (self.phase, self.in_flight, self.ends, self.dirty_since) =
            (Phase::Absent(until), BTreeSet::new(), BTreeMap::new(), None);
    }

    fn start(&mut self, requests: &mut Requests) {
        (self.handle, self.phase) = (ProducerHandle(self.handle.0 + 1), Phase::Starting);
        requests.operations.push(Operation::AddProducer { producer: self.handle, config: self.config.clone() });
        requests.operations.push(Operation::ReportOffsets(self.handle));
        requests.operations.push(Operation::Transact { producer: self.handle, step: TransactionStep::Start });
    }
}

impl Member {
    pub(super) fn review_transaction(&mut self, now: Now) {
        let is_dirty = |role: &Role| matches!(role, Role::Running(task) if task.is_dirty);
        if self.replicas.values().any(|replica| is_dirty(&replica.role)) {
            self.writer.dirty_since.get_or_insert(now.mono);
        }
        match self.writer.phase {
            Phase::Absent(until) if until <= now.mono => self.writer.start(&mut self.requests),
            Phase::Open => {
                let is_urgent = self.replicas.values().any(|it| it.is_revoked)
                    || self.state_bytes()[0] > self.settings.memory_bytes / 16;
                if self.writer.due_at(&self.settings).is_some_and(|at| at <= now.mono || is_urgent) {
                    // Only a damaged local copy fails here, and the next review rebuilds it.
                    let Ok(sealed) = self.seal(now) else { return self.roll_back(now) };
                    self.writer.phase = Phase::Draining(sealed);
                    (self.writer.dirty_since, self.work_at) = (None, Some(now.mono));
                }
                self.topics.computed.note_sent(&self.output.records);
                self.writer.send(&mut self.output, &mut self.requests);
            }
            Phase::Absent(_) | Phase::Starting | Phase::Draining(_) | Phase::Committing(_) => {}
        }
        if matches!(self.writer.phase, Phase::Draining(_)) && self.writer.in_flight.is_empty() {
            self.commit(now);
        }
        self.release(now);
    }

    pub(super) fn handle_transacted(
        &mut self,
        now: Now,
        producer: ProducerHandle,
        outcome: Result<(), TransactionError>,
        out: &mut Outbox,
    ) -> Result<()> {
        if producer != self.writer.handle || matches!(self.writer.phase, Phase::Absent(_)) {
            return Ok(());
        }
        self.work_at = Some(now.mono);
        let Err(error) = outcome else {
            if let Phase::Committing(sealed) = std::mem::replace(&mut self.writer.phase, Phase::Open) {
                self.stats.commits += 1;
                self.topics.computed.note_committed();
                for Sealed { task, committed, .. } in sealed {
                    self.replicas
                        .get_mut(&task)
                        .expect("a sealed task is not released")
                        .commit(committed, &self.topology.0);
                }
            }
            return Ok(());
        };
        let reason = error.to_string();
        if ["AUTHORIZATION_FAILED", "INVALID_TRANSACTION_TIMEOUT", "TOO_LARGE"].iter().any(|code| reason.contains(code))
        {
            fail!(Topic, "the brokers reject the transactions of {}: {reason}", self.settings.application);
        }
        self.stats
            .warn(now.mono, "transaction", out, || format!("{reason}; the work since the last commit is repeated"));
        match error {
            TransactionError::Aborted(_) => {
                (self.writer.phase, self.writer.dirty_since) = (Phase::Open, None);
                self.reset_tasks(now, true);
            }
            TransactionError::Failed(_) => {
                self.roll_back(now);
                self.writer.phase = Phase::Absent(now.mono + RETRY_PAUSE / 5);
            }
        }
        Ok(())
    }

    /// Gives up all work since the last commit. If a commit is under way, only the group can say how it has ended.
    pub(super) fn roll_back(&mut self, now: Now) {
        let is_in_doubt = matches!(self.writer.phase, Phase::Committing(_));
        self.writer.discard(now.mono, &mut self.requests);
        self.reset_tasks(now, !is_in_doubt);
        if is_in_doubt {
            self.group.distrust_coordinator();
        }
    }

    /// Gives up the tasks too.
    pub(super) fn abandon(&mut self, now: Now) {
        self.writer.discard(now.mono, &mut self.requests);
        self.reset_tasks(now, false);
        for (_, replica) in self.replicas.iter_mut().filter(|(id, _)| **id != GLOBALS) {
            replica.take_role(Role::Dormant, now.mono, &mut self.requests);
        }
    }

    /// `is_known` says whether the last commit that the tasks know of is the last one.
    fn reset_tasks(&mut self, now: Now, is_known: bool) {
        self.stats.aborts += 1;
        self.output.take();
        for replica in self.replicas.values_mut().filter(|it| matches!(it.role, Role::Running(_))) {
            if !self.settings.has(Bug::KeepAborted) {
                replica.state.roll_back();
            } else {
                replica.state.commit();
            }
            replica.take_role(if is_known { Role::Restoring } else { Role::Pending }, now.mono, &mut self.requests);
        }
    }

    fn seal(&mut self, now: Now) -> Result<Vec<Sealed>> {
        let (graph, layout) = (&*self.topology.0, self.layout.as_ref().expect("it has tasks"));
        let (shared, mut sealed) = (Shared { graph, layout, settings: &self.settings, globals: None }, Vec::new());
        for (id, replica) in &mut self.replicas {
            let Role::Running(task) = &mut replica.role else { continue };
            if !std::mem::take(&mut task.is_dirty) {
                continue;
            }
            let pace = task.seal_progress(shared, &mut replica.state, &mut self.writer.ledger, now.mono)?;
            let changed = log_changes(shared, task, &mut replica.state, &mut self.output);
            let committed = replica.snapshot(shared, pace);
            if let Some(record) = LoggedCommit::record(shared, *id, &committed, &changed) {
                self.output.push(record);
            }
            sealed.push(Sealed { task: *id, committed, changed });
            if self.settings.has(Bug::FlushUncommitted) {
                replica.state.commit();
            }
        }
        Ok(sealed)
    }

    fn commit(&mut self, now: Now) {
        let (graph, layout) = (&self.topology.0, self.layout.as_ref().expect("it has tasks"));
        let Phase::Draining(mut sealed) = std::mem::replace(&mut self.writer.phase, Phase::Open) else { return };
        let (ends, mut metadata, mut offsets) =
            (std::mem::take(&mut self.writer.ends), BTreeMap::new(), self.client.group_offsets());
        for Sealed { task, committed, changed } in &mut sealed {
            let checkpoint = committed.checkpoint.as_mut().expect("it was sealed with one");
            for spec in changed.iter().map(|store| &graph.stores[*store]) {
                // A broker that has recognized a batch as a retry may no longer know its offset.
                match ends.get(&layout.partition(spec.topic, task.partition)) {
                    Some(end) => checkpoint.stores.entry(spec.name.clone()).and_modify(|mark| mark.end = end.0),
                    None => return self.roll_back(now),
                };
            }
            for (topic, position) in &committed.positions {
                let partition = layout.partition(*topic, task.partition);
                offsets.iter_mut().for_each(|it| _ = it.offsets.insert(partition.clone(), Offset(*position)));
                metadata.insert(partition, checkpoint.print());
            }
        }
        let Some(mut offsets) = offsets else { return self.roll_back(now) };
        let shared = Shared { graph, layout, settings: &self.settings, globals: None };
        let Some(progress) = std::mem::take(&mut self.writer.ledger).into_records(shared) else {
            return self.roll_back(now);
        };
        self.writer.produce(progress, &mut self.requests);
        if self.settings.has(Bug::NoGeneration) {
            (offsets.member_id, offsets.generation) = (String::new(), -1);
        }
        self.requests.operations.push(Operation::CommitTransaction { producer: self.writer.handle, offsets, metadata });
        self.writer.phase = Phase::Committing(sealed);
    }

    /// Lets the revoked tasks go whose work is committed.
    fn release(&mut self, now: Now) {
        let sealed = match &self.writer.phase {
            Phase::Draining(sealed) | Phase::Committing(sealed) => &sealed[..],
            Phase::Absent(_) | Phase::Starting | Phase::Open => &[],
        };
        for (id, replica) in self.replicas.iter_mut().filter(|(_, it)| it.is_revoked) {
            if !matches!(&replica.role, Role::Running(task) if task.is_dirty) && !sealed.iter().any(|it| it.task == *id)
            {
                let is_standby = self.group.assignment.standbys.contains(id) && self.ending.is_none();
                replica.take_role(if is_standby { Role::Standby } else { Role::Dormant }, now.mono, &mut self.requests);
            }
        }
    }
}

/// Seals a task's changes, and adds their changelog records to the output. Returns the stores that have any.
pub(crate) fn log_changes(shared: Shared<'_>, task: &Task, state: &mut State, out: &mut Output) -> BTreeSet<usize> {
    let mut changed = BTreeSet::new();
    state.seal(|store, key, value| {
        if value.is_none() && shared.settings.has(Bug::NoTombstones) {
            return;
        }
        changed.insert(store);
        let (timestamp, value) = value.map(split_stamp).unzip();
        let record = OutgoingRecord {
            topic: Arc::clone(&shared.layout.names[shared.graph.stores[store].topic]),
            partition: Some(PartitionIndex(task.id.partition)),
            timestamp: Some(WallMs(timestamp.unwrap_or(task.stream_time).max(0))),
            key: Some(out.copy(key)),
            value: value.map(|value| out.copy(&[value])),
            headers: Vec::new(),
        };
        out.push(record);
    });
    changed
}

fn is_permanent(reason: &ProduceErrorReason) -> bool {
    use ErrorCode::{
        InvalidRecord, InvalidTimestamp, InvalidTopicException, MessageTooLarge, PolicyViolation, RecordListTooLarge,
    };
    match reason {
        ProduceErrorReason::Refused { code, .. } => {
            matches!(
                code,
                InvalidRecord
                    | InvalidTimestamp
                    | InvalidTopicException
                    | MessageTooLarge
                    | PolicyViolation
                    | RecordListTooLarge
            ) || code.name().ends_with("AUTHORIZATION_FAILED")
        }
        ProduceErrorReason::Unsupported(_) => true,
        ProduceErrorReason::TimedOut { .. }
        | ProduceErrorReason::BufferFull
        | ProduceErrorReason::NoSuchPartition { .. } => false,
    }
}
