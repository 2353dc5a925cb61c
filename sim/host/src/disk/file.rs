//! One file: the bytes that the process sees, and those that would survive a power loss.
//!
//! Only the live bytes are stored whole. Unsynced changes are a list of operations that can be undone: an append is a
//! length, and a truncation or an overwrite keeps the bytes that it replaced. The durable image is built only when
//! power is lost.
//!
//! Invariant: undoing every unsynced operation, newest first, gives the durable bytes, except where a sync has failed
//! (`unwritten`).
//!
//! Bit flips are stored beside the bytes: a process that reads the file sees them, the oracle sees what was written.

mod direct;
mod shared_bytes;
mod unwritten;

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use highwater_storage::disk::{FileBytes, Pin};

use self::direct::Direct;
pub(super) use self::direct::ForgedBatches;
use self::shared_bytes::SharedBytes;
use self::unwritten::Unwritten;
use super::InodeId;
use crate::rng::Stream;

/// The disk's unit of writing: a sector survives as a whole, unless it tears.
const SECTOR: usize = 512;

/// A file's bytes, shared with the pins that were given out.
#[derive(Debug)]
pub struct Content {
    pub(super) inode: InodeId,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    bytes: SharedBytes,
    flipped: Flipped,
    /// The operation that gave the file other bytes because these were pinned.
    retired_by: Option<u64>,
}

/// The flipped bits of a file, by position.
pub(super) type Flipped = BTreeMap<usize, u8>;

impl State {
    /// Fills `out` from `start` on.
    fn read(&self, start: usize, out: &mut [u8]) {
        let end = start + out.len();
        out.copy_from_slice(&self.bytes[start..end]);
        self.flipped.range(start..end).for_each(|(at, bits)| out[at - start] ^= bits);
    }
}

impl Content {
    fn new(inode: InodeId, bytes: SharedBytes, flipped: Flipped) -> Arc<Self> {
        Arc::new(Self { inode, state: Mutex::new(State { bytes, flipped, retired_by: None }) })
    }

    /// Whether a reader of these bytes gets others than were written.
    pub fn is_flipped_within(&self, pos: u64, len: u64) -> bool {
        let start = pos as usize;
        self.lock().flipped.range(start..start + len as usize).next().is_some()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds a file's bytes")
    }

    /// The last operation that a sync through this pin can cover, if the file went on without it.
    pub(super) fn retired_by(&self) -> Option<u64> {
        self.lock().retired_by
    }
}

/// A file's bytes as written, without bit flips.
#[derive(Debug)]
pub(super) struct AsWritten(pub Pin);

