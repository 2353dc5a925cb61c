//! Translates the begin and the end of a repair in one partition.
//!
//! * An end may be too high, which only delays the repair.
//! * A begin is never past the copy of one of the repair's records, since sinks would delete that row.
//! * A begin is too low only by records that compaction has removed from the source. Their keys have later records.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use highwater_connect_api::{Context, Result, TopicPartition};
use highwater_wire::records::Record;

use crate::cluster::Side;
use crate::reader::{Reader, fingerprint};
use crate::syncs::Interval;

/// How many records before a begin are looked for in the copy. One is enough, unless compaction has removed it there.
const PRECEDING_MAX: usize = 100_000;

/// Reads both clusters between two offset syncs.
pub(crate) struct Bounds {
    source: Reader,
    target: Reader,
}

/// Where a repair begins in the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Begin {
    pub offset: i64,
    /// Whether the copy has the first record that the source has of the repair, if there is one.
    pub is_confirmed: bool,
}

/// Follows the records of the copy up to a begin.
struct Matcher {
    /// How often each fingerprint precedes the begin, and has not been met yet.
    preceding: BTreeMap<u64, usize>,
    /// The fingerprint of the repair's first record.
    first: Option<u64>,
    /// Whether that record is at the begin itself, so that none can be missing before it.
    is_adjacent: bool,
    offset: i64,
}

impl Bounds {
    pub fn new(context: &Context) -> Result<Self> {
        Ok(Self { source: Reader::new(context, Side::Source)?, target: Reader::new(context, Side::Target)? })
    }

    /// An offset after the copies of all records below `end`, which lies in `interval`; `None` until they are copied.
    pub async fn find_end(&mut self, source: &TopicPartition, end: i64, interval: Interval) -> Result<Option<i64>> {
        if interval.source_start == end {
            return Ok(Some(interval.target_start));
        }
        if interval.target_start < interval.target_end {
            return Ok(Some(interval.target_end));
        }

        // Transaction markers and aborted records get no sync.
        self.source.open(source, interval.source_start..end);
        let is_copied = self.source.next().await?.is_none() && self.source.position() >= end;
        self.source.close();
        Ok(is_copied.then_some(interval.target_start))
    }

    /// The begin of the repair with these `offsets` in the source. The search starts with `interval`, which has that
    /// begin, and goes up to the translated end. `None` while a transaction hides some of the records.
    pub async fn find_begin(
        &mut self,
        [source, copy]: [&TopicPartition; 2],
        offsets: Range<i64>,
        interval: Interval,
        target_end: i64,
    ) -> Result<Option<Begin>> {
        let mut preceding = VecDeque::new();
        let mut first = None;
        self.source.open(source, interval.source_start..offsets.end);
        while let Some(record) = self.source.next().await? {
            if record.offset >= offsets.start {
                first = Some(record);
                break;
            }
            if preceding.len() == PRECEDING_MAX {
                preceding.pop_front();
            }
            preceding.push_back(fingerprint(&record));
        }
        self.source.close();
        if first.is_none() && self.source.position() < offsets.end {
            return Ok(None);
        }

        let mut matcher = Matcher::new(preceding, first.as_ref(), offsets.start, interval.target_start);
        self.target.open(copy, interval.target_start..target_end);
        while let Some(record) = self.target.next().await? {
            if let Some(offset) = matcher.handle(&record) {
                self.target.close();
                return Ok(Some(Begin { offset, is_confirmed: true }));
            }
        }

        let begin = Begin { offset: matcher.offset, is_confirmed: first.is_none() };
        Ok((self.target.position() >= target_end).then_some(begin))
    }
}

impl Matcher {
    fn new(fingerprints: VecDeque<u64>, first: Option<&Record>, begin: i64, target_start: i64) -> Self {
        let mut preceding = BTreeMap::new();
        for fingerprint in fingerprints {
            *preceding.entry(fingerprint).or_default() += 1;
        }

        let is_adjacent = first.is_some_and(|first| first.offset == begin);
        Self { preceding, first: first.map(fingerprint), is_adjacent, offset: target_start }
    }

    /// Returns the begin if this is the repair's first record.
    fn handle(&mut self, record: &Record) -> Option<i64> {
        let found = fingerprint(record);
        if let Some(count @ 1..) = self.preceding.get_mut(&found) {
            *count -= 1;
            self.offset = record.offset + 1;
            return None;
        }
        (self.first == Some(found)).then_some(if self.is_adjacent { record.offset } else { self.offset })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a record at its index. A dot is a marker, or a record that compaction has removed.
    fn records(log: &str) -> Vec<Record> {
        let letters = log.bytes().zip(0..).filter(|(letter, _)| *letter != b'.');
        letters
            .map(|(letter, offset)| Record { offset, value: Some(vec![letter].into()), ..Record::default() })
            .collect()
    }

    #[test]
    fn a_begin_is_found_despite_markers_compaction_and_equal_records() {
        let cases = [
            ("abcd", 2, "a.bcd", Some(3)),
            ("ab.cd", 2, "abcd", Some(2)),
            ("aaaa", 2, ".aaaa", Some(3)),
            ("..cd", 2, "abcd", Some(2)),
            ("ab.cd", 2, "a.cd", Some(1)),
            // The repair's first record has a successor, which the copy may still lack.
            ("ab.d", 2, "abcd", Some(2)),
            ("abcd", 2, "d", None),
        ];
        for (source, begin, copy, expected) in cases {
            let (before, after): (Vec<_>, Vec<_>) = records(source).into_iter().partition(|it| it.offset < begin);
            let mut matcher = Matcher::new(before.iter().map(fingerprint).collect(), after.first(), begin, 0);
            assert_eq!(records(copy).iter().find_map(|record| matcher.handle(record)), expected, "{source} {copy}");
        }
    }
}
