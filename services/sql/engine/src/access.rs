//! Owners, and what a caller may see and do of the work of others.
//!
//! The *owner* of a query, a source or a type is the user who has created it. Its *managers* are the owner, those with
//! Alter on `query:NAME`, and administrators.
//!
//! Invariant: what has no owner, and a caller whom the brokers do not identify, need only the permissions on topics.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_security::Principal;
use highwater_security::acl::reserved;
use highwater_sql_syntax::ast::Name;
use highwater_sql_syntax::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::{Access, Catalog, PersistentQuery, Platform, Source};

/// A user, as the command topic stores it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Owner {
    /// Its name.
    pub name: String,
    /// Whether it has authenticated as the cluster's first administrator, who needs no ACL.
    pub is_first_administrator: bool,
}

/// Something that an ACL allows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// An operation on a topic.
    Topic(Access, String),
    /// Seeing the source of this name, and the queries that write it.
    View(String),
    /// Changing the source or the type of this name, and the queries that write it.
    Manage(String),
    /// Managing everything.
    Administer,
    /// Seeing the metrics of all queries.
    Monitor,
}

/// The brokers' authorizer, for a caller whom they have identified.
#[expect(clippy::missing_errors_doc, reason = "each fails if the brokers do not respond")]
pub trait Authority {
    /// Who the caller is.
    fn caller(&self) -> Owner;
    /// Those of some permissions that the caller has now.
    fn granted(&self, wanted: BTreeSet<Permission>) -> Result<BTreeSet<Permission>>;
    /// Those of some permissions that another user has now. All of them, if the server may not ask.
    fn granted_to(&self, user: &Owner, wanted: BTreeSet<Permission>) -> Result<BTreeSet<Permission>>;
    /// Whether the server may ask for the permissions of other users.
    fn can_check_owners(&self) -> Result<bool> {
        Ok(true)
    }
    /// Whether the caller may describe a topic. Every lookup asks, so a permission may be reused for a few seconds.
    fn may_describe(&self, topic: &str) -> Result<bool>;
    /// The topics that have this name in any case, also if the caller may not describe them.
    fn topics_named(&self, name: &str, age_max: Duration) -> Result<Vec<String>>;
}

/// Who may do something: an owner, and whoever has all permissions of one of the alternatives.
pub(crate) struct Rule<'a> {
    /// Without one, everybody may.
    owner: Option<&'a Owner>,
    alternatives: Vec<Vec<Permission>>,
}

impl Owner {
    /// The user that a principal names.
    pub fn of(principal: &Principal) -> Self {
        let name = principal.name().map(ToString::to_string).unwrap_or_default();
        Self { name, is_first_administrator: principal.is_first_administrator() }
    }

    /// The user as the brokers know it.
    pub fn principal(&self) -> Principal {
        Principal::named(&self.name, self.is_first_administrator)
    }

    /// The error for work that needs a permission which its owner does not have.
    pub fn lacks(&self, permission: &Permission) -> Error {
        Error::denied(format_args!("the owner {self} lacks the permission {permission}"))
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.principal().fmt(f)
    }
}

impl Permission {
    /// The error for a statement whose caller does not have it.
    pub fn denial(&self) -> Error {
        Error::denied(format_args!("the statement needs the permission {self}"))
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(access, topic) => write!(f, "{access:?} on the topic {topic}"),
            Self::View(name) => write!(f, "Describe on {}{name}", reserved::QUERY),
            Self::Manage(name) => write!(f, "Alter on {}{name}", reserved::QUERY),
            Self::Administer => f.write_str("AlterConfigs on the cluster"),
            Self::Monitor => f.write_str("Describe on the cluster"),
        }
    }
}

impl<'a> Rule<'a> {
    /// For the managers of a name.
    pub fn manage(owner: Option<&'a Owner>, name: &str) -> Self {
        Self { owner, alternatives: vec![vec![Permission::Manage(name.to_owned())], vec![Permission::Administer]] }
    }

    /// Also for those with a permission on a topic.
    pub fn or(mut self, access: Access, topic: &str) -> Self {
        self.alternatives.push(vec![Permission::Topic(access, topic.to_owned())]);
        self
    }

    /// Fails unless it lets the caller change what has this name.
    pub fn require(&self, platform: &dyn Platform, name: &str) -> Result<()> {
        if self.admits(platform)? {
            return Ok(());
        }
        let remedy = Permission::Manage(name.to_owned()).denial();
        Err(Error::denied(format_args!("{name} belongs to another user: {remedy}")))
    }

    /// The denial names no topic, since the caller may not know them.
    fn require_visible(&self, platform: &dyn Platform, name: &Name) -> Result<()> {
        if self.admits(platform)? {
            return Ok(());
        }
        let remedy = "the statement needs a permission on its topics or its name";
        Err(Error::denied(format_args!("{} belongs to another user: {remedy}", name.text)).at(name.span))
    }

