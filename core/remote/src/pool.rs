//! A cache of one kind of value, whose memory is reserved before the value is requested.
//!
//! Invariants:
//! * A value stays for [`HOLD`] after it was loaded, unless it has been read to its end. Too many readers therefore take
//!   turns, and do not evict each other's values before these are used.
//! * Read-ahead evicts only what is finished or idle.
//! * Blocks that are partly read are evicted at a bounded rate. A consumer of more partitions than fit would otherwise
//!   replace all of them with each fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_metadata::remote::ObjectId;

const HOLD: Duration = Duration::from_millis(500);

/// A value or a reader that was not used for so long is idle.
pub(crate) const IDLE: Duration = Duration::from_secs(10);

/// A value that was not used for so long has lost its reader. By default a group evicts such a consumer.
pub(crate) const ABANDONED: Duration = Duration::from_secs(300);

/// The pause between two evictions of blocks that may still have a reader.
const BLOCK_EVICTION_PAUSE: Duration = Duration::from_millis(250);

/// The pause before a failed load is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The most concurrent loads. Read-ahead leaves a quarter of them to reads.
const LOADS_MAX: usize = 64;

/// One lookup can need so many values at once, so they fit whatever their size.
const SLOTS_MIN: usize = 3;

/// The memory of a slot, without its value.
const SLOT_BYTES: u64 = 256;

/// An object, and a position in it.
pub(crate) type Key = (ObjectId, u64);

/// Why something is not in the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// It is being loaded, or waits for memory.
    Pending,
    /// The last attempt to load it has failed.
    Failed,
}

/// Why a value is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Read,
    ReadAhead,
}

/// The outcome of a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reservation {
    /// The caller must load the value.
    Granted,
    /// The value is there, or is being loaded, or has just failed.
    Unneeded,
    Denied,
}

#[derive(Debug)]
pub(crate) struct Pool<V> {
    capacity: u64,
    bytes: u64,
    slots: BTreeMap<Key, Slot<V>>,
    /// The slots that are not being loaded, in the order of eviction.
    order: BTreeSet<(Rank, Key)>,
    /// The pause between two reads that evict an unfinished value, and its end.
    eviction_pause: Duration,
    next_eviction_at: Instant,
}

#[derive(Debug)]
struct Slot<V> {
    value: Result<V, Miss>,
    bytes: u64,
    loaded_at: Instant,
    /// `None` while it is being loaded.
    rank: Option<Rank>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Finished(Instant),
    Used(Instant),
}

impl<V: Clone> Pool<V> {
    pub fn new(capacity: u64) -> Self {
        Self {
            capacity,
            bytes: 0,
            slots: BTreeMap::new(),
            order: BTreeSet::new(),
            eviction_pause: Duration::ZERO,
            next_eviction_at: Instant::default(),
        }
    }

    pub fn of_blocks(capacity: u64) -> Self {
        Self { eviction_pause: BLOCK_EVICTION_PAUSE, ..Self::new(capacity) }
    }

