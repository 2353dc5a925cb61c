//! The partitions in which a thread knows keys to be, from its own tasks and from the checkpoint log.
//!
//! Invariants, for the committed records of the topics that reach one store:
//! * Each key is in the log, or fits a proven partitioner.
//! * If one placement is proven, one partitioner explains them all.

use std::collections::BTreeMap;

use highwater_client_machine::partition_of_key;
use xxhash_rust::xxh3::xxh3_64;

use super::{ALL_KNOWN, FNV1A, MURMUR2, NewKey, PROVEN, Placement, is_checked};
use crate::context::Shared;
use crate::topology::{TopicId, TopicRole};
use crate::{Error, ErrorKind, Fault, Remedy, Result};

/// The distinct keys that prove a partitioner.
const PROOF_KEYS: usize = 32;
/// The same for FNV-1a. It mixes its low bits badly, and so agrees with `id % partitions` for long runs of ids.
const FNV1A_PROOF_KEYS: usize = 1024;
/// The logged keys of a store's topics. Each takes about 20 bytes in every thread.
const KEYS_MAX: usize = 2_000_000;

/// A partition of an input.
type Place = (TopicId, i32);

/// The placements and the keys that a thread knows.
#[derive(Default)]
pub(crate) struct KeyHomes {
    /// By the index of a set in `Graph::co_partitioned`.
    groups: BTreeMap<usize, Homes>,
    /// The hashes that the next commit must write to the log.
    unlogged: BTreeMap<Place, Vec<u64>>,
}

/// What is known about the topics that reach one store.
struct Homes {
    /// The partitioners that explain all placements.
    common: u8,
    is_proven: bool,
    /// The partitions of the keys that it has read from the log, by their hashes.
    logged: BTreeMap<u64, i32>,
    /// The same for the keys of its own tasks that it has yet to read there.
    unconfirmed: BTreeMap<u64, i32>,
}

impl KeyHomes {
    /// Adds a committed placement. Fails if it conflicts with an earlier one.
    pub fn add(&mut self, shared: Shared<'_>, (topic, partition): Place, placement: Placement) -> Result<()> {
        for group in groups_of(shared, topic) {
            let homes = self.homes(shared, group);
            if homes.conflicts_with(placement) {
                let partition = shared.layout.partition(topic, partition);
                return Err(misplaced(shared, group, &format!("a key of {partition} shows a second partitioner")));
            }
            homes.add(placement);
        }
        Ok(())
    }

    /// Adds keys from the log. Returns whether it knew one of them in another partition.
    pub fn add_logged(&mut self, shared: Shared<'_>, (topic, partition): Place, hashes: &[u64]) -> bool {
        let mut has_conflict = false;
        for group in groups_of(shared, topic) {
            let homes = self.homes(shared, group);
            for hash in hashes {
                has_conflict |= homes.unconfirmed.remove(hash).is_some_and(|home| home != partition);
                homes.logged.insert(*hash, partition);
            }
        }
        has_conflict
    }

    /// The hashes of a partition's keys that are new since the last call.
    pub fn take_unlogged(&mut self, place: Place) -> Vec<u64> {
        self.unlogged.remove(&place).unwrap_or_default()
    }

    /// Forgets the work that is rolled back. The keys from the log stay, since they are read only once.
    pub fn roll_back(&mut self) {
        self.unlogged.clear();
        for homes in self.groups.values_mut() {
            homes.unconfirmed.clear();
        }
    }

    /// Forgets all placements, so that only committed ones can be added again.
    pub fn forget_placements(&mut self, shared: Shared<'_>) {
        for (group, homes) in &mut self.groups {
            let Homes { common, is_proven, .. } = Homes::new(shared, *group);
            homes.common = common;
            homes.is_proven = is_proven;
        }
    }

