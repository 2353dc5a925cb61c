//! The monotonic clock and the wall clock, as the sans-IO machines take them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_base::time::Now;
use highwater_base::time::{Instant, WallMs};
use highwater_client_session::Timer;

/// The system clocks, with one origin for all shards of a process.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use highwater_client::Clock;
/// let clock = Clock::start();
/// let now = clock.mono();
/// let timeout = Duration::from_secs(30);
/// assert_eq!(clock.deadline(now + timeout) - clock.deadline(now), timeout);
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: tokio::time::Instant,
}

impl Clock {
    /// A clock whose monotonic time starts now.
    pub fn start() -> Self {
        Self { origin: tokio::time::Instant::now() }
    }

    /// Reads both clocks.
    pub fn now(&self) -> Now {
        Now { mono: self.mono(), wall: wall() }
    }

    /// Reads the monotonic clock.
    pub fn mono(&self) -> Instant {
        Instant(0) + self.origin.elapsed()
    }

    /// Converts a machine's instant to a Tokio deadline.
    pub fn deadline(&self, at: Instant) -> tokio::time::Instant {
        self.origin.checked_add(Duration::from_nanos(at.0)).unwrap_or(self.origin + FAR_AWAY)
    }
}

#[doc(hidden)]
impl Timer for Clock {
    fn instant(&self) -> Instant {
        self.mono()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> {
        tokio::time::sleep(duration)
    }
}

/// Stands for "never" where a deadline lies beyond what the executor can represent.
const FAR_AWAY: Duration = Duration::from_secs(60 * 60 * 24 * 365);

fn wall() -> WallMs {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallMs(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX))
}
