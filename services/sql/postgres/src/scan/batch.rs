//! Collects decoded rows in Arrow's arrays.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array as _, ArrayRef, BinaryBuilder, BooleanBuilder, Date32Builder, Decimal128Builder, Float64Builder,
    Int32Builder, Int64Builder, ListArray, NullBufferBuilder, RecordBatch, RecordBatchOptions, StringBuilder,
    Time64MicrosecondBuilder, TimestampMicrosecondBuilder,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, FieldRef, SchemaRef};
use highwater_sql_engine::{Type, Value};
use highwater_sql_expr::json::{self, Cell, Times};
use serde::de::IgnoredAny;

use super::schema_of;
use crate::relations::Column;
use crate::{Error, Result, SqlState};

/// The rows of the next batch.
pub(super) struct BatchBuilder {
    schema: SchemaRef,
    columns: Vec<Builder>,
    rows: usize,
}

enum Builder {
    Boolean(BooleanBuilder),
    Int(Int32Builder),
    BigInt(Int64Builder),
    Double(Float64Builder),
    /// With its scale.
    Decimal(Decimal128Builder, i32),
    Text(StringBuilder),
    Json(StringBuilder, Type),
    Bytes(BinaryBuilder),
    Date(Date32Builder),
    Time(Time64MicrosecondBuilder),
    Timestamp(TimestampMicrosecondBuilder),
    List(Box<List>),
}

struct List {
    field: FieldRef,
    elements: Builder,
    lengths: Vec<usize>,
    nulls: NullBufferBuilder,
}

impl BatchBuilder {
    pub fn new(columns: &[Column]) -> Self {
        let builders = columns.iter().map(|column| Builder::new(column.field.data_type(), &column.ty));
        Self { schema: schema_of(columns), columns: builders.collect(), rows: 0 }
    }

    pub fn of_rows(columns: &[Column], rows: Vec<Vec<Value>>) -> Result<RecordBatch> {
        let mut builder = Self::new(columns);
        for row in rows {
            builder.push(&mut row.into_iter().map(Cell::Owned).collect::<Vec<_>>())?;
        }
        builder.finish()
    }

    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Adds a row, and leaves its cells NULL.
    #[inline]
    pub fn push(&mut self, cells: &mut [Cell<'_>]) -> Result<()> {
        for (column, cell) in self.columns.iter_mut().zip(cells) {
            match (column, std::mem::take(cell)) {
                (Builder::Int(builder), Cell::Int(number)) => builder.append_value(number),
                (Builder::BigInt(builder), Cell::BigInt(number)) => builder.append_value(number),
                (Builder::Text(builder), Cell::Text(text)) => builder.append_value(text),
                (column, cell) => column.push(&cell.into_value())?,
            }
        }
        self.rows += 1;
        Ok(())
    }

    /// Takes the rows so far.
    pub fn finish(&mut self) -> Result<RecordBatch> {
        let mut arrays: Vec<_> = self.columns.iter_mut().map(Builder::finish).collect();
        // An operator that keeps a batch is charged for its capacity.
        for array in &mut arrays {
            array.shrink_to_fit();
        }

        let options = RecordBatchOptions::new().with_row_count(Some(std::mem::take(&mut self.rows)));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)?)
    }
}

impl Builder {
    fn new(arrow_type: &DataType, ty: &Type) -> Self {
        match (arrow_type, ty) {
            (DataType::Boolean, _) => Self::Boolean(BooleanBuilder::new()),
            (DataType::Int32, _) => Self::Int(Int32Builder::new()),
            (DataType::Int64, _) => Self::BigInt(Int64Builder::new()),
            (DataType::Float64, _) => Self::Double(Float64Builder::new()),
            (DataType::Decimal128(_, scale), _) => {
                Self::Decimal(Decimal128Builder::new().with_data_type(arrow_type.clone()), (*scale).into())
            }
            (DataType::Binary, _) => Self::Bytes(BinaryBuilder::new()),
            (DataType::Date32, _) => Self::Date(Date32Builder::new()),
            (DataType::Time64(_), _) => Self::Time(Time64MicrosecondBuilder::new()),
            (DataType::Timestamp(_, zone), _) => {
                Self::Timestamp(TimestampMicrosecondBuilder::new().with_timezone_opt(zone.clone()))
            }
            (DataType::List(field), Type::Array(element)) => Self::List(Box::new(List {
                field: Arc::clone(field),
                elements: Self::new(field.data_type(), element),
                lengths: Vec::new(),
                nulls: NullBufferBuilder::new(0),
            })),
            _ if ty.is_nested() => Self::Json(StringBuilder::new(), ty.clone()),
            _ => Self::Text(StringBuilder::new()),
        }
    }

