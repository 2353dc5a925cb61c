//! What operators do in some worlds while everything else goes on.

use std::collections::BTreeSet;

use super::{Options, TOPIC_IDS_VERSION};
use crate::rng::{Concern, Stream};

/// One class of what operators do, each with draws of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Duty {
    /// Partitions move to other brokers, and back.
    Reassignments,
    /// Topics are deleted and made again under their names.
    Recreations,
    /// Topics get other settings while they are in use.
    Settings,
    /// Votes are given and taken, and brokers that are down are forgotten.
    Votes,
    /// Replication is slowed down.
    Throttles,
}

/// Worlds in a thousand that draw a class.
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
    /// Lets operators do something in some worlds. Not where things are damaged behind their backs, or hours pass: there the checks
    /// of what they do would need other bounds.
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

    /// Who knows a topic by its name only may mean one and get another: then nobody could say what must have become of it.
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
