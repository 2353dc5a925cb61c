//! A running sink task.
//!
//! When `put` returns, its rows and its offsets are committed, except in a partition that waits for a foreign key or
//! other partitions. Records are rejected outside any transaction, since the dead-letter topic may be slow, and before
//! the commit that passes them.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_connect_api::repair::{self, Notice, Progress, Repair, Rewritten};
use highwater_connect_api::{
    Backlog, Error, ErrorKind, Flush, LeaderEpochs, Origin, Pending, Record, Rejections, Result, Sink, SinkBatch,
    SinkOffsets, TopicIds, TopicLookup, TopicPartition, WarningKind, Warnings,
};

use super::change::{Change, Extras};
use super::conflicts::Conflicts;
use super::constraints;
use super::divergence::{self, Hazard, warn_of_kept_rows, warn_of_partial_key, warn_of_removed_rows};
use super::isolation::{self, Entry, Failures, Violation};
use super::moved;
use super::offsets::OffsetTable;
use super::order::Order;
use super::outdated::OutdatedTables;
use super::queue::{Queue, origin};
use super::replacement::{Barrier, Verdict};
use super::script::SCRIPT_BYTES;
use super::settings::{Action, Settings};
use super::sweep::{Sweeper, Sweeps};
use super::tables::{Tables, Target};
use super::write::Write;
use crate::database::Connection;
use crate::dialect::TableName;

/// How often an idle session is tested, which keeps it open and shows a vanished server in the status.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// How long the other partitions are written before those that wait for a foreign key are tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// After this long, a wait is reported.
const WAIT_WARNING: Duration = Duration::from_secs(5);
/// How long a migration waits at least, for older records of other partitions that have the same timestamp.
const MIGRATION_WAIT_MIN: Duration = Duration::from_millis(500);
/// How long an insert waits for the values of its old key at least. Their delete may have the same timestamp.
const MOVE_WAIT_MIN: Duration = Duration::from_secs(30);
/// How often the table of saved values loses those that are outdated.
const MOVED_CLEANUP_INTERVAL: Duration = Duration::from_secs(3600);

/// Writes the records of its partitions, each batch in one transaction with its offsets.
pub struct SinkTask {
    writer: Writer,
    offsets: OffsetTable,
    queue: Queue,
    outdated: OutdatedTables,
    sweeps: Sweeps,
    /// The offsets that were committed since the last flush.
    committed: SinkOffsets,
    /// The partitions that had records in the queue after the last call.
    waiting: BTreeSet<TopicPartition>,
    last_used: Instant,
    last_retried: Instant,
}

/// Turns records into writes, and prepares their tables.
struct Writer {
    connection: Connection,
    settings: Rc<Settings>,
    tables: Tables,
    order: Order,
    conflicts: Conflicts,
    moved_table_prepared_at: Option<Instant>,
    warnings: Warnings,
}

/// What one transaction does with the records below `ends`.
#[derive(Default)]
struct Prepared {
    ends: SinkOffsets,
    entries: Vec<Entry>,
    /// The tables of the entries, which must not be altered before the commit.
    tables: BTreeSet<TableName>,
    rejected: Vec<(Origin, Error)>,
    skipped: Vec<Origin>,
    /// Whether a partition ends early, at a record that alters one of the tables or waits for other partitions.
    precedes_migration: bool,
    /// The partitions that end at a migration which the rows of a table prevent.
    outdated: Vec<(TopicPartition, TableName, Error)>,
    /// With the topic and the quoted table.
    hazards: BTreeSet<(Hazard, String, String)>,
}

impl SinkTask {
    pub fn new(connection: Connection, settings: Settings, offsets: OffsetTable, warnings: Warnings) -> Self {
        let tables = Tables::new(warnings.clone());
        Self {
            writer: Writer {
                connection,
                settings: Rc::new(settings),
                tables,
                order: Order::default(),
                conflicts: Conflicts::default(),
                moved_table_prepared_at: None,
                warnings,
            },
            offsets,
            queue: Queue::default(),
            outdated: OutdatedTables::default(),
            sweeps: Sweeps::default(),
            committed: SinkOffsets::new(),
            waiting: BTreeSet::new(),
            last_used: Instant::now(),
            last_retried: Instant::now(),
        }
    }

