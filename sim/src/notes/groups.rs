//! The history of requests to group coordinators.

use std::collections::BTreeMap;

use highwater_jepsen::history::{Action, Offsets, OperationId, Outcome, Ownership};

use super::{Noted, Notes, key};
use crate::clock::SimTime;
use crate::oracle::{Assigned, CommitAnswer, Place};

/// Pending operations, by group number and request number.
#[derive(Debug, Default)]
pub(super) struct Questions {
    commits: BTreeMap<(usize, usize), OperationId>,
    look_ups: BTreeMap<(usize, u64), OperationId>,
}

/// A group, by its number and its name.
pub type Group<'a> = (usize, &'a str);

impl Notes {
    /// A member commits offsets, each under a number of its own.
    pub fn commits(&mut self, now: SimTime, who: &str, (group, name): Group<'_>, commits: &[(Place, i64, usize)]) {
        let Some(book) = &mut self.0 else { return };
        for (place, offset, number) in commits {
            let commit = book.asks(now, who, &Action::Commit(offsets(name, [(*place, *offset)])));
            book.questions.commits.insert((group, *number), commit);
        }
    }

    /// Records the response to a commit.
    pub fn commit_answered(&mut self, now: SimTime, group: usize, number: usize, answer: CommitAnswer) {
        let Some(book) = &mut self.0 else { return };
        let noted = book.questions.commits.remove(&(group, number));
        match answer {
            CommitAnswer::Acknowledged => self.ends(now, noted, Outcome::Ok),
            CommitAnswer::Refused => self.ends(now, noted, Outcome::Fail),
            CommitAnswer::Unclear => {}
        }
    }

    /// Records the start of an offset fetch. `asked` is the group's logical time.
    pub fn looks_up(&mut self, now: SimTime, who: &str, (group, name): Group<'_>, asked: u64) {
        if let Some(book) = &mut self.0 {
            let look_up = book.asks(now, who, &Action::FetchOffsets(offsets(name, [])));
            book.questions.look_ups.insert((group, asked), look_up);
        }
    }

    /// Records its result. An offset is negative if there is none.
    pub fn has_looked_up(
        &mut self,
        now: SimTime,
        (group, name): Group<'_>,
        asked: u64,
        found: impl Iterator<Item = (Place, i64)>,
    ) {
        let Some(book) = &mut self.0 else { return };
        let noted = book.questions.look_ups.remove(&(group, asked));
        self.is_done(now, noted, || Action::FetchOffsets(offsets(name, found)));
    }

    /// Records a member's claim to partitions.
    pub fn claims(&mut self, now: SimTime, who: &str, group: &str, assigned: Assigned<'_>) -> Noted {
        self.asks(now, who, || ownership(group, assigned))
    }

    /// Records a member's assignment.
    pub fn owns(&mut self, now: SimTime, noted: Noted, group: &str, assigned: Assigned<'_>) {
        self.is_done(now, noted, || ownership(group, assigned));
    }
}

fn offsets<'a>(group: &'a str, offsets: impl IntoIterator<Item = (Place, i64)>) -> Offsets<'a> {
    let offset = |(place, offset): (Place, i64)| (key(place), (offset >= 0).then_some(offset));
    Offsets { group: group.into(), offsets: offsets.into_iter().map(offset).collect() }
}

fn ownership<'a>(group: &'a str, assigned: Assigned<'a>) -> Action<'a> {
    let keys = assigned.places.iter().map(|place| key(*place)).collect();
    Action::Own(Ownership {
        group: group.into(),
        member: assigned.member_id.into(),
        epoch: assigned.epoch.into(),
        keys,
    })
}
