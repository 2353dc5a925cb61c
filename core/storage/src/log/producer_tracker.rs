//! All that a log knows about its producers: their state, their completed transactions, and which may begin.
//!
//! Invariants:
//! * The producers and the completed transactions reflect the same batches.

use highwater_base::ids::{Offset, ProducerId};
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Instant, Now};
use highwater_wire::records::BatchHeader;

use super::producers::{ProducerBatch, Producers};
use super::transactions::{EndedTransactions, TransactionEnd};
use super::unknown_producers::{EarlierBatches, UnknownProducers};
use super::validate::AppendError;

/// Follows a log's batches, and decides which batch of a producer may come next.
#[derive(Debug, Default)]
pub(super) struct ProducerTracker {
    state: Producers,
    ended: EndedTransactions,
    unknown: UnknownProducers,
    /// When the producers' idle times were last updated.
    idle_checked_at: Option<Instant>,
    expired_below: Offset,
}

impl ProducerTracker {
    /// Continues from a checkpoint or a snapshot.
    pub fn new(state: Producers, ended: EndedTransactions) -> Self {
        Self { state, ended, ..Self::default() }
    }

    pub fn state(&self) -> &Producers {
        &self.state
    }

    pub fn ended(&self) -> &EndedTransactions {
        &self.ended
    }

    /// Producers that have written nothing from this offset on have expired.
    pub fn expired_below(&self) -> Offset {
        self.expired_below
    }

    /// The last stable offset of a log that begins at `start`.
    pub fn last_stable_offset(&self, start: Offset, high_watermark: Offset) -> Offset {
        let unreplicated = self.ended.oldest_open_at(high_watermark);
        let Some(open) = unreplicated.or(self.state.oldest_open()) else { return high_watermark };
        open.advanced(planted::is(Bug::StableOffsetOffByOne).into()).max(start).min(high_watermark)
    }

    /// Whether a client's batch must be retried, because it may have overtaken the first one of its producer.
    pub fn defers(&mut self, now: Instant, header: &BatchHeader, earlier: EarlierBatches) -> bool {
        let is_sequenced = header.has_producer_id() && header.producer_epoch >= 0 && header.base_sequence >= 0;
        is_sequenced
            && !self.state.contains(ProducerId(header.producer_id))
            && !self.unknown.admits(now, header, earlier)
            && !planted::is(Bug::FirstBatchOvertaken)
    }

    pub fn doubt_first_batches(&mut self, now: Instant) {
        self.unknown.doubt(now);
    }

    pub fn settle_first_batch(&mut self, producer: ProducerId) {
        self.unknown.settle(producer);
    }

    /// Checks a client's batch that has a producer id. Returns the stored batch of which it is a retry, if any.
    pub fn admit(&self, header: &BatchHeader) -> Result<Option<ProducerBatch>, AppendError> {
        // A retry would fail the sequence check, so duplicates are detected first.
        if let Some(original) = self.state.duplicate_of(header) {
            return Ok(Some(original));
        }
        self.state.admit(header)?;
        self.ended.admit(header)?;
        Ok(None)
    }

    /// Applies a batch that is in the log.
    pub fn note(&mut self, header: &BatchHeader, batch: &[u8]) {
        self.ended.note(&mut self.state, header, batch);
    }

    /// Remembers the decision behind the marker that was just written, to recognize its retries.
    pub fn note_decision(&mut self, end: &TransactionEnd) {
        self.state.note_decision(end);
    }

    /// The log's broker has become the leader.
    pub fn begin_epoch(&mut self) {
        // Another broker may have rejected an earlier batch since.
        self.unknown = UnknownProducers::default();
        if planted::is(Bug::ProducersForgottenByLeader) {
            self.state = Producers::default();
        }
    }

    /// Counts idle time from `now` on. Producers cannot write while the log is closed, so that time does not count.
    pub fn resume(&mut self, now: Instant) {
        self.idle_checked_at = Some(now);
    }

