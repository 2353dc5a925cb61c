//! What one seed draws: topology, timing, workload and faults. `sim replay --full` prints it.

mod addresses;
mod ageing;
mod cluster;
mod damaged;
mod direct_io;
mod encrypted;
mod forgetting;
mod groups;
mod judge;
mod kind;
mod lasting;
mod library;
mod operators;
mod overrides;
mod replaced;
mod secured;
mod shares;
mod steady;
mod stress;
mod tiers;
mod transactions;
mod triggered;
mod variation;
mod write_ahead;

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_wire::records::Compression;

pub use self::encrypted::MASTER_KEYS_LATER;
use self::groups::GROUP_SESSION_MS_MIN;
pub use self::groups::{GroupOptions, GroupProtocol, MemberOptions};
pub use self::judge::Judge;
pub use self::kind::Kind;
pub use self::library::LibraryOptions;
pub use self::operators::Duty;
pub use self::secured::AccessOptions;
pub use self::shares::{Cleanup, FeederOptions, Habit, ShareGroupOptions, ShareOptions, WorkerOptions};
pub use self::stress::{Bursts, Limits, SpaceOptions, Stress};
pub use self::tiers::{Chore, TierOptions, TierSwitch};
pub use self::transactions::{TransactionOptions, Transactor};
pub use self::variation::{Variation, parse_brokers};
use crate::clock::SimTime;
pub use crate::faults::FaultClass;
use crate::faults::{Death, ScheduledFault, draw_schedule};
use crate::rng::{Concern, Stream};

/// The options of one run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The brokers.
    pub brokers: Vec<BrokerOptions>,
    /// The topics that exist from the start.
    pub topics: Vec<TopicOptions>,
    /// The smallest segments that hold every batch.
    pub segment_bytes_min: u64,
    /// The producers.
    pub producers: Vec<ProducerOptions>,
    /// The consumers without a group.
    pub consumers: Vec<ConsumerOptions>,
    /// The consumer groups.
    pub groups: Vec<GroupOptions>,
    /// The group that uses Highwater's own client, if any.
    pub library: Option<LibraryOptions>,
    /// The clients that write in transactions, if any do.
    pub transactions: Option<TransactionOptions>,
    /// Users, ACLs and quotas, if the run is secured.
    pub access: Option<AccessOptions>,
    /// The share groups, if there are any.
    pub shares: Option<ShareOptions>,
    /// Tiered storage, if brokers have a store.
    pub tiers: Option<TierOptions>,
    /// Whether the admin keeps creating, altering and deleting topics.
    pub admin: bool,
    /// The admin's think time.
    pub admin_think: Range,
    /// The operator actions.
    pub duties: BTreeSet<Duty>,
    /// The think time of the client that sends malformed requests, if there is one.
    pub garbage_think: Option<Range>,
    /// The clients that a case leaves out, by number.
    pub left_out: BTreeSet<usize>,
    /// The network latency.
    pub latency: Range,
    /// How often bytes arrive in several pieces.
    pub split_per_mille: u32,
    /// The delay before a shard handles its inputs.
    pub scheduling: Range,
    /// How long a sync takes.
    pub sync: Range,
    /// How long a job takes.
    pub job: Range,
    /// How its faults were drawn.
    pub kind: Kind,
    /// What it stresses.
    pub stress: Stress,
    /// The details of [`Stress::Space`].
    pub space: Option<SpaceOptions>,
    /// When a client opens all the connections that a broker allows, if one does.
    pub connection_flood_at: Option<SimTime>,
    /// The fault schedule.
    pub faults: Vec<ScheduledFault>,
    /// When everything is healed.
    pub heal_at: SimTime,
    /// Whether hours pass, or days.
    pub is_ageing: bool,
    /// Whether every topic is encrypted on disk.
    pub is_encrypted: bool,
    /// Whether tombstones expire during the run.
    pub forgets: bool,
    /// Whether the run idles for minutes before its end, to check that unneeded files are removed.
    pub rests: bool,
    /// Whether a probe checks that healthy brokers stay available.
    pub has_witness: bool,
    /// Whether there is a zombie client.
    pub has_zombie: bool,
    /// Whether the seed runs a second time, which must give the same trace.
    pub runs_twice: bool,
    /// A shard's own invariants are asserted each time that it has run so often.
    pub runs_per_check: u32,
    /// How the brokers are restarted between the two audits.
    pub last_death: Death,
    /// Which checkers judge the run.
    pub judge: Judge,
}

