//! The leader's side of one partition.
//!
//! Appends batches, tracks each replica's progress, advances the high watermark, and parks the responses that wait for
//! it.
//!
//! Invariants:
//! * The high watermark never decreases within a leader epoch.
//! * Every parked batch waits for an offset that has not been reached, as [`Leader::check`] asserts.
//! * At most one ISR change is in flight.
//!
//! Sources: KIP-497 (maximal ISR), KIP-101 (leader epochs), KIP-966 (no progress below `min.insync.replicas`).
//! Deliberately absent: truncation (a leader never truncates, see `follower`).

mod commit_lag;
pub(super) mod handover;
mod idle;
mod isr;
mod last_error;
mod leadership_check;
mod progress;
pub(super) mod repair;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use commit_lag::CommitLag;
use highwater_wire::ErrorCode;
use highwater_wire::records::Codecs;
use isr::PendingProposal;
pub(super) use isr::{Proposal, ProposalStatus, Repair};
use last_error::LastRetriableError;
pub(crate) use leadership_check::LeadershipCheck;
use leadership_check::LeadershipChecks;
use progress::Followers;
use repair::Repairs;

use super::replica::{Counting, PartitionState, Replica};
use super::requests::ProduceId;
use crate::disk::Disk;
use crate::ids::{BrokerId, Offset, PartitionEpoch};
use crate::limits::TOMBSTONE_PATIENCE;
use crate::log::{AppendError, Appended, DeleteRecordsError, TransactionEnd};
use crate::message::{Acks, FetchTarget, FetchingReplica, Produced};
use crate::metadata::Image;
use crate::planted::{self, Bug, refuses};
use crate::time::{Instant, Now, WallMs};

/// A partition that this broker leads.
pub(crate) struct Leader {
    pub(crate) replica: Replica,
    pub(super) leadership_checks: LeadershipChecks,
    pub(super) last_retriable_error: LastRetriableError,
    pub(super) repairs: Repairs,
    /// Whether it rejects clients, because it has [no evidence](crate::unconfirmed) that it still leads.
    pub(super) is_unconfirmed: bool,
    /// Whether its broker has asked to hand over, for a controlled shutdown or a hung disk.
    pub(super) is_stopping: bool,
    me: BrokerId,
    /// How long an ISR member may lag (`replica.lag.time.max.ms`).
    lag_max: Duration,
    /// The log end offset at the start of this leader epoch.
    epoch_start: Offset,
    /// The offset up to which the local log counted at the last progress update.
    counted_before: Offset,
    /// The end of the last batch whose producer did not wait for the followers.
    leader_acked_end: Offset,
    commit_lag: CommitLag,
    followers: Followers,
    pending: PendingProposal,
    waiting_for_watermark: BTreeMap<Offset, Vec<Parked>>,
    waiting_for_local_log: BTreeMap<Offset, Vec<Parked>>,
}

/// An appended batch whose response must wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Parked {
    /// The request it belongs to.
    pub(super) produce: ProduceId,
    /// Which of the request's batches it is.
    pub(super) index: usize,
    /// The result to respond with.
    pub(super) produced: Produced,
}

/// A batch that was accepted.
pub(super) struct Acceptance {
    /// The result to respond with at once. `None` if it is parked in the leader.
    pub(super) response: Option<Produced>,
    /// The first offset of the segment that was opened for the batch.
    pub(super) rolled: Option<Offset>,
}

impl Leader {
    /// Becomes the leader of a partition.
    pub(super) fn new(replica: Replica, me: BrokerId, lag_max: Duration, now: Instant) -> Self {
        let mut leader = Self {
            epoch_start: replica.log.end_offset(),
            counted_before: replica.counted(),
            replica,
            me,
            lag_max,
            leadership_checks: LeadershipChecks::default(),
            last_retriable_error: LastRetriableError::default(),
            repairs: Repairs::default(),
            is_unconfirmed: false,
            is_stopping: false,
            leader_acked_end: Offset(0),
            commit_lag: CommitLag::default(),
            followers: Followers::default(),
            pending: PendingProposal::default(),
            waiting_for_watermark: BTreeMap::new(),
            waiting_for_local_log: BTreeMap::new(),
        };

        leader.followers.reset(now, others(&leader.replica.state, me));
        leader.advance_high_watermark(now);
        leader
    }

