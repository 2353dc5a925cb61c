//! Serves fetches: probes for how much data is available, and reads of the records.
//!
//! Followers read up to the log end offset, consumers up to the high watermark. A consumer whose client supports it may
//! also read from a follower.
//!
//! The shard does not wait for the disk. If an index entry or a batch header is not in memory, a job reads it, and the
//! read then continues with that partition.
//!
//! Source: KIP-227 (sessions live in the gateway), KIP-320 (epochs of readers), KIP-392 (followers), KIP-595
//! (divergence).

mod tiered;

use std::borrow::Cow;
use std::collections::BTreeMap;

use highwater_wire::{ErrorCode, Isolation};

use super::{Caller, Watch, respond};
use crate::disk::{CacheMiss, Disk, FileSlice};
use crate::ids::{BrokerId, JobId, LeaderEpoch, Offset, PartitionId};
use crate::limits::CACHE_MISSES_MAX;
use crate::log::{History, ReadError};
use crate::measure::Traffic;
use crate::message::{FetchTarget, FetchingReplica, IdleTarget, PartitionResponse, ProbeOutcome, ReadOutcome};
use crate::metadata::Image;
use crate::outbox::{Job, Outbox};
use crate::partition::JobIds;
use crate::partition::replica::Replica;
use crate::partition::replicas::Replicas;
use crate::partition::replication::Throttles;
use crate::planted::{self, Bug, refuses};
use crate::time::Now;

/// Reads from a shard's logs for consumers and followers.
pub(in crate::partition) struct Reader<'a> {
    image: Option<&'a Image>,
    pub(super) replicas: &'a mut Replicas,
    throttles: &'a mut Throttles,
    traffic: &'a mut BTreeMap<PartitionId, Traffic>,
    cold: &'a mut ColdReads,
    jobs: &'a mut JobIds,
}

/// The reads that wait for a prefetch, with their targets.
#[derive(Default)]
pub(in crate::partition) struct ColdReads(BTreeMap<JobId, (PendingRead, Vec<FetchTarget>)>);

/// A response that is being assembled.
struct PendingRead {
    caller: Caller,
    outcomes: Vec<ReadOutcome>,
    bytes: u64,
    /// The limit for all targets together, unless the gateway has divided it among them.
    bytes_max: Option<u64>,
    /// The cache misses of the next target so far.
    misses: u8,
}

impl<'a> Reader<'a> {
    pub(in crate::partition) fn new(
        image: Option<&'a Image>,
        replicas: &'a mut Replicas,
        throttles: &'a mut Throttles,
        traffic: &'a mut BTreeMap<PartitionId, Traffic>,
        cold: &'a mut ColdReads,
        jobs: &'a mut JobIds,
    ) -> Self {
        Self { image, replicas, throttles, traffic, cold, jobs }
    }

    /// Responds with the available bytes, or with the records if the budget is met. Returns true in the latter case.
    pub(super) fn respond_to_probe(&mut self, now: Now, caller: Caller, watch: &Watch, out: &mut Outbox) -> bool {
        let outcomes = self.probe(now, &watch.targets);
        let bytes_max = watch.targets.iter().map(|target| target.bytes_max);
        let budget = watch.budget.filter(|budget| budget.is_met(bytes_max.zip(outcomes.iter().copied())));
        let Some(budget) = budget else {
            respond(caller, PartitionResponse::Probed(outcomes), out);
            return false;
        };

        self.continue_read(now, PendingRead::new(caller, Some(budget.max_bytes)), Cow::Borrowed(&watch.targets), out);
        true
    }

    /// Whether a fetch would neither return anything new nor have any effect here.
    pub(super) fn is_up_to_date(&self, now: Now, IdleTarget { target, log_start_offset }: &IdleTarget) -> bool {
        let Ok((replica, end)) = self.readable(now, target) else { return false };
        let Some(image) = self.image else { return false };

        let has_all_records = end == target.offset && replica.high_watermark == target.offset;
        let may_be_idle =
            |follower: &FetchingReplica| self.replicas.leaders[&target.partition].may_be_idle_for(follower, image);

        (has_all_records || planted::is(Bug::IdleMissesAppend))
            && (replica.start_offset() == *log_start_offset || planted::is(Bug::IdleMissesDeletion))
            && replica.position(target).is_ok()
            && target.nearby.is_none_or(|_| !self.replicas.leaders.contains_key(&target.partition))
            && target.replica.as_ref().is_none_or(may_be_idle)
    }

