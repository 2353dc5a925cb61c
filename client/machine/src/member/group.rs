//! A member of a classic group whose protocol and assignor are its owner's.
//!
//! It has a connection of its own, because the coordinator holds back a JoinGroup until the last member has joined. It
//! retries transient errors until its `retry_timeout`, if it has one.
//!
//! A response that is held back looks like one that is lost. So the member repeats such a request on a new connection
//! well within its session, after a heartbeat that tells whether it is still in the group.
//!
//! Invariants:
//! * [`Event::Lost`] is reported no later than the coordinator can expire the session, unless the response to a
//!   JoinGroup or SyncGroup was delayed by more than half a session.
//! * Every JoinGroup carries metadata that the owner gave after the last assignment or loss.
//! * No commit is sent after `Lost` that was requested before it, or before the member has joined again.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::Offset;
use highwater_base::time::Instant;
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{AnyRequest, ErrorCode};

use super::commits::Commits;
use super::link::{Asked, Joined, Link, Rejection, Retry};
use super::offset_fetches::{OffsetFetches, no_group};
use super::requests::{self, Terms};
use super::{Context, MemberError};
use crate::answer::Answer;
use crate::boundary::TopicPartition;
use crate::event::Event;
use crate::network::{Backoff, Lane};
use crate::operation::GroupConfig;
use crate::purpose::Ticket;
use crate::wake::Wake;

/// How long a member that leaves waits for its coordinator.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Group {
    pub link: Link,
    pub commits: Commits,
    pub fetches: OffsetFetches,
    /// What the owner has yet to handle. `Assigned` is the result of [`look_up`](Self::look_up).
    pub events: VecDeque<Event>,
    heartbeat_interval: Duration,
    retry_timeout: Option<Duration>,
    backoff: Backoff,
    phase: Phase,
    is_leader: bool,
    /// The metadata of a `Rejoin` that waits for the rebalance in progress.
    rejoin: Option<Bytes>,
    /// The partitions whose committed offsets are wanted.
    lookup: Option<Vec<TopicPartition>>,
    /// Whether commits and lookups go before a JoinGroup. Not after one has failed: it may need the rebalance.
    offsets_go_first: bool,
    /// Whether the last JoinGroup was followed by a successful SyncGroup. Only then are commits sent.
    is_synced: bool,
    /// The generation of the last assignment, which is the last that the coordinator is known to have stored.
    synced_generation: Option<i32>,
    /// The start of the session at the earliest; `None` without a generation.
    confirmed_at: Option<Instant>,
    heartbeat_at: Instant,
    /// Whether a heartbeat goes before the JoinGroup or SyncGroup that is repeated.
    heartbeat_goes_first: bool,
    /// A former id that the coordinator may still know, and would wait for in the next rebalance.
    former_id: Option<String>,
}

#[derive(Debug, PartialEq)]
enum Phase {
    /// The client uses the group's offsets, and never joins.
    Attached,
    /// The member waits for its owner's metadata.
    Due,
    Joining(Bytes),
    /// The member waits for its owner's assignments.
    Elected,
    Syncing(Vec<SyncGroupRequestAssignment>),
    Stable,
    Leaving {
        deadline: Instant,
    },
    Ended,
}

impl Group {
    /// A member that joins at its first [`rejoin`](Self::rejoin).
    pub fn new(config: GroupConfig, protocol_type: String, protocol_names: Vec<String>, backoff: Backoff) -> Self {
        let GroupConfig { group, session_timeout, heartbeat_interval, rebalance_timeout, instance_id, .. } = config;
        let terms = Terms { protocol_type, protocol_names, instance_id, session_timeout, rebalance_timeout };
        Self {
            link: Link::new(group, terms),
            commits: Commits::default(),
            fetches: OffsetFetches::default(),
            events: VecDeque::new(),
            heartbeat_interval: heartbeat_interval.max(HEARTBEAT_INTERVAL_MIN),
            retry_timeout: config.retry_timeout,
            backoff,
            phase: Phase::Due,
            is_leader: false,
            rejoin: None,
            lookup: None,
            offsets_go_first: true,
            is_synced: false,
            synced_generation: None,
            confirmed_at: None,
            heartbeat_at: Instant::default(),
            heartbeat_goes_first: false,
            former_id: None,
        }
    }

