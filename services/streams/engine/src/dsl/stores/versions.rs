//! The values of each key over time, in a plain store (KIP-889).
//!
//! Invariants:
//! * A stored key ends in `TIME_MAX - time`, so a key's newest version comes first.
//! * Only a key's oldest versions are ever removed, and the one that is valid at the start of the history stays.

use std::ops::ControlFlow;

use highwater_serdes::{Data, Form};

use super::{NO_TIME, drop_as_late};
use crate::Result;
use crate::context::{Context, TIME_MAX};
use crate::state::{Blob, end_of_prefix, join, key_prefix, split_stamp};
use crate::topology::StoreId;

/// The only byte of a version that deletes its key.
const DELETION: u8 = 0;
/// The first byte of a version with a value.
const VALUE: u8 = 1;

#[derive(Clone, Copy)]
pub(in crate::dsl) struct Versions {
    pub store: StoreId,
    /// In milliseconds, back from the store's clock.
    pub history: i64,
}

/// How a new version relates to the others of its key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::dsl) enum Version {
    Latest,
    /// The key has a later one.
    Superseded,
    /// It is older than the history, and was not stored.
    Expired,
}

impl Versions {
    /// A key's value and its time: the latest, or the one that was valid at `at`.
    pub fn get<K: Data, V: Data>(self, cx: &mut Context<'_>, key: &K, at: Option<i64>) -> Result<Option<(V, i64)>> {
        let prefix = key_prefix(&cx.bytes(key)?);
        let at = at.unwrap_or(TIME_MAX).min(TIME_MAX);

        // Before the history, versions may be missing, so only the latest can be known to have been valid.
        let last = if at >= self.history_start(cx) { at } else { TIME_MAX };
        let Some((_, stamped)) = self.newest_until(cx, &prefix, last, 1)?.pop() else { return Ok(None) };

        match split_stamp(&stamped) {
            (time, [VALUE, value @ ..]) if time <= at => Ok(Some((cx.stored(self.store, value)?, time))),
            _ => Ok(None),
        }
    }

    /// Like [`get`](Self::get), for a join. A record that finds nothing before the history counts as late.
    pub fn look_up<K: Data, V: Data>(self, cx: &mut Context<'_>, key: &K, at: Option<i64>) -> Result<Option<(V, i64)>> {
        let found = self.get(cx, key, at)?;
        if let Some(time) = at.filter(|time| found.is_none() && *time < self.history_start(cx)) {
            drop_as_late(cx, self.store, time)?;
        }
        Ok(found)
    }

    /// Adds a version, or with `None` a deletion, and removes the key's versions that have expired.
    pub fn put<K: Data, V: Data>(self, cx: &mut Context<'_>, key: &K, value: Option<&V>, time: i64) -> Result<Version> {
        let prefix = key_prefix(&cx.bytes(key)?);
        let history_start = cx.state.observe(self.store, time) - self.history;
        if time < history_start {
            return Ok(Version::Expired);
        }

        let latest = self.newest_until(cx, &prefix, TIME_MAX, 1)?.pop();
        let latest_time = latest.map_or(NO_TIME, |(_, stamped)| split_stamp(&stamped).0);
        cx.put(self.store, version_key(&prefix, time), Some(&version_value(value)?), time)?;

        // The last version before the history is valid at its start.
        for (expired, _) in self.newest_until(cx, &prefix, history_start, usize::MAX)?.into_iter().skip(1) {
            cx.state.put(self.store, expired, None)?;
        }
        Ok(if time >= latest_time { Version::Latest } else { Version::Superseded })
    }

    fn history_start(self, cx: &Context<'_>) -> i64 {
        cx.state.clocks[self.store].0 - self.history
    }

    /// The stored keys and values of the newest `limit` versions at `last` or before.
    fn newest_until(self, cx: &Context<'_>, prefix: &[u8], last: i64, limit: usize) -> Result<Vec<(Blob, Blob)>> {
        let from = version_key(prefix, last);
        let end = end_of_prefix(prefix);

        let mut found = Vec::new();
        cx.state.visit(self.store, (&from, end.as_deref()), false, |key, value| {
            // All that are older than a removed version are removed too.
            let Some(value) = value else { return ControlFlow::Break(()) };
            found.push((Blob::from_slice(key), Blob::from_slice(value)));
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(found)
    }
}

fn version_key(prefix: &[u8], time: i64) -> Blob {
    join(&[prefix, &(TIME_MAX - time.max(NO_TIME)).to_be_bytes()])
}

fn version_value<V: Data>(value: Option<&V>) -> Result<Vec<u8>> {
    /// Enough for most rows, so that the buffer need not grow.
    const CAPACITY: usize = 256;

    let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(vec![DELETION]) };
    let mut bytes = Vec::with_capacity(CAPACITY);
    bytes.push(VALUE);
    value.encode_in_form(Form::Internal, &mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::{Builder, DropReason, Record, TestDriver};

    #[test]
    fn a_lookup_finds_the_version_of_its_time_within_the_history() {
        let builder = Builder::new();
        let prices = builder.versioned_table::<bool, i32>("prices", Duration::from_millis(100));
        builder.stream::<bool, bool>("orders").left_join_table("join", &prices, |_, price| price).to("out");

        // The history starts at 100, so the last version comes too late.
        let mut driver = TestDriver::new(&builder.build().unwrap()).unwrap();
        for (time, price) in [(10, Some(1)), (20, Some(2)), (200, Some(3)), (150, None), (99, Some(4))] {
            driver.pipe("prices", true, price, time).unwrap();
        }

        for (time, price) in [(99, None), (100, Some(2)), (149, Some(2)), (150, None), (200, Some(3))] {
            driver.pipe("orders", true, true, time).unwrap();
            assert_eq!(driver.read("out").unwrap(), [Record::new(true, price, time)]);
        }

        // The price and the order at 99.
        assert_eq!(driver.stats().dropped[&("table prices".to_owned(), DropReason::Late)], 2);
    }
}
