//! Registering a schema under a subject, and finding one that is registered.
//!
//! A *spelling* is one of the texts that print the same schema. A version is *live* unless it is soft-deleted, and
//! *foreign* if its record has no timestamp, like those of Karapace, which reorders the text. A *nonstandard* schema is
//! invalid in a way that other registries accept; its *flaw* is the parser's error.

use highwater_security::acl::Operation;

use super::body::check_contract_size;
use super::limits::RESPELLED_VERSIONS_MAX;
use super::spelling::{fingerprint, sorted_json};
use super::{Changes, Failure, Handler, Loader, Outcome};
use crate::state::{
    Config, Found, Metadata, Mode, Reference, Registration, RuleSet, Schema, SchemaId, Subject, SubjectVersion, Version,
};

/// The schema in a request, resolved against its subject.
pub(super) struct Candidate {
    pub(super) subject: Subject,
    pub(super) config: Config,
    /// As the request has it, with the versions of its references as numbers.
    sent: Schema,
    /// As it would be stored: canonical or normalized, with the metadata and rules that it inherits.
    pub(super) stored: Schema,
    normalize: bool,
    /// Why it cannot become a new version, if it is nonstandard and the subject accepts no more of those.
    flaw: Option<Failure>,
}

impl<'a> Handler<'a> {
    pub(super) fn look_up(self, loader: &mut Loader<'_>) -> Outcome {
        let candidate = match self.candidate(self.existing_subject()?, loader) {
            Ok(candidate) => candidate,
            Err(failure) => return self.version(self.find_unparsed().ok_or(failure)?, loader),
        };

        // The same text may have been registered with `normalize`.
        let found = self.find_requested(&candidate, loader).or_else(|| {
            let normalized = respell(&candidate.subject, &candidate.stored, true, loader).ok()?;
            self.find_exactly(&candidate.subject, &normalized, false)
        });
        self.version(found.ok_or_else(Failure::no_schema)?, loader)
    }

    pub(super) fn register(self, loader: &mut Loader<'_>, changes: &mut Changes<'_>) -> Outcome {
        let candidate = match self.candidate(self.subject()?, loader) {
            Ok(candidate) => candidate,
            Err(failure) => return self.version(self.find_unparsed().ok_or(failure)?, loader),
        };
        let subject = &candidate.subject;
        let is_import = self.state.mode_in_effect(subject) == Mode::Import;

        // Repeating a registration writes nothing, so it succeeds on a read-only subject too.
        if let Some(found) = self.find_repeated(&candidate, is_import, loader)? {
            return self.version(found, loader);
        }

        if let Some(flaw) = &candidate.flaw {
            return Err(flaw.clone());
        }
        self.check_name(subject, true)?;
        self.check_writable(subject)?;
        self.check_references_are_live(&candidate)?;

        let (at, registration) = match (self.call.body.schema().id, is_import) {
            (None, false) => self.decide_new_version(&candidate, loader)?,
            (Some(id), true) => self.decide_import(&candidate, id, loader)?,
            (None, true) => return Err(not_in_mode(subject, "read-write mode: in IMPORT mode a schema needs an id")),
            (Some(_), false) => return Err(not_in_mode(subject, "import mode, which a given id needs")),
        };
        changes.put_version(&at, registration.clone());
        self.version((&at, &registration), loader)
    }

    /// Resolves and validates the schema in the request.
    pub(super) fn candidate(self, subject: Subject, loader: &mut Loader<'_>) -> Result<Candidate, Failure> {
        let config = self.state.config_in_effect(&subject);
        let normalize = self.flag("normalize") || config.normalize == Some(true);
        let latest = self.state.live_versions(&subject).next_back().map(|(_, latest)| &*latest.schema);

        let sent = self.sent_schema(&subject, latest)?;
        let flaw = loader.flaw(&subject, &sent)?.filter(|_| !self.accepts_nonstandard(&subject, latest, loader));
        let stored = inherit(respell(&subject, &sent, normalize, loader)?, latest, &config);
        let candidate = Candidate { subject, config, sent, stored, normalize, flaw };

        // Producers may still use a nonstandard version that a standard one has followed.
        if let Some(flaw) = &candidate.flaw
            && self.find_requested(&candidate, loader).is_none()
        {
            return Err(flaw.clone());
        }
        Ok(candidate)
    }

