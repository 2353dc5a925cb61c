//! The wall clock time for everything that deletes by age.
//!
//! A wall clock that jumps far ahead would expire every record at once. So a leader deletes by the median of several
//! clocks: its own, those of the brokers that fetch from this shard, and those that shard 0 sees in Raft messages. Of
//! two clocks, the earlier one counts. A forward jump of the broker's own clock is ignored until it has persisted for a
//! long time. The clock may also be wrong from the start, so nothing expires by time until another node has reported
//! its own or an hour has passed.
//!
//! That time errs on the early side, and a delete horizon must not: it would pass as soon as the clock is right again.
//! So for horizons it is a backward jump that is ignored for a long time.
//!
//! A single broker has no other clock, and relies on [`Leaps`](crate::leaps::Leaps).

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::BrokerId;
use crate::limits::{CLOCK_STEP_MAX, CLOCK_STEP_PATIENCE, CLOCK_TRUSTED_FOR};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now, WallMs};

/// The wall clocks known to a shard.
#[derive(Debug)]
pub(in crate::partition) struct Clocks {
    /// When this shard started.
    began: Instant,
    /// The time that each broker reported last, with the local monotonic time of the report.
    reported: BTreeMap<BrokerId, Now>,
    /// The last trusted reading of this broker's clock.
    own: Option<Now>,
    /// Since when this broker's clock has been ahead of what that reading implies.
    ahead_since: Option<Instant>,
    /// The last trusted reading before a backward jump, and when the jump was seen.
    before_jump_back: Option<(Now, Instant)>,
    /// The buffer in which the median is found.
    sorted: Vec<WallMs>,
}

impl Clocks {
    /// Starts without any reports.
    pub(super) fn new(now: Instant) -> Self {
        Self {
            began: now,
            reported: BTreeMap::new(),
            own: None,
            ahead_since: None,
            before_jump_back: None,
            sorted: Vec::new(),
        }
    }

    /// Whether another broker has reported its time, or the wait for that is over.
    pub(super) fn are_compared(&self, now: Instant) -> bool {
        let is_over = now.since(self.began) >= CLOCK_TRUSTED_FOR;
        !self.reported.is_empty() || is_over || planted::is(Bug::RetentionByOneClock)
    }

    /// Records a broker's wall clock time.
    pub(in crate::partition) fn record(&mut self, now: Instant, broker: BrokerId, wall: WallMs) {
        self.reported.insert(broker, Now { mono: now, wall });
    }

    /// The time by which records may be deleted.
    pub(in crate::partition) fn agreed(&mut self, now: Now) -> Now {
        if planted::is(Bug::RetentionByOneClock) {
            return now;
        }
        self.reported.retain(|_, reported| now.mono.since(reported.mono) <= CLOCK_TRUSTED_FOR);
        let own = self.trusted_own(now);

        self.sorted.clear();
        self.sorted.extend(self.reported.values().map(|reported| wall_at(*reported, now.mono)));
        self.sorted.push(own);
        self.sorted.sort_unstable();
        Now { wall: self.sorted[(self.sorted.len() - 1) / 2], ..now }
    }

    /// The current time, erring on the late side: of two clocks, the later one counts. No append can be later.
    pub(super) fn latest(&mut self, now: Now) -> WallMs {
        let agreed = self.agreed(now);
        let upper_median = self.sorted.get(self.sorted.len() / 2).copied().unwrap_or(agreed.wall);
        upper_median.max(WallMs(agreed.wall.0.saturating_add(self.behind_ms(agreed))))
    }

    /// How far an agreed time is behind, if a recent backward jump of this broker's clock was wrong.
    pub(super) fn behind_ms(&self, agreed: Now) -> i64 {
        self.before_jump_back
            .filter(|(_, seen)| agreed.mono.since(*seen) < CLOCK_STEP_PATIENCE)
            .map_or(0, |(before, _)| wall_at(before, agreed.mono).0.saturating_sub(agreed.wall.0).max(0))
    }

    /// This broker's wall clock time, without a recent forward jump.
    fn trusted_own(&mut self, now: Now) -> WallMs {
        let expected = self.own.map_or(now.wall, |own| wall_at(own, now.mono));
        if now.wall.0.saturating_sub(expected.0) > millis(CLOCK_STEP_MAX) {
            let since = *self.ahead_since.get_or_insert(now.mono);
            if now.mono.since(since) < CLOCK_STEP_PATIENCE {
                return expected;
            }
        }
        if expected.0.saturating_sub(now.wall.0) > millis(CLOCK_STEP_MAX) {
            let before = WallMs(expected.0.saturating_add(self.behind_ms(Now { wall: expected, ..now })));
            self.before_jump_back = Some((Now { wall: before, ..now }, now.mono));
        }
        self.own = Some(now);
        self.ahead_since = None;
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

    /// The time after `passed`, on a machine whose clock is off by `off_ms`.
    fn at(passed: Duration, off_ms: i64) -> Now {
        Now { mono: Instant::default() + passed, wall: WallMs(YEAR_MS + millis(passed) + off_ms) }
    }

    /// The error of the agreed time, given the error of each broker's clock. The first is the local one.
    fn agreed(off_ms: &[i64]) -> i64 {
        let mut clocks = Clocks::new(Instant::default());
        for (id, off_ms) in off_ms.iter().enumerate().skip(1) {
            clocks.record(at(HOUR / 2, 0).mono, BrokerId(id as i32), at(HOUR / 2, *off_ms).wall);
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
    fn one_clock_that_is_behind_does_not_backdate_appends() {
        let mut clocks = Clocks::new(Instant::default());
        clocks.record(at(HOUR, 0).mono, BrokerId(2), at(HOUR, -YEAR_MS).wall);
        assert_eq!(clocks.latest(at(HOUR, 0)), at(HOUR, 0).wall);
    }

    #[test]
    fn a_single_broker_ignores_a_forward_clock_jump_at_first() {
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

    /// Regression: horizons came from the time that is behind, so a restart removed new tombstones at once.
    #[test]
    fn delete_horizons_ignore_a_backward_clock_jump_at_first() {
        let mut clocks = Clocks::new(Instant::default());
        let mut for_horizons = |hours, off_ms| {
            let agreed = clocks.agreed(at(HOUR * hours, off_ms));
            agreed.wall.0 + clocks.behind_ms(agreed) - at(HOUR * hours, 0).wall.0
        };
        for (hours, off_ms) in [(1, 0), (2, -YEAR_MS / 2), (3, 0), (4, -YEAR_MS), (27, -YEAR_MS)] {
            assert_eq!(for_horizons(hours, off_ms), 0, "after {hours} hours");
        }
        assert_eq!(for_horizons(28, -YEAR_MS), -YEAR_MS);
    }

    #[test]
    fn an_old_clock_report_is_ignored() {
        let mut clocks = Clocks::new(Instant::default());
        assert!(!clocks.are_compared(Instant::default()));
        clocks.record(Instant::default(), BrokerId(2), at(Duration::ZERO, -YEAR_MS).wall);
        assert!(clocks.are_compared(Instant::default()));
        let later = CLOCK_TRUSTED_FOR + Duration::from_secs(1);
        assert_eq!(clocks.agreed(at(later, 0)), at(later, 0));
    }
}
