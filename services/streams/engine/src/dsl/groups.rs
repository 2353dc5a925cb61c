//! Operators that keep a sorted map for each key, its *group*. SQL's `OVER` and Top-N are built on them.
//!
//! The *watermark* is the operator's stream time minus its grace period.
//!
//! | Store | Key | Value |
//! |---|---|---|
//! | `NAME` | The group's length and bytes | The time after which the group expires, if it does |
//! | `NAME` | The same, and an entry's key | The entry |
//! | `NAME-expiry` | The group, and that time | The entry at which its deletion continues, or nothing |
//! | `NAME-pending` | The group, a timestamp and a sequence number | A record that the watermark has not passed |
//!
//! Invariants:
//! * An operator directly follows a repartition, so it finishes its backlog before it gets another record.
//! * A record after its group's expiry finds that group empty, however far the deletions have got.

use std::sync::Arc;
use std::time::Duration;

use highwater_serdes::Data;

use super::stores::put_timed;
use super::table::{Change, Lookup, OldValues};
use super::{GroupedTable, Stream, Table, millis};
use crate::context::{CLOSE_MAX, Context, TIME_MAX};
use crate::state::{Blob, Shape, Slot, end_of_prefix, join, key_prefix};
use crate::topology::{NodeId, StoreId};
use crate::{Bug, DropReason, Record, Result};

/// Turns the changes of a group into results.
#[expect(clippy::missing_errors_doc, reason = "each passes on the errors of `Group`")]
pub trait GroupOperator<K, V>: Send + Sync {
    /// Whether its groups expire.
    fn has_expiry(&self) -> bool;
    /// The time up to which a record keeps its group. The record is late if the watermark has passed that.
    fn expiry(&self, key: &K, time: i64) -> i64;
    /// Takes a value out of a group, and adds others.
    fn apply(&self, group: &mut Group<'_, '_>, key: &K, old: Option<V>, new: Vec<V>) -> Result<Vec<RowChange<K, V>>>;

    /// The results of a group's expiry.
    fn expire(&self, _group: &Group<'_, '_>, _key: &K) -> Result<Vec<RowChange<K, V>>> {
        Ok(Vec::new())
    }

    /// The result that has the group's own key. If results have other keys, a join must store them first.
    fn look_up(&self, _group: &Group<'_, '_>) -> Result<Option<V>> {
        Ok(None)
    }
}

/// A result of a [`GroupOperator`].
pub struct RowChange<K, V> {
    /// The result's key.
    pub key: K,
    /// The row that it replaces.
    pub old: Option<V>,
    /// `None` is a deletion.
    pub new: Option<V>,
}

/// The entries of one group.
pub struct Group<'c, 'a> {
    /// The timestamp of the current records.
    pub time: i64,
    /// The operator's stream time minus its grace period.
    pub watermark: i64,
    cx: &'c mut Context<'a>,
    node: NodeId,
    store: StoreId,
    prefix: Blob,
}

struct Groups<K, V> {
    operator: Arc<dyn GroupOperator<K, V>>,
    store: StoreId,
    expiries: Option<StoreId>,
    pending: Option<StoreId>,
    grace: i64,
}

impl<K: Data, V: Data> Stream<K, V> {
    /// Passes each record to an operator at once.
    #[doc(hidden)]
    pub fn process_groups(&self, name: &str, operator: Arc<dyn GroupOperator<K, V>>) -> Table<K, V> {
        let updates = self.through(name, None, true).map_values(|_, value| Change::new(Some(value), None));
        Groups::attach(name, &updates, operator, None)
    }

    /// Passes the records of each key and timestamp to an operator together, when the watermark has passed them.
    #[doc(hidden)]
    pub fn process_groups_in_order(
        &self,
        name: &str,
        grace: Duration,
        operator: Arc<dyn GroupOperator<K, V>>,
    ) -> Stream<K, Option<V>> {
        let updates = self.through(name, None, false).map_values(|_, value| Change::new(Some(value), None));
        Stream { is_key_changed: true, ..Groups::attach(name, &updates, operator, Some(millis(grace))).to_stream() }
    }
}

