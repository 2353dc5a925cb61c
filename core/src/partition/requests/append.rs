//! Appends producers' batches and transaction markers to a leader's log, and maps failures to error codes.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use highwater_wire::ErrorCode;
use highwater_wire::records::{BatchHeader, Codecs};

use super::ProduceId;
use crate::disk::space::Purpose;
use crate::event::Event;
use crate::ids::{LeaderEpoch, Offset, PartitionId, ProducerId};
use crate::log::{AppendError, EarlierBatches, REJECTION_DOUBT, TransactionEnd};
use crate::measure::Traffic;
use crate::message::{Acks, ProduceRejection, Produced};
use crate::outbox::Outbox;
use crate::partition::durability::Wal;
use crate::partition::leader::{Acceptance, AppendRejection, Leader};
use crate::partition::replicas::Replicas;
use crate::planted::{self, Bug};
use crate::time::{Instant, Now};

/// The first batches of a request on a shard, whose rejections list the invalid records. Such a list can be a hundred
/// times as long as its batch.
const DETAILED_BATCHES_MAX: usize = 100;

/// A producer's batch for one partition.
#[derive(Clone, Copy)]
pub(in crate::partition) struct Batch<'a> {
    pub(in crate::partition) partition: PartitionId,
    pub(in crate::partition) bytes: &'a Bytes,
    pub(in crate::partition) acks: Acks,
    pub(in crate::partition) earlier: EarlierBatches,
    /// The request, and the batch's index in it.
    pub(in crate::partition) waiter: (ProduceId, usize),
}

/// Appends batches, reusing the codecs with which it validates them.
#[derive(Default)]
pub(in crate::partition) struct Appender {
    codecs: Codecs,
    /// Until when the batches may arrive that follow one for a partition which this shard did not lead.
    misdirected_until: Instant,
}

impl Appender {
    /// Appends one batch. Returns its result, or `None` if that is parked in the leader.
    ///
    /// # Errors
    /// The batch is rejected.
    pub(in crate::partition) fn append(
        &mut self,
        now: Now,
        batch: Batch<'_>,
        replicas: &mut Replicas,
        wal: &mut Wal,
        traffic: &mut BTreeMap<PartitionId, Traffic>,
        out: &mut Outbox,
    ) -> Result<Option<Produced>, ProduceRejection> {
        let Batch { partition: id, bytes, acks, earlier, waiter } = batch;
        let Some(leader) = replicas.leaders.get_mut(&id) else {
            self.note_rejection(now.mono, id, replicas);
            return Err(replicas.error_for_absent(id).into());
        };
        if out.halt.is_some() {
            // After a failed write the log's tail is unknown, so nothing may be appended to it.
            return Err(ErrorCode::KafkaStorageError.into());
        }

        let header = BatchHeader::parse(bytes).ok();
        // A producer with `acks=0` never retries, so its batch is not deferred.
        admit(now, leader, header.as_ref().filter(|_| acks != Acks::None), earlier)?;

        let codecs = &mut self.codecs;
        let next = leader.replica.log.next_offset();
        let accepted = match replicas.full_peers.iter().find(|peer| leader.state().isr.contains(peer)) {
            Some(peer) => Err(AppendRejection::ReplicaFull(*peer)),
            None => replicas
                .disk
                .for_purpose(Purpose::Records, |disk| leader.append(disk, codecs, bytes, acks, waiter, now)),
        };

        // A retried batch is accepted without being appended again, so only the growth of the log counts as traffic.
        let traffic = traffic.entry(id).or_default();
        match leader.replica.log.next_offset().0 - next.0 {
            0 => traffic.refused += u64::from(accepted.is_err()),
            records => {
                traffic.records_in += records.unsigned_abs();
                traffic.bytes_in += bytes.len() as u64;
            }
        }

        let mut result = finish_append(id, accepted, replicas, wal, out);
        if let Err(rejection) = &mut result
            && waiter.1 >= DETAILED_BATCHES_MAX
        {
            rejection.records = Vec::new();
        }

        let Some(leader) = replicas.leaders.get_mut(&id) else { return result };
        if let Err(rejection) = &mut result {
            leader.last_retriable_error.review(now.mono, rejection);
        }

        // The log goes on waiting for a batch that will be retried. The header of a corrupt one may name any producer.
        if result.as_ref().is_err_and(|error| error.code.retriable() && error.code != ErrorCode::CorruptMessage) {
            return result;
        }
        if let Some(header) = header {
            leader.replica.log.settle_first_batch(ProducerId(header.producer_id));
        }

        // A client may still send these records again, as Java does after it has split a batch that is too large.
        if result.is_err() {
            leader.replica.log.doubt_first_batches(now.mono);
        }
        result
    }

    /// Notes that a batch was rejected before its log has seen it, so that the next one does not overtake it.
    pub(in crate::partition) fn note_rejection(&mut self, now: Instant, id: PartitionId, replicas: &mut Replicas) {
        match replicas.leaders.get_mut(&id) {
            Some(leader) => leader.replica.log.doubt_first_batches(now),
            None => self.misdirected_until = now + REJECTION_DOUBT,
        }
    }

