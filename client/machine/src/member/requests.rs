//! Builds a member's requests to its coordinator, and parses the responses.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{BrokerId, Offset, PartitionIndex, TopicId};
use highwater_wire::find_coordinator::FindCoordinatorRequest;
use highwater_wire::heartbeat::HeartbeatRequest;
use highwater_wire::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use highwater_wire::leave_group::LeaveGroupRequest;
use highwater_wire::offset_commit::OffsetCommitRequest;
use highwater_wire::offset_fetch::OffsetFetchRequest;
use highwater_wire::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use highwater_wire::{AnyRequest, ConsumerProtocolAssignment, DecodeError, ErrorCode, Uuid};

use super::MemberError;
use super::link::{Link, Rejection, Retry};
use crate::admin::coordinators::{self, FindError};
use crate::admin::{by_topic, group_offsets, groups};
use crate::answer::Answer;
use crate::boundary::TopicPartition;
use crate::error_of;

/// The protocol type of consumers.
pub(super) const CONSUMER: &str = "consumer";

/// The version of a subscription and an assignment that every consumer can read.
pub(super) const CONSUMER_PROTOCOL_VERSION: i16 = 1;

/// What a member says about itself in every JoinGroup.
#[derive(Debug)]
pub(crate) struct Terms {
    pub protocol_type: String,
    /// The preferred one first.
    pub protocol_names: Vec<String>,
    pub instance_id: Option<String>,
    pub session_timeout: Duration,
    pub rebalance_timeout: Duration,
}

/// The last versions of OffsetCommit and OffsetFetch that name topics.
const OFFSETS_BY_NAME_VERSION_MAX: i16 = 9;

/// The version of a request: one that names topics, unless all have an id.
pub(super) fn version(request: &AnyRequest, common: i16) -> i16 {
    match request {
        AnyRequest::OffsetCommit(commit) if commit.topics.iter().all(|topic| topic.topic_id.0 != 0) => common,
        AnyRequest::OffsetCommit(_) | AnyRequest::OffsetFetch(_) => common.min(OFFSETS_BY_NAME_VERSION_MAX),
        _ => common,
    }
}

/// The group's coordinator.
pub(super) fn coordinator(answer: &Answer) -> Result<BrokerId, Rejection> {
    coordinators::found(answer.decode::<FindCoordinatorRequest>()?).map_err(|error| match error {
        FindError::Omitted => Rejection::malformed(error),
        FindError::Rejected(code, _) => code.into(),
    })
}

/// The member's assignment.
pub(super) fn assignment(answer: &Answer) -> Result<Bytes, Rejection> {
    let response = answer.decode::<SyncGroupRequest>()?;
    error_of(response.error_code).map_or(Ok(response.assignment), |code| Err(code.into()))
}

/// Whether a heartbeat succeeded.
pub(super) fn heartbeat(answer: &Answer) -> Result<(), Rejection> {
    error_of(answer.decode::<HeartbeatRequest>()?.error_code).map_or(Ok(()), |code| Err(code.into()))
}

/// Whether a LeaveGroup reached the group. The member's own error can only say that it had left already.
pub(super) fn left(answer: &Answer) -> Result<(), Rejection> {
    error_of(answer.decode::<LeaveGroupRequest>()?.error_code).map_or(Ok(()), |code| Err(code.into()))
}

/// The partitions in a consumer's assignment.
pub(super) fn partitions(assignment: &Bytes) -> Result<Vec<TopicPartition>, DecodeError> {
    // A leader has an assignment for each member; one that is empty as a whole is none.
    if assignment.is_empty() {
        return Ok(Vec::new());
    }
    let topics = ConsumerProtocolAssignment::from_bytes(assignment)?.assigned_partitions;
    let partitions = topics.into_iter().flat_map(|topic| {
        let name = topic.topic;
        topic.partitions.into_iter().map(move |index| TopicPartition::new(name.clone(), PartitionIndex(index)))
    });
    Ok(partitions.collect())
}

