//! The transactions of one transactional id. One is always open, with the records produced since the last one ended.
//!
//! Invariants:
//! * A commit is requested only when every record and offset of the transaction is acknowledged.
//! * [`TransactionError::Aborted`] is reported only for a transaction that can never be committed.
//! * After a request without a response, the next transaction has a new epoch. Otherwise a delayed EndTxn could end it
//!   prematurely (KAFKA-17754).
//!
//! Sources: KIP-98, KIP-360, KIP-447, KIP-890.

mod requests;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Offset, Producer, TopicId};
use highwater_base::time::Instant;
use highwater_wire::ErrorCode;
use highwater_wire::records::ControlType;

use self::requests::{Question, Reply, Role};
use super::metadata::Metadata;
use super::network::{Backoff, Network};
use super::operation::ProducerHandle;
use super::producer::{Producer as Records, Settled};
use super::purpose::{ProducerPurpose, Purpose};
use super::wake::Wake;
use super::{Answer, ClientConfig, Outbox, ProduceErrorReason, TopicPartition, TransactionalConfig};

/// An operation of a transactional client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionStep {
    /// Fence earlier producers with this id and end their open transaction. Required before the first record.
    Start,
    /// Commit the records produced since the last step, optionally with a group's offsets.
    Commit(Option<GroupOffsets>),
    /// Abort them.
    Abort,
}

/// Consumer offsets to commit as part of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffsets {
    /// The group.
    pub group: String,
    /// The member id; empty for a consumer that assigns its partitions itself.
    pub member_id: String,
    /// The member's generation or epoch; -1 for such a consumer.
    pub generation: i32,
    /// The first unprocessed offset of each partition.
    pub offsets: BTreeMap<TopicPartition, Offset>,
    /// The ids of their topics, from [`position_topic_id`](crate::Client::position_topic_id). With an id for each, and
    /// a coordinator that has TxnOffsetCommit v6, the transaction is aborted if a topic was created again.
    pub topic_ids: BTreeMap<String, TopicId>,
}

/// The reason why a step failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The transaction was aborted instead. The next one is open.
    #[error("the transaction was aborted: {0}")]
    Aborted(String),
    /// The client was fenced or has given up, and must be replaced. A requested commit may still have succeeded.
    #[error("the transactional producer has failed: {0}")]
    Failed(String),
}

#[derive(Debug)]
pub(super) struct Transactions {
    handle: ProducerHandle,
    /// Outcomes of steps that the owner has yet to report.
    pub outcomes: Vec<Result<(), TransactionError>>,
    /// The first rejection by a coordinator in the transaction that ended last.
    pub last_rejection: Option<ErrorCode>,
    config: TransactionalConfig,
    patience: Duration,
    backoff: Backoff,
    producer: Producer,
    phase: Phase,
    /// What the user waits for, and until when.
    step: Option<(TransactionStep, Instant)>,
    open: Open,
    coordinators: BTreeMap<Role, BrokerId>,
    asked: Option<Question>,
    failures: u32,
    last_failure: String,
    retry_at: Instant,
}

/// What has happened in the open transaction.
#[derive(Debug, Default)]
struct Open {
    /// Whether its coordinator may know of it.
    has_begun: bool,
    /// Why it cannot be committed.
    doom: Option<String>,
    /// The first error with which a coordinator has rejected a request of it.
    rejection: Option<ErrorCode>,
    /// Whether a request of it may still be on its way.
    is_loose: bool,
    /// What its offsets are stored with.
    metadata: BTreeMap<TopicPartition, String>,
}

#[derive(Debug, PartialEq)]
enum Phase {
    Unstarted,
    Writing,
    /// This request is retried until it has a response.
    Asking(Question),
    Failed(String),
}

impl Transactions {
    /// `None` if the producer has no transactional id.
    pub fn new(config: &ClientConfig, handle: ProducerHandle) -> Option<Self> {
        Some(Self {
            handle,
            outcomes: Vec::new(),
            last_rejection: None,
            config: config.producer.transactional.clone()?,
            patience: config.call_timeout,
            backoff: Backoff::new(config, 6),
            producer: Producer::NONE,
            phase: Phase::Unstarted,
            step: None,
            open: Open::default(),
            coordinators: BTreeMap::new(),
            asked: None,
            failures: 0,
            last_failure: String::new(),
            retry_at: Instant::default(),
        })
    }

    pub fn takes_records(&self) -> bool {
        self.phase == Phase::Writing && self.step.is_none()
    }

