//! The stores of processors, and what the other operators share with them.
//!
//! In a session store, an entry's `time` is the session's end and `extra` its start. A store's *clock* is the highest
//! time that it has seen, and decides what has expired.

mod timed;
mod versions;

use std::marker::PhantomData;
use std::time::Duration;

use highwater_serdes::Data;

pub(super) use self::timed::{discard_expired, expire, find_sessions, put_timed};
pub(super) use self::versions::{Version, Versions};
use super::processor::check_time;
use super::{Builder, ProcessorContext, Session, millis};
use crate::Result;
use crate::context::{Context, TIME_MAX};
use crate::state::{Shape, Slot, join};
use crate::topology::StoreId;

/// A time before all records, which advances no clock.
const NO_TIME: i64 = -1;

/// Any store, for the list of [`Stream::process`](crate::Stream::process). [`Processor`](crate::Processor) has an
/// example.
#[derive(Clone, Copy, Debug)]
pub struct Store {
    pub(super) id: StoreId,
    /// Of a window or session store.
    pub(super) retention: Option<i64>,
}

macro_rules! stores {
    ($($(#[$doc:meta])* $name:ident { $($field:ident: $ty:ty),* })*) => {$(
        $(#[$doc])*
        ///
        /// # Errors
        /// Its methods fail if a key or value cannot be converted or is too large, or if the local disk is damaged. The
        /// processor must return that error.
        pub struct $name<K, V> {
            store: Store,
            $($field: $ty,)*
            types: PhantomData<fn(K) -> V>,
        }

        impl<K, V> Clone for $name<K, V> {
            fn clone(&self) -> Self {
                *self
            }
        }

        impl<K, V> Copy for $name<K, V> {}

        impl<K, V> From<$name<K, V>> for Store {
            fn from(typed: $name<K, V>) -> Self {
                typed.store
            }
        }
    )*};
}

stores! {
    /// A value for each key.
    ///
    /// # Examples
    /// ```
    /// # use highwater_streams_engine::{Builder, KeyValueStore, Processor, ProcessorContext};
    /// # use highwater_streams_engine::{Record, Result, TestDriver};
    /// # let builder = Builder::new();
    /// let totals = builder.key_value_store::<String, i64>("totals");
    ///
    /// # struct Example { totals: KeyValueStore<String, i64> }
    /// # impl Processor<String, i64> for Example {
    /// # type Key = String;
    /// # type Value = i64;
    /// # fn process(&self, context: &mut ProcessorContext<String, i64>, record: Record<String, i64>) -> Result<()> {
    /// // In `Processor::process`:
    /// let total = self.totals.get(context, &record.key)?.unwrap_or(0) + record.value;
    /// self.totals.put(context, &record.key, Some(&total))?;
    /// context.forward(Record { value: total, ..record })
    /// # } }
    /// # builder.stream::<String, i64>("in").process("example", &[totals.into()], Example { totals }).to("out");
    /// # let mut driver = TestDriver::new(&builder.build()?)?;
    /// # driver.pipe("in", "ann", 250_i64, 60_000)?;
    /// # driver.pipe("in", "ann", 100_i64, 120_000)?;
    /// # assert_eq!(driver.read::<String, i64>("out")?[1].value, 350);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    KeyValueStore {}
    /// A value for each key and time. An entry expires when the store has had a time that is its retention later.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, Processor, ProcessorContext, Record};
    /// # use highwater_streams_engine::{Result, TestDriver, WindowStore};
    /// # let builder = Builder::new();
    /// let recent = builder.window_store::<String, i64>("recent", Duration::from_secs(120));
    ///
    /// # struct Example { recent: WindowStore<String, i64> }
    /// # impl Processor<String, i64> for Example {
    /// # type Key = String;
    /// # type Value = i64;
    /// # fn process(&self, context: &mut ProcessorContext<String, i64>, record: Record<String, i64>) -> Result<()> {
    /// // In `Processor::process`:
    /// self.recent.put(context, &record.key, record.timestamp, Some(&record.value))?;
    /// let last_minute = self.recent.fetch(context, &record.key, record.timestamp - 60_000, record.timestamp)?;
    /// let total = last_minute.iter().map(|(_, cents)| cents).sum();
    /// context.forward(Record { value: total, ..record })
    /// # } }
    /// # builder.stream::<String, i64>("in").process("example", &[recent.into()], Example { recent }).to("out");
    /// # let mut driver = TestDriver::new(&builder.build()?)?;
    /// # driver.pipe("in", "ann", 250_i64, 60_000)?;
    /// # driver.pipe("in", "ann", 100_i64, 120_000)?;
    /// # assert_eq!(driver.read::<String, i64>("out")?[1].value, 350);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    WindowStore {}
    /// A value for each key and session. An entry expires when the store has had an end that is its retention later.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, Processor, ProcessorContext, Record};
    /// # use highwater_streams_engine::{Result, Session, SessionStore, TestDriver};
    /// # let builder = Builder::new();
    /// let bookings = builder.session_store::<String, i64>("bookings", Duration::from_secs(86_400));
    ///
    /// # struct Example { bookings: SessionStore<String, i64> }
    /// # impl Processor<String, i64> for Example {
    /// # type Key = String;
    /// # type Value = i64;
    /// # fn process(&self, context: &mut ProcessorContext<String, i64>, record: Record<String, i64>) -> Result<()> {
    /// // In `Processor::process`:
    /// let hour = Session { key: record.key.clone(), start: record.timestamp, end: record.timestamp + 3_600_000 };
    /// let conflicts = self.bookings.find(context, &hour.key, hour.start, hour.end)?;
    /// self.bookings.put(context, &hour, Some(&record.value))?;
    /// context.forward(Record { value: conflicts.len() as i64, ..record })
    /// # } }
    /// # builder.stream::<String, i64>("in").process("example", &[bookings.into()], Example { bookings }).to("out");
    /// # let mut driver = TestDriver::new(&builder.build()?)?;
    /// # driver.pipe("in", "ann", 250_i64, 60_000)?;
    /// # driver.pipe("in", "ann", 100_i64, 120_000)?;
    /// # assert_eq!(driver.read::<String, i64>("out")?[1].value, 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    SessionStore {}
    /// The values of each key over time.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # use highwater_streams_engine::{Builder, Processor, ProcessorContext, Record};
    /// # use highwater_streams_engine::{Result, TestDriver, VersionedStore};
    /// # let builder = Builder::new();
    /// let prices = builder.versioned_store::<String, i64>("prices", Duration::from_secs(3_600));
    ///
    /// # struct Example { prices: VersionedStore<String, i64> }
    /// # impl Processor<String, i64> for Example {
    /// # type Key = String;
    /// # type Value = i64;
    /// # fn process(&self, context: &mut ProcessorContext<String, i64>, record: Record<String, i64>) -> Result<()> {
    /// // In `Processor::process`:
    /// self.prices.put(context, &record.key, Some(&record.value), record.timestamp)?;
    /// let minute_ago = self.prices.get(context, &record.key, Some(record.timestamp - 60_000))?;
    /// let change = minute_ago.map_or(0, |(price, _)| record.value - price);
    /// context.forward(Record { value: change, ..record })
    /// # } }
    /// # builder.stream::<String, i64>("in").process("example", &[prices.into()], Example { prices }).to("out");
    /// # let mut driver = TestDriver::new(&builder.build()?)?;
    /// # driver.pipe("in", "ann", 250_i64, 60_000)?;
    /// # driver.pipe("in", "ann", 100_i64, 120_000)?;
    /// # assert_eq!(driver.read::<String, i64>("out")?[1].value, -150);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    VersionedStore { versions: Versions }
}

impl Builder {
    /// A store for processors.
    pub fn key_value_store<K: Data, V: Data>(&self, name: &str) -> KeyValueStore<K, V> {
        let id = self.typed_store::<K, V>(name, Shape::Plain, "table");
        KeyValueStore { store: Store { id, retention: None }, types: PhantomData }
    }

    /// A store for processors.
    pub fn window_store<K: Data, V: Data>(&self, name: &str, retention: Duration) -> WindowStore<K, V> {
        let id = self.typed_store::<K, V>(name, Shape::Window, "windows");
        WindowStore { store: Store { id, retention: Some(millis(retention)) }, types: PhantomData }
    }

    /// A store for processors.
    pub fn session_store<K: Data, V: Data>(&self, name: &str, retention: Duration) -> SessionStore<K, V> {
        let id = self.typed_store::<K, V>(name, Shape::Session, "sessions");
        SessionStore { store: Store { id, retention: Some(millis(retention)) }, types: PhantomData }
    }

    /// A store for processors, which keeps the versions of the last `history` of its stream time.
    pub fn versioned_store<K: Data, V: Data>(&self, name: &str, history: Duration) -> VersionedStore<K, V> {
        let id = self.typed_store::<K, V>(name, Shape::Plain, "versioned");
        let versions = Versions { store: id, history: millis(history) };
        VersionedStore { store: Store { id, retention: None }, versions, types: PhantomData }
    }
}

impl Store {
    /// Removes entries that have expired at `time`.
    pub(super) fn expire(self, cx: &mut Context<'_>, time: i64) -> Result<()> {
        let first_kept = self.first_kept(cx, time);
        discard_expired(cx, self.id, first_kept)
    }

    /// Advances the store's clock to `time`, and returns the earliest time that has not expired.
    fn first_kept(self, cx: &mut Context<'_>, time: i64) -> i64 {
        cx.state.observe(self.id, time) - self.retention.unwrap_or(TIME_MAX) + 1
    }

    fn put<V: Data>(self, cx: &mut Context<'_>, slot: Slot<'_>, value: Option<&V>) -> Result<()> {
        check_time(slot.time)?;
        check_time(slot.extra)?;
        if slot.time < self.first_kept(cx, slot.time) {
            // Deleting what has expired loses nothing.
            return if value.is_some() { drop_as_late(cx, self.id, slot.time) } else { Ok(()) };
        }
        put_timed(cx, self.id, slot, value, slot.time, true)
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation has them")]
impl<K: Data, V: Data> KeyValueStore<K, V> {
    /// A key's value.
    pub fn get<L, W>(&self, context: &mut ProcessorContext<'_, '_, L, W>, key: &K) -> Result<Option<V>> {
        let cx = context.with(self.store.id)?;
        let key = cx.bytes(key)?;
        Ok(cx.get(self.store.id, &key)?.map(|(value, _)| value))
    }

    /// Sets a key's value. `None` deletes it.
    pub fn put<L, W>(&self, context: &mut ProcessorContext<'_, '_, L, W>, key: &K, value: Option<&V>) -> Result<()> {
        let cx = context.with(self.store.id)?;
        let key = cx.bytes(key)?;
        cx.put(self.store.id, key, value, cx.stream_time.max(0))
    }

    /// The first `limit` entries from `first` to `last`, in the order of their keys' bytes. `None` is no bound.
    pub fn range<L, W>(
        &self,
        context: &mut ProcessorContext<'_, '_, L, W>,
        (first, last): (Option<&K>, Option<&K>),
        limit: usize,
    ) -> Result<Vec<(K, V)>> {
        let id = self.store.id;
        let cx = context.with(id)?;
        let from = first.map(|key| cx.bytes(key)).transpose()?.unwrap_or_default();
        // The first key after `last` is `last` and a zero byte.
        let end = last.map(|key| cx.bytes(key)).transpose()?.map(|key| join(&[&key, &[0]]));

        let mut entries = Vec::new();
        for (key, stamped) in cx.state.scan(id, (&from, end.as_deref()), limit)?.into_iter().take(limit) {
            let (value, _) = cx.unstamp(id, &stamped)?;
            entries.push((cx.stored(id, &key)?, value));
        }
        Ok(entries)
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation has them")]
impl<K: Data, V: Data> WindowStore<K, V> {
    /// Sets the value of a key at a time, unless that has expired. `None` deletes it.
    pub fn put<L, W>(
        &self,
        context: &mut ProcessorContext<'_, '_, L, W>,
        key: &K,
        time: i64,
        value: Option<&V>,
    ) -> Result<()> {
        let cx = context.with(self.store.id)?;
        let key = cx.bytes(key)?;
        self.store.put(cx, Slot { key: &key, time, extra: 0 }, value)
    }

    /// A key's times and values from `first` to `last`.
    pub fn fetch<L, W>(
        &self,
        context: &mut ProcessorContext<'_, '_, L, W>,
        key: &K,
        first: i64,
        last: i64,
    ) -> Result<Vec<(i64, V)>> {
        let id = self.store.id;
        let cx = context.with(id)?;
        let key = cx.bytes(key)?;
        let first = first.max(self.store.first_kept(cx, NO_TIME));

        let mut values = Vec::new();
        for entry in cx.state.fetch(id, &key, first, last)? {
            let (value, _) = cx.unstamp(id, &entry.value)?;
            values.push((entry.time, value));
        }
        Ok(values)
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation has them")]
impl<K: Data, V: Data> SessionStore<K, V> {
    /// Sets a session's value, unless that has expired. `None` deletes it.
    pub fn put<L, W>(
        &self,
        context: &mut ProcessorContext<'_, '_, L, W>,
        session: &Session<K>,
        value: Option<&V>,
    ) -> Result<()> {
        let cx = context.with(self.store.id)?;
        let key = cx.bytes(&session.key)?;
        self.store.put(cx, Slot { key: &key, time: session.end, extra: session.start }, value)
    }

    /// A key's sessions that overlap the time from `first` to `last`, by their ends.
    pub fn find<L, W>(
        &self,
        context: &mut ProcessorContext<'_, '_, L, W>,
        key: &K,
        first: i64,
        last: i64,
    ) -> Result<Vec<(Session<K>, V)>> {
        let id = self.store.id;
        let cx = context.with(id)?;
        let store_key = cx.bytes(key)?;
        let first = first.max(self.store.first_kept(cx, NO_TIME));

        // A processor's sessions may overlap, so any that ends later may start early enough.
        let mut sessions = Vec::new();
        for entry in cx.state.fetch(id, &store_key, first, TIME_MAX)? {
            if entry.extra <= last {
                let (value, _) = cx.unstamp(id, &entry.value)?;
                sessions.push((Session { key: key.clone(), start: entry.extra, end: entry.time }, value));
            }
        }
        Ok(sessions)
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation has them")]
impl<K: Data, V: Data> VersionedStore<K, V> {
    /// Adds a version, or with `None` a deletion. Returns false if it is older than the history, and was not added.
    pub fn put<L, W>(
        &self,
        context: &mut ProcessorContext<'_, '_, L, W>,
        key: &K,
        value: Option<&V>,
        time: i64,
    ) -> Result<bool> {
        check_time(time)?;
        let cx = context.with(self.store.id)?;
        Ok(self.versions.put(cx, key, value, time)? != Version::Expired)
    }

    /// A key's value and its time: the latest, or the one that was valid at `at`. Before the history, only the latest is known.
    pub fn get<L, W>(
        &self,
        context: &mut ProcessorContext<'_, '_, L, W>,
        key: &K,
        at: Option<i64>,
    ) -> Result<Option<(V, i64)>> {
        self.versions.get(context.with(self.store.id)?, key, at)
    }
}

/// Notes that the current record is too old for a store, under the first operator that has the store.
pub(super) fn drop_as_late(cx: &mut Context<'_>, store: StoreId, time: i64) -> Result<()> {
    let owner = cx.shared.graph.nodes.iter().position(|node| node.stores.contains(&store));
    cx.drop_as_late(owner.expect("an operator uses only the stores that it lists"), time)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Processor, Record, TestDriver};

    /// Stores each value, and forwards all that its key has.
    struct Recent(WindowStore<bool, char>);

    impl Processor<bool, char> for Recent {
        type Key = bool;
        type Value = String;

        fn process(
            &self,
            context: &mut ProcessorContext<'_, '_, bool, String>,
            record: Record<bool, char>,
        ) -> Result<()> {
            let Record { key, value, timestamp } = record;
            self.0.put(context, &key, timestamp, Some(&value))?;
            let kept = self.0.fetch(context, &key, 0, TIME_MAX)?.into_iter().map(|(_, value)| value).collect();
            context.forward(Record::new(key, kept, timestamp))
        }
    }

    #[test]
    fn entries_expire_after_the_retention_and_older_ones_count_as_late() {
        let builder = Builder::new();
        let store = builder.window_store("recent", Duration::from_millis(10));
        builder.stream::<bool, char>("in").process("recent", &[store.into()], Recent(store)).to("out");

        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for (time, value, kept) in [(0, 'a', "a"), (9, 'b', "ab"), (10, 'c', "bc"), (0, 'd', "bc"), (1, 'e', "ebc")] {
            driver.pipe("in", true, value, time).unwrap();
            assert_eq!(driver.read("out").unwrap(), [Record::new(true, kept.to_owned(), time)]);
        }
        assert_eq!(driver.stats().dropped.values().sum::<u64>(), 1);
    }
}
