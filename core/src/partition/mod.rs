//! The partitions that one shard has copies of, led or followed.
//!
//! [`Partitions`] takes requests of gateways, the ends of syncs and jobs, and what leaders elsewhere send; it answers
//! through the outbox. Everything that must be durable before it is answered waits here.
//!
//! Invariants, asserted by [`Partitions::check`]:
//! * A partition is led, or followed, or its place is being cleared, or it is known to have failed to open for want of space.
//! * A log that was appended to waits for a round or a sync until that is durable.

#[path = "dispatch/metadata.rs"]
mod adopt;
#[path = "durability/wal.rs"]
mod ahead;
#[path = "replication/isr_changes.rs"]
mod alterations;
mod assignment;
#[path = "cleaning/cleaner.rs"]
mod cleaner;
#[path = "cleaning/clocks.rs"]
mod clocks;
mod coordinators;
#[path = "durability/truncations.rs"]
mod cuts;
#[path = "requests/deletions.rs"]
mod deletions;
#[path = "txn_rpc.rs"]
mod errands;
#[path = "requests/fetch.rs"]
mod fetch;
#[path = "replication/follow.rs"]
mod follow;
mod follower;
mod leader;
#[path = "inspect.rs"]
mod look;
#[path = "requests/offsets.rs"]
mod offsets;
#[cfg(planted)]
mod planted;
#[path = "requests/produce.rs"]
mod produce;
mod replica;
#[path = "replication/fetchers/mod.rs"]
mod replica_fetcher;
mod replicas;
#[path = "leader/last_error.rs"]
mod setback;
#[path = "durability/fsync.rs"]
mod sync;
#[path = "replication/throttle.rs"]
mod throttle;
#[path = "requests/verification.rs"]
mod verification;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ahead::Ahead;
use alterations::Alterations;
pub use assignment::Assignment;
use cleaner::{Bench, Cleaner};
use clocks::Clocks;
use coordinators::AllCoordinators;
use cuts::Cuts;
use deletions::Deletions;
pub use errands::{Errand, Purpose};
use fetch::{Watch, Watches};
pub use highwater_storage::directory;
use highwater_wire::ErrorCode;
use highwater_wire::records::Codecs;
use leader::Leader;
pub use look::ReplicaView;
use offsets::Searches;
use produce::Produces;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng as _};
pub use replica::{Counting, PartitionState};
use replica_fetcher::ReplicaFetchers;
pub use replica_fetcher::{FetchNumber, ReplicaFetch};
use replicas::Replicas;
pub use throttle::ThrottledSides;
use throttle::Throttles;

use crate::config::{CleanerConfig, FetcherConfig, GroupConfig, TransactionConfig};
use crate::controller::page_cache;
use crate::disk::reserve::DiskWithReserve;
use crate::disk::{Disk, LogPath, is_refusal};
use crate::event::Event;
use crate::group::GroupCoordinator;
use crate::ids::{BrokerId, JobId, Offset, PartitionId, ShardId, SyncToken, Ticket, TopicId};
use crate::limits;
use crate::log::{RecoveryPoints, RemovedSegment, TimestampAndOffset};
use crate::measure::Traffic;
use crate::message::{ListOffsetsTarget, PartitionRequest, PartitionResponse, ShardMessage};
use crate::metadata::Image;
use crate::outbox::{Halt, JobOutput, Outbox};
use crate::time::{Instant, Now, Reason};
use crate::txn::TxnCoordinator;
use crate::wal::Unfilled;

/// How a shard begins.
#[derive(Clone, Debug)]
pub struct PartitionsConfig {
    /// The shard.
    pub shard: ShardId,
    /// How many data shards there are.
    pub shards: u16,
    /// This node.
    pub broker: BrokerId,
    /// Whether it registers as a broker, so that no image is older than its start.
    pub is_broker: bool,
    /// How often old segments are looked for (`log.retention.check.interval.ms`).
    pub retention_check_interval: Duration,
    /// What group coordinators go by.
    pub groups: Arc<GroupConfig>,
    /// What transactions go by.
    pub transactions: TransactionConfig,
    /// How logs are compacted, until the metadata say otherwise.
    pub cleaner: CleanerConfig,
    /// How followers fetch.
    pub fetcher: FetcherConfig,
    /// How long a member of an ISR may go without having caught up (`replica.lag.time.max.ms`).
    pub replica_lag_max: Duration,
    /// How large the shard's ring is; 0 if nothing is written ahead (`log.write.ahead.bytes`).
    pub write_ahead_bytes: u64,
}

