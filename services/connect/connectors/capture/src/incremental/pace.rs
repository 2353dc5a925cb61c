//! Limits the load that automatic repairs put on a database.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// How long a repair waits for further causes, such as the other statements of a migration.
const DELAY: Duration = Duration::from_secs(1);
/// After reading for this long, a repair rests as long as it has read, up to `REST_MAX`.
const BURST: Duration = Duration::from_secs(1);
const REST_MAX: Duration = Duration::from_secs(30);
/// A table's next repair waits this many times as long as the last has taken, within the limits below.
const INTERVAL_FACTOR: u32 = 4;
const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

/// The timers of one task. A restart resets them.
#[derive(Default)]
pub struct Pace {
    /// The tables that have to wait, with the earliest start of their repairs.
    starts: BTreeMap<String, Instant>,
    repair_since: Option<Instant>,
    /// When the current burst has begun, or when the next may.
    burst_since: Option<Instant>,
}

impl Pace {
    pub fn note_cause(&mut self, table: &str, now: Instant) {
        self.starts.entry(table.to_owned()).or_insert(now + DELAY);
    }

    /// The first of the `due` tables whose repair may start.
    pub fn choose<'a>(&mut self, mut due: impl Iterator<Item = &'a String>, now: Instant) -> Option<&'a String> {
        self.starts.retain(|_, start| *start > now);
        due.find(|table| !self.starts.contains_key(*table))
    }

    pub fn note_begin(&mut self, now: Instant) {
        self.repair_since = Some(now);
        self.burst_since = self.burst_since.max(Some(now));
    }

    pub fn note_chunk(&mut self, now: Instant) {
        let burst = now.saturating_duration_since(*self.burst_since.get_or_insert(now));
        if burst >= BURST {
            self.burst_since = Some(now + burst.min(REST_MAX));
        }
    }

    pub fn is_resting(&self, now: Instant) -> bool {
        self.burst_since.is_some_and(|next| now < next)
    }

    pub fn note_end(&mut self, table: &str, now: Instant) {
        let taken = self.repair_since.take().map_or(Duration::ZERO, |since| now - since);
        let interval = taken.saturating_mul(INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX);
        self.starts.insert(table.to_owned(), now + interval);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repair_reads_half_of_the_time_and_is_not_repeated_at_once() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let due = ["a".to_owned(), "b".to_owned()];
        let mut pace = Pace::default();

        pace.note_begin(at(0));
        pace.note_chunk(at(2));
        assert_eq!([3, 4].map(|seconds| pace.is_resting(at(seconds))), [true, false]);

        pace.note_end("a", at(10));
        pace.note_cause("a", at(11));
        assert_eq!([49, 50].map(|seconds| pace.choose(due.iter(), at(seconds)).unwrap()), ["b", "a"]);
    }
}
