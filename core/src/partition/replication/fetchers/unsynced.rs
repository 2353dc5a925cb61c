//! How far a follower has fetched ahead of its syncs, in bytes.

use std::collections::VecDeque;

use super::Position;
use crate::ids::Offset;

/// The responses for one partition whose records are not durable yet.
#[derive(Debug, Default)]
pub(super) struct UnsyncedResponses {
    /// The fetch offset and the size of each, the oldest first.
    responses: VecDeque<(Offset, usize)>,
    bytes: usize,
}

impl UnsyncedResponses {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a response to a fetch from `offset`.
    pub(super) fn push(&mut self, offset: Offset, bytes: usize) {
        self.responses.push_back((offset, bytes));
        self.bytes += bytes;
    }

    /// Forgets the responses that are durable, and those that the log has rejected or truncated.
    pub(super) fn release(&mut self, position: &Position) {
        // A response is appended in one step, so a sync covers all of it or nothing.
        let unsynced = position.counted..position.offset;
        while let Some((_, bytes)) = self.responses.pop_front_if(|(offset, _)| !unsynced.contains(offset)) {
            self.bytes -= bytes;
        }
    }
}
