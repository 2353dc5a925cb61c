//! Where a shard's rounds go, and which of them are still needed.
//!
//! ```text
//!   | 7 | 8 |      free      | 4 |  5  | 6 |    |
//!           ^ head           ^ tail         ^ passed over: round 7 did not fit
//! ```
//!
//! Invariants, asserted by [`Ring::check`]:
//! * The head is never more than the ring's size ahead of the tail.
//! * Unless a round is under way that moves the tail, one block is free: for the round that will move it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_base::ids::PartitionId;
use highwater_base::limits::WRITE_AHEAD_ROUND_BYTES_MAX;

use super::BLOCK_BYTES;
use super::format::Draft;
use crate::disk::Overwrite;
use crate::disk::{Disk, LogPath};
use crate::log::Tail;

/// A shard's file of rounds, filled and durable.
#[derive(Debug)]
pub struct Ring {
    path: LogPath,
    salt: u64,
    size: u64,
    /// Of the next round.
    head: Place,
    /// Of the oldest round that is needed, as the newest durable one says.
    tail: Place,
    /// The same, as the next round will say.
    needed_from: Place,
    held: BTreeMap<PartitionId, Held>,
    /// The logs that the next round releases, or the one that is being written.
    releasing: BTreeSet<PartitionId>,
    in_flight: Option<InFlight>,
}

/// A round's number, and how many bytes lie before it, those of earlier laps included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    number: u64,
    address: u64,
}

#[derive(Debug)]
struct Held {
    directory: LogPath,
    /// The newest round with bytes of the log.
    last_write: u64,
}

/// The round that is being written.
#[derive(Debug)]
struct InFlight {
    needed_from: Place,
    released: Vec<PartitionId>,
    tails: Vec<(PartitionId, Tail)>,
}

impl Ring {
    pub(super) fn new(path: LogPath, salt: u64, size: u64) -> Self {
        let (held, releasing, start) = (BTreeMap::new(), BTreeSet::new(), Place::default());
        Self { path, salt, size, head: start, tail: start, needed_from: start, held, releasing, in_flight: None }
    }

    /// Its file.
    pub fn path(&self) -> &LogPath {
        &self.path
    }

    /// Whether a start could put back bytes of this log.
    pub fn holds(&self, id: PartitionId) -> bool {
        self.held.contains_key(&id)
    }

    /// Whether a log is to be released, and that is not durable yet.
    pub fn is_releasing(&self, id: PartitionId) -> bool {
        self.releasing.contains(&id)
    }

    /// The logs that are held.
    pub fn held(&self) -> impl Iterator<Item = PartitionId> {
        self.held.keys().copied()
    }

    /// Whether a round is being written.
    pub fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether the next round has something to say even without bytes of logs, and room for that.
    pub fn has_news(&self) -> bool {
        self.needed_from != self.tail || !self.releasing.is_empty() && self.free_bytes() > 0
    }

    /// Whether half of it is needed.
    pub fn is_filling_up(&self) -> bool {
        self.head.address - self.needed_from.address >= self.size / 2
    }

    /// The place of the next round.
    pub fn head(&self) -> Place {
        self.head
    }

    /// The logs' own files hold everything that the rounds before this place do.
    pub fn free_before(&mut self, place: Place) {
        self.needed_from = place;
    }

    /// A log's own files hold everything that rounds do, or the log is gone for good.
    pub fn release(&mut self, id: PartitionId) {
        if self.holds(id) {
            self.releasing.insert(id);
        }
    }

    /// Begins a round with those of `tails` that fit, and leaves the others there. None if there is nothing to write.
    ///
    /// # Errors
    /// A segment cannot be read. The ring is as it was then.
    pub fn begin_round(
        &mut self,
        disk: &dyn Disk,
        tails: &mut Vec<(PartitionId, Tail)>,
    ) -> io::Result<Option<Overwrite>> {
        assert!(!self.is_writing(), "one round at a time");
        let mut draft = Draft::new(self.free_bytes().min(WRITE_AHEAD_ROUND_BYTES_MAX) as usize);
        let released: Vec<_> =
            self.releasing.iter().copied().filter(|id| draft.release(&self.held[id].directory)).collect();
        let mut taken = 0;
        for (_, tail) in tails.iter() {
            let Some(free_bytes) = draft.reserve(&tail.segment, tail.position, tail.len) else { break };
            if disk.read_at(tail.file, tail.position, free_bytes)? < free_bytes.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            taken += 1;
        }
        if draft.is_empty() && self.needed_from == self.tail {
            return Ok(None);
        }
        let mut write = InFlight { needed_from: self.needed_from, released, tails: tails.drain(..taken).collect() };
        self.note_entries(&mut write);
        let bytes = draft.finish(self.salt, self.head.number, self.needed_from.number);
        self.in_flight = Some(write);
        Ok(Some(Overwrite { path: self.path.clone(), position: self.advance(bytes.len() as u64), bytes }))
    }

    /// The round is durable. Returns what it holds.
    pub fn end_round(&mut self) -> Vec<(PartitionId, Tail)> {
        let InFlight { needed_from, released, tails } = self.in_flight.take().expect("a round ends after it began");
        released.iter().for_each(|id| drop(self.held.remove(id)));
        if std::mem::replace(&mut self.tail, needed_from) != needed_from {
            self.held.retain(|_, held| held.last_write >= needed_from.number);
        }
        self.releasing.retain(|id| self.held.contains_key(id));
        tails
    }

    /// Asserts the invariants in the module's head.
    pub fn check(&self) {
        let moves_tail = self.in_flight.as_ref().is_some_and(|write| write.needed_from != self.tail);
        let spare = if moves_tail { 0 } else { BLOCK_BYTES };
        assert!(self.head.address + spare <= self.tail.address + self.size, "no round that is needed is overwritten");
        assert!(self.releasing.iter().all(|id| self.holds(*id)), "only a log that is held is released");
    }

    /// Holds the logs whose bytes are in a round. One that has grown after all, because its cut was called off, stays held.
    fn note_entries(&mut self, write: &mut InFlight) {
        let last_write = self.head.number;
        for (id, tail) in &write.tails {
            let directory = || tail.segment.parent().expect("a segment lies in its log's directory");
            self.held.entry(*id).or_insert_with(|| Held { directory: directory(), last_write }).last_write = last_write;
            self.releasing.remove(id);
            write.released.retain(|released| released != id);
        }
    }

    /// How long the next round may be: it lies in one piece, before the file's end or from its start on.
    fn free_bytes(&self) -> u64 {
        let spare = if self.needed_from == self.tail { BLOCK_BYTES } else { 0 };
        let free = self.tail.address + self.size - self.head.address - spare;
        let before_end = self.size - self.head.address % self.size;
        free.min(before_end).max(free.saturating_sub(before_end))
    }

    /// Takes the room for a round. Returns where in the file it begins.
    fn advance(&mut self, len: u64) -> u64 {
        let len = len.next_multiple_of(BLOCK_BYTES);
        let fits = self.head.address % self.size + len <= self.size;
        let address = if fits { self.head.address } else { self.head.address.next_multiple_of(self.size) };
        self.head = Place { number: self.head.number + 1, address: address + len };
        address % self.size
    }
}
