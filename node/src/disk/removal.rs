//! Lets a large file go without a shard waiting for that.
//!
//! A file system frees a file's pages and blocks when it has neither a name nor a descriptor, in the call that takes the last of them.
//! That can be a second for each GB. So the name goes first, and a thread of its own closes the descriptor.
//!
//! Invariants:
//! * A name is gone when [`remove_file`] returns; only the room comes later.
//! * The room of a small file comes at once: the reserve of a full disk relies on that.
//! * No file waits to be closed while descriptors are scarce, which bounds how many do.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::mpsc::{self, Sender};
use std::thread;

use highwater_core::limits::RESERVE_FILE_BYTES;

use super::Descriptors;

/// The length from which on a file takes milliseconds to free.
const LARGE_BYTES: u64 = 8 * 1024 * 1024;
const _: () =
    assert!((RESERVE_FILE_BYTES as u64) < LARGE_BYTES, "a write is tried again right after such a file is removed");

/// Where the operating system gives no thread, nobody receives, and a file is closed by whoever sends it.
static CLOSER: LazyLock<Sender<File>> = LazyLock::new(|| {
    let (closer, files) = mpsc::channel();
    let _ = thread::Builder::new().name("closer".to_owned()).spawn(move || files.iter().for_each(drop));
    closer
});

/// Takes a file's name away.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    let held = fs::metadata(path).ok().filter(is_large).and_then(|_| File::open(path).ok());
    fs::remove_file(path)?;
    held.into_iter().for_each(close);
    Ok(())
}

/// Closes a file that may have been removed.
pub(super) fn close(file: File) {
    if is_for_closer(&file, Descriptors::of_process()) {
        let _ = CLOSER.send(file);
    }
}

fn is_for_closer(file: &File, descriptors: Descriptors) -> bool {
    !descriptors.are_scarce(file) && file.metadata().is_ok_and(|found| found.nlink() == 0 && is_large(&found))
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
        let (path, plenty) = (root.path().join("segment"), Descriptors::up_to(u64::MAX));
        let file = File::create(&path).unwrap();
        file.set_len(LARGE_BYTES).unwrap();
        assert!(!is_for_closer(&file, plenty), "it has a name");
        remove_file(&path).unwrap();
        assert!(!path.exists() && is_for_closer(&file, plenty));
        assert!(!is_for_closer(&file, Descriptors::up_to(2)), "descriptors are scarce");
        file.set_len(LARGE_BYTES - 1).unwrap();
        assert!(!is_for_closer(&file, plenty), "it is small");
    }
}
