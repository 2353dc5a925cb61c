//! Turns rows into Debezium's schemas and values.
//!
//! A row image, a snapshot's row and a column's default are each read into cells, and one mapping makes values of those.
//! So a key is the same whichever way it arrives. A value that its field cannot hold is an error.
//!
//! `mysql_common` does not read the rows: it indexes metadata unchecked, takes the year 0 for 1900, lacks MariaDB's
//! compressed columns, and prints every decimal and timestamp as text.

mod cell;
mod charset;
mod json;
mod lineage;
mod mapping;
mod packed;
mod storage;
mod table_map;
#[cfg(test)]
mod tests;
mod time;
mod update;

use highwater_connect_api::model::{SchemaBuilder, Type, Value};
use highwater_connect_api::{Error, Header, Result};
use highwater_connect_capture::hints::Columns;

use self::cell::Cell;
pub use self::charset::Charset;
pub use self::lineage::backfill;
use self::mapping::Mapping;
pub use self::mapping::Modes;
use self::storage::Storage;
use self::table_map::TableMap;
pub use self::update::changed_columns;
use crate::connection::quote;
use crate::schema::{Base, Column, DEFINITION_REMEDY, TableDefinition, TableName};

/// Reads the rows of one definition of a table. A row has one value for each column; that of an unused column is null.
pub struct RowType {
    name: TableName,
    table: TableDefinition,
    /// `None` for an unused column.
    mappings: Vec<Option<Mapping>>,
}

/// How the row events that follow a table map store each column, including those that the server hides.
pub struct RowFormat(Vec<Storage>);

impl RowType {
    /// `key_columns` identify a row or its records, so a value that could be taken for another is an error there.
    pub fn new(
        name: &TableName,
        table: &TableDefinition,
        modes: &Modes,
        is_used: &dyn Fn(usize) -> bool,
        key_columns: &[usize],
    ) -> Result<Self> {
        if table.is_versioned {
            let cause = format!("{name} is system-versioned, so its row events mix current rows and their history");
            return Err(Error::config(cause).with_remedy("Exclude the table with table.exclude.list."));
        }

        let mut mappings = Vec::new();
        for (index, column) in table.columns.iter().enumerate() {
            let mapping = is_used(index).then(|| Mapping::new(column, modes, key_columns.contains(&index))).transpose();
            mappings.push(mapping.map_err(|error| about_column(error, name, column))?);
        }
        Ok(Self { name: name.clone(), table: table.clone(), mappings })
    }

    /// The type of a used column's field.
    pub fn ty(&self, index: usize, structs: &mut SchemaBuilder) -> Type {
        self.mappings[index].as_ref().expect("only used columns have fields").ty(structs)
    }

    /// The header that identifies columns across migrations. A field is a column's index and its name in records.
    pub fn columns_header<'a>(&self, fields: impl Iterator<Item = (usize, &'a str)>) -> Header {
        let mut columns = Columns::new(self.table.id.into());
        for (index, field) in fields {
            let column = &self.table.columns[index];
            columns.add(field, column.id.into(), Some(lineage::postgres_type(&column.ty)), column.backfill.clone());
        }
        columns.header()
    }

    /// What a snapshot selects. Its session must have `utf8mb4`, UTC and an empty `sql_mode`.
    pub fn select_list(&self) -> String {
        let expression = |(column, mapping): (&Column, &Option<Mapping>)| {
            let name = quote(&column.name);
            if mapping.is_none() {
                "NULL".to_owned()
            } else if matches!(column.ty.base, Base::Float | Base::Double) {
                // The server would print only the declared digits, or six.
                format!("{name} * 1e0")
            } else if column.ty.charset.as_ref().is_some_and(|charset| !charset.starts_with("utf8")) {
                // The binlog has these bytes too.
                format!("CAST({name} AS BINARY)")
            } else {
                name
            }
        };
        self.table.columns.iter().zip(&self.mappings).map(expression).collect::<Vec<_>>().join(", ")
    }

    /// The values of a result row that starts with the [select list](Self::select_list).
    pub fn snapshot_row(&self, row: Vec<mysql_async::Value>) -> Result<Vec<Value>> {
        if row.len() < self.mappings.len() {
            return Err(Error::failed(format_args!("a row of {} has fewer columns than were selected", self.name)));
        }

        let mut values = Vec::with_capacity(self.mappings.len());
        for ((selected, column), mapping) in row.into_iter().zip(&self.table.columns).zip(&self.mappings) {
            let value = match mapping {
                Some(mapping) => mapping.value(Cell::of_result(selected, &column.ty)),
                None => Ok(Value::Null),
            };
            values.push(value.map_err(|error| about_column(error, &self.name, column))?);
        }
        Ok(values)
    }

    /// Checks the body of a table map event against the definition.
    pub fn bind(&self, table_map: &[u8]) -> Result<RowFormat> {
        let table_map = TableMap::parse(table_map).ok_or_else(|| self.malformed("a table map"))?;
        table_map.storage(&self.table).map(RowFormat).map_err(|difference| {
            let cause = format!(
                "the binlog contradicts the known definition of {}: {difference}. The table may have been altered with \
                 sql_log_bin=0, or before its definition was read",
                self.name
            );
            Error::failed(cause).with_remedy(DEFINITION_REMEDY)
        })
    }

    /// Takes one image with all columns off the front of `rows`. After a data error, the next image can be read.
    pub fn binlog_row(&self, format: &RowFormat, rows: &mut &[u8]) -> Result<Vec<Value>> {
        let nulls = rows.split_off(..format.0.len().div_ceil(8)).ok_or_else(|| self.malformed("a row"))?;
        let mut values = Vec::with_capacity(self.mappings.len());
        let mut failure = None;

        for (index, storage) in format.0.iter().enumerate() {
            let is_null = packed::has_bit(nulls, index);
            let bytes = if is_null { &[] } else { storage.take(rows).ok_or_else(|| self.malformed("a row"))? };
            let value = match self.mappings.get(index) {
                Some(Some(mapping)) if is_null => mapping.value(Some(Cell::Null)),
                Some(Some(mapping)) => mapping.streamed_value(storage.cell(bytes)),
                Some(None) => Ok(Value::Null),
                None => continue,
            };
            match value {
                Ok(value) => values.push(value),
                Err(error) => failure = Some(about_column(error, &self.name, &self.table.columns[index])),
            }
        }
        failure.map_or(Ok(values), Err)
    }

    fn malformed(&self, what: &str) -> Error {
        Error::failed(format_args!("{what} of {} in the binlog is malformed", self.name)).with_remedy(DEFINITION_REMEDY)
    }
}

fn about_column(error: Error, table: &TableName, column: &Column) -> Error {
    error.about(format_args!("column {table}.{}", column.name))
}
