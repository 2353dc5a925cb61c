//! Rewrites the recovered batches that are not known to be durable.
//!
//! When a writeback fails, Linux reports the error once, and keeps the pages in the page cache marked as clean. A
//! process that starts before the next reboot reads them, but its fsync writes nothing and succeeds. Writing the same
//! bytes again makes the pages dirty. This is done at every start, because the previous process may have died before it
//! could record the failure.
//!
//! Source: Rebello et al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020.

use std::io;

use highwater_base::ids::Offset;
use highwater_base::limits::REWRITE_CHUNK_BYTES;
use highwater_base::planted::{self, Bug};

use crate::disk::Disk;
use crate::log::scan::{Scanned, Scanner};
use crate::log::segment::Segment;
use crate::log::segments::Segments;

/// Writes the batches from `floor` on over themselves.
pub(super) fn rewrite_from(disk: &mut dyn Disk, segments: &Segments, floor: Offset) -> io::Result<()> {
    for segment in segments.iter() {
        if segment.next > floor && !planted::is(Bug::RecoveredNotRewritten) {
            rewrite(disk, segment, floor)?;
        }
    }
    Ok(())
}

/// The batches are verified once more: a clean page may be evicted at any time, and then reads as the disk has it.
fn rewrite(disk: &mut dyn Disk, segment: &Segment, floor: Offset) -> io::Result<()> {
    let mut scanner = Scanner::new(disk, segment.file, segment.locate(disk, floor)?)?;
    let mut chunk = Vec::new();
    while scanner.position() < segment.size {
        let Scanned::Batch(header) = scanner.next(disk)? else {
            return Err(io::Error::other(format!("the batch at byte {} changed during recovery", scanner.position())));
        };
        chunk.extend_from_slice(scanner.batch(&header));
        if chunk.len() >= REWRITE_CHUNK_BYTES || scanner.position() >= segment.size {
            disk.overwrite(segment.file, scanner.position() - chunk.len() as u64, &chunk)?;
            chunk.clear();
        }
    }
    Ok(())
}
