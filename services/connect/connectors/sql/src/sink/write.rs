//! A change as literals for the columns of its table.
//!
//! A change is one record's effect on a table. Change data capture omits large values that have not changed, so their
//! columns keep what is stored. It sends a change of a row's key as two halves, a delete and an insert, each with the
//! other's key. An exact value is the source's own text, from a header, for a field that only approximates it.

use std::rc::Rc;

use highwater_connect_api::{Error, Result};

use super::change::{Change, Fields};
use super::column_type::is_rounded;
use super::literal::Encoder;
use super::moved::{self, Move};
use super::settings::{Action, Settings};
use super::tables::Table;
use crate::database::Class;

/// One row to write or to delete.
pub struct Write {
    pub table: Rc<Table>,
    pub action: Action,
    /// Positions in the table, the key's first.
    pub columns: Vec<usize>,
    /// An expression for each column.
    pub values: Vec<String>,
    pub key_length: usize,
    /// Whether a value is read from the database, so that earlier writes must be complete.
    pub reads: bool,
    /// Statements to run before and after it, for a row whose key has changed.
    pub before: Vec<String>,
    pub after: Vec<String>,
    /// A query that must have rows first, since they come from another partition.
    pub prerequisite: Option<String>,
}

impl Write {
    pub fn new(table: Rc<Table>, change: &Change<'_>, settings: &Settings) -> Result<Self> {
        let encoder = Encoder { dialect: settings.dialect, zone: &settings.zone, is_envelope: change.is_envelope };
        let mut write = Self::of_key(table, change, &change.key, encoder)?;
        write.use_exact_key(change, encoder);

        // A header that does not fit the key only loses the values that the source did not send.
        let other = change.other_key.as_ref().filter(|_| change.action != Action::Truncate);
        let other = other.and_then(|key| Self::of_key(Rc::clone(&write.table), change, key, encoder).ok());
        let other = other.map(|other| other.condition()).filter(|other| *other != write.condition());

        write.push_values(change, other.as_deref(), encoder, settings)?;
        if let Some(other) = &other {
            write.add_move_statements(change, other, settings);
        }

        write.check()?;
        if change.selects_rows() {
            write.check_whole_key()?;
        }
        Ok(write)
    }

    /// The condition that selects the row of a change. The table must have a column for each field of the key.
    pub fn lookup(table: Rc<Table>, change: &Change<'_>, settings: &Settings) -> Result<String> {
        let encoder = Encoder { dialect: settings.dialect, zone: &settings.zone, is_envelope: change.is_envelope };
        let mut write = Self::of_key(table, change, &change.key, encoder)?;
        write.use_exact_key(change, encoder);
        Ok(write.condition())
    }

    /// Adds the columns outside the key. If the row's key has changed, `old` is the condition for its former key.
    fn push_values(
        &mut self,
        change: &Change<'_>,
        old: Option<&str>,
        encoder: Encoder<'_>,
        settings: &Settings,
    ) -> Result<()> {
        for (name, datum) in &change.values {
            let Some(column) = self.table.column_of(change, name) else { continue };
            let described = &self.table.columns[column];
            if described.is_generated {
                continue;
            }
            if change.keeps(name) || datum.is_placeholder(&settings.placeholder) {
                self.keep(change, column, old, settings)?;
                continue;
            }

            let literal = match change.hints.exact.get(*name) {
                Some(text) => encoder.exact(text, *datum, &described.class).ok_or_else(|| {
                    Error::data("its type cannot hold the source's value")
                        .with_remedy("Give the column a text type, or skip with errors.tolerance=all.")
                }),
                None if !settings.rounds && is_rounded(described, *datum) => {
                    Err(Error::data("its type would round the value")
                        .with_remedy("Give the column more digits, or set rounding.enabled=true."))
                }
                None => encoder.literal(*datum, &described.class),
            };
            self.push(column, literal)?;
        }
        Ok(())
    }

    /// Carries large values across a change of the key: the delete saves them, and the insert discards them after use.
    /// `other` is the condition that selects the row under its other key.
    fn add_move_statements(&mut self, change: &Change<'_>, other: &str, settings: &Settings) {
        let own = self.condition();
        let table = &self.table;
        let lsn = change.is_split.then_some(change.lsn);
        if self.action == Action::Delete {
            self.before = Move { settings, table, old: &own, new: other, lsn }.save(self.key_columns());
            return;
        }

        let arrival = Move { settings, table, old: other, new: &own, lsn };
        self.after = arrival.discard(self.key_columns());
        if change.is_split && self.reads && settings.deletes && self.action != Action::Update {
            self.prerequisite = arrival.find_saved(self.key_columns());
        }
    }

