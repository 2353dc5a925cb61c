//! `SHOW` and `DESCRIBE`, in the shapes of ksqlDB's REST API.

use highwater_sql_expr::{AGGREGATES, FUNCTIONS};
use highwater_sql_syntax::ast::{Listing, Name, Role, SourceKind};
use highwater_sql_syntax::{Result, Type, did_you_mean, fail};
use highwater_streams_engine::{Culprit, DropReason};
use serde_json::{Map, Value, json};

use super::handling;
use crate::source::{Column, KeyWindow};
use crate::{Catalog, Entity, ErrorHandling, PersistentQuery, Platform, QueryState, QueryStatus, Session, Source};

/// Lists and describes the catalog, the topics and the session's state.
pub(super) struct Describer<'a> {
    session: &'a Session,
    platform: &'a dyn Platform,
    catalog: &'a Catalog,
}

/// A scalar function, a table function or an aggregate.
struct FunctionInfo {
    name: &'static str,
    kind: &'static str,
    signature: &'static str,
    description: &'static str,
}

impl<'a> Describer<'a> {
    pub(super) fn new(session: &'a Session, platform: &'a dyn Platform, catalog: &'a Catalog) -> Self {
        Self { session, platform, catalog }
    }

    pub(super) fn show(&self, listing: Listing) -> Result<Entity> {
        Ok(match listing {
            Listing::Sources(kind) => self.on_visible(|visible| visible.show_sources(kind))??,
            Listing::Topics { all } => self.show_topics(all)?,
            Listing::Queries => self.on_visible(|visible| visible.show_queries())?,
            Listing::Functions => {
                let rows = functions().map(|function| json!({"name": function.name, "type": function.kind}));
                list("function_names", "functions", rows)
            }
            Listing::Properties => self.show_properties(),
            Listing::Variables => {
                let rows = self.session.variables.iter().map(|(name, value)| json!({"name": name, "value": value}));
                list("variables", "variables", rows)
            }
            Listing::Types => {
                let types: Map<_, _> = self.catalog.types.iter().map(|(name, ty)| (name.clone(), schema(ty))).collect();
                Entity::new("type_list", json!({"types": types}))
            }
        })
    }

    pub(super) fn describe(&self, name: &Name) -> Result<Entity> {
        self.catalog.visible_source(self.platform, name)?;
        let description =
            self.on_visible(|visible| visible.catalog.source(name).map(|source| visible.description(source)))??;
        Ok(Entity::new("sourceDescription", json!({"sourceDescription": description})))
    }

    pub(super) fn describe_all(&self, kind: SourceKind) -> Result<Entity> {
        self.on_visible(|visible| {
            let descriptions = visible.sources_of(kind).map(|source| visible.description(source));
            list("source_descriptions", "sourceDescriptions", descriptions)
        })
    }

    /// The fields from `droppedRecords` on are not in ksqlDB's shape.
    pub(super) fn query_summary(&self, query: &PersistentQuery, status: &QueryStatus) -> Value {
        let state = match status.state {
            _ if query.is_paused || status.suspended.is_some() => "PAUSED",
            QueryState::Running | QueryState::Stopped => "RUNNING",
            QueryState::Failed(_) => "ERROR",
        };
        let topic = self.catalog.sources.get(&query.sink).map(|sink| &sink.topic);

        json!({
            "id": query.id,
            "queryString": query.statement,
            "sinks": [query.sink],
            "sinkKafkaTopics": topic.as_slice(),
            "queryType": "PERSISTENT",
            "state": state,
            "statusCount": {state: 1},
            "droppedRecords": status.counts.dropped_by_reason(),
            "deadLetterTopic": self.used_dead_letter_topic(query, status),
            "stoppedAt": status.culprit.as_ref().and_then(|culprit| match culprit {
                Culprit::Record(place) => Some(place),
                Culprit::Result => None,
            }),
            "continueWith": status.culprit.as_ref().map(|culprit| query.way_on(culprit)),
            "stalled": status.stalled,
            "problems": query_problems(status),
            "owner": query.owner.as_ref().map(ToString::to_string),
            "suspended": status.suspended,
        })
    }

