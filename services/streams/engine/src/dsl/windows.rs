//! Aggregations in tumbling, hopping and sliding windows.

use std::sync::Arc;
use std::time::Duration;

use highwater_serdes::{Data, Form, SerdeError};

use super::closing::Closing;
use super::combined::Partial;
use super::elements::Folding;
use super::grouped::{aggregating, counting, reducing};
use super::stores::{expire, put_timed};
use super::table::{Change, Lookup, OldValues};
use super::{Grouped, Stream, Table, millis};
use crate::context::Context;
use crate::state::{Entry, Shape, Slot};
use crate::topology::{NodeId, StoreId};
use crate::{Record, Result};

/// The most hopping windows that one record may be in.
const OVERLAP_MAX: i64 = 10_000;
/// How much daylight saving time lengthens a window at most.
const CLOCK_CHANGE_MS_MAX: i64 = 7_200_000;
/// Clocks change by multiples of this.
const CLOCK_STEP_MS: usize = 1_800_000;

/// The ascending starts of the windows that contain a time. A window that starts later must not end earlier.
pub type Calendar = Arc<dyn Fn(i64) -> Vec<i64> + Send + Sync>;

/// Windows of a fixed size. A window takes records until stream time has passed its end by the grace period, which is
/// zero unless it is set.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, TestDriver, Windowed, Windows};
/// # let builder = Builder::new();
/// let minutes = Windows::tumbling(Duration::from_secs(60)).grace(Duration::from_secs(10));
/// builder.stream::<String, i64>("orders").group_by_key().windowed_by(minutes).count("counts");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 1_000)?;
/// driver.pipe("orders", "bob", 100_i64, 65_000)?;
/// // Out of order, but within the first window's grace period.
/// driver.pipe("orders", "ann", 300_i64, 2_000)?;
///
/// let first_minute = Windowed { key: "ann".to_owned(), start: 0 };
/// assert_eq!(driver.windows("counts", &"ann".to_owned())?, [(first_minute, 2_i64)]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Windows {
    pub(super) size: i64,
    /// `None` for sliding windows.
    pub(super) advance: Option<i64>,
    pub(super) grace: i64,
    retention: i64,
}

/// A key in a window. Its bytes are Java's, which do not have the window's size.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, TestDriver, Windows};
/// # let builder = Builder::new();
/// let orders = builder.stream::<String, i64>("orders");
/// let counts = orders.group_by_key().windowed_by(Windows::tumbling(Duration::from_secs(60))).count("counts");
/// counts.to_stream().select_key(|window, _| format!("{}@{}", window.key, window.start)).to("per-minute");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 70_000)?;
/// assert_eq!(driver.read::<String, i64>("per-minute")?[0].key, "ann@60000");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Windowed<K> {
    /// The key.
    pub key: K,
    /// The window's first millisecond.
    pub start: i64,
}

/// A stream that is grouped by key and window. Every record emits an update of each of its windows.
///
/// # Examples
/// With [`final_results`](Self::final_results), only a window that closes is emitted:
///
/// ```
/// # use std::time::Duration;
/// # use highwater_streams_engine::{Builder, TestDriver, Windowed, Windows};
/// # let builder = Builder::new();
/// let orders = builder.stream::<String, i64>("orders");
/// let by_minute = orders.group_by_key().windowed_by(Windows::tumbling(Duration::from_secs(60)));
/// by_minute.final_results().reduce("totals", |total, cents| total + cents).to("per-minute");
///
/// let mut driver = TestDriver::new(&builder.build()?)?;
/// driver.pipe("orders", "ann", 250_i64, 1_000)?;
/// driver.pipe("orders", "ann", 100_i64, 2_000)?;
/// driver.pipe("orders", "bob", 300_i64, 61_000)?;
///
/// let totals = driver.read::<Windowed<String>, i64>("per-minute")?;
/// assert_eq!(totals.len(), 1);
/// assert_eq!(totals[0].value, 350);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
#[must_use]
pub struct WindowGrouped<K, V> {
    pub(super) grouped: Grouped<K, V>,
    pub(super) is_null: Arc<dyn Fn(&V) -> bool + Send + Sync>,
    pub(super) windows: Windows,
    pub(super) is_final: bool,
    pub(super) calendar: Option<Calendar>,
}

