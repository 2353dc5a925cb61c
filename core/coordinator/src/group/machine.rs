//! The coordinator as a state machine over its log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_base::ids::{Offset, Producer, ProducerId};
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Instant, Now, Reason, WallMs};
use highwater_metadata::Image;
use highwater_metadata::config::{GroupConfig, MemberTimes};
use highwater_metadata::leaps::Leaps;
use highwater_metadata::replicated::{Decision, Origin, Refusal, StateMachine};
use highwater_wire::GroupRecord;
use highwater_wire::describe_groups::LastRebalance;
use highwater_wire::group_records::{GroupMetadataValue, SharePageKey, SharePageValue};
use highwater_wire::records::ControlType;
use rpds::RedBlackTreeMapSync as Map;

use super::absence::Absence;
use super::classic::{ClassicGroup, State};
use super::consumer::{ConsumerGroup, MemberState};
use super::draft::{Draft, Seen, Soft};
use super::event::Standing;
use super::offsets::{Offsets, committed};
use super::request::write_error_code;
use super::share::ShareGroup;
use super::timers::{GroupTimer, Sweep, TimerKey, Timers};
use super::{GroupEvent, GroupId, GroupRequest, GroupResponse, KnownGroups, dispatch};

/// Decides about the groups of one partition of `__consumer_offsets`.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    config: Arc<GroupConfig>,
    known: KnownGroups,
    timers: Timers,
    leaps: Leaps,
    /// The group at which a sweep in progress resumes.
    swept_up_to: BTreeMap<Sweep, GroupId>,
    /// Whether loading has finished. Replayed records cause no events, since they were reported when they were written.
    is_loaded: bool,
    events: Vec<GroupEvent>,
    /// The groups whose status may have changed since events were last taken.
    touched: BTreeSet<GroupId>,
}

/// The state of one group. As in Kafka, an empty group that has lost its last offset remains until the next sweep. A
/// failover may drop it sooner, since the log has no record of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Group {
    /// The latest record of a classic group.
    pub recorded: Option<Arc<GroupMetadataValue>>,
    /// Its committed offsets.
    pub offsets: Offsets,
    /// Its classic state; `None` while the log is loading, and in groups that only store offsets.
    pub classic: Option<ClassicGroup>,
    /// Its state as a consumer group.
    pub consumer: Option<ConsumerGroup>,
    /// Its state as a share group.
    pub share: Option<ShareGroup>,
    /// For a consumer group: the metadata that its subscriptions were last checked against.
    pub seen: Option<Seen>,
    /// For a consumer group: since when it may have been empty. The log does not record when the last member left.
    pub empty_since: WallMs,
    /// The topics without an offset that it subscribed to when it last became empty.
    pub absence: Absence,
    /// The last rebalance that began on this coordinator.
    pub last_rebalance: Option<Rebalance>,
    /// The last reported status.
    reported_standing: Option<Standing>,
}

/// Why and when a rebalance began.
#[derive(Clone, Debug)]
pub struct Rebalance {
    pub began: WallMs,
    pub reason: Box<str>,
}

impl Group {
    /// Its classic state, which is empty for a group that only stores offsets.
    pub fn classic(&self) -> ClassicGroup {
        self.classic.clone().unwrap_or_else(|| ClassicGroup::new(WallMs::default()))
    }

    /// Whether it has members.
    pub fn has_members(&self) -> bool {
        self.classic.as_ref().is_some_and(|classic| classic.state != State::Empty)
            || self.consumer.as_ref().is_some_and(|consumer| consumer.member_count() > 0)
            || self.share.as_ref().is_some_and(|share| share.standing().members > 0)
    }

