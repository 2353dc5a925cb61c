//! A consumer that commits by itself, in a classic group.
//!
//! It uses the `range` assignor and eager rebalancing: before it rejoins, it revokes all partitions from the
//! application and commits the processed offsets. Every record is therefore processed at least once, and twice only if
//! a member failed or its session expired.
//!
//! Invariants, asserted by [`Member::check`]:
//! * At most one request to the coordinator is in flight.
//! * A position is the offset after the last processed record, or else the group's committed offset.
//! * Only owned partitions have uncommitted positions.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;
use highwater_wire::join_group::JoinGroupResponseMember;
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{AnyRequest, ConsumerProtocolSubscription, ErrorCode};

use super::link::{Asked, Joined, LEAVE_TIMEOUT, Link, Rejection, Retry, senseless};
use super::requests::{self, CONSUMER, CONSUMER_PROTOCOL_VERSION, Terms};
use super::{Assignor, MemberError, assigning};
use crate::GroupOffsets;
use crate::answer::Answer;
use crate::boundary::{Completion, Outbox, Position, TopicPartition};
use crate::config::ClientConfig;
use crate::consumer::Consumer;
use crate::metadata::Metadata;
use crate::network::{Backoff, Lane, Network};
use crate::purpose::{Purpose, Ticket};
use crate::wake::Wake;

/// The time without a heartbeat after which the coordinator removes a member.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval between heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The interval between commits of processed offsets.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// A client's group membership, if it has one.
#[derive(Debug)]
pub(crate) struct Member {
    /// How long an operation is retried before the client gives up.
    patience: Duration,
    /// How long other members may take to revoke their partitions. JoinGroup must return within the request timeout.
    rebalance_timeout: Duration,
    backoff: Backoff,
    membership: Option<Membership>,
    /// The membership that begins when the current one has left.
    successor: Option<Membership>,
}

#[derive(Debug)]
struct Membership {
    link: Link,
    topics: Vec<String>,
    /// The start position in a partition without a committed offset.
    from: Position,
    phase: Phase,
    /// Whether the user wants to leave.
    is_leaving: bool,
    /// When a member that leaves without owning anything stops waiting for its coordinator.
    leaves_by: Option<Instant>,
    positions: BTreeMap<TopicPartition, Offset>,
    /// Those of them that are not committed.
    moved: BTreeMap<TopicPartition, Offset>,
    heartbeat_at: Instant,
    commit_at: Instant,
    /// The partition counts that this member's assignment was based on; empty if another member is the leader.
    given_out: BTreeMap<String, usize>,
}

/// What a member does next.
#[derive(Debug, PartialEq)]
enum Phase {
    Joining,
    /// The member is the group leader and waits for the partition counts.
    Assigning(Vec<JoinGroupResponseMember>),
    Syncing(Vec<SyncGroupRequestAssignment>),
    /// The member fetches the committed offsets of its assignment.
    LookingUp(Vec<TopicPartition>),
    Owning,
    /// The member waits for the application to release its partitions.
    Revoking,
    /// A last commit, where one is needed; then it joins again or leaves.
    GivingUp,
}

impl Member {
    pub fn new(config: &ClientConfig) -> Self {
        Self {
            patience: config.call_timeout,
            rebalance_timeout: config.request_timeout * 4 / 5,
            backoff: Backoff::new(config, 5),
            membership: None,
            successor: None,
        }
    }

    /// Joins a group. A client is in one at a time.
    pub fn join(&mut self, group: String, topics: Vec<String>, from: Position) {
        let terms = Terms {
            protocol_type: CONSUMER.to_owned(),
            protocol_names: vec![Assignor::Range.name().to_owned()],
            instance_id: None,
            session_timeout: SESSION_TIMEOUT,
            rebalance_timeout: self.rebalance_timeout,
        };
        let membership = Membership {
            link: Link::new(group, terms, Lane::Main),
            topics,
            from,
            phase: Phase::Joining,
            is_leaving: false,
            leaves_by: None,
            positions: BTreeMap::new(),
            moved: BTreeMap::new(),
            heartbeat_at: Instant::default(),
            commit_at: Instant::default(),
            given_out: BTreeMap::new(),
        };
        let is_leaving = self.membership.as_ref().is_some_and(|current| current.is_leaving);
        let place = if is_leaving { &mut self.successor } else { &mut self.membership };
        assert!(place.replace(membership).is_none(), "a client is in one group at a time");
    }

