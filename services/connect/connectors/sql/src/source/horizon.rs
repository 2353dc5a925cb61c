//! How far rows can be read without passing one that is not committed yet.
//!
//! A row gets its timestamp or its counter before its transaction commits. So the reader first notes the clock and the
//! highest counters, and then the open transactions. Once these have ended, every row up to what it noted is visible.
//! Where PostgreSQL tells when they began, timestamps before the oldest are safe at once.
//!
//! PostgreSQL shows every transaction in `pg_locks`, to any user. In MySQL the running statements have to end first,
//! since their transactions may not be listed yet. A standby knows a transaction of its primary only from the WAL, and so
//! not before its first write.

mod mysql;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use highwater_calendar::sql::{self, SECOND_US};
use highwater_connect_api::{Error, ErrorKind, Result};

use super::settings::Settings;
use crate::database::{Connection, READER_NAME};
use crate::dialect::Dialect;

/// A transaction reads the clock a moment before others can see it.
const MARGIN_US: i64 = SECOND_US;
/// The query's name for prepared transactions starts with this.
const PREPARED: &str = "prepared transaction ";
/// Stands for the open transactions while MySQL has only an outdated list of them.
const STALE_LIST: &str = "another client's constant reading of information_schema.innodb_trx";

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
    stage: Stage,
}

/// What the pending names stand for. Each may turn into one of the next stage, instead of ending.
#[derive(Clone, Copy)]
enum Stage {
    /// The statements that MySQL was running at this time.
    Statements(Instant),
    Transactions,
    Prepared,
    /// On a standby: the transactions below this id.
    Primary(Option<i64>),
}

/// The server's clock, in microseconds since the epoch.
pub async fn now(connection: &mut Connection) -> Result<i64> {
    let rows = connection.query("SELECT CURRENT_TIMESTAMP(6)").await?;
    let now = rows.first().and_then(|row| sql::parse_timestamp(row.text(0)?));
    now.ok_or_else(|| Error::failed("the server did not return its time"))
}

/// Whether the user may list open transactions.
pub async fn is_visible(connection: &mut Connection) -> Result<bool> {
    if connection.dialect() == Dialect::Postgres {
        return Ok(true);
    }
    match mysql::transactions(connection).await {
        Err(error) if error.kind == ErrorKind::Config => Ok(false),
        other => other.map(|_| true),
    }
}

/// Whether the server gets its rows from another one, whose open transactions it does not show in full.
pub async fn is_replica(connection: &mut Connection) -> Result<bool> {
    match connection.dialect() {
        Dialect::Postgres => is_standby(connection).await,
        Dialect::MySql => mysql::is_replica(connection).await,
    }
}

/// Whether the server is a standby of PostgreSQL.
pub async fn is_standby(connection: &mut Connection) -> Result<bool> {
    Ok(connection.dialect() == Dialect::Postgres && connection.exists("SELECT 1 WHERE pg_is_in_recovery()").await?)
}

impl Horizon {
    /// Notes the clock, and then the open transactions.
    pub async fn new(connection: &mut Connection, settings: &Settings) -> Result<Self> {
        let mut horizon =
            Self { time: now(connection).await?, oldest: None, pending: BTreeSet::new(), stage: Stage::Transactions };

        if !settings.awaits_transactions {
            return Ok(horizon);
        }
        if connection.dialect() == Dialect::MySql {
            horizon.pending = mysql::writing_statements(connection).await?;
            horizon.stage = Stage::Statements(Instant::now());
            horizon.maybe_list_transactions(connection).await?;
            return Ok(horizon);
        }
        if is_standby(connection).await? {
            return horizon.on_standby(connection).await;
        }

        // If every start is known, timestamps before the oldest are safe. Otherwise all transactions have to end.
        let open = postgres_transactions(connection, !settings.uses_timestamp).await?;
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
        self.stage = Stage::Primary(row.integer(0));
        self.refresh(connection).await?;
        Ok(self)
    }

