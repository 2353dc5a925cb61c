//! Transaction coordinators, hosted by the leaders of `__transaction_state`.
//!
//! A call takes one of three paths:
//! * If its producer's previous transaction waits for markers, the call waits too. Kafka makes the producer retry
//!   instead.
//! * If it changes state, the commit of its record proves that no other broker coordinates.
//! * If it changes nothing, a leadership check must prove that. Otherwise a deposed coordinator could mistake the
//!   EndTxn of a transaction that it does not know for a retry of the last one that it knows, and acknowledge it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::{Coordinator, Coordinators, HostedCoordinators, respond};
use crate::config::TransactionConfig;
use crate::disk::FileSlice;
use crate::event::Event;
use crate::ids::{Offset, PartitionId, Ticket};
use crate::limits::{TRANSACTION_END_WAIT_MAX, TRANSACTION_WRITE_WAIT_MAX, UNCOMMITTED_DECISIONS_MAX};
use crate::message::ShardMessage;
use crate::metadata::{Image, TRANSACTIONS_TOPIC};
use crate::outbox::{Job, Outbox};
use crate::partition::LocalReplicas;
use crate::replicated::{Origin, StateMachine};
use crate::time::{Instant, Now, Reason};
use crate::txn::{KnownTransactions, TransactionalId, TxnCall, TxnCoordinator, TxnReply, TxnRequest, TxnResponse};

/// The calls that wait for markers.
#[derive(Default)]
pub(super) struct EarlyCalls {
    /// By number, so the oldest is first.
    calls: BTreeMap<u64, EarlyCall>,
    /// The numbers, by the decisions that they wait for.
    by_decision: BTreeSet<(PartitionId, Offset, u64)>,
    next: u64,
}

/// A call that arrived before the markers of its producer's previous transaction were written.
pub(crate) struct EarlyCall {
    partition: PartitionId,
    decision: Offset,
    deadline: Instant,
    incoming: (Origin, TxnRequest),
}

impl HostedCoordinators {
    /// Handles a request to the transaction coordinator of a partition.
    pub(crate) fn handle_txn_request(
        &mut self,
        now: Now,
        origin: Origin,
        partition: PartitionId,
        (id, call): (TransactionalId, TxnCall),
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        if self.lacks_partition_of(&call) {
            respond::<TxnCoordinator>(origin, Err(ErrorCode::CoordinatorLoadInProgress), out);
            return;
        }

        let decision = self.live_txn(partition).and_then(|machine| machine.decision_of(&id));
        let may_wait = self.early.calls.len() < UNCOMMITTED_DECISIONS_MAX && !self.is_stopping;
        let is_read_only = matches!(call, TxnCall::Look);
        let incoming = (origin, TxnRequest::Call(origin, id, call));
        match decision {
            _ if is_read_only => self.handle_call::<TxnCoordinator>(now, partition, incoming, false, replicas, out),
            Some(decision) if may_wait => self.early.push(EarlyCall {
                partition,
                decision,
                deadline: now.mono + TRANSACTION_END_WAIT_MAX,
                incoming,
            }),
            Some(_) | None => self.handle_txn_call(now, partition, incoming, replicas, out),
        }
    }

    /// Takes the calls that waited for the markers of a decision.
    pub(super) fn take_early_calls(&mut self, partition: PartitionId, decision: Offset) -> VecDeque<EarlyCall> {
        let EarlyCalls { calls, by_decision, .. } = &mut self.early;
        let waiting = by_decision.extract_if((partition, decision, 0)..=(partition, decision, u64::MAX), |_| true);
        waiting.map(|(.., number)| calls.remove(&number).expect("the index lists only waiting calls")).collect()
    }

    /// Takes the oldest call if its wait for markers has timed out.
    pub(crate) fn take_overdue_call(&mut self, now: Instant) -> Option<EarlyCall> {
        let (number, call) = self.early.calls.first_entry().filter(|first| first.get().deadline <= now)?.remove_entry();
        self.early.by_decision.remove(&(call.partition, call.decision, number));
        Some(call)
    }

    /// Handles a call that no longer waits for markers.
    pub(crate) fn resume_call(
        &mut self,
        now: Now,
        call: EarlyCall,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        self.handle_txn_call(now, call.partition, call.incoming, replicas, out);
    }

    /// Handles a call that waits for no markers.
    pub(crate) fn handle_txn_call(
        &mut self,
        now: Now,
        id: PartitionId,
        incoming: (Origin, TxnRequest),
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        if self.hold.applies_to(&incoming.1) {
            self.hold.calls.push_back((id, incoming));
            return;
        }

        // A call that appends nothing has no commit to prove that this broker still coordinates.
        let decision = self.live_txn(id).map(|machine| machine.decide(replicas.agreed_time(now), &incoming.1));
        if decision.is_some_and(|decision| decision.records.is_empty()) {
            return self.handle_confirmed_call::<TxnCoordinator>(now, id, incoming, false, replicas, out);
        }
        self.handle_call::<TxnCoordinator>(now, id, incoming, false, replicas, out);
    }

    /// Whether a call names a partition that is not in this shard's image yet. It would count as deleted, and get no
    /// marker.
    fn lacks_partition_of(&self, call: &TxnCall) -> bool {
        let (TxnCall::Verify { partitions, .. } | TxnCall::Add { partitions, bumps_epoch: true, .. }) = call else {
            return false;
        };
        self.image.as_ref().is_none_or(|image| partitions.iter().any(|name| image.partition_named(name).is_none()))
    }

    /// The transaction coordinator of a partition, if it has loaded its log.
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
        self.calls.first_key_value().map(|(_, call)| (call.deadline, "a call that waits for markers"))
    }

    /// Fails the calls of coordinators that end with NOT_COORDINATOR.
    pub(super) fn reject(&mut self, ends: impl Fn(PartitionId) -> bool, out: &mut Outbox) {
        self.by_decision.retain(|(partition, ..)| !ends(*partition));
        for (_, call) in self.calls.extract_if(.., |_, call| ends(call.partition)) {
            respond::<TxnCoordinator>(call.incoming.0, Err(ErrorCode::NotCoordinator), out);
        }
    }

    fn push(&mut self, call: EarlyCall) {
        self.by_decision.insert((call.partition, call.decision, self.next));
        self.calls.insert(self.next, call);
        self.next += 1;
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

    fn note_commit(all: &mut HostedCoordinators, id: PartitionId) {
        all.begin_deliveries(id);
    }

    fn hosted(all: &HostedCoordinators) -> &Coordinators<Self> {
        &all.transactions
    }

    fn hosted_mut(all: &mut HostedCoordinators) -> &mut Coordinators<Self> {
        &mut all.transactions
    }

    fn begin(config: &Arc<TransactionConfig>, _: Arc<Image>) -> Self {
        Self::new(**config)
    }

    fn timeout(_: &TransactionConfig) -> Duration {
        TRANSACTION_WRITE_WAIT_MAX
    }

    fn take_events(&mut self) -> Vec<Event> {
        self.take_events().into_iter().map(Event::from).collect()
    }

    fn read(view: &KnownTransactions, request: &TxnRequest) -> Option<TxnResponse> {
        matches!(request, TxnRequest::Call(_, _, TxnCall::Look)).then(|| Ok(TxnReply::Known(view.clone())))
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
