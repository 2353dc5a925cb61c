//! Moves the local start of a tiered replica, leader or follower, over records that are uploaded or deleted.

use super::Host;
use super::policy::Pressure;
use crate::disk::space::Purpose;
use crate::ids::{Offset, PartitionId};
use crate::log::AgeLimit;
use crate::partition::{Eviction, Replica};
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
    let Some(replica) = host.replicas.replica(id).filter(|_| !host.replicas.is_shrinking(id)) else { return false };
    let Some(plan) = plan(host, replica, pressure) else { return false };
    if plan.start <= replica.log.start_offset() && !plan.rolls {
        return replica.log.has_deleted_segments();
    }

    let eviction = Eviction { start: plan.start, rolls: plan.rolls, purpose: purpose(replica, &plan) };
    host.replicas.evict(id, eviction, host.out);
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

fn purpose(replica: &Replica, plan: &Plan) -> Purpose {
    let end = if plan.rolls { replica.log.end_offset() } else { plan.start };
    let gain = replica.log.bytes_between(replica.log.start_offset(), end);
    let may_use_reserve = gain >= RESERVE_GAIN_BYTES_MIN || planted::is(Bug::TierEvictionsUseReserve);
    if may_use_reserve { Purpose::Cleanup } else { Purpose::Coordination }
}
