//! Consumer groups of the classic protocol and of KIP-848, with their consumers and assignments.

use std::rc::Rc;

use highwater_base::ids::BrokerId;
use highwater_base::limits::TOPIC_NAME_BYTES_MAX;
use highwater_client_machine::Target;
use highwater_client_machine::admin::{coordinators, groups};
use highwater_metadata::OFFSETS_TOPIC;
use highwater_wire::list_groups::ListedGroup;
use highwater_wire::{ConsumerProtocolAssignment, ErrorCode, consumer_group_describe, describe_groups};
use serde_json::{Value, json};

use super::resource::Resource;
use super::{Admin, DESCRIBED_MAX, constant_name, not_found, only};
use crate::call::Outcome;
use crate::failure::{Failure, retry_unavailable};

/// The protocol type of consumers. A group that only stores offsets has an empty one.
const CONSUMER_PROTOCOL: &str = "consumer";
/// The `member_type` of a member that uses the classic protocol in a KIP-848 group.
const CLASSIC_MEMBER: i8 = 0;

/// A group of either protocol.
pub(super) struct Group {
    pub(super) id: String,
    pub(super) coordinator: BrokerId,
    pub(super) consumers: Vec<Consumer>,
    state: String,
    assignor: String,
    is_classic: bool,
    is_simple: bool,
    is_mixed: bool,
}

/// A member of a group.
pub(super) struct Consumer {
    pub(super) id: String,
    pub(super) instance_id: Option<String>,
    pub(super) client_id: String,
    /// Topics and partitions.
    pub(super) assignment: Vec<(String, i32)>,
}

pub(super) async fn list(admin: &mut Admin) -> Outcome {
    let host = Rc::clone(&admin.call.proxy.host);
    let mut groups = retry_unavailable(&*host, async || ask_each_broker(admin).await).await?;

    groups.sort_by(|left, right| left.id.cmp(&right.id));
    // A group whose coordinator has moved meanwhile was listed twice.
    groups.dedup_by(|left, right| left.id == right.id);
    admin.respond_with_list("KafkaConsumerGroupList", groups.iter().map(|group| group.describe(&admin.cluster)))
}

pub(super) async fn get(admin: &mut Admin) -> Outcome {
    let group = Group::of_path(admin).await?;
    admin.call.ok(&group.describe(&admin.cluster))
}

pub(super) async fn list_consumers(admin: &mut Admin) -> Outcome {
    let group = Group::of_path(admin).await?;
    let resource = admin.cluster.group(&group.id);
    admin.respond_with_list("KafkaConsumerList", group.consumers.iter().map(|consumer| consumer.describe(&resource)))
}

pub(super) async fn get_consumer(admin: &mut Admin) -> Outcome {
    let (group, consumer) = Consumer::of_path(admin).await?;
    admin.call.ok(&consumer.describe(&group))
}

pub(super) async fn list_assignments(admin: &mut Admin) -> Outcome {
    let (group, consumer) = Consumer::of_path(admin).await?;
    let describe = |partition| consumer.describe_assignment(&admin.cluster, &group, partition);
    admin.respond_with_list("KafkaConsumerAssignmentList", consumer.assignment.iter().map(describe))
}

pub(super) async fn get_assignment(admin: &mut Admin) -> Outcome {
    let (group, consumer) = Consumer::of_path(admin).await?;
    let partition = (admin.call.path("topic_name").to_owned(), admin.call.path_integer("partition_id"));
    if !consumer.assignment.contains(&partition) {
        return Err(not_found(format_args!("An assignment of {}-{}", partition.0, partition.1)));
    }
    admin.call.ok(&consumer.describe_assignment(&admin.cluster, &group, &partition))
}

impl Group {
    pub(super) async fn of_path(admin: &mut Admin) -> Result<Self, Failure> {
        let id = admin.call.path("consumer_group_id").to_owned();
        let coordinator = find_coordinator(admin, &id).await?;
        only(read(admin, coordinator, &[id]).await?)?
    }

