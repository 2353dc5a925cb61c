//! Makes a view of a busy table without a key exact, by means of an earlier view.
//!
//! Such a table is a multiset, so a row in the view does not show whether an uncertain insert of it is included. But
//! the row's count at the slice's position is its count in the earlier view plus the changes since, provided that no
//! transaction that is uncertain for the earlier view has changed an equal row. This costs a second scan.

use std::collections::BTreeMap;

use highwater_connect_api::model::Value;

use super::Cells;
use crate::gtid::Gtid;
use crate::offset::{Checkpoint, Position};
use crate::schema::Base;
use crate::table::Table;

/// Follows the stream from the first transaction that the earlier view may lack to the slice's position.
pub struct Recount {
    /// The earlier view includes nothing after this.
    earlier_end: Position,
    /// What the slice's view is known to include.
    committed: Checkpoint,
    /// That of the current transaction.
    uncertainty: Uncertainty,
    rows: BTreeMap<String, Row>,
}

/// How often each row that is uncertain in the slice's view is still to be sent.
#[derive(Default)]
pub struct RowCounts(BTreeMap<String, Row>);

struct Row {
    values: Vec<Value>,
    count: isize,
    uncertainty: Uncertainty,
}

/// The views that may or may not include a change.
#[derive(Default)]
struct Uncertainty {
    in_earlier: bool,
    in_slice: bool,
}

impl Recount {
    pub fn new(earlier_end: Position, committed: Checkpoint) -> Self {
        Self { earlier_end, committed, uncertainty: Uncertainty::default(), rows: BTreeMap::new() }
    }

    /// Takes the start of a transaction. `position` is after its first event.
    pub fn handle_begin(&mut self, gtid: Option<&Gtid>, position: &Position) {
        self.uncertainty.in_earlier = self.earlier_end.has_reached(position);
        self.uncertainty.in_slice = !self.committed.includes(gtid, position);
    }

    /// Takes the images before and after a change.
    pub fn handle_row(&mut self, table: &Table, [before, after]: &[Option<Vec<Value>>; 2]) {
        // Only excluded columns have changed.
        if before == after {
            return;
        }

        for (image, difference) in [(before, -1), (after, 1)] {
            let Some(values) = image else { continue };
            let unchanged = || Row { values: values.clone(), count: 0, uncertainty: Uncertainty::default() };
            let row = self.rows.entry(id_of(table, values)).or_insert_with(unchanged);
            row.count += difference;
            row.uncertainty.in_earlier |= self.uncertainty.in_earlier;
            row.uncertainty.in_slice |= self.uncertainty.in_slice;
        }
    }

    /// The counts, to which the earlier view is still to be added. `None` if a row is uncertain in both views.
    pub fn finish(mut self) -> Option<RowCounts> {
        self.rows.retain(|_, row| row.uncertainty.in_slice);
        self.rows.values().all(|row| !row.uncertainty.in_earlier).then_some(RowCounts(self.rows))
    }
}

impl RowCounts {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts rows of the earlier view.
    pub fn add(&mut self, table: &Table, rows: Vec<Cells>) {
        for cells in rows {
            if let Some(row) = self.find(table, cells) {
                row.count += 1;
            }
        }
    }

    /// Removes the rows of the slice's view that exceed their counts.
    pub fn remove_surplus(&mut self, table: &Table, rows: &mut Vec<Cells>) {
        if self.is_empty() {
            return;
        }
        rows.retain(|cells| {
            let Some(row) = self.find(table, cells.clone()) else { return true };
            row.count -= 1;
            row.count >= 0
        });
    }

    /// The rows that the slice's view lacks, once all of it is read.
    pub fn take_missing(&mut self) -> Vec<Vec<Value>> {
        let rows = std::mem::take(&mut self.0).into_values();
        rows.flat_map(|row| std::iter::repeat_n(row.values, row.count.max(0).cast_unsigned())).collect()
    }

    /// A row that cannot be converted is reported when it is sent.
    fn find(&mut self, table: &Table, cells: Cells) -> Option<&mut Row> {
        self.0.get_mut(&id_of(table, &table.row_type.snapshot_row(cells).ok()?))
    }
}

/// A text that equal rows share. A query and the binlog give the same JSON with different spaces and escapes.
fn id_of(table: &Table, values: &[Value]) -> String {
    let mut values = values.to_vec();
    for (value, column) in values.iter_mut().zip(&table.definition.columns) {
        if let (Value::String(text), Base::Json) = (value, column.ty.base)
            && let Ok(document) = serde_json::from_str::<serde_json::Value>(text)
        {
            *text = document.to_string();
        }
    }
    format!("{values:?}")
}