    pub fn annotate(&mut self, metadata: BTreeMap<TopicPartition, String>) {
        if self.takes_records() {
            self.open.metadata = metadata;
        }
    }

    pub fn begin_step(&mut self, now: Instant, step: TransactionStep) {
        match (&self.phase, &step) {
            (Phase::Failed(reason), _) => return self.outcomes.push(refusal(reason)),
            (Phase::Unstarted, TransactionStep::Start) => self.phase = Phase::Asking(Question::Init),
            (_, TransactionStep::Commit(_) | TransactionStep::Abort) if self.takes_records() => {}
            _ => {
                let reason = "invalid transaction step: start once, then commit or abort one transaction at a time";
                return self.outcomes.push(refusal(reason));
            }
        }
        self.step = Some((step, now + self.patience));
    }

    /// Records the outcome of records.
    pub fn note_records(&mut self, settled: &[Settled]) {
        for Settled { outcome, .. } in settled.iter().filter(|_| self.phase == Phase::Writing) {
            self.open.has_begun = true;
            if let Err(error) = outcome {
                self.open.doom.get_or_insert_with(|| error.reason.to_string());
            }
        }
    }

    /// Sends the request that is due. Returns whether it has failed any records.
    pub fn maybe_send(
        &mut self,
        now: Instant,
        records: &mut Records,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) -> bool {
        match self.step {
            Some((_, deadline)) if deadline <= now => {
                self.fail(format!("no response in time; last error: {}", self.last_failure))
            }
            Some((_, deadline)) => wake.at(deadline),
            None => {}
        }
        if self.give_up_records(records) {
            return true;
        }
        wake.at(self.retry_at);
        if self.asked.is_none()
            && self.retry_at <= now
            && let Some(question) = self.next_question(records)
            && let Err(reason) = self.ask(now, question, metadata, network, out)
        {
            self.fail(reason);
        }
        false
    }

    pub fn on_answer(&mut self, now: Instant, answer: &Answer, records: &mut Records, metadata: &mut Metadata) {
        let Some(question) = self.asked.take() else { return };
        match question.parse_reply(answer) {
            Ok(heard) => self.go_on(question, heard, records),
            Err(code @ (ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)) => {
                self.forget_coordinators();
                self.back_off(now, code.name());
            }
            // The topic may have been deleted, or recreated with fewer partitions. No produce response will reveal
            // that, since a partition's batches wait until it is added.
            Err(code @ ErrorCode::UnknownTopicOrPartition) if matches!(question, Question::AddPartitions(_)) => {
                metadata.refresh();
                self.back_off(now, code.name());
            }
            // The offsets belong to a deleted topic, so no retry can succeed.
            Err(code @ ErrorCode::UnknownTopicId) => self.handle_rejection(&question, code),
            Err(code) if code.retriable() => self.back_off(now, code.name()),
            Err(code) => self.handle_rejection(&question, code),
        }
    }

    pub fn on_lost(&mut self, now: Instant, reason: &str) {
        (self.asked, self.open.is_loose) = (None, true);
        self.forget_coordinators();
        self.back_off(now, reason);
    }

    pub fn forget_coordinators(&mut self) {
        self.coordinators.clear();
    }

    /// Forgets coordinators that are not among the brokers. No connection to them would be tried, so none would fail.
    pub fn on_metadata(&mut self, metadata: &Metadata) {
        self.coordinators.retain(|_, broker| metadata.brokers().contains_key(broker));
    }

    /// Records of a transaction that cannot be committed need not be sent.
    fn give_up_records(&self, records: &mut Records) -> bool {
        let (Some(reason), before) = (&self.open.doom, records.buffered_bytes()) else { return false };
        records
            .fail_all(&ProduceErrorReason::Refused { code: ErrorCode::TransactionAbortable, message: reason.clone() });
        records.buffered_bytes() < before
    }

    fn next_question(&mut self, records: &mut Records) -> Option<Question> {
        if self.phase == Phase::Writing {
            if records.buffered_bytes() > 0 {
                return Some(records.unadded()).filter(|unadded| !unadded.is_empty()).map(Question::AddPartitions);
            }
            self.phase = Phase::Asking(match &self.step.as_ref()?.0 {
                // The coordinator may not know the transaction, and would reject the abort. An epoch bump aborts it
                // too.
                _ if self.open.doom.is_some() && !self.config.bumps_epochs && !records.has_added() => Question::Init,
                _ if self.open.doom.is_some() => Question::End(ControlType::Abort),
                TransactionStep::Commit(Some(offsets)) if !offsets.offsets.is_empty() => match self.config.bumps_epochs
                {
                    true => Question::CommitOffsets(offsets.clone()),
                    false => Question::AddOffsets(offsets.clone()),
                },
                _ if !self.open.has_begun => {
                    self.finish(records);
                    return None;
                }
                step => Question::End(ControlType::of(*step != TransactionStep::Abort)),
            });
        }
        let Phase::Asking(question) = &self.phase else { return None };
        Some(question.clone())
    }

