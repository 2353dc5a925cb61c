//! The page checksums of a redb file. It is also written, since redb repairs a file when it opens it.
//!
//! A file has one page of checksums before each 1,024 pages of data. They are kept in memory, and written before each
//! fsync. redb overwrites no page of its last commit, so a crash can only separate an unused page from its checksum.
//!
//! The exception is its header. That lies in the first sector, together with its own checksum, so that the disk writes
//! both or neither.

#![expect(clippy::disallowed_types, reason = "redb's backend must be `Sync`")]

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fmt, io};

use redb::{BackendError, StorageBackend};

use crate::File;

const PAGE: usize = 4096;
const SUMS_PER_PAGE: usize = PAGE / 4;
/// Where the first page has its checksum. redb's header ends before.
const HEADER_SUM: std::ops::Range<usize> = 508..512;

pub(super) struct Checksummed {
    file: Arc<dyn File>,
    sums: Mutex<Sums>,
    /// Every checksum is relative to this one, so the zeros of a sparse file are valid.
    sum_of_zeros: u32,
}

struct Sums {
    of_pages: Vec<u32>,
    /// The pages of checksums that have changed since the last fsync.
    dirty: BTreeSet<usize>,
}

impl Checksummed {
    pub fn open(file: Arc<dyn File>) -> io::Result<Self> {
        let total = usize::try_from(file.size()?).map_err(io::Error::other)? / PAGE;
        let groups = total.div_ceil(SUMS_PER_PAGE + 1);

        let mut of_pages = Vec::new();
        let mut page = [0; PAGE];
        for group in 0..groups {
            file.read(place_of_sums(group), &mut page)?;
            of_pages.extend(page.as_chunks().0.iter().copied().map(u32::from_le_bytes));
        }
        of_pages.truncate(total - groups);

        let sums = Mutex::new(Sums { of_pages, dirty: BTreeSet::new() });
        Ok(Self { file, sums, sum_of_zeros: crc32fast::hash(&[0; PAGE]) })
    }

    fn sums(&self) -> MutexGuard<'_, Sums> {
        self.sums.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn read_page(&self, number: usize, page: &mut [u8]) -> io::Result<()> {
        let mut expected = self.sums().of_pages.get(number).copied().ok_or(io::ErrorKind::UnexpectedEof)?;
        self.file.read(place_of(number), page)?;
        if number == 0 {
            expected = u32::from_le_bytes(page[HEADER_SUM].try_into().expect("it has four bytes"));
            page[HEADER_SUM].fill(0);
        }
        if crc32fast::hash(page) ^ self.sum_of_zeros != expected {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("page {number} has a wrong checksum")));
        }
        Ok(())
    }

    fn write_page(&self, number: usize, page: &[u8]) -> io::Result<()> {
        let sum = crc32fast::hash(page) ^ self.sum_of_zeros;
        if number == 0 {
            assert!(page[HEADER_SUM.start..].iter().all(|byte| *byte == 0), "redb's header fits into one sector");
            return self.file.write(place_of(0), &[&page[..HEADER_SUM.start], &sum.to_le_bytes()].concat());
        }
        self.file.write(place_of(number), page)?;
        let mut sums = self.sums();
        *sums.of_pages.get_mut(number).ok_or(io::ErrorKind::UnexpectedEof)? = sum;
        sums.dirty.insert(number / SUMS_PER_PAGE);
        Ok(())
    }
}

impl StorageBackend for Checksummed {
    fn len(&self) -> Result<u64, BackendError> {
        Ok((self.sums().of_pages.len() * PAGE) as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        for (number, within, part) in pieces(offset, out.len()) {
            if within.len() == PAGE {
                self.read_page(number, &mut out[part])?;
            } else {
                let mut page = [0; PAGE];
                self.read_page(number, &mut page)?;
                out[part].copy_from_slice(&page[within]);
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        for (number, within, part) in pieces(offset, data.len()) {
            if within.len() == PAGE {
                self.write_page(number, &data[part])?;
            } else {
                let mut page = [0; PAGE];
                self.read_page(number, &mut page)?;
                page[within].copy_from_slice(&data[part]);
                self.write_page(number, &page)?;
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let pages = (len as usize).div_ceil(PAGE);
        self.file.resize(((pages + pages.div_ceil(SUMS_PER_PAGE)) * PAGE) as u64)?;
        let mut sums = self.sums();
        let groups = pages.div_ceil(SUMS_PER_PAGE);
        sums.dirty.retain(|group| *group < groups);
        if pages < sums.of_pages.len() {
            sums.dirty.extend(groups.checked_sub(1));
        }
        sums.of_pages.resize(pages, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let dirty = std::mem::take(&mut self.sums().dirty);
        for group in dirty {
            let mut page = [0; PAGE];
            for (bytes, sum) in page.as_chunks_mut().0.iter_mut().zip(&self.sums().of_pages[group * SUMS_PER_PAGE..]) {
                *bytes = sum.to_le_bytes();
            }
            self.file.write(place_of_sums(group), &page)?;
        }
        Ok(self.file.sync()?)
    }
}

impl fmt::Debug for Checksummed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checksummed").finish_non_exhaustive()
    }
}

fn place_of(page: usize) -> u64 {
    ((page + page / SUMS_PER_PAGE + 1) * PAGE) as u64
}

fn place_of_sums(group: usize) -> u64 {
    (group * (SUMS_PER_PAGE + 1) * PAGE) as u64
}

/// For each page of a range: its number, the bytes within it, and their place in the range.
fn pieces(offset: u64, len: usize) -> impl Iterator<Item = (usize, std::ops::Range<usize>, std::ops::Range<usize>)> {
    let start = offset as usize;
    let end = start.saturating_add(len);
    (start / PAGE..end.div_ceil(PAGE)).map(move |page| {
        let from = start.max(page * PAGE);
        let to = end.min((page + 1) * PAGE);
        (page, from - page * PAGE..to - page * PAGE, from - start..to - start)
    })
}
