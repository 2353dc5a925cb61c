//! Runs with share groups. They have their own topics and random streams, so a seed without them is unaffected.

mod faults;

use std::time::Duration;

use highwater_wire::records::Compression;

use super::{FaultClass, Kind, Options, Range, Stress, Variation};
use crate::clock::SimTime;
use crate::rng::{Concern, Stream};

/// Runs per mille.
const PER_MILLE: u32 = 170;

/// Beyond the streams of the clients.
const ADMINISTRATION_STREAM: u64 = 1_000;
const DEFAULTS_STREAM: u64 = 1_001;

/// The share groups of a run, their topic and their clients.
#[derive(Clone, Debug)]
pub struct ShareOptions {
    /// The groups, which all read the same topic.
    pub groups: Vec<ShareGroupOptions>,
    /// The producers of that topic.
    pub feeders: Vec<FeederOptions>,
    /// Its partitions.
    pub partitions: i32,
    /// The size of its segments.
    pub segment_bytes: u64,
    /// What removes its records.
    pub cleanup: Cleanup,
    /// How long after that topic the dead-letter topic is created.
    pub letter_topic_after: Duration,
    /// Whether an operator redrives records.
    pub redrives: bool,
    /// Whether an operator changes the groups' settings.
    pub changes_settings: bool,
    /// Whether an operator reassigns partitions of their topic.
    pub reassigns: bool,
    /// When an operator stops the first group's consumers, and resets it to the beginning.
    pub reset_at: Option<SimTime>,
    /// Whether their topic has two replicas, needs only one in sync, and allows unclean elections.
    pub is_unclean: bool,
}

/// What removes records, whether or not the groups have finished them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// Nothing.
    Never,
    /// Compaction.
    Compaction,
    /// Retention by size.
    Retention,
    /// An operator.
    DeleteRecords,
}

/// One share group.
#[derive(Clone, Debug)]
pub struct ShareGroupOptions {
    /// Its name.
    pub name: String,
    /// `share.record.lock.duration.ms`.
    pub lock: Duration,
    /// `share.delivery.count.limit`.
    pub deliveries_max: i16,
    /// `share.partition.max.record.locks`.
    pub locks_max: u64,
    /// `share.partition.max.unfinished.records`.
    pub unfinished_max: u64,
    /// `share.retry.backoff.ms`.
    pub backoff: Duration,
    /// `share.retry.backoff.max.ms`.
    pub backoff_max: Duration,
    /// `share.delivery.delay.ms`.
    pub delay: Duration,
    /// Whether `share.ordering` is `key`.
    pub orders_by_key: bool,
    /// Whether `share.isolation.level` is `read_committed`.
    pub reads_committed: bool,
    /// Whether it has a dead-letter topic from the start. The other groups get one after the heal.
    pub has_letters: bool,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_records: bool,
    /// Whether it sets only its start and its lock duration, so that the fields above are the broker's defaults.
    pub has_defaults: bool,
    /// Its consumers.
    pub workers: Vec<WorkerOptions>,
}

/// A share consumer.
#[derive(Clone, Copy, Debug)]
pub struct WorkerOptions {
    /// How it behaves until the heal.
    pub habit: Habit,
    /// Its version of ShareFetch and ShareAcknowledge.
    pub version: i16,
    /// The records of one fetch.
    pub records_max: i32,
    /// Whether it uses the acquire mode `record_limit` (KIP-1206).
    pub is_strict: bool,
    /// The bytes of one fetch.
    pub bytes_max: i32,
    /// The bytes that a fetch waits for.
    pub bytes_min: i32,
    /// How long a fetch waits.
    pub wait_ms_max: i32,
    /// The time between two steps.
    pub think: Range,
    /// Whether it acknowledges on a second connection while a fetch waits.
    pub has_second_connection: bool,
    /// Whether it keeps a leader until that returns an error or closes the connection.
    pub keeps_leaders: bool,
    /// How often it releases or rejects a record.
    pub failure_per_mille: u32,
    /// How often it crashes, stalls, leaves or sends a bad request.
    pub mishap_per_mille: u32,
}

/// How a share consumer behaves until the heal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Habit {
    /// It acknowledges most records at once.
    Prompt,
    /// It often needs longer than a lock lasts, and renews the lock if its version can.
    Slow,
    /// It never acknowledges.
    Hoarding,
    /// It pipelines fetches that do not wait.
    Flooding,
    /// It fetches nothing, and acknowledges the records of others.
    Foreign,
    /// It prefetches, finishes a few records, releases the others in a clean close, and starts again.
    Restarting,
}

