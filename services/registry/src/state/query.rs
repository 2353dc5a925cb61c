//! Questions to the state. Each is answered from an index.
//!
//! A *scope* is what a setting applies to: a subject, a context or the whole registry. All have the type `Subject`.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::{Config, ContextName, Guid, Key, Mode, Registration, SchemaId, State, Subject, SubjectVersion, Version};

/// A version and what is registered there.
pub type Found<'a> = (&'a SubjectVersion, &'a Registration);

impl State {
    /// One version, soft-deleted or not.
    pub fn version(&self, at: &SubjectVersion) -> Option<Found<'_>> {
        self.versions.get_key_value(at)
    }

    /// The versions of a subject in ascending order, including the soft-deleted ones.
    pub fn versions<'a>(&'a self, subject: &Subject) -> impl DoubleEndedIterator<Item = Found<'a>> + use<'a> {
        self.versions.range(all_versions(subject))
    }

    /// The versions of a subject that are not soft-deleted, in ascending order.
    pub fn live_versions<'a>(&'a self, subject: &Subject) -> impl DoubleEndedIterator<Item = Found<'a>> + use<'a> {
        self.versions(subject).filter(|(_, registration)| !registration.is_deleted)
    }

    /// Whether a subject has a version that is not soft-deleted. `None` if it has no version at all.
    pub fn is_live(&self, subject: &Subject) -> Option<bool> {
        self.subjects.get(subject).map(|&live| live > 0)
    }

    /// The subjects from `first` on, by context and name, each with whether it is live.
    pub fn subjects_from<'a>(&'a self, first: &Subject) -> impl Iterator<Item = (&'a Subject, bool)> + use<'a> {
        self.subjects.range(first..).map(|(subject, &live)| (subject, live > 0))
    }

    /// The subjects that a setting of `scope` applies to, each with whether it is live.
    pub fn subjects_in<'a>(&'a self, scope: &'a Subject) -> impl Iterator<Item = (&'a Subject, bool)> {
        self.subjects_from(scope).take_while(|(subject, _)| scope.covers(subject))
    }

    /// The versions that have an id, in the subject `first` and in all that sort after it, in any context.
    pub fn with_id_from<'a>(&'a self, id: SchemaId, first: &Subject) -> impl Iterator<Item = Found<'a>> + use<'a> {
        let entries = self.by_id.range((id, first.at(Version::MIN))..);
        entries.take_while(move |(other, _)| *other == id).map(|(_, at)| (at, &self.versions[at]))
    }

    /// The versions that have an id in a context.
    pub fn with_id<'a>(&'a self, context: &'a ContextName, id: SchemaId) -> impl Iterator<Item = Found<'a>> {
        self.with_id_from(id, &context.scope()).take_while(move |(at, _)| at.subject.context == *context)
    }

    /// The versions that have a GUID or a digest, in the subject `first` and in all that sort after it.
    pub fn with_guid<'a>(&'a self, guid: Guid, first: &Subject) -> impl Iterator<Item = Found<'a>> + use<'a> {
        let entries = self.by_guid.range((guid, first.at(Version::MIN))..);
        entries.take_while(move |(other, _)| *other == guid).map(|(_, at)| (at, &self.versions[at]))
    }

    /// The versions that refer directly to `target`, including the soft-deleted ones.
    pub fn referrers<'a>(&'a self, target: &'a SubjectVersion) -> impl Iterator<Item = Found<'a>> {
        let entries = self.referrers.range((target.clone(), Subject::default().at(Version::MIN))..);
        entries.take_while(move |(other, _)| other == target).map(|(_, at)| (at, &self.versions[at]))
    }

    /// The highest id that the context has ever had, or 0.
    pub fn id_max(&self, context: &ContextName) -> SchemaId {
        self.id_max.get(context).copied().unwrap_or_default()
    }

    /// The number for the next version of a subject, unless the numbers are used up.
    pub fn next_version(&self, subject: &Subject) -> Option<Version> {
        let readable = self.versions(subject).next_back().map(|(at, _)| at.version);
        let unreadable = self.unreadable.range(all_versions(subject)).next_back().map(|at| at.version);
        readable.max(unreadable).map_or(0, |last| last.0).checked_add(1).map(Version)
    }

    /// The default context, and those that are declared or have a subject.
    pub fn contexts(&self) -> BTreeSet<ContextName> {
        let mut contexts = self.declared_contexts.clone();
        let mut next = Some(ContextName::default());
        while let Some(context) = next {
            let mut later = self.subjects_from(&context.successor().scope());
            next = later.next().map(|(subject, _)| subject.context.clone());
            contexts.insert(context);
        }
        contexts
    }

    /// The configuration that is set on exactly this scope.
    pub fn config(&self, scope: &Subject) -> Option<&Config> {
        self.configs.get(scope)
    }

    /// The configuration of a scope, with each field that it lacks taken from the nearest scope around it.
    pub fn config_in_effect(&self, scope: &Subject) -> Config {
        let configs = scope.scopes().filter_map(|scope| self.configs.get(&scope));
        let merged = configs.fold(Config::default(), |inner, outer| inner.or(outer));
        Config { alias: self.config(scope).and_then(|own| own.alias.clone()), ..merged }
    }

    /// The subject that `subject` is an alias of.
    pub fn alias_target(&self, subject: &Subject) -> Option<Subject> {
        let alias = self.config(subject)?.alias.as_deref().filter(|alias| !alias.is_empty())?;
        Some(subject.resolve(alias))
    }

    /// Every alias, with the subject that it stands for.
    pub fn aliases(&self) -> impl Iterator<Item = (&Subject, Subject)> {
        self.configs.keys().filter_map(|alias| Some((alias, self.alias_target(alias)?)))
    }

    /// The mode that is set on exactly this scope.
    pub fn mode(&self, scope: &Subject) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    /// The mode of the nearest scope that has one, unless any scope around has `READONLY_OVERRIDE`.
    pub fn mode_in_effect(&self, scope: &Subject) -> Mode {
        let modes = || scope.scopes().filter_map(|scope| self.mode(&scope));
        modes().find(|&mode| mode == Mode::ReadOnlyOverride).or_else(|| modes().next()).unwrap_or(Mode::ReadWrite)
    }

    /// The number of subjects, soft-deleted or not, and of settings.
    pub(crate) fn names(&self) -> usize {
        self.subjects.len() + self.configs.len() + self.modes.len()
    }

    /// Whether the context has a `CONTEXT` record.
    pub(crate) fn is_declared(&self, context: &ContextName) -> bool {
        self.declared_contexts.contains(context)
    }

    /// Whether the topic has a record for a version that the state does not show.
    pub(crate) fn is_hidden(&self, at: &SubjectVersion) -> bool {
        self.cleared.contains(at) || self.unreadable.contains(at)
    }

    /// The versions that a `CLEAR_SUBJECT` record has removed, while their own records are still in the topic.
    pub(crate) fn cleared(&self, subject: &Subject) -> impl Iterator<Item = &SubjectVersion> {
        self.cleared.range(all_versions(subject))
    }

    /// The JSON encodings of a key, other than this registry's, that have a value in the topic.
    pub(crate) fn other_spellings(&self, key: &Key) -> impl Iterator<Item = &Bytes> {
        self.spellings.get(key).into_iter().flatten()
    }
}

fn all_versions(subject: &Subject) -> RangeInclusive<SubjectVersion> {
    subject.at(Version::MIN)..=subject.at(Version::MAX)
}
