//! The bounds and the age of the records that a share group has yet to finish. It needs no queue, so it also describes a
//! group that has no members.

use highwater_wire::ErrorCode;
use highwater_wire::describe_backlog::Backlog;

use super::{CLOCK_SKEW_MS_MAX, Host};
use crate::ids::{Offset, PartitionId};

pub(super) fn describe(host: &mut Host<'_>, id: PartitionId, start: Offset) -> Backlog {
    let failure = |error: ErrorCode| Backlog { error_code: error.code(), ..Default::default() };
    let replica = match host.replicas.leader(id) {
        Ok(leader) if leader.is_caught_up() => &leader.replica,
        Ok(_) => return failure(ErrorCode::OffsetNotAvailable),
        Err(error) => return failure(error),
    };

    let disk = &host.replicas.disk;
    let timestamp_max = host.now.wall.0.saturating_add(CLOCK_SKEW_MS_MAX);
    let backlog = replica.log.records_end(disk, replica.high_watermark).and_then(|end| {
        Ok(Backlog {
            error_code: ErrorCode::None.code(),
            log_start_offset: replica.log.start_offset().0,
            end_offset: end.0,
            oldest_timestamp_ms: replica.log.first_timestamp(disk, start, end, timestamp_max)?.unwrap_or(-1),
        })
    });
    backlog.unwrap_or_else(|error| failure(host.replicas.handle_read_error(id, error, host.out)))
}
