//! MirrorMaker 2's source offsets, checkpoints and heartbeats.
//!
//! Records are big-endian numbers, and strings with a length of 16 bits.

use std::sync::{Arc, LazyLock};

use bytes::{Buf, BufMut, Bytes};
use highwater_base::ids::{LeaderEpoch, PartitionIndex};
use highwater_connect_api::model::{Kind, Schema, Type, Value};
use highwater_connect_api::{Data, Object, Record, SourceOffset, SourcePartition, TopicPartition};
use highwater_wire::Uuid;
use serde_json::json;

use crate::replica::TopicIds;

/// The version in front of the values of checkpoints and heartbeats.
const VERSION: i16 = 0;

static BYTES: LazyLock<Arc<Schema>> = LazyLock::new(|| Arc::new(Schema::new(Type::optional(Kind::Bytes))));

/// The stored position in a source partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredPosition {
    /// The offset of the next record to copy.
    pub next: i64,
    /// Zero in the positions of Java, of users and of earlier versions.
    pub ids: TopicIds,
    /// The source's leader epoch in which `next` is valid. Those positions have none either.
    pub epoch: Option<LeaderEpoch>,
}

/// A key, a value or a header that is passed through.
pub(crate) fn data(bytes: Option<Bytes>) -> Data {
    Data::new(&BYTES, bytes.map_or(Value::Null, Value::Bytes))
}

/// The source partition under which the position in a partition of the cluster `alias` is stored.
pub(crate) fn source_partition(alias: &str, partition: &TopicPartition) -> SourcePartition {
    let TopicPartition { topic, index } = partition;
    SourcePartition::new([("cluster", json!(alias)), ("topic", json!(topic)), ("partition", json!(index.0))])
}

/// The position after the record at `last`: Java's `offset`, and the topic ids and the epoch, which Java ignores.
pub(crate) fn position(
    partition: SourcePartition,
    last: i64,
    ids: TopicIds,
    epoch: Option<LeaderEpoch>,
) -> SourceOffset {
    let mut offset = Object::from_iter([("offset".to_owned(), json!(last))]);
    for (field, id) in [("topic_id", ids.source), ("target_topic_id", ids.target)] {
        if id != Uuid::ZERO {
            offset.insert(field.to_owned(), json!(id.to_string()));
        }
    }
    if let Some(epoch) = epoch {
        offset.insert("leader_epoch".to_owned(), json!(epoch.0));
    }
    SourceOffset { partition, offset: Some(offset) }
}

/// The alias, the partition and the position in a source offset.
pub(crate) fn parse_position(
    partition: &SourcePartition,
    offset: &Object,
) -> Option<(String, TopicPartition, StoredPosition)> {
    let fields = partition.fields();
    let index = i32::try_from(fields.get("partition")?.as_u64()?).ok()?;
    let partition = TopicPartition::new(fields.get("topic")?.as_str()?, PartitionIndex(index));
    let next = offset.get("offset")?.as_i64()?.checked_add(1).filter(|next| *next >= 0)?;

    let id = |field| offset.get(field).map_or(Some(Uuid::ZERO), |id| id.as_str()?.parse().ok());
    let ids = TopicIds { source: id("topic_id")?, target: id("target_topic_id")? };
    let epoch = offset.get("leader_epoch").and_then(|epoch| epoch.as_i64()?.try_into().ok()).map(LeaderEpoch);
    Some((fields.get("cluster")?.as_str()?.to_owned(), partition, StoredPosition { next, ids, epoch }))
}

/// A group's offset in a partition of the target, and the offset in the source that it stands for.
pub(crate) fn checkpoint(
    topic: &Arc<str>,
    (group, partition): (&str, &TopicPartition),
    (upstream, downstream): (i64, i64),
    metadata: &str,
) -> Record {
    let mut key = Vec::new();
    put_string(&mut key, group);
    put_partition(&mut key, partition);

    let mut value = Vec::new();
    value.put_i16(VERSION);
    value.put_i64(upstream);
    value.put_i64(downstream);
    put_string(&mut value, metadata);
    record(topic, key, value)
}

pub(crate) fn heartbeat(topic: &Arc<str>, source: &str, target: &str, timestamp: i64) -> Record {
    let mut key = Vec::new();
    put_string(&mut key, source);
    put_string(&mut key, target);

    let mut value = Vec::new();
    value.put_i16(VERSION);
    value.put_i64(timestamp);
    Record { timestamp: Some(timestamp), ..record(topic, key, value) }
}

pub(crate) fn put_partition(out: &mut Vec<u8>, partition: &TopicPartition) {
    put_string(out, &partition.topic);
    out.put_i32(partition.index.0);
}

pub(crate) fn take_partition(bytes: &mut &[u8]) -> Option<TopicPartition> {
    let len = usize::try_from(bytes.try_get_i16().ok()?).ok()?;
    let topic = str::from_utf8(bytes.split_off(..len)?).ok()?;
    Some(TopicPartition::new(topic, PartitionIndex(bytes.try_get_i32().ok()?)))
}

/// Writes a string with its length. No string in Kafka's protocol is too long, so only an alias can be truncated.
fn put_string(out: &mut Vec<u8>, text: &str) {
    let text = &text[..text.floor_char_boundary(i16::MAX as usize)];
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

fn record(topic: &Arc<str>, key: Vec<u8>, value: Vec<u8>) -> Record {
    Record { partition: Some(0), ..Record::new(Arc::clone(topic), data(Some(key.into())), data(Some(value.into()))) }
}
