//! Reads a source up to its present end. Conditions on partition, offset and time limit what is fetched.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use bytes::Bytes;
use highwater_base::time::WallMs;
use highwater_client_machine::Position;
use highwater_sql_expr::value::{integer, is_null};
use highwater_sql_expr::{Compiled, Expr, Function, Op, Value};
use highwater_sql_syntax::ast::SourceKind;
use highwater_sql_syntax::{Error, Result};
use highwater_streams_engine::RawRecord;

use super::{Execution, Flow, MORE, ROW_BYTES, Sink, each, identity};
use crate::observer::Stage;
use crate::records::{Reader, RecordError};
use crate::source::Slot;
use crate::topics::partition_count;
use crate::{Polled, Source};

/// The comparisons of a filter between a column and constants. The filter is still applied, so they may say less than
/// it does.
pub(super) struct Conditions<'a>(Vec<(Slot<'a>, &'static str, Vec<Value>)>);

/// A partition, and its offsets from the first to the end.
type Range = (i32, i64, i64);

impl Execution<'_> {
    pub(super) fn scan(
        &self,
        id: usize,
        source: &Source,
        columns: &[usize],
        test: Option<&Expr>,
        sink: Sink<'_>,
    ) -> Flow {
        let conditions = self.conditions(source, columns, test);
        if let Some(rows) = self.look_up(source, columns, &conditions)? {
            return each(rows, sink);
        }
        let (reader, ranges) = (
            Reader::new(source, columns, false, &self.platform.services().registry)?,
            self.ranges(source, &conditions)?,
        );
        let skip = |partition, record: &RawRecord, error: RecordError| {
            let place = format_args!("offset {} of {}-{partition}: {error}", record.offset, source.topic);
            if !error.is_skippable() {
                return Err(Error::new(place));
            }
            self.observer.report(id, Stage::Reading(source.topic.clone(), error.part), &place);
            MORE
        };
        let mut emit = |partition, record: RawRecord| match reader.read(partition, &record) {
            Ok(decoded) => decoded.row.map_or(MORE, &mut *sink),
            Err(error) => skip(partition, &record, error),
        };
        if source.kind == SourceKind::Stream {
            return self.read(&source.topic, &ranges, &mut emit);
        }
        let (mut last, mut held) = (HashMap::<_, (i32, RawRecord)>::new(), self.hold());
        _ = self.read(&source.topic, &ranges, &mut |partition, record| {
            let key = match reader.key(record.key.as_deref()) {
                Ok(key) if key.iter().all(is_null) || !conditions.admit(&key) => return MORE,
                Ok(key) => identity(&key),
                Err(error) => return skip(partition, &record, error),
            };
            // A key is in several partitions after their number has grown.
            if last.get(&key).is_none_or(|(other, old)| *other == partition || old.timestamp <= record.timestamp) {
                held.add(key.len() + size_of_record(&record))?;
                let len = key.len();
                held.release(
                    last.insert(key, (partition, detached(record))).map_or(0, |(_, old)| len + size_of_record(&old)),
                );
            }
            MORE
        })?;
        let ordered: BTreeMap<_, _> =
            last.into_values().map(|(partition, record)| ((partition, record.offset), record)).collect();
        each(ordered, |((partition, _), record)| emit(partition, record))
    }

    fn conditions<'a>(&self, source: &'a Source, columns: &[usize], test: Option<&Expr>) -> Conditions<'a> {
        let (layout, mut found) = (source.layout(), Vec::new());
        let slot = |expr: &Expr| {
            let is_widened =
                expr.is_call("CAST") && expr.ty == crate::Type::BigInt && expr.args[0].ty == crate::Type::Int;
            let Op::Column(at, _) = if is_widened { &expr.args[0] } else { expr }.op else { return None };
            Some(layout[columns[at]].2).filter(|it| !is_widened || it.is_pseudo())
        };
        let constant = |expr: &Expr| {
            let mut varies = |it: &Expr| {
                matches!(it.op, Op::Column(..)) || matches!(&it.op, Op::Call(name) if Function::is_volatile(name))
            };
            Some(
                Compiled::new(expr, &self.context)
                    .ok()
                    .filter(|_| !expr.any(&mut varies))?
                    .eval(&[])
                    .ok()?
                    .into_owned(),
            )
        };
        let mut add = |column, operator, others: &[Expr]| {
            found.extend(
                slot(column).zip(others.iter().map(constant).collect()).map(|(slot, values)| (slot, operator, values)),
            );
        };
        for test in &test.cloned().map_or(Vec::new(), Expr::conjuncts) {
            let operators = [("=", "="), ("<", ">"), ("<=", ">="), (">", "<"), (">=", "<=")];
            match (operators.into_iter().find(|(name, _)| test.is_call(name)), &test.args[..]) {
                (Some((operator, flipped)), args @ [left, right]) => {
                    _ = (add(left, operator, &args[1..]), add(right, flipped, &args[..1]))
                }
                (_, args @ [column, _, _]) if test.is_call("BETWEEN") => {
                    _ = (add(column, ">=", &args[1..2]), add(column, "<=", &args[2..]))
                }
                (_, [column, others @ ..]) if test.is_call("IN") => add(column, "=", others),
                _ => {}
            }
        }
        Conditions(found)
    }

    /// A table needs all records of a partition, whatever their offsets and times.
    fn ranges(&self, source: &Source, conditions: &Conditions<'_>) -> Result<Vec<Range>> {
        let (topic, is_stream) = (&source.topic, source.kind == SourceKind::Stream);
        let ([first, last], listed) = (conditions.bounds(Slot::Partition), conditions.values(Slot::Partition));
        let is_wanted = |it: i64| {
            (first..=last).contains(&it) && listed.is_none_or(|all| all.iter().any(|one| integer(one) == Some(it)))
        };
        let partitions: Vec<_> =
            (0..partition_count(self.platform, topic)?).filter(|it| is_wanted((*it).into())).collect();
        let from = match conditions.bounds(Slot::Time) {
            [time @ (1..), _] if is_stream && source.timestamp.is_none() => Position::Timestamp(WallMs(time)),
            _ => Position::Earliest,
        };
        let [first, last] = if is_stream { conditions.bounds(Slot::Offset) } else { [0, i64::MAX] };
        let (starts, ends) = (
            self.platform.offsets(topic, &partitions, from)?,
            self.platform.offsets(topic, &partitions, Position::Latest)?,
        );
        let ranges = partitions
            .into_iter()
            .zip(starts)
            .zip(ends)
            .map(|((it, start), end)| (it, start.max(first), end.min(last.saturating_add(1))));
        Ok(ranges.filter(|(_, start, end)| start < end).collect())
    }

    fn read(&self, topic: &str, ranges: &[Range], visit: &mut dyn FnMut(i32, RawRecord) -> Flow) -> Flow {
        let mut positions: Vec<_> = ranges.iter().map(|(_, start, _)| *start).collect();
        let (total, mut done) = (ranges.iter().map(|(_, start, end)| end.abs_diff(*start)).sum(), 0);
        let mut feed =
            self.platform.consume(&ranges.iter().map(|(it, start, _)| (topic, *it, *start)).collect::<Vec<_>>())?;
        while done < total {
            self.progress.set((done, total));
            self.report_progress()?;
            let (index, records, next) = match feed.poll()? {
                Polled::Records(index, records, next) => (index, records, next),
                Polled::Idle => continue,
                Polled::End => break,
            };
            let (partition, _, end) = ranges[index];
            let reached = next.clamp(positions[index], end);
            done += reached.abs_diff(std::mem::replace(&mut positions[index], reached));
            if reached == end {
                feed.pause(index, true);
            }
            if each(records.into_iter().filter(|it| it.offset < end), |record| visit(partition, record))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        MORE
    }
}

