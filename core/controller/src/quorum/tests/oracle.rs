//! The safety properties of the Raft paper, checked over everything that any member has exposed.

use std::collections::BTreeMap;
use std::hash::Hasher;

use bytes::Bytes;
use highwater_base::ids::RaftId;
use prost::Message as _;
use siphasher::sip::SipHasher13;

use crate::quorum::{Committed, Quorum, payload_of, wire};

/// A member's state is how many entries it has taken over, and a hash of them all.
type State = (u64, u64);

pub struct Oracle {
    seed: u64,
    /// The committed entry at each index, as first reported: its term, its payload, and the state after it.
    committed: BTreeMap<u64, (u64, Option<Bytes>, State)>,
    states: BTreeMap<usize, State>,
    leaders: BTreeMap<u64, RaftId>,
    /// The latest term that a member has sent in a message, and its vote.
    told: BTreeMap<RaftId, u64>,
    votes: BTreeMap<(RaftId, u64), RaftId>,
}

impl Oracle {
    pub fn new(seed: u64) -> Self {
        let (committed, states, leaders) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { seed, committed, states, leaders, told: BTreeMap::new(), votes: BTreeMap::new() }
    }

    /// The state of a new quorum.
    pub fn empty() -> Bytes {
        to_bytes((1, 0))
    }

    /// The newest index that is known to be committed.
    pub fn committed(&self) -> u64 {
        self.committed.keys().next_back().copied().unwrap_or(0)
    }

    /// A node's state as a snapshot has it.
    pub fn state(&self, node: usize) -> Bytes {
        to_bytes(self.states[&node])
    }

    /// A process is gone, and the state that it had in memory.
    pub fn forget_state(&mut self, node: usize) {
        self.states.remove(&node);
    }

    /// StateMachineSafety and CommittedImmutable: what one member was shown as committed, every other one is.
    pub fn committed_on(&mut self, node: usize, quorum: &Quorum, committed: Committed) {
        let seed = self.seed;
        match committed {
            Committed::Entry { index, payload } => {
                let (at, hash) = self.states[&node];
                assert_eq!(index, at + 1, "seed {seed}: node {node} is shown entries in order");
                let state = (index, hash_after(hash, index, payload.as_ref()));
                // A snapshot may have taken the entry's place since.
                let term = quorum.node.store().term_of(index).unwrap_or(0);
                let known = self.committed.entry(index).or_insert_with(|| (term, payload.clone(), state));
                assert_eq!(known.1, payload, "seed {seed}: StateMachineSafety at index {index} on node {node}");
                assert_eq!(known.2, state, "seed {seed}: StateMachineSafety before index {index} on node {node}");
                self.states.insert(node, state);
            }
            Committed::Snapshot { index, payload } => {
                let state = from_bytes(&payload);
                assert_eq!(state.0, index, "seed {seed}: a snapshot is of its index");
                let known = self.committed.get(&index).map(|(_, _, known)| *known);
                assert!(known.is_none_or(|known| known == state), "seed {seed}: a snapshot is of what was committed");
                self.states.insert(node, state);
            }
        }
    }

    /// ElectionSafety and LeaderCompleteness.
    pub fn leads(&mut self, quorum: &Quorum) {
        let (seed, term) = (self.seed, quorum.standing().term);
        let is_new = !self.leaders.contains_key(&term);
        let leader = *self.leaders.entry(term).or_insert(quorum.id());
        assert_eq!(leader, quorum.id(), "seed {seed}: ElectionSafety in term {term}");
        if !is_new {
            return;
        }
        let store = quorum.node.store();
        for (index, (written, payload, _)) in self.committed.range(store.start().index + 1..) {
            if *written < term {
                let own = store.entry(*index).map(payload_of);
                assert_eq!(own.as_ref(), Some(payload), "seed {seed}: LeaderCompleteness of term {term} at {index}");
            }
        }
    }

    /// MonotonicTerm and MonotonicVote: a member never retracts a term or vote that it has sent, even after a power
    /// loss.
    pub fn sent(&mut self, from: RaftId, bytes: &Bytes) {
        let seed = self.seed;
        let message = wire::Message::decode(bytes.clone()).unwrap();
        let is_pre_vote = matches!(message.kind, 17 | 18);
        if !is_pre_vote {
            let told = self.told.entry(from).or_default();
            assert!(message.term >= *told, "seed {seed}: MonotonicTerm of {from:?}: {} after {told}", message.term);
            *told = message.term;
        }
        let vote = match message.kind {
            5 => Some(from),
            6 if !message.reject => Some(RaftId(message.to)),
            _ => None,
        };
        if let Some(vote) = vote {
            let known = *self.votes.entry((from, message.term)).or_insert(vote);
            assert_eq!(known, vote, "seed {seed}: MonotonicVote of {from:?} in term {}", message.term);
        }
    }

    /// A member has come back.
    pub fn started(&self, quorum: &Quorum) {
        let told = self.told.get(&quorum.id()).copied().unwrap_or(0);
        assert!(quorum.standing().term >= told, "seed {}: MonotonicTerm of {:?}", self.seed, quorum.id());
    }

    /// What can be seen of one member at any time: what it holds durably of the committed log is that.
    pub fn look_at(&self, quorum: &Quorum) {
        let index = quorum.applied_index();
        let Some((term, payload, _)) = self.committed.get(&index) else { return };
        let store = quorum.node.store();
        let Some(own) = store.entry(index) else { return };
        let is_same = payload_of(own) == *payload && (*term == 0 || own.term == *term);
        assert!(is_same, "seed {}: CommittedImmutable at index {index}", self.seed);
    }

    /// LogMatching: where two logs have the same term at an index, they are the same up to there.
    pub fn check_logs<'a>(&self, quorums: impl Iterator<Item = &'a Quorum>) {
        let quorums: Vec<_> = quorums.collect();
        for (at, one) in quorums.iter().enumerate() {
            for other in &quorums[at + 1..] {
                self.check_pair(one, other);
            }
        }
    }

    fn check_pair(&self, one: &Quorum, other: &Quorum) {
        let (one, other) = (one.node.store(), other.node.store());
        let (from, to) = (one.start().index.max(other.start().index) + 1, one.last().min(other.last()));
        let same = (from..=to).rev().find(|index| one.term_of(*index) == other.term_of(*index));
        for index in from..=same.unwrap_or(0) {
            let (left, right) = (one.entry(index), other.entry(index));
            assert_eq!(left, right, "seed {}: LogMatching at index {index}", self.seed);
        }
    }
}

fn hash_after(hash: u64, index: u64, payload: Option<&Bytes>) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(hash, index);
    hasher.write(payload.map_or(&[], |payload| payload));
    hasher.finish()
}

fn to_bytes(state: State) -> Bytes {
    [state.0.to_be_bytes(), state.1.to_be_bytes()].concat().into()
}

fn from_bytes(bytes: &[u8]) -> State {
    let half = |from: usize| u64::from_be_bytes(bytes[from..from + 8].try_into().unwrap());
    (half(0), half(8))
}
