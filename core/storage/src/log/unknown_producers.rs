//! Decides with which batch a producer may begin in a log that has no state of it.
//!
//! Such a producer's sequence number may be above 0 for two reasons. Its state may be gone, through expiry, a restore or
//! a topic that was created again. Or an earlier batch was rejected, possibly by another broker. Appending the later
//! batch would then lose the earlier one: it can no longer be written, and librdkafka reports it as delivered.
//!
//! A client retries from its oldest unacknowledged batch. So the batch is rejected with a retriable error, and admitted
//! if it comes again before any earlier one.
//!
//! This state is not stored. Losing it costs a producer one more retry.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{Producer, ProducerId};
use highwater_base::time::Instant;
use highwater_wire::records::BatchHeader;

/// How long later batches wait for the retry of an earlier one. After that its producer has given it up.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(30);

/// The most producers whose first batch a log waits for. Further ones retry until some of those are admitted.
const AWAITED_MAX: usize = 1024;

/// How many of them may have expired. Most of those never return.
const EXPIRED_MAX: usize = 64;

/// The batch that is to come first from each producer.
#[derive(Debug, Default)]
pub(super) struct UnknownProducers(BTreeMap<ProducerId, FirstBatch>);

#[derive(Clone, Copy, Debug)]
struct FirstBatch {
    epoch: i16,
    sequence: i32,
    awaited_until: Instant,
}

impl UnknownProducers {
    /// Lets a producer whose state has just expired go on without a retry.
    pub fn note_expired(&mut self, producer: Producer, sequence: i32) {
        if self.0.len() >= EXPIRED_MAX {
            self.0.retain(|_, batch| batch.awaited_until != Instant::default());
        }
        if self.0.len() < EXPIRED_MAX {
            let batch = FirstBatch { epoch: producer.epoch.0, sequence, awaited_until: Instant::default() };
            self.0.insert(producer.id, batch);
        }
    }

    /// Stops waiting for a producer's first batch, which was appended or rejected for good.
    pub fn settle(&mut self, producer: ProducerId) {
        self.0.remove(&producer);
    }

    /// Whether a batch may be the first one of its producer.
    pub fn admits(&mut self, now: Instant, header: &BatchHeader) -> bool {
        let id = ProducerId(header.producer_id);
        let sequence = header.base_sequence;
        let first = self.0.get(&id).copied().filter(|first| first.epoch == header.producer_epoch);
        if first.is_some_and(|first| now < first.awaited_until && follows(sequence, first.sequence)) {
            return false;
        }

        // An admitted batch is remembered too, since it may still be rejected for another reason.
        self.0.remove(&id);
        if self.0.len() == AWAITED_MAX {
            self.0.retain(|_, batch| now < batch.awaited_until);
        }
        if self.0.len() < AWAITED_MAX {
            self.0
                .insert(id, FirstBatch { epoch: header.producer_epoch, sequence, awaited_until: now + RETRY_WAIT_MAX });
        }

        sequence == 0 || first.is_some_and(|first| first.sequence == sequence)
    }
}

/// Sequence numbers wrap around after `i32::MAX`.
fn follows(sequence: i32, earlier: i32) -> bool {
    (1..i32::MAX / 2).contains(&(sequence.wrapping_sub(earlier) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use highwater_wire::records::{BatchBuilder, Compression, Record};

    use super::*;

    const NOW: Instant = Instant(1);

    fn header(producer_id: i64, base_sequence: i32) -> BatchHeader {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(&Record::default());
        BatchHeader { producer_id, producer_epoch: 0, base_sequence, ..BatchHeader::parse(&batch.build()).unwrap() }
    }

    #[test]
    fn only_the_oldest_batch_is_admitted() {
        const MAX: i32 = i32::MAX;
        let cases: [(&str, &[i32], &[i32]); 5] = [
            ("the first batch went elsewhere", &[1, 2, 0], &[0]),
            ("the first batch fails again and again", &[0, 1, 1, 0, 1], &[0, 0]),
            ("the state is gone", &[7, 8, 7], &[7]),
            ("the state is gone, and the oldest batch went elsewhere", &[8, 7, 8, 7], &[7]),
            ("the sequence wraps", &[MAX, 0, 1, MAX], &[MAX]),
        ];
        for (case, sent, expected) in cases {
            let mut producers = UnknownProducers::default();
            let admitted = sent.iter().copied().filter(|sequence| producers.admits(NOW, &header(1, *sequence)));
            assert_eq!(admitted.collect::<Vec<_>>(), expected, "{case}");
        }
    }

    #[test]
    fn an_expired_producer_goes_on_at_once() {
        let mut producers = UnknownProducers::default();
        producers.note_expired(Producer::new(1, 0), 7);
        assert!(producers.admits(NOW, &header(1, 7)));
    }

    #[test]
    fn batches_that_are_given_up_block_no_producer_for_long() {
        let mut producers = UnknownProducers::default();
        for id in 0..2 * AWAITED_MAX as i64 {
            assert!(!producers.admits(NOW, &header(id, 1)));
        }
        assert_eq!(producers.0.len(), AWAITED_MAX);
        assert!(producers.admits(NOW, &header(5000, 0)));

        for id in [0, 5000] {
            assert!(!producers.admits(NOW + RETRY_WAIT_MAX, &header(id, 2)));
            assert!(producers.admits(NOW + RETRY_WAIT_MAX, &header(id, 2)));
        }
    }
}
