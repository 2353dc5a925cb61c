//! Recognizes a cluster that was restored from its bucket.
//!
//! A restore ends each log at its restore point and uses the later offsets again. It keeps all ids, and raises every
//! leader epoch by at least [`EPOCH_STEP`]. So a position stays valid until its partition's epoch jumps, and any epoch
//! from before the jump identifies the log that it belongs to.
//!
//! Sources: KIP-320.

use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_wire::ErrorCode;
use highwater_wire::offset_for_leader_epoch::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::{TopicPartition, admin, error_of};

/// The least that a restore adds to the leader epochs of its restore point.
pub const EPOCH_STEP: i32 = highwater_base::features::RESTORE_EPOCH_STEP;
/// Less than a step, since the lost cluster may have had elections after the restore point.
const JUMP_MIN: i32 = EPOCH_STEP / 2;

/// Whether a restore lies between two leader epochs of a partition.
pub fn is_between(earlier: LeaderEpoch, current: LeaderEpoch) -> bool {
    current.0.saturating_sub(earlier.0) >= JUMP_MIN
}

/// Asks the leader of the epoch `current` where the first restore after `earlier` has ended the log.
pub fn end_request(
    partition: &TopicPartition,
    earlier: LeaderEpoch,
    current: LeaderEpoch,
) -> OffsetForLeaderEpochRequest {
    // The epochs between `earlier` and the restore belong to the same log.
    let last = LeaderEpoch(earlier.0.saturating_add(JUMP_MIN - 1));
    admin::offsets::epoch_end(&partition.topic, partition.index.0, last, current)
}

/// The first offset that was used again, from the response to an [`end_request`].
///
/// # Errors
/// The leader's error, or a retriable one if the response has no offset.
pub fn end_in(response: &OffsetForLeaderEpochResponse) -> Result<Offset, ErrorCode> {
    let row = response.topics.first().and_then(|topic| topic.partitions.first());
    let row = row.ok_or(ErrorCode::OffsetNotAvailable)?;
    match error_of(row.error_code) {
        Some(code) => Err(code),
        None if row.end_offset < 0 => Err(ErrorCode::OffsetNotAvailable),
        None => Ok(Offset(row.end_offset)),
    }
}
