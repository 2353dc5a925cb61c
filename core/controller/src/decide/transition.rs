//! Partition state transitions. Every change of an existing partition passes through here, and this is the only place
//! where a leader is elected.
//!
//! The *ELR* (eligible leader replicas) are the replicas outside the ISR that are known to have every committed record.
//!
//! Invariants of the state after every transition:
//! * No fenced broker is in the ISR. A broker in controlled shutdown or with a full disk stays only if the ISR would
//!   be below its minimum without such brokers. A full leader also stays until it names a successor.
//! * A leader that is running stays until it confirms its successor or the time for that is up (`handover`).
//! * A reassignment is complete once enough of its target replicas, including all added ones, are in sync.
//! * A replica that leaves an ISR which is then below its minimum joins the ELR, unless it has lost data (KIP-966): the
//!   high watermark cannot advance without it.
//! * If a member of the ISR or ELR can lead, the partition has a leader, unless logs must be compared first
//!   (`comparison`). No replica that may be incomplete is elected, not even the last leader, unless an unclean election
//!   is allowed.
//!
//! Sources: KIP-497, KIP-841, KIP-966, KIP-455 (reassignments). Unlike Kafka, a change of the minimum clears the ELR
//! only if the ISR then reaches the minimum.

mod comparison;
mod inherited;

use std::cmp::Reverse;

use highwater_base::ids::{BrokerId, LeaderEpoch, PartitionEpoch, PartitionId, PartitionIndex, TopicId};
use highwater_base::planted::{self, Bug};
use highwater_metadata::record::{PartitionRecord, Record};
use highwater_metadata::{Image, Partition, ReportedLog, Topic};

use self::inherited::Inherited;
use super::draft::Draft;
use super::placement::is_uneven;

/// The election policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// Keeps the current leader if possible.
    Keep,
    /// Elects the preferred leader if it is in sync; otherwise as [`Election::Keep`].
    Preferred,
    /// As [`Election::Keep`], but elects any active replica if no complete one is available.
    Unclean,
    /// Elects this ISR member if it is active; otherwise as [`Election::Keep`].
    Successor(BrokerId),
}

/// A change of one partition, under construction.
#[derive(Clone)]
pub(super) struct Transition<'a> {
    image: &'a Image,
    topic: &'a Topic,
    before: &'a Partition,
    after: Partition,
    election: Election,
    /// A replica that has lost acknowledged data, and must not join the ELR.
    lost: Option<BrokerId>,
    /// Whether the leader epoch advances even if the leader stays.
    needs_new_leader_epoch: bool,
    /// Whether the leader waits for a new partition epoch, even if the member that it proposes is left out.
    is_expansion: bool,
    /// Whether a planned change of leader waits for the leader's confirmation.
    may_wait: bool,
    /// The inherited leaderships in the topic and in all topics, if many partitions change at once.
    inherited: Option<[&'a Inherited; 2]>,
}

impl<'a> Transition<'a> {
    /// A transition without changes.
    pub fn new(image: &'a Image, topic: &'a Topic, before: &'a Partition) -> Self {
        let after = Partition { successor: None, ..before.clone() };
        Self {
            image,
            topic,
            before,
            after,
            election: Election::Keep,
            lost: None,
            needs_new_leader_epoch: false,
            is_expansion: false,
            may_wait: true,
            inherited: None,
        }
    }

