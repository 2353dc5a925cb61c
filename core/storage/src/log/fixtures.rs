//! Batches and segments for the tests of a log and of its parts.

use bytes::Bytes;
use highwater_base::ids::Offset;
use highwater_base::time::{Now, WallMs};
use highwater_wire::records::{BatchBuilder, BatchHeader, Compression, ControlType, Marker, Record};

use super::direct::WritePath;
use super::durability::Durability;
use super::read::View;
use super::segment::Segment;
use super::segments::Segments;
use crate::disk::memory::MemoryDisk;
use crate::disk::{Disk, LogPath};

pub fn now(ms: i64) -> Now {
    Now { wall: WallMs(ms), ..Now::default() }
}

pub fn dir() -> LogPath {
    LogPath::root().join("t-0")
}

pub fn record(timestamp: i64, value: &str) -> Record {
    Record { timestamp, key: Some("k".into()), value: Some(value.to_owned().into()), ..Record::default() }
}

pub fn batch(count: usize, timestamp: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    for at in 0..count {
        builder.push(&record(timestamp, &format!("value {at} at {timestamp}")));
    }
    builder.build()
}

pub fn produced(id: i64, epoch: i16, sequence: i32, count: usize) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).producer(id, epoch, sequence);
    for at in 0..count {
        builder.push(&record(1000, &format!("{id} {epoch} {sequence} {at}")));
    }
    builder.build()
}

/// One record of the producer `id` in a transaction.
pub fn in_transaction(id: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).producer(id, 0, 0).transactional();
    builder.push(&record(1000, "open"));
    builder.build()
}

pub fn marker(id: i64, control: ControlType) -> Bytes {
    Marker { control, coordinator_epoch: 0 }.to_batch(id, 0, 1000)
}

/// The header that `batch` has at `offset`, in leader epoch 0.
pub fn header_at(offset: i64, batch: &[u8]) -> BatchHeader {
    BatchHeader { base_offset: offset, partition_leader_epoch: 0, ..BatchHeader::parse(batch).unwrap() }
}

/// Segments from offset 0 on, with these batches each. Every batch has an index entry.
pub fn segments_of(batches: &[&[Bytes]]) -> (MemoryDisk, Segments) {
    let mut disk = MemoryDisk::new();
    disk.create_dir(&dir()).unwrap();

    let mut segments: Vec<Segment> = Vec::new();
    for batches in batches {
        if let Some(last) = segments.last_mut() {
            last.close_index(&mut disk, &dir()).unwrap();
        }
        let base = segments.last().map_or(Offset(0), |last| last.next);
        let mut segment = Segment::create(&mut disk, &dir(), base).unwrap();
        for batch in *batches {
            let header = header_at(segment.next.0, batch);
            let parts = [&header.to_bytes()[..], &batch[BatchHeader::LEN..]];
            segment.append(&mut disk, WritePath::PageCache, &parts, &[header], 1).unwrap();
            segment.appended_ms = Some(header.max_timestamp).filter(|timestamp| *timestamp >= 0);
        }
        segments.push(segment);
    }
    (disk, Segments::new(segments))
}

/// Segments of equal size at 0, 4 and 8. Each has two batches of two records, from the times 1000, 2000 and 3000.
pub fn three_segments() -> (MemoryDisk, Segments) {
    let [first, second, third] = [1000, 2000, 3000].map(|timestamp| [batch(2, timestamp), batch(2, timestamp)]);
    segments_of(&[&first, &second, &third])
}

pub fn bases<'a>(segments: impl IntoIterator<Item = &'a Segment>) -> Vec<i64> {
    segments.into_iter().map(|segment| segment.base.0).collect()
}

pub fn view(segments: &Segments, start: i64) -> View<'_> {
    View { segments, start: Offset(start), keys: None }
}

/// Completes a full sync of a log that ends at `end`.
pub fn sync_up_to(disk: &MemoryDisk, durability: &mut Durability, end: i64) {
    let dirty = durability.submit(disk, &dir(), Offset(end), 0).expect("there are changes");
    durability.mark_synced(dirty.upto);
}
