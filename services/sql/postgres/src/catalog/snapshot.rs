//! The relations that the caller of one statement may see. Each part is fetched at its first use, and then kept.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion::arrow::datatypes::FieldRef;
use highwater_sql_engine::{Access, Permission, Platform, Relation, Source};
use md5::{Digest as _, Md5};

use super::definitions::{DEFINITIONS, Definition, Namespace, PG_CATALOG, PUBLIC};
use crate::{Context, Result, SqlState, relations};

/// PostgreSQL keeps lower oids for the system's objects.
const FIRST_USER_OID: u32 = 16_384;
/// Some clients read an oid as a signed integer.
const USER_OID_COUNT: u32 = 1 << 30;
/// The topics that one scan of a system table samples for their columns.
const SAMPLES_MAX: usize = 1000;

/// What one statement knows of the catalog.
pub(super) struct Snapshot {
    pub context: Context,
    /// Whether `pg_proc` has rows: see `binary_io`.
    pub lists_functions: bool,
    entries: OnceLock<BTreeMap<u32, Entry>>,
    readable_topics: OnceLock<BTreeSet<String>>,
}

/// A row of `pg_class`.
pub(super) struct Entry {
    pub oid: u32,
    pub namespace: Namespace,
    pub name: String,
    kind: Kind,
    columns: OnceLock<Vec<FieldRef>>,
}

enum Kind {
    System(&'static Definition),
    Source(Arc<Source>),
    Topic { partitions: i32 },
}

impl Snapshot {
    pub fn new(context: Context, lists_functions: bool) -> Self {
        Self { context, lists_functions, entries: OnceLock::new(), readable_topics: OnceLock::new() }
    }

    /// The relations by their oids. The first call blocks.
    pub fn entries(&self) -> Result<&BTreeMap<u32, Entry>> {
        if let Some(entries) = self.entries.get() {
            return Ok(entries);
        }

        let mut entries = BTreeMap::new();
        for definition in DEFINITIONS.iter() {
            let name = definition.name.to_owned();
            let entry = Entry::new(definition.oid, definition.namespace, name, Kind::System(definition));
            entries.insert(entry.oid, entry);
        }
        for (name, kind) in list(&*(self.context.caller)())? {
            let mut oid = oid_of(&name);
            while entries.contains_key(&oid) {
                oid += 1;
            }
            entries.insert(oid, Entry::new(oid, PUBLIC, name, kind));
        }
        Ok(self.entries.get_or_init(|| entries))
    }

    /// The topics of those relations that the caller may read. The first call blocks.
    pub fn readable_topics(&self) -> Result<&BTreeSet<String>> {
        if let Some(topics) = self.readable_topics.get() {
            return Ok(topics);
        }

        let topics: Vec<_> = self.entries()?.values().filter_map(Entry::topic).collect();
        let readable = readable(&*(self.context.caller)(), &topics)?;
        Ok(self.readable_topics.get_or_init(|| readable))
    }

    /// Finds the columns of the undeclared topics among some relations. It blocks.
    pub fn sample(&self, entries: &[&Entry]) -> Result<()> {
        let topics: Vec<_> = entries.iter().filter(|entry| entry.needs_sample()).map(|entry| &*entry.name).collect();
        if topics.is_empty() {
            return Ok(());
        }
        if topics.len() > SAMPLES_MAX {
            return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(format_args!(
                "a statement lists the columns of at most {SAMPLES_MAX} topics: add a condition on the table's name"
            )));
        }

        // A listing must not cause denied reads, which the brokers audit.
        let platform = (self.context.caller)();
        let readable = readable(&*platform, &topics)?;
        for entry in entries.iter().filter(|entry| readable.contains(&entry.name)) {
            let Kind::Topic { partitions } = entry.kind else { continue };
            let relation = Relation::inferred(&*platform, &entry.name, partitions);
            entry.columns.get_or_init(|| relation.map(|relation| self.fields(relation.source())).unwrap_or_default());
        }
        Ok(())
    }

