//! How a leader learns that it still leads, without a write and without a clock.
//!
//! A leader that is cut off may have a successor and not know. That successor was a member of its maximal ISR, and fetches from it no
//! more. So the leader answers the waiting fetch of every member, and each fetches again: then none of them led when the call began.
//!
//! Source: the read index of Ongaro's dissertation, 6.4.
//! Deliberately absent: telling the next fetch from one that a follower has repeated on a new connection before the call began.

use std::collections::BTreeMap;

use crate::ids::BrokerId;

/// The number of a roll call. An answer to one is an answer to all before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) struct RollCall(u64);

/// The roll calls of one leader.
#[derive(Debug, Default)]
pub(in super::super) struct RollCalls {
    newest: RollCall,
    followers: BTreeMap<BrokerId, Called>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Called {
    /// The newest call when a fetch of the follower was answered last.
    told: RollCall,
    /// The same, of an answer after which it has fetched again.
    answered: RollCall,
}

impl RollCalls {
    pub(in super::super) fn begin(&mut self) -> RollCall {
        self.newest.0 += 1;
        self.newest
    }

    /// Whether a follower's fetch must be answered at once.
    pub(in super::super) fn is_due(&self, follower: BrokerId) -> bool {
        self.followers.get(&follower).is_some_and(|called| called.told < self.newest)
    }

    /// A follower's fetch is answered.
    pub(in super::super) fn note_told(&mut self, follower: BrokerId) {
        self.followers.entry(follower).and_modify(|called| called.told = self.newest);
    }

    /// A follower fetches in this leader epoch.
    pub(super) fn note_fetch(&mut self, follower: BrokerId) {
        let called = self.followers.entry(follower).or_default();
        called.answered = called.told;
    }

    pub(super) fn has_answered(&self, follower: BrokerId, call: RollCall) -> bool {
        self.followers.get(&follower).is_some_and(|called| called.answered >= call)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_that_was_under_way_answers_no_call_but_the_next_one_does() {
        let (mut calls, follower) = (RollCalls::default(), BrokerId(2));
        let call = calls.begin();
        calls.note_fetch(follower);
        assert!(calls.is_due(follower) && !calls.has_answered(follower, call));
        calls.note_told(follower);
        assert!(!calls.is_due(follower) && !calls.has_answered(follower, call));
        let later = calls.begin();
        calls.note_fetch(follower);
        assert!(calls.has_answered(follower, call) && !calls.has_answered(follower, later));
    }
}
