//! The membership that [`Operation`](crate::Operation)s control: a [`Group`] that is owned by the application, or by a
//! [`Subscriber`].

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{BrokerId, CommandId, Offset, TopicId};
use highwater_base::time::Instant;

use super::MemberError;
use super::group::Group;
use super::offset_fetches::{OffsetFetch, no_group};
use super::requests::CONSUMER;
use super::subscriber::Subscriber;
use super::subscription::Subscription;
use crate::GroupOffsets;
use crate::answer::Answer;
use crate::boundary::{Outbox, TopicPartition};
use crate::config::ClientConfig;
use crate::consumer::Consumer;
use crate::event::Event;
use crate::metadata::Metadata;
use crate::network::{Backoff, Lane, Network};
use crate::operation::{GroupConfig, Topics};
use crate::purpose::{Purpose, Ticket};
use crate::wake::Wake;

/// The other parts of the client.
pub(crate) struct Context<'a> {
    pub now: Instant,
    pub consumer: &'a mut Consumer,
    pub metadata: &'a mut Metadata,
    pub network: &'a mut Network<Purpose>,
    pub out: &'a mut Outbox,
}

impl Context<'_> {
    pub(super) fn report(&mut self, event: Event) {
        self.out.events.push(event);
    }
}

/// A client's group membership, if it has one.
#[derive(Debug)]
pub(crate) struct Member {
    commit_timeout: Duration,
    metadata_age_max: Duration,
    backoff: Backoff,
    membership: Option<Membership>,
    /// The membership that begins when the current one has left.
    successor: Option<Membership>,
}

#[derive(Debug)]
struct Membership {
    group: Group,
    subscriber: Option<Subscriber>,
}

impl Member {
    pub fn new(config: &ClientConfig) -> Self {
        Self {
            commit_timeout: config.call_timeout,
            metadata_age_max: config.metadata_age_max,
            backoff: Backoff::new(config, 7),
            membership: None,
            successor: None,
        }
    }

    pub fn join(&mut self, config: GroupConfig, protocol_type: String, protocol_name: String, metadata: Bytes) {
        let mut group = Group::new(config, protocol_type, vec![protocol_name], self.backoff.clone());
        group.rejoin(metadata);
        self.begin(Membership { group, subscriber: None });
    }

    pub fn subscribe(&mut self, config: GroupConfig, topics: Topics) {
        let assignors = config.assignors.clone();
        let names = assignors.iter().map(|assignor| assignor.name().to_owned()).collect();
        let group = Group::new(config, CONSUMER.to_owned(), names, self.backoff.clone());
        let subscriber = Subscriber::new(Subscription::new(topics, self.metadata_age_max), assignors);
        self.begin(Membership { group, subscriber: Some(subscriber) });
    }

    pub fn attach(&mut self, config: GroupConfig) {
        self.begin(Membership { group: Group::attached(config, self.backoff.clone()), subscriber: None });
    }

    pub fn rejoin(&mut self, metadata: Bytes) {
        if let Some(Membership { group, subscriber: None }) = self.successor.as_mut().or(self.membership.as_mut()) {
            group.rejoin(metadata);
        }
    }

    pub fn sync(&mut self, generation: i32, assignments: Vec<(String, Bytes)>) {
        if let Some(Membership { group, subscriber: None }) = &mut self.membership {
            group.sync(generation, assignments);
        }
    }

    pub fn release(&mut self) {
        if let Some(Membership { subscriber: Some(subscriber), .. }) = &mut self.membership {
            subscriber.release();
        }
    }

    pub fn commit(
        &mut self,
        id: CommandId,
        offsets: BTreeMap<TopicPartition, Offset>,
        topic_ids: Option<BTreeMap<String, TopicId>>,
        context: &mut Context<'_>,
    ) {
        let may_commit = |membership: &&mut Membership| membership.group.may_commit();
        let Some(Membership { group, subscriber }) = self.membership.as_mut().filter(may_commit) else {
            return context.report(Event::OffsetsCommitted { id, outcome: Err(MemberError::NotCommitted) });
        };
        let earlier = group.commits.len();
        group.commits.push(id, offsets, topic_ids, context.now + self.commit_timeout);
        if let Some(subscriber) = subscriber {
            group.commits.retain(earlier, |partition| subscriber.owns(partition));
        }
    }

    pub fn fetch_offsets(&mut self, id: CommandId, partitions: Vec<TopicPartition>, context: &mut Context<'_>) {
        let Some(membership) = &mut self.membership else {
            return context.report(Event::OffsetsFetched { id, outcome: Err(no_group()) });
        };
        membership.group.fetches.push(OffsetFetch { id, partitions, deadline: context.now + self.commit_timeout });
    }

