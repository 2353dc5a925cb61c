//! What `__transaction_state` holds: Kafka's own records, framed as [those of groups](crate::group_records) are.
//!
//! Source: Kafka 4.3's schemas.

use bytes::Bytes;

use crate::group_records::{value_of, versioned};
use crate::{DecodeError, Decoder, EncodeError, Field, Message, Part};

/// The only type of record.
const TYPE: i16 = 0;

/// A transactional id and its state; no state is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionRecord(pub TransactionLogKey, pub Option<TransactionLogValue>);

/// Whose state a record has.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=0)]
pub struct TransactionLogKey {
    /// The producer's transactional id.
    pub transactional_id: String,
}

/// The state of a transactional id.
#[derive(Message, Clone, Debug, PartialEq)]
#[message(versions = 0..=1, flexible = 1..)]
pub struct TransactionLogValue {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer id of the record before.
    #[field(versions = 1.., tag = 0, default = -1)]
    pub previous_producer_id: i64,
    /// The id that follows when the transaction is complete, if this one has no epochs left.
    #[field(versions = 1.., tag = 1, default = -1)]
    pub next_producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// How long a transaction may be open, in milliseconds.
    pub transaction_timeout_ms: i32,
    /// The state of the last transaction.
    pub transaction_status: i8,
    /// Its partitions; null before the first transaction of an epoch.
    pub transaction_partitions: Option<Vec<PartitionsSchema>>,
    /// When this was written.
    pub transaction_last_update_timestamp_ms: i64,
    /// When the transaction began.
    pub transaction_start_timestamp_ms: i64,
    /// 2 if its end raises the epoch.
    #[field(versions = 1.., tag = 2)]
    pub client_transaction_version: i16,
    /// For two-phase commits, which are not served.
    #[field(versions = 1.., tag = 3, default = -1)]
    pub next_producer_epoch: i16,
    /// The previous epoch, while the producer may still retry the request that bumped it. Kafka loses it in a failover.
    #[field(versions = 1.., tag = 10_000, default = -1, ignorable, own)]
    pub last_producer_epoch: i16,
}

/// Partitions of one topic.
#[derive(Part, Clone, Debug, PartialEq)]
pub struct PartitionsSchema {
    /// The topic's name.
    pub topic: String,
    /// Their indexes.
    pub partition_ids: Vec<i32>,
}

impl TransactionRecord {
    /// The record's key and value.
    ///
    /// # Errors
    /// A string is longer than Kafka allows.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let version = *TransactionLogValue::VERSIONS.end();
        Ok((versioned(TYPE, &self.0, 0)?, self.1.as_ref().map(|value| versioned(version, value, version)).transpose()?))
    }

    /// Reads a record; none if it is of another type.
    ///
    /// # Errors
    /// It is not what its version says.
    pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self>, DecodeError> {
        let mut input = Decoder::new(key);
        if i16::decode(&mut input)? != TYPE {
            return Ok(None);
        }
        Ok(Some(Self(Message::decode_body(input, 0)?, value.map(value_of).transpose()?)))
    }
}