    /// Marks the records below `next` as processed. Ignored for a partition that is no longer owned.
    pub fn advance(&mut self, partition: &TopicPartition, next: Offset) {
        let Some(membership) = &mut self.membership else { return };
        let Some(position) = membership.positions.get_mut(partition) else { return };
        let next = if planted::is(Bug::CommitsOneMore) { next.advanced(1) } else { next };
        if next > *position {
            *position = next;
            membership.moved.insert(partition.clone(), next);
        }
    }

    /// See [`Client::group_offsets`](super::Client::group_offsets).
    pub fn group_offsets(&self) -> Option<GroupOffsets> {
        Some(self.membership.as_ref()?.link.group_offsets())
    }

    /// The user has stopped.
    pub fn release(&mut self) {
        if let Some(membership) = self.membership.as_mut().filter(|membership| membership.phase == Phase::Revoking) {
            membership.phase = Phase::GivingUp;
        }
    }

    /// Leaves, after a last commit if there is something to commit.
    pub fn leave(&mut self, now: Instant, consumer: &mut Consumer, out: &mut Outbox) {
        if self.successor.take().is_some() {
            return out.completions.push(Completion::Left { outcome: Ok(()) });
        }
        let Some(membership) = &mut self.membership else { return };
        membership.is_leaving = true;
        match membership.phase {
            Phase::Owning | Phase::Revoking | Phase::GivingUp => {
                membership.stop_reading(consumer);
                membership.phase = Phase::GivingUp;
            }
            _ if membership.link.member_id.is_empty() => self.end(Ok(()), out),
            // Without a LeaveGroup, the others would wait for this member's session to expire.
            Phase::Joining | Phase::Assigning(_) | Phase::Syncing(_) | Phase::LookingUp(_) => {
                if membership.link.abandon_request() {
                    membership.link.lane = Lane::Group;
                }
                (membership.phase, membership.leaves_by) = (Phase::GivingUp, Some(now + LEAVE_TIMEOUT));
            }
        }
    }

    /// Sends the request that is due.
    pub fn maybe_send(
        &mut self,
        now: Instant,
        consumer: &mut Consumer,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) {
        while let Some(membership) = &mut self.membership {
            let sent = membership
                .check_deadlines(now, self.patience, wake)
                .and_then(|()| membership.maybe_send(now, metadata, network, wake, out));
            match sent {
                Ok(()) => return,
                Err(Next::Revoke) => {
                    wake.at(membership.heartbeat_at);
                    return membership.revoke(consumer, out);
                }
                Err(Next::End(outcome)) => {
                    membership.stop_reading(consumer);
                    self.end(outcome, out);
                }
            }
        }
    }

    /// Handles a response, unless nobody waits for it any more.
    pub fn on_answer(
        &mut self,
        now: Instant,
        ticket: Ticket,
        answer: &Answer,
        consumer: &mut Consumer,
        out: &mut Outbox,
    ) {
        let Some(membership) = &mut self.membership else { return };
        let Some((asked, _)) = membership.link.take(ticket) else { return };
        let is_last_commit = membership.phase == Phase::GivingUp && matches!(asked, Asked::Commit(_));
        let taken = match membership.take(now, asked, answer, consumer, out) {
            Ok(()) => Ok(()),
            Err(Rejection::Rebalance(code)) => membership.refused(code, is_last_commit, consumer, out),
            Err(Rejection::Retry(retry)) => Err(retry),
        };
        if let Err(error) = membership.link.settle(now, taken, &mut self.backoff) {
            membership.stop_reading(consumer);
            self.end(Err(error), out);
        }
    }

    /// Handles the loss of the connection during a request.
    pub fn on_lost(&mut self, now: Instant, ticket: Ticket, reason: &str) {
        if let Some(membership) = &mut self.membership {
            membership.link.on_lost(now, ticket, reason, &mut self.backoff);
        }
    }

