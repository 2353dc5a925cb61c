//! The offsets that a scan must read, and their records. Conditions on partition, offset and time limit them.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_base::time::WallMs;
use highwater_client_machine::Position;
use highwater_sql_syntax::Result;
use highwater_sql_syntax::ast::SourceKind;
use highwater_streams_engine::RawRecord;

use super::conditions::Conditions;
use crate::source::Slot;
use crate::topics::partition_count;
use crate::{Feed, Platform, Polled, Source};

/// Partitions, each with offsets.
pub type Ranges = Vec<(i32, Range<i64>)>;

/// Fetches the committed records in some ranges of a topic.
pub struct RangeReader<'a> {
    feed: Box<dyn Feed + 'a>,
    unread: Ranges,
    done: u64,
    total: u64,
}

impl<'a> RangeReader<'a> {
    /// Starts to fetch.
    ///
    /// # Errors
    /// The caller has no connection.
    pub fn new(platform: &'a dyn Platform, topic: &str, ranges: Ranges) -> Result<Self> {
        let starts: Vec<_> = ranges.iter().map(|(partition, offsets)| (topic, *partition, offsets.start)).collect();
        let total = ranges.iter().map(|(_, offsets)| offsets.end.abs_diff(offsets.start)).sum();
        Ok(Self { feed: platform.consume(&starts)?, unread: ranges, done: 0, total })
    }

    /// Whether all records were returned.
    pub fn has_ended(&self) -> bool {
        self.done == self.total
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
}

/// The ranges to read. A table needs all records of a partition, whatever their offsets and times.
///
/// `ends` keeps the end that each partition had when it was first asked for.
pub(super) fn ranges(
    platform: &dyn Platform,
    source: &Source,
    conditions: &Conditions<'_>,
    ends: &mut BTreeMap<i32, i64>,
) -> Result<Ranges> {
    let all = 0..partition_count(platform, &source.topic)?;
    let partitions: Vec<_> = all.filter(|partition| conditions.admit_partition((*partition).into())).collect();

    let is_stream = source.kind == SourceKind::Stream;
    let from = match conditions.bounds(Slot::Time) {
        [time @ (1..), _] if is_stream && source.timestamp.is_none() => Position::Timestamp(WallMs(time)),
        _ => Position::Earliest,
    };
    let starts = platform.offsets(&source.topic, &partitions, from)?;
    let unknown: Vec<_> = partitions.iter().copied().filter(|partition| !ends.contains_key(partition)).collect();
    ends.extend(unknown.iter().copied().zip(platform.offsets(&source.topic, &unknown, Position::Latest)?));

    let [first, last] = if is_stream { conditions.bounds(Slot::Offset) } else { [0, i64::MAX] };
    let range =
        |(partition, start): (i32, i64)| (partition, start.max(first)..ends[&partition].min(last.saturating_add(1)));
    Ok(partitions.into_iter().zip(starts).map(range).filter(|(_, offsets)| !offsets.is_empty()).collect())
}
