//! The fault budget: how much may be lost before losing acknowledged records is legitimate.
//!
//! * *Disks*: of the brokers that have a partition, fewer than `min(min.insync.replicas, replicas)` may have lost theirs and not
//!   have everything again, and fewer than half of the voters. So one disk at a time is lost, while every partition needs two
//!   replicas in sync and has them, while three brokers vote (between two configurations the one voter of the old one is
//!   indispensable), and only once whoever lost something before has everything again. Only that one may lose its next disk too.
//! * *Directories* are lost and rot by the same rule, but only the partition that is concerned must have another copy.
//! * *Power* may be lost anywhere and everywhere at any time: what counts is synced. Partitions with `flush=page-cache` have
//!   promised nothing then, and the oracle starts anew with them.
//! * *The rest* (kills, pauses, partitions, clocks, failing and full disks) loses nothing, however often it strikes.

use highwater_core::ids::PartitionId;

use super::Simulation;

/// The least copies in sync for a disk to be lost.
const INSYNC_MIN: usize = 2;

/// The least voters.
const VOTERS_MIN: usize = 3;

/// What a broker has lost.
#[derive(Clone, Copy, Debug)]
pub(super) enum Loss {
    /// Its disk, with a directory of this id.
    Disk(Option<u128>),
    /// What is damaged, and still there.
    Damage,
    /// A directory, when it had registered last in this epoch. `was_voter` says that it was the metadata's.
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

    /// Whether a broker may lose its copy of a partition now.
    pub(super) fn may_lose_replica(&mut self, broker: usize, partition: PartitionId) -> bool {
        self.review_losses();
        self.recovering.is_empty() && self.oracle.can_spare_replica(broker, partition)
    }

    /// Whether a broker may lose its log of the metadata now.
    pub(super) fn may_lose_metadata(&mut self) -> bool {
        self.review_losses();
        self.recovering.is_empty() && self.voters() >= VOTERS_MIN
    }

    /// Whether nobody may vouch for what a broker has now: somebody else has everything that counts, or nobody ever had to.
    pub(super) fn may_doubt(&mut self, broker: usize) -> bool {
        self.review_losses();
        self.recovering.is_empty() && self.oracle.can_doubt(broker, self.brokers.len())
    }

    fn voters(&self) -> usize {
        self.brokers.iter().filter(|broker| broker.votes).count()
    }

    /// Forgets the losses of brokers that have everything again.
    fn review_losses(&mut self) {
        let (brokers, oracle) = (&self.brokers, &self.oracle);
        self.recovering.retain(|index, loss| {
            let broker = &brokers[*index];
            !match *loss {
                Loss::Disk(lost) => broker.votes && oracle.has_everything(*index, lost),
                // What was rotten may have been deleted since, or written anew.
                Loss::Damage => broker.damaged_directories().is_empty(),
                Loss::Directory { epoch, was_voter } => {
                    let has_registered = broker.is_ready() && oracle.epoch_of(*index) > epoch;
                    has_registered && (broker.votes || !was_voter) && oracle.has_everything(*index, None)
                }
            }
        });
    }
}
