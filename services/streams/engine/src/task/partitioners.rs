//! Stops an application whose inputs have equal keys in different partitions, so that they would miss each other in a
//! store.
//!
//! Streams and Java's producer hash keys with murmur2, and librdkafka by default with CRC-32. Any partitioner works if
//! all topics that reach a store have it, so a key outside its murmur2 partition is no error by itself.
//!
//! Each input partition commits a [`Placement`], which covers every key that it has had: it lists them until they are
//! too many to fit those partitioners by chance. Its partitioner is then *proven*, as that of a repartition is from the
//! start. The placements of the topics that reach a store conflict in two cases:
//! * They list a key in two partitions.
//! * One is proven, and no single partitioner explains them all.
//!
//! A member compares those of its own tasks at each change, and those of other members before it commits.
//!
//! Deliberately absent: more than the first keys of another partitioner. To keep them all is to repartition.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::partition_of_key;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::Task;
use crate::context::{Context, Shared};
use crate::topology::{TopicId, TopicRole};
use crate::{Error, Fault, Remedy, Result};

/// The bits of a [`Placement`].
const MURMUR2: u8 = 1;
const CRC32: u8 = 2;
/// Each key is placed by one of the two, though perhaps not all by the same.
const EITHER: u8 = 4;
const PROVEN: u8 = 8;

/// A partitioner is proven if another one would place the same keys alike with at most this probability.
const CHANCE_MAX: f64 = 1.0 / 65_536.0;
/// The keys that a topic's partitions list together, since all offsets of a commit must fit one batch.
const TOPIC_KEYS: usize = 1024;
/// The bounds of each partition's share. The proof of `EITHER` takes 39 keys in two partitions, and 8 in eight.
const KEYS_MIN: usize = 8;
const KEYS_MAX: usize = 40;
/// The bits of a key's hash that are kept.
const HASH_MASK: u64 = (1 << 48) - 1;

/// What the keys of an input partition show about their partitioner. Checkpoints store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The partitioners that explain all keys so far, and whether that is proven.
    bits: u8,
    /// The hashes of its first keys. Empty once it is proven.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub keys: BTreeSet<u64>,
}

/// The placements that a thread knows, merged for each set in `Graph::co_partitioned`.
#[derive(Default)]
pub(crate) struct KeyHomes(BTreeMap<usize, Homes>);

struct Homes {
    /// The partitioners that explain all placements.
    common: u8,
    is_proven: bool,
    /// By the hash of a key.
    partitions: BTreeMap<u64, i32>,
}

impl Placement {
    /// That of a topic without keys so far. `None` if its keys are not checked.
    pub(super) fn of(shared: Shared<'_>, topic: TopicId) -> Option<Self> {
        is_checked(shared, topic).then(|| Self { bits: MURMUR2 | CRC32 | EITHER, keys: BTreeSet::new() })
    }

    /// Returns whether the key has changed it.
    fn add(&mut self, key: &[u8], partition: usize, partitions: usize) -> bool {
        let before = self.bits;
        self.narrow(key, partition, partitions);

        let has_space = || self.keys.len() < (TOPIC_KEYS / partitions).clamp(KEYS_MIN, KEYS_MAX);
        if self.has(PROVEN) || !has_space() || !self.keys.insert(xxh3_64(key) & HASH_MASK) {
            return self.bits != before;
        }

        if std::iter::repeat_n(self.chance(partitions), self.keys.len()).product::<f64>() <= CHANCE_MAX {
            self.bits |= PROVEN;
            self.keys.clear();
        }
        true
    }

    /// Whether it has any of these bits.
    fn has(&self, bits: u8) -> bool {
        self.bits & bits != 0
    }

    /// Rules out the partitioners that put a key elsewhere. The usual case needs one hash.
    fn narrow(&mut self, key: &[u8], partition: usize, partitions: usize) {
        let fits_murmur2 = || partition_of_key(key, partitions) == partition;
        let fits_crc32 = || crc32fast::hash(key) as usize % partitions == partition;

        if self.has(MURMUR2) && !fits_murmur2() {
            self.bits &= !MURMUR2;
        }
        if self.has(CRC32) && !fits_crc32() {
            self.bits &= !CRC32;
        }
        if !self.has(MURMUR2 | CRC32) && self.has(EITHER) && !fits_murmur2() && !fits_crc32() {
            self.bits &= !EITHER;
        }
    }