    /// Whether a member is, or may be, subscribed to the topic.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.consumer {
            Some(consumer) => consumer.is_subscribed_to(topic),
            None => self.classic.as_ref().is_some_and(|classic| classic.is_subscribed_to(topic)),
        }
    }

    /// The topics that its consumers are known to subscribe to, possibly repeated.
    pub fn subscriptions(&self) -> impl Iterator<Item = &String> {
        let classic = self.classic.iter().filter(|classic| classic.state != State::Empty);
        self.consumer.iter().flat_map(ConsumerGroup::wanted_by_any).chain(classic.flat_map(ClassicGroup::subscriptions))
    }

    /// The last rebalance, as it is described.
    pub fn describe_rebalance(&self) -> Option<LastRebalance> {
        let Rebalance { began, reason } = self.last_rebalance.as_ref()?;
        Some(LastRebalance { began_ms: began.0, reason: reason.to_string() })
    }

    /// Its status; `None` if it never had members.
    pub fn standing(&self) -> Option<Standing> {
        if let Some(consumer) = &self.consumer {
            let state = consumer.state().name();
            let members = consumer.member_count();
            return Some(Standing { protocol: "consumer", state, generation: consumer.epoch, members });
        }
        if let Some(share) = &self.share {
            return Some(share.standing());
        }
        let classic = self.classic.as_ref()?;
        let state = classic.state.name();
        let members = classic.member_count();
        Some(Standing { protocol: "classic", state, generation: classic.generation, members })
    }

    fn is_vacant(&self) -> bool {
        self.recorded.is_none()
            && self.classic.is_none()
            && self.consumer.is_none()
            && self.share.is_none()
            && self.offsets.is_empty()
    }
}

impl GroupCoordinator {
    /// An empty coordinator. It is ready once it has applied its log and handled [`GroupRequest::Loaded`].
    pub fn new(config: Arc<GroupConfig>, image: Arc<Image>) -> Self {
        Self {
            config,
            known: KnownGroups::new(image),
            timers: Timers::default(),
            leaps: Leaps::default(),
            swept_up_to: BTreeMap::new(),
            is_loaded: false,
            events: Vec::new(),
            touched: BTreeSet::new(),
        }
    }

    /// The events since the last call. They may stem from uncommitted decisions.
    pub fn take_events(&mut self) -> Vec<GroupEvent> {
        let mut events = std::mem::take(&mut self.events);
        for id in std::mem::take(&mut self.touched) {
            let Some(group) = self.known.groups.get(&id) else { continue };
            let standing = group.standing();
            if group.reported_standing != standing {
                self.change(&id, |group| group.reported_standing = standing);
                events.extend(standing.map(|standing| GroupEvent::Changed { group: id, standing }));
            }
        }
        events
    }

    /// Leaves these leaps of the clock out of the time for which an offset has been unused.
    pub fn set_leaps(&mut self, leaps: &Leaps) {
        self.leaps.clone_from(leaps);
    }

    pub(super) fn leaps(&self) -> &Leaps {
        &self.leaps
    }

    pub(super) fn config(&self) -> &GroupConfig {
        &self.config
    }

    pub(super) fn image(&self) -> &Image {
        &self.known.image
    }

    /// The groups at the end of the log, including uncommitted records.
    pub(super) fn known(&self) -> &KnownGroups {
        &self.known
    }

    /// The session timeout and heartbeat interval of a consumer group.
    pub(super) fn member_times(&self, group: &str) -> MemberTimes {
        self.image().member_times(group).unwrap_or(self.config.consumer.times)
    }

    pub(super) fn group(&self, id: &str) -> Option<&Group> {
        self.known.groups.get(id)
    }

    pub(super) fn groups(&self) -> &Map<GroupId, Group> {
        &self.known.groups
    }

    pub(super) fn timers(&self) -> &Timers {
        &self.timers
    }

    /// The group at which a sweep in progress resumes.
    pub(super) fn swept_up_to(&self, sweep: Sweep) -> Option<&GroupId> {
        self.swept_up_to.get(&sweep)
    }

