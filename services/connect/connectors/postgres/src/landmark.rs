//! Finds out whether the server was set back, as to a snapshot of its file system.
//!
//! Such a server keeps its timeline, and writes other transactions at the positions that the offset has passed. Its slot
//! is set back with it, as it is by a crash. So after a restart of the server, the slot's transactions up to the offset
//! are read again: they must end with the last one that the stream has had.

use highwater_connect_api::{Context, Result};

use crate::connection::{Connection, malformed};
use crate::pgoutput::{Begin, Event, Lsn};
use crate::settings::Settings;
use crate::slot::Replication;

/// The last transaction that the stream has begun. No other has committed between it and the offset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Landmark {
    /// The position of its commit, or where the stream has started if it has had no transaction.
    pub lsn: Lsn,
    pub commit_us: Option<i64>,
    /// When the server has started that last had this history.
    pub server_start_us: i64,
}

impl Landmark {
    pub fn note_begin(&mut self, begin: &Begin) {
        self.lsn = begin.commit;
        self.commit_us = Some(begin.time_us);
    }

    /// Whether the slot, which is at `confirmed`, has other transactions before `resume` than the stream has had.
    pub async fn is_lost(
        self,
        confirmed: Lsn,
        resume: Lsn,
        publications: &[String],
        settings: &Settings,
        context: &Context,
    ) -> Result<bool> {
        let start = self.lsn.max(confirmed);
        let is_expected = self.commit_us.is_some() && confirmed <= self.lsn;
        let end = if is_expected { resume.max(Lsn(start.0.saturating_add(1))) } else { resume };
        if start >= end || publications.is_empty() {
            return Ok(false);
        }

        let mut session = Connection::open(&settings.server, context, true).await?;
        let flushed: Lsn = session.query_one("SELECT pg_current_wal_flush_lsn()").await?.parse(0)?;
        if flushed < end {
            return Ok(true);
        }

        let mut replay = Replication::start(session, settings, publications, start, confirmed).await?;
        self.differs(&mut replay, end, is_expected).await
    }

    /// Reads a stream that starts at the landmark or later, up to `end`.
    async fn differs(self, replay: &mut Replication, end: Lsn, mut is_expected: bool) -> Result<bool> {
        loop {
            let received = replay.input.next().await;
            if replay.input.lacks_publication {
                // The task's own stream meets that too, and has all tables repaired.
                return Ok(false);
            }

            // The protocol's tags: `d` is CopyData, and `c` is CopyDone.
            let message = match received? {
                (b'd', message) => message,
                (b'c', _) => return Err(malformed("the stream has ended before the offset")),
                _ => continue,
            };
            match Event::parse(&message)? {
                Event::Begin(begin) if begin.commit == self.lsn && Some(begin.time_us) == self.commit_us => {
                    is_expected = false;
                }
                Event::Begin(begin) => return Ok(is_expected || begin.commit < end),
                Event::Keepalive { sent: position, .. } | Event::Commit { end: position } if position >= end => {
                    return Ok(is_expected);
                }
                Event::Keepalive { .. }
                | Event::Commit { .. }
                | Event::Origin { .. }
                | Event::Relation(_)
                | Event::Change(..)
                | Event::Type => {}
            }
        }
    }
}

/// When the server has started, in microseconds since the epoch.
pub async fn server_start_us(connection: &mut Connection) -> Result<i64> {
    connection.query_one("SELECT (extract(epoch FROM pg_postmaster_start_time()) * 1e6)::int8").await?.parse(0)
}
