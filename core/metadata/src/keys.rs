//! The data keys of encrypted topics: wrapped as in the metadata, and unwrapped if this node has the master key.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::{KeyVersion, PartitionIndex, TopicId};
use highwater_security::encryption::{DataKey, MasterKey, MasterKeyId, MasterKeys};
use highwater_storage::encryption::{DataKeys, PartitionKeys};

use super::record::Id;

/// Adds a data key to a topic, or replaces its wrapping.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DataKeyRecord {
    /// The topic.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// The version of the data key.
    #[prost(uint32, tag = "2")]
    pub version: u32,
    /// The id of the master key that wraps it.
    #[prost(fixed64, tag = "3")]
    pub master_key_id: u64,
    /// The wrapped data key.
    #[prost(bytes = "bytes", tag = "4")]
    pub wrapped: Bytes,
}

/// Instructs every node to erase the log before an offset, because it contains wrapped keys that are no longer in the
/// metadata.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeysRetiredRecord {
    /// The offset of this decision.
    #[prost(int64, tag = "1")]
    pub offset: i64,
}

impl DataKeyRecord {
    /// The identifier of a data key, to which its wrapping is bound.
    pub fn name(topic: TopicId, version: KeyVersion) -> Vec<u8> {
        [&topic.0.to_be_bytes()[..], &version.0.to_be_bytes()].concat()
    }

    /// Wraps a data key with a master key.
    pub fn wrap(master: &MasterKey, topic: TopicId, version: KeyVersion, key: &DataKey) -> Self {
        let wrapped = master.wrap(&Self::name(topic, version), key).into();
        Self { topic_id: topic.into(), version: version.0, master_key_id: master.id().0, wrapped }
    }

    /// The same key under the first of `masters`; `None` if they cannot unwrap it.
    pub fn rewrapped(&self, masters: &MasterKeys) -> Option<Self> {
        Some(Self::wrap(masters.iter().next()?, self.topic_id.into(), KeyVersion(self.version), &self.unwrap(masters)?))
    }

    fn unwrap(&self, masters: &MasterKeys) -> Option<DataKey> {
        let name = Self::name(self.topic_id.into(), KeyVersion(self.version));
        masters.find(MasterKeyId(self.master_key_id))?.unwrap(&name, &self.wrapped)
    }
}

/// The data keys of one topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicKeys {
    wrapped: BTreeMap<KeyVersion, DataKeyRecord>,
    unwrapped: DataKeys,
}

impl TopicKeys {
    /// Applies a record.
    pub fn apply(&mut self, record: &DataKeyRecord, masters: &MasterKeys) {
        let version = KeyVersion(record.version);
        let unwrapped = Arc::make_mut(&mut self.unwrapped);
        match record.unwrap(masters) {
            Some(key) => unwrapped.insert(version, key),
            None => unwrapped.remove(&version),
        };
        self.wrapped.insert(version, record.clone());
    }

    /// The version that encrypts new batches.
    pub fn newest(&self) -> KeyVersion {
        self.wrapped.keys().next_back().copied().unwrap_or_default()
    }

    /// All keys, each unwrapped too if this node has its master key.
    pub fn iter(&self) -> impl Iterator<Item = (&DataKeyRecord, Option<&DataKey>)> {
        self.wrapped.iter().map(|(version, record)| (record, self.unwrapped.get(version)))
    }

    /// A master key that this node needs but lacks.
    pub fn missing_master_key(&self) -> Option<MasterKeyId> {
        if self.unwrapped.len() == self.wrapped.len() {
            return None;
        }
        self.iter().find(|(_, key)| key.is_none()).map(|(record, _)| MasterKeyId(record.master_key_id))
    }

    /// The keys for one partition.
    pub fn of_partition(&self, index: PartitionIndex) -> PartitionKeys {
        PartitionKeys { keys: Arc::clone(&self.unwrapped), index }
    }
}
