//! Who may create and change sources, types and persistent queries.

use std::collections::BTreeSet;

use highwater_fair_pool::{FairPool, Holder};
use highwater_formats::framing::SchemaRef;
use highwater_sql_syntax::ast::Control;
use highwater_sql_syntax::{Error, Result, fail};

use crate::access::Rule;
use crate::source::Part;
use crate::{Access, Authority, Catalog, Owner, Permission, PersistentQuery, Plan, Platform, Source};

/// The most persistent queries of one owner.
pub(super) const QUERIES_MAX: usize = 1000;
/// The most streams, tables and types of one owner. Every server keeps them in memory.
pub(super) const NAMES_MAX: usize = 10_000;

/// Checks the caller's permissions and shares against one version of the catalog.
pub(super) struct Authorizer<'a> {
    platform: &'a dyn Platform,
    catalog: &'a Catalog,
}

impl<'a> Authorizer<'a> {
    pub(super) fn new(platform: &'a dyn Platform, catalog: &'a Catalog) -> Self {
        Self { platform, catalog }
    }

    /// The owner of what the statement creates.
    pub(super) fn caller(&self) -> Option<Owner> {
        self.platform.authority().map(Authority::caller)
    }

    pub(super) fn is_administrator(&self) -> Result<bool> {
        self.has_any([Permission::Administer])
    }

    /// Fails unless the caller may replace or alter a source. Many teams may read one topic, so Read is not enough.
    pub(super) fn authorize_edit(&self, source: &Source) -> Result<()> {
        Self::rule_for_changes(source).require(self.platform, &source.name)?;
        self.platform.authorize(&source.topic, Access::Read)?;

        match self.catalog.creating_query(&source.name) {
            Some(query) => self.authorize_running(query),
            None => self.authorize_owner(source.owner.as_ref(), read_permission(source)),
        }
    }

    /// Fails unless the caller may drop a source, with the query that has created it.
    pub(super) fn authorize_drop(&self, source: &Source) -> Result<()> {
        if let Some(query) = self.catalog.creating_query(&source.name) {
            return self.authorize_control(Control::Terminate, query);
        }
        if self.manages(source.owner.as_ref(), &source.name)? {
            return Ok(());
        }
        Self::rule_for_changes(source).require(self.platform, &source.name)?;
        self.platform.authorize(&source.topic, Access::Read)
    }