    /// Writes what it can of the queue, apart from the partitions in `waiting`.
    async fn drain(&mut self, waiting: &SinkOffsets, rejections: &mut dyn Rejections) -> Result<()> {
        self.writer.tables.forget_volatile(&self.writer.settings);
        self.writer.order.forget_volatile();
        loop {
            self.outdated.skip_to_truncations(&mut self.queue, &self.writer.settings);
            let mut ends = self.queue.ends();
            ends.retain(|partition, _| !waiting.contains_key(partition) && !self.outdated.blocks(partition));
            if ends.is_empty() {
                return Ok(());
            }

            let mut prepared = self.writer.prepare(&self.queue, &self.offsets, &ends).await?;
            if !prepared.rejected.is_empty() {
                // Someone may have altered a table to take these records.
                self.writer.tables.clear();
                prepared = self.writer.prepare(&self.queue, &self.offsets, &ends).await?;
            }

            // No later run reads again what this one has warned of.
            self.writer.warnings.stored().await;
            self.commit(&mut prepared, rejections).await?;
            constraints::restore(&mut self.writer.connection, &self.writer.settings).await?;

            let skipped = prepared.skipped.iter().filter(|origin| origin.offset < prepared.ends[&origin.partition]);
            let reason = "deletes, truncations or messages, by delete.enabled and truncate.enabled";
            self.writer.warnings.skip(skipped.count() as u64, reason);

            for (partition, table, error) in prepared.outdated {
                self.await_truncation(partition, table, &error);
            }

            let has_advanced = self.queue.advance(&prepared.ends);
            self.committed.extend(prepared.ends);
            self.last_used = Instant::now();
            // Another transaction follows only for records that may have waited for this commit.
            if !has_advanced || !prepared.precedes_migration {
                return Ok(());
            }
        }
    }

    fn await_truncation(&mut self, partition: TopicPartition, table: TableName, error: &Error) {
        let message = format!(
            "{partition} waits for a truncation, which `highwater connect snapshot SOURCE TABLE --replace` \
             sends. Without one: {error}"
        );
        self.writer.warnings.raise(WarningKind::StalledInput, &partition.to_string(), message);
        self.outdated.insert(partition, table);
    }

    /// Commits as much of `prepared` as the database accepts, and leaves in it what was committed.
    ///
    /// Each attempt commits, rejects a record, or ends a partition before a record that has to wait.
    async fn commit(&mut self, prepared: &mut Prepared, rejections: &mut dyn Rejections) -> Result<()> {
        let mut is_shortened = false;
        loop {
            for (origin, error) in prepared.rejected.drain(..) {
                rejections.reject(&origin, error).await?;
                self.queue.remove(&origin);
            }

            let failures = self.attempt(prepared).await?;
            if failures.is_empty() {
                return Ok(());
            }

            // A violation is final only if every other write has had its chance.
            let Failures { mut refused, mut violations, .. } = failures;
            if refused.is_empty() && !is_shortened {
                for violation in std::mem::take(&mut violations) {
                    if self.is_overdue(&violation, &prepared.entries[violation.position].origin).await? {
                        refused.push((violation.position, violation.error));
                    } else {
                        violations.push(violation);
                    }
                }
            }
            if refused.is_empty() {
                self.postpone(prepared, &violations);
                is_shortened = true;
            }

            // Removal from the back keeps the other positions valid.
            for (position, error) in refused.into_iter().rev() {
                let entry = prepared.entries.remove(position);
                prepared.rejected.push((entry.origin, error));
            }
            prepared.rejected.reverse();
        }
    }

    async fn is_overdue(&mut self, violation: &Violation, origin: &Origin) -> Result<bool> {
        let Writer { connection, settings, conflicts, .. } = &mut self.writer;
        let age = self.queue.age(origin);
        if violation.is_foreign_key {
            return Ok(age >= settings.foreign_key_wait);
        }
        conflicts.is_overdue(connection, &self.offsets, origin, age).await
    }

    /// Ends each partition before its first violation.
    fn postpone(&self, prepared: &mut Prepared, violations: &[Violation]) {
        // In reverse, so that a partition's first violation sets its end last.
        for Violation { position, error, .. } in violations.iter().rev() {
            let origin @ Origin { partition, offset } = &prepared.entries[*position].origin;
            prepared.ends.insert(TopicPartition::clone(partition), *offset);
            if self.queue.age(origin) >= WAIT_WARNING {
                let message = format!("offset {offset} of {partition} waits for another record: {error}");
                self.writer.warnings.raise(WarningKind::StalledInput, &partition.to_string(), message);
            }
        }
        prepared.entries.retain(|entry| entry.origin.offset < prepared.ends[&entry.origin.partition]);
    }

