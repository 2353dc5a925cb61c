//! Allocates the space of a file.
//!
//! No free list is stored: whatever the manifest does not refer to is free, so a crash leaks nothing. The lowest gaps
//! are filled first, which lets the file shrink.

use std::io;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::DiskError;
use crate::File;

/// The unit of allocation, so that no write touches a page with live data. The first page is the header's.
const PAGE_BYTES: usize = 4096;
/// A region is split over at most this many gaps.
const EXTENTS_MAX: usize = 8;

/// The place of a table or a manifest, which is written once.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Region {
    /// Higher than that of any earlier region of the file.
    pub id: u64,
    pub len: usize,
    extents: Vec<Extent>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Extent {
    offset: u64,
    len: usize,
}

pub(super) struct FreeSpace {
    /// By offset.
    gaps: Vec<Extent>,
    /// All from here on is free.
    end: u64,
}

impl Region {
    /// The file offset after its last page.
    pub fn end(&self) -> u64 {
        self.extents.iter().map(|extent| extent.end()).fold(0, u64::max)
    }

    pub fn check_within(&self, file_size: u64) -> Result<(), DiskError> {
        if self.end().max(self.len as u64) > file_size {
            return Err(DiskError::damaged("it is truncated"));
        }
        Ok(())
    }

    pub fn read(&self, file: &dyn File, range: Range<usize>) -> Result<Vec<u8>, DiskError> {
        let mut bytes = Vec::new();
        self.read_into(file, range, &mut bytes)?;
        Ok(bytes)
    }

    /// Replaces the content of `bytes`.
    pub fn read_into(&self, file: &dyn File, range: Range<usize>, bytes: &mut Vec<u8>) -> Result<(), DiskError> {
        if range.end > self.len {
            return Err(DiskError::damaged("a block lies outside of its table"));
        }

        bytes.resize(range.len(), 0);
        for (offset, held) in self.parts() {
            let start = held.start.max(range.start);
            let end = held.end.min(range.end);
            if start < end {
                file.read(offset + (start - held.start) as u64, &mut bytes[start - range.start..end - range.start])?;
            }
        }
        Ok(())
    }

    /// Pads `bytes` to whole pages, and writes them.
    pub fn write(&self, file: &dyn File, bytes: &mut Vec<u8>) -> io::Result<()> {
        bytes.resize(self.len.next_multiple_of(PAGE_BYTES), 0);
        for (offset, held) in self.parts() {
            file.write(offset, &bytes[held])?;
        }
        Ok(())
    }

    /// For each extent: its file offset, and which of the region's bytes it holds.
    fn parts(&self) -> impl Iterator<Item = (u64, Range<usize>)> {
        self.extents.iter().scan(0, |end, extent| {
            let start = *end;
            *end += extent.len;
            Some((extent.offset, start..*end))
        })
    }
}

impl Extent {
    fn end(self) -> u64 {
        self.offset.saturating_add(self.len as u64)
    }
}

impl FreeSpace {
    pub fn around<'a>(used: impl Iterator<Item = &'a Region>) -> Self {
        let mut extents: Vec<_> = used.flat_map(|region| &region.extents).collect();
        extents.sort_unstable_by_key(|extent| extent.offset);

        let mut free = Self { gaps: Vec::new(), end: PAGE_BYTES as u64 };
        for extent in extents {
            if free.end < extent.offset {
                free.gaps.push(Extent { offset: free.end, len: (extent.offset - free.end) as usize });
            }
            free.end = extent.end();
        }
        free
    }

    pub fn allocate(&mut self, id: u64, len: usize) -> Region {
        let mut missing = len.next_multiple_of(PAGE_BYTES);
        let extent_bytes_min = missing / EXTENTS_MAX;
        let mut extents = Vec::new();

        for gap in &mut self.gaps {
            if missing == 0 {
                break;
            }
            if gap.len >= extent_bytes_min.min(missing) {
                let taken = Extent { offset: gap.offset, len: gap.len.min(missing) };
                *gap = Extent { offset: taken.end(), len: gap.len - taken.len };
                missing -= taken.len;
                extents.push(taken);
            }
        }

        if missing > 0 {
            extents.push(Extent { offset: self.end, len: missing });
            self.end += missing as u64;
        }
        assert!(extents.len() <= EXTENTS_MAX, "the manifest's extents fit into the header");
        Region { id, len, extents }
    }
}
