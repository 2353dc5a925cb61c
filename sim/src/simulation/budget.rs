//! The fault budget: how much may be destroyed before losing acknowledged records becomes legitimate.
//!
//! * *Disks*: fewer than `min(min.insync.replicas, replicas)` of a partition's brokers, and fewer than half of the
//!   voters, may be recovering from a lost disk. So one disk is lost at a time, and only while every partition requires
//!   and has two in-sync replicas, three brokers are voters (in a joint configuration the old one's single voter is
//!   indispensable), and earlier losses are repaired. Only the recovering broker may lose its next disk too.
//! * *Directories* are lost and corrupted by the same rule, but only the affected partition needs another replica.
//! * *Power* may be lost anywhere at any time, because committed records are synced. Partitions with `flush=page-cache`
//!   guarantee nothing then, and the oracle starts a new era for them.
//! * *All other faults* (kills, pauses, partitions, clocks, failing and full disks) must lose nothing, however often
//!   they are injected.

use highwater_core::ids::PartitionId;

use super::Simulation;

/// The smallest minimum ISR size at which a disk may be lost.
const INSYNC_MIN: usize = 2;

/// The least voters.
const VOTERS_MIN: usize = 3;

/// What a broker has lost.
#[derive(Clone, Copy, Debug)]
pub(super) enum Loss {
    /// Its disk, with a directory of this id.
    Disk(Option<u128>),
    /// Corrupt data that is still on its disk.
    Damage,
    /// A directory, lost at this broker epoch. `was_voter` is set if it was a voter's metadata log.
    Directory { epoch: Option<i64>, was_voter: bool },
}

impl Simulation {
    /// Whether these brokers may lose their disks now.
    pub(super) fn may_wipe(&mut self, targets: &[usize]) -> bool {
        self.review_losses();
        let &[target] = targets else { return false };
        let oracle = &self.oracle;
        let are_whole = self.recovering.keys().all(|recovering| *recovering == target);
        let voters = self.voters() + usize::from(self.recovering.contains_key(&target) && !self.brokers[target].votes);
        are_whole && oracle.insync_min() >= INSYNC_MIN && oracle.can_spare(target) && voters >= VOTERS_MIN
    }

    /// Whether a broker may lose its replica of a partition now.
    pub(super) fn may_lose_replica(&mut self, broker: usize, partition: PartitionId) -> bool {
        self.review_losses();
        self.recovering.is_empty() && self.oracle.can_spare_replica(broker, partition)
    }

    /// Whether a broker may lose its log of the metadata now.
    pub(super) fn may_lose_metadata(&mut self) -> bool {
        self.review_losses();
        self.recovering.is_empty() && self.voters() >= VOTERS_MIN
    }

    /// Whether a broker's whole data directory may become untrusted now: each of its partitions has another complete
    /// replica, or never had a second one.
    pub(super) fn may_doubt(&mut self, broker: usize) -> bool {
        self.review_losses();
        self.recovering.is_empty() && self.oracle.can_doubt(broker, self.brokers.len())
    }

    /// Whether all earlier losses are repaired.
    pub(super) fn is_nothing_lost(&mut self) -> bool {
        self.review_losses();
        self.recovering.is_empty()
    }

    fn voters(&self) -> usize {
        self.brokers.iter().filter(|broker| broker.votes).count()
    }

    /// Drops the losses that have been repaired.
    fn review_losses(&mut self) {
        let (brokers, oracle) = (&self.brokers, &self.oracle);
        self.recovering.retain(|index, loss| {
            let broker = &brokers[*index];
            !match *loss {
                Loss::Disk(lost) => broker.votes && oracle.has_everything(*index, lost),
                // Corrupt files may have been deleted or rewritten since.
                Loss::Damage => broker.damaged_directories().is_empty(),
                Loss::Directory { epoch, was_voter } => {
                    let has_registered = broker.is_ready() && oracle.epoch_of(*index) > epoch;
                    has_registered && (broker.votes || !was_voter) && oracle.has_everything(*index, None)
                }
            }
        });
    }
}
