//! What the servers of a cluster agree on: sources, persistent queries and types.

mod advice;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_sql_syntax::ast::{Name, Role};
use highwater_sql_syntax::{DEPTH_MAX, Error, Result, Type, did_you_mean, fail, parse_type};
use highwater_streams_engine::{RecordPlace, StartOffsets};
use serde::{Deserialize, Serialize};

pub(crate) use self::advice::REVERT_ADVICE;
use crate::observer::LOG_COLUMNS;
use crate::plan::PLAN_VERSIONS;
use crate::source::Column;
use crate::{Owner, Plan, Source};

/// The most parts of a type. Named types could otherwise double in size with each statement.
pub(crate) const TYPE_PARTS_MAX: usize = 4000;

/// The most topics for which a catalog remembers a query that has ended.
const ENDED_RESULTS_MAX: usize = 10_000;

/// The result of a sequence of [`Change`]s.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    /// How many statements have changed it.
    pub sequence: u64,
    /// By name.
    pub sources: BTreeMap<String, Arc<Source>>,
    /// By id.
    pub queries: BTreeMap<String, Arc<PersistentQuery>>,
    /// By name.
    pub types: BTreeMap<String, Type>,
    /// By the names of the types that have one.
    pub(crate) type_owners: BTreeMap<String, Owner>,
    /// The names of the sources that a query's statement has created, also after that query has ended.
    pub(crate) results: BTreeSet<String>,
    /// The names of the sources that a query has ever written.
    pub sinks: BTreeSet<String>,
    /// The topics of `sinks`, for as long as any source has them. Each has a progress topic, in which its writers
    /// report their event time.
    pub written_topics: BTreeSet<String>,
    /// By the topic of its sink: the result hash of the last query that has ended. That of a stream has none.
    pub(crate) ended_results: BTreeMap<String, Option<u32>>,
}

/// A query that writes to a stream or a table until it is terminated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PersistentQuery {
    /// Such as `CSAS_ORDERS_1`. It is never used again.
    pub id: String,
    /// As it was written.
    pub statement: String,
    /// The names of what it reads.
    pub sources: Vec<String>,
    /// The name of what it writes.
    pub sink: String,
    /// Whether its statement has created the sink.
    pub owns_sink: bool,
    /// Whether `PAUSE` has stopped it.
    pub is_paused: bool,
    /// Why it must not run. Only a queries file sets this, anew at each start.
    #[serde(skip)]
    pub obstacle: Option<String>,
    /// The keys of Streams that its session had set.
    pub properties: BTreeMap<String, String>,
    /// Who has created it, if the brokers have said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// With `auto.offset.reset=latest`: where its streams ended when it was created, by topic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub start_offsets: BTreeMap<String, StartOffsets>,
    /// The records that it skips if they fail, oldest statement first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped_records: Vec<RecordPlace>,
    /// Whether the sink's topic has records that this plan has not written, such as those from before a replacement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_older_results: bool,
    pub(crate) plan_version: u32,
    /// It is read only when the query starts, so a plan that cannot be read fails no other query.
    pub(crate) plan: serde_json::Value,
}

/// A part of a statement's effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Creates or replaces it.
    PutSource(Source),
    /// By name.
    DropSource(String),
    /// Creates or replaces it.
    PutQuery(PersistentQuery),
    /// By id.
    DropQuery(String),
    /// Pauses a query, or with false resumes it.
    Pause(String, bool),
    /// Creates it.
    PutType(String, Type),
    /// Sets the owner of a type.
    OwnType(String, Owner),
    /// By name.
    DropType(String),
}

impl Catalog {
    /// One that has only the stream of the processing log, over this topic.
    pub fn new(log_topic: &str) -> Self {
        let column = |(name, ty): (&str, &str)| Column {
            name: name.to_owned(),
            ty: parse_type(ty).expect("it is valid"),
            role: Role::Value,
        };
        let log = Source {
            columns: LOG_COLUMNS.map(column).into(),
            is_read_only: true,
            ..Source::new("KSQL_PROCESSING_LOG", log_topic, 1)
        };
        Self { sources: [(log.name.clone(), Arc::new(log))].into(), ..Self::default() }
    }

    /// Whether it has a table on one of Debezium's topics.
    pub fn has_captured_tables(&self) -> bool {
        self.sources.values().any(|source| source.value.encoding.is_debezium())
    }

