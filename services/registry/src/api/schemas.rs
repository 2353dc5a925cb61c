//! Reads under `/schemas`: by id, by GUID, and the list.
//!
//! Ids are unique only within a context. A subject's *namesake* is the subject of the same name in another context.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde_json::json;

use super::limits::{PAGE_SCHEMAS_MAX, PAGE_TEXT_BYTES_MAX};
use super::view::View;
use super::{Failure, Handler, Loader, Outcome};
use crate::state::{ContextName, Found, Guid, SchemaId, Subject};

impl<'a> Handler<'a> {
    pub(super) fn schema_by_id(self, loader: &mut Loader<'_>) -> Outcome {
        let found @ (at, _) = self.find_by_id()?;
        let mut view = self.view(found, loader)?;
        if at.subject != self.named_subject() {
            view = view.without_version();
        }
        view.max_id = self.flag("fetchMaxId").then(|| self.state.id_max(&at.subject.context));
        self.ok(&view)
    }

    pub(super) fn subjects_by_id(self) -> Outcome {
        let context = &self.find_by_id()?.0.subject.context;
        self.ok_page(self.listed_with_id(context).map(|(at, _)| &at.subject).collect::<BTreeSet<_>>())
    }

    pub(super) fn versions_by_id(self) -> Outcome {
        let context = &self.find_by_id()?.0.subject.context;
        self.ok_page(self.listed_with_id(context).map(|(at, _)| at))
    }

    pub(super) fn schema_by_guid(self, loader: &mut Loader<'_>) -> Outcome {
        self.ok(&self.view(self.find_by_guid()?, loader)?.without_version())
    }

    pub(super) fn ids_by_guid(self) -> Outcome {
        let found = self.state.with_guid(self.find_by_guid()?.1.guid, &Subject::default());
        let visible = found.filter(|(at, _)| self.may_see(&at.subject));
        let ids: BTreeSet<_> = visible.map(|(at, registration)| (&at.subject.context, registration.id)).collect();
        self.ok_page(ids.into_iter().map(|(context, id)| json!({"context": context.to_string(), "id": id})))
    }

