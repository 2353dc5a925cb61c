//! One simulated machine: a disk and clocks that outlive processes, and the process that runs on it now.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_core::config::BrokerConfig;
use highwater_core::controller::quorum::Quorum;
use highwater_core::disk::{LogPath, TailSlot};
use highwater_core::ids::{BootId, Offset, PartitionId, ShardId, SyncToken};
use highwater_core::metadata::Image;
use highwater_core::outbox::{Machine, Outbox, SyncRequest};
use highwater_core::partition::{Partitions, Scope};
use highwater_core::time::Instant;
use highwater_core::{Input, Now, wal};

use crate::clock::{BrokerClock, SimTime};
use crate::disk::{DiskFaults, Pace, SimDisk, SyncScope};
use crate::faults::Death;
use crate::options::{BrokerOptions, Limits};
use crate::rng::{Concern, Stream};
use crate::topology::node_address;
use crate::wal_writes::WalWrites;

const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// A state machine of the core that can check its invariants.
pub trait BrokerMachine: Machine {
    /// Asserts every invariant, given that the replicas outside of `scope` have been checked in their current state.
    fn check(&self, scope: Scope);

    /// Starts to record which replicas change from now on, if it has any.
    fn forget_changes(&mut self) {}

    /// The newest committed image that it has to show, if it is the controller's.
    fn image(&self) -> Option<&Arc<Image>>;

    /// Its partitions, if it is a shard that has some.
    fn partitions(&self) -> Option<&Partitions>;

    /// Its member of the quorum that keeps the metadata, if it is the controller.
    fn quorum(&self) -> Option<&Quorum>;
}

/// One broker's machine, whether a process runs on it or not.
#[derive(Debug)]
pub struct Broker {
    /// Its configuration.
    pub config: Arc<BrokerConfig>,
    /// The configuration after a lost disk: the node that bootstrapped the cluster must join it instead.
    pub config_after_loss: Arc<BrokerConfig>,
    /// The configuration after a lost disk if the operator has not changed it.
    pub config_forgotten: Arc<BrokerConfig>,
    /// The host of its listener for other nodes.
    pub host: usize,
    /// Whether an operator has put a new master key in front of its first one.
    pub has_new_master_key: bool,
    /// Whether it has lost its metadata log, and has not been ready since.
    pub is_rejoining: bool,
    /// The partitions that its new metadata did not have then. It cannot prove that they have left, and keeps them.
    pub orphans: BTreeSet<PartitionId>,
    /// How many shards own partitions.
    pub shards: u16,
    /// Its resources.
    pub limits: Limits,
    /// Its file system.
    pub disk: SimDisk,
    /// The current faults of the file system.
    pub disk_faults: DiskFaults,
    /// The WAL writes of its latest process.
    pub wal_writes: WalWrites,
    /// A copy of its disk from before its WAL was damaged, until it has started or the WAL is restored.
    pub intact_disk: Option<SimDisk>,
    /// The disk space that was reserved at its latest start.
    pub reserved: Reserved,
    /// Its clocks.
    pub clock: BrokerClock,
    /// The running process, if any.
    pub process: Option<Process>,
    /// The time since when the machine has not lost power.
    pub boot: BootId,
    /// The number of process starts. Events of an earlier incarnation are dropped.
    pub incarnation: u64,
    /// When the last process started.
    pub started_at: SimTime,
    /// When its last controlled shutdown began.
    pub leaves_since: SimTime,
    /// When a controller fenced it last.
    pub fenced_at: SimTime,
    /// How many times longer syncs take now.
    pub sync_slowness: u32,
    /// The latency of other calls, and whether the disk hangs.
    pub pace: Pace,
    /// Whether it is a voter outside a joint configuration, as last known to its process.
    pub votes: bool,
    /// The voters by index, as last known to its process; empty during a joint configuration.
    pub voters: Vec<usize>,
    /// The end of the current pause.
    pub stalled_until: SimTime,
    /// How long the machine stays down when its process ends.
    pub down: Duration,
    /// Whether the whole machine goes down with the process, so that no connection is reset.
    pub goes_silently: bool,
    /// Whether the machine is up. If not, bytes sent to it are lost.
    pub is_there: bool,
    /// A directory that was restored from an old copy.
    pub outdated: Option<LogPath>,
    /// How often a request to the controller is followed by one from an earlier incarnation.
    pub echo_per_mille: u32,
    /// Whether a directory was ever taken from its disk.
    pub has_lost_directory: bool,
    /// How many bytes of records reach it in a second, if its link is narrow.
    pub record_bytes_per_s: Option<u64>,
    /// Since when it has been a dead voter that another broker could replace.
    pub vote_idle_since: Option<SimTime>,
    /// How many of a thousand messages to and from it are damaged on their way.
    pub noise_per_mille: u32,
    /// Whether consumers have reported corruption, and a repair is scheduled.
    pub is_complained_of: bool,
    /// Deaths that follow soon after the next starts.
    pub dies_again: (u8, Option<Death>),
    /// The source of seeds for the core.
    pub seeds: Stream,
}

