//! The controller on one member of the quorum. It decides while the member leads, and otherwise applies committed
//! entries.
//!
//! A leader decides on the state at the end of its log, but publishes only committed state. On losing leadership it
//! discards its uncommitted state, because the next leader may have a different log.
//!
//! Invariants, asserted by [`QuorumHost::check`]:
//! * The view is the state after the last committed entry, and never goes back.
//! * A member that does not lead has no parked responses, and its machine has applied exactly the committed entries.
//! * A response waits until the log is committed up to its end at the time of the decision, in the same term.

mod checked_image;
mod elections;
mod erasure;
mod upgrade;
mod voters;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{BrokerId, Offset, RaftId};
use highwater_base::limits::UNCOMMITTED_DECISIONS_MAX;
use highwater_base::planted::{self, Bug};
use highwater_base::time::{Instant, Now, PauseDetector};
use highwater_metadata::Image;
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::features::{CapabilityLevel, METADATA_FEATURE};
use highwater_metadata::record::Record;
use highwater_metadata::replicated::{Decision, LogRecord, Origin, RecordError, Refusal, StateMachine};
use highwater_storage::Halt;
use highwater_storage::disk::{Disk, LogPath, is_corruption};
use highwater_storage::log::{Dirty, Recovery};
use prost::Message as _;

use self::checked_image::CheckedImage;
use self::elections::PendingElections;
pub use self::erasure::stored_data_keys;
use self::voters::VoterChange;
pub(super) use self::voters::{reject_add, reject_remove};
use super::decide::{Controller, Request, suspect_deadline};
use super::describe_quorum::Followers;
use super::events::{self, ControllerEvent};
use super::quorum::{
    Committed, Member, MemberChange, MemberChangeError, OpenQuorumError, ProposeError, Quorum, QuorumConfig,
};
use super::{ControllerRequest, ControllerResponse};
use crate::events::HostEvent;

/// The payload of a log entry or a snapshot.
#[derive(Clone, PartialEq, prost::Message)]
struct Records {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    records: Vec<Bytes>,
}

/// Runs the [`Controller`] on a member of the quorum, and holds each response until its decision is committed.
pub struct QuorumHost {
    quorum: Quorum,
    config: Arc<BrokerConfig>,
    /// At the end of the log on a leader; otherwise at the last committed entry.
    machine: Controller,
    /// The committed image.
    view: Arc<Image>,
    /// The term that this member leads, if any.
    term: Option<u64>,
    /// The last known leader.
    last_leader: Option<BrokerId>,
    parked: VecDeque<Parked>,
    released: Vec<(Origin, ControllerResponse)>,
    elections: PendingElections,
    followers: Followers,
    /// The capability level that each member has reported last in this leader's term.
    reported_levels: BTreeMap<RaftId, CapabilityLevel>,
    /// A voter change whose response is pending.
    voter_change: Option<VoterChange>,
    events: Vec<HostEvent>,
    /// The machine's timeouts are deferred until then: after one could not be appended, or after a process pause, so
    /// that pending heartbeats are read first.
    timeouts_deferred_until: Instant,
    pause_detector: PauseDetector,
    /// Keys retired up to this offset are known to be erased from the disk.
    erased: Option<Offset>,
    /// When to take the next step of an erasure.
    erase_at: Instant,
    checked_image: CheckedImage,
}

/// The delay before a timeout whose decision was rejected is retried.
const TIMEOUT_RETRY: Duration = Duration::from_millis(100);

/// The state after an uncommitted entry, and the responses that wait for its commit.
struct Parked {
    index: u64,
    view: Arc<Image>,
    /// Kept to build an error response if leadership is lost.
    request: Option<Request>,
    replies: Vec<(Origin, ControllerResponse)>,
    events: Vec<ControllerEvent>,
}

/// The outcome of a decision.
struct Decided {
    /// The end of the log.
    index: u64,
    replies: Vec<(Origin, ControllerResponse)>,
    /// The events to report once the decision is committed.
    events: Vec<ControllerEvent>,
}