    /// Commits the writes with the offsets, or else nothing.
    async fn attempt(&mut self, Prepared { entries, ends, .. }: &Prepared) -> Result<Failures> {
        let Writer { connection, settings, .. } = &mut self.writer;
        self.offsets.begin_for(connection, ends).await?;
        constraints::relax(connection, settings).await?;
        let outcome = match isolation::apply(connection, entries.iter()).await {
            Ok(()) => self.offsets.commit(connection, ends).await,
            Err(error) => Err(error),
        };
        match outcome {
            Err(error) if error.kind == ErrorKind::Data => self.offsets.roll_back(connection).await?,
            other => return other.map(|()| Failures::default()),
        }

        // Some record is at fault. A second transaction finds it with savepoints.
        self.offsets.begin_for(connection, ends).await?;
        constraints::relax(connection, settings).await?;
        let failures = isolation::isolate(connection, entries).await?;
        if failures.is_empty() {
            self.offsets.commit(connection, ends).await?;
        } else {
            self.offsets.roll_back(connection).await?;
        }
        Ok(failures)
    }

    fn clear_ended_waits(&mut self) {
        let waiting = self.queue.ends().into_keys().collect();
        for partition in self.waiting.difference(&waiting) {
            self.writer.warnings.clear(WarningKind::StalledInput, &partition.to_string());
        }
        self.waiting = waiting;
    }
}

impl Writer {
    async fn prepare(&mut self, queue: &Queue, offsets: &OffsetTable, ends: &SinkOffsets) -> Result<Prepared> {
        let mut prepared = Prepared { ends: ends.clone(), ..Prepared::default() };
        for partition in ends.keys() {
            for record in queue.records(partition) {
                match self.prepare_record(record, queue, offsets, &mut prepared).await {
                    Ok(true) => {}
                    Ok(false) => {
                        prepared.ends.insert(partition.clone(), origin(record).offset);
                        prepared.precedes_migration = true;
                        break;
                    }
                    Err(error) if error.kind == ErrorKind::Data => {
                        prepared.rejected.push((origin(record).clone(), error))
                    }
                    Err(error) => return Err(error),
                }
            }
        }

        for (hazard, topic, table) in &prepared.hazards {
            if self.order.has_several_partitions(topic).await? {
                hazard.warn(table, &self.warnings);
            }
        }
        Ok(prepared)
    }

    /// Adds a record's write to `prepared`. Returns false if the record has to wait for the next transaction.
    async fn prepare_record(
        &mut self,
        record: &Record,
        queue: &Queue,
        offsets: &OffsetTable,
        prepared: &mut Prepared,
    ) -> Result<bool> {
        let settings = &*Rc::clone(&self.settings);
        let origin = origin(record);
        let extras = Extras::new(record, settings)?;
        let Some(change) = Change::new(record, &extras, settings)? else {
            Change::check_skipped(record, settings)?;
            prepared.skipped.push(origin.clone());
            return Ok(true);
        };

        // The table may have another writer's rows, so the repair that follows decides.
        if change.action == Action::Truncate && repair::is_doubted(record) && settings.follows_repairs() {
            return Ok(true);
        }

        // Other partitions may be ahead or behind, and the repair that follows deletes exactly the earlier rows.
        if change.action == Action::Truncate
            && change.hints.replacement.is_none()
            && repair::is_announced(record)
            && settings.follows_repairs()
            && self.order.has_several_partitions(&origin.partition.topic).await?
        {
            return Ok(true);
        }

        let (Action::Truncate, Some(replacement)) = (change.action, &change.hints.replacement) else {
            return self.prepare_change(record, change, offsets, prepared).await;
        };

        let barrier = Barrier { settings, offsets, replacement, origin, table: &change.table, age: queue.age(origin) };
        match barrier.decide(&mut self.connection).await? {
            Verdict::Truncate => {
                // Another task may have created the table a moment ago.
                self.tables.forget_volatile(settings);
                self.prepare_change(record, change, offsets, prepared).await
            }
            Verdict::Wait => {
                self.report_wait(origin, barrier.age, "all partitions have reached a truncation");
                Ok(false)
            }
            Verdict::Skip => Ok(true),
            Verdict::Reject(_) if repair::is_announced(record) && settings.follows_repairs() => Ok(true),
            Verdict::Reject(obstacle) => {
                warn_of_kept_rows(&settings.dialect.table(&change.table), &obstacle, &self.warnings);
                Ok(true)
            }
        }
    }