impl<K: Data, V: Data> GroupedTable<K, V> {
    /// Passes each update to an operator at once.
    #[doc(hidden)]
    pub fn process_groups(&self, name: &str, operator: Arc<dyn GroupOperator<K, V>>) -> Table<K, V> {
        let updates = self.0.through(name, None, true).map_values(|_, update| Change::new(update.new, update.old));
        Groups::attach(name, &updates, operator, None)
    }
}

#[expect(clippy::missing_errors_doc, reason = "each fails if an entry is too large, or the local disk is damaged")]
impl Group<'_, '_> {
    /// The value of an entry.
    pub fn get<T: Data>(&self, key: &[u8]) -> Result<Option<T>> {
        Ok(self.cx.get(self.store, &self.entry_key(key))?.map(|(value, _)| value))
    }

    /// Sets an entry, or with `None` deletes it. The key must not be empty.
    pub fn put<T: Data>(&mut self, key: &[u8], value: Option<&T>) -> Result<()> {
        self.cx.put(self.store, self.entry_key(key), value, self.time)
    }

    /// The value of the first entry from a key on.
    pub fn first_from<T: Data>(&self, key: &[u8]) -> Result<Option<T>> {
        let end = end_of_prefix(&self.prefix);
        let found = self.cx.state.scan(self.store, (&self.entry_key(key), end.as_deref()), 1)?;
        found.first().map(|(_, stamped)| Ok(self.cx.unstamp(self.store, stamped)?.0)).transpose()
    }

    /// Notes that the current records are late.
    pub fn drop_as_late(&mut self, count: usize) -> Result<()> {
        self.cx.drop_all_as_late(self.node, self.time, count)
    }

    fn entry_key(&self, key: &[u8]) -> Blob {
        assert!(!key.is_empty(), "the bare prefix has the group's expiry");
        join(&[&self.prefix, key])
    }
}

impl<K: Data, V: Data> Groups<K, V> {
    /// With a grace period, the records wait for the watermark.
    fn attach(
        name: &str,
        updates: &Stream<K, Change<V>>,
        operator: Arc<dyn GroupOperator<K, V>>,
        grace: Option<i64>,
    ) -> Table<K, V> {
        let builder = &updates.builder;
        let timed_store = |suffix: &str| builder.store(&format!("{name}-{suffix}"), Shape::Window, suffix);
        let store = builder.store(name, Shape::Plain, "groups");
        let expiries = operator.has_expiry().then(|| timed_store("expiry"));
        let pending = grace.map(|_| timed_store("pending"));
        let groups = Arc::new(Self { operator, store, expiries, pending, grace: grace.unwrap_or(0) });

        let stores: Vec<_> = [store].into_iter().chain(expiries).chain(pending).collect();
        let handler = Arc::clone(&groups);
        let changes: Stream<K, Change<V>> =
            updates.then(&format!("groups {name}"), &stores, move |cx, node, record| handler.handle(cx, node, record));

        let node = changes.node;
        builder.edit(node, |node| {
            node.timing.holds = pending;
            node.timing.grace = groups.grace;
            node.timing.delay = grace.map_or(0, |grace| grace + 1);
        });
        if pending.or(expiries).is_some() {
            let advancing = Arc::clone(&groups);
            builder.on_advance(node, move |cx, node, time| advancing.advance(cx, node, time));
        }

        let lookup: Lookup<K, V> = Arc::new(move |cx, key, at| groups.look_up(cx, node, key, at));
        Table::of_store(changes, store, lookup, OldValues::default())
    }

    /// The result must not depend on whether a group that has expired at that time has been deleted yet.
    fn look_up(&self, cx: &mut Context<'_>, node: NodeId, key: &K, at: Option<i64>) -> Result<Option<(V, i64)>> {
        let key = cx.bytes(key)?;
        if let Some(time) = self.expiries.and(at)
            && cx.get::<i64>(self.store, &key_prefix(&key))?.is_some_and(|(expiry, _)| expiry < time)
        {
            return Ok(None);
        }
        Ok(self.operator.look_up(&self.open(cx, node, &key, 0))?.map(|row| (row, 0)))
    }

