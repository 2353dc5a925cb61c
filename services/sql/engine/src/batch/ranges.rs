//! The offsets that a scan must read, and their records. Conditions on partition, offset and time limit them.
//!
//! Compaction may remove a table's row before the scan reaches it, in favour of a record beyond the scan's end. So a
//! table is read in *passes*, each up to the present end, until one of them is quick.

use std::ops::Range;

use highwater_base::time::WallMs;
use highwater_client_machine::Position;
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::RawRecord;

use super::Ends;
use super::conditions::Conditions;
use crate::source::Slot;
use crate::topics::partition_count;
use crate::{Feed, Platform, Polled, Source};

/// The log cleaner is taken not to act on records that are this young.
const QUICK_PASS_MS: u64 = 1000;
const PASSES_MAX: u32 = 20;

/// Partitions, each with offsets.
pub type Ranges = Vec<(i32, Range<i64>)>;

/// Fetches the committed records in some ranges of a topic.
pub struct RangeReader<'a> {
    platform: &'a dyn Platform,
    source: &'a Source,
    feed: Box<dyn Feed + 'a>,
    unread: Ranges,
    done: u64,
    total: u64,
    /// For a table, a time before the ends of `unread` were looked up. `None` once no further pass is needed.
    pass_began_ms: Option<i64>,
    passes: u32,
}

impl<'a> RangeReader<'a> {
    /// Starts to fetch. The ends of the ranges were looked up after `began_ms`.
    ///
    /// # Errors
    /// The caller has no connection.
    pub fn new(platform: &'a dyn Platform, source: &'a Source, ranges: Ranges, began_ms: i64) -> Result<Self> {
        let topic = source.topic.as_str();
        let starts: Vec<_> = ranges.iter().map(|(partition, offsets)| (topic, *partition, offsets.start)).collect();
        let total = ranges.iter().map(|(_, offsets)| offsets.end.abs_diff(offsets.start)).sum();
        let pass_began_ms = (source.kind == SourceKind::Table && total > 0).then_some(began_ms);
        Ok(Self {
            platform,
            source,
            feed: platform.consume(&starts)?,
            unread: ranges,
            done: 0,
            total,
            pass_began_ms,
            passes: 1,
        })
    }

    /// Whether all records were returned.
    pub fn has_ended(&self) -> bool {
        self.done == self.total && self.pass_began_ms.is_none()
    }

    /// The offsets that it has read, and all.
    pub fn progress(&self) -> (u64, u64) {
        (self.done, self.total)
    }

    /// Waits for the next records of any partition, for a fraction of a second at most.
    ///
    /// # Errors
    /// A partition cannot be read.
    pub fn poll(&mut self) -> Result<Option<(i32, Vec<RawRecord>)>> {
        if self.done == self.total {
            self.maybe_begin_pass()?;
            return Ok(None);
        }

        let (index, mut records, next) = match self.feed.poll()? {
            Polled::Records(index, records, next) => (index, records, next),
            Polled::Idle => return Ok(None),
            Polled::End => {
                self.done = self.total;
                return Ok(None);
            }
        };

        let (partition, offsets) = &mut self.unread[index];
        let reached = next.clamp(offsets.start, offsets.end);
        self.done += reached.abs_diff(offsets.start);
        offsets.start = reached;
        if offsets.is_empty() {
            self.feed.pause(index, true);
            records.retain(|record| record.offset < offsets.end);
        }
        Ok(Some((*partition, records)))
    }

    fn maybe_begin_pass(&mut self) -> Result<()> {
        let now_ms = self.platform.services().environment.now_ms();
        if self.pass_began_ms.take().is_none_or(|began_ms| now_ms.abs_diff(began_ms) <= QUICK_PASS_MS) {
            return Ok(());
        }
        if self.passes == PASSES_MAX {
            fail!("{} is written faster than this statement reads it; try again later", self.source.topic);
        }

        let partitions: Vec<_> = self.unread.iter().map(|(partition, _)| *partition).collect();
        let ends = self.platform.offsets(&self.source.topic, &partitions, Position::Latest)?;
        let added = self.unread.iter().zip(ends).map(|((partition, read), end)| (*partition, read.end..end));
        let added = added.filter(|(_, offsets)| !offsets.is_empty()).collect();

        let next = Self::new(self.platform, self.source, added, now_ms)?;
        *self = Self { done: self.done, total: self.total + next.total, passes: self.passes + 1, ..next };
        Ok(())
    }
}

/// The ranges to read. A table needs all records of a partition, whatever their offsets and times.
pub(super) fn ranges(
    platform: &dyn Platform,
    source: &Source,
    conditions: &Conditions<'_>,
    ends: &Ends,
) -> Result<Ranges> {
    let all = 0..partition_count(platform, &source.topic)?;
    let partitions: Vec<_> = all.filter(|partition| conditions.admit_partition((*partition).into())).collect();

    let is_stream = source.kind == SourceKind::Stream;
    let from = match conditions.bounds(Slot::Time) {
        [time @ (1..), _] if is_stream && source.timestamp.is_none() => Position::Timestamp(WallMs(time)),
        _ => Position::Earliest,
    };
    let starts = platform.offsets(&source.topic, &partitions, from)?;
    let ends = ends.of(platform, &source.topic, &partitions)?;

    let [first, last] = if is_stream { conditions.bounds(Slot::Offset) } else { [0, i64::MAX] };
    let offsets = starts.into_iter().zip(ends).map(|(start, end)| start.max(first)..end.min(last.saturating_add(1)));
    Ok(partitions.into_iter().zip(offsets).filter(|(_, offsets)| !offsets.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    /// A slow scan lost the keys that were updated and compacted before it reached them.
    #[test]
    fn only_a_slow_scan_of_a_table_reads_on_to_the_present_end() {
        let mut fixture = Fixture::default();
        fixture.run("CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
        fixture.run("CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='T', VALUE_FORMAT='JSON');");
        fixture.run("INSERT INTO t VALUES (1, 1), (1, 2);");
        let catalog = fixture.sandbox.catalog();

        for (name, began_ms, expected) in [("T", 0, &[0][..]), ("T", -5000, &[0, 1]), ("S", -5000, &[0])] {
            let mut reader =
                RangeReader::new(&fixture.sandbox, &catalog.sources[name], vec![(0, 0..1)], began_ms).unwrap();
            let mut offsets = Vec::new();
            while !reader.has_ended() {
                let (_, records) = reader.poll().unwrap().unwrap_or_default();
                offsets.extend(records.iter().map(|record| record.offset));
            }
            assert_eq!(offsets, expected, "{name} since {began_ms}");
        }
    }
}
