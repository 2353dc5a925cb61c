//! The files to which the operators of one statement spill.
//!
//! Invariants:
//! * A file has no name, so it is gone with its last user, also after a crash.
//! * A file is encrypted with a key that only exists in memory, since its rows may come from an encrypted topic.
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
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::SystemRandom;

use crate::{Error, Limits, SqlState};

/// Each has a descriptor.
const FILES_MAX: usize = 2000;
/// A tenth of the disk stays free, or this much if that is less.
const RESERVE_BYTES_MAX: u64 = 4 << 30;
/// The free space is checked whenever a statement's files grow past a multiple of this.
const CHECK_BYTES: u64 = 256 << 10;
/// A file consists of frames: a length, at most so many encrypted bytes, and their tag.
const FRAME_BYTES_MAX: usize = 128 << 10;
const LENGTH_BYTES: usize = size_of::<u32>();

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
    key: LessSafeKey,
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
        Ok(Arc::new(Handle(Arc::new(Spill {
            file,
            key: random_key()?,
            bytes: AtomicU64::new(0),
            quota: Arc::clone(&self.0),
        }))))
    }
}

impl Spill {
    fn append(&self, bytes: &[u8]) -> crate::Result<()> {
        let added = (LENGTH_BYTES + bytes.len() + MAX_TAG_LEN) as u64;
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

        let mut frame = Vec::with_capacity(added as usize);
        frame.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        frame.extend_from_slice(bytes);
        let tag = self.key.seal_in_place_separate_tag(nonce(position), Aad::empty(), &mut frame[LENGTH_BYTES..]);
        frame.extend_from_slice(tag.expect("a frame is short").as_ref());
        self.file.write_all_at(&frame, position).map_err(cannot_spill)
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

    /// The contents of a frame, and the position of the next; `None` at the end of the file.
    fn read(&self, position: u64) -> io::Result<Option<(Bytes, u64)>> {
        if position == self.bytes.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let mut length = [0; LENGTH_BYTES];
        self.file.read_exact_at(&mut length, position)?;
        let length = FRAME_BYTES_MAX.min(u32::from_le_bytes(length) as usize);

        let mut bytes = vec![0; length + MAX_TAG_LEN];
        let start = position + LENGTH_BYTES as u64;
        self.file.read_exact_at(&mut bytes, start)?;
        let end = start + bytes.len() as u64;

        let opened = self.key.open_in_place(nonce(position), Aad::empty(), &mut bytes);
        opened.map_err(|_| io::Error::other("a spill file is corrupt"))?;
        bytes.truncate(length);
        Ok(Some((bytes.into(), end)))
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
            let Some((bytes, end)) = spill.read(position).map_err(cannot_spill)? else { return Ok(None) };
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
        for contents in bytes.chunks(FRAME_BYTES_MAX) {
            self.0.append(contents).map_err(io::Error::other)?;
        }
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

fn random_key() -> crate::Result<LessSafeKey> {
    let random = ring::rand::generate::<[u8; 32]>(&SystemRandom::new());
    let key = random.and_then(|random| UnboundKey::new(&AES_256_GCM, &random.expose()));
    key.map(LessSafeKey::new).map_err(|_| cannot_spill(io::Error::other("there are no random bytes for its key")))
}

/// Each position of a file is written once.
fn nonce(position: u64) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[..size_of::<u64>()].copy_from_slice(&position.to_le_bytes());
    Nonce::assume_unique_for_key(bytes)
}

fn cannot_spill(error: io::Error) -> Error {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    let state = if is_full { SqlState::DISK_FULL } else { SqlState::IO_ERROR };
    state.error(format_args!("cannot spill to the folder of highwater.query.spill.dir: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_no_row_in_clear_text() {
        let limits = Limits { memory_bytes: 0, spill_bytes: 1000, spill_folder: std::env::temp_dir() };
        let Spills(quota) = Spills::new(&limits);
        let spill = Spill { file: tempfile::tempfile().unwrap(), key: random_key().unwrap(), bytes: 0.into(), quota };
        spill.append(b"salary").unwrap();

        let (contents, end) = spill.read(0).unwrap().unwrap();
        assert_eq!(contents, "salary");
        let mut stored = vec![0; end as usize];
        spill.file.read_exact_at(&mut stored, 0).unwrap();
        assert!(!String::from_utf8_lossy(&stored).contains("salary"));
    }
}
