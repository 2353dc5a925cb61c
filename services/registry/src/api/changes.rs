//! The records of one decision, chosen so that compaction does not change what the topic says.
//!
//! * Before the last record that shows an id can disappear, a `NOOP` record keeps the context's highest id.
//! * A `DELETE_SUBJECT` record replaces the previous one, so it covers every version that the previous one did.
//! * A tombstone is written for every spelling of its key that the topic has.
//!
//! A *spelling* of a key is one JSON encoding of it. Registries differ in theirs, and compaction compares bytes.

use bytes::Bytes;

use super::Failure;
use super::limits::DECISION_BYTES_MAX;
use crate::state::{ContextName, Key, Record, Registration, State, Subject, SubjectVersion};

pub(super) struct Changes<'a> {
    state: &'a State,
    records: Vec<(Bytes, Option<Bytes>)>,
    has_kept_ids: bool,
}

impl<'a> Changes<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        Self { state, records: Vec::new(), has_kept_ids: false }
    }

    pub(super) fn put(&mut self, record: Record) {
        let (key, value) = record.encode();
        self.records.push((key, Some(value)));
    }

    pub(super) fn remove(&mut self, key: &Key) {
        let spellings = self.state.other_spellings(key).cloned().chain([key.encode()]);
        self.records.extend(spellings.map(|key| (key, None)));
    }

    pub(super) fn put_version(&mut self, at: &SubjectVersion, registration: Registration) {
        let context = &at.subject.context;
        if !context.is_default() && !self.state.is_declared(context) {
            self.put(Record::Context(context.clone()));
        }

        // The new record replaces an unreadable or cleared one, which may be the last to show its id.
        if self.state.is_hidden(at) {
            self.keep_ids(context);
        }
        self.put(Record::Schema(at.clone(), registration));
    }

    pub(super) fn remove_version(&mut self, at: &SubjectVersion) {
        self.keep_ids(&at.subject.context);
        self.remove(&Key::Schema(at.clone()));
    }

    /// Soft-deletes a subject whose highest version, soft-deleted or not, is `last`.
    pub(super) fn soft_delete_subject(&mut self, last: &SubjectVersion) {
        // `CLEAR_SUBJECT` removed these versions only because an earlier `DELETE_SUBJECT` had soft-deleted them. The
        // new record replaces that one, so they need tombstones to stay removed after compaction.
        let state = self.state;
        for at in state.cleared(&last.subject) {
            self.remove_version(at);
        }
        self.put(Record::DeleteSubject(last.clone()));
    }

    pub(super) fn remove_settings(&mut self, subject: &Subject) {
        if self.state.config(subject).is_some() {
            self.remove(&Key::Config(subject.clone()));
        }
        if self.state.mode(subject).is_some() {
            self.remove(&Key::Mode(subject.clone()));
        }
    }

    pub(super) fn finish(self) -> Result<Vec<(Bytes, Option<Bytes>)>, Failure> {
        let bytes: usize =
            self.records.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len)).sum();
        if bytes <= DECISION_BYTES_MAX {
            return Ok(self.records);
        }
        let advice = if self.has_kept_ids { "; delete single versions permanently first" } else { "" };
        Err(Failure::too_large(format_args!(
            "The change is too large: its records have {bytes} bytes, and the limit is {DECISION_BYTES_MAX}{advice}"
        )))
    }

    /// Writes the `NOOP` record with the context's highest id. A decision changes one subject, so once is enough.
    fn keep_ids(&mut self, context: &ContextName) {
        if !std::mem::replace(&mut self.has_kept_ids, true) {
            self.put(Record::IdMax(context.clone(), self.state.id_max(context)));
        }
    }
}
