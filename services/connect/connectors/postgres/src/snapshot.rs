//! The snapshot: reads the existing rows of the captured tables, in slices between which the stream catches up.
//!
//! A *slice* is one database transaction, and its *view* is its MVCC snapshot with a WAL position. Tables are read by
//! *rank*: small ones first, then by OID. Rows are sorted by key, or else by a hash, and a *bound* is a place in that
//! order. The *cursor* is the rank and the bound reached so far. A *mark* is a record's `source.snapshot`.

mod chunks;
mod comparisons;
mod order;
mod progress;
mod sorting;
mod view;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use highwater_connect_api::model::Value;
use highwater_connect_api::{Data, Error, ErrorKind, Result};
use highwater_connect_capture::snapshot::{Bound, Edge, SliceTimer, mark};
use highwater_connect_capture::{Batch, now_ns};
use highwater_connect_net::postgres::quote;
use tokio::time::{Instant, sleep, timeout_at};

pub use self::chunks::Chunks;
pub use self::comparisons::{Comparisons, Outcomes};
pub use self::order::Order;
use self::order::Range;
pub use self::progress::Progress;
use self::progress::{Ceiling, Cursor};
pub use self::sorting::Sorting;
pub use self::view::View;
use crate::catalog::{self, Listed, Scope};
use crate::connection::{Connection, LOCK_TIMEOUT, malformed};
use crate::envelope::Provenance;
use crate::pgoutput::{Fields, Lsn, Relation};
use crate::shape::Shape;
use crate::table::{Description, Table};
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
const OPEN_ATTEMPTS_MAX: u32 = 100;

/// One database transaction of the snapshot.
pub struct Slice {
    pub view: View,
    connection: Connection,
    time_us: i64,
    /// The tables that are not started.
    tables: VecDeque<Listed>,
    scan: Option<Scan>,
    timer: SliceTimer,
    /// Whether the next row is the first of the snapshot.
    is_first: bool,
}

/// A table that is being read.
struct Scan {
    listed: Listed,
    rank: u64,
    table: Table,
    order: Order,
    /// The publication's row filter.
    condition: Option<String>,
    /// The rows after this key are newer than the snapshot, and come from the stream.
    ceiling: Option<Bound>,
    /// The last row received. It is sent once it is known whether it is the last, or equal to the next.
    held: Option<Bytes>,
    /// The rows received for the current query.
    rows: usize,
    is_first: bool,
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
            let tables = unread(shared, &mut connection, progress).await?;
            let begin = format!(
                "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL {LOCK_TIMEOUT}; {} \
                 SET LOCAL lock_timeout = 0; SELECT txid_current_snapshot()",
                Listed::locks(tables.iter())
            );
            let mut view: View = match connection.query_one(&begin).await {
                Err(error) if error.kind == ErrorKind::Unavailable => continue,
                // A table was dropped or renamed since the listing.
                Err(_) if unread(shared, &mut connection, progress).await? != tables => continue,
                row => row?.parse(0)?,
            };

