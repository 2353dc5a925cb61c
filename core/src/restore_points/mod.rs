//! Restore points: consistent cuts of the cluster, stored in its bucket.
//!
//! One shard of the cluster is the `coordinator`. It leads an `attempt` through its steps, commits the point, and lets
//! old ones expire (`expiry`) unless they are `kept`.
//! Every data shard is a `participant`, which pins the `tail` of each log that it leads,
//! and stores it (`upload`). `docs/contributing/restore-points.md` has the invariants.

mod attempt;
mod coordinator;
mod expiry;
mod kept;
mod participant;
mod plan;
mod tail;
mod upload;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::AnyResponse;
use highwater_wire::describe_log_dirs::RemoteStatus;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::SeedableRng as _;

use self::coordinator::Coordinator;
use self::coordinator::PointStatus;
use self::participant::Participant;
use crate::coordinators::HostedCoordinators;
use crate::event::PointEvent;
use crate::ids::{JobId, PartitionId};
use crate::job::PieceRead;
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::partition::{LocalReplicas, PartitionsConfig};
use crate::remote::point::step::{Report, StepRequest};
use crate::remote::store::{StoreId, StoreResult, StoreUser};
use crate::rpc::{BrokerRpc, StepId};
use crate::tiering::Tiering;
use crate::time::{Instant, Now, Reason};

/// One shard's part in restore points.
pub(crate) struct RestorePoints {
    random: ChaCha12Rng,
    /// There from the first image until the shutdown, if the broker has a store.
    roles: Option<Box<Roles>>,
    is_stopping: bool,
}

struct Roles {
    coordinator: Coordinator,
    participant: Participant,
}

/// What restore points borrow from the rest of the shard.
pub(crate) struct Host<'a> {
    pub(crate) now: Now,
    pub(crate) config: &'a PartitionsConfig,
    pub(crate) image: &'a Arc<Image>,
    pub(crate) tiering: &'a mut Tiering,
    pub(crate) replicas: &'a mut dyn LocalReplicas,
    pub(crate) coordinators: &'a HostedCoordinators,
    pub(crate) out: &'a mut Outbox,
}

/// Why a step is not done. The texts are for the operator.
enum Obstacle {
    /// It may be done when it is repeated.
    Waiting(String),
    /// The attempt cannot succeed.
    Failed(String),
}

impl RestorePoints {
    pub(crate) fn new(random: ChaCha12Rng) -> Self {
        Self { random, roles: None, is_stopping: false }
    }

    /// Handles a new image.
    pub(crate) fn adopt(&mut self, host: &mut Host<'_>) {
        let config = host.image.remote_config();
        if config.url.is_none() || self.is_stopping {
            return;
        }
        let roles = self.roles.get_or_insert_with(|| {
            let coordinator = Coordinator::new(ChaCha12Rng::from_rng(&mut self.random), config);
            let participant = Participant::new(ChaCha12Rng::from_rng(&mut self.random), config);
            Box::new(Roles { coordinator, participant })
        });
        roles.coordinator.adopt(host);
    }

    /// Drops all work in progress, for a shutdown.
    pub(crate) fn stop(&mut self) {
        self.is_stopping = true;
        self.roles = None;
    }

