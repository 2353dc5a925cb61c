//! The disk space that a growing file has beyond its end, its *headroom*.
//!
//! The shard only asks for it. The [`Preallocator`]'s threads allocate it, and may take it away again.
//!
//! Invariants:
//! * A direct append is admitted only into blocks that are allocated, and these are not released.
//! * After a [reset](Allocation::reset), no other thread changes the file's length until the next request.

use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::descriptor::Descriptor;
use super::direct::{BLOCK, block_start};
use super::preallocator::Preallocator;
use super::{lock, write_all_at};

/// The length from which a file that grows through the page cache gets headroom.
pub(super) const KEEP_SIZE_FROM_BYTES: u64 = 4 * 1024 * 1024;

/// The most headroom of such a file; below that, a quarter of its length.
const KEEP_SIZE_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// The headroom for direct appends is half of the file's length up to this, unless the demand calls for more.
const PADDING_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Padding of several huge folios ends with a whole one: ext4 reads a folio that spans two extents block by block.
const FOLIO_BYTES: u64 = 2 * 1024 * 1024;
const ALIGNED_FROM_BYTES: u64 = 4 * FOLIO_BYTES;

/// Less headroom is not worth a system call.
const HEADROOM_BYTES_MIN: u64 = 256 * 1024;

/// The cap of a file's *demand*, the bytes that it is expected to get between two syncs.
const DEMAND_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The headroom at which direct appends begin, and the least and the most that is requested, in units of the demand.
const DEMANDS_TO_BEGIN: u64 = 2;
const DEMANDS_MIN: u64 = 4;
const DEMANDS_MAX: u64 = 8;

/// The pause after a request that was denied or has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The sweeps without an append after which headroom is released, as that of a closed segment.
pub(super) const IDLE_SWEEPS_MAX: u32 = 10;

/// The preallocated space of one file. The locks are taken in the order of the fields.
#[derive(Debug)]
pub(super) struct Allocation {
    descriptor: Arc<Descriptor>,
    preallocator: Arc<Preallocator>,
    /// Held while space is allocated or released.
    resizing: Mutex<()>,
    /// Keeps a release from truncating an append through the page cache.
    appending: Mutex<()>,
    /// Never held across a wait for the device.
    state: Mutex<State>,
}

/// The two kinds of headroom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Headroom {
    /// Invisible in the file's length. It saves each fsync an allocation.
    KeepSize,
    /// Zeros that count towards the file's length, for direct writes.
    Padding,
}

#[derive(Debug, Default)]
struct State {
    /// The end of the accepted bytes.
    len: u64,
    /// The end of the blocks that a recycled file has brought along. They do not count against the budget.
    recycled_end: u64,
    /// The end of the blocks that can be written directly.
    padded_end: u64,
    /// The end of the granted space, whose allocation may be under way.
    granted_end: u64,
    /// The size of the last grant; 0 if the preallocator does not know the file.
    granted: u64,
    /// Bytes that were appended since the last sync.
    unsynced: u64,
    /// The decaying maximum of that number at earlier syncs.
    unsynced_peak: u64,
    /// The bytes of the sync that began last.
    syncing: u64,
    request: Option<Headroom>,
    denied_at: Option<Instant>,
    /// Whether the budget has cut or denied the last request, which means that space is short.
    is_rationed: bool,
    idle_sweeps: u32,
}

impl Allocation {
    /// The allocation of a file of `len` bytes without headroom.
    pub fn new(descriptor: Arc<Descriptor>, preallocator: Arc<Preallocator>, len: u64) -> Arc<Self> {
        let state = Mutex::new(State { len, ..State::default() });
        Arc::new(Self { descriptor, preallocator, resizing: Mutex::default(), appending: Mutex::default(), state })
    }

    /// Appends through the page cache to a file of `len` bytes, and returns the new length.
    pub fn append(&self, len: u64, parts: &[&[u8]]) -> io::Result<u64> {
        let _appending = lock(&self.appending);
        let file = self.descriptor.file_to_write()?;
        let bytes: u64 = parts.iter().map(|part| part.len() as u64).sum();

        // Beyond the allocated blocks, XFS reserves up to the file's length again, and keeps that for minutes. It would
        // take the space that is left for offset commits and markers. A failure here shows again in the write.
        if lock(&self.state).outgrows_ration(len + bytes) {
            let _ = highwater_os::reserve(&file, len..len + bytes);
        }

        let end = write_all_at(&file, len, parts)?;
        self.grow(&mut lock(&self.state), end);
        Ok(end)
    }

