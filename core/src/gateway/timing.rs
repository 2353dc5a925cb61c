//! How long requests take, from when the gateway has a request's frame until it has the answer.

use highwater_wire::ApiKey;

use super::Gateway;
use super::call::Caller;
use crate::event::Event;
use crate::measure::Measures;
use crate::outbox::Outbox;
use crate::time::Instant;

impl Gateway {
    /// Adds its part to what a shard tells of itself.
    pub fn measure(&self, measures: &mut Measures) {
        measures.gauges.extend(self.gauges());
        measures.requests.clone_from(&self.requests);
    }

    /// Counts a request that is answered now, and reports it if it was slow.
    pub(super) fn note_time(&mut self, now: Instant, caller: &Caller, out: &mut Outbox) {
        let (took, parts) = (now - caller.began, caller.parts.get());
        self.requests.note(caller.api, took, parts);
        if took > self.config.request_slow && !waits_on_purpose(caller.api) && !caller.is_node() {
            let client_id = caller.client_id.clone().unwrap_or_default();
            out.events.push(Event::SlowRequest { api: caller.api, client_id, took, parts });
        }
    }
}

/// Whether such a request waits for records, or for other clients.
fn waits_on_purpose(api: ApiKey) -> bool {
    matches!(api, ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup)
}
