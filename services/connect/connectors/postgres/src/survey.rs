//! A periodic look at the catalog. It publishes new tables, reports what is not captured, and finds the migrations that
//! no event trigger has logged.
//!
//! A shape is a table's definition at one moment. The history stores each captured table's shape as of the stream's
//! position, and notes a gap when the table's topic may lack changes and so needs a new snapshot.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Error, Result, WarningKind, tolerates_errors};
use highwater_connect_net::postgres::quote;
use highwater_connect_net::warn_while_stalled;
use postgres_protocol::escape::escape_literal;

use crate::catalog::{self, Listed, Scope};
use crate::clearance::BusySessions;
use crate::connection::{Connection, LOCK_TIMEOUT};
use crate::exclusions;
use crate::missed_writes::{self, Statistics};
use crate::pgoutput::Lsn;
use crate::publication::{Publications, unpublished_operation};
use crate::settings::{Identity, Settings, SnapshotMode};
use crate::shape::{Shape, is_attached};
use crate::table::{Description, Table};
use crate::task::Shared;
use crate::types::Mapping;

/// The captured tables at some moment between two positions.
pub struct Survey {
    start: Lsn,
    /// The survey is ahead of the stream until that has reached this position.
    pub end: Lsn,
    shapes: Vec<Shape>,
    /// The tables that may have had rows before they were published.
    late: BTreeSet<u32>,
    /// The administrator's entries in the publications, by table.
    memberships: BTreeMap<u32, Vec<u32>>,
    schema_memberships: BTreeMap<u32, Vec<String>>,
    pub statistics: Statistics,
    /// As of before the statistics. They are read only if a table lacks a replica identity.
    pub sessions: Option<BusySessions>,
    /// The OIDs of the columns' types that have no mapping of their own.
    unknown_types: BTreeSet<u32>,
}

/// Why tables are not captured, by their names.
pub type Problems = BTreeMap<String, Error>;

impl Survey {
    /// Reads the catalog, and shows what is not captured together with `problems`.
    pub async fn take(shared: &mut Shared, mut problems: Problems) -> Result<Self> {
        let Shared { connection, settings, publications, context, incremental, history, .. } = shared;
        let start = catalog::end_of_wal(connection).await?;
        let wanted = catalog::tables(connection, settings, publications.candidates()).await?;
        let published = catalog::tables(connection, settings, Scope::Published(&publications.names)).await?;
        let lacks_identity = history.shapes().any(|shape| missed_writes::are_possible(shape, settings));
        let sessions = if lacks_identity { Some(BusySessions::read(connection).await?) } else { None };
        let statistics = Statistics::read(connection, settings, &published).await?;
        let shapes = Shape::read(connection, settings, published.iter().map(|table| table.oid)).await?;

        // The tables of a dropped publication must not be taken for dropped ones.
        if Publications::find(connection, settings).await?.names.len() < publications.names.len() {
            return Err(Error::unavailable(format_args!("publication {} was dropped", settings.publication)));
        }

        let names = catalog::literals(&publications.names);
        let sql = format!(
            "SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname IN ({names}) \
             UNION SELECT c.oid FROM pg_class c WHERE c.relispartition AND {} \
               AND NOT EXISTS (SELECT FROM pg_publication WHERE pubname IN ({names}) AND puballtables)",
            is_attached("c")
        );
        let late = connection.query(&sql).await?.iter().map(|row| row.parse(0)).collect::<Result<_>>()?;
        let memberships = publications.memberships(connection, settings).await?;
        let schema_memberships = publications.schema_memberships(connection).await?;
        let unknown_types = unknown_types(connection, settings, &shapes).await?;
        let end = catalog::end_of_wal(connection).await?;

        for table in &wanted {
            if published.binary_search_by_key(&table.oid, |table| table.oid).is_err() {
                let problem =
                    Error::config(format_args!("table {table} is not in publication {}", settings.publication))
                        .with_remedy("Add it, or leave it out with table.include.list.");
                problems.entry(table.to_string()).or_insert(problem);
            }
        }

        let names = published.iter().map(|table| (table.schema.as_str(), table.name.as_str()));
        incremental.note_tables(&settings.common, names);
        exclusions::report(connection, settings, &published, &context.warnings).await?;
        problems.extend(catalog::missing(settings, &[wanted, published].concat())?);
        problems.extend(catalog::unlogged(connection, settings).await?);
        if let Some(problem) = unpublished_operation(connection, settings).await? {
            problems.insert(settings.publication.clone(), problem);
        }

        context.warnings.retain(WarningKind::UncapturedTable, |table| problems.contains_key(table));
        for (table, problem) in &problems {
            context.warnings.raise(WarningKind::UncapturedTable, table, problem);
        }
        Ok(Self { start, end, shapes, late, memberships, schema_memberships, statistics, sessions, unknown_types })
    }