    /// Takes the space for a direct append that ends at `end`, if it is allocated. The first of a series needs a
    /// margin, because a return to the page cache has to wait for a write in flight.
    pub fn admit_direct(&self, end: u64, is_first: bool) -> bool {
        let mut state = lock(&self.state);
        let margin = if is_first && end > state.recycled_end { DEMANDS_TO_BEGIN * state.demand() } else { 0 };
        let fits = end + margin <= state.padded_end;
        if fits {
            self.grow(&mut state, end);
        }
        fits
    }

    /// Asks for more headroom if half of it is used.
    pub fn maybe_request(self: &Arc<Self>, kind: Headroom) {
        let mut state = lock(&self.state);
        if state.request.is_some() || !state.is_low(kind) {
            return;
        }
        if state.denied_at.is_some_and(|at| at.elapsed() < RETRY_PAUSE) {
            return;
        }
        match self.preallocator.submit(Arc::downgrade(self)) {
            true => state.request = Some(kind),
            false => state.denied_at = Some(Instant::now()),
        }
    }

    /// Notes that a sync begins.
    pub fn note_sync(&self) {
        let mut state = lock(&self.state);
        state.unsynced_peak = state.unsynced.max(state.unsynced_peak - state.unsynced_peak / 8);
        state.syncing = std::mem::take(&mut state.unsynced);
    }

    /// The appended bytes that an fsync may have to write: those of the current sync, and all later ones.
    pub fn dirty_range(&self) -> Range<u64> {
        let state = lock(&self.state);
        state.len.saturating_sub(state.syncing + state.unsynced)..state.len
    }

    /// Whether the padding is likely to outlast a sync.
    pub fn meets_demand(&self) -> bool {
        let state = lock(&self.state);
        state.len + state.demand() <= state.padded_end
    }

    /// Notes a sweep of the preallocator. Returns whether the file has stopped growing.
    pub fn note_sweep(&self) -> bool {
        let mut state = lock(&self.state);
        state.idle_sweeps += 1;
        state.idle_sweeps >= IDLE_SWEEPS_MAX
    }

    /// Whether the file has headroom, or is about to get some.
    pub fn has_headroom(&self) -> bool {
        let state = lock(&self.state);
        state.request.is_some() || state.unused() > 0
    }

    /// Forgets the headroom of a file that the caller is about to truncate to `len`. Waits for an allocation that is
    /// under way.
    pub fn reset(&self, len: u64) {
        let _resizing = lock(&self.resizing);
        let mut state = lock(&self.state);
        self.end_grant(&mut state);
        let State { unsynced, syncing, is_rationed, .. } = *state;
        *state = State { len, unsynced, syncing, is_rationed, ..State::default() };
    }

    /// Empties a file whose `stored_len` bytes stay allocated.
    pub fn recycle(&self, stored_len: u64) {
        self.reset(0);
        let mut state = lock(&self.state);
        state.unsynced = 0;
        state.recycled_end = block_start(stored_len);
        state.padded_end = state.recycled_end;
    }

    /// Carries out the request, unless it was withdrawn.
    pub fn extend(self: &Arc<Self>) {
        let budget = self.preallocator.budget();
        let _resizing = lock(&self.resizing);
        let Some(kind) = lock(&self.state).request else { return };
        let allocated = self.allocate(kind, budget);
        if allocated.is_err() {
            // The file system may have allocated a part.
            let _ = self.truncate_headroom();
        }

        let mut state = lock(&self.state);
        state.request = None;
        state.denied_at = (!matches!(allocated, Ok(true))).then(Instant::now);
    }

    /// Withdraws the request and frees the headroom. On failure, the space is freed with the file.
    pub fn release(&self) {
        let _resizing = lock(&self.resizing);
        lock(&self.state).request = None;
        let _ = self.truncate_headroom();
    }

