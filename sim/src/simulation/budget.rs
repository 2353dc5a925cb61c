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

use std::collections::BTreeMap;

use highwater_core::ids::PartitionId;

use crate::broker::Broker;
use crate::clock::SimTime;
use crate::oracle::Oracle;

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

/// Tracks the losses that are not repaired yet, and decides which faults they allow.
#[derive(Default)]
pub(super) struct FaultBudget {
    /// Brokers that have lost data and not recovered it yet.
    recovering: BTreeMap<usize, Loss>,
    /// No new fault is injected before this time.
    quiet_until: SimTime,
}

impl FaultBudget {
    pub fn note_loss(&mut self, broker: usize, loss: Loss) {
        self.recovering.insert(broker, loss);
    }

    /// Whether a broker is recovering from the loss of a metadata log with which it was a voter.
    pub fn has_lost_vote(&self, broker: usize) -> bool {
        matches!(self.recovering.get(&broker), Some(Loss::Directory { was_voter: true, .. }))
    }

    pub fn keep_quiet_until(&mut self, until: SimTime) {
        self.quiet_until = until;
    }

    /// Whether no new fault may be injected.
    pub fn is_quiet(&self, now: SimTime) -> bool {
        now < self.quiet_until
    }

    /// Whether these brokers may lose their disks now.
    pub fn may_wipe(&mut self, targets: &[usize], brokers: &[Broker], oracle: &Oracle) -> bool {
        self.review_losses(brokers, oracle);
        let &[target] = targets else { return false };
        let are_whole = self.recovering.keys().all(|recovering| *recovering == target);
        let voters =
            count_voters(brokers) + usize::from(self.recovering.contains_key(&target) && !brokers[target].votes);
        are_whole && oracle.insync_min() >= INSYNC_MIN && oracle.can_spare(target) && voters >= VOTERS_MIN
    }

    /// Whether a broker may lose its replica of a partition now.
    pub fn may_lose_replica(
        &mut self,
        broker: usize,
        partition: PartitionId,
        brokers: &[Broker],
        oracle: &Oracle,
    ) -> bool {
        self.review_losses(brokers, oracle);
        self.recovering.is_empty() && oracle.can_spare_replica(broker, partition)
    }

    /// Whether a broker may lose its log of the metadata now.
    pub fn may_lose_metadata(&mut self, brokers: &[Broker], oracle: &Oracle) -> bool {
        self.review_losses(brokers, oracle);
        self.recovering.is_empty() && count_voters(brokers) >= VOTERS_MIN
    }

    /// Whether a broker's whole data directory may become untrusted now: each of its partitions has another complete
    /// replica, or never had a second one.
    pub fn may_doubt(&mut self, broker: usize, brokers: &[Broker], oracle: &Oracle) -> bool {
        self.review_losses(brokers, oracle);
        self.recovering.is_empty() && oracle.can_doubt(broker, brokers.len())
    }

    /// Whether all earlier losses are repaired.
    pub fn is_nothing_lost(&mut self, brokers: &[Broker], oracle: &Oracle) -> bool {
        self.review_losses(brokers, oracle);
        self.recovering.is_empty()
    }

    /// Drops the losses that have been repaired.
    fn review_losses(&mut self, brokers: &[Broker], oracle: &Oracle) {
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

fn count_voters(brokers: &[Broker]) -> usize {
    brokers.iter().filter(|broker| broker.votes).count()
}
