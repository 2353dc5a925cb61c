//! Checks what brokers leave on their disks.
//!
//! Properties:
//! * **NothingLeftBehind**: in the end no disk holds a partition that its broker once knew and is no longer assigned.
//!   An unregistered broker returns as a new quorum member, and is exempt. So is a partition that has left while its
//!   broker had no metadata log.

use std::collections::BTreeSet;

use highwater_core::Disk;
use highwater_core::disk::LogPath;
use highwater_core::ids::{BrokerId, PartitionId};
use highwater_core::log::RecoveryPoints;
use highwater_core::partition::directory;

use crate::broker::Broker;
use crate::disk::SimDisk;
use crate::oracle::{Oracle, Violation};

/// Judges what is on the disks when all brokers have stopped.
pub fn judge_remains(brokers: &[Broker], oracle: &mut Oracle) {
    let Some(newest) = oracle.newest_image() else { return };
    let known = brokers.iter().enumerate().filter(|(index, _)| !oracle.may_be_forgotten(*index));
    for (index, broker) in known {
        let id = BrokerId(index as i32 + 1);
        let has_left =
            |partition: &PartitionId| newest.partition(*partition).is_none_or(|row| !row.replicas.contains(&id));
        let kept = known_partitions(&mut broker.disk.clone());
        if let Some(partition) = kept.difference(&broker.orphans).copied().find(has_left) {
            let witness =
                format!("broker {id} keeps a directory of partition {partition}, which is no longer assigned to it");
            return oracle.violate(Violation { property: "NothingLeftBehind", witness });
        }
    }
}

/// A broker has reported a directory that its metadata does not know.
pub fn note_stray(broker: &mut Broker, path: &str) {
    if broker.is_rejoining {
        broker.orphans.extend(path.rsplit('/').next().and_then(directory::parse));
    }
}

/// The partitions on a disk that have a recovery point above zero.
fn known_partitions(disk: &mut SimDisk) -> BTreeSet<PartitionId> {
    let entries = disk.list(&LogPath::root().join(directory::PARTITIONS)).unwrap_or_default();
    let kept = entries.iter().filter(|entry| !directory::is_deleted(&entry.name));
    let kept: BTreeSet<PartitionId> = kept.filter_map(|entry| directory::parse(&entry.name)).collect();
    let known = RecoveryPoints::read(disk).unwrap_or_default();
    known.into_iter().filter(|(id, point)| point.0 > 0 && kept.contains(id)).map(|(id, _)| id).collect()
}
