//! Which partitions a shard has copies of, as the metadata says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::PartitionsConfig;
use super::replica::{Counting, PartitionState};
use super::throttle::ThrottledSides;
use crate::config::Flush;
use crate::encryption::PartitionKeys;
use crate::ids::{BrokerId, PartitionId, PartitionIndex, ShardId};
use crate::log::LogConfig;
use crate::metadata::{Image, Partition, Topic};

/// A partition that the metadata gives to this shard, led or followed.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// Who has copies, and who leads.
    pub state: PartitionState,
    /// How its log is kept.
    pub log: LogConfig,
    /// What its log is encrypted with, if it is.
    pub keys: Option<PartitionKeys>,
}

impl Assignment {
    /// Those of `partitions` that this shard has a copy of.
    ///
    /// It is asked only for what `Image::partitions_changed_since` names, so that must notice a change of anything that is read here.
    pub fn of(
        image: &Image,
        partitions: &BTreeSet<PartitionId>,
        config: &PartitionsConfig,
    ) -> BTreeMap<PartitionId, Self> {
        let producer_id_expiration_ms = image.producer_id_expiration_ms();
        let assign = |&id: &PartitionId| {
            let topic = image.topic_by_id(id.topic)?;
            let partition =
                topic.partition(id.index).filter(|partition| partition.replicas.contains(&config.broker))?;
            let log = topic.config.log(producer_id_expiration_ms);
            let keys = topic.keys.as_ref().map(|keys| keys.of_partition(id.index));
            Some((id, Self { state: state(config.broker, topic, id.index, partition), log, keys }))
        };
        partitions
            .iter()
            .filter(|id| ShardId::owner_of(**id, config.shards) == config.shard)
            .filter_map(assign)
            .collect()
    }
}

fn state(broker: BrokerId, topic: &Topic, index: PartitionIndex, partition: &Partition) -> PartitionState {
    PartitionState {
        topic: Arc::clone(&topic.name),
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.iter().copied().collect(),
        isr: partition.isr.iter().copied().collect(),
        isr_min: partition.isr_min,
        is_recovering: partition.is_recovering,
        is_cached: partition.is_cached,
        counting: match topic.config.flush {
            Flush::Sync => Counting::Synced,
            Flush::PageCache => Counting::Written,
        },
        throttled: ThrottledSides::of(topic, index, broker),
    }
}
