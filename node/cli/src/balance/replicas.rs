//! Which brokers hold each partition.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::loads::Loads;
use super::{Item, PASSES_MAX, TopicCounts, Topology};

/// Spreads the partitions over the racks, then evens out the loads. `items` are sorted by descending weight.
pub(super) fn balance(topology: &Topology, items: &mut [Item]) {
    let mut placement = Placement::new(topology, items);
    for item in items.iter_mut().filter(|item| !item.is_pinned) {
        while let Some((from, to)) = placement.rack_repair(item) {
            placement.transfer(item, from, to);
        }
    }
    placement.level(items, Rule::SpreadTopics);
    placement.level(items, Rule::TowardsMean);
    for _ in 0..PASSES_MAX {
        if !placement.level(items, Rule::NarrowGap) {
            break;
        }
    }
}

/// Which moves a pass makes. The stricter rules come first, because none of their moves has to be compensated later.
#[derive(Clone, Copy)]
enum Rule {
    /// As `TowardsMean`, without concentrating a topic: the largest topic must not end up on the new broker alone.
    SpreadTopics,
    /// Neither broker crosses the mean.
    TowardsMean,
    /// Any move that is worth its cost. Racks and large partitions can put the mean out of reach.
    NarrowGap,
}

struct Placement<'a> {
    topology: &'a Topology,
    loads: Loads<'a>,
    topics: TopicCounts,
    mean: u128,
    tolerance: u128,
}

impl<'a> Placement<'a> {
    fn new(topology: &'a Topology, items: &[Item]) -> Self {
        let mut loads = vec![0; topology.racks.len()];
        let mut topics = TopicCounts::default();
        for item in items {
            for &broker in &item.replicas {
                loads[broker] += item.weight;
                topics.add(item.topic, broker);
            }
        }
        let (mean, tolerance) = topology.mean_and_tolerance(&loads);
        Self { topology, loads: Loads::new(topology, loads), topics, mean, tolerance }
    }

    /// A move to a rack that has at least two replicas fewer than the one it leaves.
    fn rack_repair(&self, item: &Item) -> Option<(usize, usize)> {
        let topology = self.topology;
        let crowding = |broker: usize| topology.count_in_rack(&item.replicas, topology.racks[broker]);
        let movable = item.replicas.iter().copied().filter(|broker| topology.is_eligible[*broker]);
        let from = movable.min_by_key(|broker| Reverse((crowding(*broker), self.loads.of(*broker))))?;
        let count_max = crowding(from).checked_sub(2)?;
        let to =
            self.loads.lightest(&item.replicas, |rack| topology.count_in_rack(&item.replicas, rack) <= count_max)?;
        Some((from, to))
    }

    /// Offers each replica once: always the largest remaining one of the most loaded broker. Returns whether any moved.
    fn level(&mut self, items: &mut [Item], rule: Rule) -> bool {
        let mut offers = vec![Vec::new(); self.topology.racks.len()];
        for (at, item) in items.iter().enumerate().rev().filter(|(_, item)| !item.is_pinned) {
            item.replicas.iter().for_each(|broker| offers[*broker].push(at));
        }
        let mut sources: BTreeSet<_> = self.topology.eligible().map(|broker| (self.loads.of(broker), broker)).collect();
        let mut has_moved = false;
        while let Some(&(_, from)) = sources.last() {
            let Some(at) = offers[from].pop() else {
                sources.pop_last();
                continue;
            };
            let Some(to) = self.destination(&items[at], from, rule) else { continue };
            let before = [from, to].map(|broker| (self.loads.of(broker), broker));
            self.transfer(&mut items[at], from, to);
            for (load, broker) in before {
                if sources.remove(&(load, broker)) {
                    sources.insert((self.loads.of(broker), broker));
                }
            }
            has_moved = true;
        }
        has_moved
    }

    /// Where the replica on `from` should go, if anywhere.
    fn destination(&self, item: &Item, from: usize, rule: Rule) -> Option<usize> {
        let (topology, own_rack) = (self.topology, self.topology.racks[from]);
        let in_rack = |rack| topology.count_in_rack(&item.replicas, rack);
        let to = self.loads.lightest(&item.replicas, |rack| rack == own_rack || in_rack(rack) < in_rack(own_rack))?;
        let (source, destination) = (self.loads.of(from), self.loads.of(to));
        let gap = source.checked_sub(destination).filter(|gap| *gap > self.tolerance)?;
        let is_towards_mean = source >= self.mean + item.weight && destination + item.weight <= self.mean;
        let is_wanted = match rule {
            Rule::SpreadTopics => is_towards_mean && self.topics.keeps_spread(item.topic, from, to),
            Rule::TowardsMean => is_towards_mean,
            Rule::NarrowGap => gap.abs_diff(2 * item.weight) + item.weight <= gap,
        };
        is_wanted.then_some(to)
    }

    fn transfer(&mut self, item: &mut Item, from: usize, to: usize) {
        *item.replicas.iter_mut().find(|broker| **broker == from).expect("only a replica that exists is moved") = to;
        self.loads.set(from, self.loads.of(from) - item.weight);
        self.loads.set(to, self.loads.of(to) + item.weight);
        self.topics.transfer(item.topic, from, to);
    }
}
