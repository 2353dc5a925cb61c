//! What operators keep decoded between two commits: partial aggregates, and updates that later ones may replace.
//!
//! To *flush* a cache is to forward its entries to the next operators. A *step* is a task's unit of work.
//!
//! Invariants:
//! * A task flushes its caches before it commits, and before anything but a record moves an operator's clock. So a
//!   cache needs no changelog, an abort drops it, and queries, which read committed state, never miss its entries.
//! * A record that is skipped leaves no change in a cache.
//! * The memory of the caches counts as that of the open transaction.

use std::any::Any;
use std::time::Duration;

use hashbrown::HashMap;
use highwater_serdes::{Data, Form};

use crate::context::{Context, catching};
use crate::state::Blob;
use crate::topology::{Graph, NodeId};
use crate::{Record, Result};

/// What an entry takes besides its key and its value, with its place in the index.
const ENTRY_BYTES: usize = 128;
/// The entries that a cache may have until a flush has been timed.
const INITIAL_ENTRIES_MAX: usize = 4;
/// How long a flush should take at most. It runs the application's functions, and cannot be interrupted.
const FLUSH_TIME_MAX: Duration = Duration::from_millis(100);

/// The caches of one task.
pub(crate) struct Caches {
    caches: Vec<(NodeId, Box<dyn AnyCache>)>,
    /// The operator of each change that can be undone.
    journal: Vec<NodeId>,
    entries_max: usize,
    is_flush_due: bool,
}

/// A point in a step to which the caches can return.
#[derive(Clone, Copy)]
pub(crate) struct CacheMark(usize);

/// The entries of one operator, in the order of their creation.
pub(crate) struct Cache<K, V> {
    pub entries: Vec<(K, V)>,
    /// The highest timestamp of its records, or -1.
    pub time: i64,
    /// The place of the newest entry with each id. It is never iterated, so its order has no effect.
    index: HashMap<Blob, usize>,
    bytes: usize,
    journal: Vec<Undo<V>>,
}

/// A value in a cache with the keys `K`.
pub(crate) trait Cached<K>: Clone + Send + 'static {
    /// Roughly the memory that it takes, or that flushing it will.
    fn bytes(&self) -> usize;

    /// Forwards the entries of an operator's cache, each with [`Context::flush_entry`].
    fn flush(cache: Cache<K, Self>, cx: &mut Context<'_>, node: NodeId, start: Duration) -> Result<()>;
}

/// Changes one operator's cache.
pub(crate) struct CacheWriter<'a, K, V> {
    cache: &'a mut Cache<K, V>,
    node: NodeId,
    /// `None` if no record is ever skipped.
    journal: Option<&'a mut Vec<NodeId>>,
    entries_max: usize,
    is_flush_due: &'a mut bool,
}

/// What a cache was before one change.
struct Undo<V> {
    time: i64,
    bytes: usize,
    edit: Edit<V>,
}

enum Edit<V> {
    /// With the id of the new entry.
    Pushed(Blob),
    /// With the entry's place and its earlier value.
    Updated(usize, V),
}

/// A [`Cache`] of any types.
trait AnyCache: Any + Send {
    fn len(&self) -> usize;
    fn bytes(&self) -> usize;
    fn undo_last(&mut self);
    fn clear_journal(&mut self);
    fn flush(self: Box<Self>, cx: &mut Context<'_>, node: NodeId, start: Duration) -> Result<()>;
}

impl Caches {
    pub fn is_empty(&self) -> bool {
        self.caches.is_empty()
    }

    /// Whether the task should flush before its next record.
    #[inline]
    pub fn is_flush_due(&self) -> bool {
        self.is_flush_due
    }

    pub fn bytes(&self) -> usize {
        self.caches.iter().map(|(_, cache)| cache.bytes()).sum()
    }

    #[inline]
    pub fn mark(&self) -> CacheMark {
        CacheMark(self.journal.len())
    }

    pub fn undo_to(&mut self, CacheMark(changes): CacheMark) {
        for node in self.journal.split_off(changes) {
            let place = self.place_of(node).expect("no cache is flushed within a unit of failure");
            self.caches[place].1.undo_last();
        }
    }

    /// Makes the changes so far permanent.
    #[inline]
    pub fn clear_journal(&mut self) {
        if self.journal.is_empty() {
            return;
        }
        self.journal.clear();
        for (_, cache) in &mut self.caches {
            cache.clear_journal();
        }
    }

