//! The WAL writes of a broker's latest process, which faults can damage.

use std::collections::{BTreeMap, VecDeque};

use highwater_core::disk::LogPath;
use highwater_core::ids::ShardId;
use highwater_core::outbox::Overwrite;

use crate::clock::SimTime;

/// Where a write has its number, and the path of its first entry.
const NUMBER_AT: usize = 8;
const FIRST_PATH_AT: usize = 39;

/// The durable and in-flight WAL writes of a broker's latest process.
#[derive(Debug, Default)]
pub struct WalWrites {
    /// The completed writes that no other has overwritten, the oldest first.
    durable: Vec<WalWrite>,
    /// Each shard's writes from the oldest incomplete one on.
    in_flight: BTreeMap<ShardId, VecDeque<WalWrite>>,
}

/// One WAL write.
#[derive(Clone, Debug)]
pub struct WalWrite {
    /// The WAL file.
    pub path: LogPath,
    /// Where in it.
    pub position: u64,
    /// What was written.
    pub bytes: Vec<u8>,
    /// When the write began.
    pub at: SimTime,
    is_complete: bool,
}

impl WalWrites {
    /// A shard begins a write.
    pub fn begin(&mut self, shard: ShardId, write: &Overwrite, at: SimTime) {
        let write = WalWrite {
            path: write.path.clone(),
            position: write.position,
            bytes: write.bytes.clone(),
            at,
            is_complete: false,
        };
        self.durable.retain(|old| old.path != write.path || old.end() <= write.position || write.end() <= old.position);

        let in_flight = self.in_flight.entry(shard).or_default();
        // A write to the shard's previous file may have failed.
        in_flight.retain(|earlier| earlier.path == write.path);
        in_flight.push_back(write);
    }

    /// A shard's write has become durable. Returns whether all earlier ones are too.
    pub fn complete(&mut self, shard: ShardId, position: u64) -> bool {
        let in_flight = self.in_flight.entry(shard).or_default();
        let index = in_flight.iter().position(|write| write.position == position).expect("it has begun");
        in_flight[index].is_complete = true;
        while let Some(write) = in_flight.pop_front_if(|write| write.is_complete) {
            self.durable.push(write);
        }
        index == 0
    }

    /// The durable writes.
    pub fn durable(&self) -> impl Iterator<Item = &WalWrite> {
        self.durable.iter()
    }

    /// Whether a later write to the same file is durable, which began after the shard had seen this one complete.
    pub fn has_successor(&self, write: &WalWrite) -> bool {
        let newest = self.durable.iter().rfind(|newest| newest.path == write.path);
        newest.is_some_and(|newest| write.number() + newest.overlapped() < newest.number())
    }
}

impl WalWrite {
    fn number(&self) -> u64 {
        u64::from_be_bytes(*self.bytes[NUMBER_AT..].first_chunk().expect("a write has a header"))
    }

    /// How many earlier writes its shard took to be in flight.
    fn overlapped(&self) -> u64 {
        let digit = self.bytes.get(FIRST_PATH_AT..).and_then(|path| path.strip_prefix(b"overlaps/")?.first());
        digit.map_or(0, |digit| u64::from(digit - b'0'))
    }

    fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}
