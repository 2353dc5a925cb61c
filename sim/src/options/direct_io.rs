//! Which brokers append directly and fetch ahead. Their thresholds are low, so that small batches take every path.

use super::{Options, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 500;

const FETCH_BYTES: u32 = 8192;

impl Options {
    /// Enables direct I/O on all brokers, or on none.
    pub(super) fn with_direct_io(mut self, seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Options, 6);
        let is_enabled = variation.direct_io.unwrap_or(rng.chance(PER_MILLE));
        for broker in &mut self.brokers {
            broker.configs.extend([
                ("log.direct.io.enable", is_enabled.to_string()),
                ("log.direct.io.min.bytes", rng.pick(&[1, 100, 300, 1000]).to_string()),
                ("log.direct.io.spare.bytes", rng.pick(&[16 << 10, 1 << 30, 1 << 30]).to_string()),
            ]);
            // A response of more than half of this makes a follower fetch ahead.
            let fetch_bytes = ("replica.fetch.max.bytes", FETCH_BYTES.to_string());
            broker.configs.extend((is_enabled && rng.chance(500)).then_some(fetch_bytes));
        }
        self
    }
}
