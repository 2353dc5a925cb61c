//! This broker's copy of one partition, led or followed: its log, and how much of it counts and may be seen.
//!
//! Invariants, asserted by [`Replica::check`]:
//! * `log_start <= high_watermark <= log_end`.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use highwater_wire::{ErrorCode, Isolation};

use super::fetch::WatchId;
use super::throttle::ThrottledSides;
use crate::disk::Disk;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionEpoch};
use crate::log::{Log, RemovedSegment};
use crate::planted::{self, Bug};
use crate::time::Now;

/// When a replica's bytes count towards the high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Counting {
    /// When they are synced: `acks=all` survives losing power everywhere at once.
    #[default]
    Synced,
    /// When they are written, as in Kafka: losing power may lose them.
    Written,
}

/// What the controller says of a partition that this broker has a copy of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The topic's name.
    pub topic: Arc<str>,
    /// Who leads, if anybody does.
    pub leader: Option<BrokerId>,
    /// The leader's term.
    pub leader_epoch: LeaderEpoch,
    /// The version of all this.
    pub partition_epoch: PartitionEpoch,
    /// Who holds a copy.
    pub replicas: BTreeSet<BrokerId>,
    /// The in-sync replica set.
    pub isr: BTreeSet<BrokerId>,
    /// How many members the ISR must have for `acks=all` (`min.insync.replicas`).
    pub isr_min: usize,
    /// Whether the leader may lack what was acknowledged, and has not said that it serves.
    pub is_recovering: bool,
    /// Whether replicas may have only written what counts, although bytes count when they are synced by now.
    pub is_cached: bool,
    /// When bytes count.
    pub counting: Counting,
    /// Whether replicas that are not in sync get, or take, no more than so many bytes a second.
    pub throttled: ThrottledSides,
}

/// Fetches that want to hear when there is more to read.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    /// Those that read below the high watermark.
    pub(super) consumers: BTreeSet<WatchId>,
    /// Those that read to the log's end.
    pub(super) replicas: BTreeSet<WatchId>,
}

impl Watchers {
    pub(super) fn remove(&mut self, watch: WatchId) {
        self.consumers.remove(&watch);
        self.replicas.remove(&watch);
    }
}

/// A copy of a partition.
pub(super) struct Replica {
    pub(super) log: Log,
    pub(super) state: PartitionState,
    pub(super) watchers: Watchers,
    /// The end of what consumers may see.
    pub(super) high_watermark: Offset,
    /// Bytes appended since recovery was last given a later place to begin.
    pub(super) bytes_since_checkpoint: u64,
}

impl Replica {
    /// A copy whose log has just been opened: what may be seen of it is known only from its start.
    pub(super) fn new(log: Log, state: PartitionState) -> Self {
        let high_watermark = log.start_offset();
        Self { log, state, watchers: Watchers::default(), high_watermark, bytes_since_checkpoint: 0 }
    }

    /// The end of what a consumer may see.
    pub(super) fn visible_end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable_offset(),
        }
    }

    /// The end of what is committed, and belongs to no transaction that is open.
    pub(super) fn last_stable_offset(&self) -> Offset {
        self.log.last_stable_offset(self.high_watermark)
    }

    /// The end of what this copy counts for.
    pub(super) fn counted(&self) -> Offset {
        match self.state.counting {
            Counting::Synced if planted::is(Bug::AckBeforeSync) => self.log.end_offset(),
            Counting::Synced => self.log.synced_offset(),
            Counting::Written => self.log.end_offset(),
        }
    }

    /// Compares the leader epoch that a reader believes in with ours (KIP-320).
    pub(super) fn check_epoch(&self, believed: Option<LeaderEpoch>) -> Result<(), ErrorCode> {
        match believed {
            Some(epoch) if epoch != self.state.leader_epoch && planted::is(Bug::FetchWithoutFencing) => Ok(()),
            Some(epoch) if epoch < self.state.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            Some(epoch) if epoch > self.state.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// Saves what recovery would otherwise have to read again.
    ///
    /// # Errors
    /// What the disk fails with.
    pub(super) fn checkpoint(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        self.bytes_since_checkpoint = 0;
        self.log.forget_transactions(self.high_watermark);
        self.log.checkpoint(disk, now)
    }

    /// Lets go of segments that are too old, too many or deleted.
    ///
    /// # Errors
    /// What the disk fails with.
    pub(super) fn apply_retention(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<Vec<RemovedSegment>> {
        self.log.apply_retention(disk, now, self.high_watermark)
    }

    /// Lets go of segments whose records were deleted.
    ///
    /// # Errors
    /// What the disk fails with.
    pub(super) fn remove_deleted(&mut self, disk: &mut dyn Disk) -> io::Result<Vec<RemovedSegment>> {
        self.log.remove_deleted(disk, self.high_watermark)
    }

    /// Takes note that the log was cut: what is gone cannot be seen.
    pub(super) fn lower_high_watermark(&mut self) {
        let (start, end) = (self.log.start_offset(), self.log.end_offset());
        self.high_watermark = self.high_watermark.clamp(start, end);
    }

    /// Asserts the invariants in the module's head.
    pub(super) fn check(&self) {
        self.log.check();
        assert!(self.log.start_offset() <= self.high_watermark, "readers start below the high watermark");
        assert!(self.high_watermark <= self.log.end_offset(), "nothing beyond the log's end can be seen");
    }
}
