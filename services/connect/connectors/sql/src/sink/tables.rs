//! The target tables: described, created and migrated.
//!
//! Definitions change outside the transaction of the rows, because MySQL would commit it. Tasks race to make them, so
//! a statement that fails counts only if a new description still lacks what it should have added.
//!
//! A change is one record's effect on a table, and its lineage gives each field the id of its source column. A mark is
//! a column comment that stores this id, so that the column is found after a rename in the source.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use highwater_connect_api::{Error, ErrorKind, Result, WarningKind, Warnings};

use super::change::{Change, ROUTER_FIELD};
use super::claims::Claims;
use super::column_type::is_rounded;
use super::definition::create_statement;
use super::hints::Lineage;
use super::migration::{Mark, Migration, Step};
use super::settings::{Action, Settings};
use crate::database::{Class, Column, Connection, find_column};
use crate::dialect::{Dialect, TableName};

/// The most descriptions that are kept. Records can name any number of tables.
const TABLES_MAX: usize = 10_000;
/// The most steps for one record: three for each column that a table can have.
const STEPS_MAX: usize = 4800;

/// The tables that a task has described.
#[derive(Default)]
pub struct Tables {
    pub claims: Claims,
    /// `None` is a table that did not exist.
    described: BTreeMap<TableName, Option<Rc<Table>>>,
    /// The tables on whose columns the user cannot comment.
    unmarkable: BTreeSet<TableName>,
    warnings: Warnings,
}

/// A target table.
#[derive(Clone)]
pub struct Table {
    /// Quoted.
    pub name: String,
    pub columns: Vec<Column>,
    /// The name of each column, quoted.
    pub quoted: Vec<String>,
    /// The source of each column, if its comment names one.
    pub marks: Vec<Option<Mark>>,
    pub is_markable: bool,
    /// The columns of each unique index.
    pub unique_keys: Vec<BTreeSet<usize>>,
    positions: BTreeMap<String, usize>,
    positions_by_id: BTreeMap<u64, usize>,
}

/// The table of a change.
pub enum Target {
    /// It has a column for each field.
    Ready(Rc<Table>),
    /// It does not exist, and only rows would be deleted.
    Missing,
    /// It has to be altered, after the earlier writes to it are committed.
    InUse,
    /// It has to be altered by [`Tables::migrate`], after the older records of all partitions are committed.
    Unordered,
    /// Its rows prevent a migration, as when they have no value for a new key.
    Outdated(Error),
}

impl Tables {
    pub fn new(warnings: Warnings) -> Self {
        Self { warnings, ..Self::default() }
    }

    /// Forgets all descriptions.
    pub fn clear(&mut self) {
        self.described.clear();
        self.unmarkable.clear();
    }

    /// Forgets what another task may have changed: that a table is missing, and the names of marked columns.
    pub fn forget_volatile(&mut self, settings: &Settings) {
        let is_stable = |table: &Rc<Table>| settings.has_one_task || table.positions_by_id.is_empty();
        self.described.retain(|_, table| table.as_ref().is_some_and(is_stable));
    }

    /// Creates or alters the table of a change, as far as the settings allow.
    pub async fn prepare(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
        change: &mut Change<'_>,
        topic: &str,
        is_in_use: bool,
    ) -> Result<Target> {
        let known = match self.described.get(&change.table) {
            Some(known) => known.clone(),
            None => self.describe(connection, &change.table).await?,
        };
        let is_removal = matches!(change.action, Action::Delete | Action::Truncate);
        let table = match known {
            Some(table) => table,
            None if !settings.creates => return Err(missing_table(settings.dialect, &change.table)),
            None if is_removal => return Ok(Target::Missing),
            None => {
                let claim = self.claims.clause(settings.dialect, &change.table, topic);
                let statement = create_statement(settings, change, &format!("{}{claim}", connection.table_options()))?;
                self.create(connection, &change.table, &statement).await?
            }
        };

        self.claims.admit(connection, &change.table, topic).await?;
        table.drop_router_field(change);

        match (Migration { settings, table: &table, change }).next_step()? {
            None => Ok(Target::Ready(table)),
            Some(_) if is_in_use => Ok(Target::InUse),
            Some(_) => self.migrate(connection, settings, change, false).await,
        }
    }

