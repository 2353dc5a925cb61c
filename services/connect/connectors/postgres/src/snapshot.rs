//! The snapshot: reads the existing rows of the captured tables, in slices between which the stream catches up.
//!
//! A *slice* is one database transaction, and its *view* is its MVCC snapshot with a WAL position. Tables are read by
//! *rank*: small ones first, then by OID. Rows are sorted by key, or else by a hash, and a *bound* is a place in that
//! order. The *cursor* is the rank and the bound reached so far. A *mark* is a record's `source.snapshot`.

mod chunks;
mod comparisons;
mod order;
mod progress;
mod reader;
mod sorting;
mod view;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use highwater_connect_api::{Error, ErrorKind, Result};
use highwater_connect_capture::snapshot::{Bound, Edge, SliceTimer, mark};
use highwater_connect_capture::{Batch, StreamedRows, now_ns};
use tokio::time::{Instant, sleep, timeout_at};

pub use self::chunks::Chunks;
pub use self::comparisons::{Comparisons, Outcomes};
pub use self::order::Order;
use self::order::Range;
pub use self::progress::Progress;
use self::progress::{Ceiling, Cursor};
use self::reader::Reader;
pub use self::sorting::Sorting;
pub use self::view::View;
use crate::catalog::{self, Listed, Scope};
use crate::connection::{Connection, malformed};
use crate::envelope::Provenance;
use crate::pgoutput::{Cell, Lsn};
use crate::shape::Shape;
use crate::table::Table;
use crate::task::Shared;

/// The rows of one query by an index. A slice can end only between queries.
const CHUNK_ROWS: usize = 50_000;
/// Tables up to this size are read first.
const SMALL_TABLE_BYTES_MAX: u64 = 16 << 20;
/// The most tables whose last keys the offset holds.
const CEILINGS_MAX: usize = 128;
/// How often, and how far apart, the server is asked whether it has flushed a view's WAL.
const FLUSH_CHECKS_MAX: u32 = 3000;
const FLUSH_PAUSE: Duration = Duration::from_millis(20);
/// How often a view is opened again because tables were locked, created or dropped meanwhile.
const OPEN_ATTEMPTS_MAX: u32 = 200;
const LOCK_PAUSE: Duration = Duration::from_millis(250);
/// How often a slice looks for statements that it blocks.
const WAITERS_INTERVAL: Duration = Duration::from_millis(250);
const KEY_CHANGED: &str = "a key has changed";

/// One database transaction of the snapshot.
pub struct Slice {
    pub view: View,
    connection: Connection,
    time_us: i64,
    /// The tables that are not started.
    tables: VecDeque<Listed>,
    scan: Option<Scan>,
    timer: SliceTimer,
    /// When it has last looked for statements that it blocks.
    checked_at: Instant,
    /// Whether the next row is the first of the snapshot.
    is_first: bool,
}

/// A table that is being read.
struct Scan {
    reader: Reader,
    rank: u64,
    /// The place after which the next query begins.
    after: Option<Bound>,
    /// The rows after this key are newer than the snapshot, and come from the stream.
    ceiling: Option<Bound>,
    /// The last row to send. It is sent once it is known whether it is the table's last, or equal to the next.
    held: Option<Bytes>,
    /// The last row received, if that is left to the stream.
    skipped: Option<Bytes>,
    /// The rows received for the current query, once that is submitted.
    rows: Option<usize>,
    is_first: bool,
    has_moved_cursor: bool,
}

/// Why a [`Slice`] has stopped reading.
#[derive(PartialEq, Eq)]
pub enum Stop {
    /// The batch is full, or its time is over.
    Batch,
    /// The slice has lasted long enough, or has read the last row.
    Slice,
}

