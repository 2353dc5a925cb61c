//! Keeps the first snapshot from sending a row whose insert the stream has sent.
//!
//! Such a row counts as read. DDL that changes its values leads to a repair, as it does for any row that is read, so
//! only a new name of its table or a new key makes the snapshot send it.

use highwater_connect_api::Result;
use highwater_connect_api::model::Value;
use highwater_connect_capture::StreamedRows;

use crate::online_migration::is_migrated;
use crate::schema::{Base, Change, Column, ColumnType, TableDefinition, TableName};
use crate::shared::Shared;
use crate::table::Table;

/// The primary keys of the tables that have streamed rows, before a statement.
pub struct Keys(Vec<(TableName, Vec<Column>)>);

impl Keys {
    pub fn of(shared: &Shared) -> Self {
        let tables = shared.history.unread().iter().filter(|name| shared.streamed.has_table(&name.to_string()));
        let key = |name: &TableName| shared.history.catalog().table(name).map(key_columns).unwrap_or_default();
        Self(tables.map(|name| (name.clone(), key(name))).collect())
    }

    /// Forgets the rows that the statement has removed, or that now have other ids.
    pub fn follow(self, changes: &[Change], shared: &mut Shared) -> Result<()> {
        for (name, old_key) in self.0 {
            let is_emptied =
                changes.contains(&Change::Truncated(name.clone())) || changes.contains(&Change::Dropped(name.clone()));
            let new_name = new_name(&name, changes);
            let new_key = shared.history.catalog().table(&name).map(key_columns);
            if !is_emptied && new_name.is_none() && new_key.is_some_and(|key| gives_same_ids(&old_key, &key)) {
                continue;
            }

            let holder = new_name.unwrap_or(&name);
            if !is_emptied && shared.settings.snapshots(holder) {
                shared.incremental.check_repeat(&holder.to_string(), "its name or its key has changed")?;
            }
            shared.streamed.forget(&name.to_string());
        }
        Ok(())
    }
}

/// Takes the images before and after a change that is sent for an unread table.
pub fn track(table: &Table, [before, after]: &[Option<Vec<Value>>; 2], shared: &mut Shared) -> Result<()> {
    if table.primary_key.is_empty() {
        return Ok(());
    }

    let Shared { streamed, settings, .. } = shared;
    let name = &table.qualified_name;
    if let Some(old) = before
        && after.as_ref().is_none_or(|new| table.row_id(new) != table.row_id(old))
    {
        for id in ids(table, old) {
            streamed.remove(name, &id);
        }
    }

    let created = after.as_ref().filter(|new| match before {
        Some(old) => !table.has_same_key(old, new) && !settings.common.skips("u"),
        None => !settings.common.skips("c"),
    });
    created.map_or(Ok(()), |row| streamed.insert(name, name, &id(table, row)))
}

/// Whether the stream has sent a row's insert.
pub fn is_streamed(table: &Table, row: &[Value], streamed: &StreamedRows) -> bool {
    let name = &table.qualified_name;
    streamed.has_table(name) && ids(table, row).iter().any(|id| streamed.contains(name, id))
}

/// A row's id, which does not depend on the sizes of integers.
fn id(table: &Table, row: &[Value]) -> String {
    let widened = |index: &usize| match &row[*index] {
        Value::Int8(number) => Value::Int64((*number).into()),
        Value::Int16(number) => Value::Int64((*number).into()),
        Value::Int32(number) => Value::Int64((*number).into()),
        value => value.clone(),
    };
    format!("{:?}", table.primary_key.iter().map(widened).collect::<Vec<_>>())
}

/// A row's id, and the one that the offsets of earlier versions have.
fn ids(table: &Table, row: &[Value]) -> [String; 2] {
    [id(table, row), table.row_id(row)]
}

fn key_columns(table: &TableDefinition) -> Vec<Column> {
    table.primary_key().into_iter().map(|index| table.columns[index].clone()).collect()
}

/// The name to which a statement moves a table's rows. An online migration leaves them under the same one.
fn new_name<'a>(name: &TableName, changes: &'a [Change]) -> Option<&'a TableName> {
    let target = |change: &'a Change| {
        let Change::Renamed { from, to } = change else { return None };
        (from == name).then_some(to)
    };
    changes.iter().find_map(target).filter(|_| !is_migrated(name, changes))
}

fn gives_same_ids(old_key: &[Column], new_key: &[Column]) -> bool {
    let is_integer = |ty: &ColumnType| (Base::TinyInt..=Base::BigInt).contains(&ty.base);
    let is_alike = |(old, new): (&Column, &Column)| {
        let are_integers = is_integer(&old.ty) && is_integer(&new.ty);
        let are_texts = old.ty.base.is_text() && new.ty.base.is_text();
        old.id == new.id && (old.ty == new.ty || are_integers || are_texts)
    };
    old_key.len() == new_key.len() && old_key.iter().zip(new_key).all(is_alike)
}
