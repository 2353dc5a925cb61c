//! A restore point: the metadata, and a consistent cut of the logs that it [covers](Phase).
//!
//! A tiered log is its pointer and a tail; any other log is only such a tail. Tails are stored as *pieces*: extents
//! that belong to restore points, and that successive points share.

mod coverage;
pub mod piece;
pub mod step;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionId, PartitionIndex};
use highwater_metadata::Image;
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::config::{Configs, Layers};
use highwater_metadata::record::{Id, Record};
use highwater_metadata::remote::{PointId, RemoteLog};
use highwater_metadata::replicated::{LogRecord as _, RecordError};
use highwater_security::encryption::{DataKey, MasterKeyId, MasterKeys, Seed};
use highwater_storage::log::small_file::SmallFileError;
use prost::Message as _;

pub use self::coverage::Phase;
use crate::framing::Framed;
use crate::manifest::Entry;
use crate::names;

/// Each point has a key of its own, so one nonce suffices.
const NONCE: [u8; 12] = [0; 12];

/// A cluster's metadata and a consistent cut of its logs, from which a new cluster can be restored.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct RestorePoint {
    /// The generation of the cluster that took it.
    #[prost(fixed64, tag = "1")]
    pub generation: u64,
    /// Its number. Later points of the generation have higher ones.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// When its cut began, in milliseconds since 1970.
    #[prost(int64, tag = "3")]
    pub taken_ms: i64,
    /// Each of its pointers was current at this metadata offset or later.
    #[prost(int64, tag = "4")]
    pub metadata_offset: i64,
    /// The cluster's [`Bucket::origin`](highwater_metadata::remote::Bucket::origin).
    #[prost(message, optional, tag = "5")]
    pub origin: Option<PointId>,
    /// Everything but the logs.
    #[prost(message, required, tag = "6")]
    pub cluster: ClusterState,
    /// The covered partitions, in order.
    #[prost(message, repeated, tag = "7")]
    pub logs: Vec<LogCopy>,
}

/// The part of a cluster's metadata and configuration that outlives its machines.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct ClusterState {
    /// Records of the metadata log.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    records: Vec<Bytes>,
    /// The id of the master key that encrypts the point.
    #[prost(fixed64, optional, tag = "2")]
    pub master_key: Option<u64>,
    /// Whether ACLs were enforced.
    #[prost(bool, tag = "3")]
    pub has_authorizer: bool,
    /// What topics inherited from the brokers' configuration, by topic key. Empty in a point of version 0.1.5.
    #[prost(btree_map = "string, string", tag = "4")]
    pub inherited: BTreeMap<String, String>,
}

/// One partition in a restore point.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LogCopy {
    /// Its topic.
    #[prost(message, required, tag = "1")]
    pub topic_id: Id,
    /// Its number in the topic.
    #[prost(int32, tag = "2")]
    pub index: i32,
    /// Where its tail starts: at the pointer's end, or else at the log start offset.
    #[prost(int64, tag = "3")]
    pub start: i64,
    /// The offset of the cut.
    #[prost(int64, tag = "4")]
    pub end: i64,
    /// The leader epoch of the tail's last record.
    #[prost(int32, optional, tag = "5")]
    pub last_epoch: Option<i32>,
    /// The records before the tail, if it is tiered.
    #[prost(message, optional, tag = "6")]
    pub pointer: Option<RemoteLog>,
    /// The tail, in order. The first piece may begin before `start`. An object's version is the number of its point.
    #[prost(message, repeated, tag = "7")]
    pub pieces: Vec<Entry>,
    /// The key that [encrypts](piece) them; empty if they are stored as they are.
    #[prost(bytes = "bytes", tag = "8")]
    pub piece_key: Bytes,
}

