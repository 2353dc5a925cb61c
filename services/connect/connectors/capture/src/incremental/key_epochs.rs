//! Notices that the records of a table have got another key, whatever has caused that.
//!
//! The key's schema decides its bytes, and so a row's partition: even a new default moves rows. From each change on, the
//! topic's records have a new [key epoch](highwater_connect_api::repair::KEY_EPOCH_HEADER), and the table is repaired.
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

/// The key of each captured topic.
pub(super) struct KeyEpochs(BTreeMap<Arc<str>, TopicKey>);

#[derive(Default)]
struct TopicKey {
    /// Of the schema; empty before the first record with a key.
    digest: String,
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
        let mut offsets = Vec::new();
        let mut rekeyed = Vec::new();
        let mut begins = self.steps.iter().filter(|step| step.end.is_none()).peekable();
        for (position, record) in records.iter_mut().enumerate() {
            while let Some(begin) = begins.next_if(|begin| begin.position <= position) {
                self.key_epochs.note_begin(begin);
            }
            let Some(table) = self.shared_topics.only_table(&record.topic) else { continue };

            let key = self.key_epochs.0.entry(Arc::clone(&record.topic)).or_default();
            let epoch_before = key.epoch;
            if let Some(schema) = record.key.schema.as_ref().filter(|_| !record.key.is_null()) {
                let is_covered = std::mem::take(&mut key.follows_begin);
                if key.adopt(schema) {
                    offsets.push(SourceOffset { partition: partition_of(&record.topic), offset: Some(key.offset()) });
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
}

impl KeyEpochs {
    pub(super) fn load(offsets: &SourceOffsets) -> Self {
        let stored = offsets.iter().filter_map(|(partition, offset)| {
            let topic = Arc::from(partition.fields().get(PARTITION_FIELD)?.as_str()?);
            let digest = offset.get("schema")?.as_str()?.to_owned();
            Some((topic, TopicKey { digest, epoch: offset.get("epoch")?.as_i64()?, ..TopicKey::default() }))
        });
        Self(stored.collect())
    }

    fn note_begin(&mut self, begin: &Step) {
        self.0.entry(Arc::clone(&begin.topic)).or_default().follows_begin = true;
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
            self.epoch = (now_ns() / 1_000_000).max(self.epoch.saturating_add(1));
        }
        before != self.digest
    }

    fn header(&self) -> Option<Header> {
        let data = (self.epoch > 0).then(|| Data::schemaless(Value::String(self.epoch.to_string())))?;
        Some(Header { key: KEY_EPOCH_HEADER.to_owned(), data })
    }

    fn offset(&self) -> Object {
        Object::from_iter([("schema".to_owned(), self.digest.clone().into()), ("epoch".to_owned(), self.epoch.into())])
    }
}

/// Whether a source partition is that of a topic's key.
pub(super) fn owns(partition: &SourcePartition) -> bool {
    partition.fields().contains_key(PARTITION_FIELD)
}

fn partition_of(topic: &str) -> SourcePartition {
    SourcePartition::new([(PARTITION_FIELD, topic)])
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
