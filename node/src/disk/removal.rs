//! Deletes large files without blocking a shard.
//!
//! A file system frees a file's pages and blocks in the call that drops its last link or descriptor, which can take a
//! second per GB. So the file is unlinked while open, and a dedicated thread closes the descriptor.
//!
//! Invariants:
//! * The name is gone when [`remove_file`] returns; only the space is freed later.
//! * A small file's space is freed at once: the reserve for a full disk relies on that.
//! * A queued file holds no scarce descriptor, but a mapping. Both are limited, which bounds the queue.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::mpsc::{self, Sender};
use std::thread;

use highwater_core::limits::RESERVE_FILE_BYTES;
use highwater_os::Mapping;

use super::Descriptors;
use super::descriptor::with_descriptor;

/// The length at which freeing a file takes milliseconds.
const LARGE_BYTES: u64 = 8 * 1024 * 1024;
const _: () =
    assert!((RESERVE_FILE_BYTES as u64) < LARGE_BYTES, "a write is tried again right after such a file is removed");

/// If the thread cannot be spawned, sending fails and the sender closes the file itself.
static CLOSER: LazyLock<Sender<Box<dyn Send>>> = LazyLock::new(|| {
    let (closer, files) = mpsc::channel();
    let _ = thread::Builder::new().name("closer".to_owned()).spawn(move || files.iter().for_each(drop));
    closer
});

/// Unlinks a file.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    let held = fs::metadata(path).ok().filter(is_large).and_then(|_| with_descriptor(|| File::open(path)).ok());
    fs::remove_file(path)?;
    held.into_iter().for_each(close);
    Ok(())
}

/// Closes a file that may have been removed.
pub(super) fn close(file: File) {
    if !is_for_closer(&file) {
        return;
    }
    if !Descriptors::of_process().are_scarce(&file) {
        let _ = CLOSER.send(Box::new(file));
    } else if let Some(mapping) = Mapping::of(&file) {
        drop(file);
        let _ = CLOSER.send(Box::new(mapping));
    }
}

fn is_for_closer(file: &File) -> bool {
    file.metadata().is_ok_and(|found| found.nlink() == 0 && is_large(&found))
}

fn is_large(metadata: &Metadata) -> bool {
    metadata.len() >= LARGE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A topic of 8 GB was deleted, and the broker acknowledged nothing of any other topic for six seconds.
    #[test]
    fn only_a_large_file_without_a_name_is_left_to_the_thread() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("segment");
        let file = File::create(&path).unwrap();
        file.set_len(LARGE_BYTES).unwrap();
        assert!(!is_for_closer(&file), "it has a name");
        remove_file(&path).unwrap();
        assert!(!path.exists() && is_for_closer(&file));
        file.set_len(LARGE_BYTES - 1).unwrap();
        assert!(!is_for_closer(&file), "it is small");
    }
}
