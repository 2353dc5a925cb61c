//! The replication slot: its creation, its checks, and the stream from it.

use std::time::Duration;

use highwater_connect_api::{Context, Error, Result};
use highwater_connect_capture::now_ns;
use highwater_connect_net::postgres::quote;
use postgres_protocol::escape::escape_literal;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::connection::{Connection, Input, application_name};
use crate::pgoutput::{Lsn, status_update};
use crate::settings::Settings;
use crate::shape::Shape;

/// The longest time between status updates. The session's `wal_sender_timeout` is a minute.
const STATUS_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// How often, and how far apart, a slot is looked at while its last reader ends.
const RELEASE_CHECKS_MAX: u32 = 50;
const RELEASE_PAUSE: Duration = Duration::from_millis(100);

/// The state of the connector's slot on the server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Slot {
    Missing,
    /// The server has given it up, and no longer keeps its WAL.
    Invalidated,
    Confirmed(Lsn),
}

/// A stream in progress. Status updates are sent in the background, so the server waits while nobody reads.
pub struct Replication {
    pub input: Input,
    confirmed: watch::Sender<Lsn>,
}

/// Fails unless the server can stream.
pub async fn check_server(connection: &mut Connection) -> Result<()> {
    let server = connection.query_one("SELECT current_setting('wal_level'), pg_is_in_recovery()").await?;
    if server.text(0) != "logical" {
        return Err(Error::config(format_args!("the server's wal_level is {}", server.text(0)))
            .with_remedy("Set wal_level=logical and restart PostgreSQL."));
    }
    if server.is_true(1) {
        return Err(Error::config("the server is a standby").with_remedy("Connect to the primary."));
    }
    Ok(())
}

impl Slot {
    /// Returns the slot's state once it is free. Ends an earlier task of this connector, but no other reader.
    pub async fn acquire(connection: &mut Connection, settings: &Settings, context: &Context) -> Result<Self> {
        let name = &settings.slot;
        let sql = format!(
            "SELECT plugin = 'pgoutput' AND database = current_database(), to_jsonb(s) ->> 'wal_status', \
               confirmed_flush_lsn, active_pid, application_name, \
               CASE WHEN application_name = {} THEN pg_terminate_backend(pid) END \
             FROM pg_replication_slots s LEFT JOIN pg_stat_get_activity(NULL) ON pid = active_pid \
             WHERE slot_name = '{name}'",
            escape_literal(&application_name(context))
        );

        let mut reader = String::new();
        for _ in 0..RELEASE_CHECKS_MAX {
            let Some(slot) = connection.query(&sql).await?.pop() else { return Ok(Self::Missing) };
            let is_compatible = slot.is_true(0);
            if !is_compatible {
                return Err(Error::config(format_args!("slot {name} is for another database or output plug-in"))
                    .with_remedy("Choose another slot.name."));
            }

            let reader_pid = slot.text(3);
            if reader_pid.is_empty() {
                return Ok(if slot.text(1) == "lost" { Self::Invalidated } else { Self::Confirmed(slot.parse(2)?) });
            }
            reader = format!("process {reader_pid} ({})", slot.text(4));
            sleep(RELEASE_PAUSE).await;
        }

        Err(Error::unavailable(format_args!("slot {name} is in use by {reader}"))
            .with_remedy("Stop that reader, or give each connector its own slot.name."))
    }

    /// Creates the slot unless it is usable, which waits for all running transactions. Returns its position and, if it
    /// is new, the shapes that `tables` have there.
    pub async fn ensure(
        self,
        tables: &[u32],
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<(Lsn, Vec<Shape>)> {
        let name = &settings.slot;
        match self {
            Self::Confirmed(lsn) => return Ok((lsn, Vec::new())),
            Self::Invalidated => {
                connection.query(&format!("SELECT pg_drop_replication_slot('{name}')")).await?;
            }
            Self::Missing => {}
        }

        let has_failover = settings.config.boolean("slot.failover") && connection.version >= 17;
        let options = if has_failover { "(SNAPSHOT 'use', FAILOVER)" } else { "USE_SNAPSHOT" };
        let command = format!("CREATE_REPLICATION_SLOT \"{name}\" LOGICAL pgoutput {options}");
        connection.query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ").await?;
        let position = connection.query_patiently(&command).await?.first().map_or(Ok(Lsn(0)), |row| row.parse(1))?;
        let shapes = Shape::read(connection, settings, tables.iter().copied()).await?;
        connection.query("COMMIT").await?;
        Ok((position, shapes))
    }
}

impl Replication {
    /// Starts the stream at `resume`, and leaves the slot at its position `confirmed`.
    pub async fn start(
        mut connection: Connection,
        settings: &Settings,
        publications: &[String],
        resume: Lsn,
        confirmed: Lsn,
    ) -> Result<Self> {
        let names = publications.iter().map(|name| quote(name)).collect::<Vec<_>>().join(",").replace('\'', "''");
        let messages = if connection.version >= 14 { ", messages 'true'" } else { "" };
        let options = format!("proto_version '1', publication_names '{names}'{messages}");
        let command = format!("START_REPLICATION SLOT \"{}\" LOGICAL {resume} ({options})", settings.slot);
        connection.submit(&command).await?;

        // The stream begins after CopyBothResponse.
        while connection.input.next().await?.0 != b'W' {}

        let Connection { input, output, .. } = connection;
        let (confirmed, latest) = watch::channel(confirmed);
        let interval = settings.status_interval.min(STATUS_INTERVAL_MAX);
        tokio::spawn(send_status_updates(output, latest, interval));
        Ok(Self { input, confirmed })
    }

    /// Lets the server discard the WAL before `lsn`.
    pub fn confirm(&self, lsn: Lsn) {
        self.confirmed.send_modify(|confirmed| *confirmed = lsn.max(*confirmed));
    }

    /// Repeats the last confirmation.
    pub fn reply(&self) {
        self.confirmed.send_modify(|_| {});
    }
}

/// Reports the confirmed position when it is set and after each `interval`, until the [`Replication`] is dropped.
async fn send_status_updates(
    mut output: impl AsyncWrite + Unpin,
    mut latest: watch::Receiver<Lsn>,
    interval: Duration,
) {
    let mut is_periodic = true;
    loop {
        let update = status_update(*latest.borrow_and_update(), now_ns() / 1000, is_periodic);
        // The reader reports a broken connection.
        _ = output.write_all(&update).await;
        _ = output.flush().await;

        is_periodic = match timeout(interval, latest.changed()).await {
            Ok(Ok(())) => false,
            Ok(Err(_closed)) => return,
            Err(_elapsed) => true,
        };
    }
}
