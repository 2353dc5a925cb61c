//! The one task of a connector. It alternates between the snapshot and the stream until all rows are read.
//!
//! A slice is a part of the snapshot that is read in one view (an MVCC snapshot), once the stream has caught up with
//! that view. A survey is a periodic read of the catalog. The history stores each captured table's definition in an
//! offset of its own, and notes a gap when the table needs a new snapshot.

mod start;

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connect_api::{
    Committed, Context, Error, ErrorKind, Lag, Pending, Result, Source, SourceBatch, SourceOffset, SourceOffsets,
    WarningKind, repair,
};
use highwater_connect_capture::incremental::Incremental;
use highwater_connect_capture::{Batch, Heartbeats, Namesakes, StreamedRows, now_ns};
use tokio::time::{Instant, sleep};

use crate::catalog::{self, Listed, Scope};
use crate::clearance::Clearance;
use crate::connection::Connection;
use crate::envelope::Envelopes;
use crate::history::History;
use crate::missed_writes;
use crate::offset::{Offset, Partial};
use crate::pgoutput::Lsn;
use crate::publication::Publications;
use crate::settings::{Settings, SnapshotMode};
use crate::shape::Shape;
use crate::snapshot::{self, Chunks, Progress, Slice, View};
use crate::stream::{self, Lookahead, Stream};
use crate::survey::{self, Survey};

/// How long a poll waits for the first record.
const POLL_WAIT: Duration = Duration::from_secs(1);
/// The most slices whose views the offset holds.
const SLICES_MAX: usize = 64;
/// The subject of the warning about WAL that is kept because it cannot be searched.
const BUSY_SESSION: &str = "busy session";

/// The running task.
pub struct Capture {
    shared: Shared,
    offset: Offset,
    /// The offset that the last batch had, or that the task has started from.
    reported: Option<Offset>,
    /// The position in the last offset that is committed.
    committed: Lsn,
    clearance: Clearance,
    /// `None` if there is only a snapshot.
    stream: Option<Stream>,
    chunks: Chunks,
    slice: Option<Slice>,
    /// Whether the stream has reached the slice's view.
    is_caught_up: bool,
    /// How many views in a row were of no use, since the stream had to wait far before their positions.
    dropped_views: usize,
    next_status: Instant,
    heartbeats: Heartbeats,
    retained_bytes: Option<u64>,
    /// The last survey, until the stream has reached it.
    survey: Option<Survey>,
    next_survey: Instant,
    /// Whether the history may have tables that are due for a snapshot.
    has_gaps_to_check: bool,
    /// Ends the task at the next commit, so that the offsets have its cause.
    failure: Option<Error>,
}

/// What the snapshot and the stream both use.
pub struct Shared {
    pub context: Context,
    pub settings: Settings,
    pub envelopes: Envelopes,
    /// For short queries.
    pub connection: Connection,
    pub publications: Publications,
    pub history: History,
    pub incremental: Incremental<View>,
    /// By [`crate::table::Table::id`].
    pub streamed: StreamedRows,
    pub namesakes: Namesakes,
    /// The tables whose publication the task has changed, until a survey has noted that in the history.
    pub newly_published: BTreeSet<u32>,
}

