//! Reads the chunks of incremental snapshots. Nothing is written to the server.
//!
//! A chunk is read once the server shows all that the stream has sent. Its watermark is the binlog's end afterwards.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, ErrorKind, Result, WarningKind};
use highwater_connect_capture::incremental::{Chunk, Replacement, Request, condition};
use tokio::time::timeout;

use crate::connection::{Connection, RESPONSE_TIMEOUT, quote, quote_table, timed_out};
use crate::envelope::Provenance;
use crate::offset::{Checkpoint, Position};
use crate::schema::TableDefinition;
use crate::shared::Shared;
use crate::snapshot::{Cells, KeyList, Order, Query, row_bytes, view};
use crate::table::Table;

/// The stream waits while a chunk does.
const SETUP: &str = "SET SESSION lock_wait_timeout = 1, innodb_lock_wait_timeout = 1";
const STALL_SUBJECT: &str = "incremental snapshot";

#[derive(Default)]
pub struct Chunks {
    connection: Option<Connection>,
    /// Kept so that the records of all chunks share their schemas.
    table: Option<Table>,
    keys: KeyList,
    failure: Option<Failure>,
}

/// A failed read. Its cause may be DDL that the stream has not reached, so it is tried again after that.
struct Failure {
    binlog_end: Position,
    definition: Option<TableDefinition>,
}

impl Chunks {
    /// Reads and holds the next chunk, if one is due. `frontier` covers all that the stream has sent.
    pub async fn maybe_read(&mut self, shared: &mut Shared, frontier: &Checkpoint) -> Result<()> {
        let Some(request) = shared.incremental.next_chunk() else { return Ok(()) };
        if self.failure.as_ref().is_some_and(|failure| !frontier.position.has_reached(&failure.binlog_end)) {
            return Ok(());
        }

        let outcome = timeout(RESPONSE_TIMEOUT, self.read(&request, shared, frontier)).await;
        let binlog_end = shared.binlog_end().await?;
        let definition = self.table.as_ref().map(|table| &table.definition);
        let is_repeated = self.failure.take().is_some_and(|failure| failure.definition.as_ref() == definition);

        match outcome.unwrap_or_else(|_| Err(timed_out())) {
            Ok(chunk) => shared.incremental.hold(chunk, binlog_end),
            Err(error) if error.kind == ErrorKind::Unavailable => {
                shared.context.warnings.raise(WarningKind::StalledInput, STALL_SUBJECT, error.about(&request.table));
                self.failure = Some(Failure { binlog_end, definition: None });
                return Ok(());
            }
            Err(error) if is_repeated => shared.incremental.abandon(&error),
            Err(_) => self.failure = Some(Failure { binlog_end, definition: definition.cloned() }),
        }
        shared.context.warnings.clear(WarningKind::StalledInput, STALL_SUBJECT);
        Ok(())
    }

    async fn read(&mut self, request: &Request, shared: &mut Shared, frontier: &Checkpoint) -> Result<Chunk> {
        shared.xa_commits.check_visible(&mut shared.connection).await?;
        let mut connection = self.take_connection(shared).await?;
        let table = find_table(&request.table, self.table.take(), shared)?;
        let table = self.table.insert(table);
        if let Some(text) = &request.condition {
            let published: Vec<_> = table.published_columns().map(quote).collect();
            let probe = condition::probe(text, &quote_table(&table.name), &published);
            connection.query(&probe).await.map_err(|error| error.with_remedy(condition::PROBE_REMEDY))?;
        }

        let has_waited = view::begin_after(&mut connection, &shared.server, frontier).await?.is_some();
        let order = Order::read(&mut connection, table).await?.continuing(request.after.as_ref());
        let mut chunk = Chunk::default();
        chunk.last = match request.last.clone().filter(|last| order.accepts(last)) {
            Some(last) => Some(last),
            None => order.last(&mut connection, table).await?,
        };

        let up_to_last = chunk.last.as_ref().map(|last| order.up_to(last)).transpose()?;
        let conditions = [&request.condition, &up_to_last].map(|condition| condition.as_deref().unwrap_or("TRUE"));
        let condition = format!("({}) AND ({})", conditions[0], conditions[1]);
        let after = request.after.as_ref().filter(|after| order.accepts(after));
        let connection = self.keys.seek(connection, table, &order, after, &condition).await?;
        let (lookup, lookup_end) = self.keys.next_lookup(&order, request.rows_max)?;

        let condition = format!("{condition} AND ({lookup})");
        let mut sql = order.select(table, after, Some(&condition), Some(request.rows_max))?;
        // A locking read waits for a transaction that is in the binlog and not yet committed.
        if !has_waited {
            sql += " LOCK IN SHARE MODE";
        }

        let query = Query::start(connection, sql, Some(request.rows_max));
        let at = Provenance::of_snapshot(&frontier.position, "incremental");
        let mut connection = Collector { table, order: &order, at, shared }.fill(&mut chunk, query).await?;
        connection.query("COMMIT").await?;

        chunk.next = chunk.next.take().or(lookup_end);
        if chunk.next.is_none() {
            self.keys = KeyList::default();
        }

        if request.replacement == Some(Replacement::Due) {
            let truncation = table.record("t", [None, None], &at, Value::Null, &shared.sources);
            chunk.truncations = shared.incremental.truncations(truncation).await?;
        }
        self.connection = chunk.next.is_some().then_some(connection);
        Ok(chunk)
    }

    async fn take_connection(&mut self, shared: &Shared) -> Result<Connection> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let mut connection = shared.connect().await?;
        connection.query(SETUP).await?;
        Ok(connection)
    }
}

/// Turns the rows of a query into a chunk.
struct Collector<'a> {
    table: &'a Table,
    order: &'a Order,
    at: Provenance<'a>,
    shared: &'a Shared,
}

impl Collector<'_> {
    /// Pages that come after the chunk is full are left to the next one.
    async fn fill(&self, chunk: &mut Chunk, mut query: Query) -> Result<Connection> {
        loop {
            let page = query.next().await?;
            if !chunk.is_full() {
                chunk.next = page.rows.last().filter(|_| !page.is_last).and_then(|row| self.order.bound(row));
                for cells in page.rows {
                    self.add(chunk, cells);
                }
            }
            if let Some(connection) = page.connection {
                return Ok(connection);
            }
        }
    }

    fn add(&self, chunk: &mut Chunk, cells: Cells) {
        let bytes = row_bytes(&cells);
        let row = self.table.row_type.snapshot_row(cells);
        let id = row.as_ref().map(|row| self.table.row_id(row)).unwrap_or_default();
        let record =
            row.map(|row| self.table.record("r", [None, Some(row)], &self.at, Value::Null, &self.shared.sources));
        chunk.push(id, record, bytes);
    }
}

fn find_table(qualified_name: &str, cached: Option<Table>, shared: &Shared) -> Result<Table> {
    let catalog = shared.history.catalog();
    if let Some(table) = cached
        && table.qualified_name == qualified_name
        && catalog.table(&table.name) == Some(&table.definition)
    {
        return Ok(table);
    }

    let found = catalog.tables().find(|(name, _)| name.to_string() == qualified_name && shared.settings.captures(name));
    let (name, definition) = found.ok_or_else(|| Error::config("the table is gone, or is no longer captured"))?;
    if definition.primary_key().is_empty() {
        return Err(
            Error::config("the table has no primary key").with_remedy("Add one, or a unique key without nulls.")
        );
    }
    Table::new(name, definition, shared)
}