struct Aggregation<K, V, A> {
    windows: Windows,
    calendar: Option<Calendar>,
    store: StoreId,
    /// Where final results wait: `store` itself, unless that keeps windows after they have closed.
    pending: Option<StoreId>,
    fold: Folding<K, V, A>,
    old_values: OldValues,
}

/// What happens to one window of a record.
struct Update<A> {
    start: i64,
    /// The aggregate to start from, and the time of its last record.
    base: Option<(A, i64)>,
    is_new: bool,
    /// False for the window that starts just after the record.
    has_record: bool,
}

impl Windows {
    /// Adjacent windows from the epoch on. The end is not included.
    pub fn tumbling(size: Duration) -> Self {
        Self::hopping(size, size)
    }

    /// Windows that start every `advance`, and overlap.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, TestDriver, Windows};
    /// # let builder = Builder::new();
    /// let windows = Windows::hopping(Duration::from_secs(60), Duration::from_secs(30));
    /// builder.stream::<String, i64>("orders").group_by_key().windowed_by(windows).count("counts");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "ann", 250_i64, 70_000)?;
    ///
    /// let counts = driver.windows::<String, i64>("counts", &"ann".to_owned())?;
    /// let starts: Vec<i64> = counts.iter().map(|(window, _)| window.start).collect();
    /// assert_eq!(starts, [30_000, 60_000]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn hopping(size: Duration, advance: Duration) -> Self {
        Self { advance: Some(millis(advance)), ..Self::sliding(size) }
    }

    /// A window for each distinct set of records that are at most `size` apart. Both ends are included: one window ends at
    /// each record, and one starts 1 ms after it if it has records.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, TestDriver, Windowed, Windows};
    /// # let builder = Builder::new();
    /// let windows = Windows::sliding(Duration::from_secs(60));
    /// builder.stream::<String, i64>("orders").group_by_key().windowed_by(windows).count("counts");
    ///
    /// let mut driver = TestDriver::new(&builder.build()?)?;
    /// driver.pipe("orders", "ann", 250_i64, 110_000)?;
    /// driver.pipe("orders", "ann", 100_i64, 130_000)?;
    ///
    /// let last_minute = Windowed { key: "ann".to_owned(), start: 70_000 };
    /// assert!(driver.windows("counts", &"ann".to_owned())?.contains(&(last_minute, 2_i64)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn sliding(size: Duration) -> Self {
        Self { size: millis(size), advance: None, grace: 0, retention: 0 }
    }

    /// Sets the grace period for records that are out of order.
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace: millis(grace), ..self }
    }

    /// Keeps closed windows for queries, until stream time is this far past their start.
    pub fn retention(self, retention: Duration) -> Self {
        Self { retention: millis(retention), ..self }
    }

    fn is_valid(self) -> bool {
        self.advance.is_none_or(|advance| (1..=self.size).contains(&advance) && self.size / advance <= OVERLAP_MAX)
    }

    fn signature(self) -> String {
        match self.advance {
            Some(advance) => format!("windows {}/{advance} ms", self.size),
            None => format!("sliding {} ms", self.size),
        }
    }

    /// At this stream time, the windows that start before the result are closed.
    fn first_open(self, time: i64) -> i64 {
        let last_closed = time - self.grace - self.size;
        self.advance.map_or(last_closed, |advance| (last_closed.div_euclid(advance) + 1) * advance)
    }

    /// A new sliding window is made from one that starts up to two sizes before a record that is not too late.
    fn first_kept(self, time: i64, first_open: i64) -> i64 {
        let needed = first_open - if self.advance.is_some() { 0 } else { 2 * self.size + 1 };
        needed.min(if self.retention > 0 { time - self.retention + 1 } else { needed })
    }
}

impl<K: Data> Data for Windowed<K> {
    const UNPARTITIONED_BYTES: usize = K::UNPARTITIONED_BYTES + 8;

    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.encode_in_form(Form::Key, out)
    }

    fn encode_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.key.encode_in_form(form.of_key(), out).and_then(|()| self.start.encode(out))
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let (key, start) = bytes.split_last_chunk().ok_or_else(|| SerdeError::new("it has no window"))?;
        Ok(Self { key: K::decode(key)?, start: i64::from_be_bytes(*start) })
    }
}

