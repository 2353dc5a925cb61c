//! Describes, resets and deletes the positions of share groups.
//!
//! A position may have more pages than one decision can delete. So a reset or a deletion only drops the state id, and
//! a sweep removes the pages that no position names.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::{PartitionId, TopicId};
use highwater_metadata::Topic;
use highwater_wire::group_records::{ShareGroupMetadataKey, SharePageKey, SharePartitionValue, TopicInfo};
use highwater_wire::update_share_state::{StateRange, Status};
use highwater_wire::{ErrorCode, GroupRecord};

use super::{GroupDraft, Pages, StartRequests, find, new_state_ids, position_record, unstored_position};
use crate::group::KnownGroups;
use crate::group::draft::{Draft, Soft};
use crate::group::timers::TimerKey;

/// The pages that one decision removes.
const SWEPT_PAGES_MAX: usize = 500;

/// How far a share group has got in one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct SharePosition {
    /// The leader epoch of the last writer.
    pub leader_epoch: i32,
    /// All records from this offset on are unfinished; -1 until the group has a start offset.
    pub end_offset: i64,
    pages: Pages,
}

impl SharePosition {
    /// The offset of the first unfinished record; -1 until the group has a start offset.
    pub fn start_offset(&self) -> i64 {
        self.unfinished().next().map_or(self.end_offset, |range| range.first)
    }

    /// The unfinished records below the end offset, in order.
    pub fn unfinished(&self) -> impl Iterator<Item = &StateRange> {
        self.pages.ranges()
    }

    /// The first offset that is neither finished nor dead; -1 until the group has a start offset.
    pub fn processed_end(&self) -> i64 {
        let available = self.unfinished().find(|range| range.status == Status::Available as i8);
        available.map_or(self.end_offset, |range| range.first)
    }

    /// The offset of the first record that has failed, and whose dead letter is pending.
    pub fn first_letter(&self) -> Option<i64> {
        let is_letter = |range: &&StateRange| range.status != Status::Available as i8 && range.delivery_count > 0;
        self.unfinished().find(is_letter).map(|range| range.first)
    }

    /// The first offset that a delivery or a redrive may still need; -1 until the group has a start offset.
    fn first_needed(&self) -> i64 {
        let is_needed = |range: &&StateRange| range.status == Status::Available as i8 || range.delivery_count > 0;
        self.unfinished().find(is_needed).map_or(self.end_offset, |range| range.first)
    }

    /// Whether a reset to an offset would drop the letter of a record that has failed, and not deliver that again.
    fn has_letters_below(&self, offset: i64) -> bool {
        self.first_letter().is_some_and(|first| offset < 0 || first < offset)
    }
}

pub(super) fn positions(known: &KnownGroups, id: &str) -> BTreeMap<PartitionId, SharePosition> {
    let Ok(group) = find(known, id) else { return BTreeMap::new() };
    let position = |partition| {
        // Only a successor has none.
        let value = group.position(partition).unwrap_or_else(|| unstored_position(0));
        let SharePartitionValue { state_id, leader_epoch, end_offset, .. } = value;
        let pages = known.share_pages.get(&state_id).cloned().unwrap_or_default();
        (partition, SharePosition { leader_epoch, end_offset, pages })
    };
    let topics = group.topics.keys().filter_map(|topic| known.image.topic_by_id(*topic));
    topics.chain(group.successors(&known.image)).flat_map(Topic::partition_ids).map(position).collect()
}

pub(super) fn progress(known: &KnownGroups) -> Vec<(PartitionId, i64)> {
    let all = known.groups.keys().flat_map(|id| positions(known, id));
    // Until a leader has chosen where a group starts, it may need any record.
    all.map(|(partition, position)| (partition, position.first_needed().max(0))).collect()
}

pub(super) fn decide_reset(
    draft: &mut Draft<'_>,
    entropy: u128,
    id: &str,
    offsets: &BTreeMap<PartitionId, i64>,
) -> Result<StartRequests, ErrorCode> {
    let image = draft.coordinator.image();
    let current = positions(draft.coordinator.known(), id);
    let mut share = GroupDraft::existing_or_new(draft, id)?;
    share.require_empty()?;

    for (partition, &offset) in offsets {
        if current.get(partition).is_some_and(|position| position.has_letters_below(offset)) {
            return Err(ErrorCode::PolicyViolation);
        }
    }

    // The gateway may have learned of a topic first.
    let ids: BTreeSet<TopicId> = offsets.keys().map(|partition| partition.topic).collect();
    let topics: Option<Vec<&Topic>> = ids.into_iter().map(|topic| image.topic_by_id(topic)).collect();
    let topics = topics.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    share.add_topics(topics.iter().copied());

    for ((&partition, &end_offset), state_id) in offsets.iter().zip(new_state_ids(entropy)) {
        let before = share.group.position(partition).expect("its topic is listed");
        let after = SharePartitionValue { state_id, end_offset: end_offset.max(-1), end_epoch: -1, ..before };
        share.record(position_record(id, partition, Some(after)));
    }

    let starts = share.start_topics(&topics);
    schedule_sweep(draft);
    Ok(starts)
}

