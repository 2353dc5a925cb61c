//! Limits the bytes that a sync has in flight, so that the device's queue stays short.
//!
//! All other I/O waits in that queue: WAL writes, the metadata log, and the journal commits for which even a write to
//! the page cache may block. On a slow disk, a queue of seconds would stall the shards and their heartbeats.

use std::io;
use std::time::{Duration, Instant};

use super::writeback;

/// How long the bytes in flight should take. It is far above a device's latency, so throughput does not suffer.
const DURATION: Duration = Duration::from_millis(200);

const BYTES_MIN: u64 = 2 * 1024 * 1024;
const BYTES_MAX: u64 = 32 * 1024 * 1024;

/// The limit of one shard, which follows the measured throughput.
#[derive(Debug)]
pub(super) struct Window {
    bytes: u64,
}

impl Window {
    /// How many bytes may be in flight.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many items of these sizes fit, but at least one; and their bytes.
    pub fn fit(&self, sizes: impl Iterator<Item = u64>) -> (usize, u64) {
        let mut count = 0;
        let mut bytes = 0;
        for size in sizes {
            if count > 0 && bytes + size > self.bytes {
                break;
            }
            count += 1;
            bytes += size;
        }
        (count, bytes)
    }

    /// Calls `write`, which waits for so many bytes, and adapts to its duration.
    pub fn measure(&mut self, bytes: u64, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let began = Instant::now();
        write()?;
        let took = began.elapsed();

        self.adapt(bytes, took);
        if took > DURATION && bytes >= BYTES_MIN / 2 {
            writeback::pause();
        }
        Ok(())
    }

    fn adapt(&mut self, bytes: u64, took: Duration) {
        let sustainable = (bytes as f64 * DURATION.div_duration_f64(took)) as u64;
        // A small write that was fast says little about the throughput.
        let adapted = if took > DURATION { sustainable } else { sustainable.min(2 * bytes).max(self.bytes) };
        self.bytes = adapted.clamp(BYTES_MIN, BYTES_MAX);
    }
}

impl Default for Window {
    fn default() -> Self {
        Self { bytes: BYTES_MIN }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_throughput_within_its_bounds() {
        let mut window = Window::default();
        for (written_mib, took_ms, window_mib) in
            [(2, 1, 4), (1, 1, 4), (20, 1, 32), (32, 800, 8), (8, 200, 8), (8, 9000, 2), (0, 0, 2)]
        {
            window.adapt(written_mib << 20, Duration::from_millis(took_ms));
            assert_eq!(window.bytes(), window_mib << 20, "after {written_mib} MiB in {took_ms} ms");
        }
    }
}
