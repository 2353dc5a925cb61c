//! Notices that the records of a table have got another key, whatever has caused that, or other partitions.
//!
//! The key's schema decides its bytes, and with their number a row's partition: even a new default moves rows. From each
//! change on, the topic's records have a new [key epoch](highwater_connect_api::repair::KEY_EPOCH_HEADER), and the
//! table is repaired. New partitions are noticed after their first records, which the repair then supersedes.
//!
//! Invariant: a topic's epoch is committed with its first record, and never falls.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::repair::{KEY_EPOCH_HEADER, Step};
use highwater_connect_api::{Data, Header, Object, Record, SourceOffset, SourceOffsets, SourcePartition};
use ring::digest::{SHA256, digest};

use super::Incremental;
use crate::now_ns;

/// The field of the source partition that has a topic's key. It sorts behind `server`, since scripts expect the position
/// in the log as a connector's first offset.
const PARTITION_FIELD: &str = "topic_key";
/// Takes the place of a topic in the offset with the epoch in which all others start.
const ALL_TOPICS: &str = "*";

/// The key of each captured topic.
pub(super) struct KeyEpochs {
    topics: BTreeMap<Arc<str>, TopicKey>,
    /// The worker's reports that are not followed yet.
    partition_changes: BTreeMap<Arc<str>, u64>,
    /// The epoch in which a topic starts: 0, unless the offsets were reset.
    first_epoch: i64,
    /// The offset of [`ALL_TOPICS`], until it is in a batch.
    unstored: Option<SourceOffset>,
}

#[derive(Default)]
struct TopicKey {
    /// Of the schema; empty before the first record with a key.
    digest: String,
    /// The worker's last report that has begun an epoch.
    partition_changes: u64,
    /// The time of the last change in milliseconds, so that the epochs of tables in one topic can be compared. 0 if
    /// there was none.
    epoch: i64,
    /// The schema that was last found to have the digest.
    schema: Option<Arc<Schema>>,
    /// Whether a repair has begun since the last record with a key. That repair then covers a change.
    follows_begin: bool,
}

impl<W> Incremental<W> {
    /// Gives the records of a batch their key epochs, and queues a repair of each table with a new key. Returns the
    /// offsets that must be committed with the batch. Call it before [`Self::take_offset`].
    pub fn follow_keys(&mut self, records: &mut [Record]) -> Vec<SourceOffset> {
        let mut offsets = self.follow_partitions();
        offsets.extend(self.key_epochs.unstored.take());
        let mut rekeyed = Vec::new();
        let mut begins = self.steps.iter().filter(|step| step.end.is_none()).peekable();
        for (position, record) in records.iter_mut().enumerate() {
            while let Some(begin) = begins.next_if(|begin| begin.position <= position) {
                self.key_epochs.note_begin(begin);
            }
            let Some(table) = self.shared_topics.only_table(&record.topic) else { continue };

            let key = self.key_epochs.topic_mut(&record.topic);
            let epoch_before = key.epoch;
            if let Some(schema) = record.key.schema.as_ref().filter(|_| !record.key.is_null()) {
                let is_covered = std::mem::take(&mut key.follows_begin);
                if key.adopt(schema) {
                    offsets.push(key.offset(&record.topic));
                }
                if key.epoch != epoch_before && !is_covered {
                    rekeyed.push(table.to_owned());
                }
            }
            record.headers.extend(key.header());
        }
        for begin in begins {
            self.key_epochs.note_begin(begin);
        }

        for table in rekeyed {
            self.note_new_key(&table);
        }
        offsets
    }

    /// See [`Source::note_partition_changes`](highwater_connect_api::Source::note_partition_changes).
    pub fn note_partition_changes(&mut self, topic: &str, changes: u64) {
        self.key_epochs.partition_changes.insert(topic.into(), changes);
    }

    /// Begins a key epoch and queues a repair for each table whose topic has other partitions. Returns their offsets.
    fn follow_partitions(&mut self) -> Vec<SourceOffset> {
        let mut offsets = Vec::new();
        for (topic, changes) in std::mem::take(&mut self.key_epochs.partition_changes) {
            let Some(table) = self.shared_topics.only_table(&topic).map(str::to_owned) else {
                // The task may not have listed its tables yet.
                self.key_epochs.partition_changes.insert(topic, changes);
                continue;
            };

            let is_copied = self.is_announced(&table);
            let key = self.key_epochs.topic_mut(&topic);
            if is_copied && key.partition_changes != changes {
                key.partition_changes = changes;
                key.begin_epoch();
                offsets.push(key.offset(&topic));
                self.note_missing_rows(&table, &format!("The topic of {table} has another number of partitions."));
            }
        }
        offsets
    }
}

impl KeyEpochs {
    pub(super) fn load(offsets: &SourceOffsets) -> Self {
        let stored = offsets.iter().filter_map(|(partition, offset)| {
            let topic = Arc::from(partition.fields().get(PARTITION_FIELD)?.as_str()?);
            let digest = offset.get("schema")?.as_str()?.to_owned();
            let epoch = offset.get("epoch")?.as_i64()?;
            let partition_changes = offset.get("partition_changes").and_then(|count| count.as_u64()).unwrap_or(0);
            Some((topic, TopicKey { digest, partition_changes, epoch, ..TopicKey::default() }))
        });
        let topics: BTreeMap<_, _> = stored.collect();
        let first_epoch = topics.get(ALL_TOPICS).map_or(0, |all| all.epoch);
        Self { topics, first_epoch, partition_changes: BTreeMap::new(), unstored: None }
    }

