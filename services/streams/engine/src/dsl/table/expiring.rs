//! A table whose keys say when their rows expire. SQL reads a windowed table through it.

use std::sync::Arc;

use highwater_serdes::Data;

use super::{Change, Lookup, OldValues, Table};
use crate::context::{Context, TIME_MAX};
use crate::dsl::stores::{discard_expired, drop_as_late, put_timed};
use crate::state::{Shape, Slot};
use crate::topology::StoreId;
use crate::{Record, Result, Stream};

impl<K: Data, V: Data> Stream<K, Option<V>> {
    /// Like `to_table` after a repartition. When stream time has passed a key's `expiry`, its row is removed without a
    /// change, and its updates are late.
    #[doc(hidden)]
    pub fn to_expiring_table(&self, name: &str, expiry: impl Fn(&K) -> i64 + Send + Sync + 'static) -> Table<K, V> {
        let store = self.builder.store(name, Shape::Window, "expiring");
        let expiry = Arc::new(move |key: &K| expiry(key).clamp(0, TIME_MAX));

        let expiry_of_update = Arc::clone(&expiry);
        let updates = self.through(name, None, true);
        let changes: Stream<K, Change<V>> =
            updates.then(&format!("table {name}"), &[store], move |cx, node, record| {
                let Record { key, value, timestamp } = record;
                if key.is_null() {
                    return cx.handle_keyless_row(node, value.is_null());
                }
                let bytes = cx.bytes(&key)?;
                let slot = Slot { key: &bytes, time: expiry_of_update(&key), extra: 0 };
                // The task's time covers the other side of a join, whose row may have expired already.
                if slot.time < cx.state.observe(store, timestamp).max(cx.stream_time) {
                    return cx.drop_as_late(node, timestamp);
                }

                let old = cx.get(store, &slot.key())?.map(|(row, _)| row);
                put_timed(cx, store, slot, value.as_ref(), timestamp, old.is_none())?;
                cx.forward(node, Record::new(key, Change::new(value, old), timestamp))?;
                advance(cx, store, timestamp)
            });
        self.builder.on_advance(changes.node, move |cx, _, time| advance(cx, store, time));

        let lookup: Lookup<K, V> = Arc::new(move |cx, key, at| {
            let bytes = cx.bytes(key)?;
            let slot = Slot { key: &bytes, time: expiry(key), extra: 0 };
            // The result must not depend on whether the row has been removed yet.
            match at {
                Some(time) if slot.time < time => Ok(None),
                Some(time) if slot.time < cx.state.clocks[store].0 => drop_as_late(cx, store, time).map(|()| None),
                Some(_) | None => cx.get(store, &slot.key()),
            }
        });
        Table::of_store(changes, store, lookup, OldValues::default())
    }
}

fn advance(cx: &mut Context<'_>, store: StoreId, time: i64) -> Result<()> {
    let time = cx.state.observe(store, time);
    discard_expired(cx, store, time)
}