    /// Asserts the module's invariants, except the one about replay. Slow: for tests and the simulator.
    pub fn check(&self) {
        self.timers.check();
        for pages in self.known.share_pages.values() {
            pages.check();
        }

        for (id, group) in self.groups() {
            if let Some(share) = &group.share {
                assert!(group.recorded.is_none() && group.consumer.is_none(), "{id} is of one protocol");
                share.check();
            }
            if let Some(consumer) = &group.consumer {
                assert!(group.recorded.is_none() && group.classic.is_none(), "{id} is of one protocol");
                consumer.check();
                for member in consumer.members() {
                    let timer = TimerKey::Group(GroupId::clone(id), GroupTimer::Session(Arc::clone(&member.id)));
                    assert!(self.timers.deadline(&timer).is_some(), "{}'s session can end", member.id);
                }
            }

            let Some(classic) = &group.classic else { continue };
            classic.check(group.recorded.as_ref().expect("who can be joined is in the log"));
            for member in classic.members() {
                let timer = TimerKey::Group(GroupId::clone(id), GroupTimer::Session(Arc::clone(&member.id)));
                let is_waiting = member.join.is_some() || member.sync.is_some();
                assert!(is_waiting || self.timers.deadline(&timer).is_some(), "{}'s session can end", member.id);
            }
        }

        for key in self.timers.keys() {
            let TimerKey::Group(id, _) = key else { continue };
            let has_members = |group: &Group| group.standing().is_some();
            assert!(self.group(id).is_some_and(has_members), "{id} exists, since it has a deadline");
        }
    }

    /// Asserts that both have the same durable state. Slow: for tests and the simulator.
    pub fn check_replayed(&self, replayed: &Self) {
        let durable = |(_, group): &(&GroupId, &Group)| {
            group.recorded.is_some() || group.consumer.is_some() || group.share.is_some() || !group.offsets.is_empty()
        };
        let ours: Vec<_> = self.groups().iter().filter(durable).collect();
        let theirs: Vec<_> = replayed.groups().iter().filter(durable).collect();
        assert_eq!(ours.len(), theirs.len(), "the log tells of all groups and of no others");
        for ((id, group), (other_id, other)) in ours.into_iter().zip(theirs) {
            assert_eq!(id, other_id, "the log tells of all groups and of no others");
            assert_eq!(group.recorded, other.recorded, "the log says who is in {id}");
            assert_eq!(group.consumer, other.consumer, "the log says who is in {id}");
            assert_eq!(group.offsets, other.offsets, "the log says how far {id} has got");
            assert_eq!(group.share, other.share, "the log has the members and positions of {id}");
        }
        assert_eq!(self.known.share_pages, replayed.known.share_pages, "the log has the unfinished records");
    }
}

impl StateMachine for GroupCoordinator {
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Record = GroupRecord;
    type Soft = Soft;
    type View = KnownGroups;

    fn decide(&self, now: Now, request: &GroupRequest) -> Decision<Self> {
        let mut draft = Draft::new(self, now);
        dispatch::decide(&mut draft, request);
        draft.into_decision()
    }

    fn refuse(&self, request: &GroupRequest, refusal: Refusal) -> Vec<(Origin, GroupResponse)> {
        match request {
            GroupRequest::Call { origin, call, .. } => {
                vec![(*origin, call.error_response(write_error_code(call, refusal)))]
            }
            GroupRequest::Timeout | GroupRequest::Image(_) | GroupRequest::Loaded => Vec::new(),
        }
    }

