//! The commands about a group: its members, offsets, configuration and ACLs, also by the APIs of other group types.

use bytes::Bytes;
use highwater_security::acl::{Operation, ResourceType};
use highwater_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use highwater_wire::delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic;
use highwater_wire::describe_configs::DescribeConfigsResource;
use highwater_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use highwater_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use highwater_wire::join_group::JoinGroupRequestProtocol;
use highwater_wire::leave_group::MemberIdentity;
use highwater_wire::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::offset_delete::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use highwater_wire::offset_fetch::OffsetFetchRequestGroup;
use highwater_wire::txn_offset_commit::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use highwater_wire::*;

use super::GROUP_RESOURCE;
use super::command::Command;
use super::records::{TIMEOUT_MS, TRANSACTIONAL_ID};
use crate::rules;

impl Command<'_> {
    pub(super) fn heartbeat(&mut self) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member.clone(),
            member_epoch: self.number("epoch", self.model.share.member(&self.member).epoch),
            rack_id: self.text("rack"),
            subscribed_topic_names: self.list("topics"),
        }
    }

    pub(super) fn describe_offsets(&mut self) -> DescribeShareGroupOffsetsRequest {
        let topic =
            DescribeShareGroupOffsetsRequestTopic { topic_name: self.topic.clone(), partitions: vec![self.partition] };
        let topics = (!self.flag("all")).then(|| vec![topic]);
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: self.group.clone(), topics };
        DescribeShareGroupOffsetsRequest { groups: vec![group] }
    }

    pub(super) fn alter_offsets(&mut self) -> AlterShareGroupOffsetsRequest {
        let start_offset = self.number("offset", 0);
        let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: self.partition, start_offset }];
        let topic = AlterShareGroupOffsetsRequestTopic { topic_name: self.topic.clone(), partitions };
        AlterShareGroupOffsetsRequest { group_id: self.group.clone(), topics: vec![topic] }
    }

    pub(super) fn delete_offsets(&self) -> DeleteShareGroupOffsetsRequest {
        let topic = DeleteShareGroupOffsetsRequestTopic { topic_name: self.topic.clone() };
        DeleteShareGroupOffsetsRequest { group_id: self.group.clone(), topics: vec![topic] }
    }

    pub(super) fn configure(&mut self) -> IncrementalAlterConfigsRequest {
        let name = self.text("key").expect("a key is named");
        let configs = vec![AlterableConfig { name, config_operation: 0, value: self.text("value") }];
        let group = AlterConfigsResource { resource_type: GROUP_RESOURCE, resource_name: self.group.clone(), configs };
        IncrementalAlterConfigsRequest { resources: vec![group], validate_only: false }
    }

    pub(super) fn describe_config(&self) -> DescribeConfigsRequest {
        let resource_name = self.group.clone();
        let group = DescribeConfigsResource { resource_type: GROUP_RESOURCE, resource_name, configuration_keys: None };
        DescribeConfigsRequest { resources: vec![group], include_synonyms: true, ..Default::default() }
    }

    pub(super) fn deny(&mut self) -> CreateAclsRequest {
        let operation = match self.text("operation").as_deref() {
            Some("read") => Operation::Read,
            Some("describe") => Operation::Describe,
            Some("delete") => Operation::Delete,
            Some("all") => Operation::All,
            other => panic!("unknown operation {other:?}"),
        };
        let denial = match self.text("resource").as_deref() {
            Some("group") => rules::denial(operation, ResourceType::Group, &self.group),
            Some("topic") => rules::denial(operation, ResourceType::Topic, &self.topic),
            other => panic!("unknown resource {other:?}"),
        };
        CreateAclsRequest { creations: vec![denial] }
    }

    pub(super) fn classic_join(&self) -> JoinGroupRequest {
        JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocol_type: "connect".to_owned(),
            protocols: vec![JoinGroupRequestProtocol { name: "default".to_owned(), metadata: Bytes::new() }],
            ..Default::default()
        }
    }

    pub(super) fn consumer_heartbeat(&mut self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member.clone(),
            member_epoch: self.number("epoch", 0),
            rebalance_timeout_ms: TIMEOUT_MS,
            subscribed_topic_names: Some(vec![self.topic.clone()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        }
    }

    pub(super) fn commit(&self) -> OffsetCommitRequest {
        let partitions = vec![OffsetCommitRequestPartition { partition_index: self.partition, ..Default::default() }];
        let topics = vec![OffsetCommitRequestTopic { name: self.topic.clone(), topic_id: self.topic_id(), partitions }];
        OffsetCommitRequest { group_id: self.group.clone(), topics, ..Default::default() }
    }

    pub(super) fn commit_in_transaction(&mut self) -> TxnOffsetCommitRequest {
        let (producer_id, producer_epoch) = self.producer();
        let partitions =
            vec![TxnOffsetCommitRequestPartition { partition_index: self.partition, ..Default::default() }];
        let topic = TxnOffsetCommitRequestTopic { name: self.topic.clone(), topic_id: self.topic_id(), partitions };
        TxnOffsetCommitRequest {
            transactional_id: TRANSACTIONAL_ID.to_owned(),
            group_id: self.group.clone(),
            producer_id,
            producer_epoch,
            generation_id: self.number("epoch", -1),
            member_id: self.member.clone(),
            group_instance_id: None,
            topics: vec![topic],
        }
    }

    /// The requests that need little more than the group's id.
    pub(super) fn about_group(&mut self, verb: &str) -> AnyRequest {
        let group_id = self.group.clone();
        let group_ids = vec![group_id.clone()];
        let member_id = self.member.clone();
        match verb {
            "describe" => ShareGroupDescribeRequest { group_ids, include_authorized_operations: true }.into(),
            "delete-group" => DeleteGroupsRequest { groups_names: group_ids }.into(),
            "list" => {
                let states_filter = self.list("states").unwrap_or_default();
                let types_filter = self.list("types").unwrap_or_default();
                ListGroupsRequest { states_filter, types_filter, wants_coverage: false }.into()
            }
            "consumer-describe" => ConsumerGroupDescribeRequest { group_ids, ..Default::default() }.into(),
            "classic-describe" => DescribeGroupsRequest { groups: group_ids, ..Default::default() }.into(),
            "classic-sync" => SyncGroupRequest { group_id, member_id, ..Default::default() }.into(),
            "classic-heartbeat" => HeartbeatRequest { group_id, member_id, ..Default::default() }.into(),
            "classic-leave" => {
                let members = vec![MemberIdentity { member_id, ..Default::default() }];
                LeaveGroupRequest { group_id, members, ..Default::default() }.into()
            }
            "committed" => {
                let groups = vec![OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() }];
                OffsetFetchRequest { groups, ..Default::default() }.into()
            }
            "delete-committed" => {
                let partitions = vec![OffsetDeleteRequestPartition { partition_index: self.partition }];
                let topics = vec![OffsetDeleteRequestTopic { name: self.topic.clone(), partitions }];
                OffsetDeleteRequest { group_id, topics }.into()
            }
            _ => panic!("unknown verb {verb}"),
        }
    }
}