/// All partitions that a shard has copies of, on its disk.
pub struct Partitions {
    config: PartitionsConfig,
    replicas: Replicas,
    codecs: Codecs,
    /// What they follow.
    image: Option<Arc<Image>>,
    ahead: Ahead,
    cuts: Cuts,
    unopened: BTreeMap<PartitionId, Assignment>,
    fetchers: ReplicaFetchers,
    alterations: Alterations,
    recovery_points: RecoveryPoints,
    produces: Produces,
    verifications: verification::Verifications,
    watches: Watches,
    searches: Searches,
    deletions: Deletions,
    coordinators: AllCoordinators,
    /// Where sealers of encrypted logs begin to count.
    serials: ChaCha12Rng,
    jobs: JobIds,
    cleaner: Cleaner,
    clocks: Clocks,
    throttles: Throttles,
    traffic: BTreeMap<TopicId, Traffic>,
    readiness: Readiness,
    retention_due: Instant,
    checkpoint_due: Instant,
    /// Which of the [`CHECKPOINT_TURNS`](limits::CHECKPOINT_TURNS) is next.
    checkpoint_turn: usize,
    /// When to look for members of ISRs that lag, where there are any but this broker.
    isr_check_due: Option<Instant>,
}

/// Names for the jobs of a shard.
#[derive(Debug, Default)]
struct JobIds(JobId);

impl JobIds {
    fn issue(&mut self) -> JobId {
        let job = self.0;
        self.0 = JobId(job.0 + 1);
        job
    }
}

/// What a shard draws that no client may guess, each from a stream of its own.
#[derive(Clone, Copy)]
enum Secret {
    Serials = 1,
    Salt = 2,
}

impl Secret {
    fn stream(self, seed: [u8; 32]) -> ChaCha12Rng {
        let mut stream = ChaCha12Rng::from_seed(seed);
        stream.set_stream(self as u64);
        stream
    }
}

/// How far the shard is with starting or stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Readiness {
    /// No metadata yet.
    Waiting,
    /// Recovered, but what was recovered is not durable yet.
    Recovered,
    Ready,
    /// Stopping; so many passes over all logs are still needed: one for the data, one for how far that reached. The logs up to
    /// `passed` have had the one that is under way.
    Stopping {
        passes_left: u8,
        passed: Option<PartitionId>,
    },
    Stopped,
}

impl Partitions {
    /// A shard's partitions, none of which is open before [`adopt`](Self::adopt). What they draw is a function of `seed`.
    ///
    /// # Errors
    /// The recovery points cannot be read.
    pub fn open(config: PartitionsConfig, disk: Box<dyn Disk>, seed: [u8; 32], now: Now) -> Result<Self, Halt> {
        let mut disk = DiskWithReserve::open(disk, config.shard).map_err(cannot_reserve)?;
        disk.create_dir(&LogPath::root().join(directory::PARTITIONS))
            .map_err(|error| halt_of("cannot create", directory::PARTITIONS, error))?;
        let recovery_points =
            RecoveryPoints::open(&mut disk, config.shard).map_err(|error| Halt::Damaged(error.to_string()))?;
        let salt = Secret::Salt.stream(seed).next_u64();
        let ring = (config.write_ahead_bytes > 0).then(|| Unfilled::new(config.shard, salt, config.write_ahead_bytes));
        let mut replicas = Replicas::new(disk);
        replicas.lane.mark_directory(LogPath::root());
        Ok(Self {
            replicas,
            image: None,
            ahead: Ahead::new(ring),
            cuts: Cuts::default(),
            unopened: BTreeMap::new(),
            fetchers: ReplicaFetchers::new(config.fetcher),
            alterations: Alterations::default(),
            recovery_points,
            produces: Produces::default(),
            verifications: verification::Verifications::default(),
            watches: Watches::default(),
            searches: Searches::default(),
            deletions: Deletions::default(),
            coordinators: AllCoordinators::new(Arc::clone(&config.groups), config.transactions, seed),
            serials: Secret::Serials.stream(seed),
            jobs: JobIds::default(),
            throttles: Throttles::default(),
            traffic: BTreeMap::new(),
            codecs: Codecs::default(),
            cleaner: Cleaner::new(config.cleaner, now.mono),
            clocks: Clocks::new(now.mono),
            readiness: Readiness::Waiting,
            retention_due: now.mono + config.retention_check_interval,
            checkpoint_due: now.mono + limits::CHECKPOINT_INTERVAL / limits::CHECKPOINT_TURNS,
            checkpoint_turn: 0,
            isr_check_due: None,
            config,
        })
    }

