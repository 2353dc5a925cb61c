//! Stops a task whose inputs have equal keys in different partitions, so that they would miss each other in a store.
//!
//! Streams and Java's producer hash keys with murmur2, and librdkafka by default with CRC-32. Any partitioner works if
//! all topics that reach a store have it, so a key outside its murmur2 partition is no error by itself. Two things are:
//! * One thread has seen the same key in two partitions.
//! * The partitioner of an input is *proven*, and no single partitioner explains the keys of all those topics. That of
//!   a repartition is known. Another is proven by more distinct keys than could fit it by chance.
//!
//! A thread's keys are only in memory, so the member rolls back and commits the finding before it stops. Whoever runs
//! the task next then stops too.
//!
//! Deliberately absent: a comparison of keys between threads, which would need a topic.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::partition_of_key;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::Task;
use crate::context::{Context, Shared};
use crate::layout::TaskId;
use crate::topology::{TopicId, TopicRole};
use crate::{Error, Fault, Remedy, Result};

/// The bits of a [`Placement`].
const MURMUR2: u8 = 1;
const CRC32: u8 = 2;
/// Each key is placed by one of the two, though perhaps not all by the same.
const EITHER: u8 = 4;
const PROVEN: u8 = 8;
/// A key of the input has stopped the task.
const MISPLACED: u8 = 16;

/// A partitioner is proven if another one would place the same keys alike with at most this probability.
const CHANCE_MAX: f64 = 1.0 / 65_536.0;
/// The distinct keys that an input remembers. The proof of `EITHER` in two partitions takes 39.
const KEYS_MAX: usize = 64;
/// The keys whose partitions a thread remembers.
const HOMES_MAX: usize = 4096;

/// The partitioners that explain all keys of an input partition so far. Checkpoints store it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Placement(u8);

/// What the keys of an input partition show about their partitioner.
pub(crate) struct KeySample {
    pub placement: Placement,
    /// The indexes of its topic's sets in `Graph::co_partitioned`. Empty if its keys are not checked.
    groups: Vec<usize>,
    /// The hashes of its first keys since the task has started.
    keys: BTreeSet<u64>,
    /// Whether `placement` was compared with those of the other inputs since it last changed.
    is_compared: bool,
}

/// The partition in which a thread has seen a key, by the index of its co-partitioned topics and its hash.
#[derive(Default)]
pub(crate) struct KeyHomes(BTreeMap<(usize, u64), i32>);

/// The input of a task that has had a misplaced key.
#[derive(Clone, Copy)]
pub(crate) struct MisplacedInput {
    task: TaskId,
    input: usize,
}

impl KeySample {
    pub(super) fn new(shared: Shared<'_>, topic: TopicId) -> Self {
        let Shared { graph, layout, settings, .. } = shared;
        let is_external = graph.topics[topic].role == TopicRole::External;
        let is_checked = is_external && settings.checks_keys && !graph.trusts_placement && layout.partitions[topic] > 1;

        let groups = (0..graph.co_partitioned.len()).filter(|group| graph.co_partitioned[*group].contains(&topic));
        Self {
            placement: Placement(if is_external { MURMUR2 | CRC32 | EITHER } else { MURMUR2 | EITHER | PROVEN }),
            groups: if is_checked { groups.collect() } else { Vec::new() },
            keys: BTreeSet::new(),
            is_compared: false,
        }
    }

    #[inline]
    pub fn is_checked(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Returns the key's hash if it is new among those that the sample remembers.
    fn add(&mut self, key: &[u8], partition: usize, partitions: usize) -> Option<u64> {
        let before = self.placement;
        self.placement.narrow(key, partition, partitions);
        self.is_compared &= self.placement == before;
        if self.placement.has(PROVEN) || self.keys.len() == KEYS_MAX {
            return None;
        }

        let hash = xxh3_64(key);
        if !self.keys.insert(hash) {
            return None;
        }
        if std::iter::repeat_n(self.placement.chance(partitions), self.keys.len()).product::<f64>() <= CHANCE_MAX {
            self.placement.0 |= PROVEN;
            self.is_compared = false;
        }
        Some(hash)
    }
}

impl Placement {
    /// Whether it has any of these bits.
    fn has(self, bits: u8) -> bool {
        self.0 & bits != 0
    }

