//! A group's offset commits, and the results that an offset fetch may return.

use std::collections::BTreeMap;

use super::{Generation, Place};

/// The offset commits of a group, against which offset fetches are checked.
#[derive(Debug, Default)]
pub struct Commits {
    all: Vec<Commit>,
    /// The newest commit of each partition that is known to have happened, by its number.
    newest: BTreeMap<Place, usize>,
}

/// One attempt to commit the offset of one partition.
#[derive(Debug)]
pub struct Commit {
    /// The partition.
    pub place: Place,
    /// The offset.
    pub offset: i64,
    /// The committing member.
    pub member_id: String,
    /// In which generation, or at which epoch, if that is certain.
    pub generation: Option<Generation>,
    /// The generation since which the member has owned the partition, if certain. Commits of earlier generations are
    /// rejected from then on.
    pub since: Option<Generation>,
    /// When it was sent.
    pub asked: u64,
    /// When its response arrived, after which it cannot take effect.
    answered: Option<u64>,
    /// When it was first known to have succeeded.
    known: Option<u64>,
    refused: bool,
}

/// The outcome of a commit, as the member sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitAnswer {
    /// It succeeded.
    Acknowledged,
    /// It definitely failed.
    Refused,
    /// Its outcome is unknown.
    Unclear,
}

impl Commit {
    /// A commit sent now. `since` holds the generation since which the member has owned the partition, and its current
    /// one.
    pub fn new(place: Place, offset: i64, member_id: &str, since: [Option<Generation>; 2], asked: u64) -> Self {
        let (member_id, [since, generation]) = (member_id.to_owned(), since);
        Self { place, offset, member_id, generation, since, asked, answered: None, known: None, refused: false }
    }

    /// Whether it must be ordered after the other: it was sent after the other completed, or its member has owned the
    /// partition since a generation that fences the other.
    fn follows(&self, other: &Self) -> bool {
        let is_newer = other.generation.zip(self.since).is_some_and(|(other, since)| other < since);
        is_newer || other.answered.is_some_and(|answered| answered < self.asked)
    }
}

impl Commits {
    /// A commit is under way; returns its number.
    pub fn push(&mut self, commit: Commit) -> usize {
        self.all.push(commit);
        self.all.len() - 1
    }

    /// Records the response to a commit, and returns the commit.
    pub fn answered(&mut self, number: usize, answer: CommitAnswer, now: u64) -> &Commit {
        let commit = &mut self.all[number];
        commit.answered = Some(now);
        match answer {
            CommitAnswer::Acknowledged => {
                commit.known.get_or_insert(now);
                let place = commit.place;
                self.note_newest(place, number);
            }
            CommitAnswer::Refused => commit.refused = true,
            CommitAnswer::Unclear => {}
        }
        &self.all[number]
    }

    fn note_newest(&mut self, place: Place, number: usize) {
        let newest = self.newest.entry(place).or_insert(number);
        *newest = number.max(*newest);
    }

    /// Checks the result of an offset fetch sent at `asked`. A negative offset means none. `note` is the number of the
    /// returned commit.
    ///
    /// # Errors
    /// Why the recorded commits do not allow this result.
    pub fn fetched(&mut self, (asked, now): (u64, u64), place: Place, offset: i64, note: &str) -> Result<(), String> {
        let known = |commit: &&Commit| commit.place == place && commit.known.is_some_and(|known| known < asked);
        if offset < 0 {
            let forgotten = self.all.iter().rev().find(known);
            return forgotten.map_or(Ok(()), |commit| Err(format!("after {commit:?}")));
        }
        let number = note.parse().unwrap_or(usize::MAX);
        let found = self.all.get(number).ok_or("which no member committed")?;
        if found.place != place || found.offset != offset {
            return Err(format!("which belongs to {found:?}"));
        }
        if found.refused {
            return Err(format!("although this commit was rejected: {found:?}"));
        }
        if let Some(newer) = self.all.iter().filter(known).find(|commit| commit.follows(found)) {
            return Err(format!("after {newer:?}"));
        }
        self.all[number].known.get_or_insert(now);
        self.note_newest(place, number);
        Ok(())
    }

    /// The group's last known committed offset.
    pub fn committed(&self, place: Place) -> i64 {
        self.newest.get(&place).map_or(0, |number| self.all[*number].offset)
    }
}
