//! Request latency, from the first byte until the gateway has the response. The driver times the sending.

use std::time::Duration;

use highwater_wire::ApiKey;

use super::Gateway;
use super::call::Caller;
use crate::event::Event;
use crate::measure::{Answered, Measures, ProduceLatency};
use crate::outbox::Outbox;
use crate::time::Instant;

impl Gateway {
    /// Adds the gateway's metrics to those of its shard.
    pub fn measure(&self, measures: &mut Measures) {
        measures.gauges.extend(self.gauges());
        measures.requests.clone_from(&self.requests);
    }

    /// Takes what the clients have used since the last time.
    pub fn take_usage(&mut self, now: Instant) -> Measures {
        Measures { usage: self.usage.take(now), ..Measures::default() }
    }

    /// Counts a request that is answered now, and reports it if it was slow. Returns what the driver times its response
    /// by.
    pub(super) fn note_time(
        &mut self,
        now: Instant,
        caller: &Caller,
        parts: Option<ProduceLatency>,
        throttle_time: Duration,
        out: &mut Outbox,
    ) -> Answered {
        let api = caller.api;
        let took = caller.read + (now - caller.began);
        self.requests.note(api, took, parts);
        if api == ApiKey::Produce && !throttle_time.is_zero() {
            self.requests.commit_lag_throttles.note(throttle_time);
        }
        let slow_after = (!waits_on_purpose(api) && !caller.is_node()).then_some(self.config.request_slow);
        if slow_after.is_some_and(|limit| took > limit) {
            let client_id = caller.client_id.clone().unwrap_or_default();
            out.events.push(Event::SlowRequest { api, client_id, took, parts });
        }
        Answered { api, at: now, slow_after }
    }
}

/// Whether such a request waits for records, or for other clients.
fn waits_on_purpose(api: ApiKey) -> bool {
    matches!(api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}
