//! The order of a table's rows by primary key, as the server sorts them. A *bound* is a place in that order.

use highwater_connect_api::{Error, Result};
use highwater_connect_capture::snapshot::Bound;

use super::query::Cells;
use crate::connection::{Connection, Row, literal, quote, quote_table};
use crate::schema::{Base, Column, is_same_name};
use crate::table::Table;

/// The places of the fields of `SHOW INDEX`.
mod index_field {
    pub const NAME: usize = 2;
    pub const COLUMN: usize = 4;
    pub const DIRECTION: usize = 5;
    pub const PREFIX_LENGTH: usize = 7;
    pub const METHOD: usize = 10;
}

#[derive(Clone)]
pub struct Order {
    pub(super) access: Access,
    columns: Vec<SortColumn>,
}

/// What the index of the key can do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// It returns the rows after a bound, in order.
    Range,
    /// It only finds a row by its key, so each query for a range reads and sorts the table.
    Lookup,
    /// There is no index that a query can use.
    Scan,
}

#[derive(Clone)]
struct SortColumn {
    name: String,
    notation: Notation,
    /// The collation, a space, and the type. A bound is valid only while they stay the same.
    sorting: String,
    is_descending: bool,
}

/// How a bound has a column's value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Notation {
    Number,
    /// The number of a label, in an `ENUM` that has this many.
    Label(usize),
    /// The bits of a `SET`, which the server sorts as unsigned but compares as signed.
    Members,
    /// Hexadecimal, in the column's character set.
    Characters,
    /// Hexadecimal.
    Bytes,
    /// The text that the server prints and parses.
    Printed,
}

impl Order {
    pub async fn read(connection: &mut Connection, table: &Table) -> Result<Self> {
        let rows = connection.query(&format!("SHOW FULL COLUMNS FROM {}", quote_table(&table.name))).await?;
        let mut columns = Vec::new();
        for index in &table.primary_key {
            let column = &table.definition.columns[*index];
            let row = rows.iter().find(|row| row.text(0).to_lowercase() == column.name.to_lowercase());
            let row = row.ok_or_else(|| Error::failed(format_args!("{} has no column {}", table.name, column.name)))?;
            let sorting = format!("{} {}", row.text(2), row.text(1));
            let notation = Notation::of(column);
            columns.push(SortColumn { name: column.name.clone(), notation, sorting, is_descending: false });
        }

        let mut order = Self { access: Access::Scan, columns };
        let parts = connection.query(&format!("SHOW INDEX FROM {}", quote_table(&table.name))).await?;
        let mut indexes = parts.chunk_by(|one, next| one.bytes(index_field::NAME) == next.bytes(index_field::NAME));
        if let Some(index) = indexes.find(|index| order.has_columns_of(index)) {
            order.follow_index(index, table);
        }
        Ok(order)
    }

    fn has_columns_of(&self, index: &[Row]) -> bool {
        let is_same = |(column, part): (&SortColumn, &Row)| is_same_name(&column.name, &part.text(index_field::COLUMN));
        self.columns.len() == index.len() && self.columns.iter().zip(index).all(is_same)
    }

    fn follow_index(&mut self, index: &[Row], table: &Table) {
        for (column, part) in self.columns.iter_mut().zip(index) {
            column.is_descending = part.text(index_field::DIRECTION) == "D";
        }

        let is_hashed = index.iter().any(|part| part.text(index_field::METHOD) == "HASH");
        let has_prefix = index.iter().any(|part| part.bytes(index_field::PREFIX_LENGTH).is_some());
        let has_unfit_type = table.primary_key.iter().any(|column| lacks_ranges(&table.definition.columns[*column]));
        self.access = if is_hashed && !table.definition.has_other_engine {
            // MariaDB uses the hash of a long unique key only to reject duplicates.
            Access::Scan
        } else if is_hashed || has_prefix || has_unfit_type {
            Access::Lookup
        } else {
            Access::Range
        };
    }

    /// The order in which to continue from a stored bound, which may be ascending although the index is not.
    pub fn continuing(self, bound: Option<&Bound>) -> Self {
        let Some(bound) = bound.filter(|bound| !self.accepts(bound)) else { return self };
        let mut ascending = Self { access: Access::Lookup, ..self.clone() };
        for column in &mut ascending.columns {
            column.is_descending = false;
        }
        if ascending.accepts(bound) { ascending } else { self }
    }

