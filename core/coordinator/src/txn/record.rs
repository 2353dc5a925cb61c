//! The state of a transactional id in Kafka's record format.

use bytes::Bytes;
use highwater_base::features::TRANSACTIONS_BUMP_EPOCHS;
use highwater_base::ids::{Producer, ProducerEpoch, ProducerId};
use highwater_base::time::WallMs;
use highwater_metadata::replicated::{LogRecord, RecordError};
use highwater_wire::records::ControlType;
use highwater_wire::transaction_records::{
    PartitionsSchema, TransactionLogKey, TransactionLogValue, TransactionRecord,
};

use super::{PartitionNames, Status, TransactionalId, TxnState};

/// The new state of an id; `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnRecord(pub(super) TransactionalId, pub(super) Option<TxnState>);

impl TxnRecord {
    /// The record that aborts an open transaction and fences its producer, as its timeout would.
    pub fn abort(id: TransactionalId, open: &TxnState, now: WallMs) -> Self {
        assert_eq!(open.status, Status::Ongoing, "a decision is final");
        Self(id, Some(TxnState { updated: now, ..open.prepared(ControlType::Abort, true, None) }))
    }

    /// The id and its new state.
    pub fn into_parts(self) -> (TransactionalId, Option<TxnState>) {
        (self.0, self.1)
    }
}

impl LogRecord for TxnRecord {
    fn to_key_value(&self) -> (Option<Bytes>, Option<Bytes>) {
        let record = TransactionRecord(
            TransactionLogKey { transactional_id: self.0.to_string() },
            self.1.as_ref().map(to_value),
        );
        let (key, value) = record.encode().expect("ids and names are strings of the wire");
        (Some(key), value)
    }

    fn from_key_value(key: Option<Bytes>, value: Option<Bytes>) -> Result<Option<Self>, RecordError> {
        let record = TransactionRecord::decode(&key.unwrap_or_default(), value.as_ref());
        let Some(TransactionRecord(key, value)) = record.map_err(|error| RecordError::Malformed(error.to_string()))?
        else {
            return Ok(None);
        };
        Ok(Some(Self(key.transactional_id.into(), value.as_ref().map(from_value).transpose()?)))
    }
}

fn to_value(state: &TxnState) -> TransactionLogValue {
    let partitions = state.partitions.topics().map(|(topic, partition_ids)| PartitionsSchema { topic, partition_ids });
    TransactionLogValue {
        producer_id: state.producer.id.0,
        previous_producer_id: state.previous_id.map_or(-1, |id| id.0),
        next_producer_id: state.next_id.map_or(-1, |id| id.0),
        producer_epoch: state.producer.epoch.0,
        transaction_timeout_ms: state.timeout_ms,
        transaction_status: Status::ALL.iter().position(|status| *status == state.status).expect("they are all") as i8,
        transaction_partitions: (state.status != Status::Empty).then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: state.updated.0,
        transaction_start_timestamp_ms: state.began.0,
        client_transaction_version: if state.bumps_epoch { TRANSACTIONS_BUMP_EPOCHS } else { 0 },
        next_producer_epoch: -1,
        last_producer_epoch: state.last_epoch.map_or(-1, |epoch| epoch.0),
    }
}

fn from_value(value: &TransactionLogValue) -> Result<TxnState, RecordError> {
    let topics = value.transaction_partitions.iter().flatten();
    let id = |id: i64| (id >= 0).then_some(ProducerId(id));
    Ok(TxnState {
        producer: Producer::new(value.producer_id, value.producer_epoch),
        status: *Status::ALL.get(usize::from(value.transaction_status.cast_unsigned())).ok_or(RecordError::Newer)?,
        partitions: PartitionNames::of_topics(topics.map(|topic| (&topic.topic, &topic.partition_ids))),
        timeout_ms: value.transaction_timeout_ms,
        began: WallMs(value.transaction_start_timestamp_ms),
        bumps_epoch: value.client_transaction_version >= TRANSACTIONS_BUMP_EPOCHS,
        updated: WallMs(value.transaction_last_update_timestamp_ms),
        last_epoch: (value.last_producer_epoch >= 0).then_some(ProducerEpoch(value.last_producer_epoch)),
        previous_id: id(value.previous_producer_id),
        next_id: id(value.next_producer_id),
    })
}
