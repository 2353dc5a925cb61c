//! The new leaders and the readers that wait for data from tiered storage.

use std::collections::BTreeSet;

use crate::ids::{PartitionId, ShardId};
use crate::message::ShardMessage;
use crate::outbox::Outbox;
use crate::partition::{Hooks, Partitions};
use crate::time::Now;

impl Partitions {
    /// Tries again to lead the partitions whose logs must first restart at the bucket's end.
    pub(crate) fn resume_restarts(&mut self, now: Now, hooks: &mut dyn Hooks, out: &mut Outbox) {
        for id in self.restarts.waiting(self.config.broker, &self.replicas) {
            self.become_leader(now, id, self.replicas.state_of(id).clone(), hooks, out);
        }
    }

    /// Serves the readers of the partitions that the cache has `woken`, and sends the cache's requests to the store.
    pub(crate) fn serve_tiered_readers(&mut self, now: Now, woken: &BTreeSet<PartitionId>, out: &mut Outbox) {
        for id in woken {
            if let Some(leader) = self.replicas.leaders.get(id) {
                self.requests.watches.mark_changed(&leader.replica.watchers);
            }
        }
        self.requests.searches.resume(now.mono, woken, &mut self.replicas, &mut self.jobs, out);

        // The woken fetches may ask the cache for more blocks, so they are served before it sends its requests.
        self.respond_to_changed_watches(now, out);
        self.replicas.cache.send_due(now.mono, &mut out.store);

        if let Some(is_reading) = self.replicas.cache.take_announcement(now.mono) {
            let others = (1..=self.config.shards).map(ShardId).filter(|shard| *shard != self.config.shard);
            out.shards.extend(others.map(|shard| (shard, ShardMessage::ReadsBucket(is_reading))));
        }
    }
}
