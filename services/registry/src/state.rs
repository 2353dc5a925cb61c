//! What the topic `_schemas` says: versions of subjects, settings, and the ids that are taken.
//!
//! Only [`State::apply`] changes the state. It parses no schema text, so a replay costs little more than reading JSON.
//!
//! Invariants, asserted by [`State::check`]:
//! * The indexes and counters are exactly those of the versions.
//! * No version has an id above the highest id of its context.
//!
//! The records that the API writes give the same state before and after compaction; see `api::changes`.

mod contract;
mod query;
mod record;
mod schema;
mod settings;
mod subject;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

pub use self::contract::{Metadata, Rule, RuleSet};
pub use self::query::Found;
pub use self::record::BadRecord;
pub(crate) use self::record::{Key, Record};
pub use self::schema::{Guid, Reference, Registration, Schema, SchemaId};
pub use self::settings::{Compatibility, CompatibilityPolicy, Config, Mode};
pub use self::subject::{ContextName, Subject, SubjectVersion, Version};

/// The registry's state after some prefix of the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    versions: BTreeMap<SubjectVersion, Registration>,
    /// Every subject that has a version, with the number of those that are not soft-deleted.
    subjects: BTreeMap<Subject, usize>,
    live_subjects: usize,
    /// The number of distinct pairs of context and id.
    schemas: usize,
    by_id: BTreeSet<(SchemaId, SubjectVersion)>,
    /// Each version under its GUID, and under the digest of its schema if another registry gave it a different GUID.
    by_guid: BTreeSet<(Guid, SubjectVersion)>,
    /// Pairs of a version and one that refers to it.
    referrers: BTreeSet<(SubjectVersion, SubjectVersion)>,
    /// Versions whose record is bad. Their numbers are not given out.
    unreadable: BTreeSet<SubjectVersion>,
    /// Versions that a `CLEAR_SUBJECT` record has removed, while their own records are still in the topic.
    cleared: BTreeSet<SubjectVersion>,
    /// Other spellings of keys that have a value in the topic. Compaction compares bytes, so each needs a tombstone.
    spellings: BTreeMap<Key, BTreeSet<Bytes>>,
    id_max: BTreeMap<ContextName, SchemaId>,
    /// The contexts that have a `CONTEXT` record.
    declared_contexts: BTreeSet<ContextName>,
    configs: BTreeMap<Subject, Config>,
    modes: BTreeMap<Subject, Mode>,
}

