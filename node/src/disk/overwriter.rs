//! Writes the WAL: overwrites blocks in place with `O_DIRECT` and `O_DSYNC`.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use highwater_core::disk::LogPath;
use highwater_core::outbox::Overwrite;
use highwater_os::{is_unsupported, open_durable, write_durably};
use rustix::io::Errno;

use super::absolute;
use super::block_buffer::BlockBuffer;
use super::descriptor::with_descriptor;
use super::waits::Waiter;

/// Carries out a shard's [`Overwrite`]s one at a time, on a thread of its own.
#[derive(Debug)]
pub struct Overwriter {
    root: PathBuf,
    /// The file that was written last. A shared descriptor would report a writeback error to only one of its threads.
    open: Option<(LogPath, File)>,
    blocks: BlockBuffer,
    waiter: Waiter,
}

impl Overwriter {
    pub(super) fn new(root: PathBuf, waiter: Waiter) -> Self {
        Self { root, open: None, blocks: BlockBuffer::default(), waiter }
    }

    /// What [`OverwriteDurably`](super::OverwriteDurably) promises.
    ///
    /// # Errors
    /// An I/O error; the state on disk is then unknown.
    pub fn write(&mut self, write: &Overwrite) -> io::Result<()> {
        let _waits = self.waiter.wait();
        let (_, file) = match &mut self.open {
            Some(open) if open.0 == write.path => open,
            other => other.insert((write.path.clone(), open_direct(&absolute(&self.root, &write.path))?)),
        };
        let blocks = self.blocks.aligned(&write.bytes);
        match write_durably(file, blocks, write.position) {
            // Some file systems accept `O_DIRECT` and then reject the write, as do devices with larger blocks.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                *file = open_buffered(&absolute(&self.root, &write.path))?;
                write_durably(file, blocks, write.position)
            }
            written => written,
        }
    }
}

/// Opens a file for durable writes; without the page cache, where the file system can do that.
pub(super) fn open_direct(path: &Path) -> io::Result<File> {
    let file = match with_descriptor(|| open_durable(path, true)) {
        Err(error) if Errno::from_io_error(&error).is_some_and(is_unsupported) => open_buffered(path),
        opened => opened,
    }?;
    // The zeros that the file was filled with would occupy the page cache, and each write would have to invalidate
    // some.
    highwater_os::evict_all(&file);
    Ok(file)
}

fn open_buffered(path: &Path) -> io::Result<File> {
    with_descriptor(|| open_durable(path, false))
}

#[cfg(test)]
mod tests {
    use highwater_core::wal::BLOCK_BYTES;

    use super::*;
    use crate::disk::block_buffer::BLOCK;

    #[test]
    fn a_write_changes_its_own_blocks_and_no_other() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("ring"), [7; 4 * BLOCK]).unwrap();
        let mut overwriter = Overwriter::new(root.path().to_owned(), Waiter::default());
        for (block, bytes) in [(1, vec![1; BLOCK + 1]), (0, vec![2; 3])] {
            let path = LogPath::root().join("ring");
            overwriter.write(&Overwrite { path, position: block * BLOCK_BYTES, bytes }).unwrap();
        }
        let runs = [(2, 3), (0, BLOCK - 3), (1, BLOCK + 1), (0, BLOCK - 1), (7, BLOCK)];
        let expected: Vec<u8> = runs.into_iter().flat_map(|(byte, len)| vec![byte; len]).collect();
        assert!(std::fs::read(root.path().join("ring")).unwrap() == expected);
    }
}
