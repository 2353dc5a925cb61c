//! Produce requests that touch this shard's partitions, and those that wait.
//!
//! A request may hold batches for several partitions; the gateway gets one answer for all of them, once the last can be
//! given. Only who waits for other replicas can run out of time: what the leader has written is stored, and a client that
//! heard otherwise would write it again.
//!
//! Invariants, asserted by [`Produces::check`]:
//! * A request is pending for as long as an outcome is missing.
//! * Every deadline belongs to a pending request.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use highwater_wire::ErrorCode;
use highwater_wire::records::BatchHeader;

use super::Partitions;
use super::leader::{Acceptance, AppendRefusal, Parked};
use super::replica::Counting;
use super::verification::Write;
use crate::event::Event;
use crate::ids::{LeaderEpoch, Offset, PartitionId, Producer, ShardId, Ticket};
use crate::limits;
use crate::log::{AppendError, TransactionEnd};
use crate::message::{Acks, InTransaction, PartitionResponse, ProduceOutcome, ProduceRefusal, Produced, ShardMessage};
use crate::outbox::Outbox;
use crate::planted::{self, Bug};
use crate::time::{Instant, Now};

impl Partitions {
    /// See [`Machine::note_handled`](crate::outbox::Machine::note_handled).
    pub fn note_handled(&mut self, now: Instant) {
        self.produces.note_written(now);
    }

    pub(super) fn handle_produce(
        &mut self,
        now: Now,
        caller: (ShardId, Ticket),
        (acks, deadline): (Acks, Instant),
        batches: Vec<(PartitionId, Bytes)>,
        transaction: Option<&InTransaction>,
        out: &mut Outbox,
    ) {
        let deadline = Some(deadline).filter(|_| acks == Acks::All);
        let produce = self.produces.begin(caller, batches.len(), deadline);
        for (index, (partition, batch)) in batches.into_iter().enumerate() {
            let waiter = (produce, index);
            let header =
                BatchHeader::parse(&batch).ok().filter(|header| header.is_transactional() && header.has_producer_id());
            let outcome = match (header, transaction) {
                (None, _) => self.append(now, partition, &batch, acks, waiter, out),
                (Some(_), None) => Some(Err(ErrorCode::TransactionalIdAuthorizationFailed.into())),
                (Some(header), Some(transaction)) => {
                    let producer = Producer::new(header.producer_id, header.producer_epoch);
                    let write = Write::Batch { batch, sequence: header.base_sequence, acks, waiter };
                    self.write_in_transaction(now, (partition, producer), transaction.clone(), write, out);
                    None
                }
            };
            if let Some(outcome) = outcome {
                self.produces.complete(produce, index, outcome, out);
            }
        }
    }

    /// Ends transactions, and answers as to a produce with `acks=all`.
    pub(super) fn handle_markers(
        &mut self,
        now: Now,
        caller: (ShardId, Ticket),
        markers: &[(PartitionId, Option<LeaderEpoch>, TransactionEnd)],
        out: &mut Outbox,
    ) {
        let produce = self.produces.begin(caller, markers.len(), Some(now.mono + limits::TRANSACTION_WRITE_WAIT_MAX));
        for (index, marker) in markers.iter().enumerate() {
            if let Some(outcome) = self.append_marker(now, marker, (produce, index), out) {
                self.produces.complete(produce, index, outcome, out);
            }
        }
    }

    fn append_marker(
        &mut self,
        now: Now,
        &(id, epoch, end): &(PartitionId, Option<LeaderEpoch>, TransactionEnd),
        waiter: (ProduceId, usize),
        out: &mut Outbox,
    ) -> Option<ProduceOutcome> {
        let Some(leader) = self.replicas.leaders.get_mut(&id) else { return Some(Err(self.absent(id).into())) };
        let is_meant = epoch.is_none_or(|epoch| epoch == leader.state().leader_epoch);
        if !is_meant || out.halt.is_some() || self.coordinators.is_loading_groups(id) {
            return Some(Err(ErrorCode::NotLeaderOrFollower.into()));
        }
        let offset = leader.replica.log.end_offset();
        let accepted = self.replicas.disk.growing(|disk| leader.append_marker(disk, &end, waiter, now));
        if leader.replica.log.end_offset() > offset {
            self.verifications.note_marker(id, &end);
            self.coordinators.note_marker(id, offset, &end, out);
        }
        self.finish_append(now, id, BatchHeader::LEN, accepted, out)
    }

