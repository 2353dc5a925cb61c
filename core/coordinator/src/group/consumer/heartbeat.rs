//! ConsumerGroupHeartbeat: joining, subscription changes, revocation and session renewal.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::TopicId;
use highwater_base::planted::refuses;
use highwater_metadata::replicated::Origin;
use highwater_wire::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use highwater_wire::group_records::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupMemberMetadataKey, ConsumerGroupTargetAssignmentMemberKey,
    GroupMetadataKey,
};
use highwater_wire::{ErrorCode, GroupRecord, Uuid};

use super::assignor;
use super::member::{AWAY, Owned};
use super::upgrade::upgrade;
use super::{Consumer, ConsumerGroup, ConsumerMember};
use crate::group::draft::{Draft, Seen, Soft};
use crate::group::request::{Client, GroupResponse};
use crate::group::timers::GroupTimer;
use crate::group::{GroupId, MemberId};
use crate::pattern::{Alphabet, Pattern};

/// From this version on, a member generates its own id (KIP-1082).
const CLIENT_GENERATED_IDS: i16 = 1;

/// The epoch with which a member leaves permanently.
const LEAVING: i32 = -1;

/// The minimum interval between resolutions of a group's regular expressions.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(10);

/// A heartbeat request and its context.
pub(in crate::group) struct Heartbeat<'a> {
    pub origin: Origin,
    pub entropy: u128,
    pub client: &'a Client,
    pub version: i16,
    pub request: &'a ConsumerGroupHeartbeatRequest,
}

/// Decides a heartbeat.
pub(in crate::group) fn decide_heartbeat(draft: &mut Draft<'_>, heartbeat: &Heartbeat<'_>) {
    let outcome = validate(heartbeat).and_then(|()| match heartbeat.request.member_epoch {
        LEAVING | AWAY => leave(draft, heartbeat.request),
        _ => try_heartbeat(draft, heartbeat),
    });
    let response = outcome.unwrap_or_else(|error| {
        draft.discard();
        let mut response = error_response(error);
        if error == ErrorCode::InvalidRegularExpression
            && let Some(regex) = &heartbeat.request.subscribed_topic_regex
            && let Err(reason) = Pattern::compile(regex, Alphabet::Ascii)
        {
            response.error_message = Some(reason.to_string());
        }
        response
    });
    draft.reply(heartbeat.origin, GroupResponse::ConsumerGroupHeartbeat(response));
}

/// The response to a rejected heartbeat.
pub(in crate::group) fn error_response(error: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse {
        error_code: error.code(),
        error_message: Some(error.description().to_owned()),
        ..ConsumerGroupHeartbeatResponse::default()
    }
}

fn validate(heartbeat: &Heartbeat<'_>) -> Result<(), ErrorCode> {
    let request = heartbeat.request;
    let is_empty = |text: &Option<String>| text.as_deref() == Some("");
    let needs_id = request.member_epoch != 0 || heartbeat.version >= CLIENT_GENERATED_IDS;
    let has_subscription = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();

    let is_valid = match request.member_epoch {
        _ if request.group_id.is_empty() || is_empty(&request.instance_id) || is_empty(&request.rack_id) => false,
        _ if needs_id && request.member_id.is_empty() => false,
        0 => {
            let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
            request.rebalance_timeout_ms != -1 && owns_nothing && has_subscription
        }
        AWAY => request.instance_id.is_some(),
        epoch => epoch >= LEAVING,
    };
    if !is_valid {
        return Err(ErrorCode::InvalidRequest);
    }

    match &request.server_assignor {
        Some(name) if !assignor::is_supported(name) => Err(ErrorCode::UnsupportedAssignor),
        _ => Ok(()),
    }
}

