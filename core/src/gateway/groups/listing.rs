//! The admin APIs that describe, list and delete groups across coordinators.

use std::collections::{BTreeMap, BTreeSet};

use highwater_security::acl::{Operation, Resource};
use highwater_wire::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};
use highwater_wire::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup};
use highwater_wire::list_groups::{Coverage, ListGroupsRequest, ListGroupsResponse};
use highwater_wire::{
    AnyResponse, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ErrorCode, consumer_group_describe,
};

use super::{Assemble, GroupsCall, coordinator_of};
use crate::gateway::call::Context;
use crate::gateway::foreign_text::make_utf8;
use crate::group::{GroupCall, GroupResponse};
use crate::ids::PartitionId;
use crate::metadata::OFFSETS_TOPIC;

/// Locates each group of the request in the coordinators' responses, to restore the request's order.
pub(super) struct Order {
    rows: Vec<(usize, usize)>,
    /// Whether the client has asked what it may do to each group.
    tells_operations: bool,
}

impl GroupsCall {
    /// Describes groups.
    pub(in crate::gateway) fn describe(context: &mut Context<'_>, request: DescribeGroupsRequest) -> Self {
        let version = context.version;
        let tells_operations = request.include_authorized_operations;
        Self::spread(
            context,
            Operation::Describe,
            request.groups,
            |rows| Assemble::Describe(Order { rows, tells_operations }),
            |groups| GroupCall::DescribeGroups { version, groups },
        )
    }

    /// Describes groups of the consumer protocol.
    pub(in crate::gateway) fn describe_consumers(
        context: &mut Context<'_>,
        request: ConsumerGroupDescribeRequest,
    ) -> Self {
        let tells_operations = request.include_authorized_operations;
        let order = |rows| Assemble::DescribeConsumers(Order { rows, tells_operations });
        Self::spread(context, Operation::Describe, request.group_ids, order, GroupCall::ConsumerGroupDescribe)
    }

    /// Deletes groups. One that is named twice is answered once.
    pub(in crate::gateway) fn delete_groups(context: &mut Context<'_>, request: DeleteGroupsRequest) -> Self {
        let order = |rows| Assemble::DeleteGroups(Order { rows, tells_operations: false });
        let mut seen = BTreeSet::new();
        let mut groups = request.groups_names;
        groups.retain(|group| seen.insert(group.clone()));
        Self::spread(context, Operation::Delete, groups, order, GroupCall::DeleteGroups)
    }

    /// Lists the groups of every coordinator that is here.
    pub(in crate::gateway) fn list(context: &mut Context<'_>, request: &ListGroupsRequest) -> Self {
        let here = context.led_here(OFFSETS_TOPIC);
        let coverage = request.wants_coverage.then(|| context.coverage(OFFSETS_TOPIC));
        let mut call = Self::new(Assemble::List(coverage), here.len());
        for partition in here {
            call.ask_at(context, Ok(partition), GroupCall::ListGroups(request.clone()));
        }
        call
    }

    /// Asks each coordinator about its groups, and remembers their order.
    fn spread(
        context: &mut Context<'_>,
        operation: Operation,
        groups: Vec<String>,
        assemble: impl FnOnce(Vec<(usize, usize)>) -> Assemble,
        ask: impl Fn(Vec<String>) -> GroupCall,
    ) -> Self {
        let mut places = BTreeMap::new();
        let mut parts: Vec<(Result<PartitionId, ErrorCode>, Vec<String>)> = Vec::new();
        let mut rows = Vec::with_capacity(groups.len());
        for group in groups {
            let at = coordinator_of(context, operation, &group);
            let part = *places.entry(at.map_err(ErrorCode::code)).or_insert(parts.len());
            if part == parts.len() {
                parts.push((at, Vec::new()));
            }
            rows.push((part, parts[part].1.len()));
            parts[part].1.push(group);
        }

        let mut call = Self::new(assemble(rows), parts.len());
        for (at, groups) in parts {
            call.ask_at(context, at, ask(groups));
        }
        call
    }
}

impl Order {
    /// What the client may do to a group that was described with this error.
    fn operations_of(&self, context: &Context<'_>, group: &str, error_code: i16) -> i32 {
        let is_told = self.tells_operations && error_code == ErrorCode::None.code();
        if is_told { context.operations(Resource::group(group)) } else { i32::MIN }
    }