impl QuorumHost {
    /// Opens the member whose log is in `dir`, or a new one; see [`Quorum::open`].
    ///
    /// # Errors
    /// Corruption, records of a newer version, or an I/O error.
    pub fn open(
        disk: &mut dyn Disk,
        dir: LogPath,
        broker: Arc<BrokerConfig>,
        config: &QuorumConfig,
        recovery_point: Offset,
        now: Now,
    ) -> Result<(Self, Recovery), Halt> {
        let (quorum, recovery) = Quorum::open(disk, dir, recovery_point, config, now)?;
        let machine = Controller::new(Arc::clone(&broker));
        let view = machine.view();

        let mut host = Self {
            quorum,
            config: broker,
            machine,
            view,
            term: None,
            last_leader: None,
            parked: VecDeque::new(),
            released: Vec::new(),
            elections: PendingElections::default(),
            followers: Followers::default(),
            reported_levels: BTreeMap::new(),
            voter_change: None,
            events: Vec::new(),
            timeouts_deferred_until: Instant::default(),
            pause_detector: PauseDetector::default(),
            checked_image: CheckedImage::default(),
            erased: None,
            erase_at: Instant::default(),
        };
        host.catch_up(disk, now)?;
        Ok((host, recovery))
    }

    /// Bootstraps a new quorum with this member as its only voter. It becomes leader immediately.
    ///
    /// # Errors
    /// An I/O error, or a full disk.
    pub fn bootstrap(&mut self, disk: &mut dyn Disk, now: Now, member: Member) -> Result<(), Halt> {
        self.bootstrap_with(disk, now, member, &[])
    }

    /// As [`Self::bootstrap`], for a cluster that begins with this metadata.
    ///
    /// # Errors
    /// As [`Self::bootstrap`].
    pub fn bootstrap_with(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        member: Member,
        records: &[Record],
    ) -> Result<(), Halt> {
        let bootstrapped = self.quorum.bootstrap(disk, now, member, encode(records));
        bootstrapped.map_err(|error| self.io_halt("cannot bootstrap a quorum in", error))?;
        self.catch_up(disk, now)
    }

    /// The quorum member.
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// The controller: while this member leads, at the end of the log.
    pub fn machine(&self) -> &Controller {
        &self.machine
    }

    /// The committed image.
    pub fn view(&self) -> &Arc<Image> {
        &self.view
    }

    /// Whether this is the active controller. If not, it rejects requests.
    pub fn is_active_controller(&self) -> bool {
        self.term.is_some() && self.quorum.is_active_controller()
    }

    /// The node that leads the quorum, or else the last one that this member has seen leading.
    pub fn last_leader(&self) -> Option<BrokerId> {
        self.last_leader
    }

    /// Decides a request and appends the decision. [`Self::take_released`] returns the responses once it is committed,
    /// or error responses immediately if it cannot be decided.
    ///
    /// # Errors
    /// A write to the log failed, so its tail is unknown; or the log holds an invalid record.
    pub fn handle(&mut self, disk: &mut dyn Disk, now: Now, request: Request) -> Result<(), Halt> {
        if let Request::Ask { origin, request, .. } = &request
            && self.is_active_controller()
            && self.handle_quorum_request(disk, now, *origin, request)?
        {
            return Ok(());
        }

        match self.decide(disk, now, &request)? {
            Ok(Decided { index, mut replies, events }) => {
                // A broker sends one heartbeat at a time, so its session could expire if these waited for a commit.
                self.released.extend(replies.extract_if(.., |(_, reply)| reply.is_plain_heartbeat()));
                let request = Some(request).filter(|_| !replies.is_empty());
                self.parked.push_back(Parked { index, view: self.machine.view(), request, replies, events });
            }
            Err(refusal) => self.refuse(&request, refusal),
        }

        self.catch_up(disk, now)
    }