    /// The columns of a relation that is not an undeclared topic.
    pub fn declared_columns<'a>(&self, entry: &'a Entry) -> Option<&'a [FieldRef]> {
        match &entry.kind {
            Kind::System(definition) => Some(entry.columns.get_or_init(|| definition.fields(self.context.time_zone()))),
            Kind::Source(source) => Some(entry.columns.get_or_init(|| self.fields(source))),
            Kind::Topic { .. } => None,
        }
    }

    /// The columns of any relation. A topic has none unless [`sample`](Self::sample) could read it.
    pub fn columns<'a>(&self, entry: &'a Entry) -> &'a [FieldRef] {
        self.declared_columns(entry).or(entry.columns.get().map(Vec::as_slice)).unwrap_or_default()
    }

    fn fields(&self, source: &Source) -> Vec<FieldRef> {
        relations::columns(source, self.context.time_zone(), &[]).into_iter().map(|column| column.field).collect()
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Snapshot").finish_non_exhaustive()
    }
}

impl Entry {
    fn new(oid: u32, namespace: Namespace, name: String, kind: Kind) -> Self {
        Self { oid, namespace, name, kind, columns: OnceLock::new() }
    }

    /// Whether its name finds it without a schema.
    pub fn is_visible(&self) -> bool {
        self.namespace == PG_CATALOG || (self.namespace == PUBLIC && Definition::find(None, &self.name).is_none())
    }

    pub fn is_view(&self) -> bool {
        matches!(self.kind, Kind::System(definition) if definition.is_view)
    }

    /// `None` for a system table.
    pub fn topic(&self) -> Option<&str> {
        match &self.kind {
            Kind::System(_) => None,
            Kind::Source(source) => Some(&source.topic),
            Kind::Topic { .. } => Some(&self.name),
        }
    }

    fn needs_sample(&self) -> bool {
        matches!(self.kind, Kind::Topic { .. }) && self.columns.get().is_none()
    }
}

/// The relations of the schema `public`. The brokers list only the topics that the caller may describe.
fn list(platform: &dyn Platform) -> Result<BTreeMap<String, Kind>> {
    let topics = platform.topics(None)?;
    let catalog = platform.catalog();
    let visible = catalog.visible(platform)?;
    let declared: BTreeSet<_> = visible.sources.values().map(|source| &source.topic).collect();

    let mut listed = BTreeMap::new();
    for (name, topic) in &topics {
        if !name.starts_with('_') && !declared.contains(name) {
            listed.insert(name.clone(), Kind::Topic { partitions: topic.partitions });
        }
    }
    // A source hides a topic of its name, even if the source itself is not listed.
    for source in visible.sources.values() {
        let name = relations::source_name(&catalog, source);
        if topics.contains_key(&source.topic) {
            listed.insert(name, Kind::Source(Arc::clone(source)));
        } else {
            listed.remove(&name);
        }
    }
    Ok(listed)
}

/// Those of some topics on which the caller has Read.
fn readable(platform: &dyn Platform, topics: &[&str]) -> Result<BTreeSet<String>> {
    let permission = |topic: &&str| Permission::Topic(Access::Read, (*topic).to_owned());
    if let Some(authority) = platform.authority() {
        let granted = authority.granted(topics.iter().map(permission).collect())?;
        return Ok(topics
            .iter()
            .filter(|topic| granted.contains(&permission(topic)))
            .map(ToString::to_string)
            .collect());
    }

    let mut readable = BTreeSet::new();
    for topic in topics {
        match platform.authorize(topic, Access::Read) {
            Err(error) if error.is_denial() => continue,
            outcome => outcome?,
        }
        readable.insert((*topic).to_owned());
    }
    Ok(readable)
}

/// An oid that depends only on the name, and so is the same in every statement and on every server.
fn oid_of(name: &str) -> u32 {
    let digest = Md5::digest(name.as_bytes());
    FIRST_USER_OID + u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]) % USER_OID_COUNT
}