    pub(super) fn list_schemas(self) -> Outcome {
        let rule_type = self.call.arguments.text("ruleType").filter(|name| !name.is_empty());
        let versions = self.subjects_with_prefix("").flat_map(|(subject, _)| {
            let latest = self.flag("latestOnly").then(|| self.listed_versions(subject).next_back()).flatten();
            self.listed_versions(subject).filter(move |(at, _)| latest.is_none_or(|(latest, _)| latest == *at))
        });
        let selected = versions.filter(|(_, registration)| {
            let mut rules = registration.schema.rule_set.iter().flat_map(|rule_set| rule_set.rules());
            rule_type.is_none_or(|rule_type| rules.any(|rule| rule.executor == rule_type))
        });

        let page: Vec<_> = self.page(selected).take(PAGE_SCHEMAS_MAX).collect();
        if page.iter().map(|(_, registration)| registration.schema.text.len()).sum::<usize>() > PAGE_TEXT_BYTES_MAX {
            let limit = PAGE_TEXT_BYTES_MAX;
            return Err(Failure::too_large(format_args!("The schemas exceed {limit} bytes: set a smaller limit")));
        }

        let aliases = self.requested_aliases();
        let view = |found: Found<'a>| {
            let mut view = View::new(found);
            view.aliases = aliases.get(&found.0.subject).cloned().unwrap_or_default();
            view
        };
        self.ok(&page.into_iter().map(view).collect::<Vec<_>>())
    }

    /// A version that has the id and that the caller may see. The parameter `subject` selects the context: its own if
    /// it has the id, else that of a namesake in another context which has it, else its own again.
    ///
    /// A record does not name its context, so the lookup fails if it fits another schema in another context too.
    pub(super) fn find_by_id(self) -> Result<Found<'a>, Failure> {
        let id = self.id();
        let hint = self.named_subject();
        let may_be_elsewhere = self.may_be_elsewhere(&hint);
        let elsewhere = || {
            let later = may_be_elsewhere.then(|| self.state.with_id_from(id, &hint.context.successor().scope()));
            later.into_iter().flatten()
        };

        let own = self.state.with_id_from(id, &hint).take_while(|(at, _)| at.subject == hint);
        let namesakes = elsewhere().filter(|(at, _)| at.subject.name == hint.name);
        let in_context = self.state.with_id_from(id, &hint.context.scope());
        let in_context = in_context.take_while(|(at, _)| at.subject.context == hint.context);
        let found @ (chosen, _) = self.first_visible(own.chain(namesakes).chain(in_context), id)?;

        // If no subject of the given name has the id, the record may be a copy from any topic, such as a dead letter.
        let is_under_name = chosen.subject.name == hint.name;
        let mut candidates = elsewhere().filter(|(at, _)| !is_under_name || at.subject.name == hint.name);
        let rival = candidates.find(|&other| self.may_see(&other.0.subject) && !self.reads_alike(found, other));
        match rival {
            Some((other, _)) => Err(Failure::ambiguous_id(id, &chosen.subject, &other.subject)),
            None => Ok(found),
        }
    }

    /// Whether the id is found where no newer record could take precedence. If a subject of the default context lacks
    /// the id, its namesake in another context may have just got it.
    pub(super) fn has_id_where_named(self) -> bool {
        let hint = self.named_subject();
        let may_be_elsewhere = self.may_be_elsewhere(&hint);
        self.find_by_id()
            .is_ok_and(|(at, _)| if may_be_elsewhere { at.subject == hint } else { at.subject.context == hint.context })
    }

    pub(super) fn find_by_guid(self) -> Result<Found<'a>, Failure> {
        let text = self.call.arguments.text("guid").expect("the path has a GUID");
        let guid = Guid::parse(text).ok_or_else(|| Failure::no_schema_named(text))?;
        self.first_visible(self.state.with_guid(guid, &Subject::default()), guid)
    }

    /// Whether a lookup names a subject, but no context. The path or the subject can name the default context too.
    fn may_be_elsewhere(self, hint: &Subject) -> bool {
        let is_qualified = self.call.arguments.text("subject").is_some_and(|subject| subject.starts_with(":."));
        !hint.name.is_empty() && !is_qualified && !self.call.has_context
    }

    /// Whether two versions have the same text, and so have all that their references resolve to.
    fn reads_alike(self, one: Found<'a>, other: Found<'a>) -> bool {
        let targets = |(at, registration): Found<'a>| -> BTreeMap<&'a str, Option<Found<'a>>> {
            let references = registration.schema.references.iter();
            references.map(|to| (to.name.as_str(), self.state.version(&to.target(&at.subject)))).collect()
        };

        let mut seen = BTreeSet::new();
        let mut pending = vec![(one, other)];
        while let Some((one, other)) = pending.pop() {
            if one.0 == other.0 || !seen.insert((one.0, other.0)) {
                continue;
            }
            let ours = targets(one);
            let theirs = targets(other);
            if one.1.schema.text != other.1.schema.text || !ours.keys().eq(theirs.keys()) {
                return false;
            }
            for pair in ours.into_values().zip(theirs.into_values()) {
                let (Some(one), Some(other)) = pair else { return false };
                pending.push((one, other));
            }
        }
        true
    }

    fn first_visible(self, found: impl Iterator<Item = Found<'a>>, name: impl Display) -> Result<Found<'a>, Failure> {
        let mut found = found.peekable();
        found.peek().ok_or_else(|| Failure::no_schema_named(&name))?;
        found
            .find(|(at, _)| self.may_see(&at.subject))
            .ok_or_else(|| Failure::denied(format_args!("Describe on every subject that has schema {name}")))
    }

    fn id(self) -> SchemaId {
        SchemaId(self.call.arguments.integer("id").expect("the path has an id"))
    }

    fn listed_with_id(self, context: &'a ContextName) -> impl Iterator<Item = Found<'a>> {
        let found = self.state.with_id(context, self.id());
        found.filter(move |(at, registration)| self.is_listed(!registration.is_deleted) && self.may_see(&at.subject))
    }

    fn requested_aliases(self) -> BTreeMap<Subject, Vec<&'a Subject>> {
        let mut by_target = BTreeMap::<_, Vec<_>>::new();
        if self.flag("aliases") {
            for (alias, target) in self.state.aliases().filter(|(alias, _)| self.may_see(alias)) {
                by_target.entry(target).or_default().push(alias);
            }
        }
        by_target
    }
}
