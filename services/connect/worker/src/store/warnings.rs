//! Lasting warnings.
//!
//! They are in the offsets topic, the only one that a standalone worker has. Each looks like an offset of the connector
//! whose name is empty, which cannot exist, so Java's workers pass over them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::from_slice;

use super::{Entry, Store};

const KEY_PREFIX: &str = r#"["",{"warning_of":"#;

/// A worker's copy of the lasting warnings.
#[derive(Default)]
pub(crate) struct WarningStore(BTreeMap<WarningKey, StoredWarning>);

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct WarningKey {
    #[serde(rename = "warning_of")]
    pub connector: String,
    pub kind: String,
    pub subject: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredWarning {
    /// The task that has raised it last, unless the connector itself has.
    pub task: Option<u32>,
    pub message: String,
}

impl WarningStore {
    /// Whether a record of the offsets topic with this key is a warning.
    pub(super) fn is_key(key: &str) -> bool {
        key.starts_with(KEY_PREFIX)
    }

    pub(super) fn has(&self, key: &WarningKey) -> bool {
        self.0.contains_key(key)
    }

    pub fn of(&self, connector: &str) -> impl Iterator<Item = (&WarningKey, &StoredWarning)> {
        let first = WarningKey { connector: connector.to_owned(), ..WarningKey::default() };
        self.0.range(first..).take_while(move |(key, _)| key.connector == connector)
    }

    pub(super) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> serde_json::Result<()> {
        let (_, key): (String, WarningKey) = from_slice(key)?;
        match value {
            Some(value) => self.0.insert(key, from_slice(value)?),
            None => self.0.remove(&key),
        };
        Ok(())
    }
}

impl Entry {
    pub fn warning(key: &WarningKey, warning: Option<&StoredWarning>) -> Self {
        let key = serde_json::to_string(&("", key)).expect("it consists of strings");
        match warning {
            Some(warning) => Self::json(Store::Offsets, key, warning),
            None => Self::tombstone(Store::Offsets, key),
        }
    }
}
