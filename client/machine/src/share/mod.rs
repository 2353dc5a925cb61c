//! A member of a share group, which acquires records from the leaders of its partitions and acknowledges each.
//!
//! Invariants:
//! * A fetch starts only while a poll waits and no record is buffered.
//! * The fetches in flight ask for at most the poll's limit together, apart from those that are overdue.
//! * An acknowledgement is reported as successful only if its broker has confirmed it.
//!
//! Sources: KIP-932, KIP-1206 (record limit), KIP-1222 (renewal).
//! Deliberately absent: prefetching, which locks records that other members could process; acknowledgements inside a
//! ShareFetch, whose outcome would wait for the next records.

mod boundary;
mod budget;
mod fetched;
mod locks;
mod membership;
mod session;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId, PartitionId, PartitionIndex, TopicId};
use highwater_base::time::{Instant, Now};
use highwater_wire::{AnyRequest, ErrorCode, ShareFetchRequest, ShareGroupHeartbeatRequest, Uuid};

pub use self::boundary::{
    AcknowledgedRange, Acknowledgement, AcquiredRecord, RecordLock, ShareConfig, ShareError, ShareEvent, ShareOperation,
};
use self::budget::Budget;
use self::membership::Membership;
use self::session::Session;
use crate::ClientConfig;
use crate::answer::Answer;
use crate::boundary::{Outbox, TopicPartition, is_topic_name};
use crate::connection::Connection;
use crate::event::Event;
use crate::metadata::Metadata;
use crate::network::{Backoff, Lane, Network};
use crate::purpose::{Purpose, Ticket};
use crate::random::Random;
use crate::wake::Wake;

/// How long a consumer that closes waits for its brokers, once its acknowledgements have their outcomes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Distinguishes this module's random numbers from others with the client's seed.
const RANDOM_STREAM: u64 = 932;

/// The other parts of the client.
pub(crate) struct Context<'a> {
    pub now: Instant,
    pub metadata: &'a mut Metadata,
    pub network: &'a mut Network<Purpose>,
    pub out: &'a mut Outbox,
}

/// A client's share consumer, if it has one.
#[derive(Debug)]
pub(crate) struct Share {
    config: Box<ClientConfig>,
    consumer: Option<Box<ShareConsumer>>,
}

#[derive(Debug)]
struct ShareConsumer {
    config: ClientConfig,
    poll_interval_max: Duration,
    fetch_template: ShareFetchRequest,
    membership: Membership,
    sessions: BTreeMap<BrokerId, Session>,
    /// The record limit of the poll that waits.
    poll: Option<usize>,
    /// The result of the next poll.
    error: Option<ShareError>,
    commits: Vec<CommandId>,
    /// When the application was last seen.
    active_at: Instant,
    is_closing: bool,
    close_deadline: Option<Instant>,
}

#[derive(Debug)]
struct Identity {
    group: String,
    member_id: String,
}

impl Context<'_> {
    fn report(&mut self, event: ShareEvent) {
        self.out.events.push(Event::Share(event));
    }
}

impl Share {
    pub fn new(config: &ClientConfig) -> Self {
        Self { config: Box::new(config.clone()), consumer: None }
    }

    pub fn handle_operation(&mut self, now: Now, operation: ShareOperation, context: &mut Context<'_>) {
        if let Some(consumer) = &mut self.consumer {
            return consumer.handle_operation(operation, context);
        }
        match operation {
            ShareOperation::Subscribe { config, topics } => {
                self.consumer
                    .insert(Box::new(ShareConsumer::new(now, &self.config, config)))
                    .subscribe(topics, context);
            }
            ShareOperation::Poll { .. } => context.report(ShareEvent::Polled(Err(ShareError::NotSubscribed))),
            ShareOperation::CancelPoll => {}
            ShareOperation::Acknowledge(lock, acknowledgement) => context.report(not_locked(&lock, acknowledgement)),
            ShareOperation::Commit(id) => context.report(ShareEvent::Committed(id)),
            ShareOperation::Close => context.report(ShareEvent::Closed),
        }
    }

    /// Handles a response, or the reason why its connection was lost.
    pub fn handle_response(&mut self, ticket: Ticket, answer: Result<&Answer, &str>, context: &mut Context<'_>) {
        if let Some(consumer) = &mut self.consumer {
            let answer = answer.map_err(|reason| ShareError::Unanswered(reason.to_owned()));
            consumer.handle_response(ticket, answer, context);
        }
    }

    pub fn handle_metadata(&mut self, metadata: &mut Metadata) {
        if let Some(consumer) = &mut self.consumer {
            consumer.membership.coordinator.take_if(|coordinator| !metadata.brokers().contains_key(coordinator));
            consumer.route(metadata);
        }
    }

