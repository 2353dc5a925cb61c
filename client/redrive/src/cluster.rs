//! The requests of a run. Each function makes one attempt, and [`Backoff`] decides about the next.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_client_machine::admin::coordinators::{self, FindError};
use highwater_client_machine::admin::{error_of, offsets, share_groups, topics};
use highwater_client_machine::{Isolation, Target};
use highwater_client_session::{Attempts, Retry};
use highwater_wire::describe_share_group_offsets::DescribeShareGroupOffsetsResponseGroup;
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::redrive_records::RedriveOutcome;
use highwater_wire::{ErrorCode, RedriveRecordsRequest, RedriveRecordsResponse};

use crate::{Cause, Driver, Options, RedriveError, TOPIC_KEY};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Offsets by topic and partition.
pub(crate) type Offsets = BTreeMap<(String, i32), i64>;

/// The retries of one step.
pub(crate) struct Backoff {
    retry: Retry,
    /// They start at the first failure, since a call to a dead leader may itself take the whole timeout.
    attempts: Option<Attempts<Duration>>,
}

impl Backoff {
    pub fn new(timeout: Duration) -> Self {
        Self { retry: Retry { timeout, backoff: RETRY_INTERVAL }, attempts: None }
    }

    /// Waits for the next attempt, or returns the cause if there is none.
    pub async fn wait(&mut self, driver: &mut impl Driver, cause: Cause) -> Result<(), Cause> {
        let attempts = self.attempts.get_or_insert_with(|| self.retry.start(driver));
        if cause.is_retriable() && attempts.back_off(driver).await { Ok(()) } else { Err(cause) }
    }
}

/// Repeats an attempt until it succeeds, fails for good, or the timeout has passed.
pub(crate) async fn retry<D: Driver, T>(
    driver: &mut D,
    timeout: Duration,
    action: String,
    attempt: impl AsyncFn(&mut D) -> Result<T, Cause>,
) -> Result<T, RedriveError> {
    let mut backoff = Backoff::new(timeout);
    loop {
        match attempt(driver).await {
            Ok(value) => return Ok(value),
            Err(cause) => backoff.wait(driver, cause).await.map_err(|cause| cause.during(action.clone()))?,
        }
    }
}

/// Fails unless the group is a share group.
pub(crate) async fn require_group(driver: &mut impl Driver, group: &str) -> Result<(), Cause> {
    let target = coordinator(driver, group).await?;
    check(only(driver.call(target, share_groups::describe([group])).await?.groups)?.error_code)
}

pub(crate) async fn dead_letter_topic(driver: &mut impl Driver, group: &str) -> Result<Option<String>, Cause> {
    let name = config(driver, Resource::Group(group), TOPIC_KEY).await?;
    Ok(name.filter(|name| !name.is_empty()))
}

pub(crate) async fn is_compacted(driver: &mut impl Driver, topic: &str) -> Result<bool, Cause> {
    let policy = config(driver, Resource::Topic(topic), "cleanup.policy").await?;
    Ok(policy.is_some_and(|policy| policy.contains("compact")))
}

async fn config(driver: &mut impl Driver, resource: Resource<'_>, key: &str) -> Result<Option<String>, Cause> {
    let result = only(driver.call(Target::Any, configs::describe([resource], Some(&[key]))).await?.results)?;
    check(result.error_code)?;
    Ok(result.configs.into_iter().find(|config| config.name == key).and_then(|config| config.value))
}

pub(crate) async fn describe_offsets(
    driver: &mut impl Driver,
    group: &str,
) -> Result<DescribeShareGroupOffsetsResponseGroup, Cause> {
    let target = coordinator(driver, group).await?;
    let described = only(driver.call(target, share_groups::describe_offsets([group])).await?.groups)?;
    check(described.error_code).map(|()| described)
}

pub(crate) async fn start_offsets(driver: &mut impl Driver, group: &str) -> Result<Offsets, Cause> {
    Ok(share_groups::start_offsets(&describe_offsets(driver, group).await?))
}

