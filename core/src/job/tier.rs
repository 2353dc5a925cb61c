//! The jobs of tiered storage.

use std::io;

use bytes::Bytes;

use crate::ids::PartitionId;
use crate::log::{Export, uploaded_producers};
use crate::remote::cache::{BlockJob, CheckedBlock};
use crate::remote::extent::Extent;
use crate::time::WallMs;

/// A partition, and the number of one of the shard's uploads.
pub(crate) type UploadId = (PartitionId, u64);

/// Work for tiered storage, off the shard's thread.
#[derive(Debug)]
pub enum TierJob {
    /// Read extents for an upload.
    Extents(ExtentsJob),
    /// Check a block that was downloaded.
    Block(BlockJob),
}

/// The result of a [`TierJob`].
#[derive(Debug)]
pub enum TierJobOutput {
    /// The extents.
    Extents(ExtentsRead),
    /// The block.
    Block(CheckedBlock),
}

/// The job that reads the extents of an upload.
#[derive(Debug)]
pub struct ExtentsJob {
    pub(crate) upload: UploadId,
    pub(crate) source: Export,
    pub(crate) count: u64,
    pub(crate) extent_bytes: u64,
    pub(crate) now: WallMs,
    /// Their state before the extents.
    pub(crate) producers: Bytes,
}

/// The result of an [`ExtentsJob`].
#[derive(Debug)]
pub struct ExtentsRead {
    pub(crate) upload: UploadId,
    pub(crate) reserved_bytes: u64,
    pub(crate) extents: io::Result<Vec<Extent>>,
    /// Their state after the extents.
    pub(crate) producers: Bytes,
}

impl TierJob {
    /// Does the work.
    pub fn run(self) -> TierJobOutput {
        match self {
            Self::Extents(job) => TierJobOutput::Extents(job.run()),
            Self::Block(job) => TierJobOutput::Block(job.run()),
        }
    }
}

impl ExtentsJob {
    pub(crate) fn reserved_bytes(&self) -> u64 {
        self.count * self.extent_bytes
    }

    fn run(mut self) -> ExtentsRead {
        let extents = self.read();
        let producers = uploaded_producers(&self.producers, extents.iter().flatten().flat_map(Extent::headers));
        ExtentsRead { upload: self.upload, reserved_bytes: self.reserved_bytes(), extents, producers }
    }

    fn read(&mut self) -> io::Result<Vec<Extent>> {
        let mut extents = Vec::new();
        let mut bytes = 0;
        // An extent exceeds its size if a batch does.
        while (extents.len() as u64) < self.count
            && bytes < self.reserved_bytes()
            && let Some(extent) = Extent::read(&mut self.source, self.extent_bytes, self.now.0)?
        {
            bytes += extent.span().bytes;
            extents.push(extent);
        }
        Ok(extents)
    }
}
