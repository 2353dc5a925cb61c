//! Which of a broker's replicas are on its disk at startup.
//!
//! A replica has lost its log if its directory is gone although its recovery point shows that it held records. It must
//! not count as complete: if it were elected, complete replicas would truncate to match it. The broker reports such
//! replicas when it registers.
//!
//! If the data directory is not the registered one, or cannot be trusted, none of its replicas counts as complete. A
//! partition without other replicas is still served from it, since there is no better one to wait for.
//!
//! A damaged WAL makes the directory untrusted. If a partition has no other replica, the loss would be final, so the
//! broker does not start until an operator has accepted that by discarding the recovery points.
//!
//! Deliberately absent: checking the logs for corruption, which log recovery does.

use std::collections::BTreeSet;
use std::io;

use highwater_storage::directory;

use crate::disk::{Disk, LogPath};
use crate::event::Event;
use crate::ids::{BrokerId, PartitionId};
use crate::limits::{LOST_REPLICAS_MAX, SOLE_REPLICAS_MAX};
use crate::log::RecoveryPoints;
use crate::metadata::{Image, METADATA_PARTITION};
use crate::outbox::Halt;
use crate::wal::Findings;

/// The partition directories found at startup, compared with those that the recovery points expect.
#[derive(Debug)]
pub(super) struct Inventory {
    /// The partitions that have a directory.
    present: BTreeSet<PartitionId>,
    /// The partitions that have no directory, although their recovery points show that they held records.
    missing: BTreeSet<PartitionId>,
    /// The partitions whose directories the broker itself had renamed for deletion before it crashed. They count as
    /// missing, but cause no warning.
    set_aside: BTreeSet<PartitionId>,
}

impl Inventory {
    /// Compares the partition directories with the recovery points of all shards.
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

    /// The replicas that have lost their logs; `None` if there are too many to report individually.
    ///
    /// A missing partition that the image does not assign to this broker was usually removed long ago. But the image
    /// may be slightly older than the one that the broker last used, so these are reported too, up to the limit. The
    /// controller ignores those that are not assigned to this broker.
    pub fn lost(&self, image: &Image, broker: BrokerId) -> Option<BTreeSet<PartitionId>> {
        let is_unknown = image.cluster_id().is_empty();
        let (placed, others): (BTreeSet<_>, BTreeSet<_>) =
            self.missing.iter().copied().partition(|id| is_unknown || is_placed(image, *id, broker));
        let remaining = LOST_REPLICAS_MAX.checked_sub(placed.len())?;
        Some(placed.into_iter().chain(others.into_iter().take(remaining)).collect())
    }

    /// The present replicas that are their partitions' only ones according to `image`. Empty if the image has this
    /// directory registered.
    pub fn sole(&self, image: &Image, broker: BrokerId, directory_id: u128) -> BTreeSet<PartitionId> {
        if image.broker(broker).is_some_and(|broker| broker.directory_id == directory_id) {
            return BTreeSet::new();
        }
        let has_others = |id: &PartitionId| image.partition(*id).is_some_and(|row| row.replicas != [broker]);
        self.present.iter().copied().filter(|id| !has_others(id)).take(SOLE_REPLICAS_MAX).collect()
    }

    /// Whether a directory that is otherwise trusted still is, given its WAL.
    ///
    /// # Errors
    /// The WAL is damaged, and a partition has no other replica.
    pub fn trusts_wal(&self, wal: &Findings, image: &Image, broker: BrokerId) -> Result<bool, Halt> {
        let Some(damage) = &wal.damage else { return Ok(true) };
        // In a cluster the image may lack the newest topics, whose commit this node learns only from the others.
        let is_alone = image.brokers().all(|other| other.id == broker);
        let is_sole = |id: PartitionId| image.partition(id).map_or(is_alone, |row| row.replicas == [broker]);
        match self.present.iter().filter(|id| is_sole(**id)).count() {
            0 => Ok(false),
            count => Err(Halt::Damaged(format!(
                "{damage}; acknowledged records may be lost, and {count} of this broker's partitions have no other \
                 replica; restore the file, or accept the loss: move the directory recovery-points away and restart, \
                 which replays the intact part of the WAL"
            ))),
        }
    }

