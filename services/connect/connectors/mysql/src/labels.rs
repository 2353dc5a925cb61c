//! Finds the true labels of an `ENUM` or `SET`.
//!
//! `SHOW CREATE TABLE` has `?` for a character of four bytes, and the binlog has only a label's number. So the server is
//! made to store that number in a column of the same type, and to return its text. Until that has succeeded, a streamed
//! value whose label has a `?` is an error.
//!
//! Source: MySQL's "WITH (Common Table Expressions)", by which a recursive query has the types of its first part.

use highwater_connect_api::{ErrorKind, Result};

use crate::connection::{Connection, DENIED, Row, quote, quote_table};
use crate::schema::{Base, Column, TableDefinition, TableName};
use crate::shared::Shared;

pub const REMEDY: &str = "Grant CREATE TEMPORARY TABLES on its database, so that the connector can read the labels. Or \
                          list the column in column.exclude.list.";

/// Whether the server's description of a label may lack a character.
pub fn is_doubtful(label: &str) -> bool {
    label.contains('?')
}

pub fn has_doubtful(column: &Column) -> bool {
    column.ty.labels.iter().any(|label| is_doubtful(label))
}

/// Corrects the doubtful labels in the history, as far as the server allows.
pub async fn verify(shared: &mut Shared) -> Result<()> {
    let known = shared.history.catalog().tables();
    let doubtful =
        known.filter(|(name, table)| shared.settings.decodes(name) && table.columns.iter().any(has_doubtful));
    let doubtful: Vec<_> = doubtful.map(|(name, table)| (name.clone(), table.clone())).collect();

    for (name, known) in doubtful {
        let mut table = known.clone();
        let mut is_repair_due = false;
        for column in table.columns.iter_mut().filter(|column| has_doubtful(column)) {
            // A stored history can have a described label without that mark, whose `?` was then sent.
            let was_trusted = !column.has_unverified_labels;
            if let Some(labels) = read(&name, column, shared).await? {
                is_repair_due |= was_trusted && labels != column.ty.labels;
                column.ty.labels = labels;
                column.has_unverified_labels = false;
            } else if shared.connection.has_failed_with(DENIED) {
                is_repair_due |= was_trusted;
                column.has_unverified_labels = true;
            }
        }

        if table != known {
            shared.history.set_table(&name, table);
        }
        if is_repair_due && shared.settings.captures(&name) {
            shared.repair(&name, "has a label that earlier records may have with a ?");
        }
    }
    Ok(())
}

/// Gives the columns that the server has just described the labels that are known for them.
pub fn inherit(shown: &mut TableDefinition, known: &TableDefinition) {
    for column in shown.columns.iter_mut().filter(|column| column.has_unverified_labels) {
        let Some(earlier) = known.columns.iter().find(|earlier| earlier.name == column.name) else { continue };
        for (label, earlier) in column.ty.labels.iter_mut().zip(&earlier.ty.labels) {
            if *label == describe(earlier) {
                label.clone_from(earlier);
            }
        }
    }
}

/// All labels of a column; `None` if the server does not tell, or has other labels by now.
async fn read(table: &TableName, column: &Column, shared: &mut Shared) -> Result<Option<Vec<String>>> {
    let doubtful = column.ty.labels.iter().enumerate().filter(|(_, label)| is_doubtful(label));
    let numbers = doubtful.map(|(index, _)| format!("SELECT {index} AS place, {} AS number", number_of(index, column)));
    let numbers = numbers.collect::<Vec<_>>().join(" UNION ALL ");

    let connection = &mut shared.connection;
    let labels = complete(column, select_recursively(connection, table, column, &numbers).await)?;
    if labels.is_some() {
        return Ok(labels);
    }
    complete(column, select_from_copy(connection, table, column, &numbers).await)
}

/// This needs no privilege. MySQL 8 returns the numbers, since it turns the column into a `VARCHAR`.
/// MariaDB fails at the late members of a large `SET`.
async fn select_recursively(
    connection: &mut Connection,
    table: &TableName,
    column: &Column,
    numbers: &str,
) -> Result<Vec<Row>> {
    let sql = format!(
        "WITH RECURSIVE labels (place, label) AS ( \
           SELECT CAST(-1 AS DECIMAL(6)), t.{} FROM (SELECT 1) one LEFT JOIN {} t ON false UNION ALL \
           SELECT numbers.place, number FROM labels, ({numbers}) numbers WHERE labels.place < 0) \
         SELECT place, label FROM labels WHERE place >= 0",
        quote(&column.name),
        quote_table(table)
    );
    connection.query(&sql).await
}

/// A temporary table is also allowed on a read-only server, and is not in a binlog of rows.
async fn select_from_copy(
    connection: &mut Connection,
    table: &TableName,
    column: &Column,
    numbers: &str,
) -> Result<Vec<Row>> {
    let copy = format!("{}.highwater_labels", quote(&table.database));
    let create = format!(
        "CREATE TEMPORARY TABLE {copy} (place int PRIMARY KEY) SELECT 0 AS place, {} AS label FROM {} LIMIT 0",
        quote(&column.name),
        quote_table(table)
    );
    connection.query(&create).await?;

    let filled = connection.query(&format!("INSERT INTO {copy} (place, label) {numbers}")).await;
    let rows = connection.query(&format!("SELECT place, label FROM {copy}")).await;
    connection.query(&format!("DROP TEMPORARY TABLE {copy}")).await?;
    filled.and(rows)
}

/// Puts the labels of a query's rows in their places. A table that is gone or hidden is no reason to stop yet.
fn complete(column: &Column, outcome: Result<Vec<Row>>) -> Result<Option<Vec<String>>> {
    let rows = match outcome {
        Ok(rows) if !rows.is_empty() => rows,
        Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
        Ok(_) | Err(_) => return Ok(None),
    };

    let mut labels = column.ty.labels.clone();
    for row in rows {
        let found = row.text(1);
        match labels.get_mut(row.number::<usize>(0)?) {
            Some(label) if *label == found || *label == describe(&found) => *label = found,
            _ => return Ok(None),
        }
    }
    Ok(Some(labels))
}

/// The value of a column that has only the label at `index`.
fn number_of(index: usize, column: &Column) -> u64 {
    if column.ty.base == Base::Set { 1 << (index % 64) } else { index as u64 + 1 }
}

/// A label as `SHOW CREATE TABLE` has it.
fn describe(label: &str) -> String {
    label.replace(|character: char| character.len_utf8() == 4, "?")
}
