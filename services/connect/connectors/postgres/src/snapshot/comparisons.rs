//! Compares changed rows with the snapshot's bounds. Only the server knows collations and hashes.
//!
//! With a round trip for each change, the stream of a busy table would never catch up with the next slice. So a query
//! also compares the table's rows in the messages that have arrived and are not handled yet.

use std::collections::BTreeMap;

use highwater_connect_api::Result;
use highwater_connect_capture::snapshot::Bound;

use super::Order;
use crate::connection::{Backlog, Connection};
use crate::pgoutput::{Cell, Change, Event, fill_unchanged};
use crate::table::Table;

/// Each row is a column of the result, which may have 1,664.
const ROWS_MAX: usize = 500;

/// Whether each SQL condition holds; `None` if a migration has made one of its values invalid.
pub type Outcomes = BTreeMap<String, Option<bool>>;

/// Compares the rows of one change.
pub struct Comparisons<'a> {
    pub outcomes: &'a mut Outcomes,
    /// The messages after the change.
    pub backlog: Backlog<'a>,
}

impl Comparisons<'_> {
    /// Whether a row is at or before `bound`, unless a migration has made them incomparable.
    pub async fn is_within(
        &mut self,
        table: &Table,
        row: &[Cell<'_>],
        bound: &Bound,
        connection: &mut Connection,
    ) -> Result<Option<bool>> {
        let Some(order) = Order::of_bound(table, bound).filter(|order| order.places_changes_of(table)) else {
            return Ok(None);
        };
        if let Some(ordering) = order.compare_numbers(row, bound) {
            return Ok(Some(ordering.is_le()));
        }

        let own = order.row_up_to(row, bound);
        if let Some(outcome) = self.outcomes.get(&own) {
            return Ok(*outcome);
        }

        let mut conditions = vec![own.clone()];
        conditions.extend(self.next_rows(table).iter().map(|row| order.row_up_to(row, bound)));
        let mut result = connection.evaluate(&conditions).await?;
        if result.is_none() && order.accepts(bound, connection).await? {
            // The invalid value may be that of another row.
            conditions.truncate(1);
            result = connection.evaluate(&conditions).await?;
        }

        for (index, condition) in conditions.into_iter().enumerate() {
            self.outcomes.insert(condition, result.as_ref().map(|row| row.is_true(index)));
        }
        Ok(self.outcomes[&own])
    }

    /// The old and new rows of a table in the backlog, until its columns change.
    fn next_rows(&self, table: &Table) -> Vec<Vec<Cell<'_>>> {
        let oid = table.relation.oid;
        let mut rows = Vec::new();
        for event in self.backlog.copy_data().map_while(|message| Event::parse(message).ok()) {
            match event {
                _ if rows.len() >= ROWS_MAX => break,
                Event::Relation(relation) if relation.oid == oid && relation != table.relation => break,
                Event::Change(_, Change::Insert { table, new }) if table == oid => rows.push(new),
                Event::Change(_, Change::Delete { table, old }) if table == oid => rows.push(old),
                Event::Change(_, Change::Update { table, old, mut new }) if table == oid => {
                    fill_unchanged(&mut new, old.as_deref().unwrap_or_default());
                    rows.extend(old);
                    rows.push(new);
                }
                _ => {}
            }
        }
        rows.retain(|row| table.check_width(row).is_ok());
        rows
    }
}
