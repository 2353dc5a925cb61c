//! Groups of any protocol, with their members and offsets.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::topics::name_of;
use highwater_client_machine::admin::{self, coordinators, group_offsets, groups};
use highwater_client_machine::{Isolation, Target};
use highwater_metadata::OFFSETS_TOPIC;
use highwater_metadata::lag::{self, GapSearch, RECORDS_END};
use highwater_rest::Failure;
use highwater_security::acl::{Operation, ResourceType};
use highwater_wire::describe_groups::{self, LastRebalance};
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::{ConsumerProtocolAssignment, ErrorCode, consumer_group_describe, share_group_describe};
use serde::Serialize;
use serde_json::{Value, json};

use crate::activity::{Activity, Lag};
use crate::call::{Call, Outcome, ok, only, operations};
use crate::offsets::{self, Offsets};
use crate::{share_groups, topics};

#[derive(Serialize)]
struct List<'a> {
    groups: Vec<Row<'a>>,
    /// The brokers that have not responded, so that groups or lags may be missing.
    silent: Vec<i32>,
    /// Whether the groups of some coordinator are missing.
    is_incomplete: bool,
}

#[derive(Default, Serialize)]
struct Row<'a> {
    name: &'a str,
    state: &'a str,
    #[serde(rename = "type")]
    kind: &'a str,
    members: i64,
    topics: usize,
    /// `None` until an offset of the group has been sampled, and while the leader of a partition does not respond.
    lag: Option<Lag>,
}

/// The state and the members of a group of any type.
#[derive(Serialize)]
struct Membership {
    state: String,
    protocol: String,
    assignor: String,
    /// What the caller may do with the group.
    operations: Vec<String>,
    rebalance: Option<Value>,
    members: Vec<Member>,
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
    let (responses, mut silent) = call.send_to_all(groups::list()).await?;
    let mut rows = BTreeMap::new();
    for (_, response) in &responses {
        Failure::check(response.error_code, None)?;
        for group in &response.groups {
            let row =
                Row { name: &group.group_id, state: &group.group_state, kind: &group.group_type, ..Row::default() };
            rows.insert(row.name, row);
        }
    }

    let activity = Activity::read(call).await?;
    for group in activity.newest().flat_map(|sample| &sample.groups) {
        let Some(row) = rows.get_mut(&*group.group) else { continue };
        row.members = group.members;
    }
    for (group, lags) in activity.lags() {
        let Some(row) = rows.get_mut(group) else { continue };
        row.topics = lags.topics.len();
        row.lag = lags.total();
    }

    // A broker that has responded to neither request is in `silent` already.
    silent.extend(activity.silent.iter().filter(|id| responses.iter().any(|(responded, _)| responded == *id)));
    let is_incomplete = coordinators::check_coverage(responses.iter().map(|(_, list)| &list.coverage)).is_err();
    ok(&List { groups: rows.into_values().collect(), silent, is_incomplete })
}

pub(crate) async fn describe(call: &Call) -> Outcome {
    let id = call.name()?;
    if let Some(found) = share_groups::find(call, id).await? {
        let membership = Membership::of_share_group(found);
        let mut group = json!(membership);
        if membership.operations.contains(&Operation::DescribeConfigs.to_string()) {
            group["dead_letters"] = json!(share_groups::dead_letter_topic(call, id).await?);
        }
        group["is_share"] = true.into();
        group["offsets"] = share_groups::partitions(call, id).await?;
        add_history(&mut group, id, &Activity::of_group(call, id).await?);
        return ok(&group);
    }

    let membership = membership(call, id).await?;
    let mut group = json!(membership);
    group["offsets"] = positions(call, id, &membership.members).await?;
    add_history(&mut group, id, &Activity::of_group(call, id).await?);
    ok(&group)
}

/// The lag of every partition of the topics in which the group has an offset or an assignment.
async fn positions(call: &Call, id: &str, members: &[Member]) -> Result<Value, Failure> {
    let (committed, mut topics) = committed(call, id).await?;
    let mut assigned: BTreeSet<_> = members.iter().flat_map(|member| member.assignment.keys()).collect();
    assigned.retain(|name| topics.iter().all(|topic| name_of(topic) != *name));
    let others = topics::metadata(call, admin::topics::describe(assigned)).await?;
    topics.extend(others.into_iter().filter(|topic| topic.error_code == 0));

    let at = async |timestamp| offsets::list(call, &topics, timestamp, Isolation::ReadUncommitted).await;
    let starts = at(EARLIEST).await?;
    let ends = at(LATEST).await?;
    let records_ends = at(RECORDS_END).await?;

    let mut search = GapSearch::new(ends.keys().filter(|key| lag::may_include_gap(ends[*key])).cloned());
    while let Some(timestamp) = search.next_timestamp() {
        search.add(at(timestamp).await?);
    }

    let mut keys = BTreeSet::new();
    for topic in &topics {
        keys.extend(topic.partitions.iter().map(|partition| (name_of(topic).to_owned(), partition.partition_index)));
    }
    let row = |key: &(String, i32)| {
        let (topic, partition) = key;
        let offset = committed.get(key);
        let bounds = offset.or(starts.get(key)).zip(ends.get(key));
        let gaps = search.gaps(key);
        let lag = bounds.map(|(position, end)| lag::records(*position, *end, records_ends.get(key).copied(), &gaps));
        json!({"topic": topic, "partition": partition, "committed": offset, "end": ends.get(key), "lag": lag})
    };
    Ok(keys.iter().map(row).collect())
}

