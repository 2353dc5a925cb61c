//! The order of a table's rows by primary key, as the server sorts them. A *bound* is a place in that order.

use std::cmp::Ordering;

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, Result};
use highwater_connect_capture::snapshot::Bound;

use super::query::Cells;
use crate::connection::{Connection, hex, literal, quote, quote_table};
use crate::schema::{Base, Column};
use crate::table::Table;

pub struct Order {
    columns: Vec<SortColumn>,
}

struct SortColumn {
    name: String,
    notation: Notation,
    /// The collation, a space, and the type. A bound is valid only while they stay the same.
    sorting: String,
}

/// How a bound has a column's value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Notation {
    Number,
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
            columns.push(SortColumn { name: column.name.clone(), notation: Notation::of(column), sorting });
        }
        Ok(Self { columns })
    }

    /// Whether a bound is a place in this order.
    pub fn accepts(&self, bound: &Bound) -> bool {
        self.columns.iter().map(|column| &column.name).eq(&bound.columns)
            && self.columns.iter().map(|column| &column.sorting).eq(&bound.collations)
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
        let mut list = vec![table.row_type.select_list()];
        list.extend(self.columns.iter().map(SortColumn::expression));
        let name = quote_table(&table.name);
        let mut sql = format!("SELECT {} FROM {name} WHERE ({})", list.join(", "), condition.unwrap_or("TRUE"));

        if let Some(bound) = after {
            sql += &format!(" AND ({})", self.after(bound)?);
        }
        if let Some(rows_max) = rows_max {
            let key: Vec<_> = self.columns.iter().map(|column| format!("{name}.{}", quote(&column.name))).collect();
            sql += &format!(" ORDER BY {} LIMIT {}", key.join(", "), rows_max + 1);
        }
        Ok(sql)
    }

    /// The place of a row that [`Self::select`] has returned, if the table has a key.
    pub fn bound(&self, row: &Cells) -> Option<Bound> {
        let place = row.get(row.len().checked_sub(self.columns.len())?..).filter(|place| !place.is_empty())?;
        let values = place.iter().map(|cell| mysql_async::from_value_opt(cell.clone()).ok());
        Some(Bound {
            columns: self.columns.iter().map(|column| column.name.clone()).collect(),
            collations: self.columns.iter().map(|column| column.sorting.clone()).collect(),
            is_hashed: false,
            values: values.collect::<Option<_>>()?,
        })
    }

    /// The place of the table's last row.
    pub async fn last(&self, connection: &mut Connection, table: &Table) -> Result<Option<Bound>> {
        let list: Vec<_> = self.columns.iter().map(SortColumn::expression).collect();
        let key: Vec<_> = self.columns.iter().map(|column| format!("{} DESC", quote(&column.name))).collect();
        let name = quote_table(&table.name);
        let sql = format!("SELECT {} FROM {name} ORDER BY {} LIMIT 1", list.join(", "), key.join(", "));
        Ok(connection.query(&sql).await?.first().and_then(|row| self.bound(&row.0)))
    }

    /// The condition for the rows up to and including a bound.
    pub fn up_to(&self, bound: &Bound) -> Result<String> {
        Ok(format!("NOT ({})", self.after(bound)?))
    }

    /// The comparison is spelled out, because the servers use no index for `(a, b) > (1, 2)`.
    fn after(&self, bound: &Bound) -> Result<String> {
        let mut alternatives = Vec::new();
        let mut equal_prefix = String::new();
        for (column, value) in self.columns.iter().zip(&bound.values) {
            let name = if column.notation == Notation::Members { column.expression() } else { quote(&column.name) };
            let value = column.notation.literal(value, &column.sorting)?;
            alternatives.push(format!("{equal_prefix}{name} > {value}"));
            equal_prefix += &format!("{name} = {value} AND ");
        }
        Ok(alternatives.join(" OR "))
    }
}

impl SortColumn {
    fn expression(&self) -> String {
        let name = quote(&self.name);
        match self.notation {
            Notation::Number => format!("{name} + 0"),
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
            TinyInt | SmallInt | MediumInt | Int | BigInt | Decimal | Float | Double | Bit | Enum | Year => {
                Self::Number
            }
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
            Self::Number | Self::Members if value.parse().is_ok_and(f64::is_finite) => Ok(value.to_owned()),
            Self::Characters if is_hex => Ok(collated(&format!("X'{value}'"), sorting)),
            Self::Bytes if is_hex => Ok(format!("X'{value}'")),
            Self::Printed => Ok(literal(value)),
            Self::Number | Self::Members | Self::Characters | Self::Bytes => {
                Err(Error::config("the snapshot's offset has an invalid key")
                    .with_remedy("Stop the connector, and correct or reset its offsets."))
            }
        }
    }
}

/// Compares a decoded row with a bound. Returns `None` if that depends on a value whose decoding loses the order.
pub async fn compare(table: &Table, row: &[Value], bound: &Bound, server: &mut Connection) -> Result<Option<Ordering>> {
    for ((index, limit), sorting) in table.primary_key.iter().zip(&bound.values).zip(&bound.collations) {
        let column = &table.definition.columns[*index];
        let ordering = match (Notation::of(column), &row[*index]) {
            (Notation::Number, value) => {
                integer(column, value).zip(limit.parse().ok()).map(|(number, limit)| number.cmp(&limit))
            }
            (Notation::Bytes, Value::Bytes(bytes)) => Some(hex(bytes).cmp(&limit.to_lowercase())),
            (Notation::Characters, Value::String(text)) => {
                let limit = Notation::Characters.literal(limit, sorting)?;
                let sql = format!("SELECT STRCMP({}, {limit})", collated(&literal(text), sorting));
                Some(server.query_one(&sql).await?.number::<i8>(0)?.cmp(&0))
            }
            _ => None,
        };
        if ordering != Some(Ordering::Equal) {
            return Ok(ordering);
        }
    }
    Ok(Some(Ordering::Equal))
}

fn integer(column: &Column, value: &Value) -> Option<i128> {
    match *value {
        Value::Int8(number) => Some(number.into()),
        Value::Int16(number) => Some(number.into()),
        Value::Int32(number) => Some(number.into()),
        Value::Int64(number) if column.ty.is_unsigned => Some(number.cast_unsigned().into()),
        Value::Int64(number) => Some(number.into()),
        _ => None,
    }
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
