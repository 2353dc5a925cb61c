//! What a plug-in reports about data that it does not deliver, while it keeps running.
//!
//! An ordinary warning describes a condition, which the next run finds again. A *lasting* warning describes an event
//! that has left a copy wrong. The worker stores it until the plug-in resolves it or an operator acknowledges it.

#![expect(clippy::disallowed_types, reason = "a plug-in raises warnings on its own thread, and must not wait")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

/// The most warnings of one kind. The limit is per kind, so that many of one cannot hide another.
const WARNINGS_MAX: usize = 32;
/// The longest subject, and the longest message.
const TEXT_BYTES_MAX: usize = 1024;
/// The subject of the warning that stands for those beyond [`WARNINGS_MAX`].
const OVERFLOW_SUBJECT: &str = "(more)";
const OVERFLOW_MESSAGE: &str = "there are more warnings of this kind than are shown";
/// The most lines that wait for the worker's log.
const UNLOGGED_MAX: usize = 1024;

/// The warnings of one connector or task. The worker logs each once, and shows it in the status and in a metric until
/// it is cleared. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Warnings(Arc<Mutex<State>>);

/// A condition that an operator should know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// What it means for the data.
    pub kind: WarningKind,
    /// The table, column, file or partition that it concerns.
    pub subject: String,
    /// What has happened, to what, and what to do. It contains no secret.
    pub message: String,
}

/// What a [`Warning`] means for the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WarningKind {
    /// The configuration selects a table, and some or all of its changes are not read.
    UncapturedTable,
    /// Records lack a column that the configuration selects.
    OmittedColumn,
    /// The task waits for something, and makes no progress meanwhile.
    StalledInput,
    /// Rows have changed without a record, so copies differ until the next snapshot.
    SnapshotNeeded,
    /// Input was deleted before it was read.
    LostInput,
    /// `errors.tolerance` has let the task skip records. The worker raises this kind.
    SkippedRecord,
    /// The task may miss or repeat records, so the status does not claim exactly-once delivery.
    WeakDelivery,
    /// The job is paused, because its owner lacks a permission or cannot be checked. The worker raises this kind.
    MissingPermission,
    /// Anything else.
    Other,
}

/// Changes of lasting warnings: the message by kind and subject, or `None` for a warning that is resolved.
pub type WarningChanges = BTreeMap<(WarningKind, String), Option<String>>;

#[derive(Debug, Default)]
struct State {
    /// The messages by kind and subject.
    active: BTreeMap<WarningKind, BTreeMap<String, String>>,
    unstored: WarningChanges,
    /// The lasting warnings that the worker has stored. `None` if nothing stores them, as in a trial.
    stored: Option<BTreeSet<(WarningKind, String)>>,
    /// Those that wait in [`Warnings::stored`].
    waiting: Vec<Waker>,
    skipped: u64,
    logged_reasons: Vec<String>,
    unlogged: Vec<String>,
}

impl Warnings {
    /// Raises a warning, or replaces the message of the one with this kind and subject. Lost input and skipped records
    /// are always [lasting](Self::raise_lasting).
    pub fn raise(&self, kind: WarningKind, subject: &str, message: impl Display) {
        if kind.is_event() {
            return self.raise_lasting(kind, subject, message);
        }

        let message = message.to_string();
        let mut state = self.state();
        let of_kind = state.active.entry(kind).or_default();
        let (subject, message) = if of_kind.len() < WARNINGS_MAX || of_kind.contains_key(bounded(subject)) {
            (bounded(subject), bounded(&message))
        } else {
            (OVERFLOW_SUBJECT, OVERFLOW_MESSAGE)
        };

        if of_kind.insert(subject.to_owned(), message.to_owned()).is_none() {
            state.log(format!("{}: {message}", kind.name()));
        }
    }

    /// Raises a lasting warning. Call it when the event occurs: a later call undoes an acknowledgement.
    pub fn raise_lasting(&self, kind: WarningKind, subject: &str, message: impl Display) {
        let mut key = (kind, bounded(subject).to_owned());
        let mut message = bounded(&message.to_string()).to_owned();
        let mut state = self.state();
        if !state.is_lasting(&key) && state.lasting_count(kind) >= WARNINGS_MAX {
            key.1 = OVERFLOW_SUBJECT.to_owned();
            message = OVERFLOW_MESSAGE.to_owned();
        }

        if !state.is_lasting(&key) {
            state.log(format!("{}: {message}", kind.name()));
        }
        state.unstored.insert(key, Some(message));
    }

