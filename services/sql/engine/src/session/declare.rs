//! `CREATE` and `ALTER` of a stream or a table, and its topic.

use highwater_formats::framing::SchemaRef;
use highwater_sql_syntax::ast::{self, Create, Name, Role, SourceKind};
use highwater_sql_syntax::{Error, Result, Type, did_you_mean, fail};

use super::authorizer::Authorizer;
use super::context::StatementContext;
use super::define::Definition;
use super::replace;
use crate::records::Writer;
use crate::source::{Column, Encoding, Part, With};
use crate::topics::{self, Edge};
use crate::{Access, Change, NewTopic, Source, inference};

/// Resolves the columns, formats and topic of a stream or a table, without any effect.
pub(super) struct SourceDefiner<'a> {
    context: StatementContext<'a>,
    authorizer: Authorizer<'a>,
}

impl<'a> SourceDefiner<'a> {
    pub(super) fn new(context: StatementContext<'a>) -> Self {
        Self { context, authorizer: Authorizer::new(context.platform, context.catalog) }
    }

    pub(super) fn alter(&self, kind: SourceKind, name: &Name, columns: &[ast::Column]) -> Result<Definition> {
        let mut source = self.context.source_of_kind(kind, name)?.clone();
        let adds_key = columns.iter().any(|column| column.role == Role::Key);
        if source.is_read_only || self.context.catalog.creating_query(&source.name).is_some() || adds_key {
            let advice = "for a query, use CREATE OR REPLACE";
            fail!(name.span => "ALTER adds value columns to a declared stream or table; {advice}");
        }

        self.authorizer.authorize_edit(&source)?;

        source.columns.extend(self.resolve_columns(columns)?);
        source.value.schema_id = None;
        self.check_source(&source)?;

        let message = format!("{} altered", source.name);
        Ok(Definition::new((kind.noun(), &name.text, "alter"), message, vec![Change::PutSource(source)]))
    }

    /// A source with its name, kind and topic, and without columns.
    pub(super) fn new_source(&self, create: &Create, with: &With<'_>) -> Source {
        let name = &create.name.text;
        let named = Source::new(name, with.text("KAFKA_TOPIC").unwrap_or(name), 1);
        let old = self.context.catalog.sources.get(name);
        let owner = old.map_or_else(|| self.authorizer.caller(), |old| old.owner.clone());
        Source {
            owner,
            hidden_topics: old.and_then(|old| old.hidden_topics.clone()),
            kind: create.kind,
            is_read_only: create.is_read_only,
            statement: self.context.text.to_owned(),
            ..named
        }
    }

    /// Returns the writer that has checked its formats.
    pub(super) fn check_source(&self, source: &Source) -> Result<Writer> {
        source.check()?;
        Writer::new(source, &self.context.platform.services().registry)
    }

    /// Sets a source's partitions. Returns its topic if that must be created, with as many as `WITH` or `default` says.
    pub(super) fn plan_topic(
        &self,
        source: &mut Source,
        with: &With<'_>,
        default: Option<i32>,
    ) -> Result<Option<NewTopic>> {
        let name = &source.topic;
        let wanted = with.positive("PARTITIONS")?;
        let configs = topic_configs(source, with)?;

        if let Some(found) =
            self.context.platform.topics(Some(name)).map_err(|error| suggest_topic(error, with))?.remove(name)
        {
            if wanted.is_some_and(|wanted| wanted != found.partitions) {
                fail!("the topic {name} exists, and has {} partitions", found.partitions);
            }
            source.partitions = found.partitions;
            return Ok(None);
        }

        let Some(partitions) = wanted.or(default) else {
            let hint = did_you_mean(name, self.context.platform.topics(None)?.keys().map(String::as_str));
            fail!("the topic {name} does not exist, and WITH has no PARTITIONS to create it with{hint}")
        };
        let replicas = with.positive("REPLICAS")?;
        let topic = NewTopic { name: name.clone(), partitions, replicas, configs };
        self.context.platform.validate_topic(&topic).map_err(|error| suggest_topic(error, with))?;
        source.partitions = partitions;
        Ok(Some(topic))
    }