    /// A reset of the offsets has forgotten the keys, partitions and epochs of the earlier records.
    pub(super) fn begin_after_reset(&mut self) {
        let mut all = TopicKey::default();
        all.begin_epoch();
        self.first_epoch = all.epoch;
        self.unstored = Some(all.offset(ALL_TOPICS));
    }

    fn note_begin(&mut self, begin: &Step) {
        self.topic_mut(&begin.topic).follows_begin = true;
    }

    fn topic_mut(&mut self, topic: &Arc<str>) -> &mut TopicKey {
        let epoch = self.first_epoch;
        self.topics.entry(Arc::clone(topic)).or_insert_with(|| TopicKey { epoch, ..TopicKey::default() })
    }
}

impl TopicKey {
    /// Takes the schema of the next key. Returns whether that has changed the offset.
    fn adopt(&mut self, schema: &Arc<Schema>) -> bool {
        if self.schema.as_ref().is_some_and(|known| Arc::ptr_eq(known, schema)) {
            return false;
        }
        self.schema = Some(Arc::clone(schema));

        let before = std::mem::replace(&mut self.digest, digest_of(schema));
        if !before.is_empty() && before != self.digest {
            self.begin_epoch();
        }
        before != self.digest
    }

    fn begin_epoch(&mut self) {
        self.epoch = (now_ns() / 1_000_000).max(self.epoch.saturating_add(1));
    }

    fn header(&self) -> Option<Header> {
        let data = (self.epoch > 0).then(|| Data::schemaless(Value::String(self.epoch.to_string())))?;
        Some(Header { key: KEY_EPOCH_HEADER.to_owned(), data })
    }

    fn offset(&self, topic: &str) -> SourceOffset {
        let offset = Object::from_iter([
            ("schema".to_owned(), self.digest.clone().into()),
            ("partition_changes".to_owned(), self.partition_changes.into()),
            ("epoch".to_owned(), self.epoch.into()),
        ]);
        SourceOffset { partition: SourcePartition::new([(PARTITION_FIELD, topic)]), offset: Some(offset) }
    }
}

/// Whether a source partition is that of a topic's key.
pub(super) fn owns(partition: &SourcePartition) -> bool {
    partition.fields().contains_key(PARTITION_FIELD)
}

/// Covers all that a converter may write about the key's fields. It is stored, so a test pins it.
fn digest_of(schema: &Schema) -> String {
    let mut text = String::new();
    if let Kind::Struct(id) = schema.root().kind {
        for field in schema[id].fields() {
            let ty = &field.ty;
            let parts =
                (&field.name, &ty.kind, ty.optional, &ty.default, &ty.name, ty.version, &ty.doc, &ty.parameters);
            text += &format!("{parts:?}");
        }
    }
    hex::encode(&digest(&SHA256, text.as_bytes()).as_ref()[..8])
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::model::{Field, SchemaBuilder, Type};

    use super::*;

    fn key(ty: Type) -> Arc<Schema> {
        let mut builder = SchemaBuilder::default();
        let id = builder.declare("Key");
        builder.define(id, vec![Field::new("id", ty)]);
        Arc::new(builder.finish(Kind::Struct(id)))
    }

    /// Another digest would repair every table after an upgrade.
    #[test]
    fn the_digest_of_a_schema_stays_the_same() {
        let ty = Type { default: Some(Value::Int32(0)), ..Kind::Int32.into() };
        assert_eq!(digest_of(&key(ty)), "8b9d20c39a5553bb");

        // The digest covers the names that `Debug` prints.
        let printed = format!(
            "{:?}",
            [
                (Kind::Boolean, Value::Boolean(true)),
                (Kind::Int8, Value::Int8(1)),
                (Kind::Int16, Value::Int16(1)),
                (Kind::Int64, Value::Int64(1)),
                (Kind::Float32, Value::Float32(1.0)),
                (Kind::Float64, Value::Float64(1.0)),
                (Kind::String, Value::String("a".to_owned())),
            ]
        );
        let expected = "[(Boolean, Boolean(true)), (Int8, Int8(1)), (Int16, Int16(1)), (Int64, Int64(1)), \
                        (Float32, Float32(1.0)), (Float64, Float64(1.0)), (String, String(\"a\"))]";
        assert_eq!(printed, expected);
        let others =
            [Kind::Bytes, Kind::Decimal { precision: None, scale: 2 }, Kind::Date, Kind::Time, Kind::Timestamp];
        assert_eq!(format!("{others:?}"), "[Bytes, Decimal { precision: None, scale: 2 }, Date, Time, Timestamp]");
    }

    #[test]
    fn each_change_of_the_schema_begins_a_higher_epoch() {
        let plain = || key(Kind::Int32.into());
        let with_default = key(Type { default: Some(Value::Int32(5)), ..Kind::Int32.into() });
        let mut topic = TopicKey::default();

        let mut epochs = Vec::new();
        for schema in [plain(), plain(), with_default, plain(), key(Kind::Int64.into())] {
            topic.adopt(&schema);
            epochs.push(topic.epoch);
        }
        assert_eq!(epochs[..2], [0, 0]);
        assert!(epochs[1..].is_sorted_by(|earlier, later| earlier < later), "{epochs:?}");
    }
}
