//! The partition replicas of one shard, leaders and followers.
//!
//! [`Partitions`] takes requests from gateways, completions from the disk and responses from other brokers, and
//! responds through the outbox. It owns the following parts, and `dispatch` passes each input to those it concerns:
//!
//! | part | responsibility |
//! |---|---|
//! | `replicas` | the open logs, each with its `leader` or `follower` state, and the disk |
//! | `durability` | fsyncs, the WAL, recovery points, checkpoints, truncation |
//! | `replication` | fetching from leaders, ISR changes, throttles |
//! | `cleaning` | retention, compaction, and the clock that both use |
//! | `scrubber` | reading the logs back to find corruption, which `damage` records |
//! | `tier`, `restarts` | a tiered replica's view of the bucket, and new leaders that are behind it |
//! | `requests` | produce, fetch, offset lookups, record deletion, transaction verification |
//!
//! No part has access to [`Partitions`]. Each borrows what it needs as arguments, and returns any work that is left for
//! another part.
//!
//! Coordinators, share partitions, tiering and restore points are built on this module, which knows none of them. They
//! use it through `LocalReplicas`, and it reports to them through `Hooks`. `shard/data_plane.rs` connects both.
//!
//! Invariants, of which [`Partitions::check_within`] asserts the first:
//! * A partition is led, or followed, or its log is being removed, or its log could not be opened for lack of space.
//! * Appended data waits for a WAL write or an fsync until it is durable.

mod assignment;
mod cleaning;
mod commit;
mod damage;
mod dispatch;
mod durability;
mod follower;
mod hooks;
mod inspect;
mod leader;
mod local_replicas;
mod partition_map;
#[cfg(planted)]
mod planted;
mod replica;
mod replicas;
mod replication;
mod requests;
mod restarts;
mod scrubber;
mod tier;
mod tracked_map;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

pub use assignment::Assignment;
use cleaning::Cleaning;
use durability::Durability;
pub use highwater_storage::directory;
pub(crate) use hooks::Hooks;
pub use inspect::ReplicaView;
pub(crate) use leader::{Leader, LeadershipCheck};
pub(crate) use local_replicas::{Eviction, LocalReplicas};
use rand_chacha::rand_core::Rng as _;
pub(crate) use replica::Replica;
pub use replica::{Counting, PartitionState};
use replicas::Replicas;
use replication::Replication;
pub use replication::{FetchLane, FetchNumber, ReplicaFetch, ThrottledSides};
use requests::Requests;
pub(crate) use requests::{Caller, respond};
use restarts::Restarts;
use scrubber::Scrubber;
pub use tier::Tier;
pub use tracked_map::Scope;

use crate::config::{
    CleanerConfig, DirectIoConfig, FetcherConfig, GroupConfig, RemoteConfig, ScrubConfig, TransactionConfig,
};
use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::{SpaceConfig, SpaceLevel};
use crate::disk::{Disk, LogPath};
use crate::event::Event;
use crate::ids::{BrokerId, JobId, PartitionId, ShardId};
use crate::limits;
use crate::measure::Traffic;
use crate::message::ShardMessage;
use crate::metadata::Image;
use crate::outbox::{Halt, Outbox};
use crate::remote::cache::Cache;
use crate::secret::Secret;
use crate::time::{Instant, Now, Reason};
use crate::timeouts::earliest;

