//! Time, as supplied by the driver.

use std::ops::{Add, Sub};
use std::time::Duration;

/// A point on the driver's monotonic clock, in nanoseconds since an arbitrary origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(pub u64);

impl Instant {
    /// The time that has passed since `earlier`, or zero if that lies ahead.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// The next multiple of `interval` after this point, so that independent machines align their deadlines.
    ///
    /// # Panics
    /// If `interval` is zero.
    #[must_use]
    pub fn next_multiple_of(self, interval: Duration) -> Self {
        let interval = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX);
        Self((self.0 / interval + 1).saturating_mul(interval))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    /// Saturates: a deadline beyond the end of the clock is never reached.
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

/// Milliseconds since the Unix epoch, as Kafka's timestamps are. May jump in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallMs(pub i64);

/// Both clocks, read once for each call of `handle`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// For timeouts and deadlines. Never goes back.
    pub mono: Instant,
    /// For timestamps that users and clients see. Follows the system clock, including its jumps.
    pub wall: WallMs,
}

/// The label of a deadline, for traces.
pub type Reason = &'static str;

/// Detects that this process was paused, for example by CPU starvation or a suspended machine. Heartbeats that arrived
/// meanwhile are still in its sockets, and must be read before a peer is timed out.
#[derive(Clone, Copy, Debug, Default)]
pub struct PauseDetector {
    /// When a timeout was last deferred.
    listens_since: Option<Instant>,
}

impl PauseDetector {
    /// A deadline that is handled this late indicates a pause.
    const LATE: Duration = Duration::from_millis(100);

    /// How long after a deferral no timeout is deferred again, since an overloaded machine is always late.
    const ENOUGH_FOR: Duration = Duration::from_secs(2);

    /// Whether a timeout that was `due` must be deferred until pending input has been read.
    pub fn should_defer(&mut self, due: Instant, now: Instant) -> bool {
        let has_listened = self.listens_since.is_some_and(|since| now.since(since) < Self::ENOUGH_FOR);
        let should_defer = now.since(due) >= Self::LATE && !has_listened;
        if should_defer {
            self.listens_since = Some(now);
        }
        should_defer
    }
}