    /// The state before the transition.
    pub fn before(&self) -> &'a Partition {
        self.before
    }

    /// The partition's topic.
    pub fn topic(&self) -> &'a Topic {
        self.topic
    }

    /// Sets the ISR that the leader proposes.
    pub fn with_isr(mut self, isr: Vec<BrokerId>, is_recovering: bool) -> Self {
        self.is_expansion = isr.iter().any(|member| !self.before.isr.contains(member));
        self.after.isr = isr;
        // The leader is running, so it may have committed more without the replicas that are not eligible.
        self.after.unverified.retain(|replica| self.before.elr.contains(replica));
        self.after.is_recovering = is_recovering;
        self
    }

    /// Sets the replicas, and which of them are being added and removed.
    pub fn with_replicas(mut self, replicas: Vec<BrokerId>, adding: Vec<BrokerId>, removing: Vec<BrokerId>) -> Self {
        self.after.replicas = replicas;
        self.after.adding = adding;
        self.after.removing = removing;

        // A leader that an earlier reassignment has added belongs to neither assignment, but must hand over first.
        if let Some(leader) = self.before.leader.filter(|leader| !self.after.replicas.contains(leader)) {
            for list in [&mut self.after.replicas, &mut self.after.adding, &mut self.after.removing] {
                list.push(leader);
            }
        }
        self.after.isr.retain(|member| self.after.replicas.contains(member));
        self
    }

    /// Marks the target replicas as an operator's choice.
    pub fn assigned_manually(mut self) -> Self {
        self.after.ignores_racks = is_uneven(self.image, &self.after.replicas_after().collect::<Vec<_>>());
        self
    }

    /// Removes a replica that has lost acknowledged data from the ISR and the ELR.
    pub fn without(mut self, lost: BrokerId) -> Self {
        self.after.isr.retain(|member| *member != lost);
        self.after.reported_logs.retain(|log| log.broker != lost);
        self.lost = Some(lost);
        self
    }

    /// Removes a replica that may have lost its last write from the ISR, and marks it as unverified.
    pub fn unverified(mut self, replica: BrokerId) -> Self {
        self.after.isr.retain(|member| *member != replica);
        self.after.reported_logs.retain(|log| log.broker != replica);
        self.after.unverified.retain(|marked| *marked != replica);
        if self.before.isr.contains(&replica) || self.before.elr.contains(&replica) {
            self.after.unverified.push(replica);
        }
        self
    }

    /// Adds the log that a replica has reported.
    pub fn with_log(mut self, log: ReportedLog) -> Self {
        self.after.reported_logs.push(log);
        self
    }

    /// Marks that acknowledged records may be only in the page cache, although the topic now requires fsync. A new
    /// leader epoch tells which records followers have received since.
    pub fn cached(mut self) -> Self {
        self.after.is_cached = true;
        self.in_new_leader_epoch()
    }

    /// Marks that the ISR has fsynced all acknowledged records.
    pub fn synced(mut self) -> Self {
        self.after.is_cached = false;
        self
    }

    /// Forces a new leader epoch: the leader may have lost what it promised in the old one.
    pub fn in_new_leader_epoch(mut self) -> Self {
        self.needs_new_leader_epoch = true;
        self
    }

    /// Sets the election policy.
    pub fn electing(mut self, election: Election) -> Self {
        self.election = election;
        self
    }

    /// Ends a handover without the leader's confirmation. A leader that must go is replaced, and any other stays.
    pub fn without_handover(mut self) -> Self {
        self.may_wait = false;
        self
    }

    /// Derives the ISR, the leader, the ELR and the epochs. Returns the new state, or `None` if nothing changes.
    pub fn finish(mut self) -> Option<Partition> {
        // The successor comes first, because a leader that hands over stays in the ISR and keeps its replica.
        self.after.successor = self.planned_successor();
        self.shrink_isr();
        self.maybe_complete_reassignment();
        self.after.isr_min = minimum(self.image, self.topic, &self.after);

        // After an unclean election the new leader's log is the reference, and no other replica is known to match it.
        let is_clean = self.elect();
        self.after.elr = if is_clean { self.eligible() } else { Vec::new() };

        // Reported logs are needed only while an election waits to compare them.
        self.after.unverified = self.still_unverified();
        let is_comparing = self.after.leader.is_none() && !self.after.unverified.is_empty();
        self.after.reported_logs.retain(|log| is_comparing && self.after.replicas.contains(&log.broker));

        self.after.last_known_leader = match self.after.leader {
            Some(_) => None,
            // A replica that lost its log is elected last.
            None => self.before.leader.or(self.before.last_known_leader).filter(|last| self.lost != Some(*last)),
        };

        // A new leader epoch fences the requests of the old one, including the fetches of a removed replica.
        let has_removed_replica = self.before.replicas.iter().any(|replica| !self.after.replicas.contains(replica));
        let needs_new_leader_epoch = self.after.leader != self.before.leader
            || self.after.leader.is_some()
                && (self.needs_new_leader_epoch
                    || has_removed_replica && !planted::is(Bug::SameTermAfterMove)
                    || !is_clean);
        if !needs_new_leader_epoch && !self.is_expansion && self.after == *self.before {
            return None;
        }

        if needs_new_leader_epoch {
            self.after.leader_epoch = LeaderEpoch(next(self.before.leader_epoch.0));
        }
        self.after.partition_epoch = PartitionEpoch(next(self.before.partition_epoch.0));
        Some(self.after)
    }

    /// The member that would replace a leader which is still able to hand over.
    fn planned_successor(&self) -> Option<BrokerId> {
        let leader = self.staying_leader()?;
        if !self.may_wait || !self.after.isr.contains(&leader) || !self.image.is_unfenced(leader) {
            return None;
        }

        // A dry run on a copy shows which member would lead if there were no handover.
        let mut immediate = self.clone();

        // A preferred election outlasts the changes of the ISR that happen meanwhile.
        let active_successor = self.before.successor.filter(|successor| self.image.is_active(*successor));
        if active_successor == self.after.replicas.first().copied() {
            immediate.election = Election::Preferred;
        }
        immediate.shrink_isr();
        immediate.maybe_complete_reassignment();

        let successor = immediate.best(&immediate.after.isr).filter(|best| *best != leader)?;
        (!planted::is(Bug::HandoverSkipped)).then_some(successor)
    }

    /// The leader, while it hands over.
    fn outgoing_leader(&self) -> Option<BrokerId> {
        self.after.successor.and(self.before.leader)
    }

    /// Removes fenced, stopping and full brokers from the ISR.
    fn shrink_isr(&mut self) {
        let image = self.image;
        self.after.isr.retain(|member| image.is_unfenced(*member));
        self.maybe_drop_unassigned();

        let minimum = minimum(image, self.topic, &self.after);
        let outgoing = self.outgoing_leader();
        retain_if_enough(&mut self.after.isr, minimum, outgoing, |member| image.is_active(member));

        let leader = self.staying_leader();
        retain_if_enough(&mut self.after.isr, minimum, leader, |member| image.takes_records(member));
    }

    /// Drops the replica that is both added and removed, once it has handed over and enough others are in sync.
    fn maybe_drop_unassigned(&mut self) {
        let Partition { replicas, isr, adding, removing, successor, isr_min, .. } = &mut self.after;
        let Some(unassigned) = adding.iter().copied().find(|replica| removing.contains(replica)) else { return };
        if successor.is_none() && isr.iter().filter(|member| **member != unassigned).count() >= *isr_min {
            for list in [replicas, isr, adding, removing] {
                list.retain(|replica| *replica != unassigned);
            }
        }
    }

    /// The leader, unless it has named a successor. Until then, it may be the only replica with records that were
    /// acknowledged with `acks=1`, and a full disk is no reason to lose them.
    fn staying_leader(&self) -> Option<BrokerId> {
        self.before.leader.filter(|_| !matches!(self.election, Election::Successor(_)))
    }

    /// Completes a reassignment whose new replicas are in sync, if the remaining ISR meets both the old and the new
    /// minimum. Otherwise a partition that shrinks from three replicas to two could drop a complete replica and keep
    /// one that is about to be lost.
    fn maybe_complete_reassignment(&mut self) {
        if !self.after.is_reassigning() || self.after.successor.is_some() {
            return;
        }

        let target: Vec<_> = self.after.replicas_after().collect();
        let staying: Vec<_> = self.after.isr.iter().copied().filter(|member| target.contains(member)).collect();
        let after = Partition { replicas: target, adding: Vec::new(), removing: Vec::new(), ..self.after.clone() };

        let are_added = self.after.adding.iter().all(|replica| staying.contains(replica))
            || planted::is(Bug::ReassignmentCompletedEarly);
        let meets_minimum = |state: &Partition| staying.len() >= minimum(self.image, self.topic, state);
        let meets_old_minimum = meets_minimum(&self.after) || planted::is(Bug::ReassignmentLowersMinimum);
        if are_added && meets_old_minimum && meets_minimum(&after) {
            self.after = Partition { isr: staying, ..after };
        }
    }

    /// Elects a leader if a new one is needed. Returns false if the election is unclean.
    fn elect(&mut self) -> bool {
        self.after.leader = self.outgoing_leader().or_else(|| self.best(&self.after.isr));
        if self.after.leader.is_some() {
            return true;
        }

        // The ISR is empty. A member of the ELR still has every committed record, so electing it is clean.
        let eligible = self.eligible();
        let is_clean = !self.candidates(&eligible).is_empty();
        let leader = if is_clean { self.best(&self.verified(&eligible)) } else { self.unclean_leader() };

        self.after.leader = leader;
        self.after.isr = leader.into_iter().collect();
        self.after.is_recovering |= leader.is_some() && !is_clean;
        leader.is_none() || is_clean
    }

    /// The leader for an unclean election, if one is allowed. The last leader is preferred.
    fn unclean_leader(&self) -> Option<BrokerId> {
        let is_allowed = self.election == Election::Unclean || self.topic.config.unclean_leader_election_enable;
        let candidates = self.candidates(&self.after.replicas);
        let last = self.before.leader.or(self.before.last_known_leader).filter(|last| self.lost != Some(*last));
        last.filter(|last| candidates.contains(last))
            .or_else(|| self.best(&candidates))
            .filter(|_| is_allowed || planted::is(Bug::UncleanElection))
    }

    /// Those of `brokers` that are neither fenced nor shutting down.
    fn candidates(&self, brokers: &[BrokerId]) -> Vec<BrokerId> {
        brokers.iter().copied().filter(|broker| self.image.is_active(*broker)).collect()
    }

    /// The best leader among `candidates`.
    fn best(&self, candidates: &[BrokerId]) -> Option<BrokerId> {
        let rank = |broker: &BrokerId| {
            let is_undrained = self.image.broker(*broker).is_some_and(|broker| !broker.is_drained);
            let is_preferred = self.election == Election::Preferred && self.after.replicas.first() == Some(broker);
            let is_leader = self.before.leader == Some(*broker);
            let place = self.after.replicas.iter().position(|replica| replica == broker);
            let inherited = self.inherited.map(|scopes| scopes.map(|scope| scope.count(*broker)));

            // The most important criterion comes first. The lowest rank wins, so `Reverse` marks an advantage.
            (
                Reverse(self.image.is_active(*broker)),
                Reverse(self.election == Election::Successor(*broker)),
                self.image.is_disk_full(*broker) && self.staying_leader() != Some(*broker),
                Reverse(is_undrained),
                Reverse(is_preferred),
                Reverse(is_leader),
                self.after.removing.contains(broker),
                Reverse(place == Some(0)),
                Reverse(self.before.successor == Some(*broker)),
                inherited,
                place,
            )
        };
        candidates.iter().copied().min_by_key(rank)
    }

    /// The ELR: the replicas outside the ISR that have all records up to the high watermark.
    fn eligible(&self) -> Vec<BrokerId> {
        let stays = |member: &BrokerId| {
            let is_lost = self.lost == Some(*member) && !planted::is(Bug::LostReplicaEligible);
            self.after.replicas.contains(member) && !self.after.isr.contains(member) && !is_lost
        };

        // Below the minimum ISR the high watermark cannot advance, so a former member misses no committed record.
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

/// Applies `change` to the partitions that `concerned` selects. Returns how many changed.
pub(super) fn transition_all(
    draft: &mut Draft,
    concerned: impl Fn(&Topic, &Partition) -> bool,
    change: impl for<'b> Fn(Transition<'b>) -> Transition<'b>,
) -> usize {
    transition_each(draft, concerned, |_, transition| change(transition))
}

