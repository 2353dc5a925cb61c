//! Large values of a row whose key changes.
//!
//! The source sends a delete and an insert, with placeholders for the large values that have not changed. The delete
//! saves the values in a table of the sink, from which the insert takes them. If the two may be in different
//! partitions, the insert waits until the values are there. A sink that skips deletes reads the old row.

use highwater_connect_api::Result;
use ring::digest::{SHA256, digest};

use super::settings::Settings;
use super::tables::{self, Table};
use crate::database::{Class, Connection};
use crate::dialect::{Dialect, TableName};

/// The table of saved values is named after the offsets table, with this suffix.
pub const SUFFIX: &str = "_moved";

/// A change of one row's key. `old` and `new` are the conditions that select it.
pub struct Move<'a> {
    pub settings: &'a Settings,
    pub table: &'a Table,
    pub old: &'a str,
    pub new: &'a str,
    /// Its LSN, if the halves may be in different partitions. One half can then overtake an equal, earlier change.
    pub lsn: Option<u64>,
}

/// Creates the table, and deletes the values whose insert came first or never.
pub async fn prepare(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let name = table_name(settings);
    let bytes = if settings.dialect == Dialect::Postgres { "text" } else { "longblob" };
    let definition = format!("id char(64) PRIMARY KEY, content {bytes}, saved_on date NOT NULL");
    tables::ensure(connection, &name, &definition).await?;

    let table = settings.dialect.table(&name);
    connection.execute(&format!("DELETE FROM {table} WHERE saved_on < CURRENT_DATE - INTERVAL '7' DAY")).await
}

/// An expression for a column of the row that `condition` selects. MySQL reads a statement's own table only through a
/// derived table that it cannot merge.
pub fn stored_value(table: &Table, column: usize, condition: &str) -> String {
    let column = &table.quoted[column];
    format!("(SELECT {column} FROM (SELECT {column} FROM {} WHERE {condition} LIMIT 1) AS kept)", table.name)
}

impl Move<'_> {
    /// The statements that save the old row's values. A row with the new key may be another, whose delete is late.
    pub fn save(&self, key: &[usize]) -> Vec<String> {
        let Self { table: Table { name, quoted, .. }, old, .. } = self;
        let dialect = self.settings.dialect;
        let cast = if dialect == Dialect::Postgres { "::text" } else { "" };
        let saved = self.saved_table();
        let save = |column: usize| {
            format!(
                "INSERT INTO {saved} (id, content, saved_on) SELECT {}, {}{cast}, CURRENT_DATE FROM {name} WHERE {old} \
                 LIMIT 1",
                self.id(column),
                quoted[column],
            )
        };

        // The tombstone repeats the delete, and must not discard what that has saved.
        let if_row_exists = |discard| format!("{discard} AND EXISTS (SELECT 1 FROM {name} WHERE {old})");
        self.discard(key).into_iter().map(if_row_exists).chain(self.large_columns(key).map(save)).collect()
    }

    /// An expression for the value that a column had under the old key.
    pub fn value(&self, column: usize) -> String {
        let content = match (self.settings.dialect, &self.table.columns[column]) {
            (Dialect::Postgres, column) => format!("content::{}", column.type_name),
            (Dialect::MySql, column) if column.class == Class::Bytes => "content".to_owned(),
            (Dialect::MySql, _) => "CONVERT(content USING utf8mb4)".to_owned(),
        };
        let saved = format!("(SELECT {content} FROM {} WHERE id = {})", self.saved_table(), self.id(column));
        let [old, new] = [self.old, self.new].map(|condition| stored_value(self.table, column, condition));
        format!("COALESCE({saved}, {old}, {new})")
    }

    /// The statement that deletes the saved values, if there can be any.
    pub fn discard(&self, key: &[usize]) -> Vec<String> {
        self.saved_rows(key).map(|rows| format!("DELETE {rows}")).into_iter().collect()
    }

    /// A query that has rows once the values are saved, if there can be any.
    pub fn find_saved(&self, key: &[usize]) -> Option<String> {
        self.saved_rows(key).map(|rows| format!("SELECT 1 {rows}"))
    }

    /// `FROM` and `WHERE` for the saved values.
    fn saved_rows(&self, key: &[usize]) -> Option<String> {
        let ids: Vec<_> = self.large_columns(key).map(|column| self.id(column)).collect();
        (!ids.is_empty()).then(|| format!("FROM {} WHERE id IN ({})", self.saved_table(), ids.join(", ")))
    }

    /// The columns outside the key whose values may be too large for the source to repeat.
    fn large_columns(&self, key: &[usize]) -> impl Iterator<Item = usize> {
        (0..self.table.columns.len()).filter(move |column| {
            let class = &self.table.columns[*column].class;
            let is_unbounded = matches!(
                class,
                Class::Text | Class::Bytes | Class::Json | Class::Hstore | Class::Array(_) | Class::Other
            );
            let is_unbounded_in_postgres = matches!(class, Class::Bits | Class::Decimal(_));
            let may_be_large = is_unbounded || (is_unbounded_in_postgres && self.settings.dialect == Dialect::Postgres);
            may_be_large && !key.contains(column)
        })
    }

    /// A literal that both halves of the change compute alike.
    fn id(&self, column: usize) -> String {
        let mut identity = [&self.table.name, &self.table.quoted[column], self.old, self.new].join("\0");
        if let Some(lsn) = self.lsn {
            identity += &format!("\0{lsn}");
        }
        format!("'{}'", hex::encode(digest(&SHA256, identity.as_bytes())))
    }

    fn saved_table(&self) -> String {
        self.settings.dialect.table(&table_name(self.settings))
    }
}

fn table_name(settings: &Settings) -> TableName {
    let TableName { schema, name } = &settings.offsets_table;
    TableName { schema: schema.clone(), name: format!("{name}{SUFFIX}") }
}
