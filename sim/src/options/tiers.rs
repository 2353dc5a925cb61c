//! Runs with tiered storage. Its sizes and delays are scaled down, so that seconds reach each limit.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Cleanup, FAULTS_FROM, Judge, Kind, Limits, Options, Range, Stress, TopicOptions, Variation};
use crate::clock::SimTime;
use crate::faults::{Death, Fault, FaultClass, ScheduledFault, StoreFault, Target, Trigger};
use crate::oracle::ledger::{COPIES, LEDGER};
use crate::oracle::shares::JOBS;
use crate::rng::{Concern, Stream};
use crate::topology::Nodes;

/// Runs per mille.
const PER_MILLE: u32 = 100;

/// With `--only-tiered`: the batches of one producer, and the turns of a shard for each check of its invariants.
const BATCHES_MAX: u32 = 50;
const RUNS_PER_CHECK: u32 = 16;

/// The store of a run, and the clients that exist for it.
#[derive(Clone, Debug)]
pub struct TierOptions {
    /// The duration of a request without a fault.
    pub latency: Range,
    /// The time between two requests of the client that reads uploaded records; `None` if a case leaves it out.
    pub reader_think: Option<Range>,
    /// The topics whose tiering an operator turns on or off while they are in use.
    pub switches: Vec<TierSwitch>,
    /// Whether brokers take restore points.
    pub has_restore_points: bool,
    /// The moment whose bucket is restored into a second cluster, if any.
    pub restore_at: Option<SimTime>,
    /// What an operator does with the bucket, from when on, and for how long.
    pub chore: Option<(Chore, SimTime, Duration)>,
}

/// What happens to the bucket beside the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    /// An old copy of all disks is started.
    StaleCopy,
    /// A backup of the single node is restored and started.
    Backup,
    /// The newest restore point is restored and started, with or without `--drill`.
    Drill {
        /// Whether it has the flag.
        is_declared: bool,
    },
    /// The newest restore point is held.
    Hold,
    /// A lifecycle rule removes the claim and the lease.
    LostClaim,
}

/// When a topic is tiered.
#[derive(Clone, Debug)]
pub struct TierSwitch {
    /// The topic.
    pub topic: String,
    /// The settings that turn tiering on.
    pub configs: Vec<(&'static str, String)>,
    /// The period in which it is off.
    pub off: std::ops::Range<SimTime>,
}

impl Options {
    /// Adds tiered storage to some runs. Not where hours pass, nor with corruption on the network, against which only
    /// batches have checksums.
    pub(super) fn with_tiers(mut self, seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Tiers, 0);
        let is_scripted = variation.story.is_some() || variation.steady.is_some();
        let is_narrowed = variation.kind.is_some() || variation.brokers.is_some() || variation.only_share_groups;
        let is_drawn = rng.chance(PER_MILLE) && !is_scripted && !is_narrowed;
        let is_wanted = variation.tiered.unwrap_or(is_drawn || variation.requires_tiers());
        if variation.only_tiered {
            self.reduce_other_load();
        }
        let is_noisy = self.faults.iter().any(|scheduled| scheduled.class() == FaultClass::Noise);
        if !is_wanted || is_noisy || self.is_ageing {
            return self;
        }

        self.configure_store(rng);
        let mut switches = self.tier_topics(rng);
        switches.extend(self.tier_topics_of_clients(rng));
        let has_restore_points = rng.chance(700);
        let interval_ms = if has_restore_points { rng.skewed(150, 800) } else { 0 };
        self.configure_brokers(&[("remote.storage.restore.point.interval.ms", interval_ms)]);
        self.tiers = Some(TierOptions {
            latency: Range::draw((200, 10_000), 4, rng),
            reader_think: Some(Range::of_millis(15, rng.skewed(40, 200))),
            switches,
            has_restore_points,
            restore_at: rng.chance(400).then(|| SimTime(rng.between(self.heal_at.0 / 4, self.heal_at.0))),
            chore: self.draw_chore(has_restore_points, &mut Stream::new(seed, Concern::Tiers, 6)),
        });

