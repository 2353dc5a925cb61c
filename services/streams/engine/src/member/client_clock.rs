//! The monotonic clock of a member's client, which stands still while the thread is blocked.
//!
//! The client would otherwise give up a session that [`Heartbeats`](crate::Heartbeats) has kept alive, and requests
//! whose responses wait in their sockets. If the session has expired after all, the next heartbeat shows it, and the
//! group's generation fences any commit before that.

use std::time::Duration;

use highwater_base::time::{Instant, Now};

use super::REVIEW_INTERVAL;
use crate::Settings;

pub(super) struct ClientClock {
    /// The most that it advances between two inputs.
    step_max: Duration,
    last_input_at: Option<Instant>,
    behind: Duration,
}

impl ClientClock {
    pub fn new(settings: &Settings) -> Self {
        let step_max = settings.heartbeat_interval.min(settings.session_timeout / 4).max(2 * REVIEW_INTERVAL);
        Self { step_max, last_input_at: None, behind: Duration::ZERO }
    }

    /// The client's time at an input.
    pub fn advance(&mut self, now: Now) -> Now {
        if let Some(last) = self.last_input_at.replace(now.mono) {
            self.behind += now.mono.since(last).saturating_sub(self.step_max);
        }
        Now { mono: Instant(0) + now.mono.since(Instant(0) + self.behind), ..now }
    }

    /// The member's time at one of the client's deadlines.
    pub fn to_real(&self, deadline: Instant) -> Instant {
        deadline + self.behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_minute_counts_as_one_step() {
        let at = |ms| Instant(0) + Duration::from_millis(ms);
        let mut clock = ClientClock { step_max: Duration::from_secs(1), last_input_at: None, behind: Duration::ZERO };

        for (real, expected) in [(5000, 5000), (5100, 5100), (65_100, 6100), (65_200, 6200)] {
            assert_eq!(clock.advance(Now { mono: at(real), ..Now::default() }).mono, at(expected));
            assert_eq!(clock.to_real(at(expected)), at(real));
        }
    }
}