    /// What is new about a key, which changes its partition's placement from `before` to `after`. Fails if it is
    /// misplaced, or exceeds the limit.
    pub(super) fn check(
        &mut self,
        shared: Shared<'_>,
        (topic, partition): Place,
        key: &[u8],
        before: Placement,
        mut after: Placement,
    ) -> Result<Option<NewKey>> {
        let hash = xxh3_64(key);
        let mut is_proven = true;
        let mut is_new = false;
        for group in groups_of(shared, topic) {
            let homes = self.homes(shared, group);
            let home = homes.home_of(hash);
            if let Some(home) = home.filter(|home| *home != partition) {
                let error = misplaced(shared, group, &format!("its key is also in partition {home}"));
                return Err(error.with_kind(ErrorKind::Record));
            }

            // An older conflict is with what another task has taken since the start, and the commit rolls that back.
            if homes.conflicts_with(after) && !homes.conflicts_with(before) {
                let error = misplaced(shared, group, "its key shows a second partitioner");
                return Err(error.with_kind(ErrorKind::Record));
            }

            if home.is_none() && homes.keys() >= KEYS_MAX {
                return Err(too_many_keys(shared, group));
            }
            is_new |= home.is_none();
            is_proven &= homes.proves(after);
        }

        if is_proven {
            after.bits |= PROVEN;
        }
        let hash = (is_new && (key.is_empty() || !after.has(PROVEN))).then_some(hash);
        Ok((after != before || hash.is_some()).then_some(NewKey { placement: after, hash }))
    }

    /// Adds a key of one of the thread's tasks.
    pub(super) fn keep(&mut self, shared: Shared<'_>, (topic, partition): Place, key: &NewKey) {
        for group in groups_of(shared, topic) {
            let homes = self.homes(shared, group);
            homes.add(key.placement);
            if let Some(hash) = key.hash.filter(|hash| homes.home_of(*hash).is_none()) {
                homes.unconfirmed.insert(hash, partition);
            }
        }

        if let Some(hash) = key.hash {
            self.unlogged.entry((topic, partition)).or_default().push(hash);
        }
    }

    fn homes(&mut self, shared: Shared<'_>, group: usize) -> &mut Homes {
        self.groups.entry(group).or_insert_with(|| Homes::new(shared, group))
    }
}

impl Homes {
    fn new(Shared { graph, layout, .. }: Shared<'_>, group: usize) -> Self {
        let mut homes =
            Self { common: ALL_KNOWN, is_proven: false, logged: BTreeMap::new(), unconfirmed: BTreeMap::new() };

        let mut topics = graph.co_partitioned[group].iter();
        if let Some(repartition) = topics.find(|topic| graph.topics[**topic].role != TopicRole::External) {
            let partitions = layout.partitions[*repartition] as usize;
            homes.add(Placement { bits: MURMUR2 | PROVEN });
            homes.logged.insert(xxh3_64(&[]), partition_of_key(&[], partitions) as i32);
        }
        homes
    }

    fn add(&mut self, placement: Placement) {
        self.common &= placement.bits;
        self.is_proven |= placement.has(PROVEN);
    }

    fn conflicts_with(&self, placement: Placement) -> bool {
        (self.is_proven || placement.has(PROVEN)) && !placement.has(self.common)
    }

    /// Whether one partitioner explains a placement and all others, with too many keys to be chance.
    fn proves(&self, placement: Placement) -> bool {
        let needed = match self.common & placement.bits {
            0 => return false,
            FNV1A => FNV1A_PROOF_KEYS,
            _ => PROOF_KEYS,
        };
        self.is_proven || self.keys() >= needed
    }

    fn home_of(&self, hash: u64) -> Option<i32> {
        self.logged.get(&hash).or_else(|| self.unconfirmed.get(&hash)).copied()
    }

    fn keys(&self) -> usize {
        self.logged.len() + self.unconfirmed.len()
    }
}

/// The indexes of the sets in `Graph::co_partitioned` that have a topic, if its keys are checked.
fn groups_of(shared: Shared<'_>, topic: TopicId) -> impl Iterator<Item = usize> {
    let is_checked = is_checked(shared, topic);
    let groups = shared.graph.co_partitioned.iter().enumerate();
    groups.filter(move |(_, topics)| is_checked && topics.contains(&topic)).map(|(group, _)| group)
}

fn misplaced(shared: Shared<'_>, group: usize, cause: &str) -> Error {
    let problem = format!("{cause}, so equal keys of {} would miss each other", names_of(shared, group));
    Error::diagnosed(Fault::KeysMisplaced, Remedy::Reset, problem)
}

fn too_many_keys(shared: Shared<'_>, group: usize) -> Error {
    let problem = format!(
        "no client's default partitioner explains the keys of {}, and more than {KEYS_MAX} cannot be checked one by one",
        names_of(shared, group)
    );
    Error::diagnosed(Fault::KeysMisplaced, Remedy::TrustKeys, problem)
}

