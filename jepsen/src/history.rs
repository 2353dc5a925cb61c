//! A history: the requests of each client and the responses that it received, with their times.
//!
//! Events are numbered as the lines of the file that the history is read from or would be written to, and that order is real time.
//!
//! Invariants:
//! * Operations are in the order of their invocations.
//! * A value is sent to a key once, so that a record identifies its writer.
//! * Names and values are held once; operations are rows of numbers. A million of them take about a hundred megabytes.

mod action;
mod describe;
mod interner;
mod queries;
mod rows;
mod share;

use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;

use crate::report::Anomaly;
pub use action::{Action, Messages, Name, Offsets, Ownership, Polled, Step, Topic, Value, Verb};
pub use describe::OperationSummary;
use interner::Interner;
pub use rows::Operation;
use rows::UNKNOWN_OFFSET;
pub(crate) use rows::{Detail, Entry, GroupOffset, NEVER, Owned, Span, TopicOperation};
pub use share::{Share, ShareRecord, ShareRules, ShareVerb};
pub(crate) use share::{ShareOperation, ShareRow};

macro_rules! number {
    ($name:ident, $what:literal) => {
        #[doc = $what]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub(crate) u32);

        impl $name {
            /// Its index in a table.
            pub(crate) fn at(self) -> usize {
                self.0 as usize
            }
        }
    };
}

number!(OperationId, "An operation, by the order of invocations.");
number!(ProcessId, "A process: a client that does one thing after the other.");
number!(KeyId, "A key: one partition of one topic. Groups, members and topics are numbered along with them.");
number!(MessageId, "A value in its partition.");

/// The requests and responses of all clients, in real-time order.
#[derive(Clone, Debug, Default)]
pub struct History {
    processes: Interner<Box<str>>,
    names: Interner<Box<str>>,
    messages: Interner<Message>,
    operations: Vec<Operation>,
    /// Who has sent each message, as a place in `sends`.
    writers: Vec<Option<u32>>,
    pub(crate) sends: Vec<Entry>,
    pub(crate) reads: Vec<Entry>,
    keys: Vec<KeyId>,
    offsets: Vec<GroupOffset>,
    ownerships: Vec<Owned>,
    topics: Vec<TopicOperation>,
    shares: Vec<ShareOperation>,
    rebalanced: BTreeSet<(OperationId, KeyId)>,
    allowed: BTreeMap<(Anomaly, Option<KeyId>), String>,
    line: u32,
    lacks_times: bool,
}

/// A value and the partition in which it is unique.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Message {
    key: KeyId,
    value: Value<'static>,
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has happened.
    Ok,
    /// It has certainly not happened, and never will.
    Fail,
    /// Unknown: it may take effect at any time after its invocation, or never.
    Info,
}

/// How many events a history may have.
pub const EVENTS_MAX: u32 = 1 << 30;

/// How many records, keys and offsets all of its events together may name.
const ENTRIES_MAX: usize = 1 << 31;

/// Why an event does not fit into a history.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum HistoryError {
    /// Two sends of one value would make reads ambiguous.
    #[error("{value} was sent to {key} in line {line} already: values must be unique in their partition")]
    SentTwice {
        /// The partition.
        key: String,
        /// The value.
        value: String,
        /// Where it was sent first.
        line: u32,
    },
    /// A completion does not match the kind of its invocation.
    #[error("this completion does not match the {invoked} of line {line}")]
    OtherOperation {
        /// What was invoked.
        invoked: &'static str,
        /// Where.
        line: u32,
    },
    /// A completion names other records than its invocation.
    #[error("this completes the sends of line {line}, but does not name the same records in the same order")]
    OtherRecords {
        /// Where they were sent.
        line: u32,
    },
    /// The operation has completed before.
    #[error("the operation of line {line} has completed before")]
    CompletedTwice {
        /// Where it was invoked.
        line: u32,
    },
    /// Offsets are not negative.
    #[error("{0} is not a valid offset")]
    NoOffset(i64),
    /// The history exceeds its limits.
    #[error("a history has at most {EVENTS_MAX} events and {ENTRIES_MAX} records")]
    TooLong,
}