    /// Adds the tables that the history lacks, without waiting for the stream. `gap` is why they need a snapshot.
    pub fn adopt(&self, shared: &mut Shared, gap: Option<&str>) {
        for shape in &self.shapes {
            if shared.history.entry(shape.oid).is_some() {
                continue;
            }
            shared.history.adopt(shape.clone(), self.start, &shared.settings.common.columns);
            if let Some(reason) = gap {
                shared.history.note_gap(shape.oid, reason, false);
            }
        }
    }

    /// Compares the survey with the history. The stream must have reached [`Self::end`].
    pub fn apply(&mut self, shared: &mut Shared) {
        let Shared { history, settings, newly_published, .. } = shared;
        let captured = self.shapes.iter().map(|shape| shape.oid).collect();
        for shape in &self.shapes {
            let oid = shape.oid;
            let is_new = history.entry(oid).is_none();
            history.observe(shape.clone(), self.start, None, &settings.common.columns);
            history.observe_writes(oid, self.statistics.count(oid), missed_writes::are_possible(shape, settings));
            let memberships = self.memberships.remove(&oid).unwrap_or_default();
            history.observe_selection(oid, memberships, &self.unknown_types, &settings.common);
            history.observe_schemas(oid, self.schema_memberships.remove(&oid).unwrap_or_default());

            let is_ours = newly_published.remove(&oid);
            if is_ours || is_new && self.late.contains(&oid) {
                let is_initial = is_ours && is_new && settings.snapshot_mode != SnapshotMode::NoData;
                history.note_gap(oid, "it may have changed before it was published", is_initial);
            }
            if is_ours && !is_new {
                history.note_extra_rows(oid, "its deletes were not published for a time");
            }
        }
        history.retain(&captured, self.start, |shape| settings.common.captures(&shape.schema, &shape.name));
    }

    /// Fails if a table has had updates or deletes that the stream lacks, and would have more.
    pub fn check_writes(&self, shared: &Shared) -> Result<()> {
        let has_missed = |shape: &&Shape| shared.history.entry(shape.oid).is_some_and(|entry| entry.has_missed_writes);
        let Some(shape) = self.lacking_identity(&shared.settings).find(has_missed) else { return Ok(()) };

        let name = shape.qualified_name();
        let cause =
            format!("rows of {name} were updated or deleted, which its replica identity does not let PostgreSQL send");
        let remedy = format!("{} To capture only its inserts, add it to incomplete.tables.", shape.identity_remedy());
        Err(Error::config(cause).with_remedy(remedy))
    }

    /// Whether the statistics show that no write was missed since the history's counts, which are from `epoch`.
    pub fn rules_out_writes(&self, shared: &Shared, epoch: Option<&str>) -> bool {
        let is_unchanged = |shape: &Shape| self.statistics.count(shape.oid) == known_count(shape, shared);
        self.statistics.continues(epoch) && self.lacking_identity(&shared.settings).all(is_unchanged)
    }

    /// Whether the statistics have lost counts since the history's, which are from `epoch`.
    pub fn has_lost_counts(&self, shared: &Shared, epoch: Option<&str>) -> bool {
        // A count also falls when a partition is dropped, which could hide the writes to the others.
        let has_fallen = |shape: &Shape| self.statistics.count(shape.oid) < known_count(shape, shared);
        !self.statistics.continues(epoch) || self.lacking_identity(&shared.settings).any(has_fallen)
    }

