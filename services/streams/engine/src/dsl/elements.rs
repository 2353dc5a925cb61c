//! Aggregates that keep their elements in a second store, with an entry for each. SQL's `COUNT_DISTINCT` is one.
//!
//! An aggregate's own entry names its *collections* by id, so a session that grows moves no element. The collections
//! of an expired window join a queue, and are deleted in steps with commits in between.
//!
//! | Key in the store `NAME-elements` | Value |
//! |---|---|
//! | `0, counter` | The next id, or an end of the queue |
//! | `1, position in the queue` | The key at which the deletion of a collection continues |
//! | `2, id, element` | What the aggregate keeps about the element |
//!
//! Deliberately absent: sliding windows, which start as copies of other windows.

use std::sync::Arc;

use highwater_serdes::Data;

use super::grouped::Fold;
use super::table::{Change, Lookup, OldValues, plain_lookup};
use super::{Builder, Grouped, GroupedTable, Session, SessionGrouped, Stream, Table, WindowGrouped, Windowed};
use crate::context::{CLOSE_MAX, Context};
use crate::state::{Blob, Entry, Shape, end_of_prefix, join, split_stamp};
use crate::topology::StoreId;
use crate::{Query, Record, Result, Rows};

const NEXT_ID: &[u8] = &[0, 0];
const QUEUE_START: &[u8] = &[0, 1];
const QUEUE_END: &[u8] = &[0, 2];
const QUEUED: u8 = 1;
const ELEMENT: u8 = 2;
/// The tag and the id before an element.
const PREFIX_BYTES: usize = 9;
/// The low bits of an id count. The others have the partition, so that a query can ask any task for an id.
const COUNTER_BITS: u32 = 44;

/// Aggregates values `V` into a state `A` that refers to collections.
#[expect(clippy::missing_errors_doc, reason = "each passes on the errors of `Elements`")]
pub trait ElementAggregate<V, A>: Send + Sync {
    /// Takes one value out of a group and adds another. A new group has no state.
    fn update(&self, state: Option<A>, old: Option<V>, new: Option<V>, elements: &mut dyn Elements) -> Result<A>;
    /// Combines two sessions, and releases the collections that the result does not refer to.
    fn merge(&self, earlier: A, later: A, elements: &mut dyn Elements) -> Result<A>;
    /// The state with all that later operators need of its collections.
    fn load(&self, state: A, elements: &dyn Elements) -> Result<A>;
    /// Whether a table's group has lost its last row, and is to be deleted. Its collections must then be empty.
    fn is_emptied(&self, _state: &A) -> bool {
        false
    }
    /// The collections that a state refers to.
    fn collections(&self, state: &A) -> Vec<CollectionId>;
}

/// Collections, each of which maps elements to values.
#[expect(clippy::missing_errors_doc, reason = "each fails if an entry is too large, or the local disk is damaged")]
pub trait Elements {
    /// Starts an empty collection.
    fn create(&mut self) -> Result<CollectionId>;
    /// The value of an element.
    fn get(&self, id: CollectionId, element: &[u8]) -> Result<Option<Vec<u8>>>;
    /// Sets an element, or with `None` deletes it.
    fn put(&mut self, id: CollectionId, element: &[u8], value: Option<Vec<u8>>) -> Result<()>;
    /// The elements from `first` on and their values, in the order of their bytes.
    fn scan(&self, id: CollectionId, first: &[u8]) -> Result<Vec<(Vec<u8>, Vec<u8>)>>;
    /// The value of the first element from `first` on.
    fn first_from(&self, id: CollectionId, first: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.scan(id, first)?.into_iter().next().map(|(_, value)| value))
    }
    /// Deletes a collection after the current record.
    fn release(&mut self, id: CollectionId) -> Result<()>;
}

/// Identifies a collection among those of all partitions of an aggregation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CollectionId(pub i64);

/// How an operator changes its aggregates.
pub(super) enum Folding<K, V, A> {
    /// Each is one entry. Only sessions have `merge`.
    Inline {
        add: Fold<K, V, A>,
        merge: Option<Fold<K, A, A>>,
    },
    WithElements(WithElements<V, A>),
}