    /// [`Self::prepare_record`] for a change that is to be applied.
    async fn prepare_change<'a>(
        &mut self,
        record: &'a Record,
        mut change: Change<'a>,
        offsets: &OffsetTable,
        prepared: &mut Prepared,
    ) -> Result<bool> {
        let settings = &*Rc::clone(&self.settings);
        let topic = &origin(record).partition.topic;
        change.is_split = change.other_key.is_some() && self.order.has_several_partitions(topic).await?;

        let write = match self.prepare_table(record, &mut change, offsets, prepared).await? {
            Target::Ready(table) => Write::new(table, &change, settings)?,
            Target::Missing => return Ok(true),
            Target::InUse | Target::Unordered => return Ok(false),
            Target::Outdated(error) if settings.truncates && change.is_envelope => {
                prepared.outdated.push((TopicPartition::clone(&origin(record).partition), change.table, error));
                return Ok(false);
            }
            Target::Outdated(error) => return Err(error),
        };

        // The server would close the connection. The margin is for the rest of the statement.
        if write.bytes() > self.connection.statement_bytes_max().saturating_sub(SCRIPT_BYTES).max(SCRIPT_BYTES) {
            return Err(Error::data(format_args!("the row has {} bytes, more than the server takes", write.bytes()))
                .with_remedy("Raise the server's max_allowed_packet."));
        }
        if change.other_key.is_some() && !self.prepare_move(record, &change, &write, offsets).await? {
            return Ok(false);
        }

        let table = &write.table.name;
        if change.action == Action::Truncate && change.hints.replacement.is_some() {
            prepared.hazards.retain(|(_, _, endangered)| endangered != table);
            divergence::resolve(&write.table, &self.warnings).await;
        } else if change.action == Action::Truncate {
            prepared.note_hazard(Hazard::Truncation, record, table);
            if !settings.is_exclusive(&change.table)
                && !self.tables.claims.holds(&mut self.connection, &change.table, topic).await?
            {
                warn_of_removed_rows(&change.table, topic, &self.warnings);
            }
        } else if write.reads && change.is_split && !settings.deletes {
            prepared.note_hazard(Hazard::MovedValue, record, table);
        }
        warn_of_partial_key(record, &change, &write, &self.warnings);

        prepared.tables.insert(change.table);
        let is_captured = change.lineage.is_some();
        let is_superseded = self.conflicts.is_superseded(origin(record), settings);
        prepared.entries.push(Entry { write, origin: origin(record).clone(), is_captured, is_superseded });
        Ok(true)
    }

    /// Creates or alters the table of a change, unless older records of other partitions need it as it is.
    async fn prepare_table(
        &mut self,
        record: &Record,
        change: &mut Change<'_>,
        offsets: &OffsetTable,
        prepared: &Prepared,
    ) -> Result<Target> {
        let Self { connection, settings, tables, order, .. } = self;
        let origin = origin(record);
        let topic = &origin.partition.topic;
        let is_in_use = prepared.tables.contains(&change.table);
        let target = tables.prepare(connection, settings, change, topic, is_in_use).await?;
        if !matches!(target, Target::Unordered) {
            return Ok(target);
        }

        let waited = order.note_wait(origin);
        let is_early = waited < MIGRATION_WAIT_MIN && order.has_several_partitions(topic).await?;
        if is_early || order.has_older_records(connection, offsets, record).await? {
            self.report_wait(origin, waited, "all partitions have reached a migration");
            return Ok(target);
        }

        // Another partition may be ahead, but the source repairs a table after a column has got a new name.
        tables.migrate(connection, settings, change, true).await
    }

    /// Returns false if one half of a change of a row's key has to wait for the other.
    async fn prepare_move(
        &mut self,
        record: &Record,
        change: &Change<'_>,
        write: &Write,
        offsets: &OffsetTable,
    ) -> Result<bool> {
        if self.moved_table_prepared_at.is_none_or(|at| at.elapsed() >= MOVED_CLEANUP_INTERVAL) {
            moved::prepare(&mut self.connection, &self.settings).await?;
            self.moved_table_prepared_at = Some(Instant::now());
        }

        let Some(query) = &write.prerequisite else { return Ok(true) };
        let waited = self.order.note_wait(origin(record));
        let is_overdue = waited >= MOVE_WAIT_MIN;

        // Without an LSN, the saved values may be those of an equal, earlier change.
        let is_behind = (is_overdue || change.lsn == 0)
            && self.order.has_older_records(&mut self.connection, offsets, record).await?;
        if !is_behind && self.connection.exists(query).await? {
            return Ok(true);
        }
        if is_behind || !is_overdue {
            self.report_wait(origin(record), waited, "the old key of a row is deleted");
            return Ok(false);
        }

        let cause = format!("the row has a new key, and {} lacks its large values", write.table.name);
        Err(Error::data(cause).with_remedy(
            "Skip it with errors.tolerance=all, and take a snapshot. REPLICA IDENTITY FULL prevents this.",
        ))
    }

    /// Reports a record that has waited for long. `condition` is a clause.
    fn report_wait(&self, origin: &Origin, waited: Duration, condition: &str) {
        if waited >= WAIT_WARNING {
            let partition = origin.partition.to_string();
            self.warnings.raise(WarningKind::StalledInput, &partition, format!("{partition} waits until {condition}"));
        }
    }
}

