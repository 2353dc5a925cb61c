//! A push query. It runs its topology in memory, on the caller's own connection, and creates no topic.
//!
//! A push query is a `SELECT ... EMIT` that streams its rows to the client.
//!
//! The query scans records itself, merges them by event time, and passes each row to the task of its key. So neither
//! the producers' partitioner nor a new partition matters to the topology. The tasks have the platform's clock, and so
//! treat filtered records and those from a fast clock as a persistent query's tasks do.

mod captured;
mod merge;
mod progress;
mod repairs;
mod router;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::{Instant, WallMs};
use highwater_client_machine::Position;
use highwater_serdes::{Data, SerdeError};
use highwater_sql_expr::Value;
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Error, Result, fail};
use highwater_streams_engine::{
    Culprit, RawRecord, Record, Sequencer, Settings as StreamsSettings, TestDriver, Topology,
};

use self::captured::CapturedRows;
use self::merge::{Merge, Taken};
use self::progress::Progress;
use self::repairs::RepairState;
use self::router::Router;
use crate::chains::needs_order;
use crate::codec::debezium;
use crate::plan::{Operation, Step};
use crate::planner::StreamingPlan;
use crate::records::RecordError;
use crate::source::KeyWindow;
use crate::topics::{self, Cursor, Subscription};
use crate::topology::{Key, RESULT_TOPIC, Row, Scanner, parts_of, scattered_change};
use crate::{Counts, ON_ERROR, Observer, Output, Plan, Platform, Polled, Session};

const APPLICATION: &str = "in-memory";
/// The records that are processed between two looks at the client and the memory.
const SLICE_RECORDS: usize = 256;
/// How often time may advance without a record that reaches a window.
const OUTLIER_INTERVAL_MS: u64 = 200;

/// Where a push query starts and ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    FromNow,
    FromBeginning,
    UpToNow,
}

struct PushQuery<'a> {
    planned: &'a StreamingPlan,
    platform: &'a dyn Platform,
    subscription: Subscription<'a>,
    /// By topic.
    scanners: BTreeMap<&'a str, Scanner>,
    captured: CapturedRows,
    repairs: RepairState<'a>,
    /// See [`Layout::scattered_tables`](crate::plan::Layout::scattered_tables).
    scattered_tables: BTreeSet<String>,
    /// Whether it passes on a table's changes without state. A key may be in two partitions, so they are merged by their
    /// record timestamps, and not by a `TIMESTAMP` column.
    is_in_record_order: bool,
    merge: Merge,
    /// `None` unless the order of records that persistent queries write matters.
    progress: Option<Progress<'a>>,
    router: Router,
    /// The merge's idle time from when partitions share a task.
    idle_ms: Option<u32>,
    driver: TestDriver,
    /// How far a timestamp may be ahead of the clock and still advance time.
    time_ahead_max_ms: i64,
    outliers_followed_at_ms: i64,
    /// See [`Plan::delay_ms`].
    delay_ms: u32,
    /// Whether the delay may keep windows open that the records so far would have closed.
    is_delaying: bool,
    observer: Arc<Observer>,
    /// The rows that the limit still allows.
    rows_left: u64,
    skips_unreadable: bool,
    /// The error of an unreadable record, with which it ends after the rows before that.
    unreadable: Option<Error>,
}

/// Returns the query's counts, and whether it has reached its limit.
pub(crate) fn run(
    planned: &StreamingPlan,
    extent: Extent,
    platform: &dyn Platform,
    session: &Session,
    output: &mut dyn Output,
) -> Result<(Counts, bool)> {
    let mut query = PushQuery::start(planned, extent, platform, session)?;
    output.begin(&planned.plan.columns, true)?;
    let outcome = query.run(extent, session.memory_bytes(), output);

    // Most push queries end with an error, when their client leaves.
    let stats = query.driver.stats();
    query.observer.summarize(&stats);
    platform.log(query.observer.take_entries());
    outcome.map(|()| (query.observer.counts(&stats), query.rows_left == 0))
}

/// A driver that runs a topology in memory.
pub(crate) fn driver(topology: &Topology, application: &str, partitions: impl Fn(&str) -> i32) -> Result<TestDriver> {
    TestDriver::with_partitions(topology, streams_settings(application)?, partitions).map_err(Error::new)
}

