//! Makes finished or dead records available again to one share group, with a new delivery count. The partition's leader
//! serves it, and the group may have members. Highwater's own.

use crate::{Message, Uuid};

/// The most offsets in one request.
pub const OFFSETS_MAX: usize = 1000;

/// A request to make finished records available to a share group again.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RedriveRecordsRequest {
    /// The group's id.
    pub group_id: String,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition_index: i32,
    /// The records' offsets.
    pub offsets: Vec<i64>,
    /// Unless it is -1, the letters that a group without a dead-letter topic keeps are redriven from this offset on.
    #[field(tag = 0, default = -1)]
    pub kept_from: i64,
    /// Whether those of them are dropped whose records have been deleted.
    #[field(tag = 1)]
    pub skips_deleted: bool,
}

/// The response to [`RedriveRecordsRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct RedriveRecordsResponse {
    /// How long the client is throttled by a quota, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, 0 on success.
    pub error_code: i16,
    /// A [`RedriveOutcome`] for each offset of the request; empty after an error.
    pub outcomes: Vec<i8>,
    /// The `kept_from` of the next request; -1 if no kept letter follows.
    #[field(tag = 0, default = -1)]
    pub kept_next: i64,
    /// The number of kept letters that were redriven.
    #[field(tag = 1)]
    pub kept_redriven: i64,
    /// The number of kept letters that were passed because their records have been deleted.
    #[field(tag = 2)]
    pub kept_deleted: i64,
}

/// The result for one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedriveOutcome {
    /// The record is durably available again.
    Redriven = 0,
    /// The group has not finished the record, so nothing has changed.
    Unfinished = 1,
    /// The offset is below the log start offset.
    Deleted = 2,
    /// The record's state is being written, or the group has too many unfinished records. Try again later.
    Busy = 3,
}

impl RedriveOutcome {
    /// The value with this code on the wire.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Redriven, Self::Unfinished, Self::Deleted, Self::Busy].into_iter().find(|value| *value as i8 == code)
    }
}
