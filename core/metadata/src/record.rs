//! What the metadata log holds.
//!
//! A record says what is so from now on, never how it came about: whoever applies it needs to decide nothing. Fields
//! and numbers are only ever added (protobuf); a record of an unknown kind stops an older broker instead of being
//! skipped.

mod access;

use bytes::Bytes;
use highwater_base::Address;
use highwater_base::ids::{Incarnation, TopicId};
use prost::Message;

pub use self::access::{AclRecord, CredentialKeys, CredentialRecord, QuotaRecord, Token, TokenRecord};
use super::{DataKeyRecord, KeysRetiredRecord, Roster};
use crate::replicated::{LogRecord, RecordError};

/// One change of the cluster's metadata.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Record {
    /// The cluster was founded. The first record of every log.
    #[prost(message, tag = "1")]
    Cluster(ClusterRecord),
    /// A broker has started.
    #[prost(message, tag = "2")]
    Broker(BrokerRecord),
    /// A topic exists; its partitions follow in the same batch.
    #[prost(message, tag = "3")]
    Topic(TopicRecord),
    /// A partition is in this state, whether it is new or not.
    #[prost(message, tag = "4")]
    Partition(PartitionRecord),
    /// A topic, its partitions and its configuration are gone.
    #[prost(message, tag = "5")]
    RemoveTopic(RemoveTopicRecord),
    /// A key of a topic, group or broker has a value, or none any more.
    #[prost(message, tag = "6")]
    Config(ConfigRecord),
    /// Producer ids below this one are taken.
    #[prost(message, tag = "7")]
    ProducerIds(ProducerIdsRecord),
    /// A feature is at this level.
    #[prost(message, tag = "8")]
    Feature(FeatureRecord),
    /// A broker may be used in another way than before.
    #[prost(message, tag = "9")]
    BrokerChange(BrokerChangeRecord),
    /// A broker is gone for good.
    #[prost(message, tag = "10")]
    RemoveBroker(RemoveBrokerRecord),
    /// A user has a password, or none any more.
    #[prost(message, tag = "11")]
    Credential(CredentialRecord),
    /// A rule holds, or does not any more.
    #[prost(message, tag = "12")]
    Acl(AclRecord),
    /// A delegation token is in this state, or gone.
    #[prost(message, tag = "13")]
    Token(TokenRecord),
    /// A quota has a value, or none any more.
    #[prost(message, tag = "14")]
    Quota(QuotaRecord),
    /// An encrypted topic has a data key, new or wrapped anew.
    #[prost(message, tag = "15")]
    DataKey(DataKeyRecord),
    /// Wrapped keys are to be erased.
    #[prost(message, tag = "16")]
    KeysRetired(KeysRetiredRecord),
    /// The keys of the nodes and the open invitations are these.
    #[prost(message, tag = "20")]
    Roster(Roster),
}

/// The founding of the cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ClusterRecord {
    /// 22 characters of base64url.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The raft id of the node that has founded it: two clusters may have one id, but not one founder. 0, from before that was
    /// recorded, is not known.
    #[prost(uint64, tag = "2")]
    pub founder: u64,
}

/// A broker's registration.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BrokerRecord {
    /// Its `node.id`.
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    /// The start of the process that registered.
    #[prost(message, required, tag = "2")]
    pub incarnation: Id,
    /// The data directory, by the random id it was given when it was made.
    #[prost(message, required, tag = "3")]
    pub directory_id: Id,
    /// `broker.rack`.
    #[prost(string, optional, tag = "4")]
    pub rack: Option<String>,
    /// Where clients reach it: one for each listener's name.
    #[prost(message, repeated, tag = "5")]
    pub endpoints: Vec<Endpoint>,
    /// The broker's epoch, where it is not the record's own offset: it was decided before the record was appended.
    #[prost(int64, optional, tag = "6")]
    pub epoch: Option<i64>,
    /// Whether it leads nothing and is in no ISR.
    #[prost(bool, tag = "7")]
    pub is_fenced: bool,
    /// Since which offset it wants to stop.
    #[prost(int64, optional, tag = "8")]
    pub stopping_since: Option<i64>,
    /// Whether it is to get rid of its replicas.
    #[prost(bool, tag = "9")]
    pub is_drained: bool,
    /// The time in which its page cache has lost nothing, if that is known.
    #[prost(message, optional, tag = "10")]
    pub page_cache_id: Option<Id>,
    /// What its version [knows](super::features::Knowledge).
    #[prost(int32, tag = "11")]
    pub knowledge: i32,
    /// The ids of its master keys, the one that it prefers first.
    #[prost(fixed64, repeated, tag = "12")]
    pub master_keys: Vec<u64>,
}

