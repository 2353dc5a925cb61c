//! Starts transactions whose view has a known relation to the binlog.
//!
//! MariaDB reports the position of a view. MySQL does not, so its view is enclosed by two places in the binlog, and
//! corrected by an overlay. The last resort is a lock on one table: with two, the session would hold one while it waits
//! for the other, and could deadlock with the application.

use std::time::Duration;

use highwater_connect_api::{Error, Result};
use tokio::time::{Instant, sleep};

use crate::connection::{Connection, DENIED, LOCKED, literal, malformed, quote_table};
use crate::offset::{Checkpoint, Position};
use crate::schema::TableName;
use crate::server::Server;
use crate::shared::Shared;

const BEGIN: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY";
/// Writers may queue behind a lock that is awaited or held.
const SHORT_WAITS: &str = "SET SESSION lock_wait_timeout = 1";
/// Makes the server release the lock of a worker that is paused or cut off.
const SHORT_IDLENESS: &str = "SET SESSION wait_timeout = 10";
/// Makes the server end a view, which blocks DDL, if the task is paused or its brokers are down.
const BOUNDED_STALLS: &str = "SET SESSION wait_timeout = 30, net_write_timeout = 30";
const LOCK_ATTEMPTS_MAX: u32 = 5;
const LOCK_PAUSE: Duration = Duration::from_secs(1);
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(60);
const VISIBILITY_PAUSE: Duration = Duration::from_millis(5);
/// How long the server is watched for a moment in which nothing commits.
const COMMITS_TIMEOUT: Duration = Duration::from_millis(250);

/// What is known about an open view.
pub struct View<'a> {
    /// The tables that may be read in it. No DDL can change them.
    pub tables: &'a [TableName],
    pub position: Position,
    /// What it includes for certain, if that may be less than all up to its position.
    pub committed: Option<Checkpoint>,
}

/// Opens a view that includes `frontier`, for all of `tables` or for the first.
pub async fn open<'a>(
    shared: &Shared,
    tables: &'a [TableName],
    frontier: &Checkpoint,
    needs_lock: bool,
) -> Result<(Connection, View<'a>)> {
    let mut reader = shared.connect().await?;
    let mut guard = shared.connect().await?;
    reader.query(&format!("{SHORT_WAITS}; {BOUNDED_STALLS}")).await?;
    guard.query(&format!("{SHORT_WAITS}; {SHORT_IDLENESS}")).await?;

    for _ in 0..LOCK_ATTEMPTS_MAX {
        let outcome = if shared.streams() && !shared.server.dialect.is_mariadb {
            begin_exact(shared, &mut reader, &mut guard, tables, frontier, needs_lock).await
        } else {
            begin_plain(shared, &mut reader, &mut guard, tables, frontier).await
        };
        if outcome.is_err() && !reader.has_failed_with(LOCKED) && !guard.has_failed_with(LOCKED) {
            return outcome.map(|view| (reader, view));
        }

        // This also proves that the guard has kept its locks until now.
        guard.query("UNLOCK TABLES; ROLLBACK").await?;
        if let Ok(view) = outcome {
            return Ok((reader, view));
        }
        reader.query("ROLLBACK").await?;
        sleep(LOCK_PAUSE).await;
    }
    Err(Error::unavailable("the snapshot cannot get its brief lock on the tables")
        .with_remedy("Look for a long statement or an open transaction, or set snapshot.locking.mode=none."))
}

/// Starts a transaction once the server shows everything up to `frontier`: it sends a transaction to replicas before
/// it commits it. Returns a position that the view includes, or `None` if MySQL gives no proof of that.
pub async fn begin_after(
    connection: &mut Connection,
    server: &Server,
    frontier: &Checkpoint,
) -> Result<Option<Position>> {
    if server.dialect.is_mariadb {
        return begin_in_mariadb(connection, &frontier.position).await.map(Some);
    }

    let is_visible = wait_until_visible(connection, server, frontier).await?;
    connection.query(BEGIN).await?;
    Ok(is_visible.then(|| frontier.position.clone()))
}

/// Begins a view whose position the server reports, or need not be exact.
async fn begin_plain<'a>(
    shared: &Shared,
    reader: &mut Connection,
    guard: &mut Connection,
    tables: &'a [TableName],
    frontier: &Checkpoint,
) -> Result<View<'a>> {
    guard.query("START TRANSACTION READ ONLY").await?;
    lock_out_ddl(guard, tables).await?;
    let position = begin_after(reader, &shared.server, frontier).await?;
    lock_out_ddl(reader, tables).await?;
    Ok(View { tables, position: position.unwrap_or_else(|| frontier.position.clone()), committed: None })
}

