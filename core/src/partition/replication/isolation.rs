//! Finds the [unconfirmed](crate::unconfirmed) leaders of a shard and its followers that are cut off, while the
//! broker's lease has expired.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::ReplicaFetchers;
use crate::ids::{PartitionId, ShardId};
use crate::message::ShardMessage;
use crate::outbox::Outbox;
use crate::partition::PartitionsConfig;
use crate::partition::replicas::Replicas;
use crate::partition::requests::Requests;
use crate::planted::{self, Bug};
use crate::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The periodic check of the replicas' fetches.
pub(in crate::partition) struct IsolationCheck {
    shards: u16,
    /// The time without a fetch after which a follower may be the new leader.
    silence_max: Duration,
    is_lease_expired: bool,
    due: Option<Instant>,
    reported: Arc<BTreeSet<PartitionId>>,
}

impl IsolationCheck {
    pub(super) fn new(config: &PartitionsConfig) -> Self {
        let silence_max = config.fetcher.wait_max + config.session_timeout;
        Self { shards: config.shards, silence_max, is_lease_expired: false, due: None, reported: Arc::default() }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    pub(in crate::partition) fn handle_lease(&mut self, now: Instant, is_expired: bool) {
        self.is_lease_expired = is_expired && !planted::is(Bug::IsolatedLeaderServes);
        self.due = Some(now);
    }

    /// Marks the replicas, and reports a change among the leaders to all shards.
    pub(super) fn maybe_check(
        &mut self,
        now: Instant,
        fetchers: &ReplicaFetchers,
        replicas: &mut Replicas,
        requests: &mut Requests,
        out: &mut Outbox,
    ) {
        if self.due.is_none_or(|due| now < due) {
            return;
        }
        self.due = self.is_lease_expired.then(|| now + CHECK_INTERVAL);

        requests.watches.idle.count_fetches(replicas);
        self.mark_followers(now, fetchers, replicas, requests);

        let leaders = replicas.leaders.iter();
        let unconfirmed =
            leaders.filter(|(_, leader)| self.is_lease_expired && leader.misses_fetches(now, self.silence_max));
        let unconfirmed: BTreeSet<_> = unconfirmed.map(|(id, _)| *id).collect();
        for id in unconfirmed.union(&self.reported) {
            let Some(leader) = replicas.leaders.get_mut(id) else { continue };
            let was_unconfirmed = std::mem::replace(&mut leader.is_unconfirmed, unconfirmed.contains(id));
            if leader.is_unconfirmed && !was_unconfirmed {
                requests.produces.reject(leader.take_parked(), ErrorCode::NotLeaderOrFollower, out);
                requests.watches.mark_changed(&leader.replica.watchers);
            }
        }

        if unconfirmed != *self.reported {
            self.reported = Arc::new(unconfirmed);
            let report = |shard| (ShardId(shard), ShardMessage::Unconfirmed(Arc::clone(&self.reported)));
            out.shards.extend((0..=self.shards).map(report));
        }
    }

    fn mark_followers(
        &self,
        now: Instant,
        fetchers: &ReplicaFetchers,
        replicas: &mut Replicas,
        requests: &mut Requests,
    ) {
        let is_cut_off =
            |id| self.is_lease_expired && fetchers.responded_at(id).is_none_or(|at| now.since(at) > self.silence_max);
        let changed = replicas.followers.iter().filter(|(id, follower)| follower.is_cut_off != is_cut_off(**id));

        for id in changed.map(|(id, _)| *id).collect::<Vec<_>>() {
            let follower = replicas.followers.get_mut(&id).expect("it was just found");
            follower.is_cut_off = is_cut_off(id);
            requests.watches.mark_changed(&follower.replica.watchers);
        }
    }
}
