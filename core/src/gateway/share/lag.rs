//! DescribeShareGroupOffsets: the positions from the groups' coordinators, and then the ends of the logs from the
//! partitions' leaders. Where a leader does not respond, the lag is unknown.

use std::collections::BTreeMap;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_backlog::{Backlog, BacklogStart};
use highwater_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup, DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
    DescribeShareGroupOffsetsResponseGroup as GroupRow, DescribeShareGroupOffsetsResponsePartition as PartitionRow,
    DescribeShareGroupOffsetsResponseTopic as TopicRow,
};
use highwater_wire::update_share_state::{StateRange, Status};
use highwater_wire::{
    AnyResponse, DescribeBacklogRequest, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ErrorCode, Uuid,
};

use super::{CoordinatorReply, ask_coordinators, error_fields, partition_id};
use crate::gateway::call::Context;
use crate::gateway::gather::Gather;
use crate::group::{ShareCall, SharePosition, ShareReply};
use crate::ids::{BrokerId, PartitionId, Ticket};
use crate::metadata::restore::Gaps;

type Positions = BTreeMap<PartitionId, SharePosition>;

/// A position whose lag is wanted: the group's number in the request, and the partition.
type LagKey = (usize, PartitionId);

/// A request in progress.
pub(in crate::gateway) struct LagCall {
    requested: Vec<RequestedGroup>,
    replies: Gather<CoordinatorReply>,
    groups: Vec<GroupRow>,
    /// The rows that each leader has been asked about, with their positions.
    pending: BTreeMap<Ticket, BTreeMap<LagKey, (PartitionRow, SharePosition, Gaps)>>,
    /// The rows whose lag is known.
    measured: BTreeMap<LagKey, PartitionRow>,
}

impl LagCall {
    pub fn begin(context: &mut Context<'_>, request: DescribeShareGroupOffsetsRequest) -> Self {
        // Each mention of a group would cost as much as the group has partitions.
        let mut seen = std::collections::BTreeSet::new();
        let mut requested = request.groups;
        requested.retain(|group| seen.insert(group.group_id.clone()));

        let calls = requested.iter().map(|group| Ok(ShareCall::Positions(group.group_id.clone()))).collect();
        let replies = ask_coordinators(context, Operation::Describe, calls);
        let mut call =
            Self { requested, replies, groups: Vec::new(), pending: BTreeMap::new(), measured: BTreeMap::new() };
        call.maybe_ask_leaders(context);
        call
    }

    pub fn handle_positions(&mut self, context: &mut Context<'_>, ticket: Ticket, reply: CoordinatorReply) {
        self.replies.place(ticket, vec![reply]);
        self.maybe_ask_leaders(context);
    }

    pub fn handle_backlogs(&mut self, ticket: Ticket, response: Option<&AnyResponse>) {
        let positions = self.pending.remove(&ticket).expect("a request gets one response");
        let Some(AnyResponse::DescribeBacklog(response)) = response else { return };
        for ((key, (row, position, gaps)), backlog) in positions.into_iter().zip(&response.partitions) {
            if backlog.error_code == ErrorCode::None.code() {
                self.measured.insert(key, measure(row, &position, &gaps, backlog));
            }
        }
    }

    pub fn is_complete(&self) -> bool {
        self.replies.is_complete() && self.pending.is_empty()
    }

    pub fn end(mut self) -> DescribeShareGroupOffsetsResponse {
        for (number, group) in self.groups.iter_mut().enumerate() {
            for topic in &mut group.topics {
                for row in &mut topic.partitions {
                    if let Some(measured) =
                        self.measured.get(&(number, partition_id(topic.topic_id, row.partition_index)))
                    {
                        row.clone_from(measured);
                    }
                }
            }
        }
        DescribeShareGroupOffsetsResponse { groups: self.groups, ..Default::default() }
    }

    fn maybe_ask_leaders(&mut self, context: &mut Context<'_>) {
        if !self.replies.is_complete() {
            return;
        }
        let mut by_leader = BTreeMap::<BrokerId, BTreeMap<_, _>>::new();
        for (number, requested) in self.requested.drain(..).enumerate() {
            let (positions, error) = match self.replies.outcome(number) {
                Ok(ShareReply::Positions(positions)) => (positions, ErrorCode::None),
                Ok(reply) => unreachable!("not an answer to what was asked: {reply:?}"),
                Err(error) => (&Positions::new(), *error),
            };
            let group = describe_group(context, requested, positions, error);
            for (id, row) in started_partitions(&group) {
                if let Some(leader) = context.image.partition(id).and_then(|partition| partition.leader)
                    && let Some(topic) = context.image.topic_by_id(id.topic)
                {
                    let gaps = context.image.last_restore().gaps(&topic.name, id);
                    by_leader
                        .entry(leader)
                        .or_default()
                        .insert((number, id), (row.clone(), positions[&id].clone(), gaps));
                }
            }
            self.groups.push(group);
        }

        for (leader, positions) in by_leader {
            let starts = positions.iter().map(|((_, id), (row, ..))| BacklogStart {
                topic_id: Uuid(id.topic.0),
                partition_index: id.index.0,
                start_offset: row.active_offset,
            });
            let request = DescribeBacklogRequest { partitions: starts.collect() };
            let ticket = context.ask_backlog(leader, request);
            self.pending.insert(ticket, positions);
        }
    }
}

