//! What readers ask of this shard's partitions: how much there is, to be told when that changes, and the records.
//!
//! Replicas read to the end of the log, consumers to the high watermark. A consumer may read from a follower too, if it
//! knows of such things.
//!
//! Source: KIP-227 (sessions live in the gateway), KIP-320 (epochs of readers), KIP-392 (followers), KIP-595 (divergence).

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::{ErrorCode, Isolation};

use super::replica::{Replica, Watchers};
use super::{Partitions, answer};
use crate::disk::Disk;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, ShardId, Ticket};
use crate::log::{History, ReadError};
use crate::message::{FetchBudget, FetchTarget, FetchingReplica, PartitionResponse, ProbeOutcome, ReadOutcome};
use crate::outbox::Outbox;
use crate::planted::{self, Bug, refuses};
use crate::time::Now;

impl Partitions {
    pub(super) fn handle_probe(&mut self, now: Now, caller: WatchId, watch: Watch, stays: bool, out: &mut Outbox) {
        for target in watch.targets.iter().filter(|target| target.replica.is_some()) {
            self.note_follower_fetch(now, target, out);
        }
        if self.answer_watch(now, caller, &watch, out) || !stays {
            return;
        }
        for target in &watch.targets {
            if let Some(replica) = self.replicas.get_mut(target.partition) {
                replica.watchers.insert(caller, target);
            }
        }
        self.watches.insert(caller, watch);
    }

    /// Says how much there is, or gives it; returns whether that was the last answer.
    fn answer_watch(&mut self, now: Now, caller: WatchId, watch: &Watch, out: &mut Outbox) -> bool {
        let outcomes = self.probe(&watch.targets);
        let bytes_max = watch.targets.iter().map(|target| target.bytes_max);
        let budget = watch.budget.filter(|budget| budget.is_met(bytes_max.zip(outcomes.iter().copied())));
        let Some(budget) = budget else {
            answer(caller, PartitionResponse::Probed(outcomes), out);
            return false;
        };
        let (mut left, mut is_first) = (budget.max_bytes, true);
        let mut read = Vec::with_capacity(watch.targets.len());
        for target in &watch.targets {
            let target = FetchTarget { bytes_max: target.bytes_max.min(left), at_least_one: is_first, ..*target };
            let outcome = self.read(now, &target, out);
            left = left.saturating_sub(outcome.bytes());
            is_first &= outcome.bytes() == 0;
            read.push(outcome);
        }
        answer(caller, PartitionResponse::Read(read), out);
        true
    }

    /// Takes note of what a follower has, which it tells by fetching what comes next.
    fn note_follower_fetch(&mut self, now: Now, target: &FetchTarget, out: &mut Outbox) {
        let id = target.partition;
        if let Some(FetchingReplica { broker, wall: Some(wall), .. }) = target.replica {
            self.clocks.note(now.mono, broker, wall);
        }
        if self.must_start_over(target) {
            return;
        }
        let (Some(leader), Some(image)) = (self.replicas.leaders.get_mut(&id), &self.image) else { return };
        if !leader.handle_follower_fetch(now.mono, image, target) {
            return;
        }
        let needs_tombstones = leader.replica.log.drops_tombstones_from(target.offset);
        if leader.maybe_expand_isr(now.mono, image) || leader.maybe_tell_synced(now.mono, image) {
            self.alterations.mark_due(id);
        }
        if needs_tombstones {
            self.cleaner.stop_with(id, &mut self.replicas, out);
        }
        self.note_progress(now, id, out);
        self.answer_deletions(now, out);
    }

    /// Whether a replica must begin again, since its log may have what was deleted.
    fn must_start_over(&self, target: &FetchTarget) -> bool {
        let row = self.image.as_ref().and_then(|image| image.partition(target.partition));
        let elr = row.map_or(&[][..], |partition| &partition.elr);
        self.replicas.leaders.get(&target.partition).is_some_and(|leader| leader.must_start_over(target, elr))
    }