    /// The tables with missed writes according to the WAL, or `None` if no table can have any.
    pub async fn search_writes(&self, shared: &Shared) -> Result<Option<BTreeSet<u32>>> {
        let Shared { settings, context, .. } = shared;
        let shapes: Vec<_> = self.lacking_identity(settings).collect();
        let Some(first) = shapes.first() else { return Ok(None) };

        let name = first.qualified_name();
        let purpose =
            format!("the WAL for updates of {name}, which has no replica identity and no reliable statistics");
        let tables: Vec<_> = shapes.iter().map(|shape| shape.oid).collect();
        let search = missed_writes::search(&tables, self.end, settings, context);
        let found = warn_while_stalled(&context.warnings, &name, format!("The task searches {purpose}."), search).await;
        found.map(Some).map_err(|error| {
            error.about(format_args!("cannot search {purpose}")).with_remedy(
                "That needs a free replication slot, a WAL sender and the module test_decoding. To capture only the \
                 table's inserts, add it to incomplete.tables.",
            )
        })
    }

    /// The tables whose updates and deletes would be missed.
    fn lacking_identity(&self, settings: &Settings) -> impl Iterator<Item = &Shape> {
        self.shapes.iter().filter(|shape| missed_writes::are_possible(shape, settings))
    }
}

/// How many rows of a table were updated or deleted according to the history.
fn known_count(shape: &Shape, shared: &Shared) -> u64 {
    shared.history.entry(shape.oid).and_then(|entry| entry.write_count).unwrap_or(0)
}

async fn unknown_types(connection: &mut Connection, settings: &Settings, shapes: &[Shape]) -> Result<BTreeSet<u32>> {
    let columns: Vec<_> = shapes.iter().flat_map(|shape| shape.relation(|_| true).columns).collect();
    let types = catalog::types(connection, &columns).await?;
    let unknown = columns.iter().zip(&types).filter(|(_, ty)| Mapping::known(ty, &settings.config).is_none());
    Ok(unknown.map(|(column, _)| column.type_oid).collect())
}

/// Brings the publications up to date. A table that cannot be published does not hold up the others.
pub async fn publish(shared: &mut Shared) -> Result<Problems> {
    let mut problems = set_identities(shared).await?;
    let Shared { connection, settings, publications, newly_published, .. } = shared;

    // In one view, a migration and what the trigger has done about it are visible together.
    connection.query("BEGIN ISOLATION LEVEL REPEATABLE READ").await?;
    let tables = catalog::tables(connection, settings, publications.candidates()).await?;
    let updates = publications.updates(connection, settings, &tables).await?;
    connection.query("COMMIT").await?;

    for (table, update) in updates {
        let outcome = match update {
            Ok(statement) => connection.query(&statement).await,
            Err(error) => Err(error),
        };
        if let Err(error) = outcome {
            problems.insert(table.to_string(), error.about(format_args!("cannot publish {table}")));
        } else {
            newly_published.insert(table.oid);
        }
    }

    publish_signals(shared).await;
    Ok(problems)
}

/// Publishes the signalling table. A failure is only a warning, since no change is lost by it.
async fn publish_signals(shared: &mut Shared) {
    const KEY: &str = "signal.data.collection";
    let Shared { connection, settings, publications, context, .. } = shared;
    let Some(table) = &settings.common.signal_table else { return };
    match publications.publish_signals(connection, settings, table).await {
        Ok(()) => context.warnings.clear(WarningKind::Other, KEY),
        Err(error) => {
            let problem = error.about(format_args!("cannot read signals from table {table}"));
            context.warnings.raise(WarningKind::Other, KEY, problem);
        }
    }
}

