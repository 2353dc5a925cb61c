//! The recovery points of a shard's logs: the offsets up to which they are known to be synced.
//!
//! Each shard has one journal. A sync appends an entry for every log that the previous sync covered, and itself makes
//! those entries durable. Every entry was true when it was written, so a torn journal is still correct, only older.
//! Incomplete entries are skipped, and so is padding.
//!
//! Directories are not tied to shards, so a partition may have entries in several journals. The newest wins, by the
//! number of the broker start that wrote it, and then by position.
//!
//! A point of 0 claims nothing. It is written before a log is removed for good, and no new log takes its place until it
//! is durable. So a point never refers to another log, and a missing log with a point above 0 was lost.
//!
//! The controller's journal also records the id of the data directory that the points belong to, and since which start
//! this node has had its current quorum identity. Points recorded since then follow from the metadata that it knows.
//!
//! Invariants:
//! * An entry becomes durable only after the data that it describes.
//! * A journal holds only a few entries per partition: it is rewritten when it has grown.
//! * A point of 0 is dropped only when no journal can hold another point for its partition.
//! * The controller's shard, which starts first, writes all journals again and syncs them before a log is opened. The
//!   entries that it reads may be only in the page cache, and after a failed fsync even marked as clean.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use highwater_base::ids::{FileId, Offset, PartitionId, PartitionIndex, ShardId, TopicId};
use highwater_base::planted::{self, Bug};

use super::direct::WritePath;
use crate::disk::{Disk, LogPath, OpenMode, Pin, read_file};

const DIRECTORY: &str = "recovery-points";
const ENTRY_LEN: usize = 40;
const HEADER: [u8; 8] = *b"HWrp\0\0\0\x01";

/// The size above which a journal is rewritten once most of its entries are outdated.
const JOURNAL_BYTES_MIN: u64 = 1024 * 1024;

/// The size limit of a journal that is read.
const JOURNAL_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// A pseudo-partition in the controller's journal. Its point is a digest of the data directory's id, or 0.
const DIRECTORY_NOTE: PartitionId = PartitionId { topic: TopicId(0), index: PartitionIndex(0) };

/// Which member of the quorum this node is, in the controller's journal; its generation says since when.
const MEMBER_NOTE: PartitionId = PartitionId { topic: TopicId(0), index: PartitionIndex(1) };

/// Why the recovery points cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryPointsError {
    /// A journal has no valid header.
    #[error(
        "{0} is not a journal of recovery points; move the whole directory {DIRECTORY} away: this broker's logs are \
         then compared with the other replicas before they are trusted"
    )]
    Damaged(LogPath),
    /// The disk failed.
    #[error("cannot read the recovery points: {0}")]
    Io(#[from] io::Error),
}

/// The recovery points of a shard's logs.
#[derive(Debug)]
pub struct RecoveryPoints {
    path: LogPath,
    /// The number of this start.
    generation: u64,
    known: BTreeMap<PartitionId, Point>,
    /// Partitions that had a point in some journal at startup, which another shard may write again.
    inherited: BTreeSet<PartitionId>,
    /// `None` from a rewrite until the next entry.
    file: Option<FileId>,
    len: u64,
    write_path: WritePath,
    dirty: bool,
    dirty_directory: bool,
    /// The journals that were written again at startup, until a sync is to cover them.
    rewritten: Vec<Pin>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Point {
    generation: u64,
    offset: Offset,
}

impl RecoveryPoints {
    /// Reads the journals of all shards, and opens or creates this shard's.
    ///
    /// # Errors
    /// Damage in a journal, or an I/O error.
    pub fn open(disk: &mut dyn Disk, shard: ShardId) -> Result<Self, RecoveryPointsError> {
        let directory = Self::directory();
        disk.create_dir(&directory)?;
        let path = directory.join(&shard.to_string());

        let journals = read_journals(disk, &directory)?;
        let claimed = journals.iter().flatten().filter(|(_, point)| point.offset > Offset(0));
        let inherited = claimed.map(|(partition, _)| *partition).collect();
        let mut known = newest(journals);
        let generation = 1 + known.values().map(|point| point.generation).max().unwrap_or(0);

        let mut first = HEADER.to_vec();
        if shard == ShardId::CONTROLLER {
            // If the points were moved away, the directory is untrusted until its id is recorded again.
            first.extend_from_slice(&entry_to_bytes(DIRECTORY_NOTE, Point { generation, offset: Offset(0) }));
        } else {
            known.retain(|partition, _| !is_note(*partition));
        }
        let (file, len, is_new) = open_journal(disk, &path, &first)?;
        if is_new && shard == ShardId::CONTROLLER {
            known.insert(DIRECTORY_NOTE, Point { generation, offset: Offset(0) });
        }

        let rewritten = if shard == ShardId::CONTROLLER { write_again(disk, &directory)? } else { Vec::new() };
        Ok(Self {
            path,
            generation,
            known,
            inherited,
            file: Some(file),
            len,
            write_path: WritePath::PageCache,
            dirty: true,
            dirty_directory: true,
            rewritten,
        })
    }