    /// A client that only commits and fetches offsets.
    pub fn attached(config: GroupConfig, backoff: Backoff) -> Self {
        let group = Self::new(GroupConfig { instance_id: None, ..config }, String::new(), Vec::new(), backoff);
        Self { phase: Phase::Attached, is_synced: true, ..group }
    }

    pub fn may_commit(&self) -> bool {
        self.phase == Phase::Attached || (self.has_generation() && !self.is_leaving())
    }

    pub fn is_leaving(&self) -> bool {
        matches!(self.phase, Phase::Leaving { .. } | Phase::Ended)
    }

    pub fn has_generation(&self) -> bool {
        self.confirmed_at.is_some()
    }

    pub fn is_static(&self) -> bool {
        self.link.terms.instance_id.is_some()
    }

    pub fn is_synced(&self) -> bool {
        self.is_synced
    }

    pub fn is_due(&self) -> bool {
        self.phase == Phase::Due
    }

    pub fn is_stable(&self) -> bool {
        self.phase == Phase::Stable
    }

    pub fn rejoin(&mut self, metadata: Bytes) {
        match self.phase {
            Phase::Joining(_) if self.link.asked() == Some(&Asked::Join) => self.rejoin = Some(metadata),
            Phase::Due | Phase::Stable | Phase::Joining(_) => {
                (self.phase, self.rejoin) = (Phase::Joining(metadata), None);
            }
            Phase::Elected | Phase::Syncing(_) => self.rejoin = Some(metadata),
            Phase::Attached | Phase::Leaving { .. } | Phase::Ended => {}
        }
    }

    pub fn sync(&mut self, generation: i32, assignments: Vec<(String, Bytes)>) {
        if self.phase == Phase::Elected && generation == self.link.generation {
            let row = |(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment };
            self.phase = Phase::Syncing(assignments.into_iter().map(row).collect());
        }
    }

    /// Fetches the committed offsets of these partitions, instead of any that were wanted before.
    pub fn look_up(&mut self, partitions: Vec<TopicPartition>) {
        self.lookup = None;
        if partitions.is_empty() {
            self.events.push_back(Event::Assigned { partitions: Vec::new() });
        } else {
            self.lookup = Some(partitions);
        }
    }

    pub fn cancel_lookup(&mut self) {
        self.lookup = None;
    }

    pub fn leave(&mut self, context: &mut Context<'_>) {
        if self.is_leaving() {
            return;
        }
        if self.link.held_since().is_some() {
            self.hang_up(context);
        }
        (self.phase, self.lookup) = (Phase::Leaving { deadline: context.now + LEAVE_TIMEOUT }, None);
        if !self.is_synced {
            self.commits.fail_all(&MemberError::NotCommitted);
        }
    }

    /// Ends the membership at once.
    pub fn end(&mut self, outcome: Result<(), MemberError>) {
        self.commits.fail_all(outcome.as_ref().err().unwrap_or(&MemberError::NotCommitted));
        self.fetches.fail_all(&outcome.clone().err().unwrap_or_else(no_group), &mut self.events);
        self.phase = Phase::Ended;
        self.events.push_back(Event::Left(outcome));
    }

    /// Acts on the deadlines that have passed.
    pub fn expire(&mut self, wake: &mut Wake, context: &mut Context<'_>) {
        let now = context.now;
        self.commits.expire(now, || self.link.timed_out(), wake);
        self.fetches.expire(now, || self.link.timed_out(), wake, &mut self.events);
        match self.phase {
            Phase::Leaving { .. } if self.has_left() => self.end(Ok(())),
            Phase::Leaving { deadline } if deadline <= now => self.end(Err(self.link.timed_out())),
            Phase::Leaving { deadline } => wake.at(deadline),
            Phase::Attached | Phase::Ended => {}
            Phase::Due | Phase::Joining(_) | Phase::Elected | Phase::Syncing(_) | Phase::Stable => {
                self.maybe_repeat(context);
                let Some(confirmed_at) = self.confirmed_at else { return };
                let deadline = confirmed_at + self.link.terms.session_timeout;
                wake.at(deadline);
                if deadline <= now {
                    self.hang_up(context);
                    self.link.forget_coordinator();
                    self.retire_member_id();
                    self.lose(format!("the session has expired: {}", self.link.timed_out()));
                }
            }
        }
    }