    /// Who may read at a target, up to where.
    fn reader(&self, target: &FetchTarget) -> Result<(&Replica, Offset), ErrorCode> {
        let id = target.partition;
        let replica = match (self.replicas.leaders.get(&id), self.replicas.followers.get(&id)) {
            (Some(leader), _) => &leader.replica,
            (None, Some(follower)) => {
                follower.replica.check_epoch(target.current_leader_epoch)?;
                follower.admit(target)?;
                &follower.replica
            }
            (None, None) => return Err(self.absent(id)),
        };
        let end = match &target.replica {
            // It is told what it may know, and nothing new.
            Some(reader) if self.is_held_back(replica, reader.broker) => target.offset,
            None if !planted::is(Bug::FetchToLogEnd) => replica.visible_end(target.isolation),
            Some(_) | None => replica.log.end_offset(),
        };
        Ok((replica, end))
    }

    /// From whom a reader had better read than from this leader.
    fn preferred_replica(&self, target: &FetchTarget) -> Option<BrokerId> {
        let nearby = target.nearby?;
        self.replicas.leaders.get(&target.partition)?.can_serve(nearby, target).then_some(nearby)
    }

    /// Whether a roll call waits for this fetch to be answered.
    fn is_called(&self, target: &FetchTarget) -> bool {
        let is_due =
            |reader: FetchingReplica| self.replicas.leaders[&target.partition].roll_calls.is_due(reader.broker);
        target.replica.is_some_and(is_due)
    }

    fn probe(&self, targets: &[FetchTarget]) -> Vec<ProbeOutcome> {
        let probe = |target: &FetchTarget| match self.reader(target) {
            // There is nothing to wait for here.
            Ok(_) if self.preferred_replica(target).is_some() || self.must_start_over(target) => ProbeOutcome::Refused,
            Ok((replica, end)) => replica.probe(target, end, self.is_called(target)),
            Err(_) => ProbeOutcome::Refused,
        };
        targets.iter().map(probe).collect()
    }

    pub(super) fn unwatch(&mut self, watch: WatchId) {
        if let Some(Watch { targets, .. }) = self.watches.remove(watch) {
            self.forget_watcher(watch, &targets);
        }
    }

    fn forget_watcher(&mut self, watch: WatchId, targets: &[FetchTarget]) {
        for target in targets {
            if let Some(replica) = self.replicas.get_mut(target.partition) {
                replica.watchers.remove(watch);
            }
        }
    }

    pub(super) fn answer_changed_watches(&mut self, now: Now, out: &mut Outbox) {
        for id in self.watches.take_changed() {
            let watch = self.watches.remove(id).expect("a removed watch is not among the changed");
            match self.answer_watch(now, id, &watch, out) {
                true => self.forget_watcher(id, &watch.targets),
                false => self.watches.insert(id, watch),
            }
        }
    }

    /// Whoever watches a partition looks again.
    pub(super) fn wake_watchers(&mut self, id: PartitionId) {
        let leader = self.replicas.leaders.get(&id).map(|leader| &leader.replica);
        let replica = leader.or_else(|| self.replicas.followers.get(&id).map(|follower| &follower.replica));
        if let Some(replica) = replica {
            self.watches.mark_changed(&replica.watchers);
        }
    }

    pub(super) fn handle_read(
        &mut self,
        now: Now,
        caller: (ShardId, Ticket),
        targets: &[FetchTarget],
        out: &mut Outbox,
    ) {
        self.unwatch(caller);
        let outcomes = targets.iter().map(|target| self.read(now, target, out)).collect();
        answer(caller, PartitionResponse::Read(outcomes), out);
    }

