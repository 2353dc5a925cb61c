//! Finds a group's letters in a dead-letter topic. Anybody who may write to that topic can have written them.

use std::ops::Range;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_base::limits::TOPIC_NAME_BYTES_MAX;
use highwater_client_machine::{ConsumeError, Event, TopicPartition};
use highwater_wire::Uuid;
use highwater_wire::records::Record;

use crate::Cause;

/// The most records of one scan. It bounds the letters in memory, and those that a crash makes the next run repeat.
const RECORDS_MAX: usize = 5000;

const HEADER_PREFIX: &str = "__dlq.errors.";

/// Collects the next letters of one group from one partition.
#[derive(Debug)]
pub struct Scan<'a> {
    group: &'a str,
    unread: Range<i64>,
    records: usize,
    pub(crate) letters: Vec<Letter>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Letter {
    /// Its offset in the dead-letter topic.
    pub offset: i64,
    /// `None` if its headers are malformed.
    pub origin: Option<Origin>,
}

/// The record that a letter names.
#[derive(Debug, PartialEq)]
pub(crate) struct Origin {
    pub partition: TopicPartition,
    /// Kafka's letters have none.
    pub topic_id: Option<Uuid>,
    pub offset: i64,
    /// Whether the letter has the record's contents.
    pub has_copy: bool,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(group: &'a str, unread: Range<i64>) -> Self {
        Self { group, unread, records: 0, letters: Vec::new() }
    }

    /// The next offset to read.
    pub fn position(&self) -> Offset {
        Offset(self.unread.start)
    }

    /// Whether further records would be ignored.
    pub fn is_complete(&self) -> bool {
        self.unread.is_empty() || self.records == RECORDS_MAX
    }

    /// Takes an event of the client that consumes the partition.
    ///
    /// # Errors
    /// The partition cannot be read.
    pub fn handle_event(&mut self, event: &Event) -> Result<(), Cause> {
        match event {
            Event::Fetched { records, .. } => {
                for record in records {
                    self.handle_record(record);
                }
            }
            Event::ReachedEnd { offset, .. } => self.skip_to(*offset),
            Event::ConsumeFailed { error: ConsumeError::Refused(code), .. } => return Err(Cause::Rejected(*code)),
            Event::ConsumeFailed { error, .. } => return Err(Cause::Other(error.to_string())),
            _ => {}
        }
        Ok(())
    }

    /// Takes the partition's next record.
    pub fn handle_record(&mut self, record: &Record) {
        self.skip_to(Offset(record.offset));
        if self.is_complete() || record.offset < self.unread.start {
            return;
        }

        self.unread.start += 1;
        self.records += 1;
        if header(record, "group") == Some(self.group) {
            self.letters.push(Letter { offset: record.offset, origin: Origin::parse(record) });
        }
    }

    /// Notes that the partition has no further records below an offset, such as its end.
    fn skip_to(&mut self, offset: Offset) {
        if !self.is_complete() {
            self.unread.start = offset.0.clamp(self.unread.start, self.unread.end);
        }
    }
}

impl Letter {
    pub fn partition(&self) -> Option<&TopicPartition> {
        self.origin.as_ref().map(|origin| &origin.partition)
    }
}

impl Origin {
    fn parse(record: &Record) -> Option<Self> {
        let topic = header(record, "topic").filter(|name| (1..=TOPIC_NAME_BYTES_MAX).contains(&name.len()))?;
        let index = header(record, "partition")?.parse().ok().filter(|index| *index >= 0)?;
        Some(Self {
            partition: TopicPartition::new(topic, PartitionIndex(index)),
            topic_id: header(record, "topic.id").map(str::parse).transpose().ok()?,
            offset: header(record, "offset")?.parse().ok().filter(|offset| *offset >= 0)?,
            has_copy: record.key.is_some()
                || record.value.is_some()
                || !record.headers.iter().all(|(name, _)| is_context(name)),
        })
    }
}

/// Whether the broker has added the header of this name.
pub(crate) fn is_context(name: &str) -> bool {
    name.starts_with(HEADER_PREFIX)
}

/// The last header of a name, since a copy keeps those of its record before the broker's. It is empty if it is no text.
fn header<'r>(record: &'r Record, name: &str) -> Option<&'r str> {
    let (_, value) = record.headers.iter().rfind(|(key, _)| key.strip_prefix(HEADER_PREFIX) == Some(name))?;
    Some(str::from_utf8(value.as_deref().unwrap_or_default()).unwrap_or_default())
}
