//! `SHOW`, `DESCRIBE`, and `EXPLAIN` of a query that runs, in the shapes of ksqlDB's REST API.

use highwater_sql_expr::{AGGREGATES, FUNCTIONS};
use highwater_sql_syntax::ast::{Listing, Name, Role, SourceKind};
use highwater_sql_syntax::{Result, Type, did_you_mean, fail};
use serde_json::{Map, Value, json};

use super::Execution;
use crate::source::KeyWindow;
use crate::{Entity, PersistentQuery, QueryState, Source};

impl Execution<'_> {
    pub(super) fn show(&self, listing: Listing) -> Result<Entity> {
        let (kind, field, rows): (_, _, Vec<_>) = match listing {
            Listing::Sources(kind) => {
                let name = if kind == SourceKind::Table { "tables" } else { "streams" };
                (name, name, self.catalog.sources.values().filter(|it| it.kind == kind).map(|it| summary(it)).collect())
            }
            Listing::Topics { all } => {
                let topics = self.platform.topics(None)?.into_iter().filter(|(name, _)| all || !name.starts_with('_'));
                let row = |(name, it): (String, crate::TopicInfo)| json!({"name": name, "replicaInfo": vec![it.replicas; it.partitions as usize]});
                ("kafka_topics", "topics", topics.map(row).collect())
            }
            Listing::Queries => {
                ("queries", "queries", self.catalog.queries.values().map(|it| self.running(it)).collect())
            }
            Listing::Functions => (
                "function_names",
                "functions",
                functions().map(|(name, kind, ..)| json!({"name": name, "type": kind})).collect(),
            ),
            Listing::Properties => {
                let own = self.session.properties.iter().map(|it| (it, "SESSION"));
                let all = self.session.settings.properties.iter().map(|it| (it, "KSQL")).chain(own);
                (
                    "properties",
                    "properties",
                    all.map(|((name, value), scope)| json!({"name": name, "scope": scope, "value": value})).collect(),
                )
            }
            Listing::Variables => (
                "variables",
                "variables",
                self.session.variables.iter().map(|(name, value)| json!({"name": name, "value": value})).collect(),
            ),
            Listing::Types => {
                let types: Map<_, _> = self.catalog.types.iter().map(|(name, ty)| (name.clone(), schema(ty))).collect();
                return Ok(Entity::new("type_list", json!({"types": types})));
            }
        };
        Ok(Entity::new(kind, json!({field: rows})))
    }

    pub(super) fn describe(&self, name: &Name) -> Result<Entity> {
        Ok(Entity::new("sourceDescription", json!({"sourceDescription": self.description(self.catalog.source(name)?)})))
    }

    pub(super) fn describe_all(&self, kind: SourceKind) -> Entity {
        let all: Vec<_> =
            self.catalog.sources.values().filter(|it| it.kind == kind).map(|it| self.description(it)).collect();
        Entity::new("source_descriptions", json!({"sourceDescriptions": all}))
    }

    pub(super) fn explain_running(&self, id: &Name, analyzes: bool) -> Result<Entity> {
        let query = self.catalog.query(id)?;
        let (status, mut description) = (self.platform.status(&query.id), self.running(query));
        let (mut text, columns) = query
            .plan()
            .map(|it| (it.root.explain(analyzes.then_some(&status.counts)), it.columns))
            .unwrap_or_default();
        if analyzes {
            text += &format!(
                "These are the counts of this server, which runs {} tasks with a lag of {}.\n",
                status.tasks.len(),
                status.lag
            );
        }
        let errors: Vec<_> =
            if let QueryState::Failed(why) = &status.state { vec![json!({"errorMessage": why})] } else { Vec::new() };
        let more = json!({
            "statementText": query.statement, "fields": fields(&columns), "sources": query.sources, "executionPlan": text,
            "overriddenProperties": query.properties, "queryErrors": errors, "tasks": status.tasks,
        });
        description.as_object_mut().into_iter().for_each(|it| it.extend(more.as_object().cloned().unwrap_or_default()));
        Ok(Entity::new("queryDescription", json!({"queryDescription": description})))
    }

    fn running(&self, query: &PersistentQuery) -> Value {
        let state = match self.platform.status(&query.id).state {
            _ if query.is_paused => "PAUSED",
            QueryState::Running | QueryState::Stopped => "RUNNING",
            QueryState::Failed(_) => "ERROR",
        };
        let topics: Vec<_> = self.catalog.sources.get(&query.sink).map(|it| &it.topic).into_iter().collect();
        json!({
            "id": query.id, "queryString": query.statement, "sinks": [query.sink], "sinkKafkaTopics": topics,
            "queryType": "PERSISTENT", "state": state, "statusCount": {state: 1},
        })
    }

    fn description(&self, source: &Source) -> Value {
        let queries = |is_wanted: &dyn Fn(&PersistentQuery) -> bool| {
            self.catalog.queries.values().filter(|it| is_wanted(it)).map(|it| self.running(it)).collect::<Vec<_>>()
        };
        let field = |column: &crate::source::Column| {
            let mut field = json!({"name": column.name, "schema": schema(&column.ty)});
            match &column.role {
                Role::Key => field["type"] = "KEY".into(),
                Role::Headers => field["type"] = "HEADER".into(),
                Role::Header(key) => (field["type"], field["headerKey"]) = ("HEADER".into(), key.clone().into()),
                Role::Value => {}
            }
            field
        };
        let window = source.window.map(|window| match window {
            KeyWindow::Tumbling { .. } => "TUMBLING",
            KeyWindow::Hopping { .. } => "HOPPING",
            KeyWindow::Session => "SESSION",
        });
        json!({
            "name": source.name, "type": source.kind.noun().to_uppercase(), "topic": source.topic, "partitions": source.partitions,
            "keyFormat": source.key.encoding.name(), "valueFormat": source.value.encoding.name(), "windowType": window,
            "timestamp": source.timestamp.as_ref().map_or("", |it| &it.0), "statement": source.statement,
            "fields": source.columns.iter().map(field).collect::<Vec<_>>(),
            "readQueries": queries(&|it| it.sources.contains(&source.name)), "writeQueries": queries(&|it| it.sink == source.name),
        })
    }
}

