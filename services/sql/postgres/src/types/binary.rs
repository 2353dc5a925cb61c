//! The binary format of values. Input is converted to text, so that both formats are validated by the same code.

use bytes::{Buf as _, BufMut as _};
use datafusion::arrow::array::{Array, StructArray};

use super::datetime::{DAY_US, out_of_range};
use super::interval::Interval;
use super::{BaseType, Datum, PgType, Storage, input, numeric, output};
use crate::functions::Zone;
use crate::{Error, Result, SqlState};

/// PostgreSQL counts from 2000-01-01.
pub(super) const EPOCH_DAYS: i32 = 10_957;
pub(super) const EPOCH_US: i64 = EPOCH_DAYS as i64 * DAY_US;
const JSONB_VERSION: u8 = 1;

/// The elements of an array of any number of dimensions.
#[derive(Default)]
struct Elements {
    lengths: Vec<usize>,
    count: usize,
    has_null: bool,
    bytes: Vec<u8>,
}

impl Datum<'_> {
    /// `base` is its type, or that of its elements.
    pub fn into_binary(self, base: &BaseType) -> Result<Vec<u8>> {
        Ok(match self {
            Self::Boolean(truth) => vec![truth.into()],
            Self::Integer(number) => number.to_be_bytes()[8 - base.length.clamp(2, 8) as usize..].to_vec(),
            Self::Float32(number) => number.to_be_bytes().into(),
            Self::Float64(number) => number.to_be_bytes().into(),
            Self::Numeric(text) => numeric::write_numeric(&text),
            Self::Text(text) => match base.name {
                "jsonb" => [&[JSONB_VERSION], text.as_bytes()].concat(),
                "uuid" => input::uuid_bytes(text).ok_or_else(|| input::malformed("uuid", text))?.into(),
                "char" => vec![text.bytes().next().unwrap_or(0)],
                name if name.starts_with("reg") => return Err(text_only(base)),
                _ => text.into(),
            },
            Self::Bytes(bytes) => bytes.into(),
            Self::Date(days) => days.checked_sub(EPOCH_DAYS).ok_or_else(out_of_range)?.to_be_bytes().into(),
            Self::Time(micros) => micros.to_be_bytes().into(),
            Self::Timestamp(micros, _) => micros.checked_sub(EPOCH_US).ok_or_else(out_of_range)?.to_be_bytes().into(),
            Self::Interval(Interval { months, days, micros }) => {
                [&micros.to_be_bytes()[..], &days.to_be_bytes(), &months.to_be_bytes()].concat()
            }
            Self::Array(elements) => write_array(&elements, base)?,
            Self::Record(fields, row) => write_record(fields, row)?,
        })
    }
}

impl Elements {
    fn add(&mut self, array: &dyn Array, dimension: usize, base: &BaseType) -> Result<()> {
        match self.lengths.get(dimension) {
            None => self.lengths.push(array.len()),
            Some(length) if *length != array.len() => return Err(ragged()),
            Some(_) => {}
        }

        for row in 0..array.len() {
            match Datum::at(array, row)? {
                Some(Datum::Array(inner)) => self.add(&inner, dimension + 1, base)?,
                element => {
                    self.count += 1;
                    self.has_null |= element.is_none();
                    write_element(element, base, &mut self.bytes)?;
                }
            }
        }
        Ok(())
    }
}

/// Converts a value from its binary format to its text.
pub(crate) fn binary_to_text(bytes: &[u8], ty: PgType) -> Result<String> {
    let text = match bytes.first_chunk().map(|dimensions| u32::from_be_bytes(*dimensions)) {
        _ if ty.base.name.starts_with("reg") => return Err(text_only(ty.base)),
        _ if !ty.is_array => read(bytes, ty.base),
        Some(2..) => return Err(input::unsupported_array()),
        _ => read_array(bytes, ty.base),
    };
    text.ok_or_else(|| {
        let message = format_args!("a binary value of type {} is malformed or out of range", ty.sql_name());
        SqlState::INVALID_BINARY_REPRESENTATION.error(message)
    })
}

fn write_array(array: &dyn Array, base: &BaseType) -> Result<Vec<u8>> {
    let mut elements = Elements::default();
    elements.add(array, 0, base)?;
    if elements.count != elements.lengths.iter().product::<usize>() {
        return Err(ragged());
    }
    if elements.count == 0 {
        elements.lengths.clear();
    }

    let mut bytes = Vec::new();
    bytes.put_i32(elements.lengths.len() as i32);
    bytes.put_i32(elements.has_null.into());
    bytes.put_u32(base.oid);
    for length in elements.lengths {
        let lower_bound = 1;
        bytes.put_i32(length as i32);
        bytes.put_i32(lower_bound);
    }
    bytes.extend(elements.bytes);
    Ok(bytes)
}

