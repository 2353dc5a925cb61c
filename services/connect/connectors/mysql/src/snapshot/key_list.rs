//! Spares an incremental snapshot a sort of the table for each chunk, if the index has no usable order.
//!
//! One query lists the next keys, and each chunk looks up some of them. A row that gets its key after that query is
//! not listed, but the stream sends it.

use std::collections::VecDeque;

use highwater_connect_api::Result;
use highwater_connect_capture::snapshot::Bound;

use super::order::Access;
use super::{Cells, Order, Query, row_bytes};
use crate::connection::Connection;
use crate::table::Table;

const KEYS_MAX: usize = 1_000_000;
const BYTES_MAX: usize = 64 << 20;
/// With many more alternatives in a condition, the optimizer gives up the index.
const LOOKUPS_MAX: usize = 1024;

/// The next keys of the table that is being read.
#[derive(Default)]
pub struct KeyList {
    table: String,
    /// The place that the keys follow.
    after: Option<Bound>,
    keys: VecDeque<Cells>,
    /// Whether the table has rows after the last key.
    has_more: bool,
}

impl KeyList {
    /// Makes the list start after a bound, with the keys of rows that meet `condition`.
    pub async fn seek(
        &mut self,
        connection: Connection,
        table: &Table,
        order: &Order,
        after: Option<&Bound>,
        condition: &str,
    ) -> Result<Connection> {
        let is_same_table = self.table == table.qualified_name;
        if order.access != Access::Lookup || (is_same_table && after.is_some_and(|after| self.skip_to(after, order))) {
            return Ok(connection);
        }

        *self = Self::default();
        let sql = order.select_with(Vec::new(), table, after, Some(condition), Some(KEYS_MAX))?;
        let connection = self.fill(Query::start(connection, sql, Some(KEYS_MAX))).await?;
        self.table.clone_from(&table.qualified_name);
        self.after = after.cloned();
        Ok(connection)
    }

    /// The condition for the next chunk's keys, and the last of them if the table goes on.
    pub fn next_lookup(&self, order: &Order, rows_max: usize) -> Result<(String, Option<Bound>)> {
        if order.access != Access::Lookup {
            return Ok(("TRUE".to_owned(), None));
        }

        let keys = self.keys.iter().take(rows_max.min(LOOKUPS_MAX));
        let mut bounds: Vec<_> = keys.filter_map(|key| order.bound(key)).collect();
        let mut condition = "FALSE".to_owned();
        for bound in &bounds {
            condition += &format!(" OR {}", order.at(bound)?);
        }

        let goes_on = self.has_more || bounds.len() < self.keys.len();
        Ok((condition, bounds.pop().filter(|_| goes_on)))
    }

    /// Drops the keys up to a bound. Returns whether the list has those that follow it.
    fn skip_to(&mut self, bound: &Bound, order: &Order) -> bool {
        while self.after.as_ref() != Some(bound) {
            let Some(key) = self.keys.pop_front() else { return false };
            self.after = order.bound(&key);
        }
        !self.keys.is_empty()
    }

    async fn fill(&mut self, mut query: Query) -> Result<Connection> {
        let mut bytes = 0;
        loop {
            let page = query.next().await?;
            if bytes < BYTES_MAX {
                bytes += page.rows.iter().map(row_bytes).sum::<usize>();
                self.keys.extend(page.rows);
                self.has_more = !page.is_last;
            }
            if let Some(connection) = page.connection {
                return Ok(connection);
            }
        }
    }
}
