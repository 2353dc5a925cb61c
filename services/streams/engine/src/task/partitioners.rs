//! Fails a record whose key is misplaced, so that it would miss an equal key in a store.
//!
//! Streams and Java's producer hash keys with murmur2, librdkafka by default with CRC-32, and Sarama with FNV-1a. Any
//! partitioner works if all topics that reach a store have it, so a key outside its murmur2 partition is no error by
//! itself.
//!
//! Each input partition commits a [`Placement`], which covers every key that it has had: it lists them until they are
//! too many to fit those partitioners by chance. Its partitioner is then *proven*, as that of a repartition is from the
//! start. The placements of the topics that reach a store conflict in two cases:
//! * They list a key in two partitions.
//! * One is proven, and no single partitioner explains them all.
//!
//! librdkafka places the empty key at random. It shows no partitioner, and stays listed for good.
//!
//! A record that would cause a conflict fails, and leaves its placement unchanged. If two partitioners were mixed before
//! the proof, no single record is at fault and the application stops.
//!
//! A member compares the placements of its own tasks at each change, and those of other members before it commits.
//!
//! Deliberately absent: more than the first keys of another partitioner. To keep them all is to repartition.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use highwater_client_machine::{Partitioner, partition_of_key};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::Task;
use super::input::Input;
use crate::context::{Context, Shared};
use crate::topology::{TopicId, TopicRole};
use crate::{Bug, Error, ErrorKind, Fault, Remedy, Result};

// The bits of a `Placement`. Each of the first six is an *explanation* of all its keys: one partitioner, or a mix of two.
const MURMUR2: u8 = 1;
const CRC32: u8 = 2;
const FNV1A: u8 = 32;
const MURMUR2_OR_CRC32: u8 = 4;
const MURMUR2_OR_FNV1A: u8 = 64;
const CRC32_OR_FNV1A: u8 = 128;
const PROVEN: u8 = 8;
/// The partition has had the empty key.
const EMPTY_KEY: u8 = 16;

const SINGLE: u8 = MURMUR2 | CRC32 | FNV1A;
const MIXED: u8 = MURMUR2_OR_CRC32 | MURMUR2_OR_FNV1A | CRC32_OR_FNV1A;
/// The clients' default partitioners, each with the explanations that include it.
const KNOWN: [(Partitioner, u8); 3] = [
    (Partitioner::Murmur2, MURMUR2 | MURMUR2_OR_CRC32 | MURMUR2_OR_FNV1A),
    (Partitioner::Consistent, CRC32 | MURMUR2_OR_CRC32 | CRC32_OR_FNV1A),
    (Partitioner::Fnv1a, FNV1A | MURMUR2_OR_FNV1A | CRC32_OR_FNV1A),
];

/// A partitioner is proven if another one would place the same keys alike with at most this probability.
const CHANCE_MAX: f64 = 1.0 / 65_536.0;
/// The keys that a topic's partitions list together, since all offsets of a commit must fit one batch.
const TOPIC_KEYS: usize = 1024;
/// The bounds of each partition's share. The proof of a mix takes 39 keys in two partitions, and 8 in eight.
const KEYS_MIN: usize = 8;
const KEYS_MAX: usize = 40;
/// The bits of a key's hash that are kept.
const HASH_MASK: u64 = (1 << 48) - 1;

/// What the keys of an input partition show about their partitioner. Checkpoints store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The explanations that fit all keys so far, and whether they are proven.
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

enum Conflict {
    /// A key is also in this partition.
    KeyElsewhere(i32),
    SecondPartitioner,
}

impl Placement {
    /// That of a topic without keys so far. `None` if its keys are not checked.
    pub(super) fn of(shared: Shared<'_>, topic: TopicId) -> Option<Self> {
        is_checked(shared, topic).then(|| Self { bits: SINGLE | MIXED, keys: BTreeSet::new() })
    }