impl Prepared {
    fn note_hazard(&mut self, hazard: Hazard, record: &Record, table: &str) {
        self.hazards.insert((hazard, origin(record).partition.topic.clone(), table.to_owned()));
    }
}

impl Sink for SinkTask {
    fn attach(&mut self, topics: Rc<dyn TopicLookup>) {
        self.writer.order.attach(topics);
    }

    fn open<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
        _: &'a SinkOffsets,
        topic_ids: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async move {
            self.writer.tables.claims.open(topic_ids);
            let stored = self.offsets.take_over(&mut self.writer.connection, partitions, topic_ids).await?;

            // The earlier owner may have committed to the database, and ended before it committed the group's offsets.
            self.committed.extend(stored.clone());
            Ok(stored)
        })
    }

    fn leader_epochs(&self) -> LeaderEpochs {
        self.offsets.leader_epochs()
    }

    fn set_positions<'a>(&'a mut self, epochs: &'a LeaderEpochs, rewound: &'a SinkOffsets) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            self.offsets.set_positions(&mut self.writer.connection, epochs, rewound).await?;
            self.committed.extend(rewound.clone());
            Ok(())
        })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let is_retry_due = self.last_retried.elapsed() >= RETRY_INTERVAL;
            let waiting = if is_retry_due { SinkOffsets::new() } else { self.queue.ends() };
            self.queue.push(batch);
            self.drain(&waiting, rejections).await?;

            if is_retry_due {
                self.last_retried = Instant::now();
            }
            self.clear_ended_waits();
            Ok(())
        })
    }

    fn backlogs(&self) -> Vec<Backlog> {
        self.queue.backlogs()
    }

    fn flush(&mut self, flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            if flush == Flush::Due && self.last_used.elapsed() >= PING_INTERVAL {
                self.writer.connection.execute("SELECT 1").await?;
                self.last_used = Instant::now();
            }
            Ok(std::mem::take(&mut self.committed))
        })
    }

    fn follows_repairs(&self) -> bool {
        self.writer.settings.follows_repairs()
    }

    fn note_repair(&mut self, topic: &str, notice: Notice) {
        self.writer.conflicts.note_repair(topic, notice);
    }

    fn repair<'a>(&'a mut self, repair: &'a Repair, rows: &'a mut dyn Rewritten) -> Pending<'a, Result<Progress>> {
        let Writer { connection, settings, tables, .. } = &mut self.writer;
        let sweeper = Sweeper { connection, settings, offsets: &self.offsets, claims: &tables.claims, repair, rows };
        Box::pin(self.sweeps.advance(sweeper))
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        self.sweeps.close(partitions);
        self.offsets.release(partitions);
        self.queue.close(partitions);
        self.outdated.close(partitions);
        self.writer.order.close(partitions);
        self.clear_ended_waits();
        self.committed.retain(|partition, _| !partitions.contains(partition));
    }
}