/// What has changed about a broker; what is absent has not.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BrokerChangeRecord {
    /// Its `node.id`.
    #[prost(int32, tag = "1")]
    pub broker_id: i32,
    /// Whether it leads nothing and is in no ISR.
    #[prost(bool, optional, tag = "2")]
    pub is_fenced: Option<bool>,
    /// Whether it wants to stop.
    #[prost(bool, optional, tag = "3")]
    pub is_stopping: Option<bool>,
    /// Whether it is to get rid of its replicas.
    #[prost(bool, optional, tag = "4")]
    pub is_drained: Option<bool>,
    /// What its version [knows](super::features::Knowledge).
    #[prost(int32, optional, tag = "5")]
    pub knowledge: Option<i32>,
}

/// A broker that is gone for good.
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
    /// Where to connect to; none if that is no TCP port.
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
    /// Who holds a copy; the first is the preferred leader.
    #[prost(int32, repeated, tag = "3")]
    pub replicas: Vec<i32>,
    /// Which of them are in sync.
    #[prost(int32, repeated, tag = "4")]
    pub isr: Vec<i32>,
    /// Who leads, or -1.
    #[prost(int32, tag = "5")]
    pub leader: i32,
    /// The leader's term.
    #[prost(int32, tag = "6")]
    pub leader_epoch: i32,
    /// How often this state has changed.
    #[prost(int32, tag = "7")]
    pub partition_epoch: i32,
    /// Who is not in sync, but has all that was ever acknowledged.
    #[prost(int32, repeated, tag = "8")]
    pub elr: Vec<i32>,
    /// Who led last, where nobody does.
    #[prost(int32, optional, tag = "9")]
    pub last_known_leader: Option<i32>,
    /// Which replicas a reassignment adds.
    #[prost(int32, repeated, tag = "10")]
    pub adding: Vec<i32>,
    /// Which replicas a reassignment takes away.
    #[prost(int32, repeated, tag = "11")]
    pub removing: Vec<i32>,
    /// How many replicas must have a record before it counts; 0, from before that was recorded, means 1.
    #[prost(uint32, tag = "12")]
    pub isr_min: u32,
    /// Whether the leader was elected although it may lack what was acknowledged, and has not yet said that it serves.
    #[prost(bool, tag = "13")]
    pub is_recovering: bool,
    /// Whether records count that may be in the page cache only, although the topic is synced by now.
    #[prost(bool, tag = "14")]
    pub is_cached: bool,
}

/// A topic that is gone.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveTopicRecord {
    /// Which.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
}

/// What a [`ConfigRecord`] is about.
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
}

/// One key's value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ConfigRecord {
    /// Whose.
    #[prost(oneof = "ConfigOwner", tags = "1, 2, 3, 6")]
    pub owner: Option<ConfigOwner>,
    /// Which key.
    #[prost(string, tag = "4")]
    pub key: String,
    /// As it was written; absent once it is reset.
    #[prost(string, optional, tag = "5")]
    pub value: Option<String>,
}

/// A block of producer ids went to a broker.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ProducerIdsRecord {
    /// Who got it.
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
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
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

/// A record on its way to the log or back.
#[derive(Clone, PartialEq, prost::Message)]
struct Envelope {
    #[prost(oneof = "Record", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 20")]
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
