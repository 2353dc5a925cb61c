//! The topic of source offsets, in Java's format.
//!
//! *Inherited* offsets are those from the file of Java's standalone worker.
//!
//! Java finds an offset by the bytes of its key, whose fields are in the order of a hash map. So keys are compared
//! after parsing, and written back with the bytes that were found.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_connect_api::{Object, SourceOffset, SourceOffsets, SourcePartition};
use serde_json::from_slice;

use super::{Entry, Store};

/// A worker's copy of the topic. A deleted offset keeps its key, so that it also hides an inherited one.
#[derive(Default)]
pub(crate) struct OffsetStore(BTreeMap<String, BTreeMap<SourcePartition, (Bytes, Option<Object>)>>);

/// The offsets of one connector at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ConnectorOffsets {
    connector: String,
    pub offsets: SourceOffsets,
    keys: BTreeMap<SourcePartition, Bytes>,
}

impl OffsetStore {
    /// `inherited` offsets apply to the partitions that have none.
    pub fn of(&self, connector: &str, inherited: Option<&SourceOffsets>) -> ConnectorOffsets {
        let mut found = ConnectorOffsets {
            connector: connector.to_owned(),
            offsets: inherited.cloned().unwrap_or_default(),
            keys: BTreeMap::new(),
        };
        for (partition, (key, offset)) in self.0.get(connector).into_iter().flatten() {
            match offset {
                Some(offset) => found.offsets.insert(partition.clone(), offset.clone()),
                None => found.offsets.remove(partition),
            };
            found.keys.insert(partition.clone(), key.clone());
        }
        found
    }

    pub(super) fn apply(&mut self, key: &[u8], value: Option<&[u8]>) -> serde_json::Result<()> {
        let (connector, partition): (String, Option<Object>) = from_slice(key)?;
        let partition = SourcePartition::new(partition.unwrap_or_default());
        let offset = value.map(from_slice::<Option<Object>>).transpose()?.flatten();
        // The key is copied, since it is a part of a whole fetch response.
        self.0.entry(connector).or_default().insert(partition, (key.to_vec().into(), offset));
        Ok(())
    }
}

impl ConnectorOffsets {
    /// Whether the connector has neither an offset nor a trace of a deleted one.
    pub fn is_new(&self) -> bool {
        self.offsets.is_empty() && self.keys.is_empty()
    }

    /// The record that sets or deletes an offset.
    pub fn entry(&self, SourceOffset { partition, offset }: &SourceOffset) -> Entry {
        let new_key = || format!("[{},{partition}]", serde_json::Value::from(self.connector.as_str())).into();
        let value = offset.as_ref().map(|offset| serde_json::to_vec(offset).expect("it is JSON").into());
        Entry { store: Store::Offsets, key: self.keys.get(partition).cloned().unwrap_or_else(new_key), value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_found_whatever_the_order_of_its_fields_and_keeps_its_key() {
        let javas = br#"["c",{"table":"t","protocol":"1"}]"#;
        let mut store = OffsetStore::default();
        store.apply(javas, Some(br#"{"incrementing":7}"#)).unwrap();
        let partition = SourcePartition::new([("protocol", "1"), ("table", "t")]);
        let found = store.of("c", None);
        assert_eq!(found.offsets[&partition]["incrementing"], 7);

        let entry = found.entry(&SourceOffset { partition, offset: None });
        assert_eq!(entry.key, javas[..]);
        store.apply(&entry.key, None).unwrap();
        assert!(store.of("c", Some(&found.offsets)).offsets.is_empty(), "a reset also deletes inherited offsets");
    }
}
