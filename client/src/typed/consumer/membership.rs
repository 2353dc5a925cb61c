//! A consumer's place in its group.
//!
//! A revoked partition is released by the poll after the one that reports it, so the application can commit for it in
//! between. A member that is not polled for `max.poll.interval.ms` leaves, and joins again at its next poll (KIP-62).

use std::collections::BTreeMap;

use highwater_base::ids::Offset;
use highwater_client_machine::{GroupOffsets, MemberError, Operation, TopicPartition, Topics};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::commits::{Reply, Response};
use super::partition::{Feed, Partition};
use super::state::State;
use super::{ConsumerEvent, SeekTo, member_error, not_assigned, pair};
use crate::Error;

#[derive(Debug)]
pub(super) struct Membership {
    topics: Option<Topics>,
    phase: Phase,
    /// The member id and generation, as of the last event that was handled.
    pub identity: Option<GroupOffsets>,
    /// The seeks that wait for the first partitions; `None` once those are assigned.
    deferred_seeks: Option<BTreeMap<TopicPartition, SeekTo>>,
    owes_release: bool,
    polled_at: Instant,
    /// Whether `max.poll.interval.ms` has passed since then.
    is_stalled: bool,
    /// Whether a partition with uncommitted records was lost since then.
    pub has_unseen_loss: bool,
    /// The error with which the group has ended the last subscription.
    pub rejection: Option<Error>,
    is_closed: bool,
    close_reply: Option<Reply<()>>,
}

/// What the session was last asked to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Outside,
    /// It uses the group's offsets without being a member.
    Attached,
    Member,
    Leaving,
}

impl Membership {
    pub fn new(now: Instant) -> Self {
        Self {
            topics: None,
            phase: Phase::Outside,
            identity: None,
            deferred_seeks: None,
            owes_release: false,
            polled_at: now,
            is_stalled: false,
            has_unseen_loss: false,
            rejection: None,
            is_closed: false,
            close_reply: None,
        }
    }

    pub fn is_subscribed(&self) -> bool {
        self.topics.is_some()
    }

    pub fn is_in_group(&self) -> bool {
        matches!(self.phase, Phase::Attached | Phase::Member)
    }

    /// Whether the consumer is closed and out of its group.
    pub fn has_ended(&self) -> bool {
        self.is_closed && self.phase == Phase::Outside
    }

    /// Whether the group assigns this topic's partitions.
    pub fn covers(&self, topic: &str) -> bool {
        match &self.topics {
            Some(Topics::Named(names)) => names.iter().any(|name| name == topic),
            Some(Topics::Matching(test)) => test(topic),
            _ => false,
        }
    }

    pub fn may_commit(&self, partition: &Partition) -> bool {
        partition.is_owned || !self.is_subscribed()
    }

    pub fn defer_seek(&mut self, name: TopicPartition, to: SeekTo) -> Result<(), Error> {
        self.deferred_seeks.as_mut().ok_or_else(|| not_assigned(&name))?.insert(name, to);
        Ok(())
    }

    pub fn note_poll(&mut self, now: Instant) {
        self.polled_at = now;
        self.is_stalled = false;
        self.has_unseen_loss = false;
    }

    /// Completes the call that closes the consumer, if one waits.
    pub fn report_closed(&mut self, outcome: Result<(), MemberError>) {
        if let Some(reply) = self.close_reply.take() {
            _ = reply.send(outcome);
        }
    }

    fn should_join(&self) -> bool {
        self.phase == Phase::Outside && self.is_subscribed() && !self.is_stalled && !self.is_closed
    }
}

impl State {
    pub fn subscribe(&mut self, topics: Topics, now: Instant) -> Result<(), Error> {
        self.settings.require_group()?;
        if self.membership.is_subscribed() {
            return Err(Error::Config("the consumer has subscribed already".to_owned()));
        }
        self.membership.topics = Some(topics);
        self.membership.rejection = None;
        self.membership.deferred_seeks = Some(BTreeMap::new());
        self.membership.note_poll(now);

        // From now on the group decides who reads these.
        let covered: Vec<_> =
            self.partitions.keys().filter(|name| self.membership.covers(&name.topic)).cloned().collect();
        for name in covered {
            self.remove_partition(&name);
            self.operations.push(Operation::Unassign(name));
        }
        Ok(())
    }

    /// Leaves the group for good, after the pending commits and transaction.
    pub fn close(&mut self) -> Response<()> {
        let (reply, response) = oneshot::channel();
        self.membership.is_closed = true;
        self.membership.close_reply = Some(reply);
        response
    }

    /// Closes a consumer that is dropped. Only offsets that the application has stored are known to be processed.
    pub fn handle_drop(&mut self) {
        if !self.membership.is_closed && self.settings.auto_commit_interval.is_some() && !self.settings.stores_offsets {
            self.commit_stored();
        }
        self.membership.is_closed = true;
    }

