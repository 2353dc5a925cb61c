//! This broker's replica of one partition, leader or follower: its log, and how much of it is durable and visible.
//!
//! Invariants, asserted by [`Replica::check`]:
//! * `log_start <= high_watermark <= log_end`.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use highwater_wire::{ErrorCode, Isolation};

use super::damage::Damage;
use super::replication::ThrottledSides;
use super::requests::WatchId;
use super::tier::Tier;
use crate::disk::Disk;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionEpoch};
use crate::leaps::Leaps;
use crate::log::{Log, RemovedSegment};
use crate::metadata::restore::Gaps;
use crate::metadata::{Checked, Image};
use crate::planted::{self, Bug};
use crate::time::{Now, WallMs};

/// When a replica's bytes count towards the high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Counting {
    /// When they are fsynced or in the WAL: `acks=all` survives a power loss on all brokers at once.
    #[default]
    Synced,
    /// When they are in the page cache, as in Kafka: a power loss may lose them.
    Written,
}

/// The metadata of a partition that has a replica on this broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The version of this state.
    pub partition_epoch: PartitionEpoch,
    /// The brokers that have a replica.
    pub replicas: BTreeSet<BrokerId>,
    /// The in-sync replica set.
    pub isr: BTreeSet<BrokerId>,
    /// How many members the ISR must have for `acks=all` (`min.insync.replicas`).
    pub isr_min: usize,
    /// Whether the leader was elected uncleanly and has not yet reported that it has recovered.
    pub is_recovering: bool,
    /// Whether a replica that left the ISR after a power loss still counts as having all committed records, so that it
    /// can verify another one after a blackout.
    pub has_witness: bool,
    /// Whether committed data may still be only in page caches, from before the topic switched to fsync.
    pub is_cached: bool,
    /// Whether a replica outside the ISR may be elected: from the ELR, or uncleanly.
    pub elects_outside_isr: bool,
    /// Whether the controller waits for the leader to hand over.
    pub has_successor: bool,
    /// The offsets that restores have skipped.
    pub gaps: Gaps,
    /// When bytes count towards the high watermark.
    pub counting: Counting,
    /// The sides on which replication to out-of-sync replicas is throttled.
    pub throttled: ThrottledSides,
    /// Its settings and its pointer, if it is tiered.
    pub tier: Option<Box<Tier>>,
}

/// The fetches that wait for more data in a partition.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    /// Consumers, which read below the high watermark.
    pub(super) consumers: BTreeSet<WatchId>,
    /// Followers, which read up to the log end offset.
    pub(super) replicas: BTreeSet<WatchId>,
    /// Whether idle readers rely on the replica being unchanged.
    pub(super) has_idle: bool,
}

impl Watchers {
    pub(super) fn remove(&mut self, watch: WatchId) {
        self.consumers.remove(&watch);
        self.replicas.remove(&watch);
    }
}

/// A replica of a partition.
pub(crate) struct Replica {
    pub(crate) log: Checked<Log>,
    pub(crate) state: PartitionState,
    pub(super) watchers: Watchers,
    /// The end of what consumers may see.
    pub(crate) high_watermark: Offset,
    /// No share group needs the records below this offset, as far as the leader has found out.
    pub(crate) processed_end: Offset,
    /// Bytes appended since the last checkpoint.
    pub(super) bytes_since_checkpoint: u64,
    /// The corruption that was found; read it through [`Self::damage`].
    pub(super) damage: Option<Damage>,
}

impl PartitionState {
    /// Whether commits wait for this replica, or for any that can join the ISR.
    pub(super) fn needs(&self, replica: BrokerId) -> bool {
        self.isr.contains(&replica) || self.isr.len() < self.isr_min
    }
}

impl Replica {
    /// A replica whose log has just been opened. Its high watermark begins at the log start offset.
    pub(super) fn new(log: Log, state: PartitionState) -> Self {
        let high_watermark = log.start_offset();
        Self {
            log: Checked::new(log),
            state,
            watchers: Watchers::default(),
            high_watermark,
            processed_end: Offset(0),
            bytes_since_checkpoint: 0,
            damage: None,
        }
    }

    /// The end of what a consumer may see.
    pub(crate) fn visible_end(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable_offset(),
        }
    }

    /// The last stable offset: the end of the committed records that precede every open transaction.
    pub(crate) fn last_stable_offset(&self) -> Offset {
        self.log.last_stable_offset(self.high_watermark)
    }

    /// When its bytes count. With `flush=page-cache`, a lazy truncation and earlier direct appends need their sync.
    pub(super) fn counting(&self) -> Counting {
        let must_wait = self.state.counting == Counting::Written && self.log.depends_on_sync();
        if must_wait && !planted::is(Bug::DirectCountsAsWritten) { Counting::Synced } else { self.state.counting }
    }

    /// The offset up to which this replica counts towards the high watermark.
    pub(super) fn counted(&self) -> Offset {
        match self.counting() {
            Counting::Synced if planted::is(Bug::AckBeforeSync) => self.log.end_offset(),
            Counting::Synced => self.log.synced_offset(),
            Counting::Written => self.log.end_offset(),
        }
    }

    /// Compares a reader's leader epoch with this replica's (KIP-320).
    pub(super) fn check_epoch(&self, believed: Option<LeaderEpoch>) -> Result<(), ErrorCode> {
        match believed {
            Some(epoch) if epoch != self.state.leader_epoch && planted::is(Bug::FetchWithoutFencing) => Ok(()),
            Some(epoch) if epoch < self.state.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            Some(epoch) if epoch > self.state.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// Writes a checkpoint, so that recovery has less to read.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn checkpoint(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        self.bytes_since_checkpoint = 0;
        self.log.forget_transactions(self.high_watermark);
        self.log.checkpoint(disk, now)
    }

    /// The end of the local records that retention may delete once they have expired.
    pub(crate) fn expirable_end(&self, image: Option<&Image>, leaps: &Leaps, now: WallMs) -> Offset {
        match image.and_then(|image| image.retention_for_jobs(&self.state.topic)) {
            Some(limit) => {
                let limit = leaps.extended(now, limit);
                self.log.aged_end(limit, now, self.high_watermark).max(self.processed_end).min(self.high_watermark)
            }
            None => self.high_watermark,
        }
    }

    /// Deletes the segments beyond the retention limits or below the log start offset.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn apply_retention(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        image: Option<&Image>,
        leaps: &Leaps,
    ) -> io::Result<Vec<RemovedSegment>> {
        let end = self.expirable_end(image, leaps, now.wall);
        let delayed = self.log.config().retention_ms.map_or(now, |retention_ms| leaps.delayed(now, retention_ms));
        self.log.apply_retention(disk, delayed, end)
    }

    /// Deletes the segments below the log start offset.
    ///
    /// # Errors
    /// An I/O error.
    pub(super) fn remove_deleted(&mut self, disk: &mut dyn Disk) -> io::Result<Vec<RemovedSegment>> {
        self.log.remove_deleted(disk, self.high_watermark)
    }

    /// Clamps the high watermark to the log after a truncation.
    pub(super) fn lower_high_watermark(&mut self) {
        self.high_watermark = self.high_watermark.clamp(self.log.start_offset(), self.log.end_offset());
    }

    /// Asserts the invariants in the module's head.
    pub(super) fn check(&self) {
        self.log.memoized(Log::check);
        assert!(self.log.start_offset() <= self.high_watermark, "readers start below the high watermark");
        assert!(self.high_watermark <= self.log.end_offset(), "nothing beyond the log's end can be seen");
    }
}
