//! The typed admin client.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_client_machine::{CallError, Target, TopicPartition};
use highwater_wire::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::delete_groups::DeleteGroupsRequest;
use highwater_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use highwater_wire::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use highwater_wire::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::metadata::{MetadataRequest, MetadataResponse};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use highwater_wire::{AnyRequest, ErrorCode, FindCoordinatorRequest, RequestMessage};
use tokio::time::{Instant, sleep};

use super::{Config, Error};
use crate::{Session, SessionError};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const TIMEOUT_MS: i32 = 30_000;
/// The resource type of a topic's configuration.
const TOPIC_RESOURCE: i8 = 2;

/// Manages topics and groups. A call is repeated while its error is transient, for `default.api.timeout.ms`.
///
/// Each method fails with [`Error::Rejected`] for a broker's error, and with [`Error::Unavailable`] without a response. For
/// other requests there is [`Session::call`].
#[derive(Debug)]
pub struct Admin {
    session: Session,
    timeout: Duration,
}

/// A topic to create. What is not set has the brokers' default.
#[derive(Clone, Debug)]
#[must_use]
pub struct NewTopic(CreatableTopic);

impl NewTopic {
    /// A topic of this name.
    pub fn new(name: &str) -> Self {
        Self(CreatableTopic { name: name.to_owned(), num_partitions: -1, replication_factor: -1, ..Default::default() })
    }

    /// Sets the number of partitions.
    pub fn partitions(self, num_partitions: i32) -> Self {
        Self(CreatableTopic { num_partitions, ..self.0 })
    }

    /// Sets the number of replicas.
    pub fn replication_factor(self, replication_factor: i16) -> Self {
        Self(CreatableTopic { replication_factor, ..self.0 })
    }

    /// Sets a key, such as `cleanup.policy`.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.0.configs.push(CreatableTopicConfig { name: key.to_owned(), value: Some(value.to_string()) });
        self
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation has them")]
impl Admin {
    /// Creates a client, which needs a Tokio runtime. It connects with its first call.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let (config, connector) = config.translated()?.resolve()?;
        let session = Session::with_connector(&config, connector);
        Ok(Self { session, timeout: config.call_timeout })
    }

    /// Creates a topic. Returns false if one of its name exists, which is left as it is.
    pub async fn create_topic(&mut self, NewTopic(topic): NewTopic) -> Result<bool, Error> {
        let about = format!("cannot create topic {}", topic.name);
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
        let created = self.call(To::Target(Target::Controller), request, &about, |it| {
            it.topics.into_iter().next().map(|it| (it.error_code, it.error_message, true))
        });
        match created.await {
            Err(Error::Rejected { code, .. }) if code == ErrorCode::TopicAlreadyExists.name() => Ok(false),
            outcome => outcome,
        }
    }

