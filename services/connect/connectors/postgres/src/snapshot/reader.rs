//! Selects a table's rows and turns them into records, for slices and chunks alike.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Data, Record, Result};
use highwater_connect_capture::StreamedRows;
use highwater_connect_capture::snapshot::Bound;
use highwater_connect_net::postgres::quote;

use super::order::{Order, Range};
use crate::catalog::Listed;
use crate::connection::{Connection, malformed};
use crate::envelope::Provenance;
use crate::pgoutput::{Cell, Fields};
use crate::shape::Shape;
use crate::table::{Description, Table};
use crate::task::Shared;

/// The factor by which the search for an unsent row grows.
const SEARCH_GROWTH: usize = 16;

/// The published part of a table, as one view has it.
pub struct Reader {
    pub listed: Listed,
    pub table: Table,
    pub order: Order,
    /// Whether the publication lists the columns.
    pub has_column_list: bool,
    row_filter: Option<String>,
}

impl Reader {
    pub async fn new(listed: &Listed, shape: &Shape, connection: &mut Connection, shared: &Shared) -> Result<Self> {
        let restriction = shared.publications.restriction(connection, &listed.schema, &listed.name).await?;
        let relation = shape.relation(|name| restriction.columns.as_ref().is_none_or(|names| names.contains(name)));
        let description = Description::read(connection, &shared.settings, &relation).await?;
        let table = Table::new(&relation, description, shared);

        Ok(Self {
            listed: listed.clone(),
            order: Order::of(&table),
            table,
            has_column_list: restriction.columns.is_some(),
            row_filter: restriction.rows,
        })
    }

    /// The query for a range. Each row has its place, and then its columns.
    pub fn query<'a>(&'a self, mut range: Range<'a>) -> String {
        range.filters.extend(&self.row_filter);
        self.order.query(&self.listed, &self.columns(), &range)
    }

    /// The `r` record of a row of [`Self::query`].
    pub fn record(&mut self, row: &[u8], at: &Provenance, shared: &Shared) -> Result<Record> {
        let cells = self.cells(row)?;
        let (key, after) = self.table.new_row(&cells)?;

        let mut record = shared.envelopes.change(&self.table, "r", key, [Value::Null, after], at, Value::Null);
        record.headers.extend(self.table.row_headers(&cells));
        Ok(record)
    }

    pub fn truncation(&self, at: &Provenance, shared: &Shared) -> Record {
        shared.envelopes.change(&self.table, "t", Data::NULL, [Value::Null, Value::Null], at, Value::Null)
    }

    /// Whether the stream sends the insert of a row of [`Self::query`].
    pub fn is_streamed(&self, row: &[u8], streamed: &StreamedRows) -> Result<bool> {
        Ok(streamed.has_table(&self.table.id) && self.table.is_streamed(&self.cells(row)?, streamed))
    }

    /// Whether the table has a row up to `last` that is not streamed. The search needs no order, so it sorts nothing.
    pub async fn has_unsent_row(
        &self,
        last: Option<&Bound>,
        connection: &mut Connection,
        streamed: &StreamedRows,
    ) -> Result<bool> {
        let columns = if streamed.has_table(&self.table.id) { self.columns() } else { String::new() };
        let mut rows_max = 1;
        loop {
            let range = Range { after: None, last, filters: self.row_filter.iter().collect(), rows_max };
            connection.submit(&self.order.unsorted_query(&self.listed, &columns, &range)).await?;

            let mut rows = 0;
            let mut is_found = false;
            loop {
                match connection.input.next().await? {
                    (b'D', row) => {
                        rows += 1;
                        is_found |= !self.is_streamed(&row, streamed)?;
                    }
                    (b'Z', _) => break,
                    _ => {}
                }
            }

            if is_found || rows < rows_max {
                return Ok(is_found);
            }
            rows_max *= SEARCH_GROWTH;
        }
    }

    /// The columns of a query, each after a comma, with NULL for those that are not needed.
    fn columns(&self) -> String {
        let mut columns = String::new();
        for (index, column) in self.table.relation.columns.iter().enumerate() {
            if self.table.uses(index) || self.table.identifies_rows(index) {
                columns += &format!(", {}", quote(&column.name));
            } else {
                columns += ", NULL";
            }
        }
        columns
    }

    /// A row without its place.
    fn cells<'a>(&self, row: &'a [u8]) -> Result<Vec<Cell<'a>>> {
        let mut cells = Fields(row).data_row()?;
        if cells.len() != self.order.width() + self.table.relation.columns.len() {
            return Err(malformed("a row does not fit its table"));
        }

        cells.drain(..self.order.width());
        Ok(cells)
    }
}