impl History {
    /// A history without events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records the invocation of an operation. `time` is in nanoseconds since any fixed moment.
    ///
    /// A process may have several operations open, if they take effect in the order of their invocations.
    pub fn invoke(
        &mut self,
        process: &str,
        time: Option<i64>,
        action: &Action<'_>,
    ) -> Result<OperationId, HistoryError> {
        let process = self.number_process(process);
        self.invoke_by(process, time, action)
    }

    /// The number of a process, which it gets when it is first met.
    pub(crate) fn number_process(&mut self, name: &str) -> ProcessId {
        ProcessId(self.processes.name(name))
    }

    pub(crate) fn invoke_by(
        &mut self,
        process: ProcessId,
        time: Option<i64>,
        action: &Action<'_>,
    ) -> Result<OperationId, HistoryError> {
        let invoked = self.next_line()?;
        let operation = OperationId(u32::try_from(self.operations.len()).map_err(|_| HistoryError::TooLong)?);
        let detail = self.detail(operation, action)?;
        self.lacks_times |= time.is_none();
        self.operations.push(Operation {
            process,
            detail,
            outcome: Outcome::Info,
            invoked,
            completed: NEVER,
            invoked_at: time.unwrap_or_default(),
            completed_at: i64::MAX,
        });
        Ok(operation)
    }

    /// Records the completion of an operation. Without an `action`, only its outcome is known.
    pub fn complete(
        &mut self,
        id: OperationId,
        time: Option<i64>,
        outcome: Outcome,
        action: Option<&Action<'_>>,
    ) -> Result<(), HistoryError> {
        let completed = self.next_line()?;
        let (line, detail) = (self[id].invoked, self[id].detail);
        if self[id].completed != NEVER {
            return Err(HistoryError::CompletedTwice { line });
        }
        let detail = action.map_or(Ok(detail), |action| self.completed_detail(id, detail, action))?;
        self.lacks_times |= time.is_none();
        let operation = &mut self.operations[id.at()];
        (operation.detail, operation.outcome, operation.completed) = (detail, outcome, completed);
        operation.completed_at = time.unwrap_or_default();
        Ok(())
    }

    /// Allows an anomaly in one partition, or in all. The report quotes `because`.
    pub fn allow(&mut self, anomaly: Anomaly, key: Option<&str>, because: &str) {
        let key = key.map(|key| self.name(key));
        self.allowed.insert((anomaly, key), because.to_owned());
    }

    /// Whether an anomaly is allowed in a partition, and why.
    pub(crate) fn allows(&self, anomaly: Anomaly, key: Option<KeyId>) -> Option<&str> {
        let because = |key| self.allowed.get(&(anomaly, key)).map(String::as_str);
        because(None).or_else(|| because(Some(key?)))
    }

    /// Everything that is allowed: the anomaly, the partition, the reason.
    pub(crate) fn allowances(&self) -> impl Iterator<Item = (Anomaly, Option<KeyId>, &str)> {
        self.allowed.iter().map(|((anomaly, key), because)| (*anomaly, *key, because.as_str()))
    }

    /// All operations in the order of their invocations.
    pub fn operations(&self) -> impl Iterator<Item = (OperationId, &Operation)> {
        self.operations.iter().enumerate().map(|(at, operation)| (OperationId(at as u32), operation))
    }

    /// For each partition, the offset after the last record whose offset was returned to its writer.
    pub fn log_ends(&self) -> BTreeMap<String, i64> {
        let mut ends = BTreeMap::<KeyId, i64>::new();
        for entry in &self.sends {
            let Some(offset) = entry.offset() else { continue };
            let end = ends.entry(self.key_of(entry.message)).or_default();
            *end = (*end).max(offset + 1);
        }
        ends.into_iter().map(|(key, end)| (self.key(key).to_owned(), end)).collect()
    }

    /// How many operations there are.
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Whether nothing has happened.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// The next event is that of this line: lines before it hold none.
    pub(crate) fn skip_to(&mut self, line: u32) {
        assert!(line > self.line, "lines are read in order");
        self.line = line - 1;
    }

    fn next_line(&mut self) -> Result<u32, HistoryError> {
        if self.line >= EVENTS_MAX {
            return Err(HistoryError::TooLong);
        }
        self.line += 1;
        Ok(self.line)
    }

