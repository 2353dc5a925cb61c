//! Automatic commits for an application that uses [`Operation::Subscribe`].
//!
//! The application passes every event to an [`AutoCommit`], and every operation that it returns to the client. Each
//! record is then processed at least once, and twice only if a member has failed or its session has expired.
//!
//! Invariants:
//! * Only an offset that the application has stored is committed, and only while its partition is owned.
//! * `Release` and `Leave` wait for the outcome of a last commit.
//! * At most one commit is in flight.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_base::ids::{CommandId, Offset};
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;

use super::boundary::TopicPartition;
use super::event::Event;
use super::member::MemberError;
use super::operation::Operation;

/// The longest that a stored offset waits for its commit.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// Commits processed offsets every five seconds, before partitions are released, and before the member leaves.
#[derive(Debug, Default)]
pub struct AutoCommit {
    /// The member's partitions, including those in `revoked`.
    owned: BTreeSet<TopicPartition>,
    revoked: Vec<TopicPartition>,
    /// The stored offsets that no commit has confirmed.
    uncommitted: BTreeMap<TopicPartition, Offset>,
    in_flight: Option<BTreeMap<TopicPartition, Offset>>,
    last_id: u64,
    /// When the next periodic commit is due; `None` while no offset waits for one.
    commit_at: Option<Instant>,
    phase: Phase,
    /// Whether partitions were lost with uncommitted offsets, and no assignment has followed.
    has_lost_offsets: bool,
    /// Why the member leaves without its last commit.
    failure: Option<MemberError>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Consuming,
    /// `Release` follows the last commit.
    Releasing,
    /// `Leave` follows the last commit.
    Leaving,
    /// `Leave` has been requested.
    Left,
}

impl AutoCommit {
    /// Marks the records below `next` as processed. Ignored for a partition that is no longer owned.
    pub fn store(&mut self, partition: TopicPartition, next: Offset) {
        let next = if planted::is(Bug::CommitsOneMore) { next.advanced(1) } else { next };
        if self.owned.contains(&partition) {
            self.uncommitted.insert(partition, next);
        }
    }

    /// Replies to [`Event::Revoking`], once the application has stored its last offsets.
    pub fn release(&mut self) {
        if self.phase == Phase::Consuming {
            self.phase = Phase::Releasing;
        }
    }

    /// Ends the membership, with an [`Event::Left`].
    pub fn leave(&mut self) {
        if self.phase != Phase::Left {
            self.phase = Phase::Leaving;
        }
        if self.has_lost_offsets {
            self.failure = Some(MemberError::NotCommitted);
        }
    }

    /// Takes note of an event, and returns it for the application. After [`leave`](Self::leave), or a commit that was
    /// denied, [`Event::Left`] has the outcome of the last commit.
    pub fn handle_event(&mut self, event: Event) -> Event {
        match &event {
            Event::Assigned { partitions } => {
                self.has_lost_offsets = false;
                self.owned.extend(partitions.iter().map(|(partition, _)| partition.clone()));
            }
            Event::Revoking { partitions } => self.revoked.clone_from(partitions),
            Event::Lost { .. } => self.handle_lost(),
            Event::OffsetsCommitted { outcome, .. } => self.handle_committed(outcome),
            // A failed LeaveGroup loses nothing: the session expires instead.
            Event::Left(_) if self.phase == Phase::Left || self.failure.is_some() => {
                return Event::Left(self.failure.take().map_or(Ok(()), Err));
            }
            _ => {}
        }
        event
    }

    /// The operation that is due, if any. Call it after the other methods, and at [`poll_timeout`](Self::poll_timeout).
    pub fn poll_operation(&mut self, now: Instant) -> Option<Operation> {
        if self.in_flight.is_some() || self.phase == Phase::Left {
            return None;
        }
        if !self.uncommitted.is_empty() {
            let commit_at = *self.commit_at.get_or_insert(now + COMMIT_INTERVAL);
            return (self.phase != Phase::Consuming || commit_at <= now).then(|| self.commit());
        }

        match self.phase {
            Phase::Consuming | Phase::Left => None,
            Phase::Releasing => {
                for partition in self.revoked.drain(..) {
                    self.owned.remove(&partition);
                }
                self.phase = Phase::Consuming;
                Some(Operation::Release)
            }
            Phase::Leaving => {
                self.phase = Phase::Left;
                Some(Operation::Leave)
            }
        }
    }

    /// When the next periodic commit is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.commit_at
    }

    fn commit(&mut self) -> Operation {
        self.last_id += 1;
        self.commit_at = None;
        self.in_flight = Some(self.uncommitted.clone());
        Operation::CommitOffsets { id: CommandId(self.last_id), offsets: self.uncommitted.clone() }
    }

    fn handle_committed(&mut self, outcome: &Result<(), MemberError>) {
        let sent = self.in_flight.take().expect("the application commits nothing by itself");
        let Err(error) = outcome else {
            return self.uncommitted.retain(|partition, offset| sent.get(partition) != Some(offset));
        };

        if matches!(error, MemberError::Refused(_) | MemberError::Malformed(_)) {
            self.leave();
        }
        // A periodic commit is repeated. A last one is not, since the group waits for this member.
        if self.phase != Phase::Consuming {
            self.abandon_offsets(error);
        }
    }

    fn handle_lost(&mut self) {
        self.has_lost_offsets |= !self.uncommitted.is_empty();
        self.abandon_offsets(&MemberError::NotCommitted);
        self.owned.clear();
        self.revoked.clear();
        if self.phase == Phase::Releasing {
            self.phase = Phase::Consuming;
        }
    }

    fn abandon_offsets(&mut self, cause: &MemberError) {
        if self.phase == Phase::Leaving && !self.uncommitted.is_empty() {
            self.failure = Some(cause.clone());
        }
        self.uncommitted.clear();
        self.commit_at = None;
    }
}
