//! One element of an Arrow array, whichever of Arrow's layouts and units it has.

use datafusion::arrow::array::{Array, ArrayRef, AsArray as _, StructArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Decimal32Type, Decimal64Type, Decimal128Type, Decimal256Type, DurationMicrosecondType,
    Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit,
    Time64MicrosecondType, TimeUnit, TimestampMicrosecondType,
};

use super::Storage;
use super::interval::Interval;
use crate::functions::Zone;
use crate::{Result, SqlState};

/// A value that is not NULL. Dates count days and timestamps count microseconds, both from 1970.
pub(crate) enum Datum<'a> {
    Boolean(bool),
    Integer(i64),
    Float32(f32),
    Float64(f64),
    /// Its text.
    Numeric(String),
    Text(&'a str),
    Bytes(&'a [u8]),
    Date(i32),
    Time(i64),
    Timestamp(i64, Option<Zone>),
    Interval(Interval),
    Array(ArrayRef),
    Record(&'a StructArray, usize),
}

impl<'a> Datum<'a> {
    /// The element in a row; `None` for NULL.
    pub fn at(array: &'a dyn Array, row: usize) -> Result<Option<Self>> {
        if array.is_null(row) {
            return Ok(None);
        }

        Ok(Some(match array.data_type() {
            DataType::Null => return Ok(None),
            DataType::Boolean => Self::Boolean(array.as_boolean().value(row)),
            DataType::Decimal32(..) => Self::Numeric(array.as_primitive::<Decimal32Type>().value_as_string(row)),
            DataType::Decimal64(..) => Self::Numeric(array.as_primitive::<Decimal64Type>().value_as_string(row)),
            DataType::Decimal128(_, scale) => {
                Self::Numeric(super::numeric::text(&array.as_primitive::<Decimal128Type>().value(row), *scale))
            }
            DataType::Decimal256(_, scale) => {
                Self::Numeric(super::numeric::text(&array.as_primitive::<Decimal256Type>().value(row), *scale))
            }
            DataType::Utf8 => Self::Text(array.as_string::<i32>().value(row)),
            DataType::LargeUtf8 => Self::Text(array.as_string::<i64>().value(row)),
            DataType::Utf8View => Self::Text(array.as_string_view().value(row)),
            DataType::Binary => Self::Bytes(array.as_binary::<i32>().value(row)),
            DataType::LargeBinary => Self::Bytes(array.as_binary::<i64>().value(row)),
            DataType::BinaryView => Self::Bytes(array.as_binary_view().value(row)),
            DataType::FixedSizeBinary(_) => Self::Bytes(array.as_fixed_size_binary().value(row)),
            DataType::List(_) => Self::Array(array.as_list::<i32>().value(row)),
            DataType::LargeList(_) => Self::Array(array.as_list::<i64>().value(row)),
            DataType::FixedSizeList(..) => Self::Array(array.as_fixed_size_list().value(row)),
            DataType::Struct(_) => Self::Record(array.as_struct(), row),
            DataType::Dictionary(..) => {
                let key = array.slice(row, 1).as_any_dictionary().normalized_keys()[0];
                return Self::at(array.as_any_dictionary().values(), key);
            }
            _ => Self::primitive(array, row)?,
        }))
    }

    fn primitive(array: &dyn Array, row: usize) -> Result<Self> {
        Ok(match array.data_type() {
            DataType::Int16 => Self::Integer(array.as_primitive::<Int16Type>().value(row).into()),
            DataType::Int32 => Self::Integer(array.as_primitive::<Int32Type>().value(row).into()),
            DataType::Int64 => Self::Integer(array.as_primitive::<Int64Type>().value(row)),
            DataType::Float32 => Self::Float32(array.as_primitive::<Float32Type>().value(row)),
            DataType::Float64 => Self::Float64(array.as_primitive::<Float64Type>().value(row)),
            DataType::Date32 => Self::Date(array.as_primitive::<Date32Type>().value(row)),
            DataType::Time64(TimeUnit::Microsecond) => {
                Self::Time(array.as_primitive::<Time64MicrosecondType>().value(row))
            }
            DataType::Timestamp(TimeUnit::Microsecond, zone) => {
                let zone = zone.as_deref().map(Zone::of_session).transpose()?;
                Self::Timestamp(array.as_primitive::<TimestampMicrosecondType>().value(row), zone)
            }
            DataType::Interval(IntervalUnit::MonthDayNano) => {
                Self::Interval(array.as_primitive::<IntervalMonthDayNanoType>().value(row).into())
            }
            DataType::Duration(TimeUnit::Microsecond) => {
                Self::Interval(Interval::of_duration(array.as_primitive::<DurationMicrosecondType>().value(row)))
            }
            other => {
                let strict = CastOptions { safe: false, ..Default::default() };
                Self::primitive(&cast_with_options(&array.slice(row, 1), &usual_type(other)?, &strict)?, 0)?
            }
        })
    }
}

/// The type with PostgreSQL's width or unit for the same values.
fn usual_type(data_type: &DataType) -> Result<DataType> {
    Ok(match data_type {
        DataType::Timestamp(_, zone) => DataType::Timestamp(TimeUnit::Microsecond, zone.clone()),
        DataType::Duration(_) => DataType::Duration(TimeUnit::Microsecond),
        _ if data_type.is_primitive() => Storage::of(data_type).data_type("UTC"),
        _ => return Err(SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("PostgreSQL has no type for {data_type}"))),
    })
}
