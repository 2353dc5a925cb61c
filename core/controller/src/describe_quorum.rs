//! DescribeQuorum: the members of the quorum and their replication progress, as the active controller sees them.
//!
//! Source: KIP-836.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::{BrokerId, RaftId};
use highwater_base::time::{Instant, Now, WallMs};
use highwater_metadata::METADATA_TOPIC;
use highwater_metadata::config::BrokerConfig;
use highwater_wire::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, PartitionData, PartitionRequest, ReplicaState,
    TopicData, TopicRequest,
};
use highwater_wire::{ErrorCode, Uuid};

use super::error::ApiError;
use super::quorum::{Member, Quorum};

/// The wire value for an unknown offset or timestamp.
const UNKNOWN: i64 = -1;

/// The leader's last contact with each other member in its term.
#[derive(Debug, Default)]
pub(super) struct Followers {
    /// When tracking began.
    since: Instant,
    contact: BTreeMap<RaftId, LastContact>,
}

#[derive(Clone, Copy, Debug)]
struct LastContact {
    last: WallMs,
    at: Instant,
    /// When the follower was last caught up with the leader.
    caught_up: Option<WallMs>,
}

impl Followers {
    /// Records a message from another member, after Raft has processed it.
    pub fn record_contact(&mut self, quorum: &Quorum, member: RaftId, now: Now) {
        let is_follower = quorum.leading_term().is_some() && quorum.members().member(member).is_some();
        if !is_follower {
            return;
        }
        let is_caught_up = matched(quorum, member).is_some_and(|matched| matched >= quorum.last_index());
        let before = self.contact.get(&member).and_then(|contact| contact.caught_up);
        let caught_up = if is_caught_up { Some(now.wall) } else { before };
        self.contact.insert(member, LastContact { last: now.wall, at: now.mono, caught_up });
    }

    /// Starts tracking at `now`, with no contacts.
    pub fn since(now: Instant) -> Self {
        Self { since: now, contact: BTreeMap::new() }
    }

    /// The time since the last message from a member.
    pub fn silence(&self, member: RaftId, now: Instant) -> Duration {
        now.since(self.last_contact(member).unwrap_or(self.since))
    }

    /// When the last message from a member arrived.
    pub fn last_contact(&self, member: RaftId) -> Option<Instant> {
        self.contact.get(&member).map(|contact| contact.at)
    }

    /// Handles DescribeQuorum on the leader. `awaited` has the nodes for which an upgrade waits.
    pub fn describe(
        &self,
        quorum: &Quorum,
        config: &BrokerConfig,
        now: WallMs,
        awaited: &BTreeSet<BrokerId>,
        request: &DescribeQuorumRequest,
    ) -> DescribeQuorumResponse {
        let describe = |topic: &TopicRequest| {
            let partition = |wanted: &PartitionRequest| match (topic.topic_name.as_str(), wanted.partition_index) {
                (METADATA_TOPIC, 0) => PartitionData {
                    awaited_nodes: awaited.iter().map(|node| node.0).collect(),
                    ..self.partition(quorum, config.node_id, now)
                },
                (_, index) => PartitionData {
                    partition_index: index,
                    error_code: ErrorCode::UnknownTopicOrPartition.code(),
                    error_message: Some(format!("only {METADATA_TOPIC}-0 is replicated by the quorum")),
                    ..Default::default()
                },
            };
            TopicData {
                topic_name: topic.topic_name.clone(),
                partitions: topic.partitions.iter().map(partition).collect(),
            }
        };
        let topics: Vec<_> = request.topics.iter().map(describe).collect();

        let is_described = topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.error_code == 0);
        let voters = by_node(quorum.members().voters()).into_iter().filter(|_| is_described);
        let node = |member: &Member| Node { node_id: member.node_id, listeners: listeners(config, member) };
        DescribeQuorumResponse { topics, nodes: voters.map(node).collect(), ..Default::default() }
    }

    fn partition(&self, quorum: &Quorum, leader: BrokerId, now: WallMs) -> PartitionData {
        let replica = |member: &Member| self.replica(quorum, member, now);
        PartitionData {
            partition_index: 0,
            leader_id: leader.0,
            leader_epoch: i32::try_from(quorum.standing().term).unwrap_or(i32::MAX),
            high_watermark: end_offset_after(quorum.applied_index()),
            current_voters: by_node(quorum.members().voters()).into_iter().map(replica).collect(),
            observers: by_node(quorum.members().learners()).into_iter().map(replica).collect(),
            ..Default::default()
        }
    }

    fn replica(&self, quorum: &Quorum, member: &Member, now: WallMs) -> ReplicaState {
        let (last, caught_up) = match self.contact.get(&member.id()) {
            _ if member.id() == quorum.id() => (Some(now), Some(now)),
            contact => (contact.map(|contact| contact.last), contact.and_then(|contact| contact.caught_up)),
        };
        let log_end_offset = match member.id() == quorum.id() {
            true => end_offset_after(quorum.last_index()),
            // No log entry has index 0.
            false => matched(quorum, member.id()).filter(|matched| *matched > 0).map_or(UNKNOWN, end_offset_after),
        };
        ReplicaState {
            replica_id: member.node_id,
            replica_directory_id: Uuid(member.directory_id.bits()),
            log_end_offset,
            last_fetch_timestamp: last.map_or(UNKNOWN, |at| at.0),
            last_caught_up_timestamp: caught_up.map_or(UNKNOWN, |at| at.0),
            rack: member.rack.clone(),
        }
    }
}

/// Rejects a DescribeQuorum request.
pub(super) fn reject_describe(error: &ApiError) -> DescribeQuorumResponse {
    let error_message = Some(error.message.clone());
    DescribeQuorumResponse { error_code: error.code.code(), error_message, ..Default::default() }
}

/// The members, sorted by node id.
fn by_node<'a>(members: impl Iterator<Item = &'a Member>) -> Vec<&'a Member> {
    let mut members: Vec<_> = members.collect();
    members.sort_by_key(|member| (member.node_id, member.raft_id));
    members
}

fn matched(quorum: &Quorum, member: RaftId) -> Option<u64> {
    quorum.progress().find(|(id, _)| *id == member).map(|(_, matched)| matched)
}

fn end_offset_after(index: u64) -> i64 {
    i64::try_from(index).map_or(i64::MAX, |index| index.saturating_add(1))
}

/// A member's listeners: none if it was bootstrapped without an inter-node listener.
fn listeners(config: &BrokerConfig, member: &Member) -> Vec<Listener> {
    let port = u16::try_from(member.port).ok().filter(|port| *port > 0);
    let listener = |port| Listener { name: config.inter_broker_listener_name.clone(), host: member.host.clone(), port };
    port.map(listener).into_iter().collect()
}