/// The disk space that was reserved when a process started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reserved {
    /// Whether every shard had its whole reserve.
    pub is_complete: bool,
    /// The most that the WALs' ballast has held since the broker was last ready.
    pub ballast_bytes: u64,
}

/// One incarnation of a broker.
pub struct Process {
    /// The controller's shard, then those that own partitions.
    hosted: Vec<Hosted>,
    /// When the last message from one shard reaches another, which keeps them in order.
    arrivals: BTreeMap<(ShardId, ShardId), SimTime>,
    /// The number of shards that have reported ready.
    pub ready: usize,
    /// How many shards have stopped on request.
    pub stopped: usize,
    /// The disk's counts of I/O errors and `ENOSPC` at the start of the process.
    pub faults_at_start: (u64, u64),
    /// Whether new connections are reset.
    pub is_deaf: bool,
    /// The partitions that have left it, and not come back.
    pub left: BTreeSet<PartitionId>,
    /// Since when any thread has waited for the disk, and since when a shard has.
    disk_waits: (Option<SimTime>, Option<SimTime>),
}

/// One shard, its inbox and its sync lane.
pub struct Hosted {
    /// The core's half.
    pub machine: Box<dyn BrokerMachine>,
    /// Pending inputs.
    pub inbox: VecDeque<Input>,
    /// Where the machine's effects are collected.
    pub outbox: Box<Outbox>,
    /// When the shard runs next.
    pub next_run: SimTime,
    /// The times of scheduled run events: that of `next_run`, and superseded ones.
    runs_scheduled: Vec<SimTime>,
    /// How often it has run since its invariants were asserted.
    runs_unchecked: u32,
    /// Up to where the images have been looked at.
    pub image_seen: Option<Offset>,
    /// Syncs in progress, in order; the first is being carried out.
    pub lane: VecDeque<(SyncToken, SyncScope)>,
    /// The number of coming syncs during which copies of its logs are certain to be crashed.
    pub syncs_to_crash: u32,
    /// What the last sync has left undone for lack of space.
    pub postponed: Option<SyncScope>,
    /// The tail syncs in flight.
    pub tail_syncs: BTreeMap<TailSlot, SyncScope>,
    /// What postponed tail syncs have left undone.
    pub postponed_tails: BTreeMap<TailSlot, SyncScope>,
    /// The WAL writes in flight, by position.
    pub wal_writes: BTreeMap<u64, SyncScope>,
    /// Its outbox, held back until its blocking disk calls return, and when they do.
    pub held: Option<(SimTime, Box<Outbox>)>,
}