    /// Fails unless the caller manages a query or may write its sink. Resuming needs more.
    pub(super) fn authorize_control(&self, control: Control, query: &PersistentQuery) -> Result<()> {
        if control == Control::Resume && query.is_paused {
            return self.authorize_running(query);
        }
        match self.catalog.sink_topic(query) {
            Some(topic) if !self.manages(query.owner.as_ref(), &query.sink)? => {
                self.platform.authorize(topic, Access::Write)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Fails unless the caller may read all that a persistent query reads with the server's credentials.
    pub(super) fn authorize_sources(&self, plan: &Plan) -> Result<()> {
        for source in plan.root.sources() {
            self.platform.authorize(&source.topic, Access::Read)?;
        }
        Ok(())
    }

    /// Fails if the registry denies the caller a schema that a source names by id. A persistent query would get it
    /// with the server's credentials.
    pub(super) fn authorize_schemas(&self, source: &Source) -> Result<()> {
        for part in [Part::Key, Part::Value] {
            if let Some(id) = source.format(part).schema_id
                && let Err(error) = self.platform.services().registry.schema(SchemaRef::Id(id), &source.subject(part))
                && error.is_transient()
            {
                return Err(Error::new(error));
            }
        }
        Ok(())
    }

    /// Fails unless an owner has all the `needed` permissions.
    pub(super) fn authorize_owner(&self, owner: Option<&Owner>, needed: BTreeSet<Permission>) -> Result<()> {
        let Some((owner, authority)) = owner.zip(self.platform.authority()) else { return Ok(()) };
        let granted = authority.granted_to(owner, needed.clone())?;
        needed.difference(&granted).next().map_or(Ok(()), |missing| Err(owner.lacks(missing)))
    }

    /// The queries that `ALL` stands for: those that the caller may stop.
    pub(super) fn controlled_queries(&self) -> Result<Vec<&PersistentQuery>> {
        let mut queries: Vec<_> = self.catalog.queries.values().map(AsRef::as_ref).collect();
        let Some(authority) = self.platform.authority() else { return Ok(queries) };

        let sufficient = |query: &PersistentQuery| {
            let write = self.catalog.sink_topic(query).map(|topic| Permission::Topic(Access::Write, topic.to_owned()));
            [Permission::Administer, Permission::Manage(query.sink.clone())].into_iter().chain(write)
        };
        let granted = authority.granted(queries.iter().copied().flat_map(sufficient).collect())?;

        let caller = self.caller();
        queries.retain(|query| query.owner == caller || sufficient(query).any(|wanted| granted.contains(&wanted)));
        Ok(queries)
    }

    /// Fails if the caller's share of persistent queries is used up.
    pub(super) fn check_query_share(&self) -> Result<()> {
        if self.caller().is_none() && self.catalog.queries.len() >= QUERIES_MAX {
            fail!("a cluster has at most {QUERIES_MAX} persistent queries");
        }
        let owners = self.catalog.queries.values().map(|query| query.owner.as_ref());
        self.check_share(&Vec::from_iter(owners), QUERIES_MAX, "persistent queries")
    }

    /// Fails if the caller's share of streams, tables and types is used up.
    pub(super) fn check_name_share(&self) -> Result<()> {
        let of_sources = self.catalog.sources.values().filter_map(|source| source.owner.as_ref());
        let owners = of_sources.chain(self.catalog.type_owners.values()).map(Some);
        self.check_share(&Vec::from_iter(owners), NAMES_MAX, "streams, tables and types")
    }

    /// `owners` has an element for each entry of the pool.
    fn check_share(&self, owners: &[Option<&Owner>], limit: usize, what: &str) -> Result<()> {
        let Some(caller) = self.caller().filter(|_| owners.len() >= limit) else { return Ok(()) };
        let own = owners.iter().filter(|owner| **owner == Some(&caller)).count();
        let is_administrator = self.is_administrator()?;

        let holder = Holder { principal: caller.principal(), is_administrator };
        if own >= FairPool::new(limit).allowance(&holder, owners.len() - own) {
            fail!("{caller} has used up its share of the cluster's {what}: remove one of its {own}");
        }
        Ok(())
    }

    /// Fails unless both the caller and the owner may read and write what a query does.
    fn authorize_running(&self, query: &PersistentQuery) -> Result<()> {
        if let Some(topic) = self.catalog.sink_topic(query) {
            self.platform.authorize(topic, Access::Write)?;
        }
        self.authorize_sources(&query.plan()?)?;
        self.authorize_owner(query.owner.as_ref(), self.catalog.permissions_of(query))
    }

    fn manages(&self, owner: Option<&Owner>, name: &str) -> Result<bool> {
        let is_owner = owner.is_some() && owner == self.caller().as_ref();
        Ok(is_owner || self.has_any([Permission::Manage(name.to_owned()), Permission::Administer])?)
    }

    fn has_any(&self, permissions: impl Into<BTreeSet<Permission>>) -> Result<bool> {
        let Some(authority) = self.platform.authority() else { return Ok(false) };
        Ok(!authority.granted(permissions.into())?.is_empty())
    }

    fn rule_for_changes(source: &Source) -> Rule<'_> {
        let managers = Rule::manage(source.owner.as_ref(), &source.name);
        managers.or(Access::Write, &source.topic).or(Access::Delete, &source.topic)
    }
}

pub(super) fn read_permission(source: &Source) -> BTreeSet<Permission> {
    [Permission::Topic(Access::Read, source.topic.clone())].into()
}
