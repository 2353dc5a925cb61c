//! How far a restore advances offsets and schema ids, beyond all that the lost cluster may have assigned.
//!
//! A restore cannot know of other restores of the same backup, so the distance comes from the clock. Nothing is assigned
//! twice unless a restored cluster has outrun that clock: with [`OFFSETS_PER_SECOND`] records in one partition, or one
//! schema or election per second, on average until the next restore.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_base::ids::{Offset, PartitionId};
use highwater_base::time::WallMs;

use crate::Image;
use crate::config::SCHEMAS_TOPIC;
use crate::record::Id;

/// The start of 2026, before which no cluster has run.
const CLOCK_START_MS: i64 = 1_767_225_600_000;

/// Where the clock stops, so that leader epochs keep room for elections.
const CLOCK_MAX: i32 = 1_000_000_000;

/// The gap in offsets for each second of the clock. With it they stay below 2^44, as the search sink needs.
pub const OFFSETS_PER_SECOND: i64 = 1 << 14;

/// How far producer ids advance for each second of the clock. Leader epochs and schema ids advance by one.
pub const PRODUCER_IDS_PER_SECOND: i64 = 1 << 20;

/// The gap that every restore leaves besides.
const GAP_MIN: i64 = 1 << 32;

/// The last restore of a cluster. The default stands for none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Restore {
    /// Its time in seconds since 2026, and higher than that of the restore before. It is also the lowest new schema id.
    #[prost(int32, tag = "1")]
    pub clock: i32,
    /// By name. An entry outlives its topic, as the positions that clients store do.
    #[prost(btree_map = "string, message", tag = "2")]
    topics: BTreeMap<String, RestoredTopic>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RestoredTopic {
    #[prost(message, required, tag = "1")]
    id: Id,
    /// The lowest offset of a new record.
    #[prost(int64, tag = "2")]
    offset_floor: i64,
    /// The partitions that were restored with their records, by index.
    #[prost(btree_map = "int32, message", tag = "3")]
    partitions: BTreeMap<i32, Gaps>,
}

/// The offsets of a partition that restores have skipped.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Gaps {
    /// The start and the end of each gap, in order.
    #[prost(int64, repeated, tag = "1")]
    bounds: Vec<i64>,
}

impl Restore {
    /// A restore of `image` at `now`. `ends` has the end offsets of the restored partitions.
    pub fn of(image: &Image, ends: &BTreeMap<PartitionId, Offset>, now: WallMs) -> Self {
        let before = image.last_restore();
        let seconds = (now.0.saturating_sub(CLOCK_START_MS) / 1000).clamp(0, CLOCK_MAX.into());
        let clock = i32::try_from(seconds).expect("it is clamped").max(before.clock + 1);
        let distance = GAP_MIN + i64::from(clock - before.clock) * OFFSETS_PER_SECOND;

        // Only the brokers keep positions in these topics, and the registry appends at the offset that it expects.
        let mut topics = BTreeMap::new();
        for topic in image.topics().filter(|topic| !topic.is_internal() && *topic.name != *SCHEMAS_TOPIC) {
            let restored: Vec<_> = topic.partition_ids().filter_map(|id| Some((id, *ends.get(&id)?))).collect();
            let highest = restored.iter().map(|(_, end)| *end).fold(before.offset_floor(&topic.name), Offset::max);
            let offset_floor = highest.0 + distance;

            let mut partitions = BTreeMap::new();
            for (id, end) in restored {
                partitions.insert(id.index.0, before.gaps(&topic.name, id).followed_by(end.0..offset_floor));
            }
            topics.insert(topic.name.to_string(), RestoredTopic { id: topic.id.into(), offset_floor, partitions });
        }
        Self { clock, topics }
    }

    /// The lowest offset of a new record in a topic.
    pub fn offset_floor(&self, topic: &str) -> Offset {
        Offset(self.topics.get(topic).map_or(0, |topic| topic.offset_floor))
    }

    /// The gaps of a partition, including the one that its next record will leave.
    pub fn gaps(&self, topic: &str, id: PartitionId) -> Gaps {
        let Some(topic) = self.topics.get(topic) else { return Gaps::default() };
        let restored = topic.partitions.get(&id.index.0).filter(|_| topic.id == Id::from(id.topic));
        restored.cloned().unwrap_or_else(|| Gaps { bounds: vec![0, topic.offset_floor] })
    }
}

impl Gaps {
    /// Each gap, in order.
    pub fn iter(&self) -> impl Iterator<Item = Range<i64>> {
        self.bounds.iter().step_by(2).zip(self.bounds.iter().skip(1).step_by(2)).map(|(start, end)| *start..*end)
    }

    /// The start or end of a gap that has `rank` bounds above it.
    pub fn bound(&self, rank: usize) -> Option<Offset> {
        self.bounds.iter().nth_back(rank).copied().map(Offset)
    }

    /// Divides offsets at the bounds of the gaps. Each part comes with whether it is in a gap.
    pub fn divide(&self, offsets: Range<i64>) -> Vec<(Range<i64>, bool)> {
        let mut parts = Vec::new();
        let mut next = offsets.start;
        for gap in self.iter() {
            parts.push((next..gap.start.min(offsets.end), false));
            parts.push((gap.start.max(next)..gap.end.min(offsets.end), true));
            next = next.max(gap.end);
        }
        parts.push((next..offsets.end, false));
        parts.retain(|(part, _)| !part.is_empty());
        parts
    }

    /// The gaps after another restore. Those that the restored log has not crossed become part of the new one.
    fn followed_by(&self, gap: Range<i64>) -> Self {
        let crossed = self.iter().filter(|earlier| earlier.end <= gap.start);
        let mut bounds: Vec<_> = crossed.flat_map(|earlier| [earlier.start, earlier.end]).collect();
        bounds.extend([gap.start, gap.end]);
        Self { bounds }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_divided_at_the_gaps_of_all_restores() {
        let gaps = Gaps::default().followed_by(5..100).followed_by(110..200).followed_by(110..300);
        assert_eq!(
            gaps.divide(2..305),
            [(2..5, false), (5..100, true), (100..110, false), (110..300, true), (300..305, false)]
        );
        assert_eq!(gaps.divide(50..105), [(50..100, true), (100..105, false)]);
        assert_eq!(gaps.divide(1..3), [(1..3, false)]);
    }
}