impl Capture {
    pub async fn start(context: Context, offsets: &SourceOffsets) -> Result<Self> {
        let settings = Settings::new(&context.config, &context.access)?;
        let stored = offsets.get(&settings.common.partition()).map(Offset::parse).transpose()?;
        let mut connection = Connection::open(&settings.server, &context, false).await?;
        let mut shared = Shared {
            envelopes: Envelopes::new(&settings),
            publications: Publications::find(&mut connection, &settings).await?,
            history: History::load(&settings.common.prefix, settings.publications().into(), offsets)?,
            incremental: Incremental::start(&context, &settings.common, offsets).await?,
            streamed: StreamedRows::load(&settings.common, offsets),
            namesakes: Namesakes::load(&settings.common, offsets, context.warnings.clone()),
            newly_published: BTreeSet::new(),
            context,
            settings,
            connection,
        };
        shared.history.collect_excluded_names(&shared.settings.common.columns);

        let (offset, stream, survey) = if shared.streams() {
            let (mut offset, stream, problems) = shared.open_stream(stored.as_ref()).await?;
            let survey = shared.first_survey(&mut offset, problems).await?;
            (offset, Some(stream), Some(survey))
        } else if let Some(offset) = &stored {
            (offset.clone(), None, None)
        } else {
            shared.check_included().await?;
            (Offset { snapshot: Some(Progress::default()), ..Offset::default() }, None, None)
        };

        if offset.snapshot.as_ref().is_none_or(|progress| progress.start.is_none()) || !shared.streams() {
            shared.streamed.retain(|_| false);
        }

        // Without a stream there is no history of tables, and none is newer than the snapshot.
        if shared.streams() {
            let Shared { history, settings, namesakes, incremental, .. } = &shared;
            let tables = history.shapes().map(Shape::column_names);
            namesakes.survey(
                &settings.common,
                tables,
                stored.is_none() && incremental.was_reset(),
                &history.excluded_names,
            );
        }

        if stored.is_none() && offset.snapshot.is_some() && shared.incremental.was_reset() {
            let tables = snapshot::table_names(&mut shared).await?;
            shared.incremental.begin_rereading(tables);
        }

        let now = Instant::now();
        let mut capture = Self {
            next_survey: now + shared.settings.status_interval,
            heartbeats: Heartbeats::new(&shared.settings.config),
            committed: offset.resume,
            clearance: Clearance::default(),
            shared,
            offset,
            reported: stored,
            stream,
            chunks: Chunks::default(),
            slice: None,
            is_caught_up: false,
            dropped_views: 0,
            next_status: now,
            retained_bytes: None,
            survey,
            has_gaps_to_check: true,
            failure: None,
        };
        capture.advance_slot();

        // The first view precedes every change that is made once the task is reported as running.
        capture.maybe_open_slice().await?;
        Ok(capture)
    }

    /// Fills the batch from the snapshot or the stream. Returns whether there is more to read at once.
    async fn read(&mut self, batch: &mut Batch) -> Result<bool> {
        if self.slice.is_none() {
            self.maybe_open_slice().await?;
        }

        let Self { shared, offset, .. } = self;
        if self.is_caught_up
            && let Some(slice) = &mut self.slice
            && let Some(progress) = &mut offset.snapshot
        {
            if slice.read(shared, progress, batch).await? == snapshot::Stop::Slice {
                self.slice = None;
                // The position stays, but this ends the snapshot if all is read and the stream has passed every slice.
                offset.advance(offset.resume);
                // The next view may take a while, so these rows are committed first.
                return Ok(false);
            }
            return Ok(!batch.records.is_empty());
        }

        let Some(stream) = self.stream.as_mut().filter(|_| !offset.is_unpublished) else {
            sleep(POLL_WAIT).await;
            return Ok(false);
        };
        let watermark = shared.incremental.watermark().cloned();
        let view = self.slice.as_ref().map(|slice| &slice.view).or(watermark.as_ref());
        let stop = stream.read(shared, offset, view, batch).await?;
        self.is_caught_up = stop == stream::Stop::View;

        // What is streamed on the way to a watermark is visible already.
        if watermark.is_none() {
            self.chunks.note_streamed(&stream.begun);
        } else if self.is_caught_up
            && let Some(table) = shared.incremental.release(batch)?
        {
            shared.history.end_repair(&table);
        }

        self.maybe_look_ahead(batch).await?;
        Ok(stop == stream::Stop::Full)
    }

