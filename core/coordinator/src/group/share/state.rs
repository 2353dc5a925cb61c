//! Loads and changes of a share partition's state by its leader.
//!
//! The state is an end offset and the unfinished ranges below it. Three numbers fence a writer: the state id against
//! resets, the leader epoch against earlier leaders, and the sequence number against its own delayed requests.

use std::collections::BTreeSet;

use highwater_base::planted::{self, Bug};
use highwater_wire::group_records::{SharePageKey, SharePageValue, SharePartitionValue};
use highwater_wire::update_share_state::{StateRange, StateResult, StateUpdate, Status};
use highwater_wire::{ErrorCode, GroupRecord, UpdateShareStateRequest, UpdateShareStateResponse};

use super::{GroupDraft, Pages, ShareGroup, new_state_ids, partition_id, position_record};
use crate::group::draft::Draft;

/// Once a response has so many ranges, its further loads must be retried.
const LOADED_RANGES_MAX: usize = 100_000;

pub(super) fn decide_update(
    draft: &mut Draft<'_>,
    entropy: u128,
    request: &UpdateShareStateRequest,
) -> Result<UpdateShareStateResponse, ErrorCode> {
    let image = draft.coordinator.image();
    let mut share = GroupDraft::existing(draft, &request.group_id)?;

    // A redrive may load a topic that was created again before any member has returned.
    let mut ids = request.partitions.iter().map(|update| partition_id(update.topic_id, update.partition_index));
    if ids.any(|id| !share.group.topics.contains_key(&id.topic)) {
        let successors = share.group.successors(image);
        share.add_topics(successors);
    }

    let group = share.group;
    let mut seen = BTreeSet::new();
    let mut loaded_ranges = 0;
    let mut partitions = Vec::with_capacity(request.partitions.len());

    for (update, new_state_id) in request.partitions.iter().zip(new_state_ids(entropy)) {
        let id = partition_id(update.topic_id, update.partition_index);
        if !seen.insert(id) {
            return Err(ErrorCode::InvalidRequest);
        }

        let result = admit(&group, update, request.sequence).and_then(|mut position| {
            let result = match update.state_id {
                0 if loaded_ranges > LOADED_RANGES_MAX => return Err(ErrorCode::CoordinatorLoadInProgress),
                0 => load(draft, &mut position, new_state_id),
                // The leader only checks that its state is still current.
                _ if update.changes.is_empty() => return Ok(StateResult::default()),
                _ => change(draft, &mut position, &update.changes).map(|()| StateResult::default())?,
            };
            loaded_ranges += result.unfinished.len();
            draft.record(position_record(&request.group_id, id, Some(position)));
            Ok(result)
        });
        let mut result = result.unwrap_or_else(|error| StateResult { error_code: error.code(), ..Default::default() });

        let removed = update.silent_members.iter().filter(|member| !group.members.contains_key(member.as_str()));
        result.removed_members = removed.cloned().collect();
        partitions.push(result);
    }
    Ok(UpdateShareStateResponse { partitions })
}

/// The position with the sender as its writer, unless the sender is fenced.
fn admit(group: &ShareGroup, update: &StateUpdate, sequence: i64) -> Result<SharePartitionValue, ErrorCode> {
    let id = partition_id(update.topic_id, update.partition_index);
    let position = group.position(id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let last_writer = (position.leader_epoch, position.sequence);
    let sender = (update.leader_epoch, sequence);

    if update.leader_epoch < position.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if update.state_id != 0 && (update.state_id != position.state_id || sender < last_writer) {
        return Err(ErrorCode::FencedStateEpoch);
    }
    let (leader_epoch, sequence) = sender.max(last_writer);
    Ok(SharePartitionValue { leader_epoch, sequence, ..position })
}

fn load(draft: &Draft<'_>, position: &mut SharePartitionValue, new_state_id: i64) -> StateResult {
    if position.state_id == 0 {
        position.state_id = new_state_id;
    }
    let SharePartitionValue { state_id, sequence, end_offset, end_epoch, .. } = *position;
    let pages = draft.coordinator.known().share_pages.get(&state_id);
    let unfinished = pages.into_iter().flat_map(Pages::ranges).copied().collect();
    StateResult { state_id, sequence, end_offset, end_epoch, unfinished, ..Default::default() }
}

fn change(draft: &mut Draft<'_>, position: &mut SharePartitionValue, changes: &[StateRange]) -> Result<(), ErrorCode> {
    let state_id = position.state_id;
    let before = draft.coordinator.known().share_pages.get(&state_id).cloned().unwrap_or_default();
    let mut pages = before.clone();
    let mut touched = BTreeSet::new();
    for change in changes {
        apply(change, position, &mut pages, &mut touched)?;
    }

    for slot in touched.into_iter().filter(|slot| pages.page(*slot) != before.page(*slot)) {
        let page = pages.page(slot).map(|ranges| SharePageValue { ranges: ranges.to_vec() });
        draft.record(GroupRecord::SharePage(SharePageKey { state_id, slot }, page));
    }
    Ok(())
}

fn apply(
    change: &StateRange,
    position: &mut SharePartitionValue,
    pages: &mut Pages,
    touched: &mut BTreeSet<i32>,
) -> Result<(), ErrorCode> {
    let status = Status::from_code(change.status).filter(|_| change.first >= 0).ok_or(ErrorCode::InvalidRequest)?;
    if status == Status::Restart {
        pages.replace(change.first..i64::MAX, None, touched);
        position.end_offset = change.first;
        position.end_epoch = position.leader_epoch;
        return Ok(());
    }
    if change.end <= change.first || position.end_offset < 0 {
        return Err(ErrorCode::InvalidRequest);
    }

    // The records in between are locked or waiting, which is not stored.
    if change.first > position.end_offset && !planted::is(Bug::ShareGapFinished) {
        let skipped = StateRange::new(position.end_offset..change.first, Status::Available);
        pages.replace(skipped.first..skipped.end, Some(skipped), touched);
    }
    if change.end > position.end_offset {
        position.end_offset = change.end;
        position.end_epoch = position.leader_epoch;
    }
    pages.replace(change.first..change.end, (status != Status::Finished).then_some(*change), touched);
    Ok(())
}
