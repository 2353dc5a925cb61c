//! `ROW_NUMBER`, `LAG` and aggregates over a stream in the order of its event time.
//!
//! In the repartition and while it waits, a row is followed by its record's key. *Peers* are the rows of a partition
//! that are equal in `ORDER BY`.
//!
//! | Key in a partition | Value |
//! |---|---|
//! | `0` | The time of the last row, the number of rows, and the state of each function |
//! | `1, function, number` | For `LAG` a value, in a ring. For an aggregate an entry of its [`frame`] |

mod frame;

use std::sync::Arc;

use highwater_sql_expr::{Value, value};
use highwater_streams_engine::{Group, GroupOperator, Result, RowChange};

use self::frame::FramedAggregate;
use super::sorter::{Sorter, partition_key};
use super::{Assembly, Evaluator, Flow, Key, Row, duration};
use crate::plan::{Over, OverFunction, Step};

const HEADER: &[u8] = &[0];
const ENTRY: u8 = 1;

struct Functions {
    functions: Vec<Function>,
    order: Sorter,
    ties: Sorter,
    ttl_ms: Option<i64>,
    /// The longest bounded `RANGE`.
    range_ms: i64,
}

enum Function {
    RowNumber,
    Lag(Lag),
    Aggregate(FramedAggregate),
}

struct Lag {
    index: usize,
    offset: i64,
    value: Evaluator,
    default: Evaluator,
}

struct Header {
    last_time: i64,
    count: i64,
    states: Vec<Value>,
}

impl Assembly<'_> {
    pub(super) fn over(&self, step: &Step, over: &Over, input: &Step) -> crate::Result<Flow> {
        let functions = over.functions.iter().enumerate().map(|(index, function)| self.function(step, index, function));
        let functions = Arc::new(Functions {
            functions: functions.collect::<crate::Result<_>>()?,
            order: self.sorter(step, &over.ordering.order)?,
            ties: self.sorter(step, &over.ordering.ties)?,
            ttl_ms: over.ttl_ms,
            range_ms: over.functions.iter().filter_map(OverFunction::range_ms).max().unwrap_or(0),
        });

        let partition = self.evaluator(step, &over.ordering.partition)?;
        // The functions run when a row is released. A record can only fail by itself before it waits.
        let arguments = over.functions.iter().flat_map(|function| match function {
            OverFunction::RowNumber => &[][..],
            OverFunction::Lag { value, .. } => std::slice::from_ref(value),
            OverFunction::Aggregate { call, .. } => &call.args[..],
        });
        let computed: Vec<_> = arguments.filter(|argument| super::is_computed(argument)).cloned().collect();
        let arguments = self.evaluator(step, &computed)?;

        let placed = self.step(input)?.into_stream()?.flat_map(move |key, row| {
            let mut row = partition.observer.require_value(row)?;
            arguments.values(&row);
            row.0.push(key.map_or(Value::Null, |key| Value::Bytes(key.into())));
            Some((partition_key(partition.values(&row)), row))
        });
        let name = step.store_name(&self.plan.root);
        Ok(Flow::stream(placed.process_groups_in_order(&name, duration(over.grace_ms), functions)))
    }

    fn function(&self, step: &Step, index: usize, function: &OverFunction) -> crate::Result<Function> {
        Ok(match function {
            OverFunction::RowNumber => Function::RowNumber,
            OverFunction::Lag { value, offset, default } => Function::Lag(Lag {
                index,
                offset: *offset,
                value: self.evaluator(step, std::slice::from_ref(value))?,
                default: self.evaluator(step, std::slice::from_ref(default))?,
            }),
            OverFunction::Aggregate { call, frame } => {
                Function::Aggregate(FramedAggregate::new(index, call, *frame, self.evaluator(step, &call.args)?)?)
            }
        })
    }
}

impl Functions {
    /// Appends the result of each function to each of some peers.
    fn append_results(&self, group: &mut Group<'_, '_>, header: &mut Header, peers: &mut [Row]) -> Result<()> {
        for (function, state) in self.functions.iter().zip(&mut header.states) {
            match function {
                Function::RowNumber => {
                    for (row, number) in peers.iter_mut().zip(header.count + 1..) {
                        row.0.push(Value::Int64(number));
                    }
                }
                Function::Lag(lag) => lag.append_results(group, header.count, peers)?,
                Function::Aggregate(aggregate) => aggregate.append_results(group, state, peers)?,
            }
        }
        header.count += peers.len() as i64;
        Ok(())
    }
}

impl GroupOperator<Key, Row> for Functions {
    fn has_expiry(&self) -> bool {
        self.ttl_ms.is_some()
    }

    fn expiry(&self, _: &Key, time: i64) -> i64 {
        time.saturating_add(self.range_ms).saturating_add(self.ttl_ms.unwrap_or(i64::MAX))
    }

    fn apply(
        &self,
        group: &mut Group<'_, '_>,
        _: &Key,
        _: Option<Row>,
        mut rows: Vec<Row>,
    ) -> Result<Vec<RowChange<Key, Row>>> {
        let mut header = Header::of_row(group.get(HEADER)?.unwrap_or_default(), self.functions.len());

        // A row beyond the grace period still counts, unless it would change a result or its frame may have expired.
        if group.time <= header.last_time || self.ttl_ms.is_some_and(|ttl_ms| group.watermark - group.time > ttl_ms) {
            group.drop_as_late(rows.len())?;
            return Ok(Vec::new());
        }
        header.last_time = group.time;

        rows.sort_by_cached_key(|row| (self.order.position(row), self.ties.unique_position(row, &row.0)));
        let keys: Vec<_> = rows.iter_mut().map(take_key).collect();
        for peers in rows.chunk_by_mut(|row, next| self.order.position(row) == self.order.position(next)) {
            self.append_results(group, &mut header, peers)?;
        }

        group.put(HEADER, Some(&header.into_row()))?;
        Ok(keys.into_iter().zip(rows).map(|(key, row)| RowChange { key, old: None, new: Some(row) }).collect())
    }
}

impl Lag {
    /// `count` is the number of the partition's earlier rows.
    fn append_results(&self, group: &mut Group<'_, '_>, count: i64, rows: &mut [Row]) -> Result<()> {
        for (row, number) in rows.iter_mut().zip(count..) {
            let key = entry_key(self.index, number % self.offset);
            let earlier = group.get::<Row>(&key)?;
            group.put(&key, Some(&Row(self.value.values(row))))?;
            match earlier {
                Some(Row(value)) => row.0.extend(value),
                None => self.default.append_values(row),
            }
        }
        Ok(())
    }
}

impl Header {
    /// A new partition has an empty row.
    fn of_row(Row(mut fields): Row, functions: usize) -> Self {
        fields.resize(2 + functions, Value::Null);
        Self {
            last_time: value::integer(&fields[0]).unwrap_or(-1),
            count: value::integer(&fields[1]).unwrap_or(0),
            states: fields.split_off(2),
        }
    }

    fn into_row(self) -> Row {
        Row([self.last_time, self.count].map(Value::Int64).into_iter().chain(self.states).collect())
    }
}

fn take_key(row: &mut Row) -> Key {
    if let Some(Value::Bytes(key)) = row.0.pop() { Some(key.to_vec()) } else { None }
}

fn entry_key(function: usize, number: i64) -> Vec<u8> {
    [&[ENTRY][..], &(function as u32).to_be_bytes(), &number.to_be_bytes()].concat()
}