    /// The replica that serves `target`, and the offset up to which it may be read.
    fn readable(&self, now: Now, target: &FetchTarget) -> Result<(&Replica, Offset), ErrorCode> {
        let id = target.partition;
        let replica = match (self.replicas.leaders.get(&id), self.replicas.followers.get(&id)) {
            (Some(leader), _) if leader.is_unconfirmed && target.replica.is_none() => {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            (Some(leader), _) => &leader.replica,
            (None, Some(follower)) => {
                follower.replica.check_epoch(target.current_leader_epoch)?;
                follower.admit(target)?;
                &follower.replica
            }
            (None, None) => return Err(self.replicas.error_for_absent(id)),
        };

        let is_held_back = |reader| {
            self.replicas.leaders.get(&id).is_some_and(|leader| self.throttles.is_held_back(now.mono, leader, reader))
        };
        let end = match &target.replica {
            // A throttled follower gets the partition's offsets, but no records.
            Some(reader) if is_held_back(reader.broker) => target.offset,
            None if !planted::is(Bug::FetchToLogEnd) => replica.visible_end(target.isolation),
            Some(_) | None => replica.log.end_offset(),
        };

        if target.replica.is_none() && replica.is_offline() {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok((replica, end))
    }

    /// The follower to which a consumer is redirected, if there is one.
    fn preferred_replica(&self, target: &FetchTarget) -> Option<BrokerId> {
        let nearby = target.nearby?;
        self.replicas.leaders.get(&target.partition)?.can_serve(nearby, target).then_some(nearby)
    }

    /// Whether a leadership check waits for the response to this fetch.
    fn is_check_pending(&self, target: &FetchTarget) -> bool {
        let is_due =
            |reader: FetchingReplica| self.replicas.leaders[&target.partition].leadership_checks.is_due(reader.broker);
        target.replica.is_some_and(is_due)
    }

    fn probe(&mut self, now: Now, targets: &[FetchTarget]) -> Vec<ProbeOutcome> {
        let probe = |target: &FetchTarget| match self.readable(now, target) {
            // These responses must not wait for data.
            Ok(_) if self.preferred_replica(target).is_some() || must_start_over(target, self.image, self.replicas) => {
                ProbeOutcome::Refused
            }
            Ok((replica, end)) => match replica.remote_source_of(target) {
                Some(source) => self.probe_tiered(now, &source, target),
                None => replica.probe(target, end, self.is_check_pending(target)),
            },
            Err(_) => ProbeOutcome::Refused,
        };
        targets.iter().map(probe).collect()
    }

    /// Responds with the records at `targets`.
    pub(in crate::partition) fn handle_read(
        &mut self,
        now: Now,
        caller: Caller,
        targets: &[FetchTarget],
        out: &mut Outbox,
    ) {
        self.continue_read(now, PendingRead::new(caller, None), Cow::Borrowed(targets), out);
    }

    /// Continues the read that has waited for this job.
    pub(in crate::partition) fn handle_prefetched(&mut self, now: Now, job: JobId, out: &mut Outbox) {
        let (read, targets) = self.cold.0.remove(&job).expect("each prefetch has its read");
        self.continue_read(now, read, Cow::Owned(targets), out);
    }

    /// Reads the `targets` that have no outcome yet and responds, unless it must wait for a prefetch first.
    fn continue_read(&mut self, now: Now, mut read: PendingRead, targets: Cow<'_, [FetchTarget]>, out: &mut Outbox) {
        while let Some(target) = targets.get(read.outcomes.len()) {
            // After too many cache misses the read blocks, so that the fetch completes even if pages keep being
            // evicted.
            self.replicas.disk.set_nonblocking(read.misses < CACHE_MISSES_MAX);
            let outcome = self.read(now, &read.within_budget(target), out);
            self.replicas.disk.set_nonblocking(false);

            match outcome {
                Ok(outcome) if outcome.code == ErrorCode::OffsetMovedToTieredStorage => {
                    read.push(self.with_producers(target, outcome, &read.outcomes, out));
                }
                Ok(outcome) => read.push(outcome),
                Err(CacheMiss(slice)) => {
                    let job = self.jobs.issue();
                    read.misses += 1;
                    self.cold.0.insert(job, (read, targets.into_owned()));
                    return out.jobs.push((job, Job::Prefetch(*slice)));
                }
            }
        }

        respond(read.caller, PartitionResponse::Read(read.outcomes), out);
    }

    fn read(&mut self, now: Now, target: &FetchTarget, out: &mut Outbox) -> Result<ReadOutcome, CacheMiss> {
        let preferred_replica = self.preferred_replica(target);
        let read = match self.readable(now, target) {
            Ok((replica, _)) if preferred_replica.is_some() => {
                Ok(ReadOutcome { preferred_replica, ..replica.empty_read() })
            }
            Ok((replica, _)) if must_start_over(target, self.image, self.replicas) => Ok(replica.reject_position()),
            Ok((replica, end)) => match replica.remote_source_of(target) {
                Some(source) => return Ok(self.read_tiered(now, &source, target, end)),
                None => replica.read(&self.replicas.disk, target, end),
            },
            Err(code) => Ok(ReadOutcome::refused(code)),
        };

        let outcome = match read {
            Ok(outcome) => {
                if let Some(reader) = target.replica {
                    self.note_follower_read(now, reader.broker, target, &outcome);
                } else if outcome.bytes() > 0 {
                    self.traffic.entry(target.partition).or_default().bytes_out += outcome.bytes();
                }
                outcome
            }
            Err(ReadError::OutOfRange { .. }) => unreachable!("the replica has validated the range"),
            Err(ReadError::Io(error)) => {
                let error = match error.downcast::<CacheMiss>() {
                    Ok(miss) => return Err(miss),
                    Err(error) => error,
                };
                self.replicas.handle_log_error(target.partition, "cannot read", error, out);
                ReadOutcome::refused(ErrorCode::KafkaStorageError)
            }
        };

        if outcome.code == ErrorCode::KafkaStorageError && target.replica.is_none() {
            self.replicas.take_offline(target.partition, out);
        }
        Ok(outcome)
    }

    /// Records a response to a follower in the throttle and in the partition's leader.
    fn note_follower_read(&mut self, now: Now, follower: BrokerId, target: &FetchTarget, outcome: &ReadOutcome) {
        let Some(leader) = self.replicas.leaders.get_mut(&target.partition) else { return };
        self.throttles.record_sent(now.mono, &leader.replica, follower, outcome.bytes());
        leader.leadership_checks.mark_responded(follower);
        if outcome.code == ErrorCode::OffsetMovedToTieredStorage {
            leader.note_sent_to_tail(follower);
        }

        // A follower that fetches the same records again may have rejected them as corrupt, so they are scrubbed here.
        if outcome.bytes() > 0 && leader.repairs.note_sent(follower, target.offset) {
            let from = target.offset.max(leader.replica.log.start_offset());
            self.replicas.suspect(target.partition, from..from.advanced(1));
        }
    }
}

impl PendingRead {
    fn new(caller: Caller, bytes_max: Option<u64>) -> Self {
        Self { caller, outcomes: Vec::new(), bytes: 0, bytes_max, misses: 0 }
    }

    fn within_budget(&self, target: &FetchTarget) -> FetchTarget {
        let Some(left) = self.bytes_max.map(|max| max.saturating_sub(self.bytes)) else { return *target };
        FetchTarget { bytes_max: target.bytes_max.min(left), at_least_one: self.bytes == 0, ..*target }
    }

    fn push(&mut self, outcome: ReadOutcome) {
        self.bytes += outcome.bytes();
        self.misses = 0;
        self.outcomes.push(outcome);
    }
}

/// Whether a follower must discard its log, because it is damaged or may hold what the leader cannot correct.
pub(in crate::partition) fn must_start_over(target: &FetchTarget, image: Option<&Image>, replicas: &Replicas) -> bool {
    let row = image.and_then(|image| image.partition(target.partition));
    let elr = row.map_or(&[][..], |partition| &partition.elr);
    replicas.leaders.get(&target.partition).is_some_and(|leader| {
        leader.must_start_over(target, elr) || image.is_some_and(|image| leader.must_discard_damaged(image, target))
    })
}

impl Replica {
    /// How much a reader at `target`, who may read up to `end`, would get.
    fn probe(&self, target: &FetchTarget, end: Offset, is_check_pending: bool) -> ProbeOutcome {
        if self.position(target).is_err() {
            return ProbeOutcome::Refused;
        }
        let bytes = self.log.bytes_between(target.offset, end);
        match target.replica {
            Some(replica) if is_check_pending || self.has_deleted_more_than(&replica) => ProbeOutcome::News(bytes),
            Some(replica) if replica.high_watermark < self.high_watermark.min(end) => ProbeOutcome::Watermark(bytes),
            Some(_) | None => ProbeOutcome::Bytes(bytes),
        }
    }

    /// Whether a follower can advance its log start offset.
    fn has_deleted_more_than(&self, replica: &FetchingReplica) -> bool {
        replica.log_start_offset < self.start_offset().min(replica.high_watermark)
    }

    /// The records for a reader at `target` that may read up to `end`.
    ///
    /// # Errors
    /// An I/O error.
    fn read(&self, disk: &dyn Disk, target: &FetchTarget, end: Offset) -> Result<ReadOutcome, ReadError> {
        let mut outcome = self.empty_read();
        match self.position(target) {
            Err(InvalidPosition::Rejected(ErrorCode::OffsetOutOfRange)) if target.replica.is_some() => {
                return Ok(self.reject_position());
            }
            Err(InvalidPosition::Rejected(code)) => return Ok(ReadOutcome::refused(code)),
            Err(InvalidPosition::Diverges(epoch, end)) => {
                outcome.diverging_epoch = Some((epoch, end));
                if target.replica.is_some() {
                    // A tiered follower that starts over at 0 is then sent to the tail, with the producers' state.
                    outcome.log_start_offset = self.pointer().map_or(self.log.start_batch_offset(), |_| Offset(0));
                }
            }
            Ok(()) if target.offset < end => {
                // The batch that contains the log start offset is returned whole.
                let from = target.offset.max(self.log.start_offset());
                let end = match self.intact_end(from, end) {
                    Ok(end) => end,
                    Err(code) => return Ok(ReadOutcome::refused(code)),
                };
                let read = match target.replica {
                    Some(_) => self.log.read(disk, from, end, target.bytes_max, target.at_least_one)?,
                    None => self.log.read_for_consumer(disk, from, end, target.bytes_max, target.at_least_one)?,
                };

                // The consumer drops aborted records itself, and needs the list of their transactions for that.
                if target.isolation == Isolation::ReadCommitted && self.log.aborted_between(from, end).next().is_some()
                {
                    outcome.aborted = self.log.aborted_between(from, self.log.end_of(disk, &read)?).collect();
                }

                if target.replica.is_some() {
                    outcome.history = self.log.history(target.offset, target.last_fetched_epoch, &read);
                }
                let origin = Some((target.partition, from));
                outcome.records = read.slices.into_iter().map(|slice| FileSlice { origin, ..slice }).collect();
            }
            Ok(()) => {}
        }
        Ok(outcome)
    }

    /// The out-of-range error for a follower, with the offset at which it can restart its log.
    fn reject_position(&self) -> ReadOutcome {
        if let Some(log_start_offset) = self.tail_offset() {
            return ReadOutcome { log_start_offset, ..ReadOutcome::refused(ErrorCode::OffsetMovedToTieredStorage) };
        }
        let log_start_offset = self.log.start_batch_offset();
        ReadOutcome { log_start_offset, ..ReadOutcome::refused(ErrorCode::OffsetOutOfRange) }
    }

    fn empty_read(&self) -> ReadOutcome {
        ReadOutcome {
            code: ErrorCode::None,
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable_offset(),
            log_start_offset: self.start_offset(),
            diverging_epoch: None,
            preferred_replica: None,
            history: History::default(),
            aborted: Vec::new(),
            records: Vec::new(),
        }
    }

    /// Validates the leader epoch, last fetched epoch and offset of `target`.
    pub(in crate::partition) fn position(&self, target: &FetchTarget) -> Result<(), InvalidPosition> {
        self.check_epoch(target.current_leader_epoch).map_err(InvalidPosition::Rejected)?;

        // The logs have diverged if this one lacks the reader's last epoch, or ends that epoch before the fetch offset.
        if let Some(last) = target.last_fetched_epoch {
            let (epoch, end) = self.end_offset_for_epoch(last).ok_or(InvalidPosition::OUT_OF_RANGE)?;
            let epoch = if epoch != last && planted::is(Bug::EpochEndWithoutEpoch) { last } else { epoch };
            if epoch < last || end < target.offset {
                return Err(InvalidPosition::Diverges(epoch, end));
            }
        }

        // A follower's log begins with a whole batch.
        let is_follower = target.replica.is_some();
        let start = if is_follower { self.log.start_batch_offset() } else { self.start_offset() };
        // A consumer may have its position from a lost cluster. It waits for the records after the gap.
        let end = if is_follower { self.log.end_offset() } else { self.log.next_offset() };
        if refuses("Fetch offset out of range", target.offset < start || target.offset > end) {
            return Err(InvalidPosition::OUT_OF_RANGE);
        }
        Ok(())
    }
}

/// Why a fetch position is invalid.
pub(in crate::partition) enum InvalidPosition {
    Rejected(ErrorCode),
    Diverges(LeaderEpoch, Offset),
}

impl InvalidPosition {
    const OUT_OF_RANGE: Self = Self::Rejected(ErrorCode::OffsetOutOfRange);
}

impl ReadOutcome {
    /// The outcome for a partition that fails with `code`.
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