    /// The directory of the journals.
    pub fn directory() -> LogPath {
        LogPath::root().join(DIRECTORY)
    }

    /// Reads the journals of all shards without changing them, for offline tools.
    ///
    /// # Errors
    /// Damage in a journal, or an I/O error.
    pub fn read(disk: &mut dyn Disk) -> Result<BTreeMap<PartitionId, Offset>, RecoveryPointsError> {
        let known = newest(read_journals(disk, &LogPath::root().join(DIRECTORY))?).into_iter();
        let known = known.filter(|(partition, _)| !is_note(*partition));
        Ok(known.map(|(partition, point)| (partition, point.offset)).collect())
    }

    /// The partition's recovery point, if it is above 0.
    pub fn get(&self, partition: PartitionId) -> Option<Offset> {
        self.known.get(&partition).map(|point| point.offset).filter(|offset| *offset > Offset(0))
    }

    /// The partitions with a recovery point above 0.
    pub fn claimed(&self) -> impl Iterator<Item = PartitionId> {
        let claimed = self.known.iter().filter(|(partition, point)| point.offset > Offset(0) && !is_note(**partition));
        claimed.map(|(partition, _)| *partition)
    }

    /// Whether the points belong to the data directory with this id. With foreign or new points, the durable part of
    /// each log is unknown.
    pub fn are_of(&self, directory_id: u128) -> bool {
        // The journals of earlier versions have no directory id.
        self.known.get(&DIRECTORY_NOTE).is_none_or(|point| point.offset == digest(directory_id))
    }

    /// Notes, in the controller's journal, whose points these are from now on.
    ///
    /// # Errors
    /// An I/O error.
    pub fn note_directory(&mut self, disk: &mut dyn Disk, directory_id: u128) -> io::Result<()> {
        self.note(disk, DIRECTORY_NOTE, digest(directory_id))
    }

    /// Notes, in the controller's journal, which member of the quorum this node is.
    ///
    /// # Errors
    /// An I/O error.
    pub fn note_member(&mut self, disk: &mut dyn Disk, raft_id: u64) -> io::Result<()> {
        self.note(disk, MEMBER_NOTE, Offset(raft_id.cast_signed()))
    }

    fn note(&mut self, disk: &mut dyn Disk, note: PartitionId, value: Offset) -> io::Result<()> {
        let before = self.known.get(&note).map(|point| point.offset);
        if before == Some(value) {
            return Ok(());
        }
        match self.record(disk, &[(note, value)]) {
            // A full disk leaves no outdated note in this case, so it is harmless.
            Err(error) if error.kind() == io::ErrorKind::StorageFull && before.is_none() => Ok(()),
            recorded => recorded,
        }
    }

    /// The start of the broker since which this node has been the member of the quorum that it is, if that is known.
    ///
    /// # Errors
    /// Damage in the controller's journal, or an I/O error.
    pub fn member_since(disk: &mut dyn Disk) -> Result<Option<u64>, RecoveryPointsError> {
        let path = LogPath::root().join(DIRECTORY).join(&ShardId::CONTROLLER.to_string());
        Ok(read_journal(disk, &path)?.get(&MEMBER_NOTE).map(|point| point.generation))
    }

    /// Whether something was recorded of this partition in that start of the broker, or later.
    pub fn is_recorded_since(&self, partition: PartitionId, start: u64) -> bool {
        self.known.get(&partition).is_some_and(|point| point.generation >= start)
    }

    /// Appends directly from now on, so that the journal costs a sync of direct appends no fsync.
    pub fn bypass_page_cache(&mut self) {
        self.write_path = WritePath::Direct;
    }

