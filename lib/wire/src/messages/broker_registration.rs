//! Registers a starting broker with the controller.
//!
//! Sources: KIP-631, KIP-858 (log directories), KIP-966 (clean shutdown).

use crate::{Message, Part, Uuid};

/// A starting broker's request to register with the controller.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 0..)]
pub struct BrokerRegistrationRequest {
    /// The broker.
    pub broker_id: i32,
    /// The cluster that its directory belongs to.
    pub cluster_id: String,
    /// This start of its process.
    pub incarnation_id: Uuid,
    /// Where it can be reached.
    pub listeners: Vec<Listener>,
    /// What it can do. Before version 4, features whose lowest level is 0 are left out.
    pub features: Vec<Feature>,
    /// Its rack.
    pub rack: Option<String>,
    /// Whether it comes from a cluster with ZooKeeper.
    #[field(versions = 1..)]
    pub is_migrating_zk_broker: bool,
    /// Its data directories that work, by their random ids.
    #[field(versions = 2.., ignorable)]
    pub log_dirs: Vec<Uuid>,
    /// The broker epoch that it had when it last stopped cleanly, -1 if it did not.
    #[field(versions = 3.., default = -1, ignorable)]
    pub previous_broker_epoch: i64,
    /// The id of its data directory, if `log_dirs` names another one. Version 0.1.6 does that when it has lost replicas.
    #[field(tag = 10_000, ignorable, own)]
    pub directory_id: Uuid,
    /// The replicas that have lost their logs.
    #[field(tag = 10_001, ignorable, own)]
    pub lost_replicas: Vec<Replicas>,
    /// Where the directory is another one than before: the partitions that are there and, for all that the broker knows, on no
    /// other broker.
    #[field(tag = 10_002, ignorable, own)]
    pub sole_replicas: Vec<Replicas>,
    /// Names the time in which the broker's machine has lost nothing that was only in its page cache; zero if that is not known.
    #[field(tag = 10_003, ignorable, own)]
    pub page_cache_id: Uuid,
    /// The capability level of the broker's version.
    #[field(tag = 10_004, ignorable, own)]
    pub capability_level: i8,
    /// The ids of the broker's master keys, the one that it prefers first.
    #[field(tag = 10_005, ignorable, own)]
    pub master_keys: Vec<i64>,
    /// The number of the broker's data shards; 0 if it is not known.
    #[field(tag = 10_006, ignorable, own)]
    pub shards: u16,
    /// The number of this start of the data directory.
    #[field(tag = 10_010, ignorable, own)]
    pub start: i64,
    /// The number of the last start that the directory knows to be registered.
    #[field(tag = 10_011, ignorable, own)]
    pub confirmed_start: i64,
}

/// Replicas of one topic's partitions.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Replicas {
    /// The topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<i32>,
}

/// Where a broker can be reached.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Listener {
    /// The listener's name.
    pub name: String,
    /// The host.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Kafka's code of the security protocol.
    pub security_protocol: i16,
}

/// What a broker can do.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct Feature {
    /// The feature's name.
    pub name: String,
    /// The lowest level that it supports.
    pub min_supported_version: i16,
    /// The highest level that it supports.
    pub max_supported_version: i16,
}

/// The response to [`BrokerRegistrationRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=4, flexible = 0..)]
pub struct BrokerRegistrationResponse {
    /// How long the broker should pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// The broker's epoch, -1 if it was rejected.
    #[field(default = -1)]
    pub broker_epoch: i64,
}
