//! Groups of any protocol, with their members and offsets.

use std::collections::BTreeMap;

use highwater_client_machine::admin::coordinators;
use highwater_client_machine::{Isolation, Target};
use highwater_metadata::OFFSETS_TOPIC;
use highwater_metadata::lag::{self, RECORDS_END};
use highwater_rest::Failure;
use highwater_security::acl::ResourceType;
use highwater_wire::describe_groups::LastRebalance;
use highwater_wire::metadata::{MetadataRequestTopic, MetadataResponseTopic};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use highwater_wire::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DeleteGroupsRequest, DescribeActivityRequest,
    DescribeGroupsRequest, ErrorCode, ListGroupsRequest,
};
use serde::Serialize;
use serde_json::{Value, json};

use crate::activity::{Activity, Lag};
use crate::call::{Call, Outcome, ok, only, operations};
use crate::offsets::{self, LATEST, Offsets};
use crate::topics::{self, name_of};

#[derive(Serialize)]
struct List<'a> {
    groups: Vec<Row<'a>>,
    silent: Vec<i32>,
}

#[derive(Default, Serialize)]
struct Row<'a> {
    name: &'a str,
    state: &'a str,
    members: i64,
    topics: usize,
    /// `None` until an offset of the group has been sampled.
    lag: Option<Lag>,
}

#[derive(Serialize)]
struct Member {
    id: String,
    instance_id: Option<String>,
    client_id: String,
    host: String,
    assignment: BTreeMap<String, Vec<i32>>,
}

pub(crate) async fn list(call: &Call) -> Outcome {
    let (responses, mut silent) = call.send_to_all(ListGroupsRequest::default()).await?;
    responses.iter().try_for_each(|(_, response)| Failure::check(response.error_code, None))?;
    let activity = Activity::read(call, DescribeActivityRequest::default()).await?;
    let listed = responses.iter().flat_map(|(_, response)| &response.groups);
    let mut rows: BTreeMap<_, _> = listed
        .map(|it| (&*it.group_id, Row { name: &it.group_id, state: &it.group_state, ..Row::default() }))
        .collect();
    for sample in activity.newest() {
        for group in &sample.groups {
            rows.entry(&group.group).and_modify(|row| row.members = group.members);
        }
        for lag in &sample.lags {
            let Some(row) = rows.get_mut(&*lag.group) else { continue };
            (row.topics, row.lag) = (row.topics + 1, Some(row.lag.unwrap_or_default().and(lag)));
        }
    }
    silent.extend(activity.silent.iter().filter(|id| responses.iter().any(|(responded, _)| responded == *id)));
    ok(&List { groups: rows.into_values().collect(), silent })
}

pub(crate) async fn describe(call: &Call) -> Outcome {
    let id = call.name()?;
    let mut group = members(call, id).await?;
    let (committed, topics) = committed(call, id).await?;
    let ends = offsets::list(call, &topics, LATEST, Isolation::ReadUncommitted).await?;
    let records_ends = offsets::list(call, &topics, RECORDS_END, Isolation::ReadUncommitted).await?;
    let activity = Activity::read(call, DescribeActivityRequest { topic: None, group: Some(id.to_owned()) }).await?;
    let row = |(key, offset): (&(String, i32), &i64)| {
        let (topic, partition) = key;
        let lag = ends.get(key).map(|end| lag::records(*offset, *end, records_ends.get(key).copied()));
        json!({"topic": topic, "partition": partition, "committed": offset, "end": ends.get(key), "lag": lag})
    };
    group["offsets"] = committed.iter().map(row).collect();
    group["series"] = json!(activity.lag_series());
    ok(&group)
}

pub(crate) async fn delete(call: &Call) -> Outcome {
    let (id, target) = (call.name()?, locate(call, call.name()?).await?);
    let response = call.session()?.call(target, DeleteGroupsRequest { groups_names: vec![id.to_owned()] }).await?;
    Failure::check(only(response.results)?.error_code, None).and_then(|()| ok(&()))
}

