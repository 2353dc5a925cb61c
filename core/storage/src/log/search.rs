//! Finding a record by its timestamp (ListOffsets).
//!
//! The indexes give the segment and position to start from. Reading the batches from there is a job, because they may
//! be cold or compressed.

use std::io;

use bytes::Bytes;
use highwater_base::ids::{LeaderEpoch, Offset};
use highwater_base::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use highwater_wire::records::{BatchHeader, records, verify_crc};

use super::read::View;
use crate::disk::{Disk, FileSlice};
use crate::encryption::{Decryptor, PartitionKeys};

/// A record's timestamp and offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The record's offset.
    pub offset: Offset,
    /// The epoch of the leader that appended the record.
    pub leader_epoch: LeaderEpoch,
}

/// The result of looking a timestamp up in the indexes.
#[derive(Debug)]
pub enum TimestampAnswer {
    /// No record is that new.
    NotFound,
    /// This job finds the record.
    Search(TimestampSearch),
}

/// A lookup by timestamp in a log's files.
#[derive(Debug)]
pub struct TimestampSearch {
    /// Where the record must be: in the first of these, unless it has been deleted there.
    slices: Vec<FileSlice>,
    /// The keys that decrypt their batches, if the topic is encrypted.
    keys: Option<PartitionKeys>,
    timestamp: i64,
    start: Offset,
    /// The search in later records, if this one finds nothing.
    next: Option<Box<Self>>,
}

/// Looks for the first record whose timestamp is at least `timestamp`.
pub(super) fn find_timestamp(disk: &dyn Disk, log: View<'_>, timestamp: i64) -> io::Result<TimestampAnswer> {
    let mut slices = Vec::new();
    for segment in log.segments.iter().filter(|segment| segment.max_timestamp >= timestamp) {
        let pos = segment.locate_timestamp(disk, timestamp)?;
        slices.push(FileSlice::new(disk.pin(segment.file), pos, segment.size - pos));
        // In an earlier segment, the matching records may all be below the log start offset.
        if segment.base >= log.start {
            break;
        }
    }

    if slices.is_empty() {
        return Ok(TimestampAnswer::NotFound);
    }
    Ok(TimestampAnswer::Search(TimestampSearch {
        slices,
        keys: log.keys.cloned(),
        timestamp,
        start: log.start,
        next: None,
    }))
}

impl TimestampSearch {
    /// A search from `start` on in unencrypted batches that precede those of a log.
    pub fn before(log: TimestampAnswer, slices: Vec<FileSlice>, timestamp: i64, start: Offset) -> Self {
        let next = match log {
            TimestampAnswer::Search(search) => Some(Box::new(search)),
            TimestampAnswer::NotFound => None,
        };
        Self { slices, keys: None, timestamp, start, next }
    }

    /// Finds the first record whose timestamp is at least the one asked for.
    ///
    /// # Errors
    /// An I/O error, or [`io::ErrorKind::InvalidData`] where a file does not hold what it should.
    pub fn run(self) -> io::Result<Option<TimestampAndOffset>> {
        for slice in &self.slices {
            if let Some(found) = self.search(slice)? {
                return Ok(Some(found));
            }
        }
        self.next.map_or(Ok(None), |next| next.run())
    }

    fn search(&self, slice: &FileSlice) -> io::Result<Option<TimestampAndOffset>> {
        let mut position = slice.pos;
        let end = slice.pos + slice.len;
        while position < end {
            let mut front = [0; BatchHeader::LEN];
            slice.bytes.read_exact_at(position, &mut front)?;
            let header = BatchHeader::parse(&front).map_err(invalid)?;

            if header.max_timestamp >= self.timestamp && Offset(header.last_offset()) >= self.start {
                if header.size_in_bytes() as u64 > end - position {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                let mut batch = vec![0; header.size_in_bytes()];
                slice.bytes.read_exact_at(position, &mut batch)?;
                if let Some(found) = self.search_batch(&header, batch.into())? {
                    return Ok(Some(found));
                }
            }
            position += header.size_in_bytes() as u64;
        }
        Ok(None)
    }

    fn search_batch(&self, header: &BatchHeader, batch: Bytes) -> io::Result<Option<TimestampAndOffset>> {
        verify_crc(&batch).map_err(invalid)?;
        let batch = match self.keys.clone() {
            Some(keys) => Decryptor::new(keys).decrypt(&batch)?.1,
            None => batch,
        };

        for record in records(&batch, DECOMPRESSED_BATCH_BYTES_MAX).map_err(invalid)? {
            let record = record.map_err(invalid)?;
            if record.timestamp >= self.timestamp && Offset(record.offset) >= self.start {
                return Ok(Some(TimestampAndOffset {
                    timestamp: record.timestamp,
                    offset: Offset(record.offset),
                    leader_epoch: LeaderEpoch(header.partition_leader_epoch),
                }));
            }
        }
        Ok(None)
    }
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
