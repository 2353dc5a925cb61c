//! The follower's side of one partition: a log that becomes, byte for byte, what the leader has.
//!
//! A follower cuts its log only where its leader shows that the two diverge: never to its own high watermark, which may
//! lag behind what is committed, and never for an answer of another leader epoch.
//!
//! Sources: KIP-101, KIP-279 and KIP-595 (divergence), KIP-392 (consumers may read here).

use std::io;

use bytes::Bytes;
use highwater_wire::ErrorCode;

use super::replica::{Counting, PartitionState, Replica};
use super::replica_fetcher::Position;
use crate::disk::Disk;
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{AppendError, Appended, DeleteRecordsError, History};
use crate::message::FetchTarget;
use crate::planted::{self, Bug, refuses};

/// A partition that another broker leads.
pub(super) struct Follower {
    pub(super) replica: Replica,
    /// The leader has dropped tombstones below, as far as it has told.
    leaders_tombstones_from: Offset,
    /// Whether the leader is the one of the epoch before, which is no reason to trust it more.
    #[cfg(planted)]
    has_same_leader: bool,
}

impl Follower {
    /// Follows whoever the state says.
    pub(super) fn new(replica: Replica) -> Self {
        Self {
            replica,
            leaders_tombstones_from: Offset(0),
            #[cfg(planted)]
            has_same_leader: false,
        }
    }

    pub(super) fn into_replica(self) -> Replica {
        self.replica
    }

    /// Adopts what the controller says now.
    pub(super) fn adopt(&mut self, state: PartitionState) {
        assert!(state.leader_epoch >= self.replica.state.leader_epoch, "the controller never lowers a leader epoch");
        #[cfg(planted)]
        if state.leader_epoch > self.replica.state.leader_epoch {
            self.has_same_leader = state.leader == self.replica.state.leader;
        }
        self.replica.state = state;
    }

    /// Where to fetch; none before all that is here counts, since a leader takes what lies before the fetch offset for
    /// safe, and what lies before the log's start for gone; nor before what was cut off is gone for good.
    pub(super) fn position(&self) -> Option<Position> {
        let log = &self.replica.log;
        let end = log.end_offset();
        let is_start_safe = self.replica.state.counting == Counting::Written || log.is_start_synced();
        if (self.replica.counted() < end || !is_start_safe) && !planted::is(Bug::FetchBeforeSync) {
            return None;
        }
        if !log.is_cut_synced() {
            return None;
        }
        let last = end.0.checked_sub(1).and_then(|last| log.epoch_at(Offset(last)));
        #[cfg(planted)]
        let last = last.filter(|_| !(self.has_same_leader && planted::is(Bug::TruncationSkippedForSameLeader)));
        Some(Position {
            leader_epoch: self.replica.state.leader_epoch,
            offset: end,
            last_fetched_epoch: last,
            log_start_offset: log.start_offset(),
            high_watermark: self.replica.high_watermark,
        })
    }

    /// Appends what the leader has sent.
    pub(super) fn append(
        &mut self,
        disk: &mut dyn Disk,
        records: &Bytes,
        history: &History,
    ) -> Result<Appended, AppendError> {
        let before = self.replica.log.end_offset();
        let appended = self.replica.log.append_copies(disk, records, history);
        if self.replica.log.end_offset() > before {
            self.replica.bytes_since_checkpoint += records.len() as u64;
        }
        appended
    }

    /// Up to where tombstones may go: as far as the leader, who knows what other replicas have, has dropped some.
    pub(super) fn tombstones_until(&self) -> Offset {
        self.leaders_tombstones_from.max(self.replica.log.tombstones_from())
    }

    /// Takes note that the leader lacks tombstones below `offset`. True if what it has sent, from `sent` on, lacks some that this
    /// log is not known to lack: that must be durable first.
    ///
    /// # Errors
    /// What the disk fails with.
    pub(super) fn follow_tombstones(&mut self, disk: &mut dyn Disk, sent: Offset, offset: Offset) -> io::Result<bool> {
        self.leaders_tombstones_from = offset;
        let log = &mut self.replica.log;
        if sent >= offset || log.tombstones_from() >= offset {
            return Ok(false);
        }
        log.copy_without_tombstones(disk, offset)?;
        Ok(true)
    }

    /// Follows the leader's high watermark as far as this log goes. True if that moved it.
    pub(super) fn follow_high_watermark(&mut self, leader: Offset) -> bool {
        let offset = leader.min(self.replica.log.end_offset());
        let moves = offset > self.replica.high_watermark;
        if moves {
            self.replica.high_watermark = offset;
        }
        moves
    }

    /// Follows the leader's log start as far as records may be seen. True if that deleted any.
    ///
    /// # Errors
    /// What the disk fails with.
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

    /// Where this log must be cut, given the newest epoch, of those up to our last one, that the leader has records of,
    /// and where they end.
    ///
    /// Both logs agree up to the end of the newest epoch that both have, or rather up to where the shorter one of the two
    /// has its end: an older common epoch is found by asking again from there.
    ///
    /// For example, this log has epoch 1 up to offset 12 and then epoch 2; the leader has epoch 1 up to 10 and then epoch 3. The fetch
    /// names epoch 2, which the leader does not have: it answers epoch 1 and its end, 10. What lies from 10 on was never committed, and
    /// goes. Had the leader epoch 1 up to 15, the log would be cut to 12, and go on with the leader's records.
    pub(super) fn divergence(&self, epoch: LeaderEpoch, end: Offset) -> Offset {
        if planted::is(Bug::TruncateToHighWatermark) {
            return self.replica.high_watermark;
        }
        let own = self.replica.log.end_offset_for_epoch(epoch);
        own.map_or(self.replica.log.end_offset(), |(_, own_end)| own_end).min(end)
    }

    /// Whether a consumer can read here.
    pub(super) fn admit(&self, target: &FetchTarget) -> Result<(), ErrorCode> {
        if target.leader_only || target.replica.is_some() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let (high_watermark, end) = (self.replica.high_watermark, self.replica.log.end_offset());
        // The leader may have shown it already, so it may well exist.
        if refuses("a follower asked ahead of it", target.offset > high_watermark && target.offset <= end) {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(())
    }

    /// Asserts the invariants.
    pub(super) fn check(&self) {
        self.replica.check();
    }
}