/// The committed offsets with the metadata of their topics, for the topics that the caller may describe.
pub(crate) async fn committed(call: &Call, id: &str) -> Result<(Offsets, Vec<MetadataResponseTopic>), Failure> {
    let groups = vec![OffsetFetchRequestGroup { group_id: id.to_owned(), topics: None, ..Default::default() }];
    let (target, request) = (locate(call, id).await?, OffsetFetchRequest { groups, ..Default::default() });
    let fetched = only(call.session()?.call(target, request).await?.groups)?;
    Failure::check(fetched.error_code, None)?;
    let ids = fetched.topics.iter().map(|topic| MetadataRequestTopic { topic_id: topic.topic_id, name: None });
    let mut topics = topics::metadata(call, Some(ids.collect())).await?;
    topics.retain(|topic| topic.error_code == 0);
    let (names, mut offsets): (BTreeMap<_, _>, _) =
        (topics.iter().map(|topic| (topic.topic_id, name_of(topic))).collect(), Offsets::new());
    for (name, topic) in fetched.topics.iter().filter_map(|topic| Some((*names.get(&topic.topic_id)?, topic))) {
        let known = topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0);
        offsets.extend(known.map(|it| ((name.to_owned(), it.partition_index), it.committed_offset)));
    }
    Ok((offsets, topics))
}

/// FindCoordinator would create the offsets topic. Without that, any broker reports that there is no such group.
async fn locate(call: &Call, id: &str) -> Result<Target, Failure> {
    if call.host().image().topic(OFFSETS_TOPIC).is_none() {
        return Err(Failure::new(404, "The cluster has no groups."));
    }

    let response = call.session()?.call(Target::Any, coordinators::of_group(id)).await?;
    Ok(Target::Broker(coordinators::found(response)?))
}

async fn members(call: &Call, id: &str) -> Result<Value, Failure> {
    let (target, mut session) = (locate(call, id).await?, call.session()?);
    let request = ConsumerGroupDescribeRequest { group_ids: vec![id.to_owned()], include_authorized_operations: true };
    let group = only(session.call(target.clone(), request).await?.groups)?;
    if group.error_code != ErrorCode::GroupIdNotFound.code() {
        Failure::check(group.error_code, group.error_message.as_deref())?;
        let members = group.members.into_iter().map(|it| Member {
            id: it.member_id,
            instance_id: it.instance_id,
            client_id: it.client_id,
            host: it.client_host,
            assignment: it.assignment.topic_partitions.into_iter().map(|it| (it.topic_name, it.partitions)).collect(),
        });
        let (protocol, rebalance) = (["consumer (KIP-848)", &group.assignor_name], group.last_rebalance);
        return Ok(summary(&group.group_state, protocol, group.authorized_operations, rebalance, members.collect()));
    }
    let request = DescribeGroupsRequest { groups: vec![id.to_owned()], include_authorized_operations: true };
    let group = only(session.call(target, request).await?.groups)?;
    Failure::check(group.error_code, group.error_message.as_deref())?;
    let members = group.members.into_iter().map(|it| {
        // The bytes are whatever the group's leader has sent, and empty during a rebalance.
        let assignment = ConsumerProtocolAssignment::from_bytes(&it.member_assignment).into_iter();
        let topics = assignment.filter(|_| group.protocol_type == "consumer").flat_map(|it| it.assigned_partitions);
        Member {
            id: it.member_id,
            instance_id: it.group_instance_id,
            client_id: it.client_id,
            host: it.client_host,
            assignment: topics.map(|it| (it.topic, it.partitions)).collect(),
        }
    });
    let protocol = [&*group.protocol_type, &group.protocol_data];
    Ok(summary(&group.group_state, protocol, group.authorized_operations, group.last_rebalance, members.collect()))
}

fn summary(
    state: &str,
    protocol: [&str; 2],
    bits: i32,
    rebalance: Option<LastRebalance>,
    members: Vec<Member>,
) -> Value {
    json!({
        "state": state,
        "protocol": protocol[0],
        "assignor": protocol[1],
        "operations": operations(ResourceType::Group, bits),
        "rebalance": rebalance.map(|it| json!({"time": it.began_ms, "reason": it.reason})),
        "members": members,
    })
}