/// The configuration of a shard's partitions.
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
    /// The interval between retention checks (`log.retention.check.interval.ms`).
    pub retention_check_interval: Duration,
    /// The configuration of group coordinators.
    pub groups: Arc<GroupConfig>,
    /// The configuration of transaction coordinators.
    pub transactions: TransactionConfig,
    /// The compaction settings, until the metadata overrides them.
    pub cleaner: CleanerConfig,
    /// How the logs are scrubbed.
    pub scrub: ScrubConfig,
    /// How followers fetch.
    pub fetcher: FetcherConfig,
    /// How long an ISR member may lag (`replica.lag.time.max.ms`).
    pub replica_lag_max: Duration,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// The size of the shard's WAL; 0 turns it off (`log.write.ahead.bytes`).
    pub write_ahead_bytes: u64,
    /// The broker's rate up to which large appends may use the WAL (`log.write.ahead.bulk.bytes.per.second`).
    pub write_ahead_bulk_bytes_per_s: u64,
    /// Whether they also use it whenever that is measured to be faster.
    pub write_ahead_is_adaptive: bool,
    /// The threshold of free disk space, and the reserve.
    pub space: SpaceConfig,
    /// The static settings of tiered storage.
    pub remote: RemoteConfig,
    /// The settings of direct I/O, if it is enabled and the disk has it.
    pub direct_io: Option<DirectIoConfig>,
}

/// All partition replicas of a shard, and its disk.
pub struct Partitions {
    config: PartitionsConfig,
    /// The latest metadata image.
    image: Option<Arc<Image>>,
    readiness: Readiness,
    replicas: Replicas,
    durability: Durability,
    replication: Replication,
    cleaning: Cleaning,
    scrubber: Scrubber,
    restarts: Restarts,
    requests: Requests,
    jobs: JobIds,
    /// The measured level of free space that the controller's shard knows of.
    reported_space: SpaceLevel,
    traffic: BTreeMap<PartitionId, Traffic>,
}

/// Issues the ids of a shard's background jobs.
#[derive(Debug, Default)]
struct JobIds(JobId);

impl JobIds {
    fn issue(&mut self) -> JobId {
        let job = self.0;
        self.0 = JobId(job.0 + 1);
        job
    }
}

/// The shard's progress in starting or stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Readiness {
    /// No metadata yet.
    Waiting,
    /// The logs are recovered, but not fsynced yet.
    Recovered,
    Ready,
    /// Shutdown makes two passes over all logs: one for the data, and one for the recovery points. The current pass has
    /// covered the logs up to `passed`.
    Stopping {
        passes_left: u8,
        passed: Option<PartitionId>,
    },
    Stopped,
}

impl Partitions {
    /// Creates a shard's partitions. No log is opened before the first image. All random values derive from `seed`.
    ///
    /// # Errors
    /// The recovery points cannot be read.
    pub(crate) fn open(config: PartitionsConfig, disk: Box<dyn Disk>, seed: [u8; 32], now: Now) -> Result<Self, Halt> {
        let mut disk =
            DiskWithReserve::open(disk, config.shard, config.shards, config.space).map_err(cannot_reserve)?;
        disk.create_dir(&LogPath::root().join(directory::PARTITIONS))
            .map_err(|error| halt_of("cannot create", directory::PARTITIONS, error))?;

        let durability = Durability::open(&config, &mut disk, Secret::Salt.stream(seed), now.mono)?;
        let cache = Cache::new(config.remote.cache_bytes, config.shards, config.remote.request_timeout);
        let mut replicas = Replicas::new(disk, cache, Secret::Serials.stream(seed));
        replicas.syncs.mark_directory(LogPath::root());

        Ok(Self {
            image: None,
            readiness: Readiness::Waiting,
            replicas,
            durability,
            replication: Replication::new(&config),
            cleaning: Cleaning::new(&config, now.mono),
            scrubber: Scrubber::new(config.scrub, Secret::FirstScrubbed.stream(seed).next_u64(), now.mono),
            restarts: Restarts::default(),
            requests: Requests::default(),
            jobs: JobIds::default(),
            reported_space: SpaceLevel::Ample,
            traffic: BTreeMap::new(),
            config,
        })
    }

