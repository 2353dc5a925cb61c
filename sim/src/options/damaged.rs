//! Worlds with damage that no call reports: bits flip on disks and wires, directories vanish, old copies come back.

use super::{FAULTS_FROM, Options};
use crate::faults::{FaultClass, draw_apart};
use crate::rng::{Concern, Stream};
use crate::topology::Nodes;

/// Worlds in a thousand of those that may be damaged.
const PER_MILLE: u32 = 120;

impl Options {
    /// Adds one class of damage to some worlds. Not where operators are at work: the fault budget counts on the replicas and minimums
    /// that partitions have when the damage is done. Nor where one thing alone is to break.
    pub(super) fn with_damage(mut self, seed: u64) -> Self {
        let rng = &mut Stream::new(seed, Concern::Ageing, 3);
        if !self.duties.is_empty() || self.has_witness || !rng.chance(PER_MILLE) {
            return self;
        }
        let nodes = Nodes::all(self.brokers.len(), self.clients());
        self.faults.extend(draw_apart((seed, 0), *rng.pick(&FaultClass::UNSEEN), nodes, (FAULTS_FROM, self.heal_at)));
        self.faults.sort_by_key(|scheduled| scheduled.at);
        self
    }
}