    /// Keeps a slice that the stream has reached from being read, until all new rows in its view are known.
    async fn maybe_look_ahead(&mut self, batch: &mut Batch) -> Result<()> {
        let Some((stream, slice)) = self.stream.as_mut().zip(self.slice.as_ref()) else { return Ok(()) };
        let start = self.offset.snapshot.as_ref().and_then(|progress| progress.start.as_ref());
        let Some(start) = start.filter(|start| self.is_caught_up && **start != slice.view) else { return Ok(()) };

        let outcome = stream.look_ahead(&slice.view, start, &mut self.shared, batch).await?;
        self.is_caught_up = outcome == Lookahead::Complete;
        match outcome {
            Lookahead::Complete => self.dropped_views = 0,
            Lookahead::Pending => {}
            Lookahead::TooLong if self.dropped_views >= SLICES_MAX => return Err(invisible_commit()),
            Lookahead::TooLong => {
                self.slice = None;
                self.dropped_views += 1;
                sleep(POLL_WAIT).await;
            }
        }
        Ok(())
    }

    /// Reads the next chunk of an incremental snapshot. Any other snapshot goes first.
    async fn maybe_read_chunk(&mut self) {
        let Self { shared, chunks, .. } = self;
        if self.stream.is_none() || self.offset.snapshot.is_some() {
            shared.incremental.discard();
            chunks.close(shared);
        } else if let Some(request) = shared.incremental.next_chunk() {
            chunks.read(&request, shared).await;
        } else if shared.incremental.watermark().is_none() {
            chunks.close(shared);
        }
    }

    async fn maybe_open_slice(&mut self) -> Result<()> {
        let Some(progress) = self.offset.snapshot.as_mut().filter(|progress| !progress.is_read()) else {
            return Ok(());
        };
        self.slice = Some(Slice::open(&mut self.shared, progress).await?);
        self.is_caught_up = self.stream.is_none();
        Ok(())
    }

    async fn next_batch(&mut self) -> Result<SourceBatch> {
        self.shared.apply_signals().await?;
        self.shared.incremental.advance()?;
        self.maybe_read_chunk().await;

        let now = Instant::now();
        let mut batch = Batch::new(now + POLL_WAIT);
        let was_caught_up = self.is_caught_up;
        let has_more = self.read(&mut batch).await?;
        self.shared.incremental.check_topics(&batch.records)?;

        let is_stuck = self.offset.snapshot.as_ref().is_some_and(|progress| progress.open_slices() >= SLICES_MAX);
        if is_stuck && self.is_caught_up && !was_caught_up {
            return Err(invisible_commit());
        }

        self.maybe_add_heartbeat(now, &mut batch).await?;
        let is_due = self.maybe_update_status(now).await?;

        self.maybe_apply_survey().await?;
        self.maybe_survey(now).await;
        let repeats = self.shared.settings.snapshot_mode == SnapshotMode::WhenNeeded;
        self.shared.history.report(repeats, &mut self.shared.incremental, &self.shared.context.warnings);
        let mut offsets = self.shared.history.take_offsets();
        offsets.extend(self.shared.incremental.follow_keys(&mut batch.records));
        if !offsets.is_empty() {
            self.has_gaps_to_check = true;
        }
        if self.offset.snapshot.is_none() {
            self.shared.streamed.retain(|_| false);
            self.maybe_end_rereading(&batch).await?;
        }
        self.maybe_repeat_snapshot();
        offsets.extend(self.shared.streamed.take_offsets());
        offsets.extend(self.shared.namesakes.take_offsets());
        offsets.extend(self.shared.incremental.take_offset());

        let has_content = !batch.records.is_empty() || !batch.unreadable.is_empty() || !offsets.is_empty();
        let has_moved = self.reported.as_ref().is_none_or(|reported| reported.snapshot != self.offset.snapshot);
        let is_urgent = has_moved || has_content || self.offset.is_unpublished;
        if (is_due || is_urgent) && self.reported.as_ref() != Some(&self.offset) {
            self.reported = Some(self.offset.clone());
            let partition = self.shared.settings.common.partition();
            offsets.push(SourceOffset { partition, offset: Some(self.offset.print()) });
        }

        self.shared.settings.common.check_filters()?;
        self.shared.settings.messages.check()?;

        let is_partial = matches!(self.offset.partial, Some(Partial::Counted { .. }));
        let lag = Lag { records: None, bytes: self.retained_bytes, ms: self.lag_ms() };
        Ok(SourceBatch { records: batch.records, unreadable: batch.unreadable, offsets, has_more, is_partial, lag })
    }

