//! One member of the quorum that keeps the cluster's metadata: raft over a log on a [`Disk`], without input or output.
//!
//! [`Quorum`] knows nothing of what it replicates: its owner proposes payloads ([`Quorum::propose`]), and gets back, in
//! order and once each, what is committed ([`Quorum::take_committed`]). Time arrives through
//! [`Quorum::handle_timeout`], peers' messages through [`Quorum::step`], and every effect is fetched: what to sync
//! ([`Quorum::dirty`], answered by [`Quorum::handle_synced`]), what to send ([`Quorum::take_messages`]) and what has
//! happened ([`Quorum::take_events`]).
//!
//! The log: an entry is a batch of one record, its index the batch's offset, its term the batch's leader epoch. Index 1 is
//! the founding, which is no entry but a snapshot: every log begins behind one, a joining member's behind its leader's.
//! Offsets that only a snapshot covers are missing in the log.
//!
//! Invariants, asserted by [`Quorum::check`] and by the journal:
//! * Messages that promise something leave when that is durable; a leader's other messages at once, unless its term is
//!   not durable: alone, it could come to lead the same term twice.
//! * A change of the members counts once this member is sure to remember it: two changes forgotten at once could leave
//!   two quorums that do not overlap.
//! * Whatever a peer sends is checked before raft sees it (`check`).
//! * Nothing is drawn from the world: election timeouts are a function of the seed, the term and the attempt.
//!
//! Sources: Ongaro's dissertation (raft, pre-vote, check-quorum, joint consensus), tikv's `raft`.
//! Deliberately absent: reading without the log, forwarding of proposals. Who does not lead says so.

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

/// Ticks of silence from the leader after which somebody else wants to lead; up to twice as many, by lot.
const ELECTION_TICKS: usize = 10;

/// Ticks between two heartbeats of a leader.
const HEARTBEAT_TICKS: usize = 2;

/// How a member starts.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// Time without a leader after which a voter wants to lead (`controller.quorum.election.timeout.ms`).
    pub election_timeout: Duration,
    /// Differs for every start: election timeouts are drawn from it.
    pub seed: u64,
    /// A random id that no member has, for a member that has no log.
    pub fresh_id: RaftId,
}

/// One member of the quorum. See the module's head.
pub struct Quorum {
    node: RawNode<Store>,
    journal: Journal,
    members: Members,
    seed: u64,
    tick: Duration,
    next_tick: Instant,
    /// How often this member has wanted to lead: part of what the next timeout is drawn from.
    campaigns: u64,
    /// What is committed and not yet applied.
    held: VecDeque<Held>,
    /// The index of the last entry that was handed out.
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

/// Something committed, before it counts.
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

/// Something that is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Committed {
    /// The next entry.
    Entry {
        /// Its place in the log.
        index: u64,
        /// What was proposed; none for an entry of the quorum's own.
        payload: Option<Bytes>,
    },
    /// The state up to here, in place of all entries: this member had fallen too far behind.
    Snapshot {
        /// The index of the last entry that the state has taken over.
        index: u64,
        /// What was given to [`Quorum::save_snapshot`] or [`Quorum::bootstrap`].
        payload: Bytes,
    },
}

/// What a member is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// It leads: proposals are its.
    Leader,
    /// It wants to lead.
    Candidate,
    /// It follows a leader, or waits for one, and may vote.
    #[default]
    Follower,
    /// It follows, and does not vote.
    Learner,
}

/// Where a member stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// What it is.
    pub role: Role,
    /// In which term.
    pub term: u64,
    /// Who leads, if it knows.
    pub leader: Option<RaftId>,
}

/// Something worth knowing about the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumEvent {
    /// This member's role, its term or its leader is another one. `BecameLeader` is `standing.role == Leader`.
    Standing(Standing),
    /// A node is a member, or reachable elsewhere, from now on.
    MemberAdded(Member),
    /// A member has got a vote, or lost it.
    VoteChanged {
        /// Who.
        member: Member,
        /// Whether it votes now.
        is_voter: bool,
    },
    /// A node is a member no longer.
    MemberRemoved(Member),
    /// This member was too far behind, and has taken over its leader's snapshot.
    SnapshotInstalled {
        /// The index of its last entry.
        index: u64,
    },
    /// A peer has sent what no peer sends. Nothing came of it.
    MessageRefused {
        /// Which.
        from: RaftId,
        /// What was wrong.
        reason: MessageError,
    },
}

