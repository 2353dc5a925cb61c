//! The bounds and the age of the records that a share group has yet to finish. It needs no queue, so it also describes a
//! group that has no members.

use highwater_wire::ErrorCode;
use highwater_wire::describe_backlog::Backlog;
use highwater_wire::records::BatchHeader;

use super::{CLOCK_SKEW_MS_MAX, Host};
use crate::ids::{Offset, PartitionId};

pub(super) fn describe(host: &mut Host<'_>, id: PartitionId, start: Offset) -> Backlog {
    let failure = |error: ErrorCode| Backlog { error_code: error.code(), ..Default::default() };
    let tiered_timestamp = tiered_timestamp(host, id, start);
    let replica = match host.replicas.serving_leader(id) {
        Ok(leader) if leader.is_caught_up() => &leader.replica,
        Ok(_) => return failure(ErrorCode::OffsetNotAvailable),
        Err(error) => return failure(error),
    };

    let disk = host.replicas.log_disk();
    let timestamp_max = host.now.wall.0.saturating_add(CLOCK_SKEW_MS_MAX);
    let backlog = replica.records_end(disk).and_then(|end| {
        let local_timestamp = replica.log.first_timestamp(disk, start, end, timestamp_max)?;
        Ok(Backlog {
            error_code: ErrorCode::None.code(),
            log_start_offset: replica.start_offset().0,
            end_offset: end.0,
            oldest_timestamp_ms: tiered_timestamp
                .filter(|timestamp| *timestamp <= timestamp_max)
                .or(local_timestamp)
                .unwrap_or(-1),
        })
    });
    backlog.unwrap_or_else(|error| failure(host.replicas.handle_read_error(id, error, host.out)))
}

/// The first timestamp of the batch at `start`, if that is in tiered storage. The first call only loads it.
fn tiered_timestamp(host: &mut Host<'_>, id: PartitionId, start: Offset) -> Option<i64> {
    let replica = &host.replicas.leader(id)?.replica;
    let start = start.max(replica.start_offset());
    let source = replica.remote_source(start)?;
    let read = host.replicas.cache_mut().read(host.now.mono, &source, start.0..i64::MAX, 0, true).ok()?;
    let front = read.slices.first()?.stored(BatchHeader::LEN as u64).read().ok()?;
    Some(BatchHeader::parse(&front).ok()?.first_timestamp())
}
