//! Which columns a table's records have, as of one position of the stream.
//!
//! A key is whole or absent: a key without one of its columns would merge different rows.
//!
//! A relation is pgoutput's description of a table, and has no column numbers (`attnum`, which survives a rename). They
//! come from a shape, the table's definition in the catalog at one moment: either the current one, or the one in the
//! table's entry in the connector's history, which also has former names. A column's index is its position in a row. A
//! column is marked if the relation flags it as part of a replica identity other than FULL.

use highwater_connect_api::{Pattern, WarningKind, Warnings};

use crate::history::{Entry, History, Origins, has_excluded_origin};
use crate::pgoutput::{Relation, ReplicaIdentity};
use crate::settings::Settings;
use crate::shape::{KeyProblem, Shape};
use crate::types::syntax;

/// A relation, with what the history and the catalog add to it.
pub struct Layout<'a> {
    pub relation: &'a Relation,
    /// The number of each column, if the relation could be matched with a shape.
    pub numbers: Option<Vec<i16>>,
    /// The matched shape, or else the nearest.
    shape: Option<&'a Shape>,
    entry: Option<&'a Entry>,
    settings: &'a Settings,
    name: String,
    /// `name`, and then the other names that the table has had.
    table_names: Vec<String>,
    /// `table_names`, and the names of the tables that it is a partition of.
    filtered_names: Vec<String>,
    origins: Origins,
    /// The names of the key's columns in the table that this one has replaced.
    inherited_key: Vec<String>,
}

impl<'a> Layout<'a> {
    pub fn new(
        relation: &'a Relation,
        history: &'a History,
        current: Option<&'a Shape>,
        settings: &'a Settings,
    ) -> Self {
        let entry = history.entry(relation.oid);
        let known = entry.map(|entry| &entry.shape);
        let (shape, numbers) = Shape::resolve(relation, known, current).unzip();

        let name = format!("{}.{}", relation.schema, relation.name);
        let mut table_names = vec![name.clone()];
        table_names.extend(entry.into_iter().flat_map(Entry::table_names).filter(|other| *other != name));

        let mut filtered_names = table_names.clone();
        filtered_names.extend(entry.into_iter().flat_map(|entry| &entry.ancestors).cloned());
        filtered_names.extend(current.into_iter().flat_map(|shape| &shape.ancestors).cloned());
        Self {
            relation,
            numbers,
            shape: shape.or(known).or(current),
            entry,
            settings,
            name,
            table_names,
            filtered_names,
            origins: history.origins(relation, &settings.common.columns),
            inherited_key: history.inherited_key(relation),
        }
    }

    /// The number of the column at `index`. It is a guess by the name if the relation matches no shape.
    pub fn number(&self, index: usize) -> Option<i16> {
        if let Some(numbers) = &self.numbers {
            return Some(numbers[index]);
        }
        let name = &self.relation.columns[index].name;
        Some(self.shape?.columns.iter().find(|column| column.name == *name)?.number)
    }

    pub fn is_required(&self, index: usize) -> bool {
        let column = self.number(index).and_then(|number| self.shape?.column(number));
        self.is_marked(index) || column.is_some_and(|column| column.is_required)
    }

    /// The text of the value that a column has in the rows that are older than the column.
    pub fn missing(&self, index: usize) -> Option<String> {
        // Without the event trigger, the shape may be from before or after a conversion.
        let type_oid = self.relation.columns[index].type_oid;
        let column = self.shape?.column(self.number(index)?).filter(|column| column.type_oid == type_oid)?;
        syntax::items(column.missing.as_ref()?)?.pop()?
    }

    /// Whether the filters allow a column. A rename neither reveals nor removes one.
    pub fn is_captured(&self, index: usize) -> bool {
        let filter = &self.settings.common.columns;
        // A column that cannot be identified may be an excluded one under another name.
        let has_exclusions = |entry: &Entry| !entry.excluded_columns(&entry.shape, filter).is_empty();
        if self.number(index).is_none() && self.entry.is_some_and(has_exclusions) {
            return false;
        }
        filter.allows_column(&self.filtered_names, self.names(index))
            && !has_excluded_origin(&self.origins, self.names(index), filter)
    }

    /// Whether the filters would allow a column if the connector had no history.
    pub fn is_allowed_by_name(&self, index: usize) -> bool {
        let mut tables = vec![self.name.clone()];
        tables.extend(self.shape.into_iter().flat_map(|shape| &shape.ancestors).cloned());
        self.settings.common.columns.allows_column(&tables, [self.relation.columns[index].name.as_str()])
    }

    /// The places of the key's columns in a row.
    pub fn key(&self, warnings: &Warnings) -> Vec<usize> {
        let (key, problem) = match self.table_names.iter().find_map(|name| self.settings.common.key_columns(name)) {
            Some(patterns) => self.custom_key(patterns),
            None => self.restored_key().map_or_else(|| self.own_key(), |key| (key, None)),
        };
        match problem {
            Some((problem, remedy)) => {
                warnings.raise(WarningKind::Other, &self.name, format!("Table {} {problem}. {remedy}", self.name));
            }
            None => warnings.clear(WarningKind::Other, &self.name),
        }
        key
    }

