//! Runs in which brokers come back on other addresses, and runs in which all have the same list of nodes.

use super::{FAULTS_FROM, Kind, Options, Variation};
use crate::clock::SimTime;
use crate::faults::{FaultClass, ScheduledFault, Target};
use crate::rng::{Concern, Stream};
use crate::topology::{Nodes, node_address};

/// Runs per mille of the plain and ambushed ones with several brokers.
const MOVING_PER_MILLE: u32 = 200;

/// Runs per mille of the plain ones. A fault can delay their start, since every listed node must take part in it.
const SHARED_LIST_PER_MILLE: u32 = 200;

impl Options {
    /// Lets addresses change in some runs, and gives the brokers of some the same list.
    pub(super) fn with_addresses(mut self, seed: u64, variation: &Variation) -> Self {
        let (rng, count) = (&mut Stream::new(seed, Concern::Cluster, 3), self.brokers.len());
        if count == 1 || self.is_ageing {
            return self;
        }
        if rng.chance(SHARED_LIST_PER_MILLE) && self.kind == Kind::Plain {
            let list = (1..=count).map(node_address).collect::<Vec<_>>().join(",");
            self.brokers.iter_mut().for_each(|broker| broker.bootstrap_servers.clone_from(&list));
        }
        let is_wanted = rng.chance(MOVING_PER_MILLE) || variation.with.contains(&FaultClass::NewAddress);
        if is_wanted && matches!(self.kind, Kind::Plain | Kind::Ambushed) {
            for _ in 0..rng.between(1, 4) {
                let at = SimTime(rng.between(FAULTS_FROM.0, self.heal_at.0 - 1));
                let target = if rng.chance(400) { Target::Everybody } else { Target::Broker(rng.index(count)) };
                let fault = FaultClass::NewAddress.draw(Nodes::default(), rng);
                self.faults.push(ScheduledFault { at, target, fault });
            }
            self.faults.sort_by_key(|scheduled| scheduled.at);
        }
        self
    }
}
