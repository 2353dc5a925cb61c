//! Reads the members and the offsets of a group of either protocol.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::admin;
use highwater_wire::describe_groups::DescribedGroupMember;
use highwater_wire::offset_fetch::OffsetFetchResponsePartitions;
use highwater_wire::{ConsumerProtocolAssignment, ErrorCode, consumer_group_describe};

use super::Partition;
use crate::cluster::{Cluster, Topics};
use crate::error::{Result, ToolError, check, failed, single};

/// The numbers of a member's partitions, by topic.
pub type Assignment = BTreeMap<String, BTreeSet<i32>>;
pub type Commits = BTreeMap<Partition, OffsetFetchResponsePartitions>;

/// A consumer group. Only those of KIP-848 have epochs and target assignments.
pub struct Group {
    pub id: String,
    pub state: String,
    pub assignor: String,
    pub epoch: Option<i32>,
    pub target_epoch: Option<i32>,
    pub members: Vec<Member>,
}

#[derive(Default)]
pub struct Member {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub assignment: Assignment,
    pub target_assignment: Assignment,
    pub epoch: Option<i32>,
    /// Whether it uses the protocol of KIP-848, if the broker says.
    pub is_upgraded: Option<bool>,
}

impl Group {
    pub async fn describe(cluster: &mut Cluster, id: &str) -> Result<Self> {
        match Self::describe_consumer(cluster, id).await {
            Err(missing @ ToolError::Rejected(ErrorCode::GroupIdNotFound, _)) => {
                match Self::describe_classic(cluster, id).await {
                    Err(ToolError::Rejected(ErrorCode::GroupIdNotFound, _)) => {
                        Self::reject_share_group(cluster, id).await.and(Err(missing))
                    }
                    outcome => outcome,
                }
            }
            Err(ToolError::Unsupported(_) | ToolError::Rejected(ErrorCode::UnsupportedVersion, _)) => {
                Self::describe_classic(cluster, id).await
            }
            outcome => outcome,
        }
    }

    /// The other requests report a share group as missing.
    async fn reject_share_group(cluster: &mut Cluster, id: &str) -> Result<()> {
        let request = admin::share_groups::describe([id]);
        let response = cluster.call_coordinator(id, request, |found| Some(found.groups.first()?.error_code)).await;
        if response.is_ok_and(|response| response.groups.iter().any(|group| group.error_code == 0)) {
            return Err(failed(format!("{id} is a share group, not a consumer group; use `highwater group`")));
        }
        Ok(())
    }

    async fn describe_consumer(cluster: &mut Cluster, id: &str) -> Result<Self> {
        let request = admin::groups::describe([id]);
        let response = cluster.call_coordinator(id, request, |found| Some(found.groups.first()?.error_code)).await?;
        let group = single(response.groups)?;
        check(group.error_code, &group.error_message)?;

        Ok(Self {
            id: group.group_id,
            state: group.group_state,
            assignor: group.assignor_name,
            epoch: Some(group.group_epoch),
            target_epoch: Some(group.assignment_epoch),
            members: group.members.into_iter().map(Member::consumer).collect(),
        })
    }

    async fn describe_classic(cluster: &mut Cluster, id: &str) -> Result<Self> {
        let request = admin::groups::describe_classic([id]);
        let response = cluster.call_coordinator(id, request, |found| Some(found.groups.first()?.error_code)).await?;
        let group = single(response.groups)?;
        check(group.error_code, &group.error_message)?;
        if !matches!(group.protocol_type.as_str(), "" | "consumer") {
            return Err(failed(format!("{id} is not a consumer group: its protocol is {}", group.protocol_type)));
        }

        Ok(Self {
            id: group.group_id,
            state: group.group_state,
            assignor: group.protocol_data,
            epoch: None,
            target_epoch: None,
            members: group.members.into_iter().map(Member::classic).collect(),
        })
    }
}

impl Member {
    pub fn partitions(&self) -> impl Iterator<Item = Partition> {
        self.assignment.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)))
    }

    fn consumer(member: consumer_group_describe::Member) -> Self {
        let by_topic = |assignment: consumer_group_describe::Assignment| {
            let topics = assignment.topic_partitions.into_iter();
            topics.map(|topic| (topic.topic_name, BTreeSet::from_iter(topic.partitions))).collect()
        };
        Self {
            id: member.member_id,
            instance_id: member.instance_id,
            client_id: member.client_id,
            host: member.client_host,
            assignment: by_topic(member.assignment),
            target_assignment: by_topic(member.target_assignment),
            epoch: Some(member.member_epoch),
            is_upgraded: (member.member_type >= 0).then_some(member.member_type == 1),
        }
    }

    fn classic(member: DescribedGroupMember) -> Self {
        // There is none during a rebalance.
        let assignment = ConsumerProtocolAssignment::from_bytes(&member.member_assignment).ok();
        let topics = assignment.into_iter().flat_map(|assignment| assignment.assigned_partitions);
        Self {
            id: member.member_id,
            instance_id: member.group_instance_id,
            client_id: member.client_id,
            host: member.client_host,
            assignment: topics.map(|topic| (topic.topic, BTreeSet::from_iter(topic.partitions))).collect(),
            ..Self::default()
        }
    }
}

/// A group's committed offsets.
pub async fn commits(cluster: &mut Cluster, id: &str, topics: &Topics) -> Result<Commits> {
    let request = admin::group_offsets::fetch_all(id);
    let response = cluster.call_coordinator(id, request, |found| Some(found.groups.first()?.error_code)).await?;
    let group = single(response.groups)?;
    check(group.error_code, &None)?;

    let names = topics.iter().map(|(name, topic)| (topic.topic_id, name.clone())).collect();
    let mut commits = Commits::new();
    for (topic, row) in admin::group_offsets::rows(&group.topics, &names) {
        check(row.error_code, &None)?;
        if row.committed_offset >= 0 {
            commits.insert((topic.to_owned(), row.partition_index), row.clone());
        }
    }
    Ok(commits)
}