        if self.stress != Stress::Overload {
            self.add_store_faults(rng);
            self.add_triggered_tier_faults(rng);
            self.add_wrong_clocks(rng);
            self.faults.retain(|scheduled| variation.allows(scheduled.class()));
            self.faults.sort_by_key(|scheduled| scheduled.at);
        }
        self
    }

    /// The same machines without faults and clients, whose wall clocks continue from `at`.
    pub(crate) fn of_restored_cluster(&self, at: SimTime) -> Self {
        let all_clients = (0..self.all_clients()).collect();
        let mut options = Self {
            topics: Vec::new(),
            faults: Vec::new(),
            heal_at: SimTime(0),
            stress: Stress::None,
            space: None,
            connection_flood_at: None,
            last_death: Death::Kill,
            judge: Judge::Oracle,
            producers: Vec::new(),
            consumers: Vec::new(),
            groups: Vec::new(),
            garbage_think: None,
            left_out: BTreeSet::new(),
            library: None,
            transactions: None,
            ..self.clone().without_clients(&all_clients)
        };
        if let Some(tiers) = &mut options.tiers {
            tiers.switches.clear();
            tiers.restore_at = None;
            tiers.chore = None;
        }
        for broker in &mut options.brokers {
            broker.wall_offset_ms += at.since(SimTime(0)).as_millis() as i64;
            broker.limits = Limits::default();
        }
        options
    }

    /// Adds kills and faults of the store to the first two seconds of a restored cluster.
    pub(crate) fn add_faults_after_restore(&mut self, rng: &mut Stream) {
        self.heal_at = FAULTS_FROM + Duration::from_secs(2);
        self.add_store_faults(rng);
        for _ in 0..rng.between(1, 3) {
            let target = Target::Broker(rng.index(self.brokers.len()));
            self.schedule_at_random(target, FaultClass::Kill.draw(Nodes::default(), rng), rng);
        }
        self.faults.sort_by_key(|scheduled| scheduled.at);
    }

    fn draw_chore(&self, has_restore_points: bool, rng: &mut Stream) -> Option<(Chore, SimTime, Duration)> {
        let mut chores = vec![Chore::StaleCopy, Chore::LostClaim];
        if has_restore_points {
            chores.extend([
                Chore::Drill { is_declared: false },
                Chore::Drill { is_declared: true },
                Chore::Hold,
                Chore::Hold,
            ]);
        }
        if self.brokers.len() == 1 {
            chores.push(Chore::Backup);
        }

        let at = SimTime(rng.between(0, self.heal_at.0 * 3 / 4));
        let lasting = Duration::from_millis(rng.between(2_000, 6_000));
        rng.chance(600).then(|| (*rng.pick(&chores), at, lasting))
    }

    /// Steps of the wall clock, where they can expire extents.
    fn add_wrong_clocks(&mut self, rng: &mut Stream) {
        if self.topics.iter().any(|topic| topic.limit("retention.ms").is_some()) && rng.chance(500) {
            let target = Target::Broker(rng.index(self.brokers.len()));
            self.schedule_at_random(target, FaultClass::ClockStep.draw(Nodes::default(), rng), rng);
        }
    }

    fn reduce_other_load(&mut self) {
        self.consumers.truncate(1);
        self.groups.truncate(1);
        self.library = None;
        self.garbage_think = None;
        self.has_zombie = false;
        self.faults.retain(|scheduled| scheduled.class() != FaultClass::Noise);
        self.runs_per_check = RUNS_PER_CHECK;
        for broker in &mut self.brokers {
            broker.shards = broker.shards.min(2);
        }
        self.configure_brokers(&[("replica.fetch.wait.max.ms", 500), ("offsets.topic.num.partitions", 1)]);

        let members = self.groups.iter_mut().flat_map(|group| &mut group.members).map(|member| &mut member.reading);
        for reading in self.consumers.iter_mut().chain(members) {
            reading.think = Range::of_millis(50, 200);
        }
        for producer in &mut self.producers {
            let factor = producer.batches.div_ceil(BATCHES_MAX).max(1);
            producer.batches /= factor;
            producer.think = producer.think.slowed(factor);
        }
    }

