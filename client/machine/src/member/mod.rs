//! A member of a classic consumer group.
//!
//! It uses the `range` assignor and eager rebalancing: before it rejoins, it revokes all partitions from the
//! application and commits the processed offsets. Every record is therefore processed at least once, and twice only if
//! a member failed or its session expired.
//!
//! Invariants, asserted by [`Member::check`]:
//! * At most one request to the coordinator is in flight.
//! * A position is the offset after the last processed record, or else the group's committed offset.
//! * Only owned partitions have uncommitted positions.
//!
//! Sources: KIP-62 (rebalance timeout), KIP-394 (a member id before the first join).
//! Deliberately absent: static members, cooperative rebalances, the protocol of KIP-848.

mod assigning;
mod requests;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, Offset};
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;
use highwater_wire::join_group::JoinGroupResponseMember;
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{AnyRequest, DecodeError, ErrorCode, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse};

use super::answer::Answer;
use super::boundary::{Completion, Outbox, Position, TopicPartition};
use super::config::ClientConfig;
use super::consumer::Consumer;
use super::metadata::Metadata;
use super::network::{Backoff, Network};
use super::purpose::Purpose;
use super::wake::Wake;
use super::{GroupOffsets, error_of};

/// The time without a heartbeat after which the coordinator removes a member.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval between heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The interval between commits of processed offsets.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The reason why a client left its group involuntarily, or without its last commit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberError {
    /// The coordinator returned a non-retriable error.
    #[error("{0}")]
    Refused(ErrorCode),
    /// No coordinator was reachable in time.
    #[error("the group coordinator cannot be reached; last error: {0}")]
    TimedOut(String),
    /// The client left, but its last commit failed, so other members will process those records again.
    #[error("the group rebalanced before the last offsets were committed; other members will read those records again")]
    NotCommitted,
    /// A request cannot be encoded, or the coordinator or another member sent an invalid message.
    #[error("{0}")]
    Senseless(String),
}

/// A client's group membership, if it has one.
#[derive(Debug)]
pub(super) struct Member {
    /// How long an operation is retried before the client gives up.
    patience: Duration,
    /// How long other members may take to revoke their partitions. JoinGroup must return within the request timeout.
    rebalance_timeout: Duration,
    backoff: Backoff,
    membership: Option<Membership>,
}

#[derive(Debug)]
struct Membership {
    group: String,
    topics: Vec<String>,
    /// The start position in a partition without a committed offset.
    from: Position,
    coordinator: Option<BrokerId>,
    /// Empty until the coordinator gives it one.
    member_id: String,
    generation: i32,
    phase: Phase,
    /// Whether the user wants to leave.
    is_leaving: bool,
    /// The request in flight.
    asked: Option<Asked>,
    positions: BTreeMap<TopicPartition, Offset>,
    /// Those of them that are not committed.
    moved: BTreeMap<TopicPartition, Offset>,
    heartbeat_at: Instant,
    commit_at: Instant,
    /// The partition counts that this member's assignment was based on; empty if another member is the leader.
    given_out: BTreeMap<String, usize>,
    failures: u32,
    /// When the first of them was.
    failing_since: Instant,
    last_failure: String,
    retry_at: Instant,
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

/// The kind of request in flight.
#[derive(Debug, PartialEq)]
enum Asked {
    Coordinator,
    Join,
    Sync,
    Offsets(Vec<TopicPartition>),
    Heartbeat,
    Commit(BTreeMap<TopicPartition, Offset>),
    Leave,
}

impl Member {
    pub fn new(config: &ClientConfig) -> Self {
        Self {
            patience: config.call_timeout,
            rebalance_timeout: config.request_timeout * 4 / 5,
            backoff: Backoff::new(config, 5),
            membership: None,
        }
    }

    /// Joins a group. A client is in one at a time.
    pub fn join(&mut self, group: String, topics: Vec<String>, from: Position) {
        let membership = Membership {
            group,
            topics,
            from,
            coordinator: None,
            member_id: String::new(),
            generation: -1,
            phase: Phase::Joining,
            is_leaving: false,
            asked: None,
            positions: BTreeMap::new(),
            moved: BTreeMap::new(),
            heartbeat_at: Instant::default(),
            commit_at: Instant::default(),
            given_out: BTreeMap::new(),
            failures: 0,
            failing_since: Instant::default(),
            last_failure: String::new(),
            retry_at: Instant::default(),
        };
        assert!(self.membership.replace(membership).is_none(), "a client is in one group at a time");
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
        let Membership { group, member_id, generation, .. } = self.membership.as_ref()?;
        Some(GroupOffsets {
            group: group.clone(),
            member_id: member_id.clone(),
            generation: *generation,
            offsets: BTreeMap::new(),
        })
    }

    /// The user has stopped.
    pub fn release(&mut self) {
        if let Some(membership) = self.membership.as_mut().filter(|membership| membership.phase == Phase::Revoking) {
            membership.phase = Phase::GivingUp;
        }
    }