impl Broker {
    /// A machine with an empty disk.
    pub fn new(seed: u64, index: usize, options: &BrokerOptions) -> Self {
        let number = index as u64;
        let servers = options.bootstrap_servers.as_str();
        let listed = (!servers.is_empty()).then_some((BOOTSTRAP_SERVERS, servers));
        // The first node has a list only if that names it too.
        let at_first = listed.filter(|_| index > 0 || servers.starts_with(&node_address(1)));
        let no_delay = (index == 0).then_some(("controller.quorum.founding.delay.ms", "0"));
        let disk = SimDisk::new(Stream::new(seed, Concern::Disk, number));
        disk.set_faults(DiskFaults { descriptors: options.limits.descriptors, ..DiskFaults::default() });
        Self {
            config: config(index, options, at_first.into_iter().chain(no_delay)),
            config_after_loss: config(index, options, listed),
            config_forgotten: config(index, options, at_first),
            host: index + 1,
            has_new_master_key: false,
            is_rejoining: false,
            orphans: BTreeSet::new(),
            shards: options.shards,
            limits: options.limits,
            disk,
            disk_faults: DiskFaults::default(),
            wal_writes: WalWrites::default(),
            intact_disk: None,
            reserved: Reserved::default(),
            clock: BrokerClock {
                mono_at_start: options.mono_at_start,
                drift_ppm: options.drift_ppm,
                wall_offset_ms: options.wall_offset_ms,
                leap_ms: 0,
            },
            process: None,
            boot: BootId(0),
            incarnation: 0,
            started_at: SimTime::default(),
            leaves_since: SimTime::default(),
            fenced_at: SimTime::default(),
            sync_slowness: 1,
            pace: Pace::new(options.disk_call),
            votes: false,
            voters: Vec::new(),
            stalled_until: SimTime::default(),
            down: Duration::ZERO,
            goes_silently: false,
            is_there: true,
            outdated: None,
            echo_per_mille: 0,
            has_lost_directory: false,
            record_bytes_per_s: None,
            vote_idle_since: None,
            noise_per_mille: 0,
            is_complained_of: false,
            dies_again: (0, None),
            seeds: Stream::new(seed, Concern::Core, number),
        }
    }

    /// Rewrites its configuration for brokers on these hosts. From then on the first node has a list too.
    pub fn readdress(&mut self, index: usize, options: &BrokerOptions, hosts: &[usize]) {
        let moved = |item: &str| {
            let mut addresses = (1..).map(node_address).zip(hosts);
            let found = addresses.find_map(|(first, host)| Some((item.strip_suffix(&first)?, host)));
            found.map_or_else(|| item.to_owned(), |(name, host)| format!("{name}{}", node_address(*host)))
        };
        let all_moved = |list: &str| list.split(',').map(moved).collect::<Vec<_>>().join(",");
        let configs = options.configs.iter().map(|(key, value)| (*key, all_moved(value))).collect();
        let servers = all_moved(&options.bootstrap_servers);
        self.config = config(index, &BrokerOptions { configs, ..options.clone() }, [(BOOTSTRAP_SERVERS, &*servers)]);
        (self.config_after_loss, self.config_forgotten) = (Arc::clone(&self.config), Arc::clone(&self.config));
        self.host = hosts[index];
    }

    /// The current readings of its clocks.
    pub fn now(&self, at: SimTime) -> Now {
        self.clock.now(at)
    }

    /// Whether every shard serves.
    pub fn is_ready(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.ready >= usize::from(self.shards))
    }

    /// Whether the machine has no active fault.
    pub fn is_sound(&self, now: SimTime) -> bool {
        let is_slow =
            self.sync_slowness > 1 || self.record_bytes_per_s.is_some() || self.pace.hangs_until(now).is_some();
        self.stalled_until <= now && !is_slow && self.disk_faults == DiskFaults::default()
    }

    /// The log directories with corrupt or outdated contents.
    pub fn damaged_directories(&self) -> Vec<LogPath> {
        let outdated = self.outdated.iter().filter(|dir| self.disk.has(dir)).cloned();
        let mut found: Vec<_> = self.disk.rotten().iter().filter_map(LogPath::parent).chain(outdated).collect();
        found.retain(|dir| dir.as_str() != wal::DIRECTORY);
        found.dedup();
        found
    }

    /// The machine starts again.
    pub fn reboot(&mut self) {
        self.boot = BootId(self.boot.0 + 1);
    }

    /// Sets the faults of the file system.
    pub fn set_disk_faults(&mut self, faults: DiskFaults) {
        self.disk_faults = faults;
        self.disk.set_faults(DiskFaults { descriptors: faults.descriptors.or(self.limits.descriptors), ..faults });
    }
}