impl<K: Data, V: Clone + 'static> WindowGrouped<K, V> {
    /// Emits each window once, when it closes, instead of every update.
    pub fn final_results(self) -> Self {
        Self { is_final: true, ..self }
    }

    /// For SQL: hopping windows in a time zone. They must not be combined, since panes have a fixed size.
    #[doc(hidden)]
    pub fn with_calendar(self, calendar: Calendar) -> Self {
        Self { calendar: Some(calendar), ..self }
    }

    /// Counts the records of each key and window.
    pub fn count(&self, name: &str) -> Table<Windowed<K>, i64> {
        self.fold(name, "count", counting().into())
    }

    /// Combines the values of each key and window.
    pub fn reduce(&self, name: &str, reduce: impl Fn(V, V) -> V + Send + Sync + 'static) -> Table<Windowed<K>, V>
    where
        V: Data,
    {
        self.fold(name, "reduce", reducing(reduce).into())
    }

    /// Adds each value to the aggregate of its key and window, which starts as `initial`.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        initial: A,
        add: impl Fn(&K, V, A) -> A + Send + Sync + 'static,
    ) -> Table<Windowed<K>, A> {
        self.fold(name, "aggregate", aggregating(initial, add).into())
    }

    pub(super) fn fold<A: Data>(&self, name: &str, operator: &str, fold: Folding<K, V, A>) -> Table<Windowed<K>, A> {
        let aggregation = self.aggregation(name, fold);
        let is_sliding = self.windows.advance.is_none();
        let is_null = Arc::clone(&self.is_null);

        let input = (self.grouped.keyed)(name);
        aggregation.attach(&format!("{operator} {name}"), &input, move |aggregation, cx, node, record| {
            if cx.lacks_group(node, record.key.is_null(), is_sliding && is_null(&record.value))? {
                return Ok(());
            }
            let stream_time = cx.state.observe(aggregation.store, record.timestamp);
            if aggregation.add(cx, node, &record, stream_time)? {
                cx.drop_as_late(node, record.timestamp)?;
            }
            aggregation.close(cx, node, stream_time)
        })
    }

    /// Like [`fold`](Self::fold), for the partial aggregates of panes.
    pub(super) fn merge_partials<A: Data>(
        &self,
        name: &str,
        operator: &str,
        partials: &Stream<K, Partial<A>>,
        merge: Folding<K, A, A>,
    ) -> Table<Windowed<K>, A> {
        self.aggregation(name, merge).attach(
            &format!("{operator} {name}"),
            partials,
            |aggregation, cx, node, record| {
                let Record { key, value: mut partial, timestamp } = record;
                let stream_time = cx.state.observe(aggregation.store, timestamp);
                if let Some(aggregate) = partial.aggregate.take()
                    && aggregation.add(cx, node, &Record::new(key, aggregate, partial.last), stream_time)?
                {
                    partial.drop_as_late(cx, node)?;
                }
                if cx.has_backlog { Ok(()) } else { aggregation.close(cx, node, stream_time) }
            },
        )
    }

    /// Checks the windows, and adds their stores.
    fn aggregation<W, A: Data>(&self, name: &str, fold: Folding<K, W, A>) -> Aggregation<K, W, A> {
        let builder = &self.grouped.builder;
        let mut windows = self.windows;
        builder.require(windows.is_valid(), || {
            format!("the windows of {name} must advance by 1 ms to their size, and overlap at most {OVERLAP_MAX} times")
        });
        windows.advance = windows.advance.map(|advance| advance.max(1));

        let signature = windows.signature();
        let store = builder.typed_store::<K, A>(name, Shape::Window, &signature);
        let keeps_closed = windows.advance.is_none() || windows.retention > 0;
        let pending =
            || if keeps_closed { builder.store(&format!("{name}-open"), Shape::Window, &signature) } else { store };
        let pending = self.is_final.then(pending);
        Aggregation { windows, calendar: self.calendar.clone(), store, pending, fold, old_values: OldValues::default() }
    }
}