fn streams_settings(application: &str) -> Result<StreamsSettings> {
    let keys = [("application.id", application), ("timestamp.after.max.ms", "9223372036854775807")];
    let keys = keys.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let mut settings = StreamsSettings::parse(&keys.into()).map_err(Error::new)?;
    settings.dead_letter_topic = None;
    Ok(settings)
}

impl<'a> PushQuery<'a> {
    fn start(
        planned: &'a StreamingPlan,
        extent: Extent,
        platform: &'a dyn Platform,
        session: &Session,
    ) -> Result<Self> {
        let handling = session.error_handling()?;
        let plan = &planned.plan;
        let scattered_tables = scattered_tables(plan, platform)?;
        let mut laid_out = plan.clone();
        laid_out.layout.scattered_tables.clone_from(&scattered_tables);
        laid_out.layout.checked_events = debezium::check_newest_events(plan, platform)?;
        let (topology, observer) = laid_out.topology("transient", platform.services(), None)?;
        let delay_ms = plan.delay_ms();
        let topology = topology.with_delay(delay_ms);

        let mut scanners = BTreeMap::new();
        for step in plan.root.steps() {
            if let Operation::Scan(source, _) = &step.operation
                && !scanners.contains_key(source.topic.as_str())
            {
                let columns = plan.root.scanned_columns(&source.topic);
                let observer = observer.of_step(step.id);
                let scanner = Scanner::new(source, &columns, &laid_out.layout, platform.services(), observer)?;
                scanners.insert(source.topic.as_str(), scanner);
            }
        }

        let repairs = RepairState::new(plan, extent, platform)?;
        let (subscription, mut merge) = subscribe(plan, extent, platform)?;
        let progress = match platform.server().filter(|_| plan.root.steps().into_iter().any(needs_order)) {
            Some(server) => Progress::open(server, plan, &subscription, extent)?,
            None => None,
        };

        // Each task has its own stream time. Behind a repartition or a sink, only a single one keeps the merged order.
        let is_single = has_repartition(plan) || progress.is_some() || !scattered_tables.is_empty();
        let partitions = subscription.partitions.iter().map(|cursor| cursor.partition + 1).max();
        let tasks = partitions.filter(|_| depends_on_time(plan) && !is_single).unwrap_or(1);

        // Only partitions that share a task can make each other's records late.
        let idle_ms = plan.partition_idle_ms();
        merge.set_idle_time(idle_ms.filter(|_| is_single));

        let time_ahead_max_ms = time_ahead_max_ms(plan, platform, session)?;
        let mut driver = driver(&topology, APPLICATION, |_| tasks)?;
        driver.settings_mut().time_ahead_max_ms = time_ahead_max_ms;
        handling.apply(driver.settings_mut());

        let rows_left = planned.limit.unwrap_or(u64::MAX);
        Ok(Self {
            planned,
            platform,
            subscription,
            scanners,
            captured: CapturedRows::new(session.memory_bytes() / 2),
            repairs,
            scattered_tables,
            is_in_record_order: planned.kind == SourceKind::Table && !keeps_tables(plan),
            merge,
            progress,
            router: Router::new(tasks),
            idle_ms,
            driver,
            time_ahead_max_ms,
            outliers_followed_at_ms: platform.services().environment.now_ms(),
            delay_ms,
            is_delaying: false,
            observer,
            rows_left,
            skips_unreadable: handling.skips_unreadable(),
            unreadable: None,
        })
    }

    fn run(&mut self, extent: Extent, memory_bytes: usize, output: &mut dyn Output) -> Result<()> {
        let mut reservation = self.platform.reserve_memory();
        self.read_high_watermarks()?;
        self.release_all()?;
        while self.rows_left > 0 {
            self.read_clock();
            self.review_progress(extent, memory_bytes)?;
            self.review_repairs()?;
            let has_processed = self.process_slice(output)?;
            if let Some(error) = self.unreadable.take_if(|_| !has_processed) {
                return Err(error);
            }
            if !has_processed {
                self.maybe_follow_outliers(output)?;
            }

            let is_complete = extent == Extent::UpToNow && self.merge.is_at_end() && self.progress.is_none();
            if !has_processed && self.is_delaying && self.has_input_paused() {
                self.settle(output)?;
            } else if !has_processed && (is_complete || !self.fetch(extent)?) {
                return self.finish(output);
            }

            let stats = self.driver.stats();
            if stats.state_bytes > memory_bytes {
                let limit = memory_bytes >> 20;
                fail!("the push query's state exceeds {limit} MiB; a persistent query keeps its state on disk");
            }
            reservation.resize(
                stats.state_bytes + self.captured.bytes() + self.progress.as_ref().map_or(0, Progress::bytes),
            )?;

            let now = Instant(0) + Duration::from_millis(self.now_ms().unsigned_abs());
            self.observer.note_drops(now, || stats);
            self.platform.log(self.observer.take_entries());
            output.progress(0, 0)?;
        }
        Ok(())
    }