/// The configuration of a broker that finds the cluster according to `joins`.
fn config<'a>(
    index: usize,
    options: &'a BrokerOptions,
    joins: impl IntoIterator<Item = (&'static str, &'a str)>,
) -> Arc<BrokerConfig> {
    let node_id = (index + 1).to_string();
    let base = [("node.id", node_id.as_str()), ("auto.create.topics.enable", "false")];
    let drawn = options.configs.iter().map(|(key, value)| (*key, value.as_str()));
    let joins: Vec<_> = joins.into_iter().collect();
    let pairs = base.into_iter().chain(drawn).chain(joins).map(|(key, value)| (key, value, "drawn"));
    let mut config = BrokerConfig::from_pairs(pairs).expect("drawn options are valid");

    // Setting the rate turns the trial of the WAL off, and no simulated load reaches the default rate.
    config.log_write_ahead_is_adaptive = config.log_write_ahead_bulk_bytes_per_s > 0;
    Arc::new(config)
}

impl Process {
    /// A process of these machines, the controller's first.
    pub fn new(machines: Vec<Box<dyn BrokerMachine>>, faults_at_start: (u64, u64)) -> Self {
        Self {
            hosted: machines.into_iter().map(Hosted::new).collect(),
            arrivals: BTreeMap::new(),
            ready: 0,
            stopped: 0,
            faults_at_start,
            is_deaf: false,
            left: BTreeSet::new(),
            disk_waits: (None, None),
        }
    }

    /// How long any thread has waited for the disk, and how long a shard has, as sampled.
    ///
    /// The node times each call separately, so a shard that is busy with many short calls does not count as waiting.
    pub fn disk_wait(&mut self, now: SimTime, calls_hang: bool) -> (Duration, Duration) {
        let is_held = calls_hang && self.hosted.iter().any(|shard| shard.held.is_some());
        let is_syncing = self
            .hosted
            .iter()
            .any(|shard| !shard.lane.is_empty() || !shard.tail_syncs.is_empty() || !shard.wal_writes.is_empty());
        let (any, held) = self.disk_waits;
        let since = |is_waiting: bool, since: Option<SimTime>| is_waiting.then(|| since.unwrap_or(now));
        self.disk_waits = (since(is_held || is_syncing, any), since(is_held, held));
        let wait = |since: Option<SimTime>| since.map_or(Duration::ZERO, |since| now.since(since));
        (wait(self.disk_waits.0), wait(self.disk_waits.1))
    }

    /// The device has written something, so the threads that wait for a sync are not hung.
    pub fn note_disk_progress(&mut self) {
        let (any, held) = &mut self.disk_waits;
        *any = *held;
    }

    /// A shard of the process.
    pub fn shard(&mut self, id: ShardId) -> &mut Hosted {
        &mut self.hosted[usize::from(id.0)]
    }

    /// The partitions of all shards that have some.
    pub fn partitions(&self) -> impl Iterator<Item = &Partitions> {
        self.hosted.iter().filter_map(|hosted| hosted.machine.partitions())
    }

    /// Its member of the quorum.
    pub fn quorum(&self) -> Option<&Quorum> {
        self.hosted.first()?.machine.quorum()
    }