    /// Returns the replica, for a change of role.
    pub(super) fn into_replica(self) -> Replica {
        assert!(
            self.waiting_for_watermark.is_empty() && self.waiting_for_local_log.is_empty(),
            "no batch is left parked"
        );
        self.replica
    }

    /// The end of what consumers may see.
    pub(crate) fn high_watermark(&self) -> Offset {
        self.replica.high_watermark
    }

    /// Whether the high watermark covers everything that earlier leaders may have exposed (KIP-207).
    pub(crate) fn is_caught_up(&self) -> bool {
        self.high_watermark() >= self.epoch_start || planted::is(Bug::EndToldTooEarly)
    }

    /// The log end offset when this leader epoch began.
    pub(crate) fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    /// The partition's latest state in the metadata.
    pub(crate) fn state(&self) -> &PartitionState {
        &self.replica.state
    }

    /// Applies a new partition state. Returns the batches that were parked in an older epoch: their fate is unknown, so
    /// they must get an error.
    pub(super) fn adopt(&mut self, state: PartitionState, now: Instant) -> Vec<Parked> {
        assert!(state.leader_epoch >= self.state().leader_epoch, "the controller never lowers a leader epoch");
        let new_epoch = state.leader_epoch > self.state().leader_epoch;
        let others = others(&state, self.me);
        if new_epoch {
            self.epoch_start = self.replica.log.end_offset();
            self.pending.clear();
            self.repairs.begin_epoch();
            self.followers.begin_next_epoch(now, others, self.epoch_start);
        } else {
            self.pending.drop_superseded(state.partition_epoch);
            self.followers.update_within_epoch(now, others);
        }

        self.replica.state = state;
        if new_epoch { self.take_parked() } else { Vec::new() }
    }

    /// Takes every parked batch.
    pub(super) fn take_parked(&mut self) -> Vec<Parked> {
        let on_watermark = std::mem::take(&mut self.waiting_for_watermark);
        let on_local_log = std::mem::take(&mut self.waiting_for_local_log);
        on_watermark.into_values().chain(on_local_log.into_values()).flatten().collect()
    }

    /// Appends a batch, and parks its response until `acks` is satisfied.
    pub(super) fn append(
        &mut self,
        disk: &mut dyn Disk,
        codecs: &mut Codecs,
        batch: &Bytes,
        acks: Acks,
        caller: (ProduceId, usize),
        now: Now,
    ) -> Result<Acceptance, AppendRejection> {
        let acks = self.effective_acks(acks);
        if refuses("Produce below the minimum ISR", acks == Acks::All && self.is_under_minimum()) {
            return Err(AppendRejection::NotEnoughReplicas);
        }

        let epoch = self.state().leader_epoch;
        let appended = self.replica.log.append_as_leader(disk, codecs, epoch, batch, now)?;
        self.replica.bytes_since_checkpoint += batch.len() as u64;

        // A successor would never catch up if it also had to have what arrives with `acks=0` meanwhile.
        if acks != Acks::All && !self.is_handing_over() {
            self.leader_acked_end = self.replica.log.end_offset();
        }
        if acks != Acks::All && !appended.duplicate {
            self.commit_lag.note_append(now.mono, batch.len() as u64, self.replica.log.end_offset());
        }

        Ok(self.accept(now.mono, appended, acks, caller))
    }

    /// Appends a transaction marker, and parks its response until it is committed.
    pub(super) fn append_marker(
        &mut self,
        disk: &mut dyn Disk,
        end: &TransactionEnd,
        caller: (ProduceId, usize),
        now: Now,
    ) -> Result<Acceptance, AppendRejection> {
        if self.is_under_minimum() {
            return Err(AppendRejection::NotEnoughReplicas);
        }
        let appended = self.replica.log.append_marker(disk, self.replica.state.leader_epoch, end, now)?;
        let acks = if planted::is(Bug::MarkerAckedUnreplicated) { Acks::Leader } else { Acks::All };
        Ok(self.accept(now.mono, appended, acks, caller))
    }

