//! The steps before and after DataFusion's aggregates that give PostgreSQL's.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, IntervalMonthDayNanoBuilder, new_empty_array};
use datafusion::arrow::compute::{SortOptions, max, partition, sort};
use datafusion::arrow::datatypes::{
    DataType, Float64Type, Int32Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::common::ScalarValue;

use super::{Type, Typed};
use crate::functions::scalar::Call;
use crate::{Result, SqlState};

/// An aggregate that is computed from all values of a group, in their order.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum OrderedSet {
    Continuous,
    Discrete,
    Mode,
}

impl OrderedSet {
    /// The arguments are the array of a group's values without NULL and, for a percentile, the fraction.
    pub fn plan(self, arguments: Vec<Typed>, ty: Type, descending: bool) -> Typed {
        let name = format!("{self:?}{}", if descending { "Descending" } else { "" });
        Typed::call(&name, arguments, ty, move |call| self.evaluate(call, descending))
    }

    fn evaluate(self, call: &Call, descending: bool) -> Result<ArrayRef> {
        if call.rows == 0 {
            return Ok(new_empty_array(call.result.data_type()));
        }
        let mut results = Vec::with_capacity(call.rows);
        for row in 0..call.rows {
            let values = call.arrays[0].as_list::<i32>().value(row);
            if values.is_empty() || call.arrays.iter().any(|array| array.is_null(row)) {
                results.push(ScalarValue::try_new_null(values.data_type())?);
                continue;
            }

            let values = sort(&values, Some(SortOptions { descending, nulls_first: false }))?;
            results.push(match self {
                Self::Continuous => {
                    interpolate(values.as_primitive::<Float64Type>().values(), fraction(call, row)?).into()
                }
                Self::Discrete => {
                    let rank = (fraction(call, row)? * values.len() as f64).ceil() as usize;
                    ScalarValue::try_from_array(&values, rank.saturating_sub(1))?
                }
                Self::Mode => most_frequent(&values)?,
            });
        }
        Ok(ScalarValue::iter_to_array(results)?)
    }
}

/// The value of a scalar subquery, from its first value and its number of rows.
pub(crate) fn single(first: Typed, count: Typed) -> Typed {
    let ty = first.ty.clone();
    Typed::call("single", vec![first, count], ty, |call| {
        if max(call.arrays[1].as_primitive::<Int64Type>()) > Some(1) {
            return Err(
                SqlState::CARDINALITY_VIOLATION.error("a subquery that is used as a value has more than one row")
            );
        }
        Ok(Arc::clone(&call.arrays[0]))
    })
}

/// The months, days and nanoseconds of an interval, which are summed separately.
pub(crate) fn interval_parts(interval: &Typed) -> [Typed; 3] {
    let part = |name, read: fn(IntervalMonthDayNano) -> i64| {
        Typed::call(name, vec![interval.clone()], DataType::Int64.into(), move |call| {
            Ok(Arc::new(call.arrays[0].as_primitive::<IntervalMonthDayNanoType>().unary::<_, Int64Type>(read)))
        })
    };
    [
        part("months", |interval| interval.months.into()),
        part("days", |interval| interval.days.into()),
        part("nanoseconds", |interval| interval.nanoseconds),
    ]
}

/// The opposite of [`interval_parts`].
pub(crate) fn interval_of(parts: Vec<Typed>) -> Result<Typed> {
    let types = [DataType::Int32, DataType::Int32, DataType::Int64];
    let parts = parts.into_iter().zip(types).map(|(part, data)| super::casts::cast(part, &data.into()));
    let ty = DataType::Interval(IntervalUnit::MonthDayNano).into();

    Ok(Typed::call("interval_of", parts.collect::<Result<_>>()?, ty, |call| {
        let days = call.arrays[1].as_primitive::<Int32Type>();
        let nanoseconds = call.arrays[2].as_primitive::<Int64Type>();
        let mut intervals = IntervalMonthDayNanoBuilder::with_capacity(call.rows);
        for (row, months) in call.arrays[0].as_primitive::<Int32Type>().iter().enumerate() {
            let interval = |months| IntervalMonthDayNano::new(months, days.value(row), nanoseconds.value(row));
            intervals.append_option(months.map(interval));
        }
        Ok(Arc::new(intervals.finish()))
    }))
}

/// An integer that has the order of a `float8`, with NaN as the largest.
pub(crate) fn rank_of_float(float: Typed) -> Typed {
    Typed::call("rank_of_float", vec![float], DataType::Int64.into(), |call| {
        let rank = |float: f64| if float.is_nan() { i64::MAX } else { reverse_negative(float.to_bits().cast_signed()) };
        Ok(Arc::new(call.arrays[0].as_primitive::<Float64Type>().unary::<_, Int64Type>(rank)))
    })
}

/// The opposite of [`rank_of_float`].
pub(crate) fn float_of_rank(rank: Typed) -> Typed {
    Typed::call("float_of_rank", vec![rank], DataType::Float64.into(), |call| {
        let float =
            |rank| if rank == i64::MAX { f64::NAN } else { f64::from_bits(reverse_negative(rank).cast_unsigned()) };
        Ok(Arc::new(call.arrays[0].as_primitive::<Int64Type>().unary::<_, Float64Type>(float)))
    })
}

fn reverse_negative(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

fn fraction(call: &Call, row: usize) -> Result<f64> {
    let fraction = call.arrays[1].as_primitive::<Float64Type>().value(row);
    if !(0.0..=1.0).contains(&fraction) {
        return Err(SqlState::NUMERIC_VALUE_OUT_OF_RANGE.error("a percentile must be between 0 and 1"));
    }
    Ok(fraction)
}

fn interpolate(sorted: &[f64], fraction: f64) -> f64 {
    let position = fraction * (sorted.len() - 1) as f64;
    let before = sorted[position.floor() as usize];
    let after = sorted[position.ceil() as usize];
    if position.fract() == 0.0 { before } else { before + position.fract() * (after - before) }
}

fn most_frequent(sorted: &ArrayRef) -> Result<ScalarValue> {
    let runs = partition(std::slice::from_ref(sorted))?.ranges();
    let first_longest = runs.iter().rev().max_by_key(|run| run.len()).expect("the group has a value");
    Ok(ScalarValue::try_from_array(sorted, first_longest.start)?)
}