    fn read(&mut self, now: Now, target: &FetchTarget, out: &mut Outbox) -> ReadOutcome {
        let preferred_replica = self.preferred_replica(target);
        let read = match self.reader(target) {
            Ok((replica, _)) if preferred_replica.is_some() => {
                Ok(ReadOutcome { preferred_replica, ..replica.empty_read() })
            }
            Ok((replica, _)) if self.must_start_over(target) => Ok(replica.refuse_position()),
            Ok((replica, end)) => replica.read(&self.replicas.disk, target, end),
            Err(code) => Ok(ReadOutcome::refused(code)),
        };
        match read {
            Ok(outcome) => {
                if let Some(reader) = target.replica {
                    self.note_given(now, target.partition, reader.broker, outcome.bytes());
                    if let Some(leader) = self.replicas.leaders.get_mut(&target.partition) {
                        leader.roll_calls.note_told(reader.broker);
                    }
                } else if outcome.bytes() > 0 {
                    self.traffic.entry(target.partition.topic).or_default().bytes_out += outcome.bytes();
                }
                outcome
            }
            Err(ReadError::OutOfRange { .. }) => unreachable!("the replica has looked at the range"),
            Err(ReadError::Io(error)) => {
                out.halt(self.replicas.halt_of_log("cannot read", target.partition, error));
                ReadOutcome::refused(ErrorCode::KafkaStorageError)
            }
        }
    }
}

impl Watchers {
    fn insert(&mut self, watch: WatchId, target: &FetchTarget) {
        let readers = if target.replica.is_some() { &mut self.replicas } else { &mut self.consumers };
        readers.insert(watch);
    }
}

/// A probe that wants to hear of changes: who asked, and its ticket.
pub(super) type WatchId = (ShardId, Ticket);

/// What such a probe wants to know.
pub(super) struct Watch {
    /// Where each reader stands.
    pub(super) targets: Vec<FetchTarget>,
    /// How much is worth an answer with records, where that can be told here.
    pub(super) budget: Option<FetchBudget>,
}

/// The probes of a shard that want to hear of changes.
///
/// Invariant: a watch in here is known to every partition among its targets that is here.
#[derive(Default)]
pub(super) struct Watches {
    watches: BTreeMap<WatchId, Watch>,
    changed: BTreeSet<WatchId>,
}

impl Watches {
    pub(super) fn insert(&mut self, id: WatchId, watch: Watch) {
        let replaced = self.watches.insert(id, watch);
        assert!(replaced.is_none(), "a ticket is used once");
    }

    pub(super) fn remove(&mut self, id: WatchId) -> Option<Watch> {
        self.changed.remove(&id);
        self.watches.remove(&id)
    }

    /// Takes note that a partition with these watchers has more to show, or is led otherwise, or is gone.
    pub(super) fn mark_changed(&mut self, watchers: &Watchers) {
        self.changed.extend(&watchers.consumers);
        self.changed.extend(&watchers.replicas);
    }

    /// Takes note that a leader with these watchers has something for followers.
    pub(super) fn mark_appended(&mut self, watchers: &Watchers) {
        self.changed.extend(&watchers.replicas);
    }

    /// The watches that must be answered again.
    pub(super) fn take_changed(&mut self) -> BTreeSet<WatchId> {
        std::mem::take(&mut self.changed)
    }
}

impl Replica {
    /// How much a reader at `target`, who may read up to `end`, would get.
    fn probe(&self, target: &FetchTarget, end: Offset, is_called: bool) -> ProbeOutcome {
        if self.position(target).is_err() {
            return ProbeOutcome::Refused;
        }
        let bytes = self.log.bytes_between(target.offset, end);
        match target.replica {
            Some(replica) if is_called || self.has_deleted_more_than(&replica) => ProbeOutcome::News(bytes),
            Some(replica) if replica.high_watermark < self.high_watermark.min(end) => ProbeOutcome::Watermark(bytes),
            Some(_) | None => ProbeOutcome::Bytes(bytes),
        }
    }

    /// Whether a replica has records that it could delete.
    fn has_deleted_more_than(&self, replica: &FetchingReplica) -> bool {
        replica.log_start_offset < self.log.start_offset().min(replica.high_watermark)
    }

