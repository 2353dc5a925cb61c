//! Which brokers append directly and fetch little. Their thresholds are low, so that small batches take every path.

use super::{Kind, Options, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 500;

/// Of the plain runs among those, the ones that recycle segments all the time.
const RECYCLING_PER_MILLE: u32 = 600;

const FETCH_BYTES: u32 = 1024;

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
            // A follower stops fetching ahead of its syncs at a multiple of this.
            let fetch_bytes = ("replica.fetch.max.bytes", FETCH_BYTES.to_string());
            broker.configs.extend((is_enabled && rng.chance(500)).then_some(fetch_bytes));
        }
        let is_plain =
            self.kind == Kind::Plain && !self.is_ageing && variation.story.is_none() && variation.steady.is_none();
        if is_enabled && is_plain && rng.chance(RECYCLING_PER_MILLE) {
            self.shorten_retention(rng);
        }
        self
    }

    fn shorten_retention(&mut self, rng: &mut Stream) {
        for topic in self.topics.iter_mut().filter(|topic| !topic.compact && !topic.page_cache) {
            topic.retention = true;
            for key in ["internal.segment.bytes", "retention.bytes"] {
                topic.configs.retain(|(other, _)| *other != key);
                topic.configs.push((key, self.segment_bytes_min.to_string()));
            }
        }
        self.configure_brokers(&[("log.retention.check.interval.ms", rng.skewed(10, 50))]);
    }
}