    /// Gives the platform's time to all that must know which records are ahead of it.
    fn read_clock(&mut self) {
        let now_ms = self.now_ms();
        self.driver.set_wall_clock(WallMs(now_ms));

        let time_max = now_ms.saturating_add(self.time_ahead_max_ms);
        self.merge.set_time_max(time_max);
        if let Some(progress) = &mut self.progress {
            progress.set_time_max(time_max);
        }
    }

    /// Shows the windows that close while only filtered records come, or only records that are ahead of the clock.
    fn maybe_follow_outliers(&mut self, output: &mut dyn Output) -> Result<()> {
        let now_ms = self.now_ms();
        if !self.merge.is_ordered() || now_ms.abs_diff(self.outliers_followed_at_ms) < OUTLIER_INTERVAL_MS {
            return Ok(());
        }
        self.outliers_followed_at_ms = now_ms;

        let outcome = self.driver.follow_outliers(self.merge.next_time());
        let has_followed_clock = outcome.map_err(|error| explain_failure(&error, "at the end of a window"))?;
        self.is_delaying |= has_followed_clock && self.delay_ms > 0;
        self.show_results(output)
    }

    /// Whether the sources have not grown for twice the delay, which ends it in a persistent query too.
    fn has_input_paused(&self) -> bool {
        self.merge.is_quiet_for(2 * self.delay_ms)
            && self.progress.as_ref().is_none_or(|progress| progress.bytes() == 0)
    }

    /// Shows the results that only the delay has kept back.
    fn settle(&mut self, output: &mut dyn Output) -> Result<()> {
        self.is_delaying = false;
        self.driver.settle().map_err(|error| explain_failure(&error, "at a pause of the input"))?;
        self.show_results(output)
    }

    /// Shows what is left when no more records will come.
    fn finish(&mut self, output: &mut dyn Output) -> Result<()> {
        self.merge.stop_holding();
        while self.rows_left > 0 && self.process_slice(output)? {}
        if self.is_delaying && self.rows_left > 0 {
            self.settle(output)?;
        }
        Ok(())
    }

    /// Returns false if nothing more will come.
    fn fetch(&mut self, extent: Extent) -> Result<bool> {
        let awaits_writers =
            self.progress.as_ref().is_some_and(|progress| progress.bytes() > 0 || !self.merge.is_empty());
        let watches_ends = awaits_writers || self.is_delaying;
        if self.merge.needs_ends(self.now_ms()) || watches_ends && self.merge.may_read_ends(self.now_ms()) {
            self.read_ends(extent)?;
            return Ok(true);
        }
        if let Some(progress) = &mut self.progress
            && let Some(index) = progress.poll()?
        {
            self.release(index)?;
            return Ok(true);
        }

        let polled = self.subscription.poll()?;
        self.read_clock();
        self.add_new_inputs();
        match polled {
            Polled::Records(index, records, next) => {
                match self.sequencer(index) {
                    Some(sequencer) => sequencer.handle_records(records, next),
                    None => self.enqueue(index, &records)?,
                }
                self.release(index)?;
                Ok(true)
            }
            Polled::Idle => Ok(true),
            Polled::End => Ok(false),
        }
    }

    fn read_ends(&mut self, extent: Extent) -> Result<()> {
        let mut ends = self.subscription.ends()?;
        self.add_new_inputs();
        if let Some(progress) = &mut self.progress {
            progress.handle_ends(&ends)?;
        }

        // Such a query keeps the ends that it has started with.
        if extent == Extent::UpToNow {
            ends.fill(0);
        }
        self.merge.handle_ends(&ends, self.now_ms());
        self.read_high_watermarks()?;
        self.release_all()
    }

    /// Finds the open transactions, whose records may be older than those of other partitions.
    fn read_high_watermarks(&mut self) -> Result<()> {
        if self.merge.is_ordered() {
            self.merge.handle_high_watermarks(&self.subscription.high_watermarks()?);
        }
        Ok(())
    }

