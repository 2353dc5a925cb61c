//! Distinguishes two audited changes from ordinary traffic on the same APIs, by what their connection has sent before.
//!
//! * A consumer that assigns its own partitions commits as an offset reset does, but keeps advancing. So only the first
//!   commit of a partition, and one that moves back, count as resets.
//! * Streams applications keep deleting what they have read from their repartition topics. Only the first deletion counts.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::{AnyResponse, DeleteRecordsRequest, ErrorCode, OffsetCommitRequest};

use crate::ids::TopicId;
use crate::metadata::Image;

/// Roughly the most memory of a history. A full one starts over.
const BYTES_MAX: usize = 1 << 20;
/// Roughly the memory of an offset or a topic in it.
const ENTRY_BYTES: usize = 64;
/// Roughly the memory of a group in a history, without its name.
const GROUP_BYTES: usize = 512;
/// How the names of repartition topics end.
const REPARTITION_SUFFIXES: [&str; 2] = ["-repartition", "-repartition-progress"];

/// One connection's commits from outside their groups, and the repartition topics that it has purged.
#[derive(Debug, Default)]
pub(in crate::gateway) struct History {
    groups: BTreeMap<String, BTreeMap<(TopicId, i32), i64>>,
    purged: BTreeSet<TopicId>,
    bytes: usize,
}

impl History {
    /// Remembers a commit, and returns whether it is to be audited.
    pub(super) fn note_commit(&mut self, image: &Image, request: &OffsetCommitRequest) -> bool {
        if !self.groups.contains_key(&request.group_id) {
            self.bytes += GROUP_BYTES + request.group_id.len();
        }
        let offsets = self.groups.entry(request.group_id.clone()).or_default();

        let mut is_reset = false;
        for topic in &request.topics {
            let id = image.topic(&topic.name).map_or(TopicId(topic.topic_id.0), |named| named.id);
            for partition in &topic.partitions {
                let before = offsets.insert((id, partition.partition_index), partition.committed_offset);
                is_reset |= before.is_none_or(|before| partition.committed_offset < before);
                self.bytes += if before.is_none() { ENTRY_BYTES } else { 0 };
            }
        }

        self.maybe_start_over();
        is_reset
    }

    /// Remembers a deletion of records, and returns whether it is to be audited.
    pub(super) fn note_deletion(&mut self, image: &Image, request: &DeleteRecordsRequest) -> bool {
        let mut is_audited = false;
        for topic in &request.topics {
            let is_repartition = REPARTITION_SUFFIXES.iter().any(|suffix| topic.name.ends_with(suffix));
            let Some(repartition) = image.topic(&topic.name).filter(|_| is_repartition) else {
                is_audited = true;
                continue;
            };

            if self.purged.insert(repartition.id) {
                self.bytes += ENTRY_BYTES;
                is_audited = true;
            }
        }

        self.maybe_start_over();
        is_audited
    }

    /// Starts over after an audited request has failed, so that its retry is audited too.
    pub(super) fn handle_response(&mut self, response: &AnyResponse) {
        let has_failed = if let AnyResponse::OffsetCommit(commit) = response {
            commit.topics.iter().flat_map(|topic| &topic.partitions).any(|row| row.error_code != 0)
        } else if let AnyResponse::DeleteRecords(deletion) = response {
            // Streams does not wait for the followers, so its deletions time out after the leader has made them.
            let is_failure = |code| code != 0 && code != ErrorCode::RequestTimedOut.code();
            deletion.topics.iter().flat_map(|topic| &topic.partitions).any(|row| is_failure(row.error_code))
        } else {
            false
        };

        if has_failed {
            *self = Self::default();
        }
    }

    fn maybe_start_over(&mut self) {
        if self.bytes > BYTES_MAX {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::DeleteRecordsResponse;

    use super::*;

    #[test]
    fn a_purge_is_audited_again_after_a_failure_but_not_after_a_timeout() {
        for (error, is_remembered) in [(ErrorCode::RequestTimedOut, true), (ErrorCode::NotLeaderOrFollower, false)] {
            let mut response = DeleteRecordsResponse { topics: vec![Default::default()], ..Default::default() };
            response.topics[0].partitions.push(Default::default());
            response.topics[0].partitions[0].error_code = error.code();

            let mut history = History { purged: [TopicId(1)].into(), ..History::default() };
            history.handle_response(&response.into());
            assert_eq!(history.purged.contains(&TopicId(1)), is_remembered, "{error}");
        }
    }
}
