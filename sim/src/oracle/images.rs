//! Checks the committed metadata images of all brokers.
//!
//! Properties:
//! * **ImagesAgree**: all images at one offset are equal, across brokers and incarnations: each is the result of a
//!   prefix of the metadata log.
//! * **ImagesGrow**: within one incarnation of a broker, the image offset never decreases.
//! * **LeaderInIsr**: a leader is in the ISR.
//! * **FencedInNoIsr**: a fenced broker is in no ISR.
//! * **ForgottenInNoElr**: an unregistered broker is in no ELR.
//! * **MinimumAsSet**: a partition's minimum ISR size is its topic's `min.insync.replicas` at the same offset, capped
//!   by the number of replicas before and after a reassignment.
//! * **EpochsGrow**: a partition's epochs never decrease, and a leader epoch has one leader at most.
//!
//! Deliberately absent: images that were applied but not published, and the images that shards have adopted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_core::config::Flush;
use highwater_core::config::SCHEMAS_TOPIC;
use highwater_core::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use highwater_core::metadata::record::Record;
use highwater_core::metadata::{Broker, Image, OFFSETS_TOPIC, Partition, TRANSACTIONS_TOPIC, Topic};

use super::Violation;

/// Every committed image that was ever shown.
#[derive(Debug, Default)]
pub struct Images {
    by_offset: BTreeMap<Offset, Shown>,
    /// The incarnation and offset of each broker's last image.
    shown: BTreeMap<usize, (u64, Offset)>,
    epochs: BTreeMap<PartitionId, Epochs>,
    /// Partitions that other brokers have, or are to have, than at first.
    moved: BTreeSet<PartitionId>,
    /// Partition transitions that have not been counted yet.
    turns: Vec<&'static str>,
    /// Whether any broker has lost its disk.
    has_lost_disk: bool,
    /// Brokers that an operator has tried to unregister.
    forgotten: BTreeSet<usize>,
}

/// An image, and its representation as records.
#[derive(Debug)]
struct Shown {
    image: Arc<Image>,
    records: Vec<Record>,
}

/// The epochs of one partition, as far as they are known.
#[derive(Debug)]
struct Epochs {
    /// The partition in the newest image.
    newest: Partition,
    leaders: BTreeMap<LeaderEpoch, BrokerId>,
}

impl Images {
    /// An incarnation of a broker has published an image.
    ///
    /// # Errors
    /// The first violated property.
    pub fn show(&mut self, broker: usize, incarnation: u64, image: &Arc<Image>) -> Result<(), Violation> {
        let offset = image.offset();
        if let Some((_, before)) =
            self.shown.insert(broker, (incarnation, offset)).filter(|(known, _)| *known == incarnation)
            && before > offset
        {
            let witness =
                format!("broker {} published the metadata image at {offset} after the one at {before}", broker + 1);
            return Err(Violation { property: "ImagesGrow", witness });
        }
        if let Some(known) = self.by_offset.get(&offset) {
            return agree(known, image, broker);
        }
        let is_newest = self.by_offset.last_key_value().is_none_or(|(newest, _)| *newest < offset);
        self.by_offset.insert(offset, Shown { image: Arc::clone(image), records: image.to_records() });
        if is_newest { self.look_into(image) } else { Ok(()) }
    }

