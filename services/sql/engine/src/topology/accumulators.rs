//! The calls of an aggregation, and how rows change their states.
//!
//! A *call* is one aggregate in a query, such as `SUM(x)`, and has a *state* in each group. A state starts *inline*, in
//! the group's entry of the store. One that *grows* with its group, such as a collected list, *moves out* when it is
//! too large: it becomes a *collection*, which has an entry for each *element*.
//!
//! A group of a table is deleted with its last row. Unless a call is `COUNT(*)`, the number of its rows follows the
//! states. A group that an earlier release has stored lacks that number, and stays. Last comes an array with an
//! [`ExactSum`] or [`ExactMoments`] for each call, if one adds up the doubles of a table.

use std::borrow::Cow;

use highwater_sql_expr::value::{is_null, weight};
use highwater_sql_expr::{Aggregate, Compiled, Context, Growth, Value};
use highwater_sql_syntax::{Error, Result, Type, fail};
use highwater_streams_engine::{self as streams, CollectionId, ElementAggregate, Elements};
use smallvec::SmallVec;

use super::collection::{Collection, Entries};
use super::exact_moments::ExactMoments;
use super::exact_sum::ExactSum;
use super::{Row, extreme};
use crate::observer::StepObserver;
use crate::plan::Call;

/// The largest inline state of a call that need not read its elements for each row.
const INLINE_BYTES_MAX: usize = 2 << 10;
/// The largest inline states of all calls that emit their elements for each row, which costs as much as rewriting them.
const EMITTED_INLINE_BYTES_MAX: usize = 128 << 10;

/// The calls of an aggregation. A group has a state for each.
pub(crate) struct Accumulators(Vec<Accumulator>);

/// The calls of a streaming aggregation. A failing call fails its record, and large states have an entry for each element.
pub(super) struct StoredAccumulators {
    pub calls: Accumulators,
    pub observer: StepObserver,
    /// Whether each window is emitted only once.
    pub is_final: bool,
    /// Whether rows are also taken out.
    pub is_over_table: bool,
}

struct Accumulator {
    aggregate: &'static Aggregate,
    args: Vec<Compiled>,
    call: Call,
    /// How the state grows, and its limit on elements. `None` if it has a fixed size.
    growth: Option<(Growth, i64)>,
}

/// The unrounded form of a call's state.
#[expect(clippy::large_enum_variant, reason = "it lives for one update")]
enum Exact {
    Sum(ExactSum),
    Moments(ExactMoments),
}

impl Accumulators {
    pub fn new(calls: &[Call], context: &Context) -> Result<Self> {
        calls.iter().map(|call| Accumulator::new(call, context)).collect::<Result<_>>().map(Self)
    }

    pub fn initial(&self) -> Vec<Value> {
        vec![Value::Null; self.0.len()]
    }

    pub fn can_grow(&self) -> bool {
        self.0.iter().any(|call| call.growth.is_some() || call.call.keeps_values)
    }

    /// Whether one is `MIN` or `MAX` over a table.
    pub fn has_extremes(&self) -> bool {
        self.0.iter().any(|call| call.call.keeps_values)
    }

    /// The size of a row, or that of a group's entry if all its extremes were as large as the row's largest value.
    pub fn ranked_bytes(&self, row: &Row) -> usize {
        let extremes = self.0.iter().filter(|call| call.call.keeps_values);
        let values = extremes.clone().flat_map(|call| call.arguments(&row.0).unwrap_or_default());
        let largest = values.map(|value| Row(vec![value.into_owned()]).to_bytes().len()).max().unwrap_or(0);
        row.to_bytes().len().max(largest * extremes.count())
    }

    /// Whether a sum is out of range.
    pub fn has_overflowed(&self, states: &[Value]) -> bool {
        self.0.iter().zip(states).any(|(call, state)| call.aggregate.has_overflowed(state, &call.call.args))
    }

