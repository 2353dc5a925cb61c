//! A log whose older records are in tiered storage. Its start offset is then only the *local* start.
//!
//! A new replica begins in the middle of such a partition, with the producers' state that its leader had there. One file
//! holds both that offset and the state, so no crash leaves a log that starts there without it.

use std::io;

use bytes::Bytes;
use highwater_base::ids::Offset;
use highwater_wire::records::BatchHeader;

use super::names;
use super::producers::Producers;
use super::rollback::SNAPSHOT_BYTES_MAX;
use crate::disk::{Disk, LogPath, read_file};

/// Their state takes up to 48 KiB in each root of a manifest.
const UPLOADED_PRODUCERS_MAX: usize = 256;

/// Where a new log starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStart {
    /// Its first offset.
    pub offset: Offset,
    /// The result of [`producers_at`](super::Log::producers_at) for that offset, or nothing.
    pub producers: Bytes,
}

impl From<Offset> for LogStart {
    fn from(offset: Offset) -> Self {
        Self { offset, producers: Bytes::new() }
    }
}

/// Continues the state of the most recent producers over uploaded batches, as a [`LogStart`] after them needs it. `before`
/// is the previous result, and is ignored after a gap.
///
/// No transaction is open in it: those of uploaded batches have ended, even if their markers come later.
pub fn uploaded_producers(before: &[u8], headers: impl Iterator<Item = BatchHeader>) -> Bytes {
    let mut headers = headers.peekable();
    let Some(first) = headers.peek() else { return Bytes::copy_from_slice(before) };
    let mut end = Offset(first.base_offset);
    let mut producers = Producers::from_bytes(before, end).unwrap_or_default();
    for header in headers {
        producers.update(&header, None);
        end = Offset(header.next_offset());
    }

    producers.retain_newest(UPLOADED_PRODUCERS_MAX);
    if producers.is_empty() { Bytes::new() } else { producers.to_bytes(end).into() }
}

/// The state with which the log in `dir` was created, if it was created at `base` with one.
pub(super) fn initial_producers(disk: &mut dyn Disk, dir: &LogPath, base: Offset) -> io::Result<Option<Producers>> {
    if base == Offset(0) {
        return Ok(None);
    }
    let bytes = read_file(disk, &dir.join(names::INITIAL_PRODUCERS), SNAPSHOT_BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| Producers::from_bytes(&bytes, base).ok()))
}