    pub fn on_metadata(&mut self, metadata: &Metadata) {
        self.membership.iter_mut().for_each(|membership| membership.link.on_metadata(metadata));
    }

    /// Asserts the invariants in the module's documentation.
    pub fn check(&self) {
        let Some(membership) = &self.membership else { return };
        for (partition, offset) in &membership.moved {
            assert_eq!(membership.positions.get(partition), Some(offset), "what has moved is owned");
        }
    }

    fn end(&mut self, outcome: Result<(), MemberError>, out: &mut Outbox) {
        self.membership = self.successor.take();
        out.completions.push(Completion::Left { outcome });
    }
}

/// A step that needs no request.
enum Next {
    /// Rebalance, because a topic has new partitions.
    Revoke,
    End(Result<(), MemberError>),
}

impl From<MemberError> for Next {
    fn from(error: MemberError) -> Self {
        Self::End(Err(error))
    }
}

impl Membership {
    fn check_deadlines(&self, now: Instant, patience: Duration, wake: &mut Wake) -> Result<(), Next> {
        let (deadline, outcome) = match (self.leaves_by, self.link.failing_since()) {
            // Nothing is lost: the session expires anyway.
            (Some(deadline), _) => (deadline, Ok(())),
            (None, Some(since)) => (since + patience, Err(self.link.timed_out())),
            (None, None) => return Ok(()),
        };
        wake.at(deadline);
        if deadline <= now { Err(Next::End(outcome)) } else { Ok(()) }
    }

    fn maybe_send(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) -> Result<(), Next> {
        if self.link.prepare(now, network, wake, out)?
            && let Some(request) = self.next(now, metadata, wake)?
        {
            self.link.send(now, request, metadata, network, out)?;
        }
        Ok(())
    }

    /// What to ask the coordinator now, if anything.
    fn next(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        wake: &mut Wake,
    ) -> Result<Option<(Asked, AnyRequest)>, Next> {
        if let Phase::Assigning(members) = &self.phase {
            let subscribers = assigning::subscribers(members);
            let Some(counts) = assigning::partition_counts(subscribers.keys(), metadata) else { return Ok(None) };
            let assignments = assigning::by_range(members, &subscribers, &counts);
            self.phase = Phase::Syncing(assignments.map_err(senseless)?);
            self.given_out = counts;
        }
        Ok(Some(match &self.phase {
            Phase::Joining => {
                let subscription = ConsumerProtocolSubscription { topics: self.topics.clone(), ..Default::default() };
                let metadata = subscription.to_bytes(CONSUMER_PROTOCOL_VERSION).map_err(senseless)?;
                (Asked::Join, self.link.join_request(metadata))
            }
            Phase::Assigning(_) => unreachable!("it has just been done"),
            Phase::Syncing(assignments) => (Asked::Sync, self.link.sync_request(assignments.clone())),
            Phase::LookingUp(owned) => (Asked::Offsets(owned.clone()), self.link.offsets_request(owned)),
            Phase::Owning if self.has_more_to_give_out(metadata) => return Err(Next::Revoke),
            Phase::Owning if !self.moved.is_empty() && self.commit_at <= now => {
                (Asked::Commit(self.moved.clone()), self.link.commit_request(&self.moved, None))
            }
            Phase::Owning | Phase::Revoking if self.heartbeat_at <= now => {
                self.heartbeat_at = now + HEARTBEAT_INTERVAL;
                (Asked::Heartbeat, self.link.heartbeat_request())
            }
            Phase::Owning | Phase::Revoking => {
                wake.at(self.heartbeat_at);
                if !self.moved.is_empty() {
                    wake.at(self.commit_at);
                }
                return Ok(None);
            }
            Phase::GivingUp if !self.moved.is_empty() => {
                (Asked::Commit(self.moved.clone()), self.link.commit_request(&self.moved, None))
            }
            Phase::GivingUp if self.is_leaving && self.link.member_id.is_empty() => return Err(Next::End(Ok(()))),
            Phase::GivingUp if self.is_leaving => (Asked::Leave, self.link.leave_request(&self.link.member_id)),
            Phase::GivingUp => {
                self.positions.clear();
                self.phase = Phase::Joining;
                return self.next(now, metadata, wake);
            }
        }))
    }

