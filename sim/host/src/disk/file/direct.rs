//! Direct I/O on a simulated file: padding, old contents, and writes that a killed process had not submitted yet.
//!
//! A direct append overwrites a part of a preallocated file, so a power loss tears it like any other overwrite.
//! The old contents of a recycled file are the worst that clients could have written: where a batch is appended, there
//! already is a valid one with the same offset and leader epoch. Another one follows the last synced batch.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use super::{Content, FileImage, FileOp, SECTOR};
use crate::rng::Stream;

/// Zeros that are allocated ahead of the appends.
const AHEAD: usize = 3 * SECTOR;

/// The fields of a batch that its checksum does not cover.
const OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
const EPOCH: Range<usize> = 12..16;

/// The distance from a batch's first offset to its last.
const LAST_OFFSET_DELTA: Range<usize> = 23..27;

/// Where the checksum of a batch ends.
const CHECKSUM_END: usize = 21;

/// What only the running process knows about a file.
#[derive(Clone, Debug, Default)]
pub(super) struct Direct {
    /// The file's length without its padding, if it has any.
    pub len: Option<usize>,
    /// The operations from this one on may not have left the process.
    staged_from: Option<u64>,
    /// The first batch of the old contents, if the file was recycled.
    stale_batch: Option<Vec<u8>>,
    /// Where the last copy of it ends.
    forged_until: usize,
    /// Where the last appended batch begins.
    last_batch_at: Option<usize>,
    /// Where the copies are recorded.
    forged: Option<ForgedBatches>,
}

/// The batches that were forged in the files of one disk, each identified by its bytes up to the end of its checksum.
#[derive(Clone, Debug, Default)]
pub(in crate::disk) struct ForgedBatches(Arc<Mutex<BTreeSet<[u8; CHECKSUM_END]>>>);

impl ForgedBatches {
    pub(in crate::disk) fn contains(&self, batch: &[u8]) -> bool {
        batch.first_chunk::<CHECKSUM_END>().is_some_and(|head| self.lock().contains(head))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<[u8; CHECKSUM_END]>> {
        self.0.lock().expect("no thread panics while it holds the set")
    }
}

impl FileImage {
    pub(in crate::disk) fn append_direct(&mut self, seq: u64, bytes: &[u8]) {
        let at = self.len() as usize;
        let (end, stored) = (at + bytes.len(), self.stored_len() as usize);
        self.forge(at, bytes);
        if stored < end {
            self.extend(seq, &[&vec![0; end.next_multiple_of(SECTOR) + AHEAD - stored]]);
        }
        self.overwrite_direct(seq, at as u64, bytes);
        self.direct.len = Some(end);
        self.direct.last_batch_at = Some(at);
    }

    /// Whether it was recycled, and not trimmed or truncated since.
    pub(in crate::disk) fn has_old_contents(&self) -> bool {
        self.direct.stale_batch.is_some()
    }

    /// Whether it was written past the page cache, and may not be in memory.
    pub(in crate::disk) fn may_be_cold(&self) -> bool {
        self.direct.staged_from.is_some()
    }

    pub(in crate::disk) fn overwrite_direct(&mut self, seq: u64, pos: u64, bytes: &[u8]) {
        self.direct.staged_from.get_or_insert(seq);
        self.overwrite(seq, pos, bytes);
    }

    /// Appends through the page cache, after handing over what is staged.
    pub(in crate::disk) fn append(&mut self, seq: u64, parts: &[&[u8]]) {
        if self.direct.stale_batch.is_some() {
            self.trim(seq);
        }
        match self.direct.len {
            Some(_) => self.append_direct(seq, &parts.concat()),
            None => self.extend(seq, parts),
        }
        self.direct.staged_from = None;
    }

    pub(in crate::disk) fn trim(&mut self, seq: u64) {
        let Some(at) = self.direct.len else { return };
        let cut = self.content.lock().bytes.split_off(at);
        self.unsynced.push_back((seq, FileOp::Truncate { at, cut }));
        self.direct = Direct { staged_from: self.direct.staged_from.or(Some(seq)), ..Direct::default() };
    }