/// Durations to draw from, mostly the shorter ones.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    /// The shortest.
    pub from: Duration,
    /// The longest.
    pub to: Duration,
}

/// One broker.
#[derive(Clone, Debug)]
pub struct BrokerOptions {
    /// How many shards own partitions.
    pub shards: u16,
    /// What its monotonic clock shows at the start.
    pub mono_at_start: u64,
    /// How fast its clocks run.
    pub drift_ppm: i32,
    /// How far its wall clock is off.
    pub wall_offset_ms: i64,
    /// How long each of its shards waits for a call that changes files.
    pub disk_call: Duration,
    /// Its resources.
    pub limits: Limits,
    /// Its configuration, beside what every broker needs.
    pub configs: Vec<(&'static str, String)>,
    /// The addresses of the other brokers, or of all. Empty if there is only one.
    pub bootstrap_servers: String,
}

/// One topic.
#[derive(Clone, Debug)]
pub struct TopicOptions {
    /// Its name.
    pub name: String,
    /// How many partitions it has.
    pub partitions: i32,
    /// Its configuration.
    pub configs: Vec<(&'static str, String)>,
    /// Whether records are committed without an fsync (`flush=page-cache`).
    pub page_cache: bool,
    /// Whether retention may remove records.
    pub retention: bool,
    /// Whether the admin deletes its records.
    pub delete_records: bool,
    /// Whether the broker sets the timestamps.
    pub log_append_time: bool,
    /// Whether only the newest record of each key stays.
    pub compact: bool,
    /// The replication factor.
    pub replicas: i16,
    /// Its `min.insync.replicas`.
    pub insync_min: i16,
}

/// A producer.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// Whether it has a producer id, and retries until it knows the outcome.
    pub idempotent: bool,
    /// Its `acks`.
    pub acks: i16,
    /// Its version of Produce.
    pub version: i16,
    /// How it compresses.
    pub compression: Compression,
    /// Records in one batch at most.
    pub records_max: u64,
    /// Bytes of one value at most.
    pub value_bytes_max: u64,
    /// The maximum number of requests in flight.
    pub in_flight_max: usize,
    /// Batches that it sends at its own pace.
    pub batches: u32,
    /// Its bursts, if it has any.
    pub bursts: Option<Bursts>,
    /// How long it thinks between two requests.
    pub think: Range,
    /// Its request timeout.
    pub timeout: Duration,
    /// Whether it leaves a timed-out connection open, so that requests in flight may still arrive.
    pub abandons: bool,
    /// How often a batch is invalid.
    pub bad_per_mille: u32,
    /// How old the events are that it sends.
    pub events_age: Duration,
    /// Whether it deletes keys of compacted topics that others write too.
    pub deletes_keys: bool,
}

/// A consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Its version of Fetch.
    pub version: i16,
    /// Whether it uses a fetch session.
    pub session: bool,
    /// How long the broker may wait.
    pub wait_ms_max: i32,
    /// The minimum number of bytes to wait for.
    pub bytes_min: i32,
    /// The maximum size of a response.
    pub bytes_max: i32,
    /// The maximum number of bytes per partition.
    pub partition_bytes_max: i32,
    /// How long it thinks between two requests.
    pub think: Range,
    /// How often it looks up a timestamp or seeks, instead of reading on.
    pub seek_per_mille: u32,
}

/// The largest clock drift, in parts per million.
pub const DRIFT_PPM_MAX: u32 = 500;

