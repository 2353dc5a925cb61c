//! Stale reads: a poll misses a record that some client knew of before the poll began.
//!
//! A reader that starts at the first record of a long log is behind only because it has not caught up yet. So a reader
//! counts from the first time that it catches up; a group member, which continues from committed offsets, counts at
//! once.
//!
//! Stale reads are legal, so this is a measurement. If a client stays behind for several polls, only the last and worst
//! of them counts; the work thus grows with the number of records, not with polls times partitions.

use hashbrown::HashMap;

use super::logs::Logs;
use crate::history::{Detail, History, KeyId, NEVER, OperationId, Outcome};
use crate::report::{Finding, Stale};

/// When an offset of a partition was first known to exist, and by whom.
#[derive(Clone, Copy)]
struct Known {
    offset: i64,
    by: OperationId,
}

/// Where a process is in each of its partitions.
#[derive(Clone, Default)]
struct Reader {
    places: HashMap<KeyId, Place>,
    last_poll: Option<OperationId>,
    is_subscribed: bool,
}

/// How far a partition was read.
#[derive(Clone, Copy)]
struct Place {
    /// The highest offset, or -1.
    offset: i64,
    /// What has brought the reader there.
    by: OperationId,
    /// Whether the reader has caught up at least once.
    has_caught_up: bool,
}

/// Measures the stale reads of a history.
pub fn measure(logs: &Logs<'_>) -> Stale {
    let history = logs.history;
    let mut lags = Lags { history, known: known(history), stale: Stale::default(), worst: None };
    let mut readers = vec![Reader::default(); history.processes()];
    for (id, operation) in history.operations().filter(|(_, operation)| operation.outcome == Outcome::Ok) {
        let reader = &mut readers[operation.process.at()];
        match operation.detail {
            Detail::Assign { keys, from_beginning } => {
                let mut before = std::mem::take(reader);
                lags.all_of(&mut before);
                if from_beginning {
                    before = Reader::default();
                }
                let nothing = Place { offset: -1, by: id, has_caught_up: false };
                let place = |key: &KeyId| (*key, before.places.get(key).copied().unwrap_or(nothing));
                reader.places = history.keys_in(keys).iter().map(place).collect();
            }
            Detail::Subscribe { .. } | Detail::Crash => {
                lags.all_of(reader);
                let is_subscribed = matches!(operation.detail, Detail::Subscribe { .. });
                *reader = Reader { is_subscribed, ..Reader::default() };
            }
            Detail::Messages { polls: true, .. } => lags.polled(reader, id),
            Detail::Messages { polls: false, .. }
            | Detail::Commit(_)
            | Detail::FetchOffsets(_)
            | Detail::Own(_)
            | Detail::Topic(_)
            | Detail::Share(_) => {}
        }
    }
    readers.iter_mut().for_each(|reader| lags.all_of(reader));
    lags.finish()
}

/// By partition: when each higher offset was first known.
fn known(history: &History) -> Vec<Vec<Known>> {
    let mut known: Vec<Vec<Known>> = vec![Vec::new(); history.names()];
    let completed = history.operations().filter(|(_, operation)| operation.completed != NEVER);
    let mut completed: Vec<(u32, OperationId)> = completed.map(|(id, operation)| (operation.completed, id)).collect();
    completed.sort_unstable();
    for (_, by) in completed {
        let operation = &history[by];
        for entry in history.sends_of(operation).iter().chain(history.reads_of(operation)) {
            let Some(offset) = entry.offset() else { continue };
            let known = &mut known[history.key_of(entry.message).at()];
            if known.last().is_none_or(|last| last.offset < offset) {
                known.push(Known { offset, by });
            }
        }
    }
    known
}

struct Lags<'a> {
    history: &'a History,
    known: Vec<Vec<Known>>,
    stale: Stale,
    /// The partition, who knew of the record, and the poll that missed it.
    worst: Option<(KeyId, Known, OperationId)>,
}

impl Lags<'_> {
    fn polled(&mut self, reader: &mut Reader, id: OperationId) {
        for read in self.history.reads_of(&self.history[id]) {
            let (key, Some(offset)) = (self.history.key_of(read.message), read.offset()) else { continue };
            let place =
                reader.places.entry(key).or_insert(Place { offset, by: id, has_caught_up: reader.is_subscribed });
            // However much this poll brings, the one before has missed it once.
            let is_first = place.by != id;
            if let Some(poll) = reader.last_poll.filter(|_| is_first && place.offset < offset) {
                self.lag(key, place, poll);
            }
            *place = Place { offset, by: id, ..*place };
        }
        reader.last_poll = Some(id);
        if reader.is_subscribed {
            // Its partitions may be reassigned before the next poll.
            self.all_of(reader);
            reader.places.clear();
        }
    }

    fn all_of(&mut self, reader: &mut Reader) {
        let Some(poll) = reader.last_poll else { return };
        reader.places.iter_mut().for_each(|(key, place)| self.lag(*key, place, poll));
    }

    /// A poll has left a partition's reader somewhere.
    fn lag(&mut self, key: KeyId, place: &mut Place, poll: OperationId) {
        let (known, began) = (&self.known[key.at()], &self.history[poll]);
        let next = known.get(known.partition_point(|known| known.offset <= place.offset));
        let misses =
            |poll: OperationId| next.filter(|next| self.history[next.by].completed < self.history[poll].invoked);
        place.has_caught_up |= misses(place.by).is_none();
        let Some(missed) = misses(poll).filter(|_| place.has_caught_up) else { return };
        let since = &self.history[missed.by];
        self.stale.count += 1;
        let events = began.invoked - since.completed;
        let lag = if self.history.has_times() {
            began.invoked_at().saturating_sub(since.completed_at())
        } else {
            i64::from(events)
        };
        // Readers are unordered: of two that are equally late, report the one whose poll came first.
        let rank = |lag, poll, key| (lag, std::cmp::Reverse((poll, key)));
        let worst = self.worst.map(|(key, _, poll)| rank(self.worst_lag(), poll, key));
        if worst.is_none_or(|worst| rank(lag, poll, key) > worst) {
            self.stale.worst_ns = self.history.has_times().then_some(lag);
            self.stale.worst_events = events;
            self.worst = Some((key, *missed, poll));
        }
    }

    fn worst_lag(&self) -> i64 {
        self.stale.worst_ns.unwrap_or(i64::from(self.stale.worst_events))
    }

    fn finish(mut self) -> Stale {
        self.stale.worst = self.worst.map(|(key, missed, poll)| {
            let key = self.history.key(key);
            let what = format!("a poll of {key} has missed offset {}, which was known before", missed.offset);
            Finding::new(what, vec![missed.by, poll]).into_example(self.history)
        });
        self.stale
    }
}