    /// Stops waiting for the writers at the query's end, or if the records that wait take too much memory.
    fn review_progress(&mut self, extent: Extent, memory_bytes: usize) -> Result<()> {
        let Some(progress) = &self.progress else { return Ok(()) };
        let is_at_end = extent == Extent::UpToNow
            && progress.inputs().all(|(index, sequencer)| self.merge.is_fetched(index) && !sequencer.lacks_report());
        if !is_at_end && progress.bytes() <= memory_bytes {
            return Ok(());
        }

        // Other operators correct their results, or stop at a late row. A lookup would just find the wrong row.
        if !is_at_end && looks_rows_up(&self.planned.plan) {
            let limit = memory_bytes >> 20;
            fail!("the join's sources are too far out of order to sort in {limit} MiB; use a persistent query");
        }

        for index in 0..self.merge.input_count() {
            let records = self.sequencer(index).map(Sequencer::drain).unwrap_or_default();
            self.merge.set_next_time(index, None);
            self.enqueue(index, &records)?;
        }
        self.progress = None;
        Ok(())
    }

    fn release_all(&mut self) -> Result<()> {
        (0..self.merge.input_count()).try_for_each(|index| self.release(index))
    }

    /// Passes on the records of a partition that all its writers have reached.
    fn release(&mut self, index: usize) -> Result<()> {
        let Some(sequencer) = self.sequencer(index) else { return Ok(()) };
        let records: Vec<_> = std::iter::from_fn(|| sequencer.pop()).collect();
        let next_time = sequencer.next_time();
        self.merge.set_next_time(index, Some(next_time).filter(|time| *time < i64::MAX));
        self.enqueue(index, &records)
    }

    fn enqueue(&mut self, index: usize, records: &[RawRecord]) -> Result<()> {
        let next = self.subscription.partitions[index].next;
        let mut rows = self.scan(index, records)?;
        if self.unreadable.is_none() {
            self.maybe_repair(index, next, &mut rows)?;
        }

        self.check_earlier_rows(index, next)?;
        self.merge.handle_records(index, rows, next);
        self.review_pause(index);
        Ok(())
    }

    fn review_pause(&mut self, index: usize) {
        let is_paused =
            self.merge.has_queued(index) || self.sequencer(index).is_some_and(|sequencer| sequencer.lacks_report());
        self.subscription.pause(index, is_paused);
    }

    fn sequencer(&mut self, index: usize) -> Option<&mut Sequencer> {
        self.progress.as_mut()?.sequencer(index)
    }

    fn add_new_inputs(&mut self) {
        for cursor in &self.subscription.partitions[self.merge.input_count()..] {
            self.merge.add_input(cursor.next, 0, 0);
        }
    }

    /// The readable records of a partition, with internal keys, rows as values, and event times.
    fn scan(&mut self, index: usize, records: &[RawRecord]) -> Result<Vec<RawRecord>> {
        let mut rows = Vec::with_capacity(records.len());
        for record in records {
            self.maybe_repair(index, record.offset, &mut rows)?;
            self.check_earlier_rows(index, record.offset)?;
            match self.scan_record(index, record, &mut rows) {
                Ok(()) => {}
                Err(error) if self.skips_unreadable && error.is_skippable() => {}
                Err(error) => {
                    let cursor = &self.subscription.partitions[index];
                    let error = error.at(cursor.topic, cursor.partition, record.offset);
                    // A window or a join could give a result that lacks the records from here on.
                    if depends_on_time(&self.planned.plan) {
                        return Err(error);
                    }
                    self.unreadable.get_or_insert(error);
                    break;
                }
            }
        }
        Ok(rows)
    }

