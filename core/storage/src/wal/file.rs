//! A shard's circular WAL file: where the next write goes, and which writes are still needed.
//!
//! ```text
//!   | 7 | 8 |      free      | 4 |  5  | 6 |    |
//!           ^ head           ^ tail         ^ skipped: write 7 did not fit
//! ```
//!
//! Invariants, asserted by [`WalFile::check`]:
//! * The head is never more than the file's size ahead of the tail.
//! * One block stays free for the write that advances the tail, unless such a write is in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use highwater_base::ids::PartitionId;
use highwater_base::limits::WAL_WRITE_BYTES_MAX;
use highwater_base::planted::{self, Bug};

use super::format::Draft;
use super::names::WalName;
use super::{BLOCK_BYTES, WRITES_IN_FLIGHT_MAX};
use crate::disk::Overwrite;
use crate::disk::{Disk, LogPath};
use crate::log::Tail;

/// A shard's WAL, preallocated and durable.
#[derive(Debug)]
pub struct WalFile {
    name: WalName,
    path: LogPath,
    size: u64,
    has_marker: bool,
    /// The place of the next write.
    head: Place,
    /// The place of the oldest needed write, according to the newest durable one.
    tail: Place,
    /// The tail that the next write will record.
    needed_from: Place,
    /// The number after that of the newest write with bytes of a log.
    bytes_end: u64,
    held: BTreeMap<PartitionId, Held>,
    /// The logs whose release was requested, and that are still held.
    releasing: BTreeSet<PartitionId>,
    /// The logs that a durable write has released or left behind its tail, and the first write that confirms it. They
    /// are held until that is durable.
    unconfirmed: BTreeMap<PartitionId, u64>,
    /// The writes that do not count yet, the oldest first.
    in_flight: VecDeque<InFlight>,
}

/// A write's number and its logical position, which includes earlier laps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    number: u64,
    address: u64,
}

#[derive(Debug)]
struct Held {
    directory: LogPath,
    /// The newest write with bytes of the log.
    last_write: u64,
}

/// A write that does not count yet.
#[derive(Debug)]
struct InFlight {
    number: u64,
    position: u64,
    progress: Progress,
    needed_from: Place,
    released: Vec<PartitionId>,
    tails: Vec<(PartitionId, Tail)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Writing,
    Durable,
    /// It stays in the queue for good, so that no later write counts.
    Failed,
}

impl WalFile {
    pub(super) fn new(name: WalName, size: u64) -> Self {
        Self {
            name,
            path: name.file(),
            size,
            has_marker: true,
            head: Place::default(),
            tail: Place::default(),
            needed_from: Place::default(),
            bytes_end: 0,
            held: BTreeMap::new(),
            releasing: BTreeSet::new(),
            unconfirmed: BTreeMap::new(),
            in_flight: VecDeque::new(),
        }
    }

    /// Removes the marker of a WAL whose bytes are all flushed. Returns the directory to sync before [`Self::remove`],
    /// or `None` if the marker is gone already.
    ///
    /// # Errors
    /// An I/O error.
    pub fn remove_marker(&mut self, disk: &mut dyn Disk) -> io::Result<Option<LogPath>> {
        if !std::mem::take(&mut self.has_marker) {
            return Ok(None);
        }
        let marker = self.name.marker(self.size);
        disk.remove(&marker).map(|()| marker.parent())
    }

    /// Where the file is.
    pub fn path(&self) -> &LogPath {
        &self.path
    }

    /// Removes the WAL's files.
    ///
    /// # Errors
    /// An I/O error.
    pub fn remove(&self, disk: &mut dyn Disk) -> io::Result<()> {
        assert!(!self.has_marker, "a marker is removed durably before its WAL");
        super::remove_files(disk, self.name)
    }

    /// Whether a replay could restore bytes of this log.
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

    /// Whether a write is in flight.
    pub fn is_writing(&self) -> bool {
        self.in_flight.iter().any(|write| write.progress == Progress::Writing)
    }

    /// Whether another write may begin.
    pub fn may_write(&self) -> bool {
        self.in_flight.len() < WRITES_IN_FLIGHT_MAX
    }

    /// Whether a write is needed even without log bytes, to advance the tail or release a log, and has space.
    pub fn has_metadata_to_write(&self) -> bool {
        let is_releasing = !self.releasing.is_empty() || !self.unconfirmed.is_empty();
        self.needed_from != self.tail || is_releasing && self.free_bytes() > 0
    }

    /// Whether a write with bytes of a log has not been freed.
    pub fn has_needed_bytes(&self) -> bool {
        self.bytes_end > self.needed_from.number
    }

    /// How much of the WAL is in use.
    pub fn used_percent(&self) -> u64 {
        100 * (self.head.address - self.needed_from.address) / self.size
    }

    /// The place of the next write.
    pub fn head(&self) -> Place {
        self.head
    }

    /// Frees the writes before this place, whose bytes are all flushed to the segments.
    pub fn free_before(&mut self, place: Place) {
        if place.number > self.needed_from.number {
            self.needed_from = place;
        }
    }

    /// Releases a log that is completely flushed, or removed for good.
    pub fn release(&mut self, id: PartitionId) {
        if self.holds(id) {
            self.releasing.insert(id);
        }
    }