    pub fn handle_unreachable(&mut self, broker: BrokerId) {
        if let Some(consumer) = &mut self.consumer {
            consumer.membership.coordinator.take_if(|coordinator| *coordinator == broker);
        }
    }

    pub fn maybe_send(&mut self, wake: &mut Wake, context: &mut Context<'_>) {
        let Some(consumer) = &mut self.consumer else { return };
        consumer.maybe_send(wake, context);
        if consumer.is_closed(context.now) {
            self.consumer = None;
            context.network.abandon(Lane::Share, context.out);
            context.report(ShareEvent::Closed);
        }
    }

    pub fn leave_request(&self) -> Option<(BrokerId, ShareGroupHeartbeatRequest)> {
        let membership = &self.consumer.as_ref()?.membership;
        Some((membership.coordinator?, membership.leave_request()))
    }

    pub fn check(&self) {
        for session in self.consumer.iter().flat_map(|consumer| consumer.sessions.values()) {
            session.check();
        }
    }
}

impl ShareConsumer {
    fn new(now: Now, config: &ClientConfig, share: ShareConfig) -> Self {
        // The seed also yields SASL nonces, so the id, which others can list, must not reveal it.
        let mut random = Random::new(config.seed ^ RANDOM_STREAM);
        let unique = random.next() ^ random.next();
        let member_id = Uuid(u128::from(unique) << 64 | u128::from(now.wall.0.cast_unsigned())).to_string();

        let fetch_template = session::fetch_template(config, &share, &member_id);
        Self {
            config: config.clone(),
            poll_interval_max: share.poll_interval_max,
            fetch_template,
            membership: Membership::new(
                Identity { group: share.group, member_id },
                Backoff::new(config, RANDOM_STREAM),
            ),
            sessions: BTreeMap::new(),
            poll: None,
            error: None,
            commits: Vec::new(),
            active_at: now.mono,
            is_closing: false,
            close_deadline: None,
        }
    }

    fn handle_operation(&mut self, operation: ShareOperation, context: &mut Context<'_>) {
        self.active_at = context.now;
        match operation {
            ShareOperation::Subscribe { topics, .. } => self.subscribe(topics, context),
            ShareOperation::Poll { records_max } => self.poll = Some(records_max.max(1)),
            ShareOperation::CancelPoll => self.poll = None,
            ShareOperation::Acknowledge(lock, acknowledgement) => self.acknowledge(&lock, acknowledgement, context),
            ShareOperation::Commit(id) => self.commits.push(id),
            ShareOperation::Close => self.is_closing = true,
        }
    }

    fn subscribe(&mut self, topics: Vec<String>, context: &mut Context<'_>) {
        let (valid, invalid): (Vec<_>, Vec<_>) = topics.into_iter().partition(|topic| is_topic_name(topic));
        if !invalid.is_empty() {
            self.error = Some(ShareError::Rejected(ErrorCode::InvalidTopicException, None));
        }
        self.membership.subscribe(valid);
        self.route(context.metadata);
    }

    fn acknowledge(&mut self, lock: &RecordLock, acknowledgement: Acknowledgement, context: &mut Context<'_>) {
        let session = self.sessions.get_mut(&lock.origin.broker).filter(|_| !self.is_closing);
        if !session.is_some_and(|session| session.locks.acknowledge(context.now, lock, acknowledgement)) {
            context.report(not_locked(lock, acknowledgement));
        }
    }

    fn handle_response(&mut self, ticket: Ticket, answer: Result<&Answer, ShareError>, context: &mut Context<'_>) {
        if self.membership.awaits(ticket) {
            let outcome = self.membership.handle_response(context.now, answer);
            self.note_outcome(outcome);
            self.route(context.metadata);
        } else if let Some(session) = self.sessions.values_mut().find(|session| session.awaits(ticket)) {
            let outcome = session.handle_response(answer, context);
            self.note_outcome(outcome);
        }
    }

    fn note_outcome(&mut self, outcome: Result<(), ShareError>) {
        if let Some(error) = outcome.err().filter(|error| !error.is_transient()) {
            self.error = Some(error);
        }
    }

    /// Gives each assigned partition to the session with its leader.
    fn route(&mut self, metadata: &mut Metadata) {
        let mut names = BTreeMap::new();
        for topic in &self.membership.topics {
            metadata.watch(topic, false);
            names.extend(metadata.topic_id(topic).map(|id| (id, topic)));
        }
        for session in self.sessions.values_mut() {
            session.assigned.clear();
        }

        for id in &self.membership.assignment {
            let partition = names.get(&id.topic).map(|topic| TopicPartition::new(*topic, id.index));
            let leader = partition.as_ref().and_then(|partition| metadata.leader(partition));
            let Some((partition, leader)) = partition.zip(leader) else {
                metadata.refresh();
                continue;
            };
            let new_session = || Session::new(leader.broker, Backoff::new(&self.config, RANDOM_STREAM));
            self.sessions.entry(leader.broker).or_insert_with(new_session).assigned.insert(*id, partition);
        }
        self.sessions.retain(|_, session| session.is_open() || !session.assigned.is_empty());
    }