/// The committed offset of each partition, if it has one.
pub(super) fn offsets(answer: &Answer, owned: &[TopicPartition]) -> Result<Vec<Option<Offset>>, Rejection> {
    let response = answer.decode::<OffsetFetchRequest>()?;
    let group = response.groups.into_iter().next();
    let group = group.ok_or_else(|| Rejection::malformed("the response omits the group's offsets"))?;
    if let Some(code) = error_of(group.error_code) {
        return Err(code.into());
    }
    let mut known = BTreeMap::new();
    for topic in group.topics {
        for row in topic.partitions {
            match error_of(row.error_code) {
                None if row.committed_offset >= 0 => {
                    let partition = TopicPartition::new(topic.name.clone(), PartitionIndex(row.partition_index));
                    known.insert(partition, Offset(row.committed_offset));
                }
                None | Some(ErrorCode::UnknownTopicOrPartition) => {}
                Some(code) => return Err(code.into()),
            }
        }
    }
    Ok(owned.iter().map(|partition| known.get(partition).copied()).collect())
}

/// Whether a commit succeeded. Without `needs_known_topics`, errors for a deleted topic are ignored, since its offsets
/// no longer matter.
pub(super) fn committed(answer: &Answer, needs_known_topics: bool) -> Result<(), Rejection> {
    let response = answer.decode::<OffsetCommitRequest>()?;
    let mut codes = group_offsets::commit_errors(&response);
    match codes.find(|code| needs_known_topics || *code != ErrorCode::UnknownTopicOrPartition) {
        Some(code @ (ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition)) => {
            Err(Rejection::Retry(Retry::Fatal(MemberError::Refused(code))))
        }
        Some(code) => Err(code.into()),
        None => Ok(()),
    }
}

impl Link {
    pub(super) fn join_request(&self, metadata: Bytes) -> AnyRequest {
        let protocol = |name: &String| JoinGroupRequestProtocol { name: name.clone(), metadata: metadata.clone() };
        JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: millis(self.terms.session_timeout),
            rebalance_timeout_ms: millis(self.terms.rebalance_timeout),
            member_id: self.member_id.clone(),
            protocol_type: self.terms.protocol_type.clone(),
            protocols: self.terms.protocol_names.iter().map(protocol).collect(),
            group_instance_id: self.terms.instance_id.clone(),
            ..Default::default()
        }
        .into()
    }

    pub(super) fn sync_request(&self, assignments: Vec<SyncGroupRequestAssignment>) -> AnyRequest {
        SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            protocol_type: Some(self.terms.protocol_type.clone()),
            protocol_name: self.protocol_name.clone(),
            group_instance_id: self.terms.instance_id.clone(),
            assignments,
        }
        .into()
    }

    pub(super) fn offsets_request(&self, owned: &[TopicPartition]) -> AnyRequest {
        let topics = by_topic(owned.iter().map(|partition| (partition, partition.index.0)));
        let topics = topics.into_iter().map(|(name, partitions)| (name, Uuid::ZERO, partitions));

        let mut request = group_offsets::fetch(&self.group, topics);
        request.require_stable = true;
        request.into()
    }

    pub(super) fn heartbeat_request(&self) -> AnyRequest {
        let mut request = groups::heartbeat(&self.group, &self.member_id, self.generation);
        request.group_instance_id = self.terms.instance_id.clone();
        request.into()
    }

    pub(super) fn commit_request(
        &self,
        offsets: &BTreeMap<TopicPartition, Offset>,
        topic_ids: Option<&BTreeMap<String, TopicId>>,
    ) -> AnyRequest {
        let rows = offsets
            .iter()
            .map(|(partition, offset)| (partition, group_offsets::offset(partition.index.0, offset.0, None)));
        let topics = by_topic(rows).into_iter().map(|(name, partitions)| {
            let topic_id = Uuid(topic_ids.and_then(|ids| ids.get(&name)).map_or(0, |id| id.0));
            (name, topic_id, partitions)
        });

        let mut request = group_offsets::commit(&self.group, topics);
        request.generation_id_or_member_epoch = self.generation;
        request.group_instance_id = self.terms.instance_id.clone();
        request.member_id = self.member_id.clone();
        request.into()
    }

    pub(super) fn leave_request(&self, member_id: &str) -> AnyRequest {
        groups::leave(&self.group, member_id).into()
    }
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
