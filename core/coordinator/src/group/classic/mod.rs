//! A group of the classic protocol: members join, the leader computes the assignment, and each member fetches its part.
//!
//! The embedded protocol is mostly opaque to the broker. Members vote for one of the protocols that all of them
//! support, and the leader's assignment is passed on unchanged.
//!
//! Invariants, asserted by [`ClassicGroup::check`]:
//! * `Empty` has no members. In all other states the group has a leader, which is a member.
//! * A join waits only in `PreparingRebalance`, and a sync only in `CompletingRebalance`.
//! * The counts of protocols, waiting members and bytes match the members, and every instance id maps to a member.
//! * In `Empty` and `Stable`, [`ClassicGroup::to_value`] equals the group's latest record.
//!
//! Sources: KIP-62, KIP-134 (initial delay), KIP-345 (static members), KIP-394 (member ids first), KIP-559, KIP-814.
//! Deliberately absent: cooperative rebalancing (KIP-429), which clients implement.

mod describe;
mod join;
mod leave;
mod member;
mod rebalance;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::planted::refuses;
use highwater_base::time::WallMs;
use highwater_wire::group_records::{GroupMetadataKey, GroupMetadataValue};
use highwater_wire::{ConsumerProtocolSubscription, ErrorCode, GroupRecord};
pub(super) use join::Join;
pub(super) use member::{Member, Protocols};
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use super::draft::Draft;
use super::{GroupId, MemberId};

/// The protocol type of consumers, the only one whose metadata the broker parses.
pub(super) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// The current state of a classic group. Cheap to clone: a decision works on a copy.
#[derive(Clone, Debug, PartialEq)]
pub struct ClassicGroup {
    pub(super) state: State,
    pub(super) state_since: WallMs,
    pub(super) generation: i32,
    pub(super) protocol_type: Option<Arc<str>>,
    pub(super) protocol: Option<Arc<str>>,
    leader: Option<MemberId>,
    members: Map<MemberId, Arc<Member>>,
    static_members: Map<Arc<str>, MemberId>,
    /// Members that received an id and have not joined with it yet.
    pending_join: Set<MemberId>,
    /// Members of the new generation that have not asked for their assignment.
    pending_sync: Set<MemberId>,
    awaiting_join: usize,
    protocol_counts: Map<Arc<str>, usize>,
    bytes: usize,
    /// The topics that the last generation subscribes to; `None` if unknown.
    subscribed_topics: Option<Arc<BTreeSet<String>>>,
}

/// The state of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It has no members.
    Empty,
    /// It waits for all members to join. The first rebalance waits for an initial delay.
    PreparingRebalance(Option<Initial>),
    /// It waits for the leader's assignment.
    CompletingRebalance,
    /// Every member has an assignment.
    Stable,
}

/// The first rebalance of an empty group, which waits a little for more members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Initial {
    /// The current delay.
    delay: Duration,
    /// The time by which the delay may still be extended.
    remaining: Duration,
    /// Whether a member has joined during the current delay.
    has_new_member: bool,
}

impl State {
    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance(_) => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

impl ClassicGroup {
    /// An empty group.
    pub fn new(now: WallMs) -> Self {
        Self {
            state: State::Empty,
            state_since: now,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: Map::new_sync(),
            static_members: Map::new_sync(),
            pending_join: Set::new_sync(),
            pending_sync: Set::new_sync(),
            awaiting_join: 0,
            protocol_counts: Map::new_sync(),
            bytes: 0,
            subscribed_topics: None,
        }
    }

    /// Restores a group from its record.
    pub fn from_value(value: &GroupMetadataValue) -> Self {
        let mut group = Self::new(WallMs(value.current_state_timestamp));
        group.generation = value.generation;
        group.protocol_type = Some(value.protocol_type.as_str()).filter(|name| !name.is_empty()).map(Arc::from);
        group.protocol = value.protocol.as_deref().map(Arc::from);
        for member in &value.members {
            group.put(Member::from_value(member, value.protocol.as_deref().unwrap_or_default()));
        }
        if !group.members.is_empty() {
            group.state = State::Stable;
            let leader = value.leader.as_deref().filter(|leader| group.members.contains_key(*leader));
            group.leader = leader.map(Arc::from).or_else(|| group.members.keys().next().cloned());
        }
        group.subscribed_topics = group.read_subscriptions();
        group
    }

