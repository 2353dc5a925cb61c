//! One open file, and the position in it.
//!
//! Every read starts [`TAIL_BYTES`] before the position, and compares those bytes with what was read there. So a file
//! that was truncated is noticed even if it has grown past the position again.

use std::fs::{File, Metadata};
use std::os::unix::fs::MetadataExt;

use highwater_connect_api::{Data, Error, Object, Result};

use super::Settings;
use super::layout::Layout;
use super::text::End;
use crate::{explain, read_at};

/// How many bytes before the position identify the file's content.
const TAIL_BYTES: usize = 1024;
/// How much is read at once, unless a record is longer.
const CHUNK_BYTES: usize = 256 << 10;

/// The source offset: Java's `position`, and a `fingerprint`, which Java ignores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bookmark {
    pub(super) position: u64,
    /// Java's offsets have none, nor have those that a user has written.
    pub(super) fingerprint: Option<Fingerprint>,
}

/// Identifies the file that a position is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    pub(super) inode: u64,
    /// The CRC-32 of the last [`TAIL_BYTES`] before the position.
    checksum: u32,
}

impl Bookmark {
    pub(super) fn parse(offset: &Object) -> Result<Self> {
        let position =
            offset.get("position").and_then(serde_json::Value::as_i64).and_then(|number| number.try_into().ok());
        let position: u64 = position.ok_or_else(|| Error::config("the offset must have a position of 0 or more"))?;

        let fingerprint = || {
            // The fingerprint repeats the position, so it is ignored once a user edits only the position.
            let text = offset.get("fingerprint")?.as_str()?.strip_prefix(&format!("{position}:"))?;
            let (inode, checksum) = text.split_once(':')?;
            Some(Fingerprint { inode: inode.parse().ok()?, checksum: checksum.parse().ok()? })
        };
        Ok(Self { position, fingerprint: fingerprint() })
    }

    pub(super) fn to_offset(self) -> Object {
        let Self { position, fingerprint } = self;
        let mut offset = Object::new();
        offset.insert("position".to_owned(), position.into());
        if let Some(Fingerprint { inode, checksum }) = fingerprint {
            offset.insert("fingerprint".to_owned(), format!("{position}:{inode}:{checksum}").into());
        }
        offset
    }
}

/// What a read does with a last record that has no line break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unterminated {
    /// The writer may continue it.
    Wait,
    /// The writer has paused for long: take it if it is well-formed.
    TakeIfValid,
    /// The file is complete.
    Take,
}

/// The result of [`Reader::read`].
pub(super) enum Read {
    /// The position has moved over these records. There may be none.
    Advanced(Parsed),
    /// There is no further record.
    End,
    /// The file no longer has the bytes that were read.
    Overwritten,
}

/// The records of one read.
#[derive(Default)]
pub(super) struct Parsed {
    pub(super) values: Vec<Data>,
    /// The errors of the records that were skipped.
    pub(super) unreadable: Vec<Error>,
}

/// A file that is being read.
pub(super) struct Reader {
    file: File,
    inode: u64,
    position: u64,
    /// The bytes before the position.
    tail: Vec<u8>,
    layout: Option<Layout>,
}

impl Reader {
    /// A reader at `bookmark`, if the file has the content that the bookmark describes.
    pub(super) fn resume(file: File, bookmark: Bookmark) -> Result<Option<Self>> {
        let inode = file.metadata().map_err(|error| explain(&error))?.ino();
        let length = bookmark.position.min(TAIL_BYTES as u64);
        let tail = read_at(&file, bookmark.position - length, length as usize)?;

        let is_same = bookmark.fingerprint.is_none_or(|fingerprint| fingerprint.checksum == crc32fast::hash(&tail));
        if !is_same || tail.len() as u64 != length {
            return Ok(None);
        }
        Ok(Some(Self { file, inode, position: bookmark.position, tail, layout: None }))
    }

    pub(super) fn bookmark(&self) -> Bookmark {
        let fingerprint = Fingerprint { inode: self.inode, checksum: crc32fast::hash(&self.tail) };
        Bookmark { position: self.position, fingerprint: Some(fingerprint) }
    }

