//! The records of a batch.

use std::io::{self, BufRead, Read};

use bytes::Bytes;

use super::compression::decompressor;
use super::{BatchError, BatchHeader, Codecs, Compression, StoredRecord};

/// One record, taken out of its batch or to be put into one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Its offset in the partition.
    pub offset: i64,
    /// Milliseconds since the Unix epoch, or -1.
    pub timestamp: i64,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; none is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// Headers in their order; a name may come twice. What is not UTF-8 in a name is replaced.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// What a control record says about its producer's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlType {
    /// The transaction's records must not be seen by `read_committed` readers.
    Abort,
    /// The transaction's records count.
    Commit,
}

impl Record {
    /// A transaction marker, as written by the coordinator with this epoch.
    pub fn marker(control: ControlType, coordinator_epoch: i32, timestamp: i64) -> Self {
        let kind: i16 = match control {
            ControlType::Abort => 0,
            ControlType::Commit => 1,
        };
        let key = [0_i16.to_be_bytes(), kind.to_be_bytes()].concat();
        let value = [&0_i16.to_be_bytes()[..], &coordinator_epoch.to_be_bytes()].concat();
        Self { timestamp, key: Some(key.into()), value: Some(value.into()), ..Self::default() }
    }

    /// What the marker in a control batch says; none for kinds that are not about transactions.
    pub fn control_type(&self) -> Option<ControlType> {
        match self.key.as_deref()? {
            [_, _, 0, 0] => Some(ControlType::Abort),
            [_, _, 0, 1] => Some(ControlType::Commit),
            _ => None,
        }
    }
}

/// What validation needs to know of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSummary {
    /// The record's place in its batch, from 0.
    pub index: i32,
    /// Its offset, relative to the base offset.
    pub offset_delta: i32,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// Whether it has a key, be it empty.
    pub has_key: bool,
}

/// Visits every record of one whole batch and checks that its bytes agree with each other and with the header.
///
/// Nothing is kept: compressed records stream through a fixed buffer.
///
/// # Errors
/// What is wrong with the first bad record, or with the compressed bytes; more than `limit` bytes of decompressed
/// records.
pub fn walk(
    codecs: &mut Codecs,
    batch: &[u8],
    limit: u64,
    mut visit: impl FnMut(RecordSummary),
) -> Result<(), BatchError> {
    let (header, body) = split(batch)?;
    match header.compression()? {
        Compression::None => walk_records(&mut &*body, &header, limit, &mut visit),
        codec => {
            let mut source = decompressor(&mut codecs.decoder, codec, body, limit);
            walk_records(&mut source, &header, limit, &mut visit)
        }
    }
}

pub(super) fn split(batch: &[u8]) -> Result<(BatchHeader, &[u8]), BatchError> {
    let header = BatchHeader::parse(batch)?;
    let (have, need) = (batch.len(), header.size_in_bytes());
    let body = batch.get(BatchHeader::LEN..need).ok_or(BatchError::Truncated { have, need })?;
    Ok((header, body))
}

fn walk_records(
    source: &mut impl BufRead,
    header: &BatchHeader,
    limit: u64,
    visit: &mut impl FnMut(RecordSummary),
) -> Result<(), BatchError> {
    for index in 0..header.record_count {
        let summary = walk_record(source, header, index).map_err(|fault| fault.into_error(index, limit))?;
        visit(summary);
    }
    match source.fill_buf() {
        Ok([]) => Ok(()),
        Ok(_) => Err(BatchError::Record { index: header.record_count, reason: "bytes follow the last record" }),
        Err(error) => Err(Fault::from(error).into_error(header.record_count, limit)),
    }
}

fn walk_record(source: &mut impl BufRead, header: &BatchHeader, index: i32) -> Result<RecordSummary, Fault> {
    let mut fields = Fields::of_record(source)?;
    fields.skip(1)?; // attributes: none are defined
    let timestamp_delta = fields.varlong()?;
    let offset_delta = fields.varint()?;
    let key = fields.length()?;
    fields.skip(key.unwrap_or(0))?;
    let value = fields.length()?;
    fields.skip(value.unwrap_or(0))?;
    for _ in 0..fields.header_count()? {
        let name = fields.length()?.ok_or(Fault::Reason("a header has no name"))?;
        fields.skip(name)?;
        let value = fields.length()?;
        fields.skip(value.unwrap_or(0))?;
    }
    fields.end()?;
    Ok(RecordSummary { index, offset_delta, timestamp: header.timestamp(timestamp_delta), has_key: key.is_some() })
}

/// Takes the records out of one whole batch. Compressed records are decompressed at once, into at most `limit` bytes;
/// keys and values share the batch's or that memory.
///
/// # Errors
/// A bad header, an unknown compression type, or compressed bytes that are invalid or exceed the limit.
pub fn records(batch: &Bytes, limit: u64) -> Result<RecordIter, BatchError> {
    records_with(&mut Codecs::default(), batch, limit)
}