    /// The classic group that a consumer group with this epoch is downgraded to.
    pub fn of_consumers(members: Vec<Member>, generation: i32, now: WallMs) -> Self {
        let mut group = Self { generation, protocol_type: Some(CONSUMER_PROTOCOL_TYPE.into()), ..Self::new(now) };
        group.leader = members.first().map(|member| Arc::clone(&member.id));
        for member in members {
            group.put(member);
        }
        group.protocol = group.select_protocol();
        group.subscribed_topics = group.read_subscriptions();
        group.state = State::Stable;
        group
    }

    /// The group's record.
    pub fn to_value(&self) -> GroupMetadataValue {
        let protocol = self.protocol.as_deref();
        GroupMetadataValue {
            protocol_type: self.protocol_type.as_deref().unwrap_or_default().to_owned(),
            generation: self.generation,
            protocol: protocol.map(str::to_owned),
            leader: self.leader.as_deref().map(str::to_owned),
            current_state_timestamp: self.state_since.0,
            members: self.members.values().map(|member| member.to_value(protocol.unwrap_or_default())).collect(),
        }
    }

    /// The members, by id.
    pub fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.members.values()
    }

    pub fn member_count(&self) -> usize {
        self.members.size()
    }

    pub fn member(&self, id: &str) -> Option<&Arc<Member>> {
        self.members.get(id)
    }

    pub fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    /// Whether its members are consumers.
    pub fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether a member is, or may be, subscribed to the topic.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// The topics that the last generation is known to subscribe to.
    pub fn subscriptions(&self) -> impl Iterator<Item = &String> {
        self.subscribed_topics.iter().flat_map(|topics| topics.iter())
    }

    /// Whether the members' subscriptions are known.
    pub fn knows_subscriptions(&self) -> bool {
        self.subscribed_topics.is_some()
    }

    /// The member that a request claims to come from.
    ///
    /// # Errors
    /// The member is unknown, or another member has taken over its instance id.
    pub fn validate_member(&self, id: &str, instance_id: Option<&str>) -> Result<&Arc<Member>, ErrorCode> {
        if let Some(instance_id) = instance_id {
            let current = self.static_members.get(instance_id).ok_or(ErrorCode::UnknownMemberId)?;
            if refuses("Request of a fenced static member", **current != *id) {
                return Err(ErrorCode::FencedInstanceId);
            }
        }
        self.members.get(id).ok_or(ErrorCode::UnknownMemberId)
    }