    fn name(&mut self, name: &str) -> KeyId {
        KeyId(self.names.name(name))
    }

    fn message(&mut self, key: KeyId, value: &Value<'_>) -> MessageId {
        let make = || Message { key, value: value.clone().into_owned() };
        let number = self.messages.number(&(key, value), |known| known.key == key && known.value == *value, make);
        self.writers.resize(self.messages.len(), None);
        MessageId(number)
    }

    fn detail(&mut self, id: OperationId, action: &Action<'_>) -> Result<Detail, HistoryError> {
        let detail = match action {
            Action::Messages(messages) => {
                let (sends, reads) = (self.sends(id, messages)?, self.reads(id, messages)?);
                let polls = messages.steps.iter().any(|step| matches!(step, Step::Poll(_)));
                Detail::Messages { sends, reads, polls, is_final: messages.is_final }
            }
            Action::Assign { keys, from_beginning } => {
                Detail::Assign { keys: self.key_list(keys)?, from_beginning: *from_beginning }
            }
            Action::Subscribe { keys } => Detail::Subscribe { keys: self.key_list(keys)? },
            Action::Crash => Detail::Crash,
            Action::Commit(offsets) => Detail::Commit(self.group_offsets(offsets)?),
            Action::FetchOffsets(offsets) => Detail::FetchOffsets(self.group_offsets(offsets)?),
            Action::Own(owned) => {
                let request = self.key_list(&owned.keys)?;
                let (group, member) = (self.name(&owned.group), self.name(&owned.member));
                self.ownerships.push(Owned { group, member, epoch: owned.epoch, request, response: Span::default() });
                Detail::Own(number(self.ownerships.len())? - 1)
            }
            Action::Share(verb, share) => {
                let operation = self.share_operation(*verb, share);
                self.shares.push(operation);
                Detail::Share(number(self.shares.len())? - 1)
            }
            Action::Topic(verb, topic) => {
                let (name, request) = (self.name(&topic.name), topic.to_owned_topic());
                self.topics.push(TopicOperation { topic: name, verb: *verb, request, response: None });
                Detail::Topic(number(self.topics.len())? - 1)
            }
        };
        Ok(detail)
    }

    /// The details of an operation, updated from its response.
    fn completed_detail(
        &mut self,
        id: OperationId,
        request: Detail,
        action: &Action<'_>,
    ) -> Result<Detail, HistoryError> {
        let line = self[id].invoked;
        let detail = match (request, action) {
            (Detail::Messages { sends, reads: _, polls, is_final }, Action::Messages(messages)) => {
                self.offsets_of_sends(sends, messages, line)?;
                let reads = self.reads(id, messages)?;
                let rebalanced: Vec<KeyId> = messages.rebalanced.iter().map(|key| self.name(key)).collect();
                self.rebalanced.extend(rebalanced.into_iter().map(|key| (id, key)));
                Detail::Messages { sends, reads, polls, is_final: is_final || messages.is_final }
            }
            (Detail::FetchOffsets(_), Action::FetchOffsets(offsets)) => {
                Detail::FetchOffsets(self.group_offsets(offsets)?)
            }
            (Detail::Own(at), Action::Own(owned)) => {
                let response = self.key_list(&owned.keys)?;
                let member = self.name(&owned.member);
                let known = &mut self.ownerships[at as usize];
                (known.response, known.member, known.epoch) = (response, member, owned.epoch);
                request
            }
            (Detail::Share(at), Action::Share(verb, share)) if self.share(at).verb == *verb => {
                if verb.is_read() {
                    self.shares[at as usize].rows = self.share_operation(*verb, share).rows;
                }
                request
            }
            (Detail::Topic(at), Action::Topic(verb, topic)) if self.topics[at as usize].verb == *verb => {
                self.topics[at as usize].response = Some(topic.to_owned_topic());
                request
            }
            (Detail::Assign { keys, from_beginning }, Action::Assign { from_beginning: and_so, .. }) => {
                Detail::Assign { keys, from_beginning: from_beginning || *and_so }
            }
            (Detail::Subscribe { .. }, Action::Subscribe { .. })
            | (Detail::Crash, Action::Crash)
            | (Detail::Commit(_), Action::Commit(_)) => request,
            _ => return Err(HistoryError::OtherOperation { invoked: self.function(request), line }),
        };
        Ok(detail)
    }

