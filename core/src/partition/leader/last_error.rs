//! The error for a batch that follows one which failed with a retriable error.
//!
//! A producer has batches 7 and 8 in flight. The disk is full, so 7 is rejected, and 8 has a sequence gap. On
//! OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka bumps its epoch for all partitions and resends every unacknowledged batch,
//! which creates duplicates. So for a while a gap gets the same error as its likely cause, and the producer just
//! retries. A gap with another cause is reported slightly later.

use highwater_wire::ErrorCode;

use crate::limits::RETRIABLE_ERROR_MEMORY;
use crate::message::ProduceRejection;
use crate::time::Instant;

/// A leader's last retriable append error, and until when sequence gaps are attributed to it.
#[derive(Debug, Default)]
pub(in crate::partition) struct LastRetriableError(Option<(ErrorCode, Instant)>);

impl LastRetriableError {
    /// Records a retriable error, or replaces a sequence error with the recorded one.
    pub(in crate::partition) fn review(&mut self, now: Instant, rejection: &mut ProduceRejection) {
        match (rejection.code, self.0) {
            (ErrorCode::KafkaStorageError | ErrorCode::NotEnoughReplicas, _) => {
                self.0 = Some((rejection.code, now + RETRIABLE_ERROR_MEMORY));
            }
            (ErrorCode::OutOfOrderSequenceNumber, Some((code, until))) if now < until => {
                *rejection = ProduceRejection { log_start_offset: rejection.log_start_offset, ..code.into() };
            }
            _ => {}
        }
    }
}