    /// Inserts or replaces a member.
    fn put(&mut self, member: Member) {
        self.take(&member.id);
        for name in member.protocols.names() {
            let count = self.protocol_counts.get(name).copied().unwrap_or(0);
            self.protocol_counts.insert_mut(Arc::clone(name), count + 1);
        }
        self.awaiting_join += usize::from(member.join.is_some());
        self.bytes += member.protocols.bytes();
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert_mut(Arc::clone(instance_id), Arc::clone(&member.id));
        }
        self.members.insert_mut(Arc::clone(&member.id), Arc::new(member));
    }

    fn take(&mut self, id: &str) -> Option<Arc<Member>> {
        let member = Arc::clone(self.members.get(id)?);
        for name in member.protocols.names() {
            match self.protocol_counts.get(name).copied().unwrap_or(0) {
                0 | 1 => self.protocol_counts.remove_mut(name),
                count => {
                    self.protocol_counts.insert_mut(Arc::clone(name), count - 1);
                    true
                }
            };
        }
        self.awaiting_join -= usize::from(member.join.is_some());
        self.bytes -= member.protocols.bytes();
        if let Some(instance_id) = &member.instance_id {
            self.static_members.remove_mut(instance_id);
        }
        self.members.remove_mut(id);
        Some(member)
    }

    /// Removes a member or a pending member.
    fn remove(&mut self, id: &str) -> Option<Arc<Member>> {
        let member = self.take(id);
        if self.is_leader(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_join.remove_mut(id);
        self.pending_sync.remove_mut(id);
        member
    }

    /// Changes a member.
    fn update(&mut self, id: &str, change: impl FnOnce(&mut Member)) {
        let mut member = Member::clone(self.members.get(id).expect("only members are updated"));
        change(&mut member);
        self.put(member);
    }

    fn move_to(&mut self, state: State, now: WallMs) {
        self.state = state;
        self.state_since = now;
    }

    /// Whether a member with these protocols could be in the group.
    pub fn supports(&self, protocol_type: &str, protocols: &Protocols) -> bool {
        if self.state == State::Empty {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        // A group may lose its last member while another one is about to join. Any protocol is accepted then.
        let is_known_to_all =
            |name: &Arc<str>| self.protocol_counts.get(name).copied().unwrap_or(0) == self.members.size();
        self.protocol_type.as_deref() == Some(protocol_type) && protocols.names().any(is_known_to_all)
    }

    /// The protocol with the most votes among those that all members support.
    fn select_protocol(&self) -> Option<Arc<str>> {
        let is_candidate = |name: &Arc<str>| self.protocol_counts.get(name) == Some(&self.members.size());
        let mut votes = BTreeMap::<&Arc<str>, usize>::new();
        for member in self.members.values() {
            if let Some(name) = member.protocols.names().find(|name| is_candidate(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| Arc::clone(name))
    }

    /// The subscribed topics, if the members are consumers whose subscriptions can be parsed.
    fn read_subscriptions(&self) -> Option<Arc<BTreeSet<String>>> {
        if !self.uses_consumer_protocol() {
            return None;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let metadata = member.protocols.metadata(self.protocol.as_deref()?)?;
            topics.extend(ConsumerProtocolSubscription::from_bytes(metadata).ok()?.topics);
        }
        Some(Arc::new(topics))
    }

    /// Whether the group has neither members nor pending members.
    pub fn is_abandoned(&self) -> bool {
        self.state == State::Empty && self.pending_join.is_empty()
    }

    fn has_all_members_joined(&self) -> bool {
        self.members.size() == self.awaiting_join && self.pending_join.is_empty()
    }

    /// The longest that a member may take to join again.
    fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    /// Asserts the module's invariants, given the group's latest record.
    pub fn check(&self, recorded: &GroupMetadataValue) {
        let waits = |member: &&Arc<Member>| member.join.is_some();
        assert_eq!(self.awaiting_join, self.members.values().filter(waits).count(), "waiting members are counted");
        assert_eq!(self.bytes, self.members.values().map(|member| member.protocols.bytes()).sum(), "bytes are counted");
        assert!(self.leader.as_ref().is_none_or(|leader| self.members.contains_key(leader)), "the leader is a member");
        assert_eq!(self.leader.is_none(), self.members.is_empty(), "who has members has a leader");

        for (instance_id, member) in &self.static_members {
            let instance = self.members.get(member).and_then(|member| member.instance_id.as_ref());
            assert_eq!(instance, Some(instance_id), "a static name leads to its member");
        }

        for member in self.members.values() {
            let is_joining = matches!(self.state, State::PreparingRebalance(_));
            assert!(member.join.is_none() || is_joining, "a join waits for a rebalance that is being prepared");
            let is_syncing = self.state == State::CompletingRebalance;
            assert!(member.sync.is_none() || is_syncing, "a sync waits for an assignment that is to come");
        }

        assert!(self.pending_sync.iter().all(|id| self.members.contains_key(id)), "who is to sync is a member");
        assert!(!self.pending_join.iter().any(|id| self.members.contains_key(id)), "who is to join is none yet");

        match self.state {
            State::Empty => assert!(self.members.is_empty(), "an empty group has no members"),
            State::CompletingRebalance | State::Stable => assert!(!self.members.is_empty(), "a generation has members"),
            State::PreparingRebalance(_) => {}
        }
        if matches!(self.state, State::Empty | State::Stable) {
            assert_eq!(self.to_value(), *recorded, "what does not move is what the log says");
        }
    }
}

/// A decision about one classic group: a working copy of the group, and the draft.
pub(super) struct Classic<'d, 'c> {
    draft: &'d mut Draft<'c>,
    id: GroupId,
    group: ClassicGroup,
}

impl<'d, 'c> Classic<'d, 'c> {
    pub fn new(draft: &'d mut Draft<'c>, id: GroupId, group: ClassicGroup) -> Self {
        Self { draft, id, group }
    }

    /// Makes the changed group part of the decision.
    pub fn finish(self) {
        self.draft.set_classic(self.id, self.group);
    }

    /// Adds a record of the group's current state.
    pub fn record(&mut self) {
        let key = GroupMetadataKey { group: self.id.to_string() };
        self.draft.record(GroupRecord::GroupMetadata(key, Some(self.group.to_value())));
    }

    /// Adds a record of the group without a leader. A coordinator that loads it before the next generation starts a
    /// rebalance.
    pub fn record_leaderless(&mut self) {
        let key = GroupMetadataKey { group: self.id.to_string() };
        let value = GroupMetadataValue { leader: None, ..self.group.to_value() };
        self.draft.record(GroupRecord::GroupMetadata(key, Some(value)));
    }
}
