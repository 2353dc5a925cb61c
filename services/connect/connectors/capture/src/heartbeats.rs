//! When heartbeats are sent.

use std::time::Duration;

use highwater_connect_api::Config;
use tokio::time::Instant;

/// The timer of `heartbeat.interval.ms`. The first heartbeat is due at once.
pub struct Heartbeats {
    /// A statement to run before each.
    pub action: Option<String>,
    /// Zero if there are none.
    interval: Duration,
    next: Instant,
}

impl Heartbeats {
    /// Reads the `heartbeat.*` keys.
    pub fn new(config: &Config) -> Self {
        Self {
            action: config.optional("heartbeat.action.query").filter(|sql| !sql.is_empty()).map(str::to_owned),
            interval: Duration::from_millis(config.integer("heartbeat.interval.ms")),
            next: Instant::now(),
        }
    }

    /// Returns whether one is due, and then starts the next interval.
    pub fn take_due(&mut self, now: Instant) -> bool {
        let is_due = !self.interval.is_zero() && now >= self.next;
        if is_due {
            self.next = now + self.interval;
        }
        is_due
    }
}
