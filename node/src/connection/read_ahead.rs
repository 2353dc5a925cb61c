//! Which chunks are read ahead of a shard's lagging readers, and which are evicted behind them.
//!
//! A reader's first cache miss requests only what its next fetch needs. When it returns for those chunks, it reads
//! sequentially, and [`DEPTH_CHUNKS`] more are kept on their way, so that the device works while responses are sent.
//!
//! Chunks that a reader has passed are evicted as new ones are read. A backlog then cycles through the same memory, and
//! displaces nothing else from the page cache. On a virtual machine, the first use of free memory is also slower than
//! the device.
//!
//! Invariants:
//! * At most [`AHEAD_CHUNKS_MAX`] chunks wait for their readers.
//! * A new chunk replaces a passed one once there are [`PASSED_CHUNKS_KEPT`], which bounds those too.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use highwater_core::disk::{FileSlice, Pin};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::disk::{Chunk, ChunkId, LoadedChunk, is_cached, read_ahead_range};

/// Chunks that are read beyond what a sequential reader's next fetch needs.
const DEPTH_CHUNKS: u64 = 2;

/// Chunks that may wait for their readers. Further readers get only their next fetch read ahead.
const AHEAD_CHUNKS_MAX: usize = 64;

/// Passed chunks that stay cached, for sockets that still hold their pages and for readers close behind.
const PASSED_CHUNKS_KEPT: usize = 16;

/// After this time, a chunk whose reader has not passed it is left to the kernel.
const ABANDONED_AFTER: Duration = Duration::from_secs(5);

/// The read-ahead state of one shard's lagging readers.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    ahead: BTreeMap<ChunkId, State>,
    /// The oldest first.
    passed: VecDeque<LoadedChunk>,
}

#[derive(Debug)]
enum State {
    /// Dropping the sender wakes the readers that wait.
    Loading(watch::Sender<()>),
    Loaded {
        at: Instant,
        evictable: Option<LoadedChunk>,
    },
}

/// What must happen before a slice is sent.
#[derive(Debug)]
pub(super) struct Plan {
    /// The reads to start. Each must end in [`ReadAhead::handle_loaded`].
    pub loads: Vec<Load>,
    /// These close when the chunks of the slice and of the next fetch are read.
    pub awaited: Vec<watch::Receiver<()>>,
}

/// The read of one chunk.
#[derive(Debug)]
pub(super) struct Load {
    pub id: ChunkId,
    chunk: Chunk,
    replaced: Option<LoadedChunk>,
}

impl ReadAhead {
    /// Records that a reader has reached `slice`. `None` if its next fetch is cached, and it needs no read-ahead.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn advance(&mut self, now: Instant, slice: &FileSlice) -> io::Result<Option<Plan>> {
        let next_fetch = read_ahead_range(slice);
        let first = ChunkId::at(&slice.bytes, slice.pos);
        let last = ChunkId::at(&slice.bytes, next_fetch.pos + next_fetch.len);
        let Some((first, last)) = first.zip(last) else { return Ok(None) };
        self.pass_before(first);

        let is_sequential = self.ahead.range(first..=last).next().is_some();
        if !is_sequential && is_cached(&next_fetch)? {
            return Ok(None);
        }

        let depth = if is_sequential { DEPTH_CHUNKS } else { 0 };
        let loads = self.request(now, &slice.bytes, first, last.advanced(depth));
        let awaited = self.ahead.range(first..=last).filter_map(|(_, state)| match state {
            State::Loading(loaded) => Some(loaded.subscribe()),
            State::Loaded { .. } => None,
        });
        Ok(Some(Plan { loads, awaited: awaited.collect() }))
    }

    /// Takes the result of [`Load::run`].
    pub fn handle_loaded(&mut self, now: Instant, id: ChunkId, evictable: Option<LoadedChunk>) {
        let before = self.ahead.insert(id, State::Loaded { at: now, evictable });
        assert!(matches!(before, Some(State::Loading(_))), "a chunk keeps its place while it is read");
    }

    /// Marks the run of chunks before `reached` as passed. Those beyond a gap are another reader's.
    fn pass_before(&mut self, reached: ChunkId) {
        for id in std::iter::successors(reached.previous(), |id| id.previous()) {
            let Some(State::Loaded { evictable, .. }) = self.ahead.get_mut(&id) else { return };
            self.passed.extend(evictable.take());
            self.ahead.remove(&id);
        }
    }

    /// Requests the missing chunks from `first` to `last`, as far as the limit allows and they are on the disk.
    fn request(&mut self, now: Instant, file: &Pin, first: ChunkId, last: ChunkId) -> Vec<Load> {
        self.ahead.retain(|_, state| !matches!(state, State::Loaded { at, .. } if now - *at >= ABANDONED_AFTER));

        let mut loads = Vec::new();
        for id in (0..).map(|count| first.advanced(count)).take_while(|id| *id <= last) {
            if self.ahead.len() == AHEAD_CHUNKS_MAX {
                break;
            }
            if self.ahead.contains_key(&id) {
                continue;
            }
            let Some(chunk) = Chunk::request(file, id) else { break };

            let replaced = if self.passed.len() >= PASSED_CHUNKS_KEPT { self.passed.pop_front() } else { None };
            self.ahead.insert(id, State::Loading(watch::Sender::new(())));
            loads.push(Load { id, chunk, replaced });
        }
        loads
    }
}

