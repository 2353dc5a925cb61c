//! The one task of a connector. It alternates between the snapshot and the stream until all rows are read.

use std::time::Duration;

use highwater_connect_api::{
    Context, Lag, Pending, Record, Result, Source, SourceBatch, SourceOffset, SourceOffsets, WarningKind, repair,
};
use highwater_connect_capture::{Batch, Heartbeats};
use tokio::time::{Instant, sleep};

use crate::chunks::Chunks;
use crate::definitions;
use crate::drift::Drift;
use crate::offset::{Checkpoint, Offset, Position};
use crate::shared::Shared;
use crate::snapshot::{Progress, Slice};
use crate::start::Start;
use crate::stream::{Stop, Stream};

/// How long a poll waits for the first record.
const POLL_WAIT: Duration = Duration::from_secs(1);

/// The running task.
pub struct Capture {
    shared: Shared,
    offset: Offset,
    /// The offset that the last batch had.
    reported: Option<Offset>,
    /// `None` if there is only a snapshot.
    stream: Option<Stream>,
    slice: Option<Slice>,
    /// How many slices in a row have ended before their first table.
    unresolved_slices: u32,
    /// What the stream must reach before the next slice is opened, so that no view is held during a long catch-up.
    backlog_end: Option<Position>,
    chunks: Chunks,
    drift: Drift,
    /// Records for the first batch.
    first_records: Vec<Record>,
    heartbeats: Heartbeats,
}

impl Capture {
    pub async fn start(connector: &'static str, context: Context, offsets: &SourceOffsets) -> Result<Self> {
        let mut shared = Shared::open(connector, context, offsets).await?;
        let known: Vec<_> = shared.history.catalog().tables().map(|(name, _)| name.clone()).collect();
        for name in &known {
            shared.note_excluded_names(name);
        }

        shared.repair_stored_gaps();

        let stored = offsets.get(&shared.settings.common.partition());
        let Start { offset, stream, records } = Start::decide(&mut shared, stored).await?;
        if stored.is_none() || offset.snapshot.as_ref().is_none_or(Progress::is_repeat) || !shared.streams() {
            shared.streamed.retain(|_| false);
        }

        let captured = shared.history.catalog().tables().filter(|(name, _)| shared.settings.captures(name));
        let tables = captured.map(|(name, table)| crate::table::column_names(name, table));
        let was_reset = stored.is_none() && shared.incremental.was_reset();
        shared.namesakes.survey(&shared.settings.common, tables, was_reset, &shared.excluded_names);

        if was_reset {
            let tables = shared.history.unread().iter().map(ToString::to_string).collect();
            shared.incremental.begin_rereading(tables);
        }

        let mut capture = Self {
            heartbeats: Heartbeats::new(&shared.context.config),
            shared,
            offset,
            reported: None,
            stream,
            slice: None,
            unresolved_slices: 0,
            backlog_end: None,
            chunks: Chunks::default(),
            drift: Drift::default(),
            first_records: records,
        };

        // The first view precedes every change that is made once the task is reported as running.
        if stored.is_none() {
            capture.open_slice(&capture.offset.resume.clone()).await?;
        }
        Ok(capture)
    }

    async fn next_batch(&mut self) -> Result<SourceBatch> {
        let mut batch = Batch::new(Instant::now() + POLL_WAIT);
        batch.records = std::mem::take(&mut self.first_records);
        self.handle_signals().await?;
        self.shared.incremental.advance()?;
        let has_more = if self.offset.snapshot.is_some() {
            self.read_snapshot(&mut batch).await?
        } else {
            self.read_changes(&mut batch).await?
        };
        self.maybe_add_heartbeat(&mut batch).await?;
        self.maybe_check_definitions().await?;
        self.shared.maybe_report_coverage();
        self.shared.incremental.check_topics(&batch.records)?;

        if self.offset.snapshot.is_none() {
            self.shared.streamed.retain(|_| false);
            self.maybe_end_rereading(&batch).await?;
        }

        let mut offsets = self.shared.history.take_offsets(|name| self.shared.settings.captures(name));
        offsets.extend(self.shared.incremental.follow_keys(&mut batch.records));
        offsets.extend(self.shared.incremental.take_offset());
        offsets.extend(self.shared.streamed.take_offsets());
        offsets.extend(self.shared.namesakes.take_offsets());
        if self.reported.as_ref() != Some(&self.offset) {
            self.reported = Some(self.offset.clone());
            let partition = self.shared.settings.common.partition();
            offsets.push(SourceOffset { partition, offset: Some(self.offset.print()) });
        }

        self.shared.settings.common.check_filters()?;

        let is_partial = self.stream.as_ref().is_some_and(Stream::is_in_transaction);
        let ms = self.stream.as_ref().filter(|_| self.offset.snapshot.is_none()).map(Stream::lag_ms);
        let lag = Lag { ms, ..Lag::default() };
        Ok(SourceBatch { records: batch.records, unreadable: batch.unreadable, offsets, has_more, is_partial, lag })
    }