    /// A transaction that has to end before rows can be read, for messages.
    pub fn blocker(&self) -> Option<&str> {
        self.pending.first().map(String::as_str)
    }

    /// Forgets the transactions that have ended.
    pub async fn refresh(&mut self, connection: &mut Connection) -> Result<()> {
        match self.stage {
            Stage::Statements(listed) => {
                let running = mysql::older_statements(connection, listed.elapsed()).await?;
                self.pending.retain(|name| running.contains(name));
                self.maybe_list_transactions(connection).await?;
            }
            Stage::Transactions | Stage::Prepared => {
                let Some(open) = transactions(connection).await? else { return Ok(()) };
                self.pending.retain(|name| open.contains(name));
                if self.pending.is_empty() && matches!(self.stage, Stage::Transactions) {
                    self.stage = Stage::Prepared;
                    self.pending = open.into_iter().filter(|name| name.starts_with(PREPARED)).collect();
                }
            }
            Stage::Primary(end) => {
                let rows = connection.query("SELECT txid_snapshot_xmin(txid_current_snapshot())").await?;
                let oldest = rows.iter().filter_map(|row| row.integer(0)).filter(|oldest| Some(*oldest) < end);
                self.pending = oldest.map(|oldest| format!("transaction {oldest} of the primary")).collect();
            }
        }
        Ok(())
    }

    /// Goes on to MySQL's transactions once its statements have ended.
    async fn maybe_list_transactions(&mut self, connection: &mut Connection) -> Result<()> {
        if !self.pending.is_empty() {
            return Ok(());
        }
        if let Some(open) = mysql::transactions(connection).await? {
            self.stage = Stage::Transactions;
            self.pending = open;
        } else {
            self.pending.insert(STALE_LIST.to_owned());
        }
        Ok(())
    }

    /// The bound for timestamps. It is a whole second, since a column may round down to one.
    pub fn timestamp(&self, settings: &Settings) -> i64 {
        assert!(self.pending.is_empty(), "a bound is safe only after the open transactions have ended");
        (self.time - MARGIN_US - settings.delay_us).div_euclid(SECOND_US) * SECOND_US
    }
}

/// The names of the open transactions, unless the server has only an outdated list.
async fn transactions(connection: &mut Connection) -> Result<Option<BTreeSet<String>>> {
    if connection.dialect() == Dialect::MySql {
        return mysql::transactions(connection).await;
    }
    Ok(Some(postgres_transactions(connection, false).await?.into_iter().map(|(name, _)| name).collect()))
}

/// The name of each open transaction, and its start if that is known. One that has not written yet has drawn no
/// counter, but it may have read the clock.
async fn postgres_transactions(connection: &mut Connection, only_writers: bool) -> Result<Vec<(String, Option<i64>)>> {
    // Drawing from a sequence takes this lock too.
    let lock = if only_writers { "mode = 'RowExclusiveLock'" } else { "locktype = 'virtualxid' AND granted" };
    let query = format!(
        "SELECT DISTINCT 'transaction ' || virtualtransaction || ' of process ' || pid, xact_start \
         FROM pg_locks LEFT JOIN pg_stat_activity a USING (pid) WHERE {lock} AND pid IS NOT NULL \
         AND (a.pid IS NULL OR datname = current_database() AND usesysid IS NOT NULL \
         AND application_name <> '{READER_NAME}' AND backend_type IS DISTINCT FROM 'walsender') \
         UNION ALL SELECT '{PREPARED}' || gid, NULL FROM pg_prepared_xacts WHERE database = current_database()"
    );

    let rows = connection.query(&query).await?;
    let transactions = rows.iter().map(|row| {
        let name = row.text(0).unwrap_or_default().to_owned();
        let start = row.text(1).and_then(sql::parse_timestamp);
        (name, start)
    });
    Ok(transactions.collect())
}