    pub fn check_poll_interval(&mut self, now: Instant) {
        // A call that waited may have ended up to a tick after it was last polled.
        let deadline = self.membership.polled_at + self.settings.poll_interval_max + self.settings.tick();
        if self.membership.phase == Phase::Member && deadline < now && !self.transactions.is_ending {
            self.membership.is_stalled = true;
            self.lose_partitions("it was not polled within max.poll.interval.ms, and joins again when it is");
            self.leave();
        }
    }

    pub fn has_membership_work(&self) -> bool {
        self.membership.should_join() || self.should_leave() || self.membership.has_ended()
    }

    /// Adds the operations that take the session into the group, or out of it.
    pub fn update_membership(&mut self) {
        let Some(group) = &self.settings.group else { return };
        let membership = &mut self.membership;
        let uses_offsets = |operation: &Operation| {
            matches!(operation, Operation::CommitOffsetsById { .. } | Operation::FetchOffsets { .. })
        };
        match &membership.topics {
            Some(topics) if membership.should_join() => {
                self.operations.insert(0, Operation::Subscribe { group: group.clone(), topics: topics.clone() });
                membership.phase = Phase::Member;
            }
            None if membership.phase == Phase::Outside && self.operations.iter().any(uses_offsets) => {
                self.operations.insert(0, Operation::Attach(group.clone()));
                membership.phase = Phase::Attached;
            }
            Some(_) | None => {}
        }

        if self.should_leave() {
            self.leave();
        }
    }

    pub fn handle_assigned(&mut self, partitions: Vec<(TopicPartition, Option<Offset>)>) {
        if partitions.is_empty() || self.membership.phase != Phase::Member {
            return;
        }
        let names = partitions.iter().map(|(name, _)| pair(name)).collect();
        self.notices.push_back(Ok(ConsumerEvent::Assigned(names)));

        let mut seeks = self.membership.deferred_seeks.take().unwrap_or_default();
        for (name, committed) in partitions {
            self.partitions.insert(name.clone(), Partition { is_owned: true, ..Partition::default() });
            match seeks.remove(&name) {
                Some(to) => self.go_to(&name, to),
                None => self.start(&name, committed),
            }
        }
        for name in seeks.keys() {
            log::warn!("cannot seek: {}", not_assigned(name));
        }
    }

    pub fn handle_revoking(&mut self, names: &[TopicPartition]) {
        if self.membership.phase != Phase::Member {
            return;
        }
        for name in names {
            self.discard(name);
            self.partition_mut(name).feed = Feed::Revoked;
        }
        self.membership.owes_release = true;
        self.notices.push_back(Ok(ConsumerEvent::Revoking(names.iter().map(pair).collect())));
    }

    /// Releases the revoked partitions, once the application has taken all notices.
    pub fn maybe_release(&mut self) {
        if !std::mem::take(&mut self.membership.owes_release) {
            return;
        }
        if self.settings.auto_commit_interval.is_some() {
            self.commit_stored();
        }
        for name in self.names_where(|partition| partition.feed == Feed::Revoked) {
            self.remove_partition(&name);
        }
        self.operations.push(Operation::Release);
    }

    pub fn lose_partitions(&mut self, reason: &str) {
        log::warn!("the consumer has lost its assignment: {reason}");
        self.membership.owes_release = false;

        let names = self.names_where(|partition| partition.is_owned);
        for name in &names {
            self.membership.has_unseen_loss |= self.partitions[name].uncommitted.is_some();
            self.remove_partition(name);
        }
        if !names.is_empty() {
            self.notices.push_back(Ok(ConsumerEvent::Lost(names.iter().map(pair).collect())));
        }
    }

    pub fn handle_left(&mut self, outcome: Result<(), MemberError>) {
        let phase = std::mem::replace(&mut self.membership.phase, Phase::Outside);
        if let (Phase::Member, Err(error)) = (phase, &outcome) {
            self.lose_partitions(&error.to_string());
            self.membership.topics = None;
            self.membership.rejection = Some(member_error(error.clone()));
            self.notices.push_back(Err(member_error(error.clone())));
        }
        self.membership.report_closed(outcome);
    }

    fn should_leave(&self) -> bool {
        match self.membership.phase {
            Phase::Attached => self.membership.is_closed || self.membership.is_subscribed(),
            Phase::Member => self.membership.is_closed && !self.transactions.is_ending,
            Phase::Outside | Phase::Leaving => false,
        }
    }

    fn leave(&mut self) {
        self.membership.phase = Phase::Leaving;
        self.operations.push(Operation::Leave);
    }

    fn remove_partition(&mut self, name: &TopicPartition) {
        self.discard(name);
        let removed = self.partitions.remove(name);
        self.transactions.has_lost_records |= removed.is_some_and(|partition| partition.uncommitted.is_some());
    }
}
