//! A running sink task.
//!
//! Nothing is buffered: when `put` returns, its rows and its offsets are committed. Records are rejected outside any
//! transaction, since the dead-letter topic may be slow, and before the commit that passes them.

use std::time::{Duration, Instant};

use highwater_connect_api::{
    Error, ErrorKind, Flush, Origin, Pending, Record, Rejections, Result, Sink, SinkBatch, SinkOffsets, TopicIds,
    TopicPartition,
};

use super::change::{Change, Extras};
use super::moved;
use super::offsets::OffsetTable;
use super::script::{SCRIPT_BYTES, scripts};
use super::settings::Settings;
use super::tables::Tables;
use super::write::Write;
use crate::database::Connection;
use crate::dialect::Dialect;

/// How often an idle session is tested, which keeps it open and shows a vanished server in the status.
const PING_INTERVAL: Duration = Duration::from_secs(10);

pub struct SinkTask {
    connection: Connection,
    settings: Settings,
    offsets: OffsetTable,
    tables: Tables,
    has_moved_table: bool,
    /// The offsets that were committed since the last flush.
    committed: SinkOffsets,
    last_used: Instant,
}

/// The records of a batch that have an effect, and those that cannot have one.
#[derive(Default)]
struct Prepared<'a> {
    writes: Vec<Write>,
    /// For each write.
    origins: Vec<&'a Origin>,
    rejected: Vec<(&'a Origin, Error)>,
}

impl SinkTask {
    pub fn new(connection: Connection, settings: Settings, offsets: OffsetTable) -> Self {
        let (tables, committed, last_used) = (Tables::default(), SinkOffsets::new(), Instant::now());
        Self { connection, settings, offsets, tables, has_moved_table: false, committed, last_used }
    }

    async fn write_batch(&mut self, batch: &SinkBatch, rejections: &mut dyn Rejections) -> Result<()> {
        self.tables.forget_missing();
        let mut prepared = self.prepare(&batch.records).await?;
        if !prepared.rejected.is_empty() {
            // Someone may have altered a table to take these records.
            self.tables.clear();
            prepared = self.prepare(&batch.records).await?;
        }
        // Each attempt commits or removes a write.
        loop {
            for (origin, error) in prepared.rejected.drain(..) {
                rejections.reject(origin, error).await?;
            }
            let refused = self.attempt(&prepared.writes, &batch.ends).await?;
            if refused.is_empty() {
                return Ok(());
            }
            for (index, error) in refused.into_iter().rev() {
                let table = prepared.writes.remove(index).table;
                prepared.rejected.push((prepared.origins.remove(index), error.about(&table.name)));
            }
            prepared.rejected.reverse();
        }
    }

    async fn prepare<'a>(&mut self, records: &'a [Record]) -> Result<Prepared<'a>> {
        let mut prepared = Prepared::default();
        for record in records {
            let origin = record.origin.as_ref().expect("a sink's record has an origin");
            match self.prepare_record(record).await {
                Ok(None) => {}
                Ok(Some(write)) => {
                    prepared.writes.push(write);
                    prepared.origins.push(origin);
                }
                Err(error) if error.kind == ErrorKind::Data => prepared.rejected.push((origin, error)),
                Err(error) => return Err(error),
            }
        }
        Ok(prepared)
    }

    async fn prepare_record(&mut self, record: &Record) -> Result<Option<Write>> {
        let Self { connection, settings, tables, .. } = self;
        let extras = Extras::new(record, settings);
        let Some(mut change) = Change::new(record, &extras, settings)? else { return Ok(None) };
        let Some(table) = tables.prepare(connection, settings, &mut change).await? else { return Ok(None) };
        let write = Write::new(table, &change, settings)?;
        // The server would close the connection. The margin is for the rest of the statement.
        if write.bytes() > connection.statement_bytes_max().saturating_sub(SCRIPT_BYTES).max(SCRIPT_BYTES) {
            return Err(Error::data(format_args!("the row has {} bytes, more than the server takes", write.bytes()))
                .with_remedy("Raise the server's max_allowed_packet."));
        }
        if change.other_key.is_some() && !self.has_moved_table {
            moved::prepare(connection, settings).await?;
            self.has_moved_table = true;
        }
        Ok(Some(write))
    }

    /// Commits the writes with the offsets, or else nothing, and returns those that the database refuses, in order.
    async fn attempt(&mut self, writes: &[Write], ends: &SinkOffsets) -> Result<Vec<(usize, Error)>> {
        self.offsets.begin_for(&mut self.connection, ends).await?;
        let outcome = match self.apply(writes).await {
            Ok(()) => self.offsets.commit(&mut self.connection, ends).await,
            Err(error) => Err(error),
        };
        match outcome {
            Err(error) if error.kind == ErrorKind::Data => self.offsets.roll_back(&mut self.connection).await?,
            other => return other.map(|()| Vec::new()),
        }
        self.offsets.begin_for(&mut self.connection, ends).await?;
        let refused = self.isolate(writes).await?;
        if refused.is_empty() {
            self.offsets.commit(&mut self.connection, ends).await?;
        } else {
            self.offsets.roll_back(&mut self.connection).await?;
        }
        Ok(refused)
    }

    /// Applies the writes in order, halving every part that fails, and returns those that fail alone.
    async fn isolate(&mut self, writes: &[Write]) -> Result<Vec<(usize, Error)>> {
        if self.settings.dialect == Dialect::Postgres {
            // A deferred constraint would fail only at the commit, where no record can be blamed.
            self.connection.execute("SET CONSTRAINTS ALL IMMEDIATE").await?;
        }
        let (mut parts, mut refused) = (Vec::from([(0, writes.len())]), Vec::new());
        while let Some((start, end)) = parts.pop() {
            self.connection.execute("SAVEPOINT part").await?;
            match self.apply(&writes[start..end]).await {
                Ok(()) => self.connection.execute("RELEASE SAVEPOINT part").await?,
                Err(error) if error.kind == ErrorKind::Data => {
                    self.connection.execute("ROLLBACK TO SAVEPOINT part; RELEASE SAVEPOINT part").await?;
                    match start.midpoint(end) {
                        middle if middle == start => refused.push((start, error)),
                        middle => parts.extend([(middle, end), (start, middle)]),
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(refused)
    }

    async fn apply(&mut self, writes: &[Write]) -> Result<()> {
        for script in scripts(self.settings.dialect, writes) {
            self.connection.execute(&script).await?;
        }
        Ok(())
    }
}

impl Sink for SinkTask {
    fn open<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
        _: &'a SinkOffsets,
        _: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async move {
            let stored = self.offsets.take_over(&mut self.connection, partitions).await?;
            // The earlier owner may have ended between its two commits.
            self.committed.extend(stored.clone());
            Ok(stored)
        })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            if batch.ends.is_empty() {
                assert!(batch.records.is_empty(), "a record moves the offset of its partition");
                return Ok(());
            }
            self.write_batch(&batch, rejections).await?;
            self.committed.extend(batch.ends);
            self.last_used = Instant::now();
            Ok(())
        })
    }

    fn flush(&mut self, flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            if flush == Flush::Due && self.last_used.elapsed() >= PING_INTERVAL {
                self.connection.execute("SELECT 1").await?;
                self.last_used = Instant::now();
            }
            Ok(std::mem::take(&mut self.committed))
        })
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        self.offsets.release(partitions);
        self.committed.retain(|partition, _| !partitions.contains(partition));
    }
}