    /// Applies the changes of one statement.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = Change>) {
        self.sequence += 1;
        for change in changes {
            match change {
                Change::PutSource(source) => self.put_source(source),
                Change::DropSource(name) => {
                    self.sinks.remove(&name);
                    self.results.remove(&name);
                    if let Some(dropped) = self.sources.remove(&name)
                        && self.sources.values().all(|source| source.topic != dropped.topic)
                    {
                        self.written_topics.remove(&dropped.topic);
                    }
                }
                Change::PutQuery(query) => self.put_query(query),
                Change::DropQuery(id) => self.drop_query(&id),
                Change::Pause(id, is_paused) => {
                    if let Some(query) = self.queries.get_mut(&id) {
                        Arc::make_mut(query).is_paused = is_paused;
                    }
                }
                Change::PutType(name, ty) => _ = self.types.insert(name, ty),
                Change::OwnType(name, owner) => _ = self.type_owners.insert(name, owner),
                Change::DropType(name) => {
                    self.types.remove(&name);
                    self.type_owners.remove(&name);
                }
            }
        }
        if cfg!(debug_assertions) {
            self.check();
        }
    }

    /// A replacement keeps the owner, also if its stored command names none.
    fn put_source(&mut self, mut source: Source) {
        source.owner = source.owner.or_else(|| self.sources.get(&source.name)?.owner.clone());
        self.sources.insert(source.name.clone(), Arc::new(source));
    }

    /// Keeps the owner, as [`put_source`](Self::put_source) does.
    fn put_query(&mut self, mut query: PersistentQuery) {
        query.owner = query.owner.or_else(|| self.queries.get(&query.id)?.owner.clone());

        if query.owns_sink {
            self.results.insert(query.sink.clone());
        }
        self.sinks.insert(query.sink.clone());
        self.written_topics.extend(self.sources.get(&query.sink).map(|sink| sink.topic.clone()));
        self.queries.insert(query.id.clone(), Arc::new(query));
    }

    fn drop_query(&mut self, id: &str) {
        let Some(query) = self.queries.remove(id).filter(|query| query.owns_sink) else { return };
        let Ok(plan) = query.plan() else { return };
        let Some(sink) = &plan.sink else { return };

        if self.ended_results.len() == ENDED_RESULTS_MAX {
            self.ended_results.pop_first();
        }
        self.ended_results.insert(sink.source.topic.clone(), plan.result_hash());
    }

    fn check(&self) {
        assert!(self.sources.iter().all(|(name, source)| *name == source.name), "a source is filed under its name");
        assert!(self.queries.iter().all(|(id, query)| *id == query.id), "a query is filed under its id");
    }

    pub(crate) fn source(&self, name: &Name) -> Result<&Arc<Source>> {
        find(&self.sources, name, "stream or table")
    }

    pub(crate) fn query(&self, id: &Name) -> Result<&Arc<PersistentQuery>> {
        find(&self.queries, id, "query")
    }

    /// The query whose statement has created a source.
    pub(crate) fn creating_query(&self, source: &str) -> Option<&Arc<PersistentQuery>> {
        self.queries.values().find(|query| query.owns_sink && query.sink == source)
    }

    /// Replaces the names in a type.
    pub(crate) fn resolve(&self, ty: &Type) -> Result<Type> {
        let mut parts = 0;
        self.expand(ty, 0, &mut parts)
    }

    fn expand(&self, ty: &Type, depth: usize, parts: &mut usize) -> Result<Type> {
        *parts += 1;
        if depth > DEPTH_MAX / 2 || *parts > TYPE_PARTS_MAX {
            fail!("a type has at most {} levels and {TYPE_PARTS_MAX} parts", DEPTH_MAX / 2);
        }

        let Type::Named(name) = ty else { return ty.map_parts(|part| self.expand(part, depth + 1, parts)) };
        let Some(defined) = self.types.get(name) else {
            let built_in = ["BOOLEAN", "INTEGER", "BIGINT", "DOUBLE", "STRING", "VARCHAR", "BYTES", "TIMESTAMP"];
            let hint = did_you_mean(name, self.types.keys().map(String::as_str).chain(built_in));
            fail!("there is no type {name}{hint}")
        };
        self.expand(defined, depth, parts)
    }
}

/// The entry of this name, or else the only one that has it in another case.
pub(crate) fn find<'a, T>(entries: &'a BTreeMap<String, T>, name: &Name, what: &str) -> Result<&'a T> {
    if let Some(entry) = entries.get(&name.text) {
        return Ok(entry);
    }

    let alike: Vec<_> = entries.iter().filter(|(other, _)| other.eq_ignore_ascii_case(&name.text)).collect();
    let [(_, entry)] = alike[..] else {
        let hint = did_you_mean(&name.text, entries.keys().map(String::as_str));
        fail!(name.span => "there is no {what} {}{hint}", name.text)
    };
    Ok(entry)
}

impl PersistentQuery {
    /// Its plan.
    ///
    /// # Errors
    /// Another version has written it, or it is damaged.
    pub fn plan(&self) -> Result<Plan> {
        if !PLAN_VERSIONS.contains(&self.plan_version) {
            fail!(
                "its plan has version {}, and this server reads up to version {}: upgrade the server",
                self.plan_version,
                PLAN_VERSIONS.end()
            );
        }

        let plan = Plan::deserialize(&self.plan)
            .map_err(|error| Error::new(format_args!("its plan cannot be read: {error}")))?;
        plan.check()?;
        Ok(plan)
    }
}
