//! What the offset stores about incremental snapshots, and how signals change it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use highwater_connect_api::{Error, Object, Properties, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::signal::{Selection, Signal, matching};
use super::topic::Positions;
use super::{Repair, Request};

/// The most bytes of the queue, and of the waiting signals. The whole offset must fit into a record.
const LIST_BYTES_MAX: usize = 128 << 10;
/// The most tables that are listed as due for a repair.
pub(super) const DUE_MAX: usize = 1024;
const PROBLEMS_MAX: usize = 16;
const MESSAGE_CHARACTERS_MAX: usize = 512;
/// The subject of the problem with the last signal. Other subjects are qualified names.
const SIGNAL: &str = "signal";
/// The outcome of a request that has no problem.
const ACCEPTED: &str = "accepted";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct State {
    /// The tables to read. Only the first is started.
    pub queue: VecDeque<Request>,
    /// The tables whose repairs are not yet in the queue.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub due: BTreeSet<String>,
    /// If present, all tables whose names sort after it are due too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_after: Option<String>,
    /// The tables whose repair is the first snapshot after a reset.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub rereading: BTreeSet<String>,
    pub is_paused: bool,
    pub topic: Positions,
    /// The messages of warnings, by subject.
    pub problems: BTreeMap<String, String>,
    /// The signals that wait for the names of the tables, with their ids.
    pending: Vec<(String, Signal)>,
    /// The ids of the signals in the configuration, with their outcomes.
    requests: BTreeMap<String, Option<String>>,
}

impl State {
    pub fn parse(offset: &Object) -> Result<Self> {
        let invalid = || Error::config("the offset of the incremental snapshots has no valid 'state'");
        let text = offset.get("state").and_then(|state| state.as_str()).ok_or_else(invalid)?;
        let state: Self = serde_json::from_str(text).map_err(|_| invalid())?;

        // Users can set offsets.
        for condition in state.queue.iter().filter_map(|request| request.condition.as_ref()) {
            super::condition::check(condition)?;
        }
        Ok(state)
    }

    /// The offset. Its fields other than `state` are for people and for `highwater connect snapshot`.
    pub fn print(&self) -> Object {
        let mut fields = Object::new();
        fields.insert("remaining_tables".into(), (self.queue.len() + self.due.len()).into());
        fields.insert("paused".into(), self.is_paused.into());
        if let Some(request) = self.queue.front() {
            fields.insert("current_table".into(), json!(request.table));
            fields.insert("rows_sent".into(), request.rows_sent.into());
        }
        for (id, outcome) in &self.requests {
            fields.insert(format!("request.{id}"), json!(outcome));
        }
        fields.insert("state".into(), json!(self).to_string().into());
        fields
    }

    /// Takes those of the configuration's signals that no earlier task has taken.
    pub fn receive_requests(&mut self, requests: &Properties) {
        self.requests.retain(|id, _| requests.contains_key(id));
        for (id, text) in requests {
            if !self.requests.contains_key(id) {
                self.requests.insert(id.clone(), None);
                self.receive(id, Signal::of_message(text.as_bytes()));
            }
        }
    }

    pub fn receive(&mut self, id: &str, signal: Result<Option<Signal>>) {
        match signal {
            Ok(Some(_)) if size_of_json(&self.pending) > LIST_BYTES_MAX => {
                self.reject(id, &Error::config("too many signals have arrived at once").with_remedy("Send it again."));
            }
            Ok(Some(signal)) => self.pending.push((shortened(id), signal)),
            Ok(None) => {}
            Err(error) => self.reject(id, &error),
        }
    }

    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub fn add_due(&mut self, table: &str) {
        if self.due.len() < DUE_MAX || self.due.contains(table) {
            self.due.insert(table.to_owned());
        } else {
            self.due_after = Some(String::new());
        }
    }

    /// Whether the next of all tables have to be listed as due.
    pub fn needs_due_tables(&self) -> bool {
        self.due_after.is_some() && self.due.is_empty() && self.queue.is_empty()
    }

