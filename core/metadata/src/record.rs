//! The records of the metadata log.
//!
//! A record describes the resulting state, not the request that caused it, so applying it needs no decision. Protobuf
//! fields and tags are only ever added. An older broker stops at a record of an unknown kind instead of skipping it.

mod access;

use bytes::Bytes;
use highwater_base::Address;
use highwater_base::ids::{Incarnation, TopicId};
use prost::Message;

pub use self::access::{AclRecord, CredentialKeys, CredentialRecord, QuotaRecord, Token, TokenRecord};
use super::{DataKeyRecord, KeysRetiredRecord, Roster};
use crate::leaps::Leaps;
use crate::remote::{Bucket, RemoteLog, ReplicationGoal, RetiredLog};
use crate::replicated::{LogRecord, RecordError};
use crate::restore::Restore;

/// One change of the cluster's metadata.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Record {
    /// The cluster was bootstrapped. The first record of every log.
    #[prost(message, tag = "1")]
    Cluster(ClusterRecord),
    /// A broker has registered.
    #[prost(message, tag = "2")]
    Broker(BrokerRecord),
    /// A topic was created; its partitions follow in the same batch.
    #[prost(message, tag = "3")]
    Topic(TopicRecord),
    /// The full state of a new or changed partition.
    #[prost(message, tag = "4")]
    Partition(PartitionRecord),
    /// A topic was deleted, with its partitions and configuration.
    #[prost(message, tag = "5")]
    RemoveTopic(RemoveTopicRecord),
    /// A key of a topic, group or broker was set or deleted.
    #[prost(message, tag = "6")]
    Config(ConfigRecord),
    /// A block of producer ids was allocated.
    #[prost(message, tag = "7")]
    ProducerIds(ProducerIdsRecord),
    /// A feature level was set.
    #[prost(message, tag = "8")]
    Feature(FeatureRecord),
    /// The state of a registered broker has changed.
    #[prost(message, tag = "9")]
    BrokerChange(BrokerChangeRecord),
    /// A broker was unregistered.
    #[prost(message, tag = "10")]
    RemoveBroker(RemoveBrokerRecord),
    /// A user's credential was set or deleted.
    #[prost(message, tag = "11")]
    Credential(CredentialRecord),
    /// An ACL was created or deleted.
    #[prost(message, tag = "12")]
    Acl(AclRecord),
    /// A delegation token was created, updated or deleted.
    #[prost(message, tag = "13")]
    Token(TokenRecord),
    /// A quota was set or deleted.
    #[prost(message, tag = "14")]
    Quota(QuotaRecord),
    /// A data key of an encrypted topic was created or rewrapped.
    #[prost(message, tag = "15")]
    DataKey(DataKeyRecord),
    /// Retired wrapped keys must be erased.
    #[prost(message, tag = "16")]
    KeysRetired(KeysRetiredRecord),
    /// The full set of node keys and pending invitations.
    #[prost(message, tag = "20")]
    Roster(Roster),
    /// The cluster's use of its bucket has changed.
    #[prost(message, tag = "21")]
    Bucket(Bucket),
    /// The new pointer of a tiered partition.
    #[prost(message, tag = "22")]
    RemoteLog(RemoteLog),
    /// A retired log awaits the deletion of its objects, or no longer does.
    #[prost(message, tag = "23")]
    RetiredLog(RetiredLog),
    /// A restored topic lacks replicas, or no longer does.
    #[prost(message, tag = "24")]
    ReplicationGoal(ReplicationGoal),
    /// The cluster was restored. Only a snapshot has this record.
    #[prost(message, tag = "25")]
    Restore(Restore),
    /// All leaps of the clock of the only broker.
    #[prost(message, tag = "26")]
    Leaps(Leaps),
}

/// The bootstrap of the cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ClusterRecord {
    /// 22 characters of base64url.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The Raft id of the first node, which distinguishes clusters with the same cluster id. 0 means unknown: the
    /// record predates this field.
    #[prost(uint64, tag = "2")]
    pub founder: u64,
}

/// A broker's registration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BrokerRecord {
    /// Its `node.id`.
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    /// The incarnation of the process that registered.
    #[prost(message, required, tag = "2")]
    pub incarnation: Id,
    /// The random id that the data directory was given when it was created.
    #[prost(message, required, tag = "3")]
    pub directory_id: Id,
    /// `broker.rack`.
    #[prost(string, optional, tag = "4")]
    pub rack: Option<String>,
    /// Its advertised endpoints, one per listener name.
    #[prost(message, repeated, tag = "5")]
    pub endpoints: Vec<Endpoint>,
    /// The broker epoch, if it differs from the record's offset: it is chosen before the record is appended.
    #[prost(int64, optional, tag = "6")]
    pub epoch: Option<i64>,
    /// Whether it leads nothing and is in no ISR.
    #[prost(bool, tag = "7")]
    pub is_fenced: bool,
    /// The offset at which its controlled shutdown began.
    #[prost(int64, optional, tag = "8")]
    pub stopping_since: Option<i64>,
    /// Whether it is being drained of its replicas.
    #[prost(bool, tag = "9")]
    pub is_drained: bool,
    /// Identifies the period in which its page cache has lost nothing, if known.
    #[prost(message, optional, tag = "10")]
    pub page_cache_id: Option<Id>,
    /// The [capability level](super::features::CapabilityLevel) of its version.
    #[prost(int32, tag = "11")]
    pub capability_level: i32,
    /// The ids of its master keys, the preferred one first.
    #[prost(fixed64, repeated, tag = "12")]
    pub master_keys: Vec<u64>,
    /// Whether it rejects records for lack of disk space.
    #[prost(bool, tag = "13")]
    pub is_disk_full: bool,
    /// The number of its data shards; 0 if it is not known. It only guides placement, so a node may ignore it.
    #[prost(uint32, tag = "14")]
    pub shards: u32,
    /// The number of this start of its data directory; 0 if it has none.
    #[prost(int64, tag = "17")]
    pub start: i64,
}

