//! Measures the disk space that the data directory occupies, as `du` does.
//!
//! The sizes of the logs leave out indexes, preallocation, spare files, the WAL and the reserve. A walk of all files
//! can take seconds, so a thread of its own does it.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::descriptor::with_descriptor;

/// The shortest pause between two walks.
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// A pause is at least this many times as long as the walk before it.
const PAUSE_FACTOR: u32 = 200;

/// The unit of `st_blocks`.
const SECTOR_BYTES: u64 = 512;

/// The result of the latest walk, or 0 before the first.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage(Arc<AtomicU64>);

impl Usage {
    /// Measures `root` until the last clone is dropped. If no thread can be spawned, the usage stays unknown.
    pub fn watch(root: PathBuf) -> Self {
        let usage = Self::default();
        let shared = Arc::downgrade(&usage.0);
        let _ = thread::Builder::new().name("disk-usage".to_owned()).spawn(move || {
            while let Some(latest) = shared.upgrade() {
                let began = Instant::now();
                if let Ok(bytes) = allocated_bytes(&root) {
                    latest.store(bytes, Ordering::Relaxed);
                }
                thread::sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR));
            }
        });
        usage
    }

    pub fn bytes(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }
}

/// Walks the tree with one file descriptor at a time.
fn allocated_bytes(root: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        let entries = match with_descriptor(|| fs::read_dir(&directory)) {
            // It has just been removed, or it is `lost+found`.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => continue,
            listed => listed?,
        };
        for entry in entries {
            let entry = entry?;
            let Ok(metadata) = entry.metadata() else { continue };
            bytes += metadata.blocks() * SECTOR_BYTES;
            if metadata.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_count_and_holes_do_not() {
        let root = tempfile::tempdir().unwrap();
        let log = root.path().join("log");
        fs::create_dir(&log).unwrap();
        fs::write(log.join("written"), vec![7; 1 << 20]).unwrap();
        fs::File::create(log.join("sparse")).unwrap().set_len(1 << 30).unwrap();

        let written = fs::metadata(log.join("written")).unwrap().blocks() * SECTOR_BYTES;
        assert!((written..2 << 20).contains(&allocated_bytes(root.path()).unwrap()));
    }
}
