//! Tiered storage on one shard.
//!
//! | part | responsibility |
//! |---|---|
//! | `claim` | the cluster's generation, and the check that this broker has the same bucket |
//! | `owner`, `neighbours` | the lease that proves the generation to be this cluster's, and the other clusters' leases |
//! | `uploads`, `upload`, `policy` | when and how a leader changes its pointer |
//! | `eviction` | when a replica deletes segments that are uploaded |
//! | `collector`, `sweep`, `permit` | deleting objects that nothing refers to |
//! | `problems` | the failures that are reported to the operator |
//!
//! Reading from both tiers is part of a replica: see `partition/tier.rs` and `partition/restarts.rs`.
//!
//! The invariants are in `docs/contributing/tiered-storage.md`. Sources: KIP-405, KIP-1023.

mod claim;
mod collector;
mod eviction;
mod neighbours;
mod owner;
mod permit;
mod policy;
mod problems;
mod sweep;
mod upload;
mod uploads;

use std::collections::BTreeSet;
use std::time::Duration;

use claim::Claim;
use collector::Collector;
use highwater_controller::ControllerRequest;
use highwater_wire::AlterRemoteStorageRequest;
use highwater_wire::describe_log_dirs::RemoteStatus;
use owner::Owner;
pub(crate) use owner::Proof;
use policy::Pressure;
use problems::Problems;
use rand_chacha::ChaCha12Rng;
use uploads::Uploads;

use crate::event::{Event, TieringEvent, TieringTask};
use crate::ids::{Offset, PartitionId, ShardId, Ticket};
use crate::job::{Job, TierJob, TierJobOutput};
use crate::measure::TierMeasures;
use crate::message::ShardMessage;
use crate::metadata::Image;
use crate::metadata::remote::RemoteChanges;
use crate::outbox::Outbox;
use crate::partition::{LocalReplicas, PartitionsConfig};
use crate::remote::cache::Cache;
use crate::remote::point::RestorePoint;
use crate::remote::store::{StoreId, StoreResult};
use crate::replicated::Asker;
use crate::time::{Instant, Now, Reason};

/// How often all tiered replicas are reviewed, and proposals are repeated.
const TICK: Duration = Duration::from_millis(250);

/// The pauses after failures.
const BACKOFF: highwater_base::Backoff = highwater_base::Backoff::new(TICK, Duration::from_secs(8));

/// The ticket of this part's requests to the controller.
const TICKET: Ticket = Ticket(0);

/// A shard's part in tiered storage: uploads, local retention, and the deletion of objects.
pub(crate) struct Tiering {
    /// The tiered partitions with a replica on this shard.
    partitions: BTreeSet<PartitionId>,
    /// The generation in the last image.
    generation: u64,
    claim: Claim,
    owner: Owner,
    uploads: Uploads,
    collector: Collector,
    problems: Problems,
    random: ChaCha12Rng,
    pressure: Pressure,
    /// `None` on a broker that has no store and has seen no tiered partition.
    tick_at: Option<Instant>,
    is_proposal_due: bool,
    is_proposal_in_flight: bool,
}

/// What tiering borrows from the rest of the shard.
pub(crate) struct Host<'a> {
    /// With the wall time on which the brokers agree.
    pub now: Now,
    /// Whether that time may be used to delete records.
    pub is_time_known: bool,
    pub config: &'a PartitionsConfig,
    pub image: &'a Image,
    pub replicas: &'a mut dyn LocalReplicas,
    pub out: &'a mut Outbox,
}

/// When a task that has failed may be tried again.
#[derive(Debug, Default)]
struct Backoff {
    retries: u32,
    until: Instant,
}

impl Tiering {
    pub fn new(config: &PartitionsConfig, random: ChaCha12Rng, now: Instant) -> Self {
        let timeout = config.remote.request_timeout;
        Self {
            partitions: BTreeSet::new(),
            generation: 0,
            claim: Claim::new(timeout),
            owner: Owner::new(timeout),
            uploads: Uploads::new(timeout),
            collector: Collector::new(timeout),
            problems: Problems::default(),
            random,
            pressure: Pressure::None,
            tick_at: (config.remote.url.is_some() && config.is_broker).then_some(now),
            is_proposal_due: false,
            is_proposal_in_flight: false,
        }
    }

    /// Whether the broker has a store, or a partition that needs one.
    pub fn is_active(&self) -> bool {
        self.tick_at.is_some()
    }

    /// Whether this shard has found the cluster's claim in its store, and so may write there.
    pub fn is_claim_verified(&self) -> bool {
        self.claim.is_verified()
    }