    /// Adds a row to the states of a plain SELECT, and returns by how many bytes they can have grown. A call with
    /// DISTINCT asks `is_new` about its index and arguments.
    pub fn append(
        &self,
        states: &mut [Value],
        row: &[Value],
        mut is_new: impl FnMut(usize, &[Cow<'_, Value>]) -> bool,
    ) -> Result<usize> {
        let mut bytes = 0;
        for (index, (call, state)) in self.0.iter().zip(states).enumerate() {
            let args = call.arguments(row)?;
            if call.call.is_distinct && !is_new(index, &args) {
                continue;
            }

            call.aggregate.append(state, &args, &call.call.ty).map_err(|error| call.about(&error))?;
            call.apply_limit(state);
            bytes += args.first().map_or(0, |value| weight(value));
        }
        Ok(bytes)
    }

    /// Replaces each state that refers to a collection by one that [`finish`](Self::finish) takes.
    pub fn load(
        &self,
        states: &mut [Value],
        mut fetch: impl FnMut(CollectionId) -> streams::Result<Entries>,
    ) -> streams::Result<()> {
        for (call, state) in self.0.iter().zip(states) {
            call.load(state, |collection| fetch(collection.id))?;
        }
        Ok(())
    }

    /// The columns of the aggregation: the group, the bounds of its window, and the results.
    pub fn finish(&self, mut group: Vec<Value>, bounds: Option<[i64; 2]>, states: &[Value]) -> Vec<Value> {
        group.reserve(2 + states.len());
        group.extend(bounds.into_iter().flatten().map(Value::Int64));
        for (call, state) in self.0.iter().zip(states) {
            group.push(call.finish(state));
        }
        group
    }
}

impl StoredAccumulators {
    /// The states of a new group.
    pub fn initial(&self) -> Row {
        let mut states = self.calls.initial();
        if self.is_over_table && self.row_count_position() == states.len() {
            states.push(Value::Int64(0));
        }
        Row(states)
    }

    /// Fails if a table's sum is out of range. Its state is wider, so it is right again once rows have left.
    pub fn check_sums(&self, states: &Row) {
        for (call, state) in self.calls.0.iter().zip(&states.0) {
            if call.aggregate.has_overflowed(state, &call.call.args) {
                self.fail_as_overflow(call);
            }
        }
    }

    /// For calls that cannot grow.
    pub fn update_inline(&self, mut states: Row, row: Option<Row>, sign: i64) -> Row {
        let Some(row) = row else { return states };
        let mut sums = self.take_exact_sums(&mut states);
        for (index, (call, state)) in self.calls.0.iter().zip(&mut states.0).enumerate() {
            if let Some(args) = self.arguments(call, &row.0, sign) {
                self.update_call(call, state, sums.get_mut(index), &args, sign);
            }
        }
        self.finish_row(&mut states, sums, sign);
        states
    }

    /// For calls that cannot grow.
    pub fn merge_inline(&self, mut states: Row, later: Row) -> Row {
        for ((call, state), later) in self.calls.0.iter().zip(&mut states.0).zip(later.0) {
            self.merge_states(call, state, later);
        }
        states
    }

    fn update_call(
        &self,
        call: &Accumulator,
        state: &mut Value,
        stored_sum: Option<&mut Value>,
        args: &[Cow<'_, Value>],
        sign: i64,
    ) {
        let stored_sum = stored_sum.filter(|_| call.sums_doubles());
        let exact = stored_sum.as_deref().and_then(|stored| Exact::of(call, state, stored));

        if call.aggregate.update(state, args, sign, &call.call.ty).is_err() && !self.is_over_table {
            self.fail_as_overflow(call);
        }
        call.apply_limit(state);

        // A call with one argument has it as both x and y. If either is NULL, the row has had no effect.
        if let Some((exact, stored)) = exact.zip(stored_sum)
            && let Some(Value::Float64(x)) = args.first().map(|arg| &**arg)
            && let Some(Value::Float64(y)) = args.last().map(|arg| &**arg)
        {
            *stored = exact.update(state, [*x, *y], sign as f64);
        }
    }

    /// Removes the stored [`Exact`] of each call from a group's states. Empty if no call needs one.
    fn take_exact_sums(&self, states: &mut Row) -> Vec<Value> {
        let calls = &self.calls.0;
        if !self.is_over_table || !calls.iter().any(Accumulator::sums_doubles) {
            return Vec::new();
        }

        let follows_calls = states.0.len() > calls.len();
        match states.0.pop_if(|last| follows_calls && matches!(last, Value::Array(_))) {
            Some(Value::Array(sums)) => sums,
            _ => self.calls.initial(),
        }
    }

    fn merge_states(&self, call: &Accumulator, state: &mut Value, later: Value) {
        if call.aggregate.merge(state, later, &call.call.ty).is_err() {
            self.fail_as_overflow(call);
        }
        call.apply_limit(state);
    }

    fn fail_as_overflow(&self, call: &Accumulator) {
        let Accumulator { call, .. } = call;
        self.observer.fail(&format_args!("{call} is out of range for {}; cast its argument to a wider type", call.ty));
    }

    fn row_count_position(&self) -> usize {
        let counts_rows = |call: &Accumulator| call.call.args.is_empty();
        self.calls.0.iter().position(counts_rows).unwrap_or(self.calls.0.len())
    }

    /// Updates what follows the states of the calls.
    fn finish_row(&self, states: &mut Row, exact_sums: Vec<Value>, sign: i64) {
        if let Some(Value::Int64(rows)) = states.0.get_mut(self.calls.0.len()) {
            *rows += sign;
        }
        if !exact_sums.is_empty() {
            states.0.push(Value::Array(exact_sums));
        }
    }

    /// A row that is taken out never fails: if its arguments do, it was not added.
    fn arguments<'a>(
        &self,
        call: &'a Accumulator,
        row: &'a [Value],
        sign: i64,
    ) -> Option<SmallVec<[Cow<'a, Value>; 2]>> {
        let args = call.arguments(row);
        if sign < 0 { args.ok() } else { self.observer.ok(args) }
    }

    fn apply(&self, states: &mut Row, row: &Row, sign: i64, store: &mut dyn Elements) -> streams::Result<()> {
        let mut sums = self.take_exact_sums(states);
        let calls = self.calls.0.iter().zip(&mut states.0).enumerate();
        for (index, (call, state)) in calls.filter(|(_, (call, _))| !call.call.keeps_values) {
            let Some(args) = self.arguments(call, &row.0, sign) else { continue };
            if call.aggregate.ignores(&args) {
                continue;
            }

            if let Some(mut collection) = call.collection(state) {
                collection.add(&args[0], sign, store)?;
                *state = collection.into_state();
            } else {
                self.update_call(call, state, sums.get_mut(index), &args, sign);
                self.maybe_move_out(call, state, store)?;
            }
        }
        self.finish_row(states, sums, sign);
        Ok(())
    }

    /// Updates `MIN` and `MAX` over a table. The new row comes first, so that a search for the next result ends at it.
    fn apply_extremes(
        &self,
        states: &mut Row,
        old: Option<&Row>,
        new: Option<&Row>,
        store: &mut dyn Elements,
    ) -> streams::Result<()> {
        for (call, state) in self.calls.0.iter().zip(&mut states.0).filter(|(call, _)| call.call.keeps_values) {
            for (row, sign) in [(new, 1), (old, -1)] {
                let args = row.and_then(|row| self.arguments(call, &row.0, sign)).unwrap_or_default();
                if let Some(value) = args.first().filter(|value| !is_null(value)) {
                    extreme::update(state, value, sign, call.call.name == "MAX", store)?;
                }
            }
        }
        Ok(())
    }

    /// Gives each element of an inline state an entry, if the state is too large.
    fn maybe_move_out(&self, call: &Accumulator, state: &mut Value, store: &mut dyn Elements) -> streams::Result<()> {
        let bytes_max = match call.growth {
            None => return Ok(()),
            // The inline state has no counts, which taking a row out needs.
            Some((Growth::Distinct, _)) if self.is_over_table => 0,
            Some((Growth::Distinct, _)) => INLINE_BYTES_MAX,
            Some(_) if self.is_final => INLINE_BYTES_MAX,
            Some(_) => EMITTED_INLINE_BYTES_MAX / self.calls.0.len(),
        };
        if weight(state) > bytes_max {
            *state = call.move_out(std::mem::replace(state, Value::Null), store)?.into_state();
        }
        Ok(())
    }

    fn merge_call(
        &self,
        call: &Accumulator,
        mut earlier: Value,
        mut later: Value,
        store: &mut dyn Elements,
    ) -> streams::Result<Value> {
        let lengths = [&earlier, &later].map(|state| call.collection(state).map(|collection| collection.len));
        if lengths == [None, None] {
            self.merge_states(call, &mut earlier, later);
            self.maybe_move_out(call, &mut earlier, store)?;
            return Ok(earlier);
        }

        // Distinct values have no order and no limit. If the fewer move, each moves a logarithmic number of times.
        if matches!(call.growth, Some((Growth::Distinct, _))) && lengths[0] < lengths[1] {
            std::mem::swap(&mut earlier, &mut later);
        }
        let mut merged = match call.collection(&earlier) {
            Some(collection) => collection,
            None => call.move_out(earlier, store)?,
        };

        if let Some(collection) = call.collection(&later) {
            later = call.inline_state(&collection, &collection.entries(store)?)?;
            store.release(collection.id)?;
        }
        for (element, count) in call.aggregate.elements_of(later) {
            merged.add(&element, count, store)?;
        }
        Ok(merged.into_state())
    }
}

impl ElementAggregate<Option<Row>, Row> for StoredAccumulators {
    fn update(
        &self,
        states: Option<Row>,
        old: Option<Option<Row>>,
        new: Option<Option<Row>>,
        store: &mut dyn Elements,
    ) -> streams::Result<Row> {
        let old = old.flatten().filter(|_| states.is_some());
        let new = new.flatten();
        let mut states = states.unwrap_or_else(|| self.initial());

        self.apply_extremes(&mut states, old.as_ref(), new.as_ref(), store)?;
        if let Some(row) = old {
            self.apply(&mut states, &row, -1, store)?;
        }
        if let Some(row) = new {
            self.apply(&mut states, &row, 1, store)?;
        }
        Ok(states)
    }

    fn merge(&self, earlier: Row, later: Row, store: &mut dyn Elements) -> streams::Result<Row> {
        let mut merged = Vec::new();
        for ((call, earlier), later) in self.calls.0.iter().zip(earlier.0).zip(later.0) {
            merged.push(self.merge_call(call, earlier, later, store)?);
        }
        Ok(Row(merged))
    }

    fn load(&self, mut states: Row, store: &dyn Elements) -> streams::Result<Row> {
        for (call, state) in self.calls.0.iter().zip(&mut states.0) {
            call.load(state, |collection| collection.entries(store))?;
        }
        Ok(states)
    }

    /// The calls must agree with the number of rows, which a server of an earlier release does not update.
    fn is_emptied(&self, states: &Row) -> bool {
        self.is_over_table
            && matches!(states.0.get(self.row_count_position()), Some(Value::Null | Value::Int64(0)))
            && self.calls.0.iter().zip(&states.0).all(|(call, state)| call.is_empty(state))
    }

    fn collections(&self, states: &Row) -> Vec<CollectionId> {
        self.calls.0.iter().zip(&states.0).filter_map(|(call, state)| Some(call.collection(state)?.id)).collect()
    }
}

impl Accumulator {
    fn new(call: &Call, context: &Context) -> Result<Self> {
        let Some(aggregate) = Aggregate::named(&call.name) else {
            fail!("this version has no aggregate {}", call.name)
        };
        let args = Compiled::all(&call.args, context)?;
        let growth = aggregate.growth(&call.args).map(|(growth, own)| (growth, call.limit.map_or(own, i64::from)));
        Ok(Self { aggregate, args, call: call.clone(), growth })
    }

    fn arguments<'a>(&'a self, row: &'a [Value]) -> Result<SmallVec<[Cow<'a, Value>; 2]>> {
        self.args.iter().map(|arg| arg.eval(row)).collect::<Result<_>>().map_err(|error| self.about(&error))
    }

    fn sums_doubles(&self) -> bool {
        self.call.ty == Type::Double && matches!(self.aggregate.name, "SUM" | "AVG" | "STDDEV_SAMPLE" | "CORRELATION")
    }

    /// Cuts an inline list or set to the limit that the user has set.
    fn apply_limit(&self, state: &mut Value) {
        if let (Some(limit), Value::Array(values)) = (self.call.limit, state) {
            values.truncate(limit as usize);
        }
    }

    /// Whether a state has the values of no row.
    fn is_empty(&self, state: &Value) -> bool {
        match self.collection(state) {
            Some(collection) => collection.len == 0,
            None => self.finish(state) == self.finish(&Value::Null),
        }
    }

    fn finish(&self, state: &Value) -> Value {
        if self.call.keeps_values { extreme::result(state) } else { self.aggregate.finish(state, &self.call.args) }
    }

    fn about(&self, error: &Error) -> Error {
        Error::new(format_args!("{}: {error}", self.call))
    }

    fn collection(&self, state: &Value) -> Option<Collection> {
        Collection::of_state(state, self.growth?)
    }

    fn move_out(&self, inline: Value, store: &mut dyn Elements) -> streams::Result<Collection> {
        let mut collection = Collection::create(self.growth.expect("only a call that grows has elements"), store)?;
        for (element, count) in self.aggregate.elements_of(inline) {
            collection.add(&element, count, store)?;
        }
        Ok(collection)
    }

    fn inline_state(&self, collection: &Collection, entries: &Entries) -> streams::Result<Value> {
        let (growth, limit) = self.growth.expect("only a call that grows has elements");
        let mut elements = collection.elements(entries)?;
        if growth == Growth::Distinct {
            for (_, count) in &mut elements {
                *count = 1;
            }
        }
        Ok(self.aggregate.state_of(elements, limit))
    }

    fn load(
        &self,
        state: &mut Value,
        fetch: impl FnOnce(&Collection) -> streams::Result<Entries>,
    ) -> streams::Result<()> {
        let Some(collection) = self.collection(state) else { return Ok(()) };
        // The result of a distinct count is the number of elements, so they need not be fetched.
        *state = if matches!(self.growth, Some((Growth::Distinct, _))) {
            Value::Int64(collection.len)
        } else {
            self.inline_state(&collection, &fetch(&collection)?)?
        };
        Ok(())
    }
}

impl Exact {
    fn of(call: &Accumulator, state: &Value, stored: &Value) -> Option<Self> {
        if matches!(call.aggregate.name, "SUM" | "AVG") {
            ExactSum::of(state, stored).map(Self::Sum)
        } else {
            ExactMoments::of(state, stored).map(Self::Moments)
        }
    }

    /// Applies a row, corrects the state that has taken it already, and returns what to store beside that.
    fn update(self, state: &mut Value, row: [f64; 2], sign: f64) -> Value {
        match self {
            Self::Sum(mut sum) => {
                sum.add(row[0], sign);
                sum.store(state)
            }
            Self::Moments(mut moments) => {
                moments.add(row, sign);
                moments.store(state)
            }
        }
    }
}

#[cfg(test)]
mod tests;