fn leave(
    draft: &mut Draft<'_>,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
    let mut consumer = open(draft, &request.group_id, false)?;
    let member = consumer.group.validate_member(&request.member_id, request.instance_id.as_deref())?;
    let member = Arc::clone(member);
    if request.member_epoch == AWAY {
        consumer.leave_temporarily(&member);
    } else {
        consumer.fence(vec![MemberId::clone(&member.id)], "left the group");
    }
    Ok(ConsumerGroupHeartbeatResponse {
        member_id: Some(member.id.to_string()),
        member_epoch: request.member_epoch,
        ..ConsumerGroupHeartbeatResponse::default()
    })
}

fn try_heartbeat(
    draft: &mut Draft<'_>,
    heartbeat: &Heartbeat<'_>,
) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
    let mut consumer = open(draft, &heartbeat.request.group_id, heartbeat.request.member_epoch == 0)?;
    consumer.try_heartbeat(heartbeat)
}

/// A working copy of the group. A joining member creates the group if it does not exist, or upgrades a classic one.
fn open<'d, 'c>(draft: &'d mut Draft<'c>, id: &str, is_joining: bool) -> Result<Consumer<'d, 'c>, ErrorCode> {
    let coordinator = draft.coordinator;
    let id: GroupId = id.into();
    let Some(group) = coordinator.group(&id) else {
        return if is_joining {
            Ok(Consumer::new(draft, id, ConsumerGroup::default()))
        } else {
            Err(ErrorCode::GroupIdNotFound)
        };
    };

    match (&group.consumer, &group.classic) {
        (Some(consumer), _) => Ok(Consumer::new(draft, id, consumer.clone())),
        (None, _) if !is_joining => Err(ErrorCode::GroupIdNotFound),
        (None, Some(classic)) if classic.member_count() > 0 => upgrade(draft, id, classic),
        (None, classic) => {
            if classic.is_some() {
                let key = GroupMetadataKey { group: id.to_string() };
                draft.record(GroupRecord::GroupMetadata(key, None));
            }
            Ok(Consumer::new(draft, id, ConsumerGroup::default()))
        }
    }
}

impl Consumer<'_, '_> {
    fn try_heartbeat(&mut self, heartbeat: &Heartbeat<'_>) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
        let request = heartbeat.request;
        let id = match request.member_id.as_str() {
            "" => Uuid(heartbeat.entropy).to_string(),
            id => id.to_owned(),
        };
        self.check_size(&id)?;

        let is_joining = request.member_epoch == 0;
        let reported = ReportedState { epoch: request.member_epoch, owned: request.topic_partitions.as_deref() };
        let before = self.find_member(&id, request.instance_id.as_deref(), is_joining, Some(reported))?;
        let updated = update(&before, heartbeat);
        let change = self.update_member(&before, &updated, heartbeat.client)?;
        self.check_topics(change.as_deref(), heartbeat.client);

        self.update_targets();
        self.reconcile(&id, request.topic_partitions.as_deref());

        let times = self.draft.coordinator.member_times(&self.id);
        self.draft.set_timer(&self.id, GroupTimer::Session(id.as_str().into()), times.session_timeout);

        let after = Arc::clone(self.group.member(&id)?);

        // A client sends all fields after an error or a lost response, so it may have missed its assignment.
        let is_full = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
            && request.topic_partitions.is_some();
        let sends_assignment = is_joining || is_full || partitions(&before.assigned) != partitions(&after.assigned);
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(id),
            member_epoch: after.epoch,
            heartbeat_interval_ms: i32::try_from(times.heartbeat_interval.as_millis()).unwrap_or(i32::MAX),
            assignment: sends_assignment.then(|| assignment(&after.assigned)),
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }

    /// Checks the group's size limit.
    pub(super) fn check_size(&self, id: &str) -> Result<(), ErrorCode> {
        let is_full = self.group.member_count() >= self.draft.config().consumer.max_size;
        if is_full && !self.group.members.contains_key(id) { Err(ErrorCode::GroupMaxSizeReached) } else { Ok(()) }
    }

