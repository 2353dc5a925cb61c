//! Reads the chunks of incremental snapshots, each in a short read-only transaction.
//!
//! A chunk's watermark is its view (an MVCC snapshot). The stream stops before the first transaction that the view
//! lacks, and the chunk is sent there. No change supersedes a row, since an update may lack its TOAST values.
//!
//! PostgreSQL streams a transaction once its commit is flushed, which is before it becomes visible, and much earlier
//! with a slow synchronous standby. A view is therefore taken only once every transaction is visible that may have been
//! sent: those that were writing to the table when this task turned to it, and those streamed since.

use std::time::Duration;

use highwater_connect_api::{Error, ErrorKind, Result, WarningKind};
use highwater_connect_capture::incremental::condition;
use highwater_connect_capture::incremental::{Chunk, Replacement, Request};
use highwater_connect_capture::now_ns;
use highwater_connect_net::postgres::quote;
use tokio::time::{Instant, sleep, timeout};

use super::{Order, Range, Reader, View, flushed_position};
use crate::catalog::{self, Listed, Scope};
use crate::connection::Connection;
use crate::envelope::Provenance;
use crate::pgoutput::Lsn;
use crate::shape::Shape;
use crate::task::Shared;

/// The longest time for which a chunk holds up the stream.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the snapshot waits before it raises a warning.
const WARNING_DELAY: Duration = Duration::from_secs(3);
/// How often, and how far apart, the server is asked for something that usually takes one commit.
const CHECKS_MAX: u32 = 10;
const CHECK_PAUSE: Duration = Duration::from_millis(3);
const SUBJECT: &str = "incremental snapshot";

/// The reader of one task.
#[derive(Default)]
pub struct Chunks {
    target: Option<Target>,
    stall: Option<Stall>,
}

/// The table that is being read. It is dropped after an error, which ends its transaction.
struct Target {
    connection: Connection,
    listed: Listed,
    /// The transactions that may have been sent, and are not known to be visible.
    awaited: Vec<u32>,
}

struct Stall {
    since: Instant,
    retry_at: Instant,
}

/// A table as one view has it.
struct Scan {
    view: View,
    time_us: i64,
    reader: Reader,
    /// Whether the connector or the publication leaves a column out.
    hides_columns: bool,
}

impl Chunks {
    /// Notes the transactions that the stream has begun since the last call.
    pub fn note_streamed(&mut self, xids: &[u32]) {
        if let Some(target) = &mut self.target {
            target.awaited.extend(xids);
        }
    }

    /// Ends the work on a table, and closes its connection.
    pub fn close(&mut self, shared: &Shared) {
        self.target = None;
        self.end_stall(shared);
    }

    /// Reads the requested chunk and has it held, unless that has to wait. No error fails the task.
    pub async fn read(&mut self, request: &Request, shared: &mut Shared) {
        if self.stall.as_ref().is_some_and(|stall| Instant::now() < stall.retry_at) {
            return;
        }

        match self.attempt(request, shared).await {
            Ok(()) => self.end_stall(shared),
            Err(error) if error.kind == ErrorKind::Unavailable => {
                let now = Instant::now();
                let since = self.stall.as_ref().map_or(now, |stall| stall.since);
                self.stall = Some(Stall { since, retry_at: now + RETRY_DELAY });
                if now >= since + WARNING_DELAY {
                    let problem = error.about(format_args!("the incremental snapshot of {} waits", request.table));
                    shared.context.warnings.raise(WarningKind::StalledInput, SUBJECT, problem);
                }
            }
            Err(error) => shared.incremental.abandon(&error),
        }
    }

    async fn attempt(&mut self, request: &Request, shared: &mut Shared) -> Result<()> {
        let mut target = match self.target.take().filter(|target| target.listed.to_string() == request.table) {
            Some(target) => target,
            None => Target::open(&request.table, shared).await?,
        };
        if let Some(xid) = target.first_invisible().await? {
            self.target = Some(target);
            return Err(Error::unavailable(format_args!("transaction {xid} has not ended"))
                .with_remedy("Look for it in pg_stat_activity, and check the synchronous standbys."));
        }

        let mut scan = target.begin(shared).await?;
        let mut chunk = timeout(CHUNK_TIMEOUT, target.read(&mut scan, request, shared)).await.map_err(|_| {
            Error::failed(format_args!("a chunk took more than {} s", CHUNK_TIMEOUT.as_secs()))
                .with_remedy("Add an index for the condition, or lower incremental.snapshot.chunk.size.")
        })??;

        if request.replacement == Some(Replacement::Due) {
            let truncation = scan.reader.truncation(&scan.provenance(), shared);
            chunk.truncations = shared.incremental.truncations(truncation).await?;
        }
        if chunk.order != request.order && request.condition.is_none() {
            shared.history.begin_repair(target.listed.oid);
        }
        shared.incremental.hold(chunk, scan.view);
        self.target = Some(target);
        Ok(())
    }

    fn end_stall(&mut self, shared: &Shared) {
        if self.stall.take().is_some() {
            shared.context.warnings.clear(WarningKind::StalledInput, SUBJECT);
        }
    }
}

impl Target {
    async fn open(name: &str, shared: &Shared) -> Result<Self> {
        let mut connection = Connection::open(&shared.settings.server, &shared.context, false).await?;
        connection.has_lock_timeout = true;

        let tables =
            catalog::tables(&mut connection, &shared.settings, Scope::Published(&shared.publications.names)).await?;
        let Some(listed) = tables.into_iter().find(|table| table.to_string() == name) else {
            return Err(Error::config("the table was dropped or renamed, or is no longer captured"));
        };

        let awaited = catalog::writers(&mut connection, listed.oid).await?;
        Ok(Self { connection, listed, awaited })
    }