    /// Ends a lasting warning, also one of an earlier run. Call it once the repair is durable.
    pub fn resolve(&self, kind: WarningKind, subject: &str) {
        self.state().unstored.insert((kind, bounded(subject).to_owned()), None);
    }

    /// Whether a lasting warning stands, also one of an earlier run.
    pub fn stands(&self, kind: WarningKind, subject: &str) -> bool {
        self.state().is_lasting(&(kind, bounded(subject).to_owned()))
    }

    /// Waits until the lasting warnings would survive a crash. The worker does so before it commits offsets. A sink
    /// that stores offsets in its target has to do so itself, before it commits the record that it has warned of.
    pub async fn stored(&self) {
        std::future::poll_fn(|context| {
            let mut state = self.state();
            if !state.has_unstored_warning() {
                return Poll::Ready(());
            }
            if !state.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                state.waiting.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }

    /// Clears a warning of [`raise`](Self::raise).
    pub fn clear(&self, kind: WarningKind, subject: &str) {
        if kind.is_event() {
            return self.resolve(kind, subject);
        }
        if let Some(of_kind) = self.state().active.get_mut(&kind) {
            of_kind.remove(bounded(subject));
        }
    }

    /// Clears the ordinary warnings of a kind, except those for whose subject `still_holds` is true.
    pub fn retain(&self, kind: WarningKind, mut still_holds: impl FnMut(&str) -> bool) {
        if let Some(of_kind) = self.state().active.get_mut(&kind) {
            of_kind.retain(|subject, _| still_holds(subject));
        }
    }

    /// Counts records that are dropped because the configuration asks for it. `reason` is a fixed phrase, such as
    /// `tombstones, by behavior.on.null.values`, and is logged once.
    pub fn skip(&self, count: u64, reason: &str) {
        let reason = bounded(reason);
        let mut state = self.state();
        state.skipped = state.skipped.saturating_add(count);

        let is_new = count > 0 && !state.logged_reasons.iter().any(|logged| logged == reason);
        if is_new && state.logged_reasons.len() < WARNINGS_MAX {
            state.logged_reasons.push(reason.to_owned());
            state.log(format!("skipping records: {reason}"));
        }
    }

    /// The warnings that are raised, by kind and subject, without those that the worker has stored.
    pub fn active(&self) -> Vec<Warning> {
        let state = self.state();
        let mut all = state.unstored.clone();
        for (&kind, of_kind) in &state.active {
            for (subject, message) in of_kind {
                all.insert((kind, subject.clone()), Some(message.clone()));
            }
        }
        all.into_iter()
            .filter_map(|((kind, subject), message)| Some(Warning { kind, subject, message: message? }))
            .collect()
    }

    /// The changes that are not stored yet. Only the worker calls it.
    pub fn unstored(&self) -> WarningChanges {
        self.state().unstored.clone()
    }

    /// Notes that `changes` are stored, and which warnings the store now has. Only the worker calls it.
    pub fn note_stored(&self, changes: &WarningChanges, stored: Option<BTreeSet<(WarningKind, String)>>) {
        let mut state = self.state();
        state.unstored.retain(|key, message| changes.get(key) != Some(message));
        state.stored = stored;
        for waker in state.waiting.drain(..) {
            waker.wake();
        }
    }

    /// The sum of the counts given to [`skip`](Self::skip).
    pub fn skipped(&self) -> u64 {
        self.state().skipped
    }

    /// The lines for the log since the last call, also of warnings that are cleared already. Only the worker calls it.
    pub fn take_unlogged(&self) -> Vec<String> {
        std::mem::take(&mut self.state().unlogged)
    }

    /// The worker still reads the warnings of a task that has panicked.
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl WarningKind {
    /// Every kind.
    pub const ALL: [Self; 9] = [
        Self::UncapturedTable,
        Self::OmittedColumn,
        Self::StalledInput,
        Self::SnapshotNeeded,
        Self::LostInput,
        Self::SkippedRecord,
        Self::WeakDelivery,
        Self::MissingPermission,
        Self::Other,
    ];

    /// Its name in the log, the status and the metric.
    pub fn name(self) -> &'static str {
        match self {
            Self::UncapturedTable => "uncaptured_table",
            Self::OmittedColumn => "omitted_column",
            Self::StalledInput => "stalled_input",
            Self::SnapshotNeeded => "snapshot_needed",
            Self::LostInput => "lost_input",
            Self::SkippedRecord => "skipped_record",
            Self::WeakDelivery => "weak_delivery",
            Self::MissingPermission => "missing_permission",
            Self::Other => "other",
        }
    }

    /// The kind with this [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    fn is_event(self) -> bool {
        matches!(self, Self::LostInput | Self::SkippedRecord)
    }
}

impl State {
    fn is_lasting(&self, key: &(WarningKind, String)) -> bool {
        match self.unstored.get(key) {
            Some(change) => change.is_some(),
            None => self.stored.as_ref().is_some_and(|stored| stored.contains(key)),
        }
    }

