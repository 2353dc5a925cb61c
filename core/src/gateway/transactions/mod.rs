//! Requests to transaction coordinators: one message per transactional id, with the results in request order.
//!
//! Sources: KIP-98, KIP-588 (PRODUCER_FENCED), KIP-890.

mod adding;
mod listing;
mod partitions;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::list_groups::Coverage;
use highwater_wire::records::ControlType;
use highwater_wire::{
    AddOffsetsToTxnResponse, AnyResponse, EndTxnRequest, EndTxnResponse, ErrorCode, InitProducerIdRequest,
    InitProducerIdResponse, ListTransactionsRequest,
};
pub(super) use partitions::{MarkersCall, ProducersCall};

use super::call::Context;
use super::gather::Gather;
use super::producer_ids;
use crate::controller::ControllerResponse;
use crate::ids::{Producer, ProducerId, Ticket};
use crate::metadata::{TRANSACTIONS_TOPIC, coordinator_partition};
use crate::txn::{TxnCall, TxnReply, TxnResponse, TxnState};

/// The first version of InitProducerId that knows PRODUCER_FENCED.
const INIT_FENCED_VERSION: i16 = 4;

/// The first version of AddPartitionsToTxn, AddOffsetsToTxn and EndTxn that knows PRODUCER_FENCED.
const FENCED_VERSION: i16 = 2;

/// The first version of EndTxn that is answered with a new epoch.
const BUMPING_VERSION: i16 = 5;

/// A request in progress.
pub(super) struct TransactionsCall {
    asked: Asked,
    answers: Gather<TxnResponse>,
    awaits_producer_id: bool,
}

/// What must be kept of the request.
enum Asked {
    Init(InitProducerIdRequest),
    End(EndTxnRequest),
    AddPartitions(Vec<adding::Adding>),
    AddOffsets,
    Describe(Vec<String>),
    List(ListTransactionsRequest, Option<Coverage>),
}

impl TransactionsCall {
    /// Gives a producer its id and epoch. One without a transactional id needs no coordinator.
    pub(super) fn init(context: &mut Context<'_>, request: InitProducerIdRequest) -> Self {
        let timeouts = 1..=context.config.transactions.timeout_ms_max;
        let allowed = match &request.transactional_id {
            Some(id) => context.require(Operation::Write, Resource::transactional_id(id)),
            None if context.may_write_somewhere() => Ok(()),
            None => context.require(Operation::IdempotentWrite, Resource::CLUSTER),
        };

        let rejection = match request.transactional_id.as_deref() {
            _ if allowed.is_err() => allowed.err(),
            // The producer id and the epoch must be given together.
            _ if (request.producer_id == -1) != (request.producer_epoch == -1) => Some(ErrorCode::InvalidRequest),
            Some("") => Some(ErrorCode::InvalidRequest),
            Some(_) if !timeouts.contains(&request.transaction_timeout_ms) => {
                Some(ErrorCode::InvalidTransactionTimeout)
            }
            Some(_) | None => None,
        };

        let mut call = Self::new(Asked::Init(request), 1);
        match rejection {
            Some(code) => call.answers.set(0, Err(code)),
            None => call.take_producer_id(context),
        }
        call
    }

    /// Commits or aborts.
    pub(super) fn end_transaction(context: &mut Context<'_>, request: EndTxnRequest) -> Self {
        let needs_id = context.version >= BUMPING_VERSION && request.producer_epoch >= TxnState::EPOCH_MAX.0;
        let allowed = context.require(Operation::Write, Resource::transactional_id(&request.transactional_id));
        let mut call = Self::new(Asked::End(request), 1);
        if needs_id && allowed.is_ok() {
            call.take_producer_id(context)
        } else {
            call.ask_coordinator(context, allowed.map(|()| None))
        }
        call
    }

    /// Takes a block of producer ids.
    pub(super) fn handle_controller(&mut self, context: &mut Context<'_>, response: ControllerResponse) {
        self.awaits_producer_id = false;
        let spare = producer_ids::take_from_block(context, response);
        self.ask_coordinator(context, spare.map(Some));
    }

    /// Handles the response of one coordinator.
    pub(super) fn place(&mut self, ticket: Ticket, response: TxnResponse) {
        self.answers.place(ticket, vec![response]);
    }

    /// Whether every coordinator has responded.
    pub(super) fn is_complete(&self) -> bool {
        !self.awaits_producer_id && self.answers.is_complete()
    }

    /// Whether a coordinator has been asked to start a producer, which aborts its predecessor's transaction.
    pub(super) fn may_fence(&self) -> bool {
        matches!(self.asked, Asked::Init(_)) && !self.awaits_producer_id
    }

