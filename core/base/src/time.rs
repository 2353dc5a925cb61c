//! Time as the driver tells it.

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

    /// The next point after this one that is a multiple of `interval`: machines that know nothing of each other meet there.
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
    /// For time-outs and deadlines: never goes back.
    pub mono: Instant,
    /// For timestamps that people and clients see: goes where the machine's clock goes.
    pub wall: WallMs,
}

/// Why a machine wants to be woken: for traces.
pub type Reason = &'static str;

/// Whether somebody who finds others silent was asleep itself: without a processor, or on a suspended machine. What the others have said
/// meanwhile lies in its sockets, and must be heard first.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wakefulness {
    /// When it was last given time to listen.
    listens_since: Option<Instant>,
}

impl Wakefulness {
    /// Who comes so late was asleep.
    const LATE: Duration = Duration::from_millis(100);

    /// How long it then decides at once, however late it is: a machine under heavy load always is.
    const ENOUGH_FOR: Duration = Duration::from_secs(2);

    /// Something that was `due` is about to be done. Says whether it must wait until others were heard.
    pub fn must_listen(&mut self, due: Instant, now: Instant) -> bool {
        let has_listened = self.listens_since.is_some_and(|since| now.since(since) < Self::ENOUGH_FOR);
        let must_listen = now.since(due) >= Self::LATE && !has_listened;
        if must_listen {
            self.listens_since = Some(now);
        }
        must_listen
    }
}
