//! Makes a view of MySQL exact without a lock.
//!
//! The view includes all that had committed before it began, and nothing after the binlog's end that is read next.
//! The transactions in between are *uncertain*. The stream passes them before a row is read, and the last image of each
//! row that they change replaces the version in the view. The stream has sent any row that the view lacks.
//!
//! A table is *unresolved* if that is impossible, as without a key or a [`Recount`]. The slice then ends before it.

use std::collections::BTreeMap;

use highwater_connect_api::model::Value;

use super::recount::Recount;
use crate::gtid::Gtid;
use crate::offset::{Checkpoint, Position};
use crate::schema::TableName;
use crate::table::Table;

/// Bounds the memory. It counts the size of the rows in the binlog.
const BYTES_MAX: usize = 8 << 20;

/// The effects of the uncertain transactions on the tables of a slice.
pub struct Overlay {
    /// What the view is known to include. With a recount, that is the earlier view.
    committed: Checkpoint,
    has_reached_uncertain: bool,
    /// An unresolved table is absent.
    tables: BTreeMap<TableName, ChangedRows>,
    bytes: usize,
    /// Takes the changes instead, if the slice has two views of one table.
    pub recount: Option<Recount>,
}

/// The last images of one table's rows, by their ids. A row that is deleted has none.
#[derive(Default)]
pub struct ChangedRows(BTreeMap<String, Option<Vec<Value>>>);

impl Overlay {
    pub fn new(committed: Checkpoint, tables: &[TableName], recount: Option<Recount>) -> Self {
        let tables = tables.iter().map(|name| (name.clone(), ChangedRows::default())).collect();
        Self { committed, has_reached_uncertain: false, tables, bytes: 0, recount }
    }

    /// Takes the start of a transaction. `position` is after its first event.
    pub fn handle_begin(&mut self, gtid: Option<&Gtid>, position: &Position) {
        self.has_reached_uncertain |= !self.committed.includes(gtid, position);
        if let Some(recount) = &mut self.recount {
            recount.handle_begin(gtid, position);
        }
    }

    /// Whether the view may lack the transaction that the stream is in.
    pub fn has_reached_uncertain(&self) -> bool {
        self.has_reached_uncertain
    }

    /// Takes the images before and after a change, which had `bytes` in the binlog.
    pub fn handle_row(&mut self, table: &Table, images: &[Option<Vec<Value>>; 2], bytes: usize) {
        let Some(rows) = self.tables.get_mut(&table.name).filter(|_| self.has_reached_uncertain) else { return };
        if (table.primary_key.is_empty() && self.recount.is_none()) || self.bytes + bytes > BYTES_MAX {
            return self.handle_unknown_change(&table.name);
        }

        self.bytes += bytes;
        if let Some(recount) = &mut self.recount {
            return recount.handle_row(table, images);
        }

        let [before, after] = images;
        if let Some(row) = before {
            rows.0.insert(table.row_id(row), None);
        }
        if let Some(row) = after {
            rows.0.insert(table.row_id(row), Some(row.clone()));
        }
    }

    /// Takes a change that cannot be attributed to rows.
    pub fn handle_unknown_change(&mut self, table: &TableName) {
        if self.has_reached_uncertain {
            self.tables.remove(table);
        }
    }

    /// The changed rows of each table that is not unresolved.
    pub fn into_tables(self) -> BTreeMap<TableName, ChangedRows> {
        self.tables
    }
}

impl ChangedRows {
    /// Whether a row of the view is deleted at the slice's position.
    pub fn is_deleted(&self, table: &Table, row: &[Value]) -> bool {
        self.0.get(&table.row_id(row)).is_some_and(Option::is_none)
    }

    /// A row of the view as it is at the slice's position; `None` if it is deleted there.
    pub fn correct(&mut self, table: &Table, row: Vec<Value>) -> Option<Vec<Value>> {
        if self.0.is_empty() {
            return Some(row);
        }
        self.0.remove(&table.row_id(&row)).unwrap_or(Some(row))
    }
}