    /// One response for each group of the request, in its order.
    fn restore<T: Default>(&self, mut parts: Vec<Vec<T>>) -> Vec<T> {
        self.rows.iter().map(|&(part, place)| std::mem::take(&mut parts[part][place])).collect()
    }
}

/// The response to DescribeGroups.
pub(super) fn described(context: &Context<'_>, order: &Order, answers: Vec<GroupResponse>) -> AnyResponse {
    let parts = answers.into_iter().map(|answer| match answer {
        GroupResponse::DescribeGroups(groups) => groups,
        answer => unreachable!("not an answer to what was asked: {answer:?}"),
    });
    let mut groups: Vec<DescribedGroup> = order.restore(parts.collect());
    for group in &mut groups {
        group.authorized_operations = order.operations_of(context, &group.group_id, group.error_code);
        make_utf8([&mut group.protocol_type, &mut group.protocol_data]);
        for member in &mut group.members {
            make_utf8([&mut member.member_id, &mut member.client_id]);
            make_utf8(&mut member.group_instance_id);
        }
    }
    DescribeGroupsResponse { groups, ..Default::default() }.into()
}

/// The response to ConsumerGroupDescribe.
pub(super) fn consumers_described(
    context: &mut Context<'_>,
    order: &Order,
    answers: Vec<GroupResponse>,
) -> AnyResponse {
    let parts = answers.into_iter().map(|answer| match answer {
        GroupResponse::ConsumerGroupDescribe(groups) => groups,
        answer => unreachable!("not an answer to what was asked: {answer:?}"),
    });
    let mut groups: Vec<consumer_group_describe::DescribedGroup> = order.restore(parts.collect());

    for group in &mut groups {
        let assigned = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
        let mut require = |name: &String| context.require(Operation::Describe, Resource::topic(name));
        let allowed = assigned
            .flat_map(|assignment| &assignment.topic_partitions)
            .try_for_each(|topic| require(&topic.topic_name));
        if let Err(code) = allowed {
            *group = consumer_group_describe::DescribedGroup {
                group_id: std::mem::take(&mut group.group_id),
                error_code: code.code(),
                error_message: Some("the group reads topics that the caller may not describe".to_owned()),
                ..Default::default()
            };
        }

        group.authorized_operations = order.operations_of(context, &group.group_id, group.error_code);
        for member in &mut group.members {
            make_utf8([&mut member.member_id, &mut member.client_id]);
            make_utf8(
                [&mut member.instance_id, &mut member.rack_id, &mut member.subscribed_topic_regex]
                    .into_iter()
                    .flatten(),
            );
            make_utf8(&mut member.subscribed_topic_names);
        }
    }

    ConsumerGroupDescribeResponse { groups, ..Default::default() }.into()
}

/// The response to DeleteGroups.
pub(super) fn deleted(order: &Order, answers: Vec<GroupResponse>) -> AnyResponse {
    let parts = answers.into_iter().map(|answer| match answer {
        GroupResponse::DeleteGroups(results) => results,
        answer => unreachable!("not an answer to what was asked: {answer:?}"),
    });
    let results: Vec<DeletableGroupResult> = order.restore(parts.collect());
    DeleteGroupsResponse { results, ..Default::default() }.into()
}

/// The response to ListGroups: all that the caller may see, or why some of it is missing.
pub(super) fn listed(context: &Context<'_>, coverage: Option<Coverage>, answers: Vec<GroupResponse>) -> AnyResponse {
    let mut response = ListGroupsResponse { coverage, ..Default::default() };
    for answer in answers {
        match answer {
            GroupResponse::ListGroups(Ok(groups)) => response.groups.extend(groups),
            GroupResponse::ListGroups(Err(code)) => {
                return ListGroupsResponse { error_code: code.code(), ..Default::default() }.into();
            }
            answer => unreachable!("not an answer to what was asked: {answer:?}"),
        }
    }
    if !context.may(Operation::Describe, Resource::CLUSTER) {
        response.groups.retain(|group| context.may(Operation::Describe, Resource::group(&group.group_id)));
    }
    // Only Highwater's clients ask for the coverage. They need the exact ids, for example to mirror the offsets.
    if response.coverage.is_none() {
        make_utf8(response.groups.iter_mut().flat_map(|group| [&mut group.group_id, &mut group.protocol_type]));
    }
    response.into()
}