    fn push(&mut self, value: &Value) -> Result<()> {
        match (self, value) {
            (builder, Value::Null) => builder.push_null(),
            (Self::Boolean(builder), Value::Boolean(truth)) => builder.append_value(*truth),
            (Self::Int(builder), Value::Int32(number)) => builder.append_value(*number),
            (Self::BigInt(builder), Value::Int64(number)) => builder.append_value(*number),
            (Self::Double(builder), Value::Float64(number)) => builder.append_value(*number),
            (Self::Decimal(builder, scale), Value::Decimal(number)) if number.scale() == *scale => {
                builder.append_value(number.unscaled().ok_or_else(|| mismatch(value))?);
            }
            (Self::Text(builder), Value::String(text)) => builder.append_value(text),
            (Self::Json(builder, _), Value::String(text)) => builder.append_value(document(text)?),
            (Self::Json(builder, ty), value) => builder.append_value(json::to_string(value, ty, Times::Text)),
            (Self::Bytes(builder), Value::Bytes(bytes)) => builder.append_value(bytes),
            (Self::Date(builder), Value::Date(days)) => builder.append_value(*days),
            (Self::Time(builder), Value::Time(ms)) => builder.append_value(microseconds((*ms).into())?),
            (Self::Timestamp(builder), Value::Timestamp(ms) | Value::Int64(ms)) => {
                builder.append_value(microseconds(*ms)?)
            }
            (Self::List(list), Value::Array(elements)) => {
                for element in elements {
                    list.elements.push(element)?;
                }
                list.lengths.push(elements.len());
                list.nulls.append_non_null();
            }
            _ => return Err(mismatch(value)),
        }
        Ok(())
    }

    fn push_null(&mut self) {
        match self {
            Self::Boolean(builder) => builder.append_null(),
            Self::Int(builder) => builder.append_null(),
            Self::BigInt(builder) => builder.append_null(),
            Self::Double(builder) => builder.append_null(),
            Self::Decimal(builder, _) => builder.append_null(),
            Self::Text(builder) | Self::Json(builder, _) => builder.append_null(),
            Self::Bytes(builder) => builder.append_null(),
            Self::Date(builder) => builder.append_null(),
            Self::Time(builder) => builder.append_null(),
            Self::Timestamp(builder) => builder.append_null(),
            Self::List(list) => {
                list.lengths.push(0);
                list.nulls.append_null();
            }
        }
    }

    fn finish(&mut self) -> ArrayRef {
        match self {
            Self::Boolean(builder) => Arc::new(builder.finish()),
            Self::Int(builder) => Arc::new(builder.finish()),
            Self::BigInt(builder) => Arc::new(builder.finish()),
            Self::Double(builder) => Arc::new(builder.finish()),
            Self::Decimal(builder, _) => Arc::new(builder.finish()),
            Self::Text(builder) | Self::Json(builder, _) => Arc::new(builder.finish()),
            Self::Bytes(builder) => Arc::new(builder.finish()),
            Self::Date(builder) => Arc::new(builder.finish()),
            Self::Time(builder) => Arc::new(builder.finish()),
            Self::Timestamp(builder) => Arc::new(builder.finish()),
            Self::List(list) => {
                let offsets = OffsetBuffer::from_lengths(list.lengths.drain(..));
                Arc::new(ListArray::new(Arc::clone(&list.field), offsets, list.elements.finish(), list.nulls.finish()))
            }
        }
    }
}

/// The text of a field that had only objects or arrays in the sample. That of a scalar has lost its type.
fn document(text: &str) -> Result<&str> {
    if text.starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        return Ok(text);
    }
    Err(SqlState::DATA_EXCEPTION.error(format_args!(
        "{text:.60} is in a field that has objects in the topic's last records: declare the columns with CREATE STREAM"
    )))
}

fn microseconds(ms: i64) -> Result<i64> {
    let out_of_range = || SqlState::DATETIME_FIELD_OVERFLOW.error(format_args!("timestamp out of range: {ms} ms"));
    ms.checked_mul(1000).ok_or_else(out_of_range)
}

fn mismatch(value: &Value) -> Error {
    SqlState::INTERNAL_ERROR.error(format_args!("a decoded {} does not have its column's type", value.kind_name()))
}