    /// The transactional id for which it starts a producer, if it does.
    pub(super) fn initialized_id(&self) -> Option<&str> {
        if let Asked::Init(request) = &self.asked { request.transactional_id.as_deref() } else { None }
    }

    /// The response to a complete request.
    pub(super) fn end(self, context: &mut Context<'_>) -> AnyResponse {
        // Versions before KIP-588 do not know PRODUCER_FENCED.
        let knows_fenced =
            context.version >= if matches!(self.asked, Asked::Init(_)) { INIT_FENCED_VERSION } else { FENCED_VERSION };
        let known = |code| {
            if code == ErrorCode::ProducerFenced && !knows_fenced { ErrorCode::InvalidProducerEpoch } else { code }
        };
        let answers: Vec<_> = self.answers.finish().into_iter().map(|answer| answer.map_err(known)).collect();

        let (error, producer) = match answers.first() {
            Some(Ok(TxnReply::Producer(producer))) => (ErrorCode::None, *producer),
            Some(Ok(TxnReply::Aborting)) => (ErrorCode::ConcurrentTransactions, Producer::NONE),
            Some(Err(code)) => (*code, Producer::NONE),
            Some(Ok(_)) | None => (ErrorCode::None, Producer::NONE),
        };
        let error_code = error.code();
        let producer_id = producer.id.0;
        let producer_epoch = producer.epoch.0;

        match self.asked {
            Asked::Init(request) => {
                if let (Some(id), [Ok(TxnReply::Aborting)]) = (&request.transactional_id, &answers[..]) {
                    super::audit::report_fencing(context, id);
                }
                InitProducerIdResponse { error_code, producer_id, producer_epoch, ..Default::default() }.into()
            }
            Asked::End(_) => EndTxnResponse { error_code, producer_id, producer_epoch, ..Default::default() }.into(),
            Asked::AddOffsets => AddOffsetsToTxnResponse { error_code, ..Default::default() }.into(),
            Asked::AddPartitions(asked) => adding::added(asked, &answers, context.version).into(),
            Asked::Describe(ids) => listing::described(context, ids, &answers).into(),
            Asked::List(request, coverage) => listing::listed(context, &request, coverage, &answers).into(),
        }
    }

    fn new(asked: Asked, asks: usize) -> Self {
        Self { asked, answers: Gather::new(asks), awaits_producer_id: false }
    }

    fn take_producer_id(&mut self, context: &mut Context<'_>) {
        match producer_ids::take(context) {
            Some(spare) => self.ask_coordinator(context, spare.map(Some)),
            None => self.awaits_producer_id = true,
        }
    }

    /// Asks the coordinator, with the unused producer id that it may need: deciding cannot wait for the controller.
    fn ask_coordinator(&mut self, context: &mut Context<'_>, spare: Result<Option<ProducerId>, ErrorCode>) {
        let (id, call) = match (&self.asked, spare) {
            (_, Err(code)) => return self.answers.set(0, Err(code)),
            (Asked::Init(request), Ok(Some(spare))) => {
                let Some(id) = &request.transactional_id else {
                    return self.answers.set(0, Ok(TxnReply::Producer(Producer::new(spare.0, 0))));
                };
                let current = Some(Producer::new(request.producer_id, request.producer_epoch))
                    .filter(|current| *current != Producer::NONE);
                (id, TxnCall::Init { timeout_ms: request.transaction_timeout_ms, current, spare })
            }
            (Asked::End(request), Ok(spare)) => {
                let producer = Producer::new(request.producer_id, request.producer_epoch);
                let control = ControlType::of(request.committed);
                (
                    &request.transactional_id,
                    TxnCall::End { producer, control, bumps_epoch: context.version >= BUMPING_VERSION, spare },
                )
            }
            (_, Ok(_)) => unreachable!("no other request takes a producer id"),
        };

        ask(&mut self.answers, 0, context, id, call);
    }
}

/// Asks the coordinator of a transactional id for the response at `index`.
fn ask(answers: &mut Gather<TxnResponse>, index: usize, context: &mut Context<'_>, id: &str, call: TxnCall) {
    let partition = coordinator_partition(context.image, TRANSACTIONS_TOPIC, id);
    match partition.filter(|partition| !context.unconfirmed.contains(*partition)) {
        _ if id.is_empty() => answers.set(index, Err(ErrorCode::InvalidRequest)),
        Some(partition) => answers.expect(context.ask_txn(partition, id, call), vec![index]),
        None => answers.set(index, Err(ErrorCode::NotCoordinator)),
    }
}
