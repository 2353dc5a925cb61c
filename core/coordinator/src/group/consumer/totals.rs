//! Totals over the members of a consumer group, so that one member's change does not visit the others.
//!
//! They depend only on the members and their targets, not on the order of the records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_base::ids::TopicId;
use highwater_metadata::Counts;
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};

use super::{Assignment, ConsumerMember, MemberState};
use crate::group::MemberId;

/// The topic names and the regular expression that a member subscribes to.
pub(super) type Subscription = (Arc<BTreeSet<String>>, Option<Arc<str>>);

/// The members by the number of partitions in their targets, the least loaded first.
pub(super) type Loads = Set<(usize, MemberId)>;

/// Aggregates over the members and targets of a consumer group, updated with each change.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Totals {
    pub subscriptions: Counts<Subscription>,
    /// The assignors that members ask for.
    pub assignors: Counts<Arc<str>>,
    /// The epochs of the stable members.
    pub stable: Counts<i32>,
    pub loads: Loads,
    /// By how much the number of targets with a partition exceeds that with the previous index; 0 is left out. A topic
    /// whose partitions are all in one target each has two entries, however large it is.
    steps: Map<(TopicId, i64), i32>,
}

impl Totals {
    /// Adds or removes a member that has this target.
    pub fn set_member(&mut self, member: &ConsumerMember, target: &Assignment, is_added: bool) {
        self.subscriptions.set((Arc::clone(&member.topics), member.regex.clone()), is_added);
        if let Some(assignor) = &member.assignor {
            self.assignors.set(Arc::clone(assignor), is_added);
        }
        if member.state == MemberState::Stable {
            self.stable.set(member.epoch, is_added);
        }
        let load = (target.values().map(BTreeSet::len).sum(), MemberId::clone(&member.id));
        match is_added {
            true => self.loads.insert_mut(load),
            false => drop(self.loads.remove_mut(&load)),
        }
    }

    /// Adds or removes a target.
    pub fn set_target(&mut self, target: &Assignment, is_added: bool) {
        let step = if is_added { 1 } else { -1 };
        for (topic, indexes) in target {
            for index in indexes.iter().copied().map(i64::from) {
                self.add_step((*topic, index), step);
                self.add_step((*topic, index + 1), -step);
            }
        }
    }

    /// The partitions of these topics that are in no target. `None` if a target has any other partition.
    pub fn untargeted(&self, partition_counts: &BTreeMap<TopicId, i32>) -> Option<Vec<(TopicId, i32)>> {
        let mut steps = self.steps.iter().peekable();
        let mut free = Vec::new();
        for (&topic, &count) in partition_counts {
            let mut from = 0;
            let mut targets = 0;
            while let Some(((_, at), step)) = steps.next_if(|((of, _), _)| *of == topic) {
                let at = i32::try_from(*at).ok().filter(|at| (0..=count).contains(at))?;
                if targets == 0 {
                    free.extend((from..at).map(|index| (topic, index)));
                }
                from = at;
                targets += *step;
            }
            free.extend((from..count).map(|index| (topic, index)));
        }
        steps.next().is_none().then_some(free)
    }

    fn add_step(&mut self, at: (TopicId, i64), step: i32) {
        match self.steps.get(&at).copied().unwrap_or(0) + step {
            0 => drop(self.steps.remove_mut(&at)),
            sum => self.steps.insert_mut(at, sum),
        }
    }
}
