//! The lag of a group: for each partition of its topics, the distance from its position to the high watermark.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_client_machine::Target;
use highwater_client_machine::admin::group_offsets;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::topics::{self, name_of};
use highwater_metadata::lag::{self, GapSearch, RECORDS_END};
use highwater_wire::metadata::MetadataResponseTopic;
use serde_json::{Value, json};

use super::groups::{Consumer, Group};
use super::metadata::Offsets;
use super::resource::Resource;
use super::{Admin, not_found, only};
use crate::call::Outcome;
use crate::failure::Failure;

/// The owner of a partition that is not assigned. The API has empty ids for it.
const NO_CONSUMER: &Consumer =
    &Consumer { id: String::new(), instance_id: None, client_id: String::new(), assignment: Vec::new() };

struct Lag<'a> {
    topic: String,
    partition: i32,
    consumer: &'a Consumer,
    committed: Option<i64>,
    log_start_offset: i64,
    log_end_offset: i64,
    /// The offset from which the partition has only transaction markers and aborted records. From there the lag is 0.
    records_end: Option<i64>,
    /// The offsets that restores have skipped.
    gaps: Vec<Range<i64>>,
}

pub(super) async fn list(admin: &mut Admin) -> Outcome {
    let group = Group::of_path(admin).await?;
    let lags = read(admin, &group, None).await?;
    let resource = admin.cluster.group(&group.id);
    admin.respond_with_list("KafkaConsumerLagList", lags.iter().map(|lag| lag.describe(&resource)))
}

pub(super) async fn get(admin: &mut Admin) -> Outcome {
    let group = Group::of_path(admin).await?;
    let partition = (admin.call.path("topic_name").to_owned(), admin.call.path_integer("partition_id"));
    let lag = read(admin, &group, Some(&partition)).await?.pop();
    let lag = lag.ok_or_else(|| {
        not_found(format_args!("A committed offset or an assignment for {}-{}", partition.0, partition.1))
    })?;
    admin.call.ok(&lag.describe(&admin.cluster.group(&group.id)))
}

pub(super) async fn summarize(admin: &mut Admin) -> Outcome {
    let group = Group::of_path(admin).await?;
    let lags = read(admin, &group, None).await?;
    let max = lags.iter().min_by_key(|lag| Reverse(lag.records()));
    let max =
        max.ok_or_else(|| not_found(format_args!("A committed offset or an assignment of group {}", group.id)))?;

    let resource = admin.cluster.group(&group.id);
    let fields = json!({
        "max_lag": max.records(),
        "total_lag": lags.iter().map(Lag::records).fold(0, i64::saturating_add),
        "max_lag_consumer_id": max.consumer.id,
        "max_lag_instance_id": max.consumer.instance_id,
        "max_lag_client_id": max.consumer.client_id,
        "max_lag_topic_name": max.topic,
        "max_lag_partition_id": max.partition,
        "max_lag_consumer": resource.consumer(&max.consumer.id).link(),
        "max_lag_partition": admin.cluster.topic(&max.topic).partition(max.partition).link(),
    });
    admin.call.ok(&resource.below("lag-summary").describe("KafkaConsumerGroupLagSummary", fields))
}

impl Lag<'_> {
    fn records(&self) -> i64 {
        let position = self.committed.unwrap_or(self.log_start_offset);
        lag::records(position, self.log_end_offset, self.records_end, &self.gaps)
    }

    fn describe(&self, group: &Resource) -> Value {
        let fields = json!({
            "consumer_id": self.consumer.id,
            "instance_id": self.consumer.instance_id,
            "client_id": self.consumer.client_id,
            "current_offset": self.committed.unwrap_or(-1),
            "log_end_offset": self.log_end_offset,
            "lag": self.records(),
        });
        group.lag(&self.topic, self.partition).describe("KafkaConsumerLag", fields)
    }
}

/// The lag of one partition, or of all.
async fn read<'a>(
    admin: &mut Admin,
    group: &'a Group,
    wanted: Option<&(String, i32)>,
) -> Result<Vec<Lag<'a>>, Failure> {
    let (committed, mut topics) = committed_offsets(admin, group).await?;
    let assigned = assigned_topics(admin, group, &topics).await?;
    topics.extend(assigned);

    let mut partitions = Vec::new();
    for topic in &topics {
        let name = name_of(topic);
        for partition in &topic.partitions {
            if wanted.is_none_or(|(topic, index)| topic == name && *index == partition.partition_index) {
                partitions.push((name, partition));
            }
        }
    }
    let starts = admin.offsets(partitions.clone(), EARLIEST).await?;
    let ends = admin.offsets(partitions.clone(), LATEST).await?;
    let records_ends = admin.offsets(partitions.clone(), RECORDS_END).await?;

    partitions.retain(|(topic, partition)| {
        let key = ((*topic).to_owned(), partition.partition_index);
        starts.get(&key).zip(ends.get(&key)).is_some_and(|(start, end)| lag::may_include_gap(end - start))
    });
    let mut search = GapSearch::new(ends.keys().cloned());
    while let Some(timestamp) = search.next_timestamp() {
        search.add(admin.offsets(partitions.clone(), timestamp).await?);
    }

    let owned = |consumer: &'a Consumer| consumer.assignment.iter().map(move |partition| (partition, consumer));
    let owners: BTreeMap<_, _> = group.consumers.iter().flat_map(owned).collect();

    let mut lags = Vec::new();
    for (key, log_end_offset) in ends {
        let Some(&log_start_offset) = starts.get(&key) else { continue };
        let consumer = owners.get(&key).copied().unwrap_or(NO_CONSUMER);
        let committed = committed.get(&key).copied();
        let records_end = records_ends.get(&key).copied();
        let gaps = search.gaps(&key);
        let (topic, partition) = key;
        lags.push(Lag { topic, partition, consumer, committed, log_start_offset, log_end_offset, records_end, gaps });
    }
    Ok(lags)
}

/// The metadata of the assigned topics that are not `known`, as far as they exist and the caller may describe them.
async fn assigned_topics(
    admin: &mut Admin,
    group: &Group,
    known: &[MetadataResponseTopic],
) -> Result<Vec<MetadataResponseTopic>, Failure> {
    let assigned = group.consumers.iter().flat_map(|consumer| &consumer.assignment);
    let mut names: BTreeSet<_> = assigned.map(|(topic, _)| topic.as_str()).collect();
    for topic in known {
        names.remove(name_of(topic));
    }

    let mut topics = admin.metadata(topics::describe(names)).await?.topics;
    topics.retain(|topic| topic.error_code == 0);
    Ok(topics)
}

/// The committed offsets with the metadata of their topics, for the topics that exist and that the caller may describe.
async fn committed_offsets(admin: &mut Admin, group: &Group) -> Result<(Offsets, Vec<MetadataResponseTopic>), Failure> {
    let request = group_offsets::fetch_all(&group.id);
    let fetched = only(admin.session.call(Target::Broker(group.coordinator), request).await?.groups)?;
    Failure::check(fetched.error_code, None)?;

    // The version that brokers agree on identifies a topic only by its id.
    let request = topics::describe_by_id(fetched.topics.iter().map(|topic| topic.topic_id));
    let mut topics = admin.metadata(request).await?.topics;
    topics.retain(|topic| topic.error_code == 0);

    let offsets = group_offsets::committed(&fetched.topics, &topics::names_by_id(&topics));
    Ok((offsets, topics))
}
