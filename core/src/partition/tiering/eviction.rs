//! Moves the local start of a tiered replica, leader or follower, over records that are uploaded or deleted.

use std::io;

use super::Host;
use super::policy::Pressure;
use crate::disk::space::Purpose;
use crate::ids::{Offset, PartitionId};
use crate::log::{AgeLimit, DeleteRecordsError};
use crate::partition::replica::Replica;
use crate::planted::{self, Bug};

/// A replica gives up about so much at a time while the disk needs space, so that all contribute.
const STEP_BYTES: u64 = 64 << 20;
/// An eviction writes several small files. It may take their space from the reserve only if it frees this much.
const RESERVE_GAIN_BYTES_MIN: u64 = 64 << 10;

struct Plan {
    start: Offset,
    /// Whether to close the active segment, so that it can go once the rest of it is uploaded.
    rolls: bool,
}

/// Applies local retention. Returns whether the log has segments or files that are to be removed.
pub(super) fn evict(host: &mut Host<'_>, id: PartitionId, pressure: Pressure) -> bool {
    let Some(replica) = host.replicas.get(id).filter(|_| !host.truncations.contains(id)) else { return false };
    let Some(plan) = plan(host, replica, pressure) else { return false };
    if plan.start <= replica.log.start_offset() && !plan.rolls {
        return replica.log.has_deleted_segments();
    }

    host.replicas.syncs.mark_dirty(id);
    if let Err(error) = apply(host, id, &plan) {
        host.replicas.handle_io_error(id, "cannot delete uploaded segments of", error, host.out);
    }
    true
}

fn plan(host: &Host<'_>, replica: &Replica, pressure: Pressure) -> Option<Plan> {
    let log = &replica.log;
    let config = replica.state.tier.as_ref()?.config;
    let mut uploaded = replica.pointer()?.end().min(replica.high_watermark);
    if planted::is(Bug::TierEvictedBeforeUpload) {
        uploaded = replica.high_watermark;
    }

    let mut start = log.aged_end(config.local_retention, host.now.wall, uploaded).max(replica.start_offset());
    if pressure == Pressure::None {
        return Some(Plan { start, rolls: false });
    }

    let kept_bytes = log.whole_segment_bytes_from(log.start_offset().advanced(1)).saturating_sub(STEP_BYTES);
    start = start.max(log.aged_end(AgeLimit { ms: None, bytes: Some(kept_bytes) }, host.now.wall, uploaded));
    let is_large = log.bytes_between(start, uploaded) >= pressure.upload_bytes_min(host.config.remote.extent_bytes);
    Some(Plan { start, rolls: start >= log.active_base() && is_large })
}

fn apply(host: &mut Host<'_>, id: PartitionId, plan: &Plan) -> io::Result<()> {
    let (replica, disk) = host.replicas.on_disk(id).expect("it has a plan");
    let end = replica.log.end_offset();
    let gain = replica.log.bytes_between(replica.log.start_offset(), if plan.rolls { end } else { plan.start });
    let may_use_reserve = gain >= RESERVE_GAIN_BYTES_MIN || planted::is(Bug::TierEvictionsUseReserve);
    let purpose = if may_use_reserve { Purpose::Cleanup } else { Purpose::Coordination };

    disk.for_purpose(purpose, |disk| {
        match replica.log.delete_records_before(disk, plan.start) {
            Ok(()) => {}
            Err(DeleteRecordsError::Io(error)) => return Err(error),
            Err(DeleteRecordsError::OutOfRange { .. }) => unreachable!("only committed records are evicted"),
        }
        if plan.rolls {
            replica.log.close_segments_before(disk, end)?;
        }
        Ok(())
    })
}
