//! The produce requests that wait for their outcomes.
//!
//! A request may hold batches for several partitions, and gets one response once the last outcome is known. Only a
//! request that waits for other replicas can time out: what the leader has written is stored, and a client that got an
//! error would write it again.
//!
//! Invariants, asserted by [`Produces::check`]:
//! * A request is pending for as long as an outcome is missing.
//! * Every deadline belongs to a pending request.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::ErrorCode;

use super::{Caller, respond};
use crate::message::{PartitionResponse, ProduceOutcome, ProduceRejection, Produced};
use crate::outbox::Outbox;
use crate::partition::leader::Parked;
use crate::time::Instant;

/// Identifies a produce request within its shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::partition) struct ProduceId(u64);

/// The pending produce requests of a shard.
#[derive(Default)]
pub(in crate::partition) struct Produces {
    pending: BTreeMap<ProduceId, Pending>,
    deadlines: BTreeSet<(Instant, ProduceId)>,
    next: ProduceId,
    /// The first request that has arrived since the driver last reported the time after an input.
    untimed: ProduceId,
}

struct Pending {
    caller: Caller,
    deadline: Option<Instant>,
    outcomes: Vec<Option<ProduceOutcome>>,
    missing: usize,
    written_at: Instant,
}

impl Produces {
    /// Registers a request that expects `batches` outcomes.
    pub(in crate::partition) fn begin(
        &mut self,
        caller: Caller,
        batches: usize,
        deadline: Option<Instant>,
    ) -> ProduceId {
        assert!(batches > 0, "a gateway asks only shards that own something of the request");
        let id = self.next;
        self.next = ProduceId(id.0 + 1);

        let outcomes = vec![None; batches];
        let pending = Pending { caller, deadline, outcomes, missing: batches, written_at: Instant::default() };
        self.pending.insert(id, pending);
        self.deadlines.extend(deadline.map(|at| (at, id)));
        id
    }

    /// Records `now` as the time at which the newest requests were written.
    pub(in crate::partition) fn note_written(&mut self, now: Instant) {
        let newest = std::mem::replace(&mut self.untimed, self.next)..;
        for (_, pending) in self.pending.range_mut(newest) {
            pending.written_at = now;
        }
    }

    /// Records an outcome, and responds if it is the last. An outcome after the deadline is dropped.
    pub(in crate::partition) fn complete(
        &mut self,
        id: ProduceId,
        index: usize,
        outcome: ProduceOutcome,
        out: &mut Outbox,
    ) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let slot = &mut pending.outcomes[index];
        assert!(slot.is_none(), "a batch has one outcome");
        *slot = Some(outcome);

        pending.missing -= 1;
        if pending.missing == 0 {
            self.finish(id, out);
        }
    }

    /// Acknowledges parked batches.
    pub(in crate::partition) fn release(&mut self, released: Vec<Parked>, out: &mut Outbox) {
        for Parked { produce, index, produced } in released {
            self.complete(produce, index, Ok(produced), out);
        }
    }

    /// Fails parked batches with `code`.
    pub(in crate::partition) fn reject(&mut self, parked: Vec<Parked>, code: ErrorCode, out: &mut Outbox) {
        for Parked { produce, index, .. } in parked {
            self.complete(produce, index, Err(code.into()), out);
        }
    }

    /// When the next request times out.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Responds to the requests that have timed out.
    pub(in crate::partition) fn handle_timeout(&mut self, now: Instant, out: &mut Outbox) {
        while let Some(&(deadline, id)) = self.deadlines.first() {
            if deadline > now {
                return;
            }
            self.finish(id, out);
        }
    }

    fn finish(&mut self, id: ProduceId, out: &mut Outbox) {
        let pending = self.pending.remove(&id).expect("only pending requests get a response");
        if let Some(at) = pending.deadline {
            self.deadlines.remove(&(at, id));
        }

        let timed_out = || Err(ProduceRejection::from(ErrorCode::RequestTimedOut));
        let timed = |batch: Produced| Produced { written_at: batch.written_at.max(pending.written_at), ..batch };
        let outcomes =
            pending.outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(timed_out).map(timed)).collect();
        respond(pending.caller, PartitionResponse::Produced(outcomes), out);
    }

    /// Asserts the invariants in the module's head.
    pub(in crate::partition) fn check(&self) {
        let deadlines = self.pending.iter().filter_map(|(id, pending)| Some((pending.deadline?, *id)));
        assert_eq!(deadlines.clone().count(), self.deadlines.len(), "deadlines are those of pending requests");
        for deadline in deadlines {
            assert!(self.deadlines.contains(&deadline), "the deadline of a pending request is kept in order");
        }
        for pending in self.pending.values() {
            let missing = pending.outcomes.iter().filter(|outcome| outcome.is_none()).count();
            assert!(missing > 0 && missing == pending.missing, "a request with all its outcomes is not pending");
        }
    }
}
