//! The threads that fetch and decode the partitions of a scan.
//!
//! Invariants:
//! * A scan ends without an error only if each of its threads has sent all its rows.
//! * The threads start when the first batch is wanted, and end soon after their stream is dropped.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use datafusion::arrow::array::RecordBatch;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::prelude::SessionConfig;
use futures::{Stream, TryStreamExt as _, stream};
use highwater_sql_engine::{CompletedRow, Decoder, Observer, Platform, Ranges, Relation};
use highwater_sql_expr::json::Cell;
use highwater_sql_expr::value::weight;
use highwater_streams_engine::RawRecord;
use tokio::sync::mpsc;

use super::batch::BatchBuilder;
use super::latest::Truncations;
use super::{ReadView, Scan, latest, positions_of, schema_of};
use crate::error::contain;
use crate::execution::spawn;
use crate::notices::Notices;
use crate::relations::{Column, audit};
use crate::{Caller, Context, Result};

const THREADS_MAX: usize = 8;
/// A thread has a connection of its own, which pays off only for so many offsets.
const THREAD_OFFSETS_MIN: u64 = 20_000;
/// The memory that is charged for a thread's fetch and batches. It also bounds the threads of a user.
const THREAD_BYTES: usize = 2 << 20;
/// The threads of a scan take at most this fraction of the statement's memory.
const MEMORY_DIVISOR: usize = 16;
/// The bytes of records after which a batch ends, however few rows it has.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// What the scans of one execution share.
pub(crate) struct Readers {
    caller: Caller,
    observer: Observer,
    notices: Notices,
    view: Arc<ReadView>,
    /// Whether `view` is that of a transaction.
    pub is_repeatable: bool,
    /// The offsets that were read, and all of the scans that have begun.
    done: AtomicU64,
    total: AtomicU64,
}

/// One thread of a scan.
struct Reader {
    readers: Arc<Readers>,
    scan: Scan,
    truncations: Truncations,
    builder: BatchBuilder,
    batch_rows_max: usize,
    batch_bytes: usize,
    output: mpsc::Sender<Result<RecordBatch>>,
}

impl Readers {
    pub fn new(context: &Context, notices: Notices) -> Self {
        Self {
            caller: Arc::clone(&context.caller),
            observer: Observer::of_scans(context.skips_unreadable_records()),
            notices,
            view: context.view.clone().unwrap_or_default(),
            is_repeatable: context.view.is_some(),
            done: AtomicU64::new(0),
            total: AtomicU64::new(0),
        }
    }

    pub fn of(config: &SessionConfig) -> Arc<Self> {
        config.get_extension().expect("a cursor adds its readers to the configuration")
    }

    pub fn platform(&self) -> Box<dyn Platform> {
        (self.caller)()
    }

    pub fn progress(&self) -> (u64, u64) {
        (self.done.load(Ordering::Relaxed), self.total.load(Ordering::Relaxed))
    }

    /// Logs the records that were skipped since the last call, and returns a warning about them.
    pub fn take_warning(&self) -> Option<String> {
        self.observer.log_skipped(&*self.platform())
    }

    /// Records the partitions of a table that no thread will read.
    pub fn add_empty_partitions(&self, relation: &Relation, ranges: &Ranges) {
        let filled: HashSet<_> = ranges.iter().map(|(partition, _)| *partition).collect();
        for partition in (0..relation.partition_count()).filter(|partition| !filled.contains(partition)) {
            self.add_read(relation, partition, None);
        }
    }

    fn add_read(&self, relation: &Relation, partition: i32, last_offset: Option<i64>) {
        let source = relation.source();
        if relation.is_table() && !self.view.add_read(&source.topic, partition, last_offset) {
            self.notices.add(&format!("the table {} has changed between two reads of it", source.name));
        }
    }
}

/// The rows of a stream, or the changes of a table. They have `columns`, which begin with those of the scan.
pub(super) fn batches(
    scan: Scan,
    columns: Vec<Column>,
    truncations: Truncations,
    context: &Arc<TaskContext>,
) -> SendableRecordBatchStream {
    let schema = schema_of(&columns);
    let context = Arc::clone(context);
    let batches = stream::once(async move { start(&scan, &columns, &truncations, &context) }).try_flatten();
    Box::pin(RecordBatchStreamAdapter::new(schema, batches.err_into()))
}

fn start(
    scan: &Scan,
    columns: &[Column],
    truncations: &Truncations,
    context: &TaskContext,
) -> Result<impl Stream<Item = Result<RecordBatch>> + use<>> {
    let readers = Readers::of(context.session_config());
    readers.total.fetch_add(scan.offset_count(), Ordering::Relaxed);
    let (output, mut receiver) = mpsc::channel(1);

    for ranges in divide(scan, &**context.memory_pool()) {
        let memory = MemoryConsumer::new("a scan").register(context.memory_pool());
        memory.try_grow(THREAD_BYTES)?;
        let mut reader = Reader {
            readers: Arc::clone(&readers),
            scan: Scan { ranges, ..scan.clone() },
            truncations: truncations.clone(),
            builder: BatchBuilder::new(columns),
            batch_rows_max: context.session_config().batch_size(),
            batch_bytes: 0,
            output: output.clone(),
        };

        spawn("scan", move || {
            let _memory = memory;
            if let Err(error) = contain(|| reader.run()) {
                _ = reader.output.blocking_send(Err(error));
            }
        })?;
    }
    Ok(stream::poll_fn(move |task| receiver.poll_recv(task)))
}