    /// Takes the partition transitions seen since the last call.
    pub fn take_turns(&mut self) -> Vec<&'static str> {
        std::mem::take(&mut self.turns)
    }

    /// The newest of them.
    pub fn newest(&self) -> Option<&Arc<Image>> {
        self.by_offset.last_key_value().map(|(_, shown)| &shown.image)
    }

    /// The last one that a broker has published.
    pub fn of_broker(&self, broker: usize) -> Option<&Image> {
        let (_, offset) = self.shown.get(&broker)?;
        Some(&self.by_offset.get(offset)?.image)
    }

    /// Whether a broker was active in every image from an offset on.
    pub fn was_active_since(&self, broker: usize, offset: Offset) -> bool {
        let before = self.by_offset.range(..offset).next_back();
        before.into_iter().chain(self.by_offset.range(offset..)).all(|(_, shown)| shown.image.is_active(id_of(broker)))
    }

    /// The metadata offset that an incarnation of a broker has published.
    pub fn shown_by(&self, broker: usize, incarnation: u64) -> Option<Offset> {
        self.shown.get(&broker).filter(|(known, _)| *known == incarnation).map(|(_, offset)| *offset)
    }

    /// The directory that a broker has registered last.
    pub fn directory_of(&self, broker: usize) -> Option<u128> {
        Some(self.newest()?.broker(id_of(broker))?.directory_id)
    }

    /// The epoch in which a broker has registered last.
    pub fn epoch_of(&self, broker: usize) -> Option<i64> {
        Some(self.newest()?.broker(id_of(broker))?.epoch)
    }

    /// Whether a partition has another complete replica, a minimum ISR above one, and `flush` set to sync.
    pub fn can_spare_replica(&self, broker: usize, partition: PartitionId) -> bool {
        let id = id_of(broker);
        let is_spare = |image: &Image| {
            let (topic, row) = (image.topic_by_id(partition.topic)?, image.partition(partition)?);
            let has_others = row.isr.iter().chain(&row.elr).any(|member| *member != id);
            Some(topic.config.flush == Flush::Sync && row.isr_min > 1 && has_others)
        };
        self.newest().and_then(|image| is_spare(image)).unwrap_or(false)
    }

    /// Whether each partition of a broker either has another complete replica or has no other replica at all. With
    /// several `brokers` an internal topic never counts as single: it may gain empty replicas before the broker is
    /// back.
    pub fn can_doubt(&self, broker: usize, brokers: usize) -> bool {
        let Some(newest) = self.newest() else { return false };
        let id = id_of(broker);
        let may_grow = |topic: &str| brokers > 1 && [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC].contains(&topic);
        let is_alone = |topic: &str, row: &Partition| row.replicas == [id] && !may_grow(topic);
        let has_others = |row: &Partition| row.isr.iter().chain(&row.elr).any(|member| *member != id);
        let mut rows = newest.partitions().filter(|(_, _, row)| row.replicas.contains(&id));
        rows.all(|(topic, _, row)| is_alone(&topic.name, row) || row.isr_min > 1 && has_others(row))
    }

    /// Whether a broker is in sync wherever it has a replica, on another disk than the one that it has lost.
    pub fn has_everything(&self, broker: usize, lost: Option<u128>) -> bool {
        let Some(newest) = self.newest() else { return false };
        let (id, mut partitions) = (id_of(broker), newest.topics().flat_map(|topic| topic.partitions()));
        self.directory_of(broker) != lost
            && partitions.all(|(_, row)| !row.replicas.contains(&id) || row.isr.contains(&id))
    }

    /// Whether every partition of a broker with a minimum ISR above one has another complete replica. A new partition
    /// may be in sync on one broker only.
    pub fn can_spare(&self, broker: usize) -> bool {
        let Some(newest) = self.newest() else { return false };
        let id = id_of(broker);
        let has_others = |row: &Partition| row.isr.iter().chain(&row.elr).any(|member| *member != id);
        newest.partitions().all(|(_, _, row)| row.isr_min == 1 || !row.replicas.contains(&id) || has_others(row))
    }

    /// Whether other brokers have a partition, or were to have it, than at first.
    pub fn has_moved(&self, partition: PartitionId) -> bool {
        self.moved.contains(&partition)
    }

    /// Whether these brokers hold a minimum ISR's worth of a partition's replicas, including a complete one.
    pub fn has_enough(&self, partition: Option<PartitionId>, brokers: &BTreeSet<usize>) -> bool {
        let row = partition.and_then(|id| self.newest()?.partition(id));
        let are_there = |replicas: &[BrokerId]| {
            let there = replicas.iter().filter(|replica| brokers.iter().any(|index| id_of(*index) == **replica));
            there.count()
        };
        row.is_some_and(|row| are_there(&row.replicas) >= row.isr_min && are_there(&row.isr) + are_there(&row.elr) > 0)
    }

    /// Describes what keeps the cluster from being fully recovered: a broker without the newest image, or a partition
    /// without a leader or with a replica out of sync.
    pub fn is_lacking(&self, brokers: usize) -> Option<String> {
        let Some(newest) = self.newest() else { return Some("no broker has published a metadata image".to_owned()) };
        let behind = |broker: &usize| self.shown.get(broker).is_none_or(|(_, offset)| *offset != newest.offset());
        if let Some(broker) = (0..brokers).find(behind) {
            return Some(format!("broker {} has not published the metadata image at {}", broker + 1, newest.offset()));
        }
        let is_whole = |row: &Partition| {
            row.leader.is_some()
                && row.isr.len() == row.replicas.len()
                && !row.is_reassigning()
                && row.successor.is_none()
                && !is_to_leave(newest, row)
        };
        let lacking = newest.partitions().find(|(_, _, row)| !is_whole(row) && !self.may_be_lost(row));
        lacking.map(|(topic, index, row)| format!("{}/{index} is {row:?}", topic.name))
    }

    /// Whether a partition with a minimum ISR of one has legitimately lost its last replica, to a lost disk or a late
    /// request that unregistered its broker.
    fn may_be_lost(&self, row: &Partition) -> bool {
        let is_forgotten = || self.forgotten.iter().any(|broker| row.replicas == [id_of(*broker)]);
        (self.has_lost_disk || is_forgotten()) && row.isr_min == 1 && row.isr.is_empty() && row.elr.is_empty()
    }

    /// An operator tries to unregister a broker. If it returns, it is a new quorum member and does not know which
    /// partitions it lost.
    pub fn forget_asked(&mut self, broker: BrokerId) {
        self.forgotten.insert(broker.0 as usize - 1);
    }

    /// Whether an operator has tried to unregister a broker.
    pub fn may_be_forgotten(&self, broker: usize) -> bool {
        self.forgotten.contains(&broker)
    }

    /// A broker has lost its disk.
    pub fn disk_lost(&mut self) {
        self.has_lost_disk = true;
    }

    /// Checks every partition of the newest image.
    fn look_into(&mut self, image: &Image) -> Result<(), Violation> {
        for topic in image.topics() {
            for (index, partition) in topic.partitions() {
                let id = PartitionId { topic: topic.id, index };
                leads_in_sync(id, partition)?;
                is_unfenced_in_sync(image, id, partition)?;
                is_eligible_known(image, id, partition)?;
                has_minimum(topic, id, partition)?;
                let epochs = self.epochs.entry(id).or_insert_with(|| Epochs::of(partition));
                self.turns.extend(epochs.turns(partition));
                if partition.is_reassigning() || partition.replicas != epochs.newest.replicas {
                    self.moved.insert(id);
                }
                epochs.follow(id, partition)?;
            }
        }
        Ok(())
    }
}

