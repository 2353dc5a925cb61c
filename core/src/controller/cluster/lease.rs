//! A broker's evidence that it is still in contact with the controller.
//!
//! That takes both directions: heartbeats that the controller accepts, and Raft messages that bring the metadata. The
//! lease outlasts an ordinary change of the controller. Without it, a leader relies on its followers' fetches.
//!
//! The lease also outlasts the broker's session, so a new leader may be elected while it holds. It only bounds the loss
//! with `acks=1`. `acks=all` relies on leader epochs: the new leader no longer fetches from the old one, whose high
//! watermark therefore stops.

use std::time::Duration;

use crate::config::BrokerConfig;
use crate::time::Instant;

/// The lease of one broker.
#[derive(Debug)]
pub struct Lease {
    duration: Duration,
    heartbeat_interval: Duration,
    state: State,
    /// When the last Raft request arrived.
    contacted_at: Instant,
    /// The heartbeats that have got a response since then.
    heartbeats: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The broker is the active controller, or leads nothing.
    NotNeeded,
    Until(Instant),
    Expired,
    /// Contact is back. The metadata has one more heartbeat interval to catch up.
    Returning,
}

impl Lease {
    pub fn new(config: &BrokerConfig, now: Instant) -> Self {
        let duration = config.broker_session_timeout + 2 * config.controller_quorum_election_timeout;
        Self {
            duration,
            heartbeat_interval: config.broker_heartbeat_interval,
            state: State::NotNeeded,
            contacted_at: now,
            heartbeats: 0,
        }
    }

    pub fn is_expired(&self) -> bool {
        matches!(self.state, State::Expired | State::Returning)
    }

    /// Whether heartbeats get through but the metadata does not. The controller cannot see that by itself.
    pub fn is_one_way(&self) -> bool {
        self.heartbeat_interval.saturating_mul(self.heartbeats) > self.duration
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        if let State::Until(end) = self.state { Some(end) } else { None }
    }

    /// Starts, ends or expires the lease.
    pub fn review(&mut self, now: Instant, is_needed: bool) {
        self.state = match self.state {
            _ if !is_needed => State::NotNeeded,
            State::NotNeeded => State::Until(now + self.duration),
            State::Until(end) if end <= now => State::Expired,
            State::Until(_) | State::Expired | State::Returning => self.state,
        };
    }

    /// Records that the metadata reaches this node.
    pub fn note_contact(&mut self, now: Instant) {
        self.contacted_at = now;
        self.heartbeats = 0;
    }

    /// Handles the response to the heartbeat of `sent_at`.
    pub fn handle_heartbeat(&mut self, now: Instant, sent_at: Instant, is_fenced: bool) {
        self.heartbeats = self.heartbeats.saturating_add(1);

        // The lease counts from the older of the two contacts, and from the send time, since a response may be late.
        let end = sent_at.min(self.contacted_at) + self.duration;
        self.state = match self.state {
            _ if is_fenced || end <= now => self.state,
            State::NotNeeded => State::NotNeeded,
            State::Expired => State::Returning,
            State::Until(_) | State::Returning => State::Until(end),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    /// Runs a lease of four seconds through steps of one second, and returns after which it has expired. `r` is a
    /// Raft request, `h` a heartbeat, `b` both and `.` neither.
    fn run(steps: &str) -> (String, Lease) {
        let mut lease = Lease {
            duration: Duration::from_secs(4),
            heartbeat_interval: Duration::from_secs(1),
            state: State::Until(at(4)),
            contacted_at: at(0),
            heartbeats: 0,
        };
        let mut states = String::new();
        for (now, step) in (1..).map(at).zip(steps.chars()) {
            if matches!(step, 'r' | 'b') {
                lease.note_contact(now);
            }
            if matches!(step, 'h' | 'b') {
                lease.handle_heartbeat(now, now, false);
            }
            lease.review(now, true);
            states.push(if lease.is_expired() { 'x' } else { '-' });
        }
        (states, lease)
    }

    #[test]
    fn a_lease_needs_contact_in_both_directions() {
        for (steps, expected) in
            [("b...b...", "--------"), ("b....bb", "----xx-"), ("brrrr", "----x"), ("bhhhhhh", "----xxx")]
        {
            assert_eq!(run(steps).0, expected, "{steps}");
        }
    }

    #[test]
    fn only_heartbeats_that_keep_getting_through_show_a_one_way_link() {
        for (steps, expected) in [("rhhhhh", true), ("rhhhhhr", false), ("r......h", false), ("b......h", false)] {
            assert_eq!(run(steps).1.is_one_way(), expected, "{steps}");
        }
    }
}
