//! What a consumer and its background task share. It does no I/O: it takes the session's events and the application's
//! calls, and queues operations for the session.
//!
//! Invariants, asserted by [`State::check`]:
//! * Buffered records are of partitions that the consumer has, and that are neither paused nor revoked.
//! * Only a subscriber owns partitions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use highwater_base::ids::{CommandId, Offset, TopicId};
use highwater_client_machine::{ConsumeError, Event, Operation, TopicPartition};
use highwater_wire::ErrorCode;
use highwater_wire::records::Record;
use tokio::time::Instant;

use super::commits::Commits;
use super::membership::Membership;
use super::partition::{Feed, Partition, Validity};
use super::settings::Settings;
use super::transaction::Transactions;
use super::{ConsumerEvent, Message};
use crate::Error;

#[derive(Debug)]
pub(super) struct State {
    pub settings: Settings,
    pub partitions: BTreeMap<TopicPartition, Partition>,
    pub paused: BTreeSet<TopicPartition>,
    pub membership: Membership,
    pub commits: Commits,
    pub transactions: Transactions,
    /// Errors and changes of the assignment, which go before records.
    pub notices: VecDeque<Result<ConsumerEvent, Error>>,
    /// The records that the application is taking, with the name of their topic.
    batch: Option<(Arc<str>, TopicPartition, std::vec::IntoIter<Record>)>,
    /// What follows them. Nothing is fetched while it has entries, which bounds it.
    buffer: VecDeque<(TopicPartition, Buffered)>,
    is_suspended: bool,
    pub operations: Vec<Operation>,
    last_id: u64,
    /// The call that waits.
    pub waker: Option<Waker>,
}

#[derive(Debug)]
enum Buffered {
    Records(Vec<Record>),
    End(Offset),
    OutOfRange(Offset),
    Failure(ConsumeError),
}

impl State {
    pub fn new(settings: Settings, now: Instant) -> Self {
        Self {
            settings,
            partitions: BTreeMap::new(),
            paused: BTreeSet::new(),
            membership: Membership::new(now),
            commits: Commits::new(now),
            transactions: Transactions::default(),
            notices: VecDeque::new(),
            batch: None,
            buffer: VecDeque::new(),
            is_suspended: false,
            operations: Vec::new(),
            last_id: 0,
            waker: None,
        }
    }

    /// The next event for the application, which has processed all earlier ones.
    pub fn poll(&mut self, now: Instant) -> Option<Result<ConsumerEvent, Error>> {
        self.membership.note_poll(now);
        // The outcome of a cancelled `commit_with` decides which record is next.
        if self.transactions.is_ending {
            return None;
        }
        self.follow_aborts();
        self.maybe_auto_commit(now);

        loop {
            if let Some(notice) = self.notices.pop_front() {
                return Some(notice);
            }
            self.maybe_release();
            if let Some(message) = self.take_record() {
                return Some(Ok(ConsumerEvent::Message(message)));
            }
            let (name, buffered) = self.buffer.pop_front()?;
            self.open(name, buffered);
        }
    }

    /// Handles an event of the session, which also knows the topic id of each position.
    pub fn handle(&mut self, event: Event, topic_id: impl Fn(&TopicPartition) -> Option<TopicId>) {
        match event {
            Event::Fetched { partition, records, .. } => {
                let is_current = self.accept_fetch(&partition, Offset(records[0].offset), topic_id(&partition));
                if is_current {
                    self.buffer.push_back((partition, Buffered::Records(records)));
                }
            }
            Event::ReachedEnd { partition, offset } => {
                let is_current = self.accept_fetch(&partition, offset, topic_id(&partition));
                if is_current && self.settings.reports_ends {
                    self.buffer.push_back((partition, Buffered::End(offset)));
                }
            }
            Event::ConsumeFailed { partition, error } => self.handle_failure(partition, error),
            Event::OffsetsCommitted { id, outcome } => self.handle_committed(id, outcome),
            Event::OffsetsFetched { id, outcome } => self.handle_offsets(id, outcome),
            Event::Assigned { partitions } => self.handle_assigned(partitions),
            Event::Revoking { partitions } => self.handle_revoking(&partitions),
            Event::Lost { reason } => self.lose_partitions(&reason),
            Event::Left(outcome) => self.handle_left(outcome),
            _ => {}
        }
    }

    /// Does what is due at every [`Settings::tick`].
    pub fn handle_tick(&mut self, now: Instant) {
        self.check_poll_interval(now);
        for name in self.names_where(|partition| partition.feed == Feed::Retrying) {
            self.refetch(&name);
        }
    }

    /// Whether the background task has something to do.
    pub fn has_work(&self) -> bool {
        let is_full = !self.buffer.is_empty();
        !self.operations.is_empty() || self.is_suspended != is_full || self.has_membership_work()
    }

    /// The operations for the session, all of whose events must have been handled.
    pub fn take_operations(&mut self) -> Vec<Operation> {
        if !self.operations.is_empty() {
            for partition in self.partitions.values_mut().filter(|partition| partition.feed == Feed::Seeking) {
                partition.feed = Feed::Reading;
            }
        }
        self.update_membership();

        let is_full = !self.buffer.is_empty();
        if self.is_suspended != is_full {
            self.is_suspended = is_full;
            self.operations.push(Operation::SuspendFetching(is_full));
        }
        std::mem::take(&mut self.operations)
    }