    /// The ids of all shards.
    pub fn shard_ids(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..self.hosted.len() as u16).map(ShardId)
    }

    /// When a message that takes until `at` arrives, given those before it.
    pub fn arrival(&mut self, from: ShardId, to: ShardId, at: SimTime) -> SimTime {
        let last = self.arrivals.entry((from, to)).or_default();
        *last = at.max(*last);
        *last
    }
}

impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a process of {} shards", self.hosted.len())
    }
}

impl Hosted {
    fn new(machine: Box<dyn BrokerMachine>) -> Self {
        Self {
            machine,
            inbox: VecDeque::new(),
            outbox: Box::default(),
            next_run: SimTime::NEVER,
            runs_scheduled: Vec::new(),
            runs_unchecked: 0,
            image_seen: None,
            lane: VecDeque::new(),
            syncs_to_crash: 0,
            postponed: None,
            tail_syncs: BTreeMap::new(),
            postponed_tails: BTreeMap::new(),
            wal_writes: BTreeMap::new(),
            held: None,
        }
    }

    /// Lets the shard run at a time, unless it does so earlier; returns whether that takes an event.
    pub fn run_at(&mut self, at: SimTime) -> bool {
        if at >= self.next_run {
            return false;
        }
        self.next_run = at;
        let is_scheduled = self.runs_scheduled.contains(&at);
        if !is_scheduled {
            self.runs_scheduled.push(at);
        }
        !is_scheduled
    }

    /// Takes the event that was scheduled for this time; returns whether the shard is to run now.
    pub fn begins_run(&mut self, at: SimTime) -> bool {
        self.runs_scheduled.retain(|scheduled| *scheduled != at);
        let is_now = self.next_run == at;
        if is_now {
            self.next_run = SimTime::NEVER;
        }
        is_now
    }

    /// Asserts the machine's invariants after every `runs_per_check` turns.
    pub fn maybe_check(&mut self, runs_per_check: u32) {
        self.runs_unchecked += 1;
        // A halted shard may have stopped halfway through a change.
        if self.outbox.halt.is_some() || self.runs_unchecked < runs_per_check {
            return;
        }
        // Only the changes of the last turn are known.
        self.machine.check(if self.runs_unchecked == 1 { Scope::Changed } else { Scope::All });
        self.runs_unchecked = 0;
    }

    /// The newest committed image, if it was not seen before.
    pub fn new_image(&mut self) -> Option<Arc<Image>> {
        let image = self.machine.image().filter(|image| self.image_seen != Some(image.offset()))?;
        self.image_seen = Some(image.offset());
        Some(Arc::clone(image))
    }

    /// Puts a sync at the lane's end; returns whether it begins at once.
    pub fn submit(&mut self, disk: &SimDisk, request: &SyncRequest) -> bool {
        let mut scope = disk.submit(&request.files, &request.directories);
        if let Some(postponed) = self.postponed.take() {
            scope.include(postponed);
        }
        self.lane.push_back((request.token, scope));
        self.lane.len() == 1
    }

    /// Handles up to `inputs_max` inputs, then all due timeouts, and stops at a halt. Returns the number of calls and
    /// the next timeout, or `None` if it would never finish.
    pub fn run(&mut self, now: Now, inputs_max: usize) -> Option<(usize, Option<Instant>)> {
        let mut inputs = 0;
        while inputs < inputs_max
            && self.outbox.halt.is_none()
            && let Some(input) = self.inbox.pop_front()
        {
            self.machine.handle(now, input, &mut self.outbox);
            inputs += 1;
        }
        for timeouts in 0..TIMEOUTS_MAX {
            let due = self.machine.poll_timeout().map(|(at, _)| at);
            if due.is_none_or(|at| at > now.mono) || self.outbox.halt.is_some() {
                return Some((inputs + timeouts, due));
            }
            self.machine.handle(now, Input::Timeout, &mut self.outbox);
        }
        None
    }
}

/// Timeouts that may be due at one instant. More than that means that handling them does not clear them.
const TIMEOUTS_MAX: usize = 1000;
