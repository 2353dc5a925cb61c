//! A cooperative consumer: it keeps its partitions through a rebalance, and gives up only those that move (KIP-429).
//!
//! Invariants, asserted by [`Subscriber::check`]:
//! * A partition is claimed in every JoinGroup from its assignment until the application releases it or it is lost.
//! * A partition is in at most one of the states unannounced, held and revoking.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::time::Instant;
use highwater_wire::ConsumerProtocolSubscription;

use super::group::Group;
use super::link::senseless;
use super::sticky::{self, Candidate};
use super::subscription::Subscription;
use super::{Context, MemberError, assigning, requests};
use crate::boundary::TopicPartition;
use crate::operation::Event;
use crate::wake::Wake;

pub(super) const ASSIGNOR: &str = "cooperative-sticky";

/// The first version of a subscription that has the generation (KIP-792).
const SUBSCRIPTION_VERSION: i16 = 2;

/// The interval at which the leader looks for subscribed topics that do not exist.
const MISSING_TOPIC_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Subscriber {
    pub subscription: Subscription,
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
    pub fn new(subscription: Subscription) -> Self {
        Self {
            subscription,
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
                    Ok(assigned) => self.adopt(assigned.into_iter().collect(), group, context),
                    Err(error) => group.end(Err(senseless(error))),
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
            Event::Completion(_)
            | Event::Appended { .. }
            | Event::Produced { .. }
            | Event::Transacted { .. }
            | Event::Revoking { .. }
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
            (self.joined_with, self.owes_rejoin) = (topics.to_vec(), false);
            group.rejoin(self.metadata(group.link.generation)?);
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
        subscription.to_bytes(SUBSCRIPTION_VERSION).map_err(senseless)
    }

    fn adopt(&mut self, assigned: BTreeSet<TopicPartition>, group: &mut Group, context: &mut Context<'_>) {
        self.owes_rejoin = !self.held.is_subset(&assigned) || !self.unannounced.is_subset(&assigned);
        // What was released before this rebalance may have another owner now.
        group.commits.retain(0, |partition| self.held.contains(partition));
        self.revoking = &self.held - &assigned;
        self.unannounced = &assigned - &self.held;
        self.held.retain(|partition| assigned.contains(partition));
        if !self.revoking.is_empty() {
            self.revoking.iter().for_each(|partition| context.consumer.unassign(partition));
            self.given_up.extend(self.revoking.iter().cloned());
            context.report(Event::Revoking { partitions: self.revoking.iter().cloned().collect() });
        }
        group.look_up(self.unannounced.iter().cloned().collect());
    }

    fn maybe_assign(&mut self, group: &mut Group, context: &mut Context<'_>) -> Result<(), MemberError> {
        let Some(election) = &self.election else { return Ok(()) };
        let counts = assigning::partition_counts(election.topics.iter(), context.metadata);
        let Some(counts) = counts.filter(|_| context.metadata.has_refreshed(election.refresh)) else { return Ok(()) };
        self.check_topics(context)?;
        group.sync(election.generation, sticky::assign(&election.candidates, &counts).map_err(senseless)?);
        (self.election, self.given_out) = (None, counts);
        self.look_again_at = context.now + MISSING_TOPIC_INTERVAL;
        Ok(())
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