    /// Drops what was fetched of a partition.
    pub fn discard(&mut self, name: &TopicPartition) {
        self.batch.take_if(|(_, current, _)| current == name);
        self.buffer.retain(|(other, _)| other != name);
    }

    /// Like [`discard`](Self::discard), but keeps the failure that has ended the partition.
    pub fn discard_records(&mut self, name: &TopicPartition) {
        self.batch.take_if(|(_, current, _)| current == name);
        self.buffer
            .retain(|(other, buffered)| other != name || !matches!(buffered, Buffered::Records(_) | Buffered::End(_)));
    }

    pub fn names_where(&self, test: impl Fn(&Partition) -> bool) -> Vec<TopicPartition> {
        self.partitions.iter().filter(|(_, partition)| test(partition)).map(|(name, _)| name.clone()).collect()
    }

    pub fn partition_mut(&mut self, name: &TopicPartition) -> &mut Partition {
        self.partitions.get_mut(name).expect("the caller has found the partition")
    }

    pub fn next_id(&mut self) -> CommandId {
        self.last_id += 1;
        CommandId(self.last_id)
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        let with_records = self.buffer.iter().filter(|(_, buffered)| matches!(buffered, Buffered::Records(_)));
        for name in with_records.map(|(name, _)| name).chain(self.batch.iter().map(|(_, name, _)| name)) {
            let is_read = self.partitions.get(name).is_some_and(|partition| partition.feed != Feed::Revoked);
            assert!(is_read && !self.paused.contains(name), "{name} has records, so it must be read");
        }
        let owns_any = self.partitions.values().any(|partition| partition.is_owned);
        assert!(!owns_any || self.membership.is_subscribed(), "only a subscriber owns partitions");
    }

    fn take_record(&mut self) -> Option<Message> {
        let (topic, name, records) = self.batch.as_mut()?;
        let Record { offset, timestamp, key, value, headers } = records.next()?;
        let partition = self.partitions.get_mut(name).expect("records are discarded with their partition");
        partition.advance(Offset(offset), self.settings.stores_offsets);
        self.transactions.has_unreported_failure = false;
        Some(Message {
            topic: Arc::clone(topic),
            partition: name.index.0,
            offset,
            timestamp,
            key,
            value,
            headers,
            topic_id: partition.topic_id,
        })
    }

    /// Acts on the entry of the buffer that the application has reached.
    fn open(&mut self, name: TopicPartition, buffered: Buffered) {
        match buffered {
            Buffered::Records(records) => self.batch = Some((name.topic.as_str().into(), name, records.into_iter())),
            Buffered::End(Offset(offset)) => {
                let end = ConsumerEvent::EndOfPartition { topic: name.topic, partition: name.index.0, offset };
                self.notices.push_back(Ok(end));
            }
            Buffered::OutOfRange(offset) => self.reset(&name, offset),
            Buffered::Failure(error) => self.report_failure(&name, &error),
        }
    }

    pub fn report_failure(&mut self, name: &TopicPartition, error: &dyn std::error::Error) {
        self.notices.push_back(Err(Error::Unavailable(format!("cannot read {name}: {error}"))));
    }

    /// Notes a fetch that has succeeded from `first` on. Returns whether its result is for the application.
    fn accept_fetch(&mut self, name: &TopicPartition, first: Offset, topic_id: Option<TopicId>) -> bool {
        let Some(partition) = self.partitions.get_mut(name).filter(|partition| partition.feed == Feed::Reading) else {
            return false;
        };

        // The session's own report of a new topic is dropped if it coincides with a seek.
        if partition.topic_id.zip(topic_id).is_some_and(|(known, fetched)| known != fetched) {
            if let Some(position) = partition.position.filter(|position| position.0 > 0) {
                self.operations.push(Operation::Pause(vec![name.clone()]));
                self.handle_failure(name.clone(), ConsumeError::OutOfRange(position));
                return false;
            }
            partition.forget_topic();
        }

        partition.validity = Validity::Valid;
        partition.topic_id = topic_id.or(partition.topic_id);
        if partition.position.is_none() {
            partition.move_to(first, self.settings.stores_offsets);
        }
        if let Some((_, offset)) = partition.unverified.take().filter(|(id, _)| topic_id.is_none_or(|own| own == *id)) {
            partition.store(Some(offset));
        }
        true
    }

    fn handle_failure(&mut self, name: TopicPartition, error: ConsumeError) {
        let Some(partition) = self.partitions.get_mut(&name).filter(|partition| partition.feed == Feed::Reading) else {
            return;
        };
        partition.feed = Feed::Stopped;
        match error {
            ConsumeError::OutOfRange(offset) => {
                partition.validity = Validity::OutOfRange;
                self.buffer.push_back((name, Buffered::OutOfRange(offset)));
            }
            ConsumeError::Refused(ErrorCode::UnknownTopicOrPartition) => {
                partition.feed = Feed::Retrying;
                if partition.validity != Validity::Missing {
                    partition.validity = Validity::Missing;
                    self.buffer.push_back((name, Buffered::Failure(error)));
                }
            }
            ConsumeError::Refused(_) | ConsumeError::Damaged { .. } | ConsumeError::Unsupported(_) => {
                self.buffer.push_back((name, Buffered::Failure(error)));
            }
        }
    }
}
