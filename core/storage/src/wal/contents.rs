//! What a WAL file says that the segments must contain.

use std::collections::BTreeMap;

use highwater_base::planted::{self, Bug};

use super::format::{Entry, Header};
use super::{BLOCK_BYTES, WRITES_IN_FLIGHT_MAX};
use crate::disk::LogPath;

/// The needed and intact part of a WAL file.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// By log directory and segment, in the order in which they were written.
    logs: BTreeMap<LogPath, BTreeMap<LogPath, Vec<Run>>>,
    /// Whether an unconfirmed write is incomplete.
    pub is_torn: bool,
    /// The newest confirmed write that is needed, but missing or incomplete.
    pub missing_write: Option<u64>,
}

/// Adjacent bytes of a segment.
#[derive(Debug)]
pub(super) struct Run {
    pub position: u64,
    pub bytes: Vec<u8>,
    /// Whether a later write is missing, which may have released the log.
    pub precedes_gap: bool,
}

impl Contents {
    /// Reads the bytes of a WAL file. If it `is_truncated`, any number of its newest writes may be missing.
    pub fn parse(salt: u64, wal: &[u8], is_truncated: bool) -> Self {
        let blocks = (0..wal.len()).step_by(BLOCK_BYTES as usize).map(|position| &wal[position..]);
        let found = blocks.filter_map(|write| Some((Header::parse(salt, write)?, write)));
        let writes: BTreeMap<_, _> = found.map(|(header, write)| (header.number, (header, write))).collect();
        let Some((&newest, (header, _))) = writes.last_key_value() else { return Self::default() };

        // The header says what was flushed before the write began, so it holds even if the rest is torn.
        let intact: BTreeMap<_, _> = writes
            .range(header.needed_from..)
            .filter_map(|(number, (header, write))| Some((*number, header.entries(write)?)))
            .collect();

        let confirmed_end = confirmed_end(newest, &intact).max(header.needed_from);
        let is_missing = |number: &u64| !intact.contains_key(number);
        let missing_write = (header.needed_from..confirmed_end).rfind(is_missing);
        // An absent write shows no power loss: a killed process may have issued only a later one.
        let is_torn = writes.range(confirmed_end..).any(|(number, _)| is_missing(number));
        let end = (confirmed_end..=newest).find(is_missing).unwrap_or(u64::MAX);

        let mut contents = Self { logs: BTreeMap::new(), is_torn, missing_write };
        for (number, entries) in intact.into_iter().take_while(|(number, _)| *number < end) {
            let precedes_gap = is_truncated || Some(number) < missing_write;
            for entry in entries {
                contents.apply(entry, precedes_gap);
            }
        }
        contents
    }

    /// The segments and their runs.
    pub fn into_segments(self) -> impl Iterator<Item = (LogPath, Vec<Run>)> {
        self.logs.into_values().flatten()
    }

    fn apply(&mut self, entry: Entry<'_>, precedes_gap: bool) {
        match entry {
            Entry::Release(directory) => drop(self.logs.remove(&directory)),
            Entry::Overlaps(_) => {}
            Entry::Bytes { segment, position, bytes } => {
                let log = self.logs.entry(segment.parent().unwrap_or_else(LogPath::root)).or_default();
                let runs = log.entry(segment).or_default();
                match runs.last_mut().filter(|last| last.end() == position && last.precedes_gap == precedes_gap) {
                    Some(last) => last.bytes.extend_from_slice(bytes),
                    None => runs.push(Run { position, bytes: bytes.to_vec(), precedes_gap }),
                }
            }
        }
    }
}

impl Run {
    /// The position after its bytes.
    pub fn end(&self) -> u64 {
        self.position.saturating_add(self.bytes.len() as u64)
    }
}

/// The number below which all writes are known to have been durable.
fn confirmed_end(newest: u64, intact: &BTreeMap<u64, Vec<Entry<'_>>>) -> u64 {
    // The newest write may be torn, and then does not tell how many it overlaps.
    let mut end = newest.saturating_sub(WRITES_IN_FLIGHT_MAX as u64 - 1);
    for (number, entries) in intact.range(end..) {
        let overlapped = match entries.first() {
            Some(Entry::Overlaps(count)) if !planted::is(Bug::WalOverlapIgnored) => *count,
            Some(_) | None => 0,
        };
        end = end.max(number.saturating_sub(overlapped));
    }
    end
}
