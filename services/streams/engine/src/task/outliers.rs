//! Keeps the timestamps that are not to be trusted from advancing an input's time.
//!
//! A record is *ahead* if it is beyond the wall clock by more than `stream.time.ahead.max.ms`, and *filtered* if it has
//! reached no state and no sink. Neither advances time. An input that gets nothing else must not hold the others back
//! for good, so a series of them does: filtered ones to their third highest timestamp, and those ahead with the clock.

use std::time::Duration;

use highwater_base::time::{Instant, Now};

use crate::Settings;

/// For how long an input must have had only records that are ahead before it follows the wall clock.
const AHEAD_PERIOD: Duration = Duration::from_secs(10);
/// How far it then stays behind the clock, for the sake of records that are still on their way.
pub(super) const CLOCK_MARGIN_MS: i64 = 10_000;
/// The least advance that is worth a request to the brokers and a commit.
const STEP_MS: i64 = 1_000;

/// The records of one input since the last ordinary one.
#[derive(Default)]
pub(crate) struct Outliers {
    filtered: Option<Filtered>,
    ahead: Option<Ahead>,
}

/// The timestamps of those that are filtered and not ahead.
struct Filtered {
    lowest: i64,
    /// In descending order, with -1 for none.
    highest: [i64; 3],
    since: Instant,
}

struct Ahead {
    highest: i64,
    since: Instant,
    /// The next time to advance to, from the wall clock.
    target: Option<i64>,
    /// The input's end after that was chosen. Earlier records may be of any age, and must be processed first.
    log_end: Option<i64>,
}

impl Filtered {
    #[inline]
    fn add(&mut self, time: i64) {
        let [first, second, third] = self.highest;
        self.highest = [first.max(time), second.max(first.min(time)), third.max(second.min(time))];
        self.lowest = self.lowest.min(time);
    }
}

impl Ahead {
    fn clock_time(&self, now: Now) -> Option<i64> {
        let time = self.highest.min((now.wall.0 - CLOCK_MARGIN_MS) / STEP_MS * STEP_MS);
        (self.since + AHEAD_PERIOD <= now.mono).then_some(time)
    }
}

impl Outliers {
    /// Takes a record that was not filtered. Returns the time to which it advances its input, if any.
    #[inline]
    pub fn observe(&mut self, time: i64, time_max: i64, now: Instant) -> Option<i64> {
        self.filtered = None;
        if time > time_max {
            self.note_ahead(time, now);
            return None;
        }
        self.ahead = None;
        Some(time)
    }

    /// The same for a filtered record. `input_time` is given if no other record is fetched.
    #[inline]
    pub fn observe_filtered(
        &mut self,
        time: i64,
        input_time: Option<i64>,
        settings: &Settings,
        now: Now,
    ) -> Option<i64> {
        let series = self.filtered.get_or_insert(Filtered { lowest: i64::MAX, highest: [-1; 3], since: now.mono });
        let is_lasting = now.mono >= series.since + settings.filtered_period();
        if time <= settings.time_max(now.wall) {
            series.add(time);
        } else if is_lasting {
            self.note_ahead(time, now.mono);
            return None;
        }

        let reached = series.highest[2].max(series.lowest);
        // A burst from a wrong clock is further from the input's time than it is long.
        let is_continuous =
            input_time.is_some_and(|start| series.lowest.saturating_sub(start) <= reached - series.lowest);
        if !is_lasting && !is_continuous {
            return None;
        }
        self.ahead = None;
        Some(reached)
    }

    pub fn note_ahead(&mut self, time: i64, now: Instant) {
        let ahead = self.ahead.get_or_insert(Ahead { highest: time, since: now, target: None, log_end: None });
        ahead.highest = ahead.highest.max(time);
    }

    /// Whether the input's last record was an ordinary one.
    pub fn is_empty(&self) -> bool {
        self.filtered.is_none() && self.ahead.is_none()
    }

    /// The highest timestamp of the records that were ahead.
    pub fn highest_ahead(&self) -> Option<i64> {
        self.ahead.as_ref().map(|ahead| ahead.highest)
    }

    /// Whether an input at `time` needs to know its end, to follow the wall clock.
    pub fn begin_probe(&mut self, time: i64, now: Now) -> bool {
        let Some(ahead) = self.ahead.as_mut().filter(|ahead| ahead.log_end.is_none()) else { return false };
        ahead.target = ahead.clock_time(now).filter(|target| *target > time);
        ahead.target.is_some()
    }

    /// The time that the wall clock gives to an input that has no earlier record left, if any.
    pub fn clock_time(&self, now: Now) -> Option<i64> {
        self.ahead.as_ref()?.clock_time(now)
    }

    pub fn handle_log_end(&mut self, log_end: Option<i64>) {
        if let Some(ahead) = self.ahead.as_mut().filter(|ahead| ahead.target.is_some()) {
            ahead.log_end = ahead.log_end.or(log_end);
        }
    }

    /// The time to which an input at this position advances with the wall clock, if any.
    pub fn take_target(&mut self, position: Option<i64>) -> Option<i64> {
        let ahead = self.ahead.as_mut()?;
        ahead.log_end.take_if(|end| Some(*end) <= position)?;
        ahead.target.take()
    }
}
