//! A log's checkpoint, which bounds the work of recovery.
//!
//! A checkpoint records that everything below an offset is synced and valid, together with the state derived from those
//! batches. It is written only once that is true. Recovery reads only the batches after it.

use bytes::BufMut;
use highwater_base::ids::Offset;

use super::leader_epochs::LeaderEpochs;
use super::names::{self, Generation};
use super::producers::Producers;
use super::segment::Segment;
use super::small_file::{self, Contents, SmallFileError};
use super::transactions::EndedTransactions;
use crate::disk::LogPath;

const TAG: [u8; 4] = *b"HWcp";
const VERSION: u16 = 6;

/// The version without transaction markers and aborts.
const VERSION_WITHOUT_TRANSACTIONS: u16 = 5;

/// The version without the ages of segments that lack timestamps.
const VERSION_WITHOUT_AGES: u16 = 4;

/// The version without the leader epochs, which have a file of their own beside it.
const VERSION_WITHOUT_EPOCHS: u16 = 3;

/// The version without the producers' idle times.
const VERSION_WITHOUT_IDLE_TIMES: u16 = 2;

/// The version without segment generations and the cleaned offset.
const VERSION_WITHOUT_COMPACTION: u16 = 1;

/// The append time of a segment that versions before 0.2.0 have written. Its timestamps alone give its age.
pub(super) const APPENDED_LONG_AGO: i64 = 0;

/// What those versions have stored in place of an append time.
const STORED_WITHOUT_APPEND_TIME: i64 = -1;

/// What is stored for an append time that is unknown.
const STORED_UNKNOWN_APPEND_TIME: i64 = -2;

/// The state of a log at an offset, from which recovery resumes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    /// The offset below which all records were flushed.
    pub offset: Offset,
    /// The offset below which every record has been through a compaction.
    pub cleaned: Offset,
    /// The segments in offset order. The last one was active.
    pub segments: Vec<SegmentMark>,
    /// The producers' state before the offset.
    pub producers: Producers,
    /// The transactions that were aborted before the offset.
    pub ended: EndedTransactions,
    /// The leader epochs before the offset; none if an earlier version has written it.
    pub epochs: Option<LeaderEpochs>,
}

/// A checkpoint's description of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentMark {
    pub base: Offset,
    pub generation: Generation,
    pub next: Offset,
    pub size: u64,
    pub max_timestamp: i64,
    pub first_timestamp: Option<i64>,
    pub appended_ms: Option<i64>,
    /// How many entries the file of the index had.
    pub index_entries: usize,
}

impl SegmentMark {
    const LEN: usize = 49;

    /// The file of its batches.
    pub fn path(&self, dir: &LogPath) -> LogPath {
        names::log(dir, self.base, self.generation)
    }

    /// A segment that is to be read from its start.
    pub fn unread(base: Offset, generation: Generation) -> Self {
        Self {
            base,
            generation,
            next: base,
            size: 0,
            max_timestamp: -1,
            first_timestamp: None,
            appended_ms: None,
            index_entries: 0,
        }
    }

    /// Describes a segment whose index is flushed.
    pub fn of(segment: &Segment) -> Self {
        Self {
            base: segment.base,
            generation: segment.generation,
            next: segment.next,
            size: segment.size,
            max_timestamp: segment.max_timestamp,
            first_timestamp: segment.first_timestamp,
            appended_ms: segment.appended_ms,
            index_entries: segment.index.len(),
        }
    }

    /// Encodes all fields but `appended_ms`, which has its own section in the file.
    fn put(&self, contents: &mut Vec<u8>) {
        contents.put_i64(self.base.0);
        contents.put_u32(self.generation.0);
        contents.put_i64(self.next.0);
        contents.put_u64(self.size);
        contents.put_i64(self.max_timestamp);
        contents.put_u8(u8::from(self.first_timestamp.is_some()));
        contents.put_i64(self.first_timestamp.unwrap_or(0));
        contents.put_u32(u32::try_from(self.index_entries).expect("positions have 32 bits"));
    }

    fn take(contents: &mut Contents<'_>, lacks_compaction: bool) -> Result<Self, SmallFileError> {
        let base = Offset(contents.i64()?);
        let generation = if lacks_compaction { Generation::ORIGINAL } else { Generation(contents.u32()?) };
        let next = Offset(contents.i64()?);
        let size = contents.u64()?;
        let max_timestamp = contents.i64()?;
        let has_first = contents.u8()? == 1;
        let first = contents.i64()?;
        let index_entries = usize::try_from(contents.u32()?).map_err(|_| SmallFileError::Damaged)?;
        let first_timestamp = has_first.then_some(first);
        let appended_ms = (max_timestamp >= 0).then_some(APPENDED_LONG_AGO);

        Ok(Self { base, generation, next, size, max_timestamp, first_timestamp, appended_ms, index_entries })
    }
}

