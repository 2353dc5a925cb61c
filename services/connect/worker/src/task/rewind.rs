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
        let before_last = LeaderEpoch((current.0 - restore::EPOCH_STEP).max(0));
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

    #[test]
    fn an_offset_without_an_epoch_goes_back_to_a_restore_that_the_group_has_not_passed() {
        check(150, None, Some(100), Some(100));
        check(150, None, None, Some(100));
        check(150, None, Some(140), None);
        check(250, None, Some(140), Some(200));
        check(250, None, Some(240), None);
    }
}
