//! DescribeTransactions and ListTransactions (KIP-664).

use std::collections::BTreeSet;

use highwater_security::acl::{Operation, Resource};
use highwater_wire::describe_transactions::{TopicData, TransactionState};
use highwater_wire::list_groups::Coverage;
use highwater_wire::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ErrorCode, ListTransactionsRequest,
    ListTransactionsResponse, list_transactions,
};

use super::{Asked, TransactionsCall, ask};
use crate::gateway::call::Context;
use crate::gateway::foreign_text::make_utf8;
use crate::gateway::gather::Gather;
use crate::metadata::TRANSACTIONS_TOPIC;
use crate::pattern::{Alphabet, Pattern};
use crate::txn::{KnownTransactions, Status, TxnCall, TxnReply, TxnResponse, TxnState};

/// States that Kafka has names for, and never lists.
const PASSING_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl TransactionsCall {
    /// Describes transactional ids, each once.
    pub(in crate::gateway) fn describe(context: &mut Context<'_>, request: DescribeTransactionsRequest) -> Self {
        let mut ids = request.transactional_ids;
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(id.clone()));
        let mut answers = Gather::new(ids.len());
        for (index, id) in ids.iter().enumerate() {
            match context.require(Operation::Describe, Resource::transactional_id(id)) {
                Ok(()) => ask(&mut answers, index, context, id, TxnCall::Look),
                Err(code) => answers.set(index, Err(code)),
            }
        }
        Self { asked: Asked::Describe(ids), answers, awaits_producer_id: false }
    }

    /// Lists the ids of every coordinator that is here.
    pub(in crate::gateway) fn list(context: &mut Context<'_>, request: ListTransactionsRequest) -> Self {
        let here = context.led_here(TRANSACTIONS_TOPIC);
        let coverage = request.wants_coverage.then(|| context.coverage(TRANSACTIONS_TOPIC));
        let mut call = Self::new(Asked::List(request, coverage), here.len());
        for (index, partition) in here.into_iter().enumerate() {
            call.answers.expect(context.ask_txn(partition, "", TxnCall::Look), vec![index]);
        }
        call
    }
}

pub(super) fn described(
    context: &Context<'_>,
    ids: Vec<String>,
    answers: &[TxnResponse],
) -> DescribeTransactionsResponse {
    let may_see = |(topic, _): &(String, Vec<i32>)| context.may(Operation::Describe, Resource::topic(topic));
    let states = ids.into_iter().zip(answers).map(|(transactional_id, answer)| {
        match known(answer).and_then(|known| known.get(&transactional_id).ok_or(ErrorCode::TransactionalIdNotFound)) {
            Ok(state) => TransactionState {
                error_code: ErrorCode::None.code(),
                transactional_id,
                transaction_state: state.status.name().to_owned(),
                transaction_timeout_ms: state.timeout_ms,
                transaction_start_time_ms: state.began.0,
                producer_id: state.producer.id.0,
                producer_epoch: state.producer.epoch.0,
                topics: state
                    .partitions
                    .topics()
                    .filter(may_see)
                    .map(|(topic, partitions)| TopicData { topic, partitions })
                    .collect(),
            },
            Err(code) => TransactionState { error_code: code.code(), transactional_id, ..Default::default() },
        }
    });
    DescribeTransactionsResponse { transaction_states: states.collect(), ..Default::default() }
}

pub(super) fn listed(
    context: &Context<'_>,
    request: &ListTransactionsRequest,
    coverage: Option<Coverage>,
    answers: &[TxnResponse],
) -> ListTransactionsResponse {
    let is_state = |name: &str| Status::ALL.map(Status::name).contains(&name) || PASSING_STATES.contains(&name);
    let unknown: BTreeSet<_> = request.state_filters.iter().filter(|name| !is_state(name)).cloned().collect();
    match select(context, request, answers) {
        Ok(transaction_states) => ListTransactionsResponse {
            transaction_states,
            unknown_state_filters: unknown.into_iter().collect(),
            may_omit_producers: request.wants_coverage && may_omit_producers(context, request, answers),
            coverage,
            ..Default::default()
        },
        Err(code) => ListTransactionsResponse { error_code: code.code(), ..Default::default() },
    }
}

fn select(
    context: &Context<'_>,
    request: &ListTransactionsRequest,
    answers: &[TxnResponse],
) -> Result<Vec<list_transactions::TransactionState>, ErrorCode> {
    // This is the only error after which clients retry.
    let all: Vec<_> =
        answers.iter().map(known).collect::<Result<_, _>>().map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;

    let states: BTreeSet<_> = request.state_filters.iter().map(String::as_str).collect();
    let producers: BTreeSet<_> = request.producer_id_filters.iter().collect();
    let passes = |state: &TxnState| {
        (states.is_empty() || states.contains(state.status.name()))
            && (producers.is_empty() || producers.contains(&state.producer.id.0))
            && (request.duration_filter < 0
                || context.now.wall.0.saturating_sub(state.began.0) > request.duration_filter)
    };

    let found = all
        .into_iter()
        .flat_map(KnownTransactions::iter)
        .filter(|(id, state)| passes(state) && context.may(Operation::Describe, Resource::transactional_id(id)));
    let rows = found.map(|(id, state)| list_transactions::TransactionState {
        transactional_id: id.to_string(),
        producer_id: state.producer.id.0,
        transaction_state: state.status.name().to_owned(),
    });

    let mut rows: Vec<_> = match request.transactional_id_pattern.as_deref() {
        None | Some("") => rows.collect(),
        Some(pattern) => Pattern::compile(pattern, Alphabet::Unicode)
            .map_err(|_| ErrorCode::InvalidRegularExpression)?
            .select(rows, |row| &row.transactional_id)?,
    };
    // Only Highwater's clients ask for the coverage. They need the exact ids to describe the transactions.
    if !request.wants_coverage {
        make_utf8(rows.iter_mut().map(|row| &mut row.transactional_id));
    }
    Ok(rows)
}

/// A caller who may not describe the cluster always gets true, and so learns nothing about the producers of others.
fn may_omit_producers(context: &Context<'_>, request: &ListTransactionsRequest, answers: &[TxnResponse]) -> bool {
    if !context.may(Operation::Describe, Resource::CLUSTER) {
        return true;
    }

    let producers: BTreeSet<_> = request.producer_id_filters.iter().collect();
    let mut all = answers.iter().flat_map(known).flat_map(KnownTransactions::iter);
    all.any(|(id, state)| {
        producers.contains(&state.producer.id.0) && !context.may(Operation::Describe, Resource::transactional_id(id))
    })
}

fn known(answer: &TxnResponse) -> Result<&KnownTransactions, ErrorCode> {
    match answer {
        Ok(TxnReply::Known(known)) => Ok(known),
        Ok(other) => unreachable!("not an answer to what was asked: {other:?}"),
        Err(code) => Err(*code),
    }
}