fn id_of(broker: usize) -> BrokerId {
    BrokerId(broker as i32 + 1)
}

/// Whether a partition has a replica on a drained broker that another broker could take.
fn is_to_leave(image: &Image, row: &Partition) -> bool {
    let is_free = |broker: &Broker| !broker.is_drained && !row.replicas.contains(&broker.id);
    let is_drained = |replica: &BrokerId| image.broker(*replica).is_some_and(|broker| broker.is_drained);
    row.replicas.iter().any(is_drained) && image.brokers().any(is_free)
}

fn agree(known: &Shown, image: &Image, broker: usize) -> Result<(), Violation> {
    let ours = image.to_records();
    if known.records == ours {
        return Ok(());
    }
    let differs = known.records.iter().zip(&ours).find(|(theirs, ours)| theirs != ours);
    let offset = image.offset();
    let witness = format!(
        "broker {} published a different metadata image at {offset} than was published before: {differs:?}",
        broker + 1
    );
    Err(Violation { property: "ImagesAgree", witness })
}

fn leads_in_sync(id: PartitionId, partition: &Partition) -> Result<(), Violation> {
    let holds = partition.leader.is_none_or(|leader| partition.isr.contains(&leader))
        && partition.isr.iter().all(|member| partition.replicas.contains(member));
    match holds {
        true => Ok(()),
        false => Err(Violation { property: "LeaderInIsr", witness: format!("partition {id} is {partition:?}") }),
    }
}