/// Returns those of the topics for which the group had state.
pub(super) fn decide_delete(
    draft: &mut Draft<'_>,
    id: &str,
    topics: &BTreeSet<TopicId>,
) -> Result<BTreeSet<TopicId>, ErrorCode> {
    let image = draft.coordinator.image();
    let mut share = GroupDraft::existing(draft, id)?;
    share.require_empty()?;

    // A successor first takes the place of its predecessor, whose name would otherwise bring it back.
    let mut successors = share.group.successors(image);
    successors.retain(|topic| topics.contains(&topic.id));
    if !successors.is_empty() {
        share.remove_topics(|topic| image.topic_by_id(topic).is_none());
        share.add_topics(successors);
    }
    Ok(share.remove_topics(|topic| topics.contains(&topic)))
}

/// Removes a share group that has no members.
pub(in crate::group) fn remove_group(draft: &mut Draft<'_>, id: &str) {
    let mut share = GroupDraft::existing(draft, id).expect("the caller has found it");
    share.remove_topics(|_| true);
    if !share.group.deleted_topics.is_empty() {
        share.record_topics(Vec::new(), Vec::new());
    }
    draft.record(GroupRecord::ShareGroupMetadata(ShareGroupMetadataKey { group_id: id.to_owned() }, None));
}

/// Removes a share group's state for deleted topics. Returns whether it had any.
pub(in crate::group) fn remove_deleted_topics(draft: &mut Draft<'_>, id: &str) -> bool {
    let image = draft.coordinator.image();
    let mut share = GroupDraft::existing(draft, id).expect("the caller has found it");
    !share.remove_topics(|topic| image.topic_by_id(topic).is_none()).is_empty()
}

/// Removes some of the pages that no position names, and schedules the next step.
pub(in crate::group) fn sweep_pages(draft: &mut Draft<'_>) {
    let known = draft.coordinator.known();
    let groups = known.groups.values().filter_map(|group| group.share.as_ref());
    let live: BTreeSet<i64> = groups.flat_map(|group| group.positions.values()).map(|value| value.state_id).collect();

    let orphans = known.share_pages.iter().filter(|(state_id, _)| !live.contains(state_id));
    let mut keys =
        orphans.flat_map(|(&state_id, pages)| pages.slots().map(move |slot| SharePageKey { state_id, slot }));
    for key in keys.by_ref().take(SWEPT_PAGES_MAX) {
        draft.record(GroupRecord::SharePage(key, None));
    }
    if keys.next().is_some() {
        schedule_sweep(draft);
    }
}

fn schedule_sweep(draft: &mut Draft<'_>) {
    draft.soft(Soft::SetTimer(TimerKey::SharePages, draft.now.mono));
}

impl GroupDraft<'_, '_> {
    fn require_empty(&self) -> Result<(), ErrorCode> {
        if self.group.members.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    /// Removes the state of some topics, and returns them.
    fn remove_topics(&mut self, is_removed: impl Fn(TopicId) -> bool) -> BTreeSet<TopicId> {
        let removed: BTreeSet<TopicId> = self.group.topics.keys().copied().filter(|topic| is_removed(*topic)).collect();
        if removed.is_empty() {
            return removed;
        }

        let before = self.group.clone();
        for &partition in before.positions.keys().filter(|partition| removed.contains(&partition.topic)) {
            self.record(position_record(&self.id, partition, None));
        }

        let mut kept = Vec::new();
        let mut deleted = before.deleted_topics.to_vec();
        for (id, topic) in before.topics.iter() {
            if !removed.contains(id) {
                kept.push(topic.clone());
            } else if self.draft.coordinator.image().topic_by_id(*id).is_none() {
                deleted.push(TopicInfo { topic_id: topic.topic_id, topic_name: topic.topic_name.clone() });
            }
        }
        self.record_topics(kept, deleted);
        schedule_sweep(self.draft);
        removed
    }
}
