//! A replica's report of its log, by which the controller compares replicas that may have lost their last write.

use highwater_wire::alter_partition::{LogRange, PartitionData};

use crate::ids::{BrokerId, Offset, PartitionId};
use crate::metadata::Partition;
use crate::partition::replicas::Replicas;

/// The report for a partition without a leader. `None` if it must wait: the replica may be elected for what it reports,
/// so all of that must be durable.
pub(super) fn report(
    broker: BrokerId,
    id: PartitionId,
    partition: &Partition,
    replicas: &mut Replicas,
) -> Option<PartitionData> {
    let log = match replicas.followers.get(&id).map(|follower| &follower.replica.log) {
        Some(log) if log.synced_offset() < log.end_offset() || !log.is_start_synced() => {
            replicas.syncs.mark_dirty(id);
            return None;
        }
        Some(log) => LogRange {
            start_offset: replicas.followers[&id].replica.start_offset().0,
            end_offset: log.end_offset().0,
            last_epoch: log.epoch_at(Offset(log.end_offset().0 - 1)).map_or(-1, |epoch| epoch.0),
        },
        None if partition.elr.contains(&broker) => return None,
        // The election does not wait for a replica that has no open log, and need not be complete.
        None => LogRange { end_offset: 0, ..LogRange::default() },
    };

    Some(PartitionData {
        partition_index: id.index.0,
        leader_epoch: partition.leader_epoch.0,
        partition_epoch: partition.partition_epoch.0,
        log,
        ..PartitionData::default()
    })
}
