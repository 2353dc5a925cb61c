//! The result of a function for one row, and the limit on the size of results.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray as _, BinaryArray, BooleanArray, Decimal128Array, Float64Array, Int64Array,
    IntervalMonthDayNanoArray, ListArray, StringArray, StringBuilder, StructArray, new_null_array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{CastOptions, cast_with_options, concat};
use datafusion::arrow::datatypes::{DataType, FieldRef, IntervalMonthDayNano};

use crate::{Result, SqlState};

/// The size of a function's results for one batch.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// The size of an offset into an array of texts.
const OFFSET_BYTES: usize = size_of::<i32>();

/// A function returns `Null` and one other variant.
pub(super) enum Value<'a> {
    Null,
    Boolean(bool),
    /// Also the days of a date, and the microseconds of a time or timestamp.
    Integer(i64),
    Float(f64),
    /// In units of the result's scale.
    Decimal(i128),
    Text(Cow<'a, str>),
    Bytes(Vec<u8>),
    Interval(IntervalMonthDayNano),
    /// The elements of an array or a set. If the result is neither, its one value.
    Elements(ArrayRef),
}

/// Builds an array of texts within the limit.
pub(super) struct Texts {
    builder: StringBuilder,
    bytes: usize,
}

/// Collects the payloads of one variant into an Arrow array, with NULL for the other values.
macro_rules! gather {
    ($values:expr, $array:ty, $variant:pat => $payload:expr) => {
        $values.iter().map(|value| if let $variant = value { Some($payload) } else { None }).collect::<$array>()
    };
}

impl Value<'_> {
    /// The size of a value of variable length.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Null
            | Self::Boolean(_)
            | Self::Integer(_)
            | Self::Float(_)
            | Self::Decimal(_)
            | Self::Interval(_) => 0,
            Self::Text(text) => text.len(),
            Self::Bytes(bytes) => bytes.len(),
            Self::Elements(elements) => slice_bytes(elements),
        }
    }

    pub fn integers(values: Vec<i64>) -> Self {
        Self::Elements(Arc::new(Int64Array::from(values)))
    }
}

impl Texts {
    pub fn new() -> Self {
        Self { builder: StringBuilder::with_capacity(0, 0), bytes: 0 }
    }

    pub fn push(&mut self, text: Option<&str>) -> Result<()> {
        self.bytes += OFFSET_BYTES + text.map_or(0, str::len);
        check_size(self.bytes)?;
        self.builder.append_option(text);
        Ok(())
    }

    pub fn finish(mut self) -> ArrayRef {
        Arc::new(self.builder.finish())
    }
}

impl From<bool> for Value<'_> {
    fn from(truth: bool) -> Self {
        Self::Boolean(truth)
    }
}

impl From<i64> for Value<'_> {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<usize> for Value<'_> {
    fn from(count: usize) -> Self {
        Self::Integer(count as i64)
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Value<'_> {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<Texts> for Value<'_> {
    fn from(texts: Texts) -> Self {
        Self::Elements(texts.finish())
    }
}

impl<T: Into<Self>> From<Option<T>> for Value<'_> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, T::into)
    }
}

/// Fails if a function may not allocate this much.
pub(crate) fn check_size(bytes: usize) -> Result<()> {
    if bytes > BATCH_BYTES_MAX {
        let limit = BATCH_BYTES_MAX >> 20;
        return Err(
            SqlState::OUT_OF_MEMORY.error(format_args!("a function needs more than {limit} MiB for its result"))
        );
    }
    Ok(())
}

/// The size of a copy of these elements.
pub(super) fn slice_bytes(elements: &dyn Array) -> usize {
    elements.to_data().get_slice_memory_size().unwrap_or_else(|_| elements.get_buffer_memory_size())
}

/// The results for a batch, as an array of this type.
pub(super) fn collect(values: &[Value<'_>], data_type: &DataType) -> Result<ArrayRef> {
    let array: ArrayRef = match values.iter().find(|value| !matches!(value, Value::Null)) {
        None | Some(Value::Null) => new_null_array(data_type, values.len()),
        Some(Value::Boolean(_)) => Arc::new(gather!(values, BooleanArray, Value::Boolean(truth) => *truth)),
        Some(Value::Integer(_)) => Arc::new(gather!(values, Int64Array, Value::Integer(number) => *number)),
        Some(Value::Float(_)) => Arc::new(gather!(values, Float64Array, Value::Float(number) => *number)),
        Some(Value::Text(_)) => Arc::new(gather!(values, StringArray, Value::Text(text) => text)),
        Some(Value::Bytes(_)) => Arc::new(gather!(values, BinaryArray, Value::Bytes(bytes) => bytes)),
        Some(Value::Interval(_)) => {
            Arc::new(gather!(values, IntervalMonthDayNanoArray, Value::Interval(span) => *span))
        }
        Some(Value::Decimal(_)) => Arc::new(
            gather!(values, Decimal128Array, Value::Decimal(units) => *units).with_data_type(data_type.clone()),
        ),
        Some(Value::Elements(_)) => {
            let parts = gather!(values, Vec<_>, Value::Elements(elements) => elements.as_ref());
            if let DataType::List(element) = data_type {
                return lists(&parts, element);
            }
            let null = new_null_array(data_type, 1);
            concat(&parts.iter().map(|part| part.unwrap_or(&null)).collect::<Vec<_>>())?
        }
    };
    retype(&array, data_type)
}

fn lists(parts: &[Option<&dyn Array>], element: &FieldRef) -> Result<ArrayRef> {
    let offsets = OffsetBuffer::from_lengths(parts.iter().map(|part| part.map_or(0, Array::len)));
    let validity = parts.iter().map(Option::is_some).collect();
    let elements = concat(&parts.iter().copied().flatten().collect::<Vec<_>>())?;
    let elements = retype(&elements, element.data_type())?;
    Ok(Arc::new(ListArray::try_new(Arc::clone(element), offsets, elements, Some(validity))?))
}

/// Gives integers their width or unit, and records their marks.
fn retype(array: &ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    if let DataType::Struct(fields) = data_type {
        return Ok(Arc::new(StructArray::try_new(fields.clone(), array.as_struct().columns().to_vec(), None)?));
    }
    Ok(cast_with_options(array, data_type, &CastOptions { safe: false, ..Default::default() })?)
}
