//! How far the snapshot has read in its current table. The history has the tables that are not complete.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Result, WarningKind};
use highwater_connect_capture::snapshot::{Bound, Edge};
use serde::{Deserialize, Serialize};

use super::order::{self, Order};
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
    /// Whether exactly the rows up to the bound are sent.
    is_exact: bool,
}

impl Progress {
    pub fn new(is_repeat: bool) -> Self {
        Self { is_repeat, ..Self::default() }
    }

    pub fn is_in(&self, table: &TableName) -> bool {
        self.cursor.as_ref().is_some_and(|cursor| cursor.table == *table)
    }

    pub fn bound(&self) -> Option<&Bound> {
        self.cursor.as_ref()?.bound.as_ref()
    }

    /// What the next row begins.
    pub fn next_edge(&self) -> Option<Edge> {
        self.cursor.is_none().then_some(if self.has_rows { Edge::Table } else { Edge::Snapshot })
    }

    /// Prepares to read a table, from the cursor if that is valid in this order.
    pub fn enter(&mut self, table: &TableName, order: &Order, shared: &Shared) {
        if let Some(left) = self.cursor.take_if(|cursor| cursor.table != *table) {
            self.is_repeat |= shared.history.unread().contains(&left.table);
        }

        if let Some(cursor) = &mut self.cursor
            && !cursor.bound.as_ref().is_some_and(|bound| order.accepts(bound))
        {
            cursor.bound = None;
            cursor.is_exact = false;
            warn_of_repeats(table, "starts over, because the table has no key or DDL has changed it", shared);
        }
    }

    pub fn advance(&mut self, table: &TableName, bound: Option<Bound>) {
        let is_exact = self.cursor.as_ref().is_none_or(|cursor| cursor.is_exact);
        self.cursor = Some(Cursor { table: table.clone(), bound, is_exact });
        self.has_rows = true;
    }

    pub fn leave_table(&mut self) {
        self.cursor = None;
    }

    /// DDL may change the order of the current table, or put another table in its place.
    pub fn handle_change(&mut self, change: &Change) {
        if let Some(cursor) = self.cursor.as_mut().filter(|cursor| tables_of(change).contains(&&cursor.table)) {
            cursor.is_exact = false;
            if matches!(change, Change::Renamed { .. } | Change::Dropped(_)) {
                cursor.bound = None;
            }
        }
    }

    /// Whether all rows of a table are still to be read, so that none of its changes is needed.
    pub fn awaits(&self, table: &TableName, shared: &Shared) -> bool {
        self.may_drop_changes(table, shared) && !self.is_in(table)
    }

    /// Whether the topic may have this row, so that its change must be sent.
    pub async fn has_sent(&self, table: &Table, row: &[Value], shared: &mut Shared) -> Result<bool> {
        if !self.may_drop_changes(&table.name, shared) {
            return Ok(true);
        }
        let Some(cursor) = self.cursor.as_ref().filter(|cursor| cursor.table == table.name) else { return Ok(false) };

        if let Some(bound) = cursor.bound.as_ref().filter(|_| cursor.is_exact)
            && let Some(ordering) = order::compare(table, row, bound, &mut shared.connection).await?
        {
            return Ok(ordering.is_le());
        }
        warn_of_repeats(&table.name, "cannot determine whether a changed row is read already", shared);
        Ok(true)
    }

    fn may_drop_changes(&self, table: &TableName, shared: &Shared) -> bool {
        !self.is_repeat && shared.history.unread().contains(table)
    }
}

pub fn warn_of_repeats(table: &TableName, reason: &str, shared: &Shared) {
    let message = format_args!("The snapshot of {table} {reason}. Nothing is lost, but rows may be sent twice.");
    shared.context.warnings.raise(WarningKind::WeakDelivery, &table.to_string(), message);
}
