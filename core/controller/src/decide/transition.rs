//! How a partition gets from one state to the next. Every change of an existing partition passes through here, and this is
//! the only place where a leader is elected.
//!
//! Whatever a change is about, the state that it leads to is *settled*:
//! * No fenced broker is in the ISR, and one that wants to stop only where nobody else is.
//! * A reassignment whose new replicas are in sync, enough of them, is complete.
//! * Whoever leaves an ISR that is then below its minimum goes over to the ELR, unless it has lost bytes (KIP-966): the
//!   high watermark does not move without it.
//! * If anybody of ISR or ELR can lead, somebody does. Nobody else ever does, not even who led last, unless an unclean
//!   election is allowed.
//!
//! Sources: KIP-497, KIP-841, KIP-966, KIP-455 (reassignments). Unlike Kafka, a removed reason for an ELR removes the ELR,
//! and not every change of the minimum.

use std::cmp::Reverse;

use highwater_base::ids::{BrokerId, LeaderEpoch, PartitionEpoch, PartitionId, PartitionIndex};
use highwater_base::planted::{self, Bug};
use highwater_metadata::record::{PartitionRecord, Record};
use highwater_metadata::{Image, Partition, Topic};

use super::draft::Draft;
use super::placement::SAFE_REPLICATION_FACTOR;

/// Who is elected, if there is a choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Who leads goes on, where it can.
    Keep,
    /// The preferred leader, if it is in sync; else as before.
    Preferred,
    /// As [`Election::Keep`], but if nobody who has everything lives, anybody will do.
    Unclean,
}

/// A change of one partition in the making.
pub(super) struct Transition<'a> {
    image: &'a Image,
    topic: &'a Topic,
    before: &'a Partition,
    after: Partition,
    election: Election,
    lost: Option<BrokerId>,
    is_new_term: bool,
}

impl<'a> Transition<'a> {
    /// A change of nothing yet.
    pub fn new(image: &'a Image, topic: &'a Topic, before: &'a Partition) -> Self {
        let after = before.clone();
        Self { image, topic, before, after, election: Election::Keep, lost: None, is_new_term: false }
    }

