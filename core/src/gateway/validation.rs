//! Schema validation: holds back a produce request until every batch of it has a verdict.
//!
//! Invariant: the batches of one connection reach their partitions in request order. A produce request is therefore
//! also held while an earlier one of its connection is, even if its own topics validate nothing.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use highwater_wire::ErrorCode;
use highwater_wire::records::verify_crc;

use super::Gateway;
use super::call::CallId;
use super::work::Work;
use crate::ids::{ConnectionId, Ticket};
use crate::message::ProduceRejection;
use crate::metadata::validation::{ProducedBatch, RecordValidator, Verdict};
use crate::outbox::Outbox;
use crate::time::Now;

/// The validator of one shard, and the requests that are held.
#[derive(Default)]
pub(super) struct Validation {
    validator: Option<Arc<dyn RecordValidator>>,
    /// Oldest first, and never empty. They count as in progress, which bounds them.
    held: BTreeMap<ConnectionId, VecDeque<CallId>>,
}

impl Validation {
    pub(super) fn validate(&self, batch: &ProducedBatch) -> Verdict {
        self.validator.as_ref().map_or(Verdict::Unknown, |validator| validator.validate(batch))
    }

    pub(super) fn is_holding(&self, connection: ConnectionId) -> bool {
        self.held.contains_key(&connection)
    }

    pub(super) fn hold(&mut self, connection: ConnectionId, call: CallId) {
        self.held.entry(connection).or_default().push_back(call);
    }

    /// Forgets a connection that is gone.
    pub(super) fn close(&mut self, connection: ConnectionId) {
        self.held.remove(&connection);
    }
}

impl Gateway {
    /// Takes the validator for all later batches.
    pub fn set_validator(&mut self, validator: Arc<dyn RecordValidator>) {
        self.validation.validator = Some(validator);
    }

    /// Handles the response to a [`ValidationRequest`](crate::metadata::validation::ValidationRequest).
    pub fn handle_validated(&mut self, now: Now, ticket: Ticket, verdicts: Vec<Verdict>, out: &mut Outbox) {
        let Some(call) = self.tickets.call(ticket) else { return };
        self.advance(now, call, out, |work, context| work.as_produce().handle_verdicts(context, verdicts));
    }

    /// Sends on the held requests of a connection, up to the first that still waits for a verdict.
    pub(super) fn release(&mut self, now: Now, connection: ConnectionId, out: &mut Outbox) {
        let Some(mut held) = self.validation.held.remove(&connection) else { return };
        while let Some(id) = held.pop_front_if(|id| self.calls[id].work.deadline().is_none()) {
            self.advance(now, id, out, |work, context| work.as_produce().release(context));
        }
        if !held.is_empty() {
            self.validation.held.insert(connection, held);
        }
    }
}

impl Work {
    fn as_produce(&mut self) -> &mut super::produce::ProduceCall {
        let Self::Produce(call) = self else { unreachable!("only produce requests are validated") };
        call
    }
}

/// The error for a batch, unless it is valid.
pub(super) fn rejection(verdict: Verdict, batch: &[u8]) -> Option<ProduceRejection> {
    let (code, message, records) = match verdict {
        Verdict::Valid => return None,
        // A flipped bit must get the error that producers retry.
        Verdict::Invalid(_) if verify_crc(batch).is_err() => return Some(ErrorCode::CorruptMessage.into()),
        Verdict::Invalid(records) => {
            let first = records.first().expect("an invalid batch has an invalid record");
            let message = format!("record {} fails schema validation: {}", first.index, first.message);
            (ErrorCode::InvalidRecord, message, records)
        }
        Verdict::Unknown => {
            let message = "the schema registry is not available to validate the records; they were not written";
            (ErrorCode::RequestTimedOut, message.to_owned(), Vec::new())
        }
    };
    Some(ProduceRejection { code, message: Some(message), records, log_start_offset: None })
}
