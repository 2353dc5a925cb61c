//! Repairs: a source writes the rows of a table again, and sinks then delete the rows that it has not written.
//!
//! The source's worker notes the end offsets of the topic when a repair begins. When it ends, the worker publishes them
//! in a *notice*, in a topic of its own. The table's topic gets only ordinary records. A truncation is a repair without
//! rows, which begins and ends at one position.
//!
//! Invariants:
//! * Every row that the table has at the end has a record at or after the notice's offsets. So a copy's row without
//!   such a record is stale, and stays so: an old notice may be applied at any time, and any number of times.
//! * The offsets are stored with the source's, and the notice is committed with the last row. A repair that is
//!   cancelled has no notice, and one that starts over notes new offsets.
//! * A notice replaces the topic's earlier one, whose offsets are not higher.
//! * The task that has partition 0 applies a notice, once all partitions are written up to the ends that they had after
//!   the notice. No stale row can follow, and no rewritten row is missing. If a stale row blocks a new one, it may do
//!   so from the notice's offsets on, and keeps the rows whose records are still ahead.
//! * That task finds the rewritten keys by reading the topic again, through its own converters and transforms. It reads
//!   as far as any task has written, so changes that were streamed meanwhile count too. Compaction keeps every key.
//! * A sink deletes nothing if some of those records are gone, or if a row may have another writer. It stops instead.
//!
//! Deliberately absent: markers in the table's topic, on which other products' sinks would fail. So are deletes for the
//! keys in the topic, since copies also have rows whose records have expired.

use std::sync::Arc;

use highwater_formats::model::Value;
use serde::{Deserialize, Serialize};

use crate::{Data, Error, Header, Object, Pending, Record, Result, SinkOffsets, SourcePartition, TopicPartition};

/// The compacted topic of notices. All groups of workers share it, and a notice's key is its topic.
pub const TOPIC: &str = "__connect-repairs";
/// The header of a truncation that a notice follows, so that dropping it leaves no copy wrong.
pub const ANNOUNCED_HEADER: &str = "__highwater.announced";
/// The header of an announced truncation whose topic may have other tables' rows, so that it must not empty a copy.
pub const DOUBT_HEADER: &str = "__highwater.doubt";
/// The header that identifies the columns in each record of a captured table.
pub const COLUMNS_HEADER: &str = "__highwater.columns";
/// The header of each record of a table whose key or partitions have changed, with a number that each change
/// raises. A row's records of different *key epochs* can be in different partitions, so copies apply all records of an
/// epoch before the next.
pub const KEY_EPOCH_HEADER: &str = "__highwater.key.epoch";
/// The field of the source partition in which the worker keeps the offsets of a topic's last repair.
const PARTITION_FIELD: &str = "repair_of";
/// The same for its number of partitions. It sorts behind `server`, since scripts expect the position as the first offset.
const COUNT_FIELD: &str = "topic_partitions";

/// The begin or the end of a repair, as its source reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// How many records of the batch precede it.
    pub position: usize,
    /// The topic, before any transform.
    pub topic: Arc<str>,
    /// `None` at the begin.
    pub end: Option<Provenance>,
}

/// Where the rows of a repair come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The fields of an envelope's `source` that name the table.
    pub source: Object,
    /// Why a row that is not written again may still be wanted, as a clause. An operator has to decide then.
    pub doubt: Option<String>,
}

/// The value of a record in [`TOPIC`] whose key is the repaired topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// Differs from that of the topic's other notices.
    pub id: i64,
    /// The id of the repaired topic.
    pub topic_id: String,
    /// Where the repair's records begin in each partition. Further partitions begin at 0.
    pub begins: Vec<i64>,
    /// Where they end, for readers that ask the brokers nothing.
    #[serde(default)]
    pub ends: Vec<i64>,
    /// Whether the topic is a mirror's copy that may lack some of them.
    #[serde(default)]
    pub is_incomplete: bool,
    /// Where they come from.
    #[serde(flatten)]
    pub provenance: Provenance,
}

impl Notice {
    /// Where the repair's records begin in a partition.
    pub fn begin_of(&self, partition: &TopicPartition) -> i64 {
        usize::try_from(partition.index.0).ok().and_then(|index| self.begins.get(index)).copied().unwrap_or(0)
    }
}

/// A whole record of [`TOPIC`], as a mirror reads it in one cluster and has it published in another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoticeRecord {
    /// The repaired topic.
    pub topic: Arc<str>,
    /// The worker gives it a new id.
    pub notice: Notice,
    /// When the repair has ended, in milliseconds since the epoch.
    pub timestamp: i64,
}

