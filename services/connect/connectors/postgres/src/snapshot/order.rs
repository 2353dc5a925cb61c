//! The order in which the snapshot reads a table's rows. A *place* in it is a row's sort values, and a *bound* is a
//! place that the offset stores, with the columns' names and collations.
//!
//! The order depends only on columns that every change has, so a change can be placed in it. A table with a key is read
//! by its index. Other tables are sorted by a hash of the whole row.

use std::cmp::Ordering;

use highwater_connect_api::Result;
use highwater_connect_capture::snapshot::Bound;
use highwater_connect_net::postgres::quote;
use postgres_protocol::escape::escape_literal;

use crate::catalog::Definition;
use crate::connection::{Connection, malformed};
use crate::pgoutput::{Cell, Fields};
use crate::table::Table;

/// The columns by which a table is sorted, directly or by their hash.
pub struct Order {
    /// Each with its place in a row.
    columns: Vec<(usize, Definition)>,
    pub is_hashed: bool,
}

impl Order {
    /// Chooses the order of a table, which must be as the catalog has it.
    pub fn of(table: &Table) -> Self {
        let Some(Self { columns, .. }) = Self::of_key(table) else {
            return Self { columns: readable(table).collect(), is_hashed: true };
        };

        // For a type that is not built in, `<` need not mean the order of the index, so such a key is hashed too.
        let is_hashed = columns.iter().any(|(_, column)| !column.is_builtin);
        Self { columns, is_hashed }
    }

    /// The order of a table's key, if all of that can be read. A part of an index is not unique.
    pub fn of_key(table: &Table) -> Option<Self> {
        let mut columns: Vec<_> = readable(table).filter(|(_, column)| column.order_position.is_some()).collect();
        columns.sort_by_key(|(_, column)| column.order_position);

        let width = table.definitions.iter().filter(|column| column.order_position.is_some()).count();
        (width > 0 && columns.len() == width).then_some(Self { columns, is_hashed: false })
    }

    /// The numbers, types and collations of the columns. A bound is valid while they stay the same.
    pub fn signature(&self) -> String {
        let describe =
            |(_, column): &(usize, Definition)| format!("{} {}{}", column.number, column.cast, column.collation);
        self.columns.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    /// The order that `bound` is a place in, if the table still has its columns with their collations.
    pub fn of_bound(table: &Table, bound: &Bound) -> Option<Self> {
        let column = |name: &String| {
            let index = table.relation.columns.iter().position(|attribute| attribute.name == *name)?;
            Some((index, table.definition(index)?.clone()))
        };
        let columns: Vec<_> = bound.columns.iter().map(column).collect::<Option<_>>()?;

        let sorts_alike = columns.iter().zip(&bound.collations).all(|((_, column), old)| column.collation == *old);
        sorts_alike.then_some(Self { columns, is_hashed: bound.is_hashed })
    }

    /// Whether old rows have the order's columns, which they may not after a change of the replica identity.
    pub fn places_changes_of(&self, table: &Table) -> bool {
        let attributes = &table.relation.columns;
        let has_old_rows = attributes.iter().any(|attribute| attribute.is_identity);
        !has_old_rows || self.columns.iter().all(|(index, _)| attributes[*index].is_identity)
    }

    /// The expressions to sort by.
    pub fn sql(&self) -> String {
        self.expressions(self.columns.iter().map(|(_, column)| quote(&column.attribute.name)))
    }

    fn expressions(&self, values: impl Iterator<Item = String>) -> String {
        let list = values.collect::<Vec<_>>().join(", ");
        if self.is_hashed { format!("hashtextextended(ROW({list})::text COLLATE \"C\", 0)") } else { list }
    }

    /// How many values a place has.
    pub fn width(&self) -> usize {
        if self.is_hashed { 1 } else { self.columns.len() }
    }

    pub fn bound(&self, values: &[Cell]) -> Bound {
        Bound {
            columns: self.columns.iter().map(|(_, column)| column.attribute.name.clone()).collect(),
            collations: self.columns.iter().map(|(_, column)| column.collation.clone()).collect(),
            is_hashed: self.is_hashed,
            values: values.iter().map(|value| value.text().unwrap_or_default().to_owned()).collect(),
        }
    }

    /// The bound of a DataRow that begins with its place.
    pub fn bound_of_row(&self, row: &[u8]) -> Result<Bound> {
        let cells = Fields(row).data_row()?;
        Ok(self.bound(cells.get(..self.width()).ok_or_else(|| malformed("a row is too short"))?))
    }

    /// The expressions of a place.
    pub fn literals(&self, bound: &Bound) -> String {
        let values = bound.values.iter().map(|value| escape_literal(value));
        let cast = |(value, (_, column)): (String, &(usize, Definition))| format!("{value}::{}", column.cast);
        let values: Vec<_> =
            if self.is_hashed { values.collect() } else { values.zip(&self.columns).map(cast).collect() };
        values.join(", ")
    }

    /// Whether a changed row is at or before `bound`. Only the server knows collations and hashes.
    pub async fn is_within(&self, row: &[Cell<'_>], bound: &Bound, connection: &mut Connection) -> Result<bool> {
        if let Some(ordering) = self.compare_numbers(row, bound) {
            return Ok(ordering.is_le());
        }

        let value = |(index, column): &(usize, Definition)| {
            let literal = row[*index].text().map_or("NULL".to_owned(), escape_literal);
            format!("{literal}::{}{}", column.cast, column.collation)
        };
        let sql =
            format!("SELECT ({}) <= ({})", self.expressions(self.columns.iter().map(value)), self.literals(bound));
        Ok(connection.query_one(&sql).await?.is_true(0))
    }

    /// Compares a row with a bound without a query, if all columns are integers or UUIDs.
    fn compare_numbers(&self, row: &[Cell], bound: &Bound) -> Option<Ordering> {
        let mut ordering = Ordering::Equal;
        for ((index, column), limit) in self.columns.iter().zip(&bound.values) {
            let value = row[*index].text().filter(|_| !self.is_hashed)?;
            ordering = ordering.then(match column.cast.as_str() {
                "smallint" | "integer" | "bigint" => value.parse::<i64>().ok()?.cmp(&limit.parse().ok()?),
                "uuid" => value.cmp(limit),
                _ => return None,
            });
        }
        Some(ordering)
    }
}

/// The published columns that the user may select, each with its place in a row.
fn readable(table: &Table) -> impl Iterator<Item = (usize, Definition)> {
    let published =
        (0..table.relation.columns.len()).filter_map(|index| Some((index, table.definition(index)?.clone())));
    published.filter(|(_, column)| column.is_readable)
}