#[derive(Clone)]
pub(super) struct WithElements<V, A> {
    store: StoreId,
    aggregate: Arc<dyn ElementAggregate<V, A>>,
}

struct ElementStore<'c, 'a> {
    cx: &'c mut Context<'a>,
    store: StoreId,
}

impl<K: Data, V: Data> Grouped<K, V> {
    /// Like `aggregate`, whose state it can continue.
    #[doc(hidden)]
    pub fn aggregate_elements<A: Data>(&self, name: &str, aggregate: Arc<dyn ElementAggregate<V, A>>) -> Table<K, A> {
        let updates = (self.keyed)(name).map_values(|_, value| Change::new(Some(value), None));
        WithElements::new(&self.builder, name, aggregate).without_windows(name, &updates)
    }
}

impl<K: Data, V: Data> GroupedTable<K, V> {
    /// Like `aggregate`, whose state it can continue.
    #[doc(hidden)]
    pub fn aggregate_elements<A: Data>(&self, name: &str, aggregate: Arc<dyn ElementAggregate<V, A>>) -> Table<K, A> {
        let updates = self.0.through(name, None, true).map_values(|_, update| Change::new(update.new, update.old));
        WithElements::new(&updates.builder, name, aggregate).without_windows(name, &updates)
    }
}

impl<K: Data, V: Data> WindowGrouped<K, V> {
    /// Like `aggregate`, whose state it can continue. The windows must not be sliding.
    #[doc(hidden)]
    pub fn aggregate_elements<A: Data>(
        &self,
        name: &str,
        aggregate: Arc<dyn ElementAggregate<V, A>>,
    ) -> Table<Windowed<K>, A> {
        let elements = WithElements::new(&self.grouped.builder, name, aggregate);
        let states = self.fold(name, "aggregate", Folding::WithElements(elements.clone()));
        elements.with_cleanup(name, states)
    }
}

impl<K: Data, V: Data> SessionGrouped<K, V> {
    /// Like `aggregate`, whose state it can continue.
    #[doc(hidden)]
    pub fn aggregate_elements<A: Data>(
        &self,
        name: &str,
        aggregate: Arc<dyn ElementAggregate<V, A>>,
    ) -> Table<Session<K>, A> {
        let elements = WithElements::new(&self.grouped.builder, name, aggregate);
        let states = self.fold(name, "aggregate", Folding::WithElements(elements.clone()));
        elements.with_cleanup(name, states)
    }
}

#[expect(clippy::missing_errors_doc, reason = "as for `Query` and `Rows`")]
impl CollectionId {
    /// The query for this collection of the aggregation `name`, which belongs to the group `key`.
    pub fn query<K: Data>(self, name: &str, key: &K) -> Result<Query> {
        // No element is empty, so the bare prefix of the next collection is no key.
        let first = self.key(&[]).to_vec();
        let last = Self(self.0 + 1).key(&[]).to_vec();

        let mut query = Query::range(&store_name(name), Some(&first), Some(&last))?;
        query.key = Query::key(name, key)?.key;
        Ok(query)
    }

    /// The elements and values that its [`query`](Self::query) has found.
    pub fn entries(self, rows: &Rows) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let prefix = self.key(&[]);
        let pairs = rows.pairs::<Vec<u8>, Vec<u8>>()?.into_iter();
        Ok(pairs.filter_map(|(key, value)| Some((key.strip_prefix(&prefix[..])?.to_vec(), value))).collect())
    }

    fn key(self, element: &[u8]) -> Blob {
        join(&[&[ELEMENT], &self.0.to_be_bytes(), element])
    }
}

impl<K, V, A: Data> Folding<K, V, A> {
    pub fn merging(add: Fold<K, V, A>, merge: Fold<K, A, A>) -> Self {
        Self::Inline { add, merge: Some(merge) }
    }

    pub fn add(&self, cx: &mut Context<'_>, key: &K, value: V, state: Option<A>) -> Result<A> {
        match self {
            Self::Inline { add, .. } => Ok(add(key, value, state)),
            Self::WithElements(with) => with.aggregate.update(state, None, Some(value), &mut with.open(cx)),
        }
    }

