//! An aggregate over a sliding frame, as a queue of two stacks.
//!
//! Nothing is subtracted, so `MIN` and `MAX` need no search, and a rounding error or an overflow leaves with its rows.
//! An entry is one row under `ROWS`, and all peers under `RANGE`. It is written at most twice, and stored as its time
//! and a partial aggregate.
//!
//! Invariants:
//! * The frame is the entries from `first` to `end`, and `first <= split <= end`.
//! * An entry before `split` has the aggregate from itself up to `split`. Any other has only its own.
//! * `back` is the aggregate from `split` on. An unbounded frame has nothing else.

use std::borrow::Cow;

use highwater_sql_expr::{Aggregate, Value};
use highwater_sql_syntax::ast::Frame;
use highwater_sql_syntax::fail;
use highwater_streams_engine::{Error, ErrorKind, Group, Result};

use super::entry_key;
use crate::plan::Call;
use crate::topology::{Evaluator, Row};

/// The state of an aggregate, or `None` if it has overflowed.
type Partial = Option<Value>;

const EMPTY: Partial = Some(Value::Null);

pub(super) struct FramedAggregate {
    /// Its position among the functions of its step.
    index: usize,
    aggregate: &'static Aggregate,
    call: Call,
    frame: Frame,
    args: Evaluator,
}

struct Queue {
    first: i64,
    split: i64,
    end: i64,
    back: Partial,
}

impl FramedAggregate {
    pub fn new(index: usize, call: &Call, frame: Frame, args: Evaluator) -> crate::Result<Self> {
        let Some(aggregate) = Aggregate::named(&call.name) else {
            fail!("this version has no aggregate {}", call.name)
        };
        Ok(Self { index, aggregate, call: call.clone(), frame, args })
    }

    /// Moves the frame over some peers, and appends its result to each.
    pub fn append_results(&self, group: &mut Group<'_, '_>, state: &mut Value, peers: &mut [Row]) -> Result<()> {
        let mut queue = Queue::of_state(state);
        let rows_per_entry = match self.frame {
            Frame::Rows(_) => 1,
            Frame::Range(_) => peers.len(),
        };

        for rows in peers.chunks_mut(rows_per_entry) {
            let front = self.evict(group, &mut queue)?;
            self.push(group, &mut queue, self.partial_of(rows))?;

            let whole = self.merged(front, queue.back.clone());
            if whole.is_none() {
                self.args.observer.fail(&format_args!("{} is out of range", self.call));
            }
            let result = whole.map_or(Value::Null, |state| self.aggregate.finish(&state, &self.call.args));
            for row in rows {
                row.0.push(result.clone());
            }
        }
        *state = queue.into_state();
        Ok(())
    }

    /// Deletes the entries before the next row's frame. Returns the aggregate of those that remain before `split`.
    fn evict(&self, group: &mut Group<'_, '_>, queue: &mut Queue) -> Result<Partial> {
        while queue.first < queue.end {
            let (time, partial) = self.read(group, queue.first)?;
            let is_outside = match self.frame {
                Frame::Rows(reach) => reach.is_some_and(|rows| queue.end - queue.first > rows),
                Frame::Range(reach) => reach.is_some_and(|ms| group.time.saturating_sub(time) > ms),
            };
            if !is_outside && queue.first < queue.split {
                return Ok(partial);
            }
            if !is_outside {
                break;
            }
            group.put::<Row>(&entry_key(self.index, queue.first), None)?;
            queue.first += 1;
        }
        if queue.first > queue.split { self.flip(group, queue) } else { Ok(EMPTY) }
    }

    /// Moves `split` to the end, since `back` includes deleted entries. Returns the aggregate of all entries.
    fn flip(&self, group: &mut Group<'_, '_>, queue: &mut Queue) -> Result<Partial> {
        let mut suffix = EMPTY;
        for number in (queue.first..queue.end).rev() {
            let (time, partial) = self.read(group, number)?;
            suffix = self.merged(partial, suffix);
            self.write(group, number, time, suffix.clone())?;
        }
        queue.split = queue.end;
        queue.back = EMPTY;
        Ok(suffix)
    }

    fn push(&self, group: &mut Group<'_, '_>, queue: &mut Queue, partial: Partial) -> Result<()> {
        if let Frame::Rows(Some(_)) | Frame::Range(Some(_)) = self.frame {
            self.write(group, queue.end, group.time, partial.clone())?;
            queue.end += 1;
        }
        queue.back = self.merged(queue.back.take(), partial);
        Ok(())
    }

    fn partial_of(&self, rows: &[Row]) -> Partial {
        let mut state = Value::Null;
        for row in rows {
            let args: Vec<_> = self.args.values(row).into_iter().map(Cow::Owned).collect();
            self.aggregate.update(&mut state, &args, 1, &self.call.ty).ok()?;
        }
        Some(state)
    }

    fn merged(&self, earlier: Partial, later: Partial) -> Partial {
        let mut state = earlier?;
        self.aggregate.merge(&mut state, later?, &self.call.ty).ok()?;
        Some(state)
    }

    fn read(&self, group: &Group<'_, '_>, number: i64) -> Result<(i64, Partial)> {
        let mut fields = group.get::<Row>(&entry_key(self.index, number))?.unwrap_or_default().0.into_iter();
        match fields.next() {
            Some(Value::Int64(time)) => Ok((time, fields.next())),
            _ => Err(Error::new(ErrorKind::State, "an entry of a frame is missing")),
        }
    }

    fn write(&self, group: &mut Group<'_, '_>, number: i64, time: i64, partial: Partial) -> Result<()> {
        let entry = Row([Value::Int64(time)].into_iter().chain(partial).collect());
        group.put(&entry_key(self.index, number), Some(&entry))
    }
}

impl Queue {
    /// The state of a new partition is NULL.
    fn of_state(state: &Value) -> Self {
        if let Value::Struct(fields) = state
            && let [Value::Int64(first), Value::Int64(split), Value::Int64(end), back @ ..] = &fields[..]
        {
            return Self { first: *first, split: *split, end: *end, back: back.first().cloned() };
        }
        Self { first: 0, split: 0, end: 0, back: EMPTY }
    }

    fn into_state(self) -> Value {
        Value::Struct([self.first, self.split, self.end].map(Value::Int64).into_iter().chain(self.back).collect())
    }
}