    /// Begins a write with those of `tails` that fit, and leaves the others. `None` if there is nothing to write.
    ///
    /// # Errors
    /// A segment cannot be read. The WAL is unchanged.
    pub fn begin_write(
        &mut self,
        disk: &dyn Disk,
        tails: &mut Vec<(PartitionId, Tail)>,
    ) -> io::Result<Option<Overwrite>> {
        assert!(self.may_write(), "replay relies on the limit of overlapping writes");
        let mut draft = Draft::new(self.free_bytes().min(WAL_WRITE_BYTES_MAX) as usize, self.in_flight.len());
        let mut released = Vec::new();
        for id in &self.releasing {
            if draft.release(&self.held[id].directory) {
                released.push(*id);
            }
        }

        draft.allocate(tails.iter().map(|(_, tail)| Draft::entry_len(&tail.segment, tail.len)).sum());
        let mut taken = 0;
        for (_, tail) in tails.iter() {
            let Some(buffer) = draft.reserve(&tail.segment, tail.position, tail.len) else { break };
            if disk.read_at(tail.file, tail.position, buffer)? < buffer.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            taken += 1;
        }

        let confirms = !self.unconfirmed.is_empty() && self.free_bytes() > 0;
        let has_metadata = self.needed_from != self.tail || confirms;
        if draft.is_empty() && (self.is_writing() || !has_metadata) {
            return Ok(None);
        }
        if !self.has_needed_bytes() {
            // Damage to the earlier writes, which restore nothing, must not matter.
            self.needed_from = self.head;
        }

        let number = self.head.number;
        let needed_from = self.needed_from;
        let bytes = draft.finish(self.name.salt, number, needed_from.number);
        let position = self.advance(bytes.len() as u64);
        let tails = tails.drain(..taken).collect();
        self.push(InFlight { number, position, progress: Progress::Writing, needed_from, released, tails });
        Ok(Some(Overwrite { path: self.path.clone(), position, bytes }))
    }

    /// The tails in the newest write in flight.
    pub fn newest_tails(&self) -> &[(PartitionId, Tail)] {
        self.in_flight.back().map_or(&[], |write| &write.tails)
    }

    /// The write at `position` is durable. Returns the tails of the writes that count from now on, in order.
    pub fn end_write(&mut self, position: u64) -> Vec<(PartitionId, Tail)> {
        let write = self.write_at(position);
        write.progress = Progress::Durable;

        let mut tails = Vec::new();
        if planted::is(Bug::WalAckedOutOfOrder) {
            tails.append(&mut write.tails);
        }
        while let Some(write) = self.in_flight.pop_front_if(|write| write.progress == Progress::Durable) {
            self.apply(&write);
            tails.extend(write.tails);
        }
        tails
    }

    /// The write at `position` has failed, and may be torn. Neither it nor a later one counts, and their logs stay held.
    pub fn abandon_write(&mut self, position: u64) {
        self.write_at(position).progress = Progress::Failed;
    }

    /// Asserts the invariants in the module's documentation.
    pub fn check(&self) {
        let moves_tail = self.in_flight.iter().any(|write| write.needed_from != self.tail);
        let spare = if moves_tail { 0 } else { BLOCK_BYTES };
        assert!(self.head.address + spare <= self.tail.address + self.size, "no needed WAL write is overwritten");
        assert!(self.releasing.iter().all(|id| self.holds(*id)), "only a log that is held is released");
    }

    fn write_at(&mut self, position: u64) -> &mut InFlight {
        self.in_flight.iter_mut().find(|write| write.position == position).expect("a WAL write ends after it began")
    }

    /// Applies the releases and the tail of a write that counts.
    fn apply(&mut self, write: &InFlight) {
        for (id, _) in self.unconfirmed.extract_if(.., |_, confirming| *confirming <= write.number) {
            self.held.remove(&id);
            self.releasing.remove(&id);
        }

        let mut unneeded: Vec<_> = write.released.iter().copied().filter(|id| self.holds(*id)).collect();
        if self.tail != write.needed_from {
            self.tail = write.needed_from;
            let flushed = self.held.iter().filter(|(_, held)| held.last_write < write.needed_from.number);
            unneeded.extend(flushed.map(|(id, _)| *id));
        }
        // The writes in flight began too early to confirm this one.
        for id in unneeded {
            self.unconfirmed.entry(id).or_insert(self.head.number);
        }
    }

    /// Queues a write, and holds the logs with bytes in it. A log that has grown because its truncation was cancelled
    /// stays held.
    fn push(&mut self, mut write: InFlight) {
        let last_write = write.number;
        for (id, tail) in &write.tails {
            let directory = || tail.segment.parent().expect("a segment lies in its log's directory");
            let held = self.held.entry(*id).or_insert_with(|| Held { directory: directory(), last_write });
            held.last_write = last_write;
            self.bytes_end = last_write + 1;

            self.releasing.remove(id);
            self.unconfirmed.remove(id);
            write.released.retain(|released| released != id);
            for earlier in &mut self.in_flight {
                earlier.released.retain(|released| released != id);
            }
        }
        self.in_flight.push_back(write);
    }

    /// The maximum length of the next write, which is contiguous: either before the file's end or from its start.
    fn free_bytes(&self) -> u64 {
        let spare = if self.needed_from == self.tail { BLOCK_BYTES } else { 0 };
        let free = self.tail.address + self.size - self.head.address - spare;
        let before_end = self.size - self.head.address % self.size;
        free.min(before_end).max(free.saturating_sub(before_end))
    }

    /// Allocates the space for a write. Returns its position in the file.
    fn advance(&mut self, len: u64) -> u64 {
        let len = len.next_multiple_of(BLOCK_BYTES);
        let fits = self.head.address % self.size + len <= self.size;
        let address = if fits { self.head.address } else { self.head.address.next_multiple_of(self.size) };
        self.head = Place { number: self.head.number + 1, address: address + len };
        address % self.size
    }
}
