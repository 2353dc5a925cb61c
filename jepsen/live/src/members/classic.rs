//! The classic protocol with eager rebalancing: members revoke all partitions before joining the next generation, and
//! the group leader computes the assignment.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_base::ids::BrokerId;
use highwater_client_machine::Target;
use highwater_wire::consumer_protocol::TopicPartition;
use highwater_wire::heartbeat::HeartbeatRequest;
use highwater_wire::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use highwater_wire::leave_group::{LeaveGroupRequest, MemberIdentity};
use highwater_wire::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use highwater_wire::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, ErrorCode};

use super::{GROUP, Member, REBALANCE_TIMEOUT_MS};
use crate::context::{PARTITIONS, QUEUE};

/// The generation of a member that has yet to join.
pub const NO_GENERATION: i32 = -1;

const PROTOCOL_TYPE: &str = "consumer";
const ASSIGNOR: &str = "range";

/// The version of subscriptions and assignments that every consumer can read.
const VERSION: i16 = 1;

/// The shortest session timeout that brokers allow by default.
const SESSION_TIMEOUT_MS: i32 = 6_000;

impl Member<'_> {
    /// Sends a heartbeat, or joins the next generation.
    pub(super) fn heartbeat_classic(&mut self, coordinator: BrokerId) {
        if self.epoch == NO_GENERATION {
            return self.join(coordinator);
        }
        let operation = self.context.invoke(&self.who, &self.ownership());
        let request = HeartbeatRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            ..Default::default()
        };
        let response = self.client.call(Target::Broker(coordinator), request).ok();
        match response.and_then(|response| ErrorCode::try_from(response.error_code).ok()) {
            Some(ErrorCode::None) => self.context.record_ok(operation, Some(&self.ownership())),
            Some(ErrorCode::RebalanceInProgress) => {
                // The member keeps its partitions until it rejoins.
                self.context.record_ok(operation, Some(&self.ownership()));
                self.revoke_all();
            }
            Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => {
                self.context.record_fail(operation, None);
                self.reset();
            }
            _ => self.coordinator = None,
        }
    }

    pub(super) fn leave_classic(&mut self, coordinator: BrokerId) {
        let members = vec![MemberIdentity { member_id: self.id.clone(), ..Default::default() }];
        let request = LeaveGroupRequest { group_id: GROUP.to_owned(), members, ..Default::default() };
        let _ = self.client.call(Target::Broker(coordinator), request);
    }

    fn revoke_all(&mut self) {
        self.owned.clear();
        self.epoch = NO_GENERATION;
    }

    fn join(&mut self, coordinator: BrokerId) {
        let subscription = ConsumerProtocolSubscription { topics: vec![QUEUE.to_owned()], ..Default::default() };
        let metadata = subscription.to_bytes(VERSION).expect("the topic's name is short");
        let request = JoinGroupRequest {
            group_id: GROUP.to_owned(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: vec![JoinGroupRequestProtocol { name: ASSIGNOR.to_owned(), metadata }],
            ..Default::default()
        };
        let Ok(joined) = self.client.call(Target::Broker(coordinator), request) else {
            return self.coordinator = None;
        };
        match ErrorCode::try_from(joined.error_code) {
            Ok(ErrorCode::None) => {
                (self.id, self.epoch) = (joined.member_id.clone(), joined.generation_id);
                self.sync(coordinator, &joined);
            }
            // The next join uses this id.
            Ok(ErrorCode::MemberIdRequired) => self.id = joined.member_id,
            Ok(ErrorCode::UnknownMemberId) => self.reset(),
            _ => self.coordinator = None,
        }
    }

    /// Receives the member's assignment for a generation. Until then it owns nothing.
    fn sync(&mut self, coordinator: BrokerId, joined: &JoinGroupResponse) {
        let operation = self.context.invoke(&self.who, &self.ownership());
        let request = SyncGroupRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.epoch,
            member_id: self.id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: Some(ASSIGNOR.to_owned()),
            assignments: if joined.leader == joined.member_id { assign(joined) } else { Vec::new() },
            ..Default::default()
        };
        let synced = self.client.call(Target::Broker(coordinator), request).ok();
        let code = synced.as_ref().and_then(|synced| ErrorCode::try_from(synced.error_code).ok());
        match (code, synced) {
            (Some(ErrorCode::None), Some(synced)) => {
                self.owned = partitions_of(&synced.assignment);
                self.context.record_ok(operation, Some(&self.ownership()));
            }
            (Some(ErrorCode::UnknownMemberId), _) => {
                self.context.record_fail(operation, None);
                self.reset();
            }
            (code, _) => {
                if code != Some(ErrorCode::RebalanceInProgress) {
                    self.coordinator = None;
                }
                self.revoke_all();
            }
        }
    }
}

/// Spreads the partitions evenly over the members.
fn assign(joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    let count = joined.members.len();
    let assignment = |(at, member_id): (usize, &String)| {
        let partitions = (0..PARTITIONS).filter(|partition| *partition as usize % count == at).collect();
        let assigned_partitions = vec![TopicPartition { topic: QUEUE.to_owned(), partitions }];
        let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
        let assignment = assignment.to_bytes(VERSION).expect("the topic's name is short");
        SyncGroupRequestAssignment { member_id: member_id.clone(), assignment }
    };
    joined.members.iter().map(|member| &member.member_id).enumerate().map(assignment).collect()
}

fn partitions_of(assignment: &Bytes) -> BTreeSet<i32> {
    let assigned = ConsumerProtocolAssignment::from_bytes(assignment).map(|assignment| assignment.assigned_partitions);
    assigned.unwrap_or_default().into_iter().flat_map(|topic| topic.partitions).collect()
}