/// As [`transition_all`], for a change that depends on the partition.
pub(super) fn transition_each(
    draft: &mut Draft,
    concerned: impl Fn(&Topic, &Partition) -> bool,
    change: impl for<'b> Fn(PartitionId, Transition<'b>) -> Transition<'b>,
) -> usize {
    transition_within(draft, None, concerned, change)
}

/// As [`transition_each`]. With `only`, no other topic is visited.
pub(super) fn transition_within(
    draft: &mut Draft,
    only: Option<TopicId>,
    concerned: impl Fn(&Topic, &Partition) -> bool,
    change: impl for<'b> Fn(PartitionId, Transition<'b>) -> Transition<'b>,
) -> usize {
    let image = draft.image();
    let topics: Vec<&Topic> = match only {
        Some(id) => image.topic_by_id(id).into_iter().collect(),
        None => image.topics().collect(),
    };

    let mut everywhere = Inherited::of(&topics);
    let mut records = Vec::new();
    for topic in topics {
        let mut in_topic = Inherited::of(&[topic]);
        for (index, before) in topic.partitions().filter(|(_, partition)| concerned(topic, partition)) {
            let transition =
                Transition { inherited: Some([&in_topic, &everywhere]), ..Transition::new(image, topic, before) };
            let Some(after) = change(PartitionId { topic: topic.id, index }, transition).finish() else { continue };

            in_topic.update(before, &after);
            everywhere.update(before, &after);
            records.push(after.to_record(topic.id, index));
        }
    }

    let count = records.len();
    for record in records {
        draft.push(Record::Partition(record));
    }
    count
}