/// A change to a registered broker. Absent fields are unchanged.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BrokerChangeRecord {
    /// Its `node.id`.
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    /// Whether it leads nothing and is in no ISR.
    #[prost(bool, optional, tag = "2")]
    pub is_fenced: Option<bool>,
    /// Whether it is in controlled shutdown.
    #[prost(bool, optional, tag = "3")]
    pub is_stopping: Option<bool>,
    /// Whether it is being drained of its replicas.
    #[prost(bool, optional, tag = "4")]
    pub is_drained: Option<bool>,
    /// The [capability level](super::features::CapabilityLevel) of its version.
    #[prost(int32, optional, tag = "5")]
    pub capability_level: Option<i32>,
    /// Whether it rejects records for lack of disk space.
    #[prost(bool, optional, tag = "6")]
    pub is_disk_full: Option<bool>,
}

/// Unregisters a broker.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveBrokerRecord {
    /// Its `node.id`.
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
}

/// Where a broker can be reached on one listener.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Endpoint {
    /// The listener's name.
    #[prost(string, tag = "1")]
    pub listener: String,
    /// The advertised host.
    #[prost(string, tag = "2")]
    pub host: String,
    /// The advertised port.
    #[prost(uint32, tag = "3")]
    pub port: u32,
    /// Kafka's code of the security protocol.
    #[prost(int32, tag = "4")]
    pub security_protocol: i32,
}

impl Endpoint {
    /// The address to connect to; `None` if the port is not a valid TCP port.
    pub fn address(&self) -> Option<Address> {
        Some(Address { host: self.host.clone(), port: u16::try_from(self.port).ok()? })
    }
}

/// A new topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TopicRecord {
    /// Its id.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// The whole state of a partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartitionRecord {
    /// Its topic.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// Its number in the topic.
    #[prost(int32, tag = "2")]
    pub index: i32,
    /// The brokers with a replica; the first is the preferred leader.
    #[prost(int32, repeated, tag = "3")]
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    #[prost(int32, repeated, tag = "4")]
    pub isr: Vec<i32>,
    /// The leader, or -1.
    #[prost(int32, tag = "5")]
    pub leader: i32,
    /// The leader epoch.
    #[prost(int32, tag = "6")]
    pub leader_epoch: i32,
    /// Incremented by every change of this state.
    #[prost(int32, tag = "7")]
    pub partition_epoch: i32,
    /// The eligible leader replicas: outside the ISR, but with every acknowledged record.
    #[prost(int32, repeated, tag = "8")]
    pub elr: Vec<i32>,
    /// The last leader, while there is none.
    #[prost(int32, optional, tag = "9")]
    pub last_known_leader: Option<i32>,
    /// The replicas that a reassignment adds.
    #[prost(int32, repeated, tag = "10")]
    pub adding: Vec<i32>,
    /// The replicas that a reassignment removes.
    #[prost(int32, repeated, tag = "11")]
    pub removing: Vec<i32>,
    /// The minimum ISR size. 0 means 1: the record predates this field.
    #[prost(uint32, tag = "12")]
    pub isr_min: u32,
    /// Whether the leader was elected uncleanly and has not yet reported that it has recovered.
    #[prost(bool, tag = "13")]
    pub is_recovering: bool,
    /// Whether acknowledged records may still be only in the page cache, although the topic now has `flush=sync`.
    #[prost(bool, tag = "14")]
    pub is_cached: bool,
    /// The eligible leader replicas that may have lost their last write.
    #[prost(int32, repeated, tag = "15")]
    pub unverified: Vec<i32>,
    /// The logs that replicas have reported since the partition lost its leader.
    #[prost(message, repeated, tag = "16")]
    pub reported_logs: Vec<ReportedLogRecord>,
    /// The ISR member that the leader is to hand over to.
    #[prost(int32, optional, tag = "17")]
    pub successor: Option<i32>,
    /// Whether an operator has chosen these replicas although the racks allow a more even spread.
    #[prost(bool, tag = "18")]
    pub ignores_racks: bool,
}