    /// What it becomes with a key. `None` if that changes nothing, which is the usual case.
    fn with_key(&self, key: &[u8], partition: usize, partitions: usize) -> Option<Self> {
        let bits = if key.is_empty() { self.bits | EMPTY_KEY } else { self.narrowed(key, partition, partitions) };

        let has_space = || self.keys.len() < (TOPIC_KEYS / partitions).clamp(KEYS_MIN, KEYS_MAX);
        let is_listed = !self.has(PROVEN) && !key.is_empty() && has_space();
        let Some(hash) = is_listed.then(|| hash_of(key)).filter(|hash| !self.keys.contains(hash)) else {
            return (bits != self.bits).then(|| Self { bits, keys: self.keys.clone() });
        };

        let mut next = Self { bits, keys: self.keys.clone() };
        next.keys.insert(hash);
        if std::iter::repeat_n(next.chance(partitions), next.keys.len()).product::<f64>() <= CHANCE_MAX {
            // A mix explains nothing any more, and would cost a second hash for each key.
            next.bits = next.bits & !MIXED | PROVEN;
            next.keys.clear();
        }
        Some(next)
    }

    /// The hashes of the keys that it lists.
    fn listed(&self) -> impl Iterator<Item = u64> {
        self.keys.iter().copied().chain(self.has(EMPTY_KEY).then(|| hash_of(&[])))
    }

    /// Whether it has any of these bits.
    fn has(&self, bits: u8) -> bool {
        self.bits & bits != 0
    }

    /// Its bits without the explanations that put a key elsewhere. The usual case needs one hash.
    fn narrowed(&self, key: &[u8], partition: usize, partitions: usize) -> u8 {
        let mut refuted = self.bits & (SINGLE | MIXED);
        for (partitioner, explanations) in KNOWN {
            if refuted & explanations != 0 && partitioner.partition(Some(key), partitions) == Some(partition) {
                refuted &= !explanations;
            }
        }
        self.bits & !refuted
    }

    /// The probability that a key of an unrelated partitioner fits it.
    fn chance(&self, partitions: usize) -> f64 {
        let one = 1.0 / partitions as f64;
        if self.has(SINGLE) {
            one
        } else if self.has(MIXED) {
            one * (2.0 - one)
        } else {
            1.0
        }
    }
}

impl KeyHomes {
    /// Adds a committed placement. Fails if it conflicts with an earlier one.
    pub fn add(&mut self, shared: Shared<'_>, (topic, partition): (TopicId, i32), placement: &Placement) -> Result<()> {
        if !is_checked(shared, topic) {
            return Ok(());
        }

        for group in groups_of(shared, topic) {
            let homes = self.homes(shared, group, topic);
            if let Some(conflict) = homes.conflict(partition, placement) {
                let key = format!("a key of {}", shared.layout.partition(topic, partition));
                return Err(conflict.error(shared, group, &key));
            }
            homes.add(partition, placement);
        }
        Ok(())
    }

    /// Fails if a key that changes a partition's placement from `before` to `after` causes a conflict.
    fn check(
        &mut self,
        shared: Shared<'_>,
        (topic, partition): (TopicId, i32),
        before: &Placement,
        after: &Placement,
    ) -> Result<()> {
        for group in groups_of(shared, topic) {
            let homes = self.homes(shared, group, topic);
            let Some(conflict) = homes.conflict(partition, after) else { continue };

            // Another task has taken a key before the member knew this placement. The commit finds that, and rolls back.
            let is_older = homes.conflict(partition, before).is_some();
            if is_older && shared.graph.checkpoint_log.is_some() {
                continue;
            }

            let was_mixed = is_older || matches!(conflict, Conflict::SecondPartitioner) && !before.has(homes.common);
            let error = conflict.error(shared, group, "its key");
            return Err(if was_mixed { error } else { error.with_kind(ErrorKind::Record) });
        }
        Ok(())
    }

