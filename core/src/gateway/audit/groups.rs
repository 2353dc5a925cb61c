//! The changes of groups and their offsets.

use highwater_wire::redrive_records::RedriveOutcome;
use highwater_wire::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetDeleteRequest, OffsetDeleteResponse, RedriveRecordsRequest, RedriveRecordsResponse,
};

use super::changes::{Changes, Codes};
use crate::event::AccessEvent;

pub(super) const GROUP: &str = "Group";

pub(super) fn delete(request: &DeleteGroupsRequest, response: &DeleteGroupsResponse, changes: &mut Changes<'_>) {
    let codes = Codes::new(response.results.iter().map(|row| (&row.group_id, row.error_code)));
    for group in &request.groups_names {
        changes.add(GROUP, group, codes.of(group), "");
    }
}

pub(super) fn delete_offsets(
    request: &OffsetDeleteRequest,
    response: &OffsetDeleteResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(
        response
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|row| ((&topic.name, row.partition_index), row.error_code))),
    );

    for topic in &request.topics {
        let name = AccessEvent::shortened(&topic.name);
        for index in topic.partitions.iter().map(|partition| partition.partition_index) {
            let code = codes.of_or((&topic.name, index), response.error_code);
            changes.add(GROUP, &request.group_id, code, format_args!("{name}-{index}"));
        }
    }
}

pub(super) fn reset_offsets(request: &OffsetCommitRequest, response: &OffsetCommitResponse, changes: &mut Changes<'_>) {
    let names: Vec<_> = response.topics.iter().map(|topic| changes.topic_name(&topic.name, topic.topic_id)).collect();
    let codes = Codes::new(names.iter().zip(&response.topics).flat_map(|(name, topic)| {
        topic.partitions.iter().map(move |row| ((name, row.partition_index), row.error_code))
    }));

    for topic in &request.topics {
        let name = changes.topic_name(&topic.name, topic.topic_id);
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let offset = partition.committed_offset;
            changes.add(GROUP, &request.group_id, codes.of((&name, index)), format_args!("{name}-{index}={offset}"));
        }
    }
}

pub(super) fn reset_share_offsets(
    request: &AlterShareGroupOffsetsRequest,
    response: &AlterShareGroupOffsetsResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|row| ((&topic.topic_name, row.partition_index), row.error_code))
    }));

    for topic in &request.topics {
        let name = AccessEvent::shortened(&topic.topic_name);
        for row in &topic.partitions {
            let code = codes.of_or((&topic.topic_name, row.partition_index), response.error_code);
            changes.add(
                GROUP,
                &request.group_id,
                code,
                format_args!("{name}-{}={}", row.partition_index, row.start_offset),
            );
        }
    }
}

pub(super) fn delete_share_offsets(
    request: &DeleteShareGroupOffsetsRequest,
    response: &DeleteShareGroupOffsetsResponse,
    changes: &mut Changes<'_>,
) {
    let codes = Codes::new(response.responses.iter().map(|topic| (&topic.topic_name, topic.error_code)));
    for topic in &request.topics {
        let code = codes.of_or(&topic.topic_name, response.error_code);
        changes.add(GROUP, &request.group_id, code, AccessEvent::shortened(&topic.topic_name));
    }
}

pub(super) fn redrive(request: &RedriveRecordsRequest, response: &RedriveRecordsResponse, changes: &mut Changes<'_>) {
    let is_redriven =
        |index: &usize| response.outcomes.get(*index).is_none_or(|code| *code == RedriveOutcome::Redriven as i8);
    let records = (0..request.offsets.len()).filter(is_redriven).count() as i64 + response.kept_redriven;
    let dropped = if request.skips_deleted { response.kept_deleted } else { 0 };
    let has_failed_for_kept = request.kept_from >= 0 && response.error_code != 0;
    if records > 0 || dropped > 0 || has_failed_for_kept {
        let name = changes.topic_name("", request.topic_id);
        let mut detail = format!("{records} records of {name}-{}", request.partition_index);
        if dropped > 0 {
            detail += &format!(", and {dropped} letters of deleted records dropped");
        }
        changes.add(GROUP, &request.group_id, response.error_code, detail);
    }
}
