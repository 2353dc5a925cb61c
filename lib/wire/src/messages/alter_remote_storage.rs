//! A broker asks the controller to commit what it has changed in tiered storage. Highwater's own API.

use bytes::Bytes;

use crate::Message;

/// A broker's request to commit its changes to tiered storage.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AlterRemoteStorageRequest {
    /// The asking broker.
    pub broker_id: i32,
    /// The asking broker's epoch.
    pub broker_epoch: i64,
    /// The changes, in the encoding of the metadata log.
    pub changes: Bytes,
}

/// The response to [`AlterRemoteStorageRequest`]. Stale changes are dropped without an error.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct AlterRemoteStorageResponse {
    /// The error code, 0 on success.
    pub error_code: i16,
}
