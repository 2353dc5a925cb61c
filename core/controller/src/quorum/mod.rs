//! One member of the metadata quorum: sans-IO Raft over a log on a [`Disk`].
//!
//! Payloads are opaque to [`Quorum`]. Its owner proposes them ([`Quorum::propose`]), and receives each committed one
//! once, in order ([`Quorum::take_committed`]). Time arrives through [`Quorum::handle_timeout`], and peers' messages
//! through [`Quorum::step`]. The owner polls for effects: files to sync ([`Quorum::dirty`], completed by
//! [`Quorum::handle_synced`]), messages to send ([`Quorum::take_messages`]) and events ([`Quorum::take_events`]).
//!
//! An entry is a batch of one record. Its index is the batch's offset, and its term is the batch's leader epoch. Index
//! 1 is the bootstrap snapshot, not an entry: every log begins after a snapshot, and a joining member's log begins
//! after its leader's. Offsets that only a snapshot covers are absent from the log.
//!
//! Invariants, asserted by [`Quorum::check`] and by the journal:
//! * A message that makes a promise is sent once the promise is durable. A leader's other messages are sent
//!   immediately, unless its term is not durable: a sole voter could otherwise lead the same term twice.
//! * A membership change takes effect once its commit is durable on this member. Losing two changes at once could leave
//!   two quorums that do not overlap.
//! * Every message from a peer is validated before Raft sees it (`check`).
//! * There is no outside randomness: election timeouts are a function of the seed, the term and the attempt.
//!
//! Sources: Ongaro's dissertation (Raft, pre-vote, check-quorum, joint consensus), TiKV's `raft`.
//! Deliberately absent: reads that bypass the log, and forwarding of proposals. A follower rejects them.

mod check;
mod entry;
mod erasure;
mod files;
mod inputs;
mod journal;
mod members;
mod open;
#[cfg(planted)]
mod planted;
mod pump;
mod store;
#[cfg(test)]
mod tests;
mod view;
mod wire;

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::Bytes;
pub use check::MessageError;
use erasure::Erasure;
pub use erasure::stored_payloads;
pub use files::SNAPSHOT;
use files::SavedSnapshot;
use highwater_base::ids::{Offset, RaftId};
use highwater_base::limits::{QUORUM_MESSAGE_BYTES, QUORUM_MESSAGES_IN_FLIGHT_MAX, QUORUM_UNCOMMITTED_BYTES_MAX};
use highwater_base::planted::Bug;
use highwater_base::time::{Instant, Now};
use highwater_storage::disk::{Disk, LogPath};
use highwater_storage::log::Recovery;
use journal::{Journal, Write};
pub use members::{Member, MemberChange, MemberChangeError, Members};
pub use open::OpenQuorumError;
use raft::eraftpb::{self, Entry, EntryType};
use raft::{RawNode, StateRole};
use store::Store;
pub use view::{EntryView, QuorumView};

/// The minimum election timeout in ticks. Random jitter makes it up to twice as long.
const ELECTION_TICKS: usize = 10;

/// Ticks between two heartbeats of a leader.
const HEARTBEAT_TICKS: usize = 2;

/// A member's startup parameters.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// The time without a leader after which a voter campaigns (`controller.quorum.election.timeout.ms`).
    pub election_timeout: Duration,
    /// The seed for election timeouts. It must differ on every start.
    pub seed: u64,
    /// A random, unused id, for a member that has no log.
    pub fresh_id: RaftId,
}

/// One member of the metadata quorum: a sans-IO Raft node with its log, hard state and snapshot on a disk.
pub struct Quorum {
    node: RawNode<Store>,
    journal: Journal,
    members: Members,
    seed: u64,
    tick: Duration,
    next_tick: Instant,
    /// The number of campaigns so far, an input of the next election timeout.
    campaigns: u64,
    /// Committed entries and snapshots that are not applied yet.
    held: VecDeque<Held>,
    /// The index of the last entry that was returned as committed.
    applied: u64,
    /// Bytes that were appended since the newest snapshot.
    log_bytes: u64,
    /// The newest commit index for which the hard state was written.
    commit_asked: u64,
    erasure: Erasure,
    messages: Vec<(RaftId, Bytes)>,
    committed: Vec<Committed>,
    events: Vec<QuorumEvent>,
    reported: Standing,
}

