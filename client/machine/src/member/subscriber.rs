//! A cooperative consumer: it keeps its partitions through a rebalance, and gives up only those that move (KIP-429).
//!
//! It may offer eager assignors too, and any rebalance may then choose one. As a leader it withholds owned partitions
//! under every assignor, and says so in its assignments. Other clients do not, so under their lead, and once an eager
//! assignor is in use, it revokes all partitions before it joins.
//!
//! Invariants, asserted by [`Subscriber::check`]:
//! * A partition is claimed in every JoinGroup from its assignment until the application releases it or it is lost.
//! * A partition is in at most one of the states unannounced, held and revoking.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::time::Instant;
use highwater_wire::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

use super::group::Group;
use super::link::malformed;
use super::sticky::{self, Candidate};
use super::subscription::Subscription;
use super::{Assignor, Context, MemberError, assigning, requests};
use crate::boundary::TopicPartition;
use crate::event::Event;
use crate::wake::Wake;

/// The user data in the assignments of a leader that withholds owned partitions under eager assignors too.
const WITHHOLDS_OWNED: &[u8] = b"withholds-owned";

/// The first version of a subscription that has the generation (KIP-792).
const SUBSCRIPTION_VERSION: i16 = 2;

/// The interval at which the leader looks for subscribed topics that do not exist.
const MISSING_TOPIC_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Subscriber {
    pub subscription: Subscription,
    assignors: Vec<Assignor>,
    /// Whether all partitions are revoked before the next JoinGroup.
    revokes_all: bool,
    /// Whether this leader has withheld partitions under an eager assignor, whose members start no second rebalance.
    owes_second_round: bool,
    /// The topics in the last JoinGroup.
    joined_with: Vec<String>,
    /// Owned, but the application is told only when the committed offsets are known.
    unannounced: BTreeSet<TopicPartition>,
    held: BTreeSet<TopicPartition>,
    /// Owned until `Release`.
    revoking: BTreeSet<TopicPartition>,
    /// Once held, and not announced again since.
    given_up: BTreeSet<TopicPartition>,
    /// Whether the leader waits for this member to join again without a partition.
    owes_rejoin: bool,
    election: Option<Election>,
    /// The partition counts that the assignment was based on; empty if another member is the leader.
    given_out: BTreeMap<String, usize>,
    look_again_at: Instant,
}

/// A generation whose assignment waits for metadata.
#[derive(Debug)]
struct Election {
    generation: i32,
    candidates: Vec<Candidate>,
    topics: BTreeSet<String>,
    /// Older metadata could lack partitions that members own.
    refresh: u64,
}

impl Subscriber {
    pub fn new(subscription: Subscription, assignors: Vec<Assignor>) -> Self {
        Self {
            subscription,
            assignors,
            revokes_all: false,
            owes_second_round: false,
            joined_with: Vec::new(),
            unannounced: BTreeSet::new(),
            held: BTreeSet::new(),
            revoking: BTreeSet::new(),
            given_up: BTreeSet::new(),
            owes_rejoin: false,
            election: None,
            given_out: BTreeMap::new(),
            look_again_at: Instant::default(),
        }
    }

    /// The assignor of the group's generation.
    pub fn assignor(&self, group: &Group) -> Assignor {
        let name = group.link.protocol_name.as_deref();
        let chosen = self.assignors.iter().find(|assignor| Some(assignor.name()) == name);
        chosen.copied().unwrap_or(Assignor::CooperativeSticky)
    }

    /// Whether the application may commit for a partition.
    pub fn owns(&self, partition: &TopicPartition) -> bool {
        self.held.contains(partition) || self.revoking.contains(partition)
    }

    pub fn has_given_up(&self, partition: &TopicPartition) -> bool {
        self.given_up.contains(partition)
    }

    pub fn release(&mut self) {
        self.revoking.clear();
    }

    pub fn give_up_all(&mut self, context: &mut Context<'_>) {
        self.held.iter().for_each(|partition| context.consumer.unassign(partition));
        self.given_up.append(&mut self.held);
        self.unannounced.clear();
        self.revoking.clear();
    }

