//! Carries out the direct writes of one sync. Many are in flight together, so they share the device's cache flushes.
//!
//! They go through io_uring. What that does not take, as in a container that forbids it, goes to a pool of threads.

use std::collections::VecDeque;
use std::fmt;
use std::fs::File;
use std::io::{self, IoSlice};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_core::disk::{Block, Pin};
use highwater_os::{BatchRing, VectoredWrite, is_unsupported};
use rustix::io::Errno;

use super::BLOCK;
use crate::disk::pool::Pool;
use crate::disk::window::Window;
use crate::disk::{OpenFile, PARTS_PER_WRITE, Waiter, storage_full_or, write_all_at};

/// Writes of one shard that are in flight together.
const IN_FLIGHT_MAX: u32 = 256;

/// How long io_uring is not tried again after it has failed.
pub const RING_RETRY_PAUSE: Duration = Duration::from_secs(10);

/// A shard's submission queue and threads, each created when it is first needed.
pub struct DirectWriter {
    ring: Option<BatchRing>,
    ring_failed_at: Option<Instant>,
    threads: Pool,
}

/// Adjacent blocks of a file.
#[derive(Clone)]
pub(super) struct Write {
    pub file: Arc<File>,
    pub position: u64,
    pub blocks: Vec<Bytes>,
    pub last: Option<Arc<AlignedBlock>>,
}

#[derive(Debug)]
#[repr(align(4096))]
pub(super) struct AlignedBlock(pub Block);

impl DirectWriter {
    /// A writer that may start so many threads.
    pub fn new(threads_max: usize) -> Self {
        Self { ring: None, ring_failed_at: None, threads: Pool::new("direct-writer", threads_max) }
    }

    /// Writes the direct appends and overwrites of these files, and trims those for which that is due. They are then
    /// durable, unless the file [needs an fsync](OpenFile::needs_fsync).
    pub(in crate::disk) fn flush(&mut self, files: &[Pin], window: &mut Window, waiter: &Waiter) -> io::Result<()> {
        for pin in files {
            OpenFile::of(pin).allocation.note_sync();
        }

        let mut files: Vec<_> = files.iter().map(OpenFile::of).filter_map(|file| Some((file.tail()?, file))).collect();
        // A second flush of a file would wait for the first.
        files.sort_unstable_by_key(|(tail, _)| Arc::as_ptr(tail));
        files.dedup_by_key(|(tail, _)| Arc::as_ptr(tail));
        for files in files.chunks(IN_FLIGHT_MAX as usize) {
            let mut flushes = Vec::new();
            for (tail, file) in files {
                let _waits = waiter.wait();
                let flush = tail.begin_flush(file);
                // An append that finds no headroom would block the shard until a direct write has completed.
                if flush.write.is_none() || flush.is_cacheable && !file.allocation.meets_demand() {
                    flush.run()?;
                } else {
                    flushes.push(flush);
                }
            }

            let writes = flushes.iter().filter_map(|flush| flush.write.clone()).collect();
            if let Err(error) = self.write(writes, window, waiter).map_err(storage_full_or) {
                for flush in flushes {
                    flush.fail(&error);
                }
                return Err(error);
            }
            for flush in flushes {
                let _waits = waiter.wait();
                flush.finish()?;
            }
        }
        Ok(())
    }

    /// Carries out writes, as many at a time as fit into the window.
    fn write(&mut self, mut writes: VecDeque<Write>, window: &mut Window, waiter: &Waiter) -> io::Result<()> {
        while let Some(first) = writes.front_mut() {
            if let Some(front) = first.maybe_split_front(window) {
                writes.push_front(front);
            }
            let whole = writes.iter().take_while(|write| write.parts().count() <= PARTS_PER_WRITE);
            let (count, bytes) = window.fit(whole.take(IN_FLIGHT_MAX as usize).map(|write| write.len() as u64));

            let _waits = waiter.wait();
            window.measure(bytes, || {
                let remaining = self.write_through_ring(writes.drain(..count).collect())?;
                self.write_on_threads(remaining)
            })?;
        }
        Ok(())
    }

