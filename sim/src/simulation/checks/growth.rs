//! Checks the disks after minutes without load.
//!
//! Properties:
//! * **NothingLeftOver**: a log's directory has only its current segments and no more indexes and producer snapshots
//!   than segments, no log has spare files or padding, and no directory awaits deletion.

use highwater_core::Disk;
use highwater_core::disk::LogPath;
use highwater_core::log::Log;
use highwater_core::partition::directory;

use crate::broker::Broker;
use crate::disk::SimDisk;

/// Describes unneeded files, if a broker has any.
pub fn unneeded_files(brokers: &[Broker]) -> Option<String> {
    brokers.iter().enumerate().find_map(|(index, broker)| {
        let logs = broker.process.iter().flat_map(|process| process.partitions());
        let mut logs = logs.flat_map(|partitions| partitions.copies());
        let found = broker.disk.undisturbed(|disk| {
            let leftover = logs.find_map(|copy| left_over(disk, copy.log));
            leftover.or_else(|| removed_directory(disk))
        });
        Some(format!("broker {} still has {}", index + 1, found?))
    })
}

/// The surplus files in a log's directory.
fn left_over(disk: &SimDisk, log: &Log) -> Option<String> {
    let entries = disk.list(log.dir()).ok().filter(|_| !log.is_compacting())?;
    let count = |ending: &str| entries.iter().filter(|entry| entry.name.ends_with(ending)).count();
    let (segments, states) = (log.segment_count(), log.segment_count() + 1);
    let is_tidy = !log.has_unused_space()
        && count(".spare") == 0
        && count(".log") == segments
        && count(".index") <= segments
        && count(".snapshot") <= states;
    let names = || entries.iter().map(|entry| entry.name.as_str()).collect::<Vec<_>>().join(", ");
    (!is_tidy).then(|| format!("in {}, which has {segments} segments: {}", log.dir(), names()))
}

fn removed_directory(disk: &SimDisk) -> Option<String> {
    let entries = disk.list(&LogPath::root().join(directory::PARTITIONS)).ok()?;
    entries.into_iter().map(|entry| entry.name).find(|name| directory::is_deleted(name))
}
