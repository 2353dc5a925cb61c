//! A member's requests to its coordinator: finding it, sending, and backing off after failures.
//!
//! Invariants:
//! * The member waits for at most one request.
//! * A response to any other request is ignored.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId};
use highwater_base::time::Instant;
use highwater_wire::join_group::JoinGroupResponseMember;
use highwater_wire::{AnyRequest, DecodeError, ErrorCode, JoinGroupRequest};

use super::MemberError;
use super::requests::{self, Terms};
use crate::admin::coordinators;
use crate::answer::Answer;
use crate::boundary::{Outbox, TopicPartition};
use crate::connection::Connection;
use crate::metadata::Metadata;
use crate::network::{Backoff, Lane, Network};
use crate::purpose::{Purpose, Ticket};
use crate::wake::Wake;
use crate::{GroupOffsets, error_of};

/// How much longer than the rebalance timeout a JoinGroup or SyncGroup may take, as in Kafka's clients.
const REBALANCE_MARGIN: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Link {
    pub group: String,
    pub terms: Terms,
    /// Empty until the coordinator gives it one.
    pub member_id: String,
    pub generation: i32,
    /// The protocol of that generation.
    pub protocol_name: Option<String>,
    pub coordinator: Option<BrokerId>,
    /// The request in flight, and when it was sent.
    asked: Option<(Ticket, Asked, Instant)>,
    failures: u32,
    /// When the first of them was.
    failing_since: Instant,
    last_failure: String,
    retry_at: Instant,
}

/// The kind of request in flight.
#[derive(Debug, PartialEq)]
pub(super) enum Asked {
    Coordinator,
    Join,
    Sync,
    Offsets(Vec<TopicPartition>),
    /// The offsets of an [`Operation::FetchOffsets`](crate::Operation::FetchOffsets).
    OffsetsFor(CommandId, Vec<TopicPartition>),
    Heartbeat,
    Commit,
    Leave,
}

/// What a JoinGroup response makes of the member.
pub(super) enum Joined {
    /// It has got its id, and joins again with that.
    NotYet,
    Leader(Vec<JoinGroupResponseMember>),
    Follower,
}

/// An error in a response.
pub(super) enum Rejection {
    /// The member's generation is over, or about to be.
    Rebalance(ErrorCode),
    Retry(Retry),
}

/// Whether and how a failed request is retried.
pub(super) enum Retry {
    /// The error is transient.
    Passes(ErrorCode),
    /// The group has another coordinator, or soon will.
    CoordinatorMoved(ErrorCode),
    Fatal(MemberError),
}

impl Link {
    pub fn new(group: String, terms: Terms) -> Self {
        Self {
            group,
            terms,
            member_id: String::new(),
            generation: -1,
            protocol_name: None,
            coordinator: None,
            asked: None,
            failures: 0,
            failing_since: Instant::default(),
            last_failure: String::new(),
            retry_at: Instant::default(),
        }
    }

    pub fn group_offsets(&self) -> GroupOffsets {
        let (group, member_id) = (self.group.clone(), self.member_id.clone());
        GroupOffsets {
            group,
            member_id,
            generation: self.generation,
            offsets: BTreeMap::new(),
            topic_ids: BTreeMap::new(),
        }
    }

    pub fn asked(&self) -> Option<&Asked> {
        self.asked.as_ref().map(|(_, asked, _)| asked)
    }

    /// When the request in flight was sent, if it is a JoinGroup or SyncGroup, which the coordinator holds back.
    pub fn held_since(&self) -> Option<Instant> {
        let (_, asked, sent_at) = self.asked.as_ref()?;
        matches!(asked, Asked::Join | Asked::Sync).then_some(*sent_at)
    }

    /// When the latest series of failures began.
    pub fn failing_since(&self) -> Instant {
        self.failing_since
    }

    /// The error of an operation that has run out of time.
    pub fn timed_out(&self) -> MemberError {
        MemberError::TimedOut(if self.last_failure.is_empty() { "no response" } else { &self.last_failure }.to_owned())
    }

    /// Returns whether a request can go to the coordinator now. Looks for the coordinator if it is unknown.
    pub fn prepare(
        &mut self,
        now: Instant,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) -> Result<bool, MemberError> {
        if self.asked.is_some() {
            return Ok(false);
        }
        if self.retry_at > now {
            wake.at(self.retry_at);
            return Ok(false);
        }
        if self.coordinator.is_none() {
            let ticket = network.ticket();
            if let Some(connection) = network.any_ready(now, out) {
                let request = (Asked::Coordinator, coordinators::of_group(&self.group).into());
                self.transmit(now, ticket, request, connection, out)?;
            }
        }
        Ok(self.coordinator.is_some())
    }

