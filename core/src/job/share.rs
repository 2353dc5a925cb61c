//! The jobs of share partitions.

use std::io;

use super::{Chunk, ChunkRead, Job};
use crate::disk::FileSlice;
use crate::ids::Offset;
use crate::log::{TimestampAndOffset, TimestampSearch};

/// Work for a share partition, off the shard's thread.
#[derive(Debug)]
pub enum ShareJob {
    /// Read records.
    Read(ChunkRead),
    /// Bring an index entry or a batch header into memory.
    Prefetch(FileSlice),
    /// Find where a new group starts. Without a match, it starts at this offset.
    FindStart(TimestampSearch, Offset),
}

/// The result of a [`ShareJob`].
#[derive(Debug)]
pub enum ShareJobOutput {
    /// The records.
    Read(Chunk),
    /// The read can be tried again.
    Prefetched,
    /// The group's start offset.
    Start(Offset),
}

impl ShareJob {
    /// Does the work.
    ///
    /// # Errors
    /// The log cannot be read, or is corrupt.
    pub fn run(self) -> io::Result<ShareJobOutput> {
        Ok(match self {
            Self::Read(read) => ShareJobOutput::Read(read.run()?),
            Self::Prefetch(slice) => {
                Job::Prefetch(slice).run();
                ShareJobOutput::Prefetched
            }
            Self::FindStart(search, end) => {
                ShareJobOutput::Start(search.run()?.map_or(end, |TimestampAndOffset { offset, .. }| offset.min(end)))
            }
        })
    }
}
