//! A member's inputs: proposals, membership changes, messages, timeouts and completed syncs.

use std::io;

use bytes::Bytes;
use highwater_base::ids::RaftId;
use highwater_base::limits::{
    METADATA_BATCH_BYTES_MAX, QUORUM_LOG_BYTES, QUORUM_SNAPSHOT_BYTES_MAX, QUORUM_UNCOMMITTED_BYTES_MAX,
};
use highwater_base::planted::refuses;
use highwater_base::time::{Instant, Now};
use highwater_storage::disk::Disk;
use highwater_storage::log::{AppendError, Dirty};
use raft::StateRole;
use raft::eraftpb::{self, Entry, EntryType, MessageType};

use super::files::{Position, SavedSnapshot};
use super::journal::Write;
use super::members::{Member, MemberChange, MemberChangeError};
use super::{ELECTION_TICKS, HEARTBEAT_TICKS, MessageError, ProposeError, Quorum, QuorumEvent, check, entry, wire};

impl Quorum {
    /// Appends a payload to the log, if this member leads. Returns the index at which it will be committed, unless
    /// leadership is lost first.
    ///
    /// # Errors
    /// Nothing was appended; after an I/O error the log's tail is unknown.
    pub fn propose(&mut self, disk: &mut dyn Disk, now: Now, payload: Bytes) -> Result<u64, ProposeError> {
        let Some(term) = self.leading_term().filter(|_| self.node.raft.lead_transferee.is_none()) else {
            return Err(ProposeError::NotLeader);
        };
        assert!(!payload.is_empty(), "an empty entry is the quorum's own");
        if payload.len() + entry::BATCH_OVERHEAD_BYTES > METADATA_BATCH_BYTES_MAX as usize {
            return Err(ProposeError::TooLarge);
        }
        if self.node.raft.uncommitted_size() + payload.len() > QUORUM_UNCOMMITTED_BYTES_MAX {
            return Err(ProposeError::Busy);
        }

        // The entry is written before Raft sees it, so that a full disk rejects it before any other member has it.
        let entry = Entry { index: self.last_index() + 1, term, data: payload.clone(), ..Entry::default() };
        match self.journal.append_ahead(disk, now, &entry) {
            None => return Err(if self.journal.is_full() { ProposeError::DiskFull } else { ProposeError::Busy }),
            Some(Err(AppendError::Full(_))) => return Err(ProposeError::DiskFull),
            Some(Err(AppendError::Io(error))) => return Err(ProposeError::Io(error)),
            Some(Err(error)) => unreachable!("an entry's batch is valid: {error}"),
            Some(Ok(())) => {}
        }

        self.node.propose(Vec::new(), payload.into()).expect("a leader takes what fits its limits");
        assert_eq!(self.last_index(), entry.index, "raft has appended what was written");
        self.pump(disk, now).map_err(ProposeError::Io)?;
        Ok(entry.index)
    }

    /// Proposes a membership change, if this member leads. An event reports when it takes effect. A leader that would
    /// cease to be a voter must transfer leadership first.
    ///
    /// # Errors
    /// The outer error is an I/O error. The inner one means that nothing was proposed.
    pub fn propose_members(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        changes: &[MemberChange],
    ) -> io::Result<Result<(), MemberChangeError>> {
        let proposed = self.try_propose_members(changes);
        self.pump(disk, now)?;
        Ok(proposed)
    }

    /// Transfers leadership to another voter, if this member leads. Proposals are rejected until the transfer completes
    /// or an election timeout passes.
    ///
    /// # Errors
    /// An I/O error.
    pub fn transfer(&mut self, disk: &mut dyn Disk, now: Now, to: RaftId) -> io::Result<()> {
        self.node.transfer_leader(to.0);
        self.pump(disk, now)
    }

