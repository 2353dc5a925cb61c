//! A copier's group membership, in either protocol. It contacts the coordinator only between transactions, so a paused
//! copier is removed from the group and continues unaware.

use highwater_client_machine::Answer;
use highwater_wire::consumer_group_heartbeat::TopicPartitions;
use highwater_wire::join_group::JoinGroupRequestProtocol;
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{
    AnyRequest, ConsumerGroupHeartbeatRequest, ErrorCode, HeartbeatRequest, JoinGroupRequest, SyncGroupRequest,
};

use super::{Scene, Stage};
use crate::oracle::ledger::LEDGER;

pub const GROUP: &str = crate::oracle::ledger::COPIERS;

/// How long the coordinator waits for a member to join again.
const REBALANCE_MS: i32 = 1_000;

#[derive(Clone, Debug)]
pub struct Membership {
    pub member_id: String,
    pub generation: i32,
    /// Partitions of the ledger.
    pub owned: Vec<i32>,
    next: Next,
}

#[derive(Clone, Debug)]
enum Next {
    Join,
    Sync(Vec<SyncGroupRequestAssignment>),
    Heartbeat,
    /// With its last assignment.
    ConsumerHeartbeat(Vec<TopicPartitions>),
}

impl Membership {
    pub fn new(is_classic: bool) -> Self {
        Self {
            member_id: String::new(),
            generation: 0,
            owned: Vec::new(),
            next: if is_classic { Next::Join } else { Next::ConsumerHeartbeat(Vec::new()) },
        }
    }

    pub fn request(&mut self, scene: &mut Scene<'_>) -> AnyRequest {
        if self.member_id.is_empty() && matches!(self.next, Next::ConsumerHeartbeat(_)) {
            self.member_id = format!("copier-{}", scene.rng.bits());
        }
        let (group_id, member_id, generation_id) = (GROUP.to_owned(), self.member_id.clone(), self.generation);
        match self.next.clone() {
            Next::Join => JoinGroupRequest {
                group_id,
                member_id,
                session_timeout_ms: if scene.stage == Stage::Chaos { 800 } else { 5_000 },
                rebalance_timeout_ms: REBALANCE_MS,
                protocol_type: GROUP.to_owned(),
                protocols: vec![JoinGroupRequestProtocol { name: GROUP.to_owned(), ..Default::default() }],
                ..Default::default()
            }
            .into(),
            Next::Sync(assignments) => {
                let (protocol_type, protocol_name) = (Some(GROUP.to_owned()), Some(GROUP.to_owned()));
                SyncGroupRequest {
                    group_id,
                    generation_id,
                    member_id,
                    protocol_type,
                    protocol_name,
                    assignments,
                    ..Default::default()
                }
                .into()
            }
            Next::Heartbeat => HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() }.into(),
            Next::ConsumerHeartbeat(owned) => ConsumerGroupHeartbeatRequest {
                group_id,
                member_id,
                member_epoch: generation_id,
                rebalance_timeout_ms: REBALANCE_MS,
                subscribed_topic_names: Some(vec![LEDGER.to_owned()]),
                topic_partitions: Some(owned),
                ..Default::default()
            }
            .into(),
        }
    }

    /// Handles the response, or its loss. After any error the copier owns nothing and rejoins.
    pub fn take(&mut self, answer: Option<&Answer>, partitions: i32) {
        match answer.and_then(|answer| self.read(answer, partitions)) {
            Some(0) => {}
            code => {
                let member_id = if code == Some(ErrorCode::UnknownMemberId.code()) {
                    String::new()
                } else {
                    self.member_id.clone()
                };
                *self = Self { member_id, ..Self::new(!matches!(self.next, Next::ConsumerHeartbeat(_))) };
            }
        }
    }

    /// Applies a response as if it had no error, and returns its error code.
    fn read(&mut self, answer: &Answer, partitions: i32) -> Option<i16> {
        Some(match &mut self.next {
            Next::Join => {
                let joined = answer.decode::<JoinGroupRequest>().ok()?;
                // Partitions change hands with every generation.
                let owner = |index: &u8| (usize::from(*index) + joined.generation_id as usize) % joined.members.len();
                let shares = joined.members.iter().enumerate().map(|(at, member)| SyncGroupRequestAssignment {
                    member_id: member.member_id.clone(),
                    assignment: (0..partitions as u8).filter(|index| owner(index) == at).collect(),
                });
                (self.next, self.member_id, self.generation) =
                    (Next::Sync(shares.collect()), joined.member_id, joined.generation_id);
                joined.error_code
            }
            Next::Sync(_) => {
                let synced = answer.decode::<SyncGroupRequest>().ok()?;
                (self.next, self.owned) = (Next::Heartbeat, synced.assignment.into_iter().map(i32::from).collect());
                synced.error_code
            }
            Next::Heartbeat => answer.decode::<HeartbeatRequest>().ok()?.error_code,
            Next::ConsumerHeartbeat(owned) => {
                let told = answer.decode::<ConsumerGroupHeartbeatRequest>().ok()?;
                if let Some(assignment) = told.assignment {
                    *owned = assignment.topic_partitions;
                }
                self.owned = owned.iter().flat_map(|topic| topic.partitions.clone()).collect();
                self.generation = told.member_epoch;
                told.error_code
            }
        })
    }
}