fn summary(source: &Source) -> Value {
    json!({
        "type": source.kind.noun().to_uppercase(), "name": source.name, "topic": source.topic, "isWindowed": source.window.is_some(),
        "keyFormat": source.key.encoding.name(), "valueFormat": source.value.encoding.name(),
    })
}

/// Names, kinds, signatures and descriptions.
fn functions() -> impl Iterator<Item = (&'static str, &'static str, &'static str, &'static str)> {
    let kind = |name: &str| if name.ends_with("EXPLODE") { "TABLE" } else { "SCALAR" };
    let named = FUNCTIONS
        .into_iter()
        .flat_map(|(_, all)| all)
        .filter(|it| it.name.starts_with(char::is_alphabetic) && !it.name.contains(' '));
    let scalars = named.map(move |it| (it.name, kind(it.name), it.signature, it.description));
    scalars.chain(AGGREGATES.iter().map(|it| (it.name, "AGGREGATE", it.signature, it.description)))
}

pub(super) fn function(name: &Name) -> Result<Entity> {
    let Some((name, kind, signature, description)) = functions().find(|it| it.0.eq_ignore_ascii_case(&name.text))
    else {
        fail!(name.span => "there is no function {}{}", name.text, did_you_mean(&name.text, functions().map(|it| it.0)))
    };
    let overload =
        |(parameters, result): (&str, &str)| json!({"arguments": [{"type": parameters.trim()}], "returnType": result});
    let overloads: Vec<_> = signature.split(" | ").filter_map(|it| it.rsplit_once("-> ")).map(overload).collect();
    Ok(Entity::new(
        "describe_function",
        json!({"name": name, "type": kind, "description": description, "functions": overloads}),
    ))
}

pub(super) fn fields(columns: &[(String, Type)]) -> Vec<Value> {
    columns.iter().map(|(name, ty)| json!({"name": name, "schema": schema(ty)})).collect()
}

/// `text` is not in ksqlDB's shape, which lacks the keys of maps.
fn schema(ty: &Type) -> Value {
    let (text, member) =
        (ty.to_string(), if let Type::Array(it) | Type::Map(_, it) = ty { Some(schema(it)) } else { None });
    let own = if let Type::Struct(own) = ty { Some(fields(own)) } else { None };
    let mut schema =
        json!({"type": text.split(['<', '(']).next(), "fields": own, "memberSchema": member, "text": text});
    if let Type::Decimal(precision, scale) = ty {
        schema["parameters"] = json!({"precision": precision, "scale": scale});
    }
    schema
}
