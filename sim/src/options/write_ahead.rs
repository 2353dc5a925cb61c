//! The size of the brokers' WALs. They are small, so that they wrap around many times in a run of a few seconds.

mod restarts;

use super::{Options, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille. In the others every append is synced in its own segment, as a large one always is.
const PER_MILLE: u32 = 700;

impl Options {
    /// Enables the WAL on all brokers, or on none, and adds the faults that test recovery.
    pub(super) fn with_write_ahead(mut self, seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Options, 5);
        let is_drawn = rng.chance(PER_MILLE);
        let writes_ahead = variation.write_ahead.unwrap_or(is_drawn);
        for broker in &mut self.brokers {
            let kib = if writes_ahead { *rng.pick(&[16, 32, 64, 256]) } else { 0 };
            broker.configs.push(("log.write.ahead.bytes", (kib * 1024).to_string()));
        }
        // At the lower rates, the policy changes with the load.
        for broker in &mut self.brokers {
            let rate = *rng.pick(&[0, 0, 8 << 10, 64 << 10, 1 << 30]);
            broker.configs.push(("log.write.ahead.bulk.bytes.per.second", rate.to_string()));
        }
        self.with_hard_restarts(seed, variation)
    }
}