    /// A query's status on this server, with the dropped records of all servers.
    pub(super) fn status(&self, query: &PersistentQuery) -> QueryStatus {
        let id = &query.id;
        let mut status = self.platform.status(id);

        // The cause may have a value of a record, also without a culprit, as when a dead letter is rejected.
        if matches!(status.state, QueryState::Failed(_))
            && self.platform.authority().is_some()
            && handling::authorize_inputs(self.platform, query).is_err()
        {
            let problem = "only those who may read its sources see the cause";
            status.state = QueryState::Failed(match &status.culprit {
                Some(culprit) => query.explain_stop(culprit, problem),
                None => format!("the query has failed: {problem}"),
            });
        }

        let runs_all_tasks = status.total_tasks > 0 && status.tasks.len() == status.total_tasks;
        if let Some(server) = self.platform.server().filter(|_| !runs_all_tasks) {
            match server.deviations(id) {
                Some(committed) => status.counts.deviations.raise_to(&committed),
                None => status.lacks_counts = true,
            }
        }
        status
    }

    /// The dead-letter topic of a query that has written to it, or is set to.
    fn used_dead_letter_topic(&self, query: &PersistentQuery, status: &QueryStatus) -> Option<String> {
        let has_late = status.counts.deviations.dropped_by_reason().contains_key(&DropReason::Late);
        let is_set = self.session.error_handling_with(&query.properties).is_ok_and(ErrorHandling::writes_dead_letters);
        let has_skipped = !query.skipped_records.is_empty();
        (has_late || is_set || has_skipped).then(|| handling::letters_of(self.platform, query))
    }

    fn dropped_warning(&self, query: &PersistentQuery, status: &QueryStatus) -> Option<String> {
        let warning = status.counts.dropped_warning()?;
        Some(match self.used_dead_letter_topic(query, status) {
            Some(topic) => format!("{warning}, and the dead letters with PRINT '{topic}' FROM BEGINNING;"),
            None => warning,
        })
    }

