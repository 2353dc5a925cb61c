//! Merges the hits of all partitions by time, and plans which offsets to scan next.
//!
//! Each partition keeps the order of its offsets. A hit is released once no other partition can have a hit before it,
//! judged by the timestamp of the last record that was scanned there.
//!
//! Invariants:
//! * A partition is scanned only while none of its hits waits.
//! * The waiting hits number at most twice the limit, plus two for each partition.
//! * The offsets of hits that are not released count as not scanned, so the cursor finds them again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

/// The most offsets in the windows of one round. A round reports its hits only at its end.
const ROUND_OFFSETS_MAX: usize = 200_000;
/// By what factor a partition's window grows after it had too few hits.
const WINDOW_GROWTH: usize = 4;

pub(super) struct Merge {
    is_backward: bool,
    limit: usize,
    released: usize,
    partitions: BTreeMap<i32, Partition>,
}

/// One partition in one round.
pub(super) struct Window {
    /// What has yet to be scanned. It is read forwards, also in a backward search.
    pub offsets: Range<i64>,
    /// Where it began.
    start: i64,
    is_backward: bool,
    /// The most hits that it keeps.
    quota: usize,
    /// In the order of their offsets. A backward search keeps the newest.
    hits: VecDeque<Hit>,
    has_dropped_hits: bool,
    /// The timestamp of its last record in the direction of the search.
    reached: Option<i64>,
    /// The records that could not be searched.
    pub unsearched: usize,
}

/// Work that the next page repeats, and that this one therefore must not count.
#[derive(Default)]
pub(super) struct Repeated {
    pub offsets: i64,
    pub unsearched: usize,
}

struct Partition {
    /// What has yet to be scanned.
    left: Range<i64>,
    /// In the order of their release.
    waiting: VecDeque<Hit>,
    /// The timestamp of the record at which `left` was last cut.
    reached: Option<i64>,
    released: usize,
    window_size: usize,
}

struct Hit {
    offset: i64,
    timestamp: i64,
    line: Bytes,
    /// The unsearched records of its window that precede it. Once it waits: those that the search meets after it.
    unsearched: usize,
}

impl Merge {
    pub fn new(ranges: BTreeMap<i32, Range<i64>>, is_backward: bool, limit: usize) -> Self {
        let partition = |left| Partition { left, waiting: VecDeque::new(), reached: None, released: 0, window_size: 0 };
        let partitions = ranges.into_iter().map(|(index, left)| (index, partition(left))).collect();
        Self { is_backward, limit, released: 0, partitions }
    }

    /// The windows of the next round, by partition. There are none once the search is complete.
    pub fn windows(&self) -> BTreeMap<i32, Window> {
        let wanted = self.limit - self.released;
        let mut open: Vec<_> = self.partitions.iter().collect();
        open.retain(|(_, partition)| wanted > 0 && partition.waiting.is_empty() && !partition.left.is_empty());

        let mut windows = BTreeMap::new();
        for &(index, partition) in &open {
            // One more than its share shows where a partition continues. One that leads gets as many again.
            let share = self.limit.div_ceil(self.partitions.len());
            let quota = (share + 1).max(partition.released).min(wanted);
            let size = partition.window_size.min(ROUND_OFFSETS_MAX / open.len()).max(quota);

            let Range { start, end } = partition.left;
            let count = (size as i64).min(end - start);
            let offsets = if self.is_backward { end - count..end } else { start..start + count };
            windows.insert(*index, Window::new(offsets, self.is_backward, quota));
        }
        windows
    }

