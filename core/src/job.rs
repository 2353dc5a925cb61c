//! Background jobs and their results. A job owns all that it needs, so a driver may run it on any thread.

mod chunk;
mod piece;
mod share;
mod tier;

use std::io;

use highwater_security::sasl::{Check, Step};
use highwater_wire::GroupRecord;

pub(crate) use self::chunk::{Batch, CHUNK_BYTES, Chunk, ChunkRead};
pub(crate) use self::piece::{PieceJob, PieceRead};
pub(crate) use self::share::{ShareJob, ShareJobOutput};
pub(crate) use self::tier::{ExtentsJob, ExtentsRead, TierJob, TierJobOutput, UploadId};
use crate::disk::FileSlice;
use crate::replicated::{Replay, ReplayError};
use crate::txn::TxnRecord;

/// Work that reads a disk or takes its time, off the shard's thread.
#[derive(Debug)]
pub enum Job {
    /// Look for a timestamp in a closed segment.
    FindTimestamp(crate::log::TimestampSearch),
    /// Read a part of a group coordinator's log, which lies in these slices.
    LoadGroups(Vec<FileSlice>),
    /// Read a part of a transaction coordinator's log, which lies in these slices.
    LoadTransactions(Vec<FileSlice>),
    /// A step of a log's compaction.
    Compact(crate::log::CompactionStep),
    /// A step of a log's scrub.
    Scrub(crate::log::ScrubStep),
    /// Bring bytes that a fetch needs into memory.
    Prefetch(FileSlice),
    /// Read what a truncation needs to know.
    ScanForRollback(Box<crate::log::RollbackScan>),
    /// Read for a share group.
    Share(Box<ShareJob>),
    /// Read or check records for tiered storage.
    Tier(Box<TierJob>),
    /// Read records for a restore point.
    ReadPiece(Box<PieceJob>),
    /// Hash a password, or check a signature.
    CheckCredentials(Check),
}

/// What a job found.
#[derive(Debug)]
pub enum JobOutput {
    /// The response to [`Job::FindTimestamp`].
    FoundTimestamp(io::Result<Option<crate::log::TimestampAndOffset>>),
    /// The response to [`Job::LoadGroups`].
    GroupsLoaded(Result<Replay<GroupRecord>, ReplayError>),
    /// The response to [`Job::LoadTransactions`].
    TransactionsLoaded(Result<Replay<TxnRecord>, ReplayError>),
    /// The end of [`Job::Compact`].
    Compacted(crate::log::CompactionStepDone),
    /// The end of [`Job::Scrub`].
    Scrubbed(crate::log::ScrubStepDone),
    /// The end of [`Job::Prefetch`]. If that has failed, the next read finds out why.
    Prefetched,
    /// The result of [`Job::ScanForRollback`].
    ScannedForRollback(Option<Box<crate::log::RollbackPoint>>),
    /// The result of [`Job::Share`].
    Share(io::Result<ShareJobOutput>),
    /// The result of [`Job::Tier`].
    Tier(Box<TierJobOutput>),
    /// The result of [`Job::ReadPiece`].
    PieceRead(Box<PieceRead>),
    /// The response to [`Job::CheckCredentials`].
    CredentialsChecked(Step),
}

impl Job {
    /// Does the work. Reads through pins, so a file that is removed meanwhile does not matter.
    pub fn run(self) -> JobOutput {
        match self {
            Self::FindTimestamp(search) => JobOutput::FoundTimestamp(search.run()),
            Self::LoadGroups(slices) => JobOutput::GroupsLoaded(Replay::read(&slices)),
            Self::LoadTransactions(slices) => JobOutput::TransactionsLoaded(Replay::read(&slices)),
            Self::Compact(step) => JobOutput::Compacted(step.run()),
            Self::Scrub(step) => JobOutput::Scrubbed(step.run()),
            Self::Prefetch(mut slice) => {
                while slice.len > 0 && slice.take_front(crate::limits::PREFETCH_CHUNK_BYTES).is_ok() {}
                JobOutput::Prefetched
            }
            Self::ScanForRollback(scan) => JobOutput::ScannedForRollback(scan.run()),
            Self::Share(job) => JobOutput::Share(job.run()),
            Self::Tier(job) => JobOutput::Tier(Box::new(job.run())),
            Self::ReadPiece(job) => JobOutput::PieceRead(Box::new(job.run())),
            Self::CheckCredentials(check) => JobOutput::CredentialsChecked(check.run()),
        }
    }
}