    /// Sends the request that is due.
    pub fn maybe_send(&mut self, wake: &mut Wake, context: &mut Context<'_>) {
        let Context { now, metadata, network, out, .. } = context;
        let sent = self.link.prepare(*now, network, wake, out).and_then(|is_prepared| {
            let request = if is_prepared { self.next(*now, wake) } else { None };
            request.map_or(Ok(()), |request| self.link.send(*now, request, metadata, network, out))
        });
        self.is_synced &= self.link.asked() != Some(&Asked::Join);
        self.heartbeat_goes_first &= self.link.asked() != Some(&Asked::Heartbeat);
        self.repeat_at().into_iter().for_each(|at| wake.at(at));
        if let Err(error) = sent {
            self.end(Err(error));
        }
    }

    /// Handles a response, unless the member no longer waits for it.
    pub fn on_answer(&mut self, now: Instant, ticket: Ticket, answer: &Answer) {
        let Some((asked, sent_at)) = self.link.take(ticket) else { return };
        let taken = match self.take(now, &asked, sent_at, answer) {
            Ok(()) => Ok(()),
            Err(Rejection::Rebalance(code)) => self.on_rebalance(&asked, sent_at, code),
            Err(Rejection::Retry(Retry::Fatal(error))) if asked == Asked::Commit => {
                self.commits.end_sent(Err(error));
                Ok(())
            }
            Err(Rejection::Retry(retry)) => Err(retry),
        };
        if asked == Asked::Heartbeat {
            // Otherwise heartbeats that take longer than their interval would starve commits and lookups.
            self.heartbeat_at = self.heartbeat_at.max(now + HEARTBEAT_INTERVAL_MIN);
        }
        let has_failed = taken.is_err();
        match self.link.settle(now, taken, &mut self.backoff) {
            Ok(()) if has_failed => self.on_failure(now, &asked),
            Ok(()) => {}
            Err(error) => self.end(Err(error)),
        }
    }

    /// Handles the loss of the connection during a request.
    pub fn on_lost(&mut self, now: Instant, ticket: Ticket, reason: &str) {
        if let Some(asked) = self.link.on_lost(now, ticket, reason, &mut self.backoff) {
            self.on_failure(now, &asked);
        }
    }

    /// Whether a member that leaves has nothing more to send.
    fn has_left(&self) -> bool {
        let owes_leave = !self.is_static() && !self.link.member_id.is_empty();
        !owes_leave && self.former_id.is_none() && self.commits.len() == 0
    }

    /// Has the member's id removed from the group. That of a static member is replaced by its next JoinGroup.
    fn retire_member_id(&mut self) {
        if !self.is_static() {
            self.former_id = Some(self.link.member_id.clone());
        }
    }

    /// When the request in flight is given up, if the coordinator may be holding it back.
    fn repeat_at(&self) -> Option<Instant> {
        let session_timeout = self.link.terms.session_timeout;
        let patience = if self.confirmed_at.is_some() { session_timeout / 3 } else { session_timeout };
        Some(self.link.held_since()? + patience.max(Duration::from_millis(1)))
    }

    fn maybe_repeat(&mut self, context: &mut Context<'_>) {
        if self.repeat_at().is_some_and(|at| at <= context.now) {
            self.hang_up(context);
            self.heartbeat_goes_first = self.confirmed_at.is_some();
        }
    }