    /// Alters a table step by step until it can take the change, and describes it anew before each step. `is_ordered`
    /// says whether the older records of all partitions are committed.
    pub async fn migrate(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
        change: &Change<'_>,
        is_ordered: bool,
    ) -> Result<Target> {
        let mut previous: Option<(Step, Result<()>)> = None;
        for _ in 0..STEPS_MAX {
            let table = self.describe_with_attributes(connection, &change.table).await?;
            let Some(step) = Migration { settings, table: &table, change }.next_step()? else {
                return Ok(Target::Ready(table));
            };
            if !is_ordered && step.needs_order(change) {
                return Ok(Target::Unordered);
            }

            let Some((_, outcome)) = previous.take().filter(|(previous, _)| *previous == step) else {
                if matches!(step, Step::Add(_)) {
                    self.warn_of_possible_rename(&table, change);
                }
                let outcome = connection.execute(step.statement()).await;
                previous = Some((step, outcome));
                continue;
            };

            // The same step is due again, so neither this task nor another has made it.
            let error = outcome.err().unwrap_or_else(|| without_effect(step.statement()));
            match step {
                Step::Mark(_) if error.kind != ErrorKind::Unavailable => {
                    self.unmarkable.insert(change.table.clone());
                }
                Step::Alter(statement) | Step::Rekey(statement) if error.kind != ErrorKind::Unavailable => {
                    let failure = Error::config(format_args!("{}, in: {statement}", error.cause));
                    if error.kind == ErrorKind::Data {
                        return Ok(Target::Outdated(failure.with_remedy(refill_remedy(&table))));
                    }
                    return Err(failure.with_remedy("Alter the table as its source was altered."));
                }
                Step::Add(_) | Step::Alter(_) | Step::Rekey(_) | Step::Mark(_) => return Err(error),
            }
        }
        Err(Error::data("the record's fields compete for the same columns"))
    }

    /// Without a mark, a renamed column looks like one that was dropped and one that was added.
    fn warn_of_possible_rename(&self, table: &Table, change: &Change<'_>) {
        let is_followed = table.lineage_of(change).is_some();
        let written: BTreeSet<_> = change.fields().filter_map(|(name, _)| table.column_of(change, name)).collect();
        let is_abandoned =
            |column: &usize| !(written.contains(column) || is_followed && table.marks[*column].is_some());
        let Some(old) = (0..table.columns.len()).find(is_abandoned).filter(|_| change.is_envelope) else { return };

        let message = format!(
            "{} gets a new column, and its records lack {}. If the source has renamed that, copy its values. \
             Then acknowledge this warning.",
            table.name, table.quoted[old]
        );
        self.warnings.raise_lasting(WarningKind::Other, &format!("columns of {}", table.name), message);
    }

    async fn create(&mut self, connection: &mut Connection, name: &TableName, statement: &str) -> Result<Rc<Table>> {
        let outcome = connection.execute(statement).await;
        match (self.describe(connection, name).await, outcome) {
            (Ok(Some(table)), _) => Ok(table),
            (_, Err(error)) | (Err(error), _) => Err(error),
            (Ok(None), Ok(())) => Err(without_effect(statement)),
        }
    }

    /// Describes a table in order to alter it, which takes more queries and privileges than to write to it.
    async fn describe_with_attributes(&mut self, connection: &mut Connection, name: &TableName) -> Result<Rc<Table>> {
        let table = self.describe(connection, name).await?;
        let mut table = table.ok_or_else(|| missing_table(connection.dialect(), name))?;
        connection.read_attributes(name, &mut Rc::make_mut(&mut table).columns).await?;
        self.described.insert(name.clone(), Some(Rc::clone(&table)));
        Ok(table)
    }

    async fn describe(&mut self, connection: &mut Connection, name: &TableName) -> Result<Option<Rc<Table>>> {
        let columns = connection.describe_table(name).await?;
        connection.check_transactional(name).await?;
        let dialect = connection.dialect();
        let is_markable = dialect == Dialect::Postgres && !self.unmarkable.contains(name);
        let table = columns.map(|columns| Rc::new(Table { is_markable, ..Table::new(dialect, name, columns) }));

        if self.described.len() >= TABLES_MAX {
            self.clear();
        }
        self.described.insert(name.clone(), table.clone());
        Ok(table)
    }
}

