//! The server's binlog as a sequence of committed transactions.

mod event;
mod framing;
mod reader;

use std::time::Duration;

use futures_util::FutureExt;
use highwater_connect_api::{Error, Result};
use tokio::time::{Instant, timeout_at};

pub use self::event::{Content, Fields, Group, Operation, Rows, Stamp, Statement};
use self::framing::{Framing, Held};
pub use self::framing::{Outcome, Step};
use self::reader::Reader;
pub use self::reader::{OpenError, check_continuity};
use crate::connection::OUTAGE_REMEDY;
use crate::offset::{Checkpoint, Offset, Position};
use crate::shared::Shared;

pub struct Binlog {
    reader: Reader,
    framing: Framing,
    /// How long the task has waited since the last event. The time between polls does not count.
    silence: Duration,
    silence_max: Duration,
}

impl Binlog {
    pub async fn open(shared: &Shared, from: &Checkpoint) -> std::result::Result<Self, OpenError> {
        let config = &shared.settings.common.config;
        Ok(Self {
            reader: Reader::open(shared, from).await?,
            framing: Framing::new(config.integer("binlog.buffer.bytes")),
            silence: Duration::ZERO,
            silence_max: Duration::from_millis(config.integer("connect.keep.alive.interval.ms")),
        })
    }

    /// Opens the binlog at an offset, after reading its prepared XA transactions again.
    pub async fn resume(shared: &Shared, offset: &Offset) -> std::result::Result<Self, OpenError> {
        let mut prepared = Vec::new();
        for (xid, start) in &offset.prepared {
            prepared.push((xid.clone(), Self::open(shared, start).await?.find_prepared(xid, shared).await?));
        }

        let mut binlog = Self::open(shared, &offset.resume).await?;
        binlog.framing.prepared.extend(prepared);
        Ok(binlog)
    }

    /// The end of the last event received. It is the end of a transaction when [`Step::End`] is returned.
    pub fn position(&self) -> &Position {
        &self.reader.position
    }

    pub fn file_created(&self) -> Option<u32> {
        self.reader.file_created
    }

    pub fn is_idle(&self) -> bool {
        self.reader.is_idle
    }

    /// The next step, or `None` if it does not arrive in time. The deadline is computed only if there is a wait.
    pub async fn next(&mut self, mut deadline: impl FnMut() -> Instant) -> Result<Option<Step>> {
        while self.framing.ready.is_empty() {
            let received = match self.reader.next().now_or_never() {
                Some(received) => received,
                None => {
                    let since = Instant::now();
                    let Ok(received) = timeout_at(deadline(), self.reader.next()).await else {
                        self.add_silence(since.elapsed())?;
                        return Ok(None);
                    };
                    received
                }
            };

            let (event, stamp) = received?;
            self.silence = Duration::ZERO;
            self.framing.handle(event, stamp).map_err(|error| error.about(&self.reader.position))?;
        }
        Ok(self.framing.ready.pop_front())
    }

    /// The next step before `end`.
    pub async fn next_before(&mut self, end: &Position) -> Result<Option<Step>> {
        while !self.framing.ready.is_empty() || !self.position().has_reached(end) {
            let deadline = Instant::now() + self.silence_max;
            if let Some(step) = self.next(|| deadline).await? {
                return Ok(Some(step));
            }
        }
        Ok(None)
    }

    async fn find_prepared(mut self, xid: &str, shared: &Shared) -> Result<Held> {
        let end = shared.server.end(&mut shared.connect().await?).await?;
        while self.next_before(&end).await?.is_some() {
            if let Some(held) = self.framing.prepared.remove(xid) {
                return Ok(held);
            }
        }
        Err(Error::config(format_args!("the binlog lacks the prepared XA transaction {xid}"))
            .with_remedy("Connect to a server that has it, or reset the offsets for a new snapshot."))
    }

    fn add_silence(&mut self, waited: Duration) -> Result<()> {
        self.silence += waited;
        if self.silence < self.silence_max {
            return Ok(());
        }
        let cause = format!("the server has sent no event and no heartbeat for {} s", self.silence.as_secs());
        Err(Error::unavailable(cause).with_remedy(OUTAGE_REMEDY))
    }
}
