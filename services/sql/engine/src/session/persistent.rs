//! `CREATE ... AS SELECT` and `INSERT INTO ... SELECT`.

use highwater_sql_syntax::ast::{Create, Name, Properties, Query, Role, SourceKind};
use highwater_sql_syntax::{Error, Result, fail};

use super::define::{Definition, check_replacement};
use super::{Execution, PROPERTIES, Venue};
use crate::catalog::PLAN_VERSION;
use crate::codec::is_native;
use crate::explain::list;
use crate::plan::{Sink, Step};
use crate::planner::{Mode, StreamingPlan};
use crate::source::{Column, Encoding, WINDOW_BOUNDS, With};
use crate::{Access, Change, PersistentQuery, Plan, Source};

/// The most persistent queries of a cluster.
const QUERIES_MAX: usize = 1000;
/// The characters of a query's id before its number. It is part of the names of topics.
const NAME_CHARS_MAX: usize = 44;

impl<'a> Execution<'a> {
    pub(super) fn create_as(&self, create: &Create, with: &With<'_>, query: &'a Query) -> Result<Definition> {
        let (planned, name) = (self.persistent_plan(query)?, &create.name);
        if planned.kind != create.kind {
            fail!(name.span => "the query's result is a {0}: use CREATE {1}", planned.kind.noun(), planned.kind.noun().to_uppercase());
        }
        let (mut source, values) = self.sink_of(create, with, &planned)?;
        let (writer, old) = (self.check(&source)?, self.catalog.owner(&name.text));
        self.catalog.sources.get(&name.text).map_or(Ok(()), |old| check_replacement(old, &source))?;
        let is_materialized = planned.kind == SourceKind::Table
            && planned.window.is_none()
            && planned.is_placed
            && planned.plan.last_aggregation().is_none();
        let mut plan = Plan { sink: Some(Sink { source: source.clone(), values, is_materialized }), ..planned.plan };
        old.map_or(Ok(()), |old| check_state(&old.plan()?, &plan).map_err(|it| it.at(name.span)))?;
        let prefix = if create.kind == SourceKind::Table { "CTAS" } else { "CSAS" };
        let id = old.map_or_else(|| self.new_id(&format!("{prefix}_{}", name.text)), |old| Ok(old.id.clone()))?;
        plan.topology(&id, self.platform.services(), None)?;
        source.partitions = self.ensure_topic(&source, with, plan.root.sources().first().map(|it| it.partitions))?;
        plan.sink.iter_mut().for_each(|sink| sink.source.partitions = source.partitions);
        let query = self.persistent(id, &plan, true)?;
        writer.register()?;
        let message = format!("Created query with ID {}", query.id);
        Ok(Definition::new(
            (create.kind.noun(), &name.text, "create"),
            message,
            vec![Change::PutSource(source), Change::PutQuery(query)],
        ))
    }

    pub(super) fn insert_select(&self, target: &Name, properties: &Properties, query: &'a Query) -> Result<Definition> {
        let (source, planned) = (self.writable(target)?, self.persistent_plan(query)?);
        if source.kind != SourceKind::Stream || planned.kind != SourceKind::Stream {
            fail!(target.span => "INSERT INTO ... SELECT copies a stream into a stream");
        }
        let (key, columns) = (source.key_types(), &planned.plan.columns);
        if !key.is_empty() && key != planned.key_types {
            fail!(target.span => "the key of {} is ({}), and that of the query ({}): add PARTITION BY", source.name, list(key), list(&planned.key_types));
        }
        let values: Vec<_> =
            (0..columns.len()).filter(|at| key.is_empty() || !planned.plan.key.contains(&Some(*at))).collect();
        let (given, wanted) = (
            list(values.iter().map(|at| &columns[*at].1)),
            list(source.columns_in(&Role::Value).iter().map(|it| &it.1)),
        );
        if given != wanted {
            fail!(target.span => "the values of {} are ({wanted}), and those of the query ({given})", source.name);
        }
        let id = match &properties[..] {
            [] if self.session.settings.venue == Venue::QueriesFile => {
                self.new_id(&format!("INSERT_{}_{}", source.name, planned.plan.root.sources()[0].name))
            }
            [] => self.new_id("INSERTQUERY"),
            [(key, id)] if key.text == "QUERY_ID" => self.new_id(id),
            [(key, _), ..] => fail!(key.span => "the only property is QUERY_ID"),
        }?;
        let plan = Plan { sink: Some(Sink { source: source.clone(), values, is_materialized: false }), ..planned.plan };
        plan.topology(&id, self.platform.services(), None)?;
        let query = self.persistent(id, &plan, false)?;
        self.check(source)?.register()?;
        Ok(Definition::new(
            ("stream", &source.name, "create"),
            format!("Created query with ID {}", query.id),
            vec![Change::PutQuery(query)],
        ))
    }

