//! The inputs of tiered storage.

use highwater_wire::describe_log_dirs::RemoteStatus;

use super::{DataPlane, Subsystems};
use crate::job::TierJob;
use crate::outbox::Outbox;
use crate::partition::LocalReplicas;
use crate::remote::store::{StoreId, StoreResult, StoreUser};
use crate::tiering::{Host, Tiering};
use crate::time::{Instant, Now};

impl DataPlane {
    /// Handles the result of a request to the object store.
    pub(super) fn handle_stored(&mut self, now: Now, id: StoreId, result: StoreResult, out: &mut Outbox) {
        if matches!(id.user, StoreUser::Points | StoreUser::Pieces) {
            self.with_restore_points(now, out, |points, host| points.handle_stored(host, id, result));
            return;
        }

        self.subsystems.with_tiering(now, &mut self.partitions, out, |tiering, host| match id.user {
            StoreUser::Claim => tiering.handle_claim_result(host, id, result),
            StoreUser::Lease => tiering.handle_lease_result(host, id, result),
            StoreUser::Uploads => tiering.handle_upload_result(host, id, result),
            StoreUser::Collector => tiering.handle_collector_result(host, id, result),
            StoreUser::Points | StoreUser::Pieces => unreachable!("restore points have taken their results"),
            StoreUser::Reads => {
                if let Some(job) = host.replicas.cache_mut().handle_stored(now.mono, id, result) {
                    host.submit(TierJob::Block(job));
                }
            }
        });
        self.advance_tiering(now, out);
    }

    /// This shard's part of the broker's state of tiered storage, if the broker has a store.
    pub(super) fn remote_status(&self, now: Instant) -> Option<RemoteStatus> {
        let Subsystems { image, tiering, restore_points, .. } = &self.subsystems;
        let image = image.as_deref()?;
        let mut status = tiering.is_active().then(|| tiering.status(now, image, &self.partitions))?;
        restore_points.add_status(now, image, &mut status);
        status.problems.extend(self.unmet_replication_goals());
        Some(status)
    }

    /// Lets tiering do what is due, and wakes the readers that have waited for the store.
    pub(super) fn advance_tiering(&mut self, now: Now, out: &mut Outbox) {
        let Self { partitions, subsystems } = self;
        if !subsystems.tiering.is_active() || !partitions.is_ready() {
            return;
        }
        partitions.resume_restarts(now, subsystems, out);

        let woken = partitions.cache_mut().take_woken(now.mono);
        let shortened = subsystems.with_tiering(now, partitions, out, |tiering, host| tiering.advance(host, &woken));
        for id in shortened.unwrap_or_default() {
            partitions.apply_retention(now, id, out);
        }

        for &id in &woken {
            subsystems.shares.note_loaded(id);
        }
        partitions.serve_tiered_readers(now, &woken, out);
    }
}

impl Subsystems {
    /// Runs a step of tiering with what it borrows, unless the shard is stopping.
    pub(super) fn with_tiering<T>(
        &mut self,
        now: Now,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
        step: impl FnOnce(&mut Tiering, &mut Host<'_>) -> T,
    ) -> Option<T> {
        if replicas.is_stopping() || out.halt.is_some() {
            return None;
        }
        let image = self.image.as_deref()?;
        let now = replicas.agreed_time(now);
        let is_time_known = replicas.is_time_known(now.mono);
        Some(step(&mut self.tiering, &mut Host { now, is_time_known, config: &self.config, image, replicas, out }))
    }
}