/// A notice, as a sink gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// Differs from that of the topic's other notices.
    pub id: i64,
    /// The topic that the sink reads.
    pub topic: String,
    /// The topic that its records have after the sink's transforms.
    pub routed_topic: Arc<str>,
    /// The source's, with any doubt that the sink's transforms add.
    pub provenance: Provenance,
    /// Where its records begin. Partitions without earlier records are left out.
    pub begins: SinkOffsets,
    /// The offsets that the sink has to reach first. Partitions without records are left out.
    pub ends: SinkOffsets,
}

/// How far a sink has got with a [`Repair`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It cannot go on now. The next call gets a new [`Rewritten`].
    Waiting,
    /// The next call is for the same repair, and continues with the same [`Rewritten`].
    Working,
    /// It is applied.
    Done,
}

/// The records of a topic from the begin of a repair on, converted and transformed.
pub trait Rewritten {
    /// The next records below `ends`, which must not move back; `None` if there are no more.
    fn read<'a>(&'a mut self, ends: &'a SinkOffsets) -> Pending<'a, Result<Option<Vec<Record>>>>;

    /// Whether some of the records so far were deleted, or could not be converted.
    fn has_gaps(&self) -> bool;

    /// Starts over.
    fn rewind(&mut self);
}

/// A target that has a document for each key, and no transactions. The worker applies its repairs.
///
/// Topics are named as after the sink's transforms.
pub trait DocumentStore {
    /// The name of a topic's index or collection; `None` if it is to keep its documents.
    fn target(&self, topic: &str) -> Result<Option<String>>;

    /// Whether the operator has allowed repairs to delete there.
    fn may_delete(&self, topic: &str) -> bool;

    /// What a record writes in `target`.
    fn identify(&self, record: &Record, target: &str) -> Identity;

    /// The first documents, or those after the last of the previous call. There are none at the end.
    fn list<'a>(&'a mut self, topic: &'a str, after: Option<&'a Document>) -> Pending<'a, Result<Vec<Document>>>;

    /// Deletes documents of the last list.
    fn delete<'a>(&'a mut self, topic: &'a str, documents: &'a [Document]) -> Pending<'a, Result<()>>;
}

/// The document that a record writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// It writes none.
    Nothing,
    /// The one with this [`Document::id`].
    Id(Vec<u8>),
    /// It is found by something other than its id, or is in another target.
    Unknown,
}

/// A document of a [`DocumentStore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    /// Its id, in a form that is equal for ids which the target takes for equal.
    pub id: Vec<u8>,
    /// Whatever the store needs to delete it.
    pub address: Vec<u8>,
}

/// Whether a record is the event of a truncation, with or without a schema. It has neither a key nor a row.
pub fn is_truncation(record: &Record) -> bool {
    record.key.is_null() && matches!(record.value.field("op"), Some(Value::String(operation)) if operation == "t")
}

/// The error of a sink that chooses its target by a record's content or time, and so cannot find a table's extra rows.
pub fn scattered_rows(topic: &str) -> Error {
    Error::config(format_args!("{topic} may have lost rows, which the sink has spread by their content or time"))
        .with_remedy("Delete them from the copies yourself, and set repair.delete.enabled=false.")
}

/// The number in the [`KEY_EPOCH_HEADER`] among a raw record's headers, or else 0.
pub fn key_epoch(headers: &[(String, Option<impl AsRef<[u8]>>)]) -> i64 {
    let header = headers.iter().find(|(key, _)| key == KEY_EPOCH_HEADER);
    header.and_then(|(_, value)| str::from_utf8(value.as_ref()?.as_ref()).ok()?.parse().ok()).unwrap_or(0)
}

/// Whether a record has the [`ANNOUNCED_HEADER`].
pub fn is_announced(record: &Record) -> bool {
    record.headers.iter().any(|header| header.key == ANNOUNCED_HEADER)
}

/// Whether a record has the [`DOUBT_HEADER`].
pub fn is_doubted(record: &Record) -> bool {
    record.headers.iter().any(|header| header.key == DOUBT_HEADER)
}

/// The [`DOUBT_HEADER`].
pub fn doubt_header() -> Header {
    Header { key: DOUBT_HEADER.to_owned(), data: Data::schemaless(Value::String("true".to_owned())) }
}

/// The source partition in which the worker keeps the offsets of a topic's last repair.
pub fn partition_of(topic: &str) -> SourcePartition {
    SourcePartition::new([(PARTITION_FIELD, topic)])
}

/// The source partition in which the worker keeps a topic's number of partitions.
pub fn partition_of_count(topic: &str) -> SourcePartition {
    SourcePartition::new([(COUNT_FIELD, topic)])
}

/// The reverse of [`partition_of_count`].
pub fn counted_topic(partition: &SourcePartition) -> Option<String> {
    partition.fields().get(COUNT_FIELD)?.as_str().map(str::to_owned)
}

/// Whether a source partition is one of these two kinds.
pub fn owns(partition: &SourcePartition) -> bool {
    partition.fields().contains_key(PARTITION_FIELD) || counted_topic(partition).is_some()
}