    fn accept(
        &mut self,
        now: Instant,
        appended: Appended,
        acks: Acks,
        (produce, index): (ProduceId, usize),
    ) -> Acceptance {
        let throttle_time = match acks {
            Acks::None | Acks::Leader => self.commit_lag.throttle_time(now, self.replica.counted()),
            Acks::All => Duration::ZERO,
        };
        let appended = Appended { log_start_offset: self.replica.start_offset(), ..appended };
        let parked = Parked { produce, index, produced: produced(now, &appended, throttle_time) };

        // A duplicate has the offsets of the original batch, and waits for them too: they may not be committed yet.
        let is_parked = !(appended.duplicate && planted::is(Bug::DuplicateAnsweredAtOnce))
            && self.maybe_park(acks, appended.last_offset.advanced(1), parked);
        Acceptance { response: (!is_parked).then_some(parked.produced), rolled: appended.rolled }
    }

    /// Appends a coordinator's batch. It is committed once the high watermark has passed it.
    pub(super) fn append_internal(
        &mut self,
        disk: &mut dyn Disk,
        batch: &Bytes,
        now: Now,
    ) -> Result<Appended, AppendRejection> {
        if self.is_under_minimum() {
            return Err(AppendRejection::NotEnoughReplicas);
        }
        let epoch = self.state().leader_epoch;
        let appended = self.replica.log.append_internal(disk, epoch, batch, now)?;
        self.replica.bytes_since_checkpoint += batch.len() as u64;
        Ok(appended)
    }

    pub(crate) fn is_under_minimum(&self) -> bool {
        self.state().isr.len() < self.state().isr_min
    }

    /// Parks a response if it must wait until `end` is reached.
    fn maybe_park(&mut self, acks: Acks, end: Offset, parked: Parked) -> bool {
        let (reached, queue) = match acks {
            Acks::None => return false,
            Acks::Leader => (self.replica.counted(), &mut self.waiting_for_local_log),
            Acks::All if planted::is(Bug::AckOnLocalAppend) => (end, &mut self.waiting_for_watermark),
            Acks::All => (self.replica.high_watermark, &mut self.waiting_for_watermark),
        };
        if end > reached {
            queue.entry(end).or_default().push(parked);
        }
        end > reached
    }

    /// Advances the high watermark. Returns the batches that can now be acknowledged.
    pub(super) fn handle_progress(&mut self, now: Instant) -> Vec<Parked> {
        self.advance_high_watermark(now);
        let counted = self.replica.counted();
        self.note_counted(now, counted);

        let mut released = release(&mut self.waiting_for_local_log, counted);
        released.append(&mut release(&mut self.waiting_for_watermark, self.replica.high_watermark));
        released
    }

    /// Records in the parked batches the time at which they began to count in the local log.
    fn note_counted(&mut self, now: Instant, counted: Offset) {
        let before = std::mem::replace(&mut self.counted_before, counted);
        if before >= counted {
            return;
        }
        for queue in [&mut self.waiting_for_local_log, &mut self.waiting_for_watermark] {
            let newly = queue.range_mut(before.advanced(1)..=counted).flat_map(|(_, parked)| parked);
            for parked in newly {
                parked.produced.counted_at = now;
            }
        }
    }

    /// Advances the high watermark to the lowest position of the replicas that count.
    ///
    /// It does not advance while the ISR is smaller than `min.insync.replicas`: visible records must survive the loss
    /// of all but one of that many replicas. Parked batches then wait until the ISR grows or their requests time out;
    /// they never get NOT_ENOUGH_REPLICAS_AFTER_APPEND.
    fn advance_high_watermark(&mut self, now: Instant) {
        if self.is_under_minimum() && !planted::is(Bug::HighWatermarkBelowMinimum) {
            return;
        }
        // The witness would lack what is committed now, and could then vouch for a replica that has lost it.
        if self.state().has_witness {
            return;
        }

        let Some(offset) = self.reached(now).filter(|&offset| offset > self.replica.high_watermark) else { return };
        assert!(offset <= self.replica.log.end_offset(), "a replica cannot be ahead of its leader's log");
        self.replica.high_watermark = offset;
        self.commit_lag.note_commit(now, offset);
    }

    /// The lowest position of the replicas that count. `None` if one of them has not fetched in this epoch.
    fn reached(&self, now: Instant) -> Option<Offset> {
        // The local log limits the result too: a follower may have records that the leader has not fsynced.
        let mut lowest = self.replica.counted();
        for &replica in self.state().replicas.iter().filter(|&&replica| self.counts(replica, now)) {
            lowest = lowest.min(self.followers.end_of(replica)?);
        }
        Some(lowest)
    }