    pub(super) fn declare(&self, create: &Create, with: &With<'_>) -> Result<Definition> {
        let Create { kind, name, .. } = create;
        if let Some(query) = self.context.catalog.creating_query(&name.text) {
            fail!(name.span => "the query {} writes {}: terminate it first", query.id, name.text);
        }

        let mut source = self.declared_source(create, with)?;
        if let Some(old) = self.context.catalog.sources.get(&name.text) {
            replace::check_source(old, &source)?;
        }
        let new_topic = self.plan_topic(&mut source, with, None)?;
        // No query gets the records of Connect's configurations. With the usual names, say so at once.
        if new_topic.is_none() && source.partitions == 1 && source.topic.to_lowercase().contains("config") {
            topics::sample(self.context.platform, &source.topic, 1, Edge::Oldest)?;
        }

        let message = if *kind == SourceKind::Table { "Table created" } else { "Stream created" };
        let mut definition =
            Definition::new((kind.noun(), &name.text, "create"), message, vec![Change::PutSource(source)]);
        definition.new_topic = new_topic;
        Ok(definition)
    }

    fn declared_source(&self, create: &Create, with: &With<'_>) -> Result<Source> {
        if with.encoding(Part::Value)?.is_none() {
            fail!(create.name.span => "WITH must have a VALUE_FORMAT, such as 'JSON' or 'AVRO'");
        }
        let mut source = self.new_source(create, with);
        with.apply(&mut source)?;
        self.context.platform.authorize(&source.topic, Access::Read).map_err(|error| suggest_topic(error, with))?;
        self.authorizer.authorize_schemas(&source)?;

        source.columns = self.resolve_columns(&create.columns)?;
        for part in [Part::Key, Part::Value] {
            if source.columns_in(&part.role()).is_empty() && source.format(part).encoding.language().is_some() {
                self.add_registered_columns(&mut source, part)?;
            }
        }
        if source.columns.is_empty() {
            fail!(create.name.span => "{} needs columns, or a format with a schema in the registry", source.name);
        }

        self.check_source(&source)?;
        Ok(source)
    }

    fn resolve_columns(&self, columns: &[ast::Column]) -> Result<Vec<Column>> {
        let mut resolved = Vec::new();
        for ast::Column { name, ty, role } in columns {
            let ty = self.context.catalog.resolve(ty).map_err(|error| error.at(name.span))?;
            resolved.push(Column { name: name.text.clone(), ty, role: role.clone() });
        }
        Ok(resolved)
    }

    fn add_registered_columns(&self, source: &mut Source, part: Part) -> Result<()> {
        let registry = &*self.context.platform.services().registry;
        let subject = source.subject(part);
        let format = if part == Part::Key { &mut source.key } else { &mut source.value };

        let keeps_case = format.schema_id.is_some();
        if format.schema_id.is_none() {
            format.schema_id = registry.latest(&subject).map_err(Error::new)?;
        }
        let schema = match (format.schema_id, part) {
            (Some(id), _) => SchemaRef::Id(id),
            (None, Part::Key) => return Ok(()),
            (None, Part::Value) => fail!("the registry has no subject {subject}, so the columns must be declared"),
        };

        let (found, mut columns) =
            inference::of_schema(registry, schema, &[0], &subject, part.column_name(), keeps_case)?;
        if found.encoding != format.encoding {
            fail!("the schema of {subject} is {}, and not {}", found.encoding.name(), format.encoding.name());
        }

        // A record as a key is one column of a struct, as in ksqlDB.
        format.wraps = found.wraps;
        if part == Part::Key && found.wraps && found.encoding != Encoding::Protobuf {
            columns = vec![(part.column_name().to_owned(), Type::Struct(columns))];
            format.wraps = false;
        }
        source.columns.extend(columns.into_iter().map(|(name, ty)| Column { name, ty, role: part.role() }));
        Ok(())
    }
}

fn topic_configs(source: &Source, with: &With<'_>) -> Result<Vec<(&'static str, String)>> {
    let mut configs = Vec::new();
    if source.kind == SourceKind::Table {
        let policy = if source.window.is_some() { "compact,delete" } else { "compact" };
        configs.push(("cleanup.policy", policy.to_owned()));
    }
    if let Some(ms) = with.parsed("RETENTION_MS", "a number", |text| text.trim().parse::<i64>().ok())? {
        configs.push(("retention.ms", ms.to_string()));
    }
    Ok(configs)
}

/// Adds a hint to the denial of a default topic, whose name in upper case is often outside the caller's prefix.
fn suggest_topic(mut error: Error, with: &With<'_>) -> Error {
    if error.is_denial() && with.text("KAFKA_TOPIC").is_none() {
        error.message.push_str("; to use another topic than this default, add WITH (KAFKA_TOPIC = '...')");
    }
    error
}