/// Seeds per mille that run twice.
const TWICE_PER_MILLE: u32 = 20;

/// Clients that create the topics of the run.
const ADMINS: usize = 1;

/// How long one drawn set of fault classes is active; a longer run then draws another. A steady run gets time to
/// recover in between.
const FAULT_ROUND: Duration = Duration::from_secs(6);
const STEADY_FAULT_ROUND: Duration = Duration::from_secs(15);

/// When faults begin: the topics exist by then, mostly.
const FAULTS_FROM: SimTime = SimTime(300_000_000);

impl Options {
    /// Draws the options of a seed, with overrides.
    pub fn draw(seed: u64, variation: &Variation) -> Self {
        let stressed = variation.for_cluster_stress(seed);
        let cluster = stressed.as_ref().unwrap_or(variation);
        let mut options = match variation.story {
            Some(story) => story.scenario().options(seed),
            None => Self::of_any(seed, cluster),
        };
        options.faults.retain(|scheduled| variation.allows(scheduled.class()));
        options.judge = variation.judge;
        let mut options = options
            .with_encryption(seed, variation)
            .with_write_ahead(seed, variation)
            .with_direct_io(seed, variation)
            .with_stress(seed, cluster)
            .with_share_groups(seed, variation)
            .with_tiers(seed, variation)
            .maybe_with_access(seed, variation);
        // As a replay does, so that the options allow for the faults that were drawn last too.
        let schedule = std::mem::take(&mut options.faults);
        options.with_schedule(schedule)
    }