    /// Waits until the request is carried out.
    #[cfg(test)]
    pub fn await_request(&self) {
        while lock(&self.state).request.is_some() {
            std::thread::yield_now();
        }
    }

    /// Returns false if the budget has too little left.
    fn allocate(self: &Arc<Self>, kind: Headroom, budget: u64) -> io::Result<bool> {
        let mut state = lock(&self.state);
        let wanted = state.wanted(kind);
        let granted = self.preallocator.grant(self, state.unused(), wanted.clone(), budget);
        state.is_rationed = granted.is_none_or(|granted| granted < *wanted.end());
        let Some(granted) = granted else { return Ok(false) };

        let start = block_start(state.len).max(state.padded_end);
        state.granted = granted;
        state.granted_end = state.used_end() + granted;
        let end = state.granted_end.next_multiple_of(BLOCK as u64);
        drop(state);

        let allocate = match kind {
            Headroom::KeepSize => highwater_os::reserve,
            Headroom::Padding => highwater_os::allocate,
        };
        if start < end {
            allocate(&*self.descriptor.file()?, start..end)?;
        }
        if kind == Headroom::Padding {
            lock(&self.state).padded_end = end;
        }
        Ok(true)
    }

    /// The truncation needs no sync: a crash may only bring the headroom back.
    fn truncate_headroom(&self) -> io::Result<()> {
        let _appending = lock(&self.appending);
        let mut state = lock(&self.state);
        let unused = state.unused();
        let kept = state.used_end().next_multiple_of(BLOCK as u64);
        state.padded_end = state.padded_end.min(kept);
        self.end_grant(&mut state);
        drop(state);

        if unused == 0 {
            return Ok(());
        }
        let file = self.descriptor.file()?;
        file.set_len(file.metadata()?.len().min(kept))
    }

    fn grow(&self, state: &mut State, end: u64) {
        let unused = state.unused();
        state.unsynced += end.saturating_sub(state.len);
        state.len = state.len.max(end);
        state.idle_sweeps = 0;
        if unused > 0 {
            self.preallocator.refund(unused - state.unused());
        }
    }

    fn end_grant(&self, state: &mut State) {
        if std::mem::take(&mut state.granted) > 0 {
            self.preallocator.refund(state.unused());
            self.preallocator.forget(self);
            state.granted_end = 0;
        }
    }
}

impl Drop for Allocation {
    fn drop(&mut self) {
        self.end_grant(&mut lock(&self.state));
    }
}

impl State {
    fn used_end(&self) -> u64 {
        self.len.max(self.recycled_end)
    }

    /// The bytes that count against the budget.
    fn unused(&self) -> u64 {
        self.granted_end.saturating_sub(self.used_end())
    }

    /// Whether an append that ends at `end` needs more blocks than a short budget has granted.
    fn outgrows_ration(&self, end: u64) -> bool {
        self.is_rationed && end > self.granted_end.max(self.recycled_end)
    }

    fn demand(&self) -> u64 {
        self.unsynced.max(self.unsynced_peak).min(DEMAND_BYTES_MAX)
    }

    fn is_low(&self, kind: Headroom) -> bool {
        match kind {
            Headroom::KeepSize => self.len >= KEEP_SIZE_FROM_BYTES && self.unused() <= self.granted / 2,
            Headroom::Padding => {
                let full = if self.granted > 0 { self.granted } else { *self.wanted(kind).end() };
                self.padded_end <= self.len + (full / 2).max(DEMANDS_TO_BEGIN * self.demand())
            }
        }
    }

    fn wanted(&self, kind: Headroom) -> RangeInclusive<u64> {
        let (least, most) = match kind {
            Headroom::KeepSize => (0, (self.len / 4).min(KEEP_SIZE_BYTES_MAX)),
            Headroom::Padding => {
                let by_length = (self.len / 2).min(PADDING_BYTES_MAX);
                let most = by_length.max(DEMANDS_MAX * self.demand());
                let excess = if most >= ALIGNED_FROM_BYTES { (self.used_end() + most) % FOLIO_BYTES } else { 0 };
                (DEMANDS_MIN * self.demand(), most - excess)
            }
        };
        least.max(HEADROOM_BYTES_MIN)..=most.max(HEADROOM_BYTES_MIN)
    }
}
