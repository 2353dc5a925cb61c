//! The offset commits that a member has yet to make.
//!
//! Invariants:
//! * They are sent one at a time and in order, so an older offset never replaces a newer one.
//! * Each ends exactly once, by its deadline.

use std::collections::{BTreeMap, VecDeque};

use highwater_base::ids::{CommandId, Offset, TopicId};
use highwater_base::time::Instant;

use super::MemberError;
use crate::boundary::TopicPartition;
use crate::event::Event;
use crate::wake::Wake;

#[derive(Debug, Default)]
pub(super) struct Commits {
    queue: VecDeque<Commit>,
    /// The commit that was sent last.
    sent: Option<CommandId>,
    /// Results that are not reported yet.
    pub ended: Vec<Event>,
}

#[derive(Debug)]
pub(super) struct Commit {
    id: CommandId,
    pub offsets: BTreeMap<TopicPartition, Offset>,
    /// `None` for a commit that may ignore unknown topics.
    pub topic_ids: Option<BTreeMap<String, TopicId>>,
    deadline: Instant,
    /// Whether it has lost offsets to [`Commits::retain`].
    is_partial: bool,
}

impl Commits {
    pub fn push(
        &mut self,
        id: CommandId,
        offsets: BTreeMap<TopicPartition, Offset>,
        topic_ids: Option<BTreeMap<String, TopicId>>,
        deadline: Instant,
    ) {
        self.queue.push_back(Commit { id, offsets, topic_ids, deadline, is_partial: false });
    }

    /// Drops the offsets of partitions that are not `owned`, which would overwrite those of the next owner.
    pub fn retain(&mut self, since: usize, owned: impl Fn(&TopicPartition) -> bool) {
        for commit in self.queue.iter_mut().skip(since) {
            let count = commit.offsets.len();
            commit.offsets.retain(|partition, _| owned(partition));
            commit.is_partial |= commit.offsets.len() < count;
        }
    }

    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// The commit to send next.
    pub fn next(&mut self) -> Option<&Commit> {
        let commit = self.queue.front()?;
        self.sent = Some(commit.id);
        Some(commit)
    }

    /// Whether an unknown topic fails the commit that is first in line.
    pub fn needs_known_topics(&self) -> bool {
        self.queue.front().is_some_and(|commit| commit.topic_ids.is_some())
    }

    /// Ends the commit that was sent last, unless it has expired meanwhile.
    pub fn end_sent(&mut self, outcome: Result<(), MemberError>) {
        let sent = self.sent;
        if let Some(commit) = self.queue.pop_front_if(|commit| Some(commit.id) == sent) {
            self.end(&commit, outcome);
        }
    }

    /// Ends the commits that are overdue, or have nothing to send.
    pub fn expire(&mut self, now: Instant, timed_out: impl Fn() -> MemberError, wake: &mut Wake) {
        while let Some(commit) = self.queue.pop_front_if(|commit| commit.offsets.is_empty() || commit.deadline <= now) {
            self.end(&commit, if commit.offsets.is_empty() { Ok(()) } else { Err(timed_out()) });
        }
        self.queue.front().iter().for_each(|commit| wake.at(commit.deadline));
    }

    pub fn fail_all(&mut self, error: &MemberError) {
        while let Some(commit) = self.queue.pop_front() {
            self.end(&commit, Err(error.clone()));
        }
    }

    fn end(&mut self, commit: &Commit, outcome: Result<(), MemberError>) {
        let outcome = outcome.and(if commit.is_partial { Err(MemberError::NotCommitted) } else { Ok(()) });
        self.sent = None;
        self.ended.push(Event::OffsetsCommitted { id: commit.id, outcome });
    }
}