    fn sends(&mut self, operation: OperationId, messages: &Messages<'_>) -> Result<Span, HistoryError> {
        let start = self.sends.len();
        for step in &messages.steps {
            let Step::Send { key, value, offset } = step else { continue };
            let key = self.name(key);
            let message = self.message(key, value);
            if let Some(first) = self.writers[message.at()] {
                let writer = self.sends[first as usize].operation;
                // The rejected operation is not in the list yet.
                let line = self.operations.get(writer.at()).map_or(self.line, |writer| writer.invoked);
                return Err(HistoryError::SentTwice { key: self.key(key).into(), value: value.to_string(), line });
            }
            self.writers[message.at()] = Some(number(self.sends.len())?);
            self.sends.push(Entry { offset: known(*offset)?, message, operation });
        }
        span(start, self.sends.len())
    }

    /// Stores the offsets of the records that an invocation named.
    fn offsets_of_sends(&mut self, sends: Span, messages: &Messages<'_>, line: u32) -> Result<(), HistoryError> {
        let mut request = sends.range();
        for step in &messages.steps {
            let Step::Send { key, value, offset } = step else { continue };
            let at = request.next().ok_or(HistoryError::OtherRecords { line })?;
            let message = self.messages.item(self.sends[at].message.0);
            if *self.key(message.key) != **key || message.value != *value {
                return Err(HistoryError::OtherRecords { line });
            }
            if offset.is_some() {
                self.sends[at].offset = known(*offset)?;
            }
        }
        if request.next().is_some() { Err(HistoryError::OtherRecords { line }) } else { Ok(()) }
    }

    fn reads(&mut self, operation: OperationId, messages: &Messages<'_>) -> Result<Span, HistoryError> {
        let start = self.reads.len();
        for step in &messages.steps {
            let Step::Poll(partitions) = step else { continue };
            for (key, records) in partitions {
                let key = self.name(key);
                for (offset, value) in records {
                    let message = self.message(key, value);
                    self.reads.push(Entry { offset: known(*offset)?, message, operation });
                }
            }
        }
        span(start, self.reads.len())
    }

    fn key_list(&mut self, keys: &[Name<'_>]) -> Result<Span, HistoryError> {
        let start = self.keys.len();
        for key in keys {
            let key = self.name(key);
            self.keys.push(key);
        }
        span(start, self.keys.len())
    }

    fn group_offsets(&mut self, offsets: &Offsets<'_>) -> Result<Span, HistoryError> {
        let start = self.offsets.len();
        let group = self.name(&offsets.group);
        for (key, offset) in &offsets.offsets {
            known(*offset)?;
            let key = self.name(key);
            self.offsets.push(GroupOffset { group, key, offset: *offset });
        }
        span(start, self.offsets.len())
    }
}

impl std::ops::Index<OperationId> for History {
    type Output = Operation;

    fn index(&self, id: OperationId) -> &Operation {
        &self.operations[id.at()]
    }
}

impl Topic<'_> {
    fn to_owned_topic(&self) -> Topic<'static> {
        let own = |name: &Name<'_>| Name::Owned(name.clone().into_owned());
        Topic {
            name: own(&self.name),
            exists: self.exists,
            partitions: self.partitions,
            config: self.config.iter().map(|(key, value)| (own(key), value.as_ref().map(own))).collect(),
        }
    }
}

fn known(offset: Option<i64>) -> Result<i64, HistoryError> {
    match offset {
        Some(offset) if offset < 0 => Err(HistoryError::NoOffset(offset)),
        Some(offset) => Ok(offset),
        None => Ok(UNKNOWN_OFFSET),
    }
}

fn number(length: usize) -> Result<u32, HistoryError> {
    if length > ENTRIES_MAX {
        return Err(HistoryError::TooLong);
    }
    u32::try_from(length).map_err(|_| HistoryError::TooLong)
}

fn span(start: usize, end: usize) -> Result<Span, HistoryError> {
    Ok(Span { start: number(start)?, end: number(end)? })
}
