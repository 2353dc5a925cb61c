//! The offsets of partitions, and changes to those of a group.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, Offset, PartitionIndex};
use highwater_client_machine::admin::offsets::{self, EARLIEST, LATEST};
use highwater_client_machine::admin::topics::name_of;
use highwater_client_machine::{Isolation, TopicPartition};
use highwater_rest::{Cluster, Failure};
use highwater_wire::metadata::MetadataResponseTopic;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Outcome, TIMEOUT_MS, ok};
use crate::{groups, share_groups, topics};

/// Offsets by topic and partition.
pub(crate) type Offsets = BTreeMap<(String, i32), i64>;

#[derive(Deserialize)]
struct Reset {
    /// `None` stands for the topics in which the group has offsets.
    topic: Option<String>,
    partition: Option<i32>,
    to: Destination,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Destination {
    Earliest,
    Latest,
    Time(u64),
    Offset(i64),
    Shift(i64),
}

/// One row of a preview. The page sends the rows back, so what is committed is what was shown.
#[derive(Serialize, Deserialize)]
struct Change {
    topic: String,
    partition: i32,
    from: Option<i64>,
    to: i64,
    end: i64,
}

/// The offsets at a timestamp, with one request to each leader. Partitions that are unavailable are left out, so that a
/// page can show the others. An offset is negative if all records are older than the timestamp.
pub(crate) async fn list(
    call: &Call,
    topics: &[MetadataResponseTopic],
    timestamp: i64,
    isolation: Isolation,
) -> Result<Offsets, Failure> {
    let mut queries = Vec::new();
    for topic in topics {
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
            let query = offsets::at(partition.partition_index, timestamp);
            queries.push((BrokerId(partition.leader_id), name_of(topic), query));
        }
    }

    let mut session = call.session()?;
    let mut found = Offsets::new();
    for (leader, mut request) in offsets::list_by_leader(queries, isolation) {
        request.timeout_ms = TIMEOUT_MS;
        let Some(response) = call.send_to(&mut session, leader, request).await else { continue };
        for (topic, row) in offsets::rows(&response) {
            if row.error_code == 0 {
                found.insert((topic.to_owned(), row.partition_index), row.offset);
            }
        }
    }
    Ok(found)
}

/// The offset of a partition that the caller cannot do without.
pub(crate) fn required(offsets: &Offsets, key: &(String, i32)) -> Result<i64, Failure> {
    let unavailable = || Failure::new(503, format_args!("Partition {} of {} is unavailable.", key.1, key.0));
    offsets.get(key).copied().ok_or_else(unavailable)
}

/// The changes that a reset of a group's offsets would make. Each new offset lies within its log.
pub(crate) async fn preview(call: &Call) -> Outcome {
    let Reset { topic, partition, to } = call.body()?;
    let id = call.name()?;
    let (committed, mut topics) = match share_groups::find(call, id).await? {
        Some(_) => share_groups::start_offsets(call, id).await?,
        None => groups::committed(call, id).await?,
    };
    if let Some(name) = &topic {
        topics = vec![topics::named(call, name).await?];
    }
    if let Some(index) = partition {
        for topic in &mut topics {
            topic.partitions.retain(|partition| partition.partition_index == index);
        }
    }

    let at = async |timestamp| list(call, &topics, timestamp, Isolation::ReadUncommitted).await;
    let starts = at(EARLIEST).await?;
    let ends = at(LATEST).await?;
    let times = if let Destination::Time(ms) = to { at(ms.cast_signed().max(0)).await? } else { Offsets::new() };

    let keys = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (name_of(topic).to_owned(), partition.partition_index))
    });
    let mut changes = Vec::new();
    for key in keys {
        let start = required(&starts, &key)?;
        let end = required(&ends, &key)?;
        let from = committed.get(&key).copied();
        let wanted = match to {
            Destination::Earliest => start,
            Destination::Latest => end,
            Destination::Time(_) => match required(&times, &key)? {
                // All records are older.
                ..0 => end,
                offset => offset,
            },
            Destination::Offset(offset) => offset,
            Destination::Shift(by) if let Some(from) = from => from.saturating_add(by),
            Destination::Shift(_) => continue,
        };
        changes.push(Change { topic: key.0, partition: key.1, from, to: wanted.min(end).max(start), end });
    }

    changes.sort_by(|left, right| (&left.topic, left.partition).cmp(&(&right.topic, right.partition)));
    ok(&changes)
}

/// Commits the rows of a [`preview`].
pub(crate) async fn commit(call: &Call) -> Outcome {
    let id = call.name()?;
    let changes: Vec<Change> = call.body()?;
    if share_groups::find(call, id).await?.is_some() {
        let offsets = changes.into_iter().map(|change| ((change.topic, change.partition), change.to));
        return share_groups::reset(call, id, &offsets.collect()).await;
    }

    let mut commits = BTreeMap::new();
    for change in changes {
        let partition = TopicPartition::new(change.topic, PartitionIndex(change.partition));
        commits.insert(partition, (Offset(change.to), None));
    }

    let cluster = Cluster::new(&call.proxy, &call.request.caller);
    match cluster.commit(id, None, &commits).await {
        Err(Failure { status: 409, .. }) => Err(has_members()),
        outcome => outcome.and_then(|()| ok(&())),
    }
}

pub(crate) fn has_members() -> Failure {
    Failure::new(409, "The group has members. Stop its consumers first.")
}