    /// The cache of an operator, which is created if it is missing.
    #[inline]
    pub fn writer<K: Send + 'static, V: Cached<K>>(&mut self, node: NodeId, may_skip: bool) -> CacheWriter<'_, K, V> {
        let place = self.place_of(node).unwrap_or_else(|place| {
            self.caches.insert(place, (node, Box::new(Cache::<K, V>::new())));
            place
        });
        let cache: &mut dyn Any = &mut *self.caches[place].1;

        CacheWriter {
            cache: cache.downcast_mut().expect("an operator has one type of cache"),
            node,
            journal: may_skip.then_some(&mut self.journal),
            entries_max: self.entries_max,
            is_flush_due: &mut self.is_flush_due,
        }
    }

    #[inline]
    fn place_of(&self, node: NodeId) -> Result<usize, usize> {
        self.caches.binary_search_by_key(&node, |(owner, _)| *owner)
    }

    /// Lets the caches grow only while the operators after them are fast enough.
    fn note_flush(&mut self, entries: usize, duration: Duration) {
        self.is_flush_due = false;
        if duration > FLUSH_TIME_MAX {
            self.entries_max = (entries.min(self.entries_max) / 2).max(1);
        } else if duration < FLUSH_TIME_MAX / 2 && entries >= self.entries_max {
            self.entries_max *= 2;
        }
    }
}

impl Default for Caches {
    fn default() -> Self {
        Self { caches: Vec::new(), journal: Vec::new(), entries_max: INITIAL_ENTRIES_MAX, is_flush_due: false }
    }
}

impl<K, V> Cache<K, V> {
    fn new() -> Self {
        Self { entries: Vec::new(), time: -1, index: HashMap::new(), bytes: 0, journal: Vec::new() }
    }
}

impl<K: Send + 'static, V: Cached<K>> AnyCache for Cache<K, V> {
    fn len(&self) -> usize {
        self.entries.len()
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn undo_last(&mut self) {
        let undo = self.journal.pop().expect("both journals have each change");
        self.time = undo.time;
        self.bytes = undo.bytes;
        match undo.edit {
            Edit::Pushed(id) => {
                self.index.remove(&id);
                self.entries.pop();
            }
            Edit::Updated(place, value) => self.entries[place].1 = value,
        }
    }

    fn clear_journal(&mut self) {
        self.journal.clear();
    }

    fn flush(self: Box<Self>, cx: &mut Context<'_>, node: NodeId, start: Duration) -> Result<()> {
        V::flush(*self, cx, node, start)
    }
}

impl<K, V: Cached<K>> CacheWriter<'_, K, V> {
    /// The highest timestamp of the cached records, or -1.
    pub fn time(&self) -> i64 {
        self.cache.time
    }

    /// The place and the value of the newest entry with an id.
    #[inline]
    pub fn find(&self, id: &[u8]) -> Option<(usize, &V)> {
        let place = *self.cache.index.get(id)?;
        Some((place, &self.cache.entries[place].1))
    }

    /// Adds an entry for a record at `time`.
    pub fn push(&mut self, id: &[u8], key: K, value: V, time: i64) {
        self.begin_change(time, |_| Edit::Pushed(Blob::from_slice(id)));

        // The decoded key is about as large as the id.
        self.cache.bytes += ENTRY_BYTES + 2 * id.len() + value.bytes();
        self.cache.index.insert(Blob::from_slice(id), self.cache.entries.len());
        self.cache.entries.push((key, value));
        *self.is_flush_due |= self.cache.entries.len() >= self.entries_max;
    }

    /// Changes an entry for a record at `time`.
    #[inline]
    pub fn update<T>(&mut self, place: usize, time: i64, change: impl FnOnce(&mut V) -> T) -> T {
        self.begin_change(time, |cache| Edit::Updated(place, cache.entries[place].1.clone()));

        let (_, value) = &mut self.cache.entries[place];
        let other_bytes = self.cache.bytes - value.bytes();
        let outcome = change(value);
        self.cache.bytes = other_bytes + value.bytes();
        outcome
    }

    pub fn request_flush(&mut self) {
        *self.is_flush_due = true;
    }