    /// Handles an event of the group, and reports what it means for the application.
    pub fn handle(&mut self, event: Event, group: &mut Group, context: &mut Context<'_>) {
        match event {
            Event::RebalanceNeeded => self.election = None,
            Event::Elected { generation, members } => {
                let candidates: Vec<_> = members.into_iter().map(Candidate::new).collect();
                let topics = candidates.iter().flat_map(|candidate| candidate.topics.iter().cloned()).collect();
                self.election =
                    Some(Election { generation, candidates, topics, refresh: context.metadata.begin_refresh() });
            }
            Event::Synced { is_leader, assignment, .. } => {
                if !is_leader {
                    self.given_out.clear();
                }
                match requests::partitions(&assignment) {
                    Ok(assigned) => {
                        let assigned = assigned.into_iter().collect();
                        self.follow_leader(&assignment, &assigned, group, context);
                        self.adopt(assigned, group, context);
                    }
                    Err(error) => group.end(Err(malformed(error))),
                }
            }
            Event::Assigned { .. } => {
                self.given_up.retain(|partition| !self.unannounced.contains(partition));
                // A pause that came too late for the partition's last term must not outlast it.
                self.unannounced.iter().for_each(|partition| context.consumer.unassign(partition));
                self.held.append(&mut self.unannounced);
                context.report(event);
            }
            Event::Lost { .. } | Event::Left(_) => {
                self.give_up_all(context);
                context.report(event);
            }
            Event::Answered { .. }
            | Event::Unreachable { .. }
            | Event::RecordProduced { .. }
            | Event::Timed(_)
            | Event::Fetched { .. }
            | Event::ReachedEnd { .. }
            | Event::ConsumeFailed { .. }
            | Event::Appended { .. }
            | Event::Produced { .. }
            | Event::Transacted { .. }
            | Event::Revoking { .. }
            | Event::OffsetsFetched { .. }
            | Event::Share(_)
            | Event::OffsetsCommitted { .. } => context.report(event),
        }
    }

    /// Assigns partitions if this member is elected, and joins again if there is a reason to.
    pub fn drive(&mut self, group: &mut Group, wake: &mut Wake, context: &mut Context<'_>) -> Result<(), MemberError> {
        self.subscription.maybe_list(wake, context)?;
        self.maybe_assign(group, context)?;
        let has_other_counts = self.watch_counts(wake, context);
        let Some(topics) = self.subscription.names().filter(|_| self.revoking.is_empty()) else { return Ok(()) };
        if group.is_due() || (group.is_stable() && (self.owes_rejoin || has_other_counts || topics != self.joined_with))
        {
            self.joined_with = topics.to_vec();
            self.rejoin(group, context)?;
        }
        Ok(())
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        let Self { unannounced, held, revoking, given_up, .. } = self;
        assert!(held.is_disjoint(unannounced) && held.is_disjoint(given_up), "what is held is in no other state");
        assert!(revoking.is_subset(given_up) && revoking.is_disjoint(unannounced), "what is revoked is given up");
    }

    fn metadata(&self, generation_id: i32) -> Result<Bytes, MemberError> {
        let subscription = ConsumerProtocolSubscription {
            topics: self.joined_with.clone(),
            owned_partitions: assigning::listed(self.held.union(&self.unannounced)),
            generation_id,
            ..Default::default()
        };
        subscription.to_bytes(SUBSCRIPTION_VERSION).map_err(malformed)
    }

    fn offers_eager(&self) -> bool {
        self.assignors.iter().any(|assignor| assignor.is_eager())
    }

    /// Joins again, unless the application must first release its partitions.
    fn rejoin(&mut self, group: &mut Group, context: &mut Context<'_>) -> Result<(), MemberError> {
        if self.revokes_all {
            self.unannounced.clear();
            group.cancel_lookup();
            self.revoke(self.held.clone(), context);
        }

        self.owes_rejoin = !self.revoking.is_empty();
        if !self.owes_rejoin {
            group.rejoin(self.metadata(group.link.generation)?);
        }
        Ok(())
    }