    /// Rules out the partitioners that put a key elsewhere. The usual case needs one hash.
    fn narrow(&mut self, key: &[u8], partition: usize, partitions: usize) {
        let fits_murmur2 = || partition_of_key(key, partitions) == partition;
        let fits_crc32 = || crc32fast::hash(key) as usize % partitions == partition;

        if self.has(MURMUR2) && !fits_murmur2() {
            self.0 &= !MURMUR2;
        }
        if self.has(CRC32) && !fits_crc32() {
            self.0 &= !CRC32;
        }
        if !self.has(MURMUR2 | CRC32) && self.has(EITHER) && !fits_murmur2() && !fits_crc32() {
            self.0 &= !EITHER;
        }
    }

    /// The probability that a key of an unrelated partitioner fits it.
    fn chance(self, partitions: usize) -> f64 {
        let one = 1.0 / partitions as f64;
        if self.has(MURMUR2 | CRC32) {
            one
        } else if self.has(EITHER) {
            one * (2.0 - one)
        } else {
            1.0
        }
    }
}

impl KeyHomes {
    /// Returns another partition that has had the key.
    fn add(&mut self, group: usize, hash: u64, partition: i32) -> Option<i32> {
        if self.0.len() < HOMES_MAX {
            self.0.entry((group, hash)).or_insert(partition);
        }
        self.0.get(&(group, hash)).copied().filter(|home| *home != partition)
    }
}

impl Task {
    /// Fails if the key of a record that an input has just passed on may have missed its state or its partners. The
    /// error aborts the transaction with that record's results.
    pub(super) fn check_placement(&mut self, input: usize, key: &[u8], cx: &mut Context<'_>) -> Result<()> {
        let Shared { graph, layout, .. } = cx.shared;
        let own = &mut self.inputs[input];
        let source = graph.source(own.source.expect("only a source has keys"));
        let hashed = &key[..key.len().saturating_sub(source.unpartitioned_bytes)];
        let new_key = own.key_sample.add(hashed, self.id.partition as usize, layout.partitions[own.topic] as usize);
        if std::mem::replace(&mut own.key_sample.is_compared, true) && new_key.is_none() {
            return Ok(());
        }

        let own = &self.inputs[input];
        for group in &own.key_sample.groups {
            let topics = &graph.co_partitioned[*group];
            let cause = match new_key.and_then(|hash| cx.out.key_homes.add(*group, hash, self.id.partition)) {
                Some(other) => format!("is also in partition {other}"),
                None if self.has_two_partitioners(topics) => "shows a second partitioner".to_owned(),
                None => continue,
            };

            let names: Vec<_> = topics.iter().map(|topic| &*layout.names[*topic]).collect();
            let offset = cx.origin.map_or(-1, |(_, record)| record.offset);
            let problem = format!(
                "the key at offset {offset} of {} {cause}, so equal keys of {} would miss each other",
                own.partition,
                names.join(" and ")
            );
            cx.out.misplaced_input = Some(MisplacedInput { task: self.id, input });
            return Err(Error::diagnosed(Fault::KeysMisplaced, Remedy::Reset, problem));
        }
        Ok(())
    }

    /// Adds a misplaced key to its next commit. Returns false if another task has had it, or it cannot commit yet.
    pub fn maybe_mark_misplaced(&mut self, misplaced: MisplacedInput) -> bool {
        if misplaced.task != self.id || self.inputs.iter().any(|input| input.position.is_none()) {
            return false;
        }
        let Some(input) = self.inputs.get_mut(misplaced.input) else { return false };

        input.key_sample.placement.0 |= MISPLACED;
        self.is_dirty = true;
        true
    }

    /// Fails if a misplaced key has stopped it in an earlier run.
    pub(super) fn check_committed_placements(&self) -> Result<()> {
        for input in &self.inputs {
            if input.key_sample.is_checked() && input.key_sample.placement.has(MISPLACED) {
                let problem = format!(
                    "a key of {} has shown a second partitioner, so equal keys would miss each other",
                    input.partition
                );
                return Err(Error::diagnosed(Fault::KeysMisplaced, Remedy::Reset, problem));
            }
        }
        Ok(())
    }