fn is_unfenced_in_sync(image: &Image, id: PartitionId, partition: &Partition) -> Result<(), Violation> {
    match partition.isr.iter().find(|member| !image.is_unfenced(**member)) {
        None => Ok(()),
        Some(member) => Err(Violation {
            property: "FencedInNoIsr",
            witness: format!("broker {member} is fenced, but is in the ISR of partition {id}: {partition:?}"),
        }),
    }
}

fn has_minimum(topic: &Topic, id: PartitionId, partition: &Partition) -> Result<(), Violation> {
    let most = partition.replicas_before().count().min(partition.replicas_after().count());
    let wanted = topic.configs.get("min.insync.replicas").and_then(|value| value.parse::<usize>().ok());
    let holds = partition.isr_min <= most && wanted.is_none_or(|wanted| partition.isr_min == wanted.min(most));
    match holds {
        true => Ok(()),
        false => Err(Violation {
            property: "MinimumAsSet",
            witness: format!(
                "partition {id} has the wrong minimum ISR for {wanted:?} and {most} replicas: {partition:?}"
            ),
        }),
    }
}

fn is_eligible_known(image: &Image, id: PartitionId, partition: &Partition) -> Result<(), Violation> {
    match partition.elr.iter().find(|member| image.broker(**member).is_none()) {
        None => Ok(()),
        Some(member) => Err(Violation {
            property: "ForgottenInNoElr",
            witness: format!("broker {member} is not registered, but is in the ELR of partition {id}: {partition:?}"),
        }),
    }
}

impl Epochs {
    fn of(partition: &Partition) -> Self {
        Self { newest: partition.clone(), leaders: BTreeMap::new() }
    }

    /// The rare transitions that a partition goes through in this step.
    fn turns(&self, now: &Partition) -> impl Iterator<Item = &'static str> {
        let before = &self.newest;
        let is_below = |row: &Partition| row.isr.len() < row.isr_min;
        let ended = before.is_reassigning() && !now.is_reassigning();
        let is_where_it_was = now.replicas.iter().all(|replica| !before.adding.contains(replica));
        let takes_over = now.leader.filter(|_| now.leader != before.leader);
        let turns = [
            (!is_below(before) && is_below(now), "ISR below its minimum"),
            (before.leader.is_some() && now.leader.is_none(), "partition without a leader"),
            (ended && !is_where_it_was, "partition reassigned"),
            (ended && is_where_it_was, "reassignment cancelled"),
            (before.successor.is_some() && takes_over == before.successor, "leader handed over"),
            (before.leader.is_some() && takes_over.is_some(), "leader changed"),
            (takes_over.is_some_and(|leader| before.elr.contains(&leader)), "eligible leader elected"),
        ];
        turns.into_iter().filter(|(happens, _)| *happens).map(|(_, name)| name)
    }

    fn follow(&mut self, id: PartitionId, partition: &Partition) -> Result<(), Violation> {
        let epochs = |row: &Partition| (row.leader_epoch, row.partition_epoch);
        let (before, now) = (epochs(&self.newest), epochs(partition));
        if before != now {
            self.newest = partition.clone();
        }
        let goes_back = now.0 < before.0 || now.1 < before.1;
        let led_by = partition.leader.map(|leader| *self.leaders.entry(now.0).or_insert(leader));
        match goes_back || led_by != partition.leader {
            false => Ok(()),
            true => Err(Violation {
                property: "EpochsGrow",
                witness: format!("partition {id} was at {before:?}, led by {led_by:?}; now it is {partition:?}"),
            }),
        }
    }
}