    /// Acts on whether the leader waits for owners to release their partitions.
    fn follow_leader(
        &mut self,
        assignment: &Bytes,
        assigned: &BTreeSet<TopicPartition>,
        group: &mut Group,
        context: &mut Context<'_>,
    ) {
        let user_data = ConsumerProtocolAssignment::from_bytes(assignment).unwrap_or_default().user_data;
        let withholds_owned = user_data.as_deref() == Some(WITHHOLDS_OWNED);
        let assignor = self.assignor(group);
        self.revokes_all = assignor.is_eager() || (self.offers_eager() && !withholds_owned);

        if assignor.is_eager() && !withholds_owned && !self.held.is_subset(assigned) {
            self.give_up_all(context);
            group.commits.fail_all(&MemberError::NotCommitted);
            context
                .report(Event::Lost { reason: format!("the group has changed to the {} assignor", assignor.name()) });
        }
    }

    fn adopt(&mut self, mut assigned: BTreeSet<TopicPartition>, group: &mut Group, context: &mut Context<'_>) {
        self.owes_rejoin = std::mem::take(&mut self.owes_second_round);
        self.owes_rejoin |= !self.held.is_subset(&assigned) || !self.unannounced.is_subset(&assigned);

        // A static member inherits the assignment of its predecessor, which may have had other topics.
        if group.is_static() {
            let count = assigned.len();
            assigned.retain(|partition| self.joined_with.contains(&partition.topic));
            self.owes_rejoin |= assigned.len() < count;
        }

        // What was released before this rebalance may have another owner now.
        group.commits.retain(0, |partition| self.held.contains(partition));
        self.unannounced = &assigned - &self.held;
        self.revoke(&self.held - &assigned, context);
        group.look_up(self.unannounced.iter().cloned().collect());
    }

    fn revoke(&mut self, partitions: BTreeSet<TopicPartition>, context: &mut Context<'_>) {
        for partition in &partitions {
            context.consumer.unassign(partition);
            self.held.remove(partition);
            self.given_up.insert(partition.clone());
        }
        if !partitions.is_empty() {
            context.report(Event::Revoking { partitions: partitions.iter().cloned().collect() });
        }
        self.revoking = partitions;
    }

    fn maybe_assign(&mut self, group: &mut Group, context: &mut Context<'_>) -> Result<(), MemberError> {
        let Some(election) = &self.election else { return Ok(()) };
        let counts = assigning::partition_counts(election.topics.iter(), context.metadata);
        let Some(counts) = counts.filter(|_| context.metadata.has_refreshed(election.refresh)) else { return Ok(()) };
        self.check_topics(context)?;

        let assignor = self.assignor(group);
        let mut shares = assignor.shares(&election.candidates, &counts);
        let has_withheld = sticky::withhold_owned(&election.candidates, &mut shares);
        self.owes_second_round = has_withheld && assignor.is_eager();

        let mut assignments = Vec::new();
        for (candidate, share) in election.candidates.iter().zip(shares) {
            assignments.push((candidate.id.clone(), self.encode_assignment(&share)?));
        }
        group.sync(election.generation, assignments);

        (self.election, self.given_out) = (None, counts);
        self.look_again_at = context.now + MISSING_TOPIC_INTERVAL;
        Ok(())
    }

    fn encode_assignment(&self, share: &[TopicPartition]) -> Result<Bytes, MemberError> {
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: assigning::listed(share.iter()),
            user_data: self.offers_eager().then_some(Bytes::from_static(WITHHOLDS_OWNED)),
        };
        assignment.to_bytes(requests::CONSUMER_PROTOCOL_VERSION).map_err(malformed)
    }

    /// Fails for an own topic that is denied or invalid. It would otherwise count as missing, and nobody would notice.
    fn check_topics(&self, context: &Context<'_>) -> Result<(), MemberError> {
        let mut errors = self.joined_with.iter().filter_map(|topic| context.metadata.partition_count(topic)?.err());
        errors.find(|code| !code.retriable()).map_or(Ok(()), |code| Err(MemberError::Refused(code)))
    }

    /// Returns whether the partition counts differ from those that this member has assigned.
    fn watch_counts(&mut self, wake: &mut Wake, context: &mut Context<'_>) -> bool {
        if self.given_out.values().any(|count| *count == 0) {
            if self.look_again_at <= context.now {
                self.look_again_at = context.now + MISSING_TOPIC_INTERVAL;
                context.metadata.refresh();
            }
            wake.at(self.look_again_at);
        }
        let mut differs = false;
        for (topic, given) in &self.given_out {
            differs |= assigning::partition_count(topic, context.metadata).is_some_and(|count| count != *given);
        }
        differs
    }
}
