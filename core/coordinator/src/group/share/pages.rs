//! The unfinished records of one share partition, as ranges in small pages.
//!
//! Each page is one record of the compacted log. A change rewrites only the pages that it touches, so its cost does not
//! depend on how many records wait, and no snapshots are needed. Slots are reused, which bounds the log's keys.
//!
//! Invariant between decisions, asserted by [`Pages::check`]: the ranges are not empty, and ascend across the pages.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use highwater_wire::update_share_state::StateRange;
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

const PAGE_RANGES_MAX: usize = 32;

/// The unfinished ranges of one share partition, in pages that are each one record of the coordinator's log.
#[derive(Clone, Debug, Default)]
pub struct Pages {
    by_slot: Map<i32, Arc<[StateRange]>>,
    /// Each page's first offset and slot.
    order: Set<(i64, i32)>,
    /// Slots that were used before.
    free: Set<i32>,
}

impl Pages {
    pub fn is_empty(&self) -> bool {
        self.by_slot.is_empty()
    }

    pub fn slots(&self) -> impl Iterator<Item = i32> {
        self.by_slot.keys().copied()
    }

    pub fn page(&self, slot: i32) -> Option<&[StateRange]> {
        self.by_slot.get(&slot).map(|page| &**page)
    }

    /// All ranges, in order.
    pub fn ranges(&self) -> impl Iterator<Item = &StateRange> {
        self.order.iter().flat_map(|(_, slot)| self.by_slot[slot].iter())
    }

    /// Replaces a page, or removes it if there are no `ranges`.
    pub fn set_page(&mut self, slot: i32, ranges: &[StateRange]) {
        if let Some(page) = self.by_slot.get(&slot) {
            self.order.remove_mut(&(page[0].first, slot));
        }
        if let Some(range) = ranges.first() {
            self.order.insert_mut((range.first, slot));
            self.by_slot.insert_mut(slot, ranges.into());
            self.free.remove_mut(&slot);
        } else {
            self.by_slot.remove_mut(&slot);
            self.free.insert_mut(slot);
        }
    }

    /// Replaces the state of `offsets` with `unfinished`, which covers just those, or finishes them. Adds the slots
    /// that may have changed to `touched`.
    pub fn replace(&mut self, offsets: Range<i64>, unfinished: Option<StateRange>, touched: &mut BTreeSet<i32>) {
        let slots = self.slots_around(&offsets);
        let old = || slots.iter().flat_map(|slot| self.by_slot[slot].iter());
        let before = old().map(|range| StateRange { end: range.end.min(offsets.start), ..*range });
        let after = old().map(|range| StateRange { first: range.first.max(offsets.end), ..*range });

        let mut ranges: Vec<StateRange> = Vec::new();
        for range in before.chain(unfinished).chain(after).filter(|range| range.first < range.end) {
            match ranges.last_mut() {
                Some(last) if last.is_continued_by(&range) => last.end = range.end,
                _ => ranges.push(range),
            }
        }

        let page_count = ranges.len().div_ceil(PAGE_RANGES_MAX);
        let mut pages = ranges.chunks(ranges.len().div_ceil(page_count.max(1)).max(1));
        for number in 0..page_count.max(slots.len()) {
            let slot = slots.get(number).copied().unwrap_or_else(|| self.unused_slot());
            self.set_page(slot, pages.next().unwrap_or_default());
            touched.insert(slot);
        }
    }

    /// Asserts the module's invariant.
    pub fn check(&self) {
        assert_eq!(self.order.size(), self.by_slot.size(), "every page is in order once");
        assert!(self.ranges().all(|range| range.first < range.end), "no range is empty");
        assert!(self.ranges().is_sorted_by(|left, right| left.end <= right.first), "ranges do not overlap");
    }

    /// The pages that `offsets` overlap or belong in, in order, after the previous page if that can merge with them.
    fn slots_around(&self, offsets: &Range<i64>) -> Vec<i32> {
        let mut slots = Vec::new();
        let mut earlier = self.order.range(..(offsets.end, i32::MIN)).rev();
        for &(first, slot) in earlier.by_ref() {
            slots.push(slot);
            if first <= offsets.start {
                break;
            }
        }

        let len: usize = slots.iter().map(|slot| self.by_slot[slot].len()).sum();
        let neighbour = if slots.is_empty() { self.order.first() } else { earlier.next() };
        slots.extend(neighbour.map(|(_, slot)| *slot).filter(|slot| len + self.by_slot[slot].len() < PAGE_RANGES_MAX));
        slots.reverse();
        slots
    }

    fn unused_slot(&self) -> i32 {
        self.free.first().copied().unwrap_or_else(|| self.by_slot.last().map_or(0, |(slot, _)| slot + 1))
    }
}

impl PartialEq for Pages {
    /// The free slots are not durable, and do not count.
    fn eq(&self, other: &Self) -> bool {
        self.by_slot == other.by_slot
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn the_touched_pages_reproduce_the_state_of_every_offset(
            changes in prop::collection::vec((0..600_i64, prop_oneof![30 => 1..3_i64, 1 => 1..200_i64], 0..4_i16), 400),
        ) {
            let mut pages = Pages::default();
            let mut replayed = Pages::default();
            let mut expected = BTreeMap::new();
            for (first, len, delivery_count) in changes {
                let range = StateRange { first, end: first + len, delivery_count, ..Default::default() };
                expected.extend((first..range.end).map(|offset| (offset, delivery_count)));

                let mut touched = BTreeSet::new();
                pages.replace(first..range.end, (delivery_count > 0).then_some(range), &mut touched);
                prop_assert!(len > 1 || touched.len() <= 2);
                for slot in touched {
                    replayed.set_page(slot, pages.page(slot).unwrap_or_default());
                }
            }

            replayed.check();
            expected.retain(|_, deliveries| *deliveries > 0);
            let offsets = replayed.ranges().flat_map(|range| (range.first..range.end).map(|at| (at, range.delivery_count)));
            prop_assert_eq!(offsets.collect::<BTreeMap<_, _>>(), expected);
        }
    }
}
