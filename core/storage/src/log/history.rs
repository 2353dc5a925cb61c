//! The state that a replica needs and cannot derive from the batches that it fetches.
//!
//! A replica derives the start of each leader epoch and the producers' state from the batches. If compaction has
//! removed all records at the start of an epoch, the replica would place that start too late, and a returning leader
//! with records of the previous epoch would not detect the divergence. The leader therefore sends its [`History`], and
//! the replica appends an empty batch where such an epoch began. The batches alone are then sufficient again: for
//! recovery, for truncation, and for that replica's own followers. Compaction keeps such a batch for each epoch.
//!
//! The history also says when the batches were appended, so that a new replica does not restart their retention time.
//!
//! Deliberately absent: repair. A replica that was built without a history keeps the epochs that it derived.

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_base::limits::EPOCHS_PER_RESPONSE_MAX;
use highwater_wire::fetch::{AppendTime, EpochStart, LogHistory};
use highwater_wire::records::{BatchHeader, crc32c};

/// What a replica must know beside the batches that it copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// Where the leader epochs began that the replica has no record of: the first ones, up to [`EPOCHS_PER_RESPONSE_MAX`].
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The state of producers that have written nothing from this offset on has expired.
    pub producers_from: Offset,
    /// The leader's log lacks tombstones below ([`tombstones_from`](super::Log::tombstones_from)).
    pub tombstones_from: Offset,
    /// For a replica that must start over: the result of [`producers_at`](super::Log::producers_at) there.
    pub producers: Bytes,
    /// Offsets in ascending order, each with the time by which the batches below it were appended.
    pub append_times: Vec<(Offset, i64)>,
}

impl History {
    /// When the batch at `offset` was appended, at the latest.
    pub(super) fn appended_ms(&self, offset: Offset) -> Option<i64> {
        let at = self.append_times.partition_point(|(end, _)| *end <= offset);
        self.append_times.get(at).map(|(_, time)| *time).filter(|time| *time >= 0)
    }

    /// Whether a batch at `offset` lies beyond epochs that this history omits.
    pub(super) fn ends_before(&self, offset: Offset) -> bool {
        self.epochs.len() >= EPOCHS_PER_RESPONSE_MAX && self.epochs.last().is_some_and(|(_, start)| *start < offset)
    }

    /// An empty batch for each leader epoch after `latest` that begins between a replica's log `end` offset and `next`.
    /// Compaction has removed the first batches of those epochs on the leader.
    pub(super) fn placeholders(
        &self,
        latest: Option<LeaderEpoch>,
        end: Offset,
        next: &BatchHeader,
    ) -> Vec<BatchHeader> {
        let is_emptied = |&&(epoch, start): &&(LeaderEpoch, Offset)| {
            let is_next = latest.is_none_or(|latest| latest < epoch) && epoch.0 <= next.partition_leader_epoch;
            is_next && (end.0..next.base_offset).contains(&start.0)
        };
        self.epochs.iter().filter(is_emptied).map(|&(epoch, start)| first_batch_of(epoch, start, next)).collect()
    }

    /// The wire form; `None` if there is nothing to send.
    pub fn into_wire(self) -> Option<LogHistory> {
        let start = |(epoch, start): (LeaderEpoch, Offset)| EpochStart { epoch: epoch.0, start_offset: start.0 };
        let time = |(end, wall_ms): (Offset, i64)| AppendTime { end_offset: end.0, wall_ms };
        let is_empty = self == Self::default();
        let Self { epochs, producers_from, tombstones_from, producers, append_times } = self;
        (!is_empty).then(|| LogHistory {
            epochs: epochs.into_iter().map(start).collect(),
            producers_from: producers_from.0,
            tombstones_from: tombstones_from.0,
            producers,
            append_times: append_times.into_iter().map(time).collect(),
        })
    }

    /// Parses the wire form. A leader that sends none has no more information.
    pub fn from_wire(history: Option<LogHistory>) -> Self {
        let Some(LogHistory { epochs, producers_from, tombstones_from, producers, append_times }) = history else {
            return Self::default();
        };
        let start = |EpochStart { epoch, start_offset }| (LeaderEpoch(epoch), Offset(start_offset));
        let time = |AppendTime { end_offset, wall_ms }| (Offset(end_offset), wall_ms);
        Self {
            epochs: epochs.into_iter().map(start).collect(),
            producers_from: Offset(producers_from),
            tombstones_from: Offset(tombstones_from),
            producers,
            append_times: append_times.into_iter().map(time).collect(),
        }
    }
}

/// A batch without records, which stands for the first offset of an epoch. `next` is the first batch behind it that is
/// left.
fn first_batch_of(epoch: LeaderEpoch, start: Offset, next: &BatchHeader) -> BatchHeader {
    let mut header = BatchHeader {
        base_offset: start.0,
        batch_length: i32::try_from(BatchHeader::LEN - BatchHeader::LENGTH_END).expect("a header is small"),
        partition_leader_epoch: epoch.0,
        magic: next.magic,
        crc: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp: next.max_timestamp,
        max_timestamp: next.max_timestamp,
        producer_id: i64::from(BatchHeader::NONE),
        producer_epoch: -1,
        base_sequence: BatchHeader::NONE,
        record_count: 0,
    };
    header.crc = crc32c(&[&header.to_bytes()[BatchHeader::CHECKSUMMED_FROM..]]);
    header
}