    /// Appends recovery points, which the next sync makes durable. A point may decrease for a truncation.
    ///
    /// # Errors
    /// An I/O error; a full disk leaves the older points.
    pub fn record(&mut self, disk: &mut dyn Disk, points: &[(PartitionId, Offset)]) -> io::Result<()> {
        let point = |offset| Point { generation: self.generation, offset };
        let fresh = points.iter().map(|&(partition, offset)| (partition, point(offset)));
        let fresh: Vec<_> = fresh.filter(|(partition, point)| self.known.get(partition) != Some(point)).collect();
        if fresh.is_empty() {
            return Ok(());
        }

        let bytes: Vec<u8> = fresh.iter().flat_map(|(partition, point)| entry_to_bytes(*partition, *point)).collect();
        let file = match self.file {
            Some(file) => file,
            None => *self.file.insert(disk.open(&self.path, OpenMode::Existing)?),
        };
        self.len = self.write_path.append(disk, file, &[&bytes])?;
        self.known.extend(fresh);
        self.dirty = true;

        if self.len > JOURNAL_BYTES_MIN && self.len > 4 * (self.known.len() * ENTRY_LEN) as u64 {
            self.rewrite(disk)?;
        }
        Ok(())
    }

    /// Drops a partition whose point is durably 0, unless another journal may still have a higher one.
    pub fn forget(&mut self, partition: PartitionId) {
        let is_gone = self.get(partition).is_none() && !self.inherited.contains(&partition);
        if is_gone || planted::is(Bug::PointOutlivesLog) {
            self.known.remove(&partition);
        }
    }

    /// Forgets all partitions but these; what is known of other shards' partitions would stay forever otherwise.
    pub fn retain(&mut self, exists: impl Fn(PartitionId) -> bool) {
        self.known.retain(|partition, _| is_note(*partition) || exists(*partition));
    }

    /// Adds what the next sync must cover.
    pub fn add_dirty(&mut self, disk: &dyn Disk, files: &mut Vec<Pin>, directories: &mut Vec<LogPath>) {
        files.append(&mut self.rewritten);
        if std::mem::take(&mut self.dirty) {
            files.extend(self.file.map(|file| disk.pin(file)));
        }
        if std::mem::take(&mut self.dirty_directory) {
            directories.extend(self.path.parent());
            directories.push(LogPath::root());
        }
    }

    fn rewrite(&mut self, disk: &mut dyn Disk) -> io::Result<()> {
        let mut bytes = HEADER.to_vec();
        for (partition, point) in &self.known {
            bytes.extend_from_slice(&entry_to_bytes(*partition, *point));
        }
        disk.replace(&self.path, &bytes)?;
        if let Some(replaced) = self.file.take() {
            disk.close(replaced);
        }
        self.len = bytes.len() as u64;
        self.dirty_directory = true;
        Ok(())
    }
}

fn entry_to_bytes(partition: PartitionId, point: Point) -> [u8; ENTRY_LEN] {
    let mut bytes = [0; ENTRY_LEN];
    bytes[0..16].copy_from_slice(&partition.topic.0.to_be_bytes());
    bytes[16..20].copy_from_slice(&partition.index.0.to_be_bytes());
    bytes[20..28].copy_from_slice(&point.offset.0.to_be_bytes());
    bytes[28..36].copy_from_slice(&point.generation.to_be_bytes());
    let checksum = crc32fast::hash(&bytes[..36]);
    bytes[36..40].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

fn entry_from_bytes(bytes: &[u8]) -> Option<(PartitionId, Point)> {
    let (topic, rest) = bytes.split_first_chunk()?;
    let (index, rest) = rest.split_first_chunk()?;
    let (offset, rest) = rest.split_first_chunk()?;
    let (generation, rest) = rest.split_first_chunk()?;
    let (checksum, _) = rest.split_first_chunk()?;
    (u32::from_be_bytes(*checksum) == crc32fast::hash(&bytes[..36])).then(|| {
        let topic = TopicId(u128::from_be_bytes(*topic));
        let partition = PartitionId { topic, index: PartitionIndex(i32::from_be_bytes(*index)) };
        (partition, Point { generation: u64::from_be_bytes(*generation), offset: Offset(i64::from_be_bytes(*offset)) })
    })
}

fn is_note(partition: PartitionId) -> bool {
    partition.topic == TopicId(0)
}

/// Tells directories apart; never 0.
fn digest(directory_id: u128) -> Offset {
    let bytes = directory_id.to_be_bytes();
    let (high, low) = bytes.split_at(8);
    let half = |bytes: &[u8]| i64::from_be_bytes(bytes.try_into().expect("an id has two halves of 8 bytes"));
    Offset((half(high) ^ half(low)) | 1)
}

/// Opens a shard's journal and truncates an incomplete last entry. If there is none, creates one that begins with
/// `first`, and reports that.
fn open_journal(disk: &mut dyn Disk, path: &LogPath, first: &[u8]) -> io::Result<(FileId, u64, bool)> {
    let (file, is_new) = match disk.open(path, OpenMode::Existing) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            disk.replace(path, first)?;
            (disk.open(path, OpenMode::Existing)?, true)
        }
        opened => (opened?, false),
    };

