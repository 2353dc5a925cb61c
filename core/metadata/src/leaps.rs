//! The leaps of a single broker's wall clock, which do not count as the age of records and committed offsets.
//!
//! A single broker cannot tell a clock that is far ahead from a long stop, or from the restore of an old backup. After
//! any of them, each record keeps the retention time that it had left. Retention goes on at its usual pace, so a leap
//! needs no more disk space, and its effect on a topic ends after one retention time.

use std::fmt;
use std::str::FromStr;

use highwater_base::limits::CLOCK_STEP_MAX;
use highwater_base::time::{Now, WallMs};
use highwater_storage::log::AgeLimit;

/// The most leaps that are kept apart. Older ones count as one.
const LEAPS_MAX: usize = 64;

/// The periods that a broker's wall clock has skipped, oldest first.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Leaps(#[prost(message, repeated, tag = "1")] Vec<Leap>);

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Leap {
    #[prost(int64, tag = "1")]
    from_ms: i64,
    #[prost(int64, tag = "2")]
    to_ms: i64,
}

impl Leaps {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records that the clock shows `now` instead of `expected`. Returns the length of the leap in milliseconds, if
    /// that is one.
    pub fn observe(&mut self, expected: WallMs, now: WallMs) -> Option<u64> {
        self.take_back_after(now);

        let leap = Leap { from_ms: expected.0, to_ms: now.0 };
        if now <= expected || u128::from(leap.len_ms()) <= CLOCK_STEP_MAX.as_millis() {
            return None;
        }

        self.0.push(leap);
        if self.0.len() > LEAPS_MAX {
            let oldest = self.0.remove(0);
            self.0[0].from_ms = self.0[0].from_ms.saturating_sub_unsigned(oldest.len_ms());
        }
        Some(leap.len_ms())
    }

    /// Takes back what lies after `now`, since the clock was corrected.
    fn take_back_after(&mut self, now: WallMs) {
        for leap in &mut self.0 {
            leap.to_ms = leap.to_ms.min(now.0);
        }
        self.0.retain(|leap| leap.from_ms < leap.to_ms);
    }

    /// The limit that applies at `now` instead of `limit`.
    pub fn extended(&self, now: WallMs, limit: AgeLimit) -> AgeLimit {
        AgeLimit { ms: limit.ms.map(|ms| ms.saturating_add(self.delay_ms(now, ms))), ..limit }
    }

    /// The time by which something expires that is kept for `retention_ms`.
    pub fn delayed(&self, now: Now, retention_ms: i64) -> Now {
        let delay_ms = self.delay_ms(now.wall, retention_ms.unsigned_abs());
        Now { wall: WallMs(now.wall.0.saturating_sub_unsigned(delay_ms)), ..now }
    }

    /// The length of the leaps since the broker has last run for `retention_ms`: so much older must a record be at
    /// `now` to expire.
    pub fn delay_ms(&self, now: WallMs, retention_ms: u64) -> u64 {
        let cutoff_ms = now.0.saturating_sub_unsigned(retention_ms);
        let mut delay_ms = 0_u64;
        for leap in self.0.iter().rev().skip_while(|leap| !leap.is_included_in(now)) {
            if cutoff_ms.saturating_sub_unsigned(delay_ms) >= leap.to_ms {
                break;
            }
            delay_ms = delay_ms.saturating_add(leap.len_ms());
        }
        delay_ms
    }
}

/// One line for each leap, with the times before and after it.
impl fmt::Display for Leaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|leap| writeln!(f, "{} {}", leap.from_ms, leap.to_ms))
    }
}

impl FromStr for Leaps {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut leaps = Vec::new();
        for line in text.lines().take(LEAPS_MAX) {
            let (from, to) = line.split_once(' ').unwrap_or_default();
            leaps.push(Leap { from_ms: from.parse()?, to_ms: to.parse()? });
        }
        Ok(Self(leaps))
    }
}

impl Leap {
    fn len_ms(self) -> u64 {
        self.to_ms.abs_diff(self.from_ms)
    }

    /// A time well before its end does not include it. One just before may be that of another broker's clock.
    fn is_included_in(self, now: WallMs) -> bool {
        now.0 >= self.to_ms || u128::from(self.to_ms.abs_diff(now.0)) <= CLOCK_STEP_MAX.as_millis()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 24 * 60 * 60 * 1000;

    /// The leaps of a clock that has shown the second of each pair of days instead of the first.
    fn leaps_of(days: &[(i64, i64)]) -> Leaps {
        let mut leaps = Leaps::default();
        for (expected, shown) in days {
            leaps.observe(WallMs(expected * DAY_MS), WallMs(shown * DAY_MS));
        }
        leaps
    }

    #[test]
    fn only_the_time_in_which_the_broker_ran_counts_towards_a_week() {
        for (case, days, today, expected_days) in [
            ("after a leap", &[(10, 40)][..], 40, 30),
            ("a week has nearly passed", &[(10, 40)], 46, 30),
            ("it has passed", &[(10, 40)], 47, 0),
            ("two leaps within a week", &[(10, 40), (42, 50)], 54, 38),
            ("only the second is", &[(10, 40), (42, 50)], 55, 8),
            ("a time that ignores the leap", &[(10, 40)], 11, 0),
            ("the clock was corrected", &[(10, 400), (401, 12)], 12, 2),
            ("a leap back", &[(40, 10)], 10, 0),
        ] {
            let delay_ms = leaps_of(days).delay_ms(WallMs(today * DAY_MS), 7 * DAY_MS as u64);
            assert_eq!(delay_ms, expected_days * DAY_MS as u64, "{case}");
        }
    }

    #[test]
    fn a_leap_applies_by_a_clock_that_is_a_minute_behind() {
        let delay_ms = leaps_of(&[(10, 40)]).delay_ms(WallMs(40 * DAY_MS - 60_000), 7 * DAY_MS as u64);
        assert_eq!(delay_ms, 30 * DAY_MS as u64);
    }

    #[test]
    fn many_leaps_are_merged_without_losing_their_length() {
        let days: Vec<_> = (0..100).map(|week| (7 * week + 5, 7 * week + 7)).collect();
        let leaps: Leaps = leaps_of(&days).to_string().parse().unwrap();
        assert_eq!(leaps.0.len(), LEAPS_MAX);
        assert_eq!(leaps.delay_ms(WallMs(700 * DAY_MS), u64::MAX), 200 * DAY_MS as u64);
    }
}