    pub fn leave(&mut self, context: &mut Context<'_>) {
        let (None, Some(Membership { group, subscriber })) = (self.successor.take(), &mut self.membership) else {
            return context.report(Event::Left(Ok(())));
        };
        subscriber.iter_mut().for_each(|subscriber| subscriber.give_up_all(context));
        group.leave(context);
    }

    /// Whether a subscriber had this partition, and has it no longer.
    pub fn has_given_up(&self, partition: &TopicPartition) -> bool {
        let subscriber = self.membership.as_ref().and_then(|membership| membership.subscriber.as_ref());
        subscriber.is_some_and(|subscriber| subscriber.has_given_up(partition))
    }

    /// `None` without a generation, because a coordinator does not fence a transaction's offsets that have none.
    pub fn group_offsets(&self) -> Option<GroupOffsets> {
        let Membership { group, subscriber } = self.membership.as_ref()?;
        // An eager assignor may have given the member's partitions to others in this very generation.
        let is_eager = subscriber.as_ref().is_some_and(|subscriber| subscriber.assignor(group).is_eager());
        let is_fenced = group.has_generation() && (group.is_synced() || !is_eager);
        is_fenced.then(|| group.link.group_offsets())
    }

    pub fn coordinator(&self) -> Option<BrokerId> {
        self.membership.as_ref()?.group.link.coordinator
    }

    /// Acts on deadlines, and sends the requests that are due.
    pub fn maybe_send(&mut self, wake: &mut Wake, context: &mut Context<'_>) {
        while let Some(membership) = &mut self.membership {
            if membership.drive(wake, context) {
                return;
            }
            self.end(context);
        }
    }

    pub fn on_answer(&mut self, ticket: Ticket, answer: &Answer, context: &mut Context<'_>) {
        let Some(membership) = &mut self.membership else { return };
        membership.group.on_answer(context.now, ticket, answer);
        if !membership.report(context) {
            self.end(context);
        }
    }

    pub fn on_lost(&mut self, now: Instant, ticket: Ticket, reason: &str) {
        self.membership.iter_mut().for_each(|membership| membership.group.on_lost(now, ticket, reason));
    }

    pub fn on_unreachable(&mut self, broker: BrokerId, reason: &str) {
        self.membership.iter_mut().for_each(|membership| membership.group.link.on_unreachable(broker, reason));
    }

    pub fn on_metadata(&mut self, metadata: &Metadata) {
        self.membership.iter_mut().for_each(|membership| membership.group.link.on_metadata(metadata));
    }

    /// Handles the list of topics, or the loss of the request for it.
    pub fn on_topics(&mut self, now: Instant, ticket: Ticket, answer: Option<&Answer>) {
        if let Some(Membership { subscriber: Some(subscriber), .. }) = &mut self.membership {
            subscriber.subscription.on_topics(now, ticket, answer);
        }
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        let Some(Membership { group, subscriber }) = &self.membership else { return };
        assert!(group.events.is_empty() && group.commits.ended.is_empty(), "every event is reported at once");
        subscriber.iter().for_each(Subscriber::check);
    }

    fn begin(&mut self, membership: Membership) {
        let is_leaving = self.membership.as_ref().is_some_and(|current| current.group.is_leaving());
        let place = if is_leaving { &mut self.successor } else { &mut self.membership };
        assert!(place.replace(membership).is_none(), "a client is in one group at a time");
    }

    fn end(&mut self, context: &mut Context<'_>) {
        context.network.abandon(Lane::Group, context.out);
        self.membership = self.successor.take();
    }
}

impl Membership {
    /// Returns whether the membership goes on.
    fn drive(&mut self, wake: &mut Wake, context: &mut Context<'_>) -> bool {
        self.group.expire(wake, context);
        if !self.report(context) {
            return false;
        }
        if let Some(subscriber) = self.subscriber.as_mut().filter(|_| !self.group.is_leaving())
            && let Err(error) = subscriber.drive(&mut self.group, wake, context)
        {
            self.group.end(Err(error));
        } else {
            self.group.maybe_send(wake, context);
        }
        self.report(context)
    }

    /// Passes the group's events to its owner. Returns whether the membership goes on.
    fn report(&mut self, context: &mut Context<'_>) -> bool {
        loop {
            self.group.commits.ended.drain(..).for_each(|event| context.report(event));
            let Some(event) = self.group.events.pop_front() else { return true };
            let has_left = matches!(event, Event::Left(_));
            match &mut self.subscriber {
                Some(subscriber) => subscriber.handle(event, &mut self.group, context),
                None => context.report(event),
            }
            if has_left {
                return false;
            }
        }
    }
}
