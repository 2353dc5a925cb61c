//! Values in PostgreSQL's text and binary formats. Arrays, maps and structs are `json`.

use bytes::{BufMut as _, BytesMut};
use highwater_sql_engine::{Error, Parameter, Result, Type, Value};
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::value::Text;
use highwater_sql_expr::{Expr, cast};
use highwater_sql_postgres::{read_numeric, write_numeric};
use highwater_sql_syntax::fail;
use pgwire::messages::data::{DataRow, FieldDescription, RowDescription};

pub(super) const TEXT: u32 = 25;
const VARCHAR: u32 = 1043;
const JSON: u32 = 114;
const NUMERIC: u32 = 1700;
/// PostgreSQL counts from 2000-01-01.
const EPOCH_DAYS: i32 = 10_957;
const EPOCH_MS: i64 = EPOCH_DAYS as i64 * 86_400_000;

/// PostgreSQL's type OIDs and names, each with our type. A result column uses the first entry for its type.
const TYPES: [(u32, &str, Type); 13] = [
    (16, "boolean", Type::Boolean),
    (23, "integer", Type::Int),
    (21, "smallint", Type::Int),
    (20, "bigint", Type::BigInt),
    (701, "double precision", Type::Double),
    (700, "real", Type::Double),
    (TEXT, "text", Type::String),
    (VARCHAR, "character varying", Type::String),
    (17, "bytea", Type::Bytes),
    (1082, "date", Type::Date),
    (1083, "time without time zone", Type::Time),
    (1114, "timestamp without time zone", Type::Timestamp),
    (1184, "timestamp with time zone", Type::Timestamp),
];

pub(super) fn type_of(ty: &Type) -> (u32, &'static str) {
    match ty {
        Type::Decimal(..) => (NUMERIC, "numeric"),
        _ if ty.is_nested() => (JSON, "json"),
        _ => TYPES.iter().find(|(.., ours)| ours == ty).map_or((TEXT, "text"), |(oid, name, _)| (*oid, *name)),
    }
}

/// Whether the column or parameter `at` is in binary format. A single format code applies to all.
pub(super) fn is_binary(formats: &[i16], at: usize) -> bool {
    formats.get(if formats.len() == 1 { 0 } else { at }) == Some(&1)
}

pub(super) fn description(columns: &[(String, Type)], formats: &[i16]) -> RowDescription {
    let field = |(at, (name, ty)): (usize, &(String, Type))| {
        let modifier = if let Type::Decimal(precision, scale) = ty { numeric_modifier(*precision, *scale) } else { -1 };
        FieldDescription::new(name.replace('\0', " "), 0, 0, type_of(ty).0, -1, modifier, is_binary(formats, at).into())
    };
    RowDescription::new(columns.iter().enumerate().map(field).collect())
}

/// The type modifier of `numeric(precision, scale)`.
pub(super) fn numeric_modifier(precision: u8, scale: u8) -> i32 {
    (i32::from(precision) << 16 | i32::from(scale)) + 4
}

pub(super) fn row(columns: &[(String, Type)], row: &[Value], formats: &[i16]) -> DataRow {
    let mut data = BytesMut::new();
    for (at, (value, (_, ty))) in row.iter().zip(columns).enumerate() {
        if *value == Value::Null {
            data.put_i32(-1);
            continue;
        }
        let bytes = binary(value).filter(|_| is_binary(formats, at)).unwrap_or_else(|| text(value, ty).into_bytes());
        data.put_i32(bytes.len() as i32);
        data.extend(bytes);
    }
    DataRow::new(data, row.len() as i16)
}

fn text(value: &Value, ty: &Type) -> String {
    match value {
        Value::Boolean(truth) => if *truth { "t" } else { "f" }.to_owned(),
        Value::Bytes(bytes) => {
            ["\\x".to_owned()].into_iter().chain(bytes.iter().map(|byte| format!("{byte:02x}"))).collect()
        }
        Value::Timestamp(_) => Text(value, ty).to_string().replace('T', " "),
        _ if ty.is_nested() => json::to_string(value, ty, Times::Text),
        _ => Text(value, ty).to_string(),
    }
}