/// A committed entry or snapshot that is not applied yet.
enum Held {
    Entry(Entry),
    Snapshot(SavedSnapshot),
}

impl Held {
    fn entry(&self) -> Option<&Entry> {
        match self {
            Self::Entry(entry) => Some(entry),
            Self::Snapshot(_) => None,
        }
    }
}

/// A committed entry or snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Committed {
    /// The next entry.
    Entry {
        /// The entry's index.
        index: u64,
        /// The proposed payload; `None` for Raft's own entries.
        payload: Option<Bytes>,
    },
    /// The state up to an index, which replaces all earlier entries.
    Snapshot {
        /// The index of the last entry that the state includes.
        index: u64,
        /// The payload given to [`Quorum::save_snapshot`] or [`Quorum::bootstrap`].
        payload: Bytes,
    },
}

/// A member's Raft role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Accepts proposals and replicates them.
    Leader,
    /// Campaigns for leadership.
    Candidate,
    /// A voter that follows a leader, or waits for one.
    #[default]
    Follower,
    /// Replicates the log, but is not a voter.
    Learner,
}

/// A member's role, term and leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The member's role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<RaftId>,
}

/// An event of the quorum, for logs and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumEvent {
    /// This member's role, term or leader has changed.
    Standing(Standing),
    /// A member was added, or its details have changed.
    MemberAdded(Member),
    /// A member was promoted to voter, or demoted.
    VoteChanged {
        /// The member.
        member: Member,
        /// Whether it is a voter now.
        is_voter: bool,
    },
    /// A member was removed.
    MemberRemoved(Member),
    /// This member was too far behind, and has installed its leader's snapshot.
    SnapshotInstalled {
        /// The index of its last entry.
        index: u64,
    },
    /// An invalid message from a peer was dropped.
    MessageRefused {
        /// The sender.
        from: RaftId,
        /// What is wrong.
        reason: MessageError,
    },
}

/// Why a payload was not proposed.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// This member is not the leader, or is transferring leadership.
    #[error("this member does not lead the quorum")]
    NotLeader,
    /// Too much data is uncommitted.
    #[error("too much data is uncommitted")]
    Busy,
    /// The payload is larger than an entry may be.
    #[error("the payload is too large")]
    TooLarge,
    /// The disk is full.
    #[error("the disk is full")]
    DiskFull,
    /// The disk failed: the log's tail is unknown.
    #[error("cannot append to the log: {0}")]
    Io(io::Error),
}

/// Starting.
impl Quorum {
    /// Opens the member whose log is in `dir`, or an empty one that waits for a leader; see [`Self::is_member`]. The
    /// first [`Self::take_committed`] returns the part of the log that is known to be committed.
    ///
    /// # Errors
    /// Corruption, or an I/O error.
    pub fn open(
        disk: &mut dyn Disk,
        dir: LogPath,
        recovery_point: Offset,
        config: &QuorumConfig,
        now: Now,
    ) -> Result<(Self, Recovery), OpenQuorumError> {
        let opened = open::open(disk, dir.clone(), recovery_point, config.fresh_id, now)?;
        let node = RawNode::new(&raft_config(&opened), opened.store, &discard_logger());
        let node = node.expect("a sound configuration and a sound log are taken over");

        let snapshot = opened.snapshot;
        let members = snapshot
            .as_ref()
            .map(|snapshot| Members::new(snapshot.configuration.clone(), snapshot.members.iter().cloned()));
        let mut quorum = Self {
            log_bytes: node.store().after(0).map(|entry| entry.data.len() as u64).sum(),
            node,
            journal: opened.journal,
            members: members.unwrap_or_default(),
            seed: config.seed,
            tick: config.election_timeout / u32::try_from(ELECTION_TICKS).expect("it is small"),
            next_tick: now.mono,
            campaigns: 0,
            held: VecDeque::new(),
            applied: snapshot.as_ref().map_or(0, |snapshot| snapshot.position.index),
            commit_asked: 0,
            erasure: Erasure::default(),
            messages: Vec::new(),
            committed: Vec::new(),
            events: Vec::new(),
            reported: Standing::default(),
        };
        quorum.next_tick = now.mono + quorum.tick;

        if let Some(SavedSnapshot { position, payload, .. }) = snapshot {
            quorum.committed.push(Committed::Snapshot { index: position.index, payload });
        }

        let started = quorum.pump(disk, now).and_then(|()| quorum.maybe_campaign(disk, now));
        started.map_err(|error| OpenQuorumError::Io { dir, error })?;
        Ok((quorum, opened.recovery))
    }

