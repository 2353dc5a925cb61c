//! Validates ShareFetch requests. A ShareAcknowledge request is served as a ShareFetch for no records.

use highwater_security::acl::Operation;
use highwater_wire::share_acknowledge::{
    AcknowledgeTopic, AcknowledgeType, AcknowledgementBatch, PartitionData, ShareAcknowledgeTopicResponse,
};
use highwater_wire::share_fetch::{FetchPartition, FetchTopic, ShareFetchableTopicResponse};
use highwater_wire::{
    ApiKey, ErrorCode, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};

use super::sessions::OPENING;
use super::{admit, partition_id};
use crate::gateway::call::Context;
use crate::message::{SessionStep, ShareMember};

/// Kafka's limit, which is the length of a UUID as text.
const MEMBER_ID_BYTES_MAX: usize = 36;

pub(super) fn as_fetch(request: ShareAcknowledgeRequest) -> ShareFetchRequest {
    let convert = |topic: AcknowledgeTopic| {
        let partitions = topic.partitions.into_iter().map(|row| FetchPartition {
            partition_index: row.partition_index,
            acknowledgement_batches: row.acknowledgement_batches,
        });
        FetchTopic { topic_id: topic.topic_id, partitions: partitions.collect() }
    };
    ShareFetchRequest {
        group_id: request.group_id,
        member_id: request.member_id,
        share_session_epoch: request.share_session_epoch,
        is_renew_ack: request.is_renew_ack,
        max_bytes: 0,
        topics: request.topics.into_iter().map(convert).collect(),
        ..Default::default()
    }
}

pub(super) fn as_acknowledged(response: ShareFetchResponse) -> ShareAcknowledgeResponse {
    let convert = |topic: ShareFetchableTopicResponse| {
        let partitions = topic.partitions.into_iter().map(|row| PartitionData {
            partition_index: row.partition_index,
            error_code: row.acknowledge_error_code,
            error_message: row.acknowledge_error_message,
            current_leader: row.current_leader,
        });
        ShareAcknowledgeTopicResponse { topic_id: topic.topic_id, partitions: partitions.collect() }
    };
    ShareAcknowledgeResponse {
        throttle_time_ms: 0,
        error_code: response.error_code,
        error_message: response.error_message,
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: response.responses.into_iter().map(convert).collect(),
        node_endpoints: response.node_endpoints,
    }
}

/// What a request does to its session, unless it fails as a whole.
pub(super) fn session_step(context: &mut Context<'_>, request: &ShareFetchRequest) -> Result<SessionStep, ErrorCode> {
    let group = request.group_id.as_deref().ok_or(ErrorCode::InvalidRequest)?;
    admit(context, Operation::Read, group)?;
    let id = request.member_id.as_deref().unwrap_or_default();
    if group.is_empty() || !(1..=MEMBER_ID_BYTES_MAX).contains(&id.len()) {
        return Err(ErrorCode::InvalidRequest);
    }

    let epoch = request.share_session_epoch;
    let is_fetch = context.caller.api == ApiKey::ShareFetch;
    if epoch == OPENING && !is_fetch {
        return Err(ErrorCode::InvalidShareSessionEpoch);
    }
    let rows = || request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|row| (topic.topic_id, row)));
    let acknowledges = rows().any(|(_, row)| !row.acknowledgement_batches.is_empty());
    let fetches = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records] != [0; 4];
    if epoch == OPENING && acknowledges || request.is_renew_ack && fetches {
        return Err(ErrorCode::InvalidRequest);
    }

    let forgotten = request.forgotten_topics_data.iter();
    Ok(SessionStep {
        member: ShareMember { group: group.into(), id: id.into() },
        principal: context.caller.principal().clone(),
        epoch,
        is_fetch,
        added: rows().filter(|_| is_fetch).map(|(topic, row)| partition_id(topic, row.partition_index)).collect(),
        forgotten: forgotten
            .flat_map(|topic| topic.partitions.iter().map(|index| partition_id(topic.topic_id, *index)))
            .collect(),
    })
}

/// Whether the ranges ascend without overlapping, and have one known type, or one for each offset.
pub(super) fn are_well_formed(batches: &[AcknowledgementBatch], may_renew: bool) -> bool {
    let is_known =
        |code: &i8| AcknowledgeType::from_code(*code).is_some_and(|kind| may_renew || kind != AcknowledgeType::Renew);
    let is_well_formed = |batch: &AcknowledgementBatch| {
        let types = batch.acknowledge_types.len() as i64;
        (0..=batch.last_offset).contains(&batch.first_offset)
            && batch.last_offset < i64::MAX
            && (types == 1 || types == batch.last_offset - batch.first_offset + 1)
            && batch.acknowledge_types.iter().all(is_known)
    };
    batches.iter().all(is_well_formed) && batches.is_sorted_by(|left, right| left.last_offset < right.first_offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reversed_overlapping_and_miscounted_ranges_are_malformed() {
        let check = |ranges: &[(i64, i64, &[i8])], expected| {
            let batch = |&(first_offset, last_offset, types): &(i64, i64, &[i8])| AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: types.to_vec(),
            };
            assert_eq!(are_well_formed(&ranges.iter().map(batch).collect::<Vec<_>>(), false), expected, "{ranges:?}");
        };
        check(&[(0, 9, &[1]), (10, 11, &[2, 3])], true);
        check(&[(0, 9, &[1]), (9, 11, &[1])], false);
        check(&[(5, 4, &[1])], false);
        check(&[(-1, 4, &[1])], false);
        check(&[(0, i64::MAX, &[1])], false);
        check(&[(0, 2, &[1, 1])], false);
        check(&[(0, 0, &[])], false);
        check(&[(0, 0, &[4])], false);
        check(&[(0, 0, &[5])], false);
    }
}