    /// Sends a request after [`prepare`](Self::prepare), unless there is no connection yet.
    pub fn send(
        &mut self,
        now: Instant,
        request: (Asked, AnyRequest),
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        out: &mut Outbox,
    ) -> Result<(), MemberError> {
        let coordinator = self.coordinator.expect("the link is prepared");
        metadata.want_broker(coordinator);
        let ticket = network.ticket();
        let Some(connection) = network.ready_on(now, coordinator, Lane::Group, out) else { return Ok(()) };
        self.transmit(now, ticket, request, connection, out)?;
        if let Some(sent_at) = self.held_since() {
            connection.wait_until(sent_at + self.terms.rebalance_timeout + REBALANCE_MARGIN);
        }
        Ok(())
    }

    /// The request that a response belongs to and when it was sent, if the member waits for it.
    pub fn take(&mut self, ticket: Ticket) -> Option<(Asked, Instant)> {
        self.asked.take_if(|(awaited, ..)| *awaited == ticket).map(|(_, asked, sent_at)| (asked, sent_at))
    }

    /// Stops waiting for the request in flight.
    pub fn abandon_request(&mut self) {
        self.asked = None;
    }

    /// Handles a FindCoordinator response.
    pub fn found(&mut self, answer: &Answer) -> Result<(), Rejection> {
        self.coordinator = Some(requests::coordinator(answer)?);
        Ok(())
    }

    /// Handles a JoinGroup response: a new generation, or the member id to rejoin with.
    pub fn joined(&mut self, answer: &Answer) -> Result<Joined, Rejection> {
        let joined = answer.decode::<JoinGroupRequest>()?;
        match error_of(joined.error_code) {
            None => {}
            Some(ErrorCode::MemberIdRequired) => {
                self.member_id = joined.member_id;
                return Ok(Joined::NotYet);
            }
            Some(code) => return Err(code.into()),
        }
        self.protocol_name = joined.protocol_name;
        let leads = joined.leader == joined.member_id;
        (self.member_id, self.generation) = (joined.member_id, joined.generation_id);
        Ok(if leads { Joined::Leader(joined.members) } else { Joined::Follower })
    }

    /// Schedules the next request after a response.
    ///
    /// # Errors
    /// The response's error, if it is permanent.
    pub fn settle(&mut self, now: Instant, taken: Result<(), Retry>, backoff: &mut Backoff) -> Result<(), MemberError> {
        match taken {
            Ok(()) => (self.failures, self.retry_at) = (0, now),
            Err(Retry::Passes(code)) => self.fail(now, &code.to_string(), backoff),
            Err(Retry::CoordinatorMoved(code)) => {
                self.coordinator = None;
                self.fail(now, &code.to_string(), backoff);
            }
            Err(Retry::Fatal(error)) => return Err(error),
        }
        Ok(())
    }

    /// Handles the loss of the connection during a request. Returns the request if the member waited for it.
    pub fn on_lost(&mut self, now: Instant, ticket: Ticket, reason: &str, backoff: &mut Backoff) -> Option<Asked> {
        let (asked, _) = self.take(ticket)?;
        self.coordinator = None;
        self.fail(now, reason, backoff);
        Some(asked)
    }

    /// A broker accepts no connection. If it was the coordinator, the group may have another one now.
    pub fn on_unreachable(&mut self, broker: BrokerId, reason: &str) {
        if self.coordinator.take_if(|coordinator| *coordinator == broker).is_some() {
            reason.clone_into(&mut self.last_failure);
        }
    }

    /// Forgets a coordinator that is not among the brokers. No connection to it would be tried, so none would fail.
    pub fn on_metadata(&mut self, metadata: &Metadata) {
        self.coordinator.take_if(|coordinator| !metadata.brokers().contains_key(coordinator));
    }

    pub fn forget_coordinator(&mut self) {
        self.coordinator = None;
    }

    fn transmit(
        &mut self,
        now: Instant,
        ticket: Ticket,
        (asked, request): (Asked, AnyRequest),
        connection: &mut Connection<Purpose>,
        out: &mut Outbox,
    ) -> Result<(), MemberError> {
        let version = requests::version(&request, connection.version_for(request.key()).map_err(malformed)?);
        connection.send(now, &request, version, Purpose::Member(ticket), out).map_err(malformed)?;
        self.asked = Some((ticket, asked, now));
        Ok(())
    }

    fn fail(&mut self, now: Instant, reason: &str, backoff: &mut Backoff) {
        if self.failures == 0 {
            self.failing_since = now;
        }
        self.failures = self.failures.saturating_add(1);
        reason.clone_into(&mut self.last_failure);
        self.retry_at = now + backoff.after(self.failures);
    }
}

impl Rejection {
    pub fn malformed(reason: impl ToString) -> Self {
        Self::Retry(Retry::Fatal(malformed(reason)))
    }
}

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Self {
        Self::Retry(match code {
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
                return Self::Rebalance(code);
            }
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => Retry::CoordinatorMoved(code),
            code if code.retriable() => Retry::Passes(code),
            code => Retry::Fatal(MemberError::Refused(code)),
        })
    }
}

impl From<DecodeError> for Rejection {
    fn from(error: DecodeError) -> Self {
        Self::malformed(error)
    }
}

/// The error for a message that cannot be encoded or decoded.
pub(super) fn malformed(reason: impl ToString) -> MemberError {
    MemberError::Malformed(reason.to_string())
}