    async fn maybe_end_rereading(&mut self, batch: &Batch) -> Result<()> {
        if self.shared.incremental.is_rereading() {
            let tables = snapshot::table_names(&mut self.shared).await?;
            self.shared.incremental.end_rereading(&tables, batch.records.len());
        }
        Ok(())
    }

    /// Measures the slot if the status interval is over or the server awaits a confirmation.
    /// Returns whether either holds.
    async fn maybe_update_status(&mut self, now: Instant) -> Result<bool> {
        let is_awaited = self.stream.as_mut().is_some_and(|stream| std::mem::take(&mut stream.is_awaited));
        let is_due = now >= self.next_status || is_awaited;
        if is_due {
            self.next_status = now + self.shared.settings.status_interval;
            self.measure_slot().await?;
        }
        Ok(is_due)
    }

    /// Lets the server discard the WAL that is delivered, unless it may have to be searched for missed writes.
    fn advance_slot(&self) {
        let Some(stream) = &self.stream else { return };
        let Shared { history, settings, .. } = &self.shared;
        let is_held = history.shapes().any(|shape| missed_writes::are_possible(shape, settings));
        stream.replication.confirm(if is_held { self.committed.min(self.clearance.lsn) } else { self.committed });
    }

    /// Applies the last survey once the stream has reached it.
    async fn maybe_apply_survey(&mut self) -> Result<()> {
        let Some(mut survey) = self.survey.take_if(|survey| survey.end <= self.offset.resume) else { return Ok(()) };
        let searched = self.maybe_search_writes(&survey).await?;
        let shared = &mut self.shared;
        survey.apply(shared);
        self.offset.statistics_epoch = Some(survey.statistics.epoch.clone());

        if let Some(written) = searched {
            if written.is_empty() {
                self.clearance.advance(survey.end, survey.sessions.take().unwrap_or_default());
            }
            for table in written {
                shared.history.note_missed_writes(table);
            }
        }

        self.failure = survey.check_writes(shared).err();
        self.advance_slot();
        Ok(())
    }

    /// The tables with missed writes according to the WAL, or `None` if the statistics can tell.
    async fn maybe_search_writes(&self, survey: &Survey) -> Result<Option<BTreeSet<u32>>> {
        if survey.has_lost_counts(&self.shared, self.offset.statistics_epoch.as_deref()) {
            return survey.search_writes(&self.shared).await;
        }

        let warnings = &self.shared.context.warnings;
        if !self.clearance.is_overdue(Instant::now()) {
            warnings.clear(WarningKind::Other, BUSY_SESSION);
            return Ok(None);
        }

        match survey.search_writes(&self.shared).await {
            Ok(missed) => Ok(Some(missed.unwrap_or_default())),
            Err(error) => {
                // The counts are only late, so the stream goes on. The slot keeps the WAL in case a crash loses them.
                warnings.raise(WarningKind::Other, BUSY_SESSION, error);
                Ok(None)
            }
        }
    }

    async fn maybe_survey(&mut self, now: Instant) {
        let shared = &mut self.shared;
        if self.stream.is_none() || now < self.next_survey {
            return;
        }

        // A migration that holds its locks for long must not hold up the stream.
        shared.connection.has_lock_timeout = true;
        let survey = match survey::publish(shared).await {
            Ok(problems) => Survey::take(shared, problems).await,
            Err(error) => Err(error),
        };
        shared.connection.has_lock_timeout = false;
        self.next_survey = Instant::now() + shared.settings.status_interval;

        let warnings = &shared.context.warnings;
        match survey {
            Ok(survey) => {
                warnings.clear(WarningKind::StalledInput, "catalog");
                if let Some(sessions) = &survey.sessions
                    && self.failure.is_none()
                    && survey.rules_out_writes(shared, self.offset.statistics_epoch.as_deref())
                {
                    self.clearance.note_statistics(survey.end, sessions, Instant::now());
                }

                // A stream that stays behind would never reach the newest survey.
                self.survey.get_or_insert(survey);
            }
            Err(error) => {
                warnings.raise(WarningKind::StalledInput, "catalog", error.about("cannot look for new tables"))
            }
        }
    }

