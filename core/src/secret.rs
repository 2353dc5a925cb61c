//! The random streams of a data shard, which all derive from its seed.

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::SeedableRng as _;

/// Random values that clients must not be able to guess. Each has its own stream.
#[derive(Clone, Copy)]
pub(crate) enum Secret {
    Serials = 1,
    Salt = 2,
    FirstScrubbed = 3,
    ObjectNames = 4,
    RestorePoints = 5,
}

impl Secret {
    pub(crate) fn stream(self, seed: [u8; 32]) -> ChaCha12Rng {
        let mut stream = ChaCha12Rng::from_seed(seed);
        stream.set_stream(self as u64);
        stream
    }
}