/// As [`records`], but reuses the codec contexts.
///
/// # Errors
/// The same.
pub fn records_with(codecs: &mut Codecs, batch: &Bytes, limit: u64) -> Result<RecordIter, BatchError> {
    let (header, body) = split(batch)?;
    let rest = match header.compression()? {
        Compression::None => batch.slice_ref(body),
        codec => {
            let mut plain = Vec::new();
            let read = decompressor(&mut codecs.decoder, codec, body, limit).read_to_end(&mut plain);
            read.map_err(|error| Fault::from(error).into_error(0, limit))?;
            plain.into()
        }
    };
    Ok(RecordIter { header, rest, index: 0 })
}

/// The records of one batch. After an error nothing follows.
#[derive(Clone, Debug)]
pub struct RecordIter {
    pub(super) header: BatchHeader,
    pub(super) rest: Bytes,
    index: i32,
}

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.index >= self.header.record_count {
            return None;
        }
        let index = self.index;
        self.index += 1;
        let record = self.take_record();
        if record.is_err() {
            self.index = self.header.record_count;
        }
        Some(record.map_err(|fault| fault.into_error(index, u64::MAX)))
    }
}

/// A record that borrows from its batch.
#[derive(Clone, Copy, Debug)]
pub struct RecordView<'a> {
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value.
    pub value: Option<&'a [u8]>,
    /// The header count, and the headers.
    headers: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// The value of the last header with this name. Malformed headers count as absent.
    pub fn header(&self, name: &str) -> Option<&'a [u8]> {
        let (mut rest, mut found) = (self.headers, None);
        for _ in 0..take_length(&mut rest)?? {
            let (key, value) = (take_slice(&mut rest)??, take_slice(&mut rest)?);
            found = if key == name.as_bytes() { value } else { found };
        }
        found
    }

    #[inline]
    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let mut fields = take_slice(rest)??.get(1..)?;
        take_varlong(&mut fields)?;
        take_varlong(&mut fields)?;
        Some(Self { key: take_slice(&mut fields)?, value: take_slice(&mut fields)?, headers: fields })
    }
}

#[inline]
pub(super) fn take_varlong(rest: &mut &[u8]) -> Option<i64> {
    let mut zigzag = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
        }
    }
    None
}

/// `None` if it is malformed, and `Some(None)` for null.
#[inline]
fn take_length(rest: &mut &[u8]) -> Option<Option<usize>> {
    take_varlong(rest).map(|length| usize::try_from(length).ok())
}

#[inline]
pub(super) fn take_slice<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    take_length(rest)?.map_or(Some(None), |length| rest.split_off(..length).map(Some))
}

impl RecordIter {
    /// The remaining records, without allocating or counting references. A malformed record is `None`, and the last.
    /// Only [`walk`] checks all of a record.
    #[inline]
    pub fn views(&self) -> impl Iterator<Item = Option<RecordView<'_>>> {
        let mut rest = Some(&self.rest[..]);
        (self.index..self.header.record_count).map_while(move |_| {
            let view = RecordView::take(rest.as_mut()?);
            rest = rest.filter(|_| view.is_some());
            Some(view)
        })
    }

    /// The next record as it is stored.
    pub(super) fn next_stored(&mut self) -> Option<Result<StoredRecord, BatchError>> {
        if self.index >= self.header.record_count {
            return None;
        }
        let index = self.index;
        self.index += 1;
        let record = self.take_stored();
        if record.is_err() {
            self.index = self.header.record_count;
        }
        Some(record.map_err(|fault| fault.into_error(index, u64::MAX)))
    }

    fn take_stored(&mut self) -> Result<StoredRecord, Fault> {
        let whole = self.rest.clone();
        let mut source = &whole[..];
        let mut fields = Fields::of_record(&mut source)?;
        fields.skip(1)?;
        let timestamp_delta = fields.varlong()?;
        let tail_at = whole.len() - fields.source.len();
        let offset = self.header.base_offset.saturating_add(i64::from(fields.varint()?));
        let key = fields.take_bytes(&whole)?;
        let has_value = fields.length()?.is_some();
        fields.skip(fields.left)?;
        let len = whole.len() - source.len();
        let bytes = self.rest.split_to(len);
        Ok(StoredRecord { offset, key, has_value, timestamp_delta, bytes, tail_at })
    }

    #[inline]
    fn take_record(&mut self) -> Result<Record, Fault> {
        let whole = &self.rest;
        let mut source = &whole[..];
        let mut fields = Fields::of_record(&mut source)?;
        fields.skip(1)?;
        let timestamp = self.header.timestamp(fields.varlong()?);
        let offset = self.header.base_offset.saturating_add(i64::from(fields.varint()?));
        let key = fields.take_bytes(whole)?;
        let value = fields.take_bytes(whole)?;
        let count = fields.header_count()?;
        let mut headers = Vec::with_capacity(count.min(whole.len() / 2));
        for _ in 0..count {
            let name = fields.take_bytes(whole)?.ok_or(Fault::Reason("a header has no name"))?;
            headers.push((String::from_utf8_lossy(&name).into_owned(), fields.take_bytes(whole)?));
        }
        fields.end()?;
        let len = whole.len() - source.len();
        bytes::Buf::advance(&mut self.rest, len);
        Ok(Record { offset, timestamp, key, value, headers })
    }
}