    /// Whether the high watermark waits for a follower. It waits for the *maximal* ISR, because the controller may
    /// already have committed an addition and could elect a member that lacks a record that consumers have seen. It
    /// also waits for followers that are about to join, which under load would otherwise never reach it.
    fn counts(&self, replica: BrokerId, now: Instant) -> bool {
        replica != self.me
            && (self.state().isr.contains(&replica)
                || self.is_joining(replica, now)
                || self.pending.contains(replica) && !planted::is(Bug::ProposedNotWaitedFor))
    }

    /// Whether a follower may be in the ISR and has recently caught up.
    pub(super) fn is_joining(&self, replica: BrokerId, now: Instant) -> bool {
        let is_eligible = self.eligible_followers().any(|(eligible, _)| eligible == replica);
        is_eligible && self.is_caught_up_with(replica, now)
    }

    /// The followers that may be in the ISR, with their end offsets. One with a full disk joins only an ISR that is
    /// below its minimum, so that offset commits and markers can complete.
    fn eligible_followers(&self) -> impl Iterator<Item = (BrokerId, Offset)> {
        let state = self.state();
        self.followers.eligible().filter(|(replica, _)| !self.followers.is_disk_full(*replica) || state.needs(*replica))
    }

    fn is_caught_up_with(&self, replica: BrokerId, now: Instant) -> bool {
        self.followers.is_caught_up(replica, now, self.lag_max, self.replica.log.end_offset())
    }

    /// Records a follower's position from its fetch. Returns whether the fetch counts.
    pub(super) fn handle_follower_fetch(&mut self, now: Instant, image: &Image, target: &FetchTarget) -> bool {
        let Some(replica) = &target.replica else { return false };

        // A fetch offset proves what the follower has only if its log matches this one, in this leader epoch.
        let is_current = target.current_leader_epoch == Some(self.state().leader_epoch);
        let counts = is_current && self.replica.position(target).is_ok();
        if !counts && !planted::is(Bug::FollowerAtOldEpochCounts) {
            return false;
        }

        let leader_end = self.replica.log.end_offset();
        let is_noted = self.followers.note_fetch(now, image, replica, target.offset, leader_end);
        if is_noted {
            self.leadership_checks.note_fetch(replica.broker);
        }
        is_noted
    }

    /// Records a follower's synced offset from its sync report. Returns whether the report counts.
    ///
    /// A report confirms no leadership check, since it may have been sent before the check began.
    pub(super) fn handle_sync_report(&mut self, target: &FetchTarget) -> bool {
        let Some(replica) = &target.replica else { return false };
        let is_current = target.current_leader_epoch == Some(self.state().leader_epoch);
        let counts = is_current && self.replica.position(target).is_ok();
        if !counts && !planted::is(Bug::StaleReportCounts) {
            return false;
        }
        if planted::is(Bug::ReportConfirmsLeader) {
            self.leadership_checks.note_fetch(replica.broker);
        }
        self.followers.note_report(replica, target.offset)
    }

    /// Whether every electable replica has confirmed a leadership check. Below `min.insync.replicas`, some electable
    /// replicas are outside the ISR, so the check cannot complete.
    pub(crate) fn is_confirmed(&self, check: LeadershipCheck) -> bool {
        let mut members = self.state().isr.iter().chain(self.proposed());
        !self.is_under_minimum()
            && members.all(|&member| member == self.me || self.leadership_checks.has_confirmed(member, check))
    }

    /// Whether a follower that may be elected has not fetched for more than `silence_max`.
    pub(super) fn misses_fetches(&self, now: Instant, silence_max: Duration) -> bool {
        let state = self.state();
        let electable = if state.elects_outside_isr { &state.replicas } else { &state.isr };
        electable
            .iter()
            .chain(self.proposed())
            .any(|member| self.followers.silence_of(*member, now) > Some(silence_max))
    }

    /// The offset up to which compaction may drop tombstones: every replica has them, or has been silent for too long.
    pub(super) fn tombstones_until(&mut self, now: Instant) -> Offset {
        let retention_ms = u64::try_from(self.replica.log.config().delete_retention_ms).unwrap_or(0);
        let timeout = Duration::from_millis(retention_ms).saturating_mul(TOMBSTONE_PATIENCE);
        self.followers.lowest_end(now, timeout.max(self.lag_max))
    }

