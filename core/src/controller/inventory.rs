//! What of a broker's replicas is on its disk when it starts.
//!
//! A replica whose directory is gone, although its recovery point says that it held something, has lost its log: it must not
//! count as complete, be elected, and have whole copies cut to what it has. The broker tells that when it registers.
//!
//! Where the data directory is not the one that the controller knows, or nobody can vouch for it, none of its replicas
//! counts as complete. But a partition that has no other replica is served from what is there: to wait for a better one
//! would be in vain.
//!
//! Deliberately absent: whether the logs are whole, which their recovery finds out.

use std::collections::BTreeSet;
use std::io;

use crate::disk::{Disk, LogPath};
use crate::event::Event;
use crate::ids::{BrokerId, PartitionId};
use crate::limits::{LOST_REPLICAS_MAX, SOLE_REPLICAS_MAX};
use crate::log::RecoveryPoints;
use crate::metadata::{Image, METADATA_PARTITION};
use crate::partition::directory;

/// See the module's head.
#[derive(Debug)]
pub(super) struct Inventory {
    /// The partitions that have a directory.
    present: BTreeSet<PartitionId>,
    /// The partitions that have none, although it is claimed that their logs held something.
    missing: BTreeSet<PartitionId>,
    /// The partitions whose directories the broker itself had put aside when it died. They count as missing, but are no cause for alarm.
    set_aside: BTreeSet<PartitionId>,
}

impl Inventory {
    /// Looks at the partitions' directories, beside the recovery points of all shards.
    pub fn take(disk: &dyn Disk, points: &RecoveryPoints) -> io::Result<Self> {
        let entries = match disk.list(&LogPath::root().join(directory::PARTITIONS)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        let [present, set_aside] = [false, true].map(|is_deleted| -> BTreeSet<_> {
            let alike = entries.iter().filter(|entry| directory::is_deleted(&entry.name) == is_deleted);
            alike.filter_map(|entry| directory::parse(&entry.name)).collect()
        });
        let missing = points.claimed().filter(|id| *id != METADATA_PARTITION && !present.contains(id)).collect();
        Ok(Self { present, missing, set_aside })
    }

    /// Whether no partition has a directory.
    pub fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    /// The replicas that have lost their logs; none if they are more than can be told one by one.
    ///
    /// What is missing of partitions that the image does not place here has left long ago, as a rule, and nobody wrote that
    /// down. But the image may be a little older than what the broker had worked by, so they are told too, as far as there is
    /// room: a controller that does not place them here does nothing about them.
    pub fn lost(&self, image: &Image, broker: BrokerId) -> Option<BTreeSet<PartitionId>> {
        let is_unknown = image.cluster_id().is_empty();
        let (placed, others): (BTreeSet<_>, BTreeSet<_>) =
            self.missing.iter().copied().partition(|id| is_unknown || is_placed(image, *id, broker));
        let remaining = LOST_REPLICAS_MAX.checked_sub(placed.len())?;
        Some(placed.into_iter().chain(others.into_iter().take(remaining)).collect())
    }

    /// The replicas that are there and have no others beside them, as far as this image tells: to be told if it does not know
    /// this directory.
    pub fn sole(&self, image: &Image, broker: BrokerId, directory_id: u128) -> BTreeSet<PartitionId> {
        if image.broker(broker).is_some_and(|broker| broker.directory_id == directory_id) {
            return BTreeSet::new();
        }
        let has_others = |id: &PartitionId| image.partition(*id).is_some_and(|row| row.replicas != [broker]);
        self.present.iter().copied().filter(|id| !has_others(id)).take(SOLE_REPLICAS_MAX).collect()
    }

    /// What people should hear of it; `is_suspect` says that nobody can vouch for what is there.
    pub fn events(&self, image: &Image, broker: BrokerId, is_suspect: bool) -> Vec<Event> {
        let suspect = (is_suspect && !self.present.is_empty()).then_some(Event::DirectoryDoubted);
        let placed = self.missing.difference(&self.set_aside).filter(|id| is_placed(image, **id, broker));
        let event = |id: &PartitionId| {
            let topic = image.topic_by_id(id.topic)?;
            let has_others = topic.partition(id.index)?.replicas.len() > 1;
            Some(Event::ReplicaLost { partition: *id, topic: topic.name.to_string(), has_others })
        };
        suspect.into_iter().chain(placed.filter_map(event).take(LOST_REPLICAS_MAX)).collect()
    }
}

fn is_placed(image: &Image, id: PartitionId, broker: BrokerId) -> bool {
    image.partition(id).is_some_and(|partition| partition.replicas.contains(&broker))
}