/// Only the coordinator has the history, so the page must warn while that broker is silent.
fn add_history(group: &mut Value, id: &str, activity: &Activity) {
    // Otherwise a group whose topics are hidden from the caller would seem to have no lag.
    let has_offsets = group["offsets"].as_array().is_some_and(|offsets| !offsets.is_empty());
    group["series"] = json!(if has_offsets { activity.lag_series(id) } else { Vec::new() });
    group["silent"] = json!(activity.silent);
}

pub(crate) async fn delete(call: &Call) -> Outcome {
    let id = call.name()?;
    let target = locate(call, id).await?;
    let response = call.session()?.call(target, groups::delete(id)).await?;
    Failure::check(only(response.results)?.error_code, None)?;
    ok(&())
}

/// The committed offsets with the metadata of their topics, for the topics that the caller may describe.
pub(crate) async fn committed(call: &Call, id: &str) -> Result<(Offsets, Vec<MetadataResponseTopic>), Failure> {
    let target = locate(call, id).await?;
    let fetched = only(call.session()?.call(target, group_offsets::fetch_all(id)).await?.groups)?;
    Failure::check(fetched.error_code, None)?;

    // The response identifies a topic only by its id.
    let request = admin::topics::describe_by_id(fetched.topics.iter().map(|topic| topic.topic_id));
    let mut topics = topics::metadata(call, request).await?;
    topics.retain(|topic| topic.error_code == 0);

    let offsets = group_offsets::committed(&fetched.topics, &admin::topics::names_by_id(&topics));
    Ok((offsets, topics))
}

/// The coordinator of a group. Without the offsets topic no group exists, and FindCoordinator would create that topic.
pub(crate) async fn locate(call: &Call, id: &str) -> Result<Target, Failure> {
    if call.host().image().topic(OFFSETS_TOPIC).is_none() {
        return Err(Failure::new(404, "The cluster has no groups."));
    }

    let response = call.session()?.call(Target::Any, coordinators::of_group(id)).await?;
    Ok(Target::Broker(coordinators::found(response)?))
}

async fn membership(call: &Call, id: &str) -> Result<Membership, Failure> {
    let target = locate(call, id).await?;
    let mut session = call.session()?;

    let mut request = groups::describe([id]);
    request.include_authorized_operations = true;
    let group = only(session.call(target.clone(), request).await?.groups)?;
    if group.error_code != ErrorCode::GroupIdNotFound.code() {
        Failure::check(group.error_code, group.error_message.as_deref())?;
        return Ok(Membership::of_consumer_protocol(group));
    }

    // ConsumerGroupDescribe reports a classic group as not found.
    let mut request = groups::describe_classic([id]);
    request.include_authorized_operations = true;
    let group = only(session.call(target, request).await?.groups)?;
    Failure::check(group.error_code, group.error_message.as_deref())?;
    Ok(Membership::of_classic_protocol(group))
}

impl Membership {
    fn of_consumer_protocol(group: consumer_group_describe::DescribedGroup) -> Self {
        let mut members = Vec::new();
        for member in group.members {
            let topics = member.assignment.topic_partitions.into_iter();
            members.push(Member {
                id: member.member_id,
                instance_id: member.instance_id,
                client_id: member.client_id,
                host: member.client_host,
                assignment: topics.map(|topic| (topic.topic_name, topic.partitions)).collect(),
            });
        }

        Self {
            state: group.group_state,
            protocol: "consumer (KIP-848)".to_owned(),
            assignor: group.assignor_name,
            operations: operations(ResourceType::Group, group.authorized_operations),
            rebalance: group.last_rebalance.map(describe_rebalance),
            members,
        }
    }

    fn of_share_group(group: share_group_describe::DescribedGroup) -> Self {
        let mut members = Vec::new();
        for member in group.members {
            let topics = member.assignment.topic_partitions.into_iter();
            members.push(Member {
                id: member.member_id,
                instance_id: None,
                client_id: member.client_id,
                host: member.client_host,
                assignment: topics.map(|topic| (topic.topic_name, topic.partitions)).collect(),
            });
        }

        Self {
            state: group.group_state,
            protocol: admin::share_groups::PROTOCOL.to_owned(),
            assignor: group.assignor_name,
            operations: operations(ResourceType::Group, group.authorized_operations),
            rebalance: None,
            members,
        }
    }

    fn of_classic_protocol(group: describe_groups::DescribedGroup) -> Self {
        let mut members = Vec::new();
        for member in group.members {
            // The bytes are whatever the group's leader has sent, and empty during a rebalance.
            let topics = match ConsumerProtocolAssignment::from_bytes(&member.member_assignment) {
                Ok(assignment) if group.protocol_type == "consumer" => assignment.assigned_partitions,
                Ok(_) | Err(_) => Vec::new(),
            };
            members.push(Member {
                id: member.member_id,
                instance_id: member.group_instance_id,
                client_id: member.client_id,
                host: member.client_host,
                assignment: topics.into_iter().map(|topic| (topic.topic, topic.partitions)).collect(),
            });
        }

        Self {
            state: group.group_state,
            protocol: group.protocol_type,
            assignor: group.protocol_data,
            operations: operations(ResourceType::Group, group.authorized_operations),
            rebalance: group.last_rebalance.map(describe_rebalance),
            members,
        }
    }
}

fn describe_rebalance(rebalance: LastRebalance) -> Value {
    json!({"time": rebalance.began_ms, "reason": rebalance.reason})
}
