//! `CREATE ... AS SELECT` and `INSERT INTO ... SELECT`.
//!
//! Each creates a *persistent query*, which runs on the servers and writes to a stream or table, its *sink*. A *queries
//! file* has the fixed statements of a headless server.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::Position;
use highwater_sql_syntax::ast::{Create, Name, Properties, Query, Role, SourceKind};
use highwater_sql_syntax::{Error, Quoted, Result, fail};
use highwater_streams_engine::StartOffsets;

use super::authorizer::Authorizer;
use super::context::StatementContext;
use super::declare::SourceDefiner;
use super::define::Definition;
use super::insert::writable;
use super::{
    CAPTURED_ROWS_PROPERTY, COALESCE_PROPERTY, COMBINE_PROPERTY, OLD_ROWS_PROPERTY, PROPERTIES, Venue, replace,
};
use crate::codec::{debezium, is_native};
use crate::explain::list;
use crate::partitioning::{Partitioning, REPARTITION_PROPERTY};
use crate::plan::{ColumnRules, Operation, PLAN_VERSION, Sink};
use crate::planner::{Mode, StreamingPlan};
use crate::source::{Column, Encoding, Part, WINDOW_BOUNDS, With};
use crate::{Access, Change, NewTopic, ON_ERROR, PersistentQuery, Plan, Source, topics};

/// The characters of a query's id before its number. It is part of the names of topics.
const NAME_CHARS_MAX: usize = 44;

/// Plans a persistent query and its sink, without any effect.
pub(super) struct QueryDefiner<'a> {
    context: StatementContext<'a>,
    authorizer: Authorizer<'a>,
    sinks: SourceDefiner<'a>,
}

impl<'a> QueryDefiner<'a> {
    pub(super) fn new(context: StatementContext<'a>) -> Self {
        Self {
            context,
            authorizer: Authorizer::new(context.platform, context.catalog),
            sinks: SourceDefiner::new(context),
        }
    }

    pub(super) fn create_as(&self, create: &Create, with: &With<'_>, query: &'a Query) -> Result<Definition> {
        let name = &create.name;
        let old_query = self.context.catalog.creating_query(&name.text);
        let old_plan = old_query.map(|old| old.plan()).transpose()?;
        let planned = self.persistent_plan(query, old_plan.as_ref())?;
        if planned.kind != create.kind {
            let noun = planned.kind.noun();
            fail!(name.span => "the query's result is a {noun}: use CREATE {}", noun.to_uppercase());
        }

        let mut sink = self.sink_of(create, with, &planned)?;
        let writer = self.sinks.check_source(&sink.source)?;
        let mut plan = Plan { sink: Some(sink.clone()), ..planned.plan };
        if let Some(old) = self.context.catalog.sources.get(&name.text) {
            replace::check_sink(old, &sink.source)?;
        }
        let mut warnings = Vec::from_iter(plan.root.unrepeatable());
        if let Some(old) = &old_plan {
            replace::check_state(old, &plan).map_err(|error| error.at(name.span))?;
            warnings.extend(replace::check_old_rows(old, &plan).map_err(|error| error.at(name.span))?);
        }
        let mixes_rows = self.mixes_rows(old_plan.as_ref(), &plan).map_err(|error| error.at(name.span))?;

        // No topic is created for a query that cannot start.
        let id = match (old_query, create.kind) {
            (Some(old), _) => old.id.clone(),
            (None, SourceKind::Table) => self.new_id(&format!("CTAS_{}", name.text))?,
            (None, SourceKind::Stream) => self.new_id(&format!("CSAS_{}", name.text))?,
        };
        plan.topology(&id, self.context.platform.services(), None)?;

        let mut new_topic = self.sinks.plan_topic(&mut sink.source, with, Some(plan.root.sources()[0].partitions))?;
        if let Some(topic) = &mut new_topic {
            self.inherit_retention(topic, &plan);
        }
        plan.sink = Some(sink.clone());
        let mut query = self.persistent(id, &plan, true)?;
        query.has_older_results = mixes_rows || old_query.is_some_and(|old| old.has_older_results);
        if new_topic.is_none() && old_query.is_none() {
            let warning = self.reuse_warning(&sink.source)?;
            if warning.is_some() {
                self.check_ended_query(&sink.source, &plan).map_err(|error| error.at(name.span))?;
                query.has_older_results = true;
            }
            warnings.extend(warning);
        }

        // The sink has the query's text.
        sink.source.owner = sink.source.owner.or_else(|| query.owner.clone());

        let message = format!("Created query with ID {}", query.id);
        let changes = vec![Change::PutSource(sink.source), Change::PutQuery(query)];
        let mut definition = Definition::new((create.kind.noun(), &name.text, "create"), message, changes);
        definition.warnings.extend(warnings);
        definition.writer = Some(writer);
        definition.new_topic = new_topic;
        Ok(definition)
    }