    /// Appends one batch. `None` if its answer has to wait.
    pub(super) fn append(
        &mut self,
        now: Now,
        id: PartitionId,
        batch: &Bytes,
        acks: Acks,
        waiter: (ProduceId, usize),
        out: &mut Outbox,
    ) -> Option<ProduceOutcome> {
        let Some(leader) = self.replicas.leaders.get_mut(&id) else { return Some(Err(self.absent(id).into())) };
        if out.halt.is_some() {
            // After a failed write the log's tail is unknown: nothing may follow it.
            return Some(Err(ErrorCode::KafkaStorageError.into()));
        }
        let (codecs, end) = (&mut self.codecs, leader.replica.log.end_offset());
        let accepted = self.replicas.disk.growing(|disk| leader.append(disk, codecs, batch, acks, waiter, now));
        let traffic = self.traffic.entry(id.topic).or_default();
        match leader.replica.log.end_offset().0 - end.0 {
            0 => traffic.refused += u64::from(accepted.is_err()),
            records => {
                traffic.records_in += records.unsigned_abs();
                traffic.bytes_in += batch.len() as u64;
            }
        }
        let mut outcome = self.finish_append(now, id, batch.len(), accepted, out);
        if let Some(Err(refusal)) = &mut outcome
            && let Some(leader) = self.replicas.leaders.get_mut(&id)
        {
            leader.setback.review(now.mono, refusal);
        }
        outcome
    }

    fn finish_append(
        &mut self,
        now: Now,
        id: PartitionId,
        bytes: usize,
        accepted: Result<Acceptance, AppendRefusal>,
        out: &mut Outbox,
    ) -> Option<ProduceOutcome> {
        match accepted {
            Ok(accepted) => {
                if let Some(base_offset) = accepted.rolled {
                    out.events.push(Event::SegmentRolled { partition: id, base_offset });
                }
                self.note_append(now, id, bytes as u64, out);
                accepted.answer.map(Ok)
            }
            Err(refused) => {
                let log_start = self.replicas.leaders[&id].replica.log.start_offset();
                Some(Err(refusal(refused, log_start).unwrap_or_else(|error| {
                    self.note_failed_append(id, error, out);
                    out.halt.take_if(|_| planted::is(Bug::AppendAfterFailedAppend));
                    ErrorCode::KafkaStorageError.into()
                })))
            }
        }
    }

    /// A file stays open until it is synced, so where descriptors run out, the logs that are held give theirs back.
    pub(super) fn note_failed_append(&mut self, id: PartitionId, error: io::Error, out: &mut Outbox) {
        if error.kind() == io::ErrorKind::QuotaExceeded {
            self.maybe_settle();
        }
        self.replicas.note_failure(id, "cannot append to", error, out);
    }

    /// What follows from an append: the bytes need a sync, and where written bytes count, readers may see them.
    pub(super) fn note_append(&mut self, now: Now, id: PartitionId, bytes: u64, out: &mut Outbox) {
        self.replicas.note_room(out);
        let leader = self.replicas.leaders.get_mut(&id).expect("it has just appended");
        self.watches.mark_appended(&leader.replica.watchers);
        if leader.replica.bytes_since_checkpoint >= limits::CHECKPOINT_BYTES {
            self.replicas.checkpoint(now, id, out);
        }
        let counting = self.replicas.leaders[&id].state().counting;
        match counting {
            Counting::Synced if self.maybe_write_ahead(id) => {}
            Counting::Synced => self.replicas.lane.mark_appended(id, bytes),
            Counting::Written => self.note_progress(now, id, out),
        }
    }
}

/// Names a produce request within its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProduceId(u64);

/// The produce requests of a shard that are not answered yet.
#[derive(Default)]
pub(super) struct Produces {
    pending: BTreeMap<ProduceId, Pending>,
    deadlines: BTreeSet<(Instant, ProduceId)>,
    next: ProduceId,
    /// The first request that has come since the driver last told the time after an input.
    untimed: ProduceId,
}

struct Pending {
    caller: (ShardId, Ticket),
    deadline: Option<Instant>,
    outcomes: Vec<Option<ProduceOutcome>>,
    missing: usize,
    written_at: Instant,
}

impl Produces {
    /// Takes note of a request with `batches` outcomes to come.
    pub(super) fn begin(&mut self, caller: (ShardId, Ticket), batches: usize, deadline: Option<Instant>) -> ProduceId {
        assert!(batches > 0, "a gateway asks only shards that own something of the request");
        let id = self.next;
        self.next = ProduceId(id.0 + 1);
        let outcomes = vec![None; batches];
        let pending = Pending { caller, deadline, outcomes, missing: batches, written_at: Instant::default() };
        self.pending.insert(id, pending);
        self.deadlines.extend(deadline.map(|at| (at, id)));
        id
    }

    /// Takes note that the batches of the newest requests are written by now.
    pub(super) fn note_written(&mut self, now: Instant) {
        let newest = std::mem::replace(&mut self.untimed, self.next)..;
        self.pending.range_mut(newest).for_each(|(_, pending)| pending.written_at = now);
    }

