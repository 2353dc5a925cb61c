//! Incremental snapshots: tables are read again on request, in chunks, while the stream goes on.
//!
//! A connector reads a *chunk* of rows by key, in a view that includes every change that it has sent. The chunk is held
//! until the stream reaches its *watermark*, and is then sent. Either the stream stops before the first transaction
//! that the view lacks, or each change on the way [supersedes](Incremental::supersede) its row.
//!
//! Invariants:
//! * No row is sent after a change that is newer than it. No change is dropped.
//! * Signals and progress are in an offset of their own, which is committed with the records. A held chunk is not, and
//!   is read again after a restart.
//! * An invalid signal or an unreadable table raises a warning. Only a repair that is needed can stop the stream.
//!
//! Source: Andreakis and Papapanagiotou, "DBLog: A Watermark Based Change-Data-Capture Framework".
//! Deliberately absent: watermarks that are written to a table, and blocking snapshots.

pub mod condition;
mod key_epochs;
mod pace;
mod policy;
mod repair;
mod replacement;
mod reset;
mod signal;
mod state;
#[cfg(test)]
mod tests;
mod topic;

use std::collections::BTreeSet;

use highwater_connect_api::repair::Step;
use highwater_connect_api::{
    Context, Error, Object, Record, Result, SourceOffset, SourceOffsets, SourcePartition, WarningKind, with_prefix,
};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::key_epochs::KeyEpochs;
use self::pace::Pace;
pub(crate) use self::policy::Policy;
use self::policy::Usage;
use self::repair::Failure;
pub use self::repair::Repair;
pub use self::replacement::Replacement;
pub use self::reset::note_reset;
use self::signal::Signal;
use self::state::State;
use self::topic::SignalTopic;
use crate::collisions::SharedTopics;
use crate::snapshot::Bound;
use crate::{Batch, Common};

/// The rows of a table's first chunk. Chunks grow from there, since the size of the rows is unknown.
const CHUNK_ROWS_FIRST: usize = 256;
const CHUNK_ROWS_MAX: usize = 16_384;
const CHUNK_BYTES_MAX: usize = 4 << 20;
/// Starts the subjects of the warnings about signals and tables.
const SUBJECT_PREFIX: &str = "incremental snapshot: ";

/// The incremental snapshots of one task. `W` is a watermark in its stream.
pub struct Incremental<W> {
    partition: SourcePartition,
    state: State,
    /// The state that the last batch had, or that the task has started from.
    reported: State,
    held: Option<Held<W>>,
    topic: Option<SignalTopic>,
    context: Context,
    /// Whether the configuration lets a replacement's truncations through.
    can_replace: bool,
    policy: Policy,
    pace: Pace,
    /// The repairs that begin or end in the current batch.
    steps: Vec<Step>,
    shared_topics: SharedTopics,
    key_epochs: KeyEpochs,
    /// Why the first request, which is a needed repair, cannot be read.
    failure: Option<Failure>,
    chunk_rows: usize,
    chunk_rows_max: usize,
}

/// A table to read, and how far it is read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Request {
    /// The qualified name.
    pub table: String,
    /// One SQL expression over the table's columns, without side effects. It must be put in parentheses.
    pub condition: Option<String>,
    /// The last row that is sent.
    pub after: Option<Bound>,
    /// [`Chunk::last`] of the previous chunk.
    pub last: Option<Bound>,
    /// [`Chunk::order`] of the previous chunk.
    pub order: String,
    /// How many rows are sent.
    pub rows_sent: u64,
    /// Present if the table's copies are to be emptied first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Replacement>,
    /// Present if the table's copies are to lose the rows that are not sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair: Option<Repair>,
    /// The most rows of the next chunk.
    #[serde(skip)]
    pub rows_max: usize,
}

/// Consecutive rows of a table.
#[derive(Default)]
pub struct Chunk {
    /// The last row that was read, or `None` at the end of the table.
    pub next: Option<Bound>,
    /// The table's highest key when its first chunk was read. Without this limit, inserts could outrun the snapshot.
    pub last: Option<Bound>,
    /// Identifies what the bounds depend on, such as the key's types. If that changes, the connector starts over.
    pub order: String,
    /// What is sent in place of the rows if a replacement [is due](Replacement::Due).
    pub truncations: Vec<Record>,
    rows: Vec<(String, Result<Record>)>,
    bytes: usize,
}

struct Held<W> {
    chunk: Chunk,
    watermark: W,
    /// The ids of the rows that no change has superseded.
    current: BTreeSet<String>,
}

