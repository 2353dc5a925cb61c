//! The producer's background task.
//!
//! Invariants:
//! * A record that has failed is never sent later.
//! * A consumer learns the outcome of its transaction before the caller does, and also if the call was cancelled.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use highwater_base::ids::CommandId;
use highwater_client_machine::{
    Event, Operation, OutgoingRecord, ProduceError, ProduceErrorReason, Produced, TransactionError, TransactionStep,
};
use highwater_wire::ErrorCode;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::RecordMetadata;
use super::settings::{PRODUCER, Settings};
use crate::typed::aborts::TransactionStatus;
use crate::typed::consumer::{Outcome, TransactionInput};
use crate::{Error, Session, SessionError};

pub(super) type Reply<T> = oneshot::Sender<Result<T, Error>>;

#[derive(Debug)]
pub(super) enum Request {
    Send(OutgoingRecord, Reply<RecordMetadata>, OwnedSemaphorePermit),
    Flush(Reply<()>),
    Transact(TransactionStep, Option<Box<TransactionInput>>, Reply<()>),
}

pub(super) struct Driver {
    settings: Settings,
    session: Session,
    status: Arc<TransactionStatus>,
    records: BTreeMap<CommandId, (Arc<str>, Reply<RecordMetadata>, OwnedSemaphorePermit)>,
    /// Each waits for the records before its id.
    flushes: VecDeque<(CommandId, Reply<()>)>,
    step: Option<Step>,
    /// The first error since the last flush.
    failure: Option<Error>,
}

/// The step of a transaction that is in progress.
struct Step {
    is_abort: bool,
    /// Why a commit was turned into an abort.
    abort_reason: Option<Error>,
    input: Option<Box<TransactionInput>>,
    reply: Reply<()>,
}

impl Driver {
    pub fn new(mut settings: Settings, status: Arc<TransactionStatus>) -> Result<Self, Error> {
        Ok(Self {
            session: settings.new_session()?,
            settings,
            status,
            records: BTreeMap::new(),
            flushes: VecDeque::new(),
            step: None,
            failure: None,
        })
    }

    pub async fn run(self, mut requests: mpsc::UnboundedReceiver<Request>) {
        let Err(error) = self.serve(&mut requests).await else { return };
        while let Some(request) = requests.recv().await {
            match request {
                Request::Send(_, reply, _) => _ = reply.send(Err(error.clone())),
                Request::Flush(reply) | Request::Transact(_, _, reply) => _ = reply.send(Err(error.clone())),
            }
        }
    }

    /// Runs until the producer is dropped and its work is done, or until it must be replaced.
    async fn serve(mut self, requests: &mut mpsc::UnboundedReceiver<Request>) -> Result<(), Error> {
        let mut is_open = true;
        while is_open || !self.records.is_empty() || self.step.is_some() {
            tokio::select! {
                // The next transaction's records wait for the step.
                request = requests.recv(), if is_open && self.step.is_none() => {
                    is_open = request.is_some();
                    self.submit(request.into_iter().chain(std::iter::from_fn(|| requests.try_recv().ok())));
                }
                event = self.session.next_event() => match event {
                    Ok(Event::RecordProduced { id, outcome }) => self.end_record(id, outcome),
                    Ok(Event::Transacted { outcome, .. }) => self.end_step(outcome.map_err(transaction_error)),
                    Ok(_) => {}
                    Err(error) => self.handle_session_error(error)?,
                },
            }

            let first = self.records.keys().next().copied();
            while let Some((_, reply)) = self.flushes.pop_front_if(|(id, _)| first.is_none_or(|first| first > *id)) {
                _ = reply.send(self.failure.take().map_or(Ok(()), Err));
            }
        }
        Ok(())
    }

