//! When the batches of one partition were appended, since their age counts from then at the earliest.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_core::ids::{LeaderEpoch, Offset};
use highwater_wire::records::BatchHeader;

/// The appends of a partition's leaders.
#[derive(Debug, Default)]
pub struct Appends {
    /// The first offset and the earliest possible time of each, by its leader epoch and its end.
    by_end: BTreeMap<(LeaderEpoch, Offset), (Offset, i64)>,
}

impl Appends {
    /// Records that a leader has just appended these offsets, when no clock showed less than `earliest_ms`.
    pub fn record(&mut self, epoch: LeaderEpoch, offsets: Range<Offset>, earliest_ms: i64) {
        self.by_end.insert((epoch, offsets.end), (offsets.start, earliest_ms));
    }

    /// The earliest time from which a broker may count the age of a batch.
    pub fn newest_ms(&self, header: &BatchHeader) -> i64 {
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        let base = Offset(header.base_offset);
        let next = self.by_end.range((epoch, base.advanced(1))..).next();
        let holder = next.filter(|((appended_in, _), (start, _))| *appended_in == epoch && *start <= base);
        holder.map_or(header.max_timestamp, |(_, (_, appended_ms))| header.max_timestamp.max(*appended_ms))
    }
}