/// Why a payload was not proposed. Nothing came of it.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// Somebody else leads, or is about to.
    #[error("this member does not lead the quorum")]
    NotLeader,
    /// Too much waits to be committed.
    #[error("too much waits to be committed")]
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
    /// Starts the member whose log is in `dir`, or a new one that knows nothing and waits for a leader; see
    /// [`Self::is_member`]. What the log is known to hold committed is handed out by the first
    /// [`Self::take_committed`].
    ///
    /// # Errors
    /// Damage, or an I/O error.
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

    /// Makes a member that knows nothing the first voter of a new quorum, with `payload` as its state. `member` has this
    /// member's id. It leads at once.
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

    /// A lone voter need not wait for anybody.
    fn maybe_campaign(&mut self, disk: &mut dyn Disk, now: Now) -> io::Result<()> {
        if self.members.is_sole_voter(self.id()) && self.node.raft.state != StateRole::Leader {
            self.campaigns += 1;
            self.node.campaign().expect("nothing keeps a lone voter from leading");
        }
        self.pump(disk, now)
    }
}

/// What it is.
impl Quorum {
    /// This member's id.
    pub fn id(&self) -> RaftId {
        RaftId(self.node.raft.id)
    }

    /// Whether there is a quorum that it belongs to. A node that knows nothing founds one, or asks a leader to add it as
    /// a learner by its [`Self::id`], which is another one after each start until then.
    pub fn is_member(&self) -> bool {
        self.node.store().snapshot().is_some()
    }

    /// Everybody in the quorum, and where to find them.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// What it is, in which term, and who leads.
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

    /// What it is.
    pub fn role(&self) -> Role {
        self.standing().role
    }

    /// The term that it leads, if it does.
    pub fn leading_term(&self) -> Option<u64> {
        (self.node.raft.state == StateRole::Leader).then_some(self.node.raft.term)
    }

    /// Whether it leads, and what was decided before it did is committed: what it decides contradicts nobody. A lone
    /// voter's log holds all that was ever decided.
    pub fn is_active_controller(&self) -> bool {
        let is_term_applied = self.node.store().term_of(self.applied) == Some(self.node.raft.term);
        self.leading_term().is_some() && (is_term_applied || self.members.is_sole_voter(self.id()))
    }

    /// The index of the last entry, committed or not.
    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// The index of the last entry that was handed out as committed.
    pub fn applied_index(&self) -> u64 {
        self.applied
    }

    /// What was proposed behind `index`, committed or not.
    pub fn payloads_after(&self, index: u64) -> impl Iterator<Item = (u64, Option<Bytes>)> {
        self.node.store().after(index).map(|entry| (entry.index, payload_of(entry)))
    }

    /// For DescribeQuorum, on the leader: how far each member's log reaches, by what it has acknowledged.
    pub fn progress(&self) -> impl Iterator<Item = (RaftId, u64)> {
        let mut progress: Vec<_> =
            self.node.raft.prs().iter().map(|(id, progress)| (RaftId(*id), progress.matched)).collect();
        progress.sort_unstable();
        progress.into_iter()
    }

    /// Whether a member has, by what it has acknowledged, everything that is applied here; for the leader.
    pub fn is_caught_up(&self, member: RaftId) -> bool {
        self.progress().any(|(id, matched)| id == member && matched >= self.applied)
    }

    /// Whether this member leads and is about to give the lead away.
    pub fn is_transferring(&self) -> bool {
        self.node.raft.lead_transferee.is_some()
    }

    /// Whether a change of the members was asked for that is not through yet.
    pub fn is_changing_members(&self) -> bool {
        self.node.raft.has_pending_conf() || self.members.is_joint()
    }

    /// Everything below is durable and will never be cut: the recovery point.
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
        self.journal.log().check();
        let raft = &self.node.raft;
        assert!(self.applied <= raft.raft_log.committed, "what is applied is committed");
        assert!(raft.raft_log.committed <= raft.raft_log.last_index(), "what is committed is in the log");
        assert!(self.journal.durable_commit() <= raft.raft_log.committed, "no commit is remembered that was not");
        // Raft takes a snapshot's members over at once, this member when the snapshot is durable.
        let is_installing = self.held.iter().any(|held| matches!(held, Held::Snapshot(_)));
        let is_same = self.members.configuration == raft.prs().conf().to_conf_state().into();
        assert!(is_same || is_installing, "the members are raft's");
    }
}

/// Effects.
impl Quorum {
    /// What is to be sent, and to whom. A message may be lost.
    pub fn take_messages(&mut self) -> Vec<(RaftId, Bytes)> {
        std::mem::take(&mut self.messages)
    }

    /// What of that is for one member.
    pub fn take_messages_for(&mut self, member: RaftId) -> Vec<Bytes> {
        self.messages.extract_if(.., |(to, _)| *to == member).map(|(_, message)| message).collect()
    }

    /// What has become committed, in order.
    pub fn take_committed(&mut self) -> Vec<Committed> {
        std::mem::take(&mut self.committed)
    }

    /// What has happened.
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
        // Raft counts what is proposed only: ours strikes first.
        max_uncommitted_size: 2 * QUORUM_UNCOMMITTED_BYTES_MAX as u64,
        ..raft::Config::default()
    }
}

/// Core has no log lines: what matters comes out as events.
fn discard_logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}
