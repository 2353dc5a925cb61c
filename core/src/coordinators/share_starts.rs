//! Has leaders choose the start offsets that no subscription waits for: those of partitions that had no leader, and
//! those of groups that subscribed before the upgrade from 0.1.6 was complete.
//!
//! Either becomes possible through a change of the metadata, so an idle shard does not look for them.

use std::time::Duration;

use super::HostedCoordinators;
use crate::metadata::Image;
use crate::rpc::{BrokerRpc, RpcPurpose};
use crate::time::{Instant, Reason};

/// The pause before a search, which visits every partition of the shard's share groups.
const SEARCH_DELAY: Duration = Duration::from_secs(1);

/// A shard's search for partitions in which the share groups of its coordinators have no start offset.
#[derive(Default)]
pub(crate) struct MissingStarts {
    due: Option<Instant>,
    responses_awaited: usize,
    rpcs: Vec<BrokerRpc>,
}

impl MissingStarts {
    pub fn schedule(&mut self, now: Instant) {
        self.due.get_or_insert(now + SEARCH_DELAY);
    }

    pub fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let due = self.due.filter(|_| self.responses_awaited == 0)?;
        Some((due, "a share group may lack start offsets"))
    }

    pub fn handle_timeout(&mut self, now: Instant, image: Option<&Image>, coordinators: &HostedCoordinators) {
        self.due = None;
        let Some(image) = image else { return };

        for (_, known) in coordinators.known_groups() {
            for (to, request) in known.share_start_requests(image) {
                self.rpcs.push(BrokerRpc { to, request: request.into(), purpose: RpcPurpose::ShareStart(None) });
                self.responses_awaited += 1;
            }
        }
        if coordinators.is_loading_any_groups() {
            self.schedule(now);
        }
    }

    /// Takes the inter-broker requests to send.
    #[inline]
    pub fn poll_rpcs(&mut self, rpcs: &mut Vec<BrokerRpc>) {
        rpcs.append(&mut self.rpcs);
    }

    /// Handles the end of a request. The next search finds what has failed.
    pub fn handle_response(&mut self, now: Instant) {
        self.responses_awaited -= 1;
        self.schedule(now);
    }
}
