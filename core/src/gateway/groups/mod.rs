//! Group requests: routes them to their coordinators, and gathers the results in request order.
//!
//! As in Kafka, a group belongs to the partition of `__consumer_offsets` that its id hashes to. The shard that leads
//! that partition coordinates it. A request becomes one message for each coordinator involved.
//!
//! Sources: KIP-699 (several groups at once), KIP-709, KIP-848.

mod listing;
mod membership;
mod offsets;
mod transactional;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::list_groups::Coverage;
use highwater_wire::{AnyResponse, ErrorCode};

use super::call::Context;
use super::gather::Gather;
use crate::group::{GroupCall, GroupResponse};
use crate::ids::{PartitionId, ShardId, Ticket};
use crate::metadata::{OFFSETS_TOPIC, coordinator_partition};
use crate::planted::{self, Bug};

/// A request in progress.
pub(super) struct GroupsCall {
    answers: Gather<GroupResponse>,
    asked: usize,
    assemble: Assemble,
}

/// How the coordinators' answers become the response to the request.
enum Assemble {
    /// The single coordinator's response is returned unchanged.
    Only,
    Leave,
    Commit(offsets::Commit),
    CommitInTransaction(offsets::Commit),
    Fetch(offsets::Fetch),
    Delete(offsets::Delete),
    Describe(listing::Order),
    List(Option<Coverage>),
    DeleteGroups(listing::Order),
    DescribeConsumers(listing::Order),
}

impl GroupsCall {
    fn new(assemble: Assemble, asks: usize) -> Self {
        Self { answers: Gather::new(asks), asked: 0, assemble }
    }

    /// Asks the coordinator of a group, if the caller may do this to it.
    fn ask(&mut self, context: &mut Context<'_>, operation: Operation, group: &str, call: GroupCall) {
        let coordinator = coordinator_of(context, operation, group);
        self.ask_at(context, coordinator, call);
    }

    /// Asks the coordinator in a partition, if it is here.
    fn ask_at(&mut self, context: &mut Context<'_>, at: Result<PartitionId, ErrorCode>, call: GroupCall) {
        let index = self.asked;
        self.asked += 1;
        match at {
            Ok(partition) => {
                let shard = ShardId::owner_of(partition, context.shards);
                let ticket = context.ask_group(shard, partition, call);
                self.answers.expect(ticket, vec![index]);
            }
            Err(code) => self.answers.set(index, call.error_response(code)),
        }
    }

    /// Handles the response of one coordinator.
    pub(in crate::gateway) fn place(&mut self, ticket: Ticket, response: GroupResponse) {
        self.answers.place(ticket, vec![response]);
    }

    /// Whether every coordinator has responded.
    pub(in crate::gateway) fn is_complete(&self) -> bool {
        self.answers.is_complete()
    }

    /// The response to a complete request.
    pub(in crate::gateway) fn end(self, context: &mut Context<'_>) -> AnyResponse {
        let version = context.version;
        let mut answers = self.answers.finish();
        match self.assemble {
            Assemble::Only => membership::only(answers.remove(0), version),
            Assemble::Leave => membership::leave(answers.remove(0), version),
            Assemble::Commit(commit) => commit.end(answers.pop()).into(),
            Assemble::CommitInTransaction(commit) => {
                transactional::committed(commit.end(answers.pop()), version).into()
            }
            Assemble::Fetch(fetch) => fetch.end(context, answers),
            Assemble::Delete(delete) => delete.end(answers.pop().expect("one coordinator was asked")),
            Assemble::Describe(order) => listing::described(context, &order, answers),
            Assemble::List(coverage) => listing::listed(context, coverage, answers),
            Assemble::DeleteGroups(order) => listing::deleted(&order, answers),
            Assemble::DescribeConsumers(order) => listing::consumers_described(context, &order, answers),
        }
    }
}

/// The partition whose leader coordinates a group, if that is this broker and the caller may do this to the group.
pub(super) fn coordinator_of(
    context: &mut Context<'_>,
    operation: Operation,
    group: &str,
) -> Result<PartitionId, ErrorCode> {
    context.require(operation, Resource::group(group))?;
    let partition = coordinator_partition(context.image, OFFSETS_TOPIC, group).ok_or(ErrorCode::NotCoordinator)?;
    let leader = context.leader_of(partition);
    let is_here = leader == Some(context.config.node_id) || planted::is(Bug::DeposedCoordinatorAnswers);
    if is_here { Ok(partition) } else { Err(ErrorCode::NotCoordinator) }
}
