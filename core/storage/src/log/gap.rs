//! The gap in a log's offsets after a restore.
//!
//! The lost cluster may have used the offsets after the restored end. So the first new record is at
//! [`LogConfig::offset_floor`](super::LogConfig::offset_floor), and a reader with a position in between skips no record.
//! An idle log has no gap yet, and its groups no lag.
//!
//! A transaction marker stands on each side of the gap, since every client skips those:
//! * The first begins the new leader epoch at the restored end, where OffsetForLeaderEpoch must find it.
//! * The second is the only batch of its segment, and the only one that may be too far from its segment's base for the
//!   index. Segments therefore stay contiguous, and replicas and tiers need nothing but the batches.

use bytes::Bytes;
use highwater_base::time::WallMs;
use highwater_wire::records::{BatchHeader, ControlType, Marker};

/// The producer id of the markers, which no producer gets.
const PRODUCER_ID: i64 = i64::MAX;

/// A marker for either side of a gap.
pub(super) fn marker(now: WallMs) -> Bytes {
    Marker { control: ControlType::Commit, coordinator_epoch: 0 }.to_batch(PRODUCER_ID, 0, now.0)
}

/// Whether a batch is such a marker, or what compaction has left of one.
pub(super) fn is_marker(header: &BatchHeader) -> bool {
    header.producer_id == PRODUCER_ID
}