            // A migration may have committed between the listing and the locks.
            let is_current = unread(shared, &mut connection, progress).await? == tables;
            if is_current && !catalog::is_rewritten(&mut connection, &tables).await? {
                if shared.streams() {
                    view.lsn = flushed_position(&mut shared.connection).await?;
                }
                let time_us = now_ns() / 1000;
                let is_first = progress.cursor().is_none();
                let timer = SliceTimer::default();
                let mut slice = Self { view, connection, time_us, tables, scan: None, timer, is_first };
                if is_first && shared.streams() && !progress.is_repeat && progress.start.is_none() {
                    slice.note_start(shared, progress).await?;
                }
                return Ok(slice);
            }
            connection.query("ROLLBACK").await?;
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
            let (_, relation, _) = self.published(listed, shared).await?;
            let description = Description::read(&mut self.connection, &shared.settings, &relation).await?;
            let table = Table::new(&relation, description, shared);
            let order = Order::of(&table);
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
        let deadline = self.timer.deadline(&shared.settings.config);
        loop {
            let Some(mut scan) = self.scan.take() else {
                let Some(listed) = self.tables.pop_front() else {
                    progress.advance(&self.view, Cursor::END);
                    return Ok(Stop::Slice);
                };
                self.scan = Some(self.start(listed, shared, progress, batch).await?);
                continue;
            };

            if !self.receive(&mut scan, shared, progress, batch).await? {
                self.scan = Some(scan);
                return Ok(Stop::Batch);
            }

            // Without a stream the view has no position, and one slice reads everything.
            let is_over = self.view.lsn != Lsn(0) && Instant::now() >= deadline;
            // A query in hash order has no LIMIT, so it returns the whole rest of the table.
            let is_table_read = scan.order.is_hashed || scan.rows < CHUNK_ROWS;
            if is_table_read {
                self.finish(scan, shared, progress, batch).await?;
            } else if !is_over {
                let bound = scan.held.as_ref().map(|row| scan.order.bound_of_row(row)).transpose()?;
                self.connection.submit(&scan.query(bound.as_ref())).await?;
                self.scan = Some(Scan { rows: 0, ..scan });
            }
            // A held row is read again by the next slice.
            if is_over {
                return Ok(Stop::Slice);
            }
        }
    }

    /// Returns the published part of a table, with its row filter. If the table is read from its first row, its
    /// copies lose their outdated rows.
    async fn load(
        &mut self,
        listed: &Listed,
        is_resumed: bool,
        shared: &mut Shared,
        progress: &Progress,
        batch: &mut Batch,
    ) -> Result<(Table, Option<String>)> {
        let (shape, relation, row_filter) = self.published(listed, shared).await?;
        let description = Description::read(&mut self.connection, &shared.settings, &relation).await?;

        let mut is_outdated = false;
        if shared.streams() {
            shared.history.observe(shape, self.view.lsn, None, &shared.settings.common.columns);
            is_outdated = !is_resumed && shared.history.begin_snapshot(listed.oid, self.view.lsn);
        }
        let table = Table::new(&relation, description, shared);
        if is_outdated {
            shared.streamed.invalidate(&table.id, &table.name());
        }
        if is_outdated && progress.is_repeat {
            self.remove_outdated_rows(&table, shared, batch);
        }

        // The topic may have rows from the stream which the migration has removed, or which lie above the ceiling.
        let follows_changes = progress.start.as_ref().is_some_and(|start| *start != self.view);
        if is_outdated && follows_changes && table.is_keyed {
            shared.history.note_gap(listed.oid, "it was migrated during the first snapshot", false);
        }
        Ok((table, row_filter))
    }

    /// A table's shape, its published columns, and its row filter.
    async fn published(&mut self, listed: &Listed, shared: &Shared) -> Result<(Shape, Relation, Option<String>)> {
        let shape = Shape::read(&mut self.connection, &shared.settings, [listed.oid]).await?.pop();
        let shape = shape.ok_or_else(|| malformed("a locked table does not exist"))?;
        let restriction = shared.publications.restriction(&mut self.connection, &listed.schema, &listed.name).await?;
        let relation = shape.relation(|name| restriction.columns.as_ref().is_none_or(|names| names.contains(name)));
        Ok((shape, relation, restriction.rows))
    }

    /// Sends a truncation if that reaches the copies, and otherwise has a table with a key repaired.
    fn remove_outdated_rows(&self, table: &Table, shared: &mut Shared, batch: &mut Batch) {
        let common = &shared.settings.common;
        if common.skips("t") || common.diverts_truncations() {
            if table.is_keyed {
                shared.history.note_extra_rows(table.relation.oid, "it is read again without a truncation");
            }
            return;
        }

        let provenance = self.provenance("true");
        let rows = [Value::Null, Value::Null];
        let mut truncation = shared.envelopes.change(table, "t", Data::NULL, rows, &provenance, Value::Null);
        truncation.headers.extend(shared.incremental.note_truncation(&table.name(), batch.records.len()));
        batch.records.push(truncation);
    }

    /// Submits the first query for a table, which continues after the cursor if that is in the table.
    async fn start(
        &mut self,
        listed: Listed,
        shared: &mut Shared,
        progress: &mut Progress,
        batch: &mut Batch,
    ) -> Result<Scan> {
        let rank = progress.rank(listed.oid);
        let mut bound = progress.cursor().filter(|cursor| cursor.table == rank).and_then(|cursor| cursor.key.clone());
        let (table, condition) = self.load(&listed, bound.is_some(), shared, progress, batch).await?;

        let mut order = Order::of(&table);
        if let Some(old) = &bound {
            match Order::of_bound(&table, old).filter(|earlier| earlier.is_hashed || earlier.names() == order.names()) {
                Some(same) if same.accepts(old, &mut shared.connection).await? => order = same,
                // The key has changed since the last slice, so the table is read again.
                _ => {
                    bound = None;
                    progress.is_repeat = true;
                    shared.streamed.retain(|id| id != table.id);
                    shared.streamed.warn_of_repeats(&table.name(), "a change of its key makes it send all rows again");
                }
            }
        }

        let is_valid =
            |ceiling: &&Ceiling| !progress.is_repeat && !order.is_hashed && ceiling.order == order.signature();
        let ceiling = match progress.ceilings.get(&listed.oid).filter(is_valid) {
            Some(Ceiling { key, .. }) if order.accepts(key, &mut shared.connection).await? => Some(key.clone()),
            _ => None,
        };
        if ceiling.is_none() && bound.is_none() && progress.ceilings.contains_key(&listed.oid) {
            shared.streamed.warn_of_repeats(&table.name(), "a table's key has changed meanwhile");
        }

        let is_first = bound.is_none();
        let scan = Scan { listed, rank, table, order, condition, ceiling, held: None, rows: 0, is_first };
        self.connection.submit(&scan.query(bound.as_ref())).await?;
        Ok(scan)
    }

    /// Adds the rows of the current query to the batch. Returns whether the query has ended.
    async fn receive(
        &mut self,
        scan: &mut Scan,
        shared: &Shared,
        progress: &mut Progress,
        batch: &mut Batch,
    ) -> Result<bool> {
        let mut sent = None;
        let has_ended = loop {
            match self.connection.input.buffered()? {
                Some((b'D', row)) => {
                    scan.rows += 1;
                    let Some(previous) = scan.held.replace(row.clone()) else { continue };
                    self.send(scan, &previous, None, shared, batch)?;
                    // The cursor cannot stand between equal rows.
                    if !scan.order.is_hashed || scan.order.bound_of_row(&previous)? != scan.order.bound_of_row(&row)? {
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
                    Err(_) if batch.records.is_empty() || !scan.order.is_hashed => break false,
                    // To end the batch here could separate equal rows.
                    Err(_) => {
                        self.connection.input.fill().await?;
                    }
                },
            }
        };

        if let Some(row) = sent {
            progress.advance(&self.view, Cursor { table: scan.rank, key: Some(scan.order.bound_of_row(&row)?) });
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
        let Some(row) = scan.held.take() else {
            progress.advance(&self.view, Cursor { table: scan.rank, key: None });
            return Ok(());
        };

        // The row is the last of the snapshot if only empty tables follow.
        self.skip_empty_tables(shared, progress, batch).await?;

        let is_last = self.tables.is_empty();
        let ends = if is_last { Edge::Snapshot } else { Edge::Table };
        self.send(&mut scan, &row, Some(ends), shared, batch)?;
        shared.streamed.retain(|id| id != scan.table.id);
        progress.advance(&self.view, if is_last { Cursor::END } else { Cursor { table: scan.rank, key: None } });
        Ok(())
    }

    /// Completes the unread tables up to the first that has a published row.
    async fn skip_empty_tables(&mut self, shared: &mut Shared, progress: &Progress, batch: &mut Batch) -> Result<()> {
        while let Some(next) = self.tables.front().cloned() {
            let restriction = shared.publications.restriction(&mut self.connection, &next.schema, &next.name).await?;
            let condition = restriction.rows.as_deref().unwrap_or("true");
            let sql = format!("SELECT FROM {} WHERE {condition} LIMIT 1", next.sql());
            if !self.connection.query_patiently(&sql).await?.is_empty() {
                break;
            }

            self.load(&next, false, shared, progress, batch).await?;
            self.tables.pop_front();
        }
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
        let cells = Fields(row).data_row()?;
        let cells = cells.get(scan.order.width()..).unwrap_or_default();
        scan.table.check_width(cells)?;
        batch.bytes += row.len();
        if scan.table.is_streamed(cells, &shared.streamed) {
            return Ok(());
        }

        let (key, after) = match scan.table.new_row(cells) {
            Ok(row) => row,
            Err(error) => return batch.reject(error),
        };
        let begins = scan.is_first.then_some(if self.is_first { Edge::Snapshot } else { Edge::Table });
        scan.is_first = false;
        self.is_first = false;

        let at = self.provenance(mark(begins, ends));
        let mut record = shared.envelopes.change(&scan.table, "r", key, [Value::Null, after], &at, Value::Null);
        record.headers.extend(scan.table.row_headers(cells));
        batch.records.push(record);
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
    /// The query for the rows after a bound. Each has its place, then its columns.
    fn query(&self, after: Option<&Bound>) -> String {
        let range = Range {
            after,
            last: self.ceiling.as_ref(),
            filters: self.condition.iter().collect(),
            rows_max: CHUNK_ROWS,
        };
        self.order.query(&self.listed, &selected_columns(&self.table), &range)
    }
}

/// A table's columns in a query, each after a comma, with NULL for those in no record.
fn selected_columns(table: &Table) -> String {
    let mut columns = String::new();
    for (index, column) in table.relation.columns.iter().enumerate() {
        if table.uses(index) {
            columns += &format!(", {}", quote(&column.name));
        } else {
            columns += ", NULL";
        }
    }
    columns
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
