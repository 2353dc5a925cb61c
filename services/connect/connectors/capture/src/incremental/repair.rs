//! The source's side of [repairs](highwater_connect_api::repair): which tables need one, and where it begins and ends.
//!
//! * A table becomes *due* in the offset of the batch that has the cause, and stays so until its repair is in the queue.
//!   Causes that come together therefore share a repair, and one that comes later leads to another.
//! * A repair begins with its first chunk. A table that is gone has none, so its copies keep their rows.
//! * A needed repair that is not possible fails the task, after its cause is in the offsets.

use highwater_connect_api::repair::{Provenance, Step};
use highwater_connect_api::{Error, Header, Record, Result, WarningKind};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::policy::Usage;
use super::{Incremental, Request, command};
use crate::collisions::SharedTopics;
use crate::{Common, hints};

/// The subject of the warning about a repair of all tables.
const ALL_TABLES: &str = ".*";

/// Why a table is repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repair {
    /// An operator has asked for it.
    Requested,
    /// Its copies are known to differ.
    Needed,
}

/// The error of a needed repair.
pub(super) enum Failure {
    /// The table may be gone.
    Unchecked(Error),
    Confirmed(Error),
}

impl<W> Incremental<W> {
    /// Queues a repair of a table that has lost rows without records. `reason` is a clause.
    pub fn note_extra_rows(&mut self, table: &str, reason: &str) {
        if matches!(self.policy.usage(table), Usage::Copy | Usage::Scattered) {
            self.note_missing_rows(table, &format!("Copies of {table} may have extra rows, since {reason}."));
            self.warn_other_readers(table, reason);
        }
    }

    /// Queues a repair of a table that has rows or changes that its topic lacks. `problem` is a sentence.
    pub fn note_missing_rows(&mut self, table: &str, problem: &str) {
        if !self.policy.excludes(table) {
            self.state.add_due(table);
            self.pace.note_cause(table, Instant::now());
            self.report_repair(table, problem);
        }
    }

    /// Queues a repair of a table with a key whose earlier records have a column under another name. Consumers that do
    /// not follow the columns' numbers need one, but an outbox does not.
    pub fn note_renamed_column(&mut self, table: &str) {
        if self.is_announced(table) {
            self.note_missing_rows(table, &format!("A column of {table} has a new name, or that of an earlier one."));
        }
    }

    /// Queues a repair of a table whose topic has its rows under another key.
    pub fn note_new_key(&mut self, table: &str) {
        if self.is_announced(table) {
            self.note_extra_rows(table, "it has a new key");
        }
    }

    /// Queues a repair of every captured table. `reason` is a clause.
    pub fn note_lost_changes(&mut self, reason: &str) {
        self.state.due_after = Some(String::new());
        self.report_repair(ALL_TABLES, &format!("Changes of any table may be missing, since {reason}."));
    }

    /// Has the copies of a truncated table lose the rows that precede `position` in the batch. Returns the header for
    /// the truncation's own record.
    pub fn note_truncation(&mut self, table: &str, position: usize) -> Option<Header> {
        if self.policy.keeps_truncated_rows() || self.policy.excludes(table) {
            return None;
        }
        if !self.is_announced(table) {
            self.note_extra_rows(table, "it was truncated");
            return None;
        }

        self.add_step(table, position, None);
        self.add_step(table, position, Some(self.provenance(table)));
        self.note_repaired(table);
        if self.policy.skips("t") {
            self.warn_other_readers(table, "it was truncated");
        }
        Some(hints::announced_header())
    }

    /// Warns that readers of only the topic keep extra rows. `tables` is a name or a pattern, and `reason` a clause.
    pub fn warn_other_readers(&self, tables: &str, reason: &str) {
        if self.policy.excludes(tables) {
            return;
        }

        let message = format!(
            "Copies of {tables} may have extra rows, since {reason}. A repair removes them from Highwater's sinks \
             and SQL, but not from other consumers. If there are any, run `{} --replace`. Otherwise \
             acknowledge this warning.",
            command(&self.context.connector, tables)
        );
        self.context.warnings.raise_lasting(WarningKind::LostInput, &other_readers(tables), message);
    }

    /// Ends the lasting warning about a table's emptied or outdated copies.
    pub fn note_repaired(&self, table: &str) {
        self.context.warnings.resolve(WarningKind::LostInput, table);
    }

    /// Starts the next repair that is due. Call it before each batch, after [`Self::resolve`].
    ///
    /// # Errors
    /// A needed repair is not possible.
    pub fn advance(&mut self) -> Result<()> {
        // A signal may end the obstacle, and its outcome has to be committed first.
        if self.state.has_pending() || self.state != self.reported {
            return Ok(());
        }
        if let Some(request) = self.state.queue.front().filter(|request| request.is_needed()) {
            if self.policy.excludes(&request.table) {
                self.end_table();
            } else if let Some(Failure::Confirmed(error)) = &self.failure {
                let remedy = error.remedy.as_deref().unwrap_or("Correct that, and the repair continues.");
                return Err(obstacle(&request.table, &error.cause, remedy));
            }
        }
        if !self.state.queue.is_empty() {
            return Ok(());
        }

        self.state.due.retain(|table| !self.policy.excludes(table));
        let Some(table) = self.pace.choose(self.state.due.iter(), Instant::now()).cloned() else { return Ok(()) };
        self.check_consent(&table)?;
        self.state.due.remove(&table);
        self.state.queue.push_back(Request { table, repair: Some(Repair::Needed), ..Request::default() });
        Ok(())
    }