    /// What to ask the coordinator now, if anything.
    fn next(&mut self, now: Instant, wake: &mut Wake) -> Option<(Asked, AnyRequest)> {
        if let Some(former_id) = &self.former_id {
            return Some((Asked::Leave, self.link.leave_request(former_id)));
        }
        match &self.phase {
            Phase::Joining(_) | Phase::Syncing(_) if self.heartbeat_goes_first && self.confirmed_at.is_some() => {
                Some((Asked::Heartbeat, self.link.heartbeat_request()))
            }
            Phase::Joining(metadata) => {
                let join = (Asked::Join, self.link.join_request(metadata.clone()));
                let goes_first = self.offsets_go_first && self.heartbeat_at + self.heartbeat_interval > now;
                goes_first.then(|| self.next_for_offsets()).flatten().or(Some(join))
            }
            Phase::Syncing(assignments) => Some((Asked::Sync, self.link.sync_request(assignments.clone()))),
            Phase::Due | Phase::Elected | Phase::Stable => {
                self.confirmed_at?;
                if self.heartbeat_at <= now {
                    return Some((Asked::Heartbeat, self.link.heartbeat_request()));
                }
                wake.at(self.heartbeat_at);
                self.next_for_offsets()
            }
            Phase::Leaving { .. } => {
                self.next_for_offsets().or_else(|| Some((Asked::Leave, self.link.leave_request(&self.link.member_id))))
            }
            Phase::Attached => self.next_for_offsets(),
            Phase::Ended => None,
        }
    }

    fn next_for_offsets(&mut self) -> Option<(Asked, AnyRequest)> {
        if !self.is_synced {
            return None;
        }
        if let Some(commit) = self.commits.next() {
            let request = self.link.commit_request(&commit.offsets, commit.topic_ids.as_ref());
            return Some((Asked::Commit, request));
        }
        if let Some(partitions) = &self.lookup {
            return Some((Asked::Offsets(partitions.clone()), self.link.offsets_request(partitions)));
        }
        let fetch = self.fetches.next().filter(|_| !self.is_leaving())?;
        Some((Asked::OffsetsFor(fetch.id, fetch.partitions.clone()), self.link.offsets_request(&fetch.partitions)))
    }

    fn take(&mut self, now: Instant, asked: &Asked, sent_at: Instant, answer: &Answer) -> Result<(), Rejection> {
        // A response that was held back restarted the session at an unknown time. The next request confirms it.
        let released_at = sent_at.max(Instant(now.0.saturating_sub(nanos(self.link.terms.session_timeout / 2))));
        match asked {
            Asked::Coordinator => self.link.found(answer)?,
            Asked::Join => {
                let joined = self.link.joined(answer)?;
                self.on_joined(joined, released_at);
            }
            Asked::Sync => {
                let assignment = requests::assignment(answer)?;
                self.confirm(released_at);
                (self.phase, self.is_synced, self.offsets_go_first) = (Phase::Stable, true, true);
                let (generation, is_leader) = (self.link.generation, self.is_leader);
                self.synced_generation = Some(generation);
                self.events.push_back(Event::Synced { generation, is_leader, assignment });
                // That metadata does not cover this assignment.
                if self.rejoin.take().is_some() {
                    self.start_over();
                }
            }
            Asked::Heartbeat => {
                requests::heartbeat(answer)?;
                self.confirm(sent_at);
            }
            Asked::Offsets(partitions) => self.on_offsets(partitions, requests::offsets(answer, partitions)?),
            Asked::OffsetsFor(id, partitions) => {
                let outcome = match requests::offsets(answer, partitions) {
                    Err(Rejection::Retry(Retry::Fatal(error))) => Err(error),
                    offsets => Ok(offsets?),
                };
                self.events.extend(self.fetches.end(*id, outcome));
            }
            Asked::Commit => {
                requests::committed(answer, self.commits.needs_known_topics())?;
                self.offsets_go_first = true;
                self.commits.end_sent(Ok(()));
            }
            Asked::Leave => {
                requests::left(answer)?;
                self.on_left();
            }
        }
        Ok(())
    }

    fn on_joined(&mut self, joined: Joined, released_at: Instant) {
        self.is_leader = matches!(joined, Joined::Leader(_));
        self.phase = match joined {
            Joined::NotYet => {
                if let Some(metadata) = self.rejoin.take() {
                    self.phase = Phase::Joining(metadata);
                }
                return;
            }
            Joined::Follower => Phase::Syncing(Vec::new()),
            Joined::Leader(members) => {
                let members = members.into_iter().map(|member| (member.member_id, member.metadata)).collect();
                self.events.push_back(Event::Elected { generation: self.link.generation, members });
                Phase::Elected
            }
        };
        self.confirm(released_at);
    }

