//! Many outgoing records in one buffer.
//!
//! A small [`OutgoingRecord`] spends more time on its reference counts and on being moved than on its bytes. A packed
//! record owns nothing, and stays where it is until the producer encodes it into a batch.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_wire::records::RecordParts;

use crate::OutgoingRecord;

/// How many of the last topics are searched before a topic is listed again.
const TOPICS_SEARCHED_MAX: usize = 8;

/// The records of an [`Operation::ProducePacked`](crate::Operation::ProducePacked), in order.
#[derive(Debug, Default)]
pub struct PackedRecords {
    entries: Vec<Entry>,
    topics: Vec<Arc<str>>,
    /// Each record's key, and then its value.
    bytes: Vec<u8>,
    headers: Vec<(String, Option<Bytes>)>,
}

/// An [`OutgoingRecord`] that borrows its contents.
#[derive(Clone, Copy, Debug)]
pub struct PackedRecord<'a> {
    /// The topic's name.
    pub topic: &'a Arc<str>,
    /// With `None` the producer chooses the partition.
    pub partition: Option<PartitionIndex>,
    /// `None` means the current time.
    pub timestamp: Option<WallMs>,
    /// The key, the value and the headers.
    pub parts: RecordParts<'a>,
}

#[derive(Debug)]
struct Entry {
    topic: u32,
    partition: Option<PartitionIndex>,
    timestamp: Option<WallMs>,
    start: usize,
    key_len: Option<u32>,
    value_len: Option<u32>,
    headers: Range<u32>,
}

impl PackedRecords {
    /// The memory of a record besides its contents.
    pub const ENTRY_BYTES: usize = size_of::<Entry>();

    /// The number of records.
    #[inline]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no record.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The bytes of all keys and values.
    pub fn payload_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Reserves space for further records, whose keys and values have `payload_bytes` in all.
    pub fn reserve(&mut self, records: usize, payload_bytes: usize) {
        self.entries.reserve(records);
        self.bytes.reserve(payload_bytes);
    }

    /// Frees the reserved space if most of it is unused. The producer does not count it.
    pub(crate) fn trim(&mut self) {
        self.entries.shrink_to(2 * self.entries.len());
        self.bytes.shrink_to(2 * self.bytes.len());
    }

    /// Appends a copy of a record.
    ///
    /// # Panics
    /// If its key or value has 4 GiB or more.
    #[inline]
    pub fn push(&mut self, record: PackedRecord<'_>) {
        let RecordParts { key, value, headers } = record.parts;
        let entry = Entry {
            topic: narrow(self.list_topic(record.topic)),
            partition: record.partition,
            timestamp: record.timestamp,
            start: self.bytes.len(),
            key_len: key.map(|key| narrow(key.len())),
            value_len: value.map(|value| narrow(value.len())),
            headers: narrow(self.headers.len())..narrow(self.headers.len() + headers.len()),
        };
        self.entries.push(entry);

        if let Some(key) = key {
            self.bytes.extend_from_slice(key);
        }
        if let Some(value) = value {
            self.bytes.extend_from_slice(value);
        }
        if !headers.is_empty() {
            self.headers.extend_from_slice(headers);
        }
    }

    /// The record at an index below [`len`](Self::len).
    #[inline(always)]
    pub fn at(&self, index: usize) -> PackedRecord<'_> {
        let entry = &self.entries[index];
        let (key, rest) = self.bytes[entry.start..].split_at(entry.key_len.unwrap_or(0) as usize);
        let parts = RecordParts {
            key: entry.key_len.map(|_| key),
            value: entry.value_len.map(|len| &rest[..len as usize]),
            headers: &self.headers[entry.headers.start as usize..entry.headers.end as usize],
        };
        let topic = &self.topics[entry.topic as usize];
        PackedRecord { topic, partition: entry.partition, timestamp: entry.timestamp, parts }
    }

    /// Keeps the first `len` records.
    pub fn truncate(&mut self, len: usize) {
        let Some(first_removed) = self.entries.get(len) else { return };
        self.bytes.truncate(first_removed.start);
        self.headers.truncate(first_removed.headers.start as usize);
        self.entries.truncate(len);
    }

    /// Copies of all records.
    pub fn unpack(&self) -> impl Iterator<Item = OutgoingRecord> {
        (0..self.len()).map(|index| self.at(index).into())
    }

    /// The topic and the indexes of each run of records with one topic.
    pub(crate) fn topic_runs(&self) -> impl Iterator<Item = (&Arc<str>, Range<usize>)> {
        let mut end = 0;
        self.entries.chunk_by(|one, next| one.topic == next.topic).map(move |run| {
            end += run.len();
            (&self.topics[run[0].topic as usize], end - run.len()..end)
        })
    }

    /// Returns the topic's index.
    #[inline]
    fn list_topic(&mut self, topic: &Arc<str>) -> usize {
        let mut recent = (0..self.topics.len()).rev().take(TOPICS_SEARCHED_MAX);
        recent.find(|index| Arc::ptr_eq(&self.topics[*index], topic)).unwrap_or_else(|| {
            self.topics.push(Arc::clone(topic));
            self.topics.len() - 1
        })
    }
}

impl FromIterator<OutgoingRecord> for PackedRecords {
    fn from_iter<I: IntoIterator<Item = OutgoingRecord>>(records: I) -> Self {
        let mut packed = Self::default();
        for record in records {
            packed.push((&record).into());
        }
        packed
    }
}

impl<'a> From<&'a OutgoingRecord> for PackedRecord<'a> {
    #[inline]
    fn from(record: &'a OutgoingRecord) -> Self {
        let parts =
            RecordParts { key: record.key.as_deref(), value: record.value.as_deref(), headers: &record.headers };
        Self { topic: &record.topic, partition: record.partition, timestamp: record.timestamp, parts }
    }
}

#[doc(hidden)]
impl From<PackedRecord<'_>> for OutgoingRecord {
    fn from(record: PackedRecord<'_>) -> Self {
        Self {
            topic: Arc::clone(record.topic),
            partition: record.partition,
            timestamp: record.timestamp,
            key: record.parts.key.map(Bytes::copy_from_slice),
            value: record.parts.value.map(Bytes::copy_from_slice),
            headers: record.parts.headers.to_vec(),
        }
    }
}

#[inline]
fn narrow(number: usize) -> u32 {
    u32::try_from(number).expect("the protocol's lengths and counts have 31 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_as_they_were_also_after_a_truncation() {
        let contents = [None, Some(Bytes::new()), Some(Bytes::from_static(b"text"))];
        let record = |number: usize| OutgoingRecord {
            topic: format!("topic-{}", number % 11).into(),
            partition: (number > 4).then_some(PartitionIndex(number as i32)),
            timestamp: (number < 20).then_some(WallMs(number as i64)),
            key: contents[number % 3].clone(),
            value: contents[number / 3 % 3].clone(),
            headers: vec![(number.to_string(), None); number % 4],
        };

        let mut packed: PackedRecords = (0..30).map(record).collect();
        packed.truncate(25);
        packed.push((&record(35)).into());
        assert_eq!(packed.unpack().collect::<Vec<_>>(), (0..25).chain([35]).map(record).collect::<Vec<_>>());
    }
}
