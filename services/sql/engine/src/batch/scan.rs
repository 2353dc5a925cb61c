//! Reads a source up to its present end. Conditions on partition, offset and time limit what is fetched.

use std::collections::HashMap;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use highwater_base::time::WallMs;
use highwater_client_machine::Position;
use highwater_sql_expr::Expr;
use highwater_sql_expr::value::is_null;
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Error, Result};
use highwater_streams_engine::RawRecord;

use super::conditions::Conditions;
use super::{Execution, Flow, Held, MORE, ROW_BYTES, Sink, each, identity};
use crate::observer::Stage;
use crate::records::{Reader, RecordError};
use crate::source::Slot;
use crate::topics::partition_count;
use crate::{Polled, Source};

/// The last record of each key of a table, with its partition.
struct LastRecords<'a> {
    by_key: HashMap<Vec<u8>, (i32, RawRecord)>,
    held: Held<'a>,
}

impl Execution<'_> {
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
        if let Some(rows) = self.look_up(source, &slots, &conditions)? {
            return each(rows, sink);
        }

        let reader = Reader::new(source, columns, false, &self.platform.services().registry)?;
        let ranges = self.ranges(source, &conditions)?;
        let mut emit = |partition, record: RawRecord| match reader.read(partition, &record) {
            Ok(decoded) => decoded.row.map_or(MORE, &mut *sink),
            Err(error) => self.skip(step, &source.topic, partition, record.offset, &error),
        };
        if source.kind == SourceKind::Stream {
            return self.read(&source.topic, ranges, &mut emit);
        }

        let mut last = LastRecords { by_key: HashMap::new(), held: self.memory.hold() };
        _ = self.read(&source.topic, ranges, &mut |partition, record| match reader.key(record.key.as_deref()) {
            Ok(key) if key.iter().all(is_null) || !conditions.admit_key(&key) => MORE,
            Ok(key) => last.add(identity(&key), partition, record).and(MORE),
            Err(error) => self.skip(step, &source.topic, partition, record.offset, &error),
        })?;

        let mut records: Vec<_> = last.by_key.into_values().collect();
        records.sort_unstable_by_key(|(partition, record)| (*partition, record.offset));
        each(records, |(partition, record)| emit(partition, record))
    }

    /// Reports an unreadable record, or fails if the record is not at fault.
    fn skip(&self, step: usize, topic: &str, partition: i32, offset: i64, error: &RecordError) -> Flow {
        let message = format_args!("offset {offset} of {topic}-{partition}: {error}");
        if !error.is_skippable() {
            return Err(Error::new(message));
        }
        self.observer.report(step, Stage::Reading(topic.to_owned(), error.part), &message);
        MORE
    }

    /// The partitions and offsets to read. A table needs all records of a partition, whatever their offsets and times.
    fn ranges(&self, source: &Source, conditions: &Conditions<'_>) -> Result<Vec<(i32, Range<i64>)>> {
        let all = 0..partition_count(self.platform, &source.topic)?;
        let partitions: Vec<_> = all.filter(|partition| conditions.admit_partition((*partition).into())).collect();

        let is_stream = source.kind == SourceKind::Stream;
        let from = match conditions.bounds(Slot::Time) {
            [time @ (1..), _] if is_stream && source.timestamp.is_none() => Position::Timestamp(WallMs(time)),
            _ => Position::Earliest,
        };
        let starts = self.platform.offsets(&source.topic, &partitions, from)?;
        let ends = self.platform.offsets(&source.topic, &partitions, Position::Latest)?;

        let [first, last] = if is_stream { conditions.bounds(Slot::Offset) } else { [0, i64::MAX] };
        let offsets =
            starts.into_iter().zip(ends).map(|(start, end)| start.max(first)..end.min(last.saturating_add(1)));
        Ok(partitions.into_iter().zip(offsets).filter(|(_, offsets)| !offsets.is_empty()).collect())
    }

    fn read(
        &self,
        topic: &str,
        mut unread: Vec<(i32, Range<i64>)>,
        visit: &mut dyn FnMut(i32, RawRecord) -> Flow,
    ) -> Flow {
        let starts: Vec<_> = unread.iter().map(|(partition, offsets)| (topic, *partition, offsets.start)).collect();
        let mut feed = self.platform.consume(&starts)?;
        let total = unread.iter().map(|(_, offsets)| offsets.end.abs_diff(offsets.start)).sum();

        let mut done = 0;
        while done < total {
            self.progress.set((done, total));
            self.report_progress()?;
            let (index, records, next) = match feed.poll()? {
                Polled::Records(index, records, next) => (index, records, next),
                Polled::Idle => continue,
                Polled::End => break,
            };

            let (partition, offsets) = &mut unread[index];
            let reached = next.clamp(offsets.start, offsets.end);
            done += reached.abs_diff(offsets.start);
            offsets.start = reached;
            if offsets.is_empty() {
                feed.pause(index, true);
            }

            let wanted = records.into_iter().filter(|record| record.offset < offsets.end);
            if each(wanted, |record| visit(*partition, record))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        MORE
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