/// What is known of a point without its master key. The numbers are 0 in a point of version 0.1.5.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct PointHeader {
    /// Its [`RestorePoint::taken_ms`].
    #[prost(int64, tag = "1")]
    pub taken_ms: i64,
    /// Its [`RestorePoint::metadata_offset`].
    #[prost(int64, tag = "2")]
    pub metadata_offset: i64,
}

/// Why a stored point cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum OpenPointError {
    /// It is corrupt, or of a newer version.
    #[error(transparent)]
    Format(#[from] SmallFileError),
    /// Its key is not configured.
    #[error("it is encrypted under the master key {0}; configure that key in encryption.master.keys")]
    MissingKey(MasterKeyId, PointHeader),
}

/// The stored form of a point.
#[derive(Clone, PartialEq, prost::Message)]
struct Envelope {
    #[prost(fixed64, optional, tag = "1")]
    master_key: Option<u64>,
    #[prost(bytes = "vec", tag = "2")]
    wrapped_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    tag: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    body: Vec<u8>,
    #[prost(message, required, tag = "5")]
    header: PointHeader,
}

impl RestorePoint {
    /// Its generation and number.
    pub fn id(&self) -> PointId {
        PointId { generation: self.generation, number: self.number }
    }

    /// Its time and its metadata offset.
    pub fn header(&self) -> PointHeader {
        PointHeader { taken_ms: self.taken_ms, metadata_offset: self.metadata_offset }
    }

    /// All its pointers, also those of topics whose uploads are paused or delayed.
    pub fn pointers(&self) -> impl Iterator<Item = RemoteLog> {
        let uncut = self
            .cluster
            .records
            .iter()
            .filter_map(|value| if let Record::RemoteLog(pointer) = decode(value)? { Some(pointer) } else { None });
        self.logs.iter().filter_map(|log| log.pointer.clone()).chain(uncut)
    }

    /// Rewraps the point and its data keys with the first of `masters`. Returns whether anything changed.
    pub fn rewrap(&mut self, masters: &MasterKeys) -> bool {
        self.cluster.rewrap(masters)
    }

    /// Whether it has the records of a topic with connectors' configurations in clear text.
    pub fn has_clear_secrets(&self, image: &Image) -> bool {
        let clear = self.logs.iter().filter(|log| log.piece_key.is_empty() && !log.pieces.is_empty());
        let mut topics = clear.filter_map(|log| image.topic_by_id(log.topic_id.into()));
        topics.any(|topic| topic.keys.is_none() && topic.config.cleanup_policy.compact && topic.name.contains("config"))
    }

    /// A covered partition.
    pub fn log(&self, id: PartitionId) -> Option<&LogCopy> {
        self.logs.binary_search_by_key(&id, LogCopy::partition).ok().map(|at| &self.logs[at])
    }

    /// Its metadata with all pointers, as a node with this configuration sees it. There are no brokers in it.
    ///
    /// # Errors
    /// A record is of a newer version.
    pub fn image(&self, config: Arc<BrokerConfig>) -> Result<Image, RecordError> {
        let mut records = Vec::new();
        for value in &self.cluster.records {
            records.extend(Record::from_key_value(None, Some(value.clone()))?);
        }
        records.extend(self.logs.iter().filter_map(|log| log.pointer.clone()).map(Record::RemoteLog));
        Ok(Image::from_snapshot(config, Offset(self.metadata_offset), &records))
    }

    /// The stored form. `masters` are those of the image from which it was taken, and `seed` must be fresh.
    pub fn to_object(&self, masters: &MasterKeys, seed: &Seed) -> Bytes {
        let master_key = self.cluster.master_key;
        let mut envelope =
            Envelope { master_key, header: self.header(), body: self.encode_to_vec(), ..Envelope::default() };
        if let Some(id) = master_key {
            let master = masters.find(MasterKeyId(id)).expect("a node's master keys do not change");
            let name = names::point(self.id());
            let key = DataKey::new(seed, name.as_bytes());
            envelope.wrapped_key = master.wrap(name.as_bytes(), &key);
            envelope.tag = key.cipher(&[]).seal(NONCE, &[], &mut envelope.body).into();
        }
        envelope.to_bytes()
    }