    /// Takes a request of the gateway on `from`.
    pub fn handle_request(
        &mut self,
        now: Now,
        from: ShardId,
        ticket: Ticket,
        request: PartitionRequest,
        out: &mut Outbox,
    ) {
        let caller = (from, ticket);
        match request {
            PartitionRequest::Produce { acks, deadline, batches, transaction } => {
                self.handle_produce(now, caller, (acks, deadline), batches, transaction.as_ref(), out);
            }
            PartitionRequest::WriteMarkers(markers) => self.handle_markers(now, caller, &markers, out),
            PartitionRequest::DescribeProducers(ids) => {
                let describe = |id| {
                    self.replicas
                        .get_mut(id)
                        .map(|replica| replica.log.describe_producers())
                        .ok_or_else(|| self.absent(id))
                };
                answer(caller, PartitionResponse::Producers(ids.into_iter().map(describe).collect()), out);
            }
            PartitionRequest::Probe { targets, watch, budget } => {
                self.handle_probe(now, caller, Watch { targets, budget }, watch, out);
            }
            PartitionRequest::Unwatch => self.unwatch(caller),
            PartitionRequest::Read { targets } => self.handle_read(now, caller, &targets, out),
            PartitionRequest::ListOffsets { targets } => self.handle_list_offsets(caller, &targets, out),
            PartitionRequest::EpochEnds { targets } => {
                let ends = targets.iter().map(|target| self.epoch_end(target)).collect();
                answer(caller, PartitionResponse::EpochEnds(ends), out);
            }
            PartitionRequest::DeleteRecords { deadline, targets } => {
                self.handle_delete_records(now, caller, deadline, &targets, out);
            }
            PartitionRequest::DescribeLogDirs => {
                let sizes = self.replicas.iter().map(|(id, replica)| (id, replica.log.size_bytes())).collect();
                answer(caller, PartitionResponse::LogDirs { sizes, space: self.replicas.disk.space().ok() }, out);
            }
        }
        self.answer_changed_watches(now, out);
    }

    /// Takes the end of a sync.
    pub fn handle_synced(&mut self, now: Now, token: SyncToken, result: io::Result<()>, out: &mut Outbox) {
        if let Err(error) = result {
            return self.halt_unsure("cannot sync", "the data directory", error, out);
        }
        let done = self.replicas.lane.complete(now.mono, token);
        for (id, offset) in done.reached {
            let Some(replica) = self.replicas.get_mut(id) else { continue };
            let before = replica.log.settled_offset();
            replica.log.mark_synced(offset);
            if before == Offset(0) && offset > before && !self.cuts.contains(id) {
                // From now on it must be known that there is something to lose.
                self.replicas.lane.mark_dirty(id);
            }
            if self.replicas.leaders.contains_key(&id) {
                self.note_progress(now, id, out);
            }
        }
        self.advance_ring(token, out);
        self.cut_after_sync(now, out);
        done.told.into_iter().for_each(|caller| self.deletions.mark_synced(caller));
        self.answer_deletions(now, out);
        let is_ready = self.readiness == Readiness::Ready;
        let (cleaner, mut bench) = self.cleaning();
        cleaner.handle_synced(now, is_ready, &mut bench, out);
        self.maybe_become_ready(out);
        self.maybe_finish_stop(now, out);
        self.answer_changed_watches(now, out);
    }

    /// The medium has failed, and nobody knows what is left of the page cache.
    fn halt_unsure(&mut self, action: &'static str, path: &str, error: io::Error, out: &mut Outbox) {
        page_cache::distrust(&mut self.replicas.disk);
        out.halt(halt_of(action, path, error));
    }

    /// Takes what a job has found.
    pub fn handle_job(&mut self, now: Now, job: JobId, output: JobOutput, out: &mut Outbox) {
        match output {
            JobOutput::FoundTimestamp(found) => self.handle_found(job, found, out),
            JobOutput::Compacted(done) => {
                let (cleaner, mut bench) = self.cleaning();
                cleaner.handle_step(now, job, done, &mut bench, out);
            }
            JobOutput::TransactionsLoaded(loaded) => self.handle_loaded::<TxnCoordinator>(now, job, loaded, out),
            JobOutput::GroupsLoaded(loaded) => self.handle_loaded::<GroupCoordinator>(now, job, loaded, out),
            JobOutput::LoginChecked(_) => unreachable!("the gateway has asked for that"),
        }
    }

