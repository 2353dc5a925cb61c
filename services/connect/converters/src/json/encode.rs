//! Values to JSON text, byte for byte as Jackson writes them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_calendar::DAY_MS;
use highwater_connect_api::model::{CodecError, Decimal, Field, Kind, Schema, Type, Value};
use highwater_formats::DEPTH_MAX;

use super::{DecimalFormat, Options};
use crate::java::number::{write_decimal, write_float, write_integer};

/// The size of a record beyond which no default is written. Defaults nest, so a small value can stand for a huge text.
const DEFAULTED_BYTES_MAX: usize = 256 << 20;

type Written = Result<(), CodecError>;

/// For each struct and each of its fields, `"name":` with the comma before it.
#[derive(Debug)]
pub(super) struct FieldNames(Vec<Vec<Box<[u8]>>>);

impl FieldNames {
    pub(super) fn of(schema: &Schema) -> Self {
        let name = |(position, field): (usize, &Field)| {
            let mut text = Vec::new();
            write_name(position, &field.name, &mut text);
            text.into()
        };
        Self(
            schema
                .structs()
                .iter()
                .map(|definition| definition.fields().iter().enumerate().map(name).collect())
                .collect(),
        )
    }
}

pub(super) struct Encoder<'a> {
    schema: &'a Schema,
    names: &'a FieldNames,
    options: Options,
    /// Whether an optional value that is null stays null, whatever the options say.
    pub(super) keeps_nulls: bool,
    /// Where the record starts in the output.
    start: usize,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(schema: &'a Schema, names: &'a FieldNames, options: Options, out: &[u8]) -> Self {
        Self { schema, names, options, keeps_nulls: false, start: out.len() }
    }

    pub(super) fn value(&self, ty: &Type, value: &Value, out: &mut Vec<u8>, depth: usize) -> Written {
        match (&ty.kind, value) {
            (_, Value::Null) => return self.null(ty, out, depth),
            (Kind::String, Value::String(text)) => write_string(text, out),
            (Kind::Int32, Value::Int32(number)) | (Kind::Date, Value::Date(number)) => {
                write_integer(*number, out);
            }
            (Kind::Int64, Value::Int64(number)) | (Kind::Timestamp, Value::Timestamp(number)) => {
                write_integer(*number, out);
            }
            (Kind::Time, Value::Time(ms)) if (0..=DAY_MS).contains(&i64::from(*ms)) => write_integer(*ms, out),
            (Kind::Time, Value::Time(ms)) => return Err(CodecError::new(format!("{ms} ms is not a time of day"))),
            (Kind::Decimal { scale, .. }, Value::Decimal(number)) => return self.decimal(*scale, number, out),
            (Kind::Boolean, Value::Boolean(_))
            | (Kind::Int8, Value::Int8(_))
            | (Kind::Int16, Value::Int16(_))
            | (Kind::Float32, Value::Float32(_))
            | (Kind::Float64, Value::Float64(_))
            | (Kind::Bytes, Value::Bytes(_))
            | (Kind::Any, _) => return schemaless(value, out, depth),
            (Kind::Enum(symbols), Value::Enum(position)) if *position < symbols.symbols().len() => {
                write_string(&symbols.symbols()[*position], out);
            }
            (Kind::Enum(symbols), Value::Int32(number)) if symbols.is_open() => write_string(&number.to_string(), out),
            _ if depth >= DEPTH_MAX => return Err(CodecError::too_deep()),
            _ => return self.composite(&ty.kind, value, out, depth + 1),
        }
        Ok(())
    }

    fn composite(&self, kind: &Kind, value: &Value, out: &mut Vec<u8>, depth: usize) -> Written {
        match (kind, value) {
            (Kind::Struct(id), Value::Struct(values)) if values.len() == self.schema[*id].fields().len() => {
                out.push(b'{');
                let named_fields = self.schema[*id].fields().iter().zip(&self.names.0[id.index()]);
                for ((field, name), value) in named_fields.zip(values) {
                    out.extend_from_slice(name);
                    self.value(&field.ty, value, out, depth).map_err(|error| error.in_field(&field.name))?;
                }
                out.push(b'}');
                Ok(())
            }
            (Kind::Array(item), Value::Array(items)) => {
                array(items, out, |value, out| self.value(item, value, out, depth))
            }
            (Kind::Map(key, _), _) if key.kind == Kind::Any => Err(CodecError::new("the keys of a map have no type")),
            (Kind::Map(key, item), Value::Map(entries)) => {
                let write_key = |value: &Value, out: &mut Vec<u8>| self.value(key, value, out, depth);
                let write_value = |value: &Value, out: &mut Vec<u8>| self.value(item, value, out, depth);
                if matches!(key.kind, Kind::String | Kind::Enum(_)) {
                    object(entries, out, write_key, write_value)
                } else {
                    pairs(entries, out, write_key, write_value)
                }
            }
            (Kind::Union(branches), Value::Union(position, value)) if *position < branches.len() => {
                self.union(branches, *position, value, out, depth)
            }
            _ => Err(CodecError::new(format!("a value of type {} does not match its schema", value.kind_name()))),
        }
    }

    fn null(&self, ty: &Type, out: &mut Vec<u8>, depth: usize) -> Written {
        let is_replaced = self.options.replaces_null_with_default && !(self.keeps_nulls && ty.optional);
        match &ty.default {
            Some(default) if is_replaced && *default != Value::Null => {
                if out.len() - self.start > DEFAULTED_BYTES_MAX {
                    return Err(CodecError::new("the value is too large with its defaults"));
                }
                self.value(ty, default, out, depth)
            }
            _ if ty.optional || ty.kind == Kind::Any => {
                out.extend_from_slice(b"null");
                Ok(())
            }
            _ => Err(CodecError::new("a required value is null")),
        }
    }

    fn decimal(&self, scale: i32, number: &Decimal, out: &mut Vec<u8>) -> Written {
        match (self.options.decimal_format, number.unscaled()) {
            (DecimalFormat::Numeric, _) => write_decimal(number, out),
            (DecimalFormat::Base64, _) if number.scale() != scale => {
                return Err(CodecError::new(format!("a decimal has scale {}, and its schema {scale}", number.scale())));
            }
            (DecimalFormat::Base64, Some(small)) => {
                // Java writes the shortest two's complement, which keeps one sign bit.
                let sign_bits = if small < 0 { small.leading_ones() } else { small.leading_zeros() };
                write_base64(&small.to_be_bytes()[(sign_bits as usize - 1) / 8..], out);
            }
            (DecimalFormat::Base64, None) => write_base64(&number.to_be_bytes(), out),
        }
        Ok(())
    }

    fn union(&self, branches: &[Field], chosen: usize, value: &Value, out: &mut Vec<u8>, depth: usize) -> Written {
        out.push(b'{');
        for (position, branch) in branches.iter().enumerate() {
            write_name(position, &branch.name, out);
            if position == chosen {
                self.value(&branch.ty, value, out, depth)?;
            } else {
                out.extend_from_slice(b"null");
            }
        }
        out.push(b'}');
        Ok(())
    }
}