    #[inline]
    fn begin_change(&mut self, time: i64, edit: impl FnOnce(&Cache<K, V>) -> Edit<V>) {
        if let Some(journal) = &mut self.journal {
            let undo = Undo { time: self.cache.time, bytes: self.cache.bytes, edit: edit(self.cache) };
            self.cache.journal.push(undo);
            journal.push(self.node);
        }
        self.cache.time = self.cache.time.max(time);
    }
}

impl Context<'_> {
    /// Whether an operator may cache the current record. Otherwise it forwards the record at once.
    #[inline]
    pub fn may_cache(&self, node: NodeId) -> bool {
        // A result that the brokers have rejected is recognized only if the next attempt computes the same one.
        let must_repeat = self.out.rejections.is_tracing && self.state.caches.place_of(node).is_err();
        self.shared.graph.nodes[node].timing.caches && !must_repeat
    }

    /// Flushes all caches of the task, in the order of their operators, since one may fill the next.
    pub fn flush_caches(&mut self) -> Result<()> {
        let driver = &self.shared.settings.driver;
        let start = driver.elapsed();
        self.state.unmark();

        let mut most_entries = 0;
        while !self.state.caches.is_empty() {
            let (node, cache) = self.state.caches.caches.remove(0);
            most_entries = most_entries.max(cache.len());
            let outcome = catching(|| cache.flush(self, node, start));
            outcome.map_err(|error| error.about(&self.shared.graph.nodes[node].name))?;
        }
        self.state.caches.note_flush(most_entries, driver.elapsed().saturating_sub(start));
        Ok(())
    }

    /// Forwards an entry of a flush that has begun at `start`, as a unit of failure. `row` gives its dead letter's value.
    /// Returns false if it was skipped.
    pub fn flush_entry<K: Data, V: Clone + 'static, R: Data>(
        &mut self,
        node: NodeId,
        record: Record<K, V>,
        row: impl FnOnce(&V) -> Option<&R>,
        may_be_late: bool,
        start: Duration,
    ) -> Result<bool> {
        let settings = self.shared.settings;
        let letter = self.letter_of(&record.key, row(&record.value), may_be_late);
        let mut is_forwarded = false;
        let forward = |cx: &mut Self| -> Result<()> {
            cx.forward(node, record)?;
            cx.shared.graph.tally.take_failure()?;
            is_forwarded = true;
            Ok(())
        };
        self.isolate(node, forward, || letter)?;
        self.state.caches.clear_journal();

        // The entries may close any number of windows. Beyond the limits of a slice, later steps emit those.
        self.has_backlog =
            self.has_backlog || self.out.bytes > settings.memory_bytes / 8 || settings.is_slice_over(start);
        Ok(is_forwarded)
    }
}

impl Graph {
    /// Disables each cache whose delay another operator could notice.
    pub fn plan_caches(&mut self) {
        for node in 0..self.nodes.len() {
            if self.nodes[node].timing.caches && !self.can_delay(node) {
                self.nodes[node].timing.caches = false;
            }
        }
    }

    fn can_delay(&self, node: NodeId) -> bool {
        // Final results and unmatched records are out of order, and are accounted for in the step that emits them.
        if !self.lineages[node].holds.is_empty() {
            return false;
        }

        let after = self.reached_from(node, None);
        let others = (0..self.nodes.len()).filter(|other| !after.contains(other)).collect();
        let acts_alone = |id: &NodeId| self.nodes[*id].punctuation.is_some() || self.nodes[*id].timing.calls.is_some();
        let bypasses =
            |id: &NodeId| self.nodes[*id].children.iter().any(|child| *child != node && after.contains(child));
        !self.interact(&after, &others) && !after.iter().any(acts_alone) && !others.iter().any(bypasses)
    }
}

/// The length of a value's encoding, as an estimate of its memory. `scratch` keeps its content.
pub(crate) fn encoded_len<T: Data>(value: Option<&T>, scratch: &mut Vec<u8>) -> Result<usize> {
    let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(0) };
    let start = scratch.len();
    value.encode_in_form(Form::Internal, scratch)?;
    Ok(scratch.drain(start..).len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caches_grow_only_while_their_flushes_are_fast() {
        let mut caches = Caches::default();
        for (entries, ms, entries_max) in [(4, 1, 8), (3, 1, 8), (8, 70, 8), (8, 200, 4), (1, 200, 1), (1, 1, 2)] {
            caches.note_flush(entries, Duration::from_millis(ms));
            assert_eq!(caches.entries_max, entries_max, "after {entries} entries in {ms} ms");
        }
    }
}
