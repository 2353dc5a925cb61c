//! The one task of a connector. It alternates between the snapshot and the stream until all rows are read.

use std::time::Duration;

use highwater_connect_api::{
    Committed, Context, Error, ErrorKind, Lag, Pending, Record, Result, Source, SourceBatch, SourceOffset,
    SourceOffsets,
};
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::envelope::{Envelopes, now_ns};
use crate::offset::{Offset, Partial};
use crate::settings::{Settings, SnapshotMode};
use crate::slot::{self, Replication, Slot};
use crate::snapshot::{self, Progress, Slice};
use crate::stream::{self, Stream};
use crate::{catalog, publication};

const BATCH_RECORDS_MAX: usize = 1024;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// How many times its limits a batch may have, so that equal rows of a table without a key are committed together.
const OVERFULL_FACTOR: usize = 16;
/// How long a poll waits for the first record, and how long for more.
const POLL_WAIT: Duration = Duration::from_secs(1);
const BATCH_AGE_MAX: Duration = Duration::from_millis(50);
/// The most slices whose views the offset holds.
const SLICES_MAX: usize = 64;

pub struct Capture {
    shared: Shared,
    offset: Offset,
    /// The offset that the last batch had, or that the task has started from.
    reported: Option<Offset>,
    /// `None` if there is only a snapshot.
    stream: Option<Stream>,
    slice: Option<Slice>,
    /// Whether the stream has reached the slice's view.
    is_caught_up: bool,
    next_status: Instant,
    next_heartbeat: Instant,
    retained_bytes: Option<u64>,
}

/// What the snapshot and the stream both use.
pub struct Shared {
    pub context: Context,
    pub settings: Settings,
    pub envelopes: Envelopes,
    /// For short queries.
    pub connection: Connection,
    /// Empty if there is only a snapshot.
    pub publications: Vec<String>,
}

/// The records of one poll.
pub struct Batch {
    pub records: Vec<Record>,
    /// What was received for them.
    pub bytes: usize,
    deadline: Instant,
}

impl Capture {
    pub async fn start(context: Context, offsets: &SourceOffsets) -> Result<Self> {
        let settings = Settings::new(&context.config, &context.access)?;
        let stored = offsets.get(&settings.partition()).map(Offset::parse).transpose()?;
        let mut connection = Connection::open(&settings.server, &context, false).await?;
        let tables = catalog::tables(&mut connection, &settings, &[]).await?;
        if stored.is_none() {
            catalog::check_included(&settings, &tables, "the database")?;
        }
        let envelopes = Envelopes::new(&settings);
        let mut shared = Shared { context, settings, envelopes, connection, publications: Vec::new() };
        let (offset, stream) = if shared.context.is_trial || shared.settings.snapshot_mode == SnapshotMode::InitialOnly
        {
            (stored.clone().unwrap_or(Offset { snapshot: Some(Progress::default()), ..Offset::default() }), None)
        } else {
            let (offset, stream) = shared.open_stream(stored.clone(), &tables).await?;
            (offset, Some(stream))
        };
        let now = Instant::now();
        let mut capture = Self {
            shared,
            offset,
            reported: stored,
            stream,
            slice: None,
            is_caught_up: false,
            next_status: now,
            next_heartbeat: now,
            retained_bytes: None,
        };
        // The first view precedes every change that is made once the task is reported as running.
        capture.maybe_open_slice().await?;
        Ok(capture)
    }

    /// Returns whether there is more to read at once.
    async fn read(&mut self, batch: &mut Batch) -> Result<bool> {
        if self.slice.is_none() {
            self.maybe_open_slice().await?;
        }
        let Self { shared, offset, .. } = self;
        if let (Some(slice), Some(progress), true) = (&mut self.slice, &mut offset.snapshot, self.is_caught_up) {
            if slice.read(shared, progress, batch).await? == snapshot::Stop::Slice {
                self.slice = None;
                offset.advance(offset.resume);
                // The next view may take a while, so these rows are committed first.
                return Ok(false);
            }
            return Ok(!batch.records.is_empty());
        }
        let Some(stream) = &mut self.stream else {
            sleep(POLL_WAIT).await;
            return Ok(false);
        };
        let stop = stream.read(shared, offset, self.slice.as_ref().map(|slice| &slice.view), batch).await?;
        self.is_caught_up = stop == stream::Stop::View;
        Ok(stop == stream::Stop::Full)
    }

    async fn maybe_open_slice(&mut self) -> Result<()> {
        let Some(progress) = self.offset.snapshot.as_mut().filter(|it| !it.is_read()) else { return Ok(()) };
        self.slice = Some(Slice::open(&mut self.shared, progress, self.stream.is_some()).await?);
        self.is_caught_up = self.stream.is_none();
        Ok(())
    }

