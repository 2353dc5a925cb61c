//! The share session with one broker.
//!
//! Invariants:
//! * At most one request is in flight, since each has the next epoch.
//! * A session and its locks end with its connection.
//! * An acknowledgement is sent once, in the session that acquired its record.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{BrokerId, ConnectionId, PartitionId};
use highwater_base::time::Instant;
use highwater_wire::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgeType, AcknowledgementBatch,
};
use highwater_wire::share_fetch::{FetchPartition, FetchTopic, ForgottenTopic};
use highwater_wire::{Records, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, Uuid};

use super::boundary::{Origin, ShareConfig, ShareError};
use super::budget::{Allowance, SHORT_WAIT};
use super::fetched::{Decoded, Fetched};
use super::locks::{Locks, Pending};
use super::{Context, Identity, partition_id, transmit};
use crate::answer::Answer;
use crate::network::{Backoff, Lane};
use crate::purpose::Ticket;
use crate::wake::Wake;
use crate::{ClientConfig, TopicPartition};

const OPENING: i32 = 0;
const CLOSING: i32 = -1;

/// How late a response may be before the other brokers get this one's part of the record limit.
const OVERDUE_MARGIN: Duration = Duration::from_secs(2);

/// The shortest interval between empty fetches, which may not have waited at the broker.
const IDLE_FETCH_INTERVAL: Duration = Duration::from_millis(20);

/// After so many ShareAcknowledge requests in a row, a fetch goes first.
const ACKNOWLEDGE_STREAK_MAX: u32 = 4;

#[derive(Debug)]
pub(super) struct Session {
    broker: BrokerId,
    /// The assigned partitions that the broker leads.
    pub assigned: BTreeMap<PartitionId, TopicPartition>,
    pub locks: Locks,
    /// Whether the last fetch had records.
    had_records: bool,
    pub last_fetch: Option<Ticket>,
    /// When the request in flight is overdue.
    overdue_at: Instant,
    /// The partitions in the broker's copy of the session.
    registered: BTreeMap<PartitionId, TopicPartition>,
    /// `None` while no session is open.
    connection: Option<ConnectionId>,
    next_epoch: i32,
    in_flight: Option<(Ticket, Request)>,
    fetched: VecDeque<Fetched>,
    acknowledge_streak: u32,
    failures: u32,
    fetch_at: Instant,
    /// When the last fetch was sent.
    requested_at: Instant,
    backoff: Backoff,
}

#[derive(Debug)]
enum Request {
    Fetch { records: usize },
    Acknowledge(Vec<Pending>),
    Close,
}

impl Session {
    pub fn new(broker: BrokerId, backoff: Backoff) -> Self {
        Self {
            broker,
            assigned: BTreeMap::new(),
            locks: Locks::default(),
            had_records: false,
            overdue_at: Instant::default(),
            last_fetch: None,
            registered: BTreeMap::new(),
            connection: None,
            next_epoch: OPENING,
            in_flight: None,
            fetched: VecDeque::new(),
            acknowledge_streak: 0,
            failures: 0,
            fetch_at: Instant::default(),
            requested_at: Instant::default(),
            backoff,
        }
    }

    pub fn is_open(&self) -> bool {
        self.connection.is_some()
    }

    pub fn is_fetching(&self) -> bool {
        matches!(self.in_flight, Some((_, Request::Fetch { .. })))
    }

    pub fn is_acknowledging(&self) -> bool {
        self.locks.has_unsent() || matches!(self.in_flight, Some((_, Request::Acknowledge(_))))
    }

    pub fn awaits(&self, ticket: Ticket) -> bool {
        self.in_flight.as_ref().is_some_and(|(awaited, _)| *awaited == ticket)
    }

    /// How many records the fetch in flight may acquire.
    pub fn reserved(&self, now: Instant) -> usize {
        let Some((_, Request::Fetch { records })) = self.in_flight else { return 0 };
        if self.overdue_at > now { records } else { 0 }
    }

    /// Whether the broker is expected to return records soon.
    pub fn is_busy(&self, now: Instant) -> bool {
        self.had_records && (self.in_flight.is_none() || self.overdue_at > now)
    }

