//! A leader with a full disk names a successor.
//!
//! The controller leaves that to the leader, because only the leader knows which follower has the records that were
//! acknowledged without replication. Any other successor would make it truncate them.

use super::{Leader, Repair};
use crate::ids::{BrokerId, PartitionId};
use crate::message::Acks;
use crate::metadata::Image;
use crate::time::Instant;

/// The ISR members that could take over from `leader`, in order of preference. There are none unless its disk is full.
pub(in crate::partition) fn successors(
    image: &Image,
    id: PartitionId,
    leader: BrokerId,
) -> impl Iterator<Item = BrokerId> {
    let partition = image.is_disk_full(leader).then(|| image.partition(id)).flatten();
    let led = partition.filter(|partition| partition.leader == Some(leader));
    led.into_iter()
        .flat_map(|partition| partition.replicas.iter().copied().filter(|replica| partition.isr.contains(replica)))
        .filter(|member| image.takes_records(*member))
}

impl Leader {
    /// Proposes a successor if this broker's disk is full. Returns whether there is a proposal to send.
    pub(in crate::partition) fn maybe_leave_full_disk(&mut self, now: Instant, id: PartitionId, image: &Image) -> bool {
        // An earlier leader may have acknowledged anything below the start of this epoch.
        let needed = self.leader_acked_end.max(self.epoch_start);
        let successor = successors(image, id, self.me)
            .find(|member| self.followers.end_of(*member) >= Some(needed) && !self.repairs.is_damaged(*member));
        successor.is_some_and(|successor| self.maybe_hand_over(now, image, successor))
    }

    /// What a new batch waits for. Once a successor is named, the local log is not enough.
    pub(super) fn effective_acks(&self, acks: Acks) -> Acks {
        let is_leaving = self.proposal().is_some_and(|proposal| matches!(proposal.repair, Some(Repair::HandOver(_))));
        if is_leaving && acks == Acks::Leader { Acks::All } else { acks }
    }
}
