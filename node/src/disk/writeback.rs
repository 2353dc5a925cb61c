//! Starts the writeback of dirty pages before their fsync. Nothing here makes them durable. Only [`complete`] consumes
//! the error of a failed write; otherwise that is left to the fsync.
//!
//! A topic with `flush=page-cache` is fsynced only at its checkpoints. A shard has one full sync at a time, so its
//! other topics may wait while that writes tens of megabytes. Instead, a thread follows the appends in small steps.
//!
//! Sources: RocksDB's `bytes_per_sync`, PostgreSQL's `checkpoint_flush_after`.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use highwater_os::begin_writeback as begin;

use super::{OpenFile, lock};

/// A multiple of the largest folio, so that no append has to wait for one that is being written.
const STEP_BYTES: u64 = 2 * 1024 * 1024;

/// Further steps are skipped while the device is this far behind.
const QUEUED_STEPS_MAX: usize = 256;

/// For how long steps are skipped after a sync has found the device saturated.
const PAUSE: Duration = Duration::from_secs(5);

static PAUSED_AT: Mutex<Option<Instant>> = Mutex::new(None);

/// Bytes of a file, which may be closed before they have their turn.
struct Step(Weak<File>, Range<u64>);

/// If the thread cannot be spawned, sending fails.
static STEPS: LazyLock<SyncSender<Step>> = LazyLock::new(|| {
    let (sender, steps) = mpsc::sync_channel(QUEUED_STEPS_MAX);
    let run = move || steps.iter().for_each(|Step(file, range)| drop(file.upgrade().map(|file| begin(&file, range))));
    let _ = thread::Builder::new().name("writeback".to_owned()).spawn(run);
    sender
});

/// Queues the steps that an append has completed.
pub(super) fn after_append(bytes: &OpenFile, appended: Range<u64>) {
    let [start, end] = [appended.start, appended.end].map(|position| position - position % STEP_BYTES);
    if start < end
        && lock(&PAUSED_AT).is_none_or(|at| at.elapsed() > PAUSE)
        && let Ok(file) = bytes.file()
    {
        let _ = STEPS.try_send(Step(Arc::downgrade(&file), start..end));
    }
}

/// Leaves the writeback to the syncs for a while, which limit the bytes in flight.
pub(super) fn pause() {
    *lock(&PAUSED_AT) = Some(Instant::now());
}

/// Writes a range and waits for it. An error counts as a failed fsync, since the next one would not report it.
pub(super) fn complete(file: &File, range: Range<u64>) -> io::Result<()> {
    highwater_os::complete_writeback(file, range)
}

/// Submits all dirty pages of a file, so that several files are written concurrently before their fsyncs.
pub(super) fn begin_all(file: &File) -> io::Result<()> {
    begin(file, 0..0)
}