    /// Whether a bound is a place in this order.
    pub fn accepts(&self, bound: &Bound) -> bool {
        self.columns.iter().map(|column| &column.name).eq(&bound.columns)
            && self.columns.iter().map(SortColumn::signature).eq(bound.collations.iter().map(String::as_str))
            && self.columns.len() == bound.values.len()
    }

    /// The query for the rows after a bound. Each has its columns and then its place. One row more than `rows_max` is
    /// requested, to learn whether the table goes on.
    pub fn select(
        &self,
        table: &Table,
        after: Option<&Bound>,
        condition: Option<&str>,
        rows_max: Option<usize>,
    ) -> Result<String> {
        self.select_with(vec![table.row_type.select_list()], table, after, condition, rows_max)
    }

    /// The same as [`Self::select`], with `list` in place of the columns.
    pub(super) fn select_with(
        &self,
        mut list: Vec<String>,
        table: &Table,
        after: Option<&Bound>,
        condition: Option<&str>,
        rows_max: Option<usize>,
    ) -> Result<String> {
        list.extend(self.columns.iter().map(SortColumn::expression));
        let name = quote_table(&table.name);
        let mut sql = format!("SELECT {} FROM {name} WHERE ({})", list.join(", "), condition.unwrap_or("TRUE"));

        if let Some(bound) = after {
            sql += &format!(" AND ({})", self.beyond(bound, false)?);
        }
        let sorted = &self.columns[after.map_or(0, |bound| self.constant_columns(bound))..];
        if !sorted.is_empty() {
            sql += &format!(" ORDER BY {}", sort_list(sorted, &name, false));
        }
        if let Some(rows_max) = rows_max {
            sql += &format!(" LIMIT {}", rows_max + 1);
        }
        Ok(sql)
    }

    /// The place of a row that [`Self::select`] has returned, if the table has a key.
    pub fn bound(&self, row: &Cells) -> Option<Bound> {
        let place = row.get(row.len().checked_sub(self.columns.len())?..).filter(|place| !place.is_empty())?;
        let values = place.iter().map(|cell| mysql_async::from_value_opt(cell.clone()).ok());
        Some(Bound {
            columns: self.columns.iter().map(|column| column.name.clone()).collect(),
            collations: self.columns.iter().map(SortColumn::signature).collect(),
            is_hashed: false,
            values: values.collect::<Option<_>>()?,
        })
    }

    /// The place of the table's last row.
    pub async fn last(&self, connection: &mut Connection, table: &Table) -> Result<Option<Bound>> {
        let list: Vec<_> = self.columns.iter().map(SortColumn::expression).collect();
        let name = quote_table(&table.name);
        let sql = format!(
            "SELECT {} FROM {name} ORDER BY {} LIMIT 1",
            list.join(", "),
            sort_list(&self.columns, &name, true)
        );
        Ok(connection.query(&sql).await?.first().and_then(|row| self.bound(&row.0)))
    }

    /// The condition for the rows up to and including a bound.
    pub fn up_to(&self, bound: &Bound) -> Result<String> {
        Ok(format!("{} OR {}", self.beyond(bound, true)?, self.at(bound)?))
    }

    /// The condition for the row at a bound.
    pub(super) fn at(&self, bound: &Bound) -> Result<String> {
        let terms = self.columns.iter().zip(&bound.values).map(|(column, value)| column.equals(value));
        Ok(terms.collect::<Result<Vec<_>>>()?.join(" AND "))
    }

    /// The comparison is spelled out, because the servers use no index for `(a, b) > (1, 2)`.
    fn beyond(&self, bound: &Bound, is_backward: bool) -> Result<String> {
        let mut alternatives = Vec::new();
        let mut equal_prefix = String::new();
        for (column, value) in self.columns.iter().zip(&bound.values) {
            alternatives.push(format!("{equal_prefix}{}", column.beyond(value, is_backward)?));
            equal_prefix += &format!("{} AND ", column.equals(value)?);
        }
        Ok(alternatives.join(" OR "))
    }

    /// How many leading columns are an `ENUM` at its final label. The servers would sort if `ORDER BY` named them.
    fn constant_columns(&self, bound: &Bound) -> usize {
        self.columns.iter().zip(&bound.values).take_while(|(column, value)| column.is_final_label(value)).count()
    }
}

impl SortColumn {
    /// What a bound records about the column's order.
    fn signature(&self) -> String {
        if self.is_descending { format!("{} DESC", self.sorting) } else { self.sorting.clone() }
    }

    fn is_final_label(&self, value: &str) -> bool {
        let Notation::Label(count) = self.notation else { return false };
        value.parse::<usize>() == Ok(if self.is_descending { 0 } else { count })
    }

