//! The statements that change the catalog.
//!
//! A statement is checked against one version of the catalog, and takes effect only on that version. If another has
//! come first, it is checked again. Checking has no effect: it yields a [`Definition`], whose schemas and topic are
//! created before the catalog changes, and may be created repeatedly.

use highwater_sql_syntax::ast::{Control, Create, Name, SourceKind, Statement};
use highwater_sql_syntax::{Error, Quoted, Result, Type, fail};
use serde_json::json;

use super::authorizer::Authorizer;
use super::context::StatementContext;
use super::declare::SourceDefiner;
use super::persistent::QueryDefiner;
use super::transfer::Transfer;
use super::{audit, handling, queries_file};
use crate::access::Rule;
use crate::explain::list;
use crate::records::Writer;
use crate::source::{Part, With};
use crate::{Access, Change, Entity, NewTopic, PersistentQuery, Platform, Source};

/// An attempt is lost only to a statement that has succeeded, so this many can be sent at once.
const ATTEMPTS_MAX: usize = 200;

/// What a statement does.
#[derive(Default)]
pub(super) struct Definition {
    pub changes: Vec<Change>,
    /// As ksqlDB's: ``stream/`ORDERS`/create``.
    command_id: String,
    message: String,
    pub warnings: Vec<String>,
    /// The writer of a query's sink, whose schemas are registered.
    pub writer: Option<Writer>,
    /// The topic to create, which the brokers have validated.
    pub new_topic: Option<NewTopic>,
    /// The source whose topic is deleted once the changes have taken effect.
    deleted: Option<Source>,
}

impl Definition {
    pub fn new((kind, name, action): (&str, &str, &str), message: impl Into<String>, changes: Vec<Change>) -> Self {
        let command_id = format!("{kind}/{}/{action}", Quoted(name));
        Self { changes, command_id, message: message.into(), ..Self::default() }
    }

    /// For a statement that need not do anything, with the reason.
    pub fn nothing(message: impl Into<String>) -> Self {
        Self { message: message.into(), ..Self::default() }
    }

    /// The response once the changes have led to the catalog of this sequence.
    fn into_entity(self, sequence: u64) -> Entity {
        let query = self
            .changes
            .iter()
            .find_map(|change| if let Change::PutQuery(query) = change { Some(&query.id) } else { None });
        let status = json!({"status": "SUCCESS", "message": self.message, "queryId": query});
        let fields = json!({"commandId": self.command_id, "commandStatus": status, "commandSequenceNumber": sequence});
        Entity::new("currentStatus", fields).with_warnings(self.warnings)
    }
}

/// Checks a statement against the newest catalog, and applies its definition.
pub(super) fn run(context: StatementContext<'_>, statement: &Statement) -> Result<Entity> {
    let platform = context.platform;
    for _ in 0..ATTEMPTS_MAX {
        let catalog = platform.catalog();
        let mut definition = Definer::new(StatementContext { catalog: &catalog, ..context }).definition(statement)?;
        if definition.changes.is_empty() {
            return Ok(Entity::notice(definition.message));
        }

        prepare(platform, &definition)?;
        if !platform.submit(catalog.sequence, definition.changes.clone())? {
            continue;
        }
        audit::record_queries(platform, statement, &catalog, &definition.changes);

        if let Some(source) = &definition.deleted {
            platform.delete_topic(&source.topic)?;
            definition.warnings.extend(delete_subjects(platform, source));
        }
        return Ok(definition.into_entity(catalog.sequence + 1));
    }
    fail!("other statements have changed the catalog {ATTEMPTS_MAX} times meanwhile; try again")
}

/// The schemas come first, since a registry cannot be asked beforehand whether it permits them.
fn prepare(platform: &dyn Platform, definition: &Definition) -> Result<()> {
    platform.check_catalog()?;
    if let [.., Change::PutSource(sink), Change::PutQuery(_)] = &definition.changes[..] {
        super::encryption_rules::check(platform, sink)?;
    }
    if let Some(writer) = &definition.writer {
        writer.register()?;
    }
    if let Some(topic) = &definition.new_topic {
        platform.create_topic(topic)?;
    }
    Ok(())
}

