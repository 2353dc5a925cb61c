//! The offsets of partitions, and changes to those of a group.

use std::collections::BTreeMap;

use highwater_base::ids::{BrokerId, Offset, PartitionIndex};
use highwater_client_machine::{Isolation, Target, TopicPartition};
use highwater_rest::{Cluster, Failure};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::metadata::MetadataResponseTopic;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Outcome, TIMEOUT_MS, ok};
use crate::groups;
use crate::topics::{self, name_of};

/// The timestamps by which ListOffsets asks for the two ends of a log.
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;

/// By topic and partition.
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
    let mut leaders: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for topic in topics {
        for it in topic.partitions.iter().filter(|it| it.leader_id >= 0) {
            let row = ListOffsetsPartition { partition_index: it.partition_index, timestamp, ..Default::default() };
            leaders.entry(it.leader_id).or_default().entry(name_of(topic)).or_default().push(row);
        }
    }
    let (mut offsets, mut session) = (Offsets::new(), call.session()?);
    for (leader, led) in leaders {
        let topics =
            led.into_iter().map(|(name, partitions)| ListOffsetsTopic { name: name.into(), partitions }).collect();
        let request =
            ListOffsetsRequest { replica_id: -1, isolation_level: isolation.code(), topics, timeout_ms: TIMEOUT_MS };
        for topic in session.call(Target::Broker(BrokerId(leader)), request).await.into_iter().flat_map(|it| it.topics)
        {
            let found = topic.partitions.iter().filter(|it| it.error_code == 0);
            offsets.extend(found.map(|it| ((topic.name.clone(), it.partition_index), it.offset)));
        }
    }
    Ok(offsets)
}

/// The offset of a partition that the caller cannot do without.
pub(crate) fn required(offsets: &Offsets, key: &(String, i32)) -> Result<i64, Failure> {
    let unavailable = || Failure::new(503, format_args!("Partition {} of {} is unavailable.", key.1, key.0));
    offsets.get(key).copied().ok_or_else(unavailable)
}

pub(crate) async fn preview(call: &Call) -> Outcome {
    let Reset { topic, partition, to } = call.body()?;
    let (committed, mut topics) = groups::committed(call, call.name()?).await?;
    if let Some(name) = &topic {
        topics = vec![topics::named(call, name).await?];
    }
    topics.iter_mut().for_each(|it| it.partitions.retain(|it| partition.is_none_or(|only| it.partition_index == only)));
    let at = async |timestamp| list(call, &topics, timestamp, Isolation::ReadUncommitted).await;
    let (starts, ends) = (at(EARLIEST).await?, at(LATEST).await?);
    let times = if let Destination::Time(ms) = to { at(ms.cast_signed().max(0)).await? } else { Offsets::new() };
    let mut changes = Vec::new();
    for key in
        topics.iter().flat_map(|it| it.partitions.iter().map(|row| (name_of(it).to_owned(), row.partition_index)))
    {
        let (start, end, from) = (required(&starts, &key)?, required(&ends, &key)?, committed.get(&key).copied());
        let wanted = match to {
            Destination::Earliest => start,
            Destination::Latest => end,
            Destination::Time(_) => Some(required(&times, &key)?).filter(|found| *found >= 0).unwrap_or(end),
            Destination::Offset(offset) => offset,
            Destination::Shift(by) if let Some(from) = from => from.saturating_add(by),
            Destination::Shift(_) => continue,
        };
        changes.push(Change { topic: key.0, partition: key.1, from, to: wanted.min(end).max(start), end });
    }
    changes.sort_by(|left, right| (&left.topic, left.partition).cmp(&(&right.topic, right.partition)));
    ok(&changes)
}

pub(crate) async fn commit(call: &Call) -> Outcome {
    let row = |it: Change| (TopicPartition::new(&it.topic, PartitionIndex(it.partition)), (Offset(it.to), None));
    let commits = call.body::<Vec<Change>>()?.into_iter().map(row).collect();
    let cluster = Cluster::new(&call.console.proxy, &call.request.caller);
    match cluster.commit(call.name()?, None, &commits).await {
        Err(Failure { status: 409, .. }) => Err(Failure::new(409, "The group has members. Stop its consumers first.")),
        outcome => outcome.and_then(|()| ok(&())),
    }
}
