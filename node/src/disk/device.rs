//! What the kernel reports about the block device below a directory.
//!
//! Btrfs, ZFS, overlays and network file systems name no such device.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use super::{SCRATCH_DIRECTORY, discard};

/// The mean latency from which requests have evidently waited in a queue.
const QUEUED_FROM_MS: u64 = 25;

/// The I/O statistics of a device. Reading them does not touch the device.
#[derive(Debug)]
pub(super) struct DeviceStatistics {
    file: File,
    last: Completed,
}

/// The reads and writes that a device has completed, and the sum of their latencies.
#[derive(Clone, Copy, Debug)]
struct Completed {
    requests: u64,
    latency_ms: u64,
}

impl DeviceStatistics {
    /// The statistics of the device that holds `directory`.
    pub fn of(directory: &Path) -> Option<Self> {
        Self::open(&highwater_os::sysfs_directory(directory)?.join("stat"))
    }

    fn open(path: &Path) -> Option<Self> {
        let file = File::open(path).ok()?;
        Some(Self { last: Completed::read(&file)?, file })
    }

    /// If the device has completed queued requests since the last call: for how long it has been working on them.
    pub fn poll_busy(&mut self) -> Option<Duration> {
        let before = std::mem::replace(&mut self.last, Completed::read(&self.file)?);
        let requests = self.last.requests.checked_sub(before.requests)?;
        let latency_ms = self.last.latency_ms.checked_sub(before.latency_ms)?.checked_div(requests)?;
        (latency_ms >= QUEUED_FROM_MS).then(|| Duration::from_millis(latency_ms))
    }
}

impl Completed {
    fn read(file: &File) -> Option<Self> {
        let mut line = [0; 512];
        let len = file.read_at(&mut line, 0).ok()?;
        let fields = str::from_utf8(&line[..len]).ok()?.split_whitespace();
        let fields: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
        let [reads, _, _, read_ms, writes, _, _, write_ms, ..] = fields[..] else { return None };
        Some(Self { requests: reads + writes, latency_ms: read_ms + write_ms })
    }
}

/// Whether a data directory is on ext4 with the feature `fast_commit`.
///
/// Only root may read the superblock. But anyone may read the feature's counters, which an fsync advances.
pub fn has_fast_commit(root: &Path) -> bool {
    let Some(device) = highwater_os::sysfs_directory(root) else { return false };
    let counters = Path::new("/proc/fs/ext4").join(device.file_name().unwrap_or_default()).join("fc_info");
    if !counters.exists() {
        return false;
    }

    let scratch = root.join(SCRATCH_DIRECTORY).join("fast-commit");
    let _ = File::create(&scratch).and_then(|file| file.sync_all());
    discard(&scratch);

    let counters = fs::read_to_string(counters).unwrap_or_default();
    let mut counters = counters.lines().filter_map(|line| line.split_once(' '));
    counters.any(|(count, name)| matches!(name, "commits" | "ineligible") && count != "0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_is_busy_only_while_it_completes_requests_that_have_waited() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let report = |writes, write_ms| fs::write(&file, format!("  7 0 56 3  {writes} 0 9 {write_ms} 64 5 5\n"));
        report(0, 0).unwrap();
        let mut device = DeviceStatistics::open(file.path()).unwrap();
        for (case, writes, write_ms, busy_ms) in [
            ("fast", 100, 200, None),
            ("queued", 102, 3200, Some(1500)),
            ("hung", 102, 3200, None),
            ("a counter wraps", 103, 10, None),
        ] {
            report(writes, write_ms).unwrap();
            assert_eq!(device.poll_busy(), busy_ms.map(Duration::from_millis), "{case}");
        }
    }
}