    /// Whether a topic has more partitions than this member has assigned.
    fn has_more_to_give_out(&self, metadata: &Metadata) -> bool {
        self.given_out
            .iter()
            .any(|(topic, count)| matches!(metadata.partition_count(topic), Some(Ok(now)) if now > *count))
    }

    fn take(
        &mut self,
        now: Instant,
        asked: Asked,
        answer: &Answer,
        consumer: &mut Consumer,
        out: &mut Outbox,
    ) -> Result<(), Rejection> {
        match asked {
            Asked::Coordinator => self.link.found(answer)?,
            Asked::Join => {
                self.phase = match self.link.joined(answer)? {
                    Joined::NotYet => return Ok(()),
                    Joined::Leader(members) => Phase::Assigning(members),
                    Joined::Follower => Phase::Syncing(Vec::new()),
                };
                self.given_out.clear();
            }
            Asked::Sync => self.phase = Phase::LookingUp(requests::partitions(&requests::assignment(answer)?)?),
            Asked::Offsets(owned) => {
                let offsets = requests::offsets(answer, &owned)?;
                self.begin(now, &owned, &offsets, consumer, out);
            }
            Asked::OffsetsFor(..) => unreachable!("this member takes no operations"),
            Asked::Heartbeat => requests::heartbeat(answer)?,
            Asked::Commit(committed) => {
                self.commit_at = now + COMMIT_INTERVAL;
                requests::committed(answer, false)?;
                self.moved.retain(|partition, offset| committed.get(partition) != Some(offset));
            }
            // Errors are ignored: the session expires anyway.
            Asked::Leave => self.link.member_id.clear(),
        }
        Ok(())
    }

    /// Starts consuming the assignment from the committed offsets.
    fn begin(
        &mut self,
        now: Instant,
        owned: &[TopicPartition],
        offsets: &[Option<Offset>],
        consumer: &mut Consumer,
        out: &mut Outbox,
    ) {
        for (partition, offset) in owned.iter().zip(offsets) {
            consumer.assign(partition.clone(), offset.map_or(self.from, Position::Offset), out);
            self.positions.insert(partition.clone(), offset.unwrap_or_default());
        }
        (self.heartbeat_at, self.commit_at) = (now + HEARTBEAT_INTERVAL, now + COMMIT_INTERVAL);
        self.phase = Phase::Owning;
        out.completions.push(Completion::Assigned { partitions: owned.to_vec() });
    }

    /// What a rebalance or an expulsion means for the membership.
    fn refused(
        &mut self,
        code: ErrorCode,
        is_last_commit: bool,
        consumer: &mut Consumer,
        out: &mut Outbox,
    ) -> Result<(), Retry> {
        if code == ErrorCode::UnknownMemberId {
            self.link.member_id.clear();
        }
        // A rebalancing group still accepts commits for a while. A finished generation does not.
        let is_over = code != ErrorCode::RebalanceInProgress || is_last_commit;
        let is_lost = is_over && !std::mem::take(&mut self.moved).is_empty();
        match self.phase {
            Phase::Owning => self.revoke(consumer, out),
            Phase::GivingUp if self.is_leaving && is_lost => return Err(Retry::Fatal(MemberError::NotCommitted)),
            Phase::Revoking | Phase::GivingUp => {}
            Phase::Joining | Phase::Assigning(_) | Phase::Syncing(_) | Phase::LookingUp(_) => {
                self.phase = Phase::Joining;
            }
        }
        Ok(())
    }

    /// Revokes all partitions. The application confirms with `Release`.
    fn revoke(&mut self, consumer: &mut Consumer, out: &mut Outbox) {
        self.stop_reading(consumer);
        self.phase = Phase::Revoking;
        out.completions.push(Completion::Revoked);
    }

    fn stop_reading(&self, consumer: &mut Consumer) {
        self.positions.keys().for_each(|partition| consumer.unassign(partition));
    }
}
