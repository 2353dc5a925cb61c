//! The ISR changes that a shard's leaders request from the controller.
//!
//! Proposals for several partitions share a request. The response only decides whether to retry: leaders learn the ISR
//! from the metadata. The reports of `log_report` travel the same way, and are repeated until the metadata has them.
//!
//! Invariants:
//! * A proposal is due, in flight, or waiting for a retry.
//!
//! Source: KIP-497.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, PartitionData, PartitionResult, TopicData,
};
use highwater_wire::{ErrorCode, Uuid};

use super::log_report;
use crate::controller::ControllerRequest;
use crate::ids::{BrokerId, LeaderEpoch, PartitionEpoch, PartitionId, PartitionIndex, ShardId, Ticket, TopicId};
use crate::limits::ALTER_PARTITION_RETRY;
use crate::message::ShardMessage;
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::partition::leader::{Leader, ProposalStatus, Repair, handover};
use crate::partition::replicas::Replicas;
use crate::replicated::Asker;
use crate::time::{Instant, Reason};

/// The unresolved ISR proposals of a shard's leaders, and the periodic check for lagging followers.
pub(in crate::partition) struct IsrChanges {
    broker: BrokerId,
    /// `replica.lag.time.max.ms`.
    lag_max: Duration,
    /// When to check for lagging ISR members. `None` while no partition led here can change its ISR.
    lag_check_due: Option<Instant>,
    due: BTreeSet<PartitionId>,
    in_flight: BTreeMap<Ticket, Vec<SentProposal>>,
    /// The partitions whose logs each request reports.
    reports_in_flight: BTreeMap<Ticket, Vec<PartitionId>>,
    retries: BTreeSet<(Instant, PartitionId)>,
    next: Ticket,
}

/// A proposal that was sent to the controller.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition) struct SentProposal {
    partition: PartitionId,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    is_repair: bool,
}

impl IsrChanges {
    pub(super) fn new(broker: BrokerId, lag_max: Duration) -> Self {
        Self {
            broker,
            lag_max,
            lag_check_due: None,
            due: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            reports_in_flight: BTreeMap::new(),
            retries: BTreeSet::new(),
            next: Ticket::default(),
        }
    }

