//! A broker's heartbeat to the controller.
//!
//! Sources: KIP-631, KIP-858 (failed directories), KIP-1066 (cordoned directories).

use crate::{Message, Uuid};

/// A broker's heartbeat to the controller.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct BrokerHeartbeatRequest {
    /// The broker.
    pub broker_id: i32,
    /// Its epoch.
    #[field(default = -1)]
    pub broker_epoch: i64,
    /// How far in the metadata log it has got.
    pub current_metadata_offset: i64,
    /// Whether it wants to be fenced.
    pub want_fence: bool,
    /// Whether it wants to stop.
    pub want_shut_down: bool,
    /// Its data directories that have failed.
    #[field(versions = 1.., tag = 0)]
    pub offline_log_dirs: Vec<Uuid>,
    /// Its data directories that take no new partitions; null while it does not know.
    #[field(versions = 2.., tag = 1)]
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    /// The capability level of the broker's version.
    #[field(tag = 10_000, ignorable, own)]
    pub capability_level: i8,
    /// Whether it rejects records for lack of disk space.
    #[field(tag = 10_001, ignorable, own)]
    pub is_disk_full: bool,
    /// The leaps of a single broker's clock, a line each, if the metadata has others.
    #[field(tag = 10_002, ignorable, own)]
    pub clock_leaps: Option<String>,
}

/// The response to [`BrokerHeartbeatRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=2, flexible = 0..)]
pub struct BrokerHeartbeatResponse {
    /// How long the broker should pause because of a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// Whether it is about as far in the metadata log as the controller.
    pub is_caught_up: bool,
    /// Whether it is fenced.
    #[field(default = true)]
    pub is_fenced: bool,
    /// Whether it may stop now.
    pub should_shut_down: bool,
}
