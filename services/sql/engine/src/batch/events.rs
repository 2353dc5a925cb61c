//! The truncations, the repairs and the unchanged large values in a scan of Debezium's events.
//!
//! A scan keeps each key's last event. If that is *incomplete*, because it has a placeholder, the topic is read a second
//! time for the earlier values of only those keys. So a scan without placeholders needs no memory for them.

use std::collections::{BTreeMap, BTreeSet};

use highwater_sql_expr::Value;
use highwater_sql_expr::value::{is_null, weight};
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::{self as streams, RawRecord, Repair, SourcePosition};

use super::conditions::Conditions;
use super::ranges::{RangeReader, Ranges};
use super::{ROW_BYTES, identity};
use crate::codec::debezium::{self, LastEvents, Truncation, UNAVAILABLE, UNORDERED, is_placeholder};
use crate::records::{Decoded, Reader};
use crate::topics::{filled_partitions, partition_count};
use crate::{Platform, Reservation, Source};

/// What one scan has found in some partitions.
pub struct ChangeEvents<'a> {
    platform: &'a dyn Platform,
    source: &'a Source,
    reader: Reader,
    partitions: i32,
    /// The last truncation in each partition, and its offset.
    truncations: BTreeMap<i32, (i64, Truncation)>,
    /// The last repair in each partition.
    repairs: BTreeMap<i32, Repair>,
    /// The partitions and keys of the stale rows that a repair has an objection to deleting.
    contested: BTreeSet<(i32, Vec<u8>)>,
    /// The columns that the events of each partition have had.
    columns: BTreeMap<i32, Vec<u8>>,
    last_events: LastEvents,
    /// By key and partition.
    incomplete: BTreeMap<(Vec<u8>, i32), Incomplete>,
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
    partition: i32,
    /// Only its offset and timestamp.
    record: RawRecord,
    key: Vec<Value>,
    row: Vec<Value>,
    is_refilling: bool,
    /// The error if the event has dropped a column.
    dropped_column: Option<streams::Error>,
    /// By the position of a placeholder.
    previous: BTreeMap<usize, Previous>,
}

/// What the last earlier event without a placeholder in a column has left there.
struct Previous {
    partition: i32,
    timestamp: i64,
    /// `None` if the row was deleted, is unreadable, or lacks the column. A large value is never NULL.
    value: Option<Value>,
}

