//! Removing the files of segments that have left a log.
//!
//! A segment leaves its log at once, but its files stay until the log start offset or the checkpoint that excludes it
//! is durable. Before that, recovery would treat a missing file as damage.

use std::collections::VecDeque;
use std::io;

use super::durability::Durability;
use super::names;
use super::segment::Segment;
use super::segments::Segments;
use crate::disk::{Disk, LogPath};

/// The segments whose files are still there, each with the change that must be durable before they go.
#[derive(Debug, Default)]
pub(super) struct Removals(VecDeque<(Segment, u64)>);

impl Removals {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds segments whose files may go once `change` is durable.
    pub fn queue(&mut self, segments: Vec<Segment>, change: u64) {
        self.0.extend(segments.into_iter().map(|segment| (segment, change)));
    }

    /// Takes a segment whose removal from the log is durable.
    pub fn take_removable(&mut self, durability: &Durability) -> Option<Segment> {
        let at = self.0.iter().position(|(_, change)| durability.is_change_synced(*change))?;
        self.0.remove(at).map(|(segment, _)| segment)
    }

    pub fn into_segments(self) -> impl Iterator<Item = Segment> {
        self.0.into_iter().map(|(segment, _)| segment)
    }
}

/// Removes the files of a segment that is not among the `live` ones.
pub(super) fn remove_files(
    disk: &mut dyn Disk,
    dir: &LogPath,
    live: &Segments,
    durability: &mut Durability,
    segment: Segment,
) -> io::Result<()> {
    durability.forget(segment.file);
    disk.close(segment.file);
    remove_if_there(disk, &segment.path(dir))?;
    remove_derived_files(disk, dir, live, durability, &segment)
}

/// Removes the index and the snapshot of a segment that is not among the `live` ones.
pub(super) fn remove_derived_files(
    disk: &mut dyn Disk,
    dir: &LogPath,
    live: &Segments,
    durability: &mut Durability,
    segment: &Segment,
) -> io::Result<()> {
    if let Some(index) = segment.index.file() {
        durability.forget(index);
        disk.close(index);
    }
    remove_if_there(disk, &names::index(dir, segment.base, segment.generation))?;

    // A compacted segment shares the producer snapshot with the one that it replaces.
    if live.get(segment.base).is_none() {
        remove_if_there(disk, &names::snapshot(dir, segment.base))?;
    }
    durability.touch_directory();
    Ok(())
}

/// Removes a file, if it is there.
pub(super) fn remove_if_there(disk: &mut dyn Disk, path: &LogPath) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use highwater_base::ids::Offset;

    use super::*;
    use crate::log::fixtures::{bases, dir, sync_up_to, three_segments};
    use crate::log::names::Generation;

    #[test]
    fn a_segment_is_removable_once_its_own_change_is_durable() {
        let (disk, mut segments) = three_segments();
        let mut durability = Durability::new(Offset(12));
        let mut removals = Removals::default();
        removals.queue(segments.take_before(Offset(4)), durability.touch_directory());
        assert!(removals.take_removable(&durability).is_none());

        sync_up_to(&disk, &mut durability, 12);
        removals.queue(segments.take_before(Offset(8)), durability.touch_directory());
        assert_eq!(bases(&removals.take_removable(&durability)), [0]);
        assert!(removals.take_removable(&durability).is_none());
        assert!(!removals.is_empty());
    }

    #[test]
    fn a_snapshot_stays_while_a_segment_begins_there() {
        let (mut disk, mut segments) = three_segments();
        let mut durability = Durability::new(Offset(12));
        for base in [0, 4] {
            disk.put(&names::snapshot(&dir(), Offset(base)), Vec::new());
        }

        let output = Segment::create_rewritten(&mut disk, &dir(), Offset(0), Generation(1)).unwrap();
        for source in segments.replace(&[Offset(0), Offset(4)], output) {
            remove_files(&mut disk, &dir(), &segments, &mut durability, source).unwrap();
        }

        let left: Vec<_> = disk.list(&dir()).unwrap().iter().map(|entry| dir().join(&entry.name)).collect();
        assert_eq!(
            left,
            [segments.first().path(&dir()), names::snapshot(&dir(), Offset(0)), segments.active().path(&dir())]
        );
    }
}