/// A value's binary format, or `None` if that equals its text format.
fn binary(value: &Value) -> Option<Vec<u8>> {
    Some(match value {
        Value::Boolean(truth) => vec![u8::from(*truth)],
        Value::Int32(number) => number.to_be_bytes().into(),
        Value::Int64(number) => number.to_be_bytes().into(),
        Value::Float64(number) => number.to_be_bytes().into(),
        Value::Bytes(bytes) => bytes.to_vec(),
        Value::Date(days) => days.saturating_sub(EPOCH_DAYS).to_be_bytes().into(),
        Value::Time(ms) => (i64::from(*ms) * 1000).to_be_bytes().into(),
        Value::Timestamp(ms) => ms.saturating_sub(EPOCH_MS).saturating_mul(1000).to_be_bytes().into(),
        Value::Decimal(number) => write_numeric(&number.to_string()),
        _ => return None,
    })
}

/// Decodes a bound parameter. Text of an unspecified or unsupported type becomes a string.
pub(super) fn parameter(bytes: Option<&[u8]>, oid: u32, is_binary: bool) -> Result<Parameter> {
    let ty = TYPES.iter().find(|(known, ..)| *known == oid).map(|(.., ty)| ty.clone());
    let Some(bytes) = bytes else { return Ok((Value::Null, ty.unwrap_or(Type::Null))) };
    let ty = ty.unwrap_or(Type::String);
    let malformed = || Error::new(format_args!("a parameter of the type {oid} is malformed"));

    // A decimal's type depends on its digits, like that of a literal.
    if oid == NUMERIC {
        let text = if is_binary { read_numeric(bytes) } else { String::from_utf8(bytes.to_vec()).ok() };
        let literal = Expr::number(text.ok_or_else(malformed)?.trim())?;
        return Ok((literal.value().unwrap_or(Value::Null), literal.ty));
    }

    let value = match (is_binary, &ty) {
        (true, Type::String) if ![0, TEXT, VARCHAR].contains(&oid) => {
            fail!("a parameter of the type {oid} must be sent as text")
        }
        (false, Type::Bytes) => Value::Bytes(read_hex(bytes).ok_or_else(malformed)?.into()),
        (false, _) | (_, Type::String) => {
            cast(Value::String(String::from_utf8(bytes.to_vec()).map_err(|_| malformed())?), &Type::String, &ty)?
        }
        (true, _) => read_binary(bytes, &ty).ok_or_else(malformed)?,
    };
    Ok((value, ty))
}

/// Reads the text format of `bytea`, such as `\x01ff`.
fn read_hex(text: &[u8]) -> Option<Vec<u8>> {
    let pairs = text.strip_prefix(b"\\x")?.chunks(2);
    pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok()).collect()
}

fn read_binary(bytes: &[u8], ty: &Type) -> Option<Value> {
    let int = bytes.try_into().ok().map(i32::from_be_bytes);
    let long = bytes.try_into().ok().map(i64::from_be_bytes);
    Some(match (ty, bytes) {
        (Type::Boolean, [byte]) => Value::Boolean(*byte != 0),
        (Type::Int, [high, low]) => Value::Int32(i16::from_be_bytes([*high, *low]).into()),
        (Type::Int, _) => Value::Int32(int?),
        (Type::BigInt, _) => Value::Int64(long?),
        (Type::Double, [_, _, _, _]) => Value::Float64(f32::from_bits(int?.cast_unsigned()).into()),
        (Type::Double, _) => Value::Float64(f64::from_bits(long?.cast_unsigned())),
        (Type::Bytes, _) => Value::Bytes(bytes.to_vec().into()),
        (Type::Date, _) => Value::Date(int?.checked_add(EPOCH_DAYS)?),
        (Type::Time, _) => Value::Time((long? / 1000).try_into().ok()?),
        (Type::Timestamp, _) => Value::Timestamp(long?.div_euclid(1000) + EPOCH_MS),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_numeric_is_read_as_it_was_written() {
        assert_eq!(write_numeric("-12345.60"), [0, 3, 0, 1, 0x40, 0, 0, 2, 0, 1, 0x09, 0x29, 0x17, 0x70]);
        for text in ["0.00", "0.00001", "-12345.60", "100000000"] {
            let (value, ty) = parameter(Some(&write_numeric(text)), NUMERIC, true).unwrap();
            assert_eq!(Text(&value, &ty).to_string(), text);
        }
    }
}
