//! Compaction: of each key only the newest record stays.
//!
//! A compaction makes two passes over the closed segments. The first records the newest offset of each key in the
//! *dirty* (not yet compacted) part, as far as a bounded map allows. The second rewrites all segments from the log's
//! start up to there without the superseded records, merging small segments. Reading and filtering run in steps off the
//! shard's thread; the [`Compactor`] writes their output.
//!
//! Invariants:
//! * The active segment is never rewritten, nor anything above the owner's stable offset or beyond the durable
//!   checkpoint.
//! * Rewritten segments are new files, and replace their sources once they are durable. The next checkpoint names them
//!   all at once, and the old files are removed only when it is durable. A crash leaves all old or all new files.
//! * A rewritten segment spans the whole offset range of its sources: its last batch stays, even if empty. So there are
//!   no gaps between segments, and readers reach the log's end.
//! * A segment is left in place only if every one of its batches stays as it is.
//! * A key's older records are removed no later than its tombstone, because segments are rewritten in offset order.
//! * A tombstone is removed only when the owner reports that every replica has it or has been absent for too long
//!   (`start`).
//! * The first batch of each leader epoch stays, even if empty (`history`).
//!
//! Sources: Kafka's log cleaner, KIP-354 (maximum lag), KIP-534 (tombstones go after a horizon).
//! Deliberately absent: a choice between logs, and throttling; those are the shard's.

mod compactor;
mod job;
mod offset_map;
mod plan;
mod reader;
mod rewriting;

pub(super) use compactor::{Action, Compactor, LogView};
use highwater_base::ids::Offset;
pub(super) use job::LastProducerBatches;
pub use job::{CompactionStep, CompactionStepDone};
pub use plan::Cleanable;

/// The resource limits and other parameters of one compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionLimits {
    /// Bytes of the map from keys to offsets (`log.cleaner.dedupe.buffer.size`).
    pub map_bytes_max: u64,
    /// About how many bytes one step reads (`log.cleaner.io.buffer.size`).
    pub step_bytes: u64,
    /// The key of the hash function in that map.
    pub seed: u128,
    /// Tombstones from here on stay, however old: some replica may not have them.
    pub tombstones_until: Offset,
    /// How far the clock may be behind. New delete horizons are that much later.
    pub clock_behind_ms: i64,
}

/// What a compaction has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Segments that were rewritten.
    pub segments_before: u64,
    /// Segments that took their place.
    pub segments_after: u64,
    /// The size of the segments that were rewritten.
    pub bytes_before: u64,
    /// The size of the segments that took their place.
    pub bytes_after: u64,
    /// The offset below which every record has been through a compaction.
    pub cleaned_offset: Offset,
}

/// What a compaction needs next from the log's owner, or how it has ended.
#[derive(Debug)]
pub enum CompactionProgress {
    /// The owner runs this step, and passes its result to [`continue_compaction`](super::Log::continue_compaction).
    Step(CompactionStep),
    /// The owner syncs the log before it continues the compaction.
    Sync,
    /// It has ended.
    Done(Compacted),
    /// It was abandoned: the log has changed, the disk is full, or it was never begun.
    Abandoned,
    /// It was abandoned because of a corrupt batch, and a retry would fail too.
    Damaged(String),
}
