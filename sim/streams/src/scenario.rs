//! What a run consists of, apart from its program and its faults.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::partition_of_key;
use highwater_sim::rng::Stream;
use highwater_streams_engine::{Deviations, Fault, RawRecord, Settings};

use crate::CHAOS;
use crate::administrator::Intervention;
use crate::comparison::Comparison;

/// An application without slow closures processes its input in about this many slices.
const SLICES: usize = 120;

/// Gets the input, and the counts of each application. Returns what is wrong.
pub type CountCheck =
    Arc<dyn Fn(&[InputRecord], &BTreeMap<String, Deviations>) -> Result<(), String> + Send + Sync + RefUnwindSafe>;

/// Gets the input and the dead letters. Returns what is wrong with these, or else accounts for them in an output.
pub type LetterCheck =
    Arc<dyn Fn(&[InputRecord], &[RawRecord], &mut Outcome) -> Result<(), String> + Send + Sync + RefUnwindSafe>;

/// The two sides of an output's comparison.
pub struct Outcome {
    /// The committed records.
    pub found: Vec<RawRecord>,
    /// The right ones.
    pub expected: Vec<RawRecord>,
}

/// The topics of a run, their records, and what is done to them.
#[derive(Clone, Default)]
pub struct Scenario {
    /// A line for the event log.
    pub description: String,
    /// The number of partitions of each input and output.
    pub partitions: i32,
    /// The keys of Streams that are not drawn.
    pub keys: BTreeMap<String, String>,
    /// The input topics.
    pub inputs: BTreeSet<String>,
    /// The records that are written before the first instance starts.
    pub backlog: Vec<InputRecord>,
    /// The records that are written afterwards.
    pub live: Vec<Burst>,
    /// How many of the last bursts wait until the faults have ended, and all instances are idle. With 0 it is drawn.
    pub reserve: usize,
    /// The output topics, and how each is compared.
    pub outputs: BTreeMap<String, Comparison>,
    /// More topics that must exist.
    pub other_topics: Vec<String>,
    /// Whether the advice for lost state or offsets is to drop the queries and create them again.
    pub can_drop_queries: bool,
    /// Whether closures [`spend`](crate::internal::spend) so much time that the work lasts throughout the faults.
    pub has_slow_closures: bool,
    /// What the administrator does unasked.
    pub intervention: Option<Intervention>,
    /// How the input must stop an application. Its check replaces the comparison of the outputs.
    pub stop: Option<Stop>,
    /// Judges the counts of dropped records.
    pub count_check: Option<CountCheck>,
    /// By output: judges the dead letters.
    pub letter_checks: BTreeMap<String, LetterCheck>,
}

/// The end of an application that cannot process its input.
#[derive(Clone, Copy)]
pub struct Stop {
    /// The fault with which it must end.
    pub fault: Fault,
    /// Gets the committed records of an output. Returns what is wrong.
    pub check: fn(&[RawRecord]) -> Result<(), String>,
}

/// Records that are sent together.
#[derive(Clone)]
pub struct Burst {
    /// The time after the acknowledgement of all earlier records.
    pub pause: Duration,
    /// The records.
    pub records: Vec<InputRecord>,
}

/// A record in a partition of an input.
#[derive(Clone)]
pub struct InputRecord {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The record.
    pub record: RawRecord,
}

impl Scenario {
    /// Moves each record of the backlog to the partition of its key, and spreads those without a key evenly.
    pub(crate) fn place_backlog(&mut self) {
        let count = self.partitions as usize;
        for (number, input) in self.backlog.iter_mut().enumerate() {
            input.partition =
                input.record.key.as_ref().map_or(number % count, |key| partition_of_key(key, count)) as i32;
        }
    }

    /// Draws the timeouts and budgets. Also returns them as keys.
    pub(crate) fn draw_settings(&self, rng: &mut Stream) -> (BTreeMap<String, String>, Settings) {
        let mut keys = draw_keys(rng);
        keys.extend(self.keys.clone());
        let mut settings = Settings::parse(&keys).expect("the configuration is valid");

        let records = self.backlog.len() + self.live.iter().map(|burst| burst.records.len()).sum::<usize>();
        if !self.has_slow_closures {
            settings.slice = (records.div_ceil(SLICES).max(1), CHAOS * 2 / SLICES as u32);
        }
        if rng.chance(300) && !self.keys.contains_key("state.memory.bytes") {
            // Below what the key allows, so that a few records fill it.
            settings.memory_bytes = rng.between(8_000, 60_000) as usize * records.div_ceil(1_000).max(1);
        }
        if rng.chance(700) {
            // So small that a compaction has several tables, and spans several flushes.
            settings.table_bytes = rng.skewed(32, 4_000) as usize * records.div_ceil(1_000).max(1);
        }
        (keys, settings)
    }
}

fn draw_keys(rng: &mut Stream) -> BTreeMap<String, String> {
    let session = rng.between(800, 2_000);
    let numbers = [
        ("session.timeout.ms", session),
        ("heartbeat.interval.ms", session / 4),
        ("commit.interval.ms", rng.between(50, 600)),
        ("transaction.timeout.ms", rng.between(2_000, 8_000)),
        ("state.flush.interval.ms", rng.skewed(200, 4_000)),
        ("state.cleanup.delay.ms", rng.skewed(500, 30_000)),
        ("num.standby.replicas", rng.below(2)),
        ("acceptable.recovery.lag", rng.skewed(1, 200)),
        ("timestamp.after.max.ms", i64::MAX.cast_unsigned()),
        // With these, the windows that close do not depend on the wall clock, and equal those of the test driver.
        ("stream.time.ahead.max.ms", i64::MAX.cast_unsigned()),
        ("stream.time.filtered.ms", 0),
        ("replication.factor", 3),
        ("topic.min.insync.replicas", 2),
        // Short segments let the brokers compact the changelogs within a run.
        ("topic.segment.ms", 2_000),
        // A segment must hold an entry of a buffer, which has up to 64 KiB of records.
        ("topic.internal.segment.bytes", rng.skewed(80_000, 100_000)),
    ];

    let mut keys = BTreeMap::from(numbers.map(|(key, number)| (key.to_owned(), number.to_string())));
    keys.insert("application.id".to_owned(), "app".to_owned());
    keys.insert("topic.min.cleanable.dirty.ratio".to_owned(), "0.01".to_owned());
    keys
}