impl<K: Data, V: Clone + 'static, A: Data> Aggregation<K, V, A> {
    /// Adds the operator, which passes the records of `input` to `handle`.
    fn attach<I: Clone + 'static>(
        self,
        name: &str,
        input: &Stream<K, I>,
        handle: impl Fn(&Self, &mut Context<'_>, NodeId, Record<K, I>) -> Result<()> + Send + Sync + 'static,
    ) -> Table<Windowed<K>, A> {
        let Self { windows, store, pending, .. } = self;
        let old_values = self.old_values.clone();
        let stores: Vec<_> = self.stores().collect();
        let size_max = windows.size + self.calendar.as_ref().map_or(0, |_| CLOCK_CHANGE_MS_MAX);
        let aggregation = Arc::new(self);
        let closing = Arc::clone(&aggregation);
        let reporting = Arc::clone(&aggregation);

        let builder = &input.builder;
        let changes: Stream<_, _> =
            input.then(name, &stores, move |cx, node, record| handle(&aggregation, cx, node, record));
        builder.edit(changes.node, |node| {
            node.timing.holds = pending;
            node.timing.delay = pending.map_or(0, |_| size_max + windows.grace);
            node.timing.grace = pending.map_or(0, |_| windows.grace);
            node.timing.open_end = Some(Box::new(move |state| reporting.open_end(state.clocks[store].0)));
        });
        builder.on_advance(changes.node, move |cx, node, time| closing.close(cx, node, time));

        let lookup: Lookup<Windowed<K>, A> = Arc::new(move |cx, window, _| {
            let key = cx.bytes(&window.key)?;
            cx.get(store, &Slot { key: &key, time: window.start, extra: 0 }.key())
        });
        Table::of_store(changes, store, lookup, old_values)
    }

    fn stores(&self) -> impl Iterator<Item = StoreId> {
        [self.store].into_iter().chain(self.pending.filter(|pending| *pending != self.store))
    }

    /// At this stream time, the windows that start before the result are closed.
    fn first_open(&self, time: i64) -> i64 {
        let Some(calendar) = &self.calendar else { return self.windows.first_open(time) };
        calendar(time - self.windows.grace).first().copied().unwrap_or(0)
    }

    /// The end of the oldest window that is open at this stream time.
    fn open_end(&self, time: i64) -> i64 {
        let start = self.first_open(time);
        let usual_end = start + self.windows.size;
        let Some(calendar) = &self.calendar else { return usual_end };

        let mut ends = (usual_end - CLOCK_CHANGE_MS_MAX..=usual_end + CLOCK_CHANGE_MS_MAX).step_by(CLOCK_STEP_MS);
        ends.find(|end| calendar(*end).first().is_some_and(|first| *first > start)).unwrap_or(start)
    }

    /// Adds a record to its open windows. Returns whether it is late for any.
    fn add(&self, cx: &mut Context<'_>, node: NodeId, record: &Record<K, V>, stream_time: i64) -> Result<bool> {
        let key = cx.bytes(&record.key)?;
        let time = record.timestamp;
        let first_open = self.first_open(stream_time);
        let Some(advance) = self.windows.advance else { return self.add_sliding(cx, node, &key, record, first_open) };

        let mut add_to = |start| {
            let base = cx.get(self.store, &Slot { key: &key, time: start, extra: 0 }.key())?;
            self.apply(cx, node, &key, record, Update { start, is_new: base.is_none(), base, has_record: true })
        };
        if let Some(calendar) = &self.calendar {
            let starts = calendar(time);
            let closed = starts.partition_point(|start| *start < first_open);
            for start in &starts[closed..] {
                add_to(*start)?;
            }
            return Ok(closed > 0);
        }

        let first = (time - self.windows.size + advance).max(0) / advance * advance;
        for start in (first.max(first_open)..=time).step_by(advance as usize) {
            add_to(start)?;
        }
        Ok(first < first_open)
    }

    fn add_sliding(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        key: &[u8],
        record: &Record<K, V>,
        first_open: i64,
    ) -> Result<bool> {
        let time = record.timestamp;
        if time < first_open {
            return Ok(true);
        }

        let mut stored = Vec::new();
        for entry in cx.state.fetch(self.store, key, time - 2 * self.windows.size, time + 1)? {
            stored.push((entry.time, cx.unstamp(self.store, &entry.value)?));
        }

        let mut is_late = false;
        for update in sliding_updates(&stored, time, self.windows.size) {
            if update.start < first_open {
                is_late = true;
            } else {
                self.apply(cx, node, key, record, update)?;
            }
        }
        Ok(is_late)
    }

    fn apply(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        key: &[u8],
        record: &Record<K, V>,
        update: Update<A>,
    ) -> Result<()> {
        let start = update.start;
        let (base, last) = update.base.unzip();
        let old = (self.old_values.are_wanted() && !update.is_new).then(|| base.clone()).flatten();
        let old = self.fold.load(cx, old.filter(|_| self.pending.is_none()))?;

        let timestamp = record.timestamp.max(last.unwrap_or(0));
        let new =
            if update.has_record { Some(self.fold.add(cx, &record.key, record.value.clone(), base)?) } else { base };
        for store in self.stores() {
            // A separate store of pending results may lack the window, so its index entry is always written.
            let is_new = update.is_new || store != self.store;
            put_timed(cx, store, Slot { key, time: start, extra: 0 }, new.as_ref(), timestamp, is_new)?;
        }

        if self.pending.is_some() {
            return Ok(());
        }
        cx.forward(node, Record::new(Windowed { key: record.key.clone(), start }, Change::new(new, old), timestamp))
    }

    fn close(&self, cx: &mut Context<'_>, node: NodeId, time: i64) -> Result<()> {
        let time = cx.state.observe(self.store, time);
        if let Some(pending) = self.pending {
            let closed = self.close_before(cx, node, (pending, self.first_open(time)), |_| Ok(true))?;
            if pending == self.store {
                self.fold.release(cx, pending, &closed)?;
            }
        }

        // Results that are still pending need the elements of their windows.
        if self.pending != Some(self.store) && !(self.pending.is_some() && cx.has_backlog) {
            let expired = expire(cx, self.store, self.windows.first_kept(time, self.first_open(time)))?;
            self.fold.release(cx, self.store, &expired)?;
        }
        Ok(())
    }
}