pub(crate) async fn alter_offsets(driver: &mut impl Driver, group: &str, offsets: &Offsets) -> Result<(), Cause> {
    let target = coordinator(driver, group).await?;
    let response = driver.call(target, share_groups::alter_offsets(group, offsets)).await?;
    match share_groups::alter_error(&response) {
        None => Ok(()),
        Some(ErrorCode::GroupIdNotFound) => Err(Cause::Other("a group of another type has that id".to_owned())),
        Some(code) => Err(Cause::Rejected(code)),
    }
}

/// The metadata of a topic; `None` if it does not exist.
pub(crate) async fn topic(driver: &mut impl Driver, name: &str) -> Result<Option<MetadataResponseTopic>, Cause> {
    let topic = only(driver.call(Target::Any, topics::describe([name])).await?.topics)?;
    match error_of(topic.error_code) {
        None => Ok(Some(topic)),
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException) => Ok(None),
        Some(code) => Err(Cause::Rejected(code)),
    }
}

/// The offset of a partition at a special timestamp.
pub(crate) async fn offset(
    driver: &mut impl Driver,
    topic: &MetadataResponseTopic,
    index: i32,
    timestamp: i64,
) -> Result<i64, Cause> {
    let queries = [(topics::name_of(topic), vec![offsets::at(index, timestamp)])];
    let response = driver.call(leader(topic, index)?, offsets::list(queries, Isolation::ReadUncommitted)).await?;
    let row = only(only(response.topics)?.partitions)?;
    check(row.error_code).map(|()| row.offset)
}

/// Redrives records of one partition, and returns an outcome for each.
pub(crate) async fn redrive(
    driver: &mut impl Driver,
    group: &str,
    topic: &MetadataResponseTopic,
    partition_index: i32,
    offsets: Vec<i64>,
) -> Result<Vec<RedriveOutcome>, Cause> {
    let count = offsets.len();
    let request = RedriveRecordsRequest {
        group_id: group.into(),
        topic_id: topic.topic_id,
        partition_index,
        offsets,
        ..Default::default()
    };
    let response = driver.call(leader(topic, partition_index)?, request).await?;
    check(response.error_code)?;

    let outcomes: Option<Vec<_>> = response.outcomes.into_iter().map(RedriveOutcome::from_code).collect();
    outcomes.filter(|outcomes| outcomes.len() == count).ok_or_else(incomplete)
}

/// Redrives some of one partition's kept letters, from an offset on.
pub(crate) async fn redrive_kept(
    driver: &mut impl Driver,
    options: Options<'_>,
    topic: &MetadataResponseTopic,
    partition_index: i32,
    kept_from: i64,
) -> Result<RedriveRecordsResponse, Cause> {
    let request = RedriveRecordsRequest {
        group_id: options.group.to_owned(),
        topic_id: topic.topic_id,
        partition_index,
        offsets: Vec::new(),
        kept_from,
        skips_deleted: options.skips_deleted,
    };
    let response = driver.call(leader(topic, partition_index)?, request).await?;
    check(response.error_code).map(|()| response)
}

async fn coordinator(driver: &mut impl Driver, group: &str) -> Result<Target, Cause> {
    match coordinators::found(driver.call(Target::Any, coordinators::of_group(group)).await?) {
        Ok(broker) => Ok(Target::Broker(broker)),
        Err(FindError::Omitted) => Err(incomplete()),
        Err(FindError::Rejected(code, _)) => Err(Cause::Rejected(code)),
    }
}

pub(crate) fn leader(topic: &MetadataResponseTopic, index: i32) -> Result<Target, Cause> {
    let led = topic.partitions.iter().find(|row| row.partition_index == index && row.leader_id >= 0);
    led.map(|row| Target::Broker(BrokerId(row.leader_id))).ok_or(Cause::Rejected(ErrorCode::LeaderNotAvailable))
}

pub(crate) fn check(code: i16) -> Result<(), Cause> {
    error_of(code).map_or(Ok(()), |code| Err(Cause::Rejected(code)))
}

pub(crate) fn only<T>(results: Vec<T>) -> Result<T, Cause> {
    results.into_iter().next().ok_or_else(incomplete)
}

fn incomplete() -> Cause {
    Cause::Other("the broker's response is incomplete".to_owned())
}