    /// Takes an outcome; the last one answers the request. One that comes after the deadline is dropped.
    pub(super) fn complete(&mut self, id: ProduceId, index: usize, outcome: ProduceOutcome, out: &mut Outbox) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let slot = &mut pending.outcomes[index];
        assert!(slot.is_none(), "a batch has one outcome");
        *slot = Some(outcome);
        pending.missing -= 1;
        if pending.missing == 0 {
            self.answer(id, out);
        }
    }

    /// Answers batches that were parked.
    pub(super) fn release(&mut self, released: Vec<Parked>, out: &mut Outbox) {
        for Parked { produce, index, produced } in released {
            self.complete(produce, index, Ok(produced), out);
        }
    }

    /// Refuses batches that were parked.
    pub(super) fn refuse(&mut self, parked: Vec<Parked>, code: ErrorCode, out: &mut Outbox) {
        for Parked { produce, index, .. } in parked {
            self.complete(produce, index, Err(code.into()), out);
        }
    }

    /// When the next request runs out of time.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Answers what has run out of time.
    pub(super) fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) {
        while let Some(&(deadline, id)) = self.deadlines.first() {
            if deadline > now {
                return;
            }
            self.answer(id, out);
        }
    }

    fn answer(&mut self, id: ProduceId, out: &mut Outbox) {
        let pending = self.pending.remove(&id).expect("only pending requests are answered");
        if let Some(at) = pending.deadline {
            self.deadlines.remove(&(at, id));
        }
        let timed_out = || Err(ProduceRefusal::from(ErrorCode::RequestTimedOut));
        let timed = |batch: Produced| Produced { written_at: batch.written_at.max(pending.written_at), ..batch };
        let outcomes =
            pending.outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(timed_out).map(timed)).collect();
        let (shard, ticket) = pending.caller;
        let response = PartitionResponse::Produced(outcomes);
        out.shards.push((shard, ShardMessage::PartitionResponse { ticket, response }));
    }

    /// Asserts the invariants in the module's head.
    pub(super) fn check(&self) {
        let deadlines = self.pending.iter().filter_map(|(id, pending)| Some((pending.deadline?, *id)));
        assert!(deadlines.collect::<BTreeSet<_>>() == self.deadlines, "deadlines are those of pending requests");
        for pending in self.pending.values() {
            let missing = pending.outcomes.iter().filter(|outcome| outcome.is_none()).count();
            assert!(missing > 0 && missing == pending.missing, "a request without missing outcomes is answered");
        }
    }
}

/// What a client is told when the leader refuses its batch.
///
/// # Errors
/// What the disk fails with, which is not the client's affair.
pub(super) fn refusal(refused: AppendRefusal, log_start: Offset) -> Result<ProduceRefusal, io::Error> {
    let log_start_offset = Some(log_start);
    let error = match refused {
        AppendRefusal::NotEnoughReplicas => {
            return Ok(ProduceRefusal { log_start_offset, ..ErrorCode::NotEnoughReplicas.into() });
        }
        AppendRefusal::Log(error) => error,
    };
    // Kafka tells producers where the log begins, unless it refuses a batch for what it looks like from outside.
    let is_outside = matches!(
        error,
        AppendError::CorruptMessage(_)
            | AppendError::NotOneBatch(_)
            | AppendError::MessageTooLarge(_)
            | AppendError::RecordListTooLarge(_)
    );
    let log_start_offset = log_start_offset.filter(|_| !is_outside);
    let (code, message, records) = match error {
        AppendError::CorruptMessage(message) => (ErrorCode::CorruptMessage, message, Vec::new()),
        AppendError::NotOneBatch(message) => (ErrorCode::InvalidRecord, message, Vec::new()),
        AppendError::InvalidRecord(rejection) => (ErrorCode::InvalidRecord, rejection.message, rejection.records),
        AppendError::InvalidTimestamp(rejection) => (ErrorCode::InvalidTimestamp, rejection.message, rejection.records),
        AppendError::MessageTooLarge(message) => (ErrorCode::MessageTooLarge, message, Vec::new()),
        AppendError::RecordListTooLarge(message) => (ErrorCode::RecordListTooLarge, message, Vec::new()),
        AppendError::UnsupportedCompressionType(message) => {
            (ErrorCode::UnsupportedCompressionType, message, Vec::new())
        }
        AppendError::InvalidProducerEpoch(message) => (ErrorCode::InvalidProducerEpoch, message, Vec::new()),
        AppendError::OutOfOrderSequence(message) => (ErrorCode::OutOfOrderSequenceNumber, message, Vec::new()),
        AppendError::InvalidTxnState(message) => (ErrorCode::InvalidTxnState, message, Vec::new()),
        AppendError::CoordinatorFenced(message) => (ErrorCode::TransactionCoordinatorFenced, message, Vec::new()),
        AppendError::Full(error) | AppendError::Io(error) => return Err(error),
    };
    Ok(ProduceRefusal { code, message: Some(message), records, log_start_offset })
}
