//! DeleteRecords requests.
//!
//! The response is sent once the deletion is durable here and on every replica that is online or electable. A client
//! that deletes in order to erase data, not just to hide it, relies on that.
//!
//! Source: KIP-107 (low watermark).

use std::collections::BTreeMap;

use highwater_wire::ErrorCode;

use super::{Caller, Watches, respond};
use crate::disk::space::Purpose;
use crate::ids::{Offset, PartitionId};
use crate::log::DeleteRecordsError;
use crate::message::PartitionResponse;
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::partition::replicas::Replicas;
use crate::time::{Instant, Reason};

/// The pending DeleteRecords requests of a shard.
#[derive(Default)]
pub(in crate::partition) struct Deletions {
    pending: BTreeMap<Caller, Deletion>,
}

struct Deletion {
    deadline: Instant,
    /// The log start offset that each partition must reach, or its error.
    rows: Vec<(PartitionId, Result<Offset, ErrorCode>)>,
    is_synced: bool,
}

impl Deletions {
    /// When the next request that only waits for followers times out.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let waiting = self.pending.values().filter(|deletion| deletion.is_synced);
        waiting.map(|deletion| deletion.deadline).min().map(|at| (at, "deletion of records"))
    }

    /// Records that the caller's deletions are durable on this broker.
    pub(in crate::partition) fn mark_synced(&mut self, caller: Caller) {
        self.pending.get_mut(&caller).expect("a deletion is kept until its response").is_synced = true;
    }

    /// Parks a request whose records have been deleted locally. It first waits for the next fsync.
    pub(in crate::partition) fn insert(
        &mut self,
        caller: Caller,
        deadline: Instant,
        rows: Vec<(PartitionId, Result<Offset, ErrorCode>)>,
    ) {
        self.pending.insert(caller, Deletion { deadline, rows, is_synced: false });
    }

    /// Responds to the requests that are complete or have timed out.
    pub(in crate::partition) fn respond_to_finished(
        &mut self,
        now: Instant,
        image: Option<&Image>,
        replicas: &Replicas,
        out: &mut Outbox,
    ) {
        let waiting = self.pending.iter().filter(|(_, deletion)| deletion.is_synced);
        let done: Vec<_> = waiting
            .filter_map(|(caller, deletion)| {
                let is_late = now >= deletion.deadline;
                let outcomes = deletion.rows.iter().map(|&(id, row)| outcome(id, row, is_late, image, replicas));
                Some((*caller, outcomes.collect::<Option<Vec<_>>>()?))
            })
            .collect();
        for (caller, outcomes) in done {
            self.pending.remove(&caller);
            respond(caller, PartitionResponse::RecordsDeleted(outcomes), out);
        }
    }
}

/// Advances a leader's log start offset to `offset`, or to the high watermark. Returns the new log start offset.
///
/// # Errors
/// The partition is not led here, the offset is out of range, or the disk fails.
pub(in crate::partition) fn delete_records(
    id: PartitionId,
    offset: Option<Offset>,
    replicas: &mut Replicas,
    watches: &mut Watches,
    out: &mut Outbox,
) -> Result<Offset, ErrorCode> {
    let Some(leader) = replicas.leaders.get_mut(&id).filter(|leader| !leader.is_unconfirmed) else {
        return Err(replicas.error_for_absent(id));
    };
    match replicas.disk.for_purpose(Purpose::Cleanup, |disk| leader.delete_records_before(disk, offset)) {
        Ok(start) => {
            replicas.syncs.mark_dirty(id);
            watches.mark_appended(&leader.replica.watchers);
            Ok(start)
        }
        Err(DeleteRecordsError::OutOfRange { .. }) => Err(ErrorCode::OffsetOutOfRange),
        Err(DeleteRecordsError::Io(error)) => {
            replicas.handle_io_error(id, "cannot delete records of", error, out);
            Err(ErrorCode::KafkaStorageError)
        }
    }
}

/// The outcome of a deletion in one partition. `None` while it waits for followers.
fn outcome(
    id: PartitionId,
    row: Result<Offset, ErrorCode>,
    is_late: bool,
    image: Option<&Image>,
    replicas: &Replicas,
) -> Option<Result<Offset, ErrorCode>> {
    let Ok(start) = row else { return Some(row) };
    let (Some(leader), Some(image)) = (replicas.leaders.get(&id), image) else {
        return Some(Err(replicas.error_for_absent(id)));
    };
    let elr = image.partition(id).map_or(&[][..], |partition| &partition.elr);
    match leader.low_watermark(image, elr).filter(|low| *low >= start) {
        Some(low) => Some(Ok(low)),
        None => is_late.then_some(Err(ErrorCode::RequestTimedOut)),
    }
}