/// A producer for share groups.
#[derive(Clone, Copy, Debug)]
pub struct FeederOptions {
    /// Whether it writes in transactions, some of which it aborts.
    pub is_transactional: bool,
    /// How it compresses.
    pub compression: Compression,
    /// The records of one step.
    pub records_max: u64,
    /// How many records have the hot key.
    pub hot_per_mille: u32,
    /// The time between two steps.
    pub think: Range,
}

impl Options {
    /// Adds share groups to some runs. Not where hours pass, nor with corruption on the network, against which only
    /// batches have checksums.
    pub(super) fn with_share_groups(mut self, seed: u64, variation: &Variation) -> Self {
        let rng = &mut Stream::new(seed, Concern::Shares, 0);
        let is_general = variation.story.is_none() && variation.steady.is_none() && variation.kind.is_none();
        let is_drawn = rng.chance(PER_MILLE) && is_general || variation.only_share_groups;
        if variation.only_share_groups {
            self.remove_other_load();
        }

        let is_noisy = self.faults.iter().any(|scheduled| scheduled.class() == FaultClass::Noise);
        if !variation.share_groups.unwrap_or(is_drawn) || is_noisy || self.is_ageing {
            return self;
        }

        let mut shares = ShareOptions::draw(rng);
        self.configure_brokers(&[
            ("group.share.min.record.lock.duration.ms", 1),
            ("group.share.min.delivery.count.limit", 1),
            ("group.share.min.partition.max.record.locks", 1),
            ("group.share.min.heartbeat.interval.ms", 1),
            ("group.share.min.session.timeout.ms", 1),
            ("group.share.heartbeat.interval.ms", rng.between(250, 600)),
            ("group.share.session.timeout.ms", rng.between(1_000, 3_000)),
        ]);
        if self.transactions.is_none() {
            self.configure_brokers(&[("transaction.state.log.num.partitions", 1)]);
        }

        if self.stress == Stress::None && matches!(self.kind, Kind::Plain | Kind::Ambushed) {
            self.lighten_other_load();
        }

        let is_aimed =
            variation.only_share_groups && variation.with.is_empty() && self.kind == Kind::Plain && rng.chance(600);
        if is_aimed {
            self.aim_faults_at_shares(rng);
        }
        self.draw_administration(&mut shares, is_aimed, &mut Stream::new(seed, Concern::Shares, ADMINISTRATION_STREAM));
        let defaults = &mut Stream::new(seed, Concern::Shares, DEFAULTS_STREAM);
        for group in &mut shares.groups {
            if defaults.chance(250) {
                group.use_defaults();
            }
        }
        self.shares = Some(shares);
        if is_aimed {
            self.faults.retain(|scheduled| variation.allows(scheduled.class()));
        }

        // The usual skew of seconds would excuse every early delivery.
        if rng.chance(800) {
            for broker in &mut self.brokers {
                broker.wall_offset_ms /= 1_000;
            }
        }
        self
    }

    /// Draws what operators and deployments do to the groups.
    fn draw_administration(&mut self, shares: &mut ShareOptions, is_aimed: bool, rng: &mut Stream) {
        shares.changes_settings = rng.chance(300);
        if rng.chance(150) {
            shares.groups.push(ShareGroupOptions::draw(shares.groups.len(), rng));
            self.configure_brokers(&[("internal.group.share.max.runs", rng.between(10, 60))]);
        }
        for group in &mut shares.groups {
            if rng.chance(400) {
                group.workers.push(WorkerOptions::draw(Habit::Restarting, rng));
            }
        }

        let has_spare_broker = self.brokers.len() > 2 && self.kind == Kind::Plain && self.stress == Stress::None;
        if is_aimed && has_spare_broker && rng.chance(250) {
            shares.make_unclean();
            return self.aim_unclean_elections(rng);
        }
        shares.reassigns = has_spare_broker && rng.chance(400);
        // The oracle allows one new beginning for each record.
        if !shares.redrives && rng.chance(250) {
            shares.reset_at = Some(SimTime(rng.between(self.heal_at.0 / 3, self.heal_at.0 * 2 / 3)));
        }
    }

    /// The share groups' clients then take the low numbers, which network partitions name.
    fn remove_other_load(&mut self) {
        self.producers.clear();
        self.consumers.clear();
        self.groups.clear();
        self.library = None;
        self.transactions = None;
        self.garbage_think = None;
        self.has_zombie = false;
        self.admin = false;
        self.faults.retain(|scheduled| scheduled.class() != FaultClass::Noise);
    }

    /// Makes up for some of the time that share groups add to a run.
    fn lighten_other_load(&mut self) {
        const FACTOR: u32 = 2;
        for producer in &mut self.producers {
            producer.batches /= FACTOR;
            producer.think = producer.think.slowed(FACTOR);
        }
        for consumer in &mut self.consumers {
            consumer.think = consumer.think.slowed(FACTOR);
        }
    }
}

