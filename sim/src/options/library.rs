//! Runs in which some clients use Highwater's own client.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Duty, Options, Range};
use crate::rng::{Concern, Stream};

/// The group that uses Highwater's own client.
#[derive(Clone, Debug)]
pub struct LibraryOptions {
    /// The members of their group, by number.
    pub members: BTreeSet<usize>,
    /// How long each takes to process what it has fetched.
    pub think: Range,
    /// How often its process crashes instead of taking a step.
    pub crash_per_mille: u32,
}

/// Runs per mille.
const PER_MILLE: u32 = 100;

const MEMBERS_MAX: u64 = 3;

impl Options {
    /// Adds that group to some runs. It subscribes by name, so no topic may be recreated, and it is left out of ageing
    /// runs.
    pub(super) fn with_library(mut self, seed: u64) -> Self {
        let rng = &mut Stream::new(seed, Concern::Groups, 3);
        let is_apart = self.is_ageing || self.duties.contains(&Duty::Recreations);
        let is_damaged = self.faults.iter().any(|scheduled| scheduled.class().is_unseen());
        if is_apart || is_damaged || !rng.chance(PER_MILLE) {
            return self;
        }
        self.library = Some(LibraryOptions {
            members: (0..rng.between(1, MEMBERS_MAX) as usize).collect(),
            think: Range { from: Duration::from_millis(1), to: Duration::from_millis(rng.skewed(2, 500)) },
            crash_per_mille: *rng.pick(&[0, 2, 10]),
        });
        self
    }

    /// How many members that group has.
    pub(super) fn library_members(&self) -> usize {
        self.library.as_ref().map_or(0, |library| library.members.len())
    }
}