    /// Waits briefly for the awaited transactions, and returns one that is still not visible.
    async fn first_invisible(&mut self) -> Result<Option<u32>> {
        for _ in 0..CHECKS_MAX {
            let view: View = self.connection.query_one("SELECT txid_current_snapshot()").await?.parse(0)?;
            self.awaited.retain(|xid| !view.sees(*xid));
            if self.awaited.is_empty() {
                break;
            }
            sleep(CHECK_PAUSE).await;
        }
        Ok(self.awaited.first().copied())
    }

    /// Locks the table, and takes a view in which it has the same columns as at the stream's position.
    async fn begin(&mut self, shared: &mut Shared) -> Result<Scan> {
        let Self { connection, listed, .. } = self;
        let lock = Listed::locks([&*listed].into_iter());
        let begin = format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {lock} SELECT txid_current_snapshot()");
        let mut view: View = connection.query_one(&begin).await?.parse(0)?;
        view.lsn = durable_position(&mut shared.connection).await?;

        let is_known = |shape: &Shape| {
            let entry = shared.history.entry(shape.oid);
            shape.qualified_name() == listed.to_string() && entry.is_some_and(|entry| entry.shape.has_records_of(shape))
        };
        let shape = Shape::read(connection, &shared.settings, [listed.oid]).await?.pop().filter(is_known);
        let is_rewritten = catalog::is_rewritten(connection, [&*listed]).await?;
        let Some(shape) = shape.filter(|_| !is_rewritten) else {
            return Err(Error::unavailable("the stream has not yet reached the table's last migration"));
        };

        let mut reader = Reader::new(listed, &shape, connection, shared).await?;
        reader.order = Order::of_key(&reader.table).ok_or_else(|| {
            Error::config("the table has no key that the connector can read")
                .with_remedy("Give it a primary key that is not deferrable, and grant SELECT on it.")
        })?;

        // The relation may lack generated columns, which can be excluded too.
        let entry = shared.history.entry(shape.oid);
        let filter = &shared.settings.common.columns;
        let hides_columns = entry.is_some_and(|entry| !entry.excluded_columns(&shape, filter).is_empty())
            || reader.has_column_list
            || (0..reader.table.relation.columns.len()).any(|index| !reader.table.uses(index));
        Ok(Scan { hides_columns, view, time_us: now_ns() / 1000, reader })
    }

    /// Reads the next rows, and ends the transaction. After a change of the key it starts at the first row again.
    async fn read(&mut self, scan: &mut Scan, request: &Request, shared: &Shared) -> Result<Chunk> {
        if let Some(text) = request.condition.as_ref().filter(|_| scan.hides_columns) {
            let probe = condition::probe(text, &self.listed.sql(), &scan.published_columns());
            self.connection.query(&probe).await.map_err(|error| error.with_remedy(condition::PROBE_REMEDY))?;
        }

        let at = scan.provenance();
        let reader = &mut scan.reader;
        if let Some(signature) = request.order.strip_prefix(&format!("{}: ", self.listed.oid)) {
            reader.order.resume(signature);
        }

        let mut chunk = Chunk::default();
        chunk.order = format!("{}: {}", self.listed.oid, reader.order.signature());
        let after = request.after.as_ref().filter(|_| request.order == chunk.order);
        chunk.last = if after.is_some() {
            request.last.clone()
        } else {
            reader.order.last(&self.listed, &mut self.connection).await?
        };

        let filters = request.condition.iter().collect();
        let query = reader.query(Range { after, last: chunk.last.as_ref(), filters, rows_max: request.rows_max });
        // The server's timeout ends a query that the connector has given up.
        let timeout_ms = 2 * CHUNK_TIMEOUT.as_millis();
        self.connection.submit(&format!("SET LOCAL statement_timeout = {timeout_ms}; {query}; COMMIT")).await?;

        let mut rows = 0;
        let mut last_row = None;
        loop {
            match self.connection.input.next().await? {
                (b'D', row) if !chunk.is_full() => {
                    chunk.push(String::new(), reader.record(&row, &at, shared), row.len());
                    rows += 1;
                    last_row = Some(row);
                }
                (b'Z', _) => break,
                _ => {}
            }
        }

        if let Some(row) = last_row.filter(|_| chunk.is_full() || rows >= request.rows_max) {
            chunk.next = Some(reader.order.bound_of_row(&row)?);
        }
        Ok(chunk)
    }
}

impl Scan {
    fn published_columns(&self) -> Vec<String> {
        let table = &self.reader.table;
        let columns = table.relation.columns.iter().enumerate();
        columns.filter(|(index, _)| table.uses(*index)).map(|(_, column)| quote(&column.name)).collect()
    }

    fn provenance(&self) -> Provenance<'static> {
        Provenance {
            lsn: self.view.lsn,
            last_commit: None,
            xid: None,
            time_us: self.time_us,
            snapshot: Some("incremental"),
            origin: None,
        }
    }
}

/// A flushed position after everything that is visible now. A flush is only forced if none comes by itself.
async fn durable_position(connection: &mut Connection) -> Result<Lsn> {
    let lsn = catalog::end_of_wal(connection).await?;
    for _ in 0..CHECKS_MAX {
        if connection.query_one("SELECT pg_current_wal_flush_lsn()").await?.parse::<Lsn>(0)? >= lsn {
            return Ok(lsn);
        }
        sleep(CHECK_PAUSE).await;
    }
    flushed_position(connection).await
}