    /// Bootstraps a new quorum with this empty member as its only voter, and `payload` as its state. `member` must have
    /// this member's id. It becomes leader immediately.
    ///
    /// # Errors
    /// An I/O error, or a full disk.
    pub fn bootstrap(&mut self, disk: &mut dyn Disk, now: Now, member: Member, payload: Bytes) -> io::Result<()> {
        assert!(!self.is_member() && self.id() == member.id(), "who is a member does not found another quorum");
        let snapshot = open::bootstrap_snapshot(self.journal.log(), member, payload.clone());
        let index = snapshot.position.index;
        self.journal.push(Write::Snapshot(snapshot.clone(), 0));
        self.journal.flush(disk, now)?;
        if self.journal.is_full() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let store = Store::new(eraftpb::HardState::default(), Some(snapshot.clone()), VecDeque::new());
        let config = raft_config_of(self.id(), index);
        self.node = RawNode::new(&config, store, &discard_logger()).expect("a founder's log is sound");
        self.members = Members::new(snapshot.configuration, snapshot.members);
        self.applied = index;
        self.committed.push(Committed::Snapshot { index, payload });
        self.pump(disk, now)?;
        self.maybe_campaign(disk, now)
    }

    /// A sole voter need not wait for an election timeout.
    fn maybe_campaign(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        if self.members.is_sole_voter(self.id()) && self.node.raft.state != StateRole::Leader {
            self.campaigns += 1;
            self.node.campaign().expect("nothing keeps a lone voter from leading");
        }
        self.pump(disk, now)
    }
}

/// State.
impl Quorum {
    /// This member's id.
    pub fn id(&self) -> RaftId {
        RaftId(self.node.raft.id)
    }

    /// Whether this node belongs to a quorum. An empty node either bootstraps one, or asks a leader to add it as a
    /// learner. Until then, its [`Self::id`] changes on every start.
    pub fn is_member(&self) -> bool {
        self.node.store().snapshot().is_some()
    }