    fn on_offsets(&mut self, partitions: &[TopicPartition], offsets: Vec<Option<Offset>>) {
        if self.lookup.take().is_some() {
            self.events.push_back(Event::Assigned { partitions: partitions.iter().cloned().zip(offsets).collect() });
        }
    }

    fn on_left(&mut self) {
        if self.former_id.take().is_none() {
            self.link.member_id.clear();
        }
    }

    fn on_rebalance(&mut self, asked: &Asked, sent_at: Instant, code: ErrorCode) -> Result<(), Retry> {
        if *asked == Asked::Leave {
            self.on_left();
            return Ok(());
        }
        if self.phase == Phase::Attached {
            self.commits.end_sent(Err(MemberError::Refused(code)));
            return Err(Retry::Passes(code));
        }
        // After a JoinGroup without a response, the group may be a generation ahead with this member in it.
        let is_expelled =
            code == ErrorCode::UnknownMemberId || (code == ErrorCode::IllegalGeneration && self.is_synced);
        if (asked, code) == (&Asked::Heartbeat, ErrorCode::RebalanceInProgress) {
            self.confirm(sent_at);
            self.need_rebalance();
        } else if self.is_leaving() {
            self.commits.fail_all(&MemberError::NotCommitted);
            self.is_synced = false;
        } else if is_expelled {
            if code == ErrorCode::IllegalGeneration {
                self.retire_member_id();
            }
            self.lose(format!("the coordinator has removed this member: {code}"));
        } else {
            if (asked, code) == (&Asked::Heartbeat, ErrorCode::IllegalGeneration) {
                self.fall_back_to_synced_generation();
            }
            self.need_rebalance();
            return Err(Retry::Passes(code));
        }
        Ok(())
    }

    /// A coordinator that took over between JoinGroup and SyncGroup knows the member by its earlier generation.
    fn fall_back_to_synced_generation(&mut self) {
        if let Some(synced) = self.synced_generation.filter(|synced| *synced != self.link.generation) {
            (self.link.generation, self.heartbeat_goes_first) = (synced, true);
        }
    }

    fn on_failure(&mut self, now: Instant, asked: &Asked) {
        if self.retry_timeout.is_some_and(|timeout| self.link.failing_since() + timeout <= now) {
            return self.end(Err(self.link.timed_out()));
        }
        match asked {
            Asked::Join | Asked::Sync => self.start_over(),
            Asked::Offsets(_) | Asked::OffsetsFor(..) | Asked::Commit => self.offsets_go_first = false,
            Asked::Coordinator | Asked::Heartbeat | Asked::Leave => {}
        }
    }

    fn need_rebalance(&mut self) {
        // The owner may have replied to `Elected` while a heartbeat was in flight.
        if matches!(self.phase, Phase::Stable | Phase::Elected | Phase::Syncing(_)) {
            self.start_over();
        }
    }

    /// Joins again, with the metadata that waits or else with what the owner gives next.
    fn start_over(&mut self) {
        match self.rejoin.take() {
            Some(metadata) => self.phase = Phase::Joining(metadata),
            None if self.phase == Phase::Due => {}
            None => {
                self.phase = Phase::Due;
                self.events.push_back(Event::RebalanceNeeded);
            }
        }
    }

    fn lose(&mut self, reason: String) {
        self.link.member_id.clear();
        (self.link.generation, self.is_synced, self.lookup, self.rejoin) = (-1, false, None, None);
        self.synced_generation = None;
        if self.confirmed_at.take().is_some() {
            self.commits.fail_all(&MemberError::NotCommitted);
            self.events.push_back(Event::Lost { reason });
        }
        self.phase = Phase::Due;
        self.events.push_back(Event::RebalanceNeeded);
    }

    fn confirm(&mut self, at: Instant) {
        (self.confirmed_at, self.heartbeat_at) = (Some(at), at + self.heartbeat_interval);
    }

    /// Gives up the request in flight with its connection, so that the next one does not wait behind it.
    fn hang_up(&mut self, context: &mut Context<'_>) {
        self.link.abandon_request();
        context.network.abandon(Lane::Group, context.out);
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
