//! The part of a file that was appended directly and is still in memory.
//!
//! Whole blocks are in slabs. The last, partial block is kept apart, and each write adds a copy of it that is filled up
//! with zeros. So an append never changes memory that the device may be reading.
//!
//! Invariants:
//! * The file has all bytes below `written`, and memory has all bytes from the start of that block on.
//! * Space is allocated before an append is accepted, so a write does not extend the file. It finds the disk full only
//!   where a reflink copy shares its blocks, and then stays outstanding.
//! * A file has one flush at a time, since consecutive ones share a block. Nothing goes through the page cache during
//!   a direct write. The kernel flushes and drops the cached pages that a direct write overlaps.
//! * Stale bytes are never overwritten through the page cache: a socket may still hold their pages from `sendfile`.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Buf, Bytes};
use highwater_core::disk::Block;

use super::slabs::Extent;
use super::writer::{AlignedBlock, Write};
use super::{BLOCK, Stager, block_start};
use crate::disk::OpenFile;

/// Pieces of memory that one read gets.
const PIECES_MAX: usize = 64;

/// The directly appended end of a file that is still in memory.
#[derive(Debug, Default)]
pub struct DirectTail {
    /// Held while the file is written or trimmed.
    writing: Mutex<()>,
    /// Never held across a wait for the device, except by the shard that owns the file.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The descriptor for direct writes, while appends are direct.
    file: Option<Arc<File>>,
    len: u64,
    written: u64,
    /// By position.
    cached: VecDeque<(u64, Extent)>,
    /// The whole blocks from the one that holds `written` on.
    unwritten: VecDeque<Bytes>,
    /// The bytes after the last whole block, while appends are direct.
    partial: Bytes,
    overwrite: Option<(u64, Arc<AlignedBlock>)>,
    is_recycled: bool,
    is_trim_due: bool,
}

/// Where a run of bytes begins.
pub enum Location {
    /// In the file, which has this many of them.
    File(usize),
    /// In these pieces; none behind the end.
    Memory(Vec<Bytes>),
}

/// The permission to write a file, and what to write.
pub struct Flush<'a> {
    tail: &'a DirectTail,
    owner: &'a OpenFile,
    _writing: MutexGuard<'a, ()>,
    pub(super) write: Option<Write>,
    /// The file's length when this began.
    len: u64,
    is_trim_due: bool,
    /// Whether the write may go through the page cache.
    pub(super) is_cacheable: bool,
}

impl DirectTail {
    /// Whether it takes direct appends.
    pub fn is_active(&self) -> bool {
        let state = self.lock();
        state.file.is_some() && !state.is_trim_due
    }

    /// Whether the next flush removes the padding.
    pub fn is_trim_due(&self) -> bool {
        self.lock().is_trim_due
    }

    /// Closes the descriptor for direct writes, unless one is outstanding.
    pub fn close_if_written(&self) {
        let mut state = self.lock();
        if state.written == state.len && state.overwrite.is_none() {
            state.file = None;
            state.partial.clear();
        }
    }

    /// Begins to take direct appends through `direct`.
    pub fn activate(&self, owner: &OpenFile, direct: File) -> io::Result<()> {
        if self.lock().is_trim_due {
            self.flush_now(owner)?;
        }
        let len = self.lock().len;
        let mut partial = vec![0; (len - block_start(len)) as usize];
        // This marks the file as written: an earlier process may have left changes that only an fsync covers.
        owner.file_to_write()?.read_exact_at(&mut partial, block_start(len))?;
        let mut state = self.lock();
        state.file = Some(Arc::new(direct));
        state.partial = partial.into();
        Ok(())
    }

    /// Returns to the page cache. Waits for the device only for a write in flight, a trim, or a recycled file.
    pub fn deactivate(&self, owner: &OpenFile) -> io::Result<()> {
        let mut state = self.lock();
        state.is_trim_due |= state.is_recycled;
        if state.written < state.len || state.is_trim_due {
            drop(state);
            self.flush_now(owner)?;
            state = self.lock();
        }
        let (partial, position) = (std::mem::take(&mut state.partial), block_start(state.len));
        state.file = None;
        drop(state);
        if partial.is_empty() {
            return Ok(());
        }
        // The kernel would read the block from the disk, if the next append wrote only a part of it.
        owner.file_to_write()?.write_all_at(&AlignedBlock::padded(&partial).0, position)
    }

    /// Carries out what is outstanding on this thread, after a write that is under way.
    pub fn flush_now(&self, owner: &OpenFile) -> io::Result<()> {
        self.begin_flush(owner).run()
    }

    /// Appends in memory, and returns the new length. `None` if there is no memory. The space must be allocated.
    pub fn append(self: &Arc<Self>, stager: &mut Stager, parts: &[&[u8]]) -> Option<u64> {
        let (partial, before) = {
            let state = self.lock();
            (state.partial.clone(), state.len)
        };
        let mut slices: Vec<_> = [&*partial].iter().chain(parts).map(|part| IoSlice::new(part)).collect();
        let mut bytes = SliceReader::new(&mut slices);
        let len = block_start(before) + bytes.remaining() as u64;
        let mut staged = Vec::new();
        while bytes.remaining() >= BLOCK {
            staged.push(stager.stage(self, &mut bytes)?);
        }
        let (mut state, mut position) = (self.lock(), block_start(before));
        for (extent, blocks) in staged {
            state.cached.push_back((position, extent));
            position += blocks.len() as u64;
            state.unwritten.push_back(blocks);
        }
        (state.len, state.partial) = (len, bytes.copy_to_bytes(bytes.remaining()));
        Some(len)
    }