    /// The request's schema with its references resolved, and with the latest text if it has none.
    fn sent_schema(self, subject: &Subject, latest: Option<&Schema>) -> Result<Schema, Failure> {
        let mut sent = self.call.body.schema().schema.clone();
        for reference in &mut sent.references {
            self.resolve_reference(subject, reference)?;
        }

        if sent.text.is_empty() {
            // New metadata or rules for the latest text.
            let latest = latest.filter(|_| sent.metadata.is_some() || sent.rule_set.is_some());
            let latest = latest.ok_or_else(|| Failure::invalid_schema("the request has no schema"))?;
            sent = Schema { metadata: sent.metadata, rule_set: sent.rule_set, ..latest.clone() };
        }
        Ok(sent)
    }

    /// The live version that already has the candidate, with the version and id that the request asks for, if any.
    fn find_repeated(
        self,
        candidate: &Candidate,
        is_import: bool,
        loader: &mut Loader<'_>,
    ) -> Result<Option<Found<'a>>, Failure> {
        let request = self.call.body.schema();
        let Some(found @ (at, registered)) = self.find_registered(candidate, false, loader) else { return Ok(None) };
        if request.version.is_some_and(|version| version != at.version) {
            return Ok(None);
        }

        match request.id.filter(|&id| id != registered.id) {
            None => Ok(Some(found)),
            // An import may store one schema under several ids.
            Some(_) if is_import => Ok(None),
            Some(id) => {
                let why = format!("Schema already registered with id {} instead of input id {id}", registered.id);
                Err(Failure::id_mismatch(why))
            }
        }
    }

    /// A subject that comes from a more lenient registry must remain usable, and able to evolve.
    fn accepts_nonstandard(self, subject: &Subject, latest: Option<&Schema>, loader: &mut Loader<'_>) -> bool {
        self.state.mode_in_effect(subject) == Mode::Import
            || self.state.versions(subject).any(|(_, registration)| registration.is_foreign())
            || latest.is_some_and(|latest| matches!(loader.flaw(subject, latest), Ok(Some(_))))
    }

    /// The live version in which another registry has stored the request's schema, although it is invalid here.
    fn find_unparsed(self) -> Option<Found<'a>> {
        let request = self.call.body.schema();
        if request.id.is_some() || request.version.is_some() {
            return None;
        }

        let subject = self.subject().ok()?;
        let sent = &request.schema;
        let sorted = sorted_json(&sent.text).map(|text| Schema { text: text.into(), ..sent.clone() });
        let found = [sent].into_iter().chain(&sorted).find_map(|schema| self.find_exactly(&subject, schema, false));
        found.filter(|(_, registration)| registration.is_foreign())
    }

    fn resolve_reference(self, subject: &Subject, reference: &mut Reference) -> Result<(), Failure> {
        let target = reference.target(subject);
        self.authorize(Operation::Describe, &target.subject)?;
        if target.version == Version::LATEST
            && let Some((latest, _)) = self.state.live_versions(&target.subject).next_back()
        {
            reference.version = latest.version;
        }
        Ok(())
    }

    /// The live version that has the candidate, or else a soft-deleted one if the request asks for those.
    fn find_requested(self, candidate: &Candidate, loader: &mut Loader<'_>) -> Option<Found<'a>> {
        match self.find_registered(candidate, false, loader) {
            None if self.flag("deleted") => self.find_registered(candidate, true, loader),
            live => live,
        }
    }

    /// The latest live, or soft-deleted, version of the subject that has the candidate: with the metadata and rules
    /// that were sent, or else with those that it would inherit.
    fn find_registered(self, candidate: &Candidate, is_deleted: bool, loader: &mut Loader<'_>) -> Option<Found<'a>> {
        let Candidate { subject, sent, stored, .. } = candidate;
        let plain = Schema { metadata: sent.metadata.clone(), rule_set: sent.rule_set.clone(), ..stored.clone() };
        let exact =
            [&plain, stored, sent].into_iter().find_map(|schema| self.find_exactly(subject, schema, is_deleted));
        exact.or_else(|| self.find_respelled(candidate, [&plain, stored], is_deleted, loader))
    }

    fn find_exactly(self, subject: &Subject, schema: &Schema, is_deleted: bool) -> Option<Found<'a>> {
        let found = self.state.with_guid(schema.digest(), subject).take_while(|(at, _)| at.subject == *subject);
        found
            .filter(|(_, registration)| registration.is_deleted == is_deleted && *registration.schema == *schema)
            .last()
    }

    /// A recent version that has one of the `wanted` schemas in another spelling.
    ///
    /// Another registry prints a schema differently, and earlier versions may not be normalized. A version with the
    /// candidate's order of keys and declarations takes precedence over one that another registry has reordered.
    fn find_respelled(
        self,
        candidate: &Candidate,
        wanted: [&Schema; 2],
        is_deleted: bool,
        loader: &mut Loader<'_>,
    ) -> Option<Found<'a>> {
        let Candidate { subject, sent, normalize, .. } = candidate;
        let versions =
            self.state.versions(subject).rev().filter(|(_, registration)| registration.is_deleted == is_deleted);
        let mut recent = versions.take(RESPELLED_VERSIONS_MAX).peekable();
        recent.peek()?;
        let unordered = loader.unordered(subject, sent).ok()?;
        let expected = Some(fingerprint(&unordered));

        let mut reordered = None;
        for found @ (_, registration) in recent {
            // The rest of the call's budget is left for the compatibility check.
            if loader.has_used_one_in(8) {
                break;
            }
            let schema = &*registration.schema;
            if schema.kind != sent.kind || loader.fingerprint(found) != expected {
                continue;
            }

            if respell(subject, schema, *normalize, loader).is_ok_and(|respelled| wanted.contains(&&respelled)) {
                return Some(found);
            }
            if registration.is_foreign()
                && wanted.iter().any(|wanted| differ_only_in_text(wanted, schema))
                && loader.unordered(subject, schema).is_ok_and(|text| text == unordered)
            {
                reordered = reordered.or(Some(found));
            }
        }
        reordered
    }

    fn check_references_are_live(self, candidate: &Candidate) -> Result<(), Failure> {
        for target in candidate.stored.targets(&candidate.subject) {
            if self.state.version(&target).is_some_and(|(_, registration)| registration.is_deleted) {
                return Err(Failure::invalid_schema(format_args!("the referenced {target} is deleted")));
            }
        }
        Ok(())
    }

    fn decide_new_version(
        self,
        candidate: &Candidate,
        loader: &mut Loader<'_>,
    ) -> Result<(SubjectVersion, Registration), Failure> {
        let Candidate { subject, stored, .. } = candidate;
        let version = self.next_version(subject)?;
        if self.call.body.schema().version.is_some_and(|requested| requested != version) {
            let why = format!("Version is not one more than previous version: the next version is {version}");
            return Err(Failure::invalid_schema(why));
        }
        check_contract_size(&(&stored.metadata, &stored.rule_set))?;

        let reasons = self.incompatibilities(candidate, self.versions_to_check(candidate), loader)?;
        if !reasons.is_empty() {
            return Err(Failure::incompatible(subject, &reasons));
        }

        // The subjects of a context share the id of a schema.
        let (id, guid) = match self.find_in_context(subject, stored) {
            Some(same) => (same.id, Some(same.guid)),
            None => (self.next_id(subject)?, None),
        };
        Ok((subject.at(version), Registration::new(id, guid, stored.clone(), Some(self.context.now))))
    }

    /// Keeps the text, metadata and rules as they were sent, so that the GUID is that of the registry they come from.
    fn decide_import(
        self,
        candidate: &Candidate,
        id: SchemaId,
        loader: &mut Loader<'_>,
    ) -> Result<(SubjectVersion, Registration), Failure> {
        let Candidate { subject, sent, .. } = candidate;
        // All subjects of a context share its ids, and importing the highest would leave none for the others.
        self.authorize(Operation::Write, &Subject::default())?;

        let at = subject.at(self.call.body.schema().version.map_or_else(|| self.next_version(subject), Ok)?);
        if let Some((_, other)) = self.state.version(&at).filter(|(_, other)| other.id != id) {
            let why = format!("Overwrite of {at} is not permitted: it has the id {}", other.id);
            return Err(Failure::not_permitted(why));
        }

        let now = Some(self.context.now);
        let Some((_, holder)) = self.state.with_id(&subject.context, id).next() else {
            return Ok((at, Registration::new(id, None, sent.clone(), now)));
        };

        // An id that is in use can be imported again only with the same schema.
        let normalized = respell(subject, sent, true, loader)?;
        if !respell(subject, &holder.schema, true, loader).is_ok_and(|held| held == normalized) {
            return Err(Failure::not_permitted(format_args!("Overwrite new schema with id {id} is not permitted.")));
        }
        Ok((at, Registration::new(id, Some(holder.guid), Schema::clone(&holder.schema), now)))
    }

    /// A version in the subject's context whose id stands for this schema.
    fn find_in_context(self, subject: &Subject, schema: &Schema) -> Option<&'a Registration> {
        let context = &subject.context;
        let found = self.state.with_guid(schema.digest(), &context.scope());
        let in_context = found.take_while(|(at, _)| at.subject.context == *context);

        // In a topic that another registry has damaged, one id can have different schemas.
        let owns_id = |registration: &Registration| {
            let first_with_id = self.state.with_id(context, registration.id).next();
            first_with_id.is_some_and(|(_, first)| first.schema == registration.schema)
        };
        in_context
            .map(|(_, registration)| registration)
            .find(|registration| *registration.schema == *schema && owns_id(registration))
    }

    fn next_id(self, subject: &Subject) -> Result<SchemaId, Failure> {
        let context = &subject.context;
        let id = self.state.id_max(context).0.checked_add(1).map(|id| SchemaId(id.max(self.context.id_floor)));
        id.ok_or_else(|| Failure::not_permitted(format_args!("The ids of the context '{context}' are used up")))
    }

    fn next_version(self, subject: &Subject) -> Result<Version, Failure> {
        let version = self.state.next_version(subject);
        version.ok_or_else(|| Failure::not_permitted(format_args!("The versions of subject '{subject}' are used up")))
    }
}

