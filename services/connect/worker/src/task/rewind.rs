//! Finds the offsets in a sink's target that are beyond a restore of the cluster.
//!
//! An offset with a leader epoch is compared with the first restore after that epoch. Without an epoch, the group's
//! offset decides: it is restored with the log, so it passes a restored end only after the sink has resumed there.

use highwater_base::ids::LeaderEpoch;
use highwater_client_machine::restore;
use highwater_connect_api::Result;

/// How far a sink has got in one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredPosition {
    pub offset: i64,
    pub epoch: Option<LeaderEpoch>,
    /// The consumer group's offset.
    pub committed: Option<i64>,
}

impl StoredPosition {
    /// The offset to go back to, if any. `end_after` returns where the first restore after an epoch has ended the log.
    pub async fn rewound(
        self,
        current: LeaderEpoch,
        end_after: impl AsyncFn(LeaderEpoch) -> Result<i64>,
    ) -> Result<Option<i64>> {
        if !restore::is_between(LeaderEpoch(0), current) {
            return Ok(None);
        }
        let before_last = before_last_restore(current);
        let mut earlier = match self.epoch {
            // An earlier restore of the same backup may have jumped further.
            Some(epoch) if restore::is_between(current, epoch) => before_last,
            Some(epoch) => epoch,
            None if self.committed > Some(end_after(before_last).await?) => return Ok(None),
            None => LeaderEpoch(0),
        };

        while restore::is_between(earlier, current) {
            let end = end_after(earlier).await?;
            if self.epoch.is_some() || self.committed <= Some(end) {
                return Ok((end < self.offset).then_some(end));
            }
            earlier = LeaderEpoch(earlier.0.saturating_add(restore::EPOCH_STEP));
        }
        Ok(None)
    }

    /// Whether a position that is not rewound may be of another restore's log, whose records differ from these.
    pub async fn is_uncertain(
        self,
        current: LeaderEpoch,
        end_after: impl AsyncFn(LeaderEpoch) -> Result<i64>,
    ) -> Result<bool> {
        let Some(epoch) = self.epoch.filter(|epoch| restore::is_between(LeaderEpoch(0), *epoch)) else {
            return Ok(false);
        };
        if restore::is_between(current, epoch) {
            return Ok(true);
        }

        let start = end_after(before_last_restore(epoch)).await?;
        if restore::is_between(epoch, current) {
            // A log that continues the position's restore has records from that time.
            return Ok(start == end_after(epoch).await?);
        }
        // Two restores of backups can draw the same epochs. Only the group's offset has gone back then.
        Ok(self.committed <= Some(start) && start < self.offset)
    }
}

fn before_last_restore(epoch: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch((epoch.0 - restore::EPOCH_STEP).max(0))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// The log was restored twice, with the ends 100 and 200.
    fn check(offset: i64, epoch: Option<i32>, committed: Option<i64>, expected: Option<i64>) {
        let position = StoredPosition { offset, epoch: epoch.map(LeaderEpoch), committed };
        let end_after = async |epoch: LeaderEpoch| Ok(if epoch.0 < restore::EPOCH_STEP { 100 } else { 200 });
        let rewound = pin!(position.rewound(LeaderEpoch(131_080), end_after));
        assert_eq!(rewound.poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(expected)), "{position:?}");
    }

    #[test]
    fn an_offset_goes_back_to_the_first_restore_after_its_epoch() {
        check(100, Some(3), Some(90), None);
        check(250, Some(3), Some(250), Some(100));
        check(150, Some(65_540), Some(90), None);
        check(250, Some(65_540), None, Some(200));
        check(250, Some(131_078), Some(90), None);
        check(250, Some(655_360), Some(90), Some(200));
    }

    /// The log has 100 original records, and 100 each from the restores with 2 and 4 steps.
    #[test]
    fn an_offset_from_the_log_of_another_restore_is_uncertain() {
        let epoch = |steps| LeaderEpoch(steps * restore::EPOCH_STEP + 3);
        let end_after = async |earlier| Ok(if earlier < epoch(2) { 100 } else { 200 });
        let cases = [
            (0, 90, 90, false),
            (1, 90, 90, true),
            (2, 150, 150, false),
            (3, 150, 150, true),
            (4, 200, 190, false),
            (4, 250, 240, false),
            (4, 250, 200, true),
            (5, 150, 150, true),
        ];

        for (steps, offset, committed, expected) in cases {
            let position = StoredPosition { offset, epoch: Some(epoch(steps)), committed: Some(committed) };
            let verdict = pin!(position.is_uncertain(epoch(4), end_after));
            let verdict = verdict.poll(&mut Context::from_waker(Waker::noop()));
            assert_eq!(verdict, Poll::Ready(Ok(expected)), "{position:?}");
        }
    }

    #[test]
    fn an_offset_without_an_epoch_goes_back_to_a_restore_that_the_group_has_not_passed() {
        check(150, None, Some(100), Some(100));
        check(150, None, None, Some(100));
        check(150, None, Some(140), None);
        check(250, None, Some(140), Some(200));
        check(250, None, Some(240), None);
    }
}