fn names_of(Shared { graph, layout, .. }: Shared<'_>, group: usize) -> String {
    let names: Vec<_> = graph.co_partitioned[group].iter().map(|topic| &*layout.names[*topic]).collect();
    names.join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Layout;
    use crate::{Builder, Settings};

    const INPUT: TopicId = 0;
    const CUSTOM: Placement = Placement { bits: 0 };
    const JAVA: Placement = Placement { bits: MURMUR2 };

    /// A thread of an aggregation whose input has two partitions.
    struct Thread<'a> {
        shared: Shared<'a>,
        homes: KeyHomes,
    }

    impl Thread<'_> {
        /// Takes a key that fits its partition's placement. Returns whether it is new.
        fn take(&mut self, key: &str, partition: i32, placement: Placement) -> Result<bool> {
            let new_key = self.homes.check(self.shared, (INPUT, partition), key.as_bytes(), placement, placement)?;
            if let Some(new_key) = &new_key {
                self.homes.keep(self.shared, (INPUT, partition), new_key);
            }
            Ok(new_key.is_some())
        }

        /// Returns whether the keys conflict with its own.
        fn read_log(&mut self, keys: &[&str], partition: i32) -> bool {
            let hashes: Vec<_> = keys.iter().map(|key| xxh3_64(key.as_bytes())).collect();
            self.homes.add_logged(self.shared, (INPUT, partition), &hashes)
        }
    }

    fn with_thread(test: impl Fn(&mut Thread<'_>)) {
        let builder = Builder::new();
        builder.stream::<String, String>("input").group_by_key().count("counts");
        let graph = &*builder.build().unwrap().0;
        let settings = &Settings::parse(&[("application.id".into(), "app".into())].into()).unwrap();
        let layout = &Layout::plan(graph, Layout::names(graph, "app"), &vec![Some(2); graph.topics.len()]).unwrap();
        test(&mut Thread { shared: Shared { graph, layout, settings, globals: None }, homes: KeyHomes::default() });
    }

    #[test]
    fn a_key_is_logged_again_after_a_rollback_unless_the_log_has_it() {
        with_thread(|thread| {
            for key in ["a", "b", "a"] {
                thread.take(key, 0, CUSTOM).unwrap();
            }
            assert_eq!(thread.homes.take_unlogged((INPUT, 0)).len(), 2);
            assert!(!thread.read_log(&["a"], 0));

            thread.homes.roll_back();
            assert!(!thread.take("a", 0, CUSTOM).unwrap());
            assert!(thread.take("b", 0, CUSTOM).unwrap());
        });
    }

    #[test]
    fn a_key_that_another_member_has_logged_first_fails_its_record() {
        with_thread(|thread| {
            thread.take("a", 0, CUSTOM).unwrap();
            assert!(thread.read_log(&["a"], 1));

            thread.homes.roll_back();
            assert_eq!(thread.take("a", 0, CUSTOM).unwrap_err().kind(), ErrorKind::Record);
        });
    }

    #[test]
    fn a_proof_is_withdrawn_if_another_member_has_committed_a_custom_key_first() {
        with_thread(|thread| {
            let take_many = |thread: &mut Thread<'_>| {
                for key in 0..2 * PROOF_KEYS {
                    thread.take(&key.to_string(), 0, JAVA).unwrap();
                }
                thread.homes.take_unlogged((INPUT, 0)).len()
            };
            assert_eq!(take_many(thread), PROOF_KEYS);
            assert!(thread.homes.add(thread.shared, (INPUT, 1), CUSTOM).is_err());

            thread.homes.forget_placements(thread.shared);
            thread.homes.add(thread.shared, (INPUT, 1), CUSTOM).unwrap();
            thread.homes.roll_back();
            assert_eq!(take_many(thread), 2 * PROOF_KEYS);
        });
    }

    #[test]
    fn a_key_beyond_the_limit_stops_the_application_whatever_its_handler() {
        with_thread(|thread| {
            let hashes: Vec<_> = (1..KEYS_MAX as u64).collect();
            thread.homes.add_logged(thread.shared, (INPUT, 0), &hashes);
            assert!(thread.take("last", 0, CUSTOM).unwrap());
            assert!(!thread.take("last", 0, CUSTOM).unwrap());

            let error = thread.take("one more", 0, CUSTOM).unwrap_err();
            assert_eq!((error.kind(), error.remedy()), (ErrorKind::Topic, Some(&Remedy::TrustKeys)));
        });
    }
}
