//! A partition's leader loads or changes a share group's state, which the group's coordinator stores. Highwater's own.

use crate::{Message, Part, Uuid};

/// A leader's request to load or change a share group's state at its coordinator.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct UpdateShareStateRequest {
    /// The group's id.
    pub group_id: String,
    /// Increases with each request of a leader, so that a delayed request cannot undo a later one.
    pub sequence: i64,
    /// The partitions.
    pub partitions: Vec<StateUpdate>,
}

/// The request for one partition.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct StateUpdate {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition_index: i32,
    /// The sender's leader epoch, which fences earlier leaders.
    pub leader_epoch: i32,
    /// The state that the sender has loaded; 0 to load it.
    pub state_id: i64,
    /// The changes, in the order in which they apply.
    pub changes: Vec<StateRange>,
    /// Members that have locks, and have not been heard from for a while.
    #[field(tag = 0)]
    pub silent_members: Vec<String>,
}

/// The state of consecutive offsets.
#[derive(Part, Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateRange {
    /// The first offset.
    pub first: i64,
    /// The offset after the last.
    pub end: i64,
    /// A [`Status`].
    pub status: i8,
    /// The number of deliveries so far.
    pub delivery_count: i16,
    /// The earliest time of the next delivery, in milliseconds since the Unix epoch; 0 for any time.
    pub due_ms: i64,
    /// Grows when a delivery ends without a result. The higher it is, the fewer records are delivered together.
    #[field(tag = 0)]
    pub suspicion: i8,
}

impl StateRange {
    /// Offsets without deliveries or a due time.
    pub fn new(offsets: std::ops::Range<i64>, status: Status) -> Self {
        Self { first: offsets.start, end: offsets.end, status: status as i8, ..Self::default() }
    }

    /// Whether `next` follows without a gap, and has the same state.
    pub fn is_continued_by(&self, next: &Self) -> bool {
        *next == Self { first: self.end, end: next.end, ..*self }
    }
}

/// The response to [`UpdateShareStateRequest`].
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0, flexible = 0..)]
pub struct UpdateShareStateResponse {
    /// The results, in the order of the request.
    pub partitions: Vec<StateResult>,
}

/// The result for one partition. Only a load returns the state.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct StateResult {
    /// The error code, 0 on success.
    pub error_code: i16,
    /// Identifies the state until its offsets are reset or deleted.
    pub state_id: i64,
    /// The highest sequence number so far in this leader epoch.
    pub sequence: i64,
    /// All records from this offset on are unfinished; -1 if the leader must choose where the group starts.
    pub end_offset: i64,
    /// The leader epoch in which that offset was set; -1 after a reset. Without an offset: the epoch in which the
    /// partition had no leader when the group subscribed, or -1. The group owes all records of later epochs.
    pub end_epoch: i32,
    /// The unfinished records below that offset, in order.
    pub unfinished: Vec<StateRange>,
    /// Those of the silent members that are no longer in the group.
    #[field(tag = 0)]
    pub removed_members: Vec<String>,
}

/// The durable status of a record. Locks are not durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It is to be delivered.
    Available = 0,
    /// A member has rejected it, and its dead letter is not written yet.
    Rejected = 1,
    /// It has reached the delivery limit, and its dead letter is not written yet. With a delivery count of 0, it was
    /// removed from the log instead.
    Exhausted = 2,
    /// It needs nothing more. Only a change has this status.
    Finished = 3,
    /// The end offset becomes `first`, and all state from there on is dropped. Only a change has this status.
    Restart = 4,
}

impl Status {
    /// The value with this code on the wire.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Available, Self::Rejected, Self::Exhausted, Self::Finished, Self::Restart]
            .into_iter()
            .find(|value| *value as i8 == code)
    }
}
