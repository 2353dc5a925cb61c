//! The planner of `cluster rebalance`: a pure function from one replica assignment to a more even one.
//!
//! It works in three steps: it spreads each partition over the racks, evens out the brokers' loads, and evens out the
//! preferred leaders. Nearly empty partitions are balanced by count and the others by size, separately, so that a new
//! broker also gets its share of topics that have yet to be written to.
//!
//! Invariants:
//! * A partition keeps its replication factor, and its spread over the racks never gets worse.
//! * Pinned partitions, and the replicas on ineligible brokers, stay as they are.
//! * Apart from rack repairs, a replica moves only between brokers whose loads differ by more than the tolerance, and
//!   only if that narrows the gap by at least as many bytes as it copies.
//! * For R replicas the cost is O(R log R): a bounded number of passes, with logarithmic work for each replica.
//!
//! Deliberately absent: throughput, disks of different sizes, and swaps of two replicas.

mod leaders;
mod loads;
mod replicas;

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most passes over the partitions that one step makes. A step ends after the first pass that changes nothing.
const PASSES_MAX: usize = 32;

/// A partition is nearly empty if the mean partition is at least this many times as large.
const NEARLY_EMPTY_RATIO: u128 = 100;

/// A broker of the cluster.
#[derive(Clone, Debug)]
pub struct Broker {
    /// Its `node.id`.
    pub id: i32,
    /// Its rack. Brokers without one count as one rack, as they do when a topic is created.
    pub rack: Option<String>,
    /// Whether it may gain and lose replicas.
    pub is_eligible: bool,
}

/// A partition and its current assignment.
#[derive(Clone, Debug)]
pub struct Partition {
    /// Any number that the partitions of one topic share.
    pub topic: usize,
    /// The size of one replica.
    pub bytes: u64,
    /// The brokers, the preferred leader first. A partition that names an unknown broker is pinned.
    pub replicas: Vec<i32>,
    /// Whether its assignment must stay as it is.
    pub is_pinned: bool,
}

/// A new assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The partition's position in the input.
    pub partition: usize,
    /// The brokers, the preferred leader first.
    pub replicas: Vec<i32>,
}

/// The changes that balance a cluster, in the order of `partitions`. Two brokers count as even if their loads differ by
/// at most `tolerance_percent` of the mean.
pub fn plan(brokers: &[Broker], partitions: &[Partition], tolerance_percent: u8) -> Vec<Change> {
    let topology = Topology::of(brokers, tolerance_percent);
    let mut changes = Vec::new();
    for mut items in classes(brokers, partitions) {
        replicas::balance(&topology, &mut items);
        leaders::balance(&topology, &mut items);
        for item in items.into_iter().filter(|item| !item.is_pinned) {
            let replicas: Vec<i32> = item.replicas.iter().map(|broker| brokers[*broker].id).collect();
            if replicas != partitions[item.partition].replicas {
                changes.push(Change { partition: item.partition, replicas });
            }
        }
    }
    changes.sort_by_key(|change| change.partition);
    changes
}

/// The brokers, by their position in the input.
struct Topology {
    racks: Vec<usize>,
    is_eligible: Vec<bool>,
    tolerance_percent: u8,
}

impl Topology {
    fn of(brokers: &[Broker], tolerance_percent: u8) -> Self {
        let mut numbers = BTreeMap::new();
        let racks = brokers.iter().map(|broker| {
            let next = numbers.len();
            *numbers.entry(broker.rack.as_deref()).or_insert(next)
        });
        let is_eligible = brokers.iter().map(|broker| broker.is_eligible).collect();
        Self { racks: racks.collect(), is_eligible, tolerance_percent }
    }

    fn eligible(&self) -> impl Iterator<Item = usize> {
        (0..self.racks.len()).filter(|broker| self.is_eligible[*broker])
    }

    /// The mean of the eligible brokers' loads, and the largest gap between two of them that is tolerated.
    fn mean_and_tolerance(&self, loads: &[u128]) -> (u128, u128) {
        let total: u128 = self.eligible().map(|broker| loads[broker]).sum();
        let mean = total / self.eligible().count().max(1) as u128;
        (mean, mean * u128::from(self.tolerance_percent) / 100)
    }

    fn count_in_rack(&self, replicas: &[usize], rack: usize) -> usize {
        replicas.iter().filter(|broker| self.racks[**broker] == rack).count()
    }
}

/// A partition while it is being placed.
struct Item {
    partition: usize,
    topic: usize,
    /// What one replica adds to its broker's load.
    weight: u128,
    replicas: Vec<usize>,
    is_pinned: bool,
}

/// The partitions that are balanced by size, the largest first, and those that are balanced by count.
fn classes(brokers: &[Broker], partitions: &[Partition]) -> [Vec<Item>; 2] {
    let positions: BTreeMap<i32, usize> = brokers.iter().enumerate().map(|(at, broker)| (broker.id, at)).collect();
    let total: u128 = partitions.iter().map(|partition| u128::from(partition.bytes)).sum();
    let nearly_empty_max = total / partitions.len().max(1) as u128 / NEARLY_EMPTY_RATIO;
    let (mut sized, mut counted) = (Vec::new(), Vec::new());
    for (at, partition) in partitions.iter().enumerate() {
        let replicas: Vec<usize> = partition.replicas.iter().filter_map(|id| positions.get(id).copied()).collect();
        let is_pinned = partition.is_pinned || replicas.len() < partition.replicas.len();
        let bytes = u128::from(partition.bytes);
        let (class, weight) = if bytes > nearly_empty_max { (&mut sized, bytes) } else { (&mut counted, 1) };
        class.push(Item { partition: at, topic: partition.topic, weight, replicas, is_pinned });
    }
    sized.sort_by_key(|item| Reverse(item.weight));
    [sized, counted]
}

/// How many replicas, or leaders, each topic has on each broker.
#[derive(Default)]
struct TopicCounts(BTreeMap<(usize, usize), usize>);

impl TopicCounts {
    fn add(&mut self, topic: usize, broker: usize) {
        *self.0.entry((topic, broker)).or_default() += 1;
    }

    fn transfer(&mut self, topic: usize, from: usize, to: usize) {
        *self.0.get_mut(&(topic, from)).expect("what leaves a broker was counted there") -= 1;
        self.add(topic, to);
    }

    /// Whether a transfer leaves the topic at least as evenly spread as it is.
    fn keeps_spread(&self, topic: usize, from: usize, to: usize) -> bool {
        let count = |broker| self.0.get(&(topic, broker)).copied().unwrap_or(0);
        count(from) > count(to)
    }
}

#[cfg(test)]
mod tests;
