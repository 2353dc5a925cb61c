//! The stores of one task: sorted maps of bytes, in layers.
//!
//! A change moves from the open transaction through the one that is committing, the committed changes in memory and
//! those that are being flushed, to the local disk. A read takes the newest layer that has its key.
//!
//! Invariants:
//! * The two upper layers are all that is not committed. An abort drops them, and queries do not read them.
//! * Every change is in the changelog, also the deletion of an expired entry. A store is a function of its changelog.

mod disk;
mod expiry;
mod file;
mod key;
mod layer;
mod savepoint;
mod timed;

use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::ControlFlow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(crate) use self::disk::{Changes, Conversion, Disk, DiskError, DiskOptions, Marks, TABLE_BYTES};
use self::disk::{MergeCursor, Reader};
use self::expiry::ExpiryQueue;
pub use self::file::{Directory, File};
use self::key::{Key, compare};
use self::layer::Layer;
pub(crate) use self::timed::{Entry, Slot, key_prefix};
use crate::cache::Caches;
use crate::error::fail;
use crate::topology::{Graph, StoreId, StoreSpec};
use crate::{Error, ErrorKind, Result};

/// A key or a value. Most are short enough to need no allocation.
pub(crate) type Blob = smallvec::SmallVec<[u8; 32]>;

/// The open layer and the committing one.
const UNCOMMITTED_LAYERS: usize = 2;

/// How a store's keys relate to those of its changelog.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// The store and its changelog have the same keys.
    Plain,
    /// The keys are those of a global table's topic, which serves as the changelog.
    Global,
    /// The changelog has the key, the window's start and a sequence number of 32 bits.
    Window,
    /// The changelog has the key, the session's end and its start.
    Session,
}

/// A store's stream time or -1, and its next sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clock(pub i64, pub i32);

pub(crate) struct State {
    /// By [`StoreId`]; `None` for the stores of other sub-topologies.
    stores: Vec<Option<Store>>,
    /// `None` without a disk.
    reader: Option<Reader>,
    pub clocks: Vec<Clock>,
    pub caches: Caches,
    /// A higher timestamp moves no clock. The task sets it for each step.
    pub time_max: i64,
    /// How far the clocks stay behind the timestamps after `settled`, which the task sets too.
    delay_ms: i64,
    pub settled: i64,
    journal: Option<Journal>,
    /// Whether a read has found the local disk damaged.
    pub is_damaged: Cell<bool>,
}

struct Store {
    name: String,
    shape: Shape,
    open: Layer,
    committing: Layer,
    committed: Layer,
    flushing: Arc<Layer>,
    /// Its number in the reader; `None` while the disk has nothing of it.
    tree: Option<usize>,
    /// Only used by window and session stores.
    expiry: ExpiryQueue,
}

/// What undoes the current record.
#[derive(Default)]
struct Journal {
    clocks: Vec<Clock>,
    entries: Vec<(StoreId, Key, Option<Option<Blob>>)>,
}

impl Shape {
    /// Whether its keys have a window or a session.
    pub fn is_timed(self) -> bool {
        matches!(self, Self::Window | Self::Session)
    }
}

impl Clock {
    pub const NEW: Self = Self(-1, 0);
}

impl State {
    /// Empty stores without a disk.
    pub fn new(graph: &Graph, own: &[StoreId]) -> Self {
        let stores =
            (0..graph.stores.len()).map(|id| own.contains(&id).then(|| Store::new(&graph.stores[id]))).collect();
        Self {
            stores,
            reader: None,
            clocks: vec![Clock::NEW; graph.stores.len()],
            caches: Caches::default(),
            time_max: i64::MAX,
            delay_ms: graph.delay_ms,
            settled: 0,
            journal: None,
            is_damaged: Cell::new(false),
        }
    }

    pub fn get(&self, id: StoreId, key: &[u8]) -> Result<Option<Blob>> {
        self.get_below(id, &Key::new(key), 0)
    }