impl Slice {
    /// Locks the unread tables, and takes a view in which they are complete.
    pub async fn open(shared: &mut Shared, progress: &mut Progress) -> Result<Self> {
        let mut connection = Connection::open(&shared.settings.server, &shared.context, false).await?;
        if progress.cursor().is_none() {
            let tables = unread(shared, &mut connection, progress).await?;
            progress.set_large(catalog::larger_than(&mut connection, &tables, SMALL_TABLE_BYTES_MAX).await?);
        }

        for _ in 0..OPEN_ATTEMPTS_MAX {
            // While it holds no lock, the session may wait for one.
            connection.has_lock_timeout = false;
            let tables = unread(shared, &mut connection, progress).await?;
            connection.has_lock_timeout = true;

            let mut view = match lock(&tables, shared, &mut connection, progress).await {
                Ok(Some(view)) => view,
                Ok(None) => continue,
                Err(error) if error.kind == ErrorKind::Unavailable => {
                    sleep(LOCK_PAUSE).await;
                    continue;
                }
                Err(error) => return Err(error),
            };

            if shared.streams() {
                view.lsn = flushed_position(&mut shared.connection).await?;
            }
            let time_us = now_ns() / 1000;
            let is_first = progress.cursor().is_none();
            let timer = SliceTimer::default();
            let mut slice =
                Self { view, connection, time_us, tables, scan: None, timer, checked_at: Instant::now(), is_first };
            if is_first && shared.streams() && !progress.is_repeat && progress.start.is_none() {
                slice.note_start(shared, progress).await?;
            }
            return Ok(slice);
        }

        Err(Error::unavailable("the tables are locked, or change too often to begin a snapshot")
            .with_remedy("Look for a migration in pg_stat_activity."))
    }

    /// Makes this view the first of the snapshot, and notes where the large tables end in it.
    async fn note_start(&mut self, shared: &Shared, progress: &mut Progress) -> Result<()> {
        progress.start = Some(self.view.clone());
        if shared.settings.common.skips("c") || shared.settings.common.skips("u") {
            return Ok(());
        }

        let large: Vec<_> = self.tables.iter().filter(|table| progress.is_large(table.oid)).cloned().collect();
        for listed in large.iter().take(CEILINGS_MAX) {
            let shape = self.shape(listed, shared).await?;
            let Reader { table, order, .. } = Reader::new(listed, &shape, &mut self.connection, shared).await?;
            if table.is_keyed
                && !order.is_hashed
                && let Some(key) = order.last(listed, &mut self.connection).await?
            {
                progress.ceilings.insert(listed.oid, Ceiling { key, order: order.signature() });
            }
        }
        Ok(())
    }

    /// Adds rows to the batch, and notes them in `progress`.
    pub async fn read(&mut self, shared: &mut Shared, progress: &mut Progress, batch: &mut Batch) -> Result<Stop> {
        self.timer.start(&shared.settings.config);
        if self.scan.is_none() {
            self.scan = self.next_scan(shared, progress, batch).await?;
        }

        while let Some(mut scan) = self.scan.take() {
            if !self.receive(&mut scan, shared, progress, batch).await? {
                self.scan = Some(scan);
                return Ok(Stop::Batch);
            }

            let is_table_read = scan.end_query()?;
            let has_moved_cursor = is_table_read || scan.has_moved_cursor;
            if is_table_read {
                self.finish(scan, shared, progress, batch).await?;
            } else {
                self.scan = Some(scan);
            }

            // Without a stream the view has no position, and one slice reads everything.
            let is_sliced = self.view.lsn != Lsn(0);
            // A held row is read again by the next slice.
            let may_end = is_sliced && has_moved_cursor && self.scan.is_some();
            if may_end && (self.timer.is_over(&shared.streamed) || self.blocks_migration(shared).await?) {
                return Ok(Stop::Slice);
            }
        }

        progress.advance(&self.view, Cursor::END);
        Ok(Stop::Slice)
    }

    /// Whether a statement waits for one of the slice's locks. The application's statements queue up behind that one.
    async fn blocks_migration(&mut self, shared: &Shared) -> Result<bool> {
        if shared.streamed.is_crowded() || self.checked_at.elapsed() < WAITERS_INTERVAL {
            return Ok(false);
        }
        self.checked_at = Instant::now();
        let sql = "SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid)) LIMIT 1";
        Ok(!self.connection.query(sql).await?.is_empty())
    }

    /// Prepares the next table that is begun or has a row to send.
    async fn next_scan(
        &mut self,
        shared: &mut Shared,
        progress: &mut Progress,
        batch: &mut Batch,
    ) -> Result<Option<Scan>> {
        while let Some(listed) = self.tables.pop_front() {
            let scan = self.prepare(&listed, shared, progress, batch).await?;
            let Scan { reader, after, ceiling, .. } = &scan;
            if after.is_some()
                || reader.has_unsent_row(ceiling.as_ref(), &mut self.connection, &shared.streamed).await?
            {
                return Ok(Some(scan));
            }
        }
        Ok(None)
    }