    /// Handles a message from the peer that the connection identifies as `from`. `is_usable` validates the payload of a
    /// snapshot. An invalid message causes an event and has no other effect.
    ///
    /// # Errors
    /// An I/O error.
    pub fn step(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        from: RaftId,
        message: Bytes,
        is_usable: impl FnOnce(u64, &[u8]) -> Result<(), String>,
    ) -> io::Result<()> {
        match self.read_message(from, message, is_usable) {
            Ok(message) => {
                #[cfg(planted)]
                super::planted::maybe_take_again(&mut self.node.raft, &message);
                // The library rejects responses from unknown members, which is harmless.
                _ = self.node.step(message);
                #[cfg(planted)]
                super::planted::maybe_commit_early(&mut self.node.raft);
            }
            Err(reason) => self.events.push(QuorumEvent::MessageRefused { from, reason }),
        }

        self.pump(disk, now)
    }

    /// Reports that a message to `to` could not be delivered. At least the last such failure must be reported.
    ///
    /// # Errors
    /// An I/O error.
    pub fn report_unreachable(&mut self, disk: &mut dyn Disk, now: Now, to: RaftId) -> io::Result<()> {
        self.node.report_unreachable(to.0);
        self.pump(disk, now)
    }

    /// Reports that an established connection to a member broke. If that member is the leader, its process may have
    /// ended. This member then grants votes, and campaigns unless the next heartbeat arrives. Members that still reach
    /// the leader reject the pre-vote.
    ///
    /// # Errors
    /// An I/O error.
    pub fn report_broken(&mut self, disk: &mut dyn Disk, now: Now, to: RaftId) -> io::Result<()> {
        // Voters campaign one after another, to avoid a split vote.
        let own = self.id();
        let earlier = self.members.voters().map(Member::id).filter(|voter| *voter != to && *voter < own).count();
        let limit = (HEARTBEAT_TICKS + 1 + earlier).min(ELECTION_TICKS);
        let timeout = ELECTION_TICKS + self.election_jitter();
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Follower && raft.promotable() && raft.leader_id == to.0 {
            raft.leader_id = raft::INVALID_ID;
            raft.election_elapsed = raft.election_elapsed.max(timeout - limit);
        }
        self.pump(disk, now)
    }

    /// Handles the deadline from [`Self::poll_timeout`].
    ///
    /// # Errors
    /// An I/O error.
    pub fn handle_timeout(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        if self.poll_timeout().is_some_and(|due| due <= now.mono) {
            // Ticks that were missed during a process pause are skipped, not replayed.
            self.next_tick = now.mono + self.tick;
            self.tick();
        }
        self.pump(disk, now)
    }