    /// Begins a snapshot of the tables that need one, as far as the mode allows.
    fn maybe_repeat_snapshot(&mut self) {
        let is_busy = self.offset.snapshot.is_some() || self.offset.partial.is_some();
        if self.stream.is_none() || is_busy || !self.has_gaps_to_check {
            return;
        }
        self.has_gaps_to_check = false;

        let Shared { history, settings, .. } = &self.shared;
        let unread = history.unread(settings.snapshot_mode == SnapshotMode::WhenNeeded);
        let allowed = unread.filter(|shape| settings.common.snapshot_tables.allows(&shape.qualified_name()));
        let tables: Vec<_> = allowed.map(|shape| shape.oid).collect();
        if !tables.is_empty() {
            self.offset.snapshot = Some(Progress::repeating_only(tables));
        }
    }

    async fn maybe_add_heartbeat(&mut self, now: Instant, batch: &mut Batch) -> Result<()> {
        let Shared { connection, envelopes, .. } = &mut self.shared;
        if self.stream.is_none() || !self.heartbeats.take_due(now) {
            return Ok(());
        }

        if let Some(sql) = &self.heartbeats.action {
            connection.query(sql).await.map_err(|error| error.about("heartbeat.action.query"))?;
        }
        batch.records.push(envelopes.common.heartbeat());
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
        let Some(commit_us) = stream.time_us else { return Some(0) };
        let lag_us = (now_ns() / 1000).saturating_sub(commit_us).max(0);
        Some(lag_us.cast_unsigned() / 1000)
    }
}

impl Source for Capture {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(self.next_batch())
    }

    fn take_repair_steps(&mut self) -> Vec<repair::Step> {
        self.shared.incremental.take_repair_steps()
    }

    fn note_partition_changes(&mut self, topic: &str, changes: u64) {
        self.shared.incremental.note_partition_changes(topic, changes);
    }

    fn confirm<'a>(&'a mut self, committed: &'a Committed) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            if self.stream.is_some()
                && let Some(offset) = committed.offsets.get(&self.shared.settings.common.partition())
            {
                let offset = Offset::parse(offset)?;
                self.committed = offset.resume;
                self.advance_slot();

                // All earlier changes are committed now, and the next task deals with the interruption.
                if offset.is_unpublished {
                    let name = &self.shared.settings.publication;
                    return Err(Error::unavailable(format_args!("publication {name} was dropped")));
                }
            }
            self.failure.take().map_or(Ok(()), Err)
        })
    }
}

impl Shared {
    /// False if there is only a snapshot.
    pub fn streams(&self) -> bool {
        !self.context.is_trial && self.settings.snapshot_mode != SnapshotMode::InitialOnly
    }

    /// Applies the signals that have arrived. While a migration locks a table, they wait for a later call.
    async fn apply_signals(&mut self) -> Result<()> {
        self.incremental.poll_signals().await;
        if !self.incremental.needs_tables() {
            return Ok(());
        }
        if !self.streams() {
            self.incremental.resolve(&[]);
            return Ok(());
        }

        self.connection.has_lock_timeout = true;
        let tables =
            catalog::tables(&mut self.connection, &self.settings, Scope::Published(&self.publications.names)).await;
        self.connection.has_lock_timeout = false;

        match tables {
            Ok(tables) => self.incremental.resolve(&tables.iter().map(Listed::to_string).collect::<Vec<_>>()),
            Err(error) if error.kind == ErrorKind::Unavailable => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn invisible_commit() -> Error {
    Error::unavailable("a transaction has committed, but does not become visible")
        .with_remedy("Check the server's synchronous standbys.")
}
