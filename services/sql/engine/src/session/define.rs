//! The statements that change the catalog.
//!
//! A statement is checked against one version of the catalog, and takes effect only on that version. If another has
//! come first, it is checked again. What it does to topics and schemas before that may be repeated.

use std::collections::BTreeMap;

use highwater_formats::framing::SchemaRef;
use highwater_sql_syntax::ast::{self, Control, Create, Name, Role, SourceKind, Statement};
use highwater_sql_syntax::{Error, Quoted, Result, fail};
use serde_json::json;

use super::Execution;
use crate::explain::list;
use crate::records::Writer;
use crate::source::{Column, Encoding, With};
use crate::{Access, Change, Entity, NewTopic, Source, inference};

const ATTEMPTS_MAX: usize = 20;

/// What a statement does. Without changes, the message says why it need not do anything.
pub(super) struct Definition {
    pub changes: Vec<Change>,
    /// As ksqlDB's: ``stream/`ORDERS`/create``.
    pub command_id: String,
    pub message: String,
    pub deleted_topic: Option<String>,
}

impl Definition {
    pub fn new((kind, name, action): (&str, &str, &str), message: impl Into<String>, changes: Vec<Change>) -> Self {
        Self {
            changes,
            command_id: format!("{kind}/{}/{action}", Quoted(name)),
            message: message.into(),
            deleted_topic: None,
        }
    }
}