    fn of_consumer_protocol(
        coordinator: BrokerId,
        group: consumer_group_describe::DescribedGroup,
    ) -> Result<Self, Failure> {
        Failure::check(group.error_code, group.error_message.as_deref())?;

        let consumer = |member: consumer_group_describe::Member| Consumer {
            id: member.member_id,
            instance_id: member.instance_id,
            client_id: member.client_id,
            assignment: flatten(
                member.assignment.topic_partitions.into_iter().map(|topic| (topic.topic_name, topic.partitions)),
            ),
        };
        Ok(Self {
            id: group.group_id,
            coordinator,
            state: group.group_state,
            assignor: group.assignor_name,
            is_classic: false,
            is_simple: false,
            is_mixed: group.members.iter().any(|member| member.member_type == CLASSIC_MEMBER),
            consumers: group.members.into_iter().map(consumer).collect(),
        })
    }

    fn of_classic_protocol(coordinator: BrokerId, group: describe_groups::DescribedGroup) -> Result<Self, Failure> {
        Failure::check(group.error_code, group.error_message.as_deref())?;
        if !matches!(&*group.protocol_type, "" | CONSUMER_PROTOCOL) {
            return Err(Failure::new(404, format_args!("Group {} is not a consumer group.", group.group_id)));
        }

        let consumer = |member: describe_groups::DescribedGroupMember| {
            // The bytes are whatever the group's leader has sent, and empty during a rebalance.
            let assignment = ConsumerProtocolAssignment::from_bytes(&member.member_assignment);
            let topics = assignment.into_iter().flat_map(|assignment| assignment.assigned_partitions);
            Consumer {
                id: member.member_id,
                instance_id: member.group_instance_id,
                client_id: member.client_id,
                assignment: flatten(topics.map(|topic| (topic.topic, topic.partitions))),
            }
        };
        Ok(Self {
            id: group.group_id,
            coordinator,
            state: group.group_state,
            assignor: group.protocol_data,
            is_classic: true,
            is_simple: group.protocol_type.is_empty(),
            is_mixed: false,
            consumers: group.members.into_iter().map(consumer).collect(),
        })
    }

    fn describe(&self, cluster: &Resource) -> Value {
        let resource = cluster.group(&self.id);
        let fields = json!({
            "is_simple": self.is_simple,
            "partition_assignor": self.assignor,
            "state": constant_name(&self.state),
            "type": if self.is_classic { "CLASSIC" } else { "CONSUMER" },
            "is_mixed_consumer_group": self.is_mixed,
            "coordinator": cluster.broker(self.coordinator.0).link(),
            "consumers": resource.link_to("consumers"),
            "lag_summary": resource.link_to("lag-summary"),
        });
        resource.describe("KafkaConsumerGroup", fields)
    }
}

impl Consumer {
    /// The consumer that the path names, with its group.
    async fn of_path(admin: &mut Admin) -> Result<(Resource, Self), Failure> {
        let group = Group::of_path(admin).await?;
        let id = admin.call.path("consumer_id");
        let consumer = group.consumers.into_iter().find(|consumer| consumer.id == id);
        Ok((admin.cluster.group(&group.id), consumer.ok_or_else(|| not_found(format_args!("Consumer {id}")))?))
    }

    fn describe(&self, group: &Resource) -> Value {
        let resource = group.consumer(&self.id);
        let fields = json!({
            "instance_id": self.instance_id,
            "client_id": self.client_id,
            "assignments": resource.link_to("assignments"),
        });
        resource.describe("KafkaConsumer", fields)
    }

    fn describe_assignment(&self, cluster: &Resource, group: &Resource, (topic, partition): &(String, i32)) -> Value {
        let fields = json!({
            "partition": cluster.topic(topic).partition(*partition).link(),
            "lag": group.lag(topic, *partition).link(),
        });
        let resource = group.consumer(&self.id).child("assignments", "assignment", "topic_name", topic.as_str());
        resource.partition(*partition).describe("KafkaConsumerAssignment", fields)
    }
}

