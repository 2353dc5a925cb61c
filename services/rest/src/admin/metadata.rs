//! Looks up brokers, topics, partitions and offsets for the handlers.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client_machine::Target;
use highwater_wire::ErrorCode;
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};

use super::{Admin, TIMEOUT_MS, not_found, only};
use crate::failure::Failure;

/// The timestamps by which ListOffsets asks for the two ends of a log.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// Offsets by topic and partition.
pub(super) type Offsets = BTreeMap<(String, i32), i64>;

impl Admin {
    /// The metadata of some topics, or of all that the caller may describe. It never creates one.
    pub(super) async fn metadata(
        &mut self,
        topics: Option<Vec<MetadataRequestTopic>>,
    ) -> Result<MetadataResponse, Failure> {
        let request = MetadataRequest {
            topics,
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: self.call.arguments.flag("include_authorized_operations"),
            ..Default::default()
        };
        let response = self.send(request).await?;
        Failure::check(response.error_code, None)?;
        Ok(response)
    }

    /// The brokers that are not fenced.
    pub(super) async fn brokers(&mut self) -> Result<Vec<MetadataResponseBroker>, Failure> {
        Ok(self.metadata(Some(Vec::new())).await?.brokers)
    }

    /// The broker that the path names.
    pub(super) async fn broker(&mut self) -> Result<MetadataResponseBroker, Failure> {
        let id = self.call.path_integer("broker_id");
        let broker = self.brokers().await?.into_iter().find(|broker| broker.node_id == id);
        broker.ok_or_else(|| not_found(format_args!("Broker {id}")))
    }

    /// The topics that the caller may describe, without the internal ones.
    pub(super) async fn topics(&mut self) -> Result<Vec<MetadataResponseTopic>, Failure> {
        Ok(self.metadata(None).await?.topics.into_iter().filter(|topic| !topic.is_internal).collect())
    }

    /// The topic that the path names.
    pub(super) async fn topic(&mut self) -> Result<MetadataResponseTopic, Failure> {
        let name = self.call.path("topic_name").to_owned();
        let named = MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        let topic = only(self.metadata(Some(vec![named])).await?.topics)?;
        if let Ok(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException) = topic.error_code.try_into() {
            let error_code = if self.is_v2() { 40401 } else { 40403 };
            return Err(Failure::new(error_code, format_args!("Topic {name} cannot be found.")));
        }
        Failure::check(topic.error_code, None)?;
        Ok(topic)
    }

    /// The partition that the path names.
    pub(super) async fn partition(&mut self) -> Result<MetadataResponsePartition, Failure> {
        let id = self.call.path_integer("partition_id");
        let partition = self.topic().await?.partitions.into_iter().find(|partition| partition.partition_index == id);
        let error_code = if self.is_v2() { 40402 } else { 404 };
        partition.ok_or_else(|| Failure::new(error_code, format_args!("Partition {id} cannot be found.")))
    }

    /// The offsets at a timestamp, with one request to each leader.
    pub(super) async fn offsets(
        &mut self,
        partitions: impl IntoIterator<Item = (&str, &MetadataResponsePartition)>,
        timestamp: i64,
    ) -> Result<Offsets, Failure> {
        let mut leaders: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
        for (topic, &MetadataResponsePartition { partition_index, leader_id, .. }) in partitions {
            if leader_id < 0 {
                return Err(Failure::new(503, format_args!("Partition {topic}-{partition_index} has no leader")));
            }
            let partition = ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
            leaders.entry(leader_id).or_default().entry(topic).or_default().push(partition);
        }
        let mut offsets = Offsets::new();
        for (leader, topics) in leaders {
            let topics =
                topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.into(), partitions });
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: 0,
                topics: topics.collect(),
                timeout_ms: TIMEOUT_MS,
            };
            for topic in self.session.call(Target::Broker(BrokerId(leader)), request).await?.topics {
                for partition in topic.partitions {
                    check_leader(partition.error_code)?;
                    offsets.insert((topic.name.clone(), partition.partition_index), partition.offset);
                }
            }
        }
        Ok(offsets)
    }

    fn is_v2(&self) -> bool {
        self.call.arguments.text("cluster_id").is_none()
    }
}

/// The name of a topic whose metadata has no error.
pub(super) fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_deref().unwrap_or_default()
}

/// The leader of a new partition may not know it yet, which is retriable.
fn check_leader(code: i16) -> Result<(), Failure> {
    let is_behind = code == ErrorCode::UnknownTopicOrPartition.code();
    Failure::check(if is_behind { ErrorCode::LeaderNotAvailable.code() } else { code }, None)
}
