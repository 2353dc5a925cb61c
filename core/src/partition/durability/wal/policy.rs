//! Chooses between the WAL and the segments for the large appends of a whole shard.
//!
//! A WAL write takes one round trip to the device, and the next need not wait for it, but its bytes are written twice. A
//! sync of growing segments writes them once, but also waits for the previous sync and for the file system's journal.
//! So the WAL is better where round trips are slow and bandwidth is to spare.
//!
//! A device that is saturated is slow too, and writing twice would halve its throughput. Latencies cannot tell the two
//! apart, so this rule has a limit on the rate (`log.write.ahead.bulk.bytes.per.second`). `trial` covers other loads.

use std::time::Duration;

use crate::limits::BULK_PAUSE_MAX;
use crate::log::WritePolicy;
use crate::time::Instant;

/// A device is slow after [`SLOW_SYNCS_MIN`] syncs in a row that take this long.
pub(super) const SLOW_SYNC: Duration = Duration::from_millis(2);
const SLOW_SYNCS_MIN: u32 = 8;

/// A burst may exceed the rate by the bytes of so much time.
const BURST: Duration = Duration::from_millis(250);

/// A load that begins after a pause of this length, or was above the rate, is observed for as long before it may use the
/// WAL. A flood would otherwise begin there.
const OBSERVATION: Duration = Duration::from_millis(500);

/// Decides from sync latencies and the append rate whether a shard's large appends use the WAL.
#[derive(Default)]
pub(super) struct PolicyChooser {
    /// The shard's share of the rate; 0 leaves the choice to each log.
    bytes_per_s: u64,
    /// When the appends so far would be written at that rate.
    drained_at: Instant,
    slow_syncs: u32,
    /// The WAL is not chosen before this time. A load that it has sped up beyond the rate waits longest.
    retry_at: Instant,
    policy: WritePolicy,
}

impl PolicyChooser {
    pub(super) fn new(bytes_per_s: u64) -> Self {
        Self { bytes_per_s, ..Self::default() }
    }

    pub(super) fn policy(&self) -> WritePolicy {
        self.policy
    }

    /// Notes the duration of a sync.
    pub(super) fn note_sync(&mut self, latency: Duration) {
        let is_slow = latency >= SLOW_SYNC && self.policy != WritePolicy::Segments;
        self.slow_syncs = if is_slow { self.slow_syncs.saturating_add(1) } else { 0 };
    }

    /// Notes an append, and chooses again.
    pub(super) fn note_append(&mut self, now: Instant, bytes: u64) {
        let Some(cost_ns) = (bytes * 1_000_000_000).checked_div(self.bytes_per_s) else { return };
        let is_new_load = self.policy == WritePolicy::PerLog && now >= self.drained_at + OBSERVATION;
        if is_new_load || self.policy == WritePolicy::Segments {
            self.retry_at = self.retry_at.max(now + OBSERVATION);
        }

        let stays_above = self.policy == WritePolicy::Segments && self.drained_at > now;
        self.drained_at = (self.drained_at.max(now) + Duration::from_nanos(cost_ns)).min(now + BURST);

        if stays_above || self.drained_at == now + BURST {
            if self.policy == WritePolicy::Wal {
                self.retry_at = now + BULK_PAUSE_MAX;
            }
            self.policy = WritePolicy::Segments;
        } else if self.slow_syncs >= SLOW_SYNCS_MIN && now >= self.retry_at {
            self.policy = WritePolicy::Wal;
        } else {
            self.policy = WritePolicy::PerLog;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wal_takes_large_appends_only_on_a_slow_device_and_below_the_rate() {
        let mut chooser = PolicyChooser::new(1000);
        let mut now = Instant(0);
        for (seconds, bytes_per_s, sync_ms, expected) in [
            (1, 900, 1, WritePolicy::PerLog),
            (1, 900, 25, WritePolicy::Wal),
            (1, 1500, 25, WritePolicy::Segments),
            (5, 500, 25, WritePolicy::PerLog),
            (6, 500, 25, WritePolicy::Wal),
            (1, 500, 1, WritePolicy::PerLog),
        ] {
            for _ in 0..seconds * 20 {
                now = now + Duration::from_millis(50);
                chooser.note_append(now, bytes_per_s / 20);
                chooser.note_sync(Duration::from_millis(sync_ms));
            }
            assert_eq!(chooser.policy(), expected, "at {bytes_per_s} B/s and {sync_ms} ms");
        }
    }
}