    async fn next_batch(&mut self) -> Result<SourceBatch> {
        let now = Instant::now();
        let mut batch = Batch { records: Vec::new(), bytes: 0, deadline: now + POLL_WAIT };
        let was_caught_up = self.is_caught_up;
        let has_more = self.read(&mut batch).await?;
        let is_stuck = self.offset.snapshot.as_ref().is_some_and(|it| it.open_slices() >= SLICES_MAX);
        if is_stuck && self.is_caught_up && !was_caught_up {
            return Err(Error::unavailable("a transaction has committed, but does not become visible")
                .with_remedy("Check the server's synchronous standbys."));
        }
        self.maybe_add_heartbeat(now, &mut batch).await?;
        let is_awaited = self.stream.as_mut().is_some_and(|stream| std::mem::take(&mut stream.is_awaited));
        let is_due = now >= self.next_status || is_awaited;
        if is_due {
            self.next_status = now + self.shared.settings.status_interval;
            self.measure_slot().await?;
        }
        let mut offsets = Vec::new();
        let has_moved = self.reported.as_ref().is_none_or(|it| it.snapshot != self.offset.snapshot);
        if (is_due || has_moved || !batch.records.is_empty()) && self.reported.as_ref() != Some(&self.offset) {
            self.reported = Some(self.offset.clone());
            offsets
                .push(SourceOffset { partition: self.shared.settings.partition(), offset: Some(self.offset.print()) });
        }
        let is_partial = matches!(self.offset.partial, Some(Partial::Counted { .. }));
        let lag = Lag { records: None, bytes: self.retained_bytes, ms: self.lag_ms() };
        Ok(SourceBatch { records: batch.records, unreadable: Vec::new(), offsets, has_more, is_partial, lag })
    }

    async fn maybe_add_heartbeat(&mut self, now: Instant, batch: &mut Batch) -> Result<()> {
        let Shared { settings, connection, envelopes, .. } = &mut self.shared;
        if self.stream.is_none() || settings.heartbeat_interval.is_zero() || now < self.next_heartbeat {
            return Ok(());
        }
        self.next_heartbeat = now + settings.heartbeat_interval;
        if let Some(sql) = settings.config.optional("heartbeat.action.query") {
            connection.query(sql).await.map_err(|error| error.about("heartbeat.action.query"))?;
        }
        batch.records.push(envelopes.heartbeat());
        Ok(())
    }

    async fn measure_slot(&mut self) -> Result<()> {
        if self.stream.is_some() {
            let sql = "SELECT pg_current_wal_lsn() - restart_lsn FROM pg_replication_slots WHERE slot_name = ";
            let rows = self.shared.connection.query(&format!("{sql}'{}'", self.shared.settings.slot)).await?;
            self.retained_bytes = rows.first().and_then(|row| row.parse(0).ok());
        }
        Ok(())
    }

    fn lag_ms(&self) -> Option<u64> {
        let stream = self.stream.as_ref().filter(|_| self.slice.is_none())?;
        Some(stream.time_us.map_or(0, |time| (now_ns() / 1000).saturating_sub(time).max(0).cast_unsigned() / 1000))
    }
}

impl Source for Capture {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(self.next_batch())
    }

    fn confirm<'a>(&'a mut self, committed: &'a Committed) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            if let (Some(stream), Some(offset)) = (&self.stream, committed.offsets.values().next()) {
                stream.replication.confirm(Offset::parse(offset)?.resume);
            }
            Ok(())
        })
    }
}

impl Shared {
    /// Prepares the publications and the slot, and returns the offset to start from.
    async fn open_stream(&mut self, stored: Option<Offset>, tables: &[catalog::Listed]) -> Result<(Offset, Stream)> {
        let Self { context, settings, connection, .. } = self;
        slot::check_server(connection).await?;
        let mut replication = Connection::open(&settings.server, context, true).await?;
        let slot = Slot::acquire(connection, settings, context).await?;
        let mode = settings.snapshot_mode;
        let mut offset = stored.clone().unwrap_or_default();
        if stored.is_none() {
            offset.snapshot = (mode != SnapshotMode::NoData).then(Progress::default);
        } else if let Err(lost) = slot.check_reaches(offset.resume, connection, settings).await {
            let may_start_over = matches!(mode, SnapshotMode::WhenNeeded | SnapshotMode::Always);
            if !may_start_over || lost.kind != ErrorKind::Config {
                return Err(lost);
            }
            offset = Offset { snapshot: Some(Progress::repeating()), ..Offset::default() };
        } else if mode == SnapshotMode::Always && offset.snapshot.as_ref().is_none_or(Progress::is_read) {
            offset.snapshot = Some(Progress::repeating());
        }
        let is_first = stored.is_none() || !matches!(slot, Slot::Confirmed(_));
        self.publications = publication::prepare(connection, settings, tables, is_first).await?;
        if stored.is_none() {
            let published = catalog::tables(connection, settings, &self.publications).await?;
            catalog::check_included(settings, &published, &format!("publication {}", settings.publication))?;
        }
        let confirmed = slot.ensure(&mut replication, settings).await?;
        offset.resume = offset.resume.max(confirmed);
        let replication = Replication::start(replication, settings, &self.publications, offset.resume).await?;
        let stream = Stream::new(replication, &offset);
        Ok((offset, stream))
    }
}

impl Batch {
    pub fn is_full(&self) -> bool {
        self.records.len() >= BATCH_RECORDS_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    pub fn is_overfull(&self) -> bool {
        self.records.len() >= OVERFULL_FACTOR * BATCH_RECORDS_MAX || self.bytes >= OVERFULL_FACTOR * BATCH_BYTES_MAX
    }

    /// Until when to wait for more. It comes nearer once there is a record.
    pub fn deadline(&mut self) -> Instant {
        if !self.records.is_empty() {
            self.deadline = self.deadline.min(Instant::now() + BATCH_AGE_MAX);
        }
        self.deadline
    }
}
