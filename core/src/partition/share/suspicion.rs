//! Singles out a record that makes its consumers close, crash or hang.
//!
//! A delivery that ends without a result does not show which of its records was the cause, if any. So they are delivered
//! in ever smaller sets, and at last *alone*: in a fetch of their own, and one at a time to each member. Only then does
//! a clean close count against a record.

use std::time::Duration;

use crate::ids::PartitionId;

/// The most records of one fetch at each level.
const RECORDS_MAX: [i64; 5] = [i64::MAX, i64::MAX, 64, 8, 1];
const ALONE: i8 = RECORDS_MAX.len() as i8 - 1;

/// The longest [`stagger`].
const STAGGER_MS_MAX: u64 = 400;

/// A record's level, from 0 to [`ALONE`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Suspicion(i8);

impl Suspicion {
    pub fn from_code(code: i8) -> Self {
        Self(code.clamp(0, ALONE))
    }

    pub fn code(self) -> i8 {
        self.0
    }

    /// The level after a clean close.
    pub fn after_close(self) -> Self {
        Self::from_code(self.0 + 1)
    }

    /// The level after a crash or an expired lock. Those spend deliveries, so there is less time to find their cause.
    pub fn after_loss(self) -> Self {
        Self::from_code(self.0 + 2)
    }

    pub fn is_alone(self) -> bool {
        self.0 == ALONE
    }

    pub fn records_max(self) -> i64 {
        RECORDS_MAX[self.0 as usize]
    }
}

/// How long a record that is delivered alone is held back.
///
/// A client that prefetches can hold such a record of each partition, and their leaders do not know of each other. This
/// delay orders the partitions, and each delivery reverses the order. So no record stays behind one that always fails.
pub(super) fn stagger(partition: PartitionId, deliveries: i16) -> Duration {
    /// The golden section of the range, which keeps neighbouring partitions far apart.
    const STEP_MS: u64 = 247;

    let number = u64::from(partition.topic.0 as u16) + u64::from(partition.index.0.unsigned_abs());
    let delay_ms = number * STEP_MS % STAGGER_MS_MAX;
    Duration::from_millis(if deliveries % 2 == 0 { delay_ms } else { STAGGER_MS_MAX - delay_ms })
}
