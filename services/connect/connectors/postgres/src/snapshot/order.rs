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

use super::sorting::{Direction, Sorting, ranges_after};
use crate::catalog::{Definition, Listed};
use crate::connection::{Connection, malformed};
use crate::pgoutput::{Cell, Fields};
use crate::table::Table;

/// The columns by which a table is sorted, directly or by their hash.
pub struct Order {
    /// Each with its place in a row.
    columns: Vec<(usize, Definition)>,
    /// How the index sorts each column, if a plain comparison of rows cannot use it.
    sortings: Option<Vec<Sorting>>,
    pub is_hashed: bool,
}

/// Consecutive rows in an [`Order`].
pub struct Range<'a> {
    pub after: Option<&'a Bound>,
    pub last: Option<&'a Bound>,
    /// SQL conditions that the rows meet.
    pub filters: Vec<&'a String>,
    /// It does not apply to a hashed order, in which every query sorts the whole table.
    pub rows_max: usize,
}

impl Range<'_> {
    /// The filters, each after an AND.
    fn conjunction(&self) -> String {
        self.filters.iter().map(|filter| format!(" AND ({filter})")).collect()
    }
}

impl Order {
    /// Chooses the order of a table, which must be as the catalog has it.
    pub fn of(table: &Table) -> Self {
        let Some(order) = Self::of_key(table) else {
            return Self { columns: readable(table).collect(), sortings: None, is_hashed: true };
        };
        Self { is_hashed: order.sortings.is_none() && !order.is_plain(), ..order }
    }

    /// The order of a table's key, if all of that can be read. A part of an index is not unique.
    pub fn of_key(table: &Table) -> Option<Self> {
        let mut columns: Vec<_> = readable(table).filter(|(_, column)| column.order_position.is_some()).collect();
        columns.sort_by_key(|(_, column)| column.order_position);

        let width = table.definitions.iter().filter(|column| column.order_position.is_some()).count();
        let order = Self { columns, sortings: None, is_hashed: false };
        (width > 0 && order.columns.len() == width).then(|| order.by_index())
    }

    /// Whether `<` on the columns is the order of their index.
    fn is_plain(&self) -> bool {
        let is_default = |column: &Definition| column.sorting.as_ref().is_none_or(|sorting| sorting.is_default);
        self.columns.iter().all(|(_, column)| column.is_builtin && is_default(column))
    }

    fn by_index(mut self) -> Self {
        if !self.is_plain() {
            self.sortings = self.columns.iter().map(|(_, column)| column.sorting.clone()).collect();
        }
        self
    }

    /// Sorts by `<` if `signature` says that the table was begun so, as in the offsets of earlier versions.
    pub fn resume(&mut self, signature: &str) {
        let sortings = self.sortings.take();
        if self.signature() != signature {
            self.sortings = sortings;
        }
    }

    /// The numbers, types and collations of the columns. A bound is valid while they stay the same.
    pub fn signature(&self) -> String {
        let columns = self.columns.iter().zip(self.collations());
        let described = columns.map(|((_, column), collation)| format!("{} {}{collation}", column.number, column.cast));
        described.collect::<Vec<_>>().join(", ")
    }

    /// Whether a bound of the order with `signature` is a place in this one. All sizes of integers sort alike.
    pub fn continues(&self, signature: &str) -> bool {
        let widened = |text: &str| text.replace(" smallint", " bigint").replace(" integer", " bigint");
        widened(signature) == widened(&self.signature())
    }

    fn collations(&self) -> Vec<String> {
        match &self.sortings {
            Some(sortings) => sortings.iter().map(Sorting::signature).collect(),
            None => self.columns.iter().map(|(_, column)| column.collation.clone()).collect(),
        }
    }

    /// The order that `bound` is a place in, if the table still has its columns with their collations.
    pub fn of_bound(table: &Table, bound: &Bound) -> Option<Self> {
        let column = |name: &String| {
            let index = table.relation.columns.iter().position(|attribute| attribute.name == *name)?;
            Some((index, table.definition(index)?.clone()))
        };
        let columns: Vec<_> = bound.columns.iter().map(column).collect::<Option<_>>()?;

        let sorts_alike = |order: &Self| order.collations().starts_with(&bound.collations);
        let plain = Self { columns, sortings: None, is_hashed: bound.is_hashed };
        if sorts_alike(&plain) { Some(plain) } else { Some(plain.by_index()).filter(sorts_alike) }
    }

    /// Whether old rows have the order's columns, which they may not after a change of the replica identity.
    pub fn places_changes_of(&self, table: &Table) -> bool {
        let attributes = &table.relation.columns;
        let has_old_rows = attributes.iter().any(|attribute| attribute.is_identity);
        !has_old_rows || self.columns.iter().all(|(index, _)| attributes[*index].is_identity)
    }

    /// The query for a range of a table. Each row has its place, and then `columns`, which begin with a comma.
    pub fn query(&self, table: &Listed, columns: &str, range: &Range) -> String {
        let names = self.names();
        let place = self.expressions(&names);
        let filters = range.conjunction();
        let limit = if self.is_hashed { "ALL".to_owned() } else { range.rows_max.to_string() };
        let tail = format!("ORDER BY {} LIMIT {limit}", self.sort_list(Direction::Forward));

        let starts = range.after.map_or_else(|| vec!["true".to_owned()], |bound| self.after(&names, bound));
        let select = |start| format!("(SELECT {place}{columns} FROM {} WHERE {start}{filters} {tail})", table.sql());
        let parts: Vec<_> = starts.iter().map(select).collect();

        // Inside the parts, the upper bound could make each of them scan all rows beyond it.
        let aliases: Vec<_> = (0..self.width()).map(|index| format!("__highwater_place_{index}")).collect();
        let end = range.last.map_or_else(|| "true".to_owned(), |bound| self.up_to(&aliases, bound));
        let query =
            format!("SELECT * FROM ({}) parts ({}) WHERE {end} {tail}", parts.join(" UNION ALL "), aliases.join(", "));

        // With poor statistics the planner would sort the rest of the table for each chunk. A filter may have a better
        // index than the key.
        if self.is_hashed || !filters.is_empty() {
            return query;
        }
        format!("SET LOCAL enable_sort = off; {query}; SET LOCAL enable_sort TO DEFAULT")
    }