    /// Whether a follower must discard its log, because fetching could not make it match this one. Electable replicas
    /// (`elr` and the ISR) never have to, because the high watermark has waited for them.
    pub(super) fn must_start_over(&self, target: &FetchTarget, elr: &[BrokerId]) -> bool {
        let Some(reader) = &target.replica else { return false };
        let elr = if elr.contains(&reader.broker) && planted::is(Bug::EligibleStartsOver) { &[] } else { elr };
        let mut candidates = self.state().isr.iter().chain(elr);
        let counts = candidates.any(|&candidate| candidate == reader.broker) || self.pending.contains(reader.broker);
        !counts
            && self.replica.check_epoch(target.current_leader_epoch).is_ok()
            && (self.misses_tombstones(reader, target.offset)
                || self.ends_in_deleted_epoch(reader, target)
                || self.should_skip_tiered(reader, target))
    }

    /// Records that a follower was told to discard its log. An eviction can cause that while its fetch is parked, and
    /// the position of that fetch must then not bring it into the ISR.
    pub(super) fn note_sent_to_tail(&mut self, follower: BrokerId) {
        if !planted::is(Bug::TierTailPositionKept) {
            self.followers.forget_position(follower);
        }
    }

    /// Whether a follower would copy uploaded records into an empty log, or has records that this log cannot verify.
    fn should_skip_tiered(&self, reader: &FetchingReplica, target: &FetchTarget) -> bool {
        let Some(tail) = self.replica.tail_offset() else { return false };
        let is_empty = reader.log_start_offset == target.offset;
        is_empty && target.offset < tail
            || target.last_fetched_epoch.is_some_and(|last| self.replica.log.starts_after(last))
    }

    /// Whether a follower returns from before tombstones that have been dropped here, so that it may hold records which
    /// they deleted.
    fn misses_tombstones(&self, reader: &FetchingReplica, offset: Offset) -> bool {
        offset < self.replica.log.tombstones_from()
            && !self.followers.is_bootstrapping(reader, offset)
            && !planted::is(Bug::TombstonesWaitForNobody)
    }

    /// Whether a follower would keep uncommitted batches of an epoch that this log has deleted. It would delete them
    /// too, but its producer state would remember them.
    fn ends_in_deleted_epoch(&self, reader: &FetchingReplica, target: &FetchTarget) -> bool {
        let log = &self.replica.log;
        let kept = target.last_fetched_epoch.filter(|last| log.starts_after(*last));
        let kept = kept.and_then(|last| log.end_offset_for_epoch(last));
        kept.is_some_and(|(_, end)| reader.high_watermark < end.min(target.offset))
            && !planted::is(Bug::DivergentProducersKept)
    }

    /// Updates from the metadata which incarnations of the followers count.
    pub(super) fn refresh_followers(&mut self, image: &Image) {
        self.followers.refresh(image);
        self.pending.drop_outdated(|replica| image.broker(replica).map(|broker| broker.epoch));
    }

    /// Proposes a larger ISR if a follower has caught up and may join. Returns whether there is a proposal to send.
    pub(super) fn maybe_expand_isr(&mut self, now: Instant, image: &Image) -> bool {
        if !self.pending.may_propose(now) {
            return false;
        }

        // A member must have every record that this leader or an earlier one may have exposed.
        let has_enough = |end: Offset| {
            end >= self.replica.high_watermark && (end >= self.epoch_start || planted::is(Bug::JoinsBeforeEpochStart))
        };

        // Deletions did not wait for a replica that was offline. If elected, it would expose the deleted records again.
        let start = Some(self.replica.start_offset());
        let has_deleted =
            |replica| self.followers.log_start_of(replica) >= start || planted::is(Bug::JoinsWithDeletedRecords);

        let joins = |&(replica, end): &(BrokerId, Offset)| {
            !self.state().isr.contains(&replica) && has_enough(end) && has_deleted(replica)
        };
        let joining: Vec<BrokerId> = self.eligible_followers().filter(joins).map(|(replica, _)| replica).collect();
        if joining.is_empty() {
            return false;
        }
        self.propose(self.state().isr.iter().copied().chain(joining).collect(), image);
        true
    }

    /// Whether [`Self::maybe_shrink_isr`] or [`Self::maybe_confirm_isr`] may have anything to propose.
    pub(super) fn needs_lag_check(&self, now: Instant) -> bool {
        let lags = |&replica: &BrokerId| replica != self.me && !self.is_caught_up_with(replica, now);
        self.owes_confirmation() || self.state().isr.iter().any(lags)
    }