    /// Visits the entries from `from` up to `end` in order, also deleted ones that still have a tombstone.
    pub fn visit(
        &self,
        id: StoreId,
        (from, end): (&[u8], Option<&[u8]>),
        is_committed: bool,
        mut visit: impl FnMut(&[u8], Option<&[u8]>) -> ControlFlow<()>,
    ) -> Result<()> {
        let is_in_range = |key: &[u8]| end.is_none_or(|end| compare(key, end).is_lt());
        if !is_in_range(from) {
            return Ok(());
        }

        let store = self.store(id);
        let first = Key::new(from);
        let mut layers = store.layers().map(|layer| layer.iter_from(&first).peekable());
        let layers = &mut layers[if is_committed { UNCOMMITTED_LAYERS } else { 0 }..];
        let mut on_disk = match self.reader.as_ref().zip(store.tree) {
            Some((reader, tree)) => reader.seek(tree, from, end).map_err(|error| self.damaged(store, &error))?,
            None => MergeCursor::default(),
        };

        loop {
            // Among equal keys, `min_by_key` returns the first, which is of the newest layer.
            let changed = layers.iter_mut().filter_map(|layer| layer.peek().copied()).min_by_key(|(key, _)| *key);

            // The disk's entries up to that change, which hides one with the same key.
            while let Some((key, value)) = on_disk.entry() {
                match changed.map_or(Ordering::Less, |(next, _)| compare(key, next)) {
                    Ordering::Less if !is_in_range(key) || visit(key, value).is_break() => return Ok(()),
                    Ordering::Less | Ordering::Equal => {
                        on_disk.advance().map_err(|error| self.damaged(store, &error))?
                    }
                    Ordering::Greater => break,
                }
            }

            let Some((key, value)) = changed.filter(|(key, _)| is_in_range(key)) else { return Ok(()) };
            if visit(key, value.as_deref()).is_break() {
                return Ok(());
            }
            for layer in layers.iter_mut() {
                layer.next_if(|(next, _)| *next == key);
            }
        }
    }

