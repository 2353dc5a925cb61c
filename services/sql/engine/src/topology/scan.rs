//! The first step of a query's Streams topology: it decodes the records of a source, which is a SQL stream or table.
//!
//! Each record becomes a row, an event time, and a key in the query's own encoding, whatever the topic's key format is.
//! A [`Scanner`] does this in one of two places:
//! * A persistent query, which writes to a sink topic, runs it inside the topology.
//! * A push query, which sends its rows to a client, runs it beforehand, to merge its partitions by event time. Its
//!   topology receives the serialized rows.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use highwater_serdes::{Data as _, SerdeError};
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::{RawRecord, Record};

use super::{Assembly, Changes, Flow, Key, KeyEncoding, Row, scattered};
use crate::codec::debezium::{self, Event, NO_ROWS_KEPT, Presence, Truncation, is_placeholder};
use crate::observer::{Stage, StepObserver};
use crate::plan::{Layout, Step};
use crate::records::{Reader, RecordError, check_keyless};
use crate::repairs::DELETE_PROPERTY;
use crate::selection::Selection;
use crate::source::Part;
use crate::{Services, Source};

/// Reads the records of one source, counts them, and logs those that are unreadable.
pub(crate) struct Scanner {
    reader: Reader,
    is_debezium: bool,
    is_table: bool,
    topic: String,
    key_encoding: KeyEncoding,
    /// See [`Layout::checked_events`].
    checked_until_ms: i64,
    observer: StepObserver,
}

impl Scanner {
    /// `columns` are the positions, among the source's columns, of those that the query reads.
    pub fn new(
        source: &Source,
        columns: &[usize],
        layout: &Layout,
        services: &Services,
        observer: StepObserver,
    ) -> Result<Self> {
        // The event time comes from the source's timestamp column, if it has one.
        let needs_time = true;
        let reader = Reader::new(source, columns, needs_time, &services.registry)?;
        let is_debezium = source.value.encoding.is_debezium();
        let is_table = source.kind == SourceKind::Table;
        Ok(Self {
            reader,
            is_debezium,
            is_table,
            topic: source.topic.clone(),
            key_encoding: layout.key_encoding,
            checked_until_ms: layout.checked_events.get(&source.topic).copied().unwrap_or(-1),
            observer,
        })
    }

    /// Decodes a record. The row is `None` for a null value, which in a table is a deletion.
    #[inline]
    pub fn read(&self, partition: i32, record: &RawRecord) -> Result<Record<Key, Option<Row>>, RecordError> {
        let read = self.read_row(partition, record)?;
        if self.is_debezium {
            if read.value.iter().flat_map(|row| &row.0).any(is_placeholder) {
                return Err(RecordError::new(Some(Part::Value), SerdeError::new(NO_ROWS_KEPT)));
            }
            self.presence(record, read.value.as_ref())?;
        }
        Ok(read)
    }

    /// Decodes one of Debezium's events, for a query that keeps the table's rows.
    pub fn read_event(&self, partition: i32, record: &RawRecord) -> Result<Record<Key, Event>, RecordError> {
        if self.reader.is_truncation(record) {
            return Ok(Record::new(None, Event::Truncation(Truncation::of(record)), record.timestamp));
        }
        let Record { key, value: row, timestamp } = self.read_row(partition, record)?;
        let presence = self.presence(record, row.as_ref())?;
        Ok(Record::new(key, Event::Update { row, is_refilling: debezium::is_refilling(record), presence }, timestamp))
    }

    /// The key and the row of one of Debezium's events that is skipped. The row has no columns if it is unreadable.
    /// `None` for a deletion, and without a readable key.
    pub fn skipped_row(&self, partition: i32, record: &RawRecord) -> Result<Option<(Key, Row)>, RecordError> {
        let keeps_nulls = true;
        let parts = unless_unreadable(self.reader.key(record.key.as_deref()))?;
        let key = parts.and_then(|parts| self.key_encoding.key_of(&parts, keeps_nulls));
        if key.is_none() {
            return Ok(None);
        }

        let Some(decoded) = unless_unreadable(self.reader.read(partition, record))? else {
            return Ok(Some((key, Row::default())));
        };
        Ok(decoded.row.map(|row| (key, Row(row))))
    }

    pub fn is_debezium(&self) -> bool {
        self.is_debezium
    }

    /// The columns that an event has. Fails if it is new, and seems to have renamed one.
    fn presence(&self, record: &RawRecord, row: Option<&Row>) -> Result<Option<Presence>, RecordError> {
        let presence = row.and_then(|Row(row)| self.reader.presence(record, row));
        let is_new = record.timestamp > self.checked_until_ms;
        match presence.as_ref().filter(|_| is_new).and_then(Presence::renamed_column) {
            Some(problem) => Err(RecordError::new(Some(Part::Value), SerdeError::new(problem))),
            None => Ok(presence),
        }
    }

    #[inline(always)]
    fn read_row(&self, partition: i32, record: &RawRecord) -> Result<Record<Key, Option<Row>>, RecordError> {
        let decoded = self.reader.read(partition, record).map_err(|error| self.logged(partition, record, error))?;

        // A key of several columns is null only if all of them are.
        let keeps_nulls = true;
        let mut key = self.key_encoding.key_of(&decoded.key, keeps_nulls);
        if key.is_none() && self.is_table {
            if self.reader.has_null_group(record) {
                key = self.key_encoding.row_key_of(&decoded.key);
            } else {
                check_keyless(record).map_err(|error| self.logged(partition, record, error))?;
            }
        }

        self.observer.count();
        Ok(Record::new(key, decoded.row.map(Row), decoded.timestamp))
    }

