//! Starts transactions whose view has a known relation to the binlog.
//!
//! MariaDB reports the position of a view. MySQL does not, so writers are locked out while the view is taken.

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

/// Opens a view that includes `frontier`, and in which no DDL can change `tables`. Returns it with its position.
pub async fn open(shared: &Shared, tables: &[TableName], frontier: &Checkpoint) -> Result<(Connection, Position)> {
    let mut reader = shared.connect().await?;
    let mut guard = shared.connect().await?;
    reader.query(&format!("{SHORT_WAITS}; {BOUNDED_STALLS}")).await?;
    guard.query(&format!("{SHORT_WAITS}; {SHORT_IDLENESS}")).await?;

    for _ in 0..LOCK_ATTEMPTS_MAX {
        let outcome = attempt(shared, &mut reader, &mut guard, tables, frontier).await;
        if outcome.is_err() && !reader.has_failed_with(LOCKED) && !guard.has_failed_with(LOCKED) {
            return outcome.map(|position| (reader, position));
        }

        // This also proves that the guard has kept its locks until now.
        guard.query("UNLOCK TABLES; ROLLBACK").await?;
        if let Ok(position) = outcome {
            return Ok((reader, position));
        }
        reader.query("ROLLBACK").await?;
        sleep(LOCK_PAUSE).await;
    }
    Err(Error::unavailable("the snapshot cannot get its brief lock on the tables")
        .with_remedy("Look for a long statement or an open transaction, or set snapshot.locking.mode=none."))
}

/// Starts a transaction once the server shows everything up to `frontier`: it sends a transaction to replicas before
/// it commits it. Returns a position that the view includes, or `None` if MySQL has no GTIDs to wait for.
pub async fn begin_after(
    connection: &mut Connection,
    server: &Server,
    frontier: &Checkpoint,
) -> Result<Option<Position>> {
    if server.dialect.is_mariadb {
        return begin_in_mariadb(connection, &frontier.position).await.map(Some);
    }

    let gtids = frontier.usable_gtids();
    if let Some(gtids) = gtids {
        let seconds = VISIBILITY_TIMEOUT.as_secs();
        let sql = format!("SELECT WAIT_FOR_EXECUTED_GTID_SET({}, {seconds})", literal(&gtids.to_string()));
        if connection.query_one(&sql).await?.text(0) != "0" {
            return Err(invisible());
        }
    }
    connection.query(BEGIN).await?;
    Ok(gtids.map(|_| frontier.position.clone()))
}

async fn attempt(
    shared: &Shared,
    reader: &mut Connection,
    guard: &mut Connection,
    tables: &[TableName],
    frontier: &Checkpoint,
) -> Result<Position> {
    let position = if shared.has_exact_views() && !shared.server.dialect.is_mariadb {
        lock_out_writers(guard, tables).await?;
        reader.query(BEGIN).await?;
        shared.server.end(guard).await?
    } else {
        guard.query("START TRANSACTION READ ONLY").await?;
        lock_out_ddl(guard, tables).await?;
        begin_after(reader, &shared.server, frontier).await?.unwrap_or_else(|| frontier.position.clone())
    };
    lock_out_ddl(reader, tables).await?;
    Ok(position)
}

/// Table locks come first, since they disturb least. Steady writes can starve them, but not the locks of a flush.
/// A flush blocks a table until a long query on it has ended, so only a user without LOCK TABLES flushes all tables.
async fn lock_out_writers(guard: &mut Connection, tables: &[TableName]) -> Result<()> {
    let names: Vec<_> = tables.iter().map(quote_table).collect();
    let lock_tables = format!("LOCK TABLES {} READ", names.join(" READ, "));

    let mut outcome = guard.query(&lock_tables).await;
    if guard.has_failed_with(LOCKED) {
        outcome = guard.query(&format!("FLUSH TABLES {} WITH READ LOCK", names.join(", "))).await;
    } else if guard.has_failed_with(DENIED) {
        outcome = guard.query("FLUSH TABLES WITH READ LOCK").await;
    }
    // Managed servers deny a flush to everybody.
    if guard.has_failed_with(DENIED) {
        outcome = guard.query(&lock_tables).await;
    }
    outcome.map(drop).map_err(|error| error.about("cannot lock the tables for the snapshot"))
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