    fn admits(&self, platform: &dyn Platform) -> Result<bool> {
        Ok(Self::judge(platform, std::slice::from_ref(self))? == [true])
    }

    fn view(owner: Option<&'a Owner>, name: &str) -> Self {
        Self { owner, alternatives: vec![vec![Permission::View(name.to_owned())], vec![Permission::Administer]] }
    }

    fn view_source(source: &'a Source) -> Self {
        Self::view(source.owner.as_ref(), &source.name).or(Access::Describe, &source.topic)
    }

    /// A query's text and errors are about all its topics. Those who may write its sink need its id to stop it.
    fn view_query(catalog: &Catalog, query: &'a PersistentQuery) -> Self {
        let rule = Self::view(query.owner.as_ref(), &query.sink);
        let Some(sink) = catalog.sink_topic(query) else { return rule };

        let topics = catalog.source_topics(query).chain([sink]);
        let mut rule = rule.or(Access::Write, sink);
        rule.alternatives.push(topics.map(|topic| Permission::Topic(Access::Describe, topic.to_owned())).collect());
        rule
    }

    /// Whether each rule admits the caller. The brokers are asked once.
    fn judge(platform: &dyn Platform, rules: &[Self]) -> Result<Vec<bool>> {
        let Some(authority) = platform.authority() else { return Ok(vec![true; rules.len()]) };
        let caller = authority.caller();
        let is_foreign = |rule: &Self| rule.owner.is_some_and(|owner| *owner != caller);

        let wanted = rules.iter().filter(|rule| is_foreign(rule)).flat_map(|rule| rule.alternatives.concat());
        let granted = authority.granted(wanted.collect())?;

        let has_all = |permissions: &Vec<Permission>| permissions.iter().all(|permission| granted.contains(permission));
        Ok(rules.iter().map(|rule| !is_foreign(rule) || rule.alternatives.iter().any(has_all)).collect())
    }
}

impl Catalog {
    /// What the owner of a query must be permitted: to read its sources, and to write its sink.
    pub fn permissions_of(&self, query: &PersistentQuery) -> BTreeSet<Permission> {
        let reads = self.source_topics(query).map(|topic| Permission::Topic(Access::Read, topic.to_owned()));
        let write = self.sink_topic(query).map(|topic| Permission::Topic(Access::Write, topic.to_owned()));
        reads.chain(write).collect()
    }

    /// The part that a caller may see. It is for listing, and not for planning.
    ///
    /// # Errors
    /// The brokers do not respond.
    pub fn visible(&self, platform: &dyn Platform) -> Result<Self> {
        let mut visible = self.clone();
        let Some(authority) = platform.authority() else { return Ok(visible) };

        let sources = self.sources.values().map(|source| Rule::view_source(source));
        let queries = self.queries.values().map(|query| Rule::view_query(self, query));
        let mut verdicts = Rule::judge(platform, &sources.chain(queries).collect::<Vec<_>>())?.into_iter();
        visible.sources.retain(|_, _| verdicts.next() == Some(true));
        visible.queries.retain(|_, _| verdicts.next() == Some(true));

        // The statement of a sink is that of its query, and outlives it.
        let caller = authority.caller();
        for name in &self.results {
            if visible.creating_query(name).is_none()
                && let Some(source) = visible.sources.get_mut(name)
                && source.owner.as_ref().is_some_and(|owner| *owner != caller)
            {
                Arc::make_mut(source).statement.clear();
            }
        }
        Ok(visible)
    }

    /// A source that the caller may see. An error suggests no name that it may not.
    pub(crate) fn visible_source(&self, platform: &dyn Platform, name: &Name) -> Result<&Arc<Source>> {
        let source = match self.source(name) {
            Ok(source) => source,
            Err(unknown) => return Err(self.visible(platform)?.source(name).err().unwrap_or(unknown)),
        };

        if let Some(authority) = platform.authority()
            && source.owner.as_ref().is_some_and(|owner| *owner != authority.caller())
            && !authority.may_describe(&source.topic)?
        {
            Rule::view_source(source).require_visible(platform, name)?;
        }
        Ok(source)
    }

    /// Like [`visible_source`](Self::visible_source), for a query.
    pub(crate) fn visible_query(&self, platform: &dyn Platform, id: &Name) -> Result<&Arc<PersistentQuery>> {
        match self.query(id) {
            Ok(query) => Rule::view_query(self, query).require_visible(platform, id).map(|()| query),
            Err(unknown) => Err(self.visible(platform)?.query(id).err().unwrap_or(unknown)),
        }
    }

    /// A source keeps its topic for as long as a query uses it.
    fn source_topics(&self, query: &PersistentQuery) -> impl Iterator<Item = &str> {
        query.sources.iter().filter_map(|name| self.sources.get(name)).map(|source| source.topic.as_str())
    }
}