    /// Expires the producers that have been idle for `after_ms`, in a log that ends at `end`.
    pub fn expire(&mut self, now: Now, after_ms: i64, end: Offset) {
        let elapsed = now.mono - self.idle_checked_at.unwrap_or(now.mono);
        self.idle_checked_at = Some(now.mono);

        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        self.state.expire(now.wall, elapsed_ms, after_ms);
        self.expired_below = self.state.first_offset().unwrap_or(end);
    }

    /// Drops the transactions that ended below the high watermark, unless they were aborted.
    pub fn forget_replicated(&mut self, high_watermark: Offset) {
        self.ended.forget_recent(high_watermark);
    }

    /// Drops the aborted transactions that ended below `offset`, whose records must have been removed.
    pub fn forget_aborted(&mut self, offset: Offset) {
        self.ended.forget_aborted(offset);
    }

    /// The log was truncated to `end`, where the producers had the `earlier` state.
    pub fn truncate(&mut self, end: Offset, earlier: Producers) {
        if !planted::is(Bug::ProducersKeptBehindCut) {
            self.state = earlier;
            self.expired_below = Offset(0);
        }
        self.ended.truncate(end);
    }

    /// Asserts the invariants for a log that ends at `end`.
    pub fn check(&self, end: Offset) {
        self.state.check(end);
        self.ended.check(end);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use highwater_wire::records::ControlType;

    use super::*;
    use crate::log::fixtures::{header_at, in_transaction, marker, produced};

    /// Producers 1 and 2 write at 10 and 11. Then 1 aborts at 12, and 2 commits at 13.
    fn two_transactions() -> ProducerTracker {
        let mut tracker = ProducerTracker::default();
        let batches =
            [in_transaction(1), in_transaction(2), marker(1, ControlType::Abort), marker(2, ControlType::Commit)];
        for (offset, batch) in (10..).zip(batches) {
            tracker.note(&header_at(offset, &batch), &batch);
        }
        tracker
    }

    #[test]
    fn a_transaction_is_unstable_until_its_marker_is_replicated() {
        let tracker = two_transactions();
        for (start, high_watermark, expected) in [(0, 12, 10), (0, 13, 11), (0, 14, 14), (11, 12, 11)] {
            assert_eq!(tracker.last_stable_offset(Offset(start), Offset(high_watermark)), Offset(expected));
        }
    }

    #[test]
    fn a_truncation_undoes_an_abort() {
        let mut tracker = two_transactions();
        let mut earlier = Producers::default();
        earlier.update(&header_at(10, &in_transaction(1)), None);
        assert_eq!(tracker.ended().aborted_ranges(Offset(0)..Offset(20)).len(), 1);

        tracker.truncate(Offset(11), earlier);
        tracker.check(Offset(11));
        assert_eq!(tracker.ended().aborted_ranges(Offset(0)..Offset(20)), []);
        assert_eq!(tracker.state().oldest_open(), Some(Offset(10)));
    }

    #[test]
    fn a_retry_is_a_duplicate_and_a_gap_is_rejected() {
        let mut tracker = ProducerTracker::default();
        let first = produced(1, 0, 0, 2);
        tracker.note(&header_at(5, &first), &first);

        let admit = |sequence| tracker.admit(&header_at(7, &produced(1, 0, sequence, 2)));
        assert_eq!(admit(0).unwrap().map(|original| original.base_offset), Some(Offset(5)));
        assert_eq!(admit(2).unwrap(), None);
        assert!(matches!(admit(3), Err(AppendError::OutOfOrderSequence(_))));
    }

    #[test]
    fn an_expired_producer_continues_without_a_retry() {
        let mut tracker = ProducerTracker::default();
        let first = produced(1, 0, 0, 2);
        tracker.note(&header_at(5, &first), &first);

        let mut now = Now::default();
        for expired_below in [5, 5, 7] {
            tracker.expire(now, 1000, Offset(7));
            assert_eq!(tracker.expired_below(), Offset(expired_below));
            now.mono = now.mono + Duration::from_millis(500);
        }
        assert!(!tracker.defers(now.mono, &header_at(7, &produced(1, 0, 2, 1)), EarlierBatches::Unknown));
    }
}