    fn configure_store(&mut self, rng: &mut Stream) {
        // The audit reads each block with its own request, and must end in time.
        let has_bursts = self.producers.iter().any(|producer| producer.bursts.is_some());
        let extent_bytes_min = if has_bursts { 32 << 10 } else { 256 };
        self.configure_brokers(&[
            ("remote.storage.extent.bytes", rng.skewed(extent_bytes_min, 64 << 10)),
            ("remote.storage.page.entries", rng.skewed(2, 8)),
            (
                "remote.storage.cache.bytes",
                if rng.chance(200) && !has_bursts {
                    rng.skewed(16 << 10, 64 << 10)
                } else {
                    rng.skewed(256 << 10, 4 << 20)
                },
            ),
            ("remote.storage.delete.delay.ms", rng.skewed(1, 1_000)),
            ("remote.storage.request.timeout.ms", rng.skewed(100, 2_000)),
            ("remote.storage.upload.interval.ms", rng.skewed(50, 800)),
            ("log.retention.check.interval.ms", rng.skewed(50, 500)),
        ]);
        for key in ["remote.log.manager.copy.max.bytes.per.second", "remote.log.manager.fetch.max.bytes.per.second"] {
            if rng.chance(150) && !has_bursts {
                self.configure_brokers(&[(key, rng.skewed(500_000, 2_000_000))]);
            }
        }
        for broker in &mut self.brokers {
            broker.configs.push(("remote.storage.url", "s3://simulated/cluster".to_owned()));
        }
    }

    /// Tiers most topics that are not compacted, and returns the switches of those that are not tiered throughout.
    fn tier_topics(&mut self, rng: &mut Stream) -> Vec<TierSwitch> {
        if !self.forgets && self.topics.iter().all(|topic| topic.compact) {
            self.topics[0].compact = false;
            self.topics[0].configure("cleanup.policy", "delete");
        }

        let mut switches = Vec::new();
        for (number, topic) in self.topics.iter_mut().filter(|topic| !topic.compact).enumerate() {
            if number > 0 && rng.chance(200) {
                continue;
            }
            if self.stress == Stress::None {
                topic.shorten(self.segment_bytes_min, rng);
            }

            let configs = tier_configs(topic.limit("retention.bytes"), topic.limit("retention.ms"), rng);
            let at = SimTime(rng.between(FAULTS_FROM.0, self.heal_at.0));
            if rng.chance(150) {
                switches.push(TierSwitch { topic: topic.name.clone(), configs, off: SimTime(0)..at });
                continue;
            }
            topic.configs.extend(configs.clone());
            // Turning it off deletes records, which the clients of this topic allow for.
            if topic.delete_records && rng.chance(250) {
                let off = at..at + Duration::from_millis(rng.skewed(100, 2_000));
                switches.push(TierSwitch { topic: topic.name.clone(), configs, off });
            }
        }
        switches
    }

    /// The switches of the topics that transactional clients and share groups create.
    fn tier_topics_of_clients(&self, rng: &mut Stream) -> Vec<TierSwitch> {
        let has_jobs =
            self.shares.as_ref().is_some_and(|shares| shares.cleanup != Cleanup::Compaction && !shares.is_unclean);
        let topics = self.transactions.iter().flat_map(|_| [LEDGER, COPIES]).chain(has_jobs.then_some(JOBS));
        let switch = |topic: &str| TierSwitch {
            topic: topic.to_owned(),
            configs: tier_configs(Some(1024), None, rng),
            off: SimTime(0)..SimTime(rng.skewed(FAULTS_FROM.0, self.heal_at.0) / 2),
        };
        topics.map(switch).collect()
    }