impl<W> Incremental<W> {
    /// Resumes from the stored offset, and takes the signals in the configuration that are new.
    pub async fn start(context: &Context, common: &Common, offsets: &SourceOffsets) -> Result<Self> {
        let partition = partition_of(common);
        let stored = offsets.get(&partition).map(State::parse).transpose()?.unwrap_or_default();
        let mut state = stored.clone();

        // Version 0.1.0 and Debezium store only PostgreSQL's position. Later versions also store each table.
        let has_position = offsets.get(&common.partition()).is_some_and(|own| own.contains_key("lsn"));
        if has_position && offsets.len() == 1 && common.signal_topic.is_some() {
            state.topic.taken_over_ms = Some(crate::now_ns() / 1_000_000);
        }
        let topic = match common.signal_topic.as_ref().filter(|_| !context.is_trial) {
            Some(name) => Some(SignalTopic::open(context, name, &common.prefix, state.topic.clone()).await?),
            None => None,
        };

        state.receive_requests(&with_prefix(common.config.properties(), "signal.request."));
        if offsets.get(&common.partition()).is_some_and(|own| own.contains_key("incremental_snapshot_collections")) {
            state.note_signal_problem("Debezium's unfinished incremental snapshot is not continued. Request it again.");
        }

        let incremental = Self {
            partition,
            state,
            reported: stored,
            held: None,
            topic,
            context: context.clone(),
            can_replace: replacement::is_possible(common),
            policy: Policy::new(&common.config)?,
            pace: Pace::default(),
            steps: Vec::new(),
            shared_topics: SharedTopics::default(),
            key_epochs: KeyEpochs::load(offsets),
            failure: None,
            chunk_rows: CHUNK_ROWS_FIRST,
            chunk_rows_max: CHUNK_ROWS_MAX.min(common.config.integer("incremental.snapshot.chunk.size")),
        };
        incremental.report();
        incremental.report_earlier_repairs();
        Ok(incremental)
    }

    /// Takes an insert into the signalling table, which must not be covered by the committed offset.
    pub fn handle_row(&mut self, id: &str, kind: &str, data: &str) {
        self.state.receive(id, Signal::of_row(kind, data));
    }

    /// Takes the signals that have arrived in the topic, without waiting for any.
    pub async fn poll_signals(&mut self) {
        let Some(topic) = &mut self.topic else { return };
        for delivery in topic.take().await {
            self.state.topic = delivery.positions;
            self.state.receive(&delivery.id, delivery.signal);
        }
    }

    /// Whether signals or repairs wait for [`Self::resolve`].
    pub fn needs_tables(&self) -> bool {
        self.state.has_pending() || self.state.needs_due_tables() || matches!(self.failure, Some(Failure::Unchecked(_)))
    }

    /// Applies the waiting signals. `tables` are the qualified names of all tables whose changes are captured.
    pub fn resolve(&mut self, tables: &[String]) {
        self.discard();
        self.check_failure(tables);
        if self.state.has_pending() {
            self.state.clear_signal_problem(&self.reported);
        }
        self.state.resolve(tables);
    }

    /// The chunk to read now, if any.
    pub fn next_chunk(&self) -> Option<Request> {
        let request = self.state.queue.front().filter(|_| self.held.is_none() && !self.state.is_paused)?;
        if self.failure.is_some() || (request.is_needed() && self.pace.is_resting(Instant::now())) {
            return None;
        }
        Some(Request { rows_max: self.chunk_rows.min(self.chunk_rows_max), ..request.clone() })
    }

    /// Keeps the rows of [`Self::next_chunk`] until the stream has reached `watermark`.
    pub fn hold(&mut self, chunk: Chunk, watermark: W) {
        self.chunk_rows = if chunk.is_full() { chunk.rows.len() } else { CHUNK_ROWS_MAX.min(2 * self.chunk_rows) };
        self.maybe_begin_repair();
        let current = chunk.rows.iter().map(|(id, _)| id.clone()).collect();
        self.held = Some(Held { chunk, watermark, current });
    }

    /// Gives up the table of [`Self::next_chunk`]. A warning remains until it is requested again or stopped.
    /// A needed repair fails the task instead, unless its table is gone.
    pub fn abandon(&mut self, error: &Error) {
        if self.state.queue.front().is_some_and(Request::is_needed) {
            self.failure = Some(Failure::Unchecked(error.clone()));
        } else if let Some(request) = self.end_table() {
            self.state.note_failure(request.table, error);
        }
    }

    /// Whether a table has rows that are requested and not yet sent.
    pub fn is_queued(&self, table: &str) -> bool {
        self.state.queue.iter().any(|request| request.table == table)
    }

    /// Checks that the first snapshot may send a table's rows again, as a repair would. `reason` is a clause.
    ///
    /// # Errors
    /// The table is an outbox, and no operator has agreed.
    pub fn check_repeat(&self, table: &str, reason: &str) -> Result<()> {
        if self.policy.usage(table) != Usage::Outbox || self.is_queued(table) || self.policy.excludes(table) {
            return Ok(());
        }

        let command = command(&self.context.connector, table);
        Err(Error::config(format_args!("the snapshot would repeat events of the outbox {table}, since {reason}"))
            .with_remedy(format_args!("To allow that, run `{command}`, or add the table to repair.exclude.list.")))
    }

    /// Whether a chunk of this table is held.
    pub fn holds(&self, table: &str) -> bool {
        self.held.is_some() && self.state.queue.front().is_some_and(|request| request.table == table)
    }

    /// The watermark of the held chunk.
    pub fn watermark(&self) -> Option<&W> {
        self.held.as_ref().map(|held| &held.watermark)
    }

