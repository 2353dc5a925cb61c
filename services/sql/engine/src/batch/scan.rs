//! Reads a source up to its present end.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use bytes::Bytes;
use highwater_sql_expr::Expr;
use highwater_sql_syntax::Result;
use highwater_sql_syntax::ast::SourceKind;
use highwater_streams_engine::{RawRecord, Stats};

use super::conditions::Conditions;
use super::events::ChangeEvents;
use super::lookup::look_up;
use super::ranges::{RangeReader, ranges};
use super::{Executor, Flow, Held, MORE, QUERY_ID, ROW_BYTES, Sink, each, identity};
use crate::observer::Stage;
use crate::records::{Reader, RecordError};
use crate::{Observer, Platform, Source};

/// The last record of each key of a table, with its partition.
struct LastRecords<'a> {
    by_key: HashMap<Vec<u8>, (i32, RawRecord)>,
    held: Held<'a>,
}

impl Executor<'_> {
    pub(super) fn scan(
        &self,
        step: usize,
        source: &Source,
        columns: &[usize],
        test: Option<&Expr>,
        sink: Sink<'_>,
    ) -> Flow {
        let layout = source.layout();
        let slots: Vec<_> = columns.iter().map(|at| layout[*at].2).collect();
        let conditions = Conditions::of(test, &slots, &self.context);
        if let Some(rows) = look_up(self.platform, self.catalog, source, &slots, &conditions)? {
            return each(rows, sink);
        }

        let reader = Reader::new(source, columns, false, &self.platform.services().registry)?;
        let ranges = ranges(self.platform, source, &conditions, &self.ends)?;
        let mut events = ChangeEvents::of(self.platform, source, columns, &ranges)?;
        let fetcher = RangeReader::new(self.platform, source, ranges, self.began_ms)?;
        let emit = |partition, record: &RawRecord, sink: Sink<'_>| match reader.read(partition, record) {
            Ok(decoded) => decoded.row.map_or(MORE, sink),
            Err(error) => self.observer.skip(step, &source.topic, partition, record.offset, &error).and(MORE),
        };
        if source.kind == SourceKind::Stream {
            return self.read(fetcher, &mut |partition, record| emit(partition, &record, &mut *sink));
        }

        let mut last = LastRecords { by_key: HashMap::new(), held: self.memory.hold() };
        _ = self.read(fetcher, &mut |partition, record| {
            if let Some(events) = &mut events
                && events.take(partition, &record)?
            {
                return MORE;
            }
            match reader.table_key(&record) {
                Ok(Some(key)) if conditions.admit_key(&key) => last.add(identity(&key), partition, record).and(MORE),
                Ok(_) => MORE,
                Err(error) => self.observer.skip(step, &source.topic, partition, record.offset, &error).and(MORE),
            }
        })?;

        let mut completed = BTreeMap::new();
        if let Some(events) = events {
            let truncations = events.truncations();
            last.by_key
                .retain(|_, (partition, record)| truncations.get(partition).is_none_or(|at| *at < record.offset));
            for row in events.complete(&conditions)? {
                completed.insert((row.partition, row.record.offset), row.row);
                last.add(row.key, row.partition, row.record)?;
            }
        }

        let mut records: Vec<_> = last.by_key.into_values().collect();
        records.sort_unstable_by_key(|(partition, record)| (*partition, record.offset));
        each(records, |(partition, record)| match completed.remove(&(partition, record.offset)) {
            Some(row) => row.map_or(MORE, &mut *sink),
            None => emit(partition, &record, &mut *sink),
        })
    }

    fn read(&self, mut reader: RangeReader<'_>, visit: &mut dyn FnMut(i32, RawRecord) -> Flow) -> Flow {
        while !reader.has_ended() {
            self.progress.set(reader.progress());
            self.report_progress()?;
            if let Some((partition, records)) = reader.poll()?
                && each(records, |record| visit(partition, record))?.is_break()
            {
                return Ok(ControlFlow::Break(()));
            }
        }
        MORE
    }
}

impl Observer {
    /// Reports an unreadable record if such records are skipped, and else fails.
    pub(super) fn skip(
        &self,
        step: usize,
        topic: &str,
        partition: i32,
        offset: i64,
        error: &RecordError,
    ) -> Result<()> {
        if !self.skips_unreadable || !error.is_skippable() {
            return Err(error.at(topic, partition, offset));
        }
        let message = format_args!("offset {offset} of {topic}-{partition}: {error}");
        self.report(step, Stage::Reading(topic.to_owned(), error.part), &message);
        Ok(())
    }

    /// One for the scans of a plain SELECT that has no plan of this crate.
    pub fn of_scans(skips_unreadable: bool) -> Self {
        let mut observer = Self::new(QUERY_ID, 1);
        observer.skips_unreadable = skips_unreadable;
        observer
    }

    /// Writes the skipped records of a plain SELECT to the processing log, and returns a warning if there are any.
    pub fn log_skipped(&self, platform: &dyn Platform) -> Option<String> {
        self.summarize(&Stats::default());
        let count = self.counts(&Stats::default()).errors();
        let entries = self.take_entries();
        let warning =
            format!("{count} records could not be read, and were skipped. The first: {}", entries.first()?.message);
        platform.log(entries);
        Some(warning)
    }
}

impl LastRecords<'_> {
    fn add(&mut self, key: Vec<u8>, partition: i32, record: RawRecord) -> Result<()> {
        if let Some((old_partition, old)) = self.by_key.get(&key) {
            // A key is in several partitions after their number has grown, or with two partitioners.
            if *old_partition != partition && old.timestamp > record.timestamp {
                return Ok(());
            }
            self.held.release(key.len() + size_of_record(old));
        }

        self.held.add(key.len() + size_of_record(&record))?;
        self.by_key.insert(key, (partition, detached(record)));
        Ok(())
    }
}

fn size_of_record(record: &RawRecord) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| ROW_BYTES + name.len() + len(value));
    2 * (ROW_BYTES + size_of::<RawRecord>()) + len(&record.key) + len(&record.value) + headers.sum::<usize>()
}

/// A copy that does not keep its whole fetch in memory.
fn detached(record: RawRecord) -> RawRecord {
    let copy = |bytes: Option<Bytes>| bytes.as_deref().map(Bytes::copy_from_slice);
    let headers = record.headers.into_iter().map(|(name, value)| (name, copy(value))).collect();
    RawRecord { key: copy(record.key), value: copy(record.value), headers, ..record }
}
