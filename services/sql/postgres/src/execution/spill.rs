//! The files to which the operators of one statement spill.
//!
//! Invariants:
//! * A file has no name, so it is gone with its last user, also after a crash.
//! * A statement never takes the last part of a disk, which the state of persistent queries may share.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use datafusion::common::Result;
use datafusion::execution::{SpillFile, SpillWriter, TempFileFactory};
use futures::stream::{self, BoxStream};

use crate::{Error, Limits, SqlState};

/// Each has a descriptor.
const FILES_MAX: usize = 2000;
/// A tenth of the disk stays free, or this much if that is less.
const RESERVE_BYTES_MAX: u64 = 4 << 30;
/// The free space is checked whenever a statement's files grow past a multiple of this.
const CHECK_BYTES: u64 = 256 << 10;
const READ_BYTES: usize = 128 << 10;

/// Creates the spill files of one statement.
pub(super) struct Spills(Arc<Quota>);

/// Each open file has a reference to it.
struct Quota {
    limits: Limits,
    used_bytes: AtomicU64,
}

#[derive(Clone)]
struct Handle(Arc<Spill>);

struct Spill {
    file: File,
    bytes: AtomicU64,
    quota: Arc<Quota>,
}

impl Spills {
    pub fn new(limits: &Limits) -> Self {
        Self(Arc::new(Quota { limits: limits.clone(), used_bytes: AtomicU64::new(0) }))
    }
}

impl TempFileFactory for Spills {
    fn create_temp_file(&self, _description: &str) -> Result<Arc<dyn SpillFile>> {
        if Arc::strong_count(&self.0) > FILES_MAX {
            let message =
                format_args!("the query needs over {FILES_MAX} spill files: raise highwater.query.memory.bytes");
            return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message).into());
        }

        let file = tempfile::tempfile_in(&self.0.limits.spill_folder).map_err(cannot_spill)?;
        Ok(Arc::new(Handle(Arc::new(Spill { file, bytes: AtomicU64::new(0), quota: Arc::clone(&self.0) }))))
    }
}

impl Spill {
    fn append(&self, bytes: &[u8]) -> crate::Result<()> {
        let added = bytes.len() as u64;
        let position = self.bytes.fetch_add(added, Ordering::Relaxed);
        let used = self.quota.used_bytes.fetch_add(added, Ordering::Relaxed) + added;

        let limit = self.quota.limits.spill_bytes;
        if used > limit {
            let advice = "narrow it with WHERE or LIMIT, or raise highwater.query.spill.bytes";
            let message = format_args!("the query needs to spill more than {limit} bytes: {advice}");
            return Err(SqlState::CONFIGURATION_LIMIT_EXCEEDED.error(message));
        }
        if used % CHECK_BYTES < added {
            self.check_free_space(added).map_err(cannot_spill)?;
        }
        self.file.write_all_at(bytes, position).map_err(cannot_spill)
    }

    fn check_free_space(&self, added: u64) -> io::Result<()> {
        let disk = rustix::fs::fstatvfs(&self.file)?;
        let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 10).min(RESERVE_BYTES_MAX);
        // A file system without a limit reports no blocks.
        if disk.f_blocks > 0 && disk.f_bavail.saturating_mul(disk.f_frsize) < reserve + added {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "its disk is nearly full"));
        }
        Ok(())
    }

    /// The next part of the file; `None` at its end.
    fn read(&self, position: u64) -> crate::Result<Option<Bytes>> {
        let left = self.bytes.load(Ordering::Relaxed) - position;
        let mut bytes = vec![0; READ_BYTES.min(left as usize)];
        self.file.read_exact_at(&mut bytes, position).map_err(cannot_spill)?;
        Ok((left > 0).then(|| bytes.into()))
    }
}

impl Drop for Spill {
    fn drop(&mut self) {
        self.quota.used_bytes.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}

impl SpillFile for Handle {
    fn size(&self) -> Option<u64> {
        Some(self.0.bytes.load(Ordering::Relaxed))
    }

    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let next = |(spill, position): (Arc<Spill>, u64)| async move {
            let Some(bytes) = spill.read(position)? else { return Ok(None) };
            let end = position + bytes.len() as u64;
            Ok(Some((bytes, (spill, end))))
        };
        Ok(Box::pin(stream::try_unfold((Arc::clone(&self.0), 0), next)))
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(self.clone()))
    }
}

impl io::Write for Handle {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SpillWriter for Handle {
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
}

fn cannot_spill(error: io::Error) -> Error {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    let state = if is_full { SqlState::DISK_FULL } else { SqlState::IO_ERROR };
    state.error(format_args!("cannot spill to the folder of highwater.query.spill.dir: {error}"))
}