    /// Ends the session if its connection is gone.
    pub fn watch_connection(&mut self, context: &mut Context<'_>) {
        if self.is_open() && self.connection != context.network.connection_on(self.broker, Lane::Share) {
            self.reset(context);
        }
    }

    /// Decodes the next fetched batch whose locks are still valid, for the application.
    pub fn take_batch(&mut self, context: &mut Context<'_>) -> Option<Decoded> {
        while let Some(mut fetched) = self.fetched.pop_front() {
            let leader = context.metadata.leader(&fetched.origin.partition);
            if fetched.origin.expires_at <= context.now || leader.is_some_and(|leader| leader.broker != self.broker) {
                continue;
            }

            let decoded = fetched.decode_batch();
            self.locks.add(&fetched.origin, &decoded, context);
            if !fetched.is_at_end() {
                self.fetched.push_front(fetched);
            }
            return Some(decoded);
        }
        None
    }

    /// Returns how many records it has asked for.
    pub fn maybe_fetch(
        &mut self,
        template: &ShareFetchRequest,
        config: &ClientConfig,
        allowance: Allowance,
        context: &mut Context<'_>,
    ) -> Result<usize, ShareError> {
        let now = context.now;
        let acknowledges_first = self.locks.has_unsent() && self.acknowledge_streak < ACKNOWLEDGE_STREAK_MAX;
        if self.in_flight.is_some() || acknowledges_first || self.fetch_at > now {
            return Ok(0);
        }
        let ticket = context.network.ticket();
        let Some(connection) = context.network.ready_on(now, self.broker, Lane::Share, context.out) else {
            return Ok(0);
        };

        self.locks.forget_expired(now);
        let wait = allowance.wait.min(config.consumer.fetch_wait_max).min(self.wait_max());
        let request = self.fetch_request(template, Allowance { wait, ..allowance });
        transmit(now, connection, ticket, request, context.out).inspect_err(|_| self.back_off(now))?;
        connection.wait_until(now + wait + config.request_timeout);

        self.connection = Some(connection.id());
        self.registered.clone_from(&self.assigned);
        self.last_fetch = Some(ticket);
        self.requested_at = now;
        self.acknowledge_streak = 0;
        self.overdue_at = now + wait + OVERDUE_MARGIN;
        self.note_sent(ticket, Request::Fetch { records: allowance.records });
        Ok(allowance.records)
    }

    /// Sends the acknowledgements. Without any, it closes a session that is no longer needed.
    pub fn maybe_acknowledge(&mut self, identity: &Identity, is_closing: bool, context: &mut Context<'_>) {
        let is_unused = self.assigned.is_empty() && self.fetched.is_empty() && !self.locks.holds_any();
        if !self.is_open() || self.in_flight.is_some() || !(self.locks.has_unsent() || is_closing || is_unused) {
            return;
        }
        let ticket = context.network.ticket();
        let Some(connection) = context.network.ready_on(context.now, self.broker, Lane::Share, context.out) else {
            return;
        };

        let pending = self.locks.take_unsent();
        let epoch = if pending.is_empty() { CLOSING } else { self.next_epoch };
        let request = acknowledge_request(identity, epoch, &pending);
        self.acknowledge_streak = self.acknowledge_streak.saturating_add(1);
        self.overdue_at = context.now + OVERDUE_MARGIN;
        match transmit(context.now, connection, ticket, request, context.out) {
            Ok(()) if epoch == CLOSING => self.note_sent(ticket, Request::Close),
            Ok(()) => self.note_sent(ticket, Request::Acknowledge(pending)),
            Err(_) if epoch == CLOSING => self.reset(context),
            Err(error) => fail_all(pending, &error, context),
        }
    }

