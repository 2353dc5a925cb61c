//! What a driver may look at: simulators compare the members of a quorum.

use highwater_base::ids::RaftId;

use super::{Quorum, Role};

/// One member, as it is now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumView {
    /// Which.
    pub id: RaftId,
    /// What it is.
    pub role: Role,
    /// In which term.
    pub term: u64,
    /// Whom it has voted for in this term, if for anybody.
    pub vote: Option<RaftId>,
    /// Whether a loss of power loses neither term nor vote: somebody may have heard of them.
    pub is_term_durable: bool,
    /// Index and term of the entry that the snapshot ends with, behind which the log begins.
    pub start: (u64, u64),
    /// Index and term of the last entry.
    pub last: (u64, u64),
    /// Up to which index the log is known to be committed.
    pub commit: u64,
    /// Up to which index that was handed out.
    pub applied: u64,
    /// Up to which index a loss of power loses nothing.
    pub durable: u64,
}

/// An entry, as it is in one member's log.
#[derive(Clone, Copy, Debug)]
pub struct EntryView<'a> {
    /// Its place.
    pub index: u64,
    /// The term of the leader that has made it.
    pub term: u64,
    /// What it says.
    pub data: &'a [u8],
}

impl Quorum {
    /// What this member is now, if it is one.
    pub fn look(&self) -> Option<QuorumView> {
        let (raft, store) = (&self.node.raft, self.node.store());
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

    /// The entries behind `index`, as far as no snapshot has taken their place.
    pub fn entries_after(&self, index: u64) -> impl Iterator<Item = EntryView<'_>> {
        let entries = self.node.store().after(index);
        entries.map(|entry| EntryView { index: entry.index, term: entry.term, data: &entry.data })
    }

    /// Whose votes count: majorities of both lists, of which the second is empty but between two configurations.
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
