//! The application's groups and members, in all three protocols.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::{AnyRequest, AnyResponse, ConsumerProtocolSubscription};

#[derive(Default)]
pub struct Groups {
    pub by_name: BTreeMap<String, Group>,
    /// Counts the joins, new assignments, restarts, and redeliveries of share groups.
    pub changes: u64,
    /// The groups that existed when the input began, once it has.
    established: Option<BTreeSet<String>>,
    members: BTreeMap<usize, BTreeSet<Member>>,
    /// The instances that wait for an assignment in a classic group.
    joining: BTreeSet<usize>,
    /// By topic, the groups whose offsets in it were looked up since its last fetch.
    lookups: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Clone, Default)]
pub struct Group {
    pub topics: BTreeSet<String>,
    pub is_share: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    pub group: String,
    pub id: String,
    pub protocol: Protocol,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// With the instance id of a static member.
    Classic(Option<String>),
    /// KIP-848.
    Consumer,
    Share,
}

impl Groups {
    pub fn is_rebalancing(&self) -> bool {
        !self.joining.is_empty()
    }

    pub fn reads(&self, topic: &str) -> bool {
        self.by_name.values().any(|group| group.topics.contains(topic))
    }

    pub fn note_input_begins(&mut self) {
        self.established = Some(self.by_name.keys().cloned().collect());
    }

    /// Whether a group counts as older than the input, unlike one with a new random name at each start.
    pub fn is_established(&self, group: &str) -> bool {
        self.established.as_ref().is_none_or(|established| established.contains(group))
    }

    pub fn has_member(&self, instance: usize) -> bool {
        self.members.contains_key(&instance)
    }

    pub fn take_members(&mut self, instance: usize) -> BTreeSet<Member> {
        self.changes += 1;
        self.members.remove(&instance).unwrap_or_default()
    }

    pub(super) fn handle_exit(&mut self, instance: usize) {
        self.joining.remove(&instance);
    }

    pub(super) fn subscribe(&mut self, group: &str, topics: impl IntoIterator<Item = String>) -> &mut Group {
        let group = self.by_name.entry(group.to_owned()).or_default();
        group.topics.extend(topics);
        group
    }

    /// A consumer with a pattern, or with its own assignment, names its topics only when it looks up their offsets.
    pub(super) fn note_lookup(&mut self, group: &str, topics: Vec<String>) {
        for topic in topics {
            self.subscribe(group, []);
            self.lookups.entry(topic).or_default().insert(group.to_owned());
        }
    }

    /// A lookup without a fetch, or of another group than the reader's, may come from a monitor of lag.
    pub(super) fn note_fetch(&mut self, topic: &str) {
        for group in self.lookups.remove(topic).filter(|_| !self.reads(topic)).unwrap_or_default() {
            self.subscribe(&group, [topic.to_owned()]);
        }
    }

    /// Returns whether the request is that of a member.
    pub(super) fn handle_request(&mut self, instance: usize, request: &AnyRequest) -> bool {
        match request {
            AnyRequest::JoinGroup(join) => {
                let offers =
                    join.protocols.iter().map(|offer| ConsumerProtocolSubscription::from_bytes(&offer.metadata));
                self.subscribe(&join.group_id, offers.flatten().flat_map(|subscription| subscription.topics));
                self.joining.insert(instance);
                self.changes += 1;
            }
            AnyRequest::ConsumerGroupHeartbeat(beat) => {
                self.subscribe(&beat.group_id, beat.subscribed_topic_names.clone().unwrap_or_default());
            }
            AnyRequest::ShareGroupHeartbeat(beat) => {
                self.subscribe(&beat.group_id, beat.subscribed_topic_names.clone().unwrap_or_default()).is_share = true;
            }
            _ => return false,
        }
        true
    }

    /// Returns whether the response has a new assignment.
    pub(super) fn handle_response(&mut self, instance: usize, request: &AnyRequest, response: &AnyResponse) -> bool {
        let is_assigned = match (request, response) {
            (AnyRequest::JoinGroup(join), AnyResponse::JoinGroup(joined)) => {
                let protocol = Protocol::Classic(join.group_instance_id.clone());
                self.add_member(instance, &join.group_id, Some(&joined.member_id), protocol);
                false
            }
            (_, AnyResponse::SyncGroup(synced)) => synced.error_code == 0 && self.joining.remove(&instance),
            (AnyRequest::ConsumerGroupHeartbeat(beat), AnyResponse::ConsumerGroupHeartbeat(response)) => {
                self.add_member(instance, &beat.group_id, response.member_id.as_ref(), Protocol::Consumer);
                response.assignment.is_some() && response.member_epoch != beat.member_epoch
            }
            (AnyRequest::ShareGroupHeartbeat(beat), AnyResponse::ShareGroupHeartbeat(response)) => {
                self.add_member(instance, &beat.group_id, Some(&beat.member_id), Protocol::Share);
                response.assignment.is_some() && response.member_epoch != beat.member_epoch
            }
            _ => false,
        };
        self.changes += u64::from(is_assigned);
        is_assigned
    }

    fn add_member(&mut self, instance: usize, group: &str, id: Option<&String>, protocol: Protocol) {
        if let Some(id) = id.filter(|id| !id.is_empty()).cloned() {
            self.members.entry(instance).or_default().insert(Member { group: group.to_owned(), id, protocol });
        }
    }
}
