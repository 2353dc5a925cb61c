//! Heartbeats of share groups. Partitions are not exclusive, so a member takes its new assignment without revoking.

use std::collections::BTreeMap;

use highwater_base::ids::TopicId;
use highwater_metadata::Image;
use highwater_wire::group_records::{
    ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataKey,
    ShareGroupMemberMetadataValue,
};
use highwater_wire::share_group_describe::{self as described, DescribedGroup};
use highwater_wire::share_group_heartbeat::Assignment;
use highwater_wire::{ErrorCode, GroupRecord, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::{GroupDraft, Member, ShareReply, StartRequests, assignor, find};
use crate::group::draft::Draft;
use crate::group::timers::GroupTimer;
use crate::group::{Client, GroupEvent, KnownGroups, MemberId, SESSION_EXPIRED};

const JOINING: i32 = 0;
const LEAVING: i32 = -1;

pub(super) fn decide_heartbeat(
    draft: &mut Draft<'_>,
    client: &Client,
    request: &ShareGroupHeartbeatRequest,
) -> Result<ShareReply, ErrorCode> {
    validate(request)?;
    let mut share = match request.member_epoch {
        JOINING => GroupDraft::existing_or_new(draft, &request.group_id)?,
        _ => GroupDraft::existing(draft, &request.group_id)?,
    };
    share.admit(request)?;

    let id = MemberId::from(request.member_id.as_str());
    let response = ShareGroupHeartbeatResponse { member_id: Some(id.to_string()), ..Default::default() };
    if request.member_epoch == LEAVING {
        share.remove_member(&id, "the member left");
        return Ok(ShareReply::Heartbeat(ShareGroupHeartbeatResponse { member_epoch: LEAVING, ..response }));
    }

    let starts = share.start_subscription(request);
    if !starts.is_empty() {
        share.maybe_renew_session(&id);
        return Ok(ShareReply::Unstarted(request.clone(), starts));
    }

    share.update_subscription(client, request);
    let has_changed = share.update_assignment(&id, request.member_epoch);
    share.maybe_renew_session(&id);

    // A member repeats its subscription after an error, when it may have missed an assignment.
    let needs_assignment = has_changed || request.subscribed_topic_names.is_some();
    let current = &share.group.members[&id].assignment;
    let times = share.draft.coordinator.image().share_config(&share.id).times;
    Ok(ShareReply::Heartbeat(ShareGroupHeartbeatResponse {
        member_epoch: current.member_epoch,
        heartbeat_interval_ms: i32::try_from(times.heartbeat_interval.as_millis()).unwrap_or(i32::MAX),
        assignment: needs_assignment.then(|| Assignment { topic_partitions: current.assigned_partitions.clone() }),
        ..response
    }))
}

/// Removes a member whose session has expired.
pub(in crate::group) fn decide_expiry(draft: &mut Draft<'_>, group: &str, member: &MemberId) {
    if let Ok(mut share) = GroupDraft::existing(draft, group) {
        share.remove_member(member, SESSION_EXPIRED);
    }
}

fn validate(request: &ShareGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    let mut names = [&request.group_id, &request.member_id].into_iter().chain(&request.rack_id);
    let has_topics = request.subscribed_topic_names.as_ref().is_some_and(|topics| !topics.is_empty());
    let is_valid = names.all(|name| !name.trim().is_empty())
        && request.member_epoch >= LEAVING
        && (request.member_epoch != JOINING || has_topics);
    if is_valid { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

impl GroupDraft<'_, '_> {
    fn admit(&self, request: &ShareGroupHeartbeatRequest) -> Result<(), ErrorCode> {
        let is_full = self.group.members.size() >= self.draft.coordinator.image().share_settings().members_max;
        let known = self.group.members.get(request.member_id.as_str()).map(|member| &member.assignment);
        match (request.member_epoch, known) {
            (JOINING, None) if is_full => Err(ErrorCode::GroupMaxSizeReached),
            (JOINING, _) | (LEAVING, Some(_)) => Ok(()),
            (_, None) => Err(ErrorCode::UnknownMemberId),
            // The previous epoch means that the last response was lost.
            (epoch, Some(known)) if [known.member_epoch, known.previous_member_epoch].contains(&epoch) => Ok(()),
            (_, Some(_)) => Err(ErrorCode::FencedMemberEpoch),
        }
    }

    fn start_subscription(&mut self, request: &ShareGroupHeartbeatRequest) -> StartRequests {
        let image = self.draft.coordinator.image();
        let named = request.subscribed_topic_names.iter().flatten().filter_map(|name| image.topic(name));

        // A request may repeat a name.
        let mut by_name = BTreeMap::new();
        for topic in named {
            by_name.insert(&*topic.name, topic);
        }
        let topics: Vec<_> = by_name.into_values().collect();
        self.start_topics(&topics)
    }

    /// Renews a session, unless its member has yet to join.
    fn maybe_renew_session(&mut self, id: &MemberId) {
        if self.group.members.contains_key(id) {
            let times = self.draft.coordinator.image().share_config(&self.id).times;
            self.draft.set_timer(&self.id, GroupTimer::Session(id.clone()), times.session_timeout);
        }
    }

    fn update_subscription(&mut self, client: &Client, request: &ShareGroupHeartbeatRequest) {
        let known = self.group.members.get(request.member_id.as_str());
        let before = known.map(|member| member.metadata.clone()).unwrap_or_default();
        let mut topics = request.subscribed_topic_names.as_ref().unwrap_or(&before.subscribed_topic_names).clone();
        topics.sort_unstable();
        topics.dedup();

        let image = self.draft.coordinator.image();
        self.add_topics(topics.iter().filter_map(|name| image.topic(name)));
        if topics != before.subscribed_topic_names {
            self.bump_epoch();
        }

        let after = ShareGroupMemberMetadataValue {
            rack_id: request.rack_id.clone().or_else(|| before.rack_id.clone()),
            client_id: client.id.clone(),
            client_host: client.host(),
            subscribed_topic_names: topics,
        };
        if after != before {
            self.record_metadata(&request.member_id, Some(after));
        }
    }

    /// Brings a member to the group epoch. Returns whether its assignment may differ from the one that it knows.
    fn update_assignment(&mut self, id: &MemberId, known_epoch: i32) -> bool {
        let assigned_partitions = assignor::assign(&self.group, id, self.draft.coordinator.image());
        let before = &self.group.members[id].assignment;
        let has_changed = assigned_partitions != before.assigned_partitions;
        let previous_member_epoch = before.member_epoch;
        if has_changed && previous_member_epoch == self.group.epoch {
            self.bump_epoch();
        }

        let member_epoch = self.group.epoch;
        if member_epoch != previous_member_epoch {
            let after = ShareGroupCurrentMemberAssignmentValue {
                member_epoch,
                previous_member_epoch,
                assigned_partitions,
                ..Default::default()
            };
            self.record_assignment(id, Some(after));
        }
        has_changed || known_epoch != previous_member_epoch
    }

    fn remove_member(&mut self, id: &MemberId, reason: &str) {
        // The group owes all records of a topic that was created since the member's last heartbeat.
        let image = self.draft.coordinator.image();
        let names = self.group.members.get(id).into_iter().flat_map(|member| &member.metadata.subscribed_topic_names);
        let subscribed: Vec<_> = names.filter_map(|name| image.topic(name)).collect();
        self.add_topics(subscribed);

        self.record_assignment(id, None);
        self.record_metadata(id, None);
        self.bump_epoch();
        self.draft.cancel_timer(&self.id, GroupTimer::Session(id.clone()));
        self.draft.event(GroupEvent::MemberRemoved {
            group: self.id.clone(),
            member: id.clone(),
            reason: reason.into(),
        });
    }

    fn record_metadata(&mut self, member: &str, value: Option<ShareGroupMemberMetadataValue>) {
        let key = ShareGroupMemberMetadataKey { group_id: self.id.to_string(), member_id: member.to_owned() };
        self.record(GroupRecord::ShareGroupMemberMetadata(key, value));
    }

    fn record_assignment(&mut self, member: &str, value: Option<ShareGroupCurrentMemberAssignmentValue>) {
        let key = ShareGroupCurrentMemberAssignmentKey { group_id: self.id.to_string(), member_id: member.to_owned() };
        self.record(GroupRecord::ShareGroupCurrentMemberAssignment(key, value));
    }
}

pub(super) fn describe(known: &KnownGroups, id: &str) -> Result<DescribedGroup, ErrorCode> {
    let group = find(known, id)?;
    Ok(DescribedGroup {
        group_id: id.to_owned(),
        group_state: group.standing().state.to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.epoch,
        assignor_name: assignor::NAME.to_owned(),
        members: group.members.iter().map(|(id, member)| describe_member(id, member, &known.image)).collect(),
        ..Default::default()
    })
}

fn describe_member(id: &str, Member { metadata, assignment }: &Member, image: &Image) -> described::Member {
    let topics = assignment.assigned_partitions.iter().filter_map(|assigned| {
        Some(described::TopicPartitions {
            topic_id: assigned.topic_id,
            topic_name: image.topic_by_id(TopicId(assigned.topic_id.0))?.name.to_string(),
            partitions: assigned.partitions.clone(),
        })
    });
    described::Member {
        member_id: id.to_owned(),
        rack_id: metadata.rack_id.clone(),
        member_epoch: assignment.member_epoch,
        client_id: metadata.client_id.clone(),
        client_host: metadata.client_host.clone(),
        subscribed_topic_names: metadata.subscribed_topic_names.clone(),
        assignment: described::Assignment { topic_partitions: topics.collect() },
    }
}
