//! Keeps a schema id from getting two meanings when the registry's topic is copied.
//!
//! Invariants:
//! * Every transaction that copies to `_schemas` leaves the target's registry read-only. That lasts until the
//!   connector is deleted, because one that is paused or has failed may continue.
//! * A copy does not begin in a registry that has ids of its own.

use std::collections::BTreeMap;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::OutgoingRecord;
use highwater_connect_api::{Result, TopicPartition};
use serde_json::{Value, json};

use crate::reader::Reader;

pub(crate) const SCHEMAS_TOPIC: &str = "_schemas";

/// The schemas in a registry's topic, by subject and version. Soft-deleted ones count: their ids are still served.
#[derive(Debug, Default)]
pub(crate) struct Schemas(pub BTreeMap<(String, i64), Registration>);

/// One version of a subject.
#[derive(Debug, PartialEq)]
pub(crate) struct Registration {
    /// Ids are unique within a context.
    context: String,
    pub id: i64,
    /// Parsed if it is JSON, since registries differ in their formatting.
    schema: Value,
}

impl Schemas {
    pub async fn read(reader: &mut Reader) -> Result<Self> {
        let mut schemas = Self::default();
        reader.open(&partition(), 0..i64::MAX);
        while let Some(record) = reader.next().await? {
            schemas.apply(&record.key.unwrap_or_default(), &record.value.unwrap_or_default());
        }
        Ok(schemas)
    }

    /// The schema of each context and id.
    pub fn by_id(&self) -> BTreeMap<(&str, i64), &Value> {
        self.0.values().map(Registration::meaning).collect()
    }

    /// An id that `source` lacks, or has given to another schema.
    pub fn own_id(&self, source: &Self) -> Option<i64> {
        let known = source.by_id();
        let mut meanings = self.0.values().map(Registration::meaning);
        meanings.find(|(id, schema)| known.get(id) != Some(schema)).map(|((_, id), _)| id)
    }

    /// Applies a record. Returns `None` for one that registers no schema.
    fn apply(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let key = serde_json::from_slice::<Value>(key).ok().filter(|key| key["keytype"] == "SCHEMA")?;
        let subject = key["subject"].as_str()?;
        let version = (subject.to_owned(), key["version"].as_i64()?);
        if value.is_empty() {
            self.0.remove(&version);
            return None;
        }

        let value: Value = serde_json::from_slice(value).ok()?;
        let text = value["schema"].as_str()?;
        let context = subject.strip_prefix(":.").and_then(|rest| rest.split(':').next()).unwrap_or_default();
        let schema = serde_json::from_str(text).unwrap_or_else(|_| json!(text));
        self.0.insert(version, Registration { context: context.to_owned(), id: value["id"].as_i64()?, schema });
        Some(())
    }
}

impl Registration {
    /// The context and the id, and the schema that they stand for.
    pub fn meaning(&self) -> ((&str, i64), &Value) {
        ((&self.context, self.id), &self.schema)
    }
}

/// The only partition of the registry's topic.
pub(crate) fn partition() -> TopicPartition {
    TopicPartition::new(SCHEMAS_TOPIC, PartitionIndex(0))
}

/// The record that makes a registry read-only. Its scope is the outermost, so the copied modes stay as they are.
pub(crate) fn read_only_mode() -> OutgoingRecord {
    OutgoingRecord {
        topic: SCHEMAS_TOPIC.into(),
        partition: Some(PartitionIndex(0)),
        key: Some(r#"{"keytype":"MODE","subject":":.__GLOBAL:","magic":0}"#.into()),
        value: Some(r#"{"mode":"READONLY_OVERRIDE","subject":":.__GLOBAL:"}"#.into()),
        ..Default::default()
    }
}