/// The record of a new partition, which needs at least one active replica. If the active replicas are too few for the
/// high watermark to advance, the others miss no records and start in the ELR.
pub(super) fn first_state(
    image: &Image,
    topic: &Topic,
    index: PartitionIndex,
    replicas: Vec<BrokerId>,
) -> PartitionRecord {
    let isr: Vec<_> = replicas.iter().copied().filter(|replica| image.is_active(*replica)).collect();
    assert!(!isr.is_empty(), "somebody leads a new partition");

    let mut partition = Partition {
        leader: None,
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
        unverified: Vec::new(),
        reported_logs: Vec::new(),
        successor: None,
        ignores_racks: false,
    };

    partition.isr_min = minimum(image, topic, &partition);
    retain_if_enough(&mut partition.isr, partition.isr_min, None, |member| image.takes_records(member));
    partition.leader = partition.isr.iter().copied().min_by_key(|member| image.is_disk_full(*member));

    if partition.isr.len() < partition.isr_min {
        let replicas = partition.replicas.iter();
        let isr = &partition.isr;
        partition.elr = replicas.copied().filter(|replica| !isr.contains(replica)).collect();
    }
    partition.to_record(topic.id, index)
}

/// The effective `min.insync.replicas` of a partition.
fn minimum(image: &Image, topic: &Topic, partition: &Partition) -> usize {
    let factor = match partition.is_reassigning() && planted::is(Bug::MinimumOfAllReplicas) {
        true => partition.replicas.len(),
        false => partition.replicas_before().count().min(partition.replicas_after().count()),
    };
    Partition::isr_min_of(image.min_insync_replicas(&topic.configs), partition.replicas_before().count(), factor)
}

/// Reduces an ISR to its usable members and `exempt`. That gains nothing if the usable ones are fewer than `minimum`,
/// and then all stay.
fn retain_if_enough(
    isr: &mut Vec<BrokerId>,
    minimum: usize,
    exempt: Option<BrokerId>,
    is_usable: impl Fn(BrokerId) -> bool,
) {
    if isr.iter().filter(|member| is_usable(**member)).count() >= minimum {
        isr.retain(|member| is_usable(*member) || exempt == Some(*member));
    }
}

fn next(epoch: i32) -> i32 {
    epoch.checked_add(1).expect("no partition changes 2^31 times")
}
