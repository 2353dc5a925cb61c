//! The brokers' loads, ordered so that the best destination for a replica is found without visiting every broker.

use std::collections::BTreeSet;

use super::Topology;

/// A load and the broker that has it.
type Entry = (u128, usize);

pub(super) struct Loads<'a> {
    topology: &'a Topology,
    loads: Vec<u128>,
    /// The eligible brokers of each rack.
    racks: Vec<BTreeSet<Entry>>,
    /// The first entry of each rack.
    lightest: BTreeSet<Entry>,
}

impl<'a> Loads<'a> {
    pub fn new(topology: &'a Topology, loads: Vec<u128>) -> Self {
        let mut racks = vec![BTreeSet::new(); topology.racks.len()];
        for broker in topology.eligible() {
            racks[topology.racks[broker]].insert((loads[broker], broker));
        }
        let lightest = racks.iter().filter_map(|rack| rack.first().copied()).collect();
        Self { topology, loads, racks, lightest }
    }

    pub fn of(&self, broker: usize) -> u128 {
        self.loads[broker]
    }

    /// Changes the load of an eligible broker.
    pub fn set(&mut self, broker: usize, load: u128) {
        let rack = &mut self.racks[self.topology.racks[broker]];
        self.lightest.remove(rack.first().expect("an eligible broker is in its rack"));
        rack.remove(&(self.loads[broker], broker));
        rack.insert((load, broker));
        self.lightest.extend(rack.first());
        self.loads[broker] = load;
    }

    /// The least loaded eligible broker that is not among `replicas`, in a rack that `is_allowed`.
    ///
    /// If every rack without a replica is allowed, this visits at most two racks more than there are replicas.
    pub fn lightest(&self, replicas: &[usize], is_allowed: impl Fn(usize) -> bool) -> Option<usize> {
        let mut best: Option<Entry> = None;
        for first in &self.lightest {
            if best.is_some_and(|best| best <= *first) {
                break;
            }
            let rack = self.topology.racks[first.1];
            if is_allowed(rack) {
                let free = self.racks[rack].iter().find(|(_, broker)| !replicas.contains(broker));
                best = best.into_iter().chain(free.copied()).min();
            }
        }
        best.map(|(_, broker)| broker)
    }
}
