//! A member's transactions.
//!
//! A commit seals the tasks' changes and sends them to the changelogs, waits until all records are acknowledged, and then
//! commits the offsets with the ends of the changelogs. Meanwhile the tasks go on, and their records wait for the next
//! transaction.
//!
//! To *seal* a task is to set its changes aside for the commit, apart from those that it makes afterwards. A
//! *checkpoint* is the metadata committed with a task's offsets, such as its stream time and changelog ends. During a
//! *search* for a record that the brokers reject, transactions are only trials and never commit.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::{CommandId, Offset, PartitionIndex};
use highwater_base::time::{Now, WallMs};
use highwater_client_machine::{
    PackedRecord, ProduceError, ProduceErrorReason, ProducerHandle, TopicPartition, TransactionError,
};
use highwater_wire::ErrorCode;
use highwater_wire::records::RecordParts;

use super::diagnosis::is_searchable;
use super::placements::{log_new_keys, waits_in_vain};
use super::replica::Role;
use super::writer::{Phase, Sealed};
use super::{GLOBALS, Member, Outbox, RETRY_PAUSE, shared_of};
use crate::checkpoint::LoggedCommit;
use crate::context::{Output, Shared};
use crate::error::fail;
use crate::state::{State, join, split_stamp};
use crate::task::Task;
use crate::{Bug, Deviations, Result};

/// The codes with which the brokers would reject every later transaction too.
const FATAL_CODES: [ErrorCode; 6] = [
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::InvalidTransactionTimeout,
    ErrorCode::OffsetMetadataTooLarge,
];

/// While tasks have work, their output is collected up to this, so that small slices do not make small requests.
const SEND_BYTES: usize = 256 << 10;

impl Member {
    pub(super) fn review_transaction(&mut self, now: Now, out: &mut Outbox) -> Result<()> {
        if matches!(self.writer.phase, Phase::Absent(until) if until <= now.mono) {
            self.writer.start(&mut self.requests);
        }
        if self.diagnosis.is_searching() {
            return Ok(());
        }

        if self.replicas.values().any(|replica| is_dirty(&replica.role)) {
            self.writer.dirty_since.get_or_insert(now.mono);
        }
        if self.is_commit_due(now) {
            if self.flush_caches(now, out)? {
                self.begin_commit(now);
            }
        } else if matches!(self.writer.phase, Phase::Open) && self.is_send_due(now) {
            self.writer.send(&mut self.output, &mut self.requests);
        }

        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        let transaction = &mut self.writer.transaction;
        let has_conflict =
            self.placements.review(now.mono, shared, transaction, &mut self.output.key_homes, &mut self.requests)?;

        let is_ready =
            transaction.in_flight.is_empty() && transaction.letters.is_empty() && !transaction.has_new_placements;
        let has_failed = if is_ready {
            self.writer.maybe_commit(shared, &self.client, &mut self.requests).is_none()
        } else {
            has_conflict || waits_in_vain(now.mono, shared, &self.writer)
        };
        if has_failed {
            self.roll_back(now);
        }
        self.release(now);
        Ok(())
    }