    /// The members and their addresses.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// A member's role, term and leader.
    pub fn standing(&self) -> Standing {
        let raft = &self.node.raft;
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower if raft.promotable() => Role::Follower,
            StateRole::Follower => Role::Learner,
        };
        let leader = Some(RaftId(raft.leader_id)).filter(|id| id.0 != raft::INVALID_ID);
        Standing { role, term: raft.term, leader }
    }

    /// The member's role.
    pub fn role(&self) -> Role {
        self.standing().role
    }

    /// The term that it leads, if it does.
    pub fn leading_term(&self) -> Option<u64> {
        (self.node.raft.state == StateRole::Leader).then_some(self.node.raft.term)
    }

    /// Whether this member leads and has applied an entry of its own term, so that its decisions cannot contradict
    /// earlier ones. A sole voter need not wait: its log holds every decision.
    pub fn is_active_controller(&self) -> bool {
        let is_term_applied = self.node.store().term_of(self.applied) == Some(self.node.raft.term);
        self.leading_term().is_some() && (is_term_applied || self.members.is_sole_voter(self.id()))
    }

    /// The index of the last entry, committed or not.
    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// The index of the last entry that was returned as committed.
    pub fn applied_index(&self) -> u64 {
        self.applied
    }

    /// The payloads after `index`, committed or not.
    pub fn payloads_after(&self, index: u64) -> impl Iterator<Item = (u64, Option<Bytes>)> {
        self.node.store().after(index).map(|entry| (entry.index, payload_of(entry)))
    }

    /// On the leader: the last index that each member has acknowledged.
    pub fn progress(&self) -> impl Iterator<Item = (RaftId, u64)> {
        let mut progress: Vec<_> =
            self.node.raft.prs().iter().map(|(id, progress)| (RaftId(*id), progress.matched)).collect();
        progress.sort_unstable();
        progress.into_iter()
    }

    /// On the leader: whether a member has acknowledged all applied entries.
    pub fn is_caught_up(&self, member: RaftId) -> bool {
        self.progress().any(|(id, matched)| id == member && matched >= self.applied)
    }

    /// Whether a leadership transfer is in progress.
    pub fn is_transferring(&self) -> bool {
        self.node.raft.lead_transferee.is_some()
    }

    /// Whether a membership change is in progress.
    pub fn is_changing_members(&self) -> bool {
        self.node.raft.has_pending_conf() || self.members.is_joint()
    }

    /// The recovery point: entries below it are durable and will never be truncated.
    pub fn recovery_point(&self) -> Offset {
        self.journal.log().synced_offset().min(Journal::offset_after(self.applied))
    }

    /// The end of the log.
    pub fn end_offset(&self) -> Offset {
        self.journal.log().end_offset()
    }

    /// The log's directory.
    pub fn dir(&self) -> &LogPath {
        self.journal.dir()
    }

    /// Asserts the invariants. Slow: for tests and the simulator.
    pub fn check(&self) {
        self.node.store().check();
        self.journal.check();
        let raft = &self.node.raft;
        assert!(self.applied <= raft.raft_log.committed, "what is applied is committed");
        assert!(raft.raft_log.committed <= raft.raft_log.last_index(), "what is committed is in the log");
        assert!(self.journal.durable_commit() <= raft.raft_log.committed, "no commit is remembered that was not");
        // Raft adopts a snapshot's members immediately, but this member only when the snapshot is durable.
        let is_installing = self.held.iter().any(|held| matches!(held, Held::Snapshot(_)));
        let is_same = self.members.configuration == raft.prs().conf().to_conf_state().into();
        assert!(is_same || is_installing, "the members are raft's");
    }
}

/// Effects.
impl Quorum {
    /// The messages to send, with their recipients. Any of them may be lost.
    pub fn take_messages(&mut self) -> Vec<(RaftId, Bytes)> {
        std::mem::take(&mut self.messages)
    }

    /// The messages to send to one member.
    pub fn take_messages_for(&mut self, member: RaftId) -> Vec<Bytes> {
        self.messages.extract_if(.., |(to, _)| *to == member).map(|(_, message)| message).collect()
    }

    /// The newly committed entries and snapshots, in order.
    pub fn take_committed(&mut self) -> Vec<Committed> {
        std::mem::take(&mut self.committed)
    }

    /// The events since the last call.
    pub fn take_events(&mut self) -> Vec<QuorumEvent> {
        std::mem::take(&mut self.events)
    }
}

fn payload_of(entry: &Entry) -> Option<Bytes> {
    let is_payload = entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty();
    is_payload.then(|| entry.data.clone())
}

fn raft_config(opened: &open::Opened) -> raft::Config {
    raft_config_of(opened.raft_id, opened.snapshot.as_ref().map_or(0, |snapshot| snapshot.position.index))
}

fn raft_config_of(id: RaftId, applied: u64) -> raft::Config {
    raft::Config {
        id: id.0,
        applied,
        election_tick: ELECTION_TICKS,
        heartbeat_tick: HEARTBEAT_TICKS,
        pre_vote: true,
        check_quorum: !highwater_base::planted::is(Bug::NoCheckQuorum),
        max_size_per_msg: QUORUM_MESSAGE_BYTES,
        max_inflight_msgs: QUORUM_MESSAGES_IN_FLIGHT_MAX,
        // Raft counts only proposals. The limit in `propose` is reached first.
        max_uncommitted_size: 2 * QUORUM_UNCOMMITTED_BYTES_MAX as u64,
        ..raft::Config::default()
    }
}

/// The core does not log; it reports events.
fn discard_logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}