    #[cold]
    fn logged(&self, partition: i32, record: &RawRecord, error: RecordError) -> RecordError {
        if error.is_skippable() {
            let message = format_args!("offset {} of partition {partition}: {error}", record.offset);
            self.observer.report(Stage::Reading(self.topic.clone(), error.part), &message);
        }
        error
    }
}

impl Assembly<'_> {
    /// The rows of a source, as the input of the next step. The first scan of a topic decodes it for all.
    pub(super) fn scan(&self, step: &Step, source: &Source, columns: &[usize]) -> Result<Flow> {
        let all_columns = self.plan.root.scanned_columns(&source.topic);
        let observer = self.observer_of(step);
        let rows = match self.decoded.borrow_mut().entry(source.topic.clone()) {
            Entry::Vacant(entry) => entry.insert(self.decode(step, source, &all_columns)?).clone(),
            Entry::Occupied(entry) => entry.get().peek(move |_, _| observer.count()),
        };
        if all_columns == columns {
            return Ok(Flow::Changes(rows, source.kind));
        }

        let position = |column| all_columns.iter().position(|other| other == column);
        let positions: Vec<_> = columns.iter().filter_map(position).collect();
        let Some(selection) = Selection::new(&positions) else { fail!("the plan reads a column twice") };
        let selected = rows.map_values(move |_, row| {
            let mut row = row?;
            selection.apply(&mut row.0);
            Some(row)
        });
        Ok(Flow::Changes(selected, source.kind))
    }

    /// Adds the source's topic to the topology under assembly.
    fn decode(&self, step: &Step, source: &Source, columns: &[usize]) -> Result<Changes> {
        let is_table = source.kind == SourceKind::Table;
        let is_scattered = self.plan.layout.scattered_tables.contains(&source.topic);
        let name = step.store_name(&self.plan.root);
        let is_push_query = self.plan.sink.is_none();
        if is_push_query {
            // These records are a scanner's output, so only the row is left to deserialize.
            let rows = self.builder.decoded(&source.topic, is_table, |_, record| {
                let row = record.value.as_deref().map(Row::decode).transpose()?;
                Ok(Record::new(record.key.as_deref().map(<[u8]>::to_vec), row, record.timestamp))
            });
            return Ok(if is_scattered { scattered::last_rows(&rows, &format!("{name}-last")) } else { rows });
        }

        let observer = self.observer_of(step);
        let scanner = Scanner::new(source, columns, &self.plan.layout, self.services, observer)?;

        let rows = if scanner.is_debezium {
            self.decode_events(scanner, source, &name)
        } else {
            self.builder.decoded(&source.topic, is_table, move |partition, record| {
                Ok(scanner.read(partition, record).map_err(SerdeError::from)?)
            })
        };

        if is_scattered {
            let changes =
                rows.map_with_origin(|row, partition, timestamp| Some(scattered::change(row, partition, timestamp)));
            return Ok(scattered::last_rows(&changes, &format!("{name}-last")));
        }
        // A repartition merges a key's partitions by event time, so with a `TIMESTAMP` column an old row could win.
        if is_table && source.timestamp.is_some() && source.window.is_none() {
            self.builder.check_placement(&source.topic);
        }
        Ok(rows)
    }

    /// The changes that Debezium's events and the repairs of their table make.
    fn decode_events(&self, scanner: Scanner, source: &Source, name: &str) -> Changes {
        let is_table = source.kind == SourceKind::Table;
        let repairs = Arc::clone(&self.services.repairs);
        let table = source.clone();
        let find = move |position| repairs.poll(&table, position);

        if !self.plan.layout.keeps_captured_rows {
            let rows = self.builder.decoded(&source.topic, is_table, move |partition, record| {
                Ok(scanner.read(partition, record).map_err(SerdeError::from)?)
            });
            let objection = format!(
                "{} was repaired, and {NO_ROWS_KEPT}. To keep its stale rows instead, declare {} again with \
                 {DELETE_PROPERTY}=false",
                source.topic, source.name
            );
            rows.follow_repairs(move |position| {
                find(position).map(|found| match found? {
                    Some(repair) if repair.begin > 0 => Err(objection.clone()),
                    _ => Ok(None),
                })
            });
            return rows;
        }

        let scanner = Arc::new(scanner);
        let rescanner = Arc::clone(&scanner);
        let events = self.builder.decoded(&source.topic, is_table, move |partition, record| {
            Ok(scanner.read_event(partition, record).map_err(SerdeError::from)?)
        });
        events.follow_repairs(find);
        events.apply_captured(
            &format!("{name}-events"),
            |event, previous, partitions, columns| event.change(previous, partitions, columns),
            move |partition, record| Ok(rescanner.skipped_row(partition, record).map_err(SerdeError::from)?),
            debezium::filled,
        )
    }
}

/// Keeps only the errors that are not the record's fault.
fn unless_unreadable<T>(outcome: Result<T, RecordError>) -> Result<Option<T>, RecordError> {
    match outcome {
        Ok(read) => Ok(Some(read)),
        Err(error) if error.is_skippable() => Ok(None),
        Err(error) => Err(error),
    }
}