    /// Determines the range of a table, which begins after the cursor if that is in the table.
    async fn prepare(
        &mut self,
        listed: &Listed,
        shared: &mut Shared,
        progress: &mut Progress,
        batch: &mut Batch,
    ) -> Result<Scan> {
        let rank = progress.rank(listed.oid);
        let mut after = progress.cursor().filter(|cursor| cursor.table == rank).and_then(|cursor| cursor.key.clone());
        let mut reader = self.load(listed, after.is_some(), shared, progress, batch).await?;

        let Reader { table, order, .. } = &mut reader;
        if let Some(old) = &after {
            match Order::of_bound(table, old).filter(|earlier| earlier.is_hashed || earlier.names() == order.names()) {
                Some(same) if same.accepts(old, &mut shared.connection).await? => *order = same,
                // The key has changed since the last slice, so the table is read again.
                _ => {
                    shared.incremental.check_repeat(&table.name(), KEY_CHANGED)?;
                    after = None;
                    progress.rewind(rank);
                    // Unless the stream sends all of the table's changes anyway, none may be dropped from here on.
                    progress.is_repeat |= !table.is_keyed || progress.start.is_none();
                }
            }
        }

        let is_valid = |ceiling: &&Ceiling| !progress.is_repeat && !order.is_hashed && order.continues(&ceiling.order);
        let ceiling = match progress.ceilings.get(&listed.oid).filter(is_valid) {
            Some(Ceiling { key, .. }) if order.accepts(key, &mut shared.connection).await? => Some(key.clone()),
            _ => None,
        };
        if ceiling.is_none() && after.is_none() && progress.ceilings.contains_key(&listed.oid) {
            shared.incremental.check_repeat(&table.name(), KEY_CHANGED)?;
        }

        let is_first = after.is_none();
        Ok(Scan {
            reader,
            rank,
            after,
            ceiling,
            held: None,
            skipped: None,
            rows: None,
            is_first,
            has_moved_cursor: false,
        })
    }

    /// Notes a table in the history. If it is read from its first row, its copies lose their outdated rows.
    async fn load(
        &mut self,
        listed: &Listed,
        is_resumed: bool,
        shared: &mut Shared,
        progress: &Progress,
        batch: &mut Batch,
    ) -> Result<Reader> {
        let shape = self.shape(listed, shared).await?;
        let mut is_outdated = false;
        if shared.streams() {
            shared.history.observe(shape.clone(), self.view.lsn, None, &shared.settings.common.columns);
            is_outdated = !is_resumed && shared.history.begin_snapshot(listed.oid, self.view.lsn);
        }

        let reader = Reader::new(listed, &shape, &mut self.connection, shared).await?;
        // A row is recognized only by the key with which it was streamed, and a migration may have converted that.
        let is_unmatched = |id: &str| Table::oid_of(id) == Some(listed.oid) && (is_outdated || id != reader.table.id);
        if shared.streamed.tables().any(is_unmatched) {
            shared.incremental.check_repeat(&reader.table.name(), "its key or its rows were migrated")?;
        }

        if is_outdated && progress.is_repeat {
            self.remove_outdated_rows(&reader, shared, batch);
        }

        // The topic may have rows from the stream which the migration has removed, or which lie above the ceiling.
        let follows_changes = progress.start.as_ref().is_some_and(|start| *start != self.view);
        if is_outdated && follows_changes && reader.table.is_keyed {
            shared.history.note_gap(listed.oid, "it was migrated during the first snapshot", false);
        }
        Ok(reader)
    }

    async fn shape(&mut self, listed: &Listed, shared: &Shared) -> Result<Shape> {
        let shape = Shape::read(&mut self.connection, &shared.settings, [listed.oid]).await?.pop();
        shape.ok_or_else(|| malformed("a locked table does not exist"))
    }