    /// Returns the error of a fetch. Those of acknowledgements are events.
    pub fn handle_response(
        &mut self,
        answer: Result<&Answer, ShareError>,
        context: &mut Context<'_>,
    ) -> Result<(), ShareError> {
        let (ticket, request) = self.in_flight.take().expect("the response is awaited");
        match request {
            Request::Fetch { .. } => {
                let response = answer.and_then(decode_fetched).inspect_err(|_| self.fail(context))?;
                return self.handle_fetched(ticket, response, context);
            }
            Request::Acknowledge(pending) => match answer.and_then(decode_acknowledged) {
                Ok(outcomes) => report_all(pending, &outcomes, context),
                Err(error) => {
                    fail_all(pending, &error, context);
                    self.fail(context);
                }
            },
            Request::Close => self.reset(context),
        }
        Ok(())
    }

    pub fn wake(&self, wake: &mut Wake) {
        wake.at(if self.in_flight.is_some() { self.overdue_at } else { self.fetch_at });
    }

    pub fn check(&self) {
        let has_records = self.locks.holds_any() || self.locks.has_unsent() || !self.fetched.is_empty();
        assert!(self.is_open() || !has_records && self.in_flight.is_none(), "locks and requests need a session");
        assert!(!self.is_fetching() || self.fetched.is_empty(), "at most one response of a broker is buffered");
    }

    /// Acknowledgements cannot be sent while a fetch waits.
    fn wait_max(&self) -> Duration {
        match (self.locks.has_unsent(), self.locks.holds_any()) {
            (true, _) => Duration::ZERO,
            (false, true) => SHORT_WAIT,
            (false, false) => Duration::MAX,
        }
    }

    fn fetch_request(&self, template: &ShareFetchRequest, allowance: Allowance) -> ShareFetchRequest {
        let row = |id: &PartitionId| (*id, FetchPartition { partition_index: id.index.0, ..Default::default() });
        let added = by_topic(self.assigned.keys().filter(|id| !self.registered.contains_key(id)).map(row));
        let removed = self.registered.keys().filter(|id| !self.assigned.contains_key(id));
        let removed = by_topic(removed.map(|id| (*id, id.index.0)));

        let max_records = i32::try_from(allowance.records).unwrap_or(i32::MAX);
        ShareFetchRequest {
            share_session_epoch: self.next_epoch,
            max_wait_ms: i32::try_from(allowance.wait.as_millis()).unwrap_or(i32::MAX),
            max_records,
            batch_size: max_records,
            topics: added.map(|(topic_id, partitions)| FetchTopic { topic_id, partitions }).collect(),
            forgotten_topics_data: removed
                .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions })
                .collect(),
            ..template.clone()
        }
    }

    fn note_sent(&mut self, ticket: Ticket, request: Request) {
        self.in_flight = Some((ticket, request));
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
    }

    fn handle_fetched(
        &mut self,
        fetch: Ticket,
        response: ShareFetchResponse,
        context: &mut Context<'_>,
    ) -> Result<(), ShareError> {
        let lock_duration = Duration::from_millis(response.acquisition_lock_timeout_ms.unsigned_abs().into());
        let expires_at = context.now + lock_duration;
        let Self { broker, requested_at, .. } = *self;
        let mut errors = Vec::new();
        for topic in response.responses {
            for row in topic.partitions {
                let id = partition_id(topic.topic_id, row.partition_index);
                let Some(partition) = self.registered.get(&id).cloned() else { continue };
                if let Err(error) = ShareError::check(row.error_code, row.error_message) {
                    context.metadata.refresh();
                    errors.push(error);
                } else if !row.acquired_records.is_empty() {
                    let origin = Origin { fetch, id, partition, broker, lock_duration, requested_at, expires_at };
                    let bytes = if let Records::Inline(bytes) = row.records { bytes } else { Bytes::new() };
                    self.fetched.push_back(Fetched::new(origin, bytes, &row.acquired_records));
                }
            }
        }

        if self.fetched.is_empty() && !self.had_records {
            self.fetch_at = requested_at + IDLE_FETCH_INTERVAL;
        }
        self.had_records = !self.fetched.is_empty();

        // A failing partition does not slow down others that have records.
        if errors.is_empty() || self.had_records {
            self.failures = 0;
        } else {
            self.back_off(context.now);
        }
        errors.into_iter().find(|error| !error.is_transient()).map_or(Ok(()), Err)
    }

    /// Gives up a session whose epoch is in doubt. Closing its connection makes the broker release the locks.
    fn fail(&mut self, context: &mut Context<'_>) {
        context.network.abandon_to(self.broker, Lane::Share, context.out);
        context.metadata.refresh();
        self.reset(context);
        self.back_off(context.now);
    }

    fn reset(&mut self, context: &mut Context<'_>) {
        fail_all(std::mem::take(&mut self.locks).take_unsent(), &ShareError::NotLocked, context);
        self.fetched.clear();
        self.registered.clear();
        self.connection = None;
        self.next_epoch = OPENING;
        self.had_records = false;
    }

    fn back_off(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.fetch_at = now + self.backoff.after(self.failures);
    }
}

