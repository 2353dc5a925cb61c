//! The queries that checks run on a history.

use std::collections::BTreeSet;

use super::rows::{Detail, Entry, GroupOffset, Operation, Owned, Span, TopicOperation};
use super::{History, KeyId, MessageId, OperationId, ProcessId, Value};

impl History {
    pub(crate) fn key(&self, key: KeyId) -> &str {
        self.names.item(key.0)
    }

    pub(crate) fn process(&self, process: ProcessId) -> &str {
        self.processes.item(process.0)
    }

    pub(crate) fn processes(&self) -> usize {
        self.processes.len()
    }

    /// How many names there are: tables by [`KeyId`] are as long.
    pub(crate) fn names(&self) -> usize {
        self.names.len()
    }

    /// How many different records there are: tables by [`MessageId`] are as long.
    pub(crate) fn messages(&self) -> usize {
        self.messages.len()
    }

    pub(crate) fn key_of(&self, message: MessageId) -> KeyId {
        self.messages.item(message.0).key
    }

    pub(crate) fn value(&self, message: MessageId) -> &Value<'static> {
        &self.messages.item(message.0).value
    }

    /// The operation that sent a record, if any.
    pub(crate) fn writer(&self, message: MessageId) -> Option<OperationId> {
        self.send_of(message).map(|send| send.operation)
    }

    pub(crate) fn send_of(&self, message: MessageId) -> Option<&Entry> {
        self.writers[message.at()].map(|send| &self.sends[send as usize])
    }

    /// The records that an operation has sent.
    pub(crate) fn sends_of(&self, operation: &Operation) -> &[Entry] {
        match operation.detail {
            Detail::Messages { sends, .. } => &self.sends[sends.range()],
            _ => &[],
        }
    }

    /// The records that an operation has read.
    pub(crate) fn reads_of(&self, operation: &Operation) -> &[Entry] {
        match operation.detail {
            Detail::Messages { reads, .. } => &self.reads[reads.range()],
            _ => &[],
        }
    }

    pub(crate) fn keys_in(&self, keys: Span) -> &[KeyId] {
        &self.keys[keys.range()]
    }

    pub(crate) fn offsets_in(&self, offsets: Span) -> &[GroupOffset] {
        &self.offsets[offsets.range()]
    }

    pub(crate) fn ownership(&self, at: u32) -> &Owned {
        &self.ownerships[at as usize]
    }

    pub(crate) fn topic(&self, at: u32) -> &TopicOperation {
        &self.topics[at as usize]
    }

    /// The partitions that an operation is about, in no order.
    pub(crate) fn partitions_of(&self, operation: &Operation) -> BTreeSet<&str> {
        let records = self.sends_of(operation).iter().chain(self.reads_of(operation));
        let records = records.map(|entry| self.key_of(entry.message));
        let others: Vec<KeyId> = match operation.detail {
            Detail::Assign { keys, .. } | Detail::Subscribe { keys } => self.keys_in(keys).to_vec(),
            Detail::Commit(offsets) | Detail::FetchOffsets(offsets) => {
                self.offsets_in(offsets).iter().map(|committed| committed.key).collect()
            }
            Detail::Own(at) => self.keys_in(self.ownership(at).response).to_vec(),
            Detail::Share(at) => self.share(at).rows.iter().map(|row| self.key_of(row.message)).collect(),
            Detail::Messages { .. } | Detail::Crash | Detail::Topic(_) => Vec::new(),
        };
        records.chain(others).map(|key| self.key(key)).collect()
    }

    /// Whether a partition was assigned or revoked during an operation.
    pub(crate) fn is_rebalanced(&self, operation: OperationId, key: KeyId) -> bool {
        !self.rebalanced.is_empty() && self.rebalanced.contains(&(operation, key))
    }

    pub(crate) fn rebalanced_in(&self, operation: OperationId) -> impl Iterator<Item = KeyId> {
        self.rebalanced.range((operation, KeyId(0))..=(operation, KeyId(u32::MAX))).map(|(_, key)| *key)
    }

    /// Whether every event says when it was.
    pub(crate) fn has_times(&self) -> bool {
        !self.lacks_times
    }

    /// What an operation is called in a file.
    pub(crate) fn function(&self, detail: Detail) -> &'static str {
        match detail {
            Detail::Messages { polls: false, .. } => "send",
            Detail::Messages { sends, .. } if sends.is_empty() => "poll",
            Detail::Messages { .. } => "txn",
            Detail::Assign { .. } => "assign",
            Detail::Subscribe { .. } => "subscribe",
            Detail::Crash => "crash",
            Detail::Commit(_) => "commit",
            Detail::FetchOffsets(_) => "fetch-offsets",
            Detail::Own(_) => "own",
            Detail::Topic(at) => self.topic(at).verb.function(),
            Detail::Share(at) => self.share(at).verb.function(),
        }
    }
}