    fn lasting_count(&self, kind: WarningKind) -> usize {
        let unchanged = self.stored.iter().flatten().filter(|key| !self.unstored.contains_key(key));
        unchanged.chain(self.unstored.keys()).filter(|key| key.0 == kind && self.is_lasting(key)).count()
    }

    /// A new message of a stored warning does not count, so a series of bad records delays a task only once.
    fn has_unstored_warning(&self) -> bool {
        let Some(stored) = &self.stored else { return false };
        self.unstored.iter().any(|(key, message)| message.is_some() && !stored.contains(key))
    }

    fn log(&mut self, line: String) {
        if self.unlogged.len() < UNLOGGED_MAX {
            self.unlogged.push(line);
        }
    }
}

fn bounded(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_logged_once_even_if_it_is_cleared_at_once() {
        let warnings = Warnings::default();
        for seconds in 1..=2 {
            warnings.raise(WarningKind::StalledInput, "a", format_args!("a has waited for {seconds} s"));
            warnings.skip(2, "tombstones");
        }
        assert_eq!(warnings.active()[0].message, "a has waited for 2 s");

        warnings.clear(WarningKind::StalledInput, "a");
        assert_eq!(warnings.active(), []);
        assert_eq!(warnings.skipped(), 4);
        assert_eq!(warnings.take_unlogged(), ["stalled_input: a has waited for 1 s", "skipping records: tombstones"]);
    }

    #[test]
    fn a_task_waits_for_a_lasting_warning_only_while_the_store_lacks_it() {
        let warnings = Warnings::default();
        let waits =
            || std::pin::pin!(warnings.stored()).poll(&mut std::task::Context::from_waker(Waker::noop())).is_pending();
        warnings.raise_lasting(WarningKind::Other, "a", "first");
        assert!(!waits(), "a trial has no store");

        warnings.note_stored(&WarningChanges::new(), Some(BTreeSet::new()));
        assert!(waits());

        let changes = warnings.unstored();
        warnings.raise_lasting(WarningKind::Other, "a", "second");
        warnings.note_stored(&changes, Some(changes.keys().cloned().collect()));
        assert!(!waits());
        assert_eq!(warnings.active()[0].message, "second", "the newer message is still to be stored");
        assert_eq!(warnings.take_unlogged(), ["other: first"]);
    }

    #[test]
    fn many_warnings_of_one_kind_are_bounded_and_hide_no_other_kind() {
        let warnings = Warnings::default();
        for column in 0..100 {
            warnings.raise(WarningKind::OmittedColumn, &column.to_string(), "€".repeat(TEXT_BYTES_MAX));
        }
        warnings.raise(WarningKind::LostInput, "a", "a is gone");

        let active = warnings.active();
        assert_eq!(active.len(), WARNINGS_MAX + 2);
        assert_eq!(active[0].subject, OVERFLOW_SUBJECT);
        assert_eq!(active.last().unwrap().message, "a is gone");
        assert!(active.iter().all(|warning| warning.message.len() <= TEXT_BYTES_MAX));
    }
}