    let len = disk.len(file)?;
    let whole = len - (len - HEADER.len() as u64) % ENTRY_LEN as u64;
    if whole < len {
        disk.truncate(file, whole)?;
    }
    Ok((file, whole, is_new))
}

/// Reads the journals of all shards, each by itself.
fn read_journals(
    disk: &mut dyn Disk,
    directory: &LogPath,
) -> Result<Vec<BTreeMap<PartitionId, Point>>, RecoveryPointsError> {
    journals_in(disk, directory)?.iter().map(|path| read_journal(disk, path)).collect()
}

fn journals_in(disk: &dyn Disk, directory: &LogPath) -> io::Result<Vec<LogPath>> {
    let entries = disk.list(directory)?;
    let journals = entries.iter().filter(|entry| entry.name.bytes().all(|c| c.is_ascii_digit()));
    Ok(journals.map(|entry| directory.join(&entry.name)).collect())
}

/// Writes all journals over themselves. Returns them, to be synced.
fn write_again(disk: &mut dyn Disk, directory: &LogPath) -> io::Result<Vec<Pin>> {
    let mut pins = Vec::new();
    for path in journals_in(disk, directory)? {
        let bytes = read_file(disk, &path, JOURNAL_BYTES_MAX)?.unwrap_or_default();
        let file = disk.open(&path, OpenMode::Existing)?;
        let written = disk.overwrite(file, 0, &bytes).map(|()| disk.pin(file));
        disk.close(file);
        match written {
            // A copy-on-write file system needs space for this, and a full disk must not prevent a start.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
            written => pins.push(written?),
        }
    }
    Ok(pins)
}

/// The newest good entry of each partition in one journal.
fn read_journal(disk: &mut dyn Disk, path: &LogPath) -> Result<BTreeMap<PartitionId, Point>, RecoveryPointsError> {
    let Some(bytes) = read_file(disk, path, JOURNAL_BYTES_MAX)? else { return Ok(BTreeMap::new()) };
    let entries = bytes.strip_prefix(&HEADER).ok_or_else(|| RecoveryPointsError::Damaged(path.clone()))?;
    Ok(newest(entries.chunks(ENTRY_LEN).filter_map(entry_from_bytes).map(|entry| [entry])))
}