    /// Deletes a topic with its records.
    pub async fn delete_topic(&mut self, name: &str) -> Result<(), Error> {
        let topics = vec![DeleteTopicState { name: Some(name.to_owned()), ..Default::default() }];
        let (request, about) = (
            DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() },
            format!("cannot delete topic {name}"),
        );
        self.call(To::Target(Target::Controller), request, &about, |it| {
            it.responses.into_iter().next().map(|it| (it.error_code, it.error_message, ()))
        })
        .await
    }

    /// Raises a topic's number of partitions. Keys then go to other partitions than before.
    pub async fn grow_topic(&mut self, name: &str, partitions: i32) -> Result<(), Error> {
        let topics = vec![CreatePartitionsTopic { name: name.to_owned(), count: partitions, assignments: None }];
        let (request, about) = (
            CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false },
            format!("cannot grow topic {name}"),
        );
        self.call(To::Target(Target::Controller), request, &about, |it| {
            it.results.into_iter().next().map(|it| (it.error_code, it.error_message, ()))
        })
        .await
    }

    /// The topics, without the brokers' internal ones, and their numbers of partitions.
    pub async fn topics(&mut self) -> Result<BTreeMap<String, usize>, Error> {
        let topics = self.metadata().await?.topics.into_iter().filter(|topic| !topic.is_internal);
        Ok(topics.filter_map(|topic| Some((topic.name?, topic.partitions.len()))).collect())
    }

    /// A topic's configuration, with the defaults.
    pub async fn topic_config(&mut self, name: &str) -> Result<BTreeMap<String, String>, Error> {
        let resource = DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.to_owned(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let configs = self.call(To::Target(Target::Any), request, name, |it| {
            it.results.into_iter().next().map(|it| (it.error_code, it.error_message, it.configs))
        });
        Ok(configs.await?.into_iter().filter_map(|config| Some((config.name, config.value?))).collect())
    }

    /// Sets a key of a topic, or with `None` returns it to its default.
    pub async fn set_topic_config(&mut self, name: &str, key: &str, value: Option<&str>) -> Result<(), Error> {
        let configs = vec![AlterableConfig {
            name: key.to_owned(),
            config_operation: i8::from(value.is_none()),
            value: value.map(str::to_owned),
        }];
        let resources =
            vec![AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: name.to_owned(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        self.call(To::Target(Target::Any), request, name, |it| {
            it.responses.into_iter().next().map(|it| (it.error_code, it.error_message, ()))
        })
        .await
    }

    /// The offset after a partition's last record.
    pub async fn end_offset(&mut self, topic: &str, partition: i32) -> Result<i64, Error> {
        let partitions = vec![ListOffsetsPartition { partition_index: partition, timestamp: -1, ..Default::default() }];
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic { name: topic.to_owned(), partitions }],
            ..Default::default()
        };
        let leader = To::Target(Target::Leader(TopicPartition::new(topic, PartitionIndex(partition))));
        self.call(leader, request, topic, |it| {
            it.topics.into_iter().flat_map(|it| it.partitions).next().map(|it| (it.error_code, None, it.offset))
        })
        .await
    }

    /// A group's committed offsets, by topic and partition.
    pub async fn group_offsets(&mut self, group: &str) -> Result<BTreeMap<(String, i32), i64>, Error> {
        let groups = vec![OffsetFetchRequestGroup { group_id: group.to_owned(), topics: None, ..Default::default() }];
        let request = OffsetFetchRequest { groups, ..Default::default() };
        let topics = self
            .call(To::Coordinator(group), request, group, |it| {
                it.groups.into_iter().next().map(|it| (it.error_code, None, it.topics))
            })
            .await?;
        let names: BTreeMap<_, _> =
            self.metadata().await?.topics.into_iter().filter_map(|it| Some((it.topic_id, it.name?))).collect();
        let mut offsets = BTreeMap::new();
        for topic in &topics {
            let name = if topic.name.is_empty() { names.get(&topic.topic_id) } else { Some(&topic.name) };
            let rows = topic.partitions.iter().filter(|row| row.committed_offset >= 0);
            offsets.extend(rows.filter_map(|row| Some(((name?.clone(), row.partition_index), row.committed_offset))));
        }
        Ok(offsets)
    }

    /// Deletes a group that has no members, with its offsets.
    pub async fn delete_group(&mut self, group: &str) -> Result<(), Error> {
        let (request, about) =
            (DeleteGroupsRequest { groups_names: vec![group.to_owned()] }, format!("cannot delete group {group}"));
        self.call(To::Coordinator(group), request, &about, |it| it.results.first().map(|it| (it.error_code, None, ())))
            .await
    }

    async fn metadata(&mut self) -> Result<MetadataResponse, Error> {
        let request = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        self.call(To::Target(Target::Any), request, "metadata", |it| Some((0, None, it))).await
    }

    /// `pick` takes the error code, the error message and the result from a response.
    async fn call<R: RequestMessage + Into<AnyRequest> + Clone, T>(
        &mut self,
        to: To<'_>,
        request: R,
        about: &str,
        pick: impl Fn(R::Response) -> Option<(i16, Option<String>, T)>,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let response = match self.find(&to).await? {
                Some(target) => self.session.call(target, request.clone()).await.map(&pick),
                None => Ok(None),
            };
            let error = match response {
                Ok(Some((0, _, result))) => return Ok(result),
                Ok(Some((code, message, _))) => {
                    let code = ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError);
                    let error = Error::rejected(code, about, message.as_deref());
                    if !code.retriable() || code == ErrorCode::UnknownTopicOrPartition {
                        return Err(error);
                    }
                    error
                }
                Ok(None) => Error::Unavailable(format!("{about}: no broker has a result")),
                Err(SessionError::Call(error @ CallError::NoTarget(_))) => {
                    return Err(Error::Unavailable(format!("{about}: {error}")));
                }
                Err(error @ SessionError::Call(_)) => error.into(),
                Err(error) => return Err(error.into()),
            };
            if Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// `None` while a group has no coordinator.
    async fn find(&mut self, to: &To<'_>) -> Result<Option<Target>, Error> {
        let group = match to {
            To::Target(target) => return Ok(Some(target.clone())),
            To::Coordinator(group) => *group,
        };
        let request = FindCoordinatorRequest { coordinator_keys: vec![group.to_owned()], ..Default::default() };
        let Some(found) = self.session.call(Target::Any, request).await?.coordinators.pop() else { return Ok(None) };
        match ErrorCode::try_from(found.error_code).unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => Ok(Some(Target::Broker(BrokerId(found.node_id)))),
            code if code.retriable() => Ok(None),
            code => Err(Error::rejected(code, group, found.error_message.as_deref())),
        }
    }
}

enum To<'a> {
    Target(Target),
    Coordinator(&'a str),
}
