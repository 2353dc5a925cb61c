//! How far the snapshot has read in its current table. The history has the tables that are not complete.

use highwater_connect_api::Result;
use highwater_connect_capture::snapshot::{Bound, Edge};
use serde::{Deserialize, Serialize};

use super::checksum::Checksum;
use super::{Cells, Order};
use crate::history::tables_of;
use crate::schema::{Change, TableName};
use crate::shared::Shared;
use crate::table::Table;

/// The part of the offset that describes the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Progress {
    /// Whether the topics may have rows from before. No change is dropped then, since it may delete such a row.
    is_repeat: bool,
    has_rows: bool,
    cursor: Option<Cursor>,
}

/// A table of which some rows are sent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Cursor {
    table: TableName,
    /// The key of the last row. Without one, the table is read from its start.
    bound: Option<Bound>,
    /// The rows that are sent of a table without a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    checksum: Option<Checksum>,
}

impl Progress {
    pub fn new(is_repeat: bool) -> Self {
        Self { is_repeat, ..Self::default() }
    }

    pub fn is_repeat(&self) -> bool {
        self.is_repeat
    }

    pub fn is_in(&self, table: &TableName) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.table == *table)
    }

    pub fn bound(&self) -> Option<&Bound> {
        self.cursor.as_ref()?.bound.as_ref()
    }

    pub fn checksum(&self) -> Option<Checksum> {
        self.cursor.as_ref()?.checksum
    }

    /// What the next row begins.
    pub fn next_edge(&self) -> Option<Edge> {
        self.cursor.is_none().then_some(if self.has_rows { Edge::Table } else { Edge::Snapshot })
    }

    /// Prepares to read a table, from the cursor if that is valid in this order.
    pub fn enter(&mut self, table: &Table, order: &Order, shared: &mut Shared) -> Result<()> {
        if let Some(left) = self.cursor.take_if(|cursor| cursor.table != table.name) {
            shared.history.note_record(&left.table);
        }
        let Some(cursor) = &self.cursor else {
            if !table.has_record_key() && shared.history.has_records(&table.name) {
                note_duplicates(&table.name, shared);
            }
            return Ok(());
        };

        let can_continue = match &cursor.bound {
            Some(bound) => order.accepts(bound),
            None => cursor.checksum.is_some() && table.primary_key.is_empty(),
        };
        if can_continue { Ok(()) } else { self.start_over(table, shared) }
    }

    /// Moves the cursor back to the start of its table.
    pub fn start_over(&mut self, table: &Table, shared: &mut Shared) -> Result<()> {
        let name = &table.name;
        let has_gained_key = self.checksum().is_some() && !table.primary_key.is_empty();
        if table.has_record_key() && !has_gained_key {
            shared.incremental.check_repeat(&table.qualified_name, "it cannot continue after the last row")?;
        } else {
            note_duplicates(name, shared);
        }

        let checksum = table.primary_key.is_empty().then(Checksum::default);
        self.cursor = Some(Cursor { table: name.clone(), bound: None, checksum });
        Ok(())
    }

    /// Moves the cursor past rows that are sent.
    pub fn advance(&mut self, table: &TableName, order: &Order, rows: &[Cells]) {
        let bound = rows.last().and_then(|row| order.bound(row));
        let mut checksum = bound.is_none().then(|| self.checksum().unwrap_or_default());
        if let Some(checksum) = &mut checksum {
            checksum.add(rows);
        }

        self.cursor = Some(Cursor { table: table.clone(), bound, checksum });
        self.has_rows = true;
    }

    pub fn leave_table(&mut self) {
        self.cursor = None;
    }

    /// DDL may empty the current table, or put another table in its place.
    pub fn handle_change(&mut self, change: &Change) {
        let Some(cursor) = self.cursor.as_mut().filter(|cursor| tables_of(change).contains(&&cursor.table)) else {
            return;
        };
        if matches!(change, Change::Renamed { .. } | Change::Dropped(_)) {
            cursor.bound = None;
        } else if let (Change::Truncated(_), Some(checksum)) = (change, &mut cursor.checksum) {
            *checksum = Checksum::default();
        }
    }

    /// Whether all rows of a table are still to be read, and its topic has none.
    pub fn awaits(&self, table: &TableName, shared: &Shared) -> bool {
        self.has_sent_no_change(table, shared) && !self.is_in(table)
    }

    /// Whether a table's changes are left to a later view. Without a primary key, nobody could tell that a row of the
    /// snapshot is one that the stream has sent.
    pub fn drops_changes(&self, table: &Table, shared: &Shared) -> bool {
        table.primary_key.is_empty()
            && self.has_sent_no_change(&table.name, shared)
            && (!self.is_in(&table.name) || self.checksum().is_some())
    }

    fn has_sent_no_change(&self, table: &TableName, shared: &Shared) -> bool {
        !self.is_repeat && shared.history.unread().contains(table) && !shared.history.has_records(table)
    }
}

fn note_duplicates(table: &TableName, shared: &mut Shared) {
    shared.incremental.note_extra_rows(&table.to_string(), "its snapshot has sent rows without a key again");
}
