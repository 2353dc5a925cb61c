//! An instance's state folder. A power loss leaves any mix of the old and the new sectors that were not fsynced.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use highwater_sim::rng::Stream;
use highwater_streams_engine::{Directory, File};

const SECTOR: usize = 512;

type Sector = Box<[u8; SECTOR]>;

/// A flat folder.
#[derive(Clone, Default)]
pub struct Disk(Arc<Mutex<Device>>);

#[derive(Default)]
struct Device {
    names: BTreeMap<String, usize>,
    /// A removed file stays, for those who have it open.
    files: Vec<Content>,
    /// Counts the processes. The handles of an earlier one do nothing.
    process: u64,
    /// The writes after which the process dies.
    writes_left: Option<u64>,
    is_full: bool,
}

#[derive(Default)]
struct Content {
    size: u64,
    /// Sectors of zeros are left out.
    sectors: BTreeMap<u64, Sector>,
    synced_size: u64,
    /// What the changed sectors had at the last fsync.
    synced: BTreeMap<u64, Option<Sector>>,
}

struct Handle {
    disk: Disk,
    file: usize,
    process: u64,
}

impl Disk {
    pub(crate) fn end_process(&self) {
        let mut device = self.lock();
        (device.process, device.writes_left) = (device.process + 1, None);
    }

    pub(crate) fn die_after(&self, writes: u64) {
        self.lock().writes_left = Some(writes);
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        self.lock().is_full = is_full;
    }

    pub(crate) fn lose_power(&self, rng: &mut Stream) {
        for file in &mut self.lock().files {
            let per_mille = *rng.pick(&[0, 100, 500, 900, 1000]);
            for (number, old) in
                std::mem::take(&mut file.synced).into_iter().filter(|_| rng.chance(per_mille)).collect::<Vec<_>>()
            {
                file.set(number, old);
            }
            file.size = if rng.chance(per_mille) { file.synced_size } else { file.size };
            file.sectors.retain(|number, _| number * (SECTOR as u64) < file.size);
            (file.synced_size, file.synced) = (file.size, BTreeMap::new());
        }
    }

    /// Flips a bit in some of the sectors that have data.
    pub(crate) fn damage(&self, rng: &mut Stream) {
        let per_mille = *rng.pick(&[20, 100, 300]);
        for sector in self.lock().files.iter_mut().flat_map(|file| file.sectors.values_mut()) {
            let used = sector.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
            if rng.chance(per_mille) {
                sector[rng.index(used)] ^= 1 << rng.below(8);
            }
        }
    }

    /// Flips a bit of some bytes in each sector that has them. Unlike most damage, this leaves the files' structure valid.
    pub(crate) fn damage_bytes(&self, bytes: &[u8], rng: &mut Stream) {
        for sector in self.lock().files.iter_mut().flat_map(|file| file.sectors.values_mut()) {
            if let Some(start) = sector.windows(bytes.len()).position(|window| window == bytes) {
                sector[start + rng.index(bytes.len())] ^= 1 << rng.below(8);
            }
        }
    }

    pub(crate) fn wipe(&self) {
        self.lock().names.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Device> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Content {
    fn set(&mut self, number: u64, sector: Option<Sector>) {
        let old = match sector.filter(|it| **it != [0; SECTOR]) {
            Some(sector) => self.sectors.insert(number, sector),
            None => self.sectors.remove(&number),
        };
        if old.is_some() || self.sectors.contains_key(&number) {
            self.synced.entry(number).or_insert(old);
        }
    }
}

impl Directory for Disk {
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let mut device = self.lock();
        let next = device.files.len();
        let file = *device.names.entry(name.to_owned()).or_insert(next);
        device.files.resize_with(next.max(file + 1), Content::default);
        Ok(Arc::new(Handle { disk: self.clone(), file, process: device.process }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.lock().names.remove(name);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.lock().names.keys().cloned().collect())
    }
}

impl Handle {
    fn with<T>(&self, is_write: bool, work: impl FnOnce(&mut Content) -> io::Result<T>) -> io::Result<T> {
        let mut device = self.disk.lock();
        if device.process != self.process || device.writes_left == Some(0) {
            return Err(io::Error::other("the process has ended"));
        }
        if is_write && device.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        device.writes_left = device.writes_left.map(|left| left - u64::from(is_write));
        work(&mut device.files[self.file])
    }
}

/// Streams writes whole sectors.
impl File for Handle {
    fn size(&self) -> io::Result<u64> {
        self.with(false, |file| Ok(file.size))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.with(false, |file| {
            if offset + out.len() as u64 > file.size {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let skipped = offset as usize % SECTOR;
            let mut sectors = vec![[0; SECTOR]; (skipped + out.len()).div_ceil(SECTOR)];
            for (number, part) in (offset / SECTOR as u64..).zip(&mut sectors) {
                *part = file.sectors.get(&number).map_or([0; SECTOR], |sector| **sector);
            }
            out.copy_from_slice(&sectors.as_flattened()[skipped..][..out.len()]);
            Ok(())
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.with(true, |file| {
            (first_sector(offset, data.len())..)
                .zip(data.as_chunks().0)
                .for_each(|(number, it)| file.set(number, Some(Box::new(*it))));
            file.size = file.size.max(offset + data.len() as u64);
            Ok(())
        })
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        self.with(true, |file| {
            let removed: Vec<_> = file.sectors.range(first_sector(size, 0)..).map(|(number, _)| *number).collect();
            removed.into_iter().for_each(|number| file.set(number, None));
            file.size = size;
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.with(true, |file| {
            (file.synced_size, file.synced) = (file.size, BTreeMap::new());
            Ok(())
        })
    }
}

fn first_sector(offset: u64, len: usize) -> u64 {
    assert!(offset.is_multiple_of(SECTOR as u64) && len.is_multiple_of(SECTOR), "it is aligned");
    offset / SECTOR as u64
}