    pub fn resolve(&mut self, tables: &[String]) {
        if self.needs_due_tables() {
            let rest: BTreeSet<_> = tables.iter().filter(|table| Some(*table) > self.due_after.as_ref()).collect();
            self.due = rest.iter().take(DUE_MAX).map(|table| (*table).clone()).collect();
            self.due_after = self.due.last().filter(|_| rest.len() > DUE_MAX).cloned();
        }

        for (id, signal) in std::mem::take(&mut self.pending) {
            match self.apply(&signal, tables) {
                Ok(()) => {
                    self.set_outcome(&id, ACCEPTED);
                }
                Err(error) => self.reject(&id, &error),
            }
        }
    }

    /// Clears the problem with a signal if `reported` has it too, so that none goes unseen.
    pub fn clear_signal_problem(&mut self, reported: &Self) {
        if self.problems.get(SIGNAL) == reported.problems.get(SIGNAL) {
            self.problems.remove(SIGNAL);
        }
    }

    pub fn note_failure(&mut self, table: String, error: &Error) {
        let message = shortened(&format!("The incremental snapshot of {table} has failed: {error}"));
        if self.problems.len() >= PROBLEMS_MAX {
            self.problems.pop_first();
        }
        self.problems.insert(table, message);
    }

    pub fn note_signal_problem(&mut self, message: &str) {
        self.problems.insert(SIGNAL.to_owned(), shortened(message));
    }

    fn apply(&mut self, signal: &Signal, tables: &[String]) -> Result<()> {
        match signal {
            Signal::Execute(selection) => self.execute(selection, tables)?,
            Signal::Stop(patterns) => self.stop(patterns)?,
            Signal::Pause => self.is_paused = !self.queue.is_empty(),
            Signal::Resume => self.is_paused = false,
        }
        Ok(())
    }

    fn execute(&mut self, selection: &Selection, tables: &[String]) -> Result<()> {
        let mut requests = selection.requests(tables)?;
        // A table that is partly read differs from its new request, and so is read again.
        requests.retain(|request| !self.queue.contains(request));
        if size_of_json(&self.queue) + size_of_json(&requests) > LIST_BYTES_MAX {
            return Err(
                Error::config("too many tables would wait for a snapshot").with_remedy("Request fewer at once.")
            );
        }

        for mut request in requests {
            // This is the operator's consent to a repair that needs it.
            if request.condition.is_none() && self.due.remove(&request.table) {
                request.repair = Some(Repair::Needed);
            }
            self.problems.remove(&request.table);
            self.queue.push_back(request);
        }
        Ok(())
    }

    fn stop(&mut self, patterns: &[String]) -> Result<()> {
        if patterns.is_empty() {
            self.queue.clear();
            self.due.clear();
            self.due_after = None;
            self.problems.clear();
        }

        let queued = self.queue.iter().map(|request| &request.table);
        let known: Vec<_> = queued.chain(&self.due).chain(self.problems.keys()).cloned().collect();
        let mut stopped = Vec::new();
        for pattern in patterns {
            stopped.extend(matching(pattern, &known)?);
        }

        self.queue.retain(|request| !stopped.contains(&&request.table));
        self.due.retain(|table| !stopped.contains(&table));
        self.problems.retain(|subject, _| !stopped.contains(&subject));
        self.is_paused &= !self.queue.is_empty();
        Ok(())
    }

    fn reject(&mut self, id: &str, error: &Error) {
        if !self.set_outcome(id, &error.to_string()) {
            self.note_signal_problem(&format!("Signal {id:.64} is rejected: {error}"));
        }
    }

    /// Returns whether the signal is from the configuration, whose sender reads the outcome.
    fn set_outcome(&mut self, id: &str, text: &str) -> bool {
        let Some(outcome) = self.requests.get_mut(id).filter(|outcome| outcome.is_none()) else { return false };
        *outcome = Some(shortened(text));
        true
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(MESSAGE_CHARACTERS_MAX).collect()
}

fn size_of_json(value: &impl Serialize) -> usize {
    json!(value).to_string().len()
}