    /// Sends a request to its coordinator, or looks the coordinator up.
    fn ask(
        &mut self,
        now: Instant,
        question: Question,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        out: &mut Outbox,
    ) -> Result<(), String> {
        let (question, connection) = match self.coordinators.get(&question.role()) {
            Some(broker) => {
                metadata.want_broker(*broker);
                (question, network.ready(now, *broker, out))
            }
            None => (Question::Find(question.role()), network.any_ready(now, out)),
        };
        let Some(connection) = connection else { return Ok(()) };
        self.config.bumps_epochs &= connection.bumps_epochs || self.producer != Producer::NONE;
        let (request, version_max) = question.request(&self.config, self.producer, &self.open.metadata);
        let version = connection.version_for(request.key()).map_err(|error| error.to_string())?.min(version_max);
        let purpose = Purpose::Producer(self.handle, ProducerPurpose::Transaction);
        connection.send(now, &request, version, purpose, out).map_err(|error| error.to_string())?;
        self.asked = Some(question);
        Ok(())
    }

    fn go_on(&mut self, question: Question, heard: Reply, records: &mut Records) {
        match heard {
            Reply::Coordinator(broker) => {
                self.coordinators.insert(question.role(), broker);
                return;
            }
            Reply::Producer(producer) => self.producer = producer,
            Reply::Done => {}
        }
        self.failures = 0;
        let needs_epoch = !self.config.bumps_epochs && (self.open.is_loose || self.open.doom.is_some());
        self.phase = Phase::Asking(match question {
            Question::Find(_) => unreachable!("it names a coordinator"),
            Question::AddPartitions(partitions) => return records.note_added(partitions),
            Question::AddOffsets(offsets) => Question::CommitOffsets(offsets),
            Question::CommitOffsets(_) => Question::End(ControlType::Commit),
            Question::End(_) if needs_epoch => Question::Init,
            Question::End(_) | Question::Init => return self.finish(records),
        });
    }

    /// After an error only an abort can proceed. Its response shows whether an earlier commit attempt succeeded.
    fn handle_rejection(&mut self, question: &Question, code: ErrorCode) {
        self.open.rejection.get_or_insert(code);
        match question {
            Question::Find(_) | Question::Init | Question::End(ControlType::Abort) => {
                return self.fail(code.to_string());
            }
            Question::AddPartitions(_) => {}
            Question::AddOffsets(_) | Question::CommitOffsets(_) | Question::End(ControlType::Commit) => {
                self.phase = Phase::Asking(Question::End(ControlType::Abort))
            }
        }
        self.open.doom.get_or_insert_with(|| code.to_string());
    }

    fn back_off(&mut self, now: Instant, reason: &str) {
        self.failures = self.failures.saturating_add(1);
        reason.clone_into(&mut self.last_failure);
        self.retry_at = now + self.backoff.after(self.failures);
    }

    /// Reports the result, and opens the next transaction.
    fn finish(&mut self, records: &mut Records) {
        self.last_rejection = self.open.rejection;
        let commits = matches!(self.step.take(), Some((TransactionStep::Commit(_), _)));
        let doom = std::mem::take(&mut self.open).doom.filter(|_| commits);
        self.outcomes.push(doom.map_or(Ok(()), |reason| Err(TransactionError::Aborted(reason))));
        records.begin_transaction(self.producer, self.config.bumps_epochs);
        self.phase = Phase::Writing;
    }

    fn fail(&mut self, reason: String) {
        self.last_rejection = self.open.rejection;
        if self.step.take().is_some() {
            self.outcomes.push(refusal(&reason));
        }
        (self.asked, self.open.doom, self.phase) = (None, Some(reason.clone()), Phase::Failed(reason));
    }
}

/// The outcome of a step that cannot be taken.
pub(super) fn refusal(reason: &str) -> Result<(), TransactionError> {
    Err(TransactionError::Failed(reason.to_owned()))
}