    /// The first `limit` entries from `from` up to `end`.
    pub fn scan(&self, id: StoreId, range: (&[u8], Option<&[u8]>), limit: usize) -> Result<Vec<(Blob, Blob)>> {
        let mut found = Vec::new();
        self.visit(id, range, false, |key, value| {
            found.extend(value.map(|value| (Blob::from_slice(key), Blob::from_slice(value))));
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(found)
    }

    pub fn put(&mut self, id: StoreId, key: Blob, value: Option<Blob>) -> Result<()> {
        let key = Key::new(&key);
        let is_deletion = value.is_none();
        let store = self.store_mut(id);
        if store.shape.is_timed() {
            store.expiry.note_change(&key, !is_deletion);
        }

        let old = store.open.insert(key.clone(), value);
        let was_changed = old.is_some();
        if let Some(journal) = &mut self.journal {
            journal.entries.push((id, key.clone(), old));
        }

        // An entry that comes and goes within a transaction leaves no tombstone for scans and the changelog.
        if is_deletion && was_changed && self.get_below(id, &key, 1)?.is_none() {
            self.store_mut(id).open.remove(&key);
        }
        Ok(())
    }

    /// Advances a store's stream time for a timestamp, unless that is ahead of the wall clock, and returns it.
    pub fn observe(&mut self, id: StoreId, time: i64) -> i64 {
        if time <= self.time_max {
            self.clocks[id].0 = self.clocks[id].0.max(self.delayed(time));
        }
        self.clocks[id].0
    }

    /// The time to which a timestamp moves a clock.
    #[inline]
    pub fn delayed(&self, time: i64) -> i64 {
        time.saturating_sub(self.delay_ms).max(time.min(self.settled))
    }

    pub fn next_sequence(&mut self, id: StoreId) -> i64 {
        self.clocks[id].1 = self.clocks[id].1.checked_add(1).unwrap_or(0);
        self.clocks[id].1.into()
    }

    /// Makes the changes from now on undoable.
    pub fn mark(&mut self) {
        let journal = self.journal.get_or_insert_default();
        journal.entries.clear();
        journal.clocks.clone_from(&self.clocks);
    }

    /// Reverts the changes since [`mark`](Self::mark).
    pub fn undo(&mut self) {
        let journal = self.journal.take().expect("the record was marked");
        self.clocks = journal.clocks;
        for (id, key, old) in journal.entries.into_iter().rev() {
            let store = self.store_mut(id);
            store.expiry.rewind(&key);
            match old {
                Some(value) => _ = store.open.insert(key, value),
                None => store.open.remove(&key),
            }
        }
    }

    /// Begins a commit. `log` gets the parts of each changelog key, and the stored value.
    pub fn seal(&mut self, mut log: impl FnMut(StoreId, &[&[u8]], Option<&[u8]>)) {
        for (id, store) in self.own_mut() {
            assert!(store.committing.is_empty(), "one transaction commits at a time");
            store.committing = std::mem::take(&mut store.open);
            for (key, value) in store.committing.iter() {
                if let Some(key) = timed::changelog_key(store.shape, key) {
                    log(id, &key, value);
                }
            }
        }
    }

    pub fn commit(&mut self) {
        for (_, store) in self.own_mut() {
            store.committed.absorb(std::mem::take(&mut store.committing));
        }
    }

    /// Commits a state that has no disk. Nothing lies below its committed layer, so that keeps no deletions.
    pub fn commit_without_disk(&mut self) {
        for (_, store) in self.own_mut() {
            store.committed.apply(std::mem::take(&mut store.committing));
        }
    }

    /// Drops all changes that are not committed.
    pub fn roll_back(&mut self) {
        self.caches = Caches::default();
        for (_, store) in self.own_mut() {
            store.open = Layer::default();
            store.committing = Layer::default();
            store.expiry = ExpiryQueue::new();
        }
    }

    /// Applies a record of a changelog.
    pub fn restore(&mut self, id: StoreId, key: &[u8], value: Option<&[u8]>, timestamp: i64) -> Result<()> {
        let store = self.store_mut(id);
        let value = value.map(|bytes| join(&[&timestamp.to_be_bytes(), bytes]));
        if matches!(store.shape, Shape::Plain | Shape::Global) {
            store.committed.insert(Key::new(key), value);
            return Ok(());
        }

        let Some(slot) = Slot::of_changelog(store.shape, key) else {
            fail!(State, "the changelog of store {} has a key without a window", store.name)
        };
        store.expiry = ExpiryQueue::new();
        store.committed.insert(Key::new(&slot.index_key()), value.as_ref().map(|_| Blob::new()));
        store.committed.insert(Key::new(&slot.key()), value);
        Ok(())
    }

    /// The committed changes of each store, which stay readable until [`read_from`](Self::read_from).
    pub fn begin_flush(&mut self) -> Vec<Changes> {
        let mut changes = Vec::new();
        for (_, store) in self.own_mut() {
            assert!(store.flushing.is_empty(), "one flush runs at a time, or its changes would be unreadable");
            store.flushing = Arc::new(std::mem::take(&mut store.committed));
            changes.push(Changes { store: store.name.clone(), shape: store.shape, layer: Arc::clone(&store.flushing) });
        }
        changes
    }

    /// Puts a file below the layers.
    pub fn attach(&mut self, disk: &Disk, cache_bytes: usize) {
        self.reader = Some(Reader::new(disk.clone(), cache_bytes));
        self.read_from(disk);
    }

    /// Reads from the version of the file that a flush has written.
    pub fn read_from(&mut self, disk: &Disk) {
        let reader = self.reader.as_mut().expect("the file was attached");
        reader.switch_to(disk.clone());
        for store in self.stores.iter_mut().flatten() {
            store.tree = reader.tree_of(&store.name);
            store.flushing = Arc::default();
        }
    }

    /// The memory of each layer, from the newest on.
    pub fn bytes(&self) -> [usize; 4] {
        let mut sums = [self.caches.bytes(), 0, 0, 0];
        for store in self.stores.iter().flatten() {
            for (sum, layer) in sums.iter_mut().zip(store.layers()) {
                *sum += layer.bytes;
            }
        }
        sums
    }

    fn get_below(&self, id: StoreId, key: &Key, skipped_layers: usize) -> Result<Option<Blob>> {
        let store = self.store(id);
        if let Some(value) = store.layers()[skipped_layers..].iter().find_map(|layer| layer.get(key)) {
            return Ok(value.as_deref().map(Blob::from_slice));
        }
        let Some((reader, tree)) = self.reader.as_ref().zip(store.tree) else { return Ok(None) };
        reader.get(tree, key).map_err(|error| self.damaged(store, &error))
    }

    fn damaged(&self, store: &Store, error: &DiskError) -> Error {
        self.is_damaged.set(true);
        Error::new(
            ErrorKind::Unavailable,
            format_args!("the local copy of store {} is unreadable: {error}", store.name),
        )
    }

    fn store(&self, id: StoreId) -> &Store {
        self.stores[id].as_ref().expect("an operator uses only the stores that it has declared")
    }

    fn store_mut(&mut self, id: StoreId) -> &mut Store {
        self.stores[id].as_mut().expect("an operator uses only the stores that it has declared")
    }

    fn own_mut(&mut self) -> impl Iterator<Item = (StoreId, &mut Store)> {
        self.stores.iter_mut().enumerate().filter_map(|(id, store)| Some((id, store.as_mut()?)))
    }
}

impl Store {
    fn new(spec: &StoreSpec) -> Self {
        Self {
            name: spec.name.clone(),
            shape: spec.shape,
            open: Layer::default(),
            committing: Layer::default(),
            committed: Layer::default(),
            flushing: Arc::default(),
            tree: None,
            expiry: ExpiryQueue::new(),
        }
    }

    fn layers(&self) -> [&Layer; 4] {
        [&self.open, &self.committing, &self.committed, &self.flushing]
    }
}

#[inline]
pub(crate) fn join(parts: &[&[u8]]) -> Blob {
    // `SmallVec::extend_from_slice` is slow for short parts, since it also moves an empty tail.
    let mut blob = Blob::from_elem(0, parts.iter().map(|part| part.len()).sum());
    let mut rest = &mut blob[..];
    for part in parts {
        rest.split_off_mut(..part.len()).expect("it has the length of all parts").copy_from_slice(part);
    }
    blob
}

/// A stored value's timestamp, and its bytes.
pub(crate) fn split_stamp(stamped: &[u8]) -> (i64, &[u8]) {
    let (stamp, bytes) = stamped.split_first_chunk().expect("every value starts with its timestamp");
    (i64::from_be_bytes(*stamp), bytes)
}

/// The first key after all that start with `prefix`.
pub(crate) fn end_of_prefix(prefix: &[u8]) -> Option<Blob> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some(join(&[&prefix[..last], &[prefix[last] + 1]]))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::Builder;

    const TABLE: StoreId = 0;
    const WINDOWS: StoreId = 1;

    fn state() -> State {
        let builder = Builder::new();
        builder.table::<String, String>("table");
        builder.window_store::<String, String>("windows", Duration::from_secs(1));
        State::new(&builder.build().unwrap().0, &[TABLE, WINDOWS])
    }

    fn blob(text: &str) -> Blob {
        Blob::from_slice(text.as_bytes())
    }

    #[test]
    fn the_newest_layer_wins_until_it_is_rolled_back() {
        let mut state = state();
        state.put(TABLE, blob("a"), Some(blob("committed"))).unwrap();
        state.seal(|_, _, _| {});
        state.commit();

        state.put(TABLE, blob("b"), Some(blob("committing"))).unwrap();
        state.seal(|_, _, _| {});
        state.put(TABLE, blob("a"), None).unwrap();
        assert_eq!(state.scan(TABLE, (&[], None), 9).unwrap(), [(blob("b"), blob("committing"))]);

        state.roll_back();
        assert_eq!(state.scan(TABLE, (&[], None), 9).unwrap(), [(blob("a"), blob("committed"))]);
    }

    #[test]
    fn an_undone_entry_takes_no_memory() {
        let mut state = state();
        state.mark();
        state.put(TABLE, blob("a"), Some(blob(&"long".repeat(20)))).unwrap();
        state.undo();
        assert_eq!(state.bytes(), [0; 4]);
    }

    #[test]
    fn a_lost_clock_is_inferred_from_the_open_windows() {
        let mut state = state();
        for (start, sequence, timestamp) in [(100_i64, 7_u32, 150), (200, 3, 201)] {
            let key = join(&[b"key", &start.to_be_bytes(), &sequence.to_be_bytes()]);
            state.restore(WINDOWS, &key, Some(b"value"), timestamp).unwrap();
        }
        assert_eq!(state.infer_clock(WINDOWS).unwrap(), Clock(201, 7));
    }
}
