//! Replay of the WAL files that the previous process left.
//!
//! Replay restores the missing bytes of the segments, syncs them, removes the WAL files, and syncs the removal. It is
//! idempotent: after a crash, the next startup repeats it.
//!
//! | finding | meaning |
//! |---|---|
//! | the newest WAL write is incomplete | a crash tore it, and nothing in it was acknowledged |
//! | another needed WAL write is missing or incomplete | damage |
//! | a segment does not exist | retention or compaction removed it, or its partition left the broker |
//! | a segment ends before a WAL write's bytes begin | damage to that log, since the preceding bytes were durable |

use std::collections::BTreeMap;
use std::io;

use highwater_base::ids::FileId;
use highwater_base::limits::WAL_BYTES_MAX;
use highwater_base::planted::{self, Bug};

use super::format::{Entry, Header};
use super::preallocation::salt_of;
use super::{BLOCK_BYTES, DIRECTORY, directory};
use crate::Halt;
use crate::disk::{Disk, LogPath, OpenMode, Pin, read_file};
use crate::log;

/// The previous process's WAL files, after their bytes were restored to the segments.
#[derive(Debug)]
pub struct Replayed {
    wals: Vec<LogPath>,
    /// None for one that is not there.
    segments: BTreeMap<LogPath, Option<FileId>>,
    restored_bytes: u64,
    /// Whether the next sync must cover the directory. Until then, a WAL file that the previous process removed may
    /// reappear.
    is_pending: bool,
}

impl Replayed {
    /// Reads all WAL files, and restores the bytes that the segments lack.
    ///
    /// # Errors
    /// Damage, or an I/O error.
    pub fn run(disk: &mut dyn Disk) -> Result<Self, Halt> {
        let entries = match disk.list(&directory()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(failed("cannot list", &directory()))?,
        };
        let mut replayed = Self { wals: Vec::new(), segments: BTreeMap::new(), restored_bytes: 0, is_pending: true };
        for (salt, name) in entries.iter().filter_map(|entry| Some((salt_of(&entry.name)?, &entry.name))) {
            let path = directory().join(name);
            let wal = read_file(disk, &path, WAL_BYTES_MAX).map_err(failed("cannot read", &directory()))?;
            let wal = wal.unwrap_or_default();
            for entry in unreleased(needed(salt, &wal).map_err(damaged)?) {
                let Entry::Bytes { segment, position, bytes } = entry else { continue };
                replayed.restore(disk, &segment, position, bytes)?;
            }
            replayed.wals.push(path);
        }
        Ok(replayed)
    }

    /// How many bytes the segments lacked.
    pub fn restored_bytes(&self) -> u64 {
        self.restored_bytes
    }

    /// Whether more syncs are needed before logs may be opened.
    pub fn is_pending(&self) -> bool {
        self.is_pending
    }

    /// Adds what the next sync must cover.
    pub fn add_dirty(&self, disk: &dyn Disk, files: &mut Vec<Pin>, directories: &mut Vec<LogPath>) {
        let open = self.segments.values().flatten().filter(|_| !planted::is(Bug::RingRemovedBeforeSync));
        files.extend(open.map(|file| disk.pin(*file)));
        directories.extend(self.is_pending.then(directory));
    }

    /// That sync has ended.
    ///
    /// # Errors
    /// A WAL file cannot be removed.
    pub fn handle_synced(&mut self, disk: &mut dyn Disk) -> Result<(), Halt> {
        std::mem::take(&mut self.segments).into_values().flatten().for_each(|file| disk.close(file));
        self.is_pending = !self.wals.is_empty();
        self.wals.drain(..).try_for_each(|wal| disk.remove(&wal).map_err(failed("cannot remove from", &directory())))
    }