    fn of_any(seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Cluster, 0);
        let brokers = variation.brokers.or_else(|| variation.only_tiered.then(|| tiers::draw_brokers(seed)));
        let mut options = Self::of_one_broker(seed).with_several_brokers(brokers, rng);
        if let Some(seconds) = variation.steady {
            options.make_steady(seconds);
        }
        let round = variation.steady.map_or(FAULT_ROUND, |_| STEADY_FAULT_ROUND);
        let options = options.with_slow_calls(seed).with_faults(seed, &variation.with, round);
        if variation.steady.is_some() {
            return options.with_unclean_elections().with_operators(seed);
        }
        let kind = variation.kind;
        let options = options.with_lasting_fault(seed, kind);
        let may_age = kind.is_none() && !variation.only_share_groups && !variation.only_tiered;
        let options = if may_age { options.with_ageing(seed, variation.ageing) } else { options };
        let options = options
            .with_forgetting(seed, kind)
            .with_replaced_machine(seed, kind)
            .with_triggered_faults(seed, variation);
        Self { runs_twice: Stream::new(seed, Concern::Options, 3).chance(TWICE_PER_MILLE), ..options }
            .with_unclean_elections()
            .with_operators(seed)
            .with_library(seed)
            .with_damage(seed)
            .with_zombie(seed)
            .with_offset_sweeps()
            .with_transactions(seed, variation)
            .with_transaction_faults(seed)
            .with_addresses(seed, variation)
    }

    /// Draws the options of a run with one broker and no faults.
    fn of_one_broker(seed: u64) -> Self {
        let rng = &mut Stream::new(seed, Concern::Options, 0);
        let heal_at = SimTime(rng.between(2_000, 6_000) * 1_000_000);
        let count = rng.between(2, 4);
        let producers: Vec<_> = (0..count).map(|_| ProducerOptions::draw(heal_at, count, rng)).collect();
        let consumers = rng.between(1, 2);
        let segment_bytes_min = producers.iter().map(ProducerOptions::batch_bytes_max).max().unwrap_or(0).max(1024);
        let topics = rng.between(1, 3);
        let group_rng = &mut Stream::new(seed, Concern::Groups, 0);
        let options = Self {
            topics: (0..topics).map(|number| TopicOptions::draw(number, segment_bytes_min, rng)).collect(),
            brokers: vec![BrokerOptions::draw(rng, group_rng)],
            producers,
            segment_bytes_min,
            consumers: (0..consumers).map(|_| ConsumerOptions::draw(rng)).collect(),
            admin: rng.chance(600),
            admin_think: Range::of_millis(10, 300),
            duties: BTreeSet::new(),
            garbage_think: rng.chance(200).then_some(Range::of_millis(1, 300)),
            left_out: BTreeSet::new(),
            latency: Range::draw((10, 1_000), 20, rng),
            split_per_mille: *rng.pick(&[0, 100, 500]),
            scheduling: Range::draw((1, 300), 10, rng),
            sync: Range::draw((50, 10_000), 10, rng),
            job: Range::draw((10, 10_000), 10, rng),
            kind: Kind::Plain,
            stress: Stress::None,
            space: None,
            connection_flood_at: None,
            faults: Vec::new(),
            heal_at,
            is_ageing: false,
            is_encrypted: false,
            forgets: false,
            rests: false,
            has_witness: false,
            has_zombie: false,
            runs_twice: false,
            runs_per_check: 1,
            last_death: *rng.pick(&[Death::Kill, Death::PowerLoss, Death::PowerLoss, Death::Stop]),
            groups: groups::draw(topics as usize, group_rng),
            library: None,
            transactions: None,
            access: None,
            shares: None,
            tiers: None,
            judge: Judge::Oracle,
        };
        let rng = |concern, index| Stream::new(seed, concern, index);
        options
            .with_compaction(&mut rng(Concern::Options, 1))
            .with_old_events(&mut rng(Concern::Options, 2))
            .with_consumer_groups(&mut rng(Concern::Groups, 1))
            .with_small_group_logs(&mut rng(Concern::Groups, 2))
    }

    /// Adds a zombie client to some runs. Not to ageing runs, in which brokers expire its successor.
    fn with_zombie(mut self, seed: u64) -> Self {
        self.has_zombie = !self.is_ageing && Stream::new(seed, Concern::Groups, 4).chance(50);
        self
    }

    /// Overrides these configuration keys on all brokers.
    fn configure_brokers(&mut self, configs: &[(&'static str, u64)]) {
        for broker in &mut self.brokers {
            broker.configs.retain(|(key, _)| configs.iter().all(|(known, _)| known != key));
            broker.configs.extend(configs.iter().map(|(key, value)| (*key, value.to_string())));
        }
    }

    /// Gives disk calls a latency in some runs.
    fn with_slow_calls(mut self, seed: u64) -> Self {
        let rng = &mut Stream::new(seed, Concern::Machines, 1);
        if rng.chance(200) {
            let call = Duration::from_nanos(rng.skewed(1_000, 500_000));
            self.brokers.iter_mut().for_each(|broker| broker.disk_call = call);
        }
        self
    }

    fn with_faults(mut self, seed: u64, wanted: &[FaultClass], round: Duration) -> Self {
        let nodes = (self.brokers.len(), self.clients());
        self.faults = draw_schedule(seed, wanted, nodes, (FAULTS_FROM, self.heal_at), round);
        self
    }

    /// How many clients there are from the start.
    fn clients(&self) -> usize {
        let members: usize = self.groups.iter().map(|group| group.members.len()).sum();
        ADMINS + self.producers.len() + self.consumers.len() + self.garbage_think.iter().count() + members
    }

    /// Lets some producers use timestamps from days ago: older than the producer expiration, and often than the
    /// default retention.
    fn with_old_events(mut self, rng: &mut Stream) -> Self {
        const DAY: Duration = Duration::from_secs(24 * 60 * 60);
        for producer in &mut self.producers {
            if rng.chance(300) {
                producer.events_age = DAY * rng.between(2, 30) as u32;
            }
        }
        self
    }

    /// Turns compaction on for some topics.
    fn with_compaction(mut self, rng: &mut Stream) -> Self {
        for topic in &mut self.topics {
            topic.compact = rng.chance(300);
            if !topic.compact {
                continue;
            }
            let policy = if topic.retention { "compact,delete" } else { "compact" };
            topic.configs.push(("cleanup.policy", policy.to_owned()));
            topic.configs.push(("min.cleanable.dirty.ratio", format!("0.{}", rng.below(10))));
            if rng.chance(300) {
                topic.configs.push(("min.compaction.lag.ms", rng.skewed(1, 500).to_string()));
            }
            if rng.chance(300) {
                topic.configs.push(("max.compaction.lag.ms", rng.skewed(500, 5000).to_string()));
            }
        }
        for broker in &mut self.brokers {
            broker.configs.push(("log.cleaner.backoff.ms", rng.skewed(1, 500).to_string()));
            broker.configs.push(("log.cleaner.io.buffer.size", rng.skewed(1, 512 * 1024).to_string()));
            if rng.chance(300) {
                broker.configs.push(("log.cleaner.dedupe.buffer.size", "0".to_owned()));
            }
            if rng.chance(300) {
                broker
                    .configs
                    .push(("log.cleaner.io.max.bytes.per.second", rng.skewed(10_000, 10_000_000).to_string()));
            }
        }
        self
    }
}

impl Range {
    /// Draws a range that begins between two numbers of microseconds and ends at most `factor` times later.
    fn draw((from, to): (u64, u64), factor: u64, rng: &mut Stream) -> Self {
        let first = rng.skewed(from, to);
        Self { from: Duration::from_micros(first), to: Duration::from_micros(first * rng.between(1, factor)) }
    }

    const fn of_millis(from: u64, to: u64) -> Self {
        Self { from: Duration::from_millis(from), to: Duration::from_millis(to) }
    }

    /// The same range, multiplied by a factor.
    fn slowed(self, times: u32) -> Self {
        Self { from: self.from * times, to: self.to * times }
    }

    /// Draws a duration.
    pub fn pick(&self, rng: &mut Stream) -> Duration {
        Duration::from_nanos(rng.skewed(self.from.as_nanos() as u64, self.to.as_nanos() as u64))
    }
}

impl BrokerOptions {
    fn draw(rng: &mut Stream, group_rng: &mut Stream) -> Self {
        let mut configs = Vec::new();
        configs.push(("log.retention.check.interval.ms", rng.skewed(10, 5000).to_string()));
        if rng.chance(300) {
            configs.push(("queued.max.unsynced.bytes", rng.skewed(1 << 20, 8 << 20).to_string()));
        }
        if rng.chance(300) {
            configs.push(("max.incremental.fetch.session.cache.slots", rng.between(1, 4).to_string()));
        }
        configs.push(("group.min.session.timeout.ms", GROUP_SESSION_MS_MIN.to_string()));
        configs.push(("offsets.topic.num.partitions", group_rng.between(1, 3).to_string()));
        if group_rng.chance(300) {
            configs.push(("group.initial.rebalance.delay.ms", group_rng.skewed(1, 300).to_string()));
        }
        Self { configs, ..Self::machine(rng) }
    }

    /// A machine without configuration.
    fn machine(rng: &mut Stream) -> Self {
        Self {
            shards: rng.between(1, 3) as u16,
            mono_at_start: rng.skewed(1, 1 << 50),
            drift_ppm: rng.between(0, 2 * u64::from(DRIFT_PPM_MAX)) as i32 - DRIFT_PPM_MAX as i32,
            wall_offset_ms: rng.between(0, 20_000) as i64 - 10_000,
            disk_call: Duration::ZERO,
            limits: Limits::default(),
            configs: Vec::new(),
            bootstrap_servers: String::new(),
        }
    }
}

impl TopicOptions {
    fn draw(number: u64, segment_bytes_min: u64, rng: &mut Stream) -> Self {
        let mut topic = Self {
            name: format!("topic-{number}"),
            partitions: rng.between(1, 3) as i32,
            configs: vec![("internal.segment.bytes", segment_bytes(segment_bytes_min, rng))],
            page_cache: rng.chance(150),
            retention: rng.chance(150),
            delete_records: rng.chance(250),
            log_append_time: rng.chance(200),
            compact: false,
            replicas: 1,
            insync_min: 1,
        };
        topic.draw_configs(rng);
        topic
    }

    fn draw_configs(&mut self, rng: &mut Stream) {
        if self.page_cache {
            self.configs.push(("flush", "page-cache".to_owned()));
        }
        if self.retention {
            self.configs.push(match rng.chance(500) {
                true => ("retention.bytes", rng.skewed(2048, 64 * 1024).to_string()),
                false => ("retention.ms", rng.skewed(100, 5000).to_string()),
            });
        }
        if self.log_append_time {
            self.configs.push(("message.timestamp.type", "LogAppendTime".to_owned()));
        }
        if rng.chance(200) {
            self.configs.push(("segment.ms", rng.skewed(100, 5000).to_string()));
        }
        if rng.chance(200) {
            self.configs.push(("index.interval.bytes", rng.skewed(64, 4096).to_string()));
        }
        if rng.chance(150) {
            let codec = rng.pick(&["gzip", "snappy", "lz4", "zstd", "uncompressed"]);
            self.configs.push(("compression.type", (*codec).to_owned()));
        }
    }
}

/// Draws the size of segments: small, so that they roll often.
pub fn segment_bytes(at_least: u64, rng: &mut Stream) -> String {
    rng.skewed(at_least, at_least.max(64 * 1024)).to_string()
}

/// The first version of Produce, and of Fetch, with topic ids instead of names.
pub const TOPIC_IDS_VERSION: i16 = 13;

/// The first version of Produce whose batches may be compressed with zstd (KIP-110).
pub const ZSTD_VERSION: i16 = 7;

impl ProducerOptions {
    /// More bytes than any of its batches has.
    fn batch_bytes_max(&self) -> u64 {
        const HEADER: u64 = 200;
        const BESIDE_VALUE: u64 = 150;
        HEADER + self.records_max * (self.value_bytes_max + BESIDE_VALUE)
    }

    fn draw(heal_at: SimTime, producers: u64, rng: &mut Stream) -> Self {
        let idempotent = rng.chance(600);
        let batches = rng.skewed(60, 500) / producers + 20;
        let think_us = heal_at.0 / 1000 / batches;
        let acks = if idempotent { -1 } else { *rng.pick(&[-1, -1, 1, 1, 0]) };
        let version = rng.between(3, 13) as i16;
        let compression = match rng.below(10) {
            0 => Compression::Gzip,
            1 => Compression::Snappy,
            2 => Compression::Lz4,
            3 => Compression::Zstd,
            _ => Compression::None,
        };
        Self {
            idempotent,
            acks,
            version: if compression == Compression::Zstd { version.max(ZSTD_VERSION) } else { version },
            compression,
            records_max: rng.skewed(1, 40),
            value_bytes_max: rng.skewed(16, 1500),
            in_flight_max: rng.between(1, 5) as usize,
            batches: batches as u32,
            bursts: None,
            think: Range { from: Duration::from_micros(think_us / 4), to: Duration::from_micros(think_us) },
            timeout: Duration::from_millis(rng.skewed(30, 3000)),
            abandons: rng.chance(500),
            bad_per_mille: if idempotent { 0 } else { *rng.pick(&[0, 20, 100]) },
            events_age: Duration::ZERO,
            deletes_keys: false,
        }
    }
}

impl ConsumerOptions {
    fn draw(rng: &mut Stream) -> Self {
        Self {
            version: rng.between(4, 18) as i16,
            session: rng.chance(500),
            wait_ms_max: rng.skewed(1, 1000) as i32,
            bytes_min: if rng.chance(700) { 1 } else { rng.skewed(1, 10_000) as i32 },
            bytes_max: rng.skewed(100, 1 << 20) as i32,
            partition_bytes_max: rng.skewed(100, 1 << 20) as i32,
            think: Range::draw((1_000, 50_000), 10, rng),
            seek_per_mille: *rng.pick(&[0, 20, 200]),
        }
    }
}