    fn apply(&mut self, offset: Offset, record: &GroupRecord) {
        match record {
            GroupRecord::OffsetCommit(key, value) => {
                self.known.pending.overtake(offset, key);
                if value.is_some() {
                    self.known.entry(&key.group).offsets.apply(key, value.as_ref());
                } else {
                    self.change(&key.group, |group| group.offsets.apply(key, None));
                }
            }
            GroupRecord::GroupMetadata(key, value) => self.apply_classic(&key.group, value.as_ref()),
            GroupRecord::ConsumerGroupMetadata(key, None) => self.remove_consumer(&key.group_id),
            GroupRecord::ConsumerGroupMetadata(key, value) => {
                self.apply_consumer(&key.group_id, record, value.is_some());
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
                self.apply_consumer(&key.group_id, record, value.is_some());
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, value) => {
                self.apply_consumer(&key.group_id, record, value.is_some());
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
                self.apply_consumer(&key.group_id, record, value.is_some());
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
                self.apply_consumer(&key.group_id, record, value.is_some());
            }
            GroupRecord::ConsumerGroupRegularExpression(key, value) => {
                self.apply_consumer(&key.group_id, record, value.is_some());
            }
            GroupRecord::ShareGroupMetadata(key, None) => self.remove_share(&key.group_id),
            GroupRecord::ShareGroupMetadata(key, value) => {
                self.apply_share(&key.group_id, record, value.is_some());
            }
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                self.apply_share(&key.group_id, record, value.is_some());
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, value) => {
                self.apply_share(&key.group_id, record, value.is_some());
            }
            GroupRecord::ShareGroupStatePartitionMetadata(key, value) => {
                self.apply_share(&key.group_id, record, value.is_some());
            }
            GroupRecord::SharePartition(key, value) => {
                self.apply_share(&key.group_id, record, value.is_some());
            }
            GroupRecord::SharePage(key, value) => self.apply_page(key, value.as_ref()),
            // Kafka 4.0 and older stored topic metadata here. The hash in the group's own record replaces it.
            GroupRecord::ConsumerGroupPartitionMetadata(..) => {}
        }
    }

    fn transaction_of(request: &GroupRequest) -> Option<Producer> {
        request.transaction().map(|(producer, _)| producer)
    }

    fn apply_pending(&mut self, offset: Offset, producer: ProducerId, record: &GroupRecord) {
        match record {
            GroupRecord::OffsetCommit(key, Some(value)) if !planted::is(Bug::PendingOffsetsVisible) => {
                self.known.entry(&key.group);
                self.known.pending.insert(offset, producer, key, value);
            }
            other => self.apply(offset, other),
        }
    }

    fn apply_marker(&mut self, producer: ProducerId, control: ControlType) {
        for (offset, key, value) in
            self.known.pending.take(producer).into_iter().filter(|_| control == ControlType::Commit)
        {
            if self.is_loaded {
                self.events.push(committed(&key.group, &key.topic, key.partition, value.offset));
            }
            self.apply(offset, &GroupRecord::OffsetCommit(key, Some(value)));
        }
    }

    fn absorb(&mut self, soft: Soft) {
        match soft {
            Soft::Classic(id, classic) => {
                self.change(&id, |group| group.classic = Some(*classic));
                self.touched.insert(id);
            }
            Soft::SetTimer(key, deadline) => self.timers.set(key, deadline),
            Soft::CancelTimer(key) => self.timers.cancel(&key),
            Soft::Image(image) => self.known.image = image,
            Soft::Loaded(now) => self.begin_sessions(now),
            Soft::SweptUpTo(sweep, Some(group)) => drop(self.swept_up_to.insert(sweep, group)),
            Soft::SweptUpTo(sweep, None) => drop(self.swept_up_to.remove(&sweep)),
            Soft::Seen(id, seen) => self.change(&id, |group| group.seen = Some(seen)),
            Soft::Left(id, at) => self.change(&id, |group| group.empty_since = at),
            Soft::AbsenceBegan(id, topics) => self.change(&id, |group| group.absence.begin(topics)),
            Soft::AbsenceExpired(id) => self.change(&id, |group| {
                let has_members = group.has_members();
                group.absence.expire(has_members);
            }),
            Soft::Rebalanced(id, rebalance) => self.change(&id, |group| group.last_rebalance = Some(rebalance)),
            Soft::Event(event) => self.events.push(event),
        }
    }

    /// When [`GroupRequest::Timeout`] is due next.
    #[inline]
    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.timers.poll_timeout()
    }

    fn view(&self) -> KnownGroups {
        self.known.clone()
    }
}

impl GroupCoordinator {
    /// Changes a group, if it is still there.
    fn change(&mut self, id: &str, change: impl FnOnce(&mut Group)) {
        if let Some(group) = self.known.groups.get_mut(id) {
            change(group);
        }
    }

