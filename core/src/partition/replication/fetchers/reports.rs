//! Sync reports: how a follower notifies its leader of a completed sync while its fetch is parked there.
//!
//! A report repeats positions of the fetch in flight, with higher synced offsets. It follows that fetch on the same
//! connection, so the leader handles it at once, and its empty response arrives together with the fetch's.
//!
//! Invariant, asserted by [`SyncReports::check`]: the fetch and its reports fit into the connection's window.
//!
//! Deliberately absent: retries. The next fetch names the synced offsets again.

use std::collections::BTreeSet;

use super::{FetchNumber, Position};
use crate::ids::PartitionId;
use crate::limits::CLIENT_REQUESTS_IN_FLIGHT_MAX;

/// Reports of one fetch loop that may be without a response. One more would not be sent until the fetch returns.
const REPORTS_IN_FLIGHT_MAX: usize = CLIENT_REQUESTS_IN_FLIGHT_MAX - 1;

/// The sync reports of one fetch loop.
#[derive(Debug, Default)]
pub(super) struct SyncReports {
    /// The positions of the last fetch that the leader does not know to be durable, sorted by partition.
    unreported: Vec<(PartitionId, Position)>,
    /// Whether one of them may have advanced.
    is_due: bool,
    in_flight: BTreeSet<FetchNumber>,
}

impl SyncReports {
    /// A fetch was sent that is ahead of the syncs at these positions.
    pub(super) fn begin_fetch(&mut self, ahead: Vec<(PartitionId, Position)>) {
        self.unreported = ahead;
        self.is_due = false;
    }

    /// A sync or a WAL write has completed.
    pub(super) fn note_synced(&mut self) {
        self.is_due = !self.unreported.is_empty();
    }

    /// The positions to report now, in the request `number`. `position` returns `None` for a partition that the fetch
    /// no longer stands for.
    pub(super) fn next(
        &mut self,
        number: FetchNumber,
        position: impl Fn(PartitionId) -> Option<Position>,
    ) -> Option<Vec<(PartitionId, Position)>> {
        if !std::mem::take(&mut self.is_due) {
            return None;
        }

        let mut advanced = Vec::new();
        let mut remaining = Vec::new();
        for &(id, sent) in &self.unreported {
            let Some(current) = position(id) else { continue };
            let synced = Position { counted: current.counted, ..sent };
            if synced.counted > sent.counted {
                advanced.push((id, synced));
            }
            if synced.is_ahead() {
                remaining.push((id, synced));
            }
        }

        // The last place is kept for the report after which nothing remains, so that no commit waits for the fetch.
        let places = REPORTS_IN_FLIGHT_MAX - usize::from(!remaining.is_empty());
        if advanced.is_empty() || self.in_flight.len() >= places {
            return None;
        }
        self.unreported = remaining;
        self.in_flight.insert(number);
        Some(advanced)
    }

    /// A request has got its response or was lost. If it is a report, one that found no place may follow.
    pub(super) fn handle_end(&mut self, number: FetchNumber) {
        let was_full = self.in_flight.len() >= REPORTS_IN_FLIGHT_MAX - 1;
        if self.in_flight.remove(&number) && was_full {
            self.note_synced();
        }
    }

    pub(super) fn check(&self) {
        assert!(self.in_flight.len() <= REPORTS_IN_FLIGHT_MAX, "no report waits behind a parked fetch");
    }
}
