//! Decides where a subscriber without `auto.offset.reset` starts a partition in which its group has no offset.
//!
//! A group skips only the *history* that it finds when it first subscribes to a topic. A partition that is added later,
//! a topic that appears later and one that is created again are read from their start.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::{PartitionIndex, TopicId};
use highwater_client_machine::TopicPartition;
use highwater_metadata::Image;

use super::cluster::Cluster;
use crate::failure::Failure;

/// The topics that a group had not read when an instance subscribed, each with its id and its partition count then.
#[derive(Clone, Default)]
pub(super) struct History(BTreeMap<String, (TopicId, usize)>);

impl History {
    /// Looks these topics up. One counts as read if the group has an offset in its first partition.
    pub(super) async fn find(cluster: &Cluster, group: &str, names: &BTreeSet<String>) -> Result<Self, Failure> {
        let image = cluster.proxy.host.image();
        let topics = names.iter().filter_map(|name| image.topic(name));
        let mut unread: BTreeMap<_, _> =
            topics.map(|topic| (topic.name.to_string(), (topic.id, topic.partition_count()))).collect();
        if unread.is_empty() {
            return Ok(Self::default());
        }

        let first_partitions = unread.keys().map(|name| TopicPartition::new(name, PartitionIndex(0))).collect();
        for partition in cluster.committed(group, &first_partitions).await?.keys() {
            unread.remove(&partition.topic);
        }
        Ok(Self(unread))
    }

    /// Whether a partition was there at the subscription, and so starts at its end.
    pub(super) fn includes(&self, partition: &TopicPartition, image: &Image) -> bool {
        let Some(&(id, count)) = self.0.get(&partition.topic) else { return false };
        let is_same_topic = image.topic(&partition.topic).is_some_and(|topic| topic.id == id);
        is_same_topic && usize::try_from(partition.index.0).is_ok_and(|index| index < count)
    }
}