    pub(in crate::disk) fn truncate_lazily(&mut self, seq: u64, len: u64) {
        self.truncate(seq, len);
        self.direct.staged_from = Some(seq);
    }

    pub(in crate::disk) fn recycle(&mut self, forged: ForgedBatches) -> bool {
        if Arc::strong_count(&self.content) > 1 {
            return false;
        }
        let mut state = self.content.lock();
        state.flipped.clear();
        let length = state.bytes.get(LENGTH).and_then(|field| field.try_into().ok()).map_or(0, u32::from_be_bytes);
        let first = state.bytes.get(..LENGTH.end + length as usize).unwrap_or_default();
        self.direct =
            Direct { len: Some(0), stale_batch: Some(first.to_vec()), forged: Some(forged), ..Direct::default() };
        true
    }

    /// The process ends: its last staged operations are undone, one of them in part, and the padding shows.
    pub(in crate::disk) fn lose_staged(&mut self, rng: &mut Stream) {
        let Some(from) = std::mem::take(&mut self.direct).staged_from else { return };
        let staged = self.unsynced.iter().filter(|(seq, _)| *seq >= from).count();
        let kept = rng.index(staged + 1);
        // Responses that are already on the network keep their bytes.
        let sent = self.content.lock().bytes.clone();
        self.content = Content::new(self.content.inode, sent, self.flipped());
        let bytes = &mut self.content.lock().bytes;
        for (_, op) in self.unsynced.drain(self.unsynced.len() - (staged - kept)..).rev() {
            match op {
                FileOp::Append { at, .. } => bytes.truncate(at),
                FileOp::Truncate { cut, .. } => bytes.extend(cut),
                FileOp::Overwrite { at, old } => bytes[at..][..old.len()].copy_from_slice(&old),
            }
        }
        if let Some((_, FileOp::Overwrite { at, old })) = self.unsynced.back().filter(|_| kept > 0 && rng.chance(300)) {
            let written = rng.index(old.len() + 1);
            bytes[*at..][written..old.len()].copy_from_slice(&old[written..]);
        }
    }

    /// Puts a stale batch that continues the log after the end of a recycled file, once all appends are durable.
    pub(super) fn forge_continuation(&mut self) {
        let is_due = self.has_old_contents() && !self.is_dirty();
        let Some(at) = self.direct.last_batch_at.filter(|_| is_due) else { return };
        let mut header = [0; LAST_OFFSET_DELTA.end];
        self.read_at(at as u64, &mut header, true);

        let base = u64::from_be_bytes(header[OFFSET].try_into().expect("an offset has eight bytes"));
        let delta = u32::from_be_bytes(header[LAST_OFFSET_DELTA].try_into().expect("a delta has four bytes"));
        header[OFFSET].copy_from_slice(&base.wrapping_add(u64::from(delta) + 1).to_be_bytes());

        // Earlier forgeries are durably overwritten, and the next append may replace this one for its own epoch.
        self.direct.forged_until = 0;
        self.forge(self.len() as usize, &header);
        self.direct.forged_until = 0;
    }

    /// Puts a stale batch where `batch` is about to be written, as if it had always been there.
    fn forge(&mut self, at: usize, batch: &[u8]) {
        let is_due = |stale: &&Vec<u8>| at >= self.direct.forged_until && stale.len().min(batch.len()) >= EPOCH.end;
        let Some(stale) = self.direct.stale_batch.as_ref().filter(is_due) else { return };
        let bytes = &mut self.content.lock().bytes;
        let Some(place) = bytes.get_mut(at..at + stale.len()) else { return };
        place.copy_from_slice(stale);
        [OFFSET, EPOCH].into_iter().for_each(|field| place[field.clone()].copy_from_slice(&batch[field]));
        self.direct.forged_until = at + stale.len();
        if let Some(forged) = &self.direct.forged {
            forged.lock().extend(place.first_chunk::<CHECKSUM_END>());
        }
    }
}