    /// The warnings to report. `is_suspect` says that the directory's contents cannot be trusted.
    pub fn events(&self, image: &Image, broker: BrokerId, is_suspect: bool) -> Vec<Event> {
        let suspect = (is_suspect && !self.present.is_empty()).then_some(Event::DirectoryUntrusted);
        let placed = self.missing.difference(&self.set_aside).filter(|id| is_placed(image, **id, broker));
        let event = |id: &PartitionId| {
            let topic = image.topic_by_id(id.topic)?;
            let has_others = topic.partition(id.index)?.replicas.len() > 1;
            Some(Event::ReplicaLost { partition: *id, topic: topic.name.to_string(), has_others })
        };
        suspect.into_iter().chain(placed.filter_map(event).take(LOST_REPLICAS_MAX)).collect()
    }
}

/// The events for what startup has found in the WAL.
pub(super) fn wal_events(wal: &Findings, has_kept_page_cache: bool) -> impl Iterator<Item = Event> + use<> {
    let restored = (wal.lacking_bytes > 0).then_some(Event::Restored { bytes: wal.lacking_bytes });
    let is_unverified = wal.shows_lost_writes() || wal.was_in_use && !has_kept_page_cache;
    let warning = match &wal.damage {
        Some(damage) => Some(Event::WalDamaged { reason: damage.to_string() }),
        None => is_unverified.then_some(Event::WalEndUnverified { is_torn: wal.is_torn }),
    };
    restored.into_iter().chain(warning)
}

fn is_placed(image: &Image, id: PartitionId, broker: BrokerId) -> bool {
    image.partition(id).is_some_and(|partition| partition.replicas.contains(&broker))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::BrokerConfig;
    use crate::controller::{Controller, Registration, Request};
    use crate::ids::{Incarnation, Offset, PartitionIndex, ShardId, TopicId};
    use crate::replicated::StateMachine as _;
    use crate::time::Now;
    use crate::wal::Damage;

    /// An image with these brokers and no topic.
    fn image_of(brokers: &[i32]) -> Arc<Image> {
        let config = Arc::new(BrokerConfig::default());
        let mut controller = Controller::new(Arc::clone(&config));
        let register = |id: &i32| {
            Request::Register(Registration { broker: BrokerId(*id), ..Registration::new(&config, Incarnation(1), 1) })
        };
        let bootstrap = Request::Bootstrap { cluster_id: "test".to_owned(), founder: None };
        let mut offsets = (0..).map(Offset);
        for request in [bootstrap].into_iter().chain(brokers.iter().map(register)) {
            for record in &controller.decide(Now::default(), &request).records {
                controller.apply(offsets.next().unwrap(), record);
            }
        }
        Arc::clone(controller.image())
    }

    /// A broker loses power before it knows that its newest topic is committed, and its WAL is damaged. It must not
    /// take the topic for one without other replicas, and wait for an operator.
    #[test]
    fn a_topic_that_the_image_lacks_keeps_only_a_single_broker_from_starting_with_a_damaged_wal() {
        let present = [PartitionId { topic: TopicId(7), index: PartitionIndex(0) }].into();
        let inventory = Inventory { present, missing: BTreeSet::new(), set_aside: BTreeSet::new() };
        let wal = Findings { damage: Some(Damage::Missing(ShardId(1))), ..Findings::default() };
        let trusts = |brokers| inventory.trusts_wal(&wal, &image_of(brokers), BrokerId(1));
        assert!(matches!(trusts(&[1, 2]), Ok(false)));
        assert!(matches!(trusts(&[1]), Err(Halt::Damaged(_))));
    }
}