/// The newest point of each partition: the last one that the latest start of the broker wrote.
fn newest(
    journals: impl IntoIterator<Item = impl IntoIterator<Item = (PartitionId, Point)>>,
) -> BTreeMap<PartitionId, Point> {
    let mut known = BTreeMap::new();
    for (partition, point) in journals.into_iter().flatten() {
        let newest = known.entry(partition).or_insert(point);
        if point.generation >= newest.generation {
            *newest = point;
        }
    }
    known
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;

    fn partition(topic: u128, index: i32) -> PartitionId {
        PartitionId { topic: TopicId(topic), index: PartitionIndex(index) }
    }

    fn journal(shard: u16) -> LogPath {
        LogPath::root().join(DIRECTORY).join(&shard.to_string())
    }

    fn open(disk: &mut MemoryDisk, shard: u16) -> RecoveryPoints {
        RecoveryPoints::open(disk, ShardId(shard)).unwrap()
    }

    #[test]
    fn the_newest_start_of_the_broker_counts_whichever_shard_wrote_it() {
        let mut disk = MemoryDisk::new();
        let mut first = open(&mut disk, 1);
        first.record(&mut disk, &[(partition(7, 0), Offset(100)), (partition(7, 1), Offset(5))]).unwrap();
        first.record(&mut disk, &[(partition(7, 0), Offset(200))]).unwrap();
        let mut second = open(&mut disk, 2);
        assert_eq!(second.get(partition(7, 0)), Some(Offset(200)));
        second.record(&mut disk, &[(partition(7, 0), Offset(150))]).unwrap();
        let third = open(&mut disk, 1);
        assert_eq!(third.get(partition(7, 0)), Some(Offset(150)), "a truncation lowers a point");
        assert_eq!(third.get(partition(7, 1)), Some(Offset(5)));
        assert_eq!(third.get(partition(8, 0)), None);
    }

    #[test]
    fn a_journal_truncated_or_flipped_anywhere_only_loses_entries() {
        let mut disk = MemoryDisk::new();
        let mut points = open(&mut disk, 1);
        for offset in 1..=5 {
            points.record(&mut disk, &[(partition(1, 0), Offset(offset))]).unwrap();
        }
        let len = disk.bytes(&journal(1)).unwrap().len();
        for at in HEADER.len()..len {
            let whole = i64::try_from((at - HEADER.len()) / ENTRY_LEN).unwrap();
            let mut truncated = disk.clone();
            truncated.bytes_mut(&journal(1)).unwrap().truncate(at);
            let mut points = open(&mut truncated, 1);
            assert_eq!(points.get(partition(1, 0)), (whole > 0).then_some(Offset(whole)));
            points.record(&mut truncated, &[(partition(1, 0), Offset(9))]).unwrap();
            assert_eq!(
                open(&mut truncated, 1).get(partition(1, 0)),
                Some(Offset(9)),
                "what follows a torn end is read"
            );
            let mut flipped = disk.clone();
            flipped.bytes_mut(&journal(1)).unwrap()[at] ^= 4;
            let expected = if whole == 4 { 4 } else { 5 };
            assert_eq!(open(&mut flipped, 1).get(partition(1, 0)), Some(Offset(expected)));
        }
        for at in 0..HEADER.len() {
            let mut flipped = disk.clone();
            flipped.bytes_mut(&journal(1)).unwrap()[at] ^= 4;
            assert!(matches!(RecoveryPoints::open(&mut flipped, ShardId(2)), Err(RecoveryPointsError::Damaged(_))));
        }
    }

    #[test]
    fn a_journal_that_has_grown_is_rewritten() {
        let mut disk = MemoryDisk::new();
        let mut points = open(&mut disk, 1);
        points.record(&mut disk, &[(partition(2, 0), Offset(1)), (partition(3, 0), Offset(1))]).unwrap();
        points.record(&mut disk, &[(partition(2, 0), Offset(0))]).unwrap();
        points.forget(partition(2, 0));
        let mut longest = 0;
        for offset in 0..60_000 {
            points.record(&mut disk, &[(partition(1, 0), Offset(offset))]).unwrap();
            points.record(&mut disk, &[(partition(1, 0), Offset(offset))]).unwrap();
            longest = longest.max(points.len);
        }
        assert!((JOURNAL_BYTES_MIN - 100..JOURNAL_BYTES_MIN + 100).contains(&longest), "{longest}");
        let (mut files, mut directories) = (Vec::new(), Vec::new());
        points.add_dirty(&disk, &mut files, &mut directories);
        assert_eq!((files.len(), directories.len()), (1, 2));
        let mut again = open(&mut disk, 1);
        assert_eq!(again.get(partition(1, 0)), Some(Offset(59_999)));
        assert_eq!([2, 3].map(|topic| again.get(partition(topic, 0))), [None, Some(Offset(1))]);
        assert!(!again.known.contains_key(&partition(2, 0)), "what was made and removed in one start leaves nothing");
        again.retain(|partition| partition.topic == TopicId(1));
        assert_eq!(again.get(partition(3, 0)), None);
    }

    /// The open after a rewrite found no descriptor, and the next sync used the file that had been closed.
    #[test]
    fn a_journal_that_cannot_be_opened_after_a_rewrite_is_opened_later() {
        let mut disk = MemoryDisk::new();
        let mut points = open(&mut disk, 1);
        let entry = [(partition(1, 0), Offset(5))];
        points.rewrite(&mut disk).unwrap();

        disk.rename(&journal(1), &journal(9)).unwrap();
        points.record(&mut disk, &entry).unwrap_err();
        points.add_dirty(&disk, &mut Vec::new(), &mut Vec::new());

        disk.rename(&journal(9), &journal(1)).unwrap();
        points.record(&mut disk, &entry).unwrap();
        assert_eq!(open(&mut disk, 1).get(partition(1, 0)), Some(Offset(5)));
    }

    /// A shard rewrites its journal with what it has read of others' partitions: what says that nothing is there any
    /// more must outlive that.
    #[test]
    fn a_point_of_0_stays_while_another_journal_may_contradict_it() {
        let (mut disk, gone) = (MemoryDisk::new(), partition(1, 0));
        open(&mut disk, 1).record(&mut disk, &[(gone, Offset(5))]).unwrap();
        let (mut first, mut second) = (open(&mut disk, 1), open(&mut disk, 2));
        first.record(&mut disk, &[(gone, Offset(0))]).unwrap();
        first.forget(gone);
        second.rewrite(&mut disk).unwrap();
        first.rewrite(&mut disk).unwrap();
        let mut again = open(&mut disk, 1);
        assert_eq!(again.get(gone), None);
        // The second shard learns of it when it starts again, and forgets what it has.
        let mut second = open(&mut disk, 2);
        second.retain(|_| false);
        second.rewrite(&mut disk).unwrap();
        again.forget(gone);
        assert!(again.known.contains_key(&gone), "the second journal spoke when this start began");
        let mut last = open(&mut disk, 1);
        last.forget(gone);
        assert!(!last.known.contains_key(&gone));
    }

    #[test]
    fn points_belong_to_one_directory_and_new_ones_to_none() {
        let (mut disk, controller) = (MemoryDisk::new(), ShardId::CONTROLLER.0);
        let mut points = open(&mut disk, controller);
        assert!(!points.are_of(7), "who has moved the old ones away cannot tell what was durable");
        points.note_directory(&mut disk, 7).unwrap();
        points.retain(|_| false);
        points.rewrite(&mut disk).unwrap();
        let points = open(&mut disk, controller);
        assert_eq!((points.are_of(7), points.are_of(8)), (true, false));
        assert_eq!((points.claimed().count(), RecoveryPoints::read(&mut disk).unwrap().len()), (0, 0));
        // As an earlier version has left it.
        disk.put(&journal(controller), HEADER.to_vec());
        assert!(open(&mut disk, controller).are_of(8));
    }

    #[test]
    fn it_is_known_since_which_start_a_node_has_been_the_same_member() {
        let (mut disk, old) = (MemoryDisk::new(), partition(1, 0));
        let mut controller = open(&mut disk, ShardId::CONTROLLER.0);
        controller.note_member(&mut disk, 1 << 63).unwrap();
        open(&mut disk, 1).record(&mut disk, &[(old, Offset(5))]).unwrap();
        let since = |disk: &mut MemoryDisk| RecoveryPoints::member_since(disk).unwrap().unwrap();
        let first = since(&mut disk);
        open(&mut disk, ShardId::CONTROLLER.0).note_member(&mut disk, 1 << 63).unwrap();
        assert_eq!(since(&mut disk), first);
        assert!(open(&mut disk, 1).is_recorded_since(old, first));
        open(&mut disk, ShardId::CONTROLLER.0).note_member(&mut disk, 2).unwrap();
        let second = since(&mut disk);
        assert!(!open(&mut disk, 1).is_recorded_since(old, second), "another member may know nothing of it");
    }

    #[test]
    fn a_full_disk_keeps_the_older_points() {
        let mut disk = MemoryDisk::new();
        let mut points = open(&mut disk, 1);
        points.record(&mut disk, &[(partition(1, 0), Offset(1))]).unwrap();
        disk.set_capacity(0);
        let error = points.record(&mut disk, &[(partition(1, 0), Offset(2))]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert_eq!(open(&mut disk, 1).get(partition(1, 0)), Some(Offset(1)));
        disk.set_capacity(u64::MAX);
        points.record(&mut disk, &[(partition(1, 0), Offset(2))]).unwrap();
        assert_eq!(
            open(&mut disk, 1).get(partition(1, 0)),
            Some(Offset(2)),
            "the point is recorded when there is room"
        );
    }
}
