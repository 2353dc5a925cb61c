//! Which brokers append directly. Their thresholds are low, so that small batches take both paths in turn.

use super::{Options, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 500;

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
        }
        self
    }
}