    pub(crate) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let roles = self.roles.as_ref()?;
        let due = roles.coordinator.poll_timeout().into_iter().chain(roles.participant.poll_timeout()).min()?;
        Some((due, "restore point"))
    }

    pub(crate) fn handle_timeout(&mut self, host: &mut Host<'_>) {
        if let Some(roles) = &mut self.roles {
            roles.coordinator.handle_timeout(host);
            roles.participant.handle_timeout(host);
        }
    }

    /// Performs a step that the coordinator has asked for.
    pub(crate) fn handle_step(&mut self, host: &mut Host<'_>, request: &StepRequest) -> Report {
        let Some(roles) = &mut self.roles else { return Self::report_unready() };
        match roles.participant.handle_step(host, request) {
            Ok(report) => report,
            Err(Obstacle::Waiting(reason)) => Report { waiting: Some(reason), ..Report::default() },
            Err(Obstacle::Failed(reason)) => Report { failure: Some(reason), ..Report::default() },
        }
    }

    /// The report of a shard that takes no part.
    pub(crate) fn report_unready() -> Report {
        Report { failure: Some("it is starting or stopping, or has no remote.storage.url".into()), ..Report::default() }
    }

    /// Whether commit decisions must wait.
    pub(crate) fn holds_commits(&self) -> bool {
        self.roles.as_ref().is_some_and(|roles| roles.participant.holds_commits())
    }

    /// Adds the inter-broker requests to send now.
    pub(crate) fn poll_rpcs(&mut self, rpcs: &mut Vec<BrokerRpc>) {
        if let Some(roles) = &mut self.roles {
            rpcs.append(&mut roles.coordinator.rpcs);
        }
    }

    /// Handles the response to an inter-broker request. `None` if the request has failed.
    pub(crate) fn handle_response(&mut self, host: &mut Host<'_>, id: StepId, response: Option<AnyResponse>) {
        if let Some(roles) = &mut self.roles {
            roles.coordinator.handle_response(host, id, response);
        }
    }

    pub(crate) fn handle_job(&mut self, host: &mut Host<'_>, job: JobId, read: PieceRead) {
        if let Some(roles) = &mut self.roles {
            roles.participant.uploader.handle_job(host, job, read);
        }
    }

    pub(crate) fn handle_stored(&mut self, host: &mut Host<'_>, id: StoreId, result: StoreResult) {
        let Some(roles) = &mut self.roles else { return };
        if id.user == StoreUser::Pieces {
            roles.participant.uploader.handle_stored(host, id, result);
        } else {
            roles.coordinator.handle_stored(host, id, result);
        }
    }

    /// The age of the newest point, if this shard coordinates them.
    pub(crate) fn age(&self, now: Instant) -> Option<Duration> {
        self.status().map(|status| status.age(now))
    }

    /// Adds that age if there is a point, the reason for a delay, and the warnings.
    pub(crate) fn add_status(&self, now: Instant, image: &Image, remote: &mut RemoteStatus) {
        let Some(status) = self.status() else { return };
        if image.bucket().point != 0 {
            remote.restore_point_age_ms = i64::try_from(status.age(now).as_millis()).unwrap_or(i64::MAX);
        }
        remote.problems.extend(status.problem.clone().map(|reason| PointEvent::Delayed(reason).to_string()));
        remote.warnings.extend(warnings::of(image));
        remote
            .warnings
            .extend(self.roles.iter().flat_map(|roles| roles.coordinator.kept.warnings(image.bucket().generation)));
    }

    /// The state of the cluster's restore points, if they are on and this shard coordinates them.
    fn status(&self) -> Option<&PointStatus> {
        self.roles.as_ref()?.coordinator.status()
    }
}

impl Host<'_> {
    /// Whether all brokers prefer this node's first master key. Until they do, another broker can take over and store
    /// a point under its own, and the operator can still abandon a rotation.
    fn is_first_key_agreed(&self) -> bool {
        let preferred = self.image.broker_config().encryption.master_keys.iter().next().map(|key| key.id());
        self.image.brokers().all(|broker| broker.master_keys.first() == preferred.as_ref())
    }

    /// Whether the node has a master key besides the one that all brokers prefer.
    fn is_retiring_key(&self) -> bool {
        self.image.broker_config().encryption.master_keys.iter().nth(1).is_some() && self.is_first_key_agreed()
    }
}

/// A partition's name for the operator.
fn name_of(image: &Image, id: PartitionId) -> String {
    image.topic_by_id(id.topic).map_or_else(|| id.to_string(), |topic| format!("{}-{}", topic.name, id.index))
}