    /// Takes the namespace and name of each captured table.
    pub fn note_tables<'a>(&mut self, common: &Common, tables: impl Iterator<Item = (&'a str, &'a str)>) {
        self.shared_topics = SharedTopics::default();
        for (namespace, table) in tables {
            self.note_table(common, namespace, table);
        }
    }

    /// Adds a captured table that may be newer than those, or be gone by now.
    pub fn note_table(&mut self, common: &Common, namespace: &str, table: &str) {
        self.shared_topics.add(common, namespace, table);
    }

    /// Fails if a batch has a record for a topic that several tables have, and no operator has agreed.
    pub fn check_topics(&self, records: &[Record]) -> Result<()> {
        self.shared_topics.check(records, |table| self.policy.excludes(table))
    }

    /// The repairs that begin or end in the batch.
    pub fn take_repair_steps(&mut self) -> Vec<Step> {
        std::mem::take(&mut self.steps)
    }

    /// Drops a failed repair if its table is not among the captured `tables`. After a signal it is tried again.
    pub(super) fn check_failure(&mut self, tables: &[String]) {
        let Some(Failure::Unchecked(error) | Failure::Confirmed(error)) = self.failure.take() else { return };
        if self.state.queue.front().is_some_and(|request| !tables.contains(&request.table)) {
            self.end_table();
        } else if !self.state.has_pending() {
            self.failure = Some(Failure::Confirmed(error));
        }
    }

    /// Marks the begin of a repair whose first chunk is read. The batch has no record of its table yet.
    pub(super) fn maybe_begin_repair(&mut self) {
        let first = self.state.queue.front().filter(|request| request.repair.is_some() && request.after.is_none());
        if let Some(table) = first.map(|request| request.table.clone()) {
            self.pace.note_begin(Instant::now());
            self.add_step(&table, 0, None);
        }
    }

    pub(super) fn end_repair(&mut self, table: &str, position: usize) {
        self.pace.note_end(table, Instant::now());
        self.add_step(table, position, Some(self.provenance(table)));
    }

    /// Whether the warning with this subject is about a needed repair that has not ended.
    pub(super) fn awaits_repair(&self, subject: &str) -> bool {
        let is_queued = self.state.queue.iter().any(|request| request.is_needed() && request.table == subject);
        is_queued || self.state.due.contains(subject) || (subject == ALL_TABLES && self.state.due_after.is_some())
    }

    pub(super) fn report_earlier_repairs(&self) {
        let queued = self.state.queue.iter().filter(|request| request.is_needed()).map(|request| &request.table);
        for table in queued.chain(&self.state.due) {
            self.report_repair(table, &format!("Table {table} has changed without records."));
        }
    }

    /// Whether a repair makes a table's copies equal to it without an operator.
    pub fn restores(&self, table: &str) -> bool {
        self.is_announced(table) && !self.policy.excludes(table)
    }

    /// Whether a table's repairs end with a notice. Only copies are to lose rows.
    pub(super) fn is_announced(&self, table: &str) -> bool {
        self.policy.usage(table) == Usage::Copy
    }

    fn report_repair(&self, subject: &str, problem: &str) {
        self.context.warnings.raise(WarningKind::SnapshotNeeded, subject, format_args!("{problem} A repair follows."));
    }

    fn check_consent(&self, table: &str) -> Result<()> {
        let command = command(&self.context.connector, table);
        match self.policy.usage(table) {
            Usage::Copy | Usage::Archive => Ok(()),
            Usage::Outbox => {
                let remedy = format!("To send them all again, run `{command}`.");
                Err(obstacle(table, "it is an outbox, whose events would repeat", &remedy))
            }
            Usage::Scattered => {
                let remedy = format!("Delete its rows from the copies, and run `{command}`.");
                Err(obstacle(table, "a transform spreads its rows over several topics", &remedy))
            }
        }
    }

    pub(super) fn add_step(&mut self, table: &str, position: usize, end: Option<Provenance>) {
        if self.is_announced(table) {
            self.steps.push(Step { position, topic: self.policy.topic(table).into(), end });
        }
    }

    pub(super) fn provenance(&self, table: &str) -> Provenance {
        let is_shared = self.shared_topics.contains(&self.policy.topic(table));
        let doubt = is_shared.then(|| "several tables share the topic".to_owned());
        Provenance { source: self.policy.source(table), doubt }
    }
}

/// The subject of the warning about the copies that no notice reaches.
pub(super) fn other_readers(table: &str) -> String {
    format!("other readers of {table}")
}

fn obstacle(table: &str, cause: &str, remedy: &str) -> Error {
    Error::config(format_args!("table {table} has changed without records, and cannot be repaired: {cause}"))
        .with_remedy(format_args!("{remedy} If its copies may differ, add it to repair.exclude.list instead."))
}