    pub(super) fn insert_select(&self, target: &Name, properties: &Properties, query: &'a Query) -> Result<Definition> {
        let source = writable(self.context.platform, self.context.catalog, target)?;
        let mut planned = self.persistent_plan(query, None)?;
        if inserted_values(source, &planned).is_err() {
            // The target may have a rounded decimal with the precision of its argument.
            let planner =
                self.context.persistent_planner(Mode::Persistent, None).with_column_rules(ColumnRules::Original);
            planned = planner.streaming(query)?;
        }
        let values = inserted_values(source, &planned).map_err(|error| error.at(target.span))?;

        let id = match &properties[..] {
            [] if self.context.session.is_queries_file() => {
                self.new_id(&format!("INSERT_{}_{}", source.name, planned.plan.root.sources()[0].name))?
            }
            [] => self.new_id("INSERTQUERY")?,
            [(key, id)] if key.text == "QUERY_ID" => self.new_id(id)?,
            [(key, _), ..] => fail!(key.span => "the only property is QUERY_ID"),
        };
        let plan = Plan { sink: Some(Sink { source: source.clone(), values, is_materialized: false }), ..planned.plan };
        plan.topology(&id, self.context.platform.services(), None)?;

        let query = self.persistent(id, &plan, false)?;
        let writer = self.sinks.check_source(source)?;

        let message = format!("Created query with ID {}", query.id);
        let mut definition =
            Definition::new(("stream", &source.name, "create"), message, vec![Change::PutQuery(query)]);
        definition.writer = Some(writer);
        Ok(definition)
    }

    fn persistent_plan(&self, query: &'a Query, old: Option<&Plan>) -> Result<StreamingPlan> {
        let session = self.context.session;
        if session.settings.venue == Venue::Shell {
            fail!("a persistent query needs a server: start one with `highwater sql serve`");
        }
        if old.is_none() {
            self.authorizer.check_query_share()?;
        }

        let mut planned = self.context.persistent_planner(Mode::Persistent, old).streaming(query)?;
        self.authorizer.authorize_sources(&planned.plan)?;
        if !session.is_queries_file() {
            planned.plan.layout.checked_events = debezium::check_newest_events(&planned.plan, self.context.platform)?;
        }

        planned.plan.coalesces_updates = session.flag(COALESCE_PROPERTY).unwrap_or(false);
        if old.is_none() {
            let of_file = self.context.file_layout;
            planned.plan.layout.combines_rows =
                session.flag(COMBINE_PROPERTY).unwrap_or(of_file.is_none_or(|layout| layout.combines_rows));
            planned.plan.layout.traces_sources = of_file.is_none_or(|layout| layout.traces_sources);
            planned.plan.layout.combines_sums = session.flag(COMBINE_PROPERTY).unwrap_or(false);

            let keeps_rows = of_file.is_none_or(|layout| layout.keeps_captured_rows);
            planned.plan.layout.keeps_captured_rows =
                planned.plan.reads_change_events() && session.flag(CAPTURED_ROWS_PROPERTY).unwrap_or(keeps_rows);
            planned.plan.layout.scattered_tables = self.scattered_tables(&planned.plan)?;
        }
        Ok(planned)
    }

    /// See [`Layout::scattered_tables`](crate::plan::Layout::scattered_tables).
    fn scattered_tables(&self, plan: &Plan) -> Result<BTreeSet<String>> {
        let mut topics = BTreeSet::new();
        for step in plan.root.steps() {
            if step.operation == Operation::Repartition
                && let Operation::Scan(source, _) = &step.inputs[0].operation
                && self.is_scattered(source, plan)?
            {
                topics.insert(source.topic.clone());
            }
        }
        Ok(topics)
    }

