//! Deletions of records that are not answered yet.
//!
//! A client is told when the records are gone for good: when that is durable here, and every replica has followed that runs
//! or may be elected when it does. Who deletes to get rid of data, and not only to hide it, relies on that.
//!
//! Source: KIP-107 (low watermark).

use std::collections::BTreeMap;

use highwater_wire::ErrorCode;

use super::fetch::WatchId;
use super::{Partitions, answer};
use crate::ids::{Offset, PartitionId};
use crate::log::DeleteRecordsError;
use crate::message::PartitionResponse;
use crate::outbox::Outbox;
use crate::time::{Instant, Now, Reason};

/// The deletions of a shard that wait.
#[derive(Default)]
pub(super) struct Deletions {
    pending: BTreeMap<WatchId, Deletion>,
}

struct Deletion {
    deadline: Instant,
    /// Where each partition's log starts at least, once it is done, or why that cannot be.
    rows: Vec<(PartitionId, Result<Offset, ErrorCode>)>,
    is_synced: bool,
}

impl Deletions {
    /// When the next deletion that only waits for followers runs out of time.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let waiting = self.pending.values().filter(|deletion| deletion.is_synced);
        waiting.map(|deletion| deletion.deadline).min().map(|at| (at, "deletion of records"))
    }

    /// What was done for this caller is durable.
    pub(super) fn mark_synced(&mut self, caller: WatchId) {
        self.pending.get_mut(&caller).expect("a deletion is kept until it is answered").is_synced = true;
    }
}

impl Partitions {
    pub(super) fn handle_delete_records(
        &mut self,
        now: Now,
        caller: WatchId,
        deadline: Instant,
        targets: &[(PartitionId, Option<Offset>)],
        out: &mut Outbox,
    ) {
        let rows = targets.iter().map(|&(id, offset)| (id, self.delete_records(now, id, offset, out))).collect();
        self.deletions.pending.insert(caller, Deletion { deadline, rows, is_synced: false });
        self.replicas.lane.tell_after_sync(caller);
    }

    fn delete_records(
        &mut self,
        now: Now,
        id: PartitionId,
        offset: Option<Offset>,
        out: &mut Outbox,
    ) -> Result<Offset, ErrorCode> {
        let Some(leader) = self.replicas.leaders.get_mut(&id) else { return Err(self.absent(id)) };
        match leader.delete_records_before(&mut self.replicas.disk, offset) {
            Ok(()) => {
                self.replicas.lane.mark_dirty(id);
                let start = leader.replica.log.start_offset();
                self.watches.mark_appended(&leader.replica.watchers);
                self.apply_retention(now, id, out);
                Ok(start)
            }
            Err(DeleteRecordsError::OutOfRange { .. }) => Err(ErrorCode::OffsetOutOfRange),
            Err(DeleteRecordsError::Io(error)) => {
                self.replicas.note_failure(id, "cannot delete records of", error, out);
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }

    /// Answers the deletions that are done, or out of time.
    pub(super) fn answer_deletions(&mut self, now: Now, out: &mut Outbox) {
        let waiting = self.deletions.pending.iter().filter(|(_, deletion)| deletion.is_synced);
        let done: Vec<_> = waiting
            .filter_map(|(caller, deletion)| {
                let is_late = now.mono >= deletion.deadline;
                let outcome = |(id, row): &(PartitionId, Result<Offset, ErrorCode>)| self.deleted(*id, *row, is_late);
                let outcomes: Option<Vec<_>> = deletion.rows.iter().map(outcome).collect();
                Some((*caller, outcomes?))
            })
            .collect();
        for (caller, outcomes) in done {
            self.deletions.pending.remove(&caller);
            answer(caller, PartitionResponse::RecordsDeleted(outcomes), out);
        }
    }

    /// What has become of a deletion in one partition; none if that is open.
    fn deleted(
        &self,
        id: PartitionId,
        row: Result<Offset, ErrorCode>,
        is_late: bool,
    ) -> Option<Result<Offset, ErrorCode>> {
        let Ok(start) = row else { return Some(row) };
        let (Some(leader), Some(image)) = (self.replicas.leaders.get(&id), &self.image) else {
            return Some(Err(self.absent(id)));
        };
        let elr = image.partition(id).map_or(&[][..], |partition| &partition.elr);
        match leader.low_watermark(image, elr).filter(|low| *low >= start) {
            Some(low) => Some(Ok(low)),
            None => is_late.then_some(Err(ErrorCode::RequestTimedOut)),
        }
    }
}
