//! The entries of window and session stores, which also have an index by time.
//!
//! A slot's `time` is a window's start or a session's end. Its `extra` is a sequence number or the session's start.

use std::ops::ControlFlow;

use highwater_serdes::Data;

use crate::Result;
use crate::context::{CLOSE_MAX, Context};
use crate::state::{Blob, Entry, Slot};
use crate::topology::StoreId;

/// Sets an entry of a window or session store. `is_new` is false only if it is known to exist.
pub(in crate::dsl) fn put_timed<V: Data>(
    cx: &mut Context<'_>,
    store: StoreId,
    slot: Slot<'_>,
    value: Option<&V>,
    timestamp: i64,
    is_new: bool,
) -> Result<()> {
    if value.is_none_or(V::is_null) {
        return cx.state.remove(store, slot);
    }
    cx.put(store, slot.key(), value, timestamp)?;
    if is_new { cx.state.index(store, slot) } else { Ok(()) }
}

/// Removes and returns the oldest entries with a time below `end`. If there may be more, the task takes another step.
pub(in crate::dsl) fn expire(cx: &mut Context<'_>, store: StoreId, end: i64) -> Result<Vec<Entry>> {
    let entries = cx.state.oldest(store, end, CLOSE_MAX)?;
    cx.has_backlog |= entries.len() == CLOSE_MAX;
    for entry in &entries {
        cx.state.remove(store, entry.slot())?;
    }
    Ok(entries)
}

/// Like [`expire`], for an operator that does not need the entries.
pub(in crate::dsl) fn discard_expired(cx: &mut Context<'_>, store: StoreId, end: i64) -> Result<()> {
    cx.has_backlog |= cx.state.remove_oldest(store, end, CLOSE_MAX)? == CLOSE_MAX;
    Ok(())
}

/// The sessions that end at `first` or later and start at `last` or earlier. A key's sessions must not overlap.
pub(in crate::dsl) fn find_sessions(
    cx: &Context<'_>,
    store: StoreId,
    key: &[u8],
    first: i64,
    last: i64,
) -> Result<Vec<Entry>> {
    let from = Slot { key, time: first.max(0), extra: 0 }.key();
    let end = Slot { key, time: i64::MAX, extra: 0 }.key();

    let mut found = Vec::new();
    cx.state.visit(store, (&from, Some(&end)), false, |stored, value| {
        let Some(value) = value else { return ControlFlow::Continue(()) };
        let Slot { time, extra: start, .. } = Slot::of_key(stored);
        if start > last {
            return ControlFlow::Break(());
        }
        found.push(Entry { key: Blob::from_slice(key), time, extra: start, value: Blob::from_slice(value) });
        ControlFlow::Continue(())
    })?;
    Ok(found)
}