    fn equals(&self, value: &str) -> Result<String> {
        let name = quote(&self.name);
        let value = self.notation.literal(value, &self.sorting)?;
        if self.notation != Notation::Members {
            return Ok(format!("{name} = {value}"));
        }

        // Only the plain comparison uses the index, and only the other is right for all 64 bits.
        let exact = format!("{} = {value}", self.expression());
        Ok(if value.parse::<i64>().is_ok() { format!("{name} = {value} AND {exact}") } else { exact })
    }

    fn beyond(&self, value: &str, is_backward: bool) -> Result<String> {
        let name = if self.notation == Notation::Members { self.expression() } else { quote(&self.name) };
        let value = self.notation.literal(value, &self.sorting)?;
        let is_greater = self.is_descending == is_backward;
        let (Notation::Label(count), Ok(limit)) = (self.notation, value.parse::<usize>()) else {
            return Ok(format!("{name} {} {value}", if is_greater { ">" } else { "<" }));
        };

        // The servers use the index of an ENUM only for equality.
        let numbers = (0..=count).filter(|number| if is_greater { *number > limit } else { *number < limit });
        let list: Vec<_> = numbers.map(|number| number.to_string()).collect();
        Ok(if list.is_empty() { "FALSE".to_owned() } else { format!("{name} IN ({})", list.join(", ")) })
    }

    fn expression(&self) -> String {
        let name = quote(&self.name);
        match self.notation {
            Notation::Number | Notation::Label(_) => format!("{name} + 0"),
            Notation::Characters | Notation::Bytes => format!("HEX({name})"),
            Notation::Members => format!("CAST({name} AS UNSIGNED)"),
            Notation::Printed => format!("CAST({name} AS CHAR)"),
        }
    }
}

impl Notation {
    fn of(column: &Column) -> Self {
        use Base::*;
        match column.ty.base {
            TinyInt | SmallInt | MediumInt | Int | BigInt | Decimal | Float | Double | Bit | Year => Self::Number,
            Enum => Self::Label(column.ty.labels.len()),
            Set => Self::Members,
            Char | VarChar | Text | Json => Self::Characters,
            Binary | VarBinary | Blob | Point | Geometry | Vector => Self::Bytes,
            Date | Time | DateTime | Timestamp | Uuid | Inet4 | Inet6 => Self::Printed,
        }
    }

    /// The value is checked, since users can edit offsets.
    fn literal(self, value: &str, sorting: &str) -> Result<String> {
        let is_hex = value.bytes().all(|digit| digit.is_ascii_hexdigit());
        match self {
            Self::Number | Self::Label(_) | Self::Members if value.parse().is_ok_and(f64::is_finite) => {
                Ok(value.to_owned())
            }
            Self::Characters if is_hex => Ok(collated(&format!("X'{value}'"), sorting)),
            Self::Bytes if is_hex => Ok(format!("X'{value}'")),
            Self::Printed => Ok(literal(value)),
            Self::Number | Self::Label(_) | Self::Members | Self::Characters | Self::Bytes => {
                Err(Error::config("the snapshot's offset has an invalid key")
                    .with_remedy("Stop the connector, and correct or reset its offsets."))
            }
        }
    }
}

fn sort_list(columns: &[SortColumn], table: &str, is_backward: bool) -> String {
    let term = |column: &SortColumn| {
        let direction = if column.is_descending == is_backward { "ASC" } else { "DESC" };
        format!("{table}.{} {direction}", quote(&column.name))
    };
    columns.iter().map(term).collect::<Vec<_>>().join(", ")
}

/// Whether the servers cannot start an index scan exactly after a value. `FLOAT(M,D)` is compared after rounding.
fn lacks_ranges(column: &Column) -> bool {
    column.ty.base == Base::Set || (column.ty.base == Base::Float && column.ty.scale > 0)
}

/// An expression in a column's collation, whose name starts with that of its character set.
fn collated(expression: &str, sorting: &str) -> String {
    let collation = sorting.split(' ').next().unwrap_or_default();
    let charset = collation.split('_').next().unwrap_or_default();
    format!("CONVERT({expression} USING {}) COLLATE {}", quote(charset), quote(collation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_bound_stays_a_value() {
        for notation in [Notation::Number, Notation::Characters, Notation::Bytes] {
            assert!(notation.literal("1' OR 1", "latin1_bin char(9)").is_err());
        }
        assert_eq!(Notation::Printed.literal(r"a\'", "").unwrap(), r"'a\\'''");
    }
}