fn not_in_mode(subject: &Subject, mode: &str) -> Failure {
    Failure::not_permitted(format_args!("Subject {subject} is not in {mode}"))
}

/// Whether two schemas have the same metadata, rules and references, the last in any order.
fn differ_only_in_text(a: &Schema, b: &Schema) -> bool {
    let covers = |a: &Schema, b: &Schema| b.references.iter().all(|reference| a.references.contains(reference));
    a.metadata == b.metadata && a.rule_set == b.rule_set && covers(a, b) && covers(b, a)
}

/// The schema in its canonical or normalized spelling.
fn respell(subject: &Subject, schema: &Schema, normalize: bool, loader: &mut Loader<'_>) -> Result<Schema, Failure> {
    let mut respelled = Schema { text: loader.print(subject, schema, normalize)?, ..schema.clone() };
    if normalize {
        respelled.references.sort_by(|a, b| (&a.subject, a.version, &a.name).cmp(&(&b.subject, b.version, &b.name)));
        respelled.references.dedup();
    }
    Ok(respelled)
}

/// Takes what the schema leaves out from the latest version, and puts that between the defaults and the overrides.
fn inherit(schema: Schema, latest: Option<&Schema>, config: &Config) -> Schema {
    fn merged<T>(layers: [Option<Box<T>>; 3], merge: fn(T, T) -> T) -> Option<Box<T>> {
        layers.into_iter().flatten().map(|layer| *layer).reduce(merge).map(Box::new)
    }
    let metadata = schema.metadata.or_else(|| latest?.metadata.clone());
    let rule_set = schema.rule_set.or_else(|| latest?.rule_set.clone());
    Schema {
        metadata: merged(
            [config.default_metadata.clone(), metadata, config.override_metadata.clone()],
            Metadata::merge,
        ),
        rule_set: merged([config.default_rule_set.clone(), rule_set, config.override_rule_set.clone()], RuleSet::merge),
        ..schema
    }
}