    /// Proposes an ISR without members that have not caught up for too long.
    pub(super) fn maybe_shrink_isr(&mut self, now: Instant, image: &Image) -> bool {
        let staying =
            self.members(|replica| self.is_caught_up_with(replica, now) || planted::is(Bug::LaggingMemberKept));
        self.propose_only(staying, now, image)
    }

    /// Proposes an ISR without members that the controller has fenced.
    pub(super) fn maybe_drop_from_isr(&mut self, now: Instant, image: &Image) -> bool {
        let staying = self.members(|replica| image.is_unfenced(replica));
        self.propose_only(staying, now, image)
    }

    /// Whether the controller waits to learn that this broker leads: to end the recovery from an unclean election, or
    /// to drop a witness.
    fn owes_confirmation(&self) -> bool {
        self.state().is_recovering || self.state().has_witness
    }

    /// Proposes the unchanged ISR, if the controller waits for that.
    pub(super) fn maybe_confirm_isr(&mut self, now: Instant, image: &Image) -> bool {
        let is_due = self.owes_confirmation() && self.pending.may_propose(now);
        if is_due {
            self.propose(self.state().isr.clone(), image);
        }
        is_due
    }

    /// Proposes the unchanged ISR, to report that its members have fsynced what was committed from the page cache. The
    /// switch to fsync began this epoch, so the followers' positions in it are fsynced offsets.
    pub(super) fn maybe_report_synced(&mut self, now: Instant, image: &Image) -> bool {
        let is_awaited = self.state().is_cached && self.state().counting == Counting::Synced;
        if !is_awaited || self.is_under_minimum() || !self.pending.may_propose(now) {
            return false;
        }

        let have_synced = self.reached(now).is_some_and(|end| end >= self.epoch_start);
        if have_synced {
            let proposal = self.proposal_of(self.state().isr.clone(), image);
            self.pending.propose(Proposal { is_synced: true, ..proposal });
        }
        have_synced
    }

    /// This broker, and the members of the ISR that may stay.
    fn members(&self, stays: impl Fn(BrokerId) -> bool) -> BTreeSet<BrokerId> {
        let members = self.state().isr.iter().copied();
        members.filter(|&replica| replica == self.me || stays(replica)).collect()
    }

    fn propose_only(&mut self, staying: BTreeSet<BrokerId>, now: Instant, image: &Image) -> bool {
        let is_due = self.pending.may_propose(now) && staying.len() < self.state().isr.len();
        if is_due {
            self.propose(staying, image);
        }
        is_due
    }

    fn propose(&mut self, isr: BTreeSet<BrokerId>, image: &Image) {
        self.pending.propose(self.proposal_of(isr, image));
    }

    fn proposal_of(&self, isr: BTreeSet<BrokerId>, image: &Image) -> Proposal {
        // A member that has not fetched yet keeps the broker epoch that the controller has registered.
        let registered = |replica| image.broker(replica).map_or(-1, |broker| broker.epoch);
        let epoch_of = |replica| self.followers.broker_epoch_of(replica).unwrap_or_else(|| registered(replica));
        let isr = isr.into_iter().map(|replica| (replica, epoch_of(replica))).collect();
        Proposal { isr, partition_epoch: self.state().partition_epoch, is_synced: false, repair: None }
    }

    /// The change of the ISR that is in flight.
    pub(super) fn proposal(&self) -> Option<&Proposal> {
        self.pending.proposal()
    }

    /// The proposal, if it is due to be sent.
    pub(super) fn take_attempt(&mut self) -> Option<Proposal> {
        self.pending.take_attempt().cloned()
    }

    fn proposed(&self) -> impl Iterator<Item = &BrokerId> {
        self.proposal().into_iter().flat_map(|proposal| proposal.isr.keys())
    }

    /// Handles the controller's response to a proposal that was based on `partition_epoch`.
    pub(super) fn handle_isr_response(
        &mut self,
        now: Instant,
        partition_epoch: PartitionEpoch,
        response: ErrorCode,
    ) -> ProposalStatus {
        self.pending.handle_response(now, partition_epoch, response)
    }