async fn find_coordinator(admin: &mut Admin, group: &str) -> Result<BrokerId, Failure> {
    if admin.call.proxy.host.image().topic(OFFSETS_TOPIC).is_none() {
        // FindCoordinator would create the topic. No group exists yet, but a broker must still authorize the caller.
        let request = groups::describe_classic([group]);
        let code = only(admin.send(request).await?.groups)?.error_code;
        let denial = Failure::check(code, None).err().filter(|failure| failure.status == 403);
        return Err(denial.unwrap_or_else(|| not_found(format_args!("Consumer group {group}"))));
    }

    let request = coordinators::of_group(group);
    let coordinator = only(admin.send(request).await?.coordinators)?;
    Failure::check(coordinator.error_code, coordinator.error_message.as_deref())?;
    Ok(BrokerId(coordinator.node_id))
}

async fn ask_each_broker(admin: &mut Admin) -> Result<Vec<Group>, Failure> {
    let mut described = Vec::new();
    let mut coverages = Vec::new();
    for broker in admin.brokers().await? {
        let broker = BrokerId(broker.node_id);
        let list = admin.session.call(Target::Broker(broker), groups::list()).await?;
        Failure::check(list.error_code, None)?;
        described.extend(describe_listed(admin, broker, list.groups).await?);
        coverages.push(list.coverage);
    }

    match coordinators::check_coverage(&coverages) {
        Ok(()) => Ok(described),
        Err(incomplete) => Err(Failure::of_kafka(ErrorCode::CoordinatorNotAvailable, Some(&incomplete.to_string()))),
    }
}

/// Those of a coordinator's groups that are consumer groups, and that the caller may describe.
async fn describe_listed(
    admin: &mut Admin,
    coordinator: BrokerId,
    mut listed: Vec<ListedGroup>,
) -> Result<Vec<Group>, Failure> {
    listed.retain(|group| matches!(&*group.protocol_type, "" | CONSUMER_PROTOCOL));
    let ids: Vec<_> = listed.into_iter().map(|group| group.group_id).collect();

    let mut described = Vec::new();
    for ids in ids.chunks(DESCRIBED_MAX) {
        for group in read(admin, coordinator, ids).await? {
            match group {
                // The caller may list the group but not describe it, or it has just been deleted.
                Err(Failure { status: 403 | 404, .. }) => {}
                group => described.push(group?),
            }
        }
    }
    Ok(described)
}

/// Describes groups of one coordinator, in any order. Those that are not KIP-848 groups need a second request.
async fn read(
    admin: &mut Admin,
    coordinator: BrokerId,
    group_ids: &[String],
) -> Result<Vec<Result<Group, Failure>>, Failure> {
    let target = Target::Broker(coordinator);
    let mut described = Vec::new();
    let mut classic_ids = Vec::new();
    for group in admin.session.call(target.clone(), groups::describe(group_ids)).await?.groups {
        if group.error_code == ErrorCode::GroupIdNotFound.code() {
            classic_ids.push(group.group_id);
        } else {
            described.push(Group::of_consumer_protocol(coordinator, group));
        }
    }

    if !classic_ids.is_empty() {
        for group in admin.session.call(target, groups::describe_classic(classic_ids)).await?.groups {
            described.push(Group::of_classic_protocol(coordinator, group));
        }
    }
    Ok(described)
}

/// The partitions of some topics, sorted. A name longer than any topic's is dropped, since it would be repeated.
fn flatten(topics: impl Iterator<Item = (String, Vec<i32>)>) -> Vec<(String, i32)> {
    let mut partitions = Vec::new();
    for (topic, indexes) in topics {
        if topic.len() <= TOPIC_NAME_BYTES_MAX {
            partitions.extend(indexes.into_iter().map(|index| (topic.clone(), index)));
        }
    }
    partitions.sort();
    partitions
}