    /// Whether the shard that acts for the cluster has proved that the cluster owns its generation.
    pub fn proof(&self) -> &Proof {
        &self.owner.proof
    }

    /// The numbers of the restore points from which running clusters were restored.
    pub fn leased_points(&self) -> impl Iterator<Item = u64> {
        let points = self.owner.neighbours.readers(self.generation).filter_map(|(_, lease)| lease.point);
        points.filter(|point| point.generation == self.generation).map(|point| point.number)
    }

    /// Handles that a kept restore point has become the oldest.
    pub fn handle_oldest_point(&mut self, point: &RestorePoint) {
        self.collector.sweep_before(point);
    }

    /// Starts over if the cluster has given up its generation. It must see each image before anything is written.
    pub fn follow_generation(&mut self, config: &PartitionsConfig, image: &Image, out: &mut Outbox) {
        let before = std::mem::replace(&mut self.generation, image.bucket().generation);
        if before == self.generation || before == 0 {
            return;
        }
        self.claim.reset();
        self.owner.reset();
        self.collector.reset();
        if config.shard == ShardId(1) {
            out.events.push(Event::Tiering(TieringEvent::IsStale(before)));
        }
    }

    pub fn poll_timeout(&self, cache: &Cache) -> Option<(Instant, Reason)> {
        let tick_at = self.tick_at?;
        let others = [
            self.claim.store.poll_timeout(),
            self.owner.store.poll_timeout(),
            self.uploads.store.poll_timeout(),
            self.collector.store.poll_timeout(),
            cache.poll_timeout(),
        ];
        Some((others.into_iter().flatten().fold(tick_at, Instant::min), "tiered storage"))
    }

    /// Records whether a partition that an image has changed is tiered and has a replica here.
    pub fn assign(&mut self, now: Instant, id: PartitionId, is_tiered: bool) {
        if is_tiered {
            self.partitions.insert(id);
            self.tick_at.get_or_insert(now);
        }
        if is_tiered || self.partitions.remove(&id) {
            self.uploads.mark_due(id);
        }
    }

    /// Proposes a new log start offset for a partition that is led here.
    pub fn delete_records(&mut self, host: &mut Host<'_>, id: PartitionId, start: Offset) {
        self.follow_image(host, id);
        self.raise_start(id, start);
    }

    /// Does all that is due. Returns the logs that have deleted segments to remove.
    pub fn advance(&mut self, host: &mut Host<'_>, woken: &BTreeSet<PartitionId>) -> Vec<PartitionId> {
        for (id, outcome) in host.replicas.cache_mut().take_reports() {
            self.problems.record(host, TieringTask::Read, Some(id), outcome);
        }
        let mut due = self.uploads.take_due();
        due.extend(woken);
        if self.tick_at.is_some_and(|at| at <= host.now.mono) {
            self.tick(host);
            due.extend(&self.partitions);
        }

        let mut shortened = Vec::new();
        for id in due {
            self.follow_image(host, id);
            self.review_leader(host, id);
            if eviction::evict(host, id, self.pressure) {
                shortened.push(id);
            }
        }
        if self.is_claim_verified() {
            self.begin_uploads(host);
            self.collector.advance(host);
        }

        self.owner.advance(host);
        self.maybe_propose(host);
        self.owner.store.send_due(host.now.mono, &mut host.out.store);
        self.claim.store.send_due(host.now.mono, &mut host.out.store);
        self.uploads.store.send_due(host.now.mono, &mut host.out.store);
        self.collector.store.send_due(host.now.mono, &mut host.out.store);
        shortened
    }

    pub fn handle_claim_result(&mut self, host: &mut Host<'_>, id: StoreId, result: StoreResult) {
        match self.claim.handle_stored(host, id, result, &mut self.random) {
            Ok(()) if self.is_claim_verified() => self.problems.clear(host, TieringTask::Claim, None),
            Ok(()) => {}
            Err(reason) => self.problems.raise(host, TieringTask::Claim, None, &reason),
        }
    }

    pub fn handle_lease_result(&mut self, host: &mut Host<'_>, id: StoreId, result: StoreResult) {
        match self.owner.handle_stored(host, id, result, &mut self.random) {
            Ok(()) if self.owner.proof == Proof::Given => self.problems.clear(host, TieringTask::Lease, None),
            Ok(()) => {}
            Err(reason) => self.problems.raise(host, TieringTask::Lease, None, &reason),
        }
        self.is_proposal_due |= self.owner.proposal().is_some();
    }

    pub fn handle_collector_result(&mut self, host: &mut Host<'_>, id: StoreId, result: StoreResult) {
        if let Some(outcome) = self.collector.handle_stored(host, id, result) {
            self.problems.record(host, TieringTask::Delete, None, outcome.map_err(|error| error.to_string()));
        }
    }