    /// The columns that the filters allow and that PostgreSQL does not send.
    pub fn generated(&self) -> impl Iterator<Item = &str> {
        let columns = self.shape.into_iter().flat_map(|shape| &shape.columns);
        let unsent = columns.filter(|column| column.is_unsent && self.index(column.number).is_none());
        unsent
            .map(|column| column.name.as_str())
            .filter(|name| self.settings.common.columns.allows_column(&self.filtered_names, [*name]))
    }

    /// The key that `message.key.columns` names, in the order of its patterns.
    fn custom_key(&self, patterns: &[Pattern]) -> (Vec<usize>, Option<KeyProblem>) {
        let position = |index| patterns.iter().position(|pattern| self.names(index).any(|name| pattern.selects(name)));
        let mut key: Vec<_> = self.indexes().filter(|index| position(*index).is_some()).collect();
        key.sort_by_key(|index| position(*index));

        let is_found = |pattern: &Pattern| key.iter().any(|index| self.names(*index).any(|name| pattern.selects(name)));
        if !patterns.iter().all(is_found) {
            let problem = "lacks a column of message.key.columns, so its records have no key";
            return (Vec::new(), Some((problem, "Correct that key.")));
        }

        let is_logged = key.iter().all(|index| self.relation.columns[*index].is_identity);
        let problem = "does not log the columns of message.key.columns for old rows, so its deletes have no key";
        (key, (!is_logged).then_some((problem, "Set its REPLICA IDENTITY to FULL.")))
    }

    /// The inherited key, for the rows that a restore inserts before it adds the primary key.
    fn restored_key(&self) -> Option<Vec<usize>> {
        let has_key = self.shape.is_some_and(|shape| !shape.primary_key.is_empty());
        if has_key || self.inherited_key.is_empty() || self.indexes().any(|index| self.is_marked(index)) {
            return None;
        }
        let position = |name: &String| self.relation.columns.iter().position(|column| column.name == *name);
        self.inherited_key.iter().map(position).collect()
    }

    /// The key from the table's primary key or replica identity.
    fn own_key(&self) -> (Vec<usize>, Option<KeyProblem>) {
        let mut marked: Vec<_> = self.indexes().filter(|index| self.is_marked(*index)).collect();
        let Some(shape) = self.shape else { return (marked, None) };
        let primary: Option<Vec<_>> = shape.primary_key.iter().map(|number| self.index(*number)).collect();
        let is_unsent = |number: &i16| {
            let is_generated = shape.column(*number).is_some_and(|column| column.is_unsent);
            self.index(*number).is_none() && (is_generated || self.has_only_columns_of(&marked, shape.key()))
        };

        // The stream's marks are exact, whereas the shape may be older or newer without the event trigger.
        let key = match primary {
            primary if marked.is_empty() => primary,
            Some(primary) if self.relation.identity == ReplicaIdentity::Index && is_within(&primary, &marked) => {
                Some(primary)
            }
            _ if shape.key().iter().any(is_unsent) => None,
            _ if self.would_reveal(&marked, shape) => None,
            _ => {
                marked.sort_by_key(|index| shape.key().iter().position(|number| self.number(*index) == Some(*number)));
                Some(marked)
            }
        };

        let problem = "has a key column that is not captured, so its records have no key";
        let missing = key.is_none().then_some((problem, "Capture that column, or set message.key.columns."));
        let problem = "has a deferrable primary key, so a sink loses rows if a transaction swaps or shifts keys";
        let deferred = shape.is_key_deferrable.then_some((problem, "Name a stable key in message.key.columns."));
        (key.unwrap_or_default(), shape.key_problem().or(missing).or(deferred))
    }

    /// Whether an identity index would bring an excluded column into the key in place of the primary key.
    fn would_reveal(&self, marked: &[usize], shape: &Shape) -> bool {
        let is_substitute = self.relation.identity == ReplicaIdentity::Index && !shape.primary_key.is_empty();
        is_substitute && !marked.iter().all(|index| self.is_captured(*index))
    }

    fn has_only_columns_of(&self, indexes: &[usize], key: &[i16]) -> bool {
        indexes.iter().all(|index| self.number(*index).is_some_and(|number| key.contains(&number)))
    }

    /// Whether the stream says that a column belongs to the index of the replica identity.
    fn is_marked(&self, index: usize) -> bool {
        self.relation.identity != ReplicaIdentity::Full && self.relation.columns[index].is_identity
    }

    fn names(&self, index: usize) -> impl Iterator<Item = &str> {
        let former = self.entry.zip(self.number(index)).into_iter().flat_map(|(entry, number)| entry.names(number));
        former.chain([self.relation.columns[index].name.as_str()])
    }

    fn index(&self, number: i16) -> Option<usize> {
        self.indexes().find(|index| self.number(*index) == Some(number))
    }

    fn indexes(&self) -> std::ops::Range<usize> {
        0..self.relation.columns.len()
    }
}

fn is_within(key: &[usize], columns: &[usize]) -> bool {
    !key.is_empty() && key.iter().all(|index| columns.contains(index))
}
