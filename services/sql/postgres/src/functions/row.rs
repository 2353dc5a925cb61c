//! Evaluates a function for each row of a batch.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use datafusion::arrow::array::{Array, ArrayRef, AsArray as _};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Float64Type, Int32Type, Int64Type, IntervalMonthDayNanoType, Time64MicrosecondType,
    TimestampMicrosecondType,
};

use super::Shared;
use super::calendar::Zone;
use super::intervals::Interval;
use super::pattern::PatternCache;
use super::scalar::Call;
use super::structs::DeclaredStructs;
use super::value::{self, Value, check_size};
use crate::Result;
use crate::execution::check_stop;
use crate::types::{Datum, PgType};

/// Computes the result for one row.
pub(super) type Compute = for<'a> fn(&Row<'a>) -> Result<Value<'a>>;

/// One call in a statement.
pub(super) struct Evaluator {
    shared: Arc<Shared>,
    compute: Compute,
    is_strict: bool,
    /// The types of the arguments as planned, since the optimiser may drop their marks.
    types: Vec<PgType>,
    latest_bytes: AtomicUsize,
}

/// The arguments in one row. Each accessor requires the type that the function's signature has at that position.
pub(super) struct Row<'a> {
    evaluator: &'a Evaluator,
    arrays: &'a [ArrayRef],
    index: usize,
    /// The size of the results of the earlier rows.
    used_bytes: usize,
    pub patterns: PatternCache,
}

impl Evaluator {
    pub fn new(shared: Arc<Shared>, compute: Compute, is_strict: bool, types: Vec<PgType>) -> Self {
        Self { shared, compute, is_strict, types, latest_bytes: AtomicUsize::new(0) }
    }

    pub fn evaluate(&self, call: &Call) -> Result<ArrayRef> {
        let skips_nulls = self.is_strict && call.arrays.iter().any(|array| array.logical_null_count() > 0);
        let patterns = PatternCache::default();
        let mut row = Row { evaluator: self, arrays: &call.arrays, index: 0, used_bytes: 0, patterns };

        let mut values = Vec::with_capacity(call.rows);
        for index in 0..call.rows {
            check_stop()?;
            row.index = index;
            let is_null = skips_nulls && (0..row.len()).any(|position| row.is_null(position));
            let value = if is_null { Value::Null } else { (self.compute)(&row)? };

            row.used_bytes += value.bytes();
            check_size(row.used_bytes)?;
            values.push(value);
        }

        self.shared.account(&self.latest_bytes, row.used_bytes)?;
        value::collect(&values, call.result.data_type())
    }
}

impl<'a> Row<'a> {
    /// The number of arguments.
    pub fn len(&self) -> usize {
        self.arrays.len()
    }

    pub fn zone(&self) -> &'a Zone {
        &self.evaluator.shared.zone
    }

    pub fn structs(&self) -> &'a DeclaredStructs {
        &self.evaluator.shared.structs
    }

    pub fn now(&self) -> i64 {
        self.evaluator.shared.now
    }

    /// Fails unless the batch has room for a result of this size.
    pub fn reserve(&self, bytes: usize) -> Result<()> {
        check_size(self.used_bytes.saturating_add(bytes))
    }

    /// Appends to the result, if the batch has room.
    pub fn append(&self, result: &mut String, text: &str) -> Result<()> {
        self.reserve(result.len() + text.len())?;
        result.push_str(text);
        Ok(())
    }

    /// The name of an argument's type, or that of its elements.
    pub fn type_name(&self, position: usize) -> &'static str {
        self.evaluator.types[position].base.name
    }

    /// Whether an argument is NULL or omitted.
    pub fn is_null(&self, position: usize) -> bool {
        position >= self.len() || {
            let (array, index) = self.cell(position);
            array.is_null(index) || array.data_type().is_null()
        }
    }

    pub fn text(&self, position: usize) -> &'a str {
        let (array, index) = self.cell(position);
        array.as_string::<i32>().value(index)
    }

    pub fn optional_text(&self, position: usize) -> Option<&'a str> {
        (!self.is_null(position)).then(|| self.text(position))
    }

    /// A `bytea`, or the bytes of a text.
    pub fn bytes(&self, position: usize) -> &'a [u8] {
        let (array, index) = self.cell(position);
        array.as_binary_opt::<i32>().map_or_else(|| self.text(position).as_bytes(), |array| array.value(index))
    }

    /// An integer, the days of a date, or the microseconds of a time or timestamp.
    pub fn integer(&self, position: usize) -> i64 {
        let (array, index) = self.cell(position);
        match array.data_type() {
            DataType::Int32 => array.as_primitive::<Int32Type>().value(index).into(),
            DataType::Date32 => array.as_primitive::<Date32Type>().value(index).into(),
            DataType::Time64(_) => array.as_primitive::<Time64MicrosecondType>().value(index),
            DataType::Timestamp(..) => array.as_primitive::<TimestampMicrosecondType>().value(index),
            _ => array.as_primitive::<Int64Type>().value(index),
        }
    }

    pub fn optional_integer(&self, position: usize) -> Option<i64> {
        (!self.is_null(position)).then(|| self.integer(position))
    }

    pub fn float(&self, position: usize) -> f64 {
        let (array, index) = self.cell(position);
        array.as_primitive::<Float64Type>().value(index)
    }

    pub fn interval(&self, position: usize) -> Interval {
        let (array, index) = self.cell(position);
        array.as_primitive::<IntervalMonthDayNanoType>().value(index).into()
    }

    /// The elements of an array; none for NULL.
    pub fn elements(&self, position: usize) -> ArrayRef {
        let (array, index) = self.cell(position);
        let lists = array.as_list::<i32>();
        if lists.is_null(index) { lists.values().slice(0, 0) } else { lists.value(index) }
    }

    /// An argument of any type, as an array of one element.
    pub fn single(&self, position: usize) -> ArrayRef {
        let (array, index) = self.cell(position);
        array.slice(index, 1)
    }

    /// An argument of any type.
    pub fn datum(&self, position: usize) -> Result<Option<Datum<'a>>> {
        let (array, index) = self.cell(position);
        Datum::at(array, index)
    }

    /// An argument of any type, in its text format.
    pub fn output(&self, position: usize) -> Result<Option<String>> {
        self.datum(position)?.map(Datum::into_text).transpose()
    }

    fn cell(&self, position: usize) -> (&'a dyn Array, usize) {
        let array = self.arrays[position].as_ref();
        (array, if array.len() == 1 { 0 } else { self.index })
    }
}
