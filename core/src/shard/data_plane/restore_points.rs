//! The steps of restore points, and the commits that wait for them.

use super::{DataPlane, Subsystems};
use crate::message::PartitionResponse;
use crate::outbox::Outbox;
use crate::partition::{Caller, respond};
use crate::remote::point::step::StepRequest;
use crate::restore_points::{Host, RestorePoints};
use crate::tiering;
use crate::time::Now;

impl DataPlane {
    pub(super) fn handle_point_step(&mut self, now: Now, caller: Caller, request: &StepRequest, out: &mut Outbox) {
        let report = self.with_restore_points(now, out, |points, host| points.handle_step(host, request));
        let report = report.unwrap_or_else(RestorePoints::report_unready);
        respond(caller, PartitionResponse::RestorePoint(Box::new(report)), out);
    }

    /// The problem that restored topics lack replicas, on one shard of the cluster.
    pub(super) fn unmet_replication_goals(&self) -> Option<String> {
        let Subsystems { config, image, .. } = &self.subsystems;
        let image = image.as_ref().filter(|image| tiering::acts_for_cluster(config, image))?;
        let (topic, factor) = image.replication_goals().max_by_key(|(_, factor)| *factor)?;
        Some(format!(
            "restored topics lack replicas ({} of them; {} had {factor}); they grow as brokers join, or accept fewer \
             with `highwater broker alter --all --config remote.storage.restore.replication.factor.max=N`",
            image.replication_goals().count(),
            topic.name
        ))
    }

    /// Passes an input to the restore points, and then holds or resumes commits. `None` before the first image.
    pub(super) fn with_restore_points<T>(
        &mut self,
        now: Now,
        out: &mut Outbox,
        handle: impl FnOnce(&mut RestorePoints, &mut Host<'_>) -> T,
    ) -> Option<T> {
        let Subsystems { config, image, coordinators, tiering, restore_points, .. } = &mut self.subsystems;
        let replicas = &mut self.partitions;
        let mut host = Host { now, config, image: image.as_ref()?, tiering, replicas, coordinators, out };
        let result = handle(restore_points, &mut host);

        for (id, incoming) in coordinators.set_commit_hold(restore_points.holds_commits()) {
            coordinators.handle_txn_call(now, id, incoming, replicas, out);
        }
        Some(result)
    }
}
