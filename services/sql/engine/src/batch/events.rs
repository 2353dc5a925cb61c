//! The truncations and the unchanged large values in a scan of Debezium's events.
//!
//! A scan keeps each key's last event. If that is *incomplete*, because it has a placeholder, the topic is read a second
//! time for the earlier values of only those keys. So a scan without placeholders needs no memory for them.

use std::collections::BTreeMap;

use highwater_sql_expr::Value;
use highwater_sql_expr::value::weight;
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::{self as streams, RawRecord};

use super::conditions::Conditions;
use super::ranges::{RangeReader, Ranges};
use super::{ROW_BYTES, identity};
use crate::codec::debezium::{self, UNAVAILABLE, UNORDERED, is_placeholder};
use crate::records::{Decoded, Reader};
use crate::topics::partition_count;
use crate::{Platform, Reservation, Source};

/// What one scan has found in some partitions.
pub struct ChangeEvents<'a> {
    platform: &'a dyn Platform,
    source: &'a Source,
    reader: Reader,
    /// By partition: the offset of its last truncation, and whether that is one of a replacement.
    truncations: BTreeMap<i32, (i64, bool)>,
    /// The columns that the events of each partition have had.
    columns: BTreeMap<i32, Vec<u8>>,
    /// By partition and key.
    incomplete: BTreeMap<(i32, Vec<u8>), Incomplete>,
    bytes: usize,
    reservation: Reservation,
}

/// The row of a key whose last event was incomplete.
pub struct CompletedRow {
    /// The event's partition.
    pub partition: i32,
    /// Bytes that are equal for equal keys.
    pub key: Vec<u8>,
    /// The event's offset and timestamp.
    pub record: RawRecord,
    /// `None` if a replacement has yet to send the row.
    pub row: Option<Vec<Value>>,
}

struct Incomplete {
    /// Only its offset and timestamp.
    record: RawRecord,
    key: Vec<Value>,
    row: Vec<Value>,
    is_refilling: bool,
    /// The error if the event's schema has dropped a column.
    dropped_column: Option<streams::Error>,
    /// The row before the event, as far as it is known.
    previous: Option<Vec<Value>>,
}

impl<'a> ChangeEvents<'a> {
    /// `None` for a source in another format.
    pub(super) fn of(platform: &'a dyn Platform, source: &'a Source, columns: &[usize]) -> Result<Option<Self>> {
        if !source.value.encoding.is_debezium() {
            return Ok(None);
        }
        Ok(Some(Self {
            platform,
            source,
            reader: Reader::new(source, columns, false, &platform.services().registry)?,
            truncations: BTreeMap::new(),
            columns: BTreeMap::new(),
            incomplete: BTreeMap::new(),
            bytes: 0,
            reservation: platform.reserve_memory(),
        }))
    }

    /// Gets every record of a partition in their order. Returns whether it takes care of this one.
    ///
    /// # Errors
    /// The caller's memory is used up, or the registry is unavailable.
    pub fn take(&mut self, partition: i32, record: &RawRecord) -> Result<bool> {
        if self.reader.is_truncation(record) {
            self.truncations.insert(partition, (record.offset, debezium::is_of_replacement(record)));
            return Ok(true);
        }
        let Decoded { key, row, .. } = match self.reader.read(partition, record) {
            Ok(decoded) => decoded,
            Err(error) if error.is_skippable() => return Ok(false),
            Err(error) => return Err(error.at(&self.source.topic, partition, record.offset)),
        };

        let place = (partition, identity(&key));
        self.bytes -= self.incomplete.remove(&place).map_or(0, |replaced| replaced.bytes());
        let Some(row) = row else { return Ok(false) };

        let columns = self.columns.entry(partition).or_default();
        let dropped_column = self.reader.presence(record).and_then(|presence| presence.follow(columns).err());
        if dropped_column.is_none() && !row.iter().any(is_placeholder) {
            return Ok(false);
        }

        let is_refilling = debezium::is_refilling(record);
        let record = RawRecord { offset: record.offset, timestamp: record.timestamp, ..RawRecord::default() };
        let event = Incomplete { record, key, row, is_refilling, dropped_column, previous: None };
        self.bytes += event.bytes();
        self.incomplete.insert(place, event);
        self.reservation.resize(self.bytes).map(|()| true)
    }