type Outcomes = BTreeMap<PartitionId, Result<(), ShareError>>;

/// The fields that all of a member's fetches share.
pub(super) fn fetch_template(config: &ClientConfig, share: &ShareConfig, member_id: &str) -> ShareFetchRequest {
    ShareFetchRequest {
        group_id: Some(share.group.clone()),
        member_id: Some(member_id.to_owned()),
        min_bytes: config.consumer.fetch_bytes_min,
        max_bytes: config.consumer.fetch_bytes_max.max(1),
        share_acquire_mode: i8::from(!share.acquires_whole_batches),
        ..Default::default()
    }
}

fn acknowledge_request(identity: &Identity, epoch: i32, pending: &[Pending]) -> ShareAcknowledgeRequest {
    let batch = |range: &Pending| AcknowledgementBatch {
        first_offset: range.offsets.start,
        last_offset: range.offsets.end - 1,
        acknowledge_types: vec![range.kind as i8],
    };
    let rows = pending.chunk_by(|left, right| left.origin.id == right.origin.id).map(|ranges| {
        let id = ranges[0].origin.id;
        let acknowledgement_batches = ranges.iter().map(batch).collect();
        (id, AcknowledgePartition { partition_index: id.index.0, acknowledgement_batches })
    });
    ShareAcknowledgeRequest {
        group_id: Some(identity.group.clone()),
        member_id: Some(identity.member_id.clone()),
        share_session_epoch: epoch,
        is_renew_ack: pending.iter().any(|range| range.kind == AcknowledgeType::Renew),
        topics: by_topic(rows).map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions }).collect(),
    }
}

fn by_topic<T>(rows: impl Iterator<Item = (PartitionId, T)>) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics = BTreeMap::<_, Vec<T>>::new();
    for (id, row) in rows {
        topics.entry(Uuid(id.topic.0)).or_default().push(row);
    }
    topics.into_iter()
}

fn decode_fetched(answer: &Answer) -> Result<ShareFetchResponse, ShareError> {
    let mut response = answer.decode::<ShareFetchRequest>().map_err(ShareError::protocol)?;
    ShareError::check(response.error_code, response.error_message.take())?;
    Ok(response)
}

fn decode_acknowledged(answer: &Answer) -> Result<Outcomes, ShareError> {
    let response = answer.decode::<ShareAcknowledgeRequest>().map_err(ShareError::protocol)?;
    ShareError::check(response.error_code, response.error_message)?;

    let mut outcomes = Outcomes::new();
    for topic in response.responses {
        for row in topic.partitions {
            let id = partition_id(topic.topic_id, row.partition_index);
            outcomes.insert(id, ShareError::check(row.error_code, row.error_message));
        }
    }
    Ok(outcomes)
}

fn report_all(pending: Vec<Pending>, outcomes: &Outcomes, context: &mut Context<'_>) {
    for range in pending {
        let omitted = || Err(ShareError::protocol("the broker's response omits the partition"));
        let outcome = outcomes.get(&range.origin.id).cloned().unwrap_or_else(omitted);
        range.report(outcome, context);
    }
}

fn fail_all(pending: Vec<Pending>, error: &ShareError, context: &mut Context<'_>) {
    for range in pending {
        range.report(Err(error.clone()), context);
    }
}