/// Applies `replica.identity.autoset.values`.
async fn set_identities(shared: &mut Shared) -> Result<Problems> {
    let Shared { connection, settings, .. } = shared;
    let mut problems = Problems::new();
    if settings.identities.is_empty() {
        return Ok(problems);
    }

    for table in catalog::tables(connection, settings, shared.publications.candidates()).await? {
        let name = table.to_string();
        let found = settings.identities.iter().find(|(pattern, _)| pattern.selects(&name));
        settings.identities.iter().try_for_each(|(pattern, _)| pattern.check())?;
        let Some((_, identity)) = found else { continue };

        let (differing, clause) = identity_change(&table, identity);
        for row in connection.query(&differing).await? {
            // The application's statements queue behind one that waits for the table's lock.
            let sql = format!("SET LOCAL {LOCK_TIMEOUT}; ALTER TABLE ONLY {} REPLICA IDENTITY {clause}", row.text(0));
            if let Err(error) = connection.query(&sql).await {
                problems.insert(name.clone(), error.about(format_args!("cannot set the replica identity of {name}")));
            }
        }
    }
    Ok(problems)
}

/// Fails if excluded rows would be captured, if changes would lack their primary key and that is not tolerated, or if
/// the snapshot would lack a column.
pub async fn check_tables(shared: &mut Shared) -> Result<()> {
    let Shared { connection, settings, publications, .. } = shared;
    let tables = catalog::tables(connection, settings, Scope::Published(&publications.names)).await?;
    if let Some(problem) = exclusions::bypassed(connection, settings, &tables).await? {
        return Err(problem);
    }

    let shapes = Shape::read(connection, settings, tables.iter().map(|table| table.oid)).await?;
    for shape in shapes.iter().filter(|_| !tolerates_errors(&settings.config)) {
        let name = shape.qualified_name();
        if let Some((problem, remedy)) = shape.key_problem().filter(|_| settings.common.key_columns(&name).is_none()) {
            return Err(Error::config(format_args!("table {name} {problem}")).with_remedy(remedy));
        }
    }

    for shape in shapes.iter().filter(|shape| shape.columns.iter().any(|column| column.is_unsent)) {
        if let Some(listed) = tables.iter().find(|table| table.oid == shape.oid) {
            check_generated(shared, listed, shape).await?;
        }
    }
    Ok(())
}

/// Fails if the snapshot would stop at a row of a table that has generated columns.
async fn check_generated(shared: &mut Shared, listed: &Listed, shape: &Shape) -> Result<()> {
    let Shared { connection, settings, .. } = shared;
    let is_read =
        settings.snapshot_mode != SnapshotMode::NoData && settings.common.snapshot_tables.allows(&listed.to_string());
    if !is_read || connection.query(&format!("SELECT FROM {} LIMIT 1", listed.sql())).await?.is_empty() {
        return Ok(());
    }

    let relation = shape.relation(|_| true);
    let description = Description::read(connection, settings, &relation).await?;
    Table::new(&relation, description, shared).check_columns()
}

/// A query for those of a table and its partitions that lack the identity, and the clause that sets it.
fn identity_change(table: &Listed, identity: &Identity) -> (String, String) {
    let oid = table.oid;
    let tree = catalog::partition_tree(&oid.to_string());
    let lacking =
        |code: char| format!("oid IN (SELECT {oid}::oid UNION SELECT relid FROM {tree}) AND relreplident <> '{code}'");
    let (condition, clause) = match identity {
        Identity::Default => (lacking('d'), "DEFAULT".to_owned()),
        Identity::Full => (lacking('f'), "FULL".to_owned()),
        Identity::Nothing => (lacking('n'), "NOTHING".to_owned()),
        Identity::Index(index) => {
            let condition = format!(
                "oid = {oid} AND NOT EXISTS (SELECT FROM pg_index JOIN pg_class i ON i.oid = indexrelid \
                   WHERE indrelid = {oid} AND indisreplident AND i.relname = {})",
                escape_literal(index)
            );
            (condition, format!("USING INDEX {}", quote(index)))
        }
    };
    (format!("SELECT oid::regclass FROM pg_class WHERE {condition}"), clause)
}
