//! Spreads transfers over time, to keep within a quota (KIP-956).

use std::time::Duration;

use highwater_base::time::Instant;

/// A rate limiter that delays each transfer by the time that the earlier ones take at the quota.
#[derive(Debug, Default)]
pub struct Pacer {
    bytes_per_s: u64,
    /// When the next transfer may begin without exceeding the quota.
    free_at: Instant,
}

impl Pacer {
    /// Sets the quota. A change forgets the earlier transfers.
    pub fn set_rate(&mut self, bytes_per_s: u64) {
        if bytes_per_s != self.bytes_per_s {
            *self = Self { bytes_per_s, ..Self::default() };
        }
    }

    /// When the next transfer may begin.
    pub fn free_at(&self) -> Instant {
        self.free_at
    }

    /// Counts a transfer that begins now.
    pub fn record(&mut self, now: Instant, bytes: u64) {
        let micros = bytes.saturating_mul(1_000_000).checked_div(self.bytes_per_s).unwrap_or(0);
        self.free_at = self.free_at.max(now) + Duration::from_micros(micros);
    }
}