    /// Sends a truncation if that reaches the copies, and otherwise has a table with a key repaired.
    fn remove_outdated_rows(&self, reader: &Reader, shared: &mut Shared, batch: &mut Batch) {
        let table = &reader.table;
        let common = &shared.settings.common;
        if common.skips("t") || common.diverts_truncations() {
            if table.is_keyed {
                shared.history.note_extra_rows(table.relation.oid, "it is read again without a truncation");
            }
            return;
        }

        let mut truncation = reader.truncation(&self.provenance("true"), shared);
        truncation.headers.extend(shared.incremental.note_truncation(&table.name(), batch.records.len()));
        batch.records.push(truncation);
    }

    /// Adds the rows of the current query to the batch, or of the next if there is none. Returns whether it has ended.
    async fn receive(
        &mut self,
        scan: &mut Scan,
        shared: &Shared,
        progress: &mut Progress,
        batch: &mut Batch,
    ) -> Result<bool> {
        if scan.rows.is_none() {
            self.connection.submit(&scan.begin_query()).await?;
        }

        let mut sent = None;
        let has_ended = loop {
            match self.connection.input.buffered()? {
                Some((b'D', row)) => {
                    let Some(previous) = scan.exchange(&row, &shared.streamed)? else { continue };
                    self.send(scan, &previous, None, shared, batch)?;

                    // The cursor cannot stand between equal rows.
                    let order = &scan.reader.order;
                    if !order.is_hashed || order.bound_of_row(&previous)? != order.bound_of_row(&row)? {
                        sent = Some(previous);
                        if batch.is_full() {
                            break false;
                        }
                    } else if batch.is_overfull() {
                        break false;
                    }
                }
                Some((b'Z', _)) => break true,
                Some(_) => {}
                None => match timeout_at(batch.deadline(), self.connection.input.fill()).await {
                    Ok(filled) => {
                        filled?;
                    }
                    Err(_) if batch.records.is_empty() || !scan.reader.order.is_hashed => break false,
                    // To end the batch here could separate equal rows.
                    Err(_) => {
                        self.connection.input.fill().await?;
                    }
                },
            }
        };

        if let Some(row) = sent {
            progress.advance(&self.view, Cursor { table: scan.rank, key: Some(scan.reader.order.bound_of_row(&row)?) });
            scan.has_moved_cursor = true;
        }
        Ok(has_ended)
    }

    /// Sends the last row of a table, and moves the cursor past the table.
    async fn finish(
        &mut self,
        mut scan: Scan,
        shared: &mut Shared,
        progress: &mut Progress,
        batch: &mut Batch,
    ) -> Result<()> {
        self.scan = self.next_scan(shared, progress, batch).await?;
        if let Some(row) = scan.held.take() {
            let ends = if self.scan.is_none() { Edge::Snapshot } else { Edge::Table };
            self.send(&mut scan, &row, Some(ends), shared, batch)?;
        }

        progress.advance(&self.view, Cursor { table: scan.rank, key: None });
        shared.streamed.retain(|id| Table::oid_of(id).is_some_and(|oid| progress.rank(oid) > scan.rank));
        Ok(())
    }

    fn send(
        &mut self,
        scan: &mut Scan,
        row: &[u8],
        ends: Option<Edge>,
        shared: &Shared,
        batch: &mut Batch,
    ) -> Result<()> {
        batch.bytes += row.len();
        let begins = scan.is_first.then_some(if self.is_first { Edge::Snapshot } else { Edge::Table });
        match scan.reader.record(row, &self.provenance(mark(begins, ends)), shared) {
            Ok(record) => batch.records.push(record),
            Err(error) => return batch.reject(error),
        }

        scan.is_first = false;
        self.is_first = false;
        Ok(())
    }

    fn provenance(&self, mark: &'static str) -> Provenance<'static> {
        let View { lsn, xmax, .. } = self.view;
        Provenance {
            lsn,
            last_commit: None,
            xid: Some(xmax),
            time_us: self.time_us,
            snapshot: Some(mark),
            origin: None,
        }
    }
}

impl Scan {
    /// Returns the query for the next rows.
    fn begin_query(&mut self) -> String {
        self.rows = Some(0);
        let range = Range {
            after: self.after.as_ref(),
            last: self.ceiling.as_ref(),
            filters: Vec::new(),
            rows_max: CHUNK_ROWS,
        };
        self.reader.query(range)
    }