    fn homes(&mut self, Shared { graph, layout, .. }: Shared<'_>, group: usize, topic: TopicId) -> &mut Homes {
        self.0.entry(group).or_insert_with(|| {
            let topics = &graph.co_partitioned[group];
            let has_repartition = topics.iter().any(|topic| graph.topics[*topic].role != TopicRole::External);
            if has_repartition { Homes::of_repartition(layout.partitions[topic] as usize) } else { Homes::new() }
        })
    }
}

impl Homes {
    fn new() -> Self {
        Self { common: SINGLE, is_proven: false, partitions: BTreeMap::new() }
    }

    fn of_repartition(partitions: usize) -> Self {
        let empty_key = (hash_of(&[]), partition_of_key(&[], partitions) as i32);
        Self { common: MURMUR2, is_proven: true, partitions: [empty_key].into() }
    }

    fn conflict(&self, partition: i32, placement: &Placement) -> Option<Conflict> {
        let mut homes = placement.listed().filter_map(|key| self.partitions.get(&key).copied());
        if let Some(home) = homes.find(|home| *home != partition) {
            return Some(Conflict::KeyElsewhere(home));
        }

        let is_proven = self.is_proven || placement.has(PROVEN);
        (is_proven && !placement.has(self.common)).then_some(Conflict::SecondPartitioner)
    }

    fn add(&mut self, partition: i32, placement: &Placement) {
        for key in placement.listed() {
            self.partitions.entry(key).or_insert(partition);
        }
        self.common &= placement.bits;
        self.is_proven |= placement.has(PROVEN);
    }
}

impl Conflict {
    fn error(&self, Shared { graph, layout, .. }: Shared<'_>, group: usize, key: &str) -> Error {
        let names: Vec<_> = graph.co_partitioned[group].iter().map(|topic| &*layout.names[*topic]).collect();
        let problem = format!("{key} {self}, so equal keys of {} would miss each other", names.join(" and "));
        Error::diagnosed(Fault::KeysMisplaced, Remedy::Reset, problem)
    }
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::KeyElsewhere(home) => write!(f, "is also in partition {home}"),
            Self::SecondPartitioner => f.write_str("shows a second partitioner"),
        }
    }
}

impl Input {
    /// Fails if the key of a record that was just passed on may have missed its state or its partners. Otherwise returns
    /// the new placement, if the key changes it.
    #[inline]
    pub(super) fn check_key(&self, key: Option<&[u8]>, cx: &mut Context<'_>) -> Result<Option<Placement>> {
        let Some((before, key)) = self.placement.as_ref().zip(key).filter(|_| !cx.is_filtered) else { return Ok(None) };

        let Shared { graph, layout, .. } = cx.shared;
        let source = graph.source(self.source.expect("only a source has keys"));
        let hashed = &key[..key.len().saturating_sub(source.unpartitioned_bytes)];
        let Some(after) = before.with_key(hashed, cx.partition as usize, layout.partitions[self.topic] as usize) else {
            return Ok(None);
        };

        cx.out.key_homes.check(cx.shared, (self.topic, cx.partition), before, &after)?;
        Ok(Some(after))
    }
}

impl Task {
    /// Keeps the placement from [`Input::check_key`], once its record has succeeded.
    pub(super) fn keep_placement(&mut self, input: usize, placement: Placement, cx: &mut Context<'_>) {
        let input = &mut self.inputs[input];
        for group in groups_of(cx.shared, input.topic) {
            cx.out.key_homes.homes(cx.shared, group, input.topic).add(cx.partition, &placement);
        }

        input.placement = Some(placement);
        self.are_placements_compared = false;
    }

    /// Whether it has placements that are new since its start or the last call, to be compared with those of its peers.
    pub fn take_new_placements(&mut self) -> bool {
        let are_compared = std::mem::replace(&mut self.are_placements_compared, true);
        !are_compared && self.inputs.iter().any(|input| input.placement.is_some())
    }
}

fn hash_of(key: &[u8]) -> u64 {
    xxh3_64(key) & HASH_MASK
}

/// The indexes of the sets in `Graph::co_partitioned` that have a topic.
fn groups_of(shared: Shared<'_>, topic: TopicId) -> impl Iterator<Item = usize> {
    let groups = shared.graph.co_partitioned.iter().enumerate();
    groups.filter(move |(_, topics)| topics.contains(&topic)).map(|(group, _)| group)
}