    /// The state that is changed.
    pub fn before(&self) -> &'a Partition {
        self.before
    }

    /// The partition's topic.
    pub fn topic(&self) -> &'a Topic {
        self.topic
    }

    /// The leader proposes another ISR.
    pub fn with_isr(mut self, isr: Vec<BrokerId>, is_recovering: bool) -> Self {
        self.after.isr = isr;
        self.after.is_recovering = is_recovering;
        self
    }

    /// The replicas are to be these, of which some are new and some will go.
    pub fn with_replicas(mut self, replicas: Vec<BrokerId>, adding: Vec<BrokerId>, removing: Vec<BrokerId>) -> Self {
        self.after.isr.retain(|member| replicas.contains(member));
        self.after.replicas = replicas;
        self.after.adding = adding;
        self.after.removing = removing;
        self
    }

    /// This replica has lost bytes that counted.
    pub fn without(mut self, lost: BrokerId) -> Self {
        self.after.isr.retain(|member| *member != lost);
        self.lost = Some(lost);
        self
    }

    /// Records that were only written count, and are to be synced from now on. A new epoch tells what followers have since.
    pub fn cached(mut self) -> Self {
        self.after.is_cached = true;
        self.in_new_term()
    }

    /// The ISR has synced all that counts.
    pub fn synced(mut self) -> Self {
        self.after.is_cached = false;
        self
    }

    /// Whoever leads, leads in a new epoch: what it promised in the old one may be forgotten.
    pub fn in_new_term(mut self) -> Self {
        self.is_new_term = true;
        self
    }

    /// Says who is elected, if there is a choice.
    pub fn electing(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    /// The settled state, or none if nothing changes.
    pub fn finish(mut self) -> Option<Partition> {
        self.retire();
        self.maybe_complete();
        self.after.isr_min = minimum(self.image, self.topic, &self.after);
        let is_clean = self.elect();
        self.after.elr = if is_clean { self.eligible() } else { Vec::new() };
        self.after.last_known_leader = match self.after.leader {
            Some(_) => None,
            // Who has lost its log is the worst choice of all.
            None => self.before.leader.or(self.before.last_known_leader).filter(|last| self.lost != Some(*last)),
        };
        let has_lost_replica = self.before.replicas.iter().any(|replica| !self.after.replicas.contains(replica));
        let is_new_term = self.after.leader != self.before.leader
            || self.after.leader.is_some()
                && (self.is_new_term || has_lost_replica && !planted::is(Bug::SameTermAfterMove) || !is_clean);
        if !is_new_term && self.after == *self.before {
            return None;
        }
        if is_new_term {
            self.after.leader_epoch = LeaderEpoch(next(self.before.leader_epoch.0));
        }
        self.after.partition_epoch = PartitionEpoch(next(self.before.partition_epoch.0));
        Some(self.after)
    }

    /// Takes out of the ISR who must not be in it.
    fn retire(&mut self) {
        let image = self.image;
        self.after.isr.retain(|member| image.is_unfenced(*member));
        // Without enough others, nothing is gained by whoever leaves early.
        let active = self.after.isr.iter().filter(|member| image.is_active(**member)).count();
        if active >= minimum(image, self.topic, &self.after) {
            self.after.isr.retain(|member| image.is_active(*member));
        }
    }

    /// Ends a reassignment whose new replicas are in sync, if those that stay are enough: as many as records have needed so far. Else
    /// a partition that goes from three replicas to two could drop one that has everything, and keep one that is about to be lost.
    fn maybe_complete(&mut self) {
        if !self.after.is_reassigning() {
            return;
        }
        let target: Vec<_> = self.after.replicas_after().collect();
        let staying: Vec<_> = self.after.isr.iter().copied().filter(|member| target.contains(member)).collect();
        let after = Partition { replicas: target, adding: Vec::new(), removing: Vec::new(), ..self.after.clone() };
        let are_added = self.after.adding.iter().all(|replica| staying.contains(replica))
            || planted::is(Bug::ReassignmentCompletedEarly);
        let needed = [&self.after, &after].map(|state| minimum(self.image, self.topic, state));
        if are_added && needed.iter().all(|needed| staying.len() >= *needed) {
            self.after = Partition { isr: staying, ..after };
        }
    }

    /// Elects a leader, if there must be another one. Tells whether it has everything that was acknowledged.
    fn elect(&mut self) -> bool {
        self.after.leader = self.best(&self.after.isr);
        if self.after.leader.is_some() {
            return true;
        }
        let eligible = self.candidates(&self.eligible());
        let (leader, is_clean) = match self.best(&eligible) {
            Some(leader) => (Some(leader), true),
            None => (self.any(), false),
        };
        self.after.leader = leader;
        self.after.isr = leader.into_iter().collect();
        self.after.is_recovering |= leader.is_some() && !is_clean;
        leader.is_none() || is_clean
    }

    /// Who may lead although it may lack something, if that is allowed: best who led last.
    fn any(&self) -> Option<BrokerId> {
        let is_allowed = self.election == Election::Unclean || self.topic.config.unclean_leader_election_enable;
        let candidates = self.candidates(&self.after.replicas);
        let last = self.before.leader.or(self.before.last_known_leader).filter(|last| self.lost != Some(*last));
        last.filter(|last| candidates.contains(last))
            .or_else(|| self.best(&candidates))
            .filter(|_| is_allowed || planted::is(Bug::UncleanElection))
    }

    fn candidates(&self, brokers: &[BrokerId]) -> Vec<BrokerId> {
        brokers.iter().copied().filter(|broker| self.image.is_active(*broker)).collect()
    }

    /// The one that is to lead.
    fn best(&self, candidates: &[BrokerId]) -> Option<BrokerId> {
        let rank = |broker: &BrokerId| {
            let is_wanted = self.image.broker(*broker).is_some_and(|broker| !broker.is_drained);
            let is_preferred = self.election == Election::Preferred && self.after.replicas.first() == Some(broker);
            let is_leader = self.before.leader == Some(*broker);
            let place = self.after.replicas.iter().position(|replica| replica == broker);
            (
                Reverse(self.image.is_active(*broker)),
                Reverse(is_wanted),
                Reverse(is_preferred),
                Reverse(is_leader),
                place,
            )
        };
        candidates.iter().copied().min_by_key(rank)
    }

    /// Who else has all that was ever below the high watermark.
    fn eligible(&self) -> Vec<BrokerId> {
        let stays = |member: &BrokerId| {
            let is_lost = self.lost == Some(*member) && !planted::is(Bug::LostReplicaEligible);
            self.after.replicas.contains(member) && !self.after.isr.contains(member) && !is_lost
        };
        if self.after.isr.len() < self.after.isr_min {
            let former = self.before.elr.iter().filter(|_| !planted::is(Bug::FormerEligibleForgotten));
            return former.chain(&self.before.isr).copied().filter(stays).collect();
        }
        if planted::is(Bug::ElrKept) {
            return self.before.elr.iter().copied().filter(stays).collect();
        }
        Vec::new()
    }
}

