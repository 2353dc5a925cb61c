//! Runs in which every topic is encrypted, including the internal ones.

use super::{Options, Variation};
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 150;

/// The initial master key.
pub(super) const MASTER_KEY: &str = "1111111111111111111111111111111111111111111111111111111111111111";

/// The master keys after a rotation.
pub const MASTER_KEYS_LATER: &str = "2222222222222222222222222222222222222222222222222222222222222222, \
                                     1111111111111111111111111111111111111111111111111111111111111111";

impl Options {
    /// Turns encryption on in some runs. Scenarios and steady runs are not encrypted by chance.
    pub(super) fn with_encryption(mut self, seed: u64, variation: &Variation) -> Self {
        let is_drawn = variation.story.is_none() && variation.steady.is_none();
        let draw = || is_drawn && Stream::new(seed, Concern::Options, 4).chance(PER_MILLE);
        self.is_encrypted = variation.encrypted.unwrap_or_else(draw);
        for broker in self.brokers.iter_mut().filter(|_| self.is_encrypted) {
            broker.configs.push(("encryption.master.keys", MASTER_KEY.to_owned()));
            broker.configs.push(("encryption.new.topics", true.to_string()));
        }
        self
    }
}
