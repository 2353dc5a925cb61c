//! Checks each single decision of the controller. A wrong step is caught at once, whereas it would lose a record only
//! with further faults.
//!
//! Properties:
//! * **IsrAsProposed**: a broker joins an ISR only if the leader proposed this incarnation of it, for this partition
//!   epoch (KIP-497, KIP-903).
//! * **MovedWhenInSync**: a reassignment completes with all new replicas in sync.
//! * **RivalRefused**: an unfenced broker keeps its id against a process with another data directory.
//!
//! Deliberately absent: decisions that were committed together, so that no broker published the image between them.

use std::collections::BTreeSet;

use highwater_core::ids::{BrokerId, PartitionEpoch, PartitionId};
use highwater_core::metadata::{Image, Partition};
use highwater_core::partition::ReplicaView;

use super::Violation;

/// The checker of the controller's individual decisions.
#[derive(Debug, Default)]
pub struct Decisions {
    /// Every new member that was ever proposed, with its broker epoch.
    proposed: BTreeSet<(PartitionId, PartitionEpoch, BrokerId, i64)>,
}

impl Decisions {
    /// Records a leader's ISR proposal. Returns the brokers that it had not proposed before.
    pub fn look(&mut self, view: &ReplicaView<'_>) -> Vec<usize> {
        let new = view.proposed.into_iter().flatten().filter(|(member, epoch)| {
            !view.state.isr.contains(member)
                && self.proposed.insert((view.partition, view.state.partition_epoch, **member, **epoch))
        });
        new.map(|(member, _)| member.0 as usize - 1).collect()
    }

    /// Judges the step from one image to another, if it is one decision.
    ///
    /// # Errors
    /// The first property that does not hold.
    pub fn judge(&self, before: &Image, after: &Image) -> Result<(), Violation> {
        if before.offset().advanced(1) != after.offset() {
            return Ok(());
        }
        for (topic, index, row) in after.partitions() {
            let id = PartitionId { topic: topic.id, index };
            let Some(was) = before.partition(id) else { continue };
            let unproposed = self
                .unproposed(after, id, was, row)
                .map(|broker| ("IsrAsProposed", broker, "joined the ISR without a proposal"));
            let early = moved_to_early(was, row)
                .map(|broker| ("MovedWhenInSync", broker, "is out of sync at the end of its reassignment"));
            if let Some((property, broker, what)) = unproposed.or(early) {
                let witness = format!("broker {broker}, partition {id}: the replica {what}: {was:?} becomes {row:?}");
                return Err(Violation { property, witness });
            }
        }
        has_no_rival(before, after)
    }

    /// A new member of the ISR that was neither proposed nor elected.
    fn unproposed(&self, image: &Image, id: PartitionId, was: &Partition, row: &Partition) -> Option<BrokerId> {
        let is_proposed = |member| {
            image
                .broker(member)
                .is_some_and(|broker| self.proposed.contains(&(id, was.partition_epoch, member, broker.epoch)))
        };
        row.isr
            .iter()
            .copied()
            .find(|&member| !was.isr.contains(&member) && row.leader != Some(member) && !is_proposed(member))
    }
}

/// A new replica that is out of sync although its reassignment has completed.
fn moved_to_early(was: &Partition, row: &Partition) -> Option<BrokerId> {
    row.replicas_before().find(|replica| was.replicas_before().all(|old| old != *replica) && !row.isr.contains(replica))
}

fn has_no_rival(before: &Image, after: &Image) -> Result<(), Violation> {
    // The controller's own broker is never fenced, and knows that it has no rival.
    for broker in after.brokers().filter(|broker| broker.is_fenced) {
        if before.broker(broker.id).is_some_and(|was| !was.is_fenced && was.directory_id != broker.directory_id) {
            let witness = format!("broker {} is not fenced, but its id was given to another data directory", broker.id);
            return Err(Violation { property: "RivalRefused", witness });
        }
    }
    Ok(())
}
