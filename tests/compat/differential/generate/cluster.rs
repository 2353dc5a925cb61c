//! What a cluster is asked, even one of a single broker: who leads, where replicas live, who votes.

use highwater_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use highwater_wire::describe_quorum::{DescribeQuorumRequest, PartitionRequest, TopicRequest};
use highwater_wire::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use highwater_wire::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};
use highwater_wire::unregister_broker::UnregisterBrokerRequest;
use highwater_wire::unregister_controller::UnregisterControllerRequest;

use super::Draw;

const TIMEOUT_MS: i32 = 30_000;

impl Draw<'_> {
    pub(super) fn elect_leaders(&mut self) -> ElectLeadersRequest {
        let election_type = if self.version >= 1 { self.dice.pick(&[0, 0, 0, 1]) } else { 0 };
        let topics = self.topic_names().into_iter();
        let topics = topics.map(|topic| TopicPartitions { partitions: self.partition_indexes(&topic), topic });
        let topic_partitions = Some(topics.collect()).filter(|_| !self.dice.once_in(8));
        ElectLeadersRequest { election_type, topic_partitions, timeout_ms: TIMEOUT_MS }
    }

    pub(super) fn alter_partition_reassignments(&mut self) -> AlterPartitionReassignmentsRequest {
        let topics = self.topic_names().into_iter().map(|name| {
            let indexes = self.partition_indexes(&name).into_iter();
            let partitions = indexes.map(|partition_index| ReassignablePartition {
                partition_index,
                replicas: Some(self.broker_ids()).filter(|_| !self.dice.once_in(4)),
            });
            ReassignableTopic { partitions: partitions.collect(), name }
        });
        let topics = topics.collect();
        let allow_replication_factor_change = self.version < 1 || !self.dice.once_in(3);
        AlterPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, allow_replication_factor_change, topics }
    }

    pub(super) fn list_partition_reassignments(&mut self) -> ListPartitionReassignmentsRequest {
        let topics = self.topic_names().into_iter();
        let topics = topics
            .map(|name| ListPartitionReassignmentsTopics { partition_indexes: self.partition_indexes(&name), name });
        let topics = Some(topics.collect()).filter(|_| !self.dice.once_in(3));
        ListPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics }
    }

    pub(super) fn describe_quorum(&mut self) -> DescribeQuorumRequest {
        let topic_name = match self.dice.below(4) {
            0 => self.topic_name(),
            _ => "__cluster_metadata".to_owned(),
        };
        let partitions = vec![PartitionRequest { partition_index: self.dice.pick(&[0, 0, 0, 0, 1, -1]) }];
        DescribeQuorumRequest { topics: vec![TopicRequest { topic_name, partitions }] }
    }

    /// Of a controller that is not there: the only one must stay.
    pub(super) fn unregister_controller(&mut self) -> UnregisterControllerRequest {
        UnregisterControllerRequest { controller_id: self.dice.pick(&[-1, 2, 99, i32::MAX]) }
    }

    /// Of a broker that is not there: the only one must stay.
    pub(super) fn unregister_broker(&mut self) -> UnregisterBrokerRequest {
        UnregisterBrokerRequest { broker_id: self.dice.pick(&[-1, 2, 99, i32::MAX]) }
    }
}
