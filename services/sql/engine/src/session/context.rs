//! The context in which a statement's names are resolved and its queries are planned.

use highwater_sql_syntax::ast::{Name, SourceKind};
use highwater_sql_syntax::{Result, fail};

use super::{LIST_LIMIT_PROPERTY, Parameter, SET_LIMIT_PROPERTY, Session, TTL_PROPERTY};
use crate::partitioning::{Partitioning, REPARTITION_PROPERTY};
use crate::plan::Layout;
use crate::planner::{CollectionLimits, Evidence, Mode, Planner};
use crate::{Catalog, Plan, Platform, Source};

/// The read-only inputs of one statement.
#[derive(Clone, Copy)]
pub(super) struct StatementContext<'a> {
    pub session: &'a Session,
    pub platform: &'a dyn Platform,
    pub catalog: &'a Catalog,
    /// The statement, with its variables replaced.
    pub text: &'a str,
    pub parameters: &'a [Parameter],
    /// In a queries file: the layout that the statement's query starts from.
    pub file_layout: Option<&'a Layout>,
}

impl<'a> StatementContext<'a> {
    pub(super) fn source_of_kind(&self, kind: SourceKind, name: &Name) -> Result<&Source> {
        let source = self.catalog.visible_source(self.platform, name)?;
        if source.kind != kind {
            fail!(name.span => "{} is a {}, and not a {}", source.name, source.kind.noun(), kind.noun());
        }
        Ok(source)
    }

    pub(super) fn planner(&self, mode: Mode) -> Planner<'a> {
        let ttl_ms = self.session.property(TTL_PROPERTY).and_then(|ms| ms.parse().ok()).filter(|ms| *ms > 0);
        let limit = |key| self.session.property(key).and_then(|count| count.parse().ok());
        let limits = CollectionLimits { list: limit(LIST_LIMIT_PROPERTY), set: limit(SET_LIMIT_PROPERTY) };
        Planner::new(self.platform, self.catalog, self.parameters, mode).with_ttl(ttl_ms).with_collection_limits(limits)
    }

    /// The planner for a persistent query, which may replace an `old` one.
    pub(super) fn persistent_planner(&self, mode: Mode, old: Option<&Plan>) -> Planner<'a> {
        let layout = old.map(|old| &old.layout).or(self.file_layout).cloned();

        let evidence = match self.session.flag(REPARTITION_PROPERTY) {
            Some(true) => Evidence::Given(Partitioning::Scattered),
            Some(false) => Evidence::Given(Partitioning::Trusted),
            None if layout.is_some() => Evidence::Layout,
            None => Evidence::Sample,
        };
        self.planner(mode).with_layout(layout, evidence)
    }
}