    fn maybe_send(&mut self, wake: &mut Wake, context: &mut Context<'_>) {
        for session in self.sessions.values_mut() {
            session.watch_connection(context);
        }
        self.maybe_heartbeat(wake, context);
        if let Some(records_max) = self.poll.filter(|_| !self.is_closing) {
            self.serve_poll(records_max, context);
        }
        for session in self.sessions.values_mut() {
            session.maybe_acknowledge(&self.membership.identity, self.is_closing, context);
            session.wake(wake);
        }

        if self.sessions.values().any(Session::is_acknowledging) {
            return;
        }
        for id in self.commits.drain(..) {
            context.report(ShareEvent::Committed(id));
        }
        if self.is_closing {
            wake.at(*self.close_deadline.get_or_insert(context.now + CLOSE_TIMEOUT));
            self.maybe_heartbeat(wake, context);
        }
    }

    /// A stalled application leaves the group, since it may be the only member that has a partition.
    fn maybe_heartbeat(&mut self, wake: &mut Wake, context: &mut Context<'_>) {
        if self.poll.is_some() {
            self.active_at = context.now;
        }
        let stalled_at = self.active_at + self.poll_interval_max;
        wake.at(stalled_at);

        self.membership.set_wanted(self.close_deadline.is_none() && context.now < stalled_at);
        let outcome = self.membership.maybe_send(wake, context);
        self.note_outcome(outcome);
    }

    fn serve_poll(&mut self, records_max: usize, context: &mut Context<'_>) {
        let records = if self.error.is_none() { self.take_records(records_max, context) } else { Vec::new() };
        if records.is_empty() && self.error.is_none() {
            self.maybe_fetch(records_max, context);
        }

        let result = if records.is_empty() { self.error.take().map(Err) } else { Some(Ok(records)) };
        if let Some(result) = result {
            self.poll = None;
            context.report(ShareEvent::Polled(result));
        }
    }

    fn take_records(&mut self, records_max: usize, context: &mut Context<'_>) -> Vec<AcquiredRecord> {
        let bytes_max = usize::try_from(self.fetch_template.max_bytes).unwrap_or(usize::MAX);
        let mut records = Vec::new();
        let mut bytes = 0;
        for session in self.sessions.values_mut() {
            while records.is_empty() || records.len() < records_max && bytes < bytes_max {
                let Some(decoded) = session.take_batch(context) else { break };
                bytes += decoded.bytes;
                records.extend(decoded.records);
                self.error = self.error.take().or(decoded.error);
            }
        }
        records
    }

    fn maybe_fetch(&mut self, records_max: usize, context: &mut Context<'_>) {
        let reserved = self.sessions.values().map(|session| session.reserved(context.now)).sum();
        let mut sessions: Vec<_> = self.sessions.values_mut().filter(|session| !session.assigned.is_empty()).collect();
        let busy_brokers = sessions.iter().filter(|session| session.is_busy(context.now)).count();
        let mut budget = Budget { records_max, reserved, brokers: sessions.len(), busy_brokers };

        sessions.sort_by_key(|session| session.last_fetch);
        for session in sessions {
            let Some(allowance) = budget.allowance(session.is_busy(context.now)) else { break };
            match session.maybe_fetch(&self.fetch_template, &self.config, allowance, context) {
                Ok(records) => budget.reserved += records,
                Err(error) => self.error = Some(error),
            }
        }
    }

    /// A fetch that still waits is awaited, since a session that ends with its connection spends its deliveries.
    fn is_closed(&self, now: Instant) -> bool {
        let Some(deadline) = self.close_deadline else { return false };
        let has_session = self.sessions.values().any(|session| session.is_open() || session.is_fetching());
        deadline <= now || self.membership.has_left() && !has_session
    }
}

fn not_locked(lock: &RecordLock, acknowledgement: Acknowledgement) -> ShareEvent {
    let range = AcknowledgedRange::new(&lock.origin, lock.offset..lock.offset + 1, acknowledgement);
    ShareEvent::Acknowledged(range, Err(ShareError::NotLocked))
}

fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic: TopicId(topic.0), index: PartitionIndex(index) }
}

fn transmit(
    now: Instant,
    connection: &mut Connection<Purpose>,
    ticket: Ticket,
    request: impl Into<AnyRequest>,
    out: &mut Outbox,
) -> Result<(), ShareError> {
    let request = request.into();
    let version = connection.version_for(request.key()).map_err(ShareError::protocol)?;
    connection.send(now, &request, version, Purpose::Share(ticket), out).map_err(ShareError::protocol)
}