    fn apply_classic(&mut self, id: &str, value: Option<&GroupMetadataValue>) {
        let group = self.known.entry(id);
        group.recorded = value.cloned().map(Arc::new);
        if value.is_none() {
            group.classic = None;
            self.timers.cancel_group(&id.into());
        }
        self.remove_if_vacant(id);
    }

    /// Applies a record of a consumer group. A tombstone for a group that does not exist is ignored.
    fn apply_consumer(&mut self, id: &str, record: &GroupRecord, has_value: bool) {
        self.touched.insert(id.into());
        if has_value {
            self.known.entry(id).consumer.get_or_insert_default().apply(record);
        } else {
            self.change(id, |group| {
                if let Some(consumer) = &mut group.consumer {
                    consumer.apply(record);
                }
            });
        }
    }

    fn remove_consumer(&mut self, id: &str) {
        self.change(id, |group| {
            group.consumer = None;
            group.seen = None;
        });
        self.timers.cancel_group(&id.into());
        self.remove_if_vacant(id);
    }

    /// Applies a record of a share group. A tombstone for a group that does not exist is ignored.
    fn apply_share(&mut self, id: &str, record: &GroupRecord, has_value: bool) {
        if has_value || self.group(id).is_some_and(|group| group.share.is_some()) {
            self.known.entry(id).share.get_or_insert_default().apply(record);
            self.touched.insert(id.into());
        }
    }

    fn remove_share(&mut self, id: &str) {
        self.change(id, |group| group.share = None);
        self.remove_if_vacant(id);
    }

    fn apply_page(&mut self, key: &SharePageKey, value: Option<&SharePageValue>) {
        let mut pages = self.known.share_pages.get(&key.state_id).cloned().unwrap_or_default();
        pages.set_page(key.slot, value.map_or(&[], |value| &value.ranges));
        if pages.is_empty() {
            self.known.share_pages.remove_mut(&key.state_id);
        } else {
            self.known.share_pages.insert_mut(key.state_id, pages);
        }
    }

    /// Removes a group that has no state left.
    fn remove_if_vacant(&mut self, id: &str) {
        if self.group(id).is_some_and(Group::is_vacant) {
            self.known.groups.remove_mut(id);
        }
    }

    /// Gives every loaded member a full session timeout to contact the new coordinator.
    fn begin_sessions(&mut self, now: Now) {
        self.is_loaded = true;
        let default = self.config.consumer.times;
        let ids: Vec<GroupId> = self.groups().keys().cloned().collect();
        for id in &ids {
            let group = self.known.groups.get_mut(id).expect("none goes away here");
            let times = self.known.image.member_times(id).unwrap_or(default);
            group.empty_since = now.wall;

            for member in group.share.iter().flat_map(ShareGroup::member_ids) {
                let timer = TimerKey::Group(GroupId::clone(id), GroupTimer::Session(Arc::clone(member)));
                self.timers.set(timer, now.mono + self.known.image.share_config(id).times.session_timeout);
            }

            for member in group.consumer.iter().flat_map(ConsumerGroup::members) {
                let classic = member.classic.as_ref();
                let session_timeout = classic.map_or(times.session_timeout, |classic| classic.session_timeout);
                let timer = GroupTimer::Session(Arc::clone(&member.id));
                self.timers.set(TimerKey::Group(GroupId::clone(id), timer), now.mono + session_timeout);
                if classic.is_none() && member.state == MemberState::Unrevoked {
                    let timer = GroupTimer::Revocation(Arc::clone(&member.id));
                    self.timers.set(TimerKey::Group(GroupId::clone(id), timer), now.mono + member.rebalance_timeout());
                }
            }

            let Some(recorded) = &group.recorded else { continue };
            let classic = ClassicGroup::from_value(recorded);
            for member in classic.members() {
                let timer = GroupTimer::Session(Arc::clone(&member.id));
                self.timers.set(TimerKey::Group(GroupId::clone(id), timer), now.mono + member.session_timeout);
            }
            group.classic = Some(classic);
            self.touched.insert(GroupId::clone(id));
        }
    }
}