/// The schemas of a deleted topic would bind the next topic of its name. Returns a warning for each that is left.
fn delete_subjects(platform: &dyn Platform, source: &Source) -> Vec<String> {
    let mut warnings = Vec::new();
    for part in [Part::Key, Part::Value] {
        if source.format(part).encoding.without_envelope().language().is_some()
            && let Err(error) = platform.services().registry.delete(&source.subject(part))
        {
            warnings.push(error.to_string());
        }
    }
    warnings
}

/// Checks a statement against one version of the catalog, and yields its [`Definition`].
struct Definer<'a> {
    context: StatementContext<'a>,
    authorizer: Authorizer<'a>,
}

impl<'a> Definer<'a> {
    fn new(context: StatementContext<'a>) -> Self {
        Self { context, authorizer: Authorizer::new(context.platform, context.catalog) }
    }

    fn definition(&self, statement: &Statement) -> Result<Definition> {
        match statement {
            Statement::Create(create) => self.create(create),
            Statement::InsertSelect { target, properties, query } => {
                self.query(&|context| QueryDefiner::new(context).insert_select(target, properties, query))
            }
            Statement::Alter { kind, name, columns } => SourceDefiner::new(self.context).alter(*kind, name, columns),
            Statement::Transfer { kind, name, user } => Transfer::new(self.context, user)?.define(*kind, name),
            Statement::Drop { kind, name, if_exists: true, .. } if self.context.catalog.source(name).is_err() => {
                Ok(Definition::nothing(format!("There is no {} {}", kind.noun(), name.text)))
            }
            Statement::Drop { kind, name, deletes_topic, .. } => self.drop(*kind, name, *deletes_topic),
            Statement::Control(control, id) => self.control(*control, id.as_ref()),
            Statement::Handle(id, handling) => handling::define(self.context, id, handling),
            Statement::CreateType { name, ty, if_not_exists } => self.create_type(name, ty, *if_not_exists),
            Statement::DropType { name, if_exists } => self.drop_type(name, *if_exists),
            _ => unreachable!("the session has executed all other statements"),
        }
    }

    fn create(&self, create: &Create) -> Result<Definition> {
        let with = With::new(&create.properties)?;
        let mut checked = None;
        if let Some(old) = self.context.catalog.sources.get(&create.name.text) {
            if create.if_not_exists {
                return Ok(Definition::nothing(format!("The {} {} exists", old.kind.noun(), old.name)));
            }
            if !create.replaces || old.kind != create.kind || old.is_read_only {
                fail!(create.name.span => "the {} {} exists", old.kind.noun(), old.name);
            }
            self.authorizer.authorize_edit(old)?;
        } else {
            self.authorizer.check_name_share()?;
            let name = &create.name.text;
            let topic = with.text("KAFKA_TOPIC").unwrap_or(name);
            checked = self.context.catalog.check_name(self.context.platform, name, topic)?;
        }

        let mut definition = match &create.query {
            Some(query) => self.query(&|context| QueryDefiner::new(context).create_as(create, &with, query))?,
            None => SourceDefiner::new(self.context).declare(create, &with)?,
        };
        if let Some(checked) = checked
            && let Some(Change::PutSource(source)) = definition.changes.first_mut()
        {
            source.hidden_topics = Some(checked.hidden_topics);
            definition.warnings.extend(checked.warning);
        }
        Ok(definition)
    }

    fn query(&self, plan: queries_file::Planning<'_>) -> Result<Definition> {
        if self.context.session.is_queries_file() {
            queries_file::define(self.context, plan)
        } else {
            plan(self.context)
        }
    }

