//! What a batch is told that comes behind one that the partition could not take just then.
//!
//! A producer has batches 7 and 8 on their way. The disk is full, so 7 is refused, and 8 has a gap before it. To
//! OUT_OF_ORDER_SEQUENCE_NUMBER librdkafka answers with a new epoch, for all its partitions, in which it sends again whatever has no answer
//! yet: that is then stored twice. So for a while a gap gets the same refusal as its likely cause, and the producer only tries again.
//! A gap that has another cause is told a little later.

use highwater_wire::ErrorCode;

use crate::limits::SETBACK_MEMORY;
use crate::message::ProduceRefusal;
use crate::time::Instant;

/// A leader's last refusal of a batch for no fault of the batch, and until when it explains gaps.
#[derive(Debug, Default)]
pub(super) struct Setback(Option<(ErrorCode, Instant)>);

impl Setback {
    /// Takes note of a refusal, or puts another in its place.
    pub(super) fn review(&mut self, now: Instant, refusal: &mut ProduceRefusal) {
        match (refusal.code, self.0) {
            (ErrorCode::KafkaStorageError | ErrorCode::NotEnoughReplicas, _) => {
                self.0 = Some((refusal.code, now + SETBACK_MEMORY));
            }
            (ErrorCode::OutOfOrderSequenceNumber, Some((code, until))) if now < until => {
                *refusal = ProduceRefusal { log_start_offset: refusal.log_start_offset, ..code.into() };
            }
            _ => {}
        }
    }
}
