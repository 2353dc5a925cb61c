//! Holds back the [suspects](super::suspicion) of one share partition, so that those of all partitions reach a new
//! member in the order of their danger.

use std::time::Duration;

use super::runs::Run;
use super::suspicion::Rivals;
use crate::ids::PartitionId;
use crate::time::Instant;

/// A stagger starts again for each new member. This ends it where members only live briefly.
const STAGGERED_MAX: Duration = Duration::from_secs(5);

/// How long after a repeated close the members are expected to close again.
const CLOSE_MEMORY: Duration = Duration::from_secs(30);

/// How long a single record then waits for a new member. An older one may only prefetch it, and close.
const NEW_MEMBER_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Stagger {
    partition: PartitionId,
    /// When a record is due that a fetch has been denied.
    due: Option<Instant>,
    /// Since when fetches have been denied that record.
    denied_since: Option<Instant>,
    /// When a close has last returned a suspect.
    closed_at: Option<Instant>,
}

impl Stagger {
    pub fn new(partition: PartitionId) -> Self {
        Self { partition, due: None, denied_since: None, closed_at: None }
    }

    pub fn note_repeated_close(&mut self, now: Instant) {
        self.closed_at = Some(now);
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.due.take_if(|due| *due <= now);
    }

    /// Whether a member that has fetched since `attached_at` may get a run now.
    pub fn admit(
        &mut self,
        now: Instant,
        attached_at: Instant,
        run: &Run,
        deliveries_max: i16,
        rivals: Rivals,
    ) -> bool {
        // While members keep closing, other records also let the suspects of other partitions reach a new member first.
        let keep_closing = self.closed_at.is_some_and(|at| now.since(at) < CLOSE_MEMORY);
        if rivals.count() == 0 || !(run.suspicion.is_raised() || keep_closing) {
            return true;
        }

        let since = if run.suspicion.is_raised() { run.due.max(attached_at) } else { attached_at };
        let mut due = since + run.suspicion.stagger(rivals, deliveries_max - run.deliveries, self.partition);
        if keep_closing && run.suspicion.is_alone() && attached_at < run.due {
            due = due + NEW_MEMBER_WAIT;
        }

        if due <= now || now.since(*self.denied_since.get_or_insert(now)) >= STAGGERED_MAX {
            self.denied_since = None;
            return true;
        }
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        false
    }
}
