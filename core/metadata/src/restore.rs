//! How far a restore advances offsets and schema ids, beyond all that the lost cluster may have assigned.
//!
//! A restore cannot know of other restores of the same backup, so the distance comes from the clock. Nothing is assigned
//! twice unless a restored cluster has outrun that clock: with [`OFFSETS_PER_SECOND`] records in one partition, or one
//! schema or election per second, on average until the next restore.

use std::collections::BTreeMap;

use highwater_base::ids::{Offset, TopicId};
use highwater_base::time::WallMs;

use crate::Image;
use crate::config::SCHEMAS_TOPIC;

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
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Restore {
    /// Its time in seconds since 2026, and higher than that of the restore before. It is also the lowest new schema id.
    #[prost(int32, tag = "1")]
    pub clock: i32,
    /// The lowest offset of a new record, by topic name. It outlives the topic, as the positions that clients store do.
    #[prost(btree_map = "string, int64", tag = "2")]
    offset_floors: BTreeMap<String, i64>,
}

impl Restore {
    /// A restore of `image` at `now`. `ends` has the end offsets of the restored partitions.
    pub fn of(image: &Image, ends: impl Iterator<Item = (TopicId, Offset)>, now: WallMs) -> Self {
        let before = image.last_restore();
        let seconds = (now.0.saturating_sub(CLOCK_START_MS) / 1000).clamp(0, CLOCK_MAX.into());
        let clock = i32::try_from(seconds).expect("it is clamped").max(before.clock + 1);
        let gap = GAP_MIN + i64::from(clock - before.clock) * OFFSETS_PER_SECOND;

        let mut highest_ends = BTreeMap::new();
        for (topic, end) in ends {
            let highest = highest_ends.entry(topic).or_insert(end);
            *highest = end.max(*highest);
        }

        // Only the brokers keep positions in these topics, and the registry appends at the offset that it expects.
        let mut offset_floors = BTreeMap::new();
        for topic in image.topics().filter(|topic| !topic.is_internal() && *topic.name != *SCHEMAS_TOPIC) {
            let end = highest_ends.get(&topic.id).copied().unwrap_or_default();
            offset_floors.insert(topic.name.to_string(), end.max(before.offset_floor(&topic.name)).0 + gap);
        }
        Self { clock, offset_floors }
    }

    /// The lowest offset of a new record in a topic.
    pub fn offset_floor(&self, topic: &str) -> Offset {
        Offset(self.offset_floors.get(topic).copied().unwrap_or(0))
    }
}