impl Checkpoint {
    /// Whether a segment file belongs to the log. Others were removed and reappeared, were replaced by compaction, or
    /// are its unfinished output.
    pub fn includes(&self, file: (Offset, Generation)) -> bool {
        let is_later = file.0 >= self.offset && file.1 == Generation::ORIGINAL;
        is_later || self.segments.iter().any(|mark| (mark.base, mark.generation) == file)
    }

    /// The contents of the file.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut contents = Vec::new();
        contents.put_i64(self.offset.0);
        contents.put_i64(self.cleaned.0);
        contents.put_u32(u32::try_from(self.segments.len()).expect("fewer segments than 2^32"));
        for mark in &self.segments {
            mark.put(&mut contents);
        }
        self.producers.put(&mut contents);
        self.epochs.as_ref().expect("this version knows the epochs").put(&mut contents);

        for mark in &self.segments {
            contents.put_i64(mark.appended_ms.unwrap_or(STORED_UNKNOWN_APPEND_TIME));
        }
        self.producers.put_markers(&mut contents);
        self.ended.put(&mut contents);
        small_file::frame(TAG, VERSION, &contents)
    }

    /// Reads the file.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, SmallFileError> {
        let (version, mut contents) = small_file::unframe_any(TAG, VERSION, bytes)?;
        let lacks_compaction = version == VERSION_WITHOUT_COMPACTION;
        let offset = Offset(contents.i64()?);
        let cleaned = if lacks_compaction { Offset(0) } else { Offset(contents.i64()?) };

        let mark_len = if lacks_compaction { SegmentMark::LEN - size_of::<Generation>() } else { SegmentMark::LEN };
        let mut segments = Vec::new();
        for _ in 0..contents.count(mark_len)? {
            segments.push(SegmentMark::take(&mut contents, lacks_compaction)?);
        }

        let mut producers = Producers::take(&mut contents, version > VERSION_WITHOUT_IDLE_TIMES)?;
        let has_epochs = version > VERSION_WITHOUT_EPOCHS;
        let epochs = if has_epochs { Some(LeaderEpochs::take(&mut contents)?) } else { None };
        if version > VERSION_WITHOUT_AGES {
            for mark in &mut segments {
                let stored = contents.i64()?;
                if stored != STORED_WITHOUT_APPEND_TIME {
                    mark.appended_ms = (stored >= 0).then_some(stored);
                }
            }
        }

        let mut ended = EndedTransactions::default();
        if version > VERSION_WITHOUT_TRANSACTIONS {
            producers.take_markers(&mut contents)?;
            ended = EndedTransactions::take(&mut contents)?;
        }

        contents.end()?;
        Ok(Self { offset, cleaned, segments, producers, ended, epochs })
    }
}

#[cfg(test)]
mod tests {
    use highwater_base::ids::LeaderEpoch;

    use super::*;

    #[test]
    fn a_checkpoint_from_before_compaction_is_read() {
        let mark = |base, generation| SegmentMark {
            base: Offset(base),
            generation: Generation(generation),
            next: Offset(base + 10),
            size: 700,
            max_timestamp: 5,
            first_timestamp: Some(3),
            appended_ms: Some(APPENDED_LONG_AGO),
            index_entries: 2,
        };
        let (offset, producers) = (Offset(20), Producers::default());
        let segments = vec![mark(0, 4), mark(10, 0)];
        let mut epochs = LeaderEpochs::default();
        epochs.assign(LeaderEpoch(3), Offset(10));
        let (cleaned, epochs) = (Offset(10), Some(epochs));
        let checkpoint = Checkpoint {
            offset,
            cleaned,
            segments,
            producers: producers.clone(),
            ended: EndedTransactions::default(),
            epochs,
        };
        assert_eq!(Checkpoint::from_bytes(&checkpoint.to_bytes()), Ok(checkpoint.clone()));
        for (stored, expected) in
            [(Some(9), Some(9)), (None, None), (Some(STORED_WITHOUT_APPEND_TIME), Some(APPENDED_LONG_AGO))]
        {
            let mut dated = checkpoint.clone();
            dated.segments[1].appended_ms = stored;
            assert_eq!(Checkpoint::from_bytes(&dated.to_bytes()).unwrap().segments[1].appended_ms, expected);
        }
        let mut contents = Vec::new();
        contents.put_i64(20);
        contents.put_u32(2);
        for base in [0, 10] {
            contents.put_i64(base);
            contents.put_i64(base + 10);
            contents.put_u64(700);
            contents.put_i64(5);
            contents.put_u8(1);
            contents.put_i64(3);
            contents.put_u32(2);
        }
        producers.put(&mut contents);
        let old = small_file::frame(TAG, VERSION_WITHOUT_COMPACTION, &contents);
        let (cleaned, segments) = (Offset(0), vec![mark(0, 0), mark(10, 0)]);
        let expected =
            Checkpoint { offset, cleaned, segments, producers, ended: EndedTransactions::default(), epochs: None };
        assert_eq!(Checkpoint::from_bytes(&old), Ok(expected));
        let newer = small_file::frame(TAG, VERSION + 1, &contents);
        assert_eq!(Checkpoint::from_bytes(&newer), Err(SmallFileError::Version(VERSION + 1)));
    }
}
