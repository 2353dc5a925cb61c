//! Whether the page cache still holds the writes of the broker's earlier incarnations.
//!
//! The writes of a killed process stay in the page cache, and under `flush=page-cache` they may be acknowledged. They
//! are lost on a power loss, and their state is unknown after a failed fsync. The file `page-cache` holds the machine's
//! boot id, and a random id for the period since the file was written. A broker registers with that id: if its previous
//! incarnation had the same one, its replicas are intact. The file also has the directory's birth time, since an old copy
//! of the directory lacks writes too.
//!
//! The file is deliberately never fsynced. After a power loss it is missing, or names an earlier boot.

use std::io;

use highwater_wire::Uuid;

use crate::disk::{Disk, LogPath, read_file};
use crate::ids::BootId;

/// The file's name.
const FILE: &str = "page-cache";

/// The maximum size of the file.
const BYTES_MAX: u64 = 128;

/// The contents of the file.
struct Period {
    boot: BootId,
    id: u128,
    created_ns: Option<u64>,
}

/// The id of the period in which the page cache has lost nothing. `fresh` is a random id for a new period. Returns
/// `None` if the next start could not verify it: the boot id is unknown, or the disk is full.
pub(super) fn resume(
    disk: &mut dyn Disk,
    boot: Option<BootId>,
    created_ns: Option<u64>,
    fresh: u128,
) -> io::Result<Option<u128>> {
    let Some(boot) = boot else { return Ok(None) };
    let known = read_file(disk, &path(), BYTES_MAX)?.and_then(|bytes| parse(&bytes));
    let is_copy = |period: &Period| period.created_ns.is_some() && period.created_ns != created_ns;
    if let Some(period) = known.filter(|period| period.boot == boot && !is_copy(period)) {
        return Ok(Some(period.id));
    }

    let birth = created_ns.map(|ns| format!("created.ns={ns}\n")).unwrap_or_default();
    let text = format!("boot.id={}\npage.cache.id={}\n{birth}", Uuid(boot.0), Uuid(fresh));
    match disk.replace(&path(), text.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(None),
        written => written.map(|()| Some(fresh)),
    }
}

/// Records a failed fsync, or that the page cache has lost writes: [`resume`] begins a new period.
pub(crate) fn distrust(disk: &mut dyn Disk) {
    // If this fails the disk has failed, and the broker halts for that.
    let _ = disk.remove(&path());
}

fn parse(bytes: &[u8]) -> Option<Period> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    let mut value = |key| lines.next()?.strip_prefix(key);
    Some(Period {
        boot: BootId(value("boot.id=")?.parse::<Uuid>().ok()?.0),
        id: value("page.cache.id=")?.parse::<Uuid>().ok()?.0,
        created_ns: value("created.ns=").and_then(|ns| ns.parse().ok()),
    })
}

fn path() -> LogPath {
    LogPath::root().join(FILE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;

    #[test]
    fn the_page_cache_is_what_it_was_until_the_machine_boots_or_a_sync_fails() {
        let mut disk = MemoryDisk::new();
        let check = |disk: &mut MemoryDisk, boot: Option<u128>, fresh, expected| {
            assert_eq!(resume(disk, boot.map(BootId), Some(7), fresh).unwrap(), expected);
        };
        check(&mut disk, Some(1), 10, Some(10));
        check(&mut disk, Some(1), 11, Some(10));
        check(&mut disk, None, 12, None);
        check(&mut disk, Some(2), 13, Some(13));
        check(&mut disk, Some(1), 14, Some(14));
        distrust(&mut disk);
        check(&mut disk, Some(1), 15, Some(15));
        disk.replace(&path(), b"boot.id=").unwrap();
        check(&mut disk, Some(1), 16, Some(16));
        assert_eq!(resume(&mut disk, Some(BootId(1)), Some(8), 17).unwrap(), Some(17), "a copy of the directory");
    }
}