impl<'a> ChangeEvents<'a> {
    /// `None` for a source in another format.
    pub(super) fn of(
        platform: &'a dyn Platform,
        source: &'a Source,
        columns: &[usize],
        ranges: &Ranges,
    ) -> Result<Option<Self>> {
        if !source.value.encoding.is_debezium() {
            return Ok(None);
        }
        Ok(Some(Self {
            platform,
            source,
            reader: Reader::new(source, columns, false, &platform.services().registry)?,
            partitions: partition_count(platform, &source.topic)?,
            truncations: BTreeMap::new(),
            repairs: repairs_in(platform, source, ranges)?,
            contested: BTreeSet::new(),
            columns: BTreeMap::new(),
            last_events: LastEvents::default(),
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
            let truncation = Truncation::of(record);
            if truncation.clears(self.partitions) {
                self.truncations.insert(partition, (record.offset, truncation));
                self.contested.retain(|(other, _)| *other != partition);
            }
            return Ok(true);
        }
        let Decoded { key, row, .. } = match self.reader.read(partition, record) {
            Ok(decoded) => decoded,
            Err(error) if error.is_skippable() => return Ok(self.is_superseded(partition, record.offset)),
            Err(error) => return Err(error.at(&self.source.topic, partition, record.offset)),
        };

        let place = (identity(&key), partition);
        self.bytes -= self.incomplete.remove(&place).map_or(0, |replaced| replaced.bytes());
        self.follow_contested(partition, record.offset, &place.0, row.is_some())?;
        let Some(row) = row else { return Ok(false) };

        let dropped_column = self.follow_columns(partition, record, &row).err();
        if dropped_column.is_none() && !row.iter().any(is_placeholder) {
            return Ok(false);
        }

        let is_refilling = debezium::is_refilling(record);
        let record = RawRecord { offset: record.offset, timestamp: record.timestamp, ..RawRecord::default() };
        let event = Incomplete { partition, record, key, row, is_refilling, dropped_column, previous: BTreeMap::new() };
        self.bytes += event.bytes();
        self.incomplete.insert(place, event);
        self.reservation.resize(self.bytes).map(|()| true)
    }

    /// Whether a repair has sent the row of an event again, or has deleted it.
    fn is_superseded(&self, partition: i32, offset: i64) -> bool {
        self.repairs.get(&partition).is_some_and(|repair| offset < repair.begin && repair.objection.is_none())
    }

    fn follow_contested(&mut self, partition: i32, offset: i64, key: &[u8], has_row: bool) -> Result<()> {
        let Some(repair) = self.repairs.get(&partition).filter(|repair| repair.objection.is_some()) else {
            return Ok(());
        };

        let place = (partition, key.to_vec());
        if self.contested.remove(&place) {
            self.bytes -= ROW_BYTES + key.len();
        }
        if has_row && offset < repair.begin {
            self.contested.insert(place);
            self.bytes += ROW_BYTES + key.len();
        }
        self.reservation.resize(self.bytes)
    }

    /// Fails if an event lacks a column that its partition has had.
    fn follow_columns(&mut self, partition: i32, record: &RawRecord, row: &[Value]) -> streams::Result<()> {
        let Some(presence) = self.reader.presence(record, row) else { return Ok(()) };
        let outcome = presence.follow(self.columns.entry(partition).or_default());
        self.last_events.insert(partition, record, presence);
        outcome
    }

    /// For each partition with a truncation or a repair: the last offset at which a record is no row.
    pub fn truncations(&self) -> BTreeMap<i32, i64> {
        let mut offsets: BTreeMap<_, _> =
            self.repairs.iter().map(|(partition, repair)| (*partition, repair.begin - 1)).collect();
        for (partition, (offset, _)) in &self.truncations {
            let last = offsets.entry(*partition).or_insert(*offset);
            *last = (*last).max(*offset);
        }
        offsets
    }

    /// Completes the rows that it has taken, after all records of its partitions.
    pub(super) fn complete(mut self, conditions: &Conditions<'_>) -> Result<Vec<CompletedRow>> {
        let source = self.source;
        let topic = &source.topic;
        for (partition, (offset, truncation)) in &self.truncations {
            if *truncation == Truncation::Plain && self.partitions > 1 && !self.is_superseded(*partition, *offset) {
                fail!("offset {offset} of {topic}-{partition}: {UNORDERED}");
            }
        }
        if let Some((partition, _)) = self.contested.first()
            && let Some(objection) = &self.repairs[partition].objection
        {
            fail!("{objection}");
        }

        let truncations = self.truncations();
        self.incomplete.retain(|(_, partition), event| {
            conditions.admit_key(&event.key) && truncations.get(partition).is_none_or(|at| *at < event.record.offset)
        });
        for ((_, partition), event) in &self.incomplete {
            if let Some(error) = &event.dropped_column {
                fail!("offset {} of {topic}-{partition}: {error}", event.record.offset);
            }
        }
        self.last_events.check(topic)?;
        self.find_previous_rows()?;

        let mut rows = Vec::new();
        for ((key, partition), Incomplete { record, mut row, is_refilling, previous, .. }) in self.incomplete {
            for (at, previous) in previous {
                if let Some(value) = previous.value {
                    row[at] = value;
                }
            }

            let is_complete = !row.iter().any(is_placeholder);
            if !is_complete && !is_refilling {
                fail!("offset {} of {topic}-{partition}: {UNAVAILABLE}", record.offset);
            }
            rows.push(CompletedRow { partition, key, record, row: is_complete.then_some(row) });
        }
        Ok(rows)
    }

    /// Reads all partitions, since a key's earlier events are in another one after their number has grown.
    fn find_previous_rows(&mut self) -> Result<()> {
        if self.incomplete.is_empty() {
            return Ok(());
        }

        let topic = &self.source.topic;
        let now_ms = self.platform.services().environment.now_ms();
        let ranges = filled_partitions(self.platform, topic, self.partitions)?;
        let mut fetcher = RangeReader::new(self.platform, self.source, ranges, now_ms)?;
        while !fetcher.has_ended() {
            let Some((partition, records)) = fetcher.poll()? else { continue };
            for record in &records {
                if !self.reader.is_truncation(record) {
                    self.add_previous(partition, record);
                } else if Truncation::of(record).clears(self.partitions) {
                    self.truncate_previous(partition, record);
                }
            }
            self.reservation.resize(self.bytes)?;
        }
        Ok(())
    }

    fn truncate_previous(&mut self, partition: i32, truncation: &RawRecord) {
        for event in self.incomplete.values_mut().filter(|event| event.follows(partition, truncation)) {
            self.bytes -= event.bytes();
            for previous in event.previous.values_mut().filter(|previous| previous.partition == partition) {
                previous.value = None;
            }
            self.bytes += event.bytes();
        }
    }

    fn add_previous(&mut self, partition: i32, record: &RawRecord) {
        let Ok(Some(key)) = self.reader.table_key(record) else { return };
        let key = identity(&key);
        for (_, event) in self.incomplete.range_mut((key.clone(), 0)..=(key, i32::MAX)) {
            if event.follows(partition, record) {
                let row = self.reader.read(partition, record).ok().and_then(|decoded| decoded.row);
                self.bytes -= event.bytes();
                event.add_previous(partition, record.timestamp, row.as_deref());
                self.bytes += event.bytes();
            }
        }
    }
}

impl Incomplete {
    /// Whether it comes after a record. Between partitions, the timestamps decide.
    fn follows(&self, partition: i32, record: &RawRecord) -> bool {
        if partition == self.partition {
            record.offset < self.record.offset
        } else {
            record.timestamp <= self.record.timestamp
        }
    }

    /// Gets the earlier events of its key, those of each partition in their order. A deletion has no `row`, and
    /// neither has an unreadable event.
    fn add_previous(&mut self, partition: i32, timestamp: i64, row: Option<&[Value]>) {
        // Its own partition wins a tie.
        let own = self.partition;
        let is_superseded = |known: &Previous| {
            known.partition == partition || (known.timestamp, known.partition == own) < (timestamp, partition == own)
        };

        for (at, column) in self.row.iter().enumerate() {
            let value = row.and_then(|row| row.get(at));
            let is_wanted = is_placeholder(column) && !value.is_some_and(is_placeholder);
            if is_wanted && self.previous.get(&at).is_none_or(is_superseded) {
                let value = value.filter(|value| !is_null(value)).cloned();
                self.previous.insert(at, Previous { partition, timestamp, value });
            }
        }
    }

    fn bytes(&self) -> usize {
        let values =
            self.key.iter().chain(&self.row).chain(self.previous.values().flat_map(|previous| &previous.value));
        let message_bytes = self.dropped_column.as_ref().map_or(0, |error| error.problem().len());
        ROW_BYTES + size_of::<Self>() + message_bytes + values.map(weight).sum::<usize>()
    }
}

/// The last repair of each partition whose records are all in its range.
fn repairs_in(platform: &dyn Platform, table: &Source, ranges: &Ranges) -> Result<BTreeMap<i32, Repair>> {
    let repairs = &platform.services().repairs;
    repairs.refresh(platform)?;
    repairs.check_readable(table)?;

    let topic_id = platform.topic_id(&table.topic)?;
    let mut found = BTreeMap::new();
    for (partition, range) in ranges {
        let position = SourcePosition { topic_id, partition: *partition, next_offset: range.end };
        found.extend(repairs.find(table, position).map(|repair| (*partition, repair)));
    }
    Ok(found)
}
