//! The operator actions that some runs have alongside their workload and faults.

use std::collections::BTreeSet;

use super::{Options, TOPIC_IDS_VERSION};
use crate::rng::{Concern, Stream};

/// A class of operator actions, with its own random streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Duty {
    /// Partitions are reassigned to other brokers, and back.
    Reassignments,
    /// Topics are deleted and recreated under the same names.
    Recreations,
    /// Topics get other settings while they are in use.
    Settings,
    /// Voters are added and removed, and dead brokers are unregistered.
    Votes,
    /// Replication is slowed down.
    Throttles,
}

/// Runs per mille that draw each class.
const PER_MILLE: u32 = 200;

/// Streams for the draws of one class: whether it is on, and what it does then.
const STREAMS_PER_DUTY: u64 = 2;

impl Duty {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Reassignments, Self::Recreations, Self::Settings, Self::Votes, Self::Throttles];

    /// Draws what the operators of this class do.
    pub fn stream(self, seed: u64) -> Stream {
        Stream::new(seed, Concern::Operators, self as u64 * STREAMS_PER_DUTY + 1)
    }

    fn is_drawn(self, seed: u64) -> bool {
        Stream::new(seed, Concern::Operators, self as u64 * STREAMS_PER_DUTY).chance(PER_MILLE)
    }

    /// The least brokers among which it means anything.
    fn brokers_min(self) -> usize {
        match self {
            Self::Reassignments | Self::Votes | Self::Throttles => 2,
            Self::Recreations | Self::Settings => 1,
        }
    }
}

impl Options {
    /// Adds operators to some runs. Not with silent corruption or ageing, where their checks would need other bounds.
    pub(super) fn with_operators(mut self, seed: u64) -> Self {
        if self.is_ageing || self.faults.iter().any(|scheduled| scheduled.class().is_unseen()) {
            return self;
        }
        let is_on = |duty: &Duty| self.brokers.len() >= duty.brokers_min() && duty.is_drawn(seed);
        self.duties = Duty::ALL.into_iter().filter(is_on).collect::<BTreeSet<_>>();
        if self.duties.contains(&Duty::Recreations) {
            self.know_topics_by_id();
        }
        self
    }

    /// A request by topic name could reach a recreated topic, and its outcome could not be checked.
    fn know_topics_by_id(&mut self) {
        self.producers.iter_mut().for_each(|producer| producer.version = TOPIC_IDS_VERSION);
        let members = self.groups.iter_mut().flat_map(|group| &mut group.members);
        let members = members.map(|member| {
            member.commits_by_id = true;
            &mut member.reading
        });
        for reading in self.consumers.iter_mut().chain(members) {
            reading.version = reading.version.max(TOPIC_IDS_VERSION);
        }
    }
}
