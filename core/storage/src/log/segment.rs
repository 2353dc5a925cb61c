//! One segment of a log: a file of batches and its index.

use std::cell::OnceCell;
use std::io;

use highwater_base::ids::{FileId, Offset};
use highwater_wire::records::{BatchHeader, verify_crc};

use super::config::LogConfig;
use super::direct::WritePath;
use super::index::{Index, IndexEntry};
use super::names::{self, Generation};
use super::scan::Headers;
use crate::disk::{Disk, LogPath, OpenMode, is_corruption};
use crate::encryption::{COUNT_LEN, Encryptor};

/// One segment.
#[derive(Debug)]
pub(super) struct Segment {
    /// Its first offset, which names its files.
    pub base: Offset,
    /// How often compaction has rewritten it, which is part of its file names.
    pub generation: Generation,
    /// The offset after its last batch; the base if it has none.
    pub next: Offset,
    /// The file of batches.
    pub file: FileId,
    /// Bytes of whole batches in the file.
    pub size: u64,
    /// The largest timestamp of a record, -1 if there is none.
    pub max_timestamp: i64,
    /// The largest timestamp of the first batch: `segment.ms` counts from it.
    pub first_timestamp: Option<i64>,
    /// When its last batch was first appended to any replica, at the latest. Unknown after recovery has read that batch.
    pub appended_ms: Option<i64>,
    /// The number of its encrypted batches, known after the first append.
    pub encrypted_count: Option<u32>,
    /// The index.
    pub index: Index,
    /// Its path, kept from its first WAL write, since each one names it.
    pub path_in_wal: OnceCell<LogPath>,
}

impl Segment {
    /// Creates the empty segment that begins at `base`.
    pub fn create(disk: &mut dyn Disk, dir: &LogPath, base: Offset) -> io::Result<Self> {
        Self::create_rewritten(disk, dir, base, Generation::ORIGINAL)
    }

    /// Creates the empty segment that will replace compacted ones.
    pub fn create_rewritten(
        disk: &mut dyn Disk,
        dir: &LogPath,
        base: Offset,
        generation: Generation,
    ) -> io::Result<Self> {
        let file = disk.open(&names::log(dir, base, generation), OpenMode::New)?;
        Ok(Self::empty(base, generation, file))
    }

    /// A segment of which nothing was read yet.
    pub fn empty(base: Offset, generation: Generation, file: FileId) -> Self {
        Self {
            base,
            generation,
            next: base,
            file,
            size: 0,
            max_timestamp: -1,
            first_timestamp: None,
            appended_ms: None,
            encrypted_count: None,
            index: Index::new(base),
            path_in_wal: OnceCell::new(),
        }
    }

    /// The file of its batches.
    pub fn path(&self, dir: &LogPath) -> LogPath {
        names::log(dir, self.base, self.generation)
    }

    /// Its open files.
    pub fn files(&self) -> impl Iterator<Item = FileId> + use<> {
        [Some(self.file), self.index.file()].into_iter().flatten()
    }

    /// Closes its files, whose pins stay readable.
    pub fn close(self, disk: &mut dyn Disk) {
        for file in self.files() {
            disk.close(file);
        }
    }

    /// Whether it has no batch.
    pub fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// Whether compaction has left no record in it. Only its first batch is looked at: in a log of records without
    /// timestamps there may be some behind that.
    pub fn is_emptied(&self) -> bool {
        self.max_timestamp < 0 && self.first_timestamp.is_some_and(|first| first >= 0)
    }

    /// The time from which its age counts, if that is known: its last append, or a later timestamp.
    pub fn newest_time(&self) -> Option<i64> {
        self.appended_ms.map(|appended_ms| appended_ms.max(self.max_timestamp))
    }

    /// Whether a batch that is appended at `now_ms` belongs into the next segment, although its timestamp may not say
    /// so. Records with old timestamps or none would otherwise keep one segment young until it is full.
    ///
    /// The time of the first append is not stored, so such a segment ends with the current period of `segment.ms`.
    pub fn is_over_at(&self, now_ms: i64, config: &LogConfig) -> bool {
        let Some((first_ms, last_ms)) = self.first_timestamp.zip(self.appended_ms) else { return false };
        let period_ms = config.roll_ms();
        now_ms.saturating_sub(first_ms) > period_ms && now_ms.checked_div(period_ms) > last_ms.checked_div(period_ms)
    }

