//! The consumer protocol (KIP-848), in which the heartbeat carries everything.

use highwater_base::ids::BrokerId;
use highwater_client_machine::Target;
use highwater_wire::ErrorCode;
use highwater_wire::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};

use super::{GROUP, Member, REBALANCE_TIMEOUT_MS};
use crate::context::QUEUE;

/// The epochs with which a member joins and leaves.
pub const JOINS: i32 = 0;
const LEAVES: i32 = -1;

impl Member<'_> {
    /// Reports the owned partitions, and receives the new assignment.
    pub(super) fn heartbeat_consumer(&mut self, coordinator: BrokerId) {
        let operation = self.context.invoke(&self.who, &self.ownership());
        let owned = TopicPartitions { topic_id: self.topic, partitions: self.owned.iter().copied().collect() };
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![QUEUE.to_owned()]),
            topic_partitions: Some(if self.owned.is_empty() { Vec::new() } else { vec![owned] }),
            ..self.heartbeat(self.epoch)
        };
        let response = self.client.call(Target::Broker(coordinator), request).ok();
        match response.as_ref().and_then(|response| ErrorCode::try_from(response.error_code).ok()) {
            Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => {
                self.context.record_fail(operation, None);
                return self.reset();
            }
            Some(ErrorCode::None) => {}
            // The coordinator may or may not have processed the request.
            _ => return self.coordinator = None,
        }
        let response = response.expect("an error code was read from it");
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.owned = assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        }
        self.context.record_ok(operation, Some(&self.ownership()));
    }

    pub(super) fn leave_consumer(&mut self, coordinator: BrokerId) {
        let request = self.heartbeat(LEAVES);
        let _ = self.client.call(Target::Broker(coordinator), request);
    }

    fn heartbeat(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch,
            ..Default::default()
        }
    }
}
