//! Checks what a cluster in racks relies on when it loses one.
//!
//! Properties:
//! * **ReplicasSpread**: a replica that the controller moves by itself goes to a rack with the fewest.
//! * **VotersSpread**: while all brokers are healthy, no rack keeps two voters more than another that could have one.
//! * **LeadsWithEvidence**: a leader with in-sync followers soon stops acknowledging once it has been replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_core::ids::{BrokerId, LeaderEpoch, PartitionId};
use highwater_core::metadata::Image;

use super::{Oracle, Place};
use crate::clock::SimTime;
use crate::options::{Options, Stress};

/// With the timeouts of [`Stress::Racks`], an isolated controller steps down and its lease expires within this time.
const REPLACED_ACKS_MAX: Duration = Duration::from_millis(2500);

/// What these checks remember.
#[derive(Debug)]
pub struct Racks {
    /// Whether racks fail as a whole. A paused process or a hung disk would need other bounds.
    has_outages: bool,
    voters_uneven_since: Option<SimTime>,
    /// When the first batch was sent that a replaced leader has acknowledged in its old epoch.
    replaced_acks: BTreeMap<(PartitionId, LeaderEpoch), SimTime>,
}

impl Racks {
    pub fn new(options: &Options) -> Self {
        Self { has_outages: options.stress == Stress::Racks, voters_uneven_since: None, replaced_acks: BTreeMap::new() }
    }
}

impl Oracle {
    /// Checks the reassignments that begin with `image`, if that is one decision after the newest.
    pub(super) fn judge_replica_spread(&mut self, image: &Image) {
        let Some(before) = self.newest_image().filter(|before| before.offset().advanced(1) == image.offset()) else {
            return;
        };
        for (topic, index, row) in image.partitions().filter(|(.., row)| !row.removing.is_empty()) {
            let id = PartitionId { topic: topic.id, index };
            if before.partition(id).is_none_or(|was| was.is_reassigning())
                || self.reassignments.was_requested(&topic.name, index)
            {
                continue;
            }

            let is_usable = |id: &BrokerId| image.broker(*id).is_some_and(|broker| !broker.is_drained);
            let target: Vec<_> = row.replicas_after().filter(is_usable).collect();
            let is_crowded = row.adding.iter().any(|added| has_better_place(image, *added, &target, is_usable));
            self.require(!is_crowded, "ReplicasSpread", || format!("partition {id} moves to a crowded rack: {row:?}"));
        }
    }

    /// Checks the voters, by their indexes. There are none unless all brokers are healthy.
    pub fn judge_voter_spread(&mut self, now: SimTime, voters: impl Iterator<Item = usize>) {
        let Some(image) = self.newest_image() else { return };
        let voters: Vec<_> = voters.map(|index| BrokerId(index as i32 + 1)).collect();
        let is_uneven = voters.iter().any(|voter| has_better_place(&image, *voter, &voters, |_| true));

        let since = self.racks.voters_uneven_since.unwrap_or(now);
        self.racks.voters_uneven_since = is_uneven.then_some(since);
        self.require(now.since(since) <= self.patience, "VotersSpread", || {
            format!("the voters {voters:?} have been unevenly spread over the racks since {since}")
        });
    }

    /// Checks the acknowledgement of a batch that was sent with `acks=1`.
    pub fn judge_leader_ack(&mut self, place: Place, broker: usize, sent_at: SimTime) {
        let Some(id) = self.partition_id(place).filter(|_| self.racks.has_outages) else { return };
        let Some(own) = self.images.of_broker(broker).and_then(|image| image.partition(id)) else { return };
        if own.isr.len() < 2
            || own.leader != Some(BrokerId(broker as i32 + 1))
            || self.leader(place).is_none_or(|leader| leader == broker)
        {
            return;
        }

        let first = *self.racks.replaced_acks.entry((id, own.leader_epoch)).or_insert(sent_at);
        self.require(sent_at.since(first) <= REPLACED_ACKS_MAX, "LeadsWithEvidence", || {
            format!("broker {} has acknowledged batches of {place} since {first}, although it was replaced", broker + 1)
        });
    }
}

/// Whether a usable broker outside `members` is in a rack that has at least two fewer of them than that of `member`.
fn has_better_place(
    image: &Image,
    member: BrokerId,
    members: &[BrokerId],
    is_usable: impl Fn(&BrokerId) -> bool,
) -> bool {
    let rack = |id: BrokerId| image.broker(id).map(|broker| &broker.rack);
    let count = |id: BrokerId| members.iter().filter(|other| rack(**other) == rack(id)).count();
    let mut free = image.brokers().map(|broker| broker.id).filter(|id| is_usable(id) && !members.contains(id));
    free.any(|other| count(other) + 2 <= count(member))
}
