//! The values of one Parquet column, packed as bytes until the file is written.
//!
//! A value's *definition level* counts the optional and repeated fields on its path that are present. Below the maximum
//! it stands for a null or an empty list, which has no bytes. Its *repetition level* says which enclosing list has
//! moved to its next element.

use bytes::{Buf, Bytes};
use highwater_connect_api::model::{CodecError, Value};
use parquet::basic::Type as Physical;
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::Result;
use parquet::file::writer::SerializedColumnWriter;
use parquet::schema::types::ColumnDescriptor;

use super::plan::Leaf;
use super::{Levels, Shredded};

/// How many values are unpacked at once.
const BATCH_VALUES: usize = 4096;

pub(super) struct Column {
    physical: Physical,
    definition_max: i16,
    /// The definition and the repetition level of each value and each absence of one.
    levels: Vec<(u8, u8)>,
    /// Numbers are big-endian. A byte array follows its length.
    values: Vec<u8>,
    /// The lengths of `levels` and `values` after the last whole row.
    row_end: (usize, usize),
}

impl Column {
    pub(super) fn new(descriptor: &ColumnDescriptor) -> Self {
        let physical = descriptor.physical_type();
        let definition_max = descriptor.max_def_level();
        Self { physical, definition_max, levels: Vec::new(), values: Vec::new(), row_end: (0, 0) }
    }

    /// Keeps the current row, and returns the memory that the column uses.
    pub(super) fn end_row(&mut self) -> usize {
        self.row_end = (self.levels.len(), self.values.len());
        size_of::<Self>() + size_of_val(&self.levels[..]) + self.values.len()
    }

    pub(super) fn discard_row(&mut self) {
        self.levels.truncate(self.row_end.0);
        self.values.truncate(self.row_end.1);
    }

    pub(super) fn push_levels(&mut self, levels: Levels) {
        self.levels.push((levels.definition, levels.repetition));
    }

    pub(super) fn push_bytes(&mut self, bytes: &[u8], levels: Levels) {
        self.push_levels(levels);
        self.values.extend(u32::try_from(bytes.len()).expect("a record is smaller than 4 GiB").to_be_bytes());
        self.values.extend_from_slice(bytes);
    }

    pub(super) fn push(&mut self, leaf: &Leaf, value: &Value, levels: Levels) -> Shredded {
        match (leaf, self.physical, value) {
            (Leaf::Plain, Physical::BOOLEAN, Value::Boolean(flag)) => self.push_number([u8::from(*flag)], levels),
            (Leaf::Plain, Physical::INT32, Value::Int8(number)) => {
                self.push_number(i32::from(*number).to_be_bytes(), levels)
            }
            (Leaf::Plain, Physical::INT32, Value::Int16(number)) => {
                self.push_number(i32::from(*number).to_be_bytes(), levels)
            }
            (Leaf::Plain, Physical::INT32, Value::Int32(number) | Value::Date(number) | Value::Time(number)) => {
                self.push_number(number.to_be_bytes(), levels);
            }
            (Leaf::Plain, Physical::INT64, Value::Int64(number) | Value::Timestamp(number)) => {
                self.push_number(number.to_be_bytes(), levels);
            }
            (Leaf::Plain, Physical::FLOAT, Value::Float32(number)) => self.push_number(number.to_be_bytes(), levels),
            (Leaf::Plain, Physical::DOUBLE, Value::Float64(number)) => self.push_number(number.to_be_bytes(), levels),
            (Leaf::Plain, Physical::BYTE_ARRAY, Value::String(text)) => self.push_bytes(text.as_bytes(), levels),
            (Leaf::Plain, Physical::BYTE_ARRAY, Value::Bytes(bytes)) => self.push_bytes(bytes, levels),
            (Leaf::Plain, Physical::BYTE_ARRAY, Value::Decimal(decimal)) => {
                self.push_bytes(decimal.to_string().as_bytes(), levels)
            }
            (Leaf::Enum(symbols), _, Value::Enum(index)) if *index < symbols.symbols().len() => {
                self.push_bytes(symbols.symbols()[*index].as_bytes(), levels);
            }
            (Leaf::Enum(_), _, Value::Int32(number)) => self.push_bytes(number.to_string().as_bytes(), levels),
            (Leaf::Decimal { precision, scale }, physical, Value::Decimal(decimal)) => {
                let unscaled = decimal.fit(Some(*precision), *scale)?.unscaled().expect("38 digits fit 128 bits");
                match physical {
                    Physical::INT64 => self.push_number((unscaled as i64).to_be_bytes(), levels),
                    _ => self.push_bytes(&unscaled.to_be_bytes(), levels),
                }
            }
            _ => return Err(CodecError::mismatch("the type of the schema", value)),
        }
        Ok(())
    }

    fn push_number<const N: usize>(&mut self, bytes: [u8; N], levels: Levels) {
        self.push_levels(levels);
        self.values.extend_from_slice(&bytes);
    }

    pub(super) fn write(self, writer: &mut SerializedColumnWriter<'_>) -> Result<()> {
        let byte_array = |values: &mut Bytes| {
            let length = values.get_u32() as usize;
            ByteArray::from(values.split_to(length))
        };
        match writer.untyped() {
            ColumnWriter::BoolColumnWriter(writer) => self.unpack(writer, |values| values.get_u8() == 1),
            ColumnWriter::Int32ColumnWriter(writer) => self.unpack(writer, Buf::get_i32),
            ColumnWriter::Int64ColumnWriter(writer) => self.unpack(writer, Buf::get_i64),
            ColumnWriter::FloatColumnWriter(writer) => self.unpack(writer, Buf::get_f32),
            ColumnWriter::DoubleColumnWriter(writer) => self.unpack(writer, Buf::get_f64),
            ColumnWriter::ByteArrayColumnWriter(writer) => self.unpack(writer, byte_array),
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                self.unpack(writer, |values| byte_array(values).into())
            }
            ColumnWriter::Int96ColumnWriter(_) => unreachable!("no plan has this type"),
        }
    }

    fn unpack<T: DataType>(
        self,
        writer: &mut ColumnWriterImpl<'_, T>,
        next: impl Fn(&mut Bytes) -> T::T,
    ) -> Result<()> {
        let mut packed = Bytes::from(self.values);
        let mut rest = &self.levels[..];
        while !rest.is_empty() {
            // A batch must start with a row, which is where the repetition level is 0.
            let length = (BATCH_VALUES..rest.len()).find(|&index| rest[index].1 == 0).unwrap_or(rest.len());
            let batch = rest.split_off(..length).expect("the length is within the rest");

            let (definitions, repetitions): (Vec<_>, Vec<_>) =
                batch.iter().map(|&(definition, repetition)| (i16::from(definition), i16::from(repetition))).unzip();
            let present = definitions.iter().filter(|&&definition| definition == self.definition_max);
            let values: Vec<_> = present.map(|_| next(&mut packed)).collect();
            writer.write_batch(&values, Some(&definitions), Some(&repetitions))?;
        }
        Ok(())
    }
}