    fn create_type(&self, name: &Name, ty: &Type, if_not_exists: bool) -> Result<Definition> {
        match self.context.catalog.types.get(&name.text) {
            Some(_) if if_not_exists => Ok(Definition::nothing("The type exists")),
            Some(_) => fail!(name.span => "the type exists"),
            None => {
                self.authorizer.check_name_share()?;
                let mut changes = vec![Change::PutType(name.text.clone(), self.context.catalog.resolve(ty)?)];
                changes.extend(self.authorizer.caller().map(|owner| Change::OwnType(name.text.clone(), owner)));
                Ok(Definition::new(("type", &name.text, "create"), "Type created", changes))
            }
        }
    }

    fn drop_type(&self, name: &Name, if_exists: bool) -> Result<Definition> {
        match self.context.catalog.types.get(&name.text) {
            None if if_exists => Ok(Definition::nothing("There is no such type")),
            None => fail!(name.span => "there is no such type"),
            Some(_) => {
                Rule::manage(self.context.catalog.type_owners.get(&name.text), &name.text)
                    .require(self.context.platform, &name.text)?;
                let change = Change::DropType(name.text.clone());
                Ok(Definition::new(("type", &name.text, "drop"), "Type dropped", vec![change]))
            }
        }
    }

    /// Drops a source, and terminates the query that has created it.
    fn drop(&self, kind: SourceKind, name: &Name, deletes_topic: bool) -> Result<Definition> {
        let source = self.context.source_of_kind(kind, name)?;
        let name = &source.name;
        self.authorizer.authorize_drop(source)?;
        self.require_unused(name)?;

        if deletes_topic && source.is_read_only {
            fail!("{name} is read-only, so its topic cannot be deleted");
        }
        if deletes_topic {
            self.context.platform.authorize(&source.topic, Access::Delete)?;
        }

        let query = self.context.catalog.creating_query(name);
        let mut changes = Vec::from_iter(query.map(|query| Change::DropQuery(query.id.clone())));
        changes.push(Change::DropSource(name.clone()));
        let message = format!("Source {} (topic: {}) was dropped.", Quoted(name), source.topic);
        let definition = Definition::new((kind.noun(), name, "drop"), message, changes);
        Ok(Definition { deleted: deletes_topic.then(|| source.clone()), ..definition })
    }

    /// Fails if a query reads a source, or inserts into it.
    fn require_unused(&self, name: &String) -> Result<()> {
        let uses = |query: &PersistentQuery| query.sources.contains(name) || query.sink == *name && !query.owns_sink;
        if !self.context.catalog.queries.values().any(|query| uses(query)) {
            return Ok(());
        }

        let visible = self.context.catalog.visible(self.context.platform)?;
        let ids = list(visible.queries.values().filter(|query| uses(query)).map(|query| &query.id));
        if ids.is_empty() {
            fail!("{name} is in use by a query of another user: ask an administrator to terminate it");
        }
        fail!("{name} is in use: first terminate {ids}")
    }

    /// Without an id, it applies to all queries that the caller may stop.
    fn control(&self, control: Control, id: Option<&Name>) -> Result<Definition> {
        let queries = match id {
            Some(id) => vec![&**self.context.catalog.visible_query(self.context.platform, id)?],
            None if self.context.catalog.queries.is_empty() => return Ok(Definition::nothing("There is no query")),
            None => self.authorizer.controlled_queries()?,
        };
        if queries.is_empty() {
            return Err(Error::denied("all queries belong to other users: the statement needs a permission on one"));
        }
        for query in &queries {
            self.authorizer.authorize_control(control, query)?;
        }

        let (action, message, change): (_, _, fn(String) -> Change) = match control {
            Control::Terminate => ("terminate", "Query terminated.", Change::DropQuery),
            Control::Pause => ("pause", "Query paused.", |id| Change::Pause(id, true)),
            Control::Resume => ("resume", "Query resumed.", |id| Change::Pause(id, false)),
        };
        let changes = queries.iter().map(|query| change(query.id.clone())).collect();
        let mut definition = Definition::new((action, id.map_or("ALL", |id| &id.text), "execute"), message, changes);
        if id.is_none() && queries.len() < self.context.catalog.queries.len() {
            definition.warnings.push("The queries of other users are unchanged".to_owned());
        }
        Ok(definition)
    }
}
