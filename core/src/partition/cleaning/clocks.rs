//! What time it is, for whatever deletes by age.
//!
//! A wall clock that is set far ahead would make every record too old at once. So what is deleted by its leader's decision goes by
//! the middle one of several clocks: this broker's, and those of the brokers that follow partitions of this shard, who tell with
//! each fetch what their clocks show. Of two clocks it is the one that is behind. This broker's own clock may go ahead of the
//! time that has really passed only when it has stayed there for long. After a start it may be wrong from the beginning, so nothing
//! is too old before another broker has told the time, or an hour is over.
//!
//! Deliberately absent: a remedy for a broker without others whose clock is wrong when it starts.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::BrokerId;
use crate::limits::{CLOCK_STEP_MAX, CLOCK_STEP_PATIENCE, CLOCK_TRUSTED_FOR};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now, WallMs};

/// The clocks that a shard has heard of.
#[derive(Debug)]
pub(super) struct Clocks {
    /// When this broker began to listen.
    began: Instant,
    /// What others have told, and when they did by this broker's monotonic clock.
    told: BTreeMap<BrokerId, Now>,
    /// This broker's own when it was believed last.
    own: Option<Now>,
    /// Since when that is ahead of itself.
    ahead_since: Option<Instant>,
}

impl Clocks {
    /// Nobody has told anything yet.
    pub(super) fn new(now: Instant) -> Self {
        Self { began: now, told: BTreeMap::new(), own: None, ahead_since: None }
    }

    /// Whether this broker's clock need not be taken on trust any more, where there are others that can tell the time.
    pub(super) fn are_compared(&self, now: Instant) -> bool {
        let is_over = now.since(self.began) >= CLOCK_TRUSTED_FOR;
        !self.told.is_empty() || is_over || planted::is(Bug::RetentionByOneClock)
    }

    /// A broker says what its clock shows.
    pub(super) fn note(&mut self, now: Instant, broker: BrokerId, wall: WallMs) {
        self.told.insert(broker, Now { mono: now, wall });
    }

    /// The time by which records may be deleted.
    pub(super) fn agreed(&mut self, now: Now) -> Now {
        if planted::is(Bug::RetentionByOneClock) {
            return now;
        }
        self.told.retain(|_, told| now.mono.since(told.mono) <= CLOCK_TRUSTED_FOR);
        let others = self.told.values().map(|told| wall_at(*told, now.mono));
        let mut clocks: Vec<WallMs> = others.collect();
        clocks.push(self.believe_own(now));
        clocks.sort_unstable();
        Now { wall: clocks[(clocks.len() - 1) / 2], ..now }
    }

    /// This broker's clock, or what it would show had it not been set ahead lately.
    fn believe_own(&mut self, now: Now) -> WallMs {
        let expected = self.own.map_or(now.wall, |own| wall_at(own, now.mono));
        if now.wall.0.saturating_sub(expected.0) > millis(CLOCK_STEP_MAX) {
            let since = *self.ahead_since.get_or_insert(now.mono);
            if now.mono.since(since) < CLOCK_STEP_PATIENCE {
                return expected;
            }
        }
        (self.own, self.ahead_since) = (Some(now), None);
        now.wall
    }
}

/// What a wall clock that was read at `then` shows at `mono`.
fn wall_at(then: Now, mono: Instant) -> WallMs {
    WallMs(then.wall.0.saturating_add(millis(mono.since(then.mono))))
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);
    const YEAR_MS: i64 = 365 * 24 * 3600 * 1000;

    /// So much time after the beginning, on a machine whose clock is so far off.
    fn at(passed: Duration, off_ms: i64) -> Now {
        Now { mono: Instant::default() + passed, wall: WallMs(YEAR_MS + millis(passed) + off_ms) }
    }

    /// How far off the time is that brokers with clocks like these agree on; the first one asks.
    fn agreed(off_ms: &[i64]) -> i64 {
        let mut clocks = Clocks::new(Instant::default());
        for (id, off_ms) in off_ms.iter().enumerate().skip(1) {
            clocks.note(at(HOUR / 2, 0).mono, BrokerId(id as i32), at(HOUR / 2, *off_ms).wall);
        }
        clocks.agreed(at(HOUR, off_ms[0])).wall.0 - at(HOUR, 0).wall.0
    }

    #[test]
    fn one_clock_that_is_far_off_moves_nothing() {
        for (clocks, expected) in [
            (&[5][..], 5),
            (&[YEAR_MS, 0], 0),
            (&[0, YEAR_MS], 0),
            (&[YEAR_MS, 3, 0], 3),
            (&[-YEAR_MS, 3, 0], 0),
            (&[0, YEAR_MS, 2], 2),
            (&[YEAR_MS, 0, 1, 2], 1),
        ] {
            assert_eq!(agreed(clocks), expected, "{clocks:?}");
        }
    }

    #[test]
    fn a_broker_alone_waits_before_it_believes_a_step_ahead() {
        let mut clocks = Clocks::new(Instant::default());
        assert_eq!(clocks.agreed(at(HOUR, 0)), at(HOUR, 0));
        for hours in [2, 3, 25] {
            let now = at(HOUR * hours, YEAR_MS);
            assert_eq!(clocks.agreed(now), at(HOUR * hours, 0), "after {hours} hours");
        }
        assert_eq!(clocks.agreed(at(HOUR * 26, YEAR_MS)), at(HOUR * 26, YEAR_MS));
        assert_eq!(clocks.agreed(at(HOUR * 27, 0)), at(HOUR * 27, 0), "back is believed at once");
        clocks.agreed(at(HOUR * 28, YEAR_MS));
        assert_eq!(clocks.agreed(at(HOUR * 29, 0)), at(HOUR * 29, 0));
        assert_eq!(clocks.agreed(at(HOUR * 53, YEAR_MS)), at(HOUR * 53, 0), "another step waits anew");
    }

    #[test]
    fn a_clock_that_was_not_heard_of_for_long_says_nothing() {
        let mut clocks = Clocks::new(Instant::default());
        assert!(!clocks.are_compared(Instant::default()));
        clocks.note(Instant::default(), BrokerId(2), at(Duration::ZERO, -YEAR_MS).wall);
        assert!(clocks.are_compared(Instant::default()));
        let later = CLOCK_TRUSTED_FOR + Duration::from_secs(1);
        assert_eq!(clocks.agreed(at(later, 0)), at(later, 0));
    }
}
