//! Administrative requests: topics, and the offsets of a sink's group. Each is retried while its error is transient.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use highwater_base::ids::{LeaderEpoch, PartitionIndex, TopicId};
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_client_machine::admin::coordinators::{self, FindError};
use highwater_client_machine::admin::{self, group_offsets, groups, offsets, topics};
use highwater_client_machine::{Target, TopicPartition};
use highwater_client_session::Retry;
use highwater_connect_api::{
    Error, ErrorKind, LeaderEpochs, OffsetRanges, Pending, Result, SinkOffsets, TopicLookup, restore,
};
use highwater_wire::metadata::{MetadataResponse, MetadataResponseTopic};
use highwater_wire::{ErrorCode, Isolation, Uuid};

use crate::session::Session;
use crate::waiting::Backoff;
use crate::{Host, StorageTopic};

/// How long transient errors are retried. It outlasts the worker's default session timeout, after which a vanished
/// member is removed from its group.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
const CREATE_TIMEOUT_MS: i32 = 10_000;

/// A worker's admin client, which retries transient errors.
pub(crate) struct Admin {
    pub host: Rc<dyn Host>,
    pub session: Session,
}

/// A topic's identity and size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub id: Uuid,
    pub partitions: usize,
    /// That of its first partition.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl Admin {
    pub async fn cluster_id(&self) -> Result<Option<String>> {
        self.retry(async || Ok(self.metadata(&[]).await?.cluster_id)).await
    }

    /// Creates a topic unless it exists.
    pub async fn ensure_topic(&self, topic: &StorageTopic) -> Result<Layout> {
        let attempt = async || {
            let described = self.describe(&topic.name).await?;
            if described.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                self.create(topic).await?;
            }
            // After a creation, `described` still has its retriable error, so the next attempt reads the layout.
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

    /// The layout of a topic that is being read.
    pub async fn existing_layout(&self, topic: &str) -> Result<Layout> {
        let layout = self.layout(topic).await?;
        layout.ok_or_else(|| Error::unavailable(format_args!("topic {topic} has been deleted")))
    }

    /// The names of all topics that the client may describe.
    pub async fn topic_names(&self) -> Result<Vec<String>> {
        let listing = self.retry(async || self.session.call(Target::Any, topics::list()).await).await?;
        Ok(listing.topics.into_iter().filter_map(|topic| topic.name).collect())
    }

    /// The ids of these topics, if the brokers have ids.
    pub async fn topic_ids(&self, names: &[&str]) -> Result<BTreeMap<String, TopicId>> {
        let attempt = async || {
            let mut ids = BTreeMap::new();
            for topic in self.metadata(names).await?.topics {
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

    /// The current leader epochs of these partitions, if the brokers report them.
    pub async fn leader_epochs(&self, partitions: &[TopicPartition]) -> Result<LeaderEpochs> {
        let names: BTreeSet<_> = partitions.iter().map(|partition| partition.topic.as_str()).collect();
        let names = Vec::from_iter(names);
        let attempt = async || {
            let mut epochs = LeaderEpochs::new();
            for topic in self.metadata(&names).await?.topics {
                check(topic.error_code, None)?;
                for partition in partitions.iter().filter(|partition| topic.name.as_ref() == Some(&partition.topic)) {
                    if let Some(epoch) = topics::leader_epoch(&topic, partition.index) {
                        epochs.insert(partition.clone(), epoch.0);
                    }
                }
            }
            Ok(epochs)
        };
        self.retry(attempt).await
    }

    /// The offset of each partition at [`offsets::EARLIEST`], [`offsets::LATEST`] or a time; -1 for a later time
    /// than any record has.
    pub async fn list_offsets(
        &self,
        topic: &str,
        layout: Layout,
        timestamp: i64,
        isolation: Isolation,
    ) -> Result<SinkOffsets> {
        let mut listed = SinkOffsets::new();
        for index in (0..).take(layout.partitions) {
            let partition = TopicPartition::new(topic, PartitionIndex(index));
            let attempt = async || self.offset_at(&partition, timestamp, isolation).await;
            let offset = self.retry(attempt).await.map_err(|error| error.about(&partition))?;
            listed.insert(partition, offset);
        }
        Ok(listed)
    }

    /// The high watermark of a partition, without a retry.
    pub async fn high_watermark(&self, partition: &TopicPartition) -> Result<i64> {
        self.offset_at(partition, offsets::LATEST, Isolation::ReadUncommitted).await
    }

    async fn offset_at(&self, partition: &TopicPartition, timestamp: i64, isolation: Isolation) -> Result<i64> {
        let request = offsets::list([(&partition.topic, vec![offsets::at(partition.index.0, timestamp)])], isolation);
        let response = self.session.call(Target::Leader(partition.clone()), request).await?;
        let (_, row) = offsets::rows(&response).next().ok_or_else(|| Error::unavailable("it is not listed"))?;
        check(row.error_code, None).map(|()| row.offset)
    }

    /// Where the first restore after the epoch `earlier` has ended a partition's log.
    pub async fn restored_end(&self, partition: &TopicPartition, earlier: LeaderEpoch) -> Result<i64> {
        let attempt = async || {
            let topic = self.describe(&partition.topic).await?;
            let current = topics::leader_epoch(&topic, partition.index).unwrap_or(LeaderEpoch(-1));
            let request = restore::end_request(partition, earlier, current);
            let response = self.session.call(Target::Leader(partition.clone()), request).await?;
            restore::end_in(&response).map(|end| end.0).map_err(|code| error_of(code, None))
        };
        self.retry(attempt).await.map_err(|error| error.about(partition))
    }

    /// The value of a key in a topic's configuration, if the client may read it.
    pub async fn topic_config(&self, topic: &str, key: &str) -> Result<Option<String>> {
        let request = configs::describe([Resource::Topic(topic)], Some(&[key]));
        let response = self.retry(async || self.session.call(Target::Any, request.clone()).await).await?;
        Ok(response.results.into_iter().flat_map(|result| result.configs).find_map(|config| config.value))
    }

    pub async fn group_offsets(&self, group: &str) -> Result<SinkOffsets> {
        let attempt = async || {
            let response = self.session.call(self.coordinator(group).await?, group_offsets::fetch_all(group)).await?;
            let metadata = self.session.call(Target::Any, topics::describe_all()).await?;
            let names = topics::names_by_id(&metadata.topics);

            let mut offsets = SinkOffsets::new();
            for fetched in &response.groups {
                if fetched.error_code == ErrorCode::GroupIdNotFound.code() {
                    continue;
                }
                check(fetched.error_code, None)?;

                for (topic, row) in group_offsets::rows(&fetched.topics, &names) {
                    if row.committed_offset >= 0 {
                        let partition = TopicPartition::new(topic, PartitionIndex(row.partition_index));
                        offsets.insert(partition, row.committed_offset);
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
            let request = groups::delete(group);
            let response = self.session.call(self.coordinator(group).await?, request).await?;
            for result in &response.results {
                check_change(result.error_code)?;
            }
            Ok(())
        };
        self.retry(attempt).await
    }

    /// Commits one offset, and returns the error code of its partition.
    async fn commit(&self, group: &str, partition: &TopicPartition, topic_id: Uuid, offset: i64) -> Result<i16> {
        let offsets = vec![group_offsets::offset(partition.index.0, offset, None)];
        let request = group_offsets::commit(group, [(partition.topic.clone(), topic_id, offsets)]);
        let response = self.session.call(self.coordinator(group).await?, request).await?;
        Ok(response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code).max().unwrap_or(0))
    }

    async fn delete_offset(&self, group: &str, partition: &TopicPartition) -> Result<i16> {
        let request = group_offsets::delete(group, partition);
        let response = self.session.call(self.coordinator(group).await?, request).await?;
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|row| row.error_code);
        Ok(codes.chain([response.error_code]).find(|code| *code != 0).unwrap_or(0))
    }

    async fn create(&self, topic: &StorageTopic) -> Result<()> {
        let configs = topic.configs.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let new_topic = topics::new_topic(&topic.name, topic.partitions, topic.replication_factor, configs);
        let request = topics::create(vec![new_topic], CREATE_TIMEOUT_MS);

        for result in self.session.call(Target::Controller, request).await?.topics {
            if result.error_code != ErrorCode::TopicAlreadyExists.code() {
                check(result.error_code, result.error_message.as_deref())?;
            }
        }
        Ok(())
    }

    async fn describe(&self, topic: &str) -> Result<MetadataResponseTopic> {
        self.metadata(&[topic]).await?.topics.pop().ok_or_else(|| Error::unavailable("it is not in the metadata"))
    }

    async fn metadata(&self, names: &[&str]) -> Result<MetadataResponse> {
        self.session.call(Target::Any, topics::describe(names)).await
    }

    async fn coordinator(&self, group: &str) -> Result<Target> {
        let response = self.session.call(Target::Any, coordinators::of_group(group)).await?;
        match coordinators::found(response) {
            Ok(broker) => Ok(Target::Broker(broker)),
            Err(FindError::Omitted) => Err(Error::unavailable("the group has no coordinator")),
            Err(FindError::Rejected(code, message)) => Err(error_of(code, message.as_deref())),
        }
    }

    async fn retry<T>(&self, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
        let host = &*self.host;
        let mut backoff = RETRY_BACKOFF;
        let retry = Retry { timeout: RETRY_TIMEOUT, backoff: || backoff.next(host) };

        let is_transient =
            |outcome: &Result<T>| outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::Unavailable);
        retry.run(host, attempt, is_transient).await
    }
}

impl TopicLookup for Admin {
    fn partition_count<'a>(&'a self, topic: &'a str) -> Pending<'a, Result<usize>> {
        Box::pin(async move { Ok(self.existing_layout(topic).await?.partitions) })
    }

    fn offsets_before<'a>(&'a self, topic: &'a str, timestamp: i64) -> Pending<'a, Result<OffsetRanges>> {
        Box::pin(async move {
            let layout = self.existing_layout(topic).await?;
            let list = async |timestamp| self.list_offsets(topic, layout, timestamp, Isolation::ReadUncommitted).await;
            let starts = list(offsets::EARLIEST).await?;
            // A record that arrives after the search is newer, so the ends are listed first.
            let ends = list(offsets::LATEST).await?;
            let found = list(timestamp).await?;

            let mut ranges = OffsetRanges::new();
            for (partition, start) in starts {
                let end = if found[&partition] < 0 { ends[&partition] } else { found[&partition] };
                ranges.insert(partition, start..end);
            }
            Ok(ranges)
        })
    }
}

impl Layout {
    fn of(described: &MetadataResponseTopic) -> Result<Self> {
        check(described.error_code, None)?;
        let leader_epoch = topics::leader_epoch(described, PartitionIndex(0));
        Ok(Self { id: described.topic_id, partitions: described.partitions.len(), leader_epoch })
    }
}

/// Classifies a broker's error, for an administrative or a produce request, as transient (`unavailable`) or as a
/// mistake in the configuration. Some errors get a remedy.
pub(crate) fn error_of(code: ErrorCode, message: Option<&str>) -> Error {
    let cause =
        format!("{} ({})", message.filter(|message| !message.is_empty()).unwrap_or(code.description()), code.name());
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
    match admin::error_of(code) {
        None => Ok(()),
        Some(code) => Err(error_of(code, message)),
    }
}

/// Checks the error code of a change to a group's offsets. A group that still has members gives a transient error,
/// since the stopped tasks may not have left yet.
fn check_change(code: i16) -> Result<()> {
    match ErrorCode::try_from(code) {
        Ok(ErrorCode::GroupIdNotFound) => Ok(()),
        Ok(ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic) => {
            Err(Error::unavailable("the connector's consumer group still has members"))
        }
        _ => check(code, None),
    }
}