    /// When [`Self::submit_due`] has something to send.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let retry = self.retries.first().map(|(at, _)| *at);
        let due = (!self.due.is_empty()).then_some(Instant(0));
        due.or(retry).map(|at| (at, "ISR change"))
    }

    pub(super) fn lag_check_due(&self) -> Option<Instant> {
        self.lag_check_due
    }

    /// Starts the periodic check for lagging followers. It ends when it finds no partition to check.
    pub(in crate::partition) fn schedule_lag_check(&mut self, now: Instant) {
        self.lag_check_due.get_or_insert(now + self.lag_max / 2);
    }

    /// Proposes to remove lagging members from ISRs, if the periodic check is due.
    pub(super) fn maybe_check_lag(&mut self, now: Instant, image: Option<&Image>, replicas: &mut Replicas) {
        if self.lag_check_due.is_none_or(|due| now < due) {
            return;
        }
        let has_replicated = replicas.leaders.keys().any(|id| replicas.is_replicated(*id));
        self.lag_check_due = has_replicated.then(|| now + self.lag_max / 2);
        let Some(image) = image else { return };

        // A mutable access would have each idle partition compared with its readers again.
        let lagging = replicas.leaders.iter().filter(|(_, leader)| leader.needs_lag_check(now));
        for id in lagging.map(|(id, _)| *id).collect::<Vec<_>>() {
            let leader = replicas.leaders.get_mut(&id).expect("it was just listed");
            if leader.maybe_shrink_isr(now, image) || leader.maybe_confirm_isr(now, image) {
                self.due.insert(id);
            }
        }
    }

    /// Checks against a new image which followers of a partition count, may join its ISR, or must leave it.
    pub(in crate::partition) fn review(
        &mut self,
        now: Instant,
        id: PartitionId,
        image: &Image,
        replicas: &mut Replicas,
    ) {
        let leader = replicas.leaders.get_mut(&id).expect("checked by the caller");
        leader.is_stopping = !image.is_active(self.broker);
        leader.refresh_followers(image);

        // A leader has one proposal at a time, so this is an order of priority.
        let is_proposed = leader.maybe_drop_from_isr(now, image)
            || leader.maybe_expand_isr(now, image)
            || leader.maybe_confirm_isr(now, image)
            || leader.maybe_report_synced(now, image)
            || leader.maybe_propose_successor(now, id, image);
        if is_proposed {
            self.due.insert(id);
        }
    }

    /// Reports the logs of those of `partitions` whose elections wait for this broker.
    pub(in crate::partition) fn report_logs(&mut self, partitions: impl Iterator<Item = PartitionId>, image: &Image) {
        let is_awaited = |id: &PartitionId| image.partition(*id).is_some_and(|row| row.awaits_log_of(self.broker));
        self.due.extend(partitions.filter(is_awaited));
    }

    /// Proposes an ISR change if a follower's new position allows one.
    pub(in crate::partition) fn handle_follower_progress(
        &mut self,
        now: Instant,
        id: PartitionId,
        image: &Image,
        leader: &mut Leader,
    ) {
        let is_proposed = leader.maybe_expand_isr(now, image)
            || leader.maybe_confirm_isr(now, image)
            || leader.maybe_report_synced(now, image)
            || leader.maybe_propose_successor(now, id, image);
        if is_proposed {
            self.due.insert(id);
        }
    }

    /// Sends a proposal that a leader has made for a repair, or hands over a partition whose log cannot be opened.
    pub(in crate::partition) fn mark_due(&mut self, id: PartitionId) {
        self.due.insert(id);
    }

    /// The proposals of a request whose response has arrived. Each must be passed to [`Self::resolve`].
    pub(in crate::partition) fn take_in_flight(&mut self, now: Instant, ticket: Ticket) -> Vec<SentProposal> {
        let reported = self.reports_in_flight.remove(&ticket).into_iter().flatten();
        self.retries.extend(reported.map(|id| (now + ALTER_PARTITION_RETRY, id)));
        self.in_flight.remove(&ticket).expect("a request gets one response")
    }

    /// Applies the controller's response to one proposal. Returns its partition, unless the leader epoch has ended.
    pub(in crate::partition) fn resolve(
        &mut self,
        now: Instant,
        sent: SentProposal,
        response: &AlterPartitionResponse,
        replicas: &mut Replicas,
    ) -> Option<PartitionId> {
        let SentProposal { partition, leader_epoch, partition_epoch, .. } = sent;
        let code = error_code_for(response, sent);
        let leader =
            replicas.leaders.get_mut(&partition).filter(|leader| leader.state().leader_epoch == leader_epoch)?;
        if leader.handle_isr_response(now, partition_epoch, code) == ProposalStatus::Unknown {
            self.retries.insert((now + ALTER_PARTITION_RETRY, partition));
        }
        Some(partition)
    }

    /// Sends the proposals that are due.
    pub(super) fn submit_due(
        &mut self,
        now: Instant,
        image: Option<&Image>,
        replicas: &mut Replicas,
        out: &mut Outbox,
    ) {
        let later = self.retries.split_off(&(Instant(now.0 + 1), PartitionId::default()));
        let retried = std::mem::replace(&mut self.retries, later);
        self.due.extend(retried.into_iter().map(|(_, id)| id));
        let Some(image) = image.filter(|_| !self.due.is_empty()) else { return };

        let broker_epoch = image.broker(self.broker).map_or(-1, |broker| broker.epoch);
        let mut request = AlterPartitionRequest { broker_id: self.broker.0, broker_epoch, topics: Vec::new() };
        let mut proposals = Vec::new();
        let mut reports = Vec::new();
        for id in std::mem::take(&mut self.due) {
            if let Some(partition) = image.partition(id).filter(|partition| partition.awaits_log_of(self.broker)) {
                let Some(report) = log_report::report(self.broker, id, partition, replicas) else {
                    self.retries.insert((now + ALTER_PARTITION_RETRY, id));
                    continue;
                };
                push(&mut request, id, report);
                reports.push(id);
                continue;
            }

            if replicas.unopened.contains_key(&id)
                && let Some(handover) = hand_over_unopened(self.broker, id, image)
            {
                push(&mut request, id, handover);
            }

            let Some((data, sent)) = replicas.leaders.get_mut(&id).and_then(|leader| attempt(id, leader)) else {
                continue;
            };
            push(&mut request, id, data);
            proposals.push(sent);
        }
        if request.topics.is_empty() {
            return;
        }

        let ticket = self.next;
        self.next = Ticket(ticket.0 + 1);
        self.in_flight.insert(ticket, proposals);
        self.reports_in_flight.insert(ticket, reports);
        let asker = Asker::Partitions(ticket);
        let request = Box::new(ControllerRequest::AlterPartition(request));
        out.shards.push((ShardId::CONTROLLER, ShardMessage::ControllerRequest { asker, request, is_forwarded: false }));
    }
}