    fn scan_record(&mut self, index: usize, record: &RawRecord, rows: &mut Vec<RawRecord>) -> Result<(), RecordError> {
        let cursor = &self.subscription.partitions[index];
        let scanner = &self.scanners[cursor.topic];
        let is_scattered = self.scattered_tables.contains(cursor.topic);
        let serialized = |Record { key, value, timestamp }: Record<Key, Option<Row>>| {
            let timestamp = if self.is_in_record_order { record.timestamp } else { timestamp };
            let row =
                if is_scattered { Some(scattered_change(value, cursor.partition, record.timestamp)) } else { value };
            let value = row.map(|row| row.to_bytes().into());
            RawRecord { offset: record.offset, timestamp, key: key.map(Into::into), value, headers: Vec::new() }
        };
        if !scanner.is_debezium() {
            rows.push(serialized(scanner.read(cursor.partition, record)?));
            return Ok(());
        }

        let partitions = self.subscription.partitions.iter().filter(|other| other.topic == cursor.topic).count();
        let updates = scanner.read_event(cursor.partition, record).and_then(|event| {
            let updates = self.captured.apply(index, record.offset, event, partitions as i32);
            updates.map_err(|error| RecordError::new(None, SerdeError::new(error)))
        });
        let is_shown = self.merge.is_shown(index, record.offset);
        match updates {
            Ok(updates) if is_shown || keeps_tables(&self.planned.plan) => {
                rows.extend(updates.into_iter().map(serialized));
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(error) if error.is_skippable() => self.handle_failed_event(index, record, error),
            Err(error) => Err(error),
        }
    }

    /// Fails with the error of one of Debezium's events, unless that is from before the query's start.
    fn handle_failed_event(&mut self, index: usize, record: &RawRecord, error: RecordError) -> Result<(), RecordError> {
        let Cursor { topic, partition, .. } = self.subscription.partitions[index];
        let mut key = None;
        if let Some((own_key, row)) = self.scanners[topic].skipped_row(partition, record)? {
            key = own_key;
            let row = debezium::filled(row, self.captured.row(index, &key));
            self.captured.set_row(index, &key, record.offset, Some(row));
        }

        if self.skips_unreadable || self.merge.is_shown(index, record.offset) {
            return Err(error);
        }
        if needs_earlier_rows(&self.planned.plan) {
            self.captured.defer(index, key, record.offset, error)?;
        }
        Ok(())
    }

    /// Fails if a partition is read up to the query's start at `next`, and a row at that start is unknown.
    fn check_earlier_rows(&self, index: usize, next: i64) -> Result<()> {
        if self.merge.is_shown(index, next)
            && let Some((offset, error)) = self.captured.first_deferred(index)
        {
            let cursor = &self.subscription.partitions[index];
            return Err(error.at(cursor.topic, cursor.partition, *offset));
        }
        Ok(())
    }

    /// Returns whether there was a record to process.
    fn process_slice(&mut self, output: &mut dyn Output) -> Result<bool> {
        for count in 0..SLICE_RECORDS {
            let Some(Taken { index, record, is_shown }) = self.merge.take() else { return Ok(count > 0) };
            self.review_pause(index);

            let Cursor { topic, partition, .. } = self.subscription.partitions[index];
            let offset = record.offset;
            let task = self.router.task_of(record.key.as_deref(), partition);
            if task != partition {
                self.merge.set_idle_time(self.idle_ms);
            }
            self.driver.append(topic, Some(task), record).map_err(Error::new)?;
            let outcome = self.driver.run();
            outcome.map_err(|error| explain_failure(&error, &format!("offset {offset} of {topic}-{partition}")))?;
            self.is_delaying = self.delay_ms > 0;

            if is_shown {
                self.show_results(output)?;
            } else {
                self.driver.read_all();
            }
            if self.rows_left == 0 {
                return Ok(true);
            }
        }
        Ok(true)
    }

    fn show_results(&mut self, output: &mut dyn Output) -> Result<()> {
        for result in self.driver.read_all().remove(RESULT_TOPIC).unwrap_or_default() {
            if self.rows_left == 0 {
                break;
            }
            self.show(&result, output)?;
        }
        Ok(())
    }

    fn show(&mut self, result: &RawRecord, output: &mut dyn Output) -> Result<()> {
        let row = match &result.value {
            Some(bytes) => Row::decode(bytes).map_err(Error::new)?.0,
            None if self.planned.kind == SourceKind::Table => self.deleted_row(result),
            None => return Ok(()),
        };
        self.rows_left -= 1;
        output.row(&row, result.value.is_none())
    }

    /// A row that has only the columns of a result's key.
    fn deleted_row(&self, result: &RawRecord) -> Vec<Value> {
        let StreamingPlan { plan, key_types, window, .. } = self.planned;
        let mut key = parts_of(&result.key.as_deref().map(<[u8]>::to_vec), key_types);
        if let Some(KeyWindow::Tumbling { size } | KeyWindow::Hopping { size }) = window
            && let [.., Value::Int64(start), end] = &mut key[..]
        {
            *end = Value::Int64(start.saturating_add(*size));
        }

        let mut row = vec![Value::Null; plan.columns.len()];
        for (column, part) in plan.key.iter().zip(key) {
            if let Some(column) = column {
                row[*column] = part;
            }
        }
        row
    }

    fn now_ms(&self) -> i64 {
        self.platform.services().environment.now_ms()
    }
}

/// The driver has partitions and offsets of its own, so its place of a record is replaced by the real one.
fn explain_failure(error: &highwater_streams_engine::Error, place: &str) -> Error {
    let problem = error.problem();
    let cause = match error.culprit() {
        Some(Culprit::Record(_)) => problem.split_once(": ").map_or(problem, |(_, cause)| cause),
        Some(Culprit::Result) => problem,
        None => return Error::new(error),
    };
    Error::new(format_args!("{place}: {cause}. To leave such records out, run SET '{ON_ERROR}' = 'skip';"))
}

fn subscribe<'a>(plan: &'a Plan, extent: Extent, platform: &'a dyn Platform) -> Result<(Subscription<'a>, Merge)> {
    // A table wins a tie of timestamps.
    let mut sources = plan.root.sources();
    sources.sort_by_key(|source| source.kind != SourceKind::Table);

    let mut merge = Merge::new(depends_on_time(plan) && extent != Extent::UpToNow);
    let mut topics = Vec::new();
    for source in sources {
        let partitions: Vec<_> = (0..topics::partition_count(platform, &source.topic)?).collect();
        let ends = platform.offsets(&source.topic, &partitions, Position::Latest)?;
        // Also a query that starts now needs a table's earlier rows, to filter, join or aggregate its changes.
        let is_read_whole = extent != Extent::FromNow
            || keeps_tables(plan) && source.kind == SourceKind::Table
            || source.value.encoding.is_debezium();
        let starts = if is_read_whole {
            platform.offsets(&source.topic, &partitions, Position::Earliest)?
        } else {
            ends.clone()
        };

        for (start, end) in starts.iter().zip(ends) {
            merge.add_input(*start, end, if extent == Extent::FromNow { end } else { 0 });
        }
        topics.push((source.topic.as_str(), starts));
    }
    Ok((Subscription::new(platform, topics)?, merge))
}

