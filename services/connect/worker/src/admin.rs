//! Administrative requests: topics, and the offsets of a sink's group. Each is retried while its error is transient.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, PartitionIndex, TopicId};
use highwater_client_machine::{Target, TopicPartition};
use highwater_connect_api::{Error, ErrorKind, Result, SinkOffsets};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::delete_groups::DeleteGroupsRequest;
use highwater_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use highwater_wire::find_coordinator::FindCoordinatorRequest;
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic};
use highwater_wire::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::offset_delete::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use highwater_wire::{ErrorCode, Uuid};

use crate::session::Session;
use crate::waiting::{Backoff, sleep};
use crate::{Host, StorageTopic};

/// How long transient errors are retried. It outlasts the session of a member that has vanished.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
const CREATE_TIMEOUT_MS: i32 = 10_000;
/// The resource type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;

/// See the [module](self).
pub(crate) struct Admin {
    pub host: Rc<dyn Host>,
    pub session: Session,
}

/// A topic's identity and size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub id: Uuid,
    pub partitions: usize,
}

impl Admin {
    pub async fn cluster_id(&self) -> Result<Option<String>> {
        self.retry(async || Ok(self.metadata(Some(&[])).await?.cluster_id)).await
    }

    /// Creates a topic unless it exists.
    pub async fn ensure_topic(&self, topic: &StorageTopic) -> Result<Layout> {
        let attempt = async || {
            let described = self.describe(&topic.name).await?;
            if described.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                self.create(topic).await?;
            }
            Layout::of(&described)
        };
        self.retry(attempt).await.map_err(|error| error.about(format_args!("topic {}", topic.name)))
    }

    /// `None` if the topic does not exist.
    pub async fn layout(&self, topic: &str) -> Result<Option<Layout>> {
        let attempt = async || {
            let described = self.describe(topic).await?;
            let exists = described.error_code != ErrorCode::UnknownTopicOrPartition.code();
            exists.then(|| Layout::of(&described)).transpose()
        };
        self.retry(attempt).await
    }

    /// The ids of these topics, if the brokers have ids.
    pub async fn topic_ids(&self, names: &[&str]) -> Result<BTreeMap<String, TopicId>> {
        let attempt = async || {
            let mut ids = BTreeMap::new();
            for topic in self.metadata(Some(names)).await?.topics {
                let name = topic.name.unwrap_or_default();
                check(topic.error_code, None).map_err(|error| error.about(format_args!("topic {name}")))?;
                if topic.topic_id != Uuid::ZERO {
                    ids.insert(name, TopicId(topic.topic_id.0));
                }
            }
            Ok(ids)
        };
        self.retry(attempt).await
    }

    /// The value of a topic's key, if the client may read it.
    pub async fn topic_config(&self, topic: &str, key: &str) -> Result<Option<String>> {
        let resource = DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: topic.to_owned(),
            configuration_keys: Some(vec![key.to_owned()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.retry(async || self.session.call(Target::Any, request.clone()).await).await?;
        Ok(response.results.into_iter().flat_map(|result| result.configs).find_map(|config| config.value))
    }

    pub async fn group_offsets(&self, group: &str) -> Result<SinkOffsets> {
        let attempt = async || {
            let wanted = OffsetFetchRequestGroup { group_id: group.to_owned(), topics: None, ..Default::default() };
            let request = OffsetFetchRequest { groups: vec![wanted], ..Default::default() };
            let response = self.session.call(self.coordinator(group).await?, request).await?;
            let names = self.topic_names().await?;
            let mut offsets = SinkOffsets::new();
            for group in response.groups.into_iter().filter(|it| it.error_code != ErrorCode::GroupIdNotFound.code()) {
                check(group.error_code, None)?;
                for topic in group.topics {
                    let name = names.get(&topic.topic_id).unwrap_or(&topic.name);
                    for row in topic.partitions.iter().filter(|row| row.committed_offset >= 0 && !name.is_empty()) {
                        offsets.insert(
                            TopicPartition::new(name, PartitionIndex(row.partition_index)),
                            row.committed_offset,
                        );
                    }
                }
            }
            Ok(offsets)
        };
        self.retry(attempt).await
    }

    /// Sets or deletes one offset of a group, once the group has no members.
    pub async fn set_group_offset(&self, group: &str, partition: &TopicPartition, offset: Option<i64>) -> Result<()> {
        let attempt = async || {
            let described = self.describe(&partition.topic).await?;
            if !described.partitions.iter().any(|row| row.partition_index == partition.index.0) {
                return Err(Error::config("there is no such partition"));
            }
            let code = match offset {
                Some(offset) => self.commit(group, partition, described.topic_id, offset).await?,
                None => self.delete_offset(group, partition).await?,
            };
            check_change(code)
        };
        self.retry(attempt).await.map_err(|error| error.about(partition))
    }

    /// Deletes a group with its offsets, once it has no members.
    pub async fn delete_group(&self, group: &str) -> Result<()> {
        let attempt = async || {
            let request = DeleteGroupsRequest { groups_names: vec![group.to_owned()] };
            let response = self.session.call(self.coordinator(group).await?, request).await?;
            response.results.iter().try_for_each(|result| check_change(result.error_code))
        };
        self.retry(attempt).await
    }

    async fn commit(&self, group: &str, partition: &TopicPartition, topic_id: Uuid, offset: i64) -> Result<i16> {
        let (partition_index, name) = (partition.index.0, partition.topic.clone());
        let row = OffsetCommitRequestPartition { partition_index, committed_offset: offset, ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: group.to_owned(),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitRequestTopic { name, topic_id, partitions: vec![row] }],
            ..Default::default()
        };
        let response = self.session.call(self.coordinator(group).await?, request).await?;
        Ok(response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code).max().unwrap_or(0))
    }

    async fn delete_offset(&self, group: &str, partition: &TopicPartition) -> Result<i16> {
        let partitions = vec![OffsetDeleteRequestPartition { partition_index: partition.index.0 }];
        let topics = vec![OffsetDeleteRequestTopic { name: partition.topic.clone(), partitions }];
        let request = OffsetDeleteRequest { group_id: group.to_owned(), topics };
        let response = self.session.call(self.coordinator(group).await?, request).await?;
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code);
        Ok(codes.chain([response.error_code]).find(|code| *code != 0).unwrap_or(0))
    }

    async fn create(&self, topic: &StorageTopic) -> Result<()> {
        let config =
            |(name, value): (&String, &String)| CreatableTopicConfig { name: name.clone(), value: Some(value.clone()) };
        let creatable = CreatableTopic {
            name: topic.name.clone(),
            num_partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            assignments: Vec::new(),
            configs: topic.configs.iter().map(config).collect(),
        };
        let request =
            CreateTopicsRequest { topics: vec![creatable], timeout_ms: CREATE_TIMEOUT_MS, validate_only: false };
        let results = self.session.call(Target::Controller, request).await?.topics;
        let mut failed = results.iter().filter(|result| result.error_code != ErrorCode::TopicAlreadyExists.code());
        failed.try_for_each(|result| check(result.error_code, result.error_message.as_deref()))
    }

    async fn describe(&self, topic: &str) -> Result<MetadataResponseTopic> {
        self.metadata(Some(&[topic])).await?.topics.pop().ok_or_else(|| Error::unavailable("it is not in the metadata"))
    }

    async fn topic_names(&self) -> Result<BTreeMap<Uuid, String>> {
        let topics = self.metadata(None).await?.topics.into_iter().filter(|topic| topic.topic_id != Uuid::default());
        Ok(topics.filter_map(|topic| Some((topic.topic_id, topic.name?))).collect())
    }

    async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse> {
        let named = |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
        let topics = topics.map(|names| names.iter().map(named).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        self.session.call(Target::Any, request).await
    }

    async fn coordinator(&self, group: &str) -> Result<Target> {
        let request = FindCoordinatorRequest { coordinator_keys: vec![group.to_owned()], ..Default::default() };
        let found = self.session.call(Target::Any, request).await?.coordinators.pop();
        let found = found.ok_or_else(|| Error::unavailable("the group has no coordinator"))?;
        check(found.error_code, found.error_message.as_deref()).map(|()| Target::Broker(BrokerId(found.node_id)))
    }

    async fn retry<T>(&self, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
        let (host, mut backoff) = (&*self.host, RETRY_BACKOFF);
        let deadline = host.now().mono + RETRY_TIMEOUT;
        loop {
            match attempt().await {
                Err(error) if error.kind == ErrorKind::Unavailable && host.now().mono < deadline => {}
                outcome => return outcome,
            }
            sleep(host, backoff.next(host)).await;
        }
    }
}

