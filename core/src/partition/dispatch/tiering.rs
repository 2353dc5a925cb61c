//! The inputs of tiered storage.

use highwater_wire::describe_log_dirs::RemoteStatus;

use crate::ids::ShardId;
use crate::message::ShardMessage;
use crate::outbox::Outbox;
use crate::partition::tiering::{Host, TierJob, Tiering};
use crate::partition::{Partitions, Readiness};
use crate::remote::store::{StoreId, StoreResult, StoreUser};
use crate::time::{Instant, Now};

impl Partitions {
    /// Handles the result of a request to the object store.
    pub(super) fn handle_stored(&mut self, now: Now, id: StoreId, result: StoreResult, out: &mut Outbox) {
        if matches!(id.user, StoreUser::Points | StoreUser::Pieces) {
            self.with_restore_points(now, out, |points, host| points.handle_stored(host, id, result));
            return;
        }

        self.with_tiering(now, out, |tiering, host| match id.user {
            StoreUser::Claim => tiering.handle_claim_result(host, id, result),
            StoreUser::Lease => tiering.handle_lease_result(host, id, result),
            StoreUser::Uploads => tiering.handle_upload_result(host, id, result),
            StoreUser::Collector => tiering.handle_collector_result(host, id, result),
            StoreUser::Points | StoreUser::Pieces => unreachable!("restore points have taken their results"),
            StoreUser::Reads => {
                if let Some(job) = host.replicas.cache.handle_stored(now.mono, id, result) {
                    host.submit(TierJob::Block(job));
                }
            }
        });
        self.advance_tiering(now, out);
    }

    /// Handles that another shard has begun or ceased to read from the bucket.
    pub(super) fn handle_bucket_reader(&mut self, shard: ShardId, is_reading: bool) {
        self.replicas.cache.handle_announcement(shard, is_reading);
    }

    /// This shard's part of the broker's state of tiered storage, if the broker has a store.
    pub(in crate::partition) fn remote_status(&self, now: Instant) -> Option<RemoteStatus> {
        let image = self.image.as_deref()?;
        let mut status = self.tiering.is_active().then(|| self.tiering.status(now, image, &self.replicas))?;
        self.restore_points.add_status(now, image, &mut status);
        status.problems.extend(self.unmet_replication_goals());
        Some(status)
    }

    /// Runs a step of tiering with what it borrows, unless the shard is stopping.
    pub(super) fn with_tiering<T>(
        &mut self,
        now: Now,
        out: &mut Outbox,
        step: impl FnOnce(&mut Tiering, &mut Host<'_>) -> T,
    ) -> Option<T> {
        if self.is_stopping() || out.halt.is_some() {
            return None;
        }
        let Self { tiering, config, image, replicas, durability, jobs, cleaning, .. } = self;
        let image = image.as_deref()?;
        let now = cleaning.clocks_mut().agreed(now);
        let is_time_known = cleaning.is_time_known(now.mono, Some(image));
        let truncations = durability.truncations();
        Some(step(tiering, &mut Host { now, is_time_known, config, image, replicas, truncations, jobs, out }))
    }

    /// Lets tiering do what is due, and wakes the readers that have waited for the store.
    pub(in crate::partition) fn advance_tiering(&mut self, now: Now, out: &mut Outbox) {
        if !self.tiering.is_active() || self.readiness != Readiness::Ready {
            return;
        }
        if !self.is_stopping() {
            for id in self.tiering.restarts.waiting(self.config.broker, &self.replicas) {
                self.become_leader(now, id, self.replicas.state_of(id).clone(), out);
            }
        }

        let woken = self.replicas.cache.take_woken(now.mono);
        for id in self.with_tiering(now, out, |tiering, host| tiering.advance(host, &woken)).unwrap_or_default() {
            self.apply_retention(now, id, out);
        }

        for &id in &woken {
            if let Some(leader) = self.replicas.leaders.get(&id) {
                self.requests.watches.mark_changed(&leader.replica.watchers);
                self.shares.note_loaded(id);
            }
        }
        self.requests.searches.resume(now.mono, &woken, &mut self.replicas, &mut self.jobs, out);

        // The woken fetches may ask the cache for more blocks, so they are served before it sends its requests.
        self.respond_to_changed_watches(now, out);
        self.replicas.cache.send_due(now.mono, &mut out.store);

        if let Some(is_reading) = self.replicas.cache.take_announcement(now.mono) {
            let others = (1..=self.config.shards).map(ShardId).filter(|shard| *shard != self.config.shard);
            out.shards.extend(others.map(|shard| (shard, ShardMessage::ReadsBucket(is_reading))));
        }
    }
}
