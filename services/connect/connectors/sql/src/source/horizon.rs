//! How far rows can be read without passing one that is not committed yet.
//!
//! A row gets its timestamp or its counter before its transaction commits. So the reader first notes the clock and the
//! highest counters, and then the open transactions. Once these have ended, every row up to what it noted is visible.
//! Where PostgreSQL tells when they began, timestamps before the oldest are safe at once.
//!
//! PostgreSQL shows every transaction in `pg_locks`, to any user. MySQL shows one only after it has reached InnoDB, and
//! only to a user with the PROCESS privilege. A standby knows a transaction of its primary only from the WAL, and so not
//! before its first write.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_calendar::sql::{self, SECOND_US};
use highwater_connect_api::{Error, ErrorKind, Result};

use super::settings::Settings;
use crate::database::{Connection, READER_NAME};
use crate::dialect::Dialect;

/// A transaction reads the clock a moment before others can see it.
const MARGIN_US: i64 = SECOND_US;
/// InnoDB refreshes its list of transactions only after nobody has read it for 100 ms.
const INNODB_CACHE_LIFETIME: Duration = Duration::from_millis(150);
/// The query's name for prepared transactions starts with this.
const PREPARED: &str = "prepared transaction ";

/// The end of what one poll reads from a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bound {
    /// Exclusive, in microseconds since the epoch.
    pub timestamp: i64,
    /// Inclusive. An empty table has none.
    pub counter: Option<i64>,
}

/// The transactions that may still commit rows below a bound.
pub struct Horizon {
    /// The clock when they were listed, or the start of the oldest.
    time: i64,
    /// The transaction whose start is `time`, and its age.
    pub oldest: Option<(String, Duration)>,
    pending: BTreeSet<String>,
    /// Whether the prepared transactions are included that those of the first list have turned into.
    has_prepared: bool,
    /// On a standby: the transactions below this id have to end.
    primary_xid_end: Option<i64>,
}

/// The server's clock, in microseconds since the epoch.
pub async fn now(connection: &mut Connection) -> Result<i64> {
    let rows = connection.query("SELECT CURRENT_TIMESTAMP(6)").await?;
    let now = rows.first().and_then(|row| sql::parse_timestamp(row.text(0)?));
    now.ok_or_else(|| Error::failed("the server did not return its time"))
}

/// Whether the user may list open transactions.
pub async fn is_visible(connection: &mut Connection) -> Result<bool> {
    match open_transactions(connection, false).await {
        Err(error) if error.kind == ErrorKind::Config && connection.dialect() == Dialect::MySql => Ok(false),
        other => other.map(|_| true),
    }
}

/// Whether the server is a standby of PostgreSQL.
pub async fn is_standby(connection: &mut Connection) -> Result<bool> {
    Ok(connection.dialect() == Dialect::Postgres && connection.exists("SELECT 1 WHERE pg_is_in_recovery()").await?)
}

impl Horizon {
    /// Notes the clock, and then the open transactions.
    pub async fn new(connection: &mut Connection, settings: &Settings) -> Result<Self> {
        let mut horizon = Self {
            time: now(connection).await?,
            oldest: None,
            pending: BTreeSet::new(),
            has_prepared: true,
            primary_xid_end: None,
        };

        if !settings.awaits_transactions {
            return Ok(horizon);
        }
        if is_standby(connection).await? {
            return horizon.on_standby(connection).await;
        }

        // If every start is known, timestamps before the oldest are safe. Otherwise all transactions have to end.
        let open = open_transactions(connection, !settings.uses_timestamp).await?;
        match open.iter().map(|(_, start)| *start).collect::<Option<Vec<_>>>() {
            Some(starts) if settings.uses_timestamp => {
                if let Some((start, (name, _))) = starts.into_iter().zip(open).min() {
                    horizon.oldest =
                        u64::try_from(horizon.time - start).ok().map(|age| (name, Duration::from_micros(age)));
                    horizon.time = horizon.time.min(start);
                }
            }
            _ => horizon.pending = open.into_iter().map(|(name, _)| name).collect(),
        }
        horizon.has_prepared = horizon.pending.is_empty();
        Ok(horizon)
    }