    fn is_scattered(&self, table: &Source, plan: &Plan) -> Result<bool> {
        // The bytes of an event's key change with its schema, which no sample foresees.
        if table.value.encoding.is_debezium() && plan.layout.keeps_captured_rows && table.partitions > 1 {
            return Ok(true);
        }
        if table.timestamp.is_none() {
            return Ok(false);
        }

        let StatementContext { session, catalog, platform, .. } = self.context;
        Ok(session.flag(REPARTITION_PROPERTY) == Some(true)
            || !session.is_queries_file() && Partitioning::of(table, catalog, platform)? == Partitioning::Scattered)
    }

    fn starts_at_end(&self) -> bool {
        let reset = self.context.session.property("auto.offset.reset");
        reset.is_some_and(|reset| reset.trim().eq_ignore_ascii_case("latest"))
    }

    fn new_id(&self, name: &str) -> Result<String> {
        let sanitize = |letter: char| if letter.is_ascii_alphanumeric() { letter.to_ascii_uppercase() } else { '_' };
        let word: String = name.chars().take(NAME_CHARS_MAX).map(sanitize).collect();
        let id = if self.context.session.is_queries_file() {
            word
        } else {
            format!("{word}_{}", self.context.catalog.sequence + 1)
        };

        if self.context.catalog.queries.contains_key(&id) {
            fail!("two queries would have the id {id}: use another name, or WITH (QUERY_ID = '...') for an INSERT");
        }
        Ok(id)
    }

    /// The sink that a query creates. Its formats are by default those of the query's first source.
    fn sink_of(&self, create: &Create, with: &With<'_>, planned: &StreamingPlan) -> Result<Sink> {
        let Plan { root, columns, .. } = &planned.plan;
        let first = root.sources()[0];
        let mut source = Source {
            key: first.key.clone(),
            value: first.value.clone(),
            window: planned.window,
            ..self.sinks.new_source(create, with)
        };
        source.value.encoding = source.value.encoding.without_envelope();
        with.apply(&mut source)?;
        if source.value.encoding.is_debezium() {
            fail!(create.name.span => "the format {} can only be read", source.value.encoding.name());
        }

        let (keys, values) = split_columns(planned).map_err(|error| error.at(create.name.span))?;
        for at in keys.iter().chain(&values) {
            let (name, ty) = columns[*at].clone();
            source.columns.push(Column { name, ty, role: if keys.contains(at) { Role::Key } else { Role::Value } });
        }

        if with.encoding(Part::Key)?.is_none() && matches!(source.key.encoding, Encoding::Kafka | Encoding::None) {
            let fits_kafka = keys.len() <= 1 && keys.iter().all(|at| is_native(&columns[*at].1));
            source.key.encoding = if fits_kafka { Encoding::Kafka } else { Encoding::Json };
        }

        // Pull queries read the store of a last aggregation, so only a table without one needs a store for its result.
        let is_materialized = planned.kind == SourceKind::Table
            && planned.window.is_none()
            && planned.is_placed
            && !root.steps().iter().any(|step| step.operation.forgets_windows())
            && planned.plan.last_aggregation().is_none();
        Ok(Sink { source, values, is_materialized })
    }

    /// Results are kept for at least as long as their input.
    fn inherit_retention(&self, topic: &mut NewTopic, plan: &Plan) {
        let is_decided = topic.configs.iter().any(|(key, value)| *key == "retention.ms" || value == "compact");
        let Some(server) = self.context.platform.server().filter(|_| !is_decided) else { return };

        let streams = plan.root.sources().into_iter().filter(|source| source.kind == SourceKind::Stream);
        if let Some(longest) = streams.filter_map(|source| server.longer_retention_ms(&source.topic)).max() {
            let retention_ms = if longest == i64::MAX { -1 } else { longest };
            topic.configs.push(("retention.ms", retention_ms.to_string()));
        }
    }