/// A replica's log, as reported for an election.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReportedLogRecord {
    /// The replica's broker.
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    /// The log start offset.
    #[prost(int64, tag = "2")]
    pub start_offset: i64,
    /// The log end offset.
    #[prost(int64, tag = "3")]
    pub end_offset: i64,
    /// The leader epoch of the last record, if there is one.
    #[prost(int32, optional, tag = "4")]
    pub last_epoch: Option<i32>,
}

/// Deletes a topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveTopicRecord {
    /// Its id.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
}

/// The resource that a [`ConfigRecord`] configures.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum ConfigOwner {
    /// A topic, by its id.
    #[prost(message, tag = "1")]
    Topic(Id),
    /// One broker.
    #[prost(int32, tag = "2")]
    Broker(i32),
    /// All brokers.
    #[prost(bool, tag = "3")]
    AllBrokers(bool),
    /// A group, by its id; it need not exist.
    #[prost(string, tag = "6")]
    Group(String),
    /// The rules for the topics with this prefix.
    #[prost(string, tag = "7")]
    Rules(String),
}

/// One key's value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ConfigRecord {
    /// The configured resource.
    #[prost(oneof = "ConfigOwner", tags = "1, 2, 3, 6, 7")]
    pub owner: Option<ConfigOwner>,
    /// Which key.
    #[prost(string, tag = "4")]
    pub key: String,
    /// The unparsed value; absent if the key is deleted.
    #[prost(string, optional, tag = "5")]
    pub value: Option<String>,
}

/// Allocates a block of producer ids to a broker.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ProducerIdsRecord {
    /// The broker that received the block.
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    /// The first id that is still free.
    #[prost(int64, tag = "2")]
    pub next_producer_id: i64,
}

/// A feature's level.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FeatureRecord {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its level; 0 is off.
    #[prost(int32, tag = "2")]
    pub level: i32,
}

/// 128 random bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Id {
    /// The upper half.
    #[prost(fixed64, tag = "1")]
    pub high: u64,
    /// The lower half.
    #[prost(fixed64, tag = "2")]
    pub low: u64,
}

impl Id {
    /// These bits.
    pub fn new(bits: u128) -> Self {
        Self { high: (bits >> 64) as u64, low: bits as u64 }
    }

    /// The bits.
    pub fn bits(self) -> u128 {
        u128::from(self.high) << 64 | u128::from(self.low)
    }
}

impl From<TopicId> for Id {
    fn from(id: TopicId) -> Self {
        Self::new(id.0)
    }
}

impl From<Id> for TopicId {
    fn from(id: Id) -> Self {
        Self(id.bits())
    }
}

impl From<Incarnation> for Id {
    fn from(incarnation: Incarnation) -> Self {
        Self::new(incarnation.0)
    }
}

impl From<Id> for Incarnation {
    fn from(id: Id) -> Self {
        Self(id.bits())
    }
}

/// The protobuf message that wraps a record in the log.
#[derive(Clone, PartialEq, prost::Message)]
struct Envelope {
    #[prost(
        oneof = "Record",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 20, 21, 22, 23, 24, 25, 26"
    )]
    record: Option<Record>,
}

impl LogRecord for Record {
    fn to_key_value(&self) -> (Option<Bytes>, Option<Bytes>) {
        let envelope = Envelope { record: Some(self.clone()) };
        (None, Some(envelope.encode_to_vec().into()))
    }

    fn from_key_value(_: Option<Bytes>, value: Option<Bytes>) -> Result<Option<Self>, RecordError> {
        let value = value.ok_or_else(|| RecordError::Malformed("it has no value".into()))?;
        let envelope = Envelope::decode(value).map_err(|error| RecordError::Malformed(error.to_string()))?;
        match envelope.record {
            Some(Self::Config(ConfigRecord { owner: None, .. })) | None => Err(RecordError::Newer),
            Some(Self::Credential(record)) if record.read().is_none() => Err(RecordError::Newer),
            Some(Self::Acl(record)) if record.read().is_none() => Err(RecordError::Newer),
            Some(Self::Quota(record)) if record.read().is_none() => Err(RecordError::Newer),
            Some(record) => Ok(Some(record)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_survives_the_log() {
        let topic_id = Id::new(u128::MAX - 5);
        let record = Record::Config(ConfigRecord {
            owner: Some(ConfigOwner::Topic(topic_id)),
            key: "retention.ms".into(),
            value: Some("1".into()),
        });
        let (key, value) = record.to_key_value();
        assert_eq!(Record::from_key_value(key, value), Ok(Some(record)));
    }

    #[test]
    fn a_record_of_an_unknown_kind_is_rejected_as_newer() {
        let unknown_field = Bytes::from_static(&[0xfa, 0x01, 0x00]);
        assert_eq!(Record::from_key_value(None, Some(unknown_field)), Err(RecordError::Newer));
        assert_eq!(Record::from_key_value(None, Some(Bytes::new())), Err(RecordError::Newer));
    }

    #[test]
    fn malformed_records_are_rejected() {
        for value in [None, Some(Bytes::from_static(&[0x0a, 0x7f]))] {
            assert!(matches!(Record::from_key_value(None, value), Err(RecordError::Malformed(_))));
        }
    }
}