/// The ranges of each thread.
fn divide(scan: &Scan, pool: &dyn MemoryPool) -> Vec<Ranges> {
    let mut count = thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
    count = count.min((scan.offset_count() / THREAD_OFFSETS_MIN) as usize);
    if let MemoryLimit::Finite(bytes) = pool.memory_limit() {
        count = count.min(bytes / MEMORY_DIVISOR / THREAD_BYTES);
    }
    count = count.max(1).min(scan.ranges.len());
    (0..count).map(|first| scan.ranges.iter().skip(first).step_by(count).cloned().collect()).collect()
}

impl Reader {
    fn run(&mut self) -> Result<()> {
        let readers = Arc::clone(&self.readers);
        let relation = Arc::clone(&self.scan.relation);
        let source = relation.source();
        let platform = readers.platform();
        let positions = positions_of(&self.scan.columns);
        let decoder = relation.decoder(&*platform, &positions, &self.scan.restrictions, &readers.observer)?;

        let mut fetcher = relation.reader(&*platform, self.scan.ranges.clone())?;
        let mut events = relation.change_events(&*platform, &positions, &self.scan.ranges)?;
        let mut last_offsets = BTreeMap::new();
        while !fetcher.has_ended() && !self.output.is_closed() {
            let (done_before, total_before) = fetcher.progress();
            let fetched = fetcher.poll().inspect_err(|error| audit(&*platform, &source.name, error))?;
            readers.total.fetch_add(fetcher.progress().1 - total_before, Ordering::Relaxed);
            readers.done.fetch_add(fetcher.progress().0 - done_before, Ordering::Relaxed);

            let Some((partition, mut records)) = fetched else { continue };
            if let Some(last) = records.last() {
                last_offsets.insert(partition, last.offset);
            }
            if let Some(events) = &mut events {
                for record in std::mem::take(&mut records) {
                    if !events.take(partition, &record)? {
                        records.push(record);
                    }
                }
            }
            if relation.is_table() {
                self.add_changes(&decoder, partition, &records)?;
            } else {
                self.add_rows(&decoder, partition, &records)?;
            }
        }

        if fetcher.has_ended() {
            if let Some(events) = events {
                self.truncations.extend(events.truncations());
                for row in decoder.complete(events)? {
                    self.add_completed(row)?;
                }
            }
            for (partition, _) in &self.scan.ranges {
                readers.add_read(&relation, *partition, last_offsets.get(partition).copied());
            }
        }
        self.flush()
    }

    fn add_rows(&mut self, decoder: &Decoder<'_>, partition: i32, records: &[RawRecord]) -> Result<()> {
        let mut cells: Vec<_> = self.scan.columns.iter().map(|_| Cell::Null).collect();
        let columns = self.scan.columns.iter().enumerate();
        let untyped: Vec<_> = columns.filter_map(|(index, column)| Some((index, column.untyped.clone()?))).collect();

        for record in records {
            if decoder.row(partition, record, &mut cells)? == Some(true) {
                for (index, field) in &untyped {
                    field.check(&cells[*index], record)?;
                }
                self.push(record, &mut cells)?;
            }
        }
        Ok(())
    }

    /// Leaves out the records that a later one of the same fetch replaces.
    fn add_changes(&mut self, decoder: &Decoder<'_>, partition: i32, records: &[RawRecord]) -> Result<()> {
        let mut cells = Vec::new();
        let mut keys = HashSet::with_capacity(records.len());
        for record in records.iter().rev() {
            let Some(key) = decoder.key(partition, record)?.map(bytes::Bytes::from) else { continue };
            if keys.contains(&key) {
                continue;
            }

            cells.resize_with(self.scan.columns.len(), Cell::default);
            if let Some(has_row) = decoder.row(partition, record, &mut cells)? {
                keys.insert(key.clone());
                cells.extend(latest::version(key, partition, record, has_row));
                self.push(record, &mut cells)?;
            }
        }
        Ok(())
    }

    fn add_completed(&mut self, CompletedRow { partition, key, record, row }: CompletedRow) -> Result<()> {
        let has_row = row.is_some();
        self.batch_bytes += row.iter().flatten().map(weight).sum::<usize>();

        let mut cells: Vec<_> = row.into_iter().flatten().map(Cell::Owned).collect();
        cells.resize_with(self.scan.columns.len(), Cell::default);
        cells.extend(latest::version(key.into(), partition, &record, has_row));
        self.push(&record, &mut cells)
    }

    #[inline]
    fn push(&mut self, record: &RawRecord, cells: &mut [Cell<'_>]) -> Result<()> {
        self.builder.push(cells)?;
        let parts = [&record.key, &record.value].into_iter().chain(record.headers.iter().map(|(_, value)| value));
        self.batch_bytes += parts.flatten().map(|part| part.len()).sum::<usize>();

        if self.builder.rows() >= self.batch_rows_max || self.batch_bytes >= BATCH_BYTES_MAX {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        self.batch_bytes = 0;
        if self.builder.rows() > 0 {
            // If nobody reads any more, the loop in `run` ends.
            _ = self.output.blocking_send(Ok(self.builder.finish()?));
        }
        Ok(())
    }
}
