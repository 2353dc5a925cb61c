//! Read-only views of a member, with which the simulator compares the members of a quorum.

use highwater_base::ids::RaftId;

use super::{Quorum, Role};

/// The current state of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumView {
    /// The member's id.
    pub id: RaftId,
    /// The member's role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The member that it voted for in this term, if any.
    pub vote: Option<RaftId>,
    /// Whether term and vote are durable, so that other members may have seen them.
    pub is_term_durable: bool,
    /// Index and term of the snapshot's last entry, after which the log begins.
    pub start: (u64, u64),
    /// Index and term of the last entry.
    pub last: (u64, u64),
    /// The commit index.
    pub commit: u64,
    /// The index of the last entry that was returned as committed.
    pub applied: u64,
    /// The index up to which the log survives a power loss.
    pub durable: u64,
}

/// An entry, as it is in one member's log.
#[derive(Clone, Copy, Debug)]
pub struct EntryView<'a> {
    /// The entry's index.
    pub index: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// The entry's data.
    pub data: &'a [u8],
}

impl Quorum {
    /// The current state; `None` if this node is not a member.
    pub fn look(&self) -> Option<QuorumView> {
        let raft = &self.node.raft;
        let store = self.node.store();
        let start = store.start();
        let last = store.last();
        self.is_member().then(|| QuorumView {
            id: self.id(),
            role: self.role(),
            term: raft.term,
            vote: Some(RaftId(raft.vote)).filter(|id| id.0 != raft::INVALID_ID),
            is_term_durable: self.journal.is_term_durable(),
            start: (start.index, start.term),
            last: (last, store.term_of(last).unwrap_or(start.term)),
            commit: raft.raft_log.committed,
            applied: self.applied,
            durable: self.durable_index(),
        })
    }

    /// The entries after `index` that no snapshot has replaced.
    pub fn entries_after(&self, index: u64) -> impl Iterator<Item = EntryView<'_>> {
        let entries = self.node.store().after(index);
        entries.map(|entry| EntryView { index: entry.index, term: entry.term, data: &entry.data })
    }

    /// The incoming and the outgoing voters. A decision needs a majority of each; the second list is empty except in a
    /// joint configuration.
    pub fn voter_ids(&self) -> [Vec<RaftId>; 2] {
        let ids = |ids: &[u64]| ids.iter().copied().map(RaftId).collect();
        let configuration = &self.members.configuration;
        [ids(&configuration.voters), ids(&configuration.voters_outgoing)]
    }

    fn durable_index(&self) -> u64 {
        let synced = self.journal.log().synced_offset();
        let of_log = u64::try_from(synced.0).unwrap_or(0).saturating_sub(1);
        of_log.max(self.journal.durable_snapshot())
    }
}