impl Table {
    pub fn new(dialect: Dialect, name: &TableName, columns: Vec<Column>) -> Self {
        let mut unique_keys: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (position, column) in columns.iter().enumerate() {
            for index in &column.unique_indexes {
                unique_keys.entry(index.clone()).or_default().insert(position);
            }
        }

        let marks: Vec<_> = columns.iter().map(|column| Mark::parse(&column.comment)).collect();
        Self {
            name: dialect.table(name),
            quoted: columns.iter().map(|column| dialect.name(&column.name)).collect(),
            unique_keys: unique_keys.into_values().collect(),
            positions: columns.iter().map(|column| column.name.clone()).zip(0..).collect(),
            positions_by_id: marks
                .iter()
                .zip(0..)
                .filter_map(|(mark, column)| Some((mark.as_ref()?.id, column)))
                .collect(),
            is_markable: false,
            marks,
            columns,
        }
    }

    /// `ByLogicalTableRouter` adds a field to keys. A table without that column does not merge several sources.
    pub fn drop_router_field(&self, change: &mut Change<'_>) {
        for key in [&mut change.key].into_iter().chain(&mut change.other_key) {
            key.retain(|(name, _)| *name != ROUTER_FIELD || self.position(name).is_some());
        }
    }

    /// Whether the key of a change equals what the table has stored for it. MySQL compares a float with a double.
    pub fn can_find(&self, change: &Change<'_>) -> bool {
        change.key.iter().all(|(name, datum)| {
            let column = self.column_of(change, name).map(|column| &self.columns[column]);
            column.is_some_and(|column| column.class != Class::Float32 && !is_rounded(column, *datum))
        })
    }

    /// The column with a field's name.
    pub fn position(&self, field: &str) -> Option<usize> {
        self.positions.get(field).copied().or_else(|| find_column(&self.columns, field))
    }

    /// The column that copies the source's column `id`.
    pub fn marked(&self, id: u64) -> Option<usize> {
        self.positions_by_id.get(&id).copied()
    }

    /// The lineage of a change, if it comes from the table that this one follows.
    pub fn lineage_of<'a>(&self, change: &Change<'a>) -> Option<&'a Lineage> {
        change.lineage.filter(|lineage| self.marks.iter().flatten().any(|mark| mark.table == lineage.table))
    }

    /// The column of a field: the one that is marked for it, or else the one with its name.
    pub fn column_of(&self, change: &Change<'_>, field: &str) -> Option<usize> {
        let Some(id) = self.lineage_of(change).and_then(|lineage| lineage.ids.get(field)) else {
            return self.position(field);
        };
        self.marked(*id).or_else(|| self.position(field).filter(|column| self.marks[*column].is_none()))
    }
}

/// Creates one of the sink's own tables, unless it exists: the user may have no right to create any.
pub async fn ensure(connection: &mut Connection, name: &TableName, definition: &str) -> Result<Rc<Table>> {
    let mut tables = Tables::default();
    if let Some(table) = tables.describe(connection, name).await? {
        return Ok(table);
    }

    let table = connection.dialect().table(name);
    let statement = format!("CREATE TABLE IF NOT EXISTS {table} ({definition}){}", connection.table_options());
    let created = tables.create(connection, name, &statement).await;
    created.map_err(|error| error.about(format_args!("cannot create the sink's table {table}")))
}

/// Turns a missing privilege on one of the sink's optional tables into `None`, so that the task keeps running.
pub fn unless_denied<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.kind == ErrorKind::Config => Ok(None),
        other => other.map(Some),
    }
}

/// Says that the sink may not create or use one of its tables, and how an administrator provides it.
pub fn denial(dialect: Dialect, name: &TableName, definition: &str) -> String {
    let table = dialect.table(name);
    format!(
        "the sink may not create or use {table}. Run `CREATE TABLE IF NOT EXISTS {table} ({definition})`, grant the \
         sinks SELECT, INSERT and UPDATE on it, restart their tasks"
    )
}

fn refill_remedy(table: &Table) -> String {
    format!(
        "Correct the table's rows, or run DELETE FROM {} and refill it with \
         `highwater connect snapshot SOURCE TABLE --repair`. Then restart this task.",
        table.name
    )
}

fn without_effect(statement: &str) -> Error {
    Error::unavailable(format_args!("this had no lasting effect: {statement}"))
}

fn missing_table(dialect: Dialect, name: &TableName) -> Error {
    Error::config(format_args!("the table {} does not exist", dialect.table(name)))
        .with_remedy("Create it, correct table.name.format, or set auto.create=true.")
}