    /// Notes the transactions that the WAL has shown so far. While replay lags, the clock is that of its last commit.
    async fn on_standby(mut self, connection: &mut Connection) -> Result<Self> {
        // A snapshot ends after the last completed transaction, and `age` counts those that have begun since.
        let query = "SELECT xid_end + age((xid_end % 4294967296)::text::xid), \
            CASE WHEN pg_last_wal_replay_lsn() >= pg_last_wal_receive_lsn() AND EXISTS (TABLE pg_stat_wal_receiver) \
            THEN NULL ELSE pg_last_xact_replay_timestamp() END FROM txid_snapshot_xmax(txid_current_snapshot()) xid_end";
        let row = connection.query(query).await?.pop().ok_or_else(|| Error::failed("the standby has no snapshot"))?;
        if let Some(replayed) = row.text(1).and_then(sql::parse_timestamp) {
            self.time = self.time.min(replayed);
        }
        self.primary_xid_end = row.integer(0);
        self.refresh(connection).await?;
        Ok(self)
    }

    /// A transaction that has to end before rows can be read, for messages.
    pub fn blocker(&self) -> Option<&str> {
        self.pending.first().map(String::as_str)
    }

    /// Forgets the transactions that have ended.
    pub async fn refresh(&mut self, connection: &mut Connection) -> Result<()> {
        if let Some(end) = self.primary_xid_end {
            let rows = connection.query("SELECT txid_snapshot_xmin(txid_current_snapshot())").await?;
            let oldest = rows.iter().filter_map(|row| row.integer(0)).filter(|oldest| *oldest < end);
            self.pending = oldest.map(|oldest| format!("transaction {oldest} of the primary")).collect();
            return Ok(());
        }

        let open: BTreeSet<_> = open_transactions(connection, false).await?.into_iter().map(|(name, _)| name).collect();
        self.pending.retain(|name| open.contains(name));
        if self.pending.is_empty() && !self.has_prepared {
            self.has_prepared = true;
            self.pending = open.into_iter().filter(|name| name.starts_with(PREPARED)).collect();
        }
        Ok(())
    }

    /// The bound for timestamps. It is a whole second, since a column may round down to one.
    pub fn timestamp(&self, settings: &Settings) -> i64 {
        assert!(self.pending.is_empty(), "a bound is safe only after the open transactions have ended");
        (self.time - MARGIN_US - settings.delay_us).div_euclid(SECOND_US) * SECOND_US
    }
}

/// The name of each open transaction, and its start if that is known. One that has not written yet has drawn no
/// counter, but it may have read the clock.
async fn open_transactions(connection: &mut Connection, only_writers: bool) -> Result<Vec<(String, Option<i64>)>> {
    let query = match connection.dialect() {
        Dialect::Postgres => {
            // Drawing from a sequence takes this lock too.
            let lock = if only_writers { "mode = 'RowExclusiveLock'" } else { "locktype = 'virtualxid' AND granted" };
            format!(
                "SELECT DISTINCT 'transaction ' || virtualtransaction || ' of process ' || pid, xact_start \
                 FROM pg_locks LEFT JOIN pg_stat_activity a USING (pid) WHERE {lock} AND pid IS NOT NULL \
                 AND (a.pid IS NULL OR datname = current_database() AND usesysid IS NOT NULL \
                 AND application_name <> '{READER_NAME}' AND backend_type IS DISTINCT FROM 'walsender') \
                 UNION ALL SELECT '{PREPARED}' || gid, NULL FROM pg_prepared_xacts WHERE database = current_database()"
            )
        }
        Dialect::MySql => {
            tokio::time::sleep(INNODB_CACHE_LIFETIME).await;
            // The identifier changes at the first write, so the start stands in for it.
            "SELECT CONCAT('the transaction of connection ', trx_mysql_thread_id, ' since ', trx_started), NULL \
             FROM information_schema.innodb_trx WHERE trx_is_read_only = 0"
                .to_owned()
        }
    };

    let rows = connection.query(&query).await?;
    let transactions = rows.iter().map(|row| {
        let name = row.text(0).unwrap_or_default().to_owned();
        let start = row.text(1).and_then(sql::parse_timestamp);
        (name, start)
    });
    Ok(transactions.collect())
}
