//! Fails a record whose key is misplaced, so that it would miss an equal key in a store.
//!
//! Streams and Java's producer hash keys with murmur2, librdkafka by default with CRC-32, and Sarama with FNV-1a. Any
//! placement works in which each key has one partition, so a key outside its murmur2 partition is no error by itself.
//!
//! The hash of each key is written to the checkpoint log, and a record fails if its key is there with another partition.
//! That ends once one of those partitioners explains too many keys to be chance. It is then *proven*, as that of a
//! repartition is from the start, and a record fails unless it fits. No other partitioner is ever proven, so its keys
//! are logged up to a limit.
//!
//! librdkafka places the empty key at random. It shows no partitioner, and is always logged.
//!
//! A member compares the keys of its own tasks at each record, and those of other members before it commits.

mod homes;

use highwater_client_machine::Partitioner;
use serde::{Deserialize, Serialize};

pub(crate) use self::homes::KeyHomes;
use super::Task;
use super::input::Input;
use crate::context::{Context, Shared};
use crate::topology::{TopicId, TopicRole};
use crate::{Bug, Result};

// The bits of a `Placement`.
const MURMUR2: u8 = 1;
const CRC32: u8 = 2;
const FNV1A: u8 = 32;
const PROVEN: u8 = 8;

const ALL_KNOWN: u8 = MURMUR2 | CRC32 | FNV1A;
/// The clients' default partitioners.
const KNOWN: [(Partitioner, u8); 3] =
    [(Partitioner::Murmur2, MURMUR2), (Partitioner::Consistent, CRC32), (Partitioner::Fnv1a, FNV1A)];

/// What the keys of an input partition show about their partitioner. Checkpoints store it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    /// The partitioners that fit all keys so far, and whether they are proven.
    bits: u8,
}

/// What a key adds to the knowledge about its partition.
#[derive(Debug)]
pub(super) struct NewKey {
    placement: Placement,
    /// Its hash, if that is yet to be logged.
    hash: Option<u64>,
}

impl Placement {
    /// That of a topic without keys so far. `None` if its keys are not checked.
    pub(super) fn of(shared: Shared<'_>, topic: TopicId) -> Option<Self> {
        is_checked(shared, topic).then_some(Self { bits: ALL_KNOWN })
    }

    /// The same without the partitioners that put a key elsewhere. The usual case needs one hash.
    #[inline]
    fn with_key(mut self, key: &[u8], partition: usize, partitions: usize) -> Self {
        for (partitioner, bit) in KNOWN {
            if self.has(bit) && !key.is_empty() && partitioner.partition(Some(key), partitions) != Some(partition) {
                self.bits &= !bit;
            }
        }
        self
    }

    /// Whether it has any of these bits.
    fn has(self, bits: u8) -> bool {
        self.bits & bits != 0
    }
}

impl Input {
    /// Fails if the key of a record that was just passed on may have missed its state or its partners. Otherwise returns
    /// what is new about the key, if anything is.
    #[inline]
    pub(super) fn check_key(&self, key: Option<&[u8]>, cx: &mut Context<'_>) -> Result<Option<NewKey>> {
        let Some((before, key)) = self.placement.zip(key).filter(|_| !cx.is_filtered) else { return Ok(None) };

        let Shared { graph, layout, .. } = cx.shared;
        let source = graph.source(self.source.expect("only a source has keys"));
        let hashed = &key[..key.len().saturating_sub(source.unpartitioned_bytes)];
        let after = before.with_key(hashed, cx.partition as usize, layout.partitions[self.topic] as usize);
        if after == before && after.has(PROVEN) && !hashed.is_empty() {
            return Ok(None);
        }

        cx.out.key_homes.check(cx.shared, (self.topic, cx.partition), hashed, before, after)
    }
}

impl Task {
    /// Keeps the finding of [`Input::check_key`], once its record has succeeded.
    pub(super) fn keep_key(&mut self, input: usize, key: &NewKey, cx: &mut Context<'_>) {
        let input = &mut self.inputs[input];
        cx.out.key_homes.keep(cx.shared, (input.topic, cx.partition), key);
        input.placement = Some(key.placement);
        self.are_placements_compared = false;
    }

    /// Whether it has placements or keys that are new since its start or the last call, to be compared with its peers'.
    pub fn take_new_placements(&mut self) -> bool {
        let are_compared = std::mem::replace(&mut self.are_placements_compared, true);
        !are_compared && self.inputs.iter().any(|input| input.placement.is_some())
    }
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

    use highwater_client_machine::partition_of_key;

    use super::*;
    use crate::{Builder, Fault, RawRecord, Settings, Stream, TestDriver};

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

    /// Regression: only the first keys of a custom partitioner were kept.
    #[test]
    fn any_key_of_a_custom_partitioner_stops_an_application_in_a_second_partition() {
        let moved: Place = |key| (CUSTOM(key) + 1) % 4;
        for topic in ["left", "right"] {
            assert!(stops(JOIN, true, &[("left", CUSTOM, 0..2_000), (topic, moved, 1_500..1_501)]));
            assert!(!stops(JOIN, true, &[("left", CUSTOM, 0..2_000), (topic, CUSTOM, 1_500..2_500)]));
        }
        assert!(stops(JOIN, true, &[("right", moved, 1_500..1_501), ("left", CUSTOM, 0..2_000)]));
    }

    /// Regression: for a run of 256 such keys, FNV-1a agrees with `CUSTOM` in some partitions, and was taken as proven.
    #[test]
    fn a_custom_partitioner_is_not_taken_for_a_known_one() {
        for first in (0..8).map(|run| run * 256) {
            assert!(!stops(JOIN, true, &[("left", CUSTOM, first..first + 600)]), "from {first}");
        }
    }

    #[test]
    fn partitioners_that_are_mixed_from_the_start_stop_an_aggregation_only_at_a_key_in_two_partitions() {
        for pair in [[JAVA, LIBRDKAFKA], [JAVA, SARAMA], [LIBRDKAFKA, SARAMA]] {
            let mut runs: Vec<_> = (0..200).map(|key| ("left", pair[key as usize / 4 % 2], key..key + 1)).collect();
            assert!(!stops(JOIN, true, &runs));

            runs.push(("left", pair[0], 190..200));
            assert!(stops(JOIN, true, &runs));
        }
    }

    #[test]
    fn a_proven_partitioner_rejects_another_at_a_new_key() {
        for (first, keys) in [(JAVA, 50), (LIBRDKAFKA, 50), (SARAMA, 1_100)] {
            assert!(stops(JOIN, true, &[("left", first, 0..keys), ("right", CUSTOM, 5_000..5_020)]));
        }
    }
}
