//! Acknowledgements, redrives and starts, whose responses wait until the coordinator has stored their changes.
//!
//! A change that times out stays in its journal, and may still take effect.

use std::time::Duration;

use highwater_wire::share_acknowledge::AcknowledgementBatch;
use highwater_wire::{ErrorCode, RedriveRecordsRequest, RedriveRecordsResponse};

use super::journal::{Entry, Mark};
use super::{Host, QueueId, RequestId, SharePartitions, Timer, respond};
use crate::group::GroupId;
use crate::ids::PartitionId;
use crate::message::{ShareAcknowledgements, ShareResponse};
use crate::partition::Caller;
use crate::time::Instant;

/// Long enough for a coordinator to fail over, and shorter than the request timeouts of clients.
const STORE_WAIT_MAX: Duration = Duration::from_secs(8);

/// A request that waits for the coordinator.
pub(super) struct Update {
    caller: Caller,
    /// A row that still waits has the error that it gets at the deadline.
    rows: Vec<(PartitionId, ErrorCode)>,
    waiting: usize,
    deadline: Instant,
    kind: Kind,
}

enum Kind {
    Acknowledge,
    /// It has one row.
    Redrive(RedriveRecordsResponse),
    Start,
}

/// A partition of a request, and the mark that it waits for. Without one, it waits for the queue's start offset.
type Row = (PartitionId, Result<(QueueId, Option<Mark>), ErrorCode>);

impl SharePartitions {
    pub(super) fn acknowledge(&mut self, host: &mut Host<'_>, caller: Caller, request: &ShareAcknowledgements) {
        let ShareAcknowledgements { member, is_closing, partitions } = request;
        let mut apply = |partition, batches: &[AcknowledgementBatch]| {
            host.replicas.serving_leader(partition)?;
            let id = self.find(&member.group, partition).ok_or(ErrorCode::InvalidRecordState)?;
            Ok((id, Some(self.touch(id).queue.acknowledge(host.now, &member.id, batches, *is_closing)?)))
        };
        let rows = partitions.iter().map(|(partition, batches)| (*partition, apply(*partition, batches))).collect();
        self.begin_update(host, caller, rows, Kind::Acknowledge);
    }

    pub(super) fn redrive(
        &mut self,
        host: &mut Host<'_>,
        caller: Caller,
        partition: PartitionId,
        request: &RedriveRecordsRequest,
    ) {
        let mut response = RedriveRecordsResponse::default();
        let awaited = self.open(host, &request.group_id.as_str().into(), partition).map(|id| {
            let log_start = host.replicas.expect_leader(partition).replica.start_offset().0;
            let hosted = self.touch(id);
            hosted.has_demand |= !hosted.queue.is_started();
            let keeps_letters = hosted.keeps_letters();
            let queue = &mut hosted.queue;

            if request.kept_from >= 0 && keeps_letters {
                response = queue.redrive_kept(host.now, request.kept_from, log_start, request.skips_deleted);
            } else {
                response.kept_next = request.kept_from;
            }
            for &offset in &request.offsets {
                response.outcomes.push(queue.redrive(host.now, offset, log_start, keeps_letters) as i8);
            }

            // Even if nothing has changed, the caller must learn whether the group exists.
            (id, Some(queue.journal.push(Entry::Probe)))
        });
        self.begin_update(host, caller, vec![(partition, awaited)], Kind::Redrive(response));
    }

    pub(super) fn start(&mut self, host: &mut Host<'_>, caller: Caller, group: &GroupId, partitions: &[PartitionId]) {
        let mut rows = Vec::new();
        for &partition in partitions {
            let opened = self.open(host, group, partition);
            rows.push((partition, opened.map(|id| (id, None))));
        }
        self.begin_update(host, caller, rows, Kind::Start);
    }

    /// Once a queue has a start offset, lets the rows that have waited for one wait until it is stored.
    pub(super) fn maybe_confirm_start(&mut self, id: QueueId) {
        let hosted = self.queues.get_mut(&id).expect("it is advancing");
        hosted.starts.retain(|(number, _)| self.updates.contains_key(number));
        if hosted.starts.is_empty() || !hosted.queue.is_started() {
            return;
        }

        // The queue may be older than a reset, which only a request to the coordinator reveals.
        let mark = hosted.queue.journal.push(Entry::Probe);
        for (number, row) in std::mem::take(&mut hosted.starts) {
            hosted.updates.push_back((mark, number, row));
        }
    }

    /// Completes the rows whose changes a queue has stored, and forgets those that have timed out.
    pub(super) fn complete_updates(&mut self, host: &mut Host<'_>, id: QueueId) {
        while let Some(&(mark, number, row)) = self.queues[&id].updates.front()
            && (self.queues[&id].queue.journal.is_confirmed(mark) || !self.updates.contains_key(&number))
        {
            self.hosted(id).updates.pop_front();
            self.complete_row(host, number, row, ErrorCode::None);
        }
    }

    pub(super) fn complete_row(&mut self, host: &mut Host<'_>, number: RequestId, row: usize, result: ErrorCode) {
        let Some(update) = self.updates.get_mut(&number) else { return };
        update.rows[row].1 = result;
        update.waiting -= 1;
        if update.waiting == 0 {
            self.finish_update(host, number);
        }
    }

    /// Handles a row whose queue has ended because its state was reset. A start continues with the new state.
    pub(super) fn handle_outdated_row(&mut self, host: &mut Host<'_>, group: &GroupId, number: RequestId, row: usize) {
        let Some(Update { kind: Kind::Start, rows, .. }) = self.updates.get(&number) else {
            return self.complete_row(host, number, row, ErrorCode::InvalidRecordState);
        };

        let (partition, _) = rows[row];
        match self.open(host, group, partition) {
            Ok(id) => self.touch(id).starts.push((number, row)),
            Err(error) => self.complete_row(host, number, row, error),
        }
    }

    pub(super) fn finish_update(&mut self, host: &mut Host<'_>, number: RequestId) {
        let Update { caller, rows, deadline, kind, .. } = self.updates.remove(&number).expect("it ends once");
        self.timers.remove(&(deadline, Timer::Update(number)));
        let response = match kind {
            Kind::Acknowledge => ShareResponse::Acknowledge(rows),
            Kind::Redrive(response) if rows[0].1 == ErrorCode::None => ShareResponse::Redrive(Ok(response)),
            Kind::Redrive(_) => ShareResponse::Redrive(Err(rows[0].1)),
            Kind::Start => ShareResponse::Start(rows.into_iter().map(|(_, result)| result).collect()),
        };
        respond(caller, response, host.out);
    }

    fn begin_update(&mut self, host: &mut Host<'_>, caller: Caller, rows: Vec<Row>, kind: Kind) {
        let number = self.next_number();
        let deadline = host.now.mono + STORE_WAIT_MAX;
        let pending = rows.iter().map(|(partition, _)| (*partition, ErrorCode::RequestTimedOut)).collect();
        self.updates.insert(number, Update { caller, rows: pending, waiting: rows.len(), deadline, kind });
        self.timers.insert((deadline, Timer::Update(number)));

        for (row, (_, awaited)) in rows.into_iter().enumerate() {
            match awaited {
                Ok((id, None)) => self.touch(id).starts.push((number, row)),
                Ok((id, Some(mark))) if !self.queues[&id].queue.journal.is_confirmed(mark) => {
                    self.hosted(id).updates.push_back((mark, number, row));
                }
                Ok(_) => self.complete_row(host, number, row, ErrorCode::None),
                Err(error) => self.complete_row(host, number, row, error),
            }
        }
    }
}