    pub fn handle_job(&mut self, host: &mut Host<'_>, output: TierJobOutput) {
        match output {
            TierJobOutput::Extents(read) => self.handle_extents(host, read),
            TierJobOutput::Block(block) => host.replicas.cache_mut().handle_checked(host.now.mono, block),
        }
    }

    /// Handles the controller's response. The outcome shows in the image.
    pub fn handle_controller(&mut self, ticket: Ticket) {
        self.is_proposal_in_flight &= ticket != TICKET;
    }

    /// The metrics of the tiered partitions that are led here.
    pub fn measures(&self, now: Instant, replicas: &dyn LocalReplicas) -> Vec<TierMeasures> {
        self.uploads.measures(now, replicas)
    }

    /// This shard's part of what `cluster health` and the console show.
    pub fn status(&self, now: Instant, image: &Image, replicas: &dyn LocalReplicas) -> RemoteStatus {
        let mut status = RemoteStatus {
            lacks_claim: !self.is_claim_verified(),
            problems: self.problems.texts(),
            generation: self.generation.cast_signed(),
            ..RemoteStatus::default()
        };
        self.owner.add_status(image.bucket(), &mut status);
        for measures in self.measures(now, replicas) {
            status.remote_bytes += measures.remote_bytes.cast_signed();
            status.upload_lag_bytes += measures.upload_lag_bytes.cast_signed();
            status.upload_lag_ms = status.upload_lag_ms.max(measures.upload_lag.as_millis() as i64);
        }
        status
    }

    fn tick(&mut self, host: &mut Host<'_>) {
        self.tick_at = Some(host.now.mono + TICK);
        self.is_proposal_due = true;
        self.problems.expire(host.now.mono);
        self.claim.advance(host);

        let config = host.image.remote_config();
        let shards = u64::from(host.config.shards);
        self.uploads.pacer.set_rate(config.copy_bytes_per_s.div_ceil(shards));
        host.replicas.cache_mut().set_rate(config.fetch_bytes_per_s.div_ceil(shards));
        host.replicas.cache_mut().forget_idle_readers(host.now.mono);
        if !self.partitions.is_empty() {
            self.pressure = Pressure::of(host.replicas.space());
        }
    }

    /// Sends the changes that the image does not show yet.
    fn maybe_propose(&mut self, host: &mut Host<'_>) {
        if self.is_proposal_in_flight || !std::mem::take(&mut self.is_proposal_due) {
            return;
        }
        let changes = RemoteChanges {
            generation: self.claim.proposal(host.image),
            logs: self.uploads.proposals(),
            purged: self.collector.proposals(host.image),
            points: None,
            ownership: self.owner.proposal(),
        };
        if changes != RemoteChanges::default() {
            self.is_proposal_in_flight = true;
            propose(host.config, host.image, TICKET, &changes, host.out);
        }
    }
}

/// Sends changes to the controller, which rejects them unless this broker is registered.
pub(crate) fn propose(
    config: &PartitionsConfig,
    image: &Image,
    ticket: Ticket,
    changes: &RemoteChanges,
    out: &mut Outbox,
) {
    let broker_epoch = image.broker(config.broker).map_or(-1, |broker| broker.epoch);
    let request = AlterRemoteStorageRequest { broker_id: config.broker.0, broker_epoch, changes: changes.to_bytes() };
    let request = Box::new(ControllerRequest::AlterRemoteStorage(request));
    let message = ShardMessage::ControllerRequest { asker: Asker::Partitions(ticket), request, is_forwarded: false };
    out.shards.push((ShardId::CONTROLLER, message));
}

/// Whether this shard does the work in the bucket that belongs to no partition.
pub(crate) fn acts_for_cluster(config: &PartitionsConfig, image: &Image) -> bool {
    config.shard == ShardId(1) && image.point_coordinator() == Some(config.broker)
}

impl Host<'_> {
    pub fn submit(&mut self, job: TierJob) {
        self.replicas.submit_job(Job::Tier(Box::new(job)), self.out);
    }

    /// Whether this shard does the work that belongs to no partition. Two that do so at once do no harm.
    fn acts_for_cluster(&self) -> bool {
        acts_for_cluster(self.config, self.image)
    }
}

impl Backoff {
    fn note_failure(&mut self, now: Instant) {
        self.until = now + BACKOFF.delay(self.retries);
        self.retries = self.retries.saturating_add(1);
    }

    fn is_over(&self, now: Instant) -> bool {
        self.until <= now
    }
}
