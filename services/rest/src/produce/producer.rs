//! Produces the records of one request to one topic, and returns their outcomes in the order of the records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use highwater_base::ids::CommandId;
use highwater_base::limits::TOPIC_NAME_BYTES_MAX;
use highwater_client_machine::admin::{error_of, topics};
use highwater_client_machine::{Event, Operation, OutgoingRecord, ProduceError, ProduceErrorReason, Produced, Target};
use highwater_security::acl;
use highwater_wire::ErrorCode;
use highwater_wire::metadata::MetadataResponseTopic;

use crate::call::Call;
use crate::failure::Failure;
use crate::memory::{Budget, Reservation};
use crate::session::{Lease, PRODUCER};

/// The memory that a record takes beyond its bytes, until its outcome is reported.
const RECORD_COST: usize = 256;
/// The memory that a header takes beyond its name and value.
const HEADER_COST: usize = 64;
/// The most bytes of a record's error message, which may quote the record.
const MESSAGE_BYTES_MAX: usize = 1000;

/// The producer of one request's records. `T` is what the handler keeps about a record.
pub(super) struct Producer<T> {
    session: Lease,
    topic: Arc<str>,
    partition_count: usize,
    /// The records whose outcome is not taken yet. Their ids are consecutive.
    window: VecDeque<Entry<T>>,
    cost: usize,
    budget: Budget,
    reservation: Reservation,
    unsubmitted: Vec<Operation>,
}

struct Entry<T> {
    id: CommandId,
    cost: usize,
    /// What the handler keeps about the record, or why the record has failed.
    tag: Result<T, Failure>,
    produced: Option<Produced>,
}

impl<T> Producer<T> {
    /// Fails unless the path's topic exists and the caller may write to it. `missing_code` is the error code for a
    /// topic that does not exist.
    pub(super) async fn open(call: &Call, missing_code: u32) -> Result<Self, Failure> {
        let name = call.path("topic_name");
        let mut session = call.session()?;
        let topic = describe(&mut session, name).await?;
        let topic = topic.ok_or_else(|| Failure::new(missing_code, format_args!("Topic {name} does not exist.")))?;
        if topic.topic_authorized_operations & (1 << acl::Operation::Write.code()) == 0 {
            return Err(Failure::of_kafka(ErrorCode::TopicAuthorizationFailed, None));
        }

        let partition_count = topic.partitions.len();
        session.prepare_to_produce(name, topic.topic_id, partition_count);
        Ok(Self {
            session,
            topic: name.into(),
            partition_count,
            window: VecDeque::new(),
            cost: 0,
            budget: call.proxy.memory.produced.clone(),
            reservation: Reservation::default(),
            unsubmitted: Vec::new(),
        })
    }

    /// The topic's partition count when the request began.
    pub(super) fn partition_count(&self) -> usize {
        self.partition_count
    }

    /// About the bytes of memory that the records without a reported outcome take.
    pub(super) fn cost(&self) -> usize {
        self.cost
    }

    /// Fits the reservation to the records without a reported outcome, the `next` one, and `other_bytes`.
    pub(super) fn reserve(&mut self, next: Option<&OutgoingRecord>, other_bytes: usize) -> Result<(), Failure> {
        if self.try_reserve(next, other_bytes) { Ok(()) } else { Err(self.budget.reject()) }
    }