/// What stopped the reading of a record.
pub(super) enum Fault {
    Reason(&'static str),
    Io(io::Error),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl Fault {
    pub(super) fn into_error(self, index: i32, limit: u64) -> BatchError {
        match self {
            Self::Reason(reason) => BatchError::Record { index, reason },
            // The decompressor says so when it reaches its limit.
            Self::Io(error) if error.kind() == io::ErrorKind::FileTooLarge => BatchError::TooLarge(limit),
            Self::Io(error) => BatchError::Decompress(error.to_string()),
        }
    }
}

/// The fields of one record, which says how long it is. A broker reads six numbers of every record that it is given, so what
/// reads a number is always inlined.
struct Fields<'a, R> {
    source: &'a mut R,
    left: usize,
}

impl<'a, R: BufRead> Fields<'a, R> {
    /// Reads the record's length.
    #[inline(always)]
    fn of_record(source: &'a mut R) -> Result<Self, Fault> {
        let mut fields = Self { source, left: usize::MAX };
        let length = fields.varint()?;
        fields.left = usize::try_from(length).map_err(|_| Fault::Reason("its length is negative"))?;
        Ok(fields)
    }

    #[inline(always)]
    fn byte(&mut self) -> Result<u8, Fault> {
        self.claim(1)?;
        let byte = *self.source.fill_buf()?.first().ok_or(Fault::Reason("the batch ends inside it"))?;
        self.source.consume(1);
        Ok(byte)
    }

    /// Takes `count` bytes off what the record may still use.
    fn claim(&mut self, count: usize) -> Result<(), Fault> {
        self.left = self.left.checked_sub(count).ok_or(Fault::Reason("a field reaches beyond its end"))?;
        Ok(())
    }

    fn skip(&mut self, count: usize) -> Result<(), Fault> {
        self.claim(count)?;
        let mut left = count;
        while left > 0 {
            let available = self.source.fill_buf()?.len();
            if available == 0 {
                return Err(Fault::Reason("the batch ends inside it"));
            }
            let step = available.min(left);
            self.source.consume(step);
            left -= step;
        }
        Ok(())
    }

    #[inline(always)]
    fn varint(&mut self) -> Result<i32, Fault> {
        let raw = self.unsigned::<5>()?;
        let raw = u32::try_from(raw).map_err(|_| Fault::Reason("a number has more than 32 bits"))?;
        Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
    }

    #[inline(always)]
    fn varlong(&mut self) -> Result<i64, Fault> {
        let raw = self.unsigned::<10>()?;
        Ok((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
    }

    #[inline(always)]
    fn unsigned<const BYTES_MAX: u32>(&mut self) -> Result<u64, Fault> {
        let mut value = 0;
        for at in 0..BYTES_MAX {
            let byte = u64::from(self.byte()?);
            let bits = byte & 0x7f;
            if at == 9 && bits > 1 {
                break;
            }
            value |= bits << (7 * at);
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(Fault::Reason("a number has too many bytes"))
    }

    /// The length of a nullable field.
    #[inline(always)]
    fn length(&mut self) -> Result<Option<usize>, Fault> {
        match self.varint()? {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| Fault::Reason("a field's length is negative")),
        }
    }

    #[inline(always)]
    fn header_count(&mut self) -> Result<usize, Fault> {
        usize::try_from(self.varint()?).map_err(|_| Fault::Reason("its number of headers is negative"))
    }

    fn end(&self) -> Result<(), Fault> {
        if self.left == 0 { Ok(()) } else { Err(Fault::Reason("its fields are shorter than its length")) }
    }
}

impl Fields<'_, &[u8]> {
    /// Takes a nullable field, as a share of `whole`, in which the source lies.
    #[inline(always)]
    fn take_bytes(&mut self, whole: &Bytes) -> Result<Option<Bytes>, Fault> {
        let Some(length) = self.length()? else { return Ok(None) };
        self.claim(length)?;
        let taken = self.source.split_off(..length).ok_or(Fault::Reason("the batch ends inside it"))?;
        Ok(Some(whole.slice_ref(taken)))
    }
}
