//! Reads of subjects, their versions and contexts.

use std::collections::BTreeSet;

use super::{Failure, Handler, Loader, Outcome};
use crate::state::{Found, Subject, Version};

/// The start of a `subjectPrefix` that matches in every context.
const ANY_CONTEXT: &str = ":*:";

impl<'a> Handler<'a> {
    pub(super) fn list_subjects(self) -> Outcome {
        let subjects = self.subjects_with_prefix(if self.call.base.is_global() { ANY_CONTEXT } else { "" });
        self.ok_page(subjects.filter(|&(_, is_live)| self.is_listed(is_live)).map(|(subject, _)| subject))
    }

    pub(super) fn list_contexts(self) -> Outcome {
        let contexts = self.state.contexts();
        let prefix = self.call.arguments.text("contextPrefix").unwrap_or_default();
        let visible = contexts.iter().filter(|context| self.may_see_context(context));
        self.ok_page(visible.map(ToString::to_string).filter(|context| context.starts_with(prefix)))
    }

    pub(super) fn list_versions(self) -> Outcome {
        self.ok_page(self.listed_versions(&self.existing_subject()?).map(|(at, _)| at.version))
    }

    pub(super) fn referenced_by(self) -> Outcome {
        let subject = self.subject()?;
        let (target, _) = self.select(&subject, self.requested_version()?, true)?;
        let referrers =
            self.state.referrers(target).filter(|(at, referrer)| !referrer.is_deleted && self.may_see(&at.subject));
        self.ok_page(referrers.map(|(_, registration)| registration.id).collect::<BTreeSet<_>>())
    }

    pub(super) fn latest_with_metadata(self, loader: &mut Loader<'_>) -> Outcome {
        let arguments = &self.call.arguments;
        if arguments.texts("key").count() != arguments.texts("value").count() {
            return Err(Failure::unprocessable("Each parameter key needs one parameter value"));
        }
        let wanted: BTreeSet<_> = arguments.texts("key").zip(arguments.texts("value")).collect();
        let found = self.listed_versions(&self.existing_subject()?).rfind(|(_, registration)| {
            wanted.iter().all(|&(key, value)| registration.schema.property(key) == Some(value))
        });
        self.version(found.ok_or_else(Failure::no_schema)?, loader)
    }

    /// The version in the path.
    pub(super) fn find_version(self) -> Result<Found<'a>, Failure> {
        self.select(&self.subject()?, self.requested_version()?, self.flag("deleted"))
    }

    /// The number in the path, which may be [`Version::LATEST`].
    pub(super) fn requested_version(self) -> Result<Version, Failure> {
        let text = self.call.arguments.text("version").expect("the path has a version");
        let version =
            if text.eq_ignore_ascii_case("latest") { Some(Version::LATEST) } else { text.parse().ok().map(Version) };
        version
            .filter(|&number| number.0 > 0 || number == Version::LATEST)
            .ok_or_else(|| Failure::invalid_version(text))
    }

    /// One version, or the latest.
    pub(super) fn select(self, subject: &Subject, version: Version, with_deleted: bool) -> Result<Found<'a>, Failure> {
        let counts = |(_, registration): &Found<'_>| with_deleted || !registration.is_deleted;
        let latest = self.state.versions(subject).rfind(counts).ok_or_else(|| Failure::no_subject(subject))?;
        if version == Version::LATEST {
            return Ok(latest);
        }
        let at = subject.at(version);
        self.state.version(&at).filter(counts).ok_or_else(|| Failure::no_version(&at))
    }

    /// The subject of the call. It must be live, unless the request asks for what is deleted.
    pub(super) fn existing_subject(self) -> Result<Subject, Failure> {
        let subject = self.subject()?;
        let exists = self.state.is_live(&subject).is_some_and(|is_live| is_live || self.is_listed(false));
        if exists { Ok(subject) } else { Err(Failure::no_subject(&subject)) }
    }

    /// The visible subjects that start with `subjectPrefix`, each with whether it is live.
    pub(super) fn subjects_with_prefix(self, default: &'a str) -> Box<dyn Iterator<Item = (&'a Subject, bool)> + 'a> {
        let prefix = self.call.arguments.text("subjectPrefix").unwrap_or(default);
        let is_visible = move |(subject, _): &(&Subject, bool)| self.may_see(subject);
        if let Some(prefix) = prefix.strip_prefix(ANY_CONTEXT) {
            let all = self.state.subjects_from(&Subject::default());
            return Box::new(all.filter(move |(subject, _)| subject.name.starts_with(prefix)).filter(is_visible));
        }
        let first = self.call.base.resolve(prefix);
        let later = self.state.subjects_from(&first);
        let matching = later
            .take_while(move |(subject, _)| subject.context == first.context && subject.name.starts_with(&*first.name));
        Box::new(matching.filter(is_visible))
    }

    pub(super) fn listed_versions(self, subject: &Subject) -> impl DoubleEndedIterator<Item = Found<'a>> + use<'a> {
        self.state.versions(subject).filter(move |(_, registration)| self.is_listed(!registration.is_deleted))
    }

    /// Whether the parameters `deleted` and `deletedOnly` include something that is live, or soft-deleted.
    pub(super) fn is_listed(self, is_live: bool) -> bool {
        // Confluent's Python client spells it with an underscore.
        let is_deleted_only = self.flag("deletedOnly") || self.flag("deleted_only");
        if is_live { !is_deleted_only } else { is_deleted_only || self.flag("deleted") }
    }
}
