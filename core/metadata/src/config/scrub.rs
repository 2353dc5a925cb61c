//! The settings of the background scrub.

use std::time::Duration;

use super::{BrokerConfig, Configs, Layers};

/// The settings of a shard's background scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubConfig {
    /// This shard's share of `log.scrub.bytes.per.second`; 0 if the scrub is off.
    pub bytes_per_second: u64,
    /// The shortest time between the beginnings of two rounds (`log.scrub.interval.ms`).
    pub interval: Duration,
}

impl ScrubConfig {
    /// The pause that keeps the scrub within its rate after it has read `bytes`.
    pub fn pause(&self, bytes: u64) -> Duration {
        Duration::from_micros(bytes.saturating_mul(1_000_000).div_ceil(self.bytes_per_second.max(1)))
    }
}

impl BrokerConfig {
    /// The scrub settings for each of `shards`.
    pub fn scrub(&self, shards: u16) -> ScrubConfig {
        let none = Configs::new();
        let layers = Layers { dynamic: &none, dynamic_default: &none, fixed: &self.settings };
        let integer = |name| u64::try_from(layers.integer(name)).expect("it passed its check");
        ScrubConfig {
            bytes_per_second: integer("log.scrub.bytes.per.second").div_ceil(shards.into()),
            interval: Duration::from_millis(integer("log.scrub.interval.ms")),
        }
    }
}