pub(super) fn schemaless(value: &Value, out: &mut Vec<u8>, depth: usize) -> Written {
    let write_part = |part: &Value, out: &mut Vec<u8>| schemaless(part, out, depth + 1);
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Boolean(value) => out.extend_from_slice(if *value { b"true" } else { b"false" }),
        Value::Int8(number) => write_integer(*number, out),
        Value::Int16(number) => write_integer(*number, out),
        Value::Int32(number) => write_integer(*number, out),
        Value::Int64(number) => write_integer(*number, out),
        Value::Float32(number) => quoted_if(!number.is_finite(), out, |out| write_float(*number, out)),
        Value::Float64(number) => quoted_if(!number.is_finite(), out, |out| write_float(*number, out)),
        Value::Decimal(number) => write_decimal(number, out),
        Value::String(text) => write_string(text, out),
        Value::Bytes(bytes) => write_base64(bytes, out),
        Value::Array(_) | Value::Map(_) if depth >= DEPTH_MAX => return Err(CodecError::too_deep()),
        Value::Array(items) => return array(items, out, write_part),
        Value::Map(entries) if has_string_keys(entries) => return object(entries, out, write_part, write_part),
        Value::Map(entries) => return pairs(entries, out, write_part, write_part),
        Value::Date(_)
        | Value::Time(_)
        | Value::Timestamp(_)
        | Value::Struct(_)
        | Value::Enum(_)
        | Value::Union(..) => {
            return Err(CodecError::new(format!("a value of type {} needs a schema", value.kind_name())));
        }
    }
    Ok(())
}

