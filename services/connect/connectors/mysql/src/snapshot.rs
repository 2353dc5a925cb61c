//! The snapshot: reads the existing rows of the captured tables, in slices between which the stream catches up.
//!
//! A *slice* is one database transaction, and its *view* is its MVCC snapshot with a position. Rows are sent only
//! while the stream stands there in the binlog. On its way to the next view, the stream sends the changes of rows
//! that are read and drops the others, which that view includes. The offset has no view, so it survives a failover.

mod order;
mod progress;
mod query;
pub mod view;

use std::collections::VecDeque;

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, Result};
use highwater_connect_capture::Batch;
use highwater_connect_capture::snapshot::{Edge, SliceTimer, mark};
use tokio::time::{Instant, timeout_at};

pub use self::order::Order;
pub use self::progress::Progress;
use self::query::Page;
pub use self::query::{Cells, Query, row_bytes};
use crate::connection::{Connection, quote_table};
use crate::definitions;
use crate::envelope::Provenance;
use crate::offset::{Checkpoint, Position};
use crate::schema::TableName;
use crate::shared::Shared;
use crate::table::Table;

/// The rows of one query. A slice can end only between queries.
const QUERY_ROWS_MAX: usize = 20_000;
/// Bounds the time for which a slice holds its lock.
const SLICE_TABLES_MAX: usize = 256;

/// One database transaction of the snapshot.
pub struct Slice {
    pub position: Position,
    /// `None` while a query has it.
    connection: Option<Connection>,
    /// The tables that are not started.
    tables: VecDeque<TableName>,
    scan: Option<Scan>,
    timer: SliceTimer,
}

/// A table that is being read.
struct Scan {
    table: Table,
    order: Order,
    query: Query,
}

impl Slice {
    /// Takes a view that includes `frontier`. Returns `None` if all tables are read.
    pub async fn open(shared: &mut Shared, progress: &Progress, frontier: &Checkpoint) -> Result<Option<Self>> {
        for name in shared.history.unread().clone() {
            if !shared.settings.snapshots(&name) {
                shared.history.mark_read(&name);
            }
        }
        let Some(unread) = shared.history.unread().first().cloned() else { return Ok(None) };

        let mut tables = shared.list_tables().await?;
        tables.retain(|name| shared.history.unread().contains(name));
        tables.sort_by_key(|name| !progress.is_in(name));
        tables.truncate(SLICE_TABLES_MAX);
        if tables.is_empty() {
            return Err(Error::config(format_args!("the snapshot cannot find the table {unread}"))
                .with_remedy("Grant SELECT on the table, or exclude it."));
        }

        let (connection, position) = view::open(shared, &tables, frontier).await?;
        Ok(Some(Self {
            position,
            connection: Some(connection),
            tables: tables.into(),
            scan: None,
            timer: SliceTimer::default(),
        }))
    }

    /// Adds a page of rows to the batch, and notes them in `progress`. Returns whether the slice goes on.
    pub async fn read(&mut self, shared: &mut Shared, progress: &mut Progress, batch: &mut Batch) -> Result<bool> {
        let deadline = self.timer.deadline(&shared.context.config);
        if self.scan.is_none() {
            self.scan = self.start_table(shared, progress).await?;
        }
        let Some(mut scan) = self.scan.take() else { return Ok(false) };
        let Ok(page) = timeout_at(batch.deadline(), scan.query.next()).await else {
            self.scan = Some(scan);
            return Ok(true);
        };

        let mut page = page.map_err(|error| error.about(&scan.table.name))?;
        self.connection = page.connection.take();
        let is_table_read = page.is_last;
        if is_table_read {
            shared.history.mark_read(&scan.table.name);
            self.skip_empty_tables(shared).await?;
        }
        self.send(&scan, page, shared, progress, batch)?;

        if self.connection.is_some() && shared.streams() && Instant::now() >= deadline {
            return Ok(false);
        }
        if is_table_read {
            return Ok(!self.tables.is_empty());
        }
        if let Some(connection) = self.connection.take() {
            scan.query = query(connection, &scan.table, &scan.order, progress)?;
        }
        self.scan = Some(scan);
        Ok(true)
    }

    async fn start_table(&mut self, shared: &mut Shared, progress: &mut Progress) -> Result<Option<Scan>> {
        // On its way to the view, the stream may have seen a table dropped and created again.
        self.tables.retain(|name| shared.history.unread().contains(name));
        let Some((name, mut connection)) = self.tables.pop_front().zip(self.connection.take()) else { return Ok(None) };

        let table = match shared.history.catalog().table(&name).filter(|_| shared.has_exact_views()) {
            Some(definition) => Table::new(&name, definition, shared)?,
            None => current_table(&mut connection, &name, shared).await?,
        };
        let order = Order::read(&mut connection, &table).await?;
        progress.enter(&name, &order, shared);
        let query = query(connection, &table, &order, progress)?;
        Ok(Some(Scan { table, order, query }))
    }

    /// Completes the tables up to the next that has a row, so that the last row of the snapshot is recognized.
    async fn skip_empty_tables(&mut self, shared: &mut Shared) -> Result<()> {
        while let Some((name, connection)) = self.tables.front().zip(self.connection.as_mut()) {
            if !connection.query(&format!("SELECT 1 FROM {} LIMIT 1", quote_table(name))).await?.is_empty() {
                break;
            }
            shared.history.mark_read(name);
            self.tables.pop_front();
        }
        Ok(())
    }

    fn send(&self, scan: &Scan, page: Page, shared: &Shared, progress: &mut Progress, batch: &mut Batch) -> Result<()> {
        let Scan { table, order, .. } = scan;
        let mut begins = progress.next_edge();
        let ends = if shared.history.unread().is_empty() { Edge::Snapshot } else { Edge::Table };
        if let Some(row) = page.rows.last() {
            progress.advance(&table.name, order.bound(row));
        }
        if page.is_last {
            progress.leave_table();
        }

        let mut at = Provenance::of_snapshot(&self.position, "true");
        let count = page.rows.len();
        for (index, cells) in page.rows.into_iter().enumerate() {
            let is_last = page.is_last && index + 1 == count;
            at.snapshot = Some(mark(begins.take(), is_last.then_some(ends)));
            match table.row_type.snapshot_row(cells) {
                Ok(row) => batch.records.push(table.record("r", [None, Some(row)], &at, Value::Null, &shared.sources)),
                Err(error) => batch.reject(error)?,
            }
        }
        Ok(())
    }
}

/// The table as the view has it. The history's definition is preferred if it agrees, for the ids of its columns.
async fn current_table(connection: &mut Connection, name: &TableName, shared: &Shared) -> Result<Table> {
    let shown = definitions::show(connection, &shared.server, name).await?.definition;
    let known = shared.history.catalog().table(name).filter(|known| known.has_same_columns(&shown));
    Table::new(name, known.unwrap_or(&shown), shared)
}

/// Starts the query for the rows after the cursor. A table without a key is read by a single one.
fn query(connection: Connection, table: &Table, order: &Order, progress: &Progress) -> Result<Query> {
    let rows_max = (!table.primary_key.is_empty()).then_some(QUERY_ROWS_MAX);
    Ok(Query::start(connection, order.select(table, progress.bound(), None, rows_max)?, rows_max))
}