impl<K: Data, V, A: Data> Closing for Aggregation<K, V, A> {
    fn emit_closed(&self, cx: &mut Context<'_>, node: NodeId, entry: &Entry) -> Result<()> {
        let window = Windowed { key: cx.stored::<K>(self.store, &entry.key)?, start: entry.time };
        let (value, timestamp) = cx.unstamp::<A>(self.store, &entry.value)?;
        cx.forward(node, Record::new(window, Change::new(Some(value), None), timestamp))
    }

    fn letter_key(entry: &Entry) -> Vec<u8> {
        [&entry.key[..], &entry.time.to_be_bytes()].concat()
    }
}

/// The sliding windows that a record at `time` changes or creates, in the order in which Java emits them. `stored` has its
/// key's windows from two sizes before it to just after it, by start.
///
/// A window exists wherever the set of records changes, so a new window has the content of the nearest before it.
fn sliding_updates<A: Clone>(stored: &[(i64, (A, i64))], time: i64, size: i64) -> Vec<Update<A>> {
    let first = (time - size).max(0);
    let is_stored = |start| stored.iter().any(|(other, _)| *other == start);
    let new =
        |start, base: Option<&(A, i64)>, has_record| Update { start, base: base.cloned(), is_new: true, has_record };

    // The windows that exist, and contain the record.
    let containing: Vec<_> = stored.iter().filter(|(start, _)| (first..=time).contains(start)).collect();
    let mut updates: Vec<_> =
        containing.iter().map(|(start, base)| Update { is_new: false, ..new(*start, Some(base), true) }).collect();

    // The window that starts just after the previous record, and has been empty so far.
    let ending = containing.first().filter(|(start, _)| *start == first).map(|(_, base)| base);
    let before = stored.iter().rfind(|(start, _)| *start < first).map(|(_, base)| base);
    let is_repeated = ending.is_some_and(|(_, last)| *last >= time);
    let previous = before.or(ending).map(|(_, last)| *last).filter(|_| !is_repeated);
    let after_previous =
        previous.filter(|last| last + 1 >= first && !is_stored(last + 1)).map(|last| new(last + 1, None, true));

    // The window that ends at the record, and the one that starts just after it.
    let own = ending.is_none().then(|| new(first, before.filter(|(_, last)| *last >= first), true));
    let later = containing.last().map(|(_, base)| base).filter(|(_, last)| *last > time && !is_stored(time + 1));
    let after = later.map(|base| new(time + 1, Some(base), false));

    if time < size {
        let own = own.or_else(|| Some(updates.remove(0)));
        updates.extend([after, after_previous, own].into_iter().flatten());
    } else {
        updates.reverse();
        updates.extend([after_previous, own, after].into_iter().flatten().filter(|_| !is_repeated));
    }
    updates
}