    /// Like [`reserve`](Self::reserve), for a request that continues in any case.
    pub(super) fn try_reserve(&mut self, next: Option<&OutgoingRecord>, other_bytes: usize) -> bool {
        // A record is both in its batch and in the request to its broker.
        let bytes = 2 * (self.cost + next.map_or(0, cost_of)) + other_bytes;
        self.budget.try_resize(&mut self.reservation, bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.window.is_empty()
    }

    /// Adds a record, whose topic is set here, or the failure that takes its place. Nothing is sent before
    /// [`submit`](Self::submit).
    pub(super) fn push(&mut self, prepared: Result<(OutgoingRecord, T), Failure>) {
        let id = self.session.next_id();
        let (cost, tag) = match prepared {
            Ok((record, tag)) => {
                let cost = cost_of(&record);
                let record = OutgoingRecord { topic: Arc::clone(&self.topic), ..record };
                self.unsubmitted.push(Operation::ProduceRecord { producer: PRODUCER, id, record });
                (cost, Ok(tag))
            }
            Err(failure) => {
                let failure = shorten(failure);
                (RECORD_COST + failure.message.len(), Err(failure))
            }
        };

        self.cost += cost;
        self.window.push_back(Entry { id, cost, tag, produced: None });
    }

    pub(super) fn submit(&mut self) {
        if !self.unsubmitted.is_empty() {
            self.session.submit(self.unsubmitted.drain(..));
        }
    }

    /// Drives the client, and takes note of every outcome that has arrived.
    pub(super) fn poll_outcomes(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(event) = self.session.poll_next(context) {
            self.complete(event);
        }
    }

    /// Waits for the outcomes of all submitted records, which the delivery timeout bounds.
    pub(super) async fn settle(&mut self) {
        while !self.session.is_settled() {
            let event = self.session.next().await;
            self.complete(event);
        }
    }

    /// The outcome of the oldest record, if it is known.
    pub(super) fn pop(&mut self) -> Option<Result<(Produced, T), Failure>> {
        let entry = self.window.pop_front_if(|entry| entry.tag.is_err() || entry.produced.is_some())?;
        self.cost -= entry.cost;
        Some(entry.tag.map(|tag| (entry.produced.expect("it has not failed"), tag)))
    }

    fn complete(&mut self, event: Event) {
        let Event::RecordProduced { id, outcome } = event else { return };
        let first = self.window.front().expect("a record stays until its outcome is known").id;
        let entry = &mut self.window[(id.0 - first.0) as usize];
        assert_eq!(entry.id, id, "ids are consecutive, or a record would get another's outcome");

        match outcome {
            Ok(produced) => entry.produced = Some(produced),
            Err(error) => entry.tag = Err(failure_of(&error)),
        }
    }
}

/// A topic as the caller sees it, or `None` if it does not exist.
async fn describe(session: &mut Lease, name: &str) -> Result<Option<MetadataResponseTopic>, Failure> {
    if name.len() > TOPIC_NAME_BYTES_MAX {
        return Ok(None);
    }

    let mut request = topics::describe([name]);
    request.include_topic_authorized_operations = true;
    let Some(topic) = session.call(Target::Any, request).await?.topics.pop() else { return Ok(None) };

    match error_of(topic.error_code) {
        None => Ok(Some(topic)),
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException) => Ok(None),
        Some(code) => Err(Failure::of_kafka(code, None)),
    }
}

fn cost_of(record: &OutgoingRecord) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(name, value)| HEADER_COST + name.len() + len(value)).sum();
    RECORD_COST + len(&record.key) + len(&record.value) + headers
}

fn failure_of(error: &ProduceError) -> Failure {
    let mut failure = shorten(match &error.reason {
        ProduceErrorReason::Refused { code, message } => Failure::of_kafka(*code, Some(message)),
        reason @ ProduceErrorReason::NoSuchPartition { .. } => Failure::new(40402, reason),
        reason @ (ProduceErrorReason::TimedOut { .. } | ProduceErrorReason::Unsupported(_)) => {
            Failure::new(503, reason)
        }
        reason @ ProduceErrorReason::BufferFull => Failure::new(413, reason),
    });
    if error.maybe_written {
        failure.message.push_str(". The outcome is unknown: the record may have been written.");
    }
    failure
}

/// Drops the middle of a long message, since its end often has the place of the error.
fn shorten(failure: Failure) -> Failure {
    let message = &failure.message;
    if message.len() <= MESSAGE_BYTES_MAX {
        return failure;
    }
    let head = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX / 2)];
    let tail = &message[message.ceil_char_boundary(message.len() - MESSAGE_BYTES_MAX / 2)..];
    Failure { message: format!("{head}…{tail}"), ..failure }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_outcome_says_that_the_record_may_have_been_written() {
        for maybe_written in [false, true] {
            let reason = ProduceErrorReason::TimedOut { last: "ü".repeat(5000) };
            let failure = failure_of(&ProduceError { reason, maybe_written });
            assert_eq!(failure.message.ends_with("the record may have been written."), maybe_written);
            assert!(failure.status == 503 && failure.message.len() < 1100, "{failure:?}");
        }
    }
}
