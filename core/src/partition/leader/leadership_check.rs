//! Confirms that a leader still leads, without a write and without a clock.
//!
//! A leader behind a network partition may have a successor without knowing it. The successor was in its maximal ISR,
//! and no longer fetches from it. So the leader responds to the waiting fetch of every member. If each fetches again,
//! none of them was leader when the check began.
//!
//! Source: the read index of Ongaro's dissertation, 6.4.
//! Deliberately absent: distinguishing the next fetch from one that a follower retried on a new connection before the
//! check began.

use std::collections::BTreeMap;

use crate::ids::BrokerId;

/// The number of a leadership check. A confirmation of one check also confirms all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LeadershipCheck(u64);

/// The leadership checks of one leader.
#[derive(Debug, Default)]
pub(in super::super) struct LeadershipChecks {
    newest: LeadershipCheck,
    followers: BTreeMap<BrokerId, Confirmation>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Confirmation {
    /// The newest check at the time of the last response to the follower.
    responded: LeadershipCheck,
    /// The newest check at the time of the last response after which the follower has fetched again.
    confirmed: LeadershipCheck,
}

impl LeadershipChecks {
    pub(in super::super) fn begin(&mut self) -> LeadershipCheck {
        self.newest.0 += 1;
        self.newest
    }

    /// Whether a follower's fetch needs a response at once.
    pub(in super::super) fn is_due(&self, follower: BrokerId) -> bool {
        self.followers.get(&follower).is_some_and(|state| state.responded < self.newest)
    }

    /// Records a response to a follower's fetch.
    pub(in super::super) fn mark_responded(&mut self, follower: BrokerId) {
        self.followers.entry(follower).and_modify(|state| state.responded = self.newest);
    }

    /// Records a follower's fetch in this leader epoch.
    pub(super) fn note_fetch(&mut self, follower: BrokerId) {
        let state = self.followers.entry(follower).or_default();
        state.confirmed = state.responded;
    }

    /// Whether a follower has yet to confirm the newest check.
    pub(super) fn awaits(&self, follower: BrokerId) -> bool {
        !self.has_confirmed(follower, self.newest)
    }

    pub(super) fn has_confirmed(&self, follower: BrokerId, check: LeadershipCheck) -> bool {
        self.followers.get(&follower).is_some_and(|state| state.confirmed >= check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fetch_after_the_response_confirms_a_check() {
        let (mut checks, follower) = (LeadershipChecks::default(), BrokerId(2));
        let check = checks.begin();
        checks.note_fetch(follower);
        assert!(checks.is_due(follower) && !checks.has_confirmed(follower, check));
        checks.mark_responded(follower);
        assert!(!checks.is_due(follower) && !checks.has_confirmed(follower, check));
        let later = checks.begin();
        checks.note_fetch(follower);
        assert!(checks.has_confirmed(follower, check) && !checks.has_confirmed(follower, later));
    }
}