    /// Whether a table may have rows of an earlier definition. Fails for a replacement that would cause that unasked.
    fn mixes_rows(&self, old: Option<&Plan>, new: &Plan) -> Result<bool> {
        let session = self.context.session;
        let is_accepted = session.flag(OLD_ROWS_PROPERTY) == Some(true);
        let Some(old) = old else {
            // A queries file is not compared with its predecessor until its query starts.
            return Ok(is_accepted && session.is_queries_file());
        };
        if old.result_hash() == new.result_hash() || !self.has_had_input(old)? {
            return Ok(false);
        }

        if !is_accepted {
            let name = Quoted(&new.sink.as_ref().expect("a persistent query has a sink").source.name);
            fail!(
                "the table would mix the rows of two definitions. To compute all rows again, run DROP TABLE {name} \
                 DELETE TOPIC; first. To keep the old ones, run SET '{OLD_ROWS_PROPERTY}' = 'true';"
            );
        }
        Ok(true)
    }

    fn has_had_input(&self, plan: &Plan) -> Result<bool> {
        for source in plan.root.sources() {
            if topics::offsets(self.context.platform, &source.topic, Position::Latest)?.iter().any(|end| *end > 0) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fails if the records in the topic of a new table are the results of another definition, unless that is accepted.
    fn check_ended_query(&self, sink: &Source, plan: &Plan) -> Result<()> {
        let catalog = self.context.catalog;
        let is_different = catalog.ended_results.get(&sink.topic).is_some_and(|hash| *hash != plan.result_hash());
        let is_accepted = self.context.session.flag(OLD_ROWS_PROPERTY) == Some(true);
        if sink.kind != SourceKind::Table || !is_different || is_accepted {
            return Ok(());
        }

        let deletion = if catalog.sources.contains_key(&sink.name) {
            format!("DROP TABLE {} DELETE TOPIC;", Quoted(&sink.name))
        } else {
            format!("`highwater topic delete {}`", sink.topic)
        };
        fail!(
            "the table would mix the rows of two definitions, since the topic {} has those of an earlier query. To \
             compute all rows again, set another KAFKA_TOPIC, or run {deletion} first. To keep the old ones, run SET \
             '{OLD_ROWS_PROPERTY}' = 'true';",
            sink.topic
        )
    }

    /// A warning if the topic of a new query's sink has records.
    fn reuse_warning(&self, sink: &Source) -> Result<Option<String>> {
        let consequence = match sink.kind {
            _ if self.context.session.is_queries_file() => return Ok(None),
            SourceKind::Stream => "They stay in the stream, which may then have rows twice",
            SourceKind::Table => "Each stays until its key changes, so a scan may differ from a lookup by key",
        };
        if topics::filled_partitions(self.context.platform, &sink.topic, sink.partitions)?.is_empty() {
            return Ok(None);
        }

        let drop = format!("DROP {} {} DELETE TOPIC", sink.kind.noun().to_uppercase(), Quoted(&sink.name));
        let advice = format!("For only this query's results, run {drop}; and create it again");
        Ok(Some(format!("The topic {} already has records. {consequence}. {advice}", sink.topic)))
    }

    /// See [`PersistentQuery::start_offsets`]. A queries file has none, since it is planned again at each start.
    fn start_offsets(&self, id: &str, sources: &[&Source]) -> Result<BTreeMap<String, StartOffsets>> {
        if let Some(replaced) = self.context.catalog.queries.get(id) {
            return Ok(replaced.start_offsets.clone());
        }
        let mut starts = BTreeMap::new();
        if !self.starts_at_end() || self.context.session.is_queries_file() {
            return Ok(starts);
        }

        for Source { topic, .. } in sources.iter().filter(|source| source.kind == SourceKind::Stream) {
            let topic_id = self.context.platform.server().map(|server| server.topic_id(topic)).transpose()?;
            let offsets = topics::offsets(self.context.platform, topic, Position::Latest)?;
            starts.insert(topic.clone(), StartOffsets { topic_id: topic_id.map(|id| id as u32), offsets });
        }
        Ok(starts)
    }

    fn persistent(&self, id: String, plan: &Plan, owns_sink: bool) -> Result<PersistentQuery> {
        let sink = &plan.sink.as_ref().expect("a persistent query has a sink").source;
        let sources = plan.root.sources();
        if sources.iter().any(|source| source.topic == sink.topic) {
            fail!("the query would write to {}, which it reads", sink.topic);
        }
        self.context.platform.authorize(&sink.topic, Access::Write)?;
        self.authorizer.authorize_schemas(sink)?;

        // A replacement keeps what `ALTER QUERY` has decided. Only the session's own key takes precedence.
        let old = self.context.catalog.queries.get(&id);
        let on_error = old
            .and_then(|old| old.properties.get(ON_ERROR))
            .filter(|_| !self.context.session.properties.contains_key(ON_ERROR))
            .map(|value| (ON_ERROR.to_owned(), value.clone()));
        let properties = PROPERTIES
            .into_iter()
            .filter_map(|key| Some((key.to_owned(), self.context.session.stored_property(key)?.clone())));
        let owner = self
            .context
            .catalog
            .queries
            .get(&id)
            .and_then(|old| old.owner.clone())
            .or_else(|| self.authorizer.caller());
        Ok(PersistentQuery {
            start_offsets: self.start_offsets(&id, &sources)?,
            id,
            owner,
            statement: self.context.text.to_owned(),
            sources: sources.iter().map(|source| source.name.clone()).collect(),
            sink: sink.name.clone(),
            owns_sink,
            is_paused: false,
            obstacle: None,
            properties: properties.chain(on_error).collect(),
            skipped_records: old.map(|old| old.skipped_records.clone()).unwrap_or_default(),
            has_older_results: false,
            plan_version: PLAN_VERSION,
            plan: serde_json::to_value(plan).map_err(Error::new)?,
        })
    }
}

/// The positions of a query's columns that go into the key of a new sink, and of those that go into its value.
fn split_columns(planned: &StreamingPlan) -> Result<(Vec<usize>, Vec<usize>)> {
    let Plan { columns, key, .. } = &planned.plan;
    let (group, bounds) = key.split_at(key.len() - planned.window.map_or(0, |_| 2));

    let mut keys = Vec::new();
    for (position, text) in group.iter().zip(&planned.key_texts) {
        let Some(position) = position else { fail!("the query must select its key, {text}") };
        keys.push(*position);
    }

    // Under another name, a bound of the window is a value.
    let is_bound = |at: usize| bounds.contains(&Some(at)) && WINDOW_BOUNDS.contains(&columns[at].0.as_str());
    let values = (0..columns.len()).filter(|at| !keys.contains(at) && !is_bound(*at)).collect();
    Ok((keys, values))
}

/// The positions of a query's columns that go into the value of an existing stream.
fn inserted_values(target: &Source, planned: &StreamingPlan) -> Result<Vec<usize>> {
    if target.kind != SourceKind::Stream || planned.kind != SourceKind::Stream {
        fail!("INSERT INTO ... SELECT copies a stream into a stream");
    }

    let key_types = target.key_types();
    if !key_types.is_empty() && key_types != planned.key_types {
        let given = list(&planned.key_types);
        fail!("the key of {} is ({}), and that of the query ({given}): add PARTITION BY", target.name, list(key_types));
    }

    let Plan { columns, key, .. } = &planned.plan;
    let values: Vec<_> = (0..columns.len()).filter(|at| key_types.is_empty() || !key.contains(&Some(*at))).collect();
    let given: Vec<_> = values.iter().map(|at| columns[*at].1.clone()).collect();
    let wanted: Vec<_> = target.columns_in(&Role::Value).into_iter().map(|(_, ty)| ty).collect();
    if given != wanted {
        fail!("the values of {} are ({}), and those of the query ({})", target.name, list(wanted), list(given));
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Platform as _;
    use crate::fixture::Fixture;
    use crate::session::authorizer::QUERIES_MAX;

    #[test]
    fn a_query_can_be_replaced_at_the_limit() {
        let mut fixture = Fixture::default();
        fixture.run("CREATE STREAM s (n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
        fixture.run("CREATE STREAM copy AS SELECT * FROM s;");
        let query = fixture.query_of("COPY");
        let others = (1..QUERIES_MAX).map(|number| PersistentQuery {
            id: format!("Q{number}"),
            owns_sink: false,
            ..query.clone()
        });
        fixture.sandbox.submit(0, others.map(Change::PutQuery).collect()).unwrap();

        fixture.run("CREATE OR REPLACE STREAM copy AS SELECT * FROM s WHERE n > 0;");
        let error = fixture.try_rows("CREATE OR REPLACE STREAM another AS SELECT * FROM s;").unwrap_err();
        assert!(error.contains("at most 1000 persistent queries"), "{error}");
    }
}