    pub(super) fn metadata(&self) -> Result<Metadata> {
        self.file.metadata().map_err(|error| explain(&error))
    }

    /// Reads one batch. A record that cannot be read is an error only once all records before it have been returned.
    pub(super) fn read(&mut self, settings: &Settings, unterminated: Unterminated) -> Result<Read> {
        let mut length = CHUNK_BYTES;
        loop {
            let window = read_at(&self.file, self.position - self.tail.len() as u64, self.tail.len() + length)?;
            let Some(new) = window.strip_prefix(&self.tail[..]) else { return Ok(Read::Overwritten) };
            if self.layout.is_none() {
                return self.detect_layout(settings);
            }

            let is_at_end = new.len() < length;
            let last_record = if is_at_end { unterminated } else { Unterminated::Wait };
            let (parsed, taken) = self.split(new, settings, last_record)?;
            if taken > 0 {
                self.advance(&new[..taken]);
                return Ok(Read::Advanced(parsed));
            }

            // The window has no complete record.
            if new.len() > settings.line_bytes_max {
                return Err(self.locate(too_long(settings)));
            }
            if is_at_end {
                return Ok(Read::End);
            }
            length *= 2;
        }
    }

    fn detect_layout(&mut self, settings: &Settings) -> Result<Read> {
        let length = settings.line_bytes_max.max(CHUNK_BYTES);
        let head = read_at(&self.file, 0, length)?;
        let Some(layout) = Layout::detect(&head, settings)? else {
            return if head.len() < length { Ok(Read::End) } else { Err(too_long(settings).about("the header")) };
        };

        self.advance(head.get(self.position as usize..layout.start).unwrap_or_default());
        self.layout = Some(layout);
        Ok(Read::Advanced(Parsed::default()))
    }

    /// The records at the start of `new`, and the number of bytes that they take.
    fn split(&self, new: &[u8], settings: &Settings, unterminated: Unterminated) -> Result<(Parsed, usize)> {
        let layout = self.layout.as_ref().expect("the layout is detected first");
        let mut parsed = Parsed::default();
        let mut taken = layout.filler(&self.tail, new, self.position == layout.start as u64);
        while parsed.values.len() + parsed.unreadable.len() < settings.batch_size && taken < new.len() {
            let rest = &new[taken..];
            let terminated = layout.record_end(rest);
            let whole = (unterminated != Unterminated::Wait).then_some(End { content: rest.len(), next: rest.len() });
            let Some(end) = terminated.or(whole) else { break };

            let position = self.position + taken as u64;
            let fits = end.content <= settings.line_bytes_max;
            let outcome = if fits { layout.parse(&rest[..end.content]) } else { Err(too_long(settings)) };
            let may_continue = terminated.is_none() && unterminated != Unterminated::Take;
            match outcome {
                Ok(value) => parsed.values.extend(value),
                // The writer may still complete the record. Only a whole one can be skipped.
                Err(_) if may_continue && (settings.skips_bad_records || !layout.charset.stays_malformed(rest)) => {
                    break;
                }
                Err(error) if fits && settings.skips_bad_records => {
                    parsed.unreadable.push(error.about(format_args!("{}: the line at byte {position}", settings.file)));
                }
                // The records before it are returned first, and the next read fails.
                Err(_) if taken > 0 => break,
                Err(error) => return Err(self.locate(error)),
            }
            taken += end.next;
        }
        Ok((parsed, taken))
    }

    fn advance(&mut self, bytes: &[u8]) {
        self.position += bytes.len() as u64;
        self.tail.extend_from_slice(&bytes[bytes.len().saturating_sub(TAIL_BYTES)..]);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
    }

    /// Adds the line, or its position if the line is unknown.
    fn locate(&self, error: Error) -> Error {
        let position = self.position;
        match self.layout.as_ref().and_then(|layout| layout.charset.line_at(&self.file, position)) {
            Some(line) => error.about(format_args!("line {line}")),
            None => error.about(format_args!("the line at byte {position}")),
        }
    }
}

fn too_long(settings: &Settings) -> Error {
    Error::config(format_args!("it is longer than {} bytes", settings.line_bytes_max))
        .with_remedy("Raise line.bytes.max. In CSV, look for a quote that is not closed.")
}