    /// The offset of the last truncation in each partition that has one. The records before it are no rows.
    pub fn truncations(&self) -> BTreeMap<i32, i64> {
        self.truncations.iter().map(|(partition, (offset, _))| (*partition, *offset)).collect()
    }

    /// Completes the rows that it has taken, after all records of `ranges`.
    pub(super) fn complete(mut self, ranges: &Ranges, conditions: &Conditions<'_>) -> Result<Vec<CompletedRow>> {
        let source = self.source;
        let topic = &source.topic;
        for (partition, (offset, is_of_replacement)) in &self.truncations {
            if !is_of_replacement && partition_count(self.platform, topic)? > 1 {
                fail!("offset {offset} of {topic}-{partition}: {UNORDERED}");
            }
        }

        let truncations = self.truncations();
        self.incomplete.retain(|(partition, _), event| {
            conditions.admit_key(&event.key) && truncations.get(partition).is_none_or(|at| *at < event.record.offset)
        });
        for ((partition, _), event) in &self.incomplete {
            if let Some(error) = &event.dropped_column {
                fail!("offset {} of {topic}-{partition}: {error}", event.record.offset);
            }
        }
        self.find_previous_rows(ranges)?;

        let mut rows = Vec::new();
        for ((partition, key), Incomplete { record, mut row, is_refilling, previous, .. }) in self.incomplete {
            let is_complete = debezium::fill(&mut row, previous);
            if !is_complete && !is_refilling {
                fail!("offset {} of {topic}-{partition}: {UNAVAILABLE}", record.offset);
            }
            rows.push(CompletedRow { partition, key, record, row: is_complete.then_some(row) });
        }
        Ok(rows)
    }

    fn find_previous_rows(&mut self, ranges: &Ranges) -> Result<()> {
        let mut ends = BTreeMap::new();
        for ((partition, _), event) in &self.incomplete {
            let end = ends.entry(*partition).or_insert(0);
            *end = event.record.offset.max(*end);
        }

        let mut wanted = Ranges::new();
        for (partition, offsets) in ranges {
            let start = self.truncations.get(partition).map_or(offsets.start, |(offset, _)| offset + 1);
            if let Some(end) = ends.get(partition).filter(|end| start < **end) {
                wanted.push((*partition, start..*end));
            }
        }
        if wanted.is_empty() {
            return Ok(());
        }

        let now_ms = self.platform.services().environment.now_ms();
        let mut fetcher = RangeReader::new(self.platform, self.source, wanted, now_ms)?;
        while !fetcher.has_ended() {
            let Some((partition, records)) = fetcher.poll()? else { continue };
            for record in &records {
                self.add_previous(partition, record);
            }
            self.reservation.resize(self.bytes)?;
        }
        Ok(())
    }

    fn add_previous(&mut self, partition: i32, record: &RawRecord) {
        let Ok(Some(key)) = self.reader.table_key(record) else { return };
        let Some(event) = self.incomplete.get_mut(&(partition, identity(&key))) else { return };
        if record.offset >= event.record.offset {
            return;
        }

        // After an unreadable event the values are unknown.
        self.bytes -= event.bytes();
        let mut row = self.reader.read(partition, record).ok().and_then(|decoded| decoded.row);
        if let Some(row) = &mut row {
            debezium::fill(row, event.previous.take());
        }
        event.previous = row;
        self.bytes += event.bytes();
    }
}

impl Incomplete {
    fn bytes(&self) -> usize {
        let values = self.key.iter().chain(&self.row).chain(self.previous.iter().flatten());
        let message_bytes = self.dropped_column.as_ref().map_or(0, |error| error.problem().len());
        ROW_BYTES + size_of::<Self>() + message_bytes + values.map(weight).sum::<usize>()
    }
}