    fn new_id(&self, name: &str) -> Result<String> {
        let word: String = name
            .chars()
            .take(NAME_CHARS_MAX)
            .map(|it| if it.is_ascii_alphanumeric() { it.to_ascii_uppercase() } else { '_' })
            .collect();
        let id = if self.session.settings.venue == Venue::QueriesFile {
            word
        } else {
            format!("{word}_{}", self.catalog.sequence + 1)
        };
        if self.catalog.queries.contains_key(&id) {
            fail!("two queries would have the id {id}: use another name, or WITH (QUERY_ID = '...') for an INSERT");
        }
        Ok(id)
    }

    fn persistent_plan(&self, query: &'a Query) -> Result<StreamingPlan> {
        if self.session.settings.venue == Venue::Shell {
            fail!("a persistent query needs a server: start one with `highwater sql serve`");
        }
        if self.catalog.queries.len() >= QUERIES_MAX {
            fail!("a cluster has at most {QUERIES_MAX} persistent queries");
        }
        let planned = self.planner(Mode::Persistent).streaming(query)?;
        planned
            .plan
            .root
            .sources()
            .iter()
            .try_for_each(|source| self.platform.authorize(&source.topic, Access::Read))?;
        Ok(planned)
    }

    /// The source that a query creates, and the columns that are its values. Formats are those of the query's first
    /// source.
    fn sink_of(&self, create: &Create, with: &With<'_>, planned: &StreamingPlan) -> Result<(Source, Vec<usize>)> {
        let (Plan { root, columns, key, .. }, mut source) = (&planned.plan, self.new_source(create, with));
        let (first, mut positions) = (root.sources()[0], Vec::new());
        (source.key, source.value, source.window) = (first.key.clone(), first.value.clone(), planned.window);
        with.apply(&mut source)?;
        for (at, text) in key.iter().zip(&planned.key_texts).take(key.len() - planned.window.map_or(0, |_| 2)) {
            let Some(at) = at else { fail!(create.name.span => "the query must select its key, {text}") };
            positions.push(*at);
        }
        let is_bound =
            |at: usize| planned.window.is_some() && WINDOW_BOUNDS.contains(&&*columns[at].0) && key.contains(&Some(at));
        let values: Vec<_> = (0..columns.len()).filter(|at| !positions.contains(at) && !is_bound(*at)).collect();
        let column = |role: Role| {
            move |at: &usize| Column { name: columns[*at].0.clone(), ty: columns[*at].1.clone(), role: role.clone() }
        };
        source.columns =
            positions.iter().map(column(Role::Key)).chain(values.iter().map(column(Role::Value))).collect();
        if with.encoding("KEY")?.is_none() && matches!(source.key.encoding, Encoding::Kafka | Encoding::None) {
            let fits_kafka = positions.len() <= 1 && positions.iter().all(|at| is_native(&columns[*at].1));
            source.key.encoding = if fits_kafka { Encoding::Kafka } else { Encoding::Json };
        }
        Ok((source, values))
    }

    fn persistent(&self, id: String, plan: &Plan, owns_sink: bool) -> Result<PersistentQuery> {
        let (sink, sources) = (&plan.sink.as_ref().expect("it was given one").source, plan.root.sources());
        if sources.iter().any(|it| it.topic == sink.topic) {
            fail!("the query would write to {}, which it reads", sink.topic);
        }
        self.platform.authorize(&sink.topic, Access::Write)?;
        let properties =
            PROPERTIES.into_iter().filter_map(|key| Some((key.to_owned(), self.session.property(key)?.clone())));
        Ok(PersistentQuery {
            id,
            statement: self.text.to_owned(),
            sources: sources.iter().map(|it| it.name.clone()).collect(),
            sink: sink.name.clone(),
            owns_sink,
            is_paused: false,
            properties: properties.collect(),
            plan_version: PLAN_VERSION,
            plan: serde_json::to_value(plan).map_err(Error::new)?,
        })
    }
}

/// A new version of a query goes on from the state and the offsets of the old one.
fn check_state(old: &Plan, new: &Plan) -> Result<()> {
    let signatures = |plan: &Plan| {
        let sink = plan.sink.as_ref().filter(|it| it.is_materialized);
        let result = sink
            .map(|_| format!("a result of ({})", list(plan.columns.iter().map(|(name, ty)| format!("{name} {ty}")))));
        plan.root.steps().into_iter().filter_map(Step::state_signature).chain(result).collect::<Vec<_>>()
    };
    let (old, new) = (signatures(old), signatures(new));
    let Some(at) = (0..old.len().max(new.len())).find(|at| old.get(*at) != new.get(*at)) else { return Ok(()) };
    let [old, new] = [&old, &new].map(|it| it.get(at).map_or("nothing", String::as_str));
    fail!("the query's state cannot be kept. It has {old}; the new query needs {new}. Drop it, or use another name")
}