impl Layout {
    fn of(described: &MetadataResponseTopic) -> Result<Self> {
        check(described.error_code, None)?;
        Ok(Self { id: described.topic_id, partitions: described.partitions.len() })
    }
}

/// Classifies a broker's error, and adds a remedy.
pub(crate) fn error_of(code: ErrorCode, message: Option<&str>) -> Error {
    let cause = format!("{} ({})", message.filter(|it| !it.is_empty()).unwrap_or(code.description()), code.name());
    match code {
        // Another run of the same task, or another writer of the configuration topic, has taken over.
        ErrorCode::InvalidProducerEpoch
        | ErrorCode::ProducerFenced
        | ErrorCode::InvalidProducerIdMapping
        | ErrorCode::InvalidTxnState
        | ErrorCode::TransactionAbortable => Error::unavailable(cause),
        // The broker has forgotten the producer, which starts over with a new epoch.
        ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId => Error::unavailable(cause),
        ErrorCode::InvalidTimestamp => Error::unavailable(cause)
            .with_remedy("Compare the clocks of the worker and the brokers, and the topic's message.timestamp.* keys."),
        _ if code.retriable() => Error::unavailable(cause),
        _ if code.name().ends_with("_AUTHORIZATION_FAILED") => {
            Error::config(cause).with_remedy("Grant the worker's user the ACL for it.")
        }
        _ => Error::config(cause),
    }
}

fn check(code: i16, message: Option<&str>) -> Result<()> {
    match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(error_of(code, message)),
    }
}

/// For a change of a group's offsets, which has to wait until the stopped tasks have left.
fn check_change(code: i16) -> Result<()> {
    match ErrorCode::try_from(code) {
        Ok(ErrorCode::GroupIdNotFound) => Ok(()),
        Ok(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic) => {
            Err(Error::unavailable("the connector's consumer group still has members"))
        }
        _ => check(code, None),
    }
}
