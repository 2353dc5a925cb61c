//! The partitions of which the metadata assigns a replica to this shard.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::replica::{Counting, PartitionState};
use super::replication::ThrottledSides;
use super::{PartitionsConfig, Tier};
use crate::config::Flush;
use crate::encryption::PartitionKeys;
use crate::ids::{BrokerId, PartitionId, ShardId};
use crate::log::LogConfig;
use crate::metadata::{Image, Partition, Topic};

/// A partition that is assigned to this shard, as leader or follower.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// Its replicas and its leader.
    pub state: PartitionState,
    /// The configuration of its log.
    pub log: LogConfig,
    /// The encryption keys of its log, if it is encrypted.
    pub keys: Option<PartitionKeys>,
}

impl Assignment {
    /// Those of `partitions` that have a replica on this shard.
    ///
    /// This is called only for the partitions that `Image::partitions_changed_since` returns, so that method must
    /// detect a change of anything that is read here.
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
            let direct = config.direct_io.filter(|_| topic.config.flush == Flush::Sync);
            let direct_bytes_min = direct.map(|direct| direct.bytes_min);
            let retention_bytes = topic.retention_bytes(id.index);
            let offset_floor = image.last_restore().offset_floor(&topic.name);
            let log = LogConfig {
                direct_bytes_min,
                offset_floor,
                retention_bytes,
                ..topic.config.log(producer_id_expiration_ms)
            };
            let keys = topic.keys.as_ref().map(|keys| keys.of_partition(id.index));
            Some((id, Self { state: state(image, config.broker, topic, id, partition), log, keys }))
        };
        partitions
            .iter()
            .filter(|id| ShardId::owner_of(**id, config.shards) == config.shard)
            .filter_map(assign)
            .collect()
    }
}

fn state(image: &Image, broker: BrokerId, topic: &Topic, id: PartitionId, partition: &Partition) -> PartitionState {
    PartitionState {
        topic: Arc::clone(&topic.name),
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        replicas: partition.replicas.iter().copied().collect(),
        isr: partition.isr.iter().copied().collect(),
        isr_min: partition.isr_min,
        is_recovering: partition.is_recovering,
        has_witness: partition.unverified.iter().any(|replica| !partition.elr.contains(replica)),
        is_cached: partition.is_cached,
        elects_outside_isr: !partition.elr.is_empty() || topic.config.unclean_leader_election_enable,
        has_successor: partition.successor.is_some(),
        counting: match topic.config.flush {
            Flush::Sync => Counting::Synced,
            Flush::PageCache => Counting::Written,
        },
        throttled: ThrottledSides::of(topic, id.index, broker),
        tier: topic.config.tier.map(|config| Box::new(Tier { config, pointer: image.remote_log(id).cloned() })),
    }
}