    /// Removes a row from the held chunk, because the stream has sent all its columns or its deletion.
    pub fn supersede(&mut self, row_id: &str) {
        if let Some(held) = &mut self.held {
            held.current.remove(row_id);
        }
    }

    /// Drops the held chunk, so that it is read again.
    pub fn discard(&mut self) {
        self.held = None;
    }

    /// Returns to the first row of a table, if it is being read.
    pub fn start_over(&mut self, table: &str) {
        if let Some(request) = self.state.queue.front_mut().filter(|request| request.table == table) {
            request.after = None;
            request.last = None;
            self.held = None;
        }
    }

    /// Adds the held chunk to the batch. Returns the table's name if that completes a snapshot without a condition.
    pub fn release(&mut self, batch: &mut Batch) -> Result<Option<String>> {
        let Some(Held { chunk, current, .. }) = self.held.take() else { return Ok(None) };
        let request = self.state.queue.front_mut().expect("a held chunk belongs to the first request");
        self.pace.note_chunk(Instant::now());

        if chunk.truncations.is_empty() {
            request.replacement.take_if(|replacement| *replacement == Replacement::Due);
        } else {
            request.replacement = Some(Replacement::Refilling);
            let table = request.table.clone();
            self.warn_of_emptied_copies(&table);
            if chunk.truncations.len() > 1 {
                self.warn_of_repeated_truncation(&table);
            }
            batch.records.extend(chunk.truncations);
            return Ok(None);
        }

        batch.bytes += chunk.bytes;
        for (_, row) in chunk.rows.into_iter().filter(|(id, _)| current.contains(id)) {
            match row {
                Ok(record) => {
                    batch.records.push(record);
                    request.rows_sent += 1;
                }
                Err(error) => batch.reject(error)?,
            }
        }

        if chunk.next.is_none() {
            let Some(ended) = self.end_table().filter(|ended| ended.condition.is_none()) else { return Ok(None) };
            // If this batch is not committed, the next task reads the chunk again.
            if ended.repair.is_some() || ended.replacement.is_some() {
                self.note_repaired(&ended.table);
            }
            if ended.replacement.is_some() {
                self.context.warnings.resolve(WarningKind::LostInput, &repair::other_readers(&ended.table));
            }
            if ended.repair.is_some() {
                self.end_repair(&ended.table, batch.records.len());
            }
            return Ok(Some(ended.table));
        }
        request.after = chunk.next;
        request.last = chunk.last;
        request.order = chunk.order;
        Ok(None)
    }

    /// The offset, if it has changed since the last call. The stream's offset must be in the same batch.
    pub fn take_offset(&mut self) -> Option<SourceOffset> {
        if self.state == self.reported {
            return None;
        }

        self.reported = self.state.clone();
        self.report();
        Some(SourceOffset { partition: self.partition.clone(), offset: Some(self.state.print()) })
    }

    fn end_table(&mut self) -> Option<Request> {
        self.held = None;
        self.chunk_rows = CHUNK_ROWS_FIRST;
        self.state.queue.pop_front()
    }

    fn report(&self) {
        self.context.warnings.retain(WarningKind::SnapshotNeeded, |table| self.awaits_repair(table));

        let problems = &self.state.problems;
        let still_holds =
            |subject: &str| subject.strip_prefix(SUBJECT_PREFIX).is_none_or(|own| problems.contains_key(own));
        self.context.warnings.retain(WarningKind::Other, still_holds);

        for (subject, message) in problems {
            self.context.warnings.raise(WarningKind::Other, &format!("{SUBJECT_PREFIX}{subject}"), message);
        }
    }
}

impl Request {
    fn is_needed(&self) -> bool {
        self.repair == Some(Repair::Needed)
    }
}

impl Chunk {
    /// Adds a row of `bytes`. Its id matters only to [`Incremental::supersede`].
    pub fn push(&mut self, row_id: String, record: Result<Record>, bytes: usize) {
        self.rows.push((row_id, record));
        self.bytes += bytes;
    }

    /// Whether further rows must be left to the next chunk.
    pub fn is_full(&self) -> bool {
        self.bytes >= CHUNK_BYTES_MAX
    }
}

/// Returns whether a partition is that of the incremental snapshots, a repair or a key, and fails if its offset is then
/// invalid.
pub fn check_offset(common: &Common, partition: &SourcePartition, offset: &Object) -> Result<bool> {
    if *partition != partition_of(common) {
        return Ok(highwater_connect_api::repair::owns(partition) || key_epochs::owns(partition));
    }
    State::parse(offset).map(|_| true)
}

fn command(connector: &str, table: &str) -> String {
    format!("highwater connect snapshot {} {}", shell_word(connector), shell_word(table))
}

fn shell_word(name: &str) -> String {
    let is_plain = name.chars().all(|character| character.is_alphanumeric() || "._-".contains(character));
    if is_plain { name.to_owned() } else { format!("'{}'", name.replace('\'', r"'\''")) }
}

fn partition_of(common: &Common) -> SourcePartition {
    SourcePartition::new([("snapshots_of", common.prefix.as_str())])
}
