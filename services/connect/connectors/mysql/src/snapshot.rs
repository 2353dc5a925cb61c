//! The snapshot: reads the existing rows of the captured tables, in slices between which the stream catches up.
//!
//! A *slice* is one database transaction, and its *view* is its MVCC snapshot with a position. Rows are sent only
//! while the stream stands there in the binlog. The stream sends every change of a table with a key. Of other tables
//! it drops the changes that a later view includes, and sends a deleted row as an insert and a delete. The offset has
//! no view, so it survives a failover.

mod checksum;
pub mod inserts;
mod key_list;
mod order;
mod overlay;
mod progress;
mod query;
mod recount;
pub mod view;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, Result};
use highwater_connect_capture::snapshot::{Bound, Edge, SliceTimer, mark};
use highwater_connect_capture::{Batch, StreamedRows};
use tokio::time::{sleep, timeout_at};

use self::checksum::Checksum;
pub use self::key_list::KeyList;
use self::order::Access;
pub use self::order::Order;
use self::overlay::ChangedRows;
pub use self::overlay::Overlay;
pub use self::progress::Progress;
use self::query::Page;
pub use self::query::{Cells, Query, row_bytes};
use self::recount::{Recount, RowCounts};
use self::view::View;
use crate::connection::{Connection, quote_table};
use crate::definitions;
use crate::envelope::Provenance;
use crate::labels;
use crate::offset::{Checkpoint, Position};
use crate::schema::TableName;
use crate::shared::{LOCKING_KEY, Shared};
use crate::table::Table;

/// The rows of one query. A slice can end only between queries.
const QUERY_ROWS_MAX: usize = 20_000;
/// The factor by which the search for an unsent row grows.
const SEARCH_GROWTH: usize = 16;
/// Bounds the time that a slice takes to lock out DDL.
const SLICE_TABLES_MAX: usize = 256;
/// How often a table without a key is tried with one view, and then with two.
const ATTEMPTS_MAX: u32 = 10;
/// The time between two views grows by this with each attempt, until it outlasts the commits in progress.
const RECOUNT_PAUSE_STEP: Duration = Duration::from_millis(50);

/// One database transaction of the snapshot.
pub struct Slice {
    pub position: Position,
    /// Whether its first table is unresolved in the [`Overlay`], so that it reads nothing.
    pub is_unresolved: bool,
    /// `None` while a query has it.
    connection: Option<Connection>,
    /// The connection with the earlier view of a [`Recount`], until a query has it.
    earlier: Option<Connection>,
    counts: RowCounts,
    /// Whether the history has the definitions of the view, once the stream is at `position`.
    matches_history: bool,
    /// The tables that are not started.
    tables: VecDeque<TableName>,
    changed: BTreeMap<TableName, ChangedRows>,
    scan: Option<Scan>,
    timer: SliceTimer,
}

/// A table that is being read.
struct Scan {
    table: Table,
    order: Order,
    query: Query,
    changed: ChangedRows,
    /// The rows that were read again, until they reach the cursor of a table without a key.
    reread: Option<Checksum>,
    /// Whether the query reads the earlier view of a [`Recount`].
    is_counting: bool,
    /// The last row to send. It is sent once it is known whether it is the table's last.
    held: Option<Cells>,
    has_moved_cursor: bool,
}

/// How a view of MySQL is made exact.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Overlay,
    Recount {
        pause: Duration,
    },
    /// If the lock is not allowed, a repair follows.
    Lock,
}

