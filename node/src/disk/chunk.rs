//! The unit of deep read-ahead: an aligned part of a file that has the size of a huge page.
//!
//! Everything here is advice to the page cache, and changes no byte that a reader gets. So errors are left to the read
//! that needs the bytes.

use std::fs::File;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use highwater_core::disk::Pin;

use super::descriptor::Descriptor;
use super::{OpenFile, Source};

/// The size of a chunk.
pub const CHUNK_BYTES: u64 = highwater_os::HUGE_PAGE_BYTES;

/// Identifies a chunk within the process. The chunks of a file sort by position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkId {
    file: u64,
    index: u64,
}

/// A chunk that is to be read.
#[derive(Debug)]
pub struct Chunk {
    file: Pin,
    position: u64,
}

/// A chunk that is in the page cache only because of read-ahead. It keeps its file from neither deletion nor recycling.
#[derive(Debug)]
pub struct LoadedChunk {
    descriptor: Weak<Descriptor>,
    position: u64,
    readers: Arc<Readers>,
}

/// Detects that a file has more than one reader: the end of its last requested chunk, or [`Self::SEVERAL`].
#[derive(Debug, Default)]
pub(super) struct Readers(AtomicU64);

impl ChunkId {
    /// The chunk that holds a position. `None` for a simulated file, which is always in memory.
    pub fn at(file: &Pin, position: u64) -> Option<Self> {
        let file = file.as_any().downcast_ref::<OpenFile>()?;
        Some(Self { file: file.descriptor.id(), index: position / CHUNK_BYTES })
    }

    /// The chunk `count` further on in the same file.
    #[must_use]
    pub fn advanced(self, count: u64) -> Self {
        Self { index: self.index + count, ..self }
    }

    /// The chunk before this one in the same file.
    pub fn previous(self) -> Option<Self> {
        Some(Self { index: self.index.checked_sub(1)?, ..self })
    }
}

impl Chunk {
    /// Requests a chunk of `file`. `None` if a part of it is in the memory of direct I/O, or is yet to be written there.
    pub fn request(file: &Pin, id: ChunkId) -> Option<Self> {
        let chunk = Self { file: Pin::clone(file), position: id.index * CHUNK_BYTES };
        chunk.with_file(|_| ())?;
        OpenFile::of(file).readers.note_request(chunk.position);
        Some(chunk)
    }

    /// Reads it into the page cache, and waits for that. `None` if it was there already, or the file ends in it.
    pub fn load(self) -> Option<LoadedChunk> {
        let was_read = self.with_file(|file| load(file, self.position))?;
        let file = OpenFile::of(&self.file);
        was_read.then(|| LoadedChunk {
            descriptor: Arc::downgrade(&file.descriptor),
            position: self.position,
            readers: Arc::clone(&file.readers),
        })
    }

    fn with_file<T>(&self, read: impl FnOnce(&File) -> T) -> Option<T> {
        let outcome =
            OpenFile::of(&self.file).with_source(self.position, CHUNK_BYTES as usize, |source| match source {
                Source::File(file, len) if len as u64 == CHUNK_BYTES => Some(read(file)),
                Source::File(..) | Source::Memory(_) => None,
            });
        outcome.ok().flatten()
    }
}

impl LoadedChunk {
    /// Drops it from the page cache, unless its file has several readers. The kernel keeps pages that a socket holds.
    pub fn maybe_evict(self) {
        if self.readers.are_several() {
            return;
        }
        if let Some(descriptor) = self.descriptor.upgrade()
            && let Ok(file) = descriptor.file()
        {
            highwater_os::evict(&file, self.position..self.position + CHUNK_BYTES);
        }
    }
}

impl Readers {
    const SEVERAL: u64 = u64::MAX;

    /// Forgets the readers of a file that is recycled.
    pub fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// One reader requests each chunk once, in order.
    fn note_request(&self, position: u64) {
        if self.0.fetch_max(position + CHUNK_BYTES, Ordering::Relaxed) > position {
            self.0.store(Self::SEVERAL, Ordering::Relaxed);
        }
    }

    fn are_several(&self) -> bool {
        self.0.load(Ordering::Relaxed) == Self::SEVERAL
    }
}

/// Reads the chunk at `position` into the page cache. Returns whether it had to.
fn load(file: &File, position: u64) -> bool {
    let is_whole = file.metadata().is_ok_and(|metadata| metadata.len() >= position + CHUNK_BYTES);
    is_whole && highwater_os::load_huge_page(file, position)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use highwater_core::disk::{Disk as _, LogPath, OpenMode};
    use highwater_core::ids::FileId;
    use tempfile::TempDir;

    use super::*;
    use crate::disk::{DirectoryDisk, FileIds};

    /// A file of two and a half chunks that is not cached. It is beside the executable, since `/tmp` may be in memory.
    fn cold_file() -> (TempDir, DirectoryDisk, FileId) {
        let root = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
        let file = File::create(root.path().join("log")).unwrap();
        file.write_all_at(&vec![7; 5 * CHUNK_BYTES as usize / 2], 0).unwrap();
        file.sync_data().unwrap();
        highwater_os::evict_all(&file);

        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let opened = disk.open(&LogPath::root().join("log"), OpenMode::Existing).unwrap();
        (root, disk, opened)
    }

    fn request(file: &Pin, index: u64) -> Option<Chunk> {
        Chunk::request(file, ChunkId::at(file, index * CHUNK_BYTES).unwrap())
    }

    #[test]
    fn a_chunk_is_evicted_behind_one_reader_and_kept_for_several() {
        let (_root, disk, file) = cold_file();
        let load = |index| request(&disk.pin(file), index).unwrap().load();
        load(0).expect("it is cold").maybe_evict();
        assert!(load(2).is_none(), "the file ends in it");

        load(0).expect("it was evicted").maybe_evict();
        assert!(load(0).is_none(), "it was kept");
    }

    #[test]
    fn a_truncated_chunk_is_not_read_and_a_loaded_one_does_not_pin_its_file() {
        let (_root, mut disk, file) = cold_file();
        let first = request(&disk.pin(file), 0).unwrap().load();
        assert!(first.is_some() && Arc::get_mut(&mut disk.node_mut(file).bytes).is_some());

        let second = request(&disk.pin(file), 1).unwrap();
        disk.truncate_lazily(file, CHUNK_BYTES + 1).unwrap();
        assert!(second.load().is_none());
        assert!(request(&disk.pin(file), 1).is_none());
    }
}