    /// Leaves, after a last commit if there is something to commit.
    pub fn leave(&mut self, consumer: &mut Consumer, out: &mut Outbox) {
        let Some(membership) = &mut self.membership else { return };
        membership.is_leaving = true;
        match membership.phase {
            Phase::Owning | Phase::Revoking | Phase::GivingUp => {
                membership.stop_reading(consumer);
                membership.phase = Phase::GivingUp;
            }
            // The member owns nothing, so it just lets its session expire.
            Phase::Joining | Phase::Assigning(_) | Phase::Syncing(_) | Phase::LookingUp(_) => self.end(Ok(()), out),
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
        let Some(membership) = &mut self.membership else { return };
        if membership.failures > 0 {
            let gives_up_at = membership.failing_since + self.patience;
            if gives_up_at <= now {
                let last = std::mem::take(&mut membership.last_failure);
                membership.stop_reading(consumer);
                return self.end(Err(MemberError::TimedOut(last)), out);
            }
            wake.at(gives_up_at);
        }
        if membership.asked.is_some() {
            return;
        }
        if membership.retry_at > now {
            return wake.at(membership.retry_at);
        }
        let Some(coordinator) = membership.coordinator else {
            if let Some(connection) = network.any_ready(now, out) {
                let request = requests::find_coordinator(&membership.group);
                let version = connection.version_for(request.key()).map_err(|error| error.to_string());
                let send = |version| connection.send(now, &request, version, Purpose::Member, out);
                match version.map(send).and_then(|sent| sent.map_err(|error| error.to_string())) {
                    Ok(()) => membership.asked = Some(Asked::Coordinator),
                    Err(reason) => {
                        membership.stop_reading(consumer);
                        self.end(Err(MemberError::Senseless(reason)), out);
                    }
                }
            }
            return;
        };
        let next = membership.next(now, self.rebalance_timeout, metadata, wake);
        let (asked, request) = match next {
            Ok(Some(next)) => next,
            Ok(None) => return,
            Err(Next::Revoke) => {
                wake.at(membership.heartbeat_at);
                return membership.revoke(consumer, out);
            }
            Err(Next::Left) => return self.end(Ok(()), out),
            Err(Next::Senseless(reason)) => return self.end(Err(MemberError::Senseless(reason)), out),
        };
        metadata.want_broker(coordinator);
        let Some(connection) = network.ready(now, coordinator, out) else { return };
        let version = match connection.version_for(request.key()) {
            Ok(version) => requests::version(&request, version),
            Err(unsupported) => return self.end(Err(MemberError::Senseless(unsupported.to_string())), out),
        };
        match connection.send(now, &request, version, Purpose::Member, out) {
            Ok(()) => membership.asked = Some(asked),
            Err(error) => self.end(Err(MemberError::Senseless(error.to_string())), out),
        }
    }

    /// Handles the response to what was asked last.
    pub fn on_answer(&mut self, now: Instant, answer: &Answer, consumer: &mut Consumer, out: &mut Outbox) {
        // A member that has left ignores responses.
        let Some(membership) = &mut self.membership else { return };
        let Some(asked) = membership.asked.take() else { return };
        let is_last_commit = membership.phase == Phase::GivingUp && matches!(asked, Asked::Commit(_));
        let taken = match membership.take(now, asked, answer, consumer, out) {
            Ok(()) => Ok(()),
            Err(Rejection::Code(code)) => membership.refused(code, is_last_commit, consumer, out),
            Err(Rejection::Senseless(reason)) => Err(Retry::Fatal(MemberError::Senseless(reason))),
        };
        match taken {
            Ok(()) => (membership.failures, membership.retry_at) = (0, now),
            Err(Retry::Passes(code)) => self.fail(now, &code.to_string()),
            Err(Retry::CoordinatorMoved(code)) => {
                membership.coordinator = None;
                self.fail(now, &code.to_string());
            }
            Err(Retry::Fatal(error)) => {
                membership.stop_reading(consumer);
                self.end(Err(error), out);
            }
        }
    }

    /// Handles the loss of the connection during a request.
    pub fn on_lost(&mut self, now: Instant, reason: &str) {
        let Some(membership) = &mut self.membership else { return };
        (membership.asked, membership.coordinator) = (None, None);
        self.fail(now, reason);
    }

    /// Asserts the invariants in the module's documentation.
    pub fn check(&self) {
        let Some(membership) = &self.membership else { return };
        for (partition, offset) in &membership.moved {
            assert_eq!(membership.positions.get(partition), Some(offset), "what has moved is owned");
        }
    }

    fn fail(&mut self, now: Instant, reason: &str) {
        let Some(membership) = &mut self.membership else { return };
        if membership.failures == 0 {
            membership.failing_since = now;
        }
        membership.failures = membership.failures.saturating_add(1);
        reason.clone_into(&mut membership.last_failure);
        membership.retry_at = now + self.backoff.after(membership.failures);
    }

    fn end(&mut self, outcome: Result<(), MemberError>, out: &mut Outbox) {
        self.membership = None;
        out.completions.push(Completion::Left { outcome });
    }
}

/// A step that needs no request.
enum Next {
    /// Rebalance, because a topic has new partitions.
    Revoke,
    Left,
    Senseless(String),
}

/// An error in a response.
enum Rejection {
    Code(ErrorCode),
    Senseless(String),
}

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Self {
        Self::Code(code)
    }
}

impl From<DecodeError> for Rejection {
    fn from(error: DecodeError) -> Self {
        Self::Senseless(error.to_string())
    }
}

/// Whether and how a failed request is retried.
enum Retry {
    /// The error is transient.
    Passes(ErrorCode),
    /// The group has another coordinator, or soon will.
    CoordinatorMoved(ErrorCode),
    Fatal(MemberError),
}

impl Membership {
    /// What to ask the coordinator now, if anything.
    fn next(
        &mut self,
        now: Instant,
        rebalance_timeout: Duration,
        metadata: &mut Metadata,
        wake: &mut Wake,
    ) -> Result<Option<(Asked, AnyRequest)>, Next> {
        if let Phase::Assigning(members) = &self.phase {
            let subscribers = assigning::subscribers(members);
            let Some(counts) = assigning::partition_counts(subscribers.keys(), metadata) else { return Ok(None) };
            let assignments = assigning::by_range(members, &subscribers, &counts);
            self.phase = Phase::Syncing(assignments.map_err(|error| Next::Senseless(error.to_string()))?);
            self.given_out = counts;
        }
        Ok(Some(match &self.phase {
            Phase::Joining => {
                let request = self.join_request(rebalance_timeout);
                (Asked::Join, request.map_err(|error| Next::Senseless(error.to_string()))?)
            }
            Phase::Assigning(_) => unreachable!("it has just been done"),
            Phase::Syncing(assignments) => (Asked::Sync, self.sync_request(assignments.clone())),
            Phase::LookingUp(owned) => (Asked::Offsets(owned.clone()), self.offsets_request(owned)),
            Phase::Owning if self.has_more_to_give_out(metadata) => return Err(Next::Revoke),
            Phase::Owning if !self.moved.is_empty() && self.commit_at <= now => {
                (Asked::Commit(self.moved.clone()), self.commit_request())
            }
            Phase::Owning | Phase::Revoking if self.heartbeat_at <= now => {
                self.heartbeat_at = now + HEARTBEAT_INTERVAL;
                (Asked::Heartbeat, self.heartbeat_request())
            }
            Phase::Owning | Phase::Revoking => {
                wake.at(self.heartbeat_at);
                if !self.moved.is_empty() {
                    wake.at(self.commit_at);
                }
                return Ok(None);
            }
            Phase::GivingUp if !self.moved.is_empty() => (Asked::Commit(self.moved.clone()), self.commit_request()),
            Phase::GivingUp if self.is_leaving && self.member_id.is_empty() => return Err(Next::Left),
            Phase::GivingUp if self.is_leaving => (Asked::Leave, self.leave_request()),
            Phase::GivingUp => {
                self.positions.clear();
                self.phase = Phase::Joining;
                return self.next(now, rebalance_timeout, metadata, wake);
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
            Asked::Coordinator => self.coordinator = Some(requests::coordinator(answer)?),
            Asked::Join => self.joined(answer.decode::<JoinGroupRequest>()?)?,
            Asked::Sync => self.phase = Phase::LookingUp(requests::assignment(answer)?),
            Asked::Offsets(owned) => {
                let offsets = requests::offsets(answer, &owned)?;
                self.begin(now, &owned, &offsets, consumer, out);
            }
            Asked::Heartbeat => {
                let code = error_of(answer.decode::<HeartbeatRequest>()?.error_code);
                code.map_or(Ok(()), |code| Err(Rejection::Code(code)))?;
            }
            Asked::Commit(committed) => {
                self.commit_at = now + COMMIT_INTERVAL;
                requests::committed(answer)?;
                self.moved.retain(|partition, offset| committed.get(partition) != Some(offset));
            }
            // Errors are ignored: the session expires anyway.
            Asked::Leave => self.member_id.clear(),
        }
        Ok(())
    }

    /// Handles a JoinGroup response: a new generation, or the member id to rejoin with.
    fn joined(&mut self, joined: JoinGroupResponse) -> Result<(), ErrorCode> {
        match error_of(joined.error_code) {
            None => {}
            Some(ErrorCode::MemberIdRequired) => {
                self.member_id = joined.member_id;
                return Ok(());
            }
            Some(code) => return Err(code),
        }
        let leads = joined.leader == joined.member_id;
        (self.member_id, self.generation) = (joined.member_id, joined.generation_id);
        self.given_out.clear();
        self.phase = if leads { Phase::Assigning(joined.members) } else { Phase::Syncing(Vec::new()) };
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

    /// What an error of the coordinator means for the membership.
    fn refused(
        &mut self,
        code: ErrorCode,
        is_last_commit: bool,
        consumer: &mut Consumer,
        out: &mut Outbox,
    ) -> Result<(), Retry> {
        match code {
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {}
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                return Err(Retry::CoordinatorMoved(code));
            }
            code if code.retriable() => return Err(Retry::Passes(code)),
            code => return Err(Retry::Fatal(MemberError::Refused(code))),
        }
        if code == ErrorCode::UnknownMemberId {
            self.member_id.clear();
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