    fn handle(&self, cx: &mut Context<'_>, node: NodeId, record: Record<K, Change<V>>) -> Result<()> {
        let Record { key, value: change, timestamp: time } = record;
        // SQL gives each row a key, so only a deletion can lack one.
        if key.is_null() {
            return cx.drop_record(node, DropReason::NullKey);
        }
        let watermark = self.watermark(cx, time);
        if self.expiries.is_some() && self.operator.expiry(&key, time) < watermark {
            return cx.drop_as_late(node, time);
        }

        if let Some(pending) = self.pending.filter(|_| time >= watermark) {
            let key = cx.bytes(&key)?;
            let slot = Slot { key: &key, time, extra: cx.state.next_sequence(pending) };
            put_timed(cx, pending, slot, change.new.as_ref(), time, true)?;
        } else {
            self.apply(cx, node, Record::new(key, Vec::from_iter(change.new), time), change.old, watermark)?;
        }
        self.advance(cx, node, time)
    }

    /// Advances stream time to at least `time`.
    fn watermark(&self, cx: &mut Context<'_>, time: i64) -> i64 {
        let clock = self.pending.or(self.expiries).unwrap_or(self.store);
        let grace = if cx.shared.settings.has(Bug::NoSortGrace) { 0 } else { self.grace };
        cx.state.observe(clock, time) - grace
    }

    /// Releases the records that are due, and then deletes expired groups.
    fn advance(&self, cx: &mut Context<'_>, node: NodeId, time: i64) -> Result<()> {
        let watermark = self.watermark(cx, time);
        let mut entries = 0;
        while entries < CLOSE_MAX {
            if let Some(pending) = self.pending
                && let Some(first) = cx.state.oldest(pending, watermark, 1)?.pop()
            {
                entries += self.release(cx, node, pending, first.slot())?;
            } else if let Some(expiries) = self.expiries
                && let Some(first) = cx.state.oldest(expiries, watermark, 1)?.pop()
            {
                entries += self.expire(cx, node, expiries, first.slot(), CLOSE_MAX)?;
            } else {
                return Ok(());
            }
        }
        cx.has_backlog = true;
        Ok(())
    }

    /// Applies all pending records with the key and time of a slot, and returns their number.
    fn release(&self, cx: &mut Context<'_>, node: NodeId, pending: StoreId, slot: Slot<'_>) -> Result<usize> {
        let mut values = Vec::new();
        for entry in cx.state.fetch(pending, slot.key, slot.time, slot.time)? {
            cx.state.remove(pending, entry.slot())?;
            values.push(cx.unstamp(pending, &entry.value)?.0);
        }

        // They were on time, however far the watermark has jumped.
        let count = values.len();
        let records: Record<K, Vec<V>> = Record::new(cx.stored(pending, slot.key)?, values, slot.time);
        let letter = cx.letter_of(&records.key, records.value.first(), false);
        cx.isolate(node, |cx| self.apply(cx, node, records, None, slot.time), || letter)?;
        Ok(count)
    }

    fn apply(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        records: Record<K, Vec<V>>,
        old: Option<V>,
        watermark: i64,
    ) -> Result<()> {
        let Record { key, value: new, timestamp: time } = records;
        self.maybe_renew(cx, node, &key, time)?;

        let bytes = cx.bytes(&key)?;
        let mut group = Group { watermark, ..self.open(cx, node, &bytes, time) };
        let results = self.operator.apply(&mut group, &key, old, new)?;
        forward_each(cx, node, results, time)
    }

