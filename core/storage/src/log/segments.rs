//! The segments of a log, in offset order.
//!
//! Invariants, asserted by [`Segments::check`]:
//! * There is at least one segment, and only the last is active.
//! * Segments follow one another without overlap.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Index, Range, RangeBounds};

use highwater_base::ids::Offset;

use super::durability::Durability;
use super::scan::Headers;
use super::segment::Segment;
use crate::disk::{Disk, LogPath};

/// A log's segments by base offset.
#[derive(Debug)]
pub(super) struct Segments(BTreeMap<Offset, Segment>);

impl Segments {
    pub fn new(segments: impl IntoIterator<Item = Segment>) -> Self {
        let mut by_base = BTreeMap::new();
        for segment in segments {
            by_base.insert(segment.base, segment);
        }
        assert!(!by_base.is_empty(), "a log always has a segment");
        Self(by_base)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn first(&self) -> &Segment {
        self.0.first_key_value().expect("a log always has a segment").1
    }

    pub fn active(&self) -> &Segment {
        self.0.last_key_value().expect("a log always has a segment").1
    }

    pub fn active_mut(&mut self) -> &mut Segment {
        self.0.last_entry().expect("a log always has a segment").into_mut()
    }

    /// The offset of the next record.
    pub fn end_offset(&self) -> Offset {
        self.active().next
    }

    /// Bytes of all batches.
    pub fn size_bytes(&self) -> u64 {
        self.iter().map(|segment| segment.size).sum()
    }

    /// The segment that begins at `base`.
    pub fn get(&self, base: Offset) -> Option<&Segment> {
        self.0.get(&base)
    }

    /// The last segment that begins at or below `offset`.
    pub fn floor(&self, offset: Offset) -> Option<&Segment> {
        self.range(..=offset).next_back()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.0.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Segment> {
        self.0.values_mut()
    }

    /// All segments but the active one.
    pub fn closed(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        let mut segments = self.iter();
        segments.next_back();
        segments
    }

    /// The segments whose base offsets are in `bases`.
    pub fn range(&self, bases: impl RangeBounds<Offset>) -> impl DoubleEndedIterator<Item = &Segment> {
        self.0.range(bases).map(|(_, segment)| segment)
    }

    /// The segments that end above `offset`.
    pub fn ending_after(&self, offset: Offset) -> impl Iterator<Item = &Segment> {
        let first = self.floor(offset).map_or(offset, |segment| segment.base);
        self.range(first..).filter(move |segment| segment.next > offset)
    }

    /// The offsets of the batch that holds `offset` without beginning there.
    pub fn batch_around(&self, disk: &dyn Disk, offset: Offset) -> io::Result<Option<Range<Offset>>> {
        // A batch lies in one segment. Most logs start with a segment, so opening them reads none.
        let Some(segment) = self.floor(offset).filter(|segment| segment.base < offset) else { return Ok(None) };
        let header = Headers::new(disk, segment.file, segment.size).at(segment.locate(disk, offset)?)?;
        let offsets = header.map(|header| Offset(header.base_offset)..Offset(header.next_offset()));
        Ok(offsets.filter(|offsets| offsets.start < offset))
    }

    /// About how many bytes the batches at these offsets have; never 0 if there is one.
    pub fn bytes_between(&self, from: Offset, end: Offset) -> u64 {
        let first = self.floor(from).map_or(from, |segment| segment.base);
        if from >= end || first >= end {
            return 0;
        }
        let estimates =
            self.range(first..end).map(|segment| segment.estimate(end).saturating_sub(segment.estimate(from)));
        estimates.sum::<u64>().max(u64::from(from < self.end_offset()))
    }

    /// Writes the new entries of the active segment's index, and adds them to the next sync.
    pub fn flush_active_index(
        &mut self,
        disk: &mut dyn Disk,
        dir: &LogPath,
        durability: &mut Durability,
    ) -> io::Result<()> {
        if let Some(file) = self.active_mut().flush_index(disk, dir)? {
            durability.touch(file);
            durability.touch_derived();
        }
        Ok(())
    }

    /// Closes the active segment, whose index must be flushed, and makes `next` active.
    pub fn roll(&mut self, disk: &mut dyn Disk, dir: &LogPath, next: Segment) -> io::Result<()> {
        let has_written = self.active_mut().close_index(disk, dir)?;
        assert!(!has_written, "the index was flushed before");
        self.0.insert(next.base, next);
        Ok(())
    }

    /// Takes the segments before the one at `base`.
    pub fn take_before(&mut self, base: Offset) -> Vec<Segment> {
        let kept = self.0.split_off(&base);
        std::mem::replace(&mut self.0, kept).into_values().collect()
    }

    /// Takes the segments after the one at `base`, which the caller then replaces with an active one.
    pub fn take_after(&mut self, base: Offset) -> Vec<Segment> {
        self.0.split_off(&base.advanced(1)).into_values().collect()
    }

    /// Puts a compaction's `output` in the place of the segments at the offsets `sources`, and returns those.
    pub fn replace(&mut self, sources: &[Offset], output: Segment) -> Vec<Segment> {
        let mut replaced = Vec::new();
        for base in sources {
            replaced.push(self.0.remove(base).expect("removing a segment abandons the compaction"));
        }
        self.0.insert(output.base, output);
        replaced
    }

    pub fn into_segments(self) -> impl Iterator<Item = Segment> {
        self.0.into_values()
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        let active = self.active().base;
        let mut previous_next = self.first().base;
        for (base, segment) in &self.0 {
            assert_eq!(*base, segment.base, "segments are found by their base");
            assert!(previous_next <= *base, "segments do not overlap");
            assert_eq!(segment.index.is_active(), *base == active, "only the last segment is written to");
            segment.check();
            previous_next = segment.next;
        }
    }
}

impl Index<Offset> for Segments {
    type Output = Segment;

    fn index(&self, base: Offset) -> &Segment {
        &self.0[&base]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixtures::{bases, dir, three_segments};
    use crate::log::names::Generation;

    #[test]
    fn a_segment_is_found_by_any_of_its_offsets() {
        let (_, segments) = three_segments();
        let cases: [(i64, i64, &[i64]); 5] =
            [(0, 0, &[0, 4, 8]), (3, 0, &[0, 4, 8]), (4, 4, &[4, 8]), (11, 8, &[8]), (12, 8, &[])];
        for (offset, floor, ending_after) in cases {
            assert_eq!(bases(segments.floor(Offset(offset))), [floor], "offset {offset}");
            assert_eq!(bases(segments.ending_after(Offset(offset))), ending_after, "offset {offset}");
        }
    }

    #[test]
    fn only_an_offset_inside_a_batch_has_one_around_it() {
        let (disk, segments) = three_segments();
        for (offset, expected) in [(4, None), (5, Some(Offset(4)..Offset(6))), (6, None), (12, None)] {
            assert_eq!(segments.batch_around(&disk, Offset(offset)).unwrap(), expected, "offset {offset}");
        }
    }

    #[test]
    fn a_roll_closes_the_active_segment() {
        let (mut disk, mut segments) = three_segments();
        let mut durability = Durability::new(Offset(0));
        segments.flush_active_index(&mut disk, &dir(), &mut durability).unwrap();
        assert!(!durability.has_changes_only_in(segments.active().file), "the next sync covers the index");

        let next = Segment::create(&mut disk, &dir(), Offset(12)).unwrap();
        segments.roll(&mut disk, &dir(), next).unwrap();
        segments.check();
        assert_eq!(bases(segments.closed()), [0, 4, 8]);
    }

    #[test]
    fn the_named_segment_stays_when_its_neighbours_are_taken() {
        let (_, mut segments) = three_segments();
        assert_eq!(bases(&segments.take_before(Offset(4))), [0]);
        assert_eq!(bases(&segments.take_after(Offset(4))), [8]);
        assert_eq!(bases(segments.iter()), [4]);
    }

    #[test]
    fn a_compacted_segment_replaces_all_its_sources() {
        let (mut disk, mut segments) = three_segments();
        let output = Segment::create_rewritten(&mut disk, &dir(), Offset(0), Generation(1)).unwrap();
        assert_eq!(bases(&segments.replace(&[Offset(0), Offset(4)], output)), [0, 4]);
        assert_eq!(bases(segments.iter()), [0, 8]);
        assert_eq!(segments.first().generation, Generation(1));
    }
}
