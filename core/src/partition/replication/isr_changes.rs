//! The changes of ISRs that this shard's leaders ask the controller for.
//!
//! Proposals of several partitions share a request. An answer says only whether to ask again: what the ISR is, leaders
//! learn from the metadata.
//!
//! Invariants:
//! * A proposal is due, on its way, or waits to be repeated.
//!
//! Source: KIP-497.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, PartitionData, TopicData,
};
use highwater_wire::{ErrorCode, Uuid};

use super::Partitions;
use super::leader::{Leader, Verdict};
use crate::controller::{ControllerRequest, ControllerResponse};
use crate::ids::{BrokerId, LeaderEpoch, PartitionEpoch, PartitionId, PartitionIndex, ShardId, Ticket, TopicId};
use crate::limits::ALTER_PARTITION_RETRY;
use crate::message::ShardMessage;
use crate::outbox::Outbox;
use crate::replicated::Asker;
use crate::time::{Instant, Now, Reason};

/// Proposals that are not settled.
#[derive(Default)]
pub(super) struct Alterations {
    due: BTreeSet<PartitionId>,
    in_flight: BTreeMap<Ticket, Vec<Asked>>,
    retries: BTreeSet<(Instant, PartitionId)>,
    next: Ticket,
}

/// A proposal that was sent.
#[derive(Clone, Copy, Debug)]
struct Asked {
    partition: PartitionId,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
}

impl Alterations {
    /// A partition's leader has something to propose.
    pub(super) fn mark_due(&mut self, id: PartitionId) {
        self.due.insert(id);
    }

    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let retry = self.retries.first().map(|(at, _)| *at);
        let due = (!self.due.is_empty()).then_some(Instant(0));
        due.or(retry).map(|at| (at, "ISR change"))
    }
}

impl Partitions {
    /// Takes an answer of the controller.
    pub fn handle_controller(&mut self, now: Now, ticket: Ticket, response: ControllerResponse, out: &mut Outbox) {
        let ControllerResponse::AlterPartition(response) = response else {
            unreachable!("partitions ask the controller for nothing else")
        };
        let asked = self.alterations.in_flight.remove(&ticket).expect("a request is answered once");
        for Asked { partition, leader_epoch, partition_epoch } in asked {
            let answer = answer_for(&response, partition);
            let Some(leader) = self.replicas.leaders.get_mut(&partition) else { continue };
            if leader.state().leader_epoch != leader_epoch {
                continue;
            }
            if leader.handle_isr_answer(now.mono, partition_epoch, answer) == Verdict::Unknown {
                self.alterations.retries.insert((now.mono + ALTER_PARTITION_RETRY, partition));
            }
            // A member that was refused is waited for no more.
            self.note_progress(now, partition, out);
        }
        self.answer_changed_watches(now, out);
    }

    /// Sends the proposals that are due.
    pub(super) fn submit_alterations(&mut self, now: Now, out: &mut Outbox) {
        let alterations = &mut self.alterations;
        let still_resting = alterations.retries.split_off(&(Instant(now.mono.0 + 1), PartitionId::default()));
        let rested = std::mem::replace(&mut alterations.retries, still_resting);
        alterations.due.extend(rested.into_iter().map(|(_, id)| id));
        let Some(image) = self.image.as_ref().filter(|_| !self.alterations.due.is_empty()) else { return };
        let (mut request, mut asked) = (AlterPartitionRequest::default(), Vec::new());
        request.broker_id = self.config.broker.0;
        request.broker_epoch = image.broker(self.config.broker).map_or(-1, |broker| broker.epoch);
        for id in std::mem::take(&mut self.alterations.due) {
            let Some((data, sent)) = self.replicas.leaders.get_mut(&id).and_then(|leader| attempt(id, leader)) else {
                continue;
            };
            push(&mut request, id, data);
            asked.push(sent);
        }
        if asked.is_empty() {
            return;
        }
        let ticket = self.alterations.next;
        self.alterations.next = Ticket(ticket.0 + 1);
        self.alterations.in_flight.insert(ticket, asked);
        let (asker, request) = (Asker::Partitions(ticket), Box::new(ControllerRequest::AlterPartition(request)));
        out.shards.push((ShardId::CONTROLLER, ShardMessage::ControllerRequest { asker, request, is_forwarded: false }));
    }
}

/// A leader's proposal, if it has one to send: a retry may be left over from an earlier one.
fn attempt(id: PartitionId, leader: &mut Leader) -> Option<(PartitionData, Asked)> {
    let proposal = leader.take_attempt()?;
    let (leader_epoch, partition_epoch) = (leader.state().leader_epoch, proposal.partition_epoch);
    let member = |(broker, epoch): (&BrokerId, &i64)| BrokerState { broker_id: broker.0, broker_epoch: *epoch };
    let data = PartitionData {
        partition_index: id.index.0,
        leader_epoch: leader_epoch.0,
        new_isr_with_epochs: proposal.isr.iter().map(member).collect(),
        partition_epoch: partition_epoch.0,
        is_synced: proposal.is_synced,
        ..PartitionData::default()
    };
    Some((data, Asked { partition: id, leader_epoch, partition_epoch }))
}

/// Adds a partition to the request; they come in order.
fn push(request: &mut AlterPartitionRequest, id: PartitionId, data: PartitionData) {
    let topic_id = Uuid(id.topic.0);
    if request.topics.last().is_none_or(|last| last.topic_id != topic_id) {
        request.topics.push(TopicData { topic_id, ..TopicData::default() });
    }
    request.topics.last_mut().expect("pushed above, if it was not there").partitions.push(data);
}

/// What the controller says of one partition.
fn answer_for(response: &AlterPartitionResponse, id: PartitionId) -> ErrorCode {
    let mut code = Some(response.error_code).filter(|code| *code != 0);
    for topic in response.topics.iter().filter(|topic| TopicId(topic.topic_id.0) == id.topic) {
        let result = topic.partitions.iter().find(|result| PartitionIndex(result.partition_index) == id.index);
        code = code.or(result.map(|result| result.error_code));
    }
    code.and_then(|code| ErrorCode::try_from(code).ok()).unwrap_or(ErrorCode::UnknownServerError)
}