impl State {
    /// Applies the next record of the topic.
    ///
    /// # Errors
    /// A bad record is skipped, and the state remains usable. An id or a version that it shows counts as taken.
    pub fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), BadRecord> {
        let result = self.try_apply(key, value);
        if result.is_err() {
            self.reserve(record::salvage(key, value));
        }
        result
    }

    /// The number of subjects that are not deleted, and the number of schemas that can be fetched by id.
    pub fn counts(&self) -> (usize, usize) {
        (self.live_subjects, self.schemas)
    }

    /// Asserts the invariants, in time linear in the state.
    pub fn check(&self) {
        let mut rebuilt = Self::default();
        for (at, registration) in &self.versions {
            assert!(registration.id <= self.id_max(&at.subject.context), "the id of {at} must count as taken");
            assert!(!self.cleared.contains(at), "{at} cannot be both present and cleared");
            rebuilt.insert(at.clone(), registration.clone());
        }
        assert_eq!(self.subjects, rebuilt.subjects, "subjects must count their live versions");
        assert_eq!(self.by_id, rebuilt.by_id, "every version must be found by its id, and nothing else");
        assert_eq!(self.by_guid, rebuilt.by_guid, "every version must be found by its GUID, and nothing else");
        assert_eq!(self.referrers, rebuilt.referrers, "every reference must be indexed, and nothing else");
        assert_eq!(self.counts(), rebuilt.counts(), "the counters must match the versions");
    }

    fn try_apply(&mut self, key_bytes: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), BadRecord> {
        let key_bytes = key_bytes.ok_or(BadRecord::NoKey)?;
        let Some(key) = Key::decode(key_bytes)? else { return Ok(()) };
        // Karapace writes its tombstones with an empty value.
        let value = value.filter(|value| !value.is_empty());
        match value {
            Some(value) => self.apply_value(Record::decode(key.clone(), value)?),
            None => self.apply_tombstone(&key),
        }
        if *key.encode() != *key_bytes {
            self.track_spelling(key, key_bytes, value.is_some());
        }
        Ok(())
    }

    fn apply_value(&mut self, record: Record) {
        match record {
            Record::Schema(at, registration) => {
                self.remove(&at);
                self.insert(at, registration);
            }
            Record::Config(scope, config) => _ = self.configs.insert(scope, config),
            Record::Mode(scope, mode) => _ = self.modes.insert(scope, mode),
            Record::Context(context) => _ = self.declared_contexts.insert(context),
            Record::DeleteSubject(last) => self.soft_delete_up_to(&last),
            Record::ClearSubject(scope) => self.clear(&scope),
            Record::IdMax(context, id) => self.take_id(&context, id),
        }
    }

    fn apply_tombstone(&mut self, key: &Key) {
        match key {
            Key::Schema(at) => self.remove(at),
            Key::Config(scope) => _ = self.configs.remove(scope),
            Key::Mode(scope) => _ = self.modes.remove(scope),
            Key::Context(context) => _ = self.declared_contexts.remove(context),
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::IdMax(_) => {}
        }
    }

    fn track_spelling(&mut self, key: Key, spelling: &[u8], has_value: bool) {
        if has_value {
            self.spellings.entry(key).or_default().insert(Bytes::copy_from_slice(spelling));
        } else if let Some(spellings) = self.spellings.get_mut(&key) {
            spellings.remove(spelling);
            if spellings.is_empty() {
                self.spellings.remove(&key);
            }
        }
    }

    fn reserve(&mut self, remains: record::Remains) {
        if let Some(id) = remains.id {
            self.take_id(&remains.subject.context, id);
        }
        if let Some(version) = remains.version {
            self.unreadable.insert(remains.subject.at(version));
        }
    }

    fn take_id(&mut self, context: &ContextName, id: SchemaId) {
        if id > self.id_max(context) {
            self.id_max.insert(context.clone(), id);
        }
    }

    fn has_id(&self, context: &ContextName, id: SchemaId) -> bool {
        self.with_id(context, id).next().is_some()
    }

    fn insert(&mut self, at: SubjectVersion, mut registration: Registration) {
        let same = self.with_guid(registration.digest, &Subject::default()).next();
        if let Some((_, same)) = same.filter(|(_, same)| same.schema == registration.schema) {
            registration.schema = Arc::clone(&same.schema);
        }
        self.take_id(&at.subject.context, registration.id);
        self.schemas += usize::from(!self.has_id(&at.subject.context, registration.id));
        self.by_id.insert((registration.id, at.clone()));
        self.by_guid.extend(registration.guids().map(|guid| (guid, at.clone())));
        self.referrers.extend(registration.schema.targets(&at.subject).map(|target| (target, at.clone())));
        let live = self.subjects.entry(at.subject.clone()).or_default();
        if !registration.is_deleted {
            self.live_subjects += usize::from(*live == 0);
            *live += 1;
        }
        self.versions.insert(at, registration);
    }

    fn remove(&mut self, at: &SubjectVersion) {
        self.unreadable.remove(at);
        self.cleared.remove(at);
        let Some(registration) = self.versions.remove(at) else { return };
        self.by_id.remove(&(registration.id, at.clone()));
        self.schemas -= usize::from(!self.has_id(&at.subject.context, registration.id));
        for guid in registration.guids() {
            self.by_guid.remove(&(guid, at.clone()));
        }
        for target in registration.schema.targets(&at.subject) {
            self.referrers.remove(&(target, at.clone()));
        }
        self.count_deleted(&at.subject, usize::from(!registration.is_deleted));
        if self.versions(&at.subject).next().is_none() {
            self.subjects.remove(&at.subject);
        }
    }

    fn soft_delete_up_to(&mut self, last: &SubjectVersion) {
        let mut deleted = 0;
        for (_, registration) in self.versions.range_mut(last.subject.at(Version::MIN)..=last.clone()) {
            deleted += usize::from(!registration.is_deleted);
            registration.is_deleted = true;
        }
        self.count_deleted(&last.subject, deleted);
    }

    fn count_deleted(&mut self, subject: &Subject, deleted: usize) {
        if deleted > 0 {
            let live = self.subjects.get_mut(subject).expect("a subject with a version is listed");
            *live -= deleted;
            self.live_subjects -= usize::from(*live == 0);
        }
    }

    /// Removes the soft-deleted versions in a scope, which Confluent does when the scope enters IMPORT mode.
    fn clear(&mut self, scope: &Subject) {
        let versions = self.subjects_in(scope).flat_map(|(subject, _)| self.versions(subject));
        let deleted: Vec<_> =
            versions.filter(|(_, registration)| registration.is_deleted).map(|(at, _)| at.clone()).collect();
        for at in deleted {
            self.remove(&at);
            self.cleared.insert(at);
        }
    }
}

#[cfg(test)]
mod tests;