    /// Adds a session's aggregate to that of the sessions before it.
    pub fn merge(&self, cx: &mut Context<'_>, key: &K, later: A, earlier: Option<A>) -> Result<A> {
        let Some(earlier) = earlier else { return Ok(later) };
        match self {
            Self::Inline { merge, .. } => Ok(merge.as_ref().expect("sessions can merge")(key, later, Some(earlier))),
            Self::WithElements(with) => with.aggregate.merge(earlier, later, &mut with.open(cx)),
        }
    }

    /// Completes the old value of a change, which must happen before its elements change.
    pub fn load(&self, cx: &mut Context<'_>, state: Option<A>) -> Result<Option<A>> {
        match self {
            Self::Inline { .. } => Ok(state),
            Self::WithElements(with) => with.load(cx, state),
        }
    }

    /// Releases the collections of the expired entries of `store`. They stay readable for final results in this step.
    pub fn release(&self, cx: &mut Context<'_>, store: StoreId, expired: &[Entry]) -> Result<()> {
        let Self::WithElements(with) = self else { return Ok(()) };
        for entry in expired {
            let (state, _) = cx.unstamp(store, &entry.value)?;
            for id in with.aggregate.collections(&state) {
                with.open(cx).release(id)?;
            }
        }
        Ok(())
    }
}

impl<K, V, A> From<Fold<K, V, A>> for Folding<K, V, A> {
    fn from(add: Fold<K, V, A>) -> Self {
        Self::Inline { add, merge: None }
    }
}

impl<V, A> WithElements<V, A> {
    fn new(builder: &Builder, name: &str, aggregate: Arc<dyn ElementAggregate<V, A>>) -> Self {
        Self { store: builder.store(&store_name(name), Shape::Plain, "elements"), aggregate }
    }

    fn open<'c, 'a>(&self, cx: &'c mut Context<'a>) -> ElementStore<'c, 'a> {
        ElementStore { cx, store: self.store }
    }

    fn load(&self, cx: &mut Context<'_>, state: Option<A>) -> Result<Option<A>> {
        state.map(|state| self.aggregate.load(state, &self.open(cx))).transpose()
    }
}

impl<V: Data, A: Data> WithElements<V, A> {
    /// `updates` are in their keys' partitions, and have the value that leaves a group and the one that joins it.
    fn without_windows<K: Data>(&self, name: &str, updates: &Stream<K, Change<V>>) -> Table<K, A> {
        let store = updates.builder.typed_store::<K, A>(name, Shape::Plain, "table");
        let old_values = OldValues::default();

        let with = self.clone();
        let wanted = old_values.clone();
        let changes = updates.then(&format!("aggregate {name}"), &[store], move |cx, node, record| {
            let Record { key, value: update, timestamp } = record;
            if cx.lacks_group(node, key.is_null(), update.new.is_none() && update.old.is_none())? {
                return Ok(());
            }

            let bytes = cx.bytes(&key)?;
            let (state, updated_at) = cx.get::<A>(store, &bytes)?.unzip();
            let old = if wanted.are_wanted() { with.load(cx, state.clone())? } else { None };
            let new = with.aggregate.update(state, update.old, update.new, &mut with.open(cx))?;
            let new = Some(new).filter(|state| !with.aggregate.is_emptied(state));

            let timestamp = timestamp.max(updated_at.unwrap_or(0));
            cx.put(store, bytes, new.as_ref(), timestamp)?;
            cx.forward(node, Record::new(key, Change::new(new, old), timestamp))
        });
        self.loaded(name, Table::of_store(changes, store, plain_lookup(store), old_values))
    }

    /// Like [`loaded`](Self::loaded), and deletes the collections that windows have released.
    fn with_cleanup<K: Data>(self, name: &str, states: Table<K, A>) -> Table<K, A> {
        let table = self.loaded(name, states);
        table.changes.builder.on_advance(table.changes.node, move |cx, _, _| self.open(cx).delete_released());
        table
    }