fn describe_group(
    context: &mut Context<'_>,
    requested: RequestedGroup,
    positions: &Positions,
    error: ErrorCode,
) -> GroupRow {
    let topics =
        requested.topics.filter(|_| error == ErrorCode::None).unwrap_or_else(|| visible_topics(context, positions));
    let keeps_letters = context.image.share_config(&requested.group_id).dead_letter_topic.is_none();
    let topics = topics.into_iter().map(|topic| describe_topic(context, topic, positions, keeps_letters)).collect();
    let (error_code, error_message) = error_fields(error);
    GroupRow { group_id: requested.group_id, topics, error_code, error_message }
}

/// The group's topics that the caller may describe.
fn visible_topics(context: &Context<'_>, positions: &Positions) -> Vec<RequestedTopic> {
    let ids: Vec<_> = positions.keys().collect();
    let visible = |ids: &[&PartitionId]| {
        let name = &context.image.topic_by_id(ids[0].topic)?.name;
        let topic =
            RequestedTopic { topic_name: name.to_string(), partitions: ids.iter().map(|id| id.index.0).collect() };
        context.may(Operation::Describe, Resource::topic(name)).then_some(topic)
    };
    ids.chunk_by(|left, right| left.topic == right.topic).filter_map(visible).collect()
}

fn describe_topic(
    context: &mut Context<'_>,
    topic: RequestedTopic,
    positions: &Positions,
    keeps_letters: bool,
) -> TopicRow {
    let denial = context.require(Operation::Describe, Resource::topic(&topic.topic_name)).err();
    let found = context.image.topic(&topic.topic_name).filter(|_| denial.is_none());
    let topic_id = found.map_or(Uuid::ZERO, |topic| Uuid(topic.id.0));

    let active_offset = if keeps_letters { SharePosition::processed_end } else { SharePosition::start_offset };
    let describe = |partition_index| {
        let position = positions.get(&partition_id(topic_id, partition_index));
        let (error_code, error_message) = error_fields(denial.unwrap_or(ErrorCode::None));
        PartitionRow {
            partition_index,
            start_offset: position.map_or(-1, SharePosition::start_offset),
            active_offset: position.map_or(-1, active_offset),
            first_letter_offset: position.and_then(SharePosition::first_letter).unwrap_or(-1),
            leader_epoch: position.map_or(0, |position| position.leader_epoch),
            error_code,
            error_message,
            ..Default::default()
        }
    };
    TopicRow {
        topic_name: topic.topic_name,
        topic_id,
        partitions: topic.partitions.into_iter().map(describe).collect(),
    }
}

fn started_partitions(group: &GroupRow) -> impl Iterator<Item = (PartitionId, &PartitionRow)> {
    group.topics.iter().flat_map(|topic| {
        let started = topic.partitions.iter().filter(|row| row.start_offset >= 0);
        started.map(|row| (partition_id(topic.topic_id, row.partition_index), row))
    })
}

/// Counts the unfinished records. Those that the log no longer has are dead, even if no leader has stored that yet.
fn measure(row: PartitionRow, position: &SharePosition, gaps: &Gaps, backlog: &Backlog) -> PartitionRow {
    let mut row = PartitionRow { lag: 0, oldest_timestamp_ms: backlog.oldest_timestamp_ms, ..row };

    // A log without records reports the end 0.
    let end = backlog.end_offset.max(backlog.log_start_offset);
    let parts = gaps.divide(position.end_offset..end).into_iter().filter(|(_, is_gap)| !is_gap);
    let unread: Vec<_> = parts.map(|(offsets, _)| StateRange::new(offsets, Status::Available)).collect();
    for range in position.unfinished().chain(&unread) {
        let is_available = range.status == Status::Available as i8;
        let deliverable = if is_available { (range.end - range.first.max(backlog.log_start_offset)).max(0) } else { 0 };
        row.lag += range.end - range.first;
        row.pending_dead_letters += range.end - range.first - deliverable;
        row.retrying += if range.delivery_count > 0 { deliverable } else { 0 };
    }
    row
}