    /// Takes a row of the query. If that is to be sent, it takes the place of the held row, which is returned.
    fn exchange(&mut self, row: &Bytes, streamed: &StreamedRows) -> Result<Option<Bytes>> {
        self.rows = self.rows.map(|rows| rows + 1);
        if self.reader.is_streamed(row, streamed)? {
            self.skipped = Some(row.clone());
            return Ok(None);
        }

        self.skipped = None;
        Ok(self.held.replace(row.clone()))
    }

    /// Returns whether the query has reached the end of the table.
    fn end_query(&mut self) -> Result<bool> {
        let order = &self.reader.order;
        if let Some(row) = self.skipped.as_ref().or(self.held.as_ref()) {
            self.after = Some(order.bound_of_row(row)?);
        }

        // A query in hash order has no LIMIT, so it returns the whole rest of the table.
        Ok(self.rows.take() < Some(CHUNK_ROWS) || order.is_hashed)
    }
}

impl Shared {
    /// Keeps the first snapshot from sending a row whose insert the stream sends.
    pub fn remember(&mut self, table: &Table, row: &[Cell]) -> Result<()> {
        match table.row_id(row) {
            Some(id) => self.streamed.insert(&table.id, &table.name(), &id),
            None => self.incremental.check_repeat(&table.name(), "the connector cannot read its primary key"),
        }
    }
}

/// The qualified names of all tables that a first snapshot reads.
pub async fn table_names(shared: &mut Shared) -> Result<Vec<String>> {
    let streams = shared.streams();
    let Shared { connection, settings, publications, .. } = shared;
    let scope = if streams { Scope::Published(&publications.names) } else { publications.candidates() };

    let tables = catalog::tables(connection, settings, scope).await?;
    Ok(tables.iter().map(ToString::to_string).filter(|name| settings.common.snapshot_tables.allows(name)).collect())
}

/// The tables that the snapshot has yet to complete, in the order in which it reads them.
async fn unread(shared: &Shared, connection: &mut Connection, progress: &Progress) -> Result<VecDeque<Listed>> {
    let publications = &shared.publications;
    let scope = if shared.streams() { Scope::Published(&publications.names) } else { publications.candidates() };
    let mut tables = catalog::tables(connection, &shared.settings, scope).await?;

    let is_unread = |rank| match progress.cursor() {
        Some(cursor) => rank > cursor.table || (rank == cursor.table && cursor.key.is_some()),
        None => true,
    };
    tables.retain(|table| progress.covers(table.oid) && is_unread(progress.rank(table.oid)));
    tables.retain(|table| shared.settings.common.snapshot_tables.allows(&table.to_string()));
    tables.sort_by_key(|table| progress.rank(table.oid));
    Ok(tables.into())
}

/// Begins a transaction in which `tables` are locked, and returns its view. `None` if a migration has changed them.
async fn lock(
    tables: &VecDeque<Listed>,
    shared: &Shared,
    connection: &mut Connection,
    progress: &Progress,
) -> Result<Option<View>> {
    let locks = Listed::locks(tables.iter());
    let begin = format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {locks} SELECT txid_current_snapshot()");
    let locked = connection.query_one(&begin).await;

    // A migration may have committed since the listing, and may have dropped or renamed a table.
    if unread(shared, connection, progress).await? == *tables {
        let view = locked?.parse(0)?;
        if !catalog::is_rewritten(connection, tables).await? {
            return Ok(Some(view));
        }
    }
    connection.query("ROLLBACK").await?;
    Ok(None)
}

/// A position after everything that is visible now, once it is flushed. Otherwise a crash of the server could undo what
/// a view includes, and give its transaction ids to other transactions.
async fn flushed_position(connection: &mut Connection) -> Result<Lsn> {
    // The first commit makes the ids up to its own durable. The second makes the server flush past the position.
    connection.query("SELECT txid_current()").await?;
    let lsn: Lsn = connection.query_one("SELECT txid_current(), pg_current_wal_insert_lsn()").await?.parse(1)?;
    for _ in 0..FLUSH_CHECKS_MAX {
        if connection.query_one("SELECT pg_current_wal_flush_lsn()").await?.parse::<Lsn>(0)? >= lsn {
            return Ok(lsn);
        }
        sleep(FLUSH_PAUSE).await;
    }
    Err(Error::unavailable(format_args!("the server has not flushed its WAL up to {lsn}")))
}
