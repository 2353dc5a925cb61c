//! Maps the types and values of ksqlDB's dialect to PostgreSQL's. Arrays, maps and structs are `json`.
//!
//! As text, numbers and times keep ksqlDB's notation, such as `1.0E10`.

use highwater_sql_engine::{Error, Parameter, Result, Type, Value};
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::value::Text;
use highwater_sql_expr::{Expr, cast};
use highwater_sql_syntax::fail;

use super::binary::{EPOCH_DAYS, EPOCH_US, read_datum};
use super::numeric::read_numeric;
use super::{Datum, PgType};

const EPOCH_MS: i64 = EPOCH_US / 1000;

/// The type as which a result column is sent.
pub fn column_type(ty: &Type) -> PgType {
    built_in(match ty {
        Type::Boolean => "bool",
        Type::Int => "int4",
        Type::BigInt => "int8",
        Type::Double => "float8",
        Type::Decimal(..) => "numeric",
        Type::Null | Type::String | Type::Named(_) => "text",
        Type::Bytes => "bytea",
        Type::Date => "date",
        Type::Time => "time",
        Type::Timestamp => "timestamp",
        Type::Array(_) | Type::Map(..) | Type::Struct(_) => "json",
    })
}

/// Encodes a value of a result; `None` for NULL.
pub fn encode(value: &Value, ty: &Type, is_binary: bool) -> Option<Vec<u8>> {
    let encoded = match value {
        Value::Null => return None,
        _ if is_binary => to_binary(value, ty),
        _ => to_text(value, ty).map(String::into_bytes),
    };
    Some(encoded.expect("every boolean, number, time and byte string has both formats"))
}

/// Decodes a bound parameter. Text of an unspecified or unsupported type becomes a string.
///
/// # Errors
/// The parameter is malformed, or is binary and of an unsupported type.
pub fn parameter(bytes: Option<&[u8]>, oid: u32, is_binary: bool) -> Result<Parameter> {
    let supported = parameter_type(oid);
    let Some(bytes) = bytes else { return Ok((Value::Null, supported.unwrap_or(Type::Null))) };
    let malformed = || Error::new(format_args!("a parameter of the type {oid} is malformed"));

    // A decimal's type depends on its digits, like that of a literal.
    if oid == built_in("numeric").oid() {
        let text = if is_binary { read_numeric(bytes) } else { String::from_utf8(bytes.to_vec()).ok() };
        let literal = Expr::number(text.ok_or_else(malformed)?.trim())?;
        return Ok((literal.value().unwrap_or(Value::Null), literal.ty));
    }
    if is_binary && oid != 0 && supported.is_none() {
        fail!("a parameter of the type {oid} must be sent as text");
    }

    let ty = supported.unwrap_or(Type::String);
    let value = match (is_binary, &ty) {
        (false, Type::Bytes) => Value::Bytes(read_bytea(bytes).ok_or_else(malformed)?.into()),
        (false, _) | (_, Type::String) => {
            cast(Value::String(String::from_utf8(bytes.to_vec()).map_err(|_| malformed())?), &Type::String, &ty)?
        }
        (true, _) => from_binary(bytes, &ty).ok_or_else(malformed)?,
    };
    Ok((value, ty))
}

fn built_in(name: &str) -> PgType {
    PgType::named(name).expect("the name is in the table of types")
}

fn parameter_type(oid: u32) -> Option<Type> {
    let declared = PgType::with_oid(oid).filter(|ty| !ty.is_array)?;
    Some(match declared.base.name {
        "bool" => Type::Boolean,
        "int2" | "int4" => Type::Int,
        "int8" => Type::BigInt,
        "float4" | "float8" => Type::Double,
        "text" | "varchar" => Type::String,
        "bytea" => Type::Bytes,
        "date" => Type::Date,
        "time" => Type::Time,
        "timestamp" | "timestamptz" => Type::Timestamp,
        _ => return None,
    })
}

fn to_text(value: &Value, ty: &Type) -> crate::Result<String> {
    match value {
        Value::Boolean(truth) => Datum::Boolean(*truth).into_text(),
        Value::Bytes(bytes) => Datum::Bytes(bytes).into_text(),
        Value::Timestamp(_) => Ok(Text(value, ty).to_string().replace('T', " ")),
        _ if ty.is_nested() => Ok(json::to_string(value, ty, Times::Text)),
        _ => Ok(Text(value, ty).to_string()),
    }
}

fn to_binary(value: &Value, ty: &Type) -> crate::Result<Vec<u8>> {
    let datum = match value {
        Value::Boolean(truth) => Datum::Boolean(*truth),
        Value::Int32(number) => Datum::Integer((*number).into()),
        Value::Int64(number) => Datum::Integer(*number),
        Value::Float64(number) => Datum::Float64(*number),
        Value::Decimal(number) => Datum::Numeric(number.to_string()),
        Value::Bytes(bytes) => Datum::Bytes(bytes),
        Value::Time(ms) => Datum::Time(i64::from(*ms) * 1000),
        // These saturate to PostgreSQL's infinities, which a datum cannot hold as a date or a timestamp.
        Value::Date(days) => Datum::Integer(days.saturating_sub(EPOCH_DAYS).into()),
        Value::Timestamp(ms) => Datum::Integer(ms.saturating_sub(EPOCH_MS).saturating_mul(1000)),
        _ => return to_text(value, ty).map(String::into_bytes),
    };
    datum.into_binary(column_type(ty).base)
}

fn from_binary(bytes: &[u8], ty: &Type) -> Option<Value> {
    let sent_as = match (ty, bytes.len()) {
        (Type::Int, 2) => built_in("int2"),
        (Type::Double, 4) => built_in("float4"),
        // The dialect's range is wider than a datum's.
        (Type::Time | Type::Timestamp, _) => built_in("int8"),
        _ => column_type(ty),
    };

    Some(match (read_datum(bytes, sent_as.base)?, ty) {
        (Datum::Boolean(truth), _) => Value::Boolean(truth),
        (Datum::Integer(micros), Type::Time) => Value::Time((micros / 1000).try_into().ok()?),
        (Datum::Integer(micros), Type::Timestamp) => Value::Timestamp(micros.div_euclid(1000) + EPOCH_MS),
        (Datum::Integer(number), Type::Int) => Value::Int32(number.try_into().ok()?),
        (Datum::Integer(number), _) => Value::Int64(number),
        (Datum::Float32(number), _) => Value::Float64(number.into()),
        (Datum::Float64(number), _) => Value::Float64(number),
        (Datum::Bytes(bytes), _) => Value::Bytes(bytes.to_vec().into()),
        (Datum::Date(days), _) => Value::Date(days),
        _ => return None,
    })
}

/// Reads a `bytea` such as `\x01ff`. Unlike PostgreSQL, this dialect accepts an odd number of digits.
fn read_bytea(text: &[u8]) -> Option<Vec<u8>> {
    let pairs = text.strip_prefix(b"\\x")?.chunks(2);
    pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok()).collect()
}