    fn add_store_faults(&mut self, rng: &mut Stream) {
        let brokers = self.brokers.len();
        for _ in 0..rng.between(1, 5) {
            let target = if rng.chance(500) { Target::Everybody } else { Target::Broker(rng.index(brokers)) };
            self.schedule_at_random(target, StoreFault::draw(rng), rng);
        }

        // Disks then fill up with records that cannot be uploaded.
        if self.stress == Stress::Space && rng.chance(500) {
            let fault = Fault::Store(StoreFault::Outage, 1_000, self.heal_at.since(SimTime(0)));
            self.schedule_at_random(Target::Everybody, fault, rng);
        }

        // Uploads fail again and again, while retention goes on.
        if self.topics.iter().any(|topic| topic.retention) && rng.chance(400) {
            let fault = Fault::Store(StoreFault::ExpiredCredentials, 1_000, Duration::from_secs(2));
            self.schedule_at_random(Target::Everybody, fault, rng);
        }
    }

    fn add_triggered_tier_faults(&mut self, rng: &mut Stream) {
        let has_corruption = self.faults.iter().any(|scheduled| scheduled.class().is_unseen());
        if !matches!(self.kind, Kind::Plain | Kind::Ambushed) || has_corruption {
            return;
        }
        let brokers = self.brokers.len();

        // A leader dies or is deposed between an upload and its commit.
        if rng.chance(400) {
            let fault = match rng.below(3) {
                0 if brokers > 1 => Fault::Apart(Duration::from_millis(rng.between(500, 3_000))),
                0 | 1 => Fault::Stall(Duration::from_millis(rng.between(500, 2_000))),
                _ => FaultClass::Kill.draw(Nodes::default(), rng),
            };
            self.schedule_at_random(Target::Next(Trigger::Uploads), fault, rng);
        }

        // The other brokers go on between the cuts of two topics.
        let pauses = if brokers > 1 && rng.chance(500) { 4 } else { 0 };
        for _ in 0..pauses {
            let fault = Fault::Stall(Duration::from_millis(rng.skewed(150, 2_500)));
            self.schedule_at_random(Target::Next(Trigger::TakesRestorePoint), fault, rng);
        }
    }

    fn schedule_at_random(&mut self, target: Target, fault: Fault, rng: &mut Stream) {
        let at = SimTime(rng.between(FAULTS_FROM.0, self.heal_at.0 - 1));
        self.faults.push(ScheduledFault { at, target, fault });
    }
}

impl TopicOptions {
    /// Makes its segments small, and its records more likely to be deleted.
    fn shorten(&mut self, segment_bytes_min: u64, rng: &mut Stream) {
        self.configure("internal.segment.bytes", rng.between(segment_bytes_min, 2 * segment_bytes_min));
        self.delete_records |= rng.chance(200);
        if !self.retention && rng.chance(300) {
            self.retention = true;
            self.configure("retention.bytes", rng.skewed(2048, 64 << 10));
        }
    }

    fn limit(&self, key: &str) -> Option<u64> {
        self.configs.iter().find(|(known, _)| *known == key)?.1.parse().ok()
    }
}

/// The size of a cluster with `--only-tiered`.
pub(super) fn draw_brokers(seed: u64) -> usize {
    *Stream::new(seed, Concern::Tiers, 1).pick(&[1, 1, 1, 1, 1, 2, 2, 3, 3, 3])
}

/// The settings that tier a topic with this total retention.
fn tier_configs(bytes: Option<u64>, ms: Option<u64>, rng: &mut Stream) -> Vec<(&'static str, String)> {
    let mut configs = vec![("remote.storage.enable", true.to_string())];
    if rng.chance(800) {
        configs.push(("local.retention.bytes", rng.skewed(1, 8192).min(bytes.unwrap_or(u64::MAX)).to_string()));
    }
    if rng.chance(500) {
        configs.push(("local.retention.ms", rng.skewed(1, 1_000).min(ms.unwrap_or(u64::MAX)).to_string()));
    }
    configs
}
