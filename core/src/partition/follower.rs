//! The follower's side of one partition: a log that becomes a byte-for-byte replica of the leader's.
//!
//! A follower truncates only where the leader shows that the two logs diverge. It never truncates to its own high
//! watermark, which may lag behind the committed offset, and never on a response from another leader epoch.
//!
//! Sources: KIP-101, KIP-279 and KIP-595 (divergence), KIP-392 (fetch from follower).

use std::io;

use bytes::Bytes;
use highwater_wire::ErrorCode;

use super::replica::{Counting, PartitionState, Replica};
use super::replication::{FetchLane, Position};
use crate::disk::Disk;
use crate::ids::{BrokerId, LeaderEpoch, Offset};
use crate::log::{AppendError, Appended, DeleteRecordsError, History};
use crate::message::FetchTarget;
use crate::planted::{self, Bug, refuses};

/// A partition that another broker leads.
pub(super) struct Follower {
    pub(super) replica: Replica,
    /// The leader epoch in which the log was scanned for a truncation that is not prepared yet.
    pub(super) scanned_in: Option<LeaderEpoch>,
    /// Whether it rejects consumers, because it reaches neither the controller nor its leader.
    pub(super) is_cut_off: bool,
    /// The offset below which the leader has dropped tombstones, as last reported.
    leaders_tombstones_from: Offset,
    /// The lane of its fetches. `None` until the first response in a leader epoch, or after the ISR has shrunk.
    lane: Option<FetchLane>,
    /// Whether the leader also led the previous epoch. Only a planted bug trusts it more for that.
    #[cfg(planted)]
    has_same_leader: bool,
}

impl Follower {
    /// Follows the leader named in the replica's state.
    pub(super) fn new(replica: Replica) -> Self {
        Self {
            replica,
            scanned_in: None,
            is_cut_off: false,
            leaders_tombstones_from: Offset(0),
            lane: None,
            #[cfg(planted)]
            has_same_leader: false,
        }
    }

    pub(super) fn into_replica(self) -> Replica {
        self.replica
    }

    /// Applies a new partition state.
    pub(super) fn adopt(&mut self, state: PartitionState) {
        assert!(state.leader_epoch >= self.replica.state.leader_epoch, "the controller never lowers a leader epoch");
        #[cfg(planted)]
        if state.leader_epoch > self.replica.state.leader_epoch {
            self.has_same_leader = state.leader == self.replica.state.leader;
        }
        if state.leader_epoch > self.replica.state.leader_epoch || !self.replica.state.isr.is_subset(&state.isr) {
            self.lane = None;
        }
        self.replica.state = state;
    }

    /// The lane for the next fetch of the broker `me`, after a response with this high watermark.
    ///
    /// A replica that has caught up stays in the live lane. Under load it falls behind during each change of lane, so it
    /// would never join the ISR otherwise.
    pub(super) fn choose_lane(&mut self, me: BrokerId, high_watermark: Offset) -> FetchLane {
        let is_behind = self.replica.log.end_offset() < high_watermark && !self.replica.state.isr.contains(&me);
        let lane = if is_behind && self.lane != Some(FetchLane::Live) { FetchLane::CatchUp } else { FetchLane::Live };
        *self.lane.insert(lane)
    }

    /// The position to fetch from. `None` while the fetch must wait for a sync of one of these:
    /// * A new log start offset, since the leader treats everything below it as deleted.
    /// * A truncation, since a power loss could restore the removed bytes below newer appends.
    pub(super) fn position(&self, me: BrokerId) -> Option<Position> {
        let log = &self.replica.log;
        let end = log.end_offset();
        let is_start_safe = self.replica.state.counting == Counting::Written || log.is_start_synced();
        let mut counted = self.replica.counted();
        if (counted < end || !is_start_safe) && planted::is(Bug::FetchBeforeSync) {
            counted = end;
        } else if !is_start_safe {
            return None;
        }
        if !log.is_truncation_synced() && !planted::is(Bug::AppendBeforeTruncationSync) {
            return None;
        }

        // The leader detects a divergence by the epoch of the last record.
        let last = end.0.checked_sub(1).and_then(|last| log.epoch_at(Offset(last)));
        #[cfg(planted)]
        let last = last.filter(|_| !(self.has_same_leader && planted::is(Bug::TruncationSkippedForSameLeader)));

        Some(Position {
            leader_epoch: self.replica.state.leader_epoch,
            offset: end,
            counted,
            last_fetched_epoch: last,
            log_start_offset: log.start_offset(),
            high_watermark: self.replica.high_watermark,
            damaged_in: self.replica.damage().map(|damage| damage.found_in),
            is_lag_unknown: self.lane.is_none() && !self.replica.state.isr.contains(&me),
        })
    }

