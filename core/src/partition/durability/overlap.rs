//! When a durable write may begin although others are in flight.

use std::time::Duration;

/// The durations of the last two writes. The shorter one stands for the device, so that one stall changes nothing.
#[derive(Default)]
pub(super) struct RecentLatencies([Duration; 2]);

impl RecentLatencies {
    pub(super) fn note(&mut self, latency: Duration) {
        self.0 = [self.0[1], latency];
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.0[0].min(self.0[1])
    }

    /// The pause that spreads `writes` over a round trip, so that a burst does not use up all of them. `None` on a
    /// device that is faster than `latency_min`, where overlapping would only cost CPU time.
    pub(super) fn spacing(&self, writes: usize, latency_min: Duration) -> Option<Duration> {
        let latency = self.round_trip();
        (latency >= latency_min).then(|| latency / writes as u32)
    }
}