    fn handle_found(&mut self, job: JobId, found: io::Result<Option<TimestampAndOffset>>, out: &mut Outbox) {
        let ListOffsetsTarget { partition: id, isolation, .. } = self.searches.target(job);
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                return out.halt(self.replicas.halt_of_log("cannot read", id, error));
            }
        };
        let leader = self.replicas.leaders.get(&id);
        let listed = leader.map_or(Err(ErrorCode::NotLeaderOrFollower), |leader| leader.visible(found, isolation));
        self.searches.complete(job, listed, out);
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due next. A shard with unsynced bytes is due at once,
    /// or soon where more is on its way.
    pub fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        if self.readiness == Readiness::Stopped {
            return None;
        }
        let sync = self.replicas.lane.due().map(|due| (due, "sync"));
        let produce = self.produces.poll_timeout().map(|due| (due, "produce deadline"));
        let retention = Some((self.retention_due, "retention check"));
        let checkpoint = Some((self.checkpoint_due, "checkpoint"));
        let groups = self.coordinators.poll_timeout().filter(|_| !self.is_stopping());
        let cleaner = self.cleaner.poll_timeout().filter(|_| self.readiness == Readiness::Ready);
        let fetch = self.fetchers.poll_timeout().filter(|_| self.readiness == Readiness::Ready);
        let isr_check = self.isr_check_due.map(|due| (due, "ISR check"));
        let alteration = self.alterations.poll_timeout();
        let deletion = self.deletions.poll_timeout();
        let throttle = self.throttles.poll_timeout().map(|due| (due, "replication throttle"));
        [
            self.ahead.poll_timeout(),
            self.cuts.poll_timeout(),
            throttle,
            deletion,
            sync,
            produce,
            groups,
            retention,
            checkpoint,
            cleaner,
            fetch,
            isr_check,
            alteration,
        ]
        .iter()
        .flatten()
        .min()
        .copied()
    }

    /// Does what is due.
    pub fn handle_timeout(&mut self, now: Now, out: &mut Outbox) {
        self.produces.handle_timeout(now.mono, out);
        if now.mono >= self.retention_due {
            self.retention_due = now.mono + self.config.retention_check_interval;
            self.replicas.ids().into_iter().for_each(|id| self.apply_retention(now, id, out));
            self.report_hanging(out);
        }
        if now.mono >= self.checkpoint_due {
            self.checkpoint_due = now.mono + limits::CHECKPOINT_INTERVAL / limits::CHECKPOINT_TURNS;
            self.retry_unopened(now, out);
            self.checkpoint_some(now, out);
            if let Err(error) = self.replicas.disk.refill() {
                out.halt(cannot_reserve(error));
            }
        }
        if self.isr_check_due.is_some_and(|due| now.mono >= due) {
            self.check_isrs(now);
        }
        self.open_throttles(now);
        self.submit_alterations(now, out);
        self.answer_deletions(now, out);
        self.run_coordinators(now, out);
        if self.readiness == Readiness::Ready {
            let (cleaner, mut bench) = self.cleaning();
            cleaner.clean(now, &mut bench, out);
        }
        self.cuts.take_overdue(now.mono).into_iter().for_each(|id| self.replicas.lane.mark_awaited(id));
        if let Some(reserve) = self.replicas.disk.take_dirty() {
            self.replicas.lane.mark_directory(reserve);
        }
        self.maybe_submit_round(now.mono, out);
        if self.replicas.lane.due().is_some_and(|due| due <= now.mono) {
            self.submit_sync(now, out);
        }
        self.answer_changed_watches(now, out);
    }

    /// Makes everything durable, including where recovery may begin, then halts with [`Halt::Stopped`].
    pub fn handle_stop(&mut self, now: Now, out: &mut Outbox) {
        self.cleaner.stop(&mut self.replicas, out);
        self.readiness = Readiness::Stopping { passes_left: 2, passed: None };
        self.refuse_unverified(now, out);
        self.stop_coordinators(out);
        self.maybe_finish_stop(now, out);
    }

    /// Asserts the invariants of everything in here.
    pub fn check(&self) {
        self.produces.check();
        self.ahead.check();
        self.coordinators.check(|id| self.replicas.leaders.contains_key(&id));
        self.fetchers.check();
        self.replicas.leaders.values().for_each(Leader::check);
        for (id, follower) in &self.replicas.followers {
            assert!(!self.replicas.leaders.contains_key(id), "a partition is led or followed");
            follower.check();
        }
        for id in self.cuts.clearings() {
            let is_open = self.replicas.leaders.contains_key(&id) || self.replicas.followers.contains_key(&id);
            assert!(!is_open, "no log is open where a place is being cleared");
        }
    }

    /// The disk, for a driver that wants to look.
    pub fn disk(&self) -> &dyn Disk {
        self.replicas.disk.inner()
    }

    /// What is known of how far a log was synced.
    #[cfg(test)]
    pub(crate) fn recovery_point(&self, id: PartitionId) -> Option<Offset> {
        self.recovery_points.get(id)
    }

    /// The disk, for a test that wants to change what it can do.
    #[cfg(test)]
    pub(crate) fn disk_mut(&mut self) -> &mut crate::disk::memory::MemoryDisk {
        self.replicas.disk.downcast_mut().expect("tests use a disk in memory")
    }

    /// The disk, for a test that looks at it or starts another broker on a clone.
    #[cfg(test)]
    pub(crate) fn memory_disk(&self) -> &crate::disk::memory::MemoryDisk {
        (self.disk() as &dyn std::any::Any).downcast_ref().expect("tests use a disk in memory")
    }

    /// The cleaner, and what it works with.
    fn cleaning(&mut self) -> (&mut Cleaner, Bench<'_>) {
        let Self { cleaner, replicas, cuts, clocks, jobs, .. } = self;
        (cleaner, Bench { replicas, cuts, clocks, jobs })
    }

    fn note_progress(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        let leader = self.replicas.leaders.get_mut(&id).expect("progress is noted on partitions that are led");
        let before = leader.high_watermark();
        let released = leader.handle_progress(now.mono);
        if leader.high_watermark() != before {
            self.watches.mark_changed(&leader.replica.watchers);
        }
        self.produces.release(released, out);
        self.release_coordinated(now, id, out);
    }

    /// Removes segments. What is too old or too much, only the leader decides; followers hear of it by where its log starts.
    fn apply_retention(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        let now = self.clocks.agreed(now);
        let is_alone = self.image.as_ref().is_none_or(|image| image.brokers().nth(1).is_none());
        let is_time_known = is_alone || self.clocks.are_compared(now.mono);
        let decides = self.replicas.leaders.contains_key(&id) && is_time_known;
        let (replica, disk) = self.replicas.on_disk(id).expect("only open logs are tidied");
        if is_time_known {
            replica.log.note_time(now);
        }
        let removed = if decides { replica.apply_retention(disk, now) } else { replica.remove_deleted(disk) };
        if replica.log.awaits_settling() {
            self.replicas.lane.mark_dirty(id);
        }
        match removed {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => self.note_removed(id, removed, out),
            Err(error) => self.replicas.note_failure(id, "cannot remove old segments of", error, out),
        }
    }

    /// Reports the transactions that a coordinator would have aborted by now, if any knew them.
    fn report_hanging(&self, out: &mut Outbox) {
        for (&partition, leader) in &self.replicas.leaders {
            if let Some((producer, first_offset)) =
                leader.replica.log.stalled_transaction(self.config.transactions.timeout_ms_max.into())
            {
                out.events.push(Event::TransactionHangs {
                    partition,
                    topic: leader.state().topic.to_string(),
                    producer,
                    first_offset,
                });
            }
        }
    }

    fn note_removed(&mut self, id: PartitionId, removed: Vec<RemovedSegment>, out: &mut Outbox) {
        self.replicas.lane.mark_dirty(id);
        for RemovedSegment { base_offset, bytes } in removed {
            out.events.push(Event::SegmentDeleted { partition: id, base_offset, bytes });
        }
    }

    /// Checkpoints the logs whose turn it is.
    fn checkpoint_some(&mut self, now: Now, out: &mut Outbox) {
        let (logs, turns) = (self.replicas.ids(), limits::CHECKPOINT_TURNS as usize);
        let from = |turn| logs.len() * turn / turns;
        let concerned = from(self.checkpoint_turn)..from(self.checkpoint_turn + 1);
        self.checkpoint_turn = (self.checkpoint_turn + 1) % turns;
        logs[concerned].iter().for_each(|id| self.replicas.checkpoint(now, *id, out));
    }

    /// All partitions that have a log here, or may have one again.
    fn hosted(&self) -> Vec<PartitionId> {
        self.replicas.iter().map(|(id, _)| id).chain(self.cuts.clearings()).collect()
    }

    fn submit_sync(&mut self, now: Now, out: &mut Outbox) {
        let mut files = Vec::new();
        let mut directories = Vec::new();
        let mut reached = Vec::new();
        let mut points = Vec::new();
        let Self { replicas, cuts, .. } = self;
        for id in replicas.lane.take_dirty() {
            let Some((replica, disk)) = replicas.on_disk(id) else { continue };
            if !cuts.contains(id) {
                points.push((id, replica.log.settled_offset()));
            }
            let Some(mut dirty) = replica.log.dirty(disk) else { continue };
            files.append(&mut dirty.files);
            directories.append(&mut dirty.directories);
            reached.push((id, dirty.upto));
        }
        // A log that is about to be cut claims less than it has.
        for (id, claim) in cuts.claims() {
            let settled = replicas.get_mut(id).map_or(claim, |replica| replica.log.settled_offset());
            points.push((id, claim.min(settled)));
        }
        match self.record_points(&points, out) {
            true => self.cuts.mark_submitted(),
            false if out.halt.is_some() => return,
            false => self.cuts.put_off(now.mono),
        }
        self.recovery_points.add_dirty(&self.replicas.disk, &mut files, &mut directories);
        let mut sync = self.replicas.lane.submit(now.mono, files, directories, reached);
        self.maybe_fill_ring(&mut sync, out);
        out.syncs.push(sync);
    }

    /// False if the points stay where they were, as on a full disk: recovery trusts a little less, and nothing is lost.
    fn record_points(&mut self, points: &[(PartitionId, Offset)], out: &mut Outbox) -> bool {
        let Err(error) = self.recovery_points.record(&mut self.replicas.disk, points) else { return true };
        if !is_refusal(&error) {
            out.halt(halt_of("cannot write", "the recovery points", error));
        }
        false
    }

    fn maybe_become_ready(&mut self, out: &mut Outbox) {
        if self.readiness == Readiness::Recovered && self.replicas.lane.is_idle() {
            self.readiness = Readiness::Ready;
            out.events.push(Event::Ready);
        }
    }

    fn maybe_finish_stop(&mut self, now: Now, out: &mut Outbox) {
        let Readiness::Stopping { passes_left, passed } = self.readiness else { return };
        if !self.replicas.lane.is_idle() || !self.ahead.is_idle() {
            return;
        }
        if passes_left == 0 {
            self.remove_ring(out);
            self.readiness = Readiness::Stopped;
            out.shards.push((ShardId::CONTROLLER, ShardMessage::Stopped));
            return out.halt(Halt::Stopped);
        }
        let mut logs = self.replicas.ids();
        logs.retain(|id| Some(*id) > passed);
        logs.sort_unstable();
        let is_last = logs.len() <= limits::STOP_PORTION_LOGS;
        logs.truncate(limits::STOP_PORTION_LOGS);
        self.readiness = match is_last {
            true => Readiness::Stopping { passes_left: passes_left - 1, passed: None },
            false => Readiness::Stopping { passes_left, passed: logs.last().copied() },
        };
        logs.into_iter().for_each(|id| self.replicas.checkpoint(now, id, out));
        self.replicas.lane.mark_directory(LogPath::root());
    }

    fn is_stopping(&self) -> bool {
        matches!(self.readiness, Readiness::Stopping { .. } | Readiness::Stopped)
    }

    /// Why a partition is not led here, and not followed either.
    fn absent(&self, id: PartitionId) -> ErrorCode {
        if self.unopened.contains_key(&id) { ErrorCode::KafkaStorageError } else { ErrorCode::NotLeaderOrFollower }
    }
}

fn answer(caller: (ShardId, Ticket), response: PartitionResponse, out: &mut Outbox) {
    let (shard, ticket) = caller;
    out.shards.push((shard, ShardMessage::PartitionResponse { ticket, response }));
}

fn cannot_reserve(error: io::Error) -> Halt {
    halt_of("cannot write", "the reserve", error)
}

fn halt_of(action: &'static str, path: &str, error: io::Error) -> Halt {
    Halt::Io { action, path: path.to_owned(), error }
}

#[cfg(test)]
mod tests;