    fn submit(&mut self, requests: impl Iterator<Item = Request>) {
        let mut operations = Vec::new();
        for request in requests {
            let id = self.session.next_id();
            match request {
                Request::Send(record, reply, permit) => {
                    self.records.insert(id, (Arc::clone(&record.topic), reply, permit));
                    operations.push(Operation::ProduceRecord { producer: PRODUCER, id, record });
                }
                Request::Flush(reply) => self.flushes.push_back((id, reply)),
                Request::Transact(step, input, reply) => {
                    let step = self.begin_step(step, input, reply);
                    operations.push(Operation::Transact { producer: PRODUCER, step });
                    break;
                }
            }
        }
        self.session.operate(operations);
    }

    /// Returns the step to take. It is decided only now, when the outcomes of all earlier steps are known.
    fn begin_step(
        &mut self,
        mut step: TransactionStep,
        input: Option<Box<TransactionInput>>,
        reply: Reply<()>,
    ) -> TransactionStep {
        let mut abort_reason = None;
        if let (TransactionStep::Commit(_), Some(input)) = (&step, &input) {
            match input.offsets(&self.status) {
                Ok(offsets) => step = TransactionStep::Commit(offsets),
                Err(reason) => {
                    step = TransactionStep::Abort;
                    abort_reason = Some(Error::Aborted(reason.to_string()));
                }
            }
        }
        self.step = Some(Step { is_abort: step == TransactionStep::Abort, abort_reason, input, reply });
        step
    }

    fn end_step(&mut self, outcome: Result<(), Error>) {
        let Some(Step { is_abort, abort_reason, input, reply }) = self.step.take() else { return };
        self.failure = None;

        let outcome = outcome.and(abort_reason.map_or(Ok(()), Err));
        if outcome.is_err() {
            self.status.note_abort();
        }
        if let Some(input) = input {
            input.end(match outcome {
                _ if is_abort => Outcome::Aborted,
                Ok(()) => Outcome::Committed,
                Err(Error::Aborted(_)) => Outcome::Aborted,
                Err(_) => Outcome::Unknown,
            });
        }
        _ = reply.send(outcome);
    }

    fn end_record(&mut self, id: CommandId, outcome: Result<Produced, ProduceError>) {
        let Some((topic, reply, _)) = self.records.remove(&id) else { return };
        let outcome = match outcome {
            Ok(Produced { partition, offset, .. }) => {
                Ok(RecordMetadata { partition: partition.0, offset: offset.map(|offset| offset.0) })
            }
            Err(error) => Err(produce_error(&topic, &error)),
        };
        if let Err(error) = &outcome {
            self.failure.get_or_insert_with(|| error.clone());
        }
        _ = reply.send(outcome);
    }

    /// Fails all that is pending and starts over, unless the producer waits for its brokers.
    fn handle_session_error(&mut self, error: SessionError) -> Result<(), Error> {
        if matches!(error, SessionError::NoBroker(_)) && self.settings.waits_for_brokers {
            return Ok(());
        }

        let error = Error::from(error);
        self.end_step(Err(error.clone()));
        for (_, reply, _) in std::mem::take(&mut self.records).into_values() {
            self.failure.get_or_insert_with(|| error.clone());
            _ = reply.send(Err(error.clone()));
        }
        for (_, reply) in self.flushes.drain(..) {
            _ = reply.send(Err(self.failure.take().unwrap_or_else(|| error.clone())));
        }

        // A new session would lose the open transaction.
        if self.settings.is_transactional() {
            return Err(error);
        }
        self.session = self.settings.new_session()?;
        Ok(())
    }
}

fn transaction_error(error: TransactionError) -> Error {
    match error {
        TransactionError::Aborted(reason) => Error::Aborted(reason),
        TransactionError::Failed(_) => Error::Unavailable(error.to_string()),
    }
}

fn produce_error(topic: &str, error: &ProduceError) -> Error {
    let about = format_args!("cannot produce to {topic}");
    match &error.reason {
        ProduceErrorReason::Refused { code, message } if !error.maybe_written => {
            Error::rejected(*code, about, Some(message))
        }
        ProduceErrorReason::NoSuchPartition { .. } => {
            Error::rejected(ErrorCode::UnknownTopicOrPartition, about, Some(&error.to_string()))
        }
        _ => Error::Unavailable(format!("{about}: {error}")),
    }
}