fn array<T>(items: &[T], out: &mut Vec<u8>, write: impl Fn(&T, &mut Vec<u8>) -> Written) -> Written {
    out.push(b'[');
    join(items, out, write)?;
    out.push(b']');
    Ok(())
}

/// Writes `items` with commas between them.
fn join<T>(items: &[T], out: &mut Vec<u8>, write: impl Fn(&T, &mut Vec<u8>) -> Written) -> Written {
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write(item, out).map_err(|error| error.in_element(index))?;
    }
    Ok(())
}

/// Writes a map whose keys are strings as an object.
fn object(
    entries: &[(Value, Value)],
    out: &mut Vec<u8>,
    write_key: impl Fn(&Value, &mut Vec<u8>) -> Written,
    write_value: impl Fn(&Value, &mut Vec<u8>) -> Written,
) -> Written {
    out.push(b'{');
    join(entries, out, |(key, value), out| {
        let key_start = out.len();
        write_key(key, out)?;
        // An optional key may be null, but a member's name must be a string.
        if out[key_start..] == *b"null" {
            out.splice(key_start.., *b"\"null\"");
        }

        out.push(b':');
        write_value(value, out)
    })?;
    out.push(b'}');
    Ok(())
}

/// Writes a map as an array of `[key,value]`.
fn pairs(
    entries: &[(Value, Value)],
    out: &mut Vec<u8>,
    write_key: impl Fn(&Value, &mut Vec<u8>) -> Written,
    write_value: impl Fn(&Value, &mut Vec<u8>) -> Written,
) -> Written {
    array(entries, out, |(key, value), out| {
        out.push(b'[');
        write_key(key, out)?;
        out.push(b',');
        write_value(value, out)?;
        out.push(b']');
        Ok(())
    })
}

fn has_string_keys(entries: &[(Value, Value)]) -> bool {
    entries.iter().all(|(key, _)| matches!(key, Value::String(_)))
}

fn quoted_if(is_quoted: bool, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    if is_quoted {
        out.push(b'"');
    }
    write(out);
    if is_quoted {
        out.push(b'"');
    }
}

/// The start of an object's member at `position`.
pub(super) fn write_name(position: usize, name: &str, out: &mut Vec<u8>) {
    if position > 0 {
        out.push(b',');
    }
    write_string(name, out);
    out.push(b':');
}

fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    let start = out.len() + 1;
    let length = bytes.len().div_ceil(3) * 4;

    // The first and the last of the new bytes remain as the quotes.
    out.resize(start + length + 1, b'"');
    STANDARD.encode_slice(bytes, &mut out[start..start + length]).expect("the length is that of Base64");
}

/// Appends `text` as a JSON string.
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    out.reserve(text.len() + 2);
    out.push(b'"');
    let mut rest = text;
    loop {
        let plain = plain_length(rest.as_bytes());
        out.extend_from_slice(&rest.as_bytes()[..plain]);
        let Some(special) = rest[plain..].chars().next() else { break };
        write_escape(special, out);
        rest = &rest[plain + special.len_utf8()..];
    }
    out.push(b'"');
}

/// How many bytes come before the first quote, backslash, control character or character beyond U+FFFF.
pub(super) fn plain_length(bytes: &[u8]) -> usize {
    let is_special = |byte: u8| !(0x20..0xf0).contains(&byte) | (byte == b'"') | (byte == b'\\');
    // Without a branch inside, a chunk is tested by a few vector instructions.
    let is_plain = |chunk: &&[u8; 16]| !chunk.iter().fold(false, |found, &byte| found | is_special(byte));
    let skipped = 16 * bytes.as_chunks().0.iter().take_while(is_plain).count();
    bytes[skipped..].iter().position(|&byte| is_special(byte)).map_or(bytes.len(), |position| skipped + position)
}

#[cold]
fn write_escape(special: char, out: &mut Vec<u8>) {
    if let Some(position) = "\"\\\n\r\t\u{8}\u{c}".find(special) {
        return out.extend_from_slice(&[b'\\', b"\"\\nrtbf"[position]]);
    }
    for unit in special.encode_utf16(&mut [0; 2]) {
        out.extend_from_slice(b"\\u");
        out.extend([12, 8, 4, 0].map(|shift| b"0123456789ABCDEF"[usize::from(*unit >> shift & 15)]));
    }
}
