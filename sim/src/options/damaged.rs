//! Runs with silent corruption: bits flip on disks and on the wire, directories vanish, and old copies are restored.

mod decaying;

use super::{FAULTS_FROM, Options};
use crate::faults::{FaultClass, draw_apart};
use crate::rng::{Concern, Stream};
use crate::topology::Nodes;

/// Runs per mille of those that allow corruption.
const PER_MILLE: u32 = 120;

impl Options {
    /// Adds one class of corruption to some runs. Not with operators, because the fault budget relies on stable
    /// replicas and minimum ISR sizes, and not where a single lasting fault is tested.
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