    /// Whether a batch may have been rejected just before a leader epoch: by an earlier leader, or by this shard.
    pub(in crate::partition) fn may_have_rejected_before(&self, now: Instant, epoch: LeaderEpoch) -> bool {
        epoch > LeaderEpoch(0) || now < self.misdirected_until
    }
}

/// Checks that a leader takes a client's batch now.
fn admit(
    now: Now,
    leader: &mut Leader,
    header: Option<&BatchHeader>,
    earlier: EarlierBatches,
) -> Result<(), ProduceRejection> {
    let is_deferred = header.is_some_and(|header| leader.replica.log.defers_batch(now.mono, header, earlier));
    let (code, message) = if leader.is_unconfirmed {
        (ErrorCode::NotLeaderOrFollower, "the broker reaches neither the controller nor its in-sync followers")
    } else if leader.replica.is_offline() {
        (ErrorCode::KafkaStorageError, "the partition is offline because its log is damaged")
    } else if is_deferred {
        // Every client retries this error in order. To librdkafka, OUT_OF_ORDER_SEQUENCE_NUMBER can be fatal.
        (ErrorCode::NotEnoughReplicas, "the partition has no state of this producer; retry from the oldest batch")
    } else {
        return Ok(());
    };
    Err(ProduceRejection { message: Some(message.to_owned()), ..code.into() })
}

/// The result of [`append_marker`].
pub(in crate::partition) struct MarkerAppend {
    /// The marker's offset, if the log has grown.
    pub(in crate::partition) offset: Option<Offset>,
    /// To be passed to [`finish_append`].
    pub(in crate::partition) accepted: Result<Acceptance, AppendRejection>,
}

/// Appends a transaction marker.
///
/// # Errors
/// The partition is not led here in the given epoch, or it `is_blocked` for markers.
pub(in crate::partition) fn append_marker(
    now: Now,
    &(id, epoch, end): &(PartitionId, Option<LeaderEpoch>, TransactionEnd),
    waiter: (ProduceId, usize),
    is_blocked: bool,
    replicas: &mut Replicas,
) -> Result<MarkerAppend, ErrorCode> {
    let Some(leader) = replicas.leaders.get_mut(&id) else { return Err(replicas.error_for_absent(id)) };
    let is_current = epoch.is_none_or(|epoch| epoch == leader.state().leader_epoch);
    if !is_current || is_blocked {
        return Err(ErrorCode::NotLeaderOrFollower);
    }

    let offset = leader.replica.log.end_offset();
    let accepted =
        replicas.disk.for_purpose(Purpose::Coordination, |disk| leader.append_marker(disk, &end, waiter, now));
    Ok(MarkerAppend { offset: (leader.replica.log.end_offset() > offset).then_some(offset), accepted })
}

/// Reports a rolled segment or a disk error. Returns the append's result, or `None` if that is parked in the leader.
///
/// # Errors
/// The append was rejected, or the disk has failed.
pub(in crate::partition) fn finish_append(
    id: PartitionId,
    accepted: Result<Acceptance, AppendRejection>,
    replicas: &mut Replicas,
    wal: &mut Wal,
    out: &mut Outbox,
) -> Result<Option<Produced>, ProduceRejection> {
    match accepted {
        Ok(accepted) => {
            if let Some(base_offset) = accepted.rolled {
                out.events.push(Event::SegmentRolled { partition: id, base_offset });
            }
            Ok(accepted.response)
        }
        Err(rejected) => {
            let log_start = replicas.leaders[&id].replica.start_offset();
            Err(rejection(rejected, log_start).unwrap_or_else(|error| {
                let is_full = error.kind() == io::ErrorKind::StorageFull;
                let message = is_full.then(|| "the leader's disk is full".to_owned());
                wal.handle_failed_append(id, error, replicas, out);
                out.halt.take_if(|_| planted::is(Bug::AppendAfterFailedAppend));
                ProduceRejection { message, ..ErrorCode::KafkaStorageError.into() }
            }))
        }
    }
}

/// The error that a client gets for a rejected batch.
///
/// # Errors
/// The cause is an I/O error, whose details are not for the client.
fn rejection(rejected: AppendRejection, log_start: Offset) -> Result<ProduceRejection, io::Error> {
    let log_start_offset = Some(log_start);
    let error = match rejected {
        AppendRejection::NotEnoughReplicas => {
            return Ok(ProduceRejection { log_start_offset, ..ErrorCode::NotEnoughReplicas.into() });
        }
        AppendRejection::ReplicaFull(broker) => {
            let message =
                Some(format!("the disk of broker {broker} is full, and min.insync.replicas needs its replica"));
            return Ok(ProduceRejection { message, ..ErrorCode::KafkaStorageError.into() });
        }
        AppendRejection::Log(error) => error,
    };

    // Kafka reports the log start offset, unless it rejects the batch for its framing, checksum or size.
    let is_framing_error = matches!(
        error,
        AppendError::CorruptMessage(_)
            | AppendError::NotOneBatch(_)
            | AppendError::MessageTooLarge(_)
            | AppendError::RecordListTooLarge(_)
    );
    let log_start_offset = log_start_offset.filter(|_| !is_framing_error);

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
    Ok(ProduceRejection { code, message: Some(message), records, log_start_offset })
}