    pub(super) fn handle_produced(
        &mut self,
        now: Now,
        id: CommandId,
        outcome: Result<BTreeMap<TopicPartition, Offset>, ProduceError>,
        out: &mut Outbox,
    ) -> Result<()> {
        if !self.writer.transaction.in_flight.remove(&id) {
            return Ok(());
        }
        self.scheduler.wake(now.mono);

        match outcome {
            Ok(_) if self.diagnosis.is_searching() => self.diagnosis.handle_trial_accepted(&mut self.writer),
            Ok(ends) => self.writer.note_ends(ends),
            Err(error) => self.handle_produce_error(now, &error, out)?,
        }
        Ok(())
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
        self.scheduler.wake(now.mono);

        let Err(error) = outcome else {
            if let Phase::Committing(sealed) = std::mem::replace(&mut self.writer.phase, Phase::Open) {
                self.finish_commit(now, sealed, out);
            }
            return Ok(());
        };
        if self.client.transaction_rejection(producer).is_some_and(|code| FATAL_CODES.contains(&code)) {
            fail!(Topic, "the brokers reject the transactions of {}: {error}", self.settings.application);
        }

        self.stats.note_retry(now.mono, "transaction", &error, out);
        match error {
            TransactionError::Aborted(_) => {
                self.writer.reset(Phase::Open);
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
        let is_in_doubt = self.discard_producer(now);
        self.reset_tasks(now, !is_in_doubt);
        if is_in_doubt {
            self.group.distrust_coordinator();
        }
    }

    /// Gives up all work since the last commit, and the ownership of all tasks.
    pub(super) fn abandon(&mut self, now: Now) {
        self.discard_producer(now);
        self.reset_tasks(now, false);
        for (_, replica) in self.replicas.iter_mut().filter(|(id, _)| **id != GLOBALS) {
            replica.take_role(Role::Dormant, now.mono, &mut self.requests);
        }
    }

    fn handle_produce_error(&mut self, now: Now, error: &ProduceError, out: &mut Outbox) -> Result<()> {
        let code = match error.reason {
            ProduceErrorReason::Refused { code, .. } => Some(code),
            ProduceErrorReason::Unsupported(_) => fail!(Topic, "the brokers reject the application's records: {error}"),
            ProduceErrorReason::TimedOut { .. }
            | ProduceErrorReason::BufferFull
            | ProduceErrorReason::NoSuchPartition { .. } => None,
        };

        match code {
            Some(code) if is_searchable(code) => return self.handle_rejection(now, code, error, out),
            Some(code) if FATAL_CODES.contains(&code) => {
                fail!(Topic, "the brokers reject the application's records: {error}")
            }
            _ if self.diagnosis.is_searching() => self.writer.discard(now.mono, &mut self.requests),
            // The transaction has timed out. Trying to commit it would leave a doubt, which costs a rebalance.
            Some(ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced) => {
                self.stats.note_retry(now.mono, "transaction", error, out);
                self.roll_back(now);
            }
            // The commit fails. Until then, the `Produce` with the first cause may still end.
            Some(_) | None => self.stats.note_retry(now.mono, "transaction", error, out),
        }
        Ok(())
    }

    /// Returns whether the outcome of its transaction is unknown.
    fn discard_producer(&mut self, now: Now) -> bool {
        let is_in_doubt = matches!(self.writer.phase, Phase::Committing(_));
        if is_in_doubt {
            // Counting a dropped record twice is better than missing it.
            self.stats.add_drops(&self.topology.0, &self.writer.transaction.dropped);
        }
        self.writer.discard(now.mono, &mut self.requests);
        is_in_doubt
    }

    /// `is_known` says whether the last commit that the tasks know of is the last one.
    fn reset_tasks(&mut self, now: Now, is_known: bool) {
        self.stats.aborts += 1;
        self.output.discard();
        self.topology.0.tally.drain_into(&mut Deviations::default());
        _ = self.topology.0.tally.take_failure();

        for replica in self.replicas.values_mut().filter(|replica| matches!(replica.role, Role::Running(_))) {
            if self.settings.has(Bug::KeepAborted) {
                replica.state.commit();
            } else {
                replica.state.roll_back();
            }
            replica.take_role(if is_known { Role::Restoring } else { Role::Pending }, now.mono, &mut self.requests);
        }
    }

    fn is_send_due(&self, now: Now) -> bool {
        let has_work = self.scheduler.is_due(now.mono);
        let has_enough = self.output.bytes >= SEND_BYTES.min(self.settings.memory_bytes / 64);
        !self.is_slow(now.mono) && (has_enough || !has_work)
    }

    fn is_commit_due(&self, now: Now) -> bool {
        let Some(due) = self.writer.due_at(&self.settings) else { return false };
        let bytes_max = self.settings.memory_bytes / 16;
        due <= now.mono
            || self.replicas.has_revoked()
            || self.replicas.state_bytes()[0] > bytes_max
            || self.writer.transaction.copied_bytes > bytes_max
            || self.steps_left_in_transaction() == 0
            || self.is_slow(now.mono) && (self.writer.has_begun() || self.output.bytes > bytes_max)
    }

    fn begin_commit(&mut self, now: Now) {
        // Only a damaged local copy fails here, and the next review rebuilds it.
        let Ok(sealed) = self.seal(now) else { return self.roll_back(now) };
        self.writer.begin_commit(now.mono, sealed, &mut self.output, &mut self.requests);
        self.scheduler.wake(now.mono);
    }

    fn seal(&mut self, now: Now) -> Result<Vec<Sealed>> {
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);

        let mut sealed = Vec::new();
        for (id, replica) in self.replicas.iter_mut() {
            let Role::Running(task) = &mut replica.role else { continue };
            if !std::mem::take(&mut task.is_dirty) {
                continue;
            }
            assert!(replica.state.caches.is_empty(), "a commit has the effects of all records before its offsets");
            let has_advanced = std::mem::take(&mut task.has_advanced);
            let pace = task.seal_progress(shared, &mut replica.state, &mut self.writer.transaction.ledger, now.mono)?;
            let changed = log_changes(shared, task, &mut replica.state, &mut self.output);

            if task.take_new_placements() {
                self.writer.transaction.has_new_placements = true;
                log_new_keys(shared, *id, &mut self.output);
            }

            let committed = replica.snapshot(shared, pace);
            if let Some(record) = LoggedCommit::record(shared, *id, &committed, &changed) {
                self.output.push(record);
            }
            sealed.push(Sealed { task: *id, committed, changed, has_advanced });

            if self.settings.has(Bug::FlushUncommitted) {
                replica.state.commit();
            }
        }
        Ok(sealed)
    }

    fn finish_commit(&mut self, now: Now, sealed: Vec<Sealed>, out: &mut Outbox) {
        let transaction = std::mem::take(&mut self.writer.transaction);
        self.stats.note_commit(now.mono, &self.topology.0, &transaction.dropped, out);
        self.pace_commits(now.mono);

        if sealed.iter().any(|sealed| sealed.has_advanced) {
            self.diagnosis.relax(now.mono, &mut self.output.rejections);
        }
        for Sealed { task, committed, has_advanced, .. } in sealed {
            let replica = self.replicas.get_mut(&task).expect("a sealed task is not released");
            replica.commit(committed, &self.topology.0);
            if has_advanced {
                self.stalls.note_progress(task, out);
            }
        }
    }

    /// Lets the revoked tasks go whose work is committed.
    fn release(&mut self, now: Now) {
        for (id, replica) in self.replicas.iter_mut().filter(|(_, replica)| replica.is_revoked) {
            if is_dirty(&replica.role) || self.writer.sealed().iter().any(|sealed| sealed.task == *id) {
                continue;
            }
            // The next run would start at a later end, and skip the records in between.
            if self.shutdown.has_begun()
                && self.settings.starts_at_end
                && replica.lacks_committed_start(&self.topology.0)
            {
                replica.maybe_mark_dirty();
                continue;
            }
            let is_standby = self.group.assignment().standbys.contains(id) && !self.shutdown.has_begun();
            replica.take_role(if is_standby { Role::Standby } else { Role::Dormant }, now.mono, &mut self.requests);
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
        out.push_copy(PackedRecord {
            topic: &shared.layout.names[shared.graph.stores[store].topic],
            partition: Some(PartitionIndex(task.id.partition)),
            timestamp: Some(WallMs(timestamp.unwrap_or(task.stream_time).max(0))),
            parts: RecordParts { key: Some(&join(key)), value, headers: &[] },
        });
    });
    changed
}

fn is_dirty(role: &Role) -> bool {
    matches!(role, Role::Running(task) if task.is_dirty)
}
