//! A file in memory that can fail, lose power and tear its writes, and the seeded numbers that drive it.

#![expect(clippy::disallowed_types, reason = "a file must be `Sync`")]

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard};

use crate::File;

const SECTOR: usize = 512;

pub(super) struct Random(pub u64);

#[derive(Default)]
pub(super) struct TestFile(Mutex<Content>);

#[derive(Default)]
pub(super) struct Content {
    pub bytes: Vec<u8>,
    /// The number of writes and fsyncs after which all further ones fail.
    pub changes_left: Option<usize>,
    pub reads: usize,
    pub written_bytes: usize,
    /// By offset: what the changed sectors had at the last fsync.
    synced: BTreeMap<usize, Vec<u8>>,
}

impl Random {
    pub fn below(&mut self, end: usize) -> usize {
        self.0 = xxhash_rust::xxh3::xxh3_64(&self.0.to_le_bytes());
        self.0 as usize % end
    }
}

impl TestFile {
    pub fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    /// Reverts about half of the sectors that were not fsynced.
    pub fn lose_power(&self, random: &mut Random) {
        let mut content = self.content();
        for (offset, old) in std::mem::take(&mut content.synced) {
            if offset < content.bytes.len() && random.below(2) == 0 {
                content.bytes[offset..offset + SECTOR].copy_from_slice(&old);
            }
        }
    }

    fn change(&self) -> io::Result<MutexGuard<'_, Content>> {
        let mut content = self.content();
        if let Some(left) = &mut content.changes_left {
            *left = left.checked_sub(1).ok_or(io::ErrorKind::StorageFull)?;
        }
        Ok(content)
    }
}

impl Content {
    fn grow_to(&mut self, size: usize) {
        self.bytes.append(&mut vec![0; size.saturating_sub(self.bytes.len())]);
    }
}

impl File for TestFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.content().bytes.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut content = self.content();
        content.reads += 1;
        let range = offset as usize..offset as usize + out.len();
        out.copy_from_slice(content.bytes.get(range).ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let content = &mut *self.change()?;
        let range = offset as usize..offset as usize + data.len();
        content.grow_to(range.end);
        for start in range.clone().step_by(SECTOR) {
            content.synced.entry(start).or_insert_with(|| content.bytes[start..start + SECTOR].to_vec());
        }

        content.bytes[range].copy_from_slice(data);
        content.written_bytes += data.len();
        Ok(())
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        let mut content = self.change()?;
        content.grow_to(size as usize);
        content.bytes.truncate(size as usize);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.change()?.synced.clear();
        Ok(())
    }
}