    /// When [`Self::handle_timeout`] is due; `None` for a leader without peers. Learners tick too: one may have been
    /// promoted without knowing it, and grants no vote until its leader has been silent for long enough.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let has_peers = !(self.leading_term().is_some() && self.members.is_alone(self.id()));
        (has_peers && self.is_member() || self.journal.is_full()).then_some(self.next_tick)
    }

    /// Whether there are writes for which no sync has been requested.
    pub fn needs_sync(&self) -> bool {
        self.journal.needs_sync()
    }

    /// The files that the next sync must cover; `None` if nothing was written. Each returned value must be followed by
    /// a call of [`Self::handle_synced`], in order.
    pub fn dirty(&mut self, disk: &dyn Disk) -> Option<Dirty> {
        self.journal.dirty(disk)
    }

    /// Handles the completion of the oldest sync in flight.
    ///
    /// # Errors
    /// An I/O error.
    pub fn handle_synced(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        self.journal.handle_synced();
        self.pump(disk, now)?;
        self.maybe_trim(disk, now)
    }

    /// Whether [`Self::save_snapshot`] should be called: the log has grown, a follower needs a snapshot, or entries are
    /// to be erased.
    pub fn wants_snapshot(&self) -> bool {
        let store = self.node.store();
        let newest = store.snapshot().map_or(0, |snapshot| snapshot.position.index);
        let is_wanted = store.is_snapshot_wanted() || self.log_bytes > u64::from(QUORUM_LOG_BYTES);
        is_wanted && self.applied > newest || (newest + 1..=self.applied).contains(&self.erasure.snapshot_due)
    }

    /// Saves the owner's state after the last applied entry. A state that is too large is skipped, and the log keeps
    /// growing.
    ///
    /// # Errors
    /// An I/O error.
    pub fn save_snapshot(&mut self, disk: &mut dyn Disk, now: Now, payload: Bytes) -> io::Result<()> {
        self.log_bytes = 0;
        self.erasure.snapshot_due = 0;
        if payload.len() > QUORUM_SNAPSHOT_BYTES_MAX {
            return Ok(());
        }

        let position = self.node.store().term_of(self.applied).map(|term| Position { index: self.applied, term });
        let position = position.expect("what was applied is in the log");
        let members = self.members.iter().cloned().collect();
        let configuration = self.members.configuration.clone();
        let snapshot = SavedSnapshot { position, configuration, members, payload };

        self.node.mut_store().offer(snapshot.clone());
        self.journal.push(Write::Snapshot(snapshot, 0));
        self.pump(disk, now)
    }

    /// Makes this member the only voter, after the others are permanently lost. `payload` is the state after the last
    /// entry of its log, committed or not. Entries that only the others had are lost, and if they return there are two
    /// clusters. The change takes effect after the next sync and a reopen; this instance must not be used for anything
    /// else.
    ///
    /// # Errors
    /// An I/O error, or a full disk.
    ///
    /// # Panics
    /// If it is no member.
    pub fn force_single_voter(&mut self, disk: &mut dyn Disk, now: Now, payload: Bytes) -> io::Result<()> {
        let index = self.last_index();
        let term = self.node.raft.raft_log.last_term();
        let own = self.members.member(self.id()).cloned().expect("only a member survives its quorum");
        let configuration = wire::Configuration { voters: vec![own.raft_id], ..wire::Configuration::default() };
        let members = vec![own];
        let snapshot = SavedSnapshot { position: Position { index, term }, configuration, members, payload };
        self.journal.push(Write::Snapshot(snapshot, 0));
        self.journal.flush(disk, now)?;
        if self.journal.is_full() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// Whether writes to the log wait for disk space.
    pub fn is_out_of_space(&self) -> bool {
        self.journal.is_full()
    }

    /// Whether all requested writes are durable.
    pub fn is_durable(&self) -> bool {
        self.journal.is_durable()
    }

    /// Writes a checkpoint, so that recovery has less to read.
    ///
    /// # Errors
    /// An I/O error.
    pub fn checkpoint(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        let state = self.hard_state();
        self.journal.push(Write::HardState(state));
        self.journal.flush(disk, now)?;
        self.journal.checkpoint(disk, now, self.applied)
    }

    fn tick(&mut self) {
        let is_leader = self.leading_term().is_some();
        let raft_log = &self.node.raft.raft_log;
        // A candidate's whole log must be durable.
        let may_campaign = raft_log.persisted == raft_log.last_index();
        if is_leader {
            self.node.tick();
        } else if may_campaign && self.node.tick() {
            self.campaigns += 1;
        }
    }

    fn read_message(
        &self,
        from: RaftId,
        message: Bytes,
        is_usable: impl FnOnce(u64, &[u8]) -> Result<(), String>,
    ) -> Result<eraftpb::Message, MessageError> {
        let message = wire::Message::read(message).map_err(MessageError::Malformed)?;
        let kind = check::check(&self.node, from, &message, is_usable)?;
        Ok(message.into_raft(kind))
    }

    fn try_propose_members(&mut self, changes: &[MemberChange]) -> Result<(), MemberChangeError> {
        if self.leading_term().is_none() || self.is_transferring() {
            return Err(MemberChangeError::NotLeader);
        }
        if self.is_changing_members() {
            return Err(MemberChangeError::InProgress);
        }

        for change in changes {
            let (MemberChange::Promote(id) | MemberChange::Appoint(id)) = change else { continue };
            let has_nothing = self.progress().any(|(known, matched)| known == *id && matched == 0);
            if refuses("Promotion of a learner with an empty log", has_nothing) {
                return Err(MemberChangeError::NotCaughtUp(*id));
            }
        }

        let change = self.members.plan(self.id(), changes)?;
        let mut entry = Entry::default();
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.data = change;

        let mut message = eraftpb::Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.node.raft.id;
        message.set_entries(vec![entry].into());
        self.node.step(message).map_err(|_| MemberChangeError::Busy)
    }
}