/// Begins a view of MySQL from which the rows at one position follow.
async fn begin_exact<'a>(
    shared: &Shared,
    reader: &mut Connection,
    guard: &mut Connection,
    mut tables: &'a [TableName],
    frontier: &Checkpoint,
    needs_lock: bool,
) -> Result<View<'a>> {
    guard.query("START TRANSACTION READ ONLY").await?;
    lock_out_ddl(guard, tables).await?;

    let server = &shared.server;
    let committed = if needs_lock { None } else { find_committed(guard, server, frontier).await? };
    if committed.is_none() {
        tables = &tables[..1];
        if shared.may_lock(frontier) {
            guard.query("ROLLBACK").await?;
            lock_out_writers(guard, &tables[0]).await?;
        } else {
            // The stream stays behind this view, so a commit in progress is repeated rather than missed.
            return begin_plain(shared, reader, guard, tables, frontier).await;
        }
    }

    reader.query(BEGIN).await?;
    let position = server.end(guard).await?;
    lock_out_ddl(reader, tables).await?;
    Ok(View { tables, position, committed })
}

/// A recent checkpoint that includes `frontier` and of which all is visible, if the server gives proof of one.
async fn find_committed(
    connection: &mut Connection,
    server: &Server,
    frontier: &Checkpoint,
) -> Result<Option<Checkpoint>> {
    let checkpoint = server.checkpoint(connection).await?;
    if !wait_until_visible(connection, server, frontier).await? {
        return Ok(None);
    }

    // GTIDs name what has committed by now. A position is visible only if it was read before a pause in the commits.
    if checkpoint.gtids.is_some() {
        return server.checkpoint(connection).await.map(Some);
    }
    Ok(frontier.usable_gtids().is_none().then_some(checkpoint))
}

/// Waits until the transactions of `frontier` are visible. Returns whether the server has given proof of that.
async fn wait_until_visible(connection: &mut Connection, server: &Server, frontier: &Checkpoint) -> Result<bool> {
    let Some(gtids) = frontier.usable_gtids() else { return wait_for_pause(connection, server).await };
    let seconds = VISIBILITY_TIMEOUT.as_secs();
    let sql = format!("SELECT WAIT_FOR_EXECUTED_GTID_SET({}, {seconds})", literal(&gtids.to_string()));
    if connection.query_one(&sql).await?.text(0) != "0" {
        return Err(invisible());
    }
    Ok(true)
}

/// Waits for a moment at which all that is in the binlog is visible. Returns whether there was one.
///
/// A transaction owns its GTID, or counts as anonymous, from before it is logged until after it has committed.
async fn wait_for_pause(connection: &mut Connection, server: &Server) -> Result<bool> {
    let (sql, idle) = match server.variable("gtid_mode") {
        "ON" => ("SHOW GLOBAL VARIABLES LIKE 'gtid_owned'", ""),
        "OFF" => ("SHOW GLOBAL STATUS LIKE 'Ongoing_anonymous_transaction_count'", "0"),
        _ => return Ok(false),
    };

    let deadline = Instant::now() + COMMITS_TIMEOUT;
    while Instant::now() < deadline {
        if connection.query(sql).await?.first().is_some_and(|row| row.text(1) == idle) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A table lock comes first, since it disturbs least. Steady writes can starve it, but not the lock of a flush.
/// A flush blocks a table until a long query on it has ended, so only a user without LOCK TABLES flushes all tables.
async fn lock_out_writers(guard: &mut Connection, table: &TableName) -> Result<()> {
    let name = quote_table(table);
    let lock_tables = format!("LOCK TABLES {name} READ");

    let mut outcome = guard.query(&lock_tables).await;
    if guard.has_failed_with(LOCKED) {
        outcome = guard.query(&format!("FLUSH TABLES {name} WITH READ LOCK")).await;
    } else if guard.has_failed_with(DENIED) {
        outcome = guard.query("FLUSH TABLES WITH READ LOCK").await;
    }
    // Managed servers deny a flush to everybody.
    if guard.has_failed_with(DENIED) {
        outcome = guard.query(&lock_tables).await;
    }
    outcome.map(drop).map_err(|error| error.about(format_args!("cannot lock {table} for the snapshot")))
}

/// A transaction keeps the metadata lock of each table that it has named.
async fn lock_out_ddl(connection: &mut Connection, tables: &[TableName]) -> Result<()> {
    let reads: Vec<_> = tables.iter().map(|table| format!("(SELECT 1 FROM {} LIMIT 0)", quote_table(table))).collect();
    connection.query(&reads.join(" UNION ALL ")).await.map(drop)
}

async fn begin_in_mariadb(connection: &mut Connection, frontier: &Position) -> Result<Position> {
    let deadline = Instant::now() + VISIBILITY_TIMEOUT;
    while Instant::now() < deadline {
        connection.query(BEGIN).await?;
        let rows = connection.query("SHOW SESSION STATUS LIKE 'binlog_snapshot_%'").await?;
        let status = |name| {
            rows.iter().find(|row| row.text(0).ends_with(name)).ok_or_else(|| malformed("a view has no position"))
        };
        let position = Position { file: status("file")?.text(1), pos: status("position")?.number(1)? };
        if position.has_reached(frontier) {
            return Ok(position);
        }
        sleep(VISIBILITY_PAUSE).await;
    }
    Err(invisible())
}

fn invisible() -> Error {
    Error::unavailable("a transaction is in the binlog, but does not become visible")
        .with_remedy("Check the server's semisynchronous replicas.")
}