impl Execution<'_> {
    pub(super) fn define(&self, statement: &Statement) -> Result<Entity> {
        for _ in 0..ATTEMPTS_MAX {
            let catalog = self.platform.catalog();
            let Definition { changes, command_id, message, deleted_topic } =
                Execution { catalog: &catalog, ..*self }.definition(statement)?;
            let query = changes
                .iter()
                .find_map(|it| if let Change::PutQuery(query) = it { Some(query.id.clone()) } else { None });
            if changes.is_empty() {
                return Ok(Entity::notice(message));
            }
            if self.platform.submit(catalog.sequence, changes)? {
                deleted_topic.map_or(Ok(()), |topic| self.platform.delete_topic(&topic))?;
                let status = json!({"status": "SUCCESS", "message": message, "queryId": query});
                let fields = json!({"commandId": command_id, "commandStatus": status, "commandSequenceNumber": catalog.sequence + 1});
                return Ok(Entity::new("currentStatus", fields));
            }
        }
        fail!("other statements have changed the catalog {ATTEMPTS_MAX} times meanwhile; try again")
    }

    fn definition(&self, statement: &Statement) -> Result<Definition> {
        let types = &self.catalog.types;
        match statement {
            Statement::Create(create) => self.create(create),
            Statement::InsertSelect { target, properties, query } => self.insert_select(target, properties, query),
            Statement::Alter { kind, name, columns } => self.alter(*kind, name, columns),
            Statement::Drop { kind, name, if_exists: true, .. } if self.catalog.source(name).is_err() => {
                Ok(Definition::new(
                    (kind.noun(), "", ""),
                    format!("There is no {} {}", kind.noun(), name.text),
                    Vec::new(),
                ))
            }
            Statement::Drop { kind, name, deletes_topic, .. } => self.drop(*kind, name, *deletes_topic),
            Statement::Control(control, id) => self.control(*control, id.as_ref()),
            Statement::CreateType { name, if_not_exists: false, .. } if types.contains_key(&name.text) => {
                fail!(name.span => "the type exists")
            }
            Statement::CreateType { name: Name { text: name, .. }, ty, .. } => {
                let change = Change::PutType(name.clone(), self.catalog.resolve(ty)?);
                let (message, changes) = if types.contains_key(name) {
                    ("The type exists", Vec::new())
                } else {
                    ("Type created", vec![change])
                };
                Ok(Definition::new(("type", name, "create"), message, changes))
            }
            Statement::DropType { name, if_exists: false } if !types.contains_key(&name.text) => {
                fail!(name.span => "there is no such type")
            }
            Statement::DropType { name: Name { text: name, .. }, .. } => {
                let changes: Vec<_> =
                    types.contains_key(name).then(|| Change::DropType(name.clone())).into_iter().collect();
                Ok(Definition::new(
                    ("type", name, "drop"),
                    if changes.is_empty() { "There is no such type" } else { "Type dropped" },
                    changes,
                ))
            }
            _ => unreachable!("the session has executed all other statements"),
        }
    }

    fn create(&self, create: &Create) -> Result<Definition> {
        let (Create { kind, name, .. }, with) = (create, With::new(&create.properties)?);
        let (id, existing) = ((kind.noun(), &*name.text, "create"), self.catalog.sources.get(&name.text));
        match existing {
            Some(old) if create.if_not_exists => {
                return Ok(Definition::new(id, format!("The {} {} exists", old.kind.noun(), old.name), Vec::new()));
            }
            Some(old) if !create.replaces || old.kind != *kind || old.is_read_only => {
                fail!(name.span => "the {} {} exists", old.kind.noun(), old.name)
            }
            Some(old) => self.platform.authorize(&old.topic, Access::Read)?,
            None => {}
        }
        if let Some(query) = &create.query {
            return self.create_as(create, &with, query);
        }
        if let Some(query) = self.catalog.owner(&name.text) {
            fail!(name.span => "the query {} writes {}: terminate it first", query.id, name.text);
        }
        let mut source = self.declared(create, &with)?;
        if let Some(old) = existing {
            check_replacement(old, &source)?;
        }
        source.partitions = self.ensure_topic(&source, &with, None)?;
        self.platform.authorize(&source.topic, Access::Read)?;
        Ok(Definition::new(
            id,
            if *kind == SourceKind::Table { "Table created" } else { "Stream created" },
            vec![Change::PutSource(source)],
        ))
    }

    fn declared(&self, create: &Create, with: &With<'_>) -> Result<Source> {
        let mut source = self.new_source(create, with);
        if with.encoding("VALUE")?.is_none() {
            fail!(create.name.span => "WITH must have a VALUE_FORMAT, such as 'JSON' or 'AVRO'");
        }
        with.apply(&mut source)?;
        source.columns = self.columns(&create.columns)?;
        for role in [Role::Key, Role::Value] {
            self.infer_columns(&mut source, role)?;
        }
        if source.columns.is_empty() {
            fail!(create.name.span => "{} needs columns, or a format with a schema in the registry", source.name);
        }
        self.check(&source).map(|_| source)
    }

    pub(super) fn new_source(&self, create: &Create, with: &With<'_>) -> Source {
        let name = &create.name.text;
        let named = Source::new(name, with.text("KAFKA_TOPIC").unwrap_or(name), 1);
        Source { kind: create.kind, is_read_only: create.is_read_only, statement: self.text.to_owned(), ..named }
    }

    fn columns(&self, columns: &[ast::Column]) -> Result<Vec<Column>> {
        let resolve = |ast::Column { name, ty, role }: &ast::Column| {
            Ok(Column {
                name: name.text.clone(),
                ty: self.catalog.resolve(ty).map_err(|it| it.at(name.span))?,
                role: role.clone(),
            })
        };
        columns.iter().map(resolve).collect()
    }

    /// Takes the key or the value from the registry, if the statement declares no column of it.
    fn infer_columns(&self, source: &mut Source, role: Role) -> Result<()> {
        let (registry, is_declared) = (&*self.platform.services().registry, !source.columns_in(&role).is_empty());
        let (format, part, name) =
            if role == Role::Key { (&mut source.key, "key", "ROWKEY") } else { (&mut source.value, "value", "ROWVAL") };
        if is_declared || format.encoding.language().is_none() {
            return Ok(());
        }
        let subject = format!("{}-{part}", source.topic);
        let Some(id) =
            format.schema_id.map_or_else(|| registry.latest(&subject), |id| Ok(Some(id))).map_err(Error::new)?
        else {
            return if role == Role::Key {
                Ok(())
            } else {
                fail!("the registry has no subject {subject}, so the columns must be declared")
            };
        };
        let (found, mut columns) = inference::of_schema(registry, SchemaRef::Id(id), name, format.schema_id.is_some())?;
        if found.encoding != format.encoding {
            fail!("the schema of {subject} is {}, and not {}", found.encoding.name(), format.encoding.name());
        }
        (format.schema_id, format.wraps) = (Some(id), found.wraps);
        if role == Role::Key && found.wraps && found.encoding != Encoding::Protobuf {
            (columns, format.wraps) = (vec![(name.to_owned(), crate::Type::Struct(columns))], false);
        }
        source.columns.extend(columns.into_iter().map(|(name, ty)| Column { name, ty, role: role.clone() }));
        Ok(())
    }

    pub(super) fn check(&self, source: &Source) -> Result<Writer> {
        source.check().and_then(|()| Writer::new(source, &self.platform.services().registry))
    }

    /// Returns its partitions. It is created if `WITH` or `default` says how many it has.
    pub(super) fn ensure_topic(&self, source: &Source, with: &With<'_>, default: Option<i32>) -> Result<i32> {
        let (name, wanted) = (&source.topic, with.positive("PARTITIONS")?);
        let retention = with.parsed("RETENTION_MS", "a number", |it| it.trim().parse::<i64>().ok())?;
        match (self.platform.topics(Some(name))?.remove(name), wanted.or(default)) {
            (Some(found), _) if wanted.is_none_or(|it| it == found.partitions) => Ok(found.partitions),
            (Some(found), _) => fail!("the topic {name} exists, and has {} partitions", found.partitions),
            (None, None) => {
                let all: BTreeMap<_, _> = self.platform.topics(None)?;
                let hint = highwater_sql_syntax::did_you_mean(name, all.keys().map(String::as_str));
                fail!("the topic {name} does not exist, and WITH has no PARTITIONS to create it with{hint}")
            }
            (None, Some(partitions)) => {
                let policy = if source.window.is_some() { "compact,delete" } else { "compact" };
                let policy = (source.kind == SourceKind::Table).then(|| ("cleanup.policy", policy.to_owned()));
                let configs = policy.into_iter().chain(retention.map(|ms| ("retention.ms", ms.to_string()))).collect();
                self.platform.create_topic(&NewTopic {
                    name: name.clone(),
                    partitions,
                    replicas: with.positive("REPLICAS")?,
                    configs,
                })?;
                Ok(partitions)
            }
        }
    }

    pub(super) fn of_kind(&self, kind: SourceKind, name: &Name) -> Result<&Source> {
        let source = self.catalog.source(name)?;
        if source.kind != kind {
            fail!(name.span => "{} is a {}, and not a {}", source.name, source.kind.noun(), kind.noun());
        }
        Ok(source)
    }

    fn alter(&self, kind: SourceKind, name: &Name, columns: &[ast::Column]) -> Result<Definition> {
        let mut source = self.of_kind(kind, name)?.clone();
        if source.is_read_only
            || self.catalog.owner(&source.name).is_some()
            || columns.iter().any(|it| it.role == Role::Key)
        {
            fail!(name.span => "ALTER adds value columns to a declared stream or table; for a query, use CREATE OR REPLACE");
        }
        source.columns.extend(self.columns(columns)?);
        source.value.schema_id = None;
        self.check(&source).and_then(|_| self.platform.authorize(&source.topic, Access::Read))?;
        Ok(Definition::new(
            (kind.noun(), &name.text, "alter"),
            format!("{} altered", source.name),
            vec![Change::PutSource(source)],
        ))
    }

    /// It terminates the query that has created the source.
    fn drop(&self, kind: SourceKind, name: &Name, deletes_topic: bool) -> Result<Definition> {
        let source = self.of_kind(kind, name)?;
        let (name, owner) = (&source.name, self.catalog.owner(&source.name));
        let users =
            self.catalog.queries.values().filter(|it| it.sources.contains(name) || it.sink == *name && !it.owns_sink);
        match list(users.map(|it| &it.id)) {
            users if !users.is_empty() => fail!("{name} is in use: first terminate {users}"),
            _ if deletes_topic && source.is_read_only => fail!("{name} is read-only, so its topic cannot be deleted"),
            _ => self.platform.authorize(&source.topic, if owner.is_some() { Access::Write } else { Access::Read })?,
        }
        let changes =
            owner.map(|it| Change::DropQuery(it.id.clone())).into_iter().chain([Change::DropSource(name.clone())]);
        let message = format!("Source {} (topic: {}) was dropped.", Quoted(name), source.topic);
        Ok(Definition {
            deleted_topic: deletes_topic.then(|| source.topic.clone()),
            ..Definition::new((kind.noun(), name, "drop"), message, changes.collect())
        })
    }

    fn control(&self, control: Control, id: Option<&Name>) -> Result<Definition> {
        let queries: Vec<_> = id.map_or_else(
            || Ok(self.catalog.queries.values().collect()),
            |id| self.catalog.query(id).map(|it| vec![it]),
        )?;
        let mut sinks = queries.iter().filter_map(|it| self.catalog.sources.get(&it.sink));
        sinks.try_for_each(|sink| self.platform.authorize(&sink.topic, Access::Write))?;
        let (action, done, change): (_, _, fn(String) -> Change) = match control {
            Control::Terminate => ("terminate", "terminated", Change::DropQuery),
            Control::Pause => ("pause", "paused", |id| Change::Pause(id, true)),
            Control::Resume => ("resume", "resumed", |id| Change::Pause(id, false)),
        };
        let message = if queries.is_empty() { "There is no query".to_owned() } else { format!("Query {done}.") };
        Ok(Definition::new(
            (action, id.map_or("ALL", |it| &it.text), "execute"),
            message,
            queries.iter().map(|it| change(it.id.clone())).collect(),
        ))
    }
}

/// The records that the topic has must stay readable.
pub(super) fn check_replacement(old: &Source, new: &Source) -> Result<()> {
    let retyped = old.columns.iter().find(|old| new.columns.iter().any(|new| new.name == old.name && new.ty != old.ty));
    let is_positional = matches!(
        old.value.encoding,
        Encoding::Delimited | Encoding::Kafka | Encoding::Protobuf | Encoding::ProtobufNosr
    );
    let obstacle = match retyped {
        _ if old.topic != new.topic => format!("its topic is {}", old.topic),
        _ if old.columns_in(&Role::Key) != new.columns_in(&Role::Key) || old.window != new.window => {
            "its key would change".to_owned()
        }
        _ if (old.key.encoding, old.value.encoding) != (new.key.encoding, new.value.encoding) => {
            "its format would change".to_owned()
        }
        _ if is_positional && !new.columns_in(&Role::Value).starts_with(&old.columns_in(&Role::Value)) => {
            format!("{} has its columns by position, so new ones must come last", old.value.encoding.name())
        }
        Some(column) => format!("the column {} is {}", column.name, column.ty),
        None => return Ok(()),
    };
    fail!("{} cannot be replaced: {obstacle}. Drop it, or use another name", old.name)
}
