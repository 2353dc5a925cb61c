//! The steps of restore points, and the commits that wait for them.

use crate::message::PartitionResponse;
use crate::outbox::Outbox;
use crate::partition::requests::{Caller, respond};
use crate::partition::restore_points::{Host, RestorePoints};
use crate::partition::{Partitions, tiering};
use crate::remote::point::step::StepRequest;
use crate::time::Now;

impl Partitions {
    pub(super) fn handle_point_step(&mut self, now: Now, caller: Caller, request: &StepRequest, out: &mut Outbox) {
        let report = self.with_restore_points(now, out, |points, host| points.handle_step(host, request));
        let report = report.unwrap_or_else(RestorePoints::report_unready);
        respond(caller, PartitionResponse::RestorePoint(Box::new(report)), out);
    }

    /// The problem that restored topics lack replicas, on one shard of the cluster.
    pub(super) fn unmet_replication_goals(&self) -> Option<String> {
        let image = self.image.as_ref().filter(|image| tiering::acts_for_cluster(&self.config, image))?;
        let (topic, factor) = image.replication_goals().max_by_key(|(_, factor)| *factor)?;
        Some(format!(
            "restored topics lack replicas ({} of them; {} had {factor}); they grow as brokers join, or accept fewer \
             with `highwater broker alter --all --config remote.storage.restore.replication.factor.max=N`",
            image.replication_goals().count(),
            topic.name
        ))
    }

    /// Passes an input to the restore points, and then holds or resumes commits. `None` before the first image.
    pub(in crate::partition) fn with_restore_points<T>(
        &mut self,
        now: Now,
        out: &mut Outbox,
        handle: impl FnOnce(&mut RestorePoints, &mut Host<'_>) -> T,
    ) -> Option<T> {
        let mut host = Host {
            now,
            config: &self.config,
            image: self.image.as_ref()?,
            tiering: &mut self.tiering,
            replicas: &self.replicas,
            coordinators: &self.coordinators,
            jobs: &mut self.jobs,
            out,
        };
        let result = handle(&mut self.restore_points, &mut host);

        for (id, incoming) in self.coordinators.set_commit_hold(self.restore_points.holds_commits()) {
            let (coordinators, mut host) = self.coordinators();
            coordinators.handle_txn_call(now, id, incoming, &mut host, out);
        }
        Some(result)
    }
}
