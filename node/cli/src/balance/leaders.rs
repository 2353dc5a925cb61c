//! Which of a partition's replicas is its preferred leader. Changing that copies no data.

use std::cmp::Reverse;

use super::{Item, PASSES_MAX, TopicCounts, Topology};

/// Evens out the number of preferred leaders by reordering replicas.
pub(super) fn balance(topology: &Topology, items: &mut [Item]) {
    let mut leaders = Leaders::new(topology, items);
    leaders.level(items, true);
    for _ in 0..PASSES_MAX {
        if !leaders.level(items, false) && !leaders.relay(items) {
            break;
        }
    }
}

struct Leaders<'a> {
    topology: &'a Topology,
    counts: Vec<u128>,
    topics: TopicCounts,
    mean: u128,
    tolerance: u128,
}

impl<'a> Leaders<'a> {
    fn new(topology: &'a Topology, items: &[Item]) -> Self {
        let mut counts = vec![0; topology.racks.len()];
        let mut topics = TopicCounts::default();
        for (item, &leader) in items.iter().filter_map(|item| Some((item, item.replicas.first()?))) {
            counts[leader] += 1;
            topics.add(item.topic, leader);
        }
        let (mean, tolerance) = topology.mean_and_tolerance(&counts);
        Self { topology, counts, topics, mean, tolerance: tolerance.max(1) }
    }

    /// One pass, which returns whether it changed anything. A strict one neither takes a broker across the mean nor
    /// concentrates a topic's leaders.
    fn level(&mut self, items: &mut [Item], is_strict: bool) -> bool {
        let mut has_changed = false;
        for item in items {
            let Some(at) = self.successor(item) else { continue };
            let (from, to) = (item.replicas[0], item.replicas[at]);
            let is_towards_mean = self.counts[from] > self.mean && self.counts[to] < self.mean;
            let is_allowed = !is_strict || is_towards_mean && self.topics.keeps_spread(item.topic, from, to);
            if is_allowed && self.is_uneven(from, to) {
                self.promote(item, at);
                has_changed = true;
            }
        }
        has_changed
    }

    /// One pass for brokers that share no partition: a third takes a leadership from one and gives one to the other.
    fn relay(&mut self, items: &mut [Item]) -> bool {
        // For each broker, the partitions that it could give away, the one with the least busy successor last.
        let mut offers = vec![Vec::new(); self.counts.len()];
        for (index, item) in items.iter().enumerate() {
            if let Some(at) = self.successor(item) {
                offers[item.replicas[0]].push((Reverse(self.counts[item.replicas[at]]), index, at));
            }
        }
        offers.iter_mut().for_each(|offers| offers.sort_unstable());
        let mut is_changed = vec![false; items.len()];
        for first in 0..items.len() {
            for via_at in 1..items[first].replicas.len() {
                let (from, via) = (items[first].replicas[0], items[first].replicas[via_at]);
                while offers[via].pop_if(|(_, second, _)| is_changed[*second]).is_some() {}
                let Some(&(_, second, at)) = offers[via].last() else { continue };
                if self.may_change(&items[first]) && self.is_uneven(from, items[second].replicas[at]) {
                    self.promote(&mut items[first], via_at);
                    self.promote(&mut items[second], at);
                    (is_changed[first], is_changed[second]) = (true, true);
                    break;
                }
            }
        }
        is_changed.contains(&true)
    }

    fn may_change(&self, item: &Item) -> bool {
        !item.is_pinned && item.replicas.first().is_some_and(|leader| self.topology.is_eligible[*leader])
    }

    /// The position of the follower that leads the fewest partitions, if the leader may change.
    fn successor(&self, item: &Item) -> Option<usize> {
        let followers = (1..item.replicas.len()).filter(|at| self.topology.is_eligible[item.replicas[*at]]);
        followers.min_by_key(|at| self.counts[item.replicas[*at]]).filter(|_| self.may_change(item))
    }

    fn is_uneven(&self, from: usize, to: usize) -> bool {
        self.counts[from] > self.counts[to] + self.tolerance
    }

    fn promote(&mut self, item: &mut Item, at: usize) {
        let (from, to) = (item.replicas[0], item.replicas[at]);
        item.replicas.swap(0, at);
        self.counts[from] -= 1;
        self.counts[to] += 1;
        self.topics.transfer(item.topic, from, to);
    }
}
