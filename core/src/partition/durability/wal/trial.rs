//! Finds out by measurement whether a shard's large appends become durable sooner through the WAL.
//!
//! That depends on the device, the file system and the load, so the shard tries it. A producer with a fixed number of
//! requests in flight gains as much throughput as latency, and a device that cannot write everything twice shows in the
//! latency too. After a failed trial, the next one waits twice as long.
//!
//! A fast device gets no trials. Writing twice costs it more than the round trips that it saves (`bench/benches`).

use std::time::Duration;

use super::policy::SLOW_SYNC;
use crate::ids::{Offset, PartitionId};
use crate::time::Instant;

/// The least time between two appends that are timed, and the most that are timed at once.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);
const PENDING_SAMPLES_MAX: usize = 64;

/// The least time and samples of one measurement.
const WINDOW: Duration = Duration::from_millis(200);
const WINDOW_SAMPLES_MIN: u32 = 8;

/// The logs change their path within so many times their latency. That time is not measured, up to a limit.
const CHANGE_LATENCIES: u32 = 4;
const CHANGE_MAX: Duration = Duration::from_secs(1);

/// A trial needs one in so many bytes to bypass the WAL.
const BYPASSING_ONE_IN: u64 = 8;

/// So many fast syncs in a row show a fast device. That is remembered, since it is slow too while it is saturated.
const FAST_SYNCS_MIN: u32 = 4;
const FAST_MEMORY: Duration = Duration::from_secs(600);

/// The WAL must bring the latency down to this, in order to be worth its writes.
const LATENCY_PERCENT_MAX: u32 = 75;

/// The WAL is left after so many slow windows in a row. One may be a stall.
const SLOW_WINDOWS_MAX: u32 = 2;

/// A latency of so many times the WAL's best shows another load, for which the segments have not been measured.
const OTHER_LOAD_FACTOR: u32 = 4;

/// After so long without an append, earlier failures no longer count.
const LOAD_PAUSE: Duration = Duration::from_secs(1);