    /// The sending member, as it was before this request. A new static member replaces its predecessor if that one has
    /// left, or if either uses the classic protocol, which carries no epoch.
    pub(super) fn find_member(
        &mut self,
        id: &str,
        instance_id: Option<&str>,
        may_be_new: bool,
        reported: Option<ReportedState<'_>>,
    ) -> Result<ConsumerMember, ErrorCode> {
        let former = instance_id.and_then(|instance_id| self.group.static_member(instance_id)).cloned();
        let member = match (instance_id, former) {
            (None, _) if may_be_new => self.group.known(id),
            (None, _) => ConsumerMember::clone(self.group.member(id)?),
            (Some(_), None) if may_be_new => self.group.known(id),
            (Some(_), None) => return Err(ErrorCode::UnknownMemberId),
            (Some(_), Some(former)) if *former.id == *id => ConsumerMember::clone(&former),
            (Some(_), Some(_)) if !may_be_new => return Err(ErrorCode::FencedInstanceId),
            (Some(_), Some(former)) => {
                let is_released = former.classic.is_some() || former.epoch == AWAY || reported.is_none();
                return if is_released { Ok(self.replace(&former, id)) } else { Err(ErrorCode::UnreleasedInstanceId) };
            }
        };

        if let Some(reported) = reported {
            check_epoch(&member, &reported)?;
        }
        Ok(member)
    }

    fn replace(&mut self, former: &Arc<ConsumerMember>, id: &str) -> ConsumerMember {
        let target = self.group.target(&former.id);
        let mut member = ConsumerMember { id: id.into(), ..ConsumerMember::clone(former) };
        member.epoch = 0;
        member.previous_epoch = 0;
        self.remove(&former.id);
        self.record_metadata(&member);
        self.record_target(&member.id, &target);
        self.record_assignment(&member);
        member
    }

    /// Records a member's metadata. Returns the reason for a rebalance if its subscription has changed.
    pub(super) fn update_member(
        &mut self,
        before: &ConsumerMember,
        updated: &ConsumerMember,
        client: &Client,
    ) -> Result<Option<String>, ErrorCode> {
        let is_new = !self.group.members.contains_key(&updated.id);
        if is_new || *before != *updated {
            self.record_metadata(updated);
        }

        if before.regex != updated.regex {
            if let Some(regex) = updated.regex.as_ref().filter(|regex| !self.is_resolved(regex)) {
                self.resolve(regex, client)?;
            }
            self.remove_unused_regexes();
        }

        let has_changed = before.topics != updated.topics || before.regex != updated.regex;
        let what = if is_new { "joins" } else { "changes its subscription" };
        Ok(has_changed.then(|| format!("{} {what}", updated.id)))
    }

    /// Bumps the group epoch if a subscription or a subscribed topic has changed.
    pub(super) fn check_topics(&mut self, change: Option<&str>, client: &Client) {
        let reason = change.unwrap_or("topics have changed");
        let image = self.draft.coordinator.image().offset();
        // Metadata that was checked before a downgrade does not count.
        let before = self.draft.coordinator.group(&self.id).filter(|group| group.consumer.is_some());
        let seen = before.and_then(|group| group.seen);

        if seen.is_none_or(|seen| seen.image != image) {
            let now = self.draft.now.mono;
            let may_resolve = seen.is_none_or(|seen| now.since(seen.at) >= RESOLVE_INTERVAL);
            if self.group.resolved.is_empty() || may_resolve {
                self.resolve_all(client);
                self.draft.soft(Soft::Seen(Arc::clone(&self.id), Seen { image, at: now }));
            }
            if self.group.hash_topics(self.draft.coordinator.image()) != self.group.metadata_hash {
                return self.bump_epoch(reason);
            }
        }

        if change.is_some() {
            self.bump_epoch(reason);
        }
    }

    pub(super) fn record_metadata(&mut self, member: &ConsumerMember) {
        let key = ConsumerGroupMemberMetadataKey { group_id: self.id.to_string(), member_id: member.id.to_string() };
        self.record(GroupRecord::ConsumerGroupMemberMetadata(key, Some(member.to_metadata())));
    }