    /// Deletes the records below `offset`, or all that readers can see. Returns the new log start offset, which a tiered
    /// partition has only once its pointer is committed.
    ///
    /// # Errors
    /// `offset` is negative or lies beyond the high watermark, or the disk fails.
    pub(super) fn delete_records_before(
        &mut self,
        disk: &mut dyn Disk,
        offset: Option<Offset>,
    ) -> Result<Offset, DeleteRecordsError> {
        let high_watermark = self.high_watermark();
        let offset = offset.unwrap_or(high_watermark);
        if refuses("DeleteRecords above the high watermark", offset > high_watermark || offset < Offset(0)) {
            return Err(DeleteRecordsError::OutOfRange { end: high_watermark });
        }
        if self.state().tier.is_none() {
            self.replica.log.delete_records_before(disk, offset)?;
        }
        Ok(offset.max(self.replica.start_offset()))
    }

    /// Whether a consumer can read at `target` from this follower, too.
    pub(super) fn can_serve(&self, follower: BrokerId, target: &FetchTarget) -> bool {
        let has_it = self.followers.end_of(follower).is_some_and(|end| end >= target.offset);
        let is_fit = self.state().isr.contains(&follower) && !self.repairs.is_damaged(follower);
        let has_evicted = self.state().tier.is_some() && self.followers.log_start_of(follower) > Some(target.offset);
        has_it && !has_evicted && is_fit && self.replica.position(target).is_ok()
    }

    /// The lowest log start offset of the replicas that are online (KIP-107) or electable. `None` until all have
    /// reported theirs. `elr` are the partition's eligible leader replicas.
    pub(super) fn low_watermark(&self, image: &Image, elr: &[BrokerId]) -> Option<Offset> {
        let own = self.replica.log.start_offset().min(self.replica.start_offset());

        let electable: Vec<BrokerId> = elr.iter().chain(self.proposed()).copied().collect();
        let lowest = self.followers.lowest_log_start(image, &electable)?;
        Some(if planted::is(Bug::DeletionNotFollowed) { own } else { lowest.min(own) })
    }

    /// Asserts the invariants in the module's head.
    pub(super) fn check(&self) {
        self.replica.check();
        assert_eq!(self.state().leader, Some(self.me), "the metadata names this broker as the leader");
        self.pending.check(&self.state().replicas);

        let lowest = |queue: &BTreeMap<Offset, Vec<Parked>>| queue.keys().next().copied();
        let high_watermark = self.high_watermark();
        let counted = self.replica.counted();
        assert!(lowest(&self.waiting_for_watermark).is_none_or(|end| end > high_watermark), "released on progress");
        assert!(lowest(&self.waiting_for_local_log).is_none_or(|end| end > counted), "released on progress");
    }
}

/// The other replicas, and whether each is in the ISR.
fn others(state: &PartitionState, me: BrokerId) -> impl Iterator<Item = (BrokerId, bool)> + use<> {
    let in_sync = |replica: &BrokerId| (*replica, state.isr.contains(replica));
    let others: Vec<_> = state.replicas.iter().filter(|replica| **replica != me).map(in_sync).collect();
    others.into_iter()
}

fn produced(now: Instant, appended: &Appended, throttle_time: Duration) -> Produced {
    let records = appended.last_offset.0.abs_diff(appended.base_offset.0) + 1;
    Produced {
        base_offset: appended.base_offset,
        new_records: if appended.duplicate { 0 } else { records },
        log_append_time: appended.log_append_time.map(WallMs),
        log_start_offset: appended.log_start_offset,
        taken_at: now,
        written_at: now,
        counted_at: now,
        throttle_time,
    }
}

/// Takes the batches that wait for an offset at or below `reached`.
fn release(queue: &mut BTreeMap<Offset, Vec<Parked>>, reached: Offset) -> Vec<Parked> {
    let still_parked = queue.split_off(&reached.advanced(1));
    std::mem::replace(queue, still_parked).into_values().flatten().collect()
}

/// Why a batch is not appended.
pub(super) enum AppendRejection {
    /// The ISR is smaller than `min.insync.replicas`.
    NotEnoughReplicas,
    /// This ISR member has a full disk. It could not replicate the batch, and later markers would wait behind it.
    ReplicaFull(BrokerId),
    /// The log rejects the batch.
    Log(AppendError),
}

impl From<AppendError> for AppendRejection {
    fn from(error: AppendError) -> Self {
        Self::Log(error)
    }
}