/// Takes the partitions that are concerned through a change; tells how many get to another state.
pub(super) fn transition_all(
    draft: &mut Draft,
    concerned: impl Fn(&Topic, &Partition) -> bool,
    change: impl for<'b> Fn(Transition<'b>) -> Transition<'b>,
) -> usize {
    transition_each(draft, concerned, |_, transition| change(transition))
}

/// As [`transition_all`], for a change that is not the same for every partition.
pub(super) fn transition_each(
    draft: &mut Draft,
    concerned: impl Fn(&Topic, &Partition) -> bool,
    change: impl for<'b> Fn(PartitionId, Transition<'b>) -> Transition<'b>,
) -> usize {
    let image = draft.image();
    let records = image.partitions().filter(|(topic, _, partition)| concerned(topic, partition)).filter_map(
        |(topic, index, partition)| {
            let id = PartitionId { topic: topic.id, index };
            let after = change(id, Transition::new(image, topic, partition)).finish()?;
            Some(after.to_record(topic.id, index))
        },
    );
    let records: Vec<_> = records.collect();
    let count = records.len();
    records.into_iter().for_each(|record| draft.push(Record::Partition(record)));
    count
}

/// The record of a partition that did not exist before, one of whose brokers at least is running. While those that run are
/// too few for the high watermark to move, the others lack nothing either.
pub(super) fn first_state(
    image: &Image,
    topic: &Topic,
    index: PartitionIndex,
    replicas: Vec<BrokerId>,
) -> PartitionRecord {
    let isr: Vec<_> = replicas.iter().copied().filter(|replica| image.is_active(*replica)).collect();
    assert!(!isr.is_empty(), "somebody leads a new partition");
    let mut partition = Partition {
        leader: isr.first().copied(),
        isr,
        replicas,
        elr: Vec::new(),
        last_known_leader: None,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        adding: Vec::new(),
        removing: Vec::new(),
        isr_min: 1,
        is_recovering: false,
        is_cached: false,
    };
    partition.isr_min = minimum(image, topic, &partition);
    if partition.isr.len() < partition.isr_min {
        let (replicas, isr) = (partition.replicas.iter(), &partition.isr);
        partition.elr = replicas.copied().filter(|replica| !isr.contains(replica)).collect();
    }
    partition.to_record(topic.id, index)
}

/// How many replicas must be in sync: what was set, else two of the three that there are, or were before a reassignment. What cannot
/// be reached while a partition has fewer replicas, before or after a reassignment, does not count.
fn minimum(image: &Image, topic: &Topic, partition: &Partition) -> usize {
    let factor = match partition.is_reassigning() && planted::is(Bug::MinimumOfAllReplicas) {
        true => partition.replicas.len(),
        false => partition.replicas_before().count().min(partition.replicas_after().count()),
    };
    let is_safe = partition.replicas_before().count() >= SAFE_REPLICATION_FACTOR;
    let default = if is_safe { SAFE_REPLICATION_FACTOR - 1 } else { 1 };
    image.min_insync_replicas(topic).unwrap_or(default).min(factor).max(1)
}

fn next(epoch: i32) -> i32 {
    epoch.checked_add(1).expect("no partition changes 2^31 times")
}
