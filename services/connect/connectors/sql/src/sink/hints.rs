//! What change data capture sends in headers, because Debezium's envelope cannot express it.

use std::collections::BTreeMap;

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, Record, Result};
use serde_json::Value as Json;

/// The `__highwater.*` headers of one record. All names are those of fields.
#[derive(Default)]
pub struct Hints {
    /// The large values that the source has not sent, because they have not changed.
    pub unchanged: Vec<String>,
    /// PostgreSQL's text of the values that their fields only approximate.
    pub exact: BTreeMap<String, String>,
    pub lineage: Option<Lineage>,
    pub replacement: Option<Replacement>,
    /// Whether a replacement will send the whole row if the table lacks it.
    pub is_refilling: bool,
}

/// Identifies the truncations, one in each partition, after which a source sends all rows again.
pub struct Replacement {
    pub id: String,
    pub partitions: usize,
}

/// Identifies the source's columns across renames.
pub struct Lineage {
    pub table: u64,
    pub ids: BTreeMap<String, u64>,
    pub types: BTreeMap<String, SourceType>,
    /// For a column that was added with a default, the text of the value in the rows that are older than it.
    pub missing: BTreeMap<String, String>,
}

/// The OID and the modifier of a type in PostgreSQL.
pub type SourceType = (u32, i32);

impl Hints {
    pub fn of(record: &Record) -> Result<Self> {
        let mut hints = Self::default();
        for header in &record.headers {
            let Some(name) = header.key.strip_prefix("__highwater.") else { continue };
            let Value::String(json) = &header.data.value else { continue };
            if hints.read(name, json).is_none() {
                return Err(Error::data(format_args!("the header {} is malformed", header.key)));
            }
        }
        Ok(hints)
    }

    /// Takes in one header. Returns `None` if it is malformed.
    fn read(&mut self, name: &str, json: &str) -> Option<()> {
        match name {
            "unchanged" => self.unchanged = serde_json::from_str(json).ok()?,
            "exact" => self.exact = serde_json::from_str(json).ok()?,
            "columns" => {
                let mut columns: Json = serde_json::from_str(json).ok()?;
                let ids = serde_json::from_value(columns.get_mut("ids")?.take()).ok()?;
                let types = serde_json::from_value::<Option<_>>(columns["types"].take()).ok()?.unwrap_or_default();
                let missing = serde_json::from_value::<Option<_>>(columns["missing"].take()).ok()?.unwrap_or_default();
                self.lineage = Some(Lineage { table: columns["table"].as_u64()?, ids, types, missing });
            }
            "refilling" => self.is_refilling = true,
            "replace" => {
                let content: Json = serde_json::from_str(json).ok()?;
                let partitions = content["partitions"].as_u64()?.try_into().ok()?;
                self.replacement = Some(Replacement { id: content["id"].as_str()?.to_owned(), partitions });
            }
            _ => {}
        }
        Some(())
    }
}
