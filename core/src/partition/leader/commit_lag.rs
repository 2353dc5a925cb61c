//! Throttles the producers that do not wait for their records to be committed.
//!
//! With `acks=1` a producer can outrun the followers until they drop out of the ISR, and with `acks=0` also the
//! leader's disk. The leader therefore samples how long their records stay uncommitted. The excess over
//! [`COMMIT_LAG_MAX`] is their throttle time. No response is delayed.
//!
//! Deliberately absent: throttling for followers that make no progress. Slower producers would not help them.

use std::collections::VecDeque;
use std::time::Duration;

use crate::ids::Offset;
use crate::limits::{COMMIT_LAG_MAX, COMMIT_LAG_SAMPLE_BYTES, COMMIT_LAG_SAMPLES_MAX, COMMIT_LAG_THROTTLE_MAX};
use crate::time::Instant;

/// The time without a new high watermark after which only the leader's own disk counts.
const STALLED_AFTER: Duration = COMMIT_LAG_MAX.saturating_mul(3);

/// The commit lag of one partition.
#[derive(Debug, Default)]
pub(super) struct CommitLag {
    /// Uncommitted log end offsets with the time of their append, oldest first.
    samples: VecDeque<(Offset, Instant)>,
    unsampled_bytes: u64,
    /// When the high watermark last advanced.
    committed_at: Instant,
}

impl CommitLag {
    /// Records an append of `bytes` after which the log ends at `end`.
    pub(super) fn note_append(&mut self, now: Instant, bytes: u64, end: Offset) {
        self.unsampled_bytes += bytes;
        if self.unsampled_bytes < COMMIT_LAG_SAMPLE_BYTES {
            return;
        }
        if self.samples.len() == COMMIT_LAG_SAMPLES_MAX {
            self.samples = self.samples.iter().copied().step_by(2).collect();
        }
        self.samples.push_back((end, now));
        self.unsampled_bytes = 0;
    }

    /// Records a new high watermark.
    pub(super) fn note_commit(&mut self, now: Instant, high_watermark: Offset) {
        self.committed_at = now;
        self.drop_samples(high_watermark);
    }

    /// How long a producer must pause, given the offset up to which the leader's own replica counts.
    pub(super) fn throttle_time(&mut self, now: Instant, counted: Offset) -> Duration {
        if now.since(self.committed_at) > STALLED_AFTER {
            self.drop_samples(counted);
        }
        let lag = self.samples.front().map_or(Duration::ZERO, |(_, appended_at)| now.since(*appended_at));
        lag.saturating_sub(COMMIT_LAG_MAX).min(COMMIT_LAG_THROTTLE_MAX)
    }

    fn drop_samples(&mut self, reached: Offset) {
        while self.samples.pop_front_if(|(end, _)| *end <= reached).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    /// The log has reached offset `n` at second `n`, up to 10.
    fn appended(bytes_each: u64) -> CommitLag {
        let mut lag = CommitLag::default();
        for second in 1..=10 {
            lag.note_append(at(second), bytes_each, Offset(second.cast_signed()));
        }
        lag
    }

    #[test]
    fn producers_pause_for_slow_followers_and_a_slow_disk_but_not_for_stalled_followers() {
        for (case, high_watermark, committed_at, counted, seconds) in [
            ("healthy", 8, 10, 10, 0),
            ("slow followers", 4, 10, 10, 4),
            ("stalled followers", 4, 5, 10, 0),
            ("slow disk", 4, 5, 6, 2),
        ] {
            let mut lag = appended(COMMIT_LAG_SAMPLE_BYTES);
            lag.note_commit(at(committed_at), Offset(high_watermark));
            assert_eq!(lag.throttle_time(at(10), Offset(counted)), Duration::from_secs(seconds), "{case}");
        }
    }

    #[test]
    fn light_traffic_is_not_throttled() {
        assert_eq!(appended(1000).throttle_time(at(60), Offset(0)), Duration::ZERO);
    }

    #[test]
    fn the_samples_and_the_throttle_time_are_bounded() {
        let mut lag = appended(COMMIT_LAG_SAMPLE_BYTES);
        for end in 11..5000 {
            lag.note_append(at(60), COMMIT_LAG_SAMPLE_BYTES, Offset(end));
        }
        assert!(lag.samples.len() <= COMMIT_LAG_SAMPLES_MAX);
        assert_eq!(lag.throttle_time(at(60), Offset(0)), COMMIT_LAG_THROTTLE_MAX);
    }
}