impl ShareOptions {
    fn draw(rng: &mut Stream) -> Self {
        use Cleanup::{Compaction, DeleteRecords, Never, Retention};
        Self {
            groups: (0..*rng.pick(&[1, 1, 2])).map(|number| ShareGroupOptions::draw(number, rng)).collect(),
            feeders: (0..rng.between(1, 2)).map(|_| FeederOptions::draw(rng)).collect(),
            partitions: rng.between(1, 3) as i32,
            segment_bytes: rng.skewed(1024, 8192),
            cleanup: *rng.pick(&[Never, Never, Never, Compaction, Retention, DeleteRecords]),
            letter_topic_after: maybe_millis(400, 4_000, rng),
            redrives: rng.chance(300),
            changes_settings: false,
            reassigns: false,
            reset_at: None,
            is_unclean: false,
        }
    }

    /// Only the elections remove records then. They could also remove a marker, whose transaction would hang.
    fn make_unclean(&mut self) {
        self.is_unclean = true;
        self.partitions = 3;
        self.cleanup = Cleanup::Never;
        for feeder in &mut self.feeders {
            feeder.is_transactional = false;
        }
    }
}

impl ShareGroupOptions {
    fn draw(number: usize, rng: &mut Stream) -> Self {
        use Habit::{Flooding, Foreign, Hoarding, Prompt, Slow};
        let backoff = maybe_millis(500, 1_500, rng);
        let mut workers = vec![WorkerOptions::draw(Prompt, rng)];
        for _ in 0..rng.between(1, 3) {
            let habit = *rng.pick(&[Prompt, Prompt, Slow, Slow, Hoarding, Flooding, Foreign]);
            workers.push(WorkerOptions::draw(habit, rng));
        }

        Self {
            name: format!("share-{number}"),
            lock: Duration::from_millis(rng.skewed(200, 3_000)),
            deliveries_max: *rng.pick(&[1, 2, 3, 5, 1_000, 1_000]),
            locks_max: if rng.chance(300) { rng.skewed(1, 20) } else { 2_000 },
            unfinished_max: if rng.chance(300) { rng.skewed(3, 40) } else { 120_000 },
            backoff,
            backoff_max: backoff * rng.between(1, 3) as u32,
            delay: maybe_millis(250, 600, rng),
            orders_by_key: rng.chance(500),
            reads_committed: rng.chance(500),
            has_letters: rng.chance(600),
            copies_records: rng.chance(600),
            has_defaults: false,
            workers,
        }
    }

    fn use_defaults(&mut self) {
        self.has_defaults = true;
        self.deliveries_max = 5;
        self.locks_max = 2_000;
        self.unfinished_max = 120_000;
        self.backoff = Duration::from_secs(1);
        self.backoff_max = Duration::from_secs(900);
        self.delay = Duration::ZERO;
        self.orders_by_key = false;
        self.reads_committed = true;
        self.has_letters = false;
        self.copies_records = false;
    }
}

impl WorkerOptions {
    fn draw(habit: Habit, rng: &mut Stream) -> Self {
        let version = *rng.pick(&[1, 2, 2, 2]);
        Self {
            habit,
            version,
            records_max: rng.skewed(1, 100) as i32,
            is_strict: version > 1 && rng.chance(500),
            bytes_max: rng.skewed(100, 1 << 20) as i32,
            bytes_min: if rng.chance(850) { 1 } else { rng.skewed(1, 2_000) as i32 },
            wait_ms_max: rng.skewed(100, 800) as i32,
            think: Range::of_millis(10, rng.between(20, 100)),
            has_second_connection: rng.chance(400),
            keeps_leaders: rng.chance(400),
            failure_per_mille: *rng.pick(&[50, 200, 500]),
            mishap_per_mille: *rng.pick(&[0, 10, 40]),
        }
    }
}

impl FeederOptions {
    fn draw(rng: &mut Stream) -> Self {
        use Compression::{Gzip, Lz4, None, Snappy, Zstd};
        let records_max = rng.skewed(1, 12);
        Self {
            is_transactional: rng.chance(300),
            compression: *rng.pick(&[None, None, None, Gzip, Snappy, Lz4, Zstd]),
            records_max,
            hot_per_mille: *rng.pick(&[0, 300, 800]),
            think: Range::of_millis(10 + 10 * records_max, 30 + 30 * records_max),
        }
    }
}

/// Zero, or with this chance a duration of up to `ms_max`.
fn maybe_millis(per_mille: u32, ms_max: u64, rng: &mut Stream) -> Duration {
    Duration::from_millis(if rng.chance(per_mille) { rng.between(10, ms_max) } else { 0 })
}