    /// Parses the stored form of the point `id`.
    ///
    /// # Errors
    /// It is corrupt, another point or of a newer version, or its master key is missing.
    pub fn from_object(id: PointId, bytes: &[u8], masters: &MasterKeys) -> Result<Self, OpenPointError> {
        let Envelope { master_key, wrapped_key, tag, mut body, header } = Envelope::from_bytes(bytes)?;
        if let Some(master) = master_key.map(MasterKeyId) {
            let master = masters.find(master).ok_or(OpenPointError::MissingKey(master, header))?;
            let key = master.unwrap(names::point(id).as_bytes(), &wrapped_key).ok_or(SmallFileError::Damaged)?;
            if !tag.try_into().is_ok_and(|tag| key.cipher(&[]).open(NONCE, &[], &mut body, tag)) {
                return Err(SmallFileError::Damaged.into());
            }
        }

        match Self::decode(Bytes::from(body)) {
            Ok(point) if point.id() == id && point.cluster.master_key == master_key => Ok(point),
            Ok(_) | Err(_) => Err(SmallFileError::Damaged.into()),
        }
    }
}

impl ClusterState {
    /// The state in an image. `None` if it has credentials, and the node has no master key to encrypt them.
    pub fn of(image: &Image) -> Option<Self> {
        let masters = &image.broker_config().encryption.master_keys;
        let master_key = masters.iter().next().map(|key| key.id().0);
        let has_credentials = image.access().credentials().len() + image.access().tokens().len() > 0;
        if has_credentials && master_key.is_none() {
            return None;
        }

        let kept = image.to_records().into_iter().filter(|record| is_kept(image, record));
        let records = kept.filter_map(|record| record.to_key_value().1).collect();
        let inherited = image.with_layers(inherited_settings);
        let mut state = Self { records, master_key, has_authorizer: image.authorizer().is_some(), inherited };

        // During a rotation the image has its data keys under the old master key until the last broker has restarted.
        // The point may be kept for longer than that key.
        state.rewrap(masters);
        Some(state)
    }

    fn rewrap(&mut self, masters: &MasterKeys) -> bool {
        let first = masters.iter().next().map(|key| key.id().0);
        let mut is_changed = self.master_key != first;
        self.master_key = first;

        for value in &mut self.records {
            if let Some(Record::DataKey(key)) = decode(value)
                && let Some(rewrapped) = key.rewrapped(masters).filter(|rewrapped| *rewrapped != key)
            {
                *value = Record::DataKey(rewrapped).to_key_value().1.expect("a metadata record has a value");
                is_changed = true;
            }
        }
        is_changed
    }
}

impl LogCopy {
    /// Its partition.
    pub fn partition(&self) -> PartitionId {
        PartitionId { topic: self.topic_id.into(), index: PartitionIndex(self.index) }
    }

    /// The names of its pieces.
    pub fn piece_names(&self) -> impl Iterator<Item = String> {
        self.pieces.iter().map(|piece| names::piece(self.partition(), piece))
    }

    /// The size of the batches in its pieces.
    pub fn piece_bytes(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.span.bytes).sum()
    }
}

impl Framed for Envelope {
    const TAG: [u8; 4] = *b"HWrp";
}

/// Omits the contents, which include credentials.
impl fmt::Debug for RestorePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&names::point(self.id()))
    }
}

/// The topic keys that limit retention.
pub const RETENTION_KEYS: [&str; 2] = ["retention.bytes", "retention.ms"];

/// Whether `value` retains more than `other`, for one of the [`RETENTION_KEYS`]. A value of -1 is unlimited.
pub fn retains_longer(value: &str, other: &str) -> bool {
    let limit = |value: &str| value.parse().unwrap_or(u64::MAX);
    limit(value) > limit(other)
}