    /// A write that has only the columns of `key`.
    fn of_key(table: Rc<Table>, change: &Change<'_>, key: &Fields<'_>, encoder: Encoder<'_>) -> Result<Self> {
        let mut write = Self {
            table,
            action: change.action,
            columns: Vec::new(),
            values: Vec::new(),
            key_length: key.len(),
            reads: false,
            before: Vec::new(),
            after: Vec::new(),
            prerequisite: None,
        };
        for (name, datum) in key {
            let column = write.table.column_of(change, name).expect("the table was prepared for the change");
            write.push(column, encoder.literal(*datum, &write.table.columns[column].class))?;
        }
        Ok(write)
    }

    fn use_exact_key(&mut self, change: &Change<'_>, encoder: Encoder<'_>) {
        for (index, (name, datum)) in change.key.iter().enumerate() {
            let class = &self.table.columns[self.columns[index]].class;
            // Both halves of a changed key must write it alike, and trailing zeros select no other row.
            let is_needed = change.other_key.is_none() || !matches!(class, Class::Decimal(_));
            let text = change.hints.exact.get(*name).filter(|_| is_needed);
            if let Some(literal) = text.and_then(|text| encoder.exact(text, *datum, class)) {
                self.values[index] = literal;
            }
        }
    }

    fn push(&mut self, column: usize, value: Result<String>) -> Result<()> {
        let name = &self.table.quoted[column];
        if self.columns.contains(&column) {
            return Err(Error::data(format_args!("two fields share the column {name} of {}", self.table.name)));
        }
        self.values.push(value.map_err(|error| error.about(format_args!("column {name} of {}", self.table.name)))?);
        self.columns.push(column);
        Ok(())
    }

    /// Keeps the stored value of a column. An upsert names it all the same: the row that it proposes must be valid.
    fn keep(&mut self, change: &Change<'_>, column: usize, old: Option<&str>, settings: &Settings) -> Result<()> {
        let new = self.condition();
        let lsn = change.is_split.then_some(change.lsn);
        let value = match (old, self.action) {
            (Some(old), _) => Move { settings, table: &self.table, old, new: &new, lsn }.value(column),
            (None, Action::Upsert) => moved::stored_value(&self.table, column, &new),
            (None, _) => return Ok(()),
        };
        self.reads = true;
        self.push(column, Ok(value))
    }

    fn check(&self) -> Result<()> {
        let name = &self.table.name;
        // MySQL would add a row for every record.
        if self.action == Action::Upsert && !self.has_indexed_key() {
            return Err(Error::config(format_args!("the table {name} has no unique index on the key's columns"))
                .with_remedy("Add a primary key to the table, or correct pk.fields."));
        }
        if self.columns.is_empty() && self.action != Action::Truncate {
            return Err(Error::data(format_args!("the record has no value for any column of {name}")));
        }
        Ok(())
    }

    /// Fails if the key is only a part of a unique key, since it would select other rows too.
    fn check_whole_key(&self) -> Result<()> {
        let is_plain_upsert = self.action == Action::Upsert && !self.reads;
        let known = if is_plain_upsert { &self.columns } else { self.key_columns() };
        let is_whole = self.table.unique_keys.iter().any(|key| key.iter().all(|column| known.contains(column)));
        if is_whole || !self.has_indexed_key() {
            return Ok(());
        }
        Err(Error::data(format_args!("the record's key is only a part of the key of {}", self.table.name))
            .with_remedy("Correct pk.fields, or give the table the key of its source."))
    }

    fn has_indexed_key(&self) -> bool {
        self.key_columns().iter().any(|column| !self.table.columns[*column].unique_indexes.is_empty())
    }

    /// Whether the two may concern the same row.
    pub fn overlaps(&self, other: &Self) -> bool {
        let is_truncated = [self.action, other.action].contains(&Action::Truncate);
        (is_truncated || self.key() == other.key()) && self.table.name == other.table.name
    }

    pub fn key_columns(&self) -> &[usize] {
        &self.columns[..self.key_length]
    }

    pub fn key(&self) -> &[String] {
        &self.values[..self.key_length]
    }

    /// `COLUMN = VALUE` for each column, the key's first.
    pub fn equations(&self) -> impl Iterator<Item = String> {
        self.columns.iter().zip(&self.values).map(|(column, value)| format!("{} = {value}", self.table.quoted[*column]))
    }

    /// What selects the row.
    pub fn condition(&self) -> String {
        self.equations().take(self.key_length).collect::<Vec<_>>().join(" AND ")
    }

    /// The size of its values.
    pub fn bytes(&self) -> usize {
        self.values.iter().map(|value| value.len() + 1).sum()
    }
}