impl Conditions<'_> {
    /// The values of which a column must have one.
    pub fn values(&self, slot: Slot<'_>) -> Option<&[Value]> {
        self.0.iter().find(|it| it.0 == slot && it.1 == "=").map(|it| &it.2[..])
    }

    /// The least and the greatest value of a column of integers.
    pub fn bounds(&self, slot: Slot<'_>) -> [i64; 2] {
        self.0.iter().filter(|it| it.0 == slot).fold([i64::MIN, i64::MAX], |[low, high], (_, operator, values)| {
            let numbers = || values.iter().filter_map(integer);
            let least = numbers()
                .min()
                .filter(|_| !operator.starts_with('<'))
                .map(|it| it.saturating_add((*operator == ">").into()));
            let greatest = numbers()
                .max()
                .filter(|_| !operator.starts_with('>'))
                .map(|it| it.saturating_sub((*operator == "<").into()));
            [least.map_or(low, |it| it.max(low)), greatest.map_or(high, |it| it.min(high))]
        })
    }

    fn admit(&self, key: &[Value]) -> bool {
        let is_among = |part, all: &[Value]| all.iter().any(|it| highwater_sql_expr::value::compare(it, part).is_eq());
        key.iter().enumerate().all(|(at, part)| self.values(Slot::Key(at)).is_none_or(|all| is_among(part, all)))
    }
}

fn size_of_record(record: &RawRecord) -> usize {
    let len = |it: &Option<Bytes>| it.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|(name, it)| ROW_BYTES + name.len() + len(it));
    2 * (ROW_BYTES + size_of::<RawRecord>()) + len(&record.key) + len(&record.value) + headers.sum::<usize>()
}

/// A copy that does not keep its whole fetch in memory.
fn detached(record: RawRecord) -> RawRecord {
    let copy = |it: Option<Bytes>| it.map(|it| Bytes::copy_from_slice(&it));
    let headers = record.headers.into_iter().map(|(name, it)| (name, copy(it))).collect();
    RawRecord { key: copy(record.key), value: copy(record.value), headers, ..record }
}