    /// Handles a request about the quorum itself. Returns false if the request is left to the state machine.
    fn handle_quorum_request(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        origin: Origin,
        request: &ControllerRequest,
    ) -> Result<bool, Halt> {
        if let ControllerRequest::DescribeQuorum(asked) = request {
            let described = self.followers.describe(&self.quorum, &self.config, now.wall, &self.awaited_nodes(), asked);
            self.released.push((origin, ControllerResponse::DescribeQuorum(described)));
        } else if let ControllerRequest::AddRaftVoter(asked) = request {
            self.add_voter(disk, now, origin, asked)?;
        } else if let ControllerRequest::RemoveRaftVoter(asked) = request {
            self.remove_voter(disk, now, origin, asked)?;
        } else if let ControllerRequest::UnregisterBroker(asked) = request {
            return self.remove_members(disk, now, origin, asked);
        } else if let ControllerRequest::RevokeNode(asked) = request {
            return self.remove_revoked(disk, now, origin, asked);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Rejects a request without deciding it.
    pub fn refuse(&mut self, request: &Request, refusal: Refusal) {
        self.released.extend(self.machine.refuse(request, refusal));
    }

    /// The responses that are ready to send, in order.
    pub fn take_released(&mut self) -> Vec<(Origin, ControllerResponse)> {
        self.elections.release(std::mem::take(&mut self.released), &self.view, self.term.is_some())
    }

    /// The messages to send to other members. Any of them may be lost.
    pub fn take_messages(&mut self) -> Vec<(RaftId, Bytes)> {
        self.quorum.take_messages()
    }

    /// The messages to send to one member.
    pub fn take_messages_for(&mut self, member: RaftId) -> Vec<Bytes> {
        self.quorum.take_messages_for(member)
    }

    /// The events of the quorum and the controller.
    pub fn take_events(&mut self) -> Vec<HostEvent> {
        std::mem::take(&mut self.events)
    }

    /// Handles a message from another member.
    ///
    /// # Errors
    /// As [`Self::handle`]. A malformed message causes an event, not an error.
    pub fn step(&mut self, disk: &mut dyn Disk, now: Now, from: RaftId, message: Bytes) -> Result<(), Halt> {
        let is_usable = |_: u64, payload: &[u8]| {
            decode(&Bytes::copy_from_slice(payload)).map(drop).map_err(|error| error.to_string())
        };
        let stepped = self.quorum.step(disk, now, from, message, is_usable);
        self.followers.record_contact(&self.quorum, from, now);
        self.catch_up_after(disk, now, stepped)
    }

    /// Proposes a membership change; see [`Quorum::propose_members`]. A leader that would cease to be a voter starts a
    /// leadership transfer instead.
    ///
    /// # Errors
    /// As [`Self::handle`].
    pub fn propose_members(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        changes: &[MemberChange],
    ) -> Result<Result<(), MemberChangeError>, Halt> {
        let asked =
            self.quorum.propose_members(disk, now, changes).map_err(|error| self.io_halt("cannot write to", error))?;
        self.catch_up(disk, now)?;
        if asked == Err(MemberChangeError::Transferring) {
            self.transfer(disk, now)?;
        }
        Ok(asked)
    }

    /// Transfers leadership to another voter; see [`Quorum::transfer`]. Prefers reachable voters, among them those
    /// with disk space, and then the one with the longest log.
    ///
    /// # Errors
    /// As [`Self::handle`].
    pub fn transfer(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        let own = self.quorum.id();
        let others = self.quorum.progress().filter(|(id, _)| *id != own && self.quorum.members().is_voter(*id));

        let has_space =
            |id| self.quorum.members().member(id).is_some_and(|member| !self.view.is_disk_full(member.broker()));
        let is_reachable = |id| self.is_reachable(id, now) || planted::is(Bug::TransferToStalledVoter);
        let best = others.max_by_key(|(id, matched)| (is_reachable(*id), has_space(*id), *matched));
        let Some((to, _)) = best else { return Ok(()) };

        let asked = self.quorum.transfer(disk, now, to);
        self.catch_up_after(disk, now, asked)
    }

    /// Reports that a member is unreachable; see [`Quorum::report_unreachable`].
    ///
    /// # Errors
    /// As [`Self::handle`].
    pub fn report_unreachable(&mut self, disk: &mut dyn Disk, now: Now, to: RaftId) -> Result<(), Halt> {
        let reported = self.quorum.report_unreachable(disk, now, to);
        self.catch_up_after(disk, now, reported)
    }

    /// Reports that an established connection to a broker broke, which suggests that its process has ended.
    ///
    /// # Errors
    /// As [`Self::handle`].
    pub fn report_broken(&mut self, disk: &mut dyn Disk, now: Now, broker: BrokerId) -> Result<(), Halt> {
        if self.is_active_controller() {
            return self.handle(disk, now, Request::ConnectionLost { broker, is_refused: false });
        }

        let members: Vec<_> = self.quorum.members().of_broker(broker).map(Member::id).collect();
        for member in members {
            let reported = self.quorum.report_broken(disk, now, member);
            self.catch_up_after(disk, now, reported)?;
        }
        Ok(())
    }

    /// When [`Self::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let all = [self.quorum.poll_timeout(), self.decision_due(), self.voter_change_due(), self.erasure_due()];
        all.into_iter().flatten().min()
    }

    /// The state machine's next deadline.
    fn decision_due(&self) -> Option<Instant> {
        if !self.is_active_controller() {
            return None;
        }
        self.machine.poll_timeout().map(|(due, _)| due.max(self.timeouts_deferred_until))
    }

    /// Handles the deadline from [`Self::poll_timeout`].
    ///
    /// # Errors
    /// As [`Self::handle`].
    pub fn handle_timeout(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        let ticked = self.quorum.handle_timeout(disk, now);
        self.catch_up_after(disk, now, ticked)?;
        self.tick_voter_change(disk, now)?;
        self.maybe_erase(disk, now)?;

        if let Some(due) = self.decision_due().filter(|due| *due <= now.mono) {
            // A late timer means that this process was paused, so heartbeats may be waiting in its sockets.
            if self.pause_detector.should_defer(due, now.mono) {
                self.timeouts_deferred_until = suspect_deadline(self.machine.image(), now.mono);
                return Ok(());
            }

            self.handle(disk, now, Request::Timeout)?;

            // The deadline stays due if the decision was rejected. Without a delay the shard would spin.
            if self.machine.poll_timeout().is_some_and(|(due, _)| due <= now.mono) {
                self.timeouts_deferred_until = now.mono + TIMEOUT_RETRY;
            }
        }
        Ok(())
    }

    /// Whether there are writes for which no sync has been requested.
    pub fn needs_sync(&self) -> bool {
        self.quorum.needs_sync()
    }

    /// The files that the next sync must cover; see [`Quorum::dirty`].
    pub fn dirty(&mut self, disk: &dyn Disk) -> Option<Dirty> {
        self.quorum.dirty(disk)
    }

    /// Handles the completion of the oldest sync in flight.
    ///
    /// # Errors
    /// As [`Self::handle`].
    pub fn handle_synced(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        let synced = self.quorum.handle_synced(disk, now);
        self.catch_up_after(disk, now, synced)
    }

    /// Whether no response is parked and all writes are durable.
    pub fn is_durable(&self) -> bool {
        self.parked.is_empty() && self.quorum.is_durable()
    }

    /// Writes a checkpoint, so that recovery has less to read.
    ///
    /// # Errors
    /// An I/O error.
    pub fn checkpoint(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        let saved = self.quorum.checkpoint(disk, now);
        saved.map_err(|error| self.io_halt("cannot write a checkpoint in", error))
    }

    /// Makes this member the only voter, after the others are permanently lost. All entries of its log take effect,
    /// and `to_records` makes a snapshot of the result.
    /// Returns the dropped members, and the number of entries that may never have been committed. See
    /// [`Quorum::force_single_voter`] for the remaining steps.
    ///
    /// # Errors
    /// An I/O error, or the log holds an invalid record.
    pub fn force_single_voter(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        to_records: impl FnOnce(&Image) -> Vec<Record>,
    ) -> Result<(Vec<Member>, u64), Halt> {
        let applied = self.quorum.applied_index();
        let mut machine = Controller::at(Arc::clone(&self.view));
        for (index, payload) in self.quorum.payloads_after(applied) {
            self.apply_payload(&mut machine, index, payload)?;
        }

        let forced = self.quorum.force_single_voter(disk, now, encode(&to_records(machine.image())));
        forced.map_err(|error| self.io_halt("cannot write a snapshot in", error))?;

        let own = self.quorum.id();
        let lost = self.quorum.members().iter().filter(|member| member.id() != own).cloned().collect();
        Ok((lost, self.quorum.last_index() - applied))
    }

    /// Asserts the invariants of this module and its parts. Slow: for tests and the simulator.
    pub fn check(&self) {
        self.quorum.check();
        self.checked_image.check(self.machine.image());
        let applied = Offset(i64::try_from(self.quorum.applied_index()).expect("indexes are offsets"));
        assert!(self.view.offset() == applied || applied == Offset(0), "the view is at the end of what is committed");
        assert!(self.parked.iter().is_sorted_by_key(|parked| parked.index), "decisions are parked in order");
        let first = self.parked.front().map_or(u64::MAX, |parked| parked.index);
        assert!(first > self.quorum.applied_index(), "what is committed is released");
        assert_eq!(self.term, self.quorum.leading_term(), "who leads has a machine at the end of its log");
        let follows = self.parked.is_empty() && Arc::ptr_eq(self.machine.image(), &self.view);
        assert!(self.term.is_some() || follows, "who does not lead knows only what is committed");
    }

    /// Decides a request and appends its records. The responses must wait until the returned index is committed.
    fn decide(&mut self, disk: &mut dyn Disk, now: Now, request: &Request) -> Result<Result<Decided, Refusal>, Halt> {
        if !self.is_active_controller() {
            return Ok(Err(Refusal::Deposed));
        }
        if self.parked.len() >= UNCOMMITTED_DECISIONS_MAX {
            return Ok(Err(Refusal::Busy));
        }

        // A decision may depend on its position: a broker's epoch is the index of its registration.
        self.machine.advance(offset(self.quorum.last_index()));
        let Decision { records, replies, soft } = self.machine.decide(now, request);
        let mut events = events::of_records(self.machine.image(), &records);
        if matches!(request, Request::Timeout) {
            events.extend(records.iter().filter_map(|record| events::of_late_handover(self.machine.image(), record)));
        }

        // The records are applied before they are committed, so that the next decision builds on them.
        if !records.is_empty() {
            match self.quorum.propose(disk, now, encode(&records)) {
                Ok(index) => apply(&mut self.machine, index, &records),
                Err(ProposeError::Io(error)) => return Err(self.io_halt("cannot append to", error)),
                Err(ProposeError::NotLeader) => return Ok(Err(Refusal::Deposed)),
                Err(ProposeError::Busy) => return Ok(Err(Refusal::Busy)),
                Err(ProposeError::TooLarge) => return Ok(Err(Refusal::TooLarge)),
                Err(ProposeError::DiskFull) => return Ok(Err(Refusal::DiskFull)),
            }
        }

        for change in soft {
            self.machine.absorb(change);
        }
        if let Request::Ask { request, .. } = request {
            self.events.extend(events::of_rejection(request, &replies).map(HostEvent::Controller));
        }
        Ok(Ok(Decided { index: self.quorum.last_index(), replies, events }))
    }

    /// Halts if a call of the quorum has failed, and otherwise applies its effects.
    fn catch_up_after(&mut self, disk: &mut dyn Disk, now: Now, done: io::Result<()>) -> Result<(), Halt> {
        done.map_err(|error| self.io_halt("cannot write to", error))?;
        self.catch_up(disk, now)
    }

    /// Applies the quorum's leadership changes and newly committed entries.
    fn catch_up(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        loop {
            // Stepping down comes first: the entries committed since may be another leader's, at the parked indexes.
            if self.term.is_some() && self.term != self.quorum.leading_term() {
                self.step_down();
            }

            for committed in self.quorum.take_committed() {
                self.apply_committed(committed)?;
            }
            self.release();
            self.complete_voter_change();

            if self.term.is_none() && self.quorum.leading_term().is_some() {
                self.step_up(now)?;
            }

            // After `step_up`, which needs the previous leader.
            self.note_last_leader();
            self.events.extend(self.quorum.take_events().into_iter().map(HostEvent::Quorum));

            if !self.quorum.wants_snapshot() {
                return Ok(());
            }
            let saved = self.quorum.save_snapshot(disk, now, encode(&self.view.to_records()));
            saved.map_err(|error| self.io_halt("cannot write a snapshot in", error))?;
        }
    }

    fn note_last_leader(&mut self) {
        let leader = self.quorum.standing().leader.and_then(|leader| self.quorum.members().member(leader));
        self.last_leader = leader.map(Member::broker).or(self.last_leader);
    }

    /// Discards the uncommitted state after losing leadership: those entries may never be committed.
    fn step_down(&mut self) {
        self.term = None;
        self.abandon_voter_change();
        self.machine = Controller::at(Arc::clone(&self.view));
        for parked in std::mem::take(&mut self.parked) {
            if let Some(request) = parked.request {
                self.refuse(&request, Refusal::Deposed);
            }
        }
    }

    /// Becomes leader, and applies the whole log, including uncommitted entries.
    fn step_up(&mut self, now: Now) -> Result<(), Halt> {
        self.term = self.quorum.leading_term();
        self.followers = Followers::since(now.mono);
        self.reported_levels.clear();

        // A Raft leader never truncates its own log, so new decisions must build on the entries that it has inherited.
        let mut machine = Controller::at(Arc::clone(&self.view));
        let entries: Vec<_> = self.quorum.payloads_after(self.quorum.applied_index()).collect();
        for (index, payload) in entries {
            if planted::is(Bug::DecideOnCommitted) {
                break;
            }
            self.apply_payload(&mut machine, index, payload)?;
            self.parked.push_back(Parked {
                index,
                view: machine.view(),
                request: None,
                replies: Vec::new(),
                events: Vec::new(),
            });
        }

        // Broker sessions are not in the log, so the new controller starts them afresh.
        let Decision { soft, .. } = machine.decide(now, &Request::BeginTerm { last_active: self.last_leader });
        for change in soft {
            machine.absorb(change);
        }
        self.machine = machine;
        Ok(())
    }

    fn apply_committed(&mut self, committed: Committed) -> Result<(), Halt> {
        match committed {
            Committed::Entry { index, payload } if self.term.is_none() => {
                let mut machine = Controller::at(Arc::clone(&self.view));
                self.apply_payload(&mut machine, index, payload)?;
                self.view = machine.view();
                self.machine = machine;
            }
            // A leader has already applied the entries that it appended.
            Committed::Entry { index, .. } => self.publish(index),
            Committed::Snapshot { index, payload } => {
                assert!(self.term.is_none(), "a leader's log has no gap");
                let records = decode(&payload).map_err(|error| self.unusable(index, &error))?;
                let image = Image::from_snapshot(Arc::clone(&self.config), offset(index), &records);
                self.machine = Controller::at(Arc::new(image));
                self.view = self.machine.view();
            }
        }
        Ok(())
    }

    /// Publishes the state at `index`, which is now committed, on the leader.
    fn publish(&mut self, index: u64) {
        while let Some(parked) = self.parked.pop_front_if(|parked| parked.index <= index) {
            self.view = parked.view;
            self.released.extend(parked.replies);
            self.events.extend(parked.events.into_iter().map(HostEvent::Controller));
        }
        // Raft's own entries only advance the offset.
        if self.view.offset() < offset(index) {
            Arc::make_mut(&mut self.view).advance(offset(index));
        }
    }

    /// Releases the responses of decisions that appended nothing and depend only on committed entries.
    fn release(&mut self) {
        let applied = self.quorum.applied_index();
        while let Some(parked) = self.parked.pop_front_if(|parked| parked.index <= applied) {
            self.released.extend(parked.replies);
        }
    }

    fn apply_payload(&self, machine: &mut Controller, index: u64, payload: Option<Bytes>) -> Result<(), Halt> {
        let records = payload.map_or(Ok(Vec::new()), |payload| decode(&payload));
        let records = records.map_err(|error| self.unusable(index, &error))?;
        apply(machine, index, &records);
        Ok(())
    }

    fn unusable(&self, index: u64, error: &RecordError) -> Halt {
        Halt::Damaged(format!("cannot use the record at offset {index} of {}: {error}", self.quorum.dir()))
    }

    fn io_halt(&self, action: &'static str, error: io::Error) -> Halt {
        let dir = self.quorum.dir();
        // A truncation reads older entries, and so may find corruption.
        if is_corruption(&error) && !planted::is(Bug::CorruptionWithoutRemedy) {
            return OpenQuorumError::Damaged { dir: dir.clone(), file: dir.clone(), reason: error.to_string() }.into();
        }
        Halt::Io { action, path: dir.to_string(), error }
    }
}

/// All records of an entry get the entry's index as their offset.
fn apply(machine: &mut Controller, index: u64, records: &[Record]) {
    for record in records {
        machine.apply(offset(index), record);
    }
    machine.advance(offset(index));
}

fn offset(index: u64) -> Offset {
    Offset(i64::try_from(index).expect("indexes are offsets"))
}

fn encode(records: &[Record]) -> Bytes {
    let value = |record: &Record| record.to_key_value().1.expect("a record has a value");
    Records { records: records.iter().map(value).collect() }.encode_to_vec().into()
}

fn decode(payload: &Bytes) -> Result<Vec<Record>, RecordError> {
    let malformed = |error: prost::DecodeError| RecordError::Malformed(error.to_string());
    let records = Records::decode(payload.clone()).map_err(malformed)?.records.into_iter();
    let record = |value| Record::from_key_value(None, Some(value))?.ok_or(RecordError::Newer);
    records.map(|value| record(value).and_then(check_level)).collect()
}

/// Rejects a record that raises the cluster's capability level above that of this version.
fn check_level(record: Record) -> Result<Record, RecordError> {
    let level_max = CapabilityLevel::OWN.0.into();
    match &record {
        Record::Feature(record) if record.name == METADATA_FEATURE && record.level > level_max => {
            Err(RecordError::Newer)
        }
        _ => Ok(record),
    }
}

impl From<OpenQuorumError> for Halt {
    fn from(error: OpenQuorumError) -> Self {
        match error {
            OpenQuorumError::Io { dir, error }
            | OpenQuorumError::Log(highwater_storage::log::OpenLogError::Io { dir, error }) => {
                Self::Io { action: "cannot open the log in", path: dir.to_string(), error }
            }
            error => Self::Damaged(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_metadata::record::FeatureRecord;

    use super::*;

    #[test]
    fn an_entry_of_a_newer_version_is_refused() {
        let level = i32::from(CapabilityLevel::OWN.0);
        let entry = |level| encode(&[Record::Feature(FeatureRecord { name: METADATA_FEATURE.into(), level })]);
        assert_eq!(decode(&entry(level)).map(|records| records.len()), Ok(1));
        assert_eq!(decode(&entry(level + 1)), Err(RecordError::Newer));
    }
}