    fn restore(&mut self, disk: &mut dyn Disk, segment: &LogPath, position: u64, bytes: &[u8]) -> Result<(), Halt> {
        let Some(file) = self.open(disk, segment).map_err(failed("cannot open", segment))? else { return Ok(()) };
        let len = disk.len(file).map_err(failed("cannot read", segment))?;
        if len < position {
            let remedy = log::remedy(&segment.parent().unwrap_or_else(LogPath::root));
            return Err(Halt::Damaged(format!("{segment} has {len} bytes instead of at least {position}; {remedy}")));
        }
        self.restored_bytes += restore_bytes(disk, file, position, bytes).map_err(failed("cannot restore", segment))?;
        Ok(())
    }

    fn open(&mut self, disk: &mut dyn Disk, segment: &LogPath) -> io::Result<Option<FileId>> {
        if let Some(known) = self.segments.get(segment) {
            return Ok(*known);
        }
        let file = match disk.open(segment, OpenMode::Existing) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        self.segments.insert(segment.clone(), file);
        Ok(file)
    }
}

/// The entries of the WAL writes that are still needed, in order.
///
/// # Errors
/// The number of a missing WAL write.
fn needed(salt: u64, wal: &[u8]) -> Result<Vec<Entry<'_>>, u64> {
    let blocks = (0..wal.len()).step_by(BLOCK_BYTES as usize).map(|position| &wal[position..]);
    let writes: BTreeMap<_, _> =
        blocks.filter_map(|write| Header::parse(salt, write).map(|header| (header.number, (header, write)))).collect();
    let whole = |number| writes.get(&number).and_then(|(header, write)| header.entries(write)).ok_or(number);
    let newest = writes.keys().next_back().copied();
    let Some(last) = newest.and_then(|newest| newest.checked_sub(u64::from(whole(newest).is_err()))) else {
        return Ok(Vec::new());
    };
    let (header, _) = writes.get(&last).ok_or(last)?;
    let mut entries = Vec::new();
    for number in header.needed_from..=last {
        entries.append(&mut whole(number)?);
    }
    Ok(entries)
}

/// Those entries that no later one releases.
fn unreleased(entries: Vec<Entry<'_>>) -> impl Iterator<Item = Entry<'_>> {
    let mut released_at = BTreeMap::new();
    for (at, entry) in entries.iter().enumerate() {
        if let Entry::Release(directory) = entry {
            released_at.insert(Some(directory.clone()), at);
        }
    }
    let counts = move |(at, entry): &(usize, Entry<'_>)| match entry {
        Entry::Release(_) => false,
        Entry::Bytes { segment, .. } => released_at.get(&segment.parent()).is_none_or(|released| released < at),
    };
    entries.into_iter().enumerate().filter(counts).map(|(_, entry)| entry)
}

/// Writes `bytes` to a file at `position`, which it reaches. Returns how many of them it lacked.
///
/// Bytes that already read correctly are written too. After a failed writeback Linux keeps them in the page cache as
/// clean, so no fsync would write them, and the WAL has the only durable copy.
fn restore_bytes(disk: &mut dyn Disk, file: FileId, position: u64, bytes: &[u8]) -> io::Result<u64> {
    let mut found = vec![0; bytes.len()];
    let read = disk.read_at(file, position, &mut found)?;
    let (inside, beyond) = bytes.split_at(read);
    let is_torn = *inside != found[..read];
    if !(is_torn && planted::is(Bug::TornSegmentNotRestored)) {
        disk.overwrite(file, position, inside)?;
    }
    if !beyond.is_empty() {
        disk.append(file, &[beyond])?;
    }
    Ok(if is_torn { bytes.len() } else { beyond.len() } as u64)
}

fn damaged(write: u64) -> Halt {
    Halt::Damaged(format!(
        "a file in {DIRECTORY} is damaged: WAL write {write} is missing; move the directories {DIRECTORY} and \
         recovery-points away: this broker's logs are then compared with the other replicas before they are trusted"
    ))
}

/// A WAL file's name contains the salt, so it never appears in a message.
fn failed(action: &'static str, path: &LogPath) -> impl FnOnce(io::Error) -> Halt {
    move |error| Halt::Io { action, path: path.to_string(), error }
}