/// A leader's proposal, if it has one to send: a retry may be left over from an earlier one.
fn attempt(id: PartitionId, leader: &mut Leader) -> Option<(PartitionData, SentProposal)> {
    let proposal = leader.take_attempt()?;
    let leader_epoch = leader.state().leader_epoch;
    let partition_epoch = proposal.partition_epoch;

    let member = |(broker, epoch): (&BrokerId, &i64)| BrokerState { broker_id: broker.0, broker_epoch: *epoch };
    let mut data = PartitionData {
        partition_index: id.index.0,
        leader_epoch: leader_epoch.0,
        new_isr_with_epochs: proposal.isr.iter().map(member).collect(),
        partition_epoch: partition_epoch.0,
        is_synced: proposal.is_synced,
        ..PartitionData::default()
    };
    match proposal.repair {
        None => {}
        Some(Repair::HandOver(successor)) => data.successor = successor.0,
        Some(Repair::Evict(follower)) => data.evicted = follower.0,
    }

    Some((data, SentProposal { partition: id, leader_epoch, partition_epoch, is_repair: proposal.repair.is_some() }))
}

/// Names a successor, if `broker` leads a partition for whose log it has no space.
fn hand_over_unopened(broker: BrokerId, id: PartitionId, image: &Image) -> Option<PartitionData> {
    let successor = handover::successors(image, id, broker).next()?;
    let partition = image.partition(id)?;
    let member = |id: &BrokerId| Some(BrokerState { broker_id: id.0, broker_epoch: image.broker(*id)?.epoch });
    Some(PartitionData {
        partition_index: id.index.0,
        leader_epoch: partition.leader_epoch.0,
        new_isr_with_epochs: partition.isr.iter().map(member).collect::<Option<_>>()?,
        partition_epoch: partition.partition_epoch.0,
        successor: successor.0,
        ..PartitionData::default()
    })
}

/// Adds a partition to the request. Partitions must be added in sorted order.
fn push(request: &mut AlterPartitionRequest, id: PartitionId, data: PartitionData) {
    let topic_id = Uuid(id.topic.0);
    if request.topics.last().is_none_or(|last| last.topic_id != topic_id) {
        request.topics.push(TopicData { topic_id, ..TopicData::default() });
    }
    request.topics.last_mut().expect("pushed above, if it was not there").partitions.push(data);
}

/// The error code for one partition in the controller's response.
fn error_code_for(response: &AlterPartitionResponse, sent: SentProposal) -> ErrorCode {
    let id = sent.partition;
    let mut code = Some(response.error_code).filter(|code| *code != 0);
    for topic in response.topics.iter().filter(|topic| TopicId(topic.topic_id.0) == id.topic) {
        let result = topic.partitions.iter().find(|result| PartitionIndex(result.partition_index) == id.index);
        // A controller that does not know repairs accepts one without a change, so no metadata would end the wait.
        let is_ignored = |result: &PartitionResult| {
            sent.is_repair && result.error_code == 0 && result.partition_epoch == sent.partition_epoch.0
        };
        if code.is_none() && result.is_some_and(is_ignored) {
            return ErrorCode::OperationNotAttempted;
        }
        code = code.or(result.map(|result| result.error_code));
    }
    code.and_then(|code| ErrorCode::try_from(code).ok()).unwrap_or(ErrorCode::UnknownServerError)
}
