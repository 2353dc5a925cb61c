//! The cut of one log: where its tail starts and ends, and which pieces of the previous point it can use again.
//!
//! The previous pieces are like a follower's log, and are continued under the same conditions: their last epoch is the
//! log's, and the log still has every tombstone after them.

use std::sync::Arc;

use super::{Host, name_of};
use crate::ids::{LeaderEpoch, Offset, PartitionId};
use crate::log::{Export, Log};
use crate::metadata::remote::RemoteLog;
use crate::partition::Replica;
use crate::remote::manifest::Entry;
use crate::remote::point::step::Target;
use crate::remote::point::{LogCopy, piece};

/// So many small pieces at the end of a tail are uploaded again as one.
const SMALL_PIECES_MAX: usize = 16;

/// A tiered log's tail may have the size of so many extents, since its records are uploaded twice.
const TAIL_EXTENTS_MAX: u64 = 16;

/// The size that it may have however small extents are.
const TAIL_BYTES_ALLOWED: u64 = 1 << 20;

/// Where a log starts, noted before any log is cut. A later start could lie beyond a group's offset in the point.
pub(super) struct Start {
    local: Offset,
    pointer: Option<Arc<RemoteLog>>,
}

/// A log that is cut.
pub(super) struct Tail {
    /// Its part of the point, without the pieces that are yet to be stored.
    pub(super) copy: LogCopy,
    /// The records for those.
    pub(super) source: Option<Export>,
    pub(super) needs_key: bool,
}

impl Start {
    pub(super) fn of(host: &Host<'_>, id: PartitionId, log: &Log) -> Self {
        Self { local: log.start_offset(), pointer: host.image.remote_log(id).cloned() }
    }

    /// The newest pointer that has this start.
    fn pointer(&self, current: Option<&Arc<RemoteLog>>) -> Option<RemoteLog> {
        let noted = self.pointer.as_ref()?;
        Some(RemoteLog::clone(current.filter(|current| current.start == noted.start).unwrap_or(noted)))
    }
}

impl Tail {
    /// Cuts a leader's log at its high watermark, and pins the records that the bucket lacks.
    pub(super) fn cut(host: &Host<'_>, target: &Target, replica: &Replica, noted: &Start) -> Result<Self, String> {
        let id = target.partition();
        let log = &replica.log;
        let pointer = noted.pointer(host.image.remote_log(id));
        let start = pointer.as_ref().map_or(noted.local, RemoteLog::end);
        let end = replica.high_watermark;
        if start > end || start < log.first_stored_offset() {
            return Err(format!("records of {} were deleted during the cut", name_of(host.image, id)));
        }

        let small_bytes = host.image.remote_config().extent_bytes / 2;
        let needs_key = host.image.topic_by_id(id.topic).is_none_or(|topic| piece::needs_key(host.image, topic));
        let previous = target.previous.as_ref().filter(|previous| previous.piece_key.is_empty() != needs_key);
        let previous = previous.filter(|previous| is_continued(previous, log, start, end));
        let (pieces, from) =
            previous.map_or((Vec::new(), start), |previous| reuse(previous, log, start, end, small_bytes));
        let source = (from < end).then(|| log.export(host.replicas.log_disk(), from..end, u64::MAX)).transpose();
        let source = source.map_err(|error| format!("cannot read {}: {error}", name_of(host.image, id)))?;

        let last_epoch = log.epoch_at(end.advanced(-1)).filter(|_| start < end).map(|epoch| epoch.0);
        let Target { topic_id, index, .. } = *target;
        let piece_key = previous.map(|previous| previous.piece_key.clone()).unwrap_or_default();
        let copy = LogCopy { topic_id, index, start: start.0, end: end.0, last_epoch, pointer, pieces, piece_key };
        Ok(Self { copy, source, needs_key })
    }
}

/// Checks that a tiered log's uploads are not too far behind for a cut.
pub(super) fn check_backlog(host: &Host<'_>, id: PartitionId, replica: &Replica) -> Result<(), String> {
    if host.image.topic_by_id(id.topic).is_none_or(|topic| topic.config.tier.is_none()) {
        return Ok(());
    }
    let log = &replica.log;
    let bytes_max = (host.image.remote_config().extent_bytes * TAIL_EXTENTS_MAX).max(TAIL_BYTES_ALLOWED);
    let uploaded = host.image.remote_log(id).map_or(log.start_offset(), |pointer| pointer.end());
    if log.bytes_between(uploaded, replica.high_watermark) <= bytes_max {
        return Ok(());
    }

    let name = name_of(host.image, id);
    let stable = replica.last_stable_offset();
    let is_blocked = log.bytes_between(stable, replica.high_watermark) > bytes_max / 2;
    let oldest = log.describe_producers().into_iter().find(|state| state.current_txn_start_offset == stable.0);
    Err(match oldest.filter(|_| is_blocked) {
        Some(state) => format!(
            "the transaction of producer {} has been open in {name} since offset {stable}, and blocks its uploads; \
             see `highwater transaction list`",
            state.producer_id
        ),
        None => format!("the uploads of {name} are more than {} MiB behind", bytes_max >> 20),
    })
}

/// Whether the log's records from `start` to `end` continue the previous pieces.
fn is_continued(previous: &LogCopy, log: &Log, start: Offset, end: Offset) -> bool {
    let last_epoch = previous.last_epoch.map(LeaderEpoch);
    let is_mostly_obsolete = log.config().compact && previous.piece_bytes() / 2 > log.size_bytes();
    (previous.start..previous.end).contains(&start.0)
        && (log.tombstones_from()..=end).contains(&Offset(previous.end))
        && last_epoch.is_some_and(|epoch| log.epoch_at(Offset(previous.end - 1)) == Some(epoch))
        && !is_mostly_obsolete
}

/// The previous pieces that stay, and the offset from which new ones are needed.
fn reuse(previous: &LogCopy, log: &Log, start: Offset, end: Offset, small_bytes: u64) -> (Vec<Entry>, Offset) {
    let mut pieces = previous.pieces.clone();
    pieces.retain(|piece| piece.span.end > start.0);

    let is_mergeable = |piece: &&Entry| piece.span.bytes < small_bytes && piece.span.base >= log.tombstones_from().0;
    let small = pieces.iter().rev().take_while(is_mergeable).count();
    if small < SMALL_PIECES_MAX || previous.end == end.0 {
        return (pieces, Offset(previous.end));
    }
    let merged = pieces.split_off(pieces.len() - small);
    (pieces, start.max(Offset(merged[0].span.base)))
}
