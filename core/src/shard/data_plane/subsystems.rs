//! What is built on a shard's partitions, and which part handles each of their hooks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_wire::ErrorCode;

use crate::coordinators::{HostedCoordinators, MissingStarts};
use crate::group::GroupRequest;
use crate::ids::{Offset, PartitionId};
use crate::log::TransactionEnd;
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::partition::{Assignment, Hooks, LocalReplicas, PartitionsConfig};
use crate::replicated::Origin;
use crate::restore_points::RestorePoints;
use crate::secret::Secret;
use crate::share::{ProgressSurvey, SharePartitions};
use crate::tiering::Tiering;
use crate::time::{Instant, Now};

/// The users of a shard's replicas.
pub(super) struct Subsystems {
    pub(super) config: PartitionsConfig,
    /// The image that the partitions have adopted, or are adopting.
    pub(super) image: Option<Arc<Image>>,
    pub(super) coordinators: HostedCoordinators,
    pub(super) shares: SharePartitions,
    pub(super) share_progress: ProgressSurvey,
    pub(super) share_starts: MissingStarts,
    pub(super) tiering: Tiering,
    pub(super) restore_points: RestorePoints,
}

impl Subsystems {
    pub(super) fn new(config: PartitionsConfig, seed: [u8; 32], now: Instant) -> Self {
        Self {
            image: None,
            coordinators: HostedCoordinators::new(Arc::clone(&config.groups), config.transactions, seed),
            shares: SharePartitions::default(),
            share_progress: ProgressSurvey::new(config.retention_check_interval, now),
            share_starts: MissingStarts::default(),
            tiering: Tiering::new(&config, Secret::ObjectNames.stream(seed), now),
            restore_points: RestorePoints::new(Secret::RestorePoints.stream(seed)),
            config,
        }
    }
}

impl Hooks for Subsystems {
    fn handle_image(
        &mut self,
        now: Now,
        image: &Arc<Image>,
        changed: &BTreeSet<PartitionId>,
        assigned: &BTreeMap<PartitionId, Assignment>,
    ) {
        self.image = Some(Arc::clone(image));
        self.coordinators.adopt(image);
        self.shares.adopt(image);
        self.share_starts.schedule(now.mono);
        for &id in changed {
            self.tiering.assign(now.mono, id, assigned.get(&id).is_some_and(|assigned| assigned.state.tier.is_some()));
        }
    }

    fn handle_epoch_begun(&mut self, now: Now, id: PartitionId, replicas: &mut dyn LocalReplicas, out: &mut Outbox) {
        self.coordinators.begin(now, id, replicas, out);
        self.share_starts.schedule(now.mono);
    }

    fn handle_epoch_ended(&mut self, id: PartitionId, _replicas: &dyn LocalReplicas, out: &mut Outbox) {
        #[cfg(planted)]
        self.coordinators.maybe_keep_deposed(id, self.config.broker, _replicas);
        self.coordinators.end(id, out);
    }

    fn handle_leadership_lost(
        &mut self,
        now: Now,
        id: PartitionId,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        if !self.shares.is_empty() {
            self.with_shares(now, replicas, out, |shares, host| shares.end_partition(host, id));
        }
    }

    fn handle_commit(&mut self, now: Now, id: PartitionId, replicas: &mut dyn LocalReplicas, out: &mut Outbox) {
        self.coordinators.handle_commit(now, id, replicas, out);
        self.shares.note_progress(id);
    }

    fn blocks_markers(&self, id: PartitionId) -> bool {
        self.coordinators.is_loading_groups(id)
    }

    fn handle_marker(&mut self, id: PartitionId, offset: Offset, end: &TransactionEnd, out: &mut Outbox) {
        self.coordinators.note_marker(id, offset, end, out);
    }

    fn handle_verified_offsets(
        &mut self,
        now: Now,
        id: PartitionId,
        commit: (Origin, GroupRequest),
        verdict: Result<(), ErrorCode>,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        self.coordinators.commit_verified(now, id, commit, verdict, replicas, out);
    }

    fn handle_tiered_deletion(
        &mut self,
        now: Now,
        id: PartitionId,
        start: Offset,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        self.with_tiering(now, replicas, out, |tiering, host| tiering.delete_records(host, id, start));
    }
}