    /// Makes the next flush overwrite a block, in a file that is not appended to.
    pub fn overwrite(&self, position: u64, block: &Block) {
        let earlier = self.lock().overwrite.replace((position, AlignedBlock::padded(block)));
        assert!(earlier.is_none(), "a sync comes between two direct overwrites");
    }

    /// Makes the next flush remove the padding.
    pub fn request_trim(&self) {
        self.lock().is_trim_due = true;
    }

    /// The file has grown through the page cache.
    pub fn note_len(&self, len: u64) {
        let mut state = self.lock();
        (state.len, state.written) = (len, len);
    }

    /// Forgets the contents of a file with nothing outstanding, which has `len` bytes from now on.
    pub fn reset(&self, len: u64, is_recycled: bool) {
        *self.lock() = State { len, written: len, is_recycled, ..State::default() };
    }

    /// Where the first of `len` bytes at `position` are.
    pub fn locate(&self, position: u64, len: usize) -> Location {
        let state = self.lock();
        let (mut at, end) = (position, state.len.min(position.saturating_add(len as u64)));
        let first = state.cached.partition_point(|(start, extent)| start + extent.len() as u64 <= position);
        let extents = state.cached.range(first..).map_while(|(start, extent)| Some((*start, extent.hold()?)));
        let mut runs = extents.chain([(block_start(state.len), state.partial.clone())]).take(PIECES_MAX);
        let mut pieces = Vec::new();
        while at < end
            && let Some((start, run)) = runs.next().filter(|(start, run)| *start <= at && !run.is_empty())
        {
            let reached = end.min(start + run.len() as u64);
            pieces.push(run.slice((at - start) as usize..(reached - start) as usize));
            at = reached;
        }

        // Blocks that were written directly are not in the page cache, so a read of the file stops before them.
        let mut starts = state.cached.range(first..).map(|(start, _)| *start);
        let next_cached = starts.find(|start| *start > position).unwrap_or(end);
        match pieces.is_empty() && position < end {
            true => Location::File((end.min(state.written).min(next_cached) - position) as usize),
            false => Location::Memory(pieces),
        }
    }

    /// Waits for a write that is under way, and takes what is outstanding.
    pub fn begin_flush<'a>(&'a self, owner: &'a OpenFile) -> Flush<'a> {
        let writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.lock();
        let is_cacheable = !state.is_recycled && state.overwrite.is_none();
        let write = state.next_write();
        Flush {
            tail: self,
            owner,
            _writing: writing,
            write,
            len: state.len,
            is_trim_due: state.is_trim_due,
            is_cacheable,
        }
    }

    pub(super) fn forget_evicted(&self) {
        let cached = &mut self.lock().cached;
        while cached.pop_front_if(|(_, extent)| extent.is_evicted()).is_some() {}
        if cached.is_empty() {
            cached.shrink_to_fit();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn next_write(&mut self) -> Option<Write> {
        let file = self.file.clone()?;
        if let Some((position, block)) = self.overwrite.clone() {
            assert_eq!(self.written, self.len, "a file is appended to or overwritten");
            return Some(Write { file, position, blocks: Vec::new(), last: Some(block) });
        }
        (self.written < self.len).then(|| Write {
            file,
            position: block_start(self.written),
            blocks: self.unwritten.iter().cloned().collect(),
            last: (!self.partial.is_empty()).then(|| AlignedBlock::padded(&self.partial)),
        })
    }
}

impl Flush<'_> {
    /// Writes on this thread, through the page cache if it may. The file then needs an fsync.
    pub(super) fn run(self) -> io::Result<()> {
        match &self.write {
            Some(write) if self.is_cacheable => write.run_on(&*self.owner.file_to_write()?)?,
            Some(write) => write.run()?,
            None => {}
        }
        self.finish()
    }

    /// The write may have failed. It can be repeated only if it lacked space.
    pub(super) fn fail(self, error: &io::Error) {
        if error.kind() != io::ErrorKind::StorageFull {
            self.owner.descriptor.mark_failed(error);
        }
    }

    /// The write has completed. Trims the file if that was due, which then needs an fsync.
    pub(super) fn finish(self) -> io::Result<()> {
        if self.is_trim_due {
            self.owner.allocation.reset(self.len);
            self.owner.file_to_write()?.set_len(self.len)?;
        }
        let mut state = self.tail.lock();
        if let Some(write) = &self.write {
            state.unwritten.drain(..write.blocks.len());
            state.written = self.len;
            state.overwrite = None;
        }
        if self.is_trim_due {
            assert_eq!(state.len, self.len, "an append waits for a trim that is due");
            let cached = std::mem::take(&mut state.cached);
            *state = State { len: self.len, written: self.len, cached, ..State::default() };
        }
        Ok(())
    }
}

/// Slices that are read one after the other.
struct SliceReader<'a, 'b>(&'a mut [IoSlice<'b>]);

impl<'a, 'b> SliceReader<'a, 'b> {
    fn new(mut slices: &'a mut [IoSlice<'b>]) -> Self {
        IoSlice::advance_slices(&mut slices, 0);
        Self(slices)
    }
}

impl Buf for SliceReader<'_, '_> {
    fn remaining(&self) -> usize {
        self.0.iter().map(|slice| slice.len()).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.first().map_or(&[], |slice| slice)
    }

    fn advance(&mut self, count: usize) {
        IoSlice::advance_slices(&mut self.0, count);
    }
}
