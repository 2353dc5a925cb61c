//! The replication connection: requests the binlog, verifies checksums, and follows the position.

use std::panic::AssertUnwindSafe;

use futures_util::{FutureExt, StreamExt};
use highwater_connect_api::{Error, Result};
use mysql_async::binlog::BinlogChecksumAlg;
use mysql_async::binlog::events::Event as RawEvent;
use mysql_async::{BinlogStream, BinlogStreamRequest};
use tokio::time::timeout;

use super::event::{Event, FORMAT_DESCRIPTION, Fields, HEARTBEAT, ROTATE, Stamp, lossy};
use crate::connection::{Connection, OUTAGE_REMEDY, RESPONSE_TIMEOUT, explain, literal, malformed, timed_out};
use crate::offset::{Checkpoint, FIRST_EVENT_POS, Position};
use crate::server::Server;
use crate::shared::Shared;

/// Asks for a heartbeat after 250 ms of silence, and for MariaDB's GTID events.
const SETUP: &str = "SET @master_heartbeat_period = 250000000, @source_heartbeat_period = 250000000, \
    @mariadb_slave_capability = 4";
const CANNOT_READ_BINLOG: u16 = 1236;
const DUPLICATE_SERVER_ID: u16 = 4052;
const LOST_REMEDY: &str = "If the server is a replica that lags, wait. If the binlog is purged, connect to a server \
    that has it, or set snapshot.mode=when_needed for a new snapshot, and raise binlog_expire_logs_seconds.";
const RESET_REMEDY: &str = "Set snapshot.mode=when_needed for a new snapshot. If the server's GTIDs still name the \
    same transactions, remove binlog_server from the offset instead.";

pub struct Reader {
    stream: BinlogStream,
    /// The end of the last event.
    pub position: Position,
    /// The time of the first event of that file.
    pub file_created: Option<u32>,
    /// Where the last event starts that has a place of its own. Those of a compressed transaction have none.
    start: u64,
    /// Whether the last event was a heartbeat, which the server sends when it has nothing else.
    pub is_idle: bool,
}

pub enum OpenError {
    /// The server's binlog does not continue from the checkpoint.
    Lost(Error),
    Other(Error),
}

impl Reader {
    /// The server ends any other replication connection of this connector.
    pub async fn open(shared: &Shared, from: &Checkpoint) -> std::result::Result<Self, OpenError> {
        let mut connection = shared.connect().await?;
        connection.query(SETUP).await?;
        let request = BinlogStreamRequest::new(shared.settings.server_id(&shared.context));
        let request = locate(request, from, &shared.server, &mut connection).await?;

        let opened = async {
            let stream = connection.driver.get_binlog_stream(request).await.map_err(explain)?;
            let mut reader =
                Self { stream, position: Position::default(), file_created: None, start: 0, is_idle: false };

            // The file's name and its format description come first, unless the server rejects the request.
            for _ in 0..2 {
                match reader.receive().await? {
                    Err(mysql_async::Error::Server(error)) if error.code == CANNOT_READ_BINLOG => {
                        return Err(lost(from, &error.message));
                    }
                    raw => reader.advance(&raw.map_err(explain)?)?,
                }
            }
            Ok(reader)
        };
        timeout(RESPONSE_TIMEOUT, opened).await.map_err(|_| timed_out())?
    }

    /// The next event. No event is lost if the future is dropped.
    pub async fn next(&mut self) -> Result<(Event, Stamp)> {
        let raw = self.receive().await?.map_err(explain_interruption)?;
        self.advance(&raw)?;

        let header = raw.header();
        let time_us = i64::from(header.timestamp()) * 1_000_000;
        let mut stamp = Stamp { pos: self.start, time_us, server_id: header.server_id(), thread: None };
        let event = Event::parse(&raw, &mut stamp).map_err(|error| error.about(&self.position))?;
        if !matches!(event, Event::Other) && !is_intact(&raw) {
            return Err(malformed(format_args!("the event before {} has a wrong checksum", self.position))
                .with_remedy("Check the server's disk, and connect to a replica."));
        }
        Ok((event, stamp))
    }

    async fn receive(&mut self) -> Result<mysql_async::Result<RawEvent>> {
        // The driver panics if an event is shorter than its header says.
        let received = AssertUnwindSafe(self.stream.next()).catch_unwind().await;
        let received = received.map_err(|_| malformed("an event has the wrong length"))?;
        received.ok_or_else(|| Error::unavailable("the server has ended the binlog stream").with_remedy(OUTAGE_REMEDY))
    }

    fn advance(&mut self, raw: &RawEvent) -> Result<()> {
        let header = raw.header();
        self.is_idle = header.event_type_raw() == HEARTBEAT;
        if header.event_type_raw() == ROTATE {
            let mut fields = Fields(without_checksum(raw));
            self.position = Position { pos: fields.integer(8)?, file: lossy(fields.0) };
            self.file_created = None;
            return Ok(());
        }
        if header.event_type_raw() == FORMAT_DESCRIPTION {
            self.file_created = Some(header.timestamp());
        }

        // The header has only 32 bits, and a large transaction can extend a file beyond them.
        let size = u64::from(header.event_size());
        let contiguous = self.position.pos.saturating_add(size);
        let end = if contiguous as u32 == header.log_pos() { contiguous } else { header.log_pos().into() };
        let is_other_file = self.is_idle && !raw.data().starts_with(self.position.file.as_bytes());
        if end > self.position.pos && !is_other_file {
            self.start = end.saturating_sub(size);
            self.position.pos = end;
        }
        Ok(())
    }
}