    /// Postpones a group's expiry for a record. If it has expired before that record, it starts anew.
    fn maybe_renew(&self, cx: &mut Context<'_>, node: NodeId, key: &K, time: i64) -> Result<()> {
        let Some(expiries) = self.expiries else { return Ok(()) };
        let expiry = self.operator.expiry(key, time).clamp(0, TIME_MAX);
        let key = cx.bytes(key)?;
        let slot = |time| Slot { key: &key, time, extra: 0 };

        match cx.get::<i64>(self.store, &key_prefix(&key))? {
            Some((old, _)) if old >= expiry => return Ok(()),
            Some((old, _)) if old < time => _ = self.expire(cx, node, expiries, slot(old), usize::MAX)?,
            Some((old, _)) => cx.state.remove(expiries, slot(old))?,
            None => {}
        }
        cx.put(self.store, key_prefix(&key), Some(&expiry), time)?;
        put_timed(cx, expiries, slot(expiry), Some(&Vec::<u8>::new()), time, true)
    }

    /// Deletes up to `limit` entries of an expired group, and returns how many entries it has changed.
    fn expire(
        &self,
        cx: &mut Context<'_>,
        node: NodeId,
        expiries: StoreId,
        slot: Slot<'_>,
        limit: usize,
    ) -> Result<usize> {
        let (last_deleted, _) = cx.get::<Vec<u8>>(expiries, &slot.key())?.unwrap_or_default();
        let mut results = Vec::new();
        if last_deleted.is_empty() {
            let key = cx.stored(expiries, slot.key)?;
            results = self.operator.expire(&self.open(cx, node, slot.key, slot.time), &key)?;
        }

        let prefix = key_prefix(slot.key);
        let from = join(&[&prefix, &last_deleted, &[0]]);
        let entries = cx.state.scan(self.store, (&from, end_of_prefix(&prefix).as_deref()), limit)?;
        for (key, _) in &entries {
            cx.state.put(self.store, key.clone(), None)?;
        }

        // The next step continues from a key, since it would otherwise walk over all these deletions.
        let unfinished = entries.get(limit - 1).map(|(key, _)| key[prefix.len()..].to_vec());
        put_timed(cx, expiries, slot, unfinished.as_ref(), slot.time, false)?;
        if unfinished.is_none() {
            cx.state.put(self.store, prefix, None)?;
        }

        forward_each(cx, node, results, slot.time)?;
        Ok(entries.len() + 1)
    }

    fn open<'c, 'a>(&self, cx: &'c mut Context<'a>, node: NodeId, key: &[u8], time: i64) -> Group<'c, 'a> {
        Group { time, watermark: time, cx, node, store: self.store, prefix: key_prefix(key) }
    }
}

/// A result that fails is skipped alone, and leaves its group as it is.
fn forward_each<K: Data, V: Data>(
    cx: &mut Context<'_>,
    node: NodeId,
    results: Vec<RowChange<K, V>>,
    time: i64,
) -> Result<()> {
    for RowChange { key, old, new } in results {
        let letter = cx.letter_of(&key, new.as_ref(), false);
        cx.isolate(node, |cx| cx.forward(node, Record::new(key, Change::new(new, old), time)), || letter)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Builder, TestDriver};

    /// Stores each value, and emits the least of its group. A group lives for 10 ms.
    struct Least;

    impl GroupOperator<i32, i32> for Least {
        fn has_expiry(&self) -> bool {
            true
        }

        fn expiry(&self, _: &i32, time: i64) -> i64 {
            time + 10
        }

        fn apply(
            &self,
            group: &mut Group<'_, '_>,
            key: &i32,
            _: Option<i32>,
            new: Vec<i32>,
        ) -> Result<Vec<RowChange<i32, i32>>> {
            group.put(&new[0].to_be_bytes(), new.first())?;
            Ok(vec![RowChange { key: *key, old: None, new: group.first_from(&[0])? }])
        }
    }

    #[test]
    fn a_group_that_takes_several_steps_to_delete_expires_completely() {
        let builder = Builder::new();
        builder.stream::<i32, i32>("in").process_groups("least", Arc::new(Least)).to("out");
        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for value in 0..2 * CLOSE_MAX as i32 + 5 {
            driver.pipe("in", 1, value, 0).unwrap();
        }

        for (key, time, least) in [(1, 10, 0), (2, 21, 9999), (1, 20, 9999)] {
            driver.pipe("in", key, 9999, time).unwrap();
            assert_eq!(driver.read("out").unwrap().pop(), Some(Record::new(key, least, time)));
        }
    }
}