    /// Appends fetched records.
    pub(super) fn append(
        &mut self,
        disk: &mut dyn Disk,
        records: &Bytes,
        history: &History,
    ) -> Result<Appended, AppendError> {
        let before = self.replica.log.end_offset();
        let appended = self.replica.log.append_replicated(disk, records, history);
        if self.replica.log.end_offset() > before {
            self.replica.bytes_since_checkpoint += records.len() as u64;
        }
        appended
    }

    /// The offset up to which compaction may drop tombstones. It follows the leader, which tracks the other replicas.
    pub(super) fn tombstones_until(&self) -> Offset {
        self.leaders_tombstones_from.max(self.replica.log.tombstones_from())
    }

    /// Records that the leader has dropped tombstones below `offset`. Returns true if the records from `sent` on lack
    /// tombstones that this log is not yet known to lack. That fact must be durable before the append.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn follow_tombstones(&mut self, disk: &mut dyn Disk, sent: Offset, offset: Offset) -> io::Result<bool> {
        self.leaders_tombstones_from = offset;
        let log = &mut self.replica.log;
        if sent >= offset || log.tombstones_from() >= offset {
            return Ok(false);
        }
        log.copy_without_tombstones(disk, offset)?;
        Ok(true)
    }

    /// Adopts the leader's high watermark, up to the log end offset. Returns whether it advanced.
    pub(super) fn follow_high_watermark(&mut self, leader: Offset) -> bool {
        let offset = leader.min(self.replica.log.end_offset());
        let advances = offset > self.replica.high_watermark;
        if advances {
            self.replica.high_watermark = offset;
        }
        advances
    }

    /// Adopts the leader's log start offset, up to the high watermark. Returns whether it advanced.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn follow_log_start(&mut self, disk: &mut dyn Disk, leader: Offset) -> io::Result<bool> {
        let offset = leader.min(self.replica.high_watermark);
        if offset <= self.replica.log.start_offset() {
            return Ok(false);
        }
        match self.replica.log.delete_records_before(disk, offset) {
            Ok(()) => Ok(true),
            Err(DeleteRecordsError::Io(error)) => Err(error),
            Err(DeleteRecordsError::OutOfRange { .. }) => {
                unreachable!("the high watermark is not beyond the log's end")
            }
        }
    }

    /// The offset to truncate to. `epoch` is the leader's newest epoch with records that is not above our last one, and
    /// `end` is its end offset on the leader.
    ///
    /// The logs agree up to the lower of the two end offsets of their newest common epoch. If the common epoch is an
    /// older one, the next fetch finds it.
    ///
    /// For example, this log has epoch 1 up to offset 12 and then epoch 2; the leader has epoch 1 up to 10 and then
    /// epoch 3. The fetch names epoch 2, which the leader lacks, so it responds with epoch 1 and end offset 10. The
    /// records from 10 on were never committed, and are truncated. If the leader had epoch 1 up to 15, this log would
    /// be truncated to 12 and continue with the leader's records.
    pub(super) fn divergence(&self, epoch: LeaderEpoch, end: Offset) -> Offset {
        if planted::is(Bug::TruncateToHighWatermark) {
            return self.replica.high_watermark;
        }
        let own = self.replica.log.end_offset_for_epoch(epoch);
        own.map_or(self.replica.log.end_offset(), |(_, own_end)| own_end).min(end)
    }

    /// Whether a consumer can read here.
    pub(super) fn admit(&self, target: &FetchTarget) -> Result<(), ErrorCode> {
        let may_be_tiered = self.replica.state.tier.is_some() && target.offset < self.replica.log.start_offset();
        // Such a replica would report uploaded offsets as out of range, or serve records that the bucket has replaced.
        let is_behind_bucket = self.replica.required_restart().is_some() && !planted::is(Bug::TierReadBehindBucket);
        if target.leader_only || target.replica.is_some() || may_be_tiered || is_behind_bucket || self.is_cut_off {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        let high_watermark = self.replica.high_watermark;
        let end = self.replica.log.end_offset();
        // The leader may already have exposed this offset, so it is not out of range.
        if refuses("Fetch above a follower's high watermark", target.offset > high_watermark && target.offset <= end) {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(())
    }

    /// Asserts the invariants.
    pub(super) fn check(&self) {
        self.replica.check();
    }
}
