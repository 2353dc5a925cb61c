//! The first offset of each leader epoch.
//!
//! A follower compares these with its leader's to find where their logs diverge.
//!
//! Invariants, asserted by [`LeaderEpochs::check`]:
//! * Offsets grow strictly with epochs: an epoch without records leaves no trace once the next one begins.
//!
//! Sources: KIP-101, KIP-279.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::BufMut;
use highwater_base::ids::{LeaderEpoch, Offset};

use super::small_file::{self, Contents, SmallFileError};

const TAG: [u8; 4] = *b"HWle";
const VERSION: u16 = 1;
const ENTRY_LEN: usize = 12;

/// The leader epochs that a log has records of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LeaderEpochs {
    starts: BTreeMap<LeaderEpoch, Offset>,
}

impl LeaderEpochs {
    /// The newest epoch.
    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.starts.last_key_value().map(|(epoch, _)| *epoch)
    }

    /// `epoch` begins at `start`. False if it, or a newer one, is known already.
    pub fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if self.latest().is_some_and(|latest| epoch <= latest) {
            return false;
        }
        self.starts.retain(|_, known| *known < start);
        self.starts.insert(epoch, start);
        true
    }

    /// The log was truncated to `end`. True if that removed an epoch.
    pub fn truncate_end(&mut self, end: Offset) -> bool {
        let before = self.starts.len();
        self.starts.retain(|_, start| *start < end);
        self.starts.len() < before
    }

    /// Moves the log start offset to `start`, which is in the batch at `batch`. The first epoch then begins at `batch`,
    /// so that the point of divergence from another log is never inside a batch.
    pub fn truncate_start(&mut self, start: Offset, batch: Offset) {
        let Some(holder) = self.epoch_at(start) else { return };
        self.starts.retain(|epoch, _| *epoch > holder);
        self.starts.insert(holder, batch);
    }

    /// Where the records of `epoch` and all before it end, with the newest epoch that has some: the response to
    /// OffsetForLeaderEpoch. None if that cannot be known.
    pub fn end_offset(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        let latest = self.latest()?;
        if epoch > latest {
            return None;
        }
        if epoch == latest {
            return Some((epoch, log_end));
        }

        let (_, next_start) = self.starts.range(epoch..).find(|(known, _)| **known > epoch)?;
        // An epoch older than everything here ends where the oldest one begins.
        let holder = self.starts.range(..=epoch).next_back().map_or(epoch, |(known, _)| *known);
        Some((holder, *next_start))
    }

    /// The epochs after this one, or all, and where they begin.
    pub fn after(&self, epoch: Option<LeaderEpoch>) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        let from = epoch.map_or(Bound::Unbounded, Bound::Excluded);
        self.starts.range((from, Bound::Unbounded)).map(|(epoch, start)| (*epoch, *start))
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.starts.iter().rev().find(|(_, start)| **start <= offset).map(|(epoch, _)| *epoch)
    }

    /// Adds them to the contents of a file.
    pub fn put(&self, contents: &mut Vec<u8>) {
        contents.put_u32(u32::try_from(self.starts.len()).expect("epochs are 32-bit numbers"));
        for (epoch, start) in &self.starts {
            contents.put_i32(epoch.0);
            contents.put_i64(start.0);
        }
    }

    /// Reads the file of their own that they had before checkpoints held them.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SmallFileError> {
        let mut contents = small_file::unframe(TAG, VERSION, bytes)?;
        let epochs = Self::take(&mut contents)?;
        contents.end()?;
        Ok(epochs)
    }

    /// Reads what [`put`](Self::put) has written.
    pub fn take(contents: &mut Contents<'_>) -> Result<Self, SmallFileError> {
        let mut epochs = Self::default();
        for _ in 0..contents.count(ENTRY_LEN)? {
            let epoch = LeaderEpoch(contents.i32()?);
            let start = Offset(contents.i64()?);
            if !epochs.assign(epoch, start) {
                return Err(SmallFileError::Damaged);
            }
        }
        Ok(epochs)
    }

    /// Asserts the invariants for a log that ends at `end`.
    pub fn check(&self, end: Offset) {
        assert!(self.starts.values().is_sorted_by(|a, b| a < b), "a later epoch starts at a later offset");
        assert!(self.starts.values().all(|start| *start <= end), "no epoch starts beyond the log's end");
    }
}