impl From<Error> for OpenError {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<OpenError> for Error {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Lost(error) | OpenError::Other(error) => error,
        }
    }
}

/// Fails if the checkpoint's own server has another binlog now. After a reset or a restore it uses the same GTIDs and
/// positions for other transactions, and accepts a request for them.
pub async fn check_continuity(shared: &mut Shared, from: &Checkpoint) -> std::result::Result<(), OpenError> {
    if from.binlog_server.as_deref() != Some(shared.server.identity()) || is_continued(shared, from).await? {
        return Ok(());
    }
    let cause = format!("the binlog does not continue from {}: it was reset or restored", from.position);
    Err(OpenError::Lost(Error::config(cause).with_remedy(RESET_REMEDY)))
}

async fn is_continued(shared: &mut Shared, from: &Checkpoint) -> std::result::Result<bool, OpenError> {
    let files = shared.connection.query("SHOW BINARY LOGS").await?;
    let Some(file) = files.iter().find(|row| row.text(0) == from.position.file) else {
        let oldest = files.first().ok_or_else(|| malformed("the binlog has no file"))?.text(0);
        return is_continued_after_purge(shared, from, oldest).await;
    };
    if file.number::<u64>(1)? < from.position.pos {
        return Ok(false);
    }

    let position = Position { file: file.text(0), pos: FIRST_EVENT_POS };
    let start = Checkpoint { position, ..Checkpoint::default() };
    Ok(from.file_created.is_none() || Reader::open(shared, &start).await?.file_created == from.file_created)
}

/// If the checkpoint's file is gone, all of its transactions must precede the oldest file.
async fn is_continued_after_purge(
    shared: &mut Shared,
    from: &Checkpoint,
    oldest_file: String,
) -> std::result::Result<bool, OpenError> {
    let start = Position { file: oldest_file, pos: FIRST_EVENT_POS };
    if !start.has_reached(&from.position) {
        return Ok(false);
    }

    // The server itself reports whether a purged transaction is needed.
    Reader::open(shared, from).await?;
    let purged = shared.server.purged_gtids(&mut shared.connection, &start).await?;
    Ok(from.gtids.as_ref().zip(purged).is_none_or(|(read, purged)| !read.is_ahead_of(&purged)))
}

/// Makes the request start at the checkpoint.
async fn locate<'a>(
    request: BinlogStreamRequest<'a>,
    from: &'a Checkpoint,
    server: &Server,
    connection: &mut Connection,
) -> std::result::Result<BinlogStreamRequest<'a>, OpenError> {
    let has_gtids = server.dialect.is_mariadb || server.variable("gtid_mode") == "ON";
    let Some(gtids) = from.usable_gtids().filter(|_| has_gtids) else {
        if from.binlog_server.as_ref().is_some_and(|identity| identity != server.identity()) {
            return Err(lost(from, "the position is that of another server, and a failover needs GTIDs"));
        }
        if from.position.pos > u32::MAX.into() {
            return Err(lost(from, "a position beyond 4 GiB needs GTIDs"));
        }
        return Ok(request.with_filename(from.position.file.as_bytes()).with_pos(from.position.pos));
    };

    let text = literal(&gtids.to_string());
    if server.dialect.is_mariadb {
        connection.query(&format!("SET @slave_connect_state = {text}, @slave_gtid_strict_mode = 1")).await?;
        return Ok(request);
    }

    // MySQL itself accepts a client that has more transactions of other servers than it has.
    let absent = connection.query_one(&format!("SELECT GTID_SUBTRACT({text}, @@GLOBAL.gtid_executed)")).await?.text(0);
    if !absent.is_empty() {
        return Err(lost(from, &format!("the server lacks the transactions {absent}, which are captured already")));
    }
    Ok(request.with_gtid().with_gtid_set(gtids.sids()?))
}

fn lost(from: &Checkpoint, reason: &str) -> OpenError {
    let cause = format!("the binlog does not continue from {}: {reason}", from.position);
    OpenError::Lost(Error::config(cause).with_remedy(LOST_REMEDY))
}

fn explain_interruption(error: mysql_async::Error) -> Error {
    match &error {
        mysql_async::Error::Server(cause) if cause.message.contains("GTID_MODE") => {
            explain(error).with_remedy("Restore the server's gtid_mode, or reset the offsets for a new snapshot.")
        }
        mysql_async::Error::Server(cause) if [CANNOT_READ_BINLOG, DUPLICATE_SERVER_ID].contains(&cause.code) => {
            explain(error).with_remedy("Check that no other connector or replica has this database.server.id.")
        }
        _ => explain(error),
    }
}

/// MariaDB's first event has a checksum, which the driver does not expect before the format description.
fn without_checksum(raw: &RawEvent) -> &[u8] {
    /// The CRC-32 of any bytes that end with their own CRC-32.
    const RESIDUE: u32 = 0x2144_df1c;
    let has_checksum = raw.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32) == RESIDUE;
    raw.data().split_last_chunk::<4>().filter(|_| has_checksum).map_or(raw.data(), |(body, _)| body)
}

/// The driver reports zeros for the events of a compressed transaction, which have no checksum.
fn is_intact(raw: &RawEvent) -> bool {
    let stored = raw.checksum().map_or(0, u32::from_le_bytes);
    stored == 0 || stored == raw.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32)
}
