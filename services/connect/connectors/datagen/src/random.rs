//! The random numbers and the size limit of one record.

use std::ops::Range;

use highwater_connect_api::{Error, Result};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

/// The most values and characters of a record.
pub(crate) const SIZE_MAX: usize = 1 << 20;

pub(crate) struct Random {
    stream: ChaCha8Rng,
    size: usize,
    /// The record's number in its task.
    pub iteration: u64,
}

impl Random {
    pub fn new(seed: i64, task: u32, iteration: u64) -> Self {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8..12].copy_from_slice(&task.to_le_bytes());
        key[12..20].copy_from_slice(&iteration.to_le_bytes());
        Self { stream: ChaCha8Rng::from_seed(key), size: 0, iteration }
    }

    /// `end` must not be 0.
    pub fn below(&mut self, end: u128) -> u128 {
        let high = u128::from(self.stream.next_u64()) << 64;
        (high | u128::from(self.stream.next_u64())) % end
    }

    /// `range` must not be empty.
    pub fn within(&mut self, range: &Range<usize>) -> usize {
        range.start + self.below(range.len() as u128) as usize
    }

    /// `items` must not be empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.within(&(0..items.len()))]
    }

    /// At least 0, and below 1.
    pub fn fraction(&mut self) -> f64 {
        let steps = 1_u128 << f64::MANTISSA_DIGITS;
        self.below(steps) as f64 / steps as f64
    }

    /// Counts values or characters before they are generated.
    pub fn reserve(&mut self, size: usize) -> Result<()> {
        self.size += size;
        if self.size > SIZE_MAX {
            return Err(Error::data(format_args!("a record takes more than {SIZE_MAX} values and characters"))
                .with_remedy("Lower the lengths and repetitions in arg.properties."));
        }
        Ok(())
    }

    /// The sum of what has been reserved.
    pub fn size(&self) -> usize {
        self.size
    }
}