const RETRY_PAUSE_MIN: Duration = Duration::from_secs(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(120);

/// An append that must become durable.
pub(super) struct Append {
    pub partition: PartitionId,
    pub end: Offset,
    pub bytes: u64,
    pub uses_wal: bool,
    pub is_recycling: bool,
    /// Whether the shard is above its rate. Below it, some appends use the WAL without a trial.
    pub is_above_rate: bool,
}

#[derive(Default)]
pub(super) struct WalTrial {
    /// Present while large appends use the WAL.
    comparison: Option<Comparison>,
    window: Window,
    pending: Vec<(PartitionId, Offset, Instant)>,
    sampled_at: Instant,
    fast_syncs: u32,
    fast_until: Instant,
    retry_at: Instant,
    retry_pause: Duration,
}

/// Mean times from an append until it is durable.
struct Comparison {
    in_segments: Duration,
    best_in_wal: Duration,
    slow_windows: u32,
}

#[derive(Default)]
struct Window {
    began: Instant,
    samples: u32,
    latency_sum: Duration,
    bytes: u64,
    bypassing_bytes: u64,
}

impl WalTrial {
    pub fn prefers_wal(&self) -> bool {
        self.comparison.is_some()
    }

    pub fn note_append(&mut self, now: Instant, append: &Append) {
        // A log takes some seconds to stop recycling, and only then uses the WAL.
        let is_ignored = if self.prefers_wal() { append.is_recycling } else { now < self.fast_until };
        if is_ignored {
            return;
        }
        if !self.prefers_wal() && !append.is_above_rate {
            return self.begin_window(now);
        }
        if now.since(self.sampled_at) >= LOAD_PAUSE {
            self.begin_window(now);
            // The first window includes the change of path, or the creation of segments.
            self.retry_at = now + 2 * WINDOW;
            self.retry_pause = Duration::ZERO;
        }

        self.window.bytes += append.bytes;
        self.window.bypassing_bytes += if append.uses_wal { 0 } else { append.bytes };
        if now.since(self.sampled_at) >= SAMPLE_INTERVAL {
            self.sampled_at = now;
            if now >= self.window.began && self.pending.len() < PENDING_SAMPLES_MAX {
                self.pending.push((append.partition, append.end, now));
            }
        }
    }

    pub fn note_tail_sync(&mut self, now: Instant, latency: Duration) {
        self.fast_syncs = if latency < SLOW_SYNC { self.fast_syncs.saturating_add(1) } else { 0 };
        if self.fast_syncs >= FAST_SYNCS_MIN {
            *self = Self { fast_until: now + FAST_MEMORY, ..Self::default() };
        }
    }

    /// Ends the samples whose logs no longer wait for that offset, and decides if the window is complete.
    pub fn note_progress(&mut self, now: Instant, is_waiting: impl Fn(PartitionId, Offset) -> bool) {
        for (_, _, appended_at) in self.pending.extract_if(.., |(id, end, _)| !is_waiting(*id, *end)) {
            self.window.samples += 1;
            self.window.latency_sum += now - appended_at;
        }
        if self.window.samples < WINDOW_SAMPLES_MIN || now.since(self.window.began) < WINDOW {
            return;
        }

        let window = std::mem::replace(&mut self.window, Window { began: now, ..Window::default() });
        let latency = window.latency_sum / window.samples;
        if self.prefers_wal() {
            self.judge(now, latency);
        } else if now >= self.retry_at && window.bypassing_bytes * BYPASSING_ONE_IN > window.bytes {
            self.comparison = Some(Comparison { in_segments: latency, best_in_wal: latency, slow_windows: 0 });
            self.begin_window(now + (latency * CHANGE_LATENCIES).min(CHANGE_MAX));
        }
    }

    /// Discards the samples so far, and takes none before `at`.
    fn begin_window(&mut self, at: Instant) {
        self.window = Window { began: at, ..Window::default() };
        self.pending.clear();
    }

    fn judge(&mut self, now: Instant, latency: Duration) {
        let comparison = self.comparison.as_mut().expect("checked by the caller");
        comparison.best_in_wal = comparison.best_in_wal.min(latency);
        let is_other_load = latency > comparison.best_in_wal * OTHER_LOAD_FACTOR;
        let has_lost = latency > comparison.in_segments * LATENCY_PERCENT_MAX / 100;

        comparison.slow_windows = if is_other_load || has_lost { comparison.slow_windows + 1 } else { 0 };
        if comparison.slow_windows < SLOW_WINDOWS_MAX {
            // Failures that are far apart do not add up.
            self.retry_pause = self.retry_pause.saturating_sub(WINDOW);
            return;
        }

        self.comparison = None;
        self.begin_window(now + (latency * CHANGE_LATENCIES).min(CHANGE_MAX));
        if has_lost {
            self.retry_pause = (self.retry_pause * 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            self.retry_at = now + self.retry_pause;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Appends one batch at a time for 100 s. Returns the percentage of that time in which the WAL was used.
    fn run(trial: &mut WalTrial, now: &mut Instant, segments_ms: u64, wal_ms: u64) -> u64 {
        let end = *now + Duration::from_secs(100);
        let mut in_wal_ms = 0;
        while *now < end {
            let uses_wal = trial.prefers_wal();
            let partition = PartitionId::default();
            trial.note_append(
                *now,
                &Append { partition, end: Offset(1), bytes: 1, uses_wal, is_recycling: false, is_above_rate: true },
            );

            *now = *now + Duration::from_millis(if uses_wal { wal_ms } else { segments_ms });
            if uses_wal {
                in_wal_ms += wal_ms;
            } else {
                trial.note_tail_sync(*now, Duration::from_millis(segments_ms));
            }
            trial.note_progress(*now, |_, _| false);
        }
        in_wal_ms / 1000
    }

    #[test]
    fn each_load_gets_the_path_that_is_faster_for_it() {
        let mut trial = WalTrial::default();
        let mut now = Instant(0);
        for (load, segments_ms, wal_ms, expected) in [
            ("round trips on a slow device", 100, 10, 97..=100),
            ("too much for that device, although better than before", 30, 60, 0..=10),
            ("a fast device", 1, 1, 0..=0),
            ("that device saturated", 50, 100, 0..=0),
        ] {
            let percent = run(&mut trial, &mut now, segments_ms, wal_ms);
            assert!(expected.contains(&percent), "{load}: {percent} % in the WAL");
        }
    }
}
