//! Decides with which batch a producer may begin in a log that has no state of it.
//!
//! Such a producer's sequence number may be above 0 for two reasons. Its state may be gone, through expiry, a restore or
//! a topic that was created again. Or an earlier batch was rejected, possibly by another broker. Appending the later
//! batch would then lose the earlier one: it can no longer be written, and librdkafka reports it as delivered.
//!
//! A client pipelines its batches, and after an error retries from the oldest unacknowledged one. So the log decides:
//! * A batch that follows one which this log has rejected is rejected too, with a retriable error.
//! * If a rejection may have gone unrecorded, the log is *in doubt*. A batch is then rejected once, and admitted if it
//!   comes again before any earlier one.
//! * Otherwise nothing has failed, and the batch is admitted.
//!
//! This state is not stored, since a restart begins a leader epoch, and that begins in doubt.
//!
//! Deliberately absent: doubt because a client has sent a batch to a broker that has not led the partition recently.
//! librdkafka waits for that broker's response before it sends to another.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::ProducerId;
use highwater_base::time::Instant;
use highwater_wire::records::BatchHeader;

/// How long after a rejection the batches behind it may still arrive. It is the longest default request timeout of a
/// client, librdkafka's `socket.timeout.ms`.
pub const REJECTION_DOUBT: Duration = Duration::from_secs(60);

/// How long later batches wait for the retry of an earlier one. After that its producer has given it up.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(30);

/// The most producers whose first batch a log waits for. Further ones retry until some of those are admitted.
const AWAITED_MAX: usize = 1024;

/// What a client's connection shows about the batches that it has sent before a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EarlierBatches {
    /// Nothing, so the log's own knowledge decides.
    #[default]
    Unknown,
    /// Some were rejected before they reached a log.
    Rejected,
    /// The client had their responses, so the request overtakes none.
    Answered,
}

/// The producers that have no batch in a log yet.
#[derive(Debug, Default)]
pub(super) struct UnknownProducers {
    /// The batch that is to come first from each.
    awaited: BTreeMap<ProducerId, FirstBatch>,
    in_doubt_until: Instant,
}

#[derive(Clone, Copy, Debug)]
struct FirstBatch {
    epoch: i16,
    sequence: i32,
    awaited_until: Instant,
}

impl UnknownProducers {
    /// Notes that a batch of any producer may have been rejected.
    pub fn doubt(&mut self, now: Instant) {
        self.in_doubt_until = now + REJECTION_DOUBT;
    }

    /// Stops waiting for a producer's first batch, which was appended or rejected for good.
    pub fn settle(&mut self, producer: ProducerId) {
        self.awaited.remove(&producer);
    }

    /// Whether a batch may be the first one of its producer.
    pub fn admits(&mut self, now: Instant, header: &BatchHeader, earlier: EarlierBatches) -> bool {
        let id = ProducerId(header.producer_id);
        let sequence = header.base_sequence;
        let first = self.awaited.get(&id).copied().filter(|first| first.epoch == header.producer_epoch);
        if first.is_some_and(|first| now < first.awaited_until && follows(sequence, first.sequence)) {
            return false;
        }

        let is_in_doubt = match earlier {
            EarlierBatches::Unknown => first.is_some() || now < self.in_doubt_until,
            EarlierBatches::Rejected => true,
            EarlierBatches::Answered => false,
        };
        let is_retry = first.is_some_and(|first| first.sequence == sequence);

        // An admitted batch is remembered too, since it may still be rejected for another reason.
        let batch = FirstBatch { epoch: header.producer_epoch, sequence, awaited_until: now + RETRY_WAIT_MAX };
        self.remember(now, id, batch);

        sequence == 0 || is_retry || !is_in_doubt
    }

    fn remember(&mut self, now: Instant, producer: ProducerId, batch: FirstBatch) {
        self.awaited.remove(&producer);
        if self.awaited.len() == AWAITED_MAX {
            self.awaited.retain(|_, batch| now < batch.awaited_until);
        }

        if self.awaited.len() < AWAITED_MAX {
            self.awaited.insert(producer, batch);
        } else {
            self.doubt(now);
        }
    }
}

/// Sequence numbers wrap around after `i32::MAX`.
fn follows(sequence: i32, earlier: i32) -> bool {
    (1..i32::MAX / 2).contains(&(sequence.wrapping_sub(earlier) & i32::MAX))
}

#[cfg(test)]
mod tests {
    use highwater_wire::records::{BatchBuilder, Compression, Record};

    use super::EarlierBatches::{Answered, Rejected, Unknown};
    use super::*;

    const NOW: Instant = Instant(1);

    fn header(producer_id: i64, base_sequence: i32) -> BatchHeader {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(&Record::default());
        BatchHeader { producer_id, producer_epoch: 0, base_sequence, ..BatchHeader::parse(&batch.build()).unwrap() }
    }

    fn in_doubt() -> UnknownProducers {
        let mut producers = UnknownProducers::default();
        producers.doubt(NOW);
        producers
    }

    #[test]
    fn in_doubt_only_the_oldest_batch_is_admitted() {
        const MAX: i32 = i32::MAX;
        let cases: [(&str, &[i32], &[i32]); 5] = [
            ("the first batch went elsewhere", &[1, 2, 0], &[0]),
            ("the first batch fails again and again", &[0, 1, 1, 0, 1], &[0, 0]),
            ("the state is gone", &[7, 8, 7], &[7]),
            ("the state is gone, and the oldest batch went elsewhere", &[8, 7, 8, 7], &[7]),
            ("the sequence wraps", &[MAX, 0, 1, MAX], &[MAX]),
        ];
        for (case, sent, expected) in cases {
            let mut producers = in_doubt();
            let is_admitted = |sequence: &i32| producers.admits(NOW, &header(1, *sequence), Unknown);
            let admitted = sent.iter().copied().filter(is_admitted);
            assert_eq!(admitted.collect::<Vec<_>>(), expected, "{case}");
        }
    }

    #[test]
    fn a_producer_goes_on_at_once_unless_a_batch_may_have_been_rejected() {
        let later = NOW + REJECTION_DOUBT;
        let cases = [(NOW, Unknown, false), (NOW, Answered, true), (later, Unknown, true), (later, Rejected, false)];
        for (now, earlier, expected) in cases {
            assert_eq!(in_doubt().admits(now, &header(1, 7), earlier), expected, "{earlier:?} at {now:?}");
        }
    }

    #[test]
    fn a_batch_that_cannot_be_remembered_is_not_overtaken() {
        let mut producers = UnknownProducers::default();
        for id in 0..=AWAITED_MAX as i64 {
            assert!(producers.admits(NOW, &header(id, 0), Unknown));
        }
        assert!(!producers.admits(NOW, &header(AWAITED_MAX as i64, 1), Unknown));
    }

    #[test]
    fn batches_that_are_given_up_block_no_producer_for_long() {
        let mut producers = in_doubt();
        for id in 0..2 * AWAITED_MAX as i64 {
            assert!(!producers.admits(NOW, &header(id, 1), Unknown));
        }
        assert_eq!(producers.awaited.len(), AWAITED_MAX);
        assert!(producers.admits(NOW, &header(5000, 0), Unknown));

        for id in [0, 5000] {
            assert!(!producers.admits(NOW + RETRY_WAIT_MAX, &header(id, 2), Unknown));
            assert!(producers.admits(NOW + RETRY_WAIT_MAX, &header(id, 2), Unknown));
        }
    }
}