    /// Completes the new values and the lookups of a table of states.
    fn loaded<K: Data>(&self, name: &str, mut table: Table<K, A>) -> Table<K, A> {
        let with = self.clone();
        table.changes = table.changes.then(&format!("elements {name}"), &[self.store], move |cx, node, mut record| {
            record.value.new = with.load(cx, record.value.new)?;
            cx.forward(node, record)
        });

        let with = self.clone();
        let find_state = Arc::clone(&table.lookup);
        let lookup: Lookup<K, A> = Arc::new(move |cx, key, at| {
            let (state, timestamp) = find_state(cx, key, at)?.unzip();
            Ok(with.load(cx, state)?.zip(timestamp))
        });
        table.lookup = lookup;
        table.stores.push(self.store);
        table
    }
}

impl ElementStore<'_, '_> {
    /// Deletes up to [`CLOSE_MAX`] elements of the first collection in the queue.
    fn delete_released(&mut self) -> Result<()> {
        let place = queue_key(self.counter(QUEUE_START)?);
        let Some((first, _)) = self.cx.get::<Vec<u8>>(self.store, &place)? else { return Ok(()) };
        self.cx.has_backlog = true;

        let end = end_of_prefix(&first[..PREFIX_BYTES]);
        let mut entries = self.cx.state.scan(self.store, (&first, end.as_deref()), CLOSE_MAX + 1)?;
        let next = if entries.len() > CLOSE_MAX { entries.pop().map(|(key, _)| key.to_vec()) } else { None };
        for (key, _) in entries {
            self.cx.state.put(self.store, key, None)?;
        }

        // The next step continues from a key, since it would otherwise walk over all these deletions.
        if next.is_none() {
            self.increment(QUEUE_START)?;
        }
        self.write(place, next.as_ref())
    }

    fn counter(&self, key: &[u8]) -> Result<i64> {
        Ok(self.cx.get(self.store, key)?.map_or(0, |(count, _)| count))
    }

    /// Returns the counter's previous value.
    fn increment(&mut self, key: &[u8]) -> Result<i64> {
        let count = self.counter(key)?;
        self.write(Blob::from_slice(key), Some(&(count + 1)))?;
        Ok(count)
    }

    fn write<T: Data>(&mut self, key: Blob, value: Option<&T>) -> Result<()> {
        self.cx.put(self.store, key, value, self.cx.stream_time.max(0))
    }
}

impl Elements for ElementStore<'_, '_> {
    fn create(&mut self) -> Result<CollectionId> {
        let number = self.increment(NEXT_ID)?;
        assert!(number < 1 << COUNTER_BITS, "the ids of two partitions must not overlap");
        Ok(CollectionId(i64::from(self.cx.partition) << COUNTER_BITS | number))
    }

    fn get(&self, id: CollectionId, element: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.cx.get(self.store, &id.key(element))?.map(|(value, _)| value))
    }

    fn put(&mut self, id: CollectionId, element: &[u8], value: Option<Vec<u8>>) -> Result<()> {
        assert!(!element.is_empty(), "a query for the previous collection would find an empty element");
        self.write(id.key(element), value.as_ref())
    }

    fn scan(&self, id: CollectionId, first: &[u8]) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let end = end_of_prefix(&id.key(&[]));
        let entries = self.cx.state.scan(self.store, (&id.key(first), end.as_deref()), usize::MAX)?;
        Ok(entries.iter().map(|(key, value)| (key[PREFIX_BYTES..].to_vec(), split_stamp(value).1.to_vec())).collect())
    }

    fn first_from(&self, id: CollectionId, first: &[u8]) -> Result<Option<Vec<u8>>> {
        let end = end_of_prefix(&id.key(&[]));
        let entries = self.cx.state.scan(self.store, (&id.key(first), end.as_deref()), 1)?;
        Ok(entries.first().map(|(_, value)| split_stamp(value).1.to_vec()))
    }

    fn release(&mut self, id: CollectionId) -> Result<()> {
        let position = self.increment(QUEUE_END)?;
        self.cx.has_backlog = true;
        self.write(queue_key(position), Some(&id.key(&[]).to_vec()))
    }
}

fn store_name(aggregation: &str) -> String {
    format!("{aggregation}-elements")
}

fn queue_key(position: i64) -> Blob {
    join(&[&[QUEUED], &position.to_be_bytes()])
}