    /// Returns the writes that io_uring has not carried out.
    fn write_through_ring(&mut self, writes: Vec<Write>) -> io::Result<Vec<Write>> {
        if self.ring_failed_at.is_some_and(|at| at.elapsed() < RING_RETRY_PAUSE) {
            return Ok(writes);
        }
        let mut results = vec![Err(Errno::AGAIN); writes.len()];
        let ring = self.ring.take().or_else(|| BatchRing::new(IN_FLIGHT_MAX).ok());
        let vectored: Vec<_> = writes.iter().map(Write::vectored).collect();
        self.ring = ring.and_then(|ring| ring.write(&vectored, &mut results));
        self.ring_failed_at = self.ring.is_none().then(Instant::now);

        let mut remaining = Vec::new();
        for (write, result) in writes.into_iter().zip(results) {
            match result {
                Ok(written) if written == write.len() => {}
                Ok(_) => remaining.push(write),
                Err(errno) if is_left_to_threads(errno) => remaining.push(write),
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(remaining)
    }

    /// No write is under way when this returns.
    fn write_on_threads(&self, writes: Vec<Write>) -> io::Result<()> {
        let Some((own, others)) = writes.split_first() else { return Ok(()) };
        let (sender, results) = mpsc::channel();
        let mut outcome = Ok(());
        for write in others {
            let queued = write.clone();
            let sender = sender.clone();
            if !self.threads.submit(move || sender.send(queued.run()).expect("every result is awaited")) {
                outcome = outcome.and(write.run());
            }
        }
        drop(sender);

        results.iter().fold(outcome.and(own.run()), Result::and)
    }
}

impl fmt::Debug for DirectWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DirectWriter")
    }
}

impl Write {
    /// Writes on this thread.
    pub fn run(&self) -> io::Result<()> {
        self.run_on(&self.file)
    }

    /// Writes on this thread, through another descriptor of the file.
    pub fn run_on(&self, file: &File) -> io::Result<()> {
        write_all_at(file, self.position, &self.parts().collect::<Vec<_>>()).map(drop)
    }

    /// Splits off the first parts if the whole is too much for one submission.
    fn maybe_split_front(&mut self, window: &Window) -> Option<Self> {
        let (count, _) = window.fit(self.parts().take(PARTS_PER_WRITE).map(|part| part.len() as u64));
        if count == self.parts().count() {
            return None;
        }

        let blocks = self.blocks.drain(..count).collect();
        let front = Self { file: Arc::clone(&self.file), position: self.position, blocks, last: None };
        self.position += front.len() as u64;
        Some(front)
    }

    fn vectored(&self) -> VectoredWrite<'_> {
        VectoredWrite { file: &self.file, position: self.position, parts: self.parts().map(IoSlice::new).collect() }
    }

    fn len(&self) -> usize {
        self.parts().map(<[u8]>::len).sum()
    }

    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        self.blocks.iter().map(|blocks| &blocks[..]).chain(self.last.iter().map(|last| &last.0[..]))
    }
}

impl AlignedBlock {
    /// A block that begins with `bytes`, followed by zeros.
    pub fn padded(bytes: &[u8]) -> Arc<Self> {
        let mut block = Self([0; BLOCK]);
        block.0[..bytes.len()].copy_from_slice(bytes);
        Arc::new(block)
    }
}

/// Whether io_uring does not support a write, or the kernel lacked a worker thread or memory for it.
pub fn is_left_to_threads(errno: Errno) -> bool {
    matches!(errno, Errno::AGAIN | Errno::BUSY | Errno::CANCELED | Errno::INTR | Errno::NOMEM) || is_unsupported(errno)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_write_arrives_whole_with_and_without_a_ring() {
        for (part_len, parts) in [(512, PARTS_PER_WRITE), (1 << 20, 7)] {
            for ring_failed_at in [None, Some(Instant::now())] {
                let stored = tempfile::NamedTempFile::new().unwrap();
                let blocks = (0..parts).map(|part| vec![part as u8; part_len].into()).collect();
                let file = Arc::new(stored.reopen().unwrap());
                let write = Write { file, position: 0, blocks, last: Some(AlignedBlock::padded(b"last")) };
                let expected = write.parts().collect::<Vec<_>>().concat();

                let mut writer = DirectWriter { ring_failed_at, ..DirectWriter::new(16) };
                writer.write([write].into(), &mut Window::default(), &Waiter::default()).unwrap();
                assert!(std::fs::read(&stored).unwrap() == expected);
            }
        }
    }

    #[test]
    fn a_failed_write_is_reported_whichever_thread_meets_it() {
        for failing in 0..3 {
            let write = |index| {
                let file = if index == failing { File::open("/dev/null") } else { tempfile::tempfile() };
                Write { file: Arc::new(file.unwrap()), position: 0, blocks: vec!["bytes".into()], last: None }
            };
            assert!(DirectWriter::new(16).write_on_threads((0..3).map(write).collect()).is_err());
        }
    }
}