    /// Removes a member. The tombstone of its metadata comes last, so that nothing of it remains.
    pub(super) fn remove(&mut self, id: &MemberId) {
        let group_id = self.id.to_string();
        let member_id = id.to_string();
        let key = ConsumerGroupCurrentMemberAssignmentKey { group_id: group_id.clone(), member_id: member_id.clone() };
        self.record(GroupRecord::ConsumerGroupCurrentMemberAssignment(key, None));
        let key = ConsumerGroupTargetAssignmentMemberKey { group_id: group_id.clone(), member_id: member_id.clone() };
        self.record(GroupRecord::ConsumerGroupTargetAssignmentMember(key, None));
        let key = ConsumerGroupMemberMetadataKey { group_id, member_id };
        self.record(GroupRecord::ConsumerGroupMemberMetadata(key, None));
        self.draft.soft(Soft::Left(GroupId::clone(&self.id), self.draft.now.wall));
        self.cancel_timers(id);
    }
}

/// The epoch and the owned partitions that a heartbeat reports.
pub(super) struct ReportedState<'a> {
    epoch: i32,
    owned: Option<&'a [TopicPartitions]>,
}

/// Checks that the reported epoch is the member's current one, or that the member missed the response that advanced it.
fn check_epoch(member: &ConsumerMember, reported: &ReportedState<'_>) -> Result<(), ErrorCode> {
    let missed_a_response =
        || reported.epoch == member.previous_epoch && owns_no_more(reported.owned, &member.assigned);
    let is_known =
        reported.epoch == 0 || reported.epoch == member.epoch || reported.epoch < member.epoch && missed_a_response();
    if !refuses("Heartbeat with a wrong member epoch", !is_known) { Ok(()) } else { Err(ErrorCode::FencedMemberEpoch) }
}

fn owns_no_more(owned: Option<&[TopicPartitions]>, assigned: &Owned) -> bool {
    owned.is_some_and(|owned| {
        owned.iter().all(|topic| {
            let indexes = assigned.get(&TopicId(topic.topic_id.0));
            indexes.is_some_and(|indexes| topic.partitions.iter().all(|index| indexes.contains_key(index)))
        })
    })
}

/// The member, updated from a heartbeat. Omitted fields keep their values.
fn update(member: &ConsumerMember, heartbeat: &Heartbeat<'_>) -> ConsumerMember {
    let request = heartbeat.request;
    let text = |new: &Option<String>, old: &Option<Arc<str>>| match new {
        Some(text) => Some(Arc::from(text.as_str())),
        None => old.clone(),
    };
    ConsumerMember {
        instance_id: text(&request.instance_id, &member.instance_id),
        rack_id: text(&request.rack_id, &member.rack_id),
        client_id: heartbeat.client.id.as_str().into(),
        client_host: heartbeat.client.host().into(),
        topics: match &request.subscribed_topic_names {
            Some(names) => Arc::new(names.iter().cloned().collect()),
            None => Arc::clone(&member.topics),
        },
        regex: text(&request.subscribed_topic_regex, &member.regex).filter(|regex| !regex.is_empty()),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => member.rebalance_timeout_ms,
            timeout => timeout,
        },
        assignor: text(&request.server_assignor, &member.assignor),
        classic: None,
        ..member.clone()
    }
}

fn partitions(owned: &Owned) -> BTreeSet<(TopicId, i32)> {
    owned.iter().flat_map(|(topic, indexes)| indexes.keys().map(|index| (*topic, *index))).collect()
}

fn assignment(owned: &Owned) -> Assignment {
    let topic_partitions = owned.iter().filter(|(_, indexes)| !indexes.is_empty()).map(|(topic, indexes)| {
        TopicPartitions { topic_id: Uuid(topic.0), partitions: indexes.keys().copied().collect() }
    });
    Assignment { topic_partitions: topic_partitions.collect() }
}