fn is_checked(Shared { graph, layout, settings, .. }: Shared<'_>, topic: TopicId) -> bool {
    settings.checks_keys
        && !settings.has(Bug::UncheckedKeys)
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

    type Place = fn(&[u8]) -> usize;
    type Application = fn(Stream<i64, i64>, Stream<i64, i64>);

    const JAVA: Place = |key| partition_of_key(key, 4);
    const LIBRDKAFKA: Place = |key| crc32fast::hash(key) as usize % 4;
    const SARAMA: Place = |key| Partitioner::Fnv1a.partition(Some(key), 4).unwrap();
    const CUSTOM: Place = |key| usize::from(key[7]) % 4;

    const JOIN: Application = |left, right| _ = right.join_table("join", &left.group_by_key().count("n"), |_, n| n);
    const REKEYED: Application =
        |left, right| _ = right.join_table("join", &left.group_by(|key, _| *key).count("n"), |_, n| n);
    const REPARTITIONED: Application = |left, right| JOIN(left, right.repartition("placed", None));
    const FILTERED: Application = |left, right| JOIN(left, right.filter(|_, _| false));
    const MERGE: Application = |left, right| left.merge(&right).to("out");

    /// Whether an application stops at some runs of keys, each in the input `left` or `right`.
    fn stops(application: Application, checks_keys: bool, runs: &[(&str, Place, Range<i64>)]) -> bool {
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
            (JOIN, SARAMA, JAVA, true),
            (JOIN, SARAMA, SARAMA, false),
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
        for (first, second) in [(LIBRDKAFKA, JAVA), (SARAMA, JAVA), (SARAMA, LIBRDKAFKA), (JAVA, SARAMA)] {
            assert!(stops(JOIN, true, &[("left", first, 0..400), ("left", second, 395..400)]));
        }
    }

    #[test]
    fn two_default_partitioners_stop_an_aggregation_before_any_key_is_repeated() {
        for pair in [[JAVA, LIBRDKAFKA], [JAVA, SARAMA], [LIBRDKAFKA, SARAMA]] {
            let runs: Vec<_> = (0..200).map(|key| ("left", pair[key as usize / 4 % 2], key..key + 1)).collect();
            assert!(stops(JOIN, true, &runs));
        }
    }

    /// The committed placement of each partition that has had these keys.
    fn committed(keys: Range<i64>, place: Place, partitions: usize) -> Vec<Placement> {
        let mut placements = vec![Placement { bits: SINGLE | MIXED, keys: BTreeSet::new() }; partitions];
        for key in keys.map(i64::to_be_bytes) {
            let placement = &mut placements[place(&key)];
            if let Some(next) = placement.with_key(&key, place(&key), partitions) {
                *placement = next;
            }
        }
        serde_json::from_str(&serde_json::to_string(&placements).unwrap()).unwrap()
    }

    #[test]
    fn committed_placements_conflict_with_any_of_their_keys_in_another_partition() {
        // However many keys a known partitioner has placed, and the first ones of another.
        for (place, counts) in [(JAVA, 1..120), (LIBRDKAFKA, 1..120), (SARAMA, 1..120), (CUSTOM, 1..60)] {
            for count in counts {
                let earlier = committed(0..count, place, 4);
                for key in 0..count {
                    let mut homes = Homes::new();
                    for (partition, placement) in (0..).zip(&earlier) {
                        assert!(homes.conflict(partition, placement).is_none(), "{count} keys");
                        homes.add(partition, placement);
                    }

                    let key = key.to_be_bytes();
                    let elsewhere = (place(&key) + 1) % 4;
                    let placement = earlier[elsewhere].with_key(&key, elsewhere, 4).unwrap();
                    assert!(homes.conflict(elsewhere as i32, &placement).is_some(), "{key:?} of {count} keys");
                }
            }
        }
    }
}