    fn has_two_partitioners(&self, topics: &BTreeSet<TopicId>) -> bool {
        let mut common = MURMUR2 | CRC32;
        let mut is_proven = false;
        for input in self.inputs.iter().filter(|input| topics.contains(&input.topic)) {
            common &= input.key_sample.placement.0;
            is_proven |= input.key_sample.placement.has(PROVEN);
        }
        is_proven && common == 0
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::{Builder, RawRecord, Settings, Stream, TestDriver};

    type Partitioner = fn(&[u8]) -> usize;
    type Application = fn(Stream<i64, i64>, Stream<i64, i64>);

    const JAVA: Partitioner = |key| partition_of_key(key, 4);
    const LIBRDKAFKA: Partitioner = |key| crc32fast::hash(key) as usize % 4;
    const CUSTOM: Partitioner = |key| usize::from(key[7]) % 4;

    const JOIN: Application = |left, right| _ = right.join_table("join", &left.group_by_key().count("n"), |_, n| n);
    const REKEYED: Application =
        |left, right| _ = right.join_table("join", &left.group_by(|key, _| *key).count("n"), |_, n| n);
    const REPARTITIONED: Application = |left, right| JOIN(left, right.repartition("placed", None));
    const FILTERED: Application = |left, right| JOIN(left, right.filter(|_, _| false));
    const MERGE: Application = |left, right| left.merge(&right).to("out");

    /// Whether an application stops at some runs of keys, each in the input `left` or `right`.
    fn stops(application: Application, checks_keys: bool, runs: &[(&str, Partitioner, Range<i64>)]) -> bool {
        let builder = Builder::new();
        application(builder.stream("left"), builder.stream("right"));
        let keys = [("application.id".into(), "app".into()), ("check.keys".into(), checks_keys.to_string())];
        let settings = Settings::parse(&keys.into()).unwrap();
        let mut driver = TestDriver::with_partitions(&builder.build().unwrap(), settings, |_| 4).unwrap();

        for (topic, place, keys) in runs {
            for key in keys.clone().map(i64::to_be_bytes) {
                let bytes = Some(key.to_vec().into());
                let record = RawRecord { key: bytes.clone(), value: bytes, ..RawRecord::default() };
                driver.append(topic, Some(place(&key) as i32), record).unwrap();
                if let Err(error) = driver.run() {
                    assert_eq!(error.fault(), Some(Fault::KeysMisplaced), "{error}");
                    return true;
                }
            }
        }
        false
    }

    #[test]
    fn only_keys_that_would_miss_each_other_in_a_store_stop_an_application() {
        for (case, (application, left, right, expected)) in [
            (JOIN, JAVA, LIBRDKAFKA, true),
            (JOIN, LIBRDKAFKA, JAVA, true),
            (JOIN, JAVA, CUSTOM, true),
            (JOIN, JAVA, JAVA, false),
            (JOIN, LIBRDKAFKA, LIBRDKAFKA, false),
            (JOIN, CUSTOM, CUSTOM, false),
            (REKEYED, LIBRDKAFKA, LIBRDKAFKA, true),
            (REKEYED, LIBRDKAFKA, JAVA, false),
            (REPARTITIONED, JAVA, LIBRDKAFKA, false),
            (FILTERED, JAVA, LIBRDKAFKA, false),
            (MERGE, JAVA, LIBRDKAFKA, false),
        ]
        .into_iter()
        .enumerate()
        {
            for keys in [0..6, 0..400] {
                let runs = [("left", left, keys.clone()), ("right", right, keys)];
                assert_eq!(stops(application, true, &runs), expected, "case {case}");
                assert!(!stops(application, false, &runs), "case {case}");
            }
        }
    }

    #[test]
    fn a_topic_that_changes_its_partitioner_stops_its_aggregation() {
        assert!(stops(JOIN, true, &[("left", LIBRDKAFKA, 0..400), ("left", JAVA, 395..400)]));
    }
}
