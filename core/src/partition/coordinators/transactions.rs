//! Coordinators of transactions, hosted by the leaders of `__transaction_state`.
//!
//! A call takes one of three ways:
//! * If its producer's last transaction waits for markers, so does the call. Kafka would have the producer come back after a pause.
//! * If it changes something, the commit of its record shows that no other broker coordinates.
//! * If it changes nothing, a roll call must show that. Otherwise a deposed coordinator could take the EndTxn of a transaction that it
//!   has never heard of for a repetition of the last one that it knows, and confirm it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::{AllCoordinators, Coordinator, Coordinators, answer};
use crate::config::TransactionConfig;
use crate::disk::FileSlice;
use crate::event::Event;
use crate::ids::{Offset, PartitionId, Ticket};
use crate::limits::{TRANSACTION_END_WAIT_MAX, TRANSACTION_WRITE_WAIT_MAX, UNCOMMITTED_DECISIONS_MAX};
use crate::message::ShardMessage;
use crate::metadata::{Image, TRANSACTIONS_TOPIC};
use crate::outbox::{Job, Outbox};
use crate::partition::Partitions;
use crate::replicated::{Origin, StateMachine};
use crate::time::{Instant, Now, Reason};
use crate::txn::{KnownTransactions, TransactionalId, TxnAnswer, TxnCall, TxnCoordinator, TxnRequest, TxnResponse};

/// The calls that wait for markers, the oldest first.
#[derive(Default)]
pub(super) struct EarlyCalls(VecDeque<EarlyCall>);

struct EarlyCall {
    partition: PartitionId,
    decision: Offset,
    deadline: Instant,
    asked: (Origin, TxnRequest),
}

impl Partitions {
    /// Takes a request to the coordinator of transactions in one partition.
    pub fn handle_txn_request(
        &mut self,
        now: Now,
        origin: Origin,
        partition: PartitionId,
        (id, call): (TransactionalId, TxnCall),
        out: &mut Outbox,
    ) {
        if self.lacks_partition_of(&call) {
            return answer::<TxnCoordinator>(origin, Err(ErrorCode::CoordinatorLoadInProgress), out);
        }
        let decision = self.coordinators.live_txn(partition).and_then(|machine| machine.decision_of(&id));
        let may_wait = self.coordinators.early.0.len() < UNCOMMITTED_DECISIONS_MAX && !self.is_stopping();
        let only_looks = matches!(call, TxnCall::Look);
        let asked = (origin, TxnRequest::Call(origin, id, call));
        match decision {
            _ if only_looks => self.ask_coordinator::<TxnCoordinator>(now, partition, asked, false, out),
            Some(decision) if may_wait => self.coordinators.early.0.push_back(EarlyCall {
                partition,
                decision,
                deadline: now.mono + TRANSACTION_END_WAIT_MAX,
                asked,
            }),
            Some(_) | None => self.ask_txn(now, partition, asked, out),
        }
    }

    /// Passes on the calls that have waited for the markers of a decision.
    pub(super) fn release_early_calls(&mut self, now: Now, partition: PartitionId, decision: Offset, out: &mut Outbox) {
        for call in self.coordinators.early.take(|call| (call.partition, call.decision) == (partition, decision)) {
            self.ask_txn(now, partition, call.asked, out);
        }
    }

    /// Passes on those that have waited for too long.
    pub(super) fn give_up_early_calls(&mut self, now: Now, out: &mut Outbox) {
        while let Some(call) = self.coordinators.early.0.pop_front_if(|call| call.deadline <= now.mono) {
            self.ask_txn(now, call.partition, call.asked, out);
        }
    }

    fn ask_txn(&mut self, now: Now, id: PartitionId, asked: (Origin, TxnRequest), out: &mut Outbox) {
        let decision = self.coordinators.live_txn(id).map(|machine| machine.decide(self.clocks.agreed(now), &asked.1));
        match decision.is_some_and(|decision| decision.records.is_empty()) {
            true => self.ask_confirmed::<TxnCoordinator>(now, id, asked, false, out),
            false => self.ask_coordinator::<TxnCoordinator>(now, id, asked, false, out),
        }
    }

    /// Whether a leader asks for a partition that this shard has not heard of yet. It would count as deleted, and get no marker.
    fn lacks_partition_of(&self, call: &TxnCall) -> bool {
        let (TxnCall::Verify { partitions, .. } | TxnCall::Add { partitions, bumps_epoch: true, .. }) = call else {
            return false;
        };
        self.image.as_ref().is_none_or(|image| partitions.iter().any(|name| image.partition_named(name).is_none()))
    }
}

impl AllCoordinators {
    /// The coordinator of transactions in a partition, if it has read its log.
    pub(super) fn live_txn(&self, id: PartitionId) -> Option<&TxnCoordinator> {
        self.transactions
            .by_partition
            .get(&id)
            .filter(|hosting| hosting.is_live())
            .map(|hosting| hosting.hosted.machine())
    }
}

impl EarlyCalls {
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.0.front().map(|call| (call.deadline, "a call that waits for markers"))
    }

    /// Has the clients of coordinators that end look for the next.
    pub(super) fn refuse(&mut self, ends: impl Fn(PartitionId) -> bool, out: &mut Outbox) {
        for call in self.take(|call| ends(call.partition)) {
            answer::<TxnCoordinator>(call.asked.0, Err(ErrorCode::NotCoordinator), out);
        }
    }

    fn take(&mut self, is_meant: impl Fn(&EarlyCall) -> bool) -> VecDeque<EarlyCall> {
        let (taken, left) = self.0.drain(..).partition(is_meant);
        self.0 = left;
        taken
    }
}

impl Coordinator for TxnCoordinator {
    type Config = TransactionConfig;

    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const TIMEOUT: TxnRequest = TxnRequest::Timeout;
    const LOADED: TxnRequest = TxnRequest::Loaded;

    fn image(_: Arc<Image>) -> Option<TxnRequest> {
        None
    }

    fn note_commit(all: &mut AllCoordinators, id: PartitionId) {
        all.begin_deliveries(id);
    }

    fn hosted(all: &AllCoordinators) -> &Coordinators<Self> {
        &all.transactions
    }

    fn hosted_mut(all: &mut AllCoordinators) -> &mut Coordinators<Self> {
        &mut all.transactions
    }

    fn begin(config: &Arc<TransactionConfig>, _: Arc<Image>) -> Self {
        Self::new(**config)
    }

    fn patience(_: &TransactionConfig) -> Duration {
        TRANSACTION_WRITE_WAIT_MAX
    }

    fn take_events(&mut self) -> Vec<Event> {
        self.take_events().into_iter().map(Event::from).collect()
    }

    fn read(view: &KnownTransactions, request: &TxnRequest) -> Option<TxnResponse> {
        matches!(request, TxnRequest::Call(_, _, TxnCall::Look)).then(|| Ok(TxnAnswer::Known(view.clone())))
    }

    fn error_response(_: &TxnRequest, error: ErrorCode) -> TxnResponse {
        Err(error)
    }

    fn message(ticket: Ticket, response: TxnResponse) -> ShardMessage {
        ShardMessage::TxnResponse { ticket, response }
    }

    fn load(slices: Vec<FileSlice>) -> Job {
        Job::LoadTransactions(slices)
    }

    fn check(&self) {
        self.check();
    }
}
