//! Exponential backoff.
//!
//! Deliberately absent: sleeping and jitter. A state machine gets its time and its random numbers from its driver.

use std::time::Duration;

/// Delays that double up to a maximum.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    /// Delays from `first` to `max`. If `first` is longer, every delay is `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// The delay before a retry, when `retries` earlier ones have failed too.
    pub fn delay(self, retries: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(retries)).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_and_never_overflow() {
        let backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(50));
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|retries| backoff.delay(retries).as_millis()), [10, 20, 40, 50, 50]);
        assert_eq!(Backoff::new(Duration::MAX, Duration::MAX).delay(1), Duration::MAX);
    }
}
