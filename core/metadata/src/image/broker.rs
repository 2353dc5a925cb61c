//! A broker's registration in the metadata image.

use highwater_base::ids::{BrokerId, Incarnation, Offset};
use highwater_security::encryption::MasterKeyId;

use crate::record::{BrokerChangeRecord, BrokerRecord, Endpoint, Id, Record};

/// A broker that has registered.
#[derive(Clone, Debug, PartialEq)]
pub struct Broker {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The broker epoch, which increases with each registration. It is at most the offset of the registration record,
    /// and close to it.
    pub epoch: i64,
    /// The incarnation of the process that registered.
    pub incarnation: Incarnation,
    /// Its data directory.
    pub directory_id: u128,
    /// The number of this start of that directory; 0 if it has none.
    pub start: i64,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Where it can be reached.
    pub endpoints: Vec<Endpoint>,
    /// Whether it is fenced, and so leads nothing and is in no ISR: it has not caught up since it started, or its
    /// session has timed out.
    pub is_fenced: bool,
    /// The offset at which its controlled shutdown began. From then on it leads only partitions that no other broker
    /// can lead.
    pub stopping_since: Option<Offset>,
    /// Whether it is being drained of its replicas.
    pub is_drained: bool,
    /// Whether it rejects records for lack of disk space.
    pub is_disk_full: bool,
    /// Identifies the period in which its page cache has lost nothing, if known.
    pub page_cache_id: Option<u128>,
    /// The capability level with which it has registered. Only nodes of version 0.1.6 decide by it.
    pub capability_level: i32,
    /// Its master keys, the preferred one first.
    pub master_keys: Vec<MasterKeyId>,
    /// The number of its data shards; 0 if it is not known.
    pub shards: u16,
}

impl Broker {
    /// The broker that a registration record at `offset` describes.
    pub(super) fn new(record: &BrokerRecord, offset: Offset) -> Self {
        Self {
            id: BrokerId(record.broker_id),
            epoch: record.epoch.unwrap_or(offset.0),
            incarnation: record.incarnation.into(),
            directory_id: record.directory_id.bits(),
            start: record.start,
            rack: record.rack.clone(),
            endpoints: record.endpoints.clone(),
            is_fenced: record.is_fenced,
            stopping_since: record.stopping_since.map(Offset),
            is_drained: record.is_drained,
            is_disk_full: record.is_disk_full,
            page_cache_id: record.page_cache_id.map(Id::bits),
            capability_level: record.capability_level,
            master_keys: record.master_keys.iter().copied().map(MasterKeyId).collect(),
            shards: u16::try_from(record.shards).unwrap_or(0),
        }
    }

    /// The broker after a change record at `offset`.
    pub(super) fn changed(&self, record: &BrokerChangeRecord, offset: Offset) -> Self {
        Self {
            is_fenced: record.is_fenced.unwrap_or(self.is_fenced),
            stopping_since: match record.is_stopping {
                Some(is_stopping) => is_stopping.then_some(offset),
                None => self.stopping_since,
            },
            is_drained: record.is_drained.unwrap_or(self.is_drained),
            is_disk_full: record.is_disk_full.unwrap_or(self.is_disk_full),
            capability_level: record.capability_level.unwrap_or(self.capability_level),
            ..self.clone()
        }
    }

    /// Its advertised endpoint for clients of this listener.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }

    pub(super) fn to_record(&self) -> Record {
        Record::Broker(BrokerRecord {
            broker_id: self.id.0,
            incarnation: self.incarnation.into(),
            directory_id: Id::new(self.directory_id),
            start: self.start,
            rack: self.rack.clone(),
            endpoints: self.endpoints.clone(),
            epoch: Some(self.epoch),
            is_fenced: self.is_fenced,
            stopping_since: self.stopping_since.map(|offset| offset.0),
            is_drained: self.is_drained,
            is_disk_full: self.is_disk_full,
            page_cache_id: self.page_cache_id.map(Id::new),
            capability_level: self.capability_level,
            master_keys: self.master_keys.iter().map(|key| key.0).collect(),
            shards: self.shards.into(),
        })
    }
}