    /// The records for a reader at `target` who may read up to `end`.
    ///
    /// # Errors
    /// What the disk fails with.
    fn read(&self, disk: &dyn Disk, target: &FetchTarget, end: Offset) -> Result<ReadOutcome, ReadError> {
        let mut outcome = self.empty_read();
        match self.position(target) {
            Err(NoPosition::Refused(ErrorCode::OffsetOutOfRange)) if target.replica.is_some() => {
                return Ok(self.refuse_position());
            }
            Err(NoPosition::Refused(code)) => return Ok(ReadOutcome::refused(code)),
            Err(NoPosition::Diverges(epoch, end)) => {
                outcome.diverging_epoch = Some((epoch, end));
                if target.replica.is_some() {
                    outcome.log_start_offset = self.log.start_batch_offset();
                }
            }
            Ok(()) if target.offset < end => {
                // The batch that holds the start is read from there as a whole.
                let from = target.offset.max(self.log.start_offset());
                let read = self.log.read(disk, from, end, target.bytes_max, target.at_least_one)?;
                if target.isolation == Isolation::ReadCommitted && self.log.aborted_between(from, end).next().is_some()
                {
                    outcome.aborted = self.log.aborted_between(from, self.log.end_of(disk, &read)?).collect();
                }
                outcome.records = read.slices;
                if target.replica.is_some() {
                    outcome.history = self.log.history(target.offset, target.last_fetched_epoch);
                }
            }
            Ok(()) => {}
        }
        Ok(outcome)
    }

    /// Tells a replica that it cannot go on, and where it can begin again.
    fn refuse_position(&self) -> ReadOutcome {
        let log_start_offset = self.log.start_batch_offset();
        ReadOutcome { log_start_offset, ..ReadOutcome::refused(ErrorCode::OffsetOutOfRange) }
    }

    fn empty_read(&self) -> ReadOutcome {
        ReadOutcome {
            code: ErrorCode::None,
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable_offset(),
            log_start_offset: self.log.start_offset(),
            diverging_epoch: None,
            preferred_replica: None,
            history: History::default(),
            aborted: Vec::new(),
            records: Vec::new(),
        }
    }

    /// Whether a reader can stand where `target` says.
    pub(super) fn position(&self, target: &FetchTarget) -> Result<(), NoPosition> {
        self.check_epoch(target.current_leader_epoch).map_err(NoPosition::Refused)?;
        if let Some(last) = target.last_fetched_epoch {
            let (epoch, end) = self.log.end_offset_for_epoch(last).ok_or(NoPosition::OUT_OF_RANGE)?;
            let epoch = if epoch != last && planted::is(Bug::EpochEndWithoutEpoch) { last } else { epoch };
            if epoch < last || end < target.offset {
                return Err(NoPosition::Diverges(epoch, end));
            }
        }
        // A copy begins with a whole batch.
        let copies = target.replica.is_some();
        let start = if copies { self.log.start_batch_offset() } else { self.log.start_offset() };
        if refuses("an offset out of range", target.offset < start || target.offset > self.log.end_offset()) {
            return Err(NoPosition::OUT_OF_RANGE);
        }
        Ok(())
    }
}

/// Why a reader cannot stand where it says.
pub(super) enum NoPosition {
    Refused(ErrorCode),
    Diverges(LeaderEpoch, Offset),
}

impl NoPosition {
    const OUT_OF_RANGE: Self = Self::Refused(ErrorCode::OffsetOutOfRange);
}

impl ReadOutcome {
    /// The answer for a partition that is not led here.
    pub fn refused(code: ErrorCode) -> Self {
        Self {
            code,
            high_watermark: Offset(-1),
            last_stable_offset: Offset(-1),
            log_start_offset: Offset(-1),
            diverging_epoch: None,
            preferred_replica: None,
            history: History::default(),
            aborted: Vec::new(),
            records: Vec::new(),
        }
    }

    /// How many bytes of records there are.
    pub fn bytes(&self) -> u64 {
        self.records.iter().map(|slice| slice.len).sum()
    }
}