    /// Runs `describe` on the part of the catalog that the caller may see.
    fn on_visible<T>(&self, describe: impl FnOnce(&Describer<'_>) -> T) -> Result<T> {
        let catalog = self.catalog.visible(self.platform)?;
        Ok(describe(&Describer { catalog: &catalog, ..*self }))
    }

    fn show_sources(&self, kind: SourceKind) -> Result<Entity> {
        let mut warnings = Vec::new();
        for source in self.sources_of(kind) {
            warnings.extend(self.catalog.name_warning(self.platform, source)?);
        }

        let name = if kind == SourceKind::Table { "tables" } else { "streams" };
        let rows: Vec<_> = self.sources_of(kind).map(source_summary).collect();
        Ok(Entity::new(name, json!({name: rows, "hasOwners": self.shows_owners()})).with_warnings(warnings))
    }

    fn show_topics(&self, shows_internal: bool) -> Result<Entity> {
        let mut rows = Vec::new();
        for (name, info) in self.platform.topics(None)? {
            if shows_internal || !name.starts_with('_') {
                rows.push(json!({"name": name, "replicaInfo": vec![info.replicas; info.partitions as usize]}));
            }
        }
        Ok(list("kafka_topics", "topics", rows))
    }

    fn show_queries(&self) -> Entity {
        let mut rows = Vec::new();
        let mut warnings = Vec::new();
        for (id, query) in &self.catalog.queries {
            let status = self.status(query);
            if status.lacks_counts {
                warnings.push(format!("{id}: its counts may be too low, since the brokers have not given its offsets"));
            }
            rows.push(self.query_summary(query, &status));
            for warning in query_problems(&status).into_iter().chain(self.dropped_warning(query, &status)) {
                warnings.push(format!("{id}: {warning}"));
            }
        }

        let has_owners = self.shows_owners();
        Entity::new("queries", json!({"queries": rows, "hasOwners": has_owners})).with_warnings(warnings)
    }

    fn show_properties(&self) -> Entity {
        let mut rows = Vec::new();
        for (scope, properties) in [("KSQL", &self.session.settings.properties), ("SESSION", &self.session.properties)]
        {
            rows.extend(properties.iter().map(|(name, value)| json!({"name": name, "scope": scope, "value": value})));
        }
        list("properties", "properties", rows)
    }

    /// Whether lists have a column for owners.
    fn shows_owners(&self) -> bool {
        self.platform.authority().is_some()
    }

    fn sources_of(&self, kind: SourceKind) -> impl Iterator<Item = &Source> {
        self.catalog.sources.values().map(AsRef::as_ref).filter(move |source| source.kind == kind)
    }

    fn query_summaries(&self, is_wanted: impl Fn(&PersistentQuery) -> bool) -> Vec<Value> {
        let wanted = self.catalog.queries.values().filter(|query| is_wanted(query));
        wanted.map(|query| self.query_summary(query, &self.status(query))).collect()
    }

    fn description(&self, source: &Source) -> Value {
        let window = source.window.map(|window| match window {
            KeyWindow::Tumbling { .. } => "TUMBLING",
            KeyWindow::Hopping { .. } => "HOPPING",
            KeyWindow::Session => "SESSION",
        });

        json!({
            "name": source.name,
            "type": source.kind.noun().to_uppercase(),
            "topic": source.topic,
            "partitions": source.partitions,
            "keyFormat": source.key.encoding.name(),
            "valueFormat": source.value.encoding.name(),
            "windowType": window,
            "timestamp": source.timestamp.as_ref().map_or("", |(column, _)| column),
            "statement": source.statement,
            "owner": source.owner.as_ref().map(ToString::to_string),
            "fields": source.columns.iter().map(column_field).collect::<Vec<_>>(),
            "readQueries": self.query_summaries(|query| query.sources.contains(&source.name)),
            "writeQueries": self.query_summaries(|query| query.sink == source.name),
        })
    }
}

/// What is wrong with a query that has not failed.
pub(super) fn query_warnings(status: &QueryStatus) -> Vec<String> {
    let stalled = status.stalled.iter().map(|why| format!("stalled: {why}"));
    let suspended = status.suspended.iter().map(|why| format!("suspended: {why}"));
    suspended.chain(stalled).collect()
}

/// A query's failure and its warnings.
fn query_problems(status: &QueryStatus) -> Vec<String> {
    let mut problems = query_warnings(status);
    if let QueryState::Failed(why) = &status.state {
        problems.insert(0, why.clone());
    }
    problems
}

fn list(kind: &str, field: &str, rows: impl IntoIterator<Item = Value>) -> Entity {
    Entity::new(kind, json!({field: Value::from_iter(rows)}))
}

fn source_summary(source: &Source) -> Value {
    json!({
        "type": source.kind.noun().to_uppercase(),
        "name": source.name,
        "topic": source.topic,
        "owner": source.owner.as_ref().map(ToString::to_string),
        "isWindowed": source.window.is_some(),
        "keyFormat": source.key.encoding.name(),
        "valueFormat": source.value.encoding.name(),
    })
}

fn column_field(column: &Column) -> Value {
    let mut field = json!({"name": column.name, "schema": schema(&column.ty)});
    match &column.role {
        Role::Key => field["type"] = json!("KEY"),
        Role::Headers => field["type"] = json!("HEADER"),
        Role::Header(key) => {
            field["type"] = json!("HEADER");
            field["headerKey"] = json!(key);
        }
        Role::Value => {}
    }
    field
}

/// All but the operators.
fn functions() -> impl Iterator<Item = FunctionInfo> {
    let all = FUNCTIONS.into_iter().flat_map(|(_, group)| group);
    let named = all.filter(|function| function.name.starts_with(char::is_alphabetic) && !function.name.contains(' '));
    let scalars = named.map(|function| FunctionInfo {
        name: function.name,
        kind: if function.name.ends_with("EXPLODE") { "TABLE" } else { "SCALAR" },
        signature: function.signature,
        description: function.description,
    });

    scalars.chain(AGGREGATES.iter().map(|aggregate| FunctionInfo {
        name: aggregate.name,
        kind: "AGGREGATE",
        signature: aggregate.signature,
        description: aggregate.description,
    }))
}

pub(super) fn function(name: &Name) -> Result<Entity> {
    let found = functions().find(|function| function.name.eq_ignore_ascii_case(&name.text));
    let Some(FunctionInfo { name, kind, signature, description }) = found else {
        let hint = did_you_mean(&name.text, functions().map(|function| function.name));
        fail!(name.span => "there is no function {}{hint}", name.text)
    };

    let mut overloads = Vec::new();
    for (parameters, result) in signature.split(" | ").filter_map(|overload| overload.rsplit_once("-> ")) {
        overloads.push(json!({"arguments": [{"type": parameters.trim()}], "returnType": result}));
    }
    let fields = json!({"name": name, "type": kind, "description": description, "functions": overloads});
    Ok(Entity::new("describe_function", fields))
}

pub(super) fn fields(columns: &[(String, Type)]) -> Vec<Value> {
    columns.iter().map(|(name, ty)| json!({"name": name, "schema": schema(ty)})).collect()
}

/// `text` is not in ksqlDB's shape, which lacks the keys of maps.
fn schema(ty: &Type) -> Value {
    let text = ty.to_string();
    let name = text.split(['<', '(']).next();

    let mut described = json!({"type": name, "fields": null, "memberSchema": null, "text": text});
    match ty {
        Type::Array(member) | Type::Map(_, member) => described["memberSchema"] = schema(member),
        Type::Struct(own) => described["fields"] = json!(fields(own)),
        Type::Decimal(precision, scale) => described["parameters"] = json!({"precision": precision, "scale": scale}),
        _ => {}
    }
    described
}