    /// The probability that a key of an unrelated partitioner fits it.
    fn chance(&self, partitions: usize) -> f64 {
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
    /// Fails if a partition's placement conflicts with an earlier one. `offset` is that of the key that has changed it.
    pub fn add(
        &mut self,
        shared: Shared<'_>,
        (topic, partition): (TopicId, i32),
        placement: &Placement,
        offset: Option<i64>,
    ) -> Result<()> {
        let Shared { graph, layout, .. } = shared;
        if !is_checked(shared, topic) {
            return Ok(());
        }

        for (group, topics) in graph.co_partitioned.iter().enumerate().filter(|(_, topics)| topics.contains(&topic)) {
            let has_repartition = topics.iter().any(|topic| graph.topics[*topic].role != TopicRole::External);
            let homes = self.0.entry(group).or_insert_with(|| Homes::new(has_repartition));
            let Some(conflict) = homes.add(partition, placement) else { continue };

            let key = offset.map_or_else(|| "a key".to_owned(), |offset| format!("the key at offset {offset}"));
            let names: Vec<_> = topics.iter().map(|topic| &*layout.names[*topic]).collect();
            let problem = format!(
                "{key} of {} {conflict}, so equal keys of {} would miss each other",
                layout.partition(topic, partition),
                names.join(" and ")
            );
            return Err(Error::diagnosed(Fault::KeysMisplaced, Remedy::Reset, problem));
        }
        Ok(())
    }
}

impl Homes {
    fn new(has_repartition: bool) -> Self {
        let common = if has_repartition { MURMUR2 } else { MURMUR2 | CRC32 };
        Self { common, is_proven: has_repartition, partitions: BTreeMap::new() }
    }

    /// Describes the conflict, if there is one.
    fn add(&mut self, partition: i32, placement: &Placement) -> Option<String> {
        for key in &placement.keys {
            let home = *self.partitions.entry(*key).or_insert(partition);
            if home != partition {
                return Some(format!("is also in partition {home}"));
            }
        }

        self.common &= placement.bits;
        self.is_proven |= placement.has(PROVEN);
        (self.is_proven && self.common == 0).then(|| "shows a second partitioner".to_owned())
    }
}

impl Task {
    /// Fails if the key of a record that an input has just passed on may have missed its state or its partners. The
    /// error aborts the transaction with that record's results.
    pub(super) fn check_placement(&mut self, input: usize, key: &[u8], cx: &mut Context<'_>) -> Result<()> {
        let Shared { graph, layout, .. } = cx.shared;
        let input = &mut self.inputs[input];
        let Some(placement) = &mut input.placement else { return Ok(()) };

        let source = graph.source(input.source.expect("only a source has keys"));
        let hashed = &key[..key.len().saturating_sub(source.unpartitioned_bytes)];
        if !placement.add(hashed, self.id.partition as usize, layout.partitions[input.topic] as usize) {
            return Ok(());
        }

        self.are_placements_compared = false;
        let offset = cx.origin.map(|(_, record)| record.offset);
        cx.out.key_homes.add(cx.shared, (input.topic, self.id.partition), placement, offset)
    }

    /// Whether it has placements that are new since its start or the last call, to be compared with those of its peers.
    pub fn take_new_placements(&mut self) -> bool {
        let are_compared = std::mem::replace(&mut self.are_placements_compared, true);
        !are_compared && self.inputs.iter().any(|input| input.placement.is_some())
    }
}

fn is_checked(Shared { graph, layout, settings, .. }: Shared<'_>, topic: TopicId) -> bool {
    settings.checks_keys
        && !graph.trusts_placement
        && graph.topics[topic].role == TopicRole::External
        && layout.partitions[topic] > 1
        && graph.co_partitioned.iter().any(|topics| topics.contains(&topic))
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

    /// The committed placement of each partition that has had these keys.
    fn committed(keys: Range<i64>, place: Partitioner, partitions: usize) -> Vec<Placement> {
        let mut placements = vec![Placement { bits: MURMUR2 | CRC32 | EITHER, keys: BTreeSet::new() }; partitions];
        for key in keys.map(i64::to_be_bytes) {
            placements[place(&key)].add(&key, place(&key), partitions);
        }
        serde_json::from_str(&serde_json::to_string(&placements).unwrap()).unwrap()
    }

    #[test]
    fn committed_placements_conflict_with_any_of_their_keys_in_another_partition() {
        // However many keys the two known partitioners have placed, and the first ones of another.
        for (place, counts) in [(JAVA, 1..120), (LIBRDKAFKA, 1..120), (CUSTOM, 1..60)] {
            for count in counts {
                let earlier = committed(0..count, place, 4);
                for key in 0..count {
                    let mut homes = Homes::new(false);
                    for (partition, placement) in (0..).zip(&earlier) {
                        assert_eq!(homes.add(partition, placement), None, "{count} keys");
                    }

                    let key = key.to_be_bytes();
                    let elsewhere = (place(&key) + 1) % 4;
                    let mut placement = earlier[elsewhere].clone();
                    placement.add(&key, elsewhere, 4);
                    assert!(homes.add(elsewhere as i32, &placement).is_some(), "{key:?} of {count} keys");
                }
            }
        }
    }
}
