//! Fetches below the local start of a tiered partition.
//!
//! Records that are not in the cache count as not yet available, so the fetch waits as it does for new ones, and its
//! other partitions are served meanwhile. A failure is returned when that wait ends, so that clients do not spin.

use highwater_wire::{ErrorCode, Isolation};

use super::Reader;
use crate::disk::is_corruption;
use crate::ids::Offset;
use crate::message::{FetchTarget, ProbeOutcome, ReadOutcome};
use crate::outbox::Outbox;
use crate::partition::replica::Replica;
use crate::planted::{self, Bug};
use crate::remote::cache::{Miss, Source};
use crate::time::Now;

/// The producers' state that a shard adds to one response. A single larger one is omitted.
const PRODUCERS_BYTES_MAX: usize = 16 << 20;

impl Reader<'_> {
    pub(super) fn probe_tiered(&mut self, now: Now, source: &Source, target: &FetchTarget) -> ProbeOutcome {
        let cached = self.replicas.cache.read(now.mono, source, target.offset.0..i64::MAX, 0, false);
        ProbeOutcome::Bytes(if cached.is_ok() { target.bytes_max.max(1) } else { 0 })
    }

    pub(super) fn read_tiered(&mut self, now: Now, source: &Source, target: &FetchTarget, end: Offset) -> ReadOutcome {
        let mut outcome = self.replicas.leaders[&target.partition].replica.empty_read();
        match self.replicas.cache.read(now.mono, source, target.offset.0..end.0, target.bytes_max, target.at_least_one)
        {
            Ok(read) => {
                outcome.records = read.slices;
                if target.isolation == Isolation::ReadCommitted {
                    outcome.aborted = read.aborted;
                }
                self.traffic.entry(target.partition).or_default().bytes_out += outcome.bytes();
                outcome
            }
            Err(Miss::Pending) => outcome,
            Err(Miss::Failed) if planted::is(Bug::TierErrorOutOfRange) => {
                ReadOutcome::refused(ErrorCode::OffsetOutOfRange)
            }
            Err(Miss::Failed) => ReadOutcome::refused(ErrorCode::KafkaStorageError),
        }
    }

    /// Adds the producers' state to the outcome that sends a follower to the tail. If the `earlier` outcomes leave no
    /// space for it, the follower retries.
    pub(super) fn with_producers(
        &mut self,
        target: &FetchTarget,
        mut outcome: ReadOutcome,
        earlier: &[ReadOutcome],
        out: &mut Outbox,
    ) -> ReadOutcome {
        let id = target.partition;
        let used: usize = earlier.iter().map(|outcome| outcome.history.producers.len()).sum();
        match self.replicas.leaders[&id].replica.log.producers_at(&mut self.replicas.disk, outcome.log_start_offset) {
            Ok(producers) if producers.len() > PRODUCERS_BYTES_MAX => {}
            Ok(producers) if used + producers.len() <= PRODUCERS_BYTES_MAX => outcome.history.producers = producers,
            Ok(_) => return ReadOutcome::refused(ErrorCode::OffsetNotAvailable),
            // A replica without that state is better than none. Retention leaves an untiered one without it too.
            Err(error) if is_corruption(&error) => {
                self.replicas.handle_read_error(id, error, out);
            }
            Err(error) => {
                self.replicas.handle_io_error(id, "cannot read the producers of", error, out);
                return ReadOutcome::refused(ErrorCode::KafkaStorageError);
            }
        }
        outcome
    }
}

impl Replica {
    /// The tiered records, if a valid fetch needs them.
    pub(super) fn remote_source_of(&self, target: &FetchTarget) -> Option<Source> {
        self.remote_source(target.offset).filter(|_| target.replica.is_none() && self.position(target).is_ok())
    }
}