    /// Takes a window's hits, and removes what it has covered from what is left.
    pub fn close(&mut self, index: i32, mut window: Window) -> Repeated {
        let is_backward = self.is_backward;
        let partition = self.partition(index);
        let size = usize::try_from(window.offsets.end - window.start).expect("a window fits into a round");
        partition.window_size = if window.hits.len() < window.quota { WINDOW_GROWTH * size } else { size };
        partition.reached = window.reached.or(partition.reached);

        if !is_backward {
            partition.left.start = window.offsets.start;
            for hit in &mut window.hits {
                hit.unsearched = window.unsearched - hit.unsearched;
            }
            partition.waiting = window.hits;
            return Repeated::default();
        }

        // The next window finds the dropped hits again.
        let mut repeated = Repeated::default();
        if let Some(oldest) = window.hits.front().filter(|_| window.has_dropped_hits) {
            repeated = Repeated { offsets: oldest.offset - window.start, unsearched: oldest.unsearched };
            partition.reached = Some(oldest.timestamp);
        }
        partition.left.end = window.start + repeated.offsets;
        for mut hit in window.hits {
            hit.unsearched -= repeated.unsearched;
            partition.waiting.push_front(hit);
        }
        repeated
    }

    /// What has yet to be scanned in a partition. The caller may take offsets without records out of it.
    pub fn left(&mut self, index: i32) -> &mut Range<i64> {
        &mut self.partition(index).left
    }

    /// The line of the next hit. `None` at the limit, at the end, or if a partition must be scanned first.
    pub fn release(&mut self) -> Option<Bytes> {
        if self.released == self.limit {
            return None;
        }

        let is_backward = self.is_backward;
        let unfinished = self.partitions.values_mut().filter(|partition| !partition.is_finished());
        let first = unfinished.min_by_key(|partition| (partition.rank(is_backward), partition.waiting.is_empty()))?;
        let hit = first.waiting.pop_front()?;
        first.released += 1;
        self.released += 1;
        Some(hit.line)
    }

    /// The offset at which the next page continues in each unfinished partition, and what it repeats.
    pub fn into_cursor(self) -> (BTreeMap<i32, i64>, Repeated) {
        let mut cursor = BTreeMap::new();
        let mut repeated = Repeated::default();
        for (index, partition) in self.partitions.into_iter().filter(|(_, partition)| !partition.is_finished()) {
            let edge = if self.is_backward { partition.left.end } else { partition.left.start };
            let next = partition.waiting.front();
            let position = next.map_or(edge, |hit| hit.offset + i64::from(self.is_backward));

            repeated.offsets += (position - edge).abs();
            repeated.unsearched += next.map_or(0, |hit| hit.unsearched);
            cursor.insert(index, position);
        }
        (cursor, repeated)
    }

    fn partition(&mut self, index: i32) -> &mut Partition {
        self.partitions.get_mut(&index).expect("a window belongs to a partition of the search")
    }
}

impl Partition {
    fn is_finished(&self) -> bool {
        self.waiting.is_empty() && self.left.is_empty()
    }

    /// The earliest place in the result that its next hit can have. `None`, if that is unknown, sorts first.
    fn rank(&self, is_backward: bool) -> Option<i64> {
        let timestamp = self.waiting.front().map(|hit| hit.timestamp).or(self.reached)?;
        Some(if is_backward { timestamp.saturating_neg() } else { timestamp })
    }
}

impl Window {
    fn new(offsets: Range<i64>, is_backward: bool, quota: usize) -> Self {
        Self {
            start: offsets.start,
            offsets,
            is_backward,
            quota,
            hits: VecDeque::new(),
            has_dropped_hits: false,
            reached: None,
            unsearched: 0,
        }
    }

    /// A window without an end, whose hits the caller sends itself.
    pub fn following(offsets: Range<i64>) -> Self {
        Self::new(offsets, false, usize::MAX)
    }

    pub fn is_complete(&self) -> bool {
        self.offsets.is_empty() || !self.is_backward && self.hits.len() == self.quota
    }

    pub fn has_records(&self) -> bool {
        self.reached.is_some()
    }

    pub fn note_record(&mut self, timestamp: i64) {
        if !self.is_backward || self.reached.is_none() {
            self.reached = Some(timestamp);
        }
    }

    pub fn add_hit(&mut self, offset: i64, timestamp: i64, line: Bytes) {
        if self.hits.len() == self.quota {
            self.hits.pop_front();
            self.has_dropped_hits = true;
        }
        self.hits.push_back(Hit { offset, timestamp, line, unsearched: self.unsearched });
    }
}