fn write_record(fields: &StructArray, row: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    bytes.put_i32(fields.num_columns() as i32);
    for (field, column) in fields.fields().iter().zip(fields.columns()) {
        let ty = PgType::of(field);
        bytes.put_u32(ty.oid());
        write_element(Datum::at(column, row)?, ty.base, &mut bytes)?;
    }
    Ok(bytes)
}

fn write_element(element: Option<Datum<'_>>, base: &BaseType, out: &mut Vec<u8>) -> Result<()> {
    let bytes = element.map(|element| element.into_binary(base)).transpose()?;
    out.put_i32(bytes.as_ref().map_or(-1, |bytes| bytes.len() as i32));
    out.extend(bytes.unwrap_or_default());
    Ok(())
}

fn text_only(base: &BaseType) -> Error {
    SqlState::FEATURE_NOT_SUPPORTED
        .error(format_args!("{} has no binary format here: cast it to oid or text", base.name))
}

fn ragged() -> Error {
    SqlState::DATA_EXCEPTION.error("the arrays in an array must have the same length")
}

fn read(bytes: &[u8], base: &BaseType) -> Option<String> {
    if base.name == "uuid" {
        return Some(hex::encode(bytes));
    }
    read_datum(bytes, base)?.into_text().ok()
}

/// Reads a value that is neither an array nor a `uuid`.
pub(super) fn read_datum<'a>(mut bytes: &'a [u8], base: &BaseType) -> Option<Datum<'a>> {
    if base.storage != Storage::Text && usize::try_from(base.length).is_ok_and(|length| length != bytes.len()) {
        return None;
    }

    let datum = match base.storage {
        Storage::Boolean => Datum::Boolean(bytes.get_u8() != 0),
        Storage::Int16 | Storage::Int32 | Storage::Int64 => Datum::Integer(bytes.get_int(bytes.len())),
        Storage::Oid => Datum::Integer(bytes.get_u32().into()),
        Storage::Float32 => Datum::Float32(bytes.get_f32()),
        Storage::Float64 => Datum::Float64(bytes.get_f64()),
        Storage::Decimal => Datum::Numeric(numeric::read_numeric(bytes)?),
        Storage::Text if base.name == "char" && bytes == [0] => Datum::Text(""),
        Storage::Text if base.name == "jsonb" => {
            Datum::Text(str::from_utf8(bytes.strip_prefix(&[JSONB_VERSION])?).ok()?)
        }
        Storage::Text => Datum::Text(str::from_utf8(bytes).ok()?),
        Storage::Bytes => Datum::Bytes(bytes),
        Storage::Date => Datum::Date(bytes.get_i32().checked_add(EPOCH_DAYS)?),
        Storage::Time => Datum::Time(Some(bytes.get_i64()).filter(|micros| *micros >= 0)?),
        Storage::Timestamp | Storage::Instant => {
            Datum::Timestamp(bytes.get_i64().checked_add(EPOCH_US)?, Some(Zone::fixed(0).ok()?))
        }
        Storage::Interval => {
            Datum::Interval(Interval { micros: bytes.get_i64(), days: bytes.get_i32(), months: bytes.get_i32() })
        }
        Storage::Record => return None,
    };
    Some(datum)
}

fn read_array(mut bytes: &[u8], base: &BaseType) -> Option<String> {
    let dimensions = bytes.try_get_u32().ok()?;
    let _has_null = bytes.try_get_u32().ok()?;
    let oid = bytes.try_get_u32().ok()?;
    let count = if dimensions == 0 { 0 } else { bytes.try_get_u32().ok()? };
    let lower_bound = if dimensions == 0 { 1 } else { bytes.try_get_u32().ok()? };
    if oid != base.oid || (count > 0 && lower_bound != 1) {
        return None;
    }

    let mut text = String::new();
    for _ in 0..count {
        match usize::try_from(bytes.try_get_i32().ok()?) {
            Ok(length) => text += &output::quote_element(read(bytes.split_off(..length)?, base)?),
            Err(_) => text += "NULL",
        }
        text.push(',');
    }
    bytes.is_empty().then(|| format!("{{{}}}", text.trim_end_matches(',')))
}