    /// Whether a batch, which encryption extends by `overhead` bytes, belongs into the next segment.
    pub fn is_full_for(&self, header: &BatchHeader, overhead: u64, config: &LogConfig) -> bool {
        let size = self.size + header.size_in_bytes() as u64 + overhead;
        let span_ms = self.first_timestamp.map_or(0, |first| header.max_timestamp.saturating_sub(first));
        // The index stores offsets relative to the segment's base, in 32 bits.
        let overflows_index = self.relative(Offset(header.next_offset())).is_none();
        !self.is_empty() && (size > u64::from(config.segment_bytes) || span_ms > config.roll_ms() || overflows_index)
    }

    /// Appends the batches with these headers, whose bytes are `parts`. A full disk leaves the segment as it was.
    pub fn append(
        &mut self,
        disk: &mut dyn Disk,
        path: WritePath,
        parts: &[&[u8]],
        headers: &[BatchHeader],
        index_interval_bytes: u32,
    ) -> io::Result<()> {
        let written = path.append(disk, self.file, parts)?;
        for header in headers {
            self.note(header, index_interval_bytes);
        }
        assert_eq!(written, self.size, "the file holds the segment's batches and nothing else");
        Ok(())
    }

    /// Encrypts and appends batches, given as headers and records, and returns the stored headers. An error leaves the
    /// segment unchanged.
    pub fn append_encrypted<'a>(
        &mut self,
        disk: &mut dyn Disk,
        path: WritePath,
        encryptor: &mut Encryptor,
        batches: impl IntoIterator<Item = (&'a BatchHeader, &'a [u8])>,
        index_interval_bytes: u32,
    ) -> io::Result<Vec<BatchHeader>> {
        let mut count = self.count_at(disk, self.size)?;
        let mut bytes = Vec::new();
        let mut headers = Vec::new();
        for (header, records) in batches {
            count = count.wrapping_add(1);
            headers.push(encryptor.encrypt(header, records, count, &mut bytes));
        }
        self.append(disk, path, &[&bytes], &headers, index_interval_bytes)?;
        self.encrypted_count = Some(count);
        Ok(headers)
    }

    /// The number of encrypted batches before a batch boundary.
    pub fn count_at(&self, disk: &dyn Disk, position: u64) -> io::Result<u32> {
        if let Some(count) = self.encrypted_count.filter(|_| position == self.size) {
            return Ok(count);
        }
        let Some(at) = position.checked_sub(COUNT_LEN as u64) else { return Ok(0) };
        let mut count = [0; COUNT_LEN];
        disk.read_at(self.file, at, &mut count)?;
        Ok(u32::from_be_bytes(count))
    }

    /// Records a batch that was appended to the file.
    pub fn note(&mut self, header: &BatchHeader, index_interval_bytes: u32) {
        // A batch that compaction has emptied has no record with its timestamp.
        if header.record_count > 0 {
            self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        }
        self.first_timestamp.get_or_insert(header.max_timestamp);
        self.appended_ms = None;

        // The marker after a gap may be too far from the base. It is the first batch, where every search can begin.
        let relative_offset = self.relative(Offset(header.base_offset)).or(self.is_empty().then_some(0));
        self.index.note(
            IndexEntry {
                relative_offset: relative_offset.expect("the log rolls before offsets overflow"),
                position: u32::try_from(self.size).expect("the log rolls before positions overflow"),
                max_timestamp: self.max_timestamp,
            },
            index_interval_bytes,
        );

        self.size += header.size_in_bytes() as u64;
        self.next = Offset(header.next_offset());
    }

    /// An offset relative to the base, if the segment can hold it.
    pub fn relative(&self, offset: Offset) -> Option<u32> {
        let relative = offset.0.checked_sub(self.base.0)?;
        i32::try_from(relative).ok().and_then(|relative| u32::try_from(relative).ok())
    }

    /// Where the first batch starts whose records are not all below `offset`: the batch that holds it, or the next one
    /// after a gap. The segment's size if there is none.
    pub fn locate(&self, disk: &dyn Disk, offset: Offset) -> io::Result<u64> {
        if offset >= self.next {
            return Ok(self.size);
        }

        // The index is sparse, so the search continues through the headers from the nearest entry.
        let Some(relative) = self.relative(offset) else { return Ok(0) };
        let hint = self.index.last_where(disk, |entry| entry.relative_offset <= relative)?;
        let mut headers = Headers::new(disk, self.file, self.size);
        let mut position = self.verified(&mut headers, hint)?;
        let mut passed = None;
        while let Some(header) = headers.at(position)? {
            if Offset(header.next_offset()) > offset {
                if let Some(before) = passed.filter(|_| Offset(header.base_offset) > offset) {
                    self.check_batch(disk, before)?;
                }
                return Ok(position);
            }
            passed = Some((position, header.size_in_bytes()));
            position += header.size_in_bytes() as u64;
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, format!("no batch holds offset {offset}")))
    }

    /// Where a read up to `end` stops. As [`Self::locate`], but the batch that begins at `end` may be corrupt.
    pub fn locate_end(&self, disk: &dyn Disk, end: Offset) -> io::Result<u64> {
        self.locate(disk, end).or_else(|error| {
            if !is_corruption(&error) {
                return Err(error);
            }
            let position = self.locate(disk, end.advanced(-1))?;
            let last = Headers::new(disk, self.file, self.size).at(position)?;
            let last = last.filter(|header| header.next_offset() == end.0).ok_or(error)?;
            Ok(position + last.size_in_bytes() as u64)
        })
    }

    /// Checks the batch before a gap: if it is damaged, it may have held what seems to be missing, and readers would
    /// not notice.
    fn check_batch(&self, disk: &dyn Disk, (position, len): (u64, usize)) -> io::Result<()> {
        let mut batch = vec![0; len];
        let read = disk.read_at(self.file, position, &mut batch)?;
        verify_crc(&batch[..read]).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// The last place at or before `limit` where a batch ends, walking from the batch that starts at `from`.
    pub fn last_boundary(&self, disk: &dyn Disk, from: u64, limit: u64) -> io::Result<u64> {
        let hint = self.index.last_where(disk, |entry| u64::from(entry.position) <= limit)?;
        let mut headers = Headers::new(disk, self.file, self.size);
        let mut position = self.verified(&mut headers, hint)?.max(from);
        while let Some(header) = headers.at(position)? {
            let end = position + header.size_in_bytes() as u64;
            if end > limit {
                break;
            }
            position = end;
        }
        Ok(position)
    }

    /// Where the batch at `position` ends.
    pub fn batch_end(&self, disk: &dyn Disk, position: u64) -> io::Result<u64> {
        let header = Headers::new(disk, self.file, self.size).at(position)?;
        Ok(header.map_or(position, |header| position + header.size_in_bytes() as u64))
    }

    /// The position from which to search for the first record with at least this `timestamp`.
    pub fn locate_timestamp(&self, disk: &dyn Disk, timestamp: i64) -> io::Result<u64> {
        let hint = self.index.last_where(disk, |entry| entry.max_timestamp < timestamp)?;
        let mut headers = Headers::new(disk, self.file, self.size);
        self.verified(&mut headers, hint)
    }

    /// The hint's position if a batch with its offset does start there, else the segment's start.
    fn verified(&self, headers: &mut Headers<'_>, hint: Option<IndexEntry>) -> io::Result<u64> {
        let Some(hint) = hint else { return Ok(0) };
        let position = u64::from(hint.position);
        let starts_there = headers
            .maybe_at(position)?
            .is_some_and(|header| self.relative(Offset(header.base_offset)) == Some(hint.relative_offset));
        Ok(if starts_there { position } else { 0 })
    }

    /// About where `offset` lies, without looking at the disk: exact for the newest batches, interpolated elsewhere.
    pub fn estimate(&self, offset: Offset) -> u64 {
        if offset >= self.next {
            return self.size;
        }
        let Some(relative) = self.relative(offset) else { return 0 };
        let (before, after) = self.index.around(relative);
        let (low_offset, low) = before.map_or((0, 0), |entry| (entry.relative_offset, u64::from(entry.position)));
        let end = self.relative(self.next).unwrap_or(u32::MAX);
        let (high_offset, high) =
            after.map_or((end, self.size), |entry| (entry.relative_offset, u64::from(entry.position)));

        let span = u64::from(high_offset.saturating_sub(low_offset)).max(1);
        low + (high - low) * u64::from(relative - low_offset) / span
    }

    /// Writes the new index entries to their file. Returns that file if there were any.
    pub fn flush_index(&mut self, disk: &mut dyn Disk, dir: &LogPath) -> io::Result<Option<FileId>> {
        let written = self.index.flush(disk, &names::index(dir, self.base, self.generation))?;
        Ok(self.index.file().filter(|_| written))
    }

    /// Closes the segment: its index goes to its file and leaves the memory. True if anything was written.
    pub fn close_index(&mut self, disk: &mut dyn Disk, dir: &LogPath) -> io::Result<bool> {
        self.index.close(disk, &names::index(dir, self.base, self.generation))
    }

    /// Asserts the segment's invariants.
    pub fn check(&self) {
        assert!(self.base <= self.next, "a segment does not end before it begins");
        assert!(!self.is_empty() || self.base == self.next, "an empty segment covers no offsets");
        self.index.check(self.size);
    }
}