impl FileBytes for AsWritten {
    fn read_exact_at(&self, pos: u64, out: &mut [u8]) -> io::Result<()> {
        let content = self.0.as_any().downcast_ref::<Content>().expect("every slice is of a simulated file");
        out.copy_from_slice(&content.lock().bytes[pos as usize..][..out.len()]);
        Ok(())
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

impl FileBytes for Content {
    fn read_exact_at(&self, pos: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.lock();
        let start = usize::try_from(pos).map_err(|_| io::ErrorKind::UnexpectedEof)?;
        let end = start.checked_add(out.len()).filter(|end| *end <= state.bytes.len());
        end.ok_or(io::ErrorKind::UnexpectedEof)?;
        state.read(start, out);
        Ok(())
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

/// A change to a file since its last sync.
#[derive(Clone, Debug)]
enum FileOp {
    /// The file grew by `len` bytes from `at` on.
    Append { at: usize, len: usize },
    /// The file lost its tail from `at` on.
    Truncate { at: usize, cut: Vec<u8> },
    /// Bytes from `at` on were others.
    Overwrite { at: usize, old: Vec<u8> },
}

/// A file and its unsynced operations.
#[derive(Debug)]
pub(super) struct FileImage {
    content: Arc<Content>,
    unsynced: VecDeque<(u64, FileOp)>,
    unwritten: Unwritten,
    direct: Direct,
    /// Whether it has a name. Unlinked bytes use no space.
    pub(super) linked: bool,
}

impl FileImage {
    /// A file whose bytes are durable as soon as its name is.
    pub(super) fn new(inode: InodeId, bytes: Vec<u8>) -> Self {
        Self::rotten(inode, bytes.into(), Flipped::new())
    }

    /// The same, with bits that flipped long ago.
    fn rotten(inode: InodeId, bytes: SharedBytes, mut flipped: Flipped) -> Self {
        flipped.split_off(&bytes.len());
        let content = Content::new(inode, bytes, flipped);
        Self {
            content,
            unsynced: VecDeque::new(),
            unwritten: Unwritten::default(),
            direct: Direct::default(),
            linked: true,
        }
    }

    /// The file after a power loss. `on_medium` returns its bytes, unless all of them are durable.
    pub(super) fn survivor(&self, on_medium: impl FnOnce(&Self) -> Vec<u8>) -> Self {
        let bytes = if self.differs_from_medium() { on_medium(self).into() } else { self.content.lock().bytes.clone() };
        Self::rotten(self.content.inode, bytes, self.flipped())
    }

    /// An independent copy, with the same unsynced operations.
    pub(super) fn fork(&self) -> Self {
        let bytes = self.content.lock().bytes.clone();
        Self {
            content: Content::new(self.content.inode, bytes, self.flipped()),
            unsynced: self.unsynced.clone(),
            unwritten: self.unwritten.clone(),
            direct: self.direct.clone(),
            linked: self.linked,
        }
    }

    /// A bit is another one from now on.
    pub(super) fn flip(&mut self, at: u64, bit: u8) {
        let mut state = self.content.lock();
        assert!((at as usize) < state.bytes.len(), "only existing bytes can be corrupted");
        *state.flipped.entry(at as usize).or_default() ^= 1 << bit;
    }

    pub(super) fn flipped(&self) -> Flipped {
        self.content.lock().flipped.clone()
    }

    /// The bytes that survive any power loss.
    pub(super) fn durable(&self) -> Vec<u8> {
        self.unwritten.on_medium(self.past(self.content.lock().bytes.to_vec()).state(0).to_vec())
    }

    /// Whether it has changes that no sync has covered.
    pub(super) fn is_dirty(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// Whether it has such changes, or some that a failed sync has dropped.
    pub(super) fn differs_from_medium(&self) -> bool {
        self.is_dirty() || !self.unwritten.is_empty()
    }

    /// The bytes that a sync up to an operation has to write.
    pub(super) fn bytes_to_write(&self, upto: u64) -> u64 {
        let covered = self.unsynced.iter().take_while(|(seq, _)| *seq <= upto);
        let lengths = covered.map(|(_, op)| match op {
            FileOp::Append { len, .. } => *len,
            FileOp::Overwrite { old, .. } => old.len(),
            FileOp::Truncate { .. } => 0,
        });
        lengths.sum::<usize>() as u64
    }

    pub(super) fn content(&self) -> &Arc<Content> {
        &self.content
    }

    pub(super) fn len(&self) -> u64 {
        self.direct.len.map_or_else(|| self.stored_len(), |len| len as u64)
    }

    /// The length with the padding.
    pub(super) fn stored_len(&self) -> u64 {
        self.content.lock().bytes.len() as u64
    }

    pub(super) fn unsynced_bytes(&self) -> u64 {
        self.unsynced.iter().map(|(_, op)| if let FileOp::Append { len, .. } = op { *len as u64 } else { 0 }).sum()
    }

    fn extend(&mut self, seq: u64, parts: &[&[u8]]) {
        let mut state = self.content.lock();
        let before = state.bytes.len();
        parts.iter().for_each(|part| state.bytes.extend_from_slice(part));
        let len = state.bytes.len();
        drop(state);
        self.unsynced.push_back((seq, FileOp::Append { at: before, len: len - before }));
    }

    /// Writes over bytes that are there, also over those that have flipped.
    pub(super) fn overwrite(&mut self, seq: u64, pos: u64, bytes: &[u8]) {
        let (at, mut state) = (pos as usize, self.content.lock());
        let place = at..at + bytes.len();
        let old = state.bytes[place.clone()].to_vec();
        state.bytes[place.clone()].copy_from_slice(bytes);
        state.flipped.retain(|at, _| !place.contains(at));
        drop(state);
        self.unsynced.push_back((seq, FileOp::Overwrite { at, old }));
    }

    /// Reads the bytes as a process sees them, or as they were written.
    pub(super) fn read_at(&self, pos: u64, out: &mut [u8], as_written: bool) -> usize {
        let state = self.content.lock();
        let end = self.direct.len.unwrap_or(state.bytes.len());
        let start = usize::try_from(pos).unwrap_or(usize::MAX).min(end);
        let len = out.len().min(end - start);
        match as_written {
            true => out[..len].copy_from_slice(&state.bytes[start..start + len]),
            false => state.read(start, &mut out[..len]),
        }
        len
    }

    /// Truncates the file. If it is pinned, the file continues with a copy of its bytes.
    pub(super) fn truncate(&mut self, seq: u64, len: u64) {
        let len = usize::try_from(len).expect("a length in memory fits");
        self.direct = Direct::default();
        let mut state = self.content.lock();
        assert!(len <= state.bytes.len(), "truncation to {len} would extend a file of {}", state.bytes.len());
        let mut flipped = state.flipped.clone();
        flipped.split_off(&len);
        let cut = if Arc::strong_count(&self.content) == 1 {
            state.flipped = flipped;
            state.bytes.split_off(len)
        } else {
            state.retired_by = Some(seq);
            let (kept, cut) = state.bytes.split_at(len);
            let (kept, cut) = (kept.to_vec(), cut.to_vec());
            drop(state);
            self.content = Content::new(self.content.inode, kept.into(), flipped);
            return self.unsynced.push_back((seq, FileOp::Truncate { at: len, cut }));
        };
        drop(state);
        self.unsynced.push_back((seq, FileOp::Truncate { at: len, cut }));
    }

    /// Marks all changes up to an operation as durable.
    pub(super) fn make_durable(&mut self, upto: u64) {
        while let Some((_, op)) = self.unsynced.pop_front_if(|(seq, _)| *seq <= upto) {
            match op {
                FileOp::Append { at, len } => self.unwritten.written(at..at + len),
                FileOp::Overwrite { at, old } => self.unwritten.written(at..at + old.len()),
                FileOp::Truncate { at, .. } => self.unwritten.truncated(at),
            }
        }
        self.forge_continuation();
    }

    /// Marks one overwrite as durable, whose bytes no other unsynced operation touches.
    pub(super) fn make_overwrite_durable(&mut self, seq: u64) {
        let index = self.unsynced.iter().position(|(unsynced, _)| *unsynced == seq);
        if let Some((_, FileOp::Overwrite { at, old })) = index.and_then(|index| self.unsynced.remove(index)) {
            self.unwritten.written(at..at + old.len());
        }
    }

    /// A sync of all changes up to an operation fails. They no longer count as unsynced all the same.
    pub(super) fn fail_sync(&mut self, upto: u64, rng: &mut Stream) {
        let medium = self.durable();
        while self.unsynced.pop_front_if(|(seq, _)| *seq <= upto).is_some() {}
        let past = self.past(self.content.lock().bytes.to_vec());
        self.unwritten.truncated(past.state(0).len());
        self.unwritten.add(&medium, past.state(0), rng);
    }

    /// The file as it is found after power was lost.
    pub(super) fn after_power_loss(&self, rng: &mut Stream) -> Vec<u8> {
        let live = self.content.lock().bytes.to_vec();
        if self.unsynced.is_empty() {
            return self.unwritten.on_medium(live);
        }
        let past = self.past(live);
        self.unwritten.on_medium(match rng.below(8) {
            0 => past.state(0).to_vec(),
            1 => past.state(past.states.len() - 1).to_vec(),
            2..=4 => past.torn_prefix(rng),
            _ => past.scattered(rng),
        })
    }

    /// Undoes the unsynced operations.
    fn past(&self, live: Vec<u8>) -> Past {
        let mut len = live.len();
        let mut past = Past { layers: vec![live], states: vec![(0, len)], overwritten_from: len };
        for (_, op) in self.unsynced.iter().rev() {
            match op {
                FileOp::Append { len: added, .. } => len -= added,
                FileOp::Truncate { cut, .. } => {
                    let layer = [&past.layers[past.layers.len() - 1][..len], cut].concat();
                    len = layer.len();
                    past.layers.push(layer);
                }
                FileOp::Overwrite { at, old } => {
                    let mut layer = past.layers[past.layers.len() - 1][..len].to_vec();
                    layer[*at..][..old.len()].copy_from_slice(old);
                    past.layers.push(layer);
                    past.overwritten_from = past.overwritten_from.min(*at);
                }
            }
            past.states.push((past.layers.len() - 1, len));
        }
        past.states.reverse();
        past
    }
}

/// The durable bytes, then the bytes after each unsynced operation. Each is a prefix of a layer, since only a
/// truncation or an overwrite changes existing bytes.
struct Past {
    layers: Vec<Vec<u8>>,
    states: Vec<(usize, usize)>,
    /// No byte before this was written over.
    overwritten_from: usize,
}

impl Past {
    fn state(&self, index: usize) -> &[u8] {
        let (layer, len) = self.states[index];
        &self.layers[layer][..len]
    }

    fn any(&self, rng: &mut Stream) -> &[u8] {
        self.state(rng.index(self.states.len()))
    }

    /// Some operations survived in order, and a part of the next.
    fn torn_prefix(&self, rng: &mut Stream) -> Vec<u8> {
        let whole = rng.index(self.states.len() - 1);
        let (old, new) = (self.state(whole), self.state(whole + 1));
        if new.len() <= old.len() {
            let changed: Vec<_> = (0..new.len()).filter(|at| new[*at] != old[*at]).collect();
            let tear = if changed.is_empty() { 0 } else { *rng.pick(&changed) };
            return [&new[..tear], &old[tear..]].concat();
        }
        new[..rng.between(old.len() as u64, new.len() as u64) as usize].to_vec()
    }

    /// Each sector that was written is found in any of its states, or torn between two of them, whatever the others
    /// are.
    fn scattered(&self, rng: &mut Stream) -> Vec<u8> {
        let lens = || self.states.iter().map(|(_, len)| *len);
        let (shortest, longest) = (lens().min().unwrap_or(0), lens().max().unwrap_or(0));
        let len = match rng.chance(600) {
            true => self.any(rng).len(),
            false => rng.between(shortest as u64, longest as u64) as usize,
        };
        let lost_per_mille = *rng.pick(&[50, 300, 700]);
        let common = shortest.min(self.overwritten_from);
        let mut image = self.state(0)[..len.min(common / SECTOR * SECTOR)].to_vec();
        while image.len() < len {
            let sector = image.len()..len.min(image.len() + SECTOR);
            let new = if rng.chance(lost_per_mille) { self.any(rng) } else { self.state(self.states.len() - 1) };
            let old = if rng.chance(100) { self.any(rng) } else { new };
            let tear = sector.start + rng.index(sector.len());
            image.extend(sector.map(|at| *if at < tear { new } else { old }.get(at).unwrap_or(&0)));
        }
        image
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Concern;

    fn file() -> FileImage {
        FileImage::new(InodeId(1), Vec::new())
    }

    fn losses(file: &FileImage) -> Vec<Vec<u8>> {
        let mut rng = Stream::new(1, Concern::Disk, 0);
        (0..500).map(|_| file.after_power_loss(&mut rng)).collect()
    }

    #[test]
    fn synced_bytes_survive_every_loss_of_power() {
        let mut file = file();
        file.append(1, &[&[7; 700]]);
        file.make_durable(1);
        file.append(2, &[&[8; 5000]]);
        assert!(losses(&file).iter().all(|image| image.len() >= 700 && image[..700] == [7; 700]));
    }

    #[test]
    fn unsynced_bytes_survive_vanish_and_tear() {
        let mut file = file();
        file.append(1, &[&[8; 5000]]);
        let images = losses(&file);
        assert!(images.iter().any(Vec::is_empty), "all may vanish");
        assert!(images.contains(&vec![8; 5000]), "all may survive");
        let hole = |image: &Vec<u8>| image.windows(2).any(|pair| pair == [0, 8]);
        assert!(images.iter().any(hole), "a later sector may survive an earlier one");
        let torn = |image: &Vec<u8>| !image.len().is_multiple_of(SECTOR) && image.len() < 5000;
        assert!(images.iter().any(torn), "a sector may tear");
    }

    #[test]
    fn an_unsynced_truncation_may_be_undone() {
        let mut file = file();
        file.append(1, &[&[1; 100]]);
        file.make_durable(1);
        file.truncate(2, 40);
        file.append(3, &[&[2; 60]]);
        let images = losses(&file);
        assert!(images.contains(&vec![1; 100]), "the truncation is undone");
        assert!(images.contains(&[[1; 40].as_slice(), &[2; 60]].concat()), "everything survives");
        assert!(images.iter().all(|image| image.len() >= 40 && image[..40] == [1; 40]));
    }

    #[test]
    fn a_flipped_bit_is_read_until_it_is_cut_off_and_is_not_what_was_written() {
        let mut file = file();
        file.append(1, &[b"abcdef"]);
        file.make_durable(1);
        file.flip(4, 0);
        let read = |file: &FileImage, as_written| {
            let mut out = [0; 6];
            let len = file.read_at(0, &mut out, as_written);
            String::from_utf8(out[..len].to_vec()).unwrap()
        };
        assert_eq!((read(&file, false), read(&file, true)), ("abcddf".to_owned(), "abcdef".to_owned()));
        assert!(file.content().is_flipped_within(3, 2) && !file.content().is_flipped_within(5, 1));
        file.truncate(2, 4);
        file.append(3, &[b"ef"]);
        assert_eq!(read(&file, false), "abcdef");
    }

    #[test]
    fn pinned_bytes_outlive_a_truncation() {
        let mut file = file();
        file.append(1, &[b"abcdef"]);
        let pin = file.content().clone();
        file.truncate(2, 2);
        file.append(3, &[b"XY"]);
        let mut out = [0; 6];
        pin.read_exact_at(0, &mut out).unwrap();
        assert_eq!((&out, file.len()), (b"abcdef", 4));
        assert_eq!(pin.retired_by(), Some(2), "a sync through the old pin covers nothing later");
    }
}