impl Slice {
    /// Takes a view that includes `frontier`. Returns `None` if all tables are read.
    pub async fn open(
        shared: &mut Shared,
        progress: &Progress,
        frontier: &Checkpoint,
        unresolved_slices: u32,
    ) -> Result<Option<Self>> {
        for name in shared.history.unread().clone() {
            if !shared.settings.snapshots(&name) {
                shared.mark_read(&name);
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

        let method = Method::choose(&tables[0], shared, frontier, unresolved_slices);
        Self::begin(shared, &tables, frontier, method).await.map(Some)
    }

    async fn begin(
        shared: &mut Shared,
        mut tables: &[TableName],
        frontier: &Checkpoint,
        method: Method,
    ) -> Result<Self> {
        let mut earlier = None;
        if let Method::Recount { pause } = method {
            tables = &tables[..1];
            earlier = Some(view::open(shared, tables, frontier, false).await?);
            sleep(pause).await;
        }
        let (earlier, earlier_view) = earlier.unzip();
        let (connection, view) = view::open(shared, tables, frontier, method == Method::Lock).await?;

        let is_exact = view.committed.is_some() || shared.server.dialect.is_mariadb || shared.may_lock(frontier);
        if !is_exact && shared.streams() {
            handle_inexact_view(&tables[0], shared)?;
        }
        shared.overlay = view.committed.map(|committed| match earlier_view {
            Some(View { committed: Some(start), position, .. }) => {
                Overlay::new(start, view.tables, Some(Recount::new(position, committed)))
            }
            _ => Overlay::new(committed, view.tables, None),
        });
        Ok(Self {
            position: view.position,
            is_unresolved: false,
            connection: Some(connection),
            earlier,
            counts: RowCounts::default(),
            matches_history: shared.streams() && is_exact,
            tables: view.tables.iter().cloned().collect(),
            changed: BTreeMap::new(),
            scan: None,
            timer: SliceTimer::default(),
        })
    }

    /// Adds a page of rows to the batch, and notes them in `progress`. Returns whether the slice goes on.
    pub async fn read(&mut self, shared: &mut Shared, progress: &mut Progress, batch: &mut Batch) -> Result<bool> {
        self.timer.start(&shared.context.config);
        if let Some(overlay) = shared.overlay.take() {
            self.adopt(overlay);
        }
        if self.scan.is_none() {
            self.scan = self.start_table(shared, progress).await?;
        }
        let Some(mut scan) = self.scan.take() else { return Ok(false) };
        let Ok(page) = timeout_at(batch.deadline(), scan.query.next()).await else {
            self.scan = Some(scan);
            return Ok(true);
        };

        let mut page = page.map_err(|error| error.about(&scan.table.name))?;
        if scan.is_counting {
            self.scan = Some(self.count(scan, page, progress).await?);
            return Ok(true);
        }

        // This comes first, since the cursor's checksum must cover only rows that are sent.
        self.counts.remove_surplus(&scan.table, &mut page.rows);
        if !scan.skip_sent_rows(&mut page, progress) {
            progress.start_over(&scan.table, shared)?;
            return Ok(false);
        }

        let after = page.rows.last().and_then(|row| scan.order.bound(row));
        scan.hold_last_row(&mut page, &shared.streamed);

        self.connection = page.connection.take();
        let is_table_read = page.is_last;
        let mut ends = None;
        if is_table_read {
            shared.history.mark_read(&scan.table.name);
            self.skip_empty_tables(shared).await?;
            ends = Some(if self.is_at_end(shared).await { Edge::Snapshot } else { Edge::Table });
        }
        self.send(&mut scan, page, ends, shared, progress, batch)?;
        if is_table_read {
            shared.streamed.forget(&scan.table.qualified_name);
        }

        // A held row is read again by the next slice.
        let can_end = self.connection.is_some() && (is_table_read || scan.has_moved_cursor);
        if can_end && shared.streams() && self.timer.is_over(&shared.streamed) {
            return Ok(false);
        }
        if is_table_read {
            return Ok(!self.tables.is_empty());
        }
        if let Some(connection) = self.connection.take() {
            scan.query = query(connection, &scan.table, &scan.order, after.as_ref())?;
        }
        self.scan = Some(scan);
        Ok(true)
    }

    /// Takes the overlay once the stream has completed it, and leaves out the tables from the first unresolved one on.
    fn adopt(&mut self, mut overlay: Overlay) {
        if let Some(counts) = overlay.recount.take().map_or_else(|| Some(RowCounts::default()), Recount::finish) {
            self.counts = counts;
            self.changed = overlay.into_tables();
        }

        let resolved = self.tables.iter().take_while(|name| self.changed.contains_key(name)).count();
        self.tables.truncate(resolved);
        self.is_unresolved = resolved == 0;
    }

    async fn start_table(&mut self, shared: &mut Shared, progress: &mut Progress) -> Result<Option<Scan>> {
        // On its way to the view, the stream may have seen a table dropped and created again.
        self.tables.retain(|name| shared.history.unread().contains(name));
        let Some((name, mut connection)) = self.tables.pop_front().zip(self.connection.take()) else { return Ok(None) };

        let table = self.describe(&name, &mut connection, shared).await?;
        let order = Order::read(&mut connection, &table).await?.continuing(progress.bound());
        progress.enter(&table, &order, shared)?;

        let changed = self.changed.remove(&name).unwrap_or_default();
        let reread = progress.checksum().map(|_| Checksum::default());
        let is_counting = !self.counts.is_empty();
        if let Some(earlier) = self.earlier.take().filter(|_| is_counting) {
            self.connection = Some(connection);
            connection = earlier;
        }
        let query = query(connection, &table, &order, progress.bound())?;
        Ok(Some(Scan { table, order, query, changed, reread, is_counting, held: None, has_moved_cursor: false }))
    }

    /// The table as the view has it. The history's definition is preferred if it agrees, for the ids of its columns.
    async fn describe(&self, name: &TableName, connection: &mut Connection, shared: &Shared) -> Result<Table> {
        let known = shared.history.catalog().table(name);
        if let Some(definition) = known.filter(|_| self.matches_history) {
            return Table::new(name, definition, shared);
        }

        let mut shown = definitions::show(connection, &shared.server, name).await?.definition;
        if let Some(known) = known {
            labels::inherit(&mut shown, known);
        }
        let shown = shared.history.catalog().with_lineage(name, shown);
        Table::new(name, known.filter(|known| known.has_same_columns(&shown)).unwrap_or(&shown), shared)
    }

    /// Counts a page of the earlier view. After the last one, the scan goes on in the slice's own view.
    async fn count(&mut self, scan: Scan, page: Page, progress: &Progress) -> Result<Scan> {
        self.counts.add(&scan.table, page.rows);

        let mut connection = self.connection.take().expect("the slice's view is idle while the earlier one is read");
        if page.is_last {
            let query = query(connection, &scan.table, &scan.order, progress.bound())?;
            return Ok(Scan { query, is_counting: false, ..scan });
        }

        // The server ends a view that stays idle.
        connection.query("DO 0").await?;
        self.connection = Some(connection);
        Ok(scan)
    }

    /// Completes the tables up to the next that has a row to send, so that the last row of the snapshot is recognized.
    async fn skip_empty_tables(&mut self, shared: &mut Shared) -> Result<()> {
        while let Some(name) = self.tables.front().cloned() {
            if self.has_unsent_row(&name, shared).await? {
                break;
            }
            shared.mark_read(&name);
            self.tables.pop_front();
        }
        Ok(())
    }

    /// Whether no table has a further row to send. With a key, that stays so, since the stream sends all new rows.
    async fn is_at_end(&mut self, shared: &Shared) -> bool {
        if !self.tables.is_empty() {
            return false;
        }

        for name in shared.history.unread().iter().filter(|name| shared.settings.snapshots(name)) {
            let has_key = shared.history.catalog().table(name).is_some_and(|table| !table.primary_key().is_empty());
            // DDL is not locked out of these tables, so the search may fail. Their own slice reports a lasting error.
            if !has_key || self.has_unsent_row(name, shared).await != Ok(false) {
                return false;
            }
        }
        true
    }

    /// The search needs no order, so it sorts nothing.
    async fn has_unsent_row(&mut self, name: &TableName, shared: &Shared) -> Result<bool> {
        let mut connection = self.connection.take().expect("a table's last page has returned the connection");
        let source = quote_table(name);
        if connection.query(&format!("SELECT 1 FROM {source} LIMIT 1")).await?.is_empty() {
            self.connection = Some(connection);
            return Ok(false);
        }

        let table = self.describe(name, &mut connection, shared).await?;
        let unchanged = ChangedRows::default();
        let changed = self.changed.get(name).unwrap_or(&unchanged);
        let search = |connection, rows_max: usize| {
            let sql = format!("SELECT {} FROM {source} LIMIT {}", table.row_type.select_list(), rows_max + 1);
            Query::start(connection, sql, Some(rows_max))
        };

        let mut rows_max = 1;
        let mut query = search(connection, rows_max);
        let mut is_found = false;
        loop {
            let page = query.next().await.map_err(|error| error.about(name))?;
            is_found |= page.rows.iter().any(|cells| is_unsent(cells, &table, changed, &shared.streamed));

            let Some(connection) = page.connection else { continue };
            if is_found || page.is_last {
                self.connection = Some(connection);
                return Ok(is_found);
            }
            rows_max *= SEARCH_GROWTH;
            query = search(connection, rows_max);
        }
    }

    fn send(
        &mut self,
        scan: &mut Scan,
        page: Page,
        ends: Option<Edge>,
        shared: &Shared,
        progress: &mut Progress,
        batch: &mut Batch,
    ) -> Result<()> {
        scan.has_moved_cursor |= !page.rows.is_empty();
        let Scan { table, order, changed, .. } = scan;
        let mut begins = progress.next_edge();
        if !page.rows.is_empty() {
            progress.advance(&table.name, order, &page.rows);
        }
        if page.is_last {
            progress.leave_table();
        }

        let missing = if page.is_last { self.counts.take_missing() } else { Vec::new() };
        let viewed = page.rows.into_iter().map(|cells| table.row_type.snapshot_row(cells));
        let corrected = viewed.filter_map(|row| row.map(|row| changed.correct(table, row)).transpose());
        let is_streamed = |row: &Vec<Value>| inserts::is_streamed(table, row, &shared.streamed);
        let mut rows =
            corrected.filter(|row| !row.as_ref().is_ok_and(is_streamed)).chain(missing.into_iter().map(Ok)).peekable();

        let mut at = Provenance::of_snapshot(&self.position, "true");
        while let Some(row) = rows.next() {
            at.snapshot = Some(mark(begins.take(), ends.filter(|_| rows.peek().is_none())));
            match row {
                Ok(row) => batch.records.push(table.record("r", [None, Some(row)], &at, Value::Null, &shared.sources)),
                Err(error) => batch.reject(error)?,
            }
        }
        Ok(())
    }
}

impl Scan {
    /// Removes the rows that an earlier task has sent. Returns false if the table no longer begins with them.
    fn skip_sent_rows(&mut self, page: &mut Page, progress: &Progress) -> bool {
        let Some((reread, sent)) = self.reread.as_mut().zip(progress.checksum()) else { return true };
        let count = page.rows.len().min(sent.rows - reread.rows);
        reread.add(&page.rows[..count]);
        page.rows.drain(..count);

        if reread.rows < sent.rows {
            return !page.is_last;
        }
        self.reread.take() == Some(sent)
    }

    /// Keeps back the last row to send until another follows, so that the table's last record can be marked.
    fn hold_last_row(&mut self, page: &mut Page, streamed: &StreamedRows) {
        let is_unsent = |cells: &Cells| is_unsent(cells, &self.table, &self.changed, streamed);
        let end = page.rows.iter().rposition(is_unsent).map_or(0, |last| last + 1);
        page.rows.truncate(end);

        // The cursor must not enter a table before its first record, which would lose its mark.
        let start = page.rows.iter().position(is_unsent).unwrap_or(0);
        page.rows.splice(..start, self.held.take());
        if !page.is_last {
            self.held = page.rows.pop();
        }
    }
}

impl Shared {
    /// Completes a table without reading it.
    fn mark_read(&mut self, name: &TableName) {
        self.history.mark_read(name);
        self.streamed.forget(&name.to_string());
    }
}

impl Method {
    /// The cheapest method that may still resolve a slice's first table.
    fn choose(name: &TableName, shared: &Shared, frontier: &Checkpoint, unresolved_slices: u32) -> Self {
        let table = shared.history.catalog().table(name);
        if unresolved_slices < ATTEMPTS_MAX || table.is_some_and(|table| !table.primary_key().is_empty()) {
            return Self::Overlay;
        }

        let recounts = unresolved_slices - ATTEMPTS_MAX;
        let has_views = table.is_some_and(|table| !table.has_other_engine);
        if recounts < ATTEMPTS_MAX && has_views && frontier.usable_gtids().is_some() {
            return Self::Recount { pause: RECOUNT_PAUSE_STEP * (recounts + 1) };
        }
        Self::Lock
    }
}

/// Has a table repaired whose view may miss or repeat a transaction. That needs a key, so without one it is better
/// not to read the table yet, unless the operator has ruled out the lock.
fn handle_inexact_view(name: &TableName, shared: &mut Shared) -> Result<()> {
    let is_keyless = shared.history.catalog().table(name).is_some_and(|table| table.primary_key().is_empty());
    if is_keyless && !shared.context.config.is_set(LOCKING_KEY) {
        let cause =
            format!("the snapshot of {name} needs a brief lock: the table has no key, and its writes do not pause");
        return Err(Error::config(cause).with_remedy(format_args!("Set {LOCKING_KEY}=minimal, or pause the writes.")));
    }

    shared.repair(name, "was read while commits did not pause, and without a lock");
    Ok(())
}

/// Whether a row of the view gets a record or an error: it is neither deleted by now, nor sent by the stream.
fn is_unsent(cells: &Cells, table: &Table, changed: &ChangedRows, streamed: &StreamedRows) -> bool {
    let Ok(row) = table.row_type.snapshot_row(cells.clone()) else { return true };
    !changed.is_deleted(table, &row) && !inserts::is_streamed(table, &row, streamed)
}

/// Starts the query for the rows after a bound. Without an index in their order, a single one reads them all.
fn query(connection: Connection, table: &Table, order: &Order, after: Option<&Bound>) -> Result<Query> {
    let rows_max = (order.access == Access::Range).then_some(QUERY_ROWS_MAX);
    Ok(Query::start(connection, order.select(table, after, None, rows_max)?, rows_max))
}
