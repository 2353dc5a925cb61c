//! Reads table definitions from the server, without a lock.
//!
//! The server has only the current definition. It holds for an earlier place in the binlog if no DDL since then has
//! changed the table, which is checked by reading ahead.

use std::collections::BTreeMap;

use highwater_connect_api::{Error, Result};

use crate::binlog::{Binlog, Content, OpenError, Statement, Step};
use crate::connection::{Connection, DENIED, MISSING, quote_table};
use crate::ddl;
use crate::history::tables_of;
use crate::labels;
use crate::offset::Checkpoint;
use crate::schema::{Catalog, Change, Session, TableDefinition, TableName};
use crate::server::Server;
use crate::settings::SnapshotMode;
use crate::shared::{Shared, session};

/// A table as `SHOW CREATE TABLE` has it.
pub struct Shown {
    pub ddl: String,
    pub definition: TableDefinition,
}

/// Adds the definitions that the history lacks and that hold at the checkpoint. Returns their DDL.
///
/// No other replication connection of the task may be open.
pub async fn adopt(shared: &mut Shared, at: &Checkpoint) -> std::result::Result<Vec<(TableName, String)>, OpenError> {
    let is_first = shared.history.catalog().databases().next().is_none();
    let sql = "SELECT schema_name, default_character_set_name FROM information_schema.schemata";
    let rows = shared.connection.query(sql).await?;
    let mut databases: BTreeMap<_, _> = rows.iter().map(|row| (row.text(0), row.text(1))).collect();
    for (known, _) in shared.history.catalog().databases() {
        databases.remove(known);
    }

    let mut tables = show_missing(shared).await?;
    if shared.streams() {
        remove_changed(shared, at, &mut tables, &mut databases).await?;
    }

    for (name, charset) in databases {
        shared.history.define_database(&name, &charset);
    }
    let mut statements = Vec::new();
    for (name, shown) in tables {
        if !is_first && shared.history.catalog().table(&name).is_none() {
            shared.note_late_table(&name);
        }
        if shared.history.catalog().table(&name).is_none_or(|known| !known.has_same_columns(&shown.definition)) {
            shared.history.define(&name, shown.definition);
            shared.note_excluded_names(&name);
            statements.push((name, shown.ddl));
        }
    }
    labels::verify(shared).await?;
    shared.history.has_searched = true;
    Ok(statements)
}

/// The table whose definition a `CREATE TABLE ... LIKE` gives to a table that is or may become captured.
pub fn model_of(statement: &Statement, shared: &Shared) -> Option<TableName> {
    let parsed = ddl::parse(&statement.sql, &session(&shared.server, statement)).ok()?;
    let ddl::Statement::CreateTable { name, if_absent, content: Ok(ddl::Content::Like(model)) } = parsed else {
        return None;
    };

    let has_no_effect = if_absent && shared.history.catalog().table(&name).is_some();
    (shared.settings.captures_database(&name.database) && !has_no_effect).then_some(model)
}

pub async fn show(connection: &mut Connection, server: &Server, name: &TableName) -> Result<Shown> {
    parse(&show_text(connection, name).await?, server, name)
}

pub async fn show_text(connection: &mut Connection, name: &TableName) -> Result<Vec<u8>> {
    let row = connection.query_one(&format!("SHOW CREATE TABLE {}", quote_table(name))).await?;
    Ok(row.bytes(1).unwrap_or_default().to_vec())
}

pub fn parse(ddl: &[u8], server: &Server, name: &TableName) -> Result<Shown> {
    let mut catalog = Catalog::default();
    catalog.apply(ddl, &Session::of_show_create(server.dialect, &name.database), &|_| true)?;
    let mut definition = catalog.table(name).cloned().ok_or_else(|| {
        Error::config(format_args!("{name} is not an ordinary table")).with_remedy("Add it to table.exclude.list.")
    })?;
    for column in &mut definition.columns {
        column.has_unverified_labels = labels::has_doubtful(column);
    }
    Ok(Shown { ddl: String::from_utf8_lossy(ddl).into_owned(), definition })
}

/// Other tables of the captured databases are read too, since a migration may rename them to captured ones.
async fn show_missing(shared: &mut Shared) -> Result<BTreeMap<TableName, Shown>> {
    let is_recovery = shared.settings.snapshot_mode == SnapshotMode::Recovery;

    // A definition could not be followed in a database whose DDL the binlog lacks.
    let mut sought = shared.history.sought().clone();
    sought.retain(|name| !shared.server.filter.omits(&name.database));

    let mut tables = BTreeMap::new();
    for name in shared.list_tables().await? {
        let is_needed = shared.settings.decodes(&name);
        let is_wanted = is_needed || shared.settings.captures_database(&name.database) || sought.contains(&name);
        if !is_wanted || (shared.history.catalog().table(&name).is_some() && !is_recovery) {
            continue;
        }

        let ddl = match show_text(&mut shared.connection, &name).await {
            Err(_) if shared.connection.has_failed_with(MISSING) => continue,
            Err(_) if shared.connection.has_failed_with(DENIED) && !is_needed => continue,
            ddl => ddl?,
        };
        let shown = parse(&ddl, &shared.server, &name);
        if is_needed || shown.is_ok() {
            tables.insert(name, shown?);
        }
    }
    Ok(tables)
}

/// Removes the tables and databases that DDL after the checkpoint has changed.
async fn remove_changed(
    shared: &mut Shared,
    since: &Checkpoint,
    tables: &mut BTreeMap<TableName, Shown>,
    databases: &mut BTreeMap<String, String>,
) -> std::result::Result<(), OpenError> {
    let end = shared.binlog_end().await?;
    let mut binlog = Binlog::open(shared, since).await?;
    while let Some(step) = binlog.next_before(&end).await? {
        let Step::Content(Content::Statement(statement), _) = step else { continue };
        let session = session(&shared.server, &statement);
        if ddl::parse(&statement.sql, &session).is_err() {
            tables.retain(|name, _| !ddl::may_name(&statement.sql, name));
        }
        for change in Catalog::default().apply(&statement.sql, &session, &|_| false)? {
            if let Change::Database(name) = &change {
                databases.remove(name);
            } else if !matches!(
                change,
                Change::Truncated(_)
                    | Change::RowsChanged(_)
                    | Change::ColumnRenamed(..)
                    | Change::Rekeyed(_)
                    | Change::RowsRemoved(_)
            ) {
                for name in tables_of(&change) {
                    tables.remove(name);
                }
            }
        }
    }
    Ok(())
}