impl Load {
    /// Reads the chunk. This waits for the device.
    pub fn run(self) -> Option<LoadedChunk> {
        // On the same thread and just before, so that the kernel hands the same memory out again.
        if let Some(replaced) = self.replaced {
            replaced.maybe_evict();
        }
        self.chunk.load()
    }
}

#[cfg(test)]
mod tests {
    use highwater_core::disk::{Disk as _, LogPath, OpenMode};

    use super::*;
    use crate::disk::{CHUNK_BYTES, DirectoryDisk, FileIds};

    /// A sparse file, with the read of its first chunk in flight.
    fn after_first_miss(now: Instant) -> (tempfile::TempDir, Pin, ReadAhead, Load) {
        let root = tempfile::tempdir().unwrap();
        std::fs::File::create(root.path().join("log")).unwrap().set_len(1 << 30).unwrap();
        let mut disk = DirectoryDisk::new(root.path().to_owned(), FileIds::default());
        let opened = disk.open(&LogPath::root().join("log"), OpenMode::Existing).unwrap();
        let file = disk.pin(opened);

        let mut read_ahead = ReadAhead::default();
        let first = ChunkId::at(&file, 0).unwrap();
        let load = read_ahead.request(now, &file, first, first).remove(0);
        (root, file, read_ahead, load)
    }

    #[test]
    fn a_sequential_reader_waits_only_at_first_and_each_chunk_is_read_once() {
        let now = Instant::now();
        let (_root, file, mut read_ahead, first) = after_first_miss(now);
        let mut loads = vec![first];
        let mut requested = 0;
        for fetch in 0..50 {
            let slice = FileSlice::new(file.clone(), fetch * CHUNK_BYTES / 2, CHUNK_BYTES / 2);
            let mut plan = read_ahead.advance(now, &slice).unwrap().unwrap();
            assert_eq!(plan.awaited.len(), if fetch == 0 { 2 } else { 0 });

            loads.append(&mut plan.loads);
            for load in loads.drain(..) {
                assert_eq!(Some(load.id), ChunkId::at(&file, requested * CHUNK_BYTES));
                requested += 1;
                read_ahead.handle_loaded(now, load.id, load.run());
            }
            assert!(plan.awaited.iter().all(|loaded| loaded.has_changed().is_err()), "the reader is woken");
            assert_eq!(read_ahead.ahead.len() as u64, 2 + DEPTH_CHUNKS);
            assert!(read_ahead.passed.len() <= PASSED_CHUNKS_KEPT);
        }
    }

    #[test]
    fn abandoned_chunks_give_up_their_places() {
        let now = Instant::now();
        let (_root, file, mut read_ahead, first) = after_first_miss(now);
        let loads = read_ahead.request(now, &file, first.id, first.id.advanced(100));
        assert_eq!(loads.len(), AHEAD_CHUNKS_MAX - 1);
        read_ahead.handle_loaded(now, first.id, None);

        let elsewhere = first.id.advanced(200);
        assert_eq!(read_ahead.request(now, &file, elsewhere, elsewhere.advanced(5)).len(), 0);
        let later = read_ahead.request(now + ABANDONED_AFTER, &file, elsewhere, elsewhere.advanced(5));
        assert_eq!(later.len(), 1, "the others are being read");
    }
}
