//! A leader hands over: to the successor that the controller has planned, or to any if it cannot stay.
//!
//! The controller waits for the leader, because only the leader knows which follower has the records that were
//! acknowledged without replication. Any other successor would make it truncate them.

use std::ops::Range;

use super::{Leader, Repair};
use crate::ids::{BrokerId, Offset, PartitionId};
use crate::message::Acks;
use crate::metadata::{Image, Partition};
use crate::time::Instant;

/// The ISR members that could take over from `leader`, in order of preference. There are none unless it is to hand over.
pub(in crate::partition) fn successors(
    image: &Image,
    id: PartitionId,
    leader: BrokerId,
) -> impl Iterator<Item = BrokerId> {
    let led = image.partition(id).filter(|partition| partition.leader == Some(leader));
    let planned = led.and_then(|partition| partition.successor);

    // The planned successor may be the one follower that does not catch up.
    let is_leaving = move |partition: &Partition, broker| {
        !image.takes_records(broker)
            || planned.is_some()
                && (partition.removing.contains(&broker)
                    || image.broker(broker).is_some_and(|broker| broker.is_drained))
    };
    let is_due = planned.is_some() || image.is_disk_full(leader);
    let others =
        led.filter(|partition| is_due && is_leaving(partition, leader)).into_iter().flat_map(move |partition| {
            let replicas = partition.replicas.iter().copied();
            replicas.filter(move |replica| partition.isr.contains(replica) && !is_leaving(partition, *replica))
        });
    planned.into_iter().chain(others)
}

impl Leader {
    /// Proposes a successor, if one is wanted and has caught up. Returns whether there is a proposal to send.
    pub(in crate::partition) fn maybe_propose_successor(
        &mut self,
        now: Instant,
        id: PartitionId,
        image: &Image,
    ) -> bool {
        if !self.state().has_successor && !image.is_disk_full(self.me) {
            return false;
        }

        // An earlier leader may have acknowledged anything below the start of this epoch.
        let needed = self.leader_acked_end.max(self.epoch_start);
        let successor = successors(image, id, self.me)
            .find(|member| self.followers.end_of(*member) >= Some(needed) && !self.repairs.is_damaged(*member));
        successor.is_some_and(|successor| self.maybe_hand_over(now, image, successor))
    }

    /// The offsets that this leader has acknowledged alone, if there are other replicas and those may lack them.
    pub(in crate::partition) fn unreplicated(&self) -> Option<Range<Offset>> {
        let offsets = self.replica.high_watermark..self.leader_acked_end;
        (self.state().replicas.len() > 1 && !offsets.is_empty()).then_some(offsets)
    }

    /// What a new batch waits for. Once a successor is named or the broker stops, the local log is not enough.
    pub(super) fn effective_acks(&self, acks: Acks) -> Acks {
        // If all replicas stop, there is no successor, and the first of the ISR or the ELR to return will lead.
        let may_be_replaced = self.is_stopping && self.state().replicas.len() > 1;
        if acks == Acks::Leader && (self.is_handing_over() || may_be_replaced) { Acks::All } else { acks }
    }

    pub(super) fn is_handing_over(&self) -> bool {
        self.state().has_successor
            || self.proposal().is_some_and(|proposal| matches!(proposal.repair, Some(Repair::HandOver(_))))
    }
}