    /// Like [`Self::query`] for a range from the table's start, but for any of its rows. Their places are null.
    pub fn unsorted_query(&self, table: &Listed, columns: &str, range: &Range) -> String {
        let place = vec!["NULL"; self.width()].join(", ");
        let end = range.last.map_or_else(|| "true".to_owned(), |bound| self.up_to(&self.names(), bound));
        format!(
            "SELECT {place}{columns} FROM {} WHERE {end}{} LIMIT {}",
            table.sql(),
            range.conjunction(),
            range.rows_max
        )
    }

    /// The place of a table's last row, if it has rows.
    pub async fn last(&self, table: &Listed, connection: &mut Connection) -> Result<Option<Bound>> {
        let place = self.expressions(&self.names());
        let sql =
            format!("SELECT {place} FROM {} ORDER BY {} LIMIT 1", table.sql(), self.sort_list(Direction::Backward));
        let Some(row) = connection.query_patiently(&sql).await?.pop() else { return Ok(None) };
        let cells: Vec<_> = row.0.iter().map(|text| Cell::Text(text)).collect();
        Ok(Some(self.bound(&cells)))
    }

    /// The quoted names of the columns.
    pub fn names(&self) -> Vec<String> {
        self.columns.iter().map(|(_, column)| quote(&column.attribute.name)).collect()
    }

    /// Sorts by a query's leading columns. USING finds the same operators as the comparisons with bounds.
    fn sort_list(&self, direction: Direction) -> String {
        let item = |index: usize| match (&self.sortings, direction) {
            (Some(sortings), _) => format!("{} {}", index + 1, sortings[index].clause(direction)),
            (None, Direction::Forward) => format!("{} USING <", index + 1),
            (None, Direction::Backward) => format!("{} USING >", index + 1),
        };
        (0..self.width()).map(item).collect::<Vec<_>>().join(", ")
    }

    /// Disjoint conditions, of which one holds if the columns' `values` come after `bound`.
    fn after(&self, values: &[String], bound: &Bound) -> Vec<String> {
        let Some(sortings) = &self.sortings else {
            return vec![format!("({}) > ({})", self.expressions(values), self.literals(bound))];
        };
        let limits: Vec<_> = bound.values.iter().map(|value| escape_literal(value)).collect();
        ranges_after(sortings, values, &limits)
    }

    fn up_to(&self, values: &[String], bound: &Bound) -> String {
        format!("NOT ({})", self.after(values, bound).join(" OR "))
    }

    /// The place of a row whose columns have `values`.
    fn expressions(&self, values: &[String]) -> String {
        if let Some(sortings) = &self.sortings {
            let keys = sortings.iter().zip(values).map(|(sorting, value)| sorting.sort_key(value));
            return keys.collect::<Vec<_>>().join(", ");
        }

        let list = values.join(", ");
        if self.is_hashed { format!("hashtextextended(ROW({list})::text COLLATE \"C\", 0)") } else { list }
    }

    /// How many values a place has.
    pub fn width(&self) -> usize {
        if self.is_hashed { 1 } else { self.columns.len() }
    }

    fn bound(&self, values: &[Cell]) -> Bound {
        Bound {
            columns: self.columns.iter().map(|(_, column)| column.attribute.name.clone()).collect(),
            collations: self.collations(),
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
    fn literals(&self, bound: &Bound) -> String {
        let values = bound.values.iter().map(|value| escape_literal(value));
        let cast = |(value, (_, column)): (String, &(usize, Definition))| format!("{value}::{}", column.cast);
        let values: Vec<_> =
            if self.is_hashed { values.collect() } else { values.zip(&self.columns).map(cast).collect() };
        values.join(", ")
    }

    /// Whether the values of `bound` are still valid, which a new type or a renamed label of an enum can end.
    pub async fn accepts(&self, bound: &Bound, connection: &mut Connection) -> Result<bool> {
        let condition = self.up_to(&vec!["NULL".to_owned(); self.columns.len()], bound);
        Ok(self.is_hashed || connection.evaluate(&[condition]).await?.is_some())
    }

    /// The SQL condition that a changed row is at or before `bound`.
    pub fn row_up_to(&self, row: &[Cell], bound: &Bound) -> String {
        let value = |(index, column): &(usize, Definition)| {
            let literal = row[*index].text().map_or("NULL".to_owned(), escape_literal);
            if self.sortings.is_some() { literal } else { format!("{literal}::{}{}", column.cast, column.collation) }
        };
        let values: Vec<_> = self.columns.iter().map(value).collect();
        self.up_to(&values, bound)
    }

    /// Compares a row with a bound without a query, if all columns are integers or UUIDs.
    pub fn compare_numbers(&self, row: &[Cell], bound: &Bound) -> Option<Ordering> {
        let mut ordering = Ordering::Equal;
        for ((index, column), limit) in self.columns.iter().zip(&bound.values) {
            let value = row[*index].text().filter(|_| !self.is_hashed && self.sortings.is_none())?;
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
