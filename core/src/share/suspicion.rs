//! Singles out a record that makes its consumers close, crash or hang.
//!
//! A delivery that ends without a result does not show which of its records was the cause, if any. So they are delivered
//! in ever smaller sets, and at last *alone*: in a fetch of their own, and one at a time to each member. Only then can
//! a clean close count against a record.
//!
//! A client that prefetches still holds such records of several partitions, and their leaders do not know of each other.
//! So each holds its suspects back briefly, and the less the closer they are to being given up. The record in most
//! danger then reaches the application first, and further closes are free until each has had its turn.

use std::time::Duration;

use highwater_wire::records::crc32c;

use crate::ids::PartitionId;

/// The most records of one fetch at each level.
const RECORDS_MAX: [i64; 5] = [i64::MAX, i64::MAX, 64, 8, 1];
const ALONE: i8 = RECORDS_MAX.len() as i8 - 1;

/// The free closes for each other fetch that a client may hold.
const CLOSES_PER_RIVAL: i8 = 2;

/// How long a suspect is held back for each chance that it has left, and the most deliveries that count as chances.
const STAGGER_STEP_MS: u64 = 50;
const STAGGERED_DELIVERIES_MAX: i16 = 5;

/// The spread of the last two deliveries of records that have shared their crashes.
const CRASH_SPREAD_MS: u64 = 3000;

/// The fetches of other partitions that a client may hold while it works on one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Rivals(i8);

/// A record's level, from 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Suspicion(i8);

impl Rivals {
    const MAX: usize = 5;

    /// Clients buffer one response of each broker. Other brokers may have topics of the group that this one does not
    /// know of.
    pub fn new(known_partitions: usize, brokers: usize) -> Self {
        Self(if brokers > 1 { brokers.min(Self::MAX) as i8 } else { (known_partitions > 1).into() })
    }

    pub fn count(self) -> u32 {
        self.0.unsigned_abs().into()
    }
}

impl Suspicion {
    pub fn from_code(code: i8) -> Self {
        Self(code.max(0))
    }

    pub fn code(self) -> i8 {
        self.0
    }

    /// The level after a clean close.
    pub fn after_close(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The level after a crash or an expired lock. Those spend deliveries, so there is less time to find their cause.
    pub fn after_loss(self) -> Self {
        Self(self.0.saturating_add(2))
    }

    pub fn is_alone(self) -> bool {
        self.0 >= ALONE
    }

    pub fn records_max(self) -> i64 {
        RECORDS_MAX[self.0.min(ALONE) as usize]
    }

    /// How many more clean closes spend no delivery.
    pub fn free_closes(self, rivals: Rivals) -> u8 {
        u8::try_from(ALONE + rivals.0 * CLOSES_PER_RIVAL - self.0).unwrap_or(0)
    }

    /// Whether it limits the size of fetches.
    pub fn is_raised(self) -> bool {
        self.records_max() < i64::MAX
    }

    /// How long the record is held back from a member.
    pub fn stagger(self, rivals: Rivals, deliveries_left: i16, partition: PartitionId) -> Duration {
        let chances = self.free_closes(rivals) + deliveries_left.clamp(0, STAGGERED_DELIVERIES_MAX) as u8;

        // Equal suspects take turns, or one could always stay behind a record that stops its consumer.
        let hash = crc32c(&[&partition.topic.0.to_le_bytes(), &partition.index.0.to_le_bytes(), &[chances]]);
        let keeps_crashing = self.0 > ALONE && self.free_closes(rivals) > 0 && deliveries_left <= 2;
        let spread_ms = if keeps_crashing { CRASH_SPREAD_MS } else { STAGGER_STEP_MS };
        Duration::from_millis(u64::from(chances) * STAGGER_STEP_MS + u64::from(hash) % spread_ms)
    }
}
