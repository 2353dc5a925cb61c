//! Looks up brokers, topics, partitions and offsets for the handlers.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client_machine::admin::{offsets, topics};
use highwater_client_machine::{Isolation, Target};
use highwater_wire::ErrorCode;
use highwater_wire::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};

use super::{Admin, TIMEOUT_MS, not_found, only};
use crate::failure::Failure;

/// Offsets by topic and partition.
pub(super) type Offsets = BTreeMap<(String, i32), i64>;

impl Admin {
    /// Sends a Metadata request, which includes the caller's permissions if the query asks for them.
    pub(super) async fn metadata(&mut self, mut request: MetadataRequest) -> Result<MetadataResponse, Failure> {
        request.include_topic_authorized_operations = self.call.arguments.flag("include_authorized_operations");
        let response = self.send(request).await?;
        Failure::check(response.error_code, None)?;
        Ok(response)
    }

    /// The brokers and the controller, without any topic.
    pub(super) async fn cluster_metadata(&mut self) -> Result<MetadataResponse, Failure> {
        self.metadata(topics::describe_by_id([])).await
    }

    /// The brokers that are not fenced.
    pub(super) async fn brokers(&mut self) -> Result<Vec<MetadataResponseBroker>, Failure> {
        Ok(self.cluster_metadata().await?.brokers)
    }

    /// The broker that the path names.
    pub(super) async fn broker(&mut self) -> Result<MetadataResponseBroker, Failure> {
        let id = self.call.path_integer("broker_id");
        let broker = self.brokers().await?.into_iter().find(|broker| broker.node_id == id);
        broker.ok_or_else(|| not_found(format_args!("Broker {id}")))
    }

    /// The topics that the caller may describe, without the internal ones.
    pub(super) async fn topics(&mut self) -> Result<Vec<MetadataResponseTopic>, Failure> {
        Ok(self.metadata(topics::describe_all()).await?.topics.into_iter().filter(|topic| !topic.is_internal).collect())
    }

    /// The topic that the path names.
    pub(super) async fn topic(&mut self) -> Result<MetadataResponseTopic, Failure> {
        let name = self.call.path("topic_name").to_owned();
        let topic = only(self.metadata(topics::describe([&name])).await?.topics)?;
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
        let mut queries = Vec::new();
        for (topic, &MetadataResponsePartition { partition_index, leader_id, .. }) in partitions {
            if leader_id < 0 {
                return Err(Failure::new(503, format_args!("Partition {topic}-{partition_index} has no leader")));
            }
            queries.push((BrokerId(leader_id), topic, offsets::at(partition_index, timestamp)));
        }

        let mut found = Offsets::new();
        for (leader, mut request) in offsets::list_by_leader(queries, Isolation::ReadUncommitted) {
            request.timeout_ms = TIMEOUT_MS;
            let response = self.session.call(Target::Broker(leader), request).await?;
            for (topic, row) in offsets::rows(&response) {
                check_leader(row.error_code)?;
                found.insert((topic.to_owned(), row.partition_index), row.offset);
            }
        }
        Ok(found)
    }

    fn is_v2(&self) -> bool {
        self.call.arguments.text("cluster_id").is_none()
    }
}

/// The leader of a new partition may not know it yet, which is retriable.
fn check_leader(code: i16) -> Result<(), Failure> {
    let is_behind = code == ErrorCode::UnknownTopicOrPartition.code();
    Failure::check(if is_behind { ErrorCode::LeaderNotAvailable.code() } else { code }, None)
}
