//! What an error of a record is about.

use serde::{Deserialize, Serialize};

/// What has failed, and was not skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Culprit {
    /// An input record.
    Record(RecordPlace),
    /// A result that has no single input record, such as a final result or a coalesced update.
    Result,
}

/// Where a record is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPlace {
    /// The full name of its topic, which may be an internal one.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
}

impl RecordPlace {
    pub(crate) fn is_at(&self, topic: &str, partition: i32, offset: i64) -> bool {
        self.offset == offset && self.partition == partition && self.topic == topic
    }
}
