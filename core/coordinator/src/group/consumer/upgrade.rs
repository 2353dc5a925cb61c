//! Upgrade of a classic group of consumers to a consumer group, when a member joins with the consumer protocol.
//!
//! Existing members keep their partitions, and use the classic protocol within the consumer group until they rejoin
//! with the new one.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_base::ids::TopicId;
use highwater_metadata::Image;
use highwater_wire::group_records::{ConsumerGroupMetadataKey, ConsumerGroupMetadataValue, GroupMetadataKey};
use highwater_wire::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, ErrorCode, GroupRecord};

use super::member::{ClassicMetadata, Owned};
use super::{Consumer, ConsumerGroup, ConsumerMember};
use crate::group::GroupId;
use crate::group::classic::{ClassicGroup, Member};
use crate::group::draft::Draft;
use crate::group::request::{GroupResponse, join_error, sync_error};
use crate::group::timers::GroupTimer;

/// Converts a classic group to a consumer group.
///
/// # Errors
/// The policy forbids it, or the members are not consumers, are too many, or use a custom assignment format.
pub(super) fn upgrade<'d, 'c>(
    draft: &'d mut Draft<'c>,
    id: GroupId,
    classic: &ClassicGroup,
) -> Result<Consumer<'d, 'c>, ErrorCode> {
    let settings = &draft.config().consumer;
    if !settings.migration.allows_upgrade()
        || !classic.uses_consumer_protocol()
        || classic.member_count() > settings.max_size
    {
        return Err(ErrorCode::GroupIdNotFound);
    }

    let image = draft.coordinator.image();
    let mut taken = BTreeSet::new();
    let members: Option<Vec<_>> = classic.members().map(|member| convert(member, classic, image, &mut taken)).collect();
    let members = members.ok_or(ErrorCode::GroupIdNotFound)?;

    for member in classic.members() {
        request_rejoin(draft, member);
    }
    draft.record(GroupRecord::GroupMetadata(GroupMetadataKey { group: id.to_string() }, None));

    let mut consumer = Consumer::new(draft, id, ConsumerGroup::default());
    consumer.adopt(members, classic.generation);
    Ok(consumer)
}

impl Consumer<'_, '_> {
    fn adopt(&mut self, members: Vec<ConsumerMember>, epoch: i32) {
        for member in &members {
            self.record_metadata(member);
        }

        let key = ConsumerGroupMetadataKey { group_id: self.id.to_string() };
        // The topics that the classic leader saw are unknown, so a hash of 0 forces a new assignment.
        let value = ConsumerGroupMetadataValue { epoch, metadata_hash: 0 };
        self.record(GroupRecord::ConsumerGroupMetadata(key, Some(value)));
        self.record_target_epoch(epoch);

        for member in &members {
            let owned = member.assigned.iter().map(|(topic, indexes)| (*topic, indexes.keys().copied().collect()));
            self.record_target(&member.id, &owned.collect());
            self.record_assignment(member);
            let timeout = member.classic.as_ref().map(|classic| classic.session_timeout).unwrap_or_default();
            self.draft.set_timer(&self.id, GroupTimer::Session(Arc::clone(&member.id)), timeout);
        }
    }
}

/// Fails a member's waiting requests, so that it rejoins the upgraded group.
fn request_rejoin(draft: &mut Draft<'_>, member: &Member) {
    let error = ErrorCode::RebalanceInProgress;
    if let Some(origin) = member.join {
        draft.reply(origin, GroupResponse::JoinGroup(join_error(&member.id, error)));
    }
    if let Some(origin) = member.sync {
        draft.reply(origin, GroupResponse::SyncGroup(sync_error(error)));
    }
}

/// Converts a classic member; `None` if its subscription or assignment cannot be interpreted.
fn convert(
    member: &Member,
    group: &ClassicGroup,
    image: &Image,
    taken: &mut BTreeSet<(TopicId, i32)>,
) -> Option<ConsumerMember> {
    let metadata = match group.protocol.as_deref() {
        Some(protocol) => member.protocols.metadata(protocol)?,
        None => member.protocols.first()?.1,
    };
    let subscription = ConsumerProtocolSubscription::from_bytes(metadata).ok()?;

    let assigned = if member.assignment.is_empty() {
        Owned::new()
    } else {
        let assignment = ConsumerProtocolAssignment::from_bytes(&member.assignment).ok()?;
        let has_user_data = assignment.user_data.as_ref().is_some_and(|data| !data.is_empty());
        if has_user_data {
            return None;
        }
        convert_assignment(&assignment, group.generation, image, taken)
    };

    Some(ConsumerMember {
        instance_id: member.instance_id.clone(),
        rack_id: subscription.rack_id.as_deref().map(Arc::from),
        client_id: Arc::clone(&member.client_id),
        client_host: Arc::clone(&member.client_host),
        topics: Arc::new(subscription.topics.into_iter().collect()),
        rebalance_timeout_ms: i32::try_from(member.rebalance_timeout.as_millis()).unwrap_or(i32::MAX),
        classic: Some(Arc::new(ClassicMetadata {
            session_timeout: member.session_timeout,
            protocols: member.protocols.clone(),
        })),
        epoch: group.generation,
        previous_epoch: group.generation,
        assigned: Arc::new(assigned),
        ..ConsumerMember::new(&member.id)
    })
}

/// Skips partitions that do not exist, or that the leader also assigned to an earlier member.
fn convert_assignment(
    assignment: &ConsumerProtocolAssignment,
    epoch: i32,
    image: &Image,
    taken: &mut BTreeSet<(TopicId, i32)>,
) -> Owned {
    let mut owned = Owned::new();
    for topic in &assignment.assigned_partitions {
        let Some(known) = image.topic(&topic.topic) else { continue };
        let exists = |index: &&i32| usize::try_from(**index).is_ok_and(|index| index < known.partition_count());
        for index in topic.partitions.iter().filter(exists) {
            if taken.insert((known.id, *index)) {
                owned.entry(known.id).or_default().insert(*index, epoch);
            }
        }
    }
    owned
}
