//! The start of a topology: the records of a source become rows with internal keys and event times.

use highwater_serdes::{Data as _, SerdeError};
use highwater_sql_syntax::Result;
use highwater_sql_syntax::ast::SourceKind;
use highwater_streams_engine::{RawRecord, Record};

use super::{Assembly, Flow, Key, KeyEncoding, Row};
use crate::observer::{Stage, StepObserver};
use crate::plan::Step;
use crate::records::{Reader, RecordError};
use crate::{Services, Source};

/// Reads the records of one source, counts them, and logs those that are unreadable.
pub(crate) struct Scanner {
    reader: Reader,
    topic: String,
    key_encoding: KeyEncoding,
    observer: StepObserver,
}

impl Scanner {
    pub fn new(
        source: &Source,
        columns: &[usize],
        key_encoding: KeyEncoding,
        services: &Services,
        observer: StepObserver,
    ) -> Result<Self> {
        let reader = Reader::new(source, columns, true, &services.registry)?;
        Ok(Self { reader, topic: source.topic.clone(), key_encoding, observer })
    }

    pub fn read(&self, partition: i32, record: &RawRecord) -> Result<Record<Key, Option<Row>>, RecordError> {
        let decoded = self.reader.read(partition, record).inspect_err(|error| {
            if error.is_skippable() {
                let message = format_args!("offset {} of partition {partition}: {error}", record.offset);
                self.observer.report(Stage::Reading(self.topic.clone(), error.part), &message);
            }
        })?;

        self.observer.count();
        Ok(Record::new(self.key_encoding.key_of(&decoded.key, true), decoded.row.map(Row), decoded.timestamp))
    }
}

impl Assembly<'_> {
    pub(super) fn scan(&self, step: &Step, source: &Source, columns: &[usize]) -> Result<Flow> {
        let is_table = source.kind == SourceKind::Table;
        if self.plan.sink.is_none() {
            // A push query has scanned its records already, to merge them by their event times.
            let rows = self.builder.decoded(&source.topic, is_table, |_, record| {
                let row = record.value.as_deref().map(Row::decode).transpose()?;
                Ok(Record::new(record.key.as_deref().map(<[u8]>::to_vec), row, record.timestamp))
            });
            return Ok(Flow::Changes(rows, source.kind));
        }

        let observer = self.observer_of(step);
        let scanner = Scanner::new(source, columns, self.plan.layout.key_encoding, self.services, observer.clone())?;
        let mut rows = self.builder.decoded(&source.topic, is_table, move |partition, record| {
            Ok(scanner.read(partition, record).map_err(SerdeError::from)?)
        });

        if let Some(check) = self.placement_checks.of_topic(&source.topic) {
            let topic = source.topic.clone();
            rows = rows.peek_placement(&source.topic, move |key, partition, partitions| {
                if key.as_ref().is_some_and(|key| check.is_misplaced(key, partition, partitions)) {
                    observer.count_misplaced(&topic);
                }
            });
        }
        Ok(Flow::Changes(rows, source.kind))
    }
}