    /// Advances the initial snapshot. Returns whether there is more to read at once.
    async fn read_snapshot(&mut self, batch: &mut Batch) -> Result<bool> {
        if self.stream.is_some() && self.slice.is_none() && self.backlog_end.is_none() {
            self.backlog_end = Some(self.shared.binlog_end().await?);
        }
        let target = self.slice.as_ref().map(|slice| &slice.position).or(self.backlog_end.as_ref()).cloned();
        let stop = self.read_stream(target.as_ref(), batch).await?;
        if stop != Stop::Target {
            return Ok(stop == Stop::Full);
        }

        let Some((slice, progress)) = self.slice.as_mut().zip(self.offset.snapshot.as_mut()) else {
            self.backlog_end = None;
            self.open_slice(&self.frontier()).await?;
            return Ok(false);
        };
        if slice.read(&mut self.shared, progress, batch).await? {
            return Ok(!batch.records.is_empty());
        }

        self.unresolved_slices = if slice.is_unresolved { self.unresolved_slices + 1 } else { 0 };
        self.slice = None;
        if self.shared.history.unread().is_empty() {
            self.offset.snapshot = None;
        }
        Ok(false)
    }

    async fn maybe_end_rereading(&mut self, batch: &Batch) -> Result<()> {
        if self.shared.incremental.is_rereading() {
            let mut tables = self.shared.list_tables().await?;
            tables.retain(|name| self.shared.settings.snapshots(name));
            let names: Vec<_> = tables.iter().map(ToString::to_string).collect();
            self.shared.incremental.end_rereading(&names, batch.records.len());
        }
        Ok(())
    }

    async fn open_slice(&mut self, frontier: &Checkpoint) -> Result<()> {
        let Some(progress) = &self.offset.snapshot else { return Ok(()) };
        self.slice = Slice::open(&mut self.shared, progress, frontier, self.unresolved_slices).await?;
        if self.slice.is_none() {
            self.offset.snapshot = None;
        }
        Ok(())
    }

    /// Advances the stream and any incremental snapshot. Returns whether there is more to read at once.
    async fn read_changes(&mut self, batch: &mut Batch) -> Result<bool> {
        if self.stream.is_none() {
            sleep(POLL_WAIT).await;
            return Ok(false);
        }

        if self.lacks_definition_for_chunk() {
            self.adopt_definitions().await?;
        }

        let frontier = self.frontier();
        self.chunks.maybe_read(&mut self.shared, &frontier).await?;
        let watermark = self.shared.incremental.watermark().cloned();
        let stop = self.read_stream(watermark.as_ref(), batch).await?;
        if stop == Stop::Target {
            self.shared.incremental.release(batch)?;
        }
        Ok(stop == Stop::Full)
    }

    /// After DDL that was not followed, a repair may come before any row that would have the definition read.
    fn lacks_definition_for_chunk(&self) -> bool {
        let Shared { incremental, history, .. } = &self.shared;
        let Some(request) = incremental.next_chunk().filter(|_| !history.has_searched) else { return false };
        !history.catalog().tables().any(|(name, _)| name.to_string() == request.table)
    }

    async fn read_stream(&mut self, target: Option<&Position>, batch: &mut Batch) -> Result<Stop> {
        let Some(stream) = &mut self.stream else { return Ok(Stop::Target) };
        let stop = stream.read(&mut self.shared, &mut self.offset, target, batch).await?;
        if stop == Stop::Undefined {
            self.adopt_definitions().await?;
        }
        if !batch.records.is_empty() {
            self.shared.context.warnings.clear(WarningKind::UncapturedTable, "tables");
        }
        Ok(stop)
    }

    async fn adopt_definitions(&mut self) -> Result<()> {
        self.stream = None;
        definitions::adopt(&mut self.shared, &self.offset.resume).await?;
        self.stream = Some(Stream::open(&self.shared, &self.offset).await?);
        Ok(())
    }

    async fn maybe_check_definitions(&mut self) -> Result<()> {
        let Some(stream) = self.stream.as_mut().filter(|stream| !stream.is_in_transaction()) else { return Ok(()) };
        if self.offset.snapshot.is_none() {
            let change = self.drift.maybe_check(&mut self.shared, &stream.frontier(&self.offset).position).await?;
            stream.forget(change.as_slice());
        }
        Ok(())
    }

    async fn handle_signals(&mut self) -> Result<()> {
        if self.stream.is_none() {
            // No changes are captured, so any request is rejected.
            self.shared.incremental.resolve(&[]);
            return Ok(());
        }
        self.shared.incremental.poll_signals().await;
        if !self.shared.incremental.needs_tables() {
            return Ok(());
        }

        let mut tables = self.shared.list_tables().await?;
        tables.retain(|name| self.shared.settings.captures(name));
        if tables.iter().any(|name| self.shared.history.catalog().table(name).is_none()) {
            self.adopt_definitions().await?;
        }
        self.shared.incremental.resolve(&tables.iter().map(ToString::to_string).collect::<Vec<_>>());
        Ok(())
    }

    async fn maybe_add_heartbeat(&mut self, batch: &mut Batch) -> Result<()> {
        let Shared { connection, sources, .. } = &mut self.shared;
        if self.stream.is_none() || !self.heartbeats.take_due(Instant::now()) {
            return Ok(());
        }

        if let Some(sql) = &self.heartbeats.action {
            connection.query(sql).await.map_err(|error| error.about("heartbeat.action.query"))?;
        }
        batch.records.push(sources.envelopes.heartbeat());
        Ok(())
    }

    fn frontier(&self) -> Checkpoint {
        self.stream.as_ref().map(|stream| stream.frontier(&self.offset)).unwrap_or_default()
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
}