    pub fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Changes the capacity, and evicts what a smaller one cannot hold.
    pub fn resize(&mut self, capacity: u64) {
        let is_smaller = capacity < self.capacity;
        self.capacity = capacity;

        while let Some(&(_, key)) = self.order.first().filter(|_| is_smaller && self.bytes > capacity) {
            self.remove(key);
        }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The value, which counts as used.
    pub fn get(&mut self, now: Instant, key: Key) -> Result<V, Miss> {
        let value = self.slots.get(&key).ok_or(Miss::Pending)?.value.clone()?;
        self.set_rank(key, Rank::Used(now));
        Ok(value)
    }

    /// Reserves memory for a value that must be loaded.
    pub fn reserve(&mut self, now: Instant, key: Key, bytes: u64, need: Need) -> Reservation {
        let mut miss = Miss::Pending;
        if let Some(slot) = self.slots.get(&key) {
            if slot.value.is_ok() || slot.rank.is_none() || now < slot.loaded_at + RETRY_PAUSE {
                return Reservation::Unneeded;
            }
            // A reader that polls would otherwise always find the retry in progress, and never learn of the failure.
            if now < slot.loaded_at + IDLE {
                miss = Miss::Failed;
            }
            self.remove(key);
        }

        let bytes = bytes.saturating_add(SLOT_BYTES);
        let loads_max = if need == Need::Read { LOADS_MAX } else { LOADS_MAX / 4 * 3 };
        if self.slots.len() - self.order.len() >= loads_max || !self.make_space(now, bytes, need) {
            return Reservation::Denied;
        }
        self.bytes += bytes;
        self.slots.insert(key, Slot { value: Err(miss), bytes, loaded_at: now, rank: None });
        Reservation::Granted
    }

    /// Ends a load, with the value and its size if it has succeeded.
    pub fn fill(&mut self, now: Instant, key: Key, loaded: Option<(V, u64)>) {
        let slot = self.slots.get_mut(&key).expect("a slot stays while it is being loaded");
        let bytes = SLOT_BYTES + loaded.as_ref().map_or(0, |(_, bytes)| *bytes);
        self.bytes = self.bytes - slot.bytes + bytes;
        *slot = Slot { value: loaded.map(|(value, _)| value).ok_or(Miss::Failed), bytes, loaded_at: now, rank: None };
        self.set_rank(key, Rank::Used(now));
    }

    /// Makes a value that was just used one of the first to be evicted.
    pub fn finish(&mut self, now: Instant, key: Key) {
        self.set_rank(key, Rank::Finished(now));
    }

    /// Drops a value, unless it is being loaded.
    pub fn remove(&mut self, key: Key) {
        if let Some(&Slot { rank: Some(rank), bytes, .. }) = self.slots.get(&key) {
            self.order.remove(&(rank, key));
            self.slots.remove(&key);
            self.bytes -= bytes;
        }
    }

    /// Evicts values until `bytes` more fit. Returns false if too few may be evicted for this `need`.
    fn make_space(&mut self, now: Instant, bytes: u64, need: Need) -> bool {
        let has_pause_ended = self.next_eviction_at <= now;
        while self.bytes.saturating_add(bytes) > self.capacity {
            if need == Need::Read && self.slots.len() < SLOTS_MIN {
                break;
            }

            let may_evict = |(rank, key): &&(Rank, Key)| match (rank, need) {
                (Rank::Finished(_), _) => true,
                (Rank::Used(at), Need::Read) => {
                    *at + ABANDONED <= now || has_pause_ended && self.slots[key].loaded_at + HOLD <= now
                }
                (Rank::Used(at), Need::ReadAhead) => *at + IDLE <= now,
            };
            let Some(&(rank, key)) = self.order.iter().take(LOADS_MAX).find(may_evict) else { return false };

            if need == Need::Read && matches!(rank, Rank::Used(_)) {
                self.next_eviction_at = now + self.eviction_pause;
            }
            self.remove(key);
        }
        true
    }

    fn set_rank(&mut self, key: Key, rank: Rank) {
        let slot = self.slots.get_mut(&key).expect("only slots have ranks");
        if let Some(before) = slot.rank.replace(rank) {
            self.order.remove(&(before, key));
        }
        self.order.insert((rank, key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant(0);

    fn key(position: u64) -> Key {
        (ObjectId::default(), position)
    }

    fn full_pool() -> Pool<()> {
        let mut pool = Pool::of_blocks(4 * SLOT_BYTES);
        for position in 0..4 {
            assert_eq!(pool.reserve(START, key(position), 0, Need::Read), Reservation::Granted);
            pool.fill(START, key(position), Some(((), 0)));
        }
        pool
    }

    #[test]
    fn a_read_evicts_the_least_recently_used_value_once_its_hold_has_ended() {
        let mut pool = full_pool();
        assert_eq!(pool.reserve(START, key(4), 0, Need::Read), Reservation::Denied);

        let later = START + HOLD;
        pool.get(later, key(0)).unwrap();
        assert_eq!(pool.reserve(later, key(4), 0, Need::Read), Reservation::Granted);
        assert_eq!([0, 1].map(|position| pool.get(later, key(position))), [Ok(()), Err(Miss::Pending)]);
        assert_eq!(pool.bytes(), pool.capacity());
    }

    /// A replay of 160 partitions downloaded six times what it delivered.
    #[test]
    fn one_fetch_evicts_only_one_block_that_is_partly_read() {
        let mut pool = full_pool();
        let later = START + IDLE;
        assert_eq!(pool.reserve(later, key(4), 0, Need::Read), Reservation::Granted);
        assert_eq!(pool.reserve(later, key(5), 0, Need::Read), Reservation::Denied);
        assert_eq!(pool.reserve(later + BLOCK_EVICTION_PAUSE, key(5), 0, Need::Read), Reservation::Granted);
    }

    #[test]
    fn read_ahead_evicts_only_finished_values() {
        let mut pool = full_pool();
        let later = START + HOLD;
        assert_eq!(pool.reserve(later, key(4), 0, Need::ReadAhead), Reservation::Denied);
        pool.finish(later, key(2));
        assert_eq!(pool.reserve(later, key(4), 0, Need::ReadAhead), Reservation::Granted);
    }

    #[test]
    fn a_failure_is_reported_during_its_retry() {
        let mut pool = Pool::<()>::new(0);
        pool.reserve(START, key(0), 0, Need::Read);
        pool.fill(START, key(0), None);
        assert_eq!(pool.reserve(START, key(0), 0, Need::Read), Reservation::Unneeded);

        let later = START + RETRY_PAUSE;
        assert_eq!(pool.reserve(later, key(0), 0, Need::Read), Reservation::Granted);
        assert_eq!(pool.get(later, key(0)), Err(Miss::Failed));
    }
}