/// The topics of the stored tables whose `TIMESTAMP` column could make an old record of another partition win.
fn scattered_tables(plan: &Plan, platform: &dyn Platform) -> Result<BTreeSet<String>> {
    let mut topics = BTreeSet::new();
    for source in plan.root.sources() {
        if source.kind == SourceKind::Table
            && source.timestamp.is_some()
            && source.window.is_none()
            && keeps_tables(plan)
            && topics::partition_count(platform, &source.topic)? > 1
        {
            topics.insert(source.topic.clone());
        }
    }
    Ok(topics)
}

/// How far a timestamp may be ahead of the clock and still advance time.
fn time_ahead_max_ms(plan: &Plan, platform: &dyn Platform, session: &Session) -> Result<i64> {
    if !depends_on_time(plan) || !platform.has_wall_clock() {
        return Ok(i64::MAX);
    }
    let default = streams_settings(APPLICATION)?.time_ahead_max_ms;
    Ok(session.time_ahead_max_ms().unwrap_or(default))
}

/// Whether a plan passes rows through an internal topic.
fn has_repartition(plan: &Plan) -> bool {
    let is_union = |step: &Step| matches!(step.operation, Operation::UnionAll { repartitions: true });
    plan.root.origins().contains(&None) || plan.root.steps().into_iter().any(is_union)
}

/// Whether a plan stores the rows of the tables that it reads.
fn keeps_tables(plan: &Plan) -> bool {
    !plan.root.steps().iter().all(|step| matches!(step.operation, Operation::Scan(..) | Operation::Project(_)))
}

/// Whether a plan joins a stream with a table.
fn looks_rows_up(plan: &Plan) -> bool {
    let is_lookup = |step: &Step| matches!(&step.operation, Operation::Join(join) if join.within.is_none());
    plan.root.steps().into_iter().any(|step| is_lookup(step) && needs_order(step))
}

/// Whether the results of a table's change depend on other rows, or on the one that it replaces.
fn needs_earlier_rows(plan: &Plan) -> bool {
    let passes_on = |operation: &Operation| {
        matches!(operation, Operation::Scan(..) | Operation::Project(_) | Operation::Repartition)
    };
    !plan.root.steps().iter().all(|step| passes_on(&step.operation))
}

/// Whether a plan has a window or a join.
fn depends_on_time(plan: &Plan) -> bool {
    plan.root.steps().iter().any(|step| needs_order(step) || matches!(step.operation, Operation::Join(_)))
}
