//! A group member. It joins, reads its partitions from the committed offsets, commits what it has processed, and now
//! and then pauses, crashes or leaves.
//!
//! Fetched records count as processed at its next step, so a crash loses the records in progress.

mod assigning;
mod classic;
mod consumer;
mod holding;
mod offsets;
mod reading;
mod requests;
mod target;

pub use requests::committed_topics;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::ConnectionId;
use highwater_wire::sync_group::SyncGroupRequestAssignment;
use highwater_wire::{AnyResponse, ErrorCode};

use self::classic::Classic;
use self::consumer::{Beat, Beating};
use self::holding::Holding;
pub use self::offsets::tell_offsets;
use self::reading::Reading;
use self::requests::error_code;
pub use self::requests::{fetched_offsets, offset_fetch};
use self::requests::{find_coordinator, found_coordinator};
use super::fetch::Reader;
use super::leaders::Leaders;
use super::link::{Link, REDIAL_AFTER};
use super::links::Links;
use super::{Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::{GroupOptions, GroupProtocol, MemberOptions};
use crate::oracle::{Generation, Place};
use crate::rng::{Concern, Stream};

/// A simulated member of a consumer group.
#[derive(Debug)]
pub struct Member {
    number: usize,
    group: usize,
    group_options: GroupOptions,
    options: MemberOptions,
    rng: Stream,
    /// Separate connections to the coordinator and to leaders, because a join blocks its connection for long.
    coordinator: Link<Asked>,
    data: Links<Reading>,
    leaders: Leaders,
    reader: Reader,
    /// Where the coordinator is, once it was found.
    found: Option<usize>,
    member_id: String,
    /// Its generation, or its epoch.
    epoch: i32,
    /// Whether it uses the consumer protocol.
    speaks_consumer: bool,
    classic: Classic,
    beating: Beating,
    phase: Phase,
    holding: Holding,
    /// Its target assignment.
    target: BTreeSet<Place>,
    /// Counts changes of its assignment: a fetch response is valid only for the assignment that requested it.
    stint: u64,
    /// Whether it has paused, and may have been removed meanwhile.
    stood_still: bool,
    /// Whether to refetch its committed offsets, since the coordinator may have crashed.
    doubts: bool,
    /// When the next heartbeat is due.
    heartbeat_at: SimTime,
    /// When to commit again.
    commit_at: SimTime,
    /// The end of its pause. Events in the meantime are handled then.
    stalled_until: SimTime,
    unnoticed: Vec<ClientEvent>,
    healed: bool,
    /// Whether producers have stopped.
    quiet: bool,
    is_over: bool,
}

/// Where the member is in the protocol.
#[derive(Debug)]
enum Phase {
    /// It is in no group before this.
    Away(SimTime),
    Joining,
    /// It has a generation, and sends these assignments if it is the leader.
    Syncing(Vec<SyncGroupRequestAssignment>),
    /// It has an assignment, possibly empty, and sends heartbeats.
    Owning,
    Leaving,
}

/// A request to the coordinator.
#[derive(Debug)]
enum Asked {
    Find,
    /// And the group's generation that was known by then.
    Join(Generation),
    /// And when.
    Sync(u64),
    /// And when.
    Heartbeat(SimTime),
    Beat(Beat),
    Offsets(offsets::LookUp),
    /// Offsets, with the numbers of their commits.
    Commit(Vec<(Place, i64, usize)>),
    Leave,
}

/// The request timeout once all faults are healed.
const PATIENCE_AFTER_HEAL: Duration = Duration::from_secs(30);

impl Member {
    /// A member that has not joined. `number` is the client's; `group` and `place` identify the group and the member in
    /// it.
    pub fn new(
        number: usize,
        seed: u64,
        brokers: usize,
        (group, place): (usize, usize),
        options: &GroupOptions,
    ) -> Self {
        let drawn = options.members[place].clone();
        let name = format!("member {number}");
        Self {
            number,
            group,
            group_options: options.clone(),
            rng: Stream::new(seed, Concern::Client, number as u64),
            coordinator: Link::new(name.clone()),
            data: Links::new(format!("{name}, reading")),
            leaders: Leaders::new(&name, number, seed, brokers),
            reader: Reader::new(name, drawn.reading.version, false),
            found: None,
            member_id: String::new(),
            epoch: -1,
            speaks_consumer: drawn.speaks_consumer,
            beating: Beating::default(),
            classic: Classic::default(),
            phase: Phase::Joining,
            holding: Holding::default(),
            target: BTreeSet::new(),
            stint: 0,
            stood_still: false,
            doubts: false,
            heartbeat_at: SimTime::default(),
            commit_at: SimTime::default(),
            stalled_until: SimTime::default(),
            unnoticed: Vec::new(),
            healed: false,
            quiet: false,
            is_over: false,
            options: drawn,
        }
    }

    fn woken(&mut self, context: &mut Context<'_>) {
        if self.is_over {
            return;
        }
        if self.quiet && context.oracle.group_is_settled(self.group) {
            self.is_over = true;
            context.oracle.group(self.group).has_finished_member = true;
            return self.hang_up(context);
        }
        context.wake_after(self.options.reading.think.pick(&mut self.rng));
        self.lose_patience(context);
        if !self.healed && self.misbehaves(context) {
            return;
        }
        self.work(context);
    }

    /// Closes connections with an overdue response.
    fn lose_patience(&mut self, context: &mut Context<'_>) {
        let rebalance = Duration::from_millis(self.group_options.rebalance_timeout_ms as u64);
        let patience =
            if self.healed { PATIENCE_AFTER_HEAL.max(rebalance) } else { 2 * rebalance + Duration::from_secs(1) };
        if self.coordinator.is_overdue(patience, context.now) {
            self.found = None;
            let lost = self.coordinator.hang_up(None, context);
            self.lost(&lost, context);
        }
        if !self.data.lose_patience(patience, None, context).is_empty() {
            self.leaders.doubt(context);
        }
    }

    /// Sometimes pauses, crashes or leaves; returns whether that replaces this step.
    fn misbehaves(&mut self, context: &mut Context<'_>) -> bool {
        let session = self.group_options.session_timeout_ms as u64;
        let a_while = Duration::from_millis(self.rng.skewed(10, 3 * session));
        if self.rng.chance(self.options.stall_per_mille) {
            (self.stalled_until, self.stood_still) = (context.now + a_while, true);
            context.trace.log(context.now, self.coordinator.name(), || format!("pauses for {a_while:?}"));
        } else if self.rng.chance(self.options.crash_per_mille) {
            context.trace.log(context.now, self.coordinator.name(), || "vanishes".to_owned());
            self.hang_up(context);
            self.forget_group(context.now + a_while, context);
        } else if self.rng.chance(self.options.leave_per_mille) && matches!(self.phase, Phase::Owning) {
            self.phase = Phase::Leaving;
        } else {
            return false;
        }
        true
    }

    fn hang_up(&mut self, context: &mut Context<'_>) {
        self.coordinator.hang_up(None, context);
        self.data.hang_up(context);
        self.found = None;
    }

    /// The group is history; another member may come back in its place.
    fn forget_group(&mut self, until: SimTime, context: &mut Context<'_>) {
        self.give_up(Phase::Away(until), context);
        self.member_id.clear();
        self.epoch = -1;
        if self.group_options.protocol == GroupProtocol::Mixed && self.rng.chance(500) {
            self.speaks_consumer = !self.speaks_consumer;
        }
    }

    /// Releases all partitions.
    fn give_up(&mut self, phase: Phase, context: &mut Context<'_>) {
        self.phase = phase;
        self.take_over(BTreeSet::new());
        self.say_all_again();
        context.oracle.group(self.group).gave_up(self.number);
    }

    /// Replaces its assignment.
    fn take_over(&mut self, places: BTreeSet<Place>) {
        self.stint += 1;
        self.reader.positions.clear();
        self.holding = Holding::default();
        self.holding.take_over(&places);
        self.target = places;
        (self.heartbeat_at, self.commit_at) = (SimTime::default(), SimTime::default());
    }

    /// Whether it keeps reading its partitions.
    fn is_reading(&self) -> bool {
        match self.phase {
            Phase::Joining | Phase::Syncing(_) | Phase::Owning => true,
            Phase::Away(_) | Phase::Leaving => false,
        }
    }

    fn work(&mut self, context: &mut Context<'_>) {
        if let Phase::Away(until) = self.phase {
            if context.now < until {
                return;
            }
            self.phase = Phase::Joining;
        }
        if self.is_reading() {
            self.holding.process(&self.reader.positions, context.oracle.group(self.group));
        }
        self.ask_coordinator(context);
        self.read(context);
    }

    fn ask_coordinator(&mut self, context: &mut Context<'_>) {
        if self.coordinator.in_flight() > 0 {
            return;
        }
        if !self.coordinator.is_connected() {
            let broker = self.found.unwrap_or_else(|| self.leaders.any());
            return self.coordinator.dial(broker, context);
        }
        if self.found.is_none() {
            let version = self.rng.between(0, 6) as i16;
            let request = find_coordinator(&self.group_options.name, version);
            return self.coordinator.ask(request, version, Asked::Find, context);
        }
        if self.commits_first(context) {
            return;
        }
        match &mut self.phase {
            Phase::Away(_) => {}
            Phase::Joining if self.speaks_consumer => self.beat(context),
            Phase::Joining => self.join(context),
            Phase::Syncing(assignments) => {
                let assignments = assignments.clone();
                self.sync(assignments, context);
            }
            Phase::Owning if self.speaks_consumer => self.keep_beating(context),
            Phase::Owning => self.keep(context),
            Phase::Leaving if self.speaks_consumer => self.leave_beating(context),
            Phase::Leaving => self.leave(context),
        }
    }

    /// Draws a version of an API. A static member gets one that carries its instance id.
    fn version(&mut self, first: i16, statics_from: i16, last: i16) -> i16 {
        let first = if self.options.is_static { statics_from } else { first };
        self.rng.between(first as u64, last as u64) as i16
    }

    fn instance_id(&self) -> Option<String> {
        self.options.is_static.then(|| format!("static-{}", self.number))
    }

    fn has_left(&mut self, context: &mut Context<'_>) {
        let away = Duration::from_millis(self.rng.skewed(1, 500));
        self.forget_group(context.now + away, context);
    }

    /// Handles an error from the coordinator.
    fn failed(&mut self, what: &str, error: ErrorCode, context: &mut Context<'_>) {
        context.trace.log(context.now, self.coordinator.name(), || format!("fails to {what}: {error:?}"));
        match error {
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                self.found = None;
                self.say_all_again();
            }
            // A member of the consumer protocol comes back under the id that it had.
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch if self.speaks_consumer => {
                context.oracle.count("member fenced");
                self.give_up(Phase::Joining, context);
            }
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
                context.oracle.count("member fenced");
                self.forget_group(context.now, context);
            }
            ErrorCode::StaleMemberEpoch => self.say_all_again(),
            // Its former self has not left: the name is free when that one's session has ended.
            ErrorCode::UnreleasedInstanceId => context.oracle.count("member waits for its instance id"),
            ErrorCode::IllegalGeneration | ErrorCode::GroupIdNotFound => self.give_up(Phase::Joining, context),
            ErrorCode::RebalanceInProgress => match &mut self.phase {
                Phase::Owning => self.classic.must_rejoin = true,
                Phase::Away(_) | Phase::Leaving => {}
                Phase::Joining | Phase::Syncing(_) => self.phase = Phase::Joining,
            },
            error if error.retriable() => {}
            error => {
                let name = self.coordinator.name();
                context.oracle.require(false, "Answers", || format!("{name}: {what} failed with {error:?}"));
            }
        }
    }

    fn answered(&mut self, asked: Asked, response: AnyResponse, context: &mut Context<'_>) {
        match (asked, response) {
            (Asked::Find, AnyResponse::FindCoordinator(response)) => match found_coordinator(&response) {
                Ok(broker) => {
                    self.found = Some(broker);
                    if self.coordinator.broker() != self.found {
                        self.coordinator.hang_up(None, context);
                    }
                    self.ask_coordinator(context);
                }
                Err(error) => self.failed("FindCoordinator", error, context),
            },
            (Asked::Join(known), AnyResponse::JoinGroup(response)) => self.joined(known, response, context),
            (Asked::Sync(asked), AnyResponse::SyncGroup(response)) => self.synced(asked, &response, context),
            (Asked::Beat(beat), AnyResponse::ConsumerGroupHeartbeat(response)) => {
                self.has_beaten(beat, response, context);
            }
            (Asked::Heartbeat(at), AnyResponse::Heartbeat(response)) => match error_code(response.error_code) {
                ErrorCode::None => {
                    if let Some(broker) = self.coordinator.broker() {
                        context.oracle.heartbeat_answered(broker, self.group, &self.member_id, at);
                    }
                    self.ask_coordinator(context);
                }
                error => self.failed("Heartbeat", error, context),
            },
            (Asked::Offsets(asked), AnyResponse::OffsetFetch(response)) => self.looked_up(asked, &response, context),
            (Asked::Commit(commits), AnyResponse::OffsetCommit(response)) => {
                self.committed(commits, &response, context);
            }
            (Asked::Leave, AnyResponse::LeaveGroup(_) | AnyResponse::ConsumerGroupHeartbeat(_)) => {
                self.has_left(context);
            }
            (asked, response) => {
                context.oracle.require(false, "Answers", || format!("unexpected response to {asked:?}: {response:?}"));
            }
        }
    }

    /// Handles requests to the coordinator that will get no response. A member that has sent a leave considers itself
    /// gone.
    fn lost(&mut self, lost: &[Asked], context: &mut Context<'_>) {
        if lost.iter().any(|asked| matches!(asked, Asked::Leave)) {
            self.has_left(context);
        }
        self.say_all_again();
        self.doubts = true;
        context.wake_after(REDIAL_AFTER);
    }

    fn frame(&mut self, id: ConnectionId, frame: &Bytes, context: &mut Context<'_>) {
        if let Some((asked, response)) = self.coordinator.answer(id, frame, context) {
            self.answered(asked, response, context);
        } else if let Some((broker, reading, response)) = self.data.answer(id, frame, context) {
            self.has_read(broker, reading, response, context);
        }
    }

    fn notice(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        if self.leaders.handle(&event, context) {
            return;
        }
        match event {
            ClientEvent::Woken => self.woken(context),
            ClientEvent::Connected(id) => {
                if self.coordinator.connected(id) || self.data.connected(id) {
                    self.work(context);
                }
            }
            ClientEvent::Frame(id, frame) => self.frame(id, &frame, context),
            ClientEvent::Closed(id) => {
                if let Some(lost) = self.coordinator.closed(id) {
                    self.found = None;
                    self.lost(&lost, context);
                } else if self.data.closed(id).is_some() {
                    self.leaders.doubt(context);
                    context.wake_after(REDIAL_AFTER);
                }
            }
            ClientEvent::Healed => self.healed = true,
            ClientEvent::Quiet => self.quiet = true,
        }
    }
}

impl Client for Member {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        if context.now < self.stalled_until && !matches!(event, ClientEvent::Healed | ClientEvent::Quiet) {
            if matches!(event, ClientEvent::Woken) {
                context.wake_after(self.stalled_until.since(context.now));
            } else {
                self.unnoticed.push(event);
            }
            return;
        }
        for event in std::mem::take(&mut self.unnoticed) {
            self.notice(event, context);
        }
        self.notice(event, context);
    }

    fn is_done(&self) -> bool {
        self.healed && (self.is_over || !self.quiet)
    }

    fn describe(&self) -> String {
        let Self { phase, epoch, member_id, .. } = self;
        let waits = (self.coordinator.oldest(), self.data.oldest());
        format!("{} ({member_id:?}, epoch {epoch}) is {phase:?}, waits for {waits:?}", self.coordinator.name())
    }
}