/// What topics inherit on this broker. A shorter retention of its own does not apply on the others.
fn inherited_settings(layers: &Layers<'_>) -> Configs {
    let mut inherited = layers.inherited_by_topics();
    let mut common = Layers { dynamic: &Configs::new(), ..*layers }.inherited_by_topics();
    common.retain(|key, value| RETENTION_KEYS.contains(&key.as_str()) && retains_longer(value, &inherited[key]));
    inherited.append(&mut common);
    inherited
}

fn decode(value: &Bytes) -> Option<Record> {
    Record::from_key_value(None, Some(value.clone())).ok().flatten()
}

fn is_kept(image: &Image, record: &Record) -> bool {
    match record {
        Record::Cluster(_)
        | Record::Feature(_)
        | Record::Topic(_)
        | Record::Partition(_)
        | Record::Config(_)
        | Record::DataKey(_)
        | Record::ReplicationGoal(_)
        | Record::ProducerIds(_)
        | Record::Restore(_)
        | Record::Credential(_)
        | Record::Acl(_)
        | Record::Token(_)
        | Record::Quota(_) => true,
        // A covered log has the pointer from its cut instead.
        Record::RemoteLog(log) => image.topic_by_id(log.id.partition().topic).and_then(Phase::of).is_none(),
        Record::Broker(_)
        | Record::BrokerChange(_)
        | Record::RemoveBroker(_)
        | Record::RemoveTopic(_)
        | Record::KeysRetired(_)
        | Record::Leaps(_)
        | Record::Roster(_)
        | Record::Bucket(_)
        | Record::RetiredLog(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use highwater_base::ids::{KeyVersion, TopicId};
    use highwater_base::time::WallMs;
    use highwater_metadata::DataKeyRecord;
    use highwater_metadata::record::TopicRecord;
    use highwater_metadata::restore::Restore;

    use super::*;

    /// Otherwise the next restore could give an uncovered topic offsets that it has had before.
    #[test]
    fn a_point_keeps_the_last_restore() {
        let mut records = vec![Record::Topic(TopicRecord { topic_id: TopicId(7).into(), name: "t".to_owned() })];
        let lost = Image::from_snapshot(Arc::default(), Offset(1), &records);
        let restore = Restore::of(&lost, &BTreeMap::new(), WallMs(1_800_000_000_000));
        records.push(Record::Restore(restore.clone()));

        let cluster = ClusterState::of(&Image::from_snapshot(Arc::default(), Offset(2), &records)).unwrap();
        let point = RestorePoint { cluster, ..RestorePoint::default() };
        assert_eq!(point.image(Arc::default()).unwrap().last_restore(), &restore);
    }

    /// A point from between the first and the last restart of a rotation could not be restored without the old key.
    #[test]
    fn a_point_that_is_taken_during_a_rotation_needs_only_the_new_master_key() {
        let keys = format!("{},{}", "1e".repeat(32), "0d".repeat(32));
        let config = Arc::new(BrokerConfig::from_pairs([("encryption.master.keys", &*keys, "the test")]).unwrap());
        let [new, old] = config.encryption.master_keys.iter().collect::<Vec<_>>()[..] else { panic!("two keys") };

        let topic = TopicId(7);
        let key = DataKey::new(&Seed::default(), b"key");
        let under = |master| Record::DataKey(DataKeyRecord::wrap(master, topic, KeyVersion(1), &key));
        let records = [Record::Topic(TopicRecord { topic_id: topic.into(), name: "t".to_owned() }), under(old)];
        let state = ClusterState::of(&Image::from_snapshot(Arc::clone(&config), Offset(1), &records)).unwrap();

        let stored = state.records.iter().filter_map(decode).filter(|record| matches!(record, Record::DataKey(_)));
        assert_eq!(stored.collect::<Vec<_>>(), [under(new)]);
    }
}