    /// When one of [`Self::handle_timeout`], [`Self::compact_and_scrub`] and [`Self::sync_and_replicate`] has work next.
    pub(crate) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let is_ready = self.is_ready();
        earliest(&[
            self.durability.poll_timeout(&self.replicas.syncs),
            self.replicas.disk.poll_timeout(),
            self.replication.poll_timeout(is_ready),
            self.cleaning.poll_timeout(is_ready),
            self.scrubber.poll_timeout(&self.replicas).filter(|_| is_ready),
            self.requests.poll_timeout(),
        ])
    }

    /// Expires requests, and runs the periodic checks of retention, disk space and replication.
    pub(crate) fn handle_timeout(&mut self, now: Now, hooks: &mut dyn Hooks, out: &mut Outbox) {
        self.requests.produces.handle_timeout(now.mono, out);
        self.requests.confirmations.handle_timeout(now.mono, out);

        if self.cleaning.maybe_check_retention(now, self.image.as_deref(), &mut self.replicas, out) {
            self.report_hanging(out);
        }
        if self.durability.take_checkpoint_due(now.mono) {
            self.review_space(now, out);
            self.retry_unopened(now, hooks, out);
            self.durability.checkpoint_next(now, &mut self.replicas, out);
            if let Err(error) = self.replicas.disk.refill() {
                out.halt(cannot_reserve(error));
            }
        }

        let image = self.image.as_deref();
        self.replication.handle_timeout(now.mono, image, &mut self.replicas, &mut self.requests.watches, out);
        self.replication.maybe_check_isolation(now.mono, &mut self.replicas, &mut self.requests, out);
        self.respond_to_deletions(now, out);
    }

    /// Starts the steps of compaction and scrubbing that are due.
    pub(crate) fn compact_and_scrub(&mut self, now: Now, out: &mut Outbox) {
        if self.is_ready() {
            self.compaction().handle_timeout(now, out);
            self.scrubber.handle_timeout(now.mono, &mut self.replicas, &mut self.jobs, out);
        }
    }

    /// Submits the syncs that are due, and wakes the followers' fetches for what was appended.
    pub(crate) fn sync_and_replicate(&mut self, now: Now, out: &mut Outbox) {
        self.durability.submit_due(now.mono, &mut self.replicas, out);
        self.requests.watches.handle_timeout();
    }

    /// Begins a shutdown. [`Self::maybe_finish_stop`] must follow.
    pub(crate) fn begin_stop(&mut self, now: Now, hooks: &mut dyn Hooks, out: &mut Outbox) {
        self.cleaning.stop_compaction(&mut self.replicas, out);
        self.readiness = Readiness::Stopping { passes_left: 2, passed: None };
        self.durability.begin_stop();
        self.report_unreplicated(out);
        self.reject_unverified(now, hooks, out);
    }

    /// Whether the logs are recovered and synced, and no shutdown has begun.
    pub(crate) fn is_ready(&self) -> bool {
        self.readiness == Readiness::Ready
    }

    /// Whether the shutdown is complete.
    pub(crate) fn is_stopped(&self) -> bool {
        self.readiness == Readiness::Stopped
    }

    /// Asserts the invariants of all parts, but only of the replicas in `scope`.
    pub fn check_within(&self, scope: Scope) {
        self.requests.produces.check();
        self.requests.watches.check();
        self.durability.wal().check(self.readiness == Readiness::Ready);
        self.replication.check();

        for (id, leader) in self.replicas.leaders.within(scope) {
            assert!(!self.replicas.followers.contains_key(id), "a partition is led or followed");
            leader.check();
        }
        for (id, follower) in self.replicas.followers.within(scope) {
            assert!(!self.replicas.leaders.contains_key(id), "a partition is led or followed");
            follower.check();
        }
        for id in self.durability.truncations().removals() {
            let is_open = self.replicas.leaders.contains_key(&id) || self.replicas.followers.contains_key(&id);
            assert!(!is_open, "a log that is being removed is not open");
        }
    }

    /// The disk, for inspection by a driver.
    pub fn disk(&self) -> &dyn Disk {
        self.replicas.disk.inner()
    }

    /// The recovery point of a log.
    #[cfg(test)]
    pub(crate) fn recovery_point(&self, id: PartitionId) -> Option<crate::ids::Offset> {
        self.durability.recovery_point(id)
    }

    /// The disk, for a test that injects faults.
    #[cfg(test)]
    pub(crate) fn disk_mut(&mut self) -> &mut crate::disk::memory::MemoryDisk {
        self.replicas.disk.downcast_mut().expect("tests use a disk in memory")
    }

    /// The disk, for a test that inspects it or starts another broker on a clone.
    #[cfg(test)]
    pub(crate) fn memory_disk(&self) -> &crate::disk::memory::MemoryDisk {
        (self.disk() as &dyn std::any::Any).downcast_ref().expect("tests use a disk in memory")
    }

    /// Reports hanging transactions: those open for so long that a coordinator would have aborted them.
    fn report_hanging(&self, out: &mut Outbox) {
        for (&partition, leader) in self.replicas.leaders.iter() {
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

    fn report_unreplicated(&self, out: &mut Outbox) {
        for (&partition, leader) in self.replicas.leaders.iter() {
            if let Some(offsets) = leader.unreplicated() {
                out.events.push(Event::StopsUnreplicated {
                    partition,
                    topic: leader.state().topic.to_string(),
                    offsets,
                });
            }
        }
    }

    fn maybe_become_ready(&mut self, out: &mut Outbox) {
        if self.readiness == Readiness::Recovered && self.replicas.syncs.is_idle() {
            self.readiness = Readiness::Ready;
            self.durability.wal_mut().set_enabled(true);
            out.events.push(Event::Ready);

            // An election may be waiting to learn how much of a log this broker has recovered.
            let image = self.image.as_deref().expect("logs are recovered with the first image");
            let closed = self.replicas.unopened.keys().copied().chain(self.durability.truncations().removals());
            self.replication.isr_changes_mut().report_logs(self.replicas.ids().into_iter().chain(closed), image);
        }
    }

    /// Continues a shutdown, which fsyncs all logs and their recovery points and then halts with [`Halt::Stopped`].
    pub(crate) fn maybe_finish_stop(&mut self, now: Now, out: &mut Outbox) {
        let Readiness::Stopping { passes_left, passed } = self.readiness else { return };
        if !self.replicas.syncs.is_idle() || !self.durability.wal().is_idle() {
            return;
        }

        // After the last pass the segments have everything, so the WAL is no longer needed.
        if passes_left == 0 {
            if !self.durability.wal_mut().remove(&mut self.replicas, out) {
                return;
            }
            self.readiness = Readiness::Stopped;
            out.shards.push((ShardId::CONTROLLER, ShardMessage::Stopped));
            return out.halt(Halt::Stopped);
        }

        // One sync covers only a portion of the logs, because their files stay open until it completes.
        let mut logs = self.replicas.ids();
        let are_many = logs.len() > limits::STOP_PORTION_LOGS;
        logs.retain(|id| Some(*id) > passed);
        logs.sort_unstable();
        let is_last = logs.len() <= limits::STOP_PORTION_LOGS;
        logs.truncate(limits::STOP_PORTION_LOGS);
        self.readiness = match is_last {
            true => Readiness::Stopping { passes_left: passes_left - 1, passed: None },
            false => Readiness::Stopping { passes_left, passed: logs.last().copied() },
        };

        // A checkpoint takes three fsyncs. With many logs, it is faster to recover the short tails at the next start.
        for id in logs {
            let replica = self.replicas.get_mut(id).expect("it was just listed");
            match are_many && replica.bytes_since_checkpoint < limits::STOP_CHECKPOINT_BYTES_MIN {
                true => self.replicas.syncs.mark_dirty(id),
                false => self.replicas.checkpoint(now, id, out),
            }
        }

        // A completed sync calls this method again, so there must be one even if the shard has no logs.
        self.replicas.syncs.mark_directory(LogPath::root());
    }
}

fn cannot_reserve(error: io::Error) -> Halt {
    halt_of("cannot write", "the disk space reserve", error)
}

fn halt_of(action: &'static str, path: &str, error: io::Error) -> Halt {
    Halt::Io { action, path: path.to_owned(), error }
}

#[cfg(test)]
mod tests;
