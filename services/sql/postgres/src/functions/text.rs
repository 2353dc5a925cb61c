//! Functions on `text` and `bytea`.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use datafusion::functions::{string, unicode};
use md5::{Digest as _, Md5};

use super::row::Row;
use super::value::{Texts, Value};
use super::{Definition, library, nullable, strict};
use crate::types::Datum;
use crate::{Error, Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    library("ascii(text) int4", string::ascii),
    library("bit_length(text) int4", string::bit_length),
    library("btrim(text, text?) text", string::btrim),
    library("length char_length character_length(text) int4", unicode::character_length),
    library("ltrim(text, text?) text", string::ltrim),
    library("octet_length(text) int4", string::octet_length),
    library("reverse(text) text", unicode::reverse),
    library("rtrim(text, text?) text", string::rtrim),
    library("strpos(text, text) int4", unicode::strpos),
    library("substr substring(text, int4, int4?) text", unicode::substr),
    library("translate(text, text, text) text", unicode::translate),
    strict("||(text, text) text", concatenate),
    strict("||(text, anynonarray) text", concatenate),
    strict("||(anynonarray, text) text", concatenate),
    strict("||(bytea, bytea) bytea", concatenate_bytes),
    strict("chr(int4) text", chr),
    nullable("concat(any, any...) text", |row| join(row, 0, "")),
    nullable("concat_ws(text, any, any...) text", concat_ws),
    strict("initcap(text) text", initcap),
    strict("left(text, int4) text", left),
    strict("right(text, int4) text", right),
    strict("lower(text) text", |row| Ok(row.text(0).chars().map(lower).collect::<String>().into())),
    strict("upper(text) text", |row| Ok(row.text(0).chars().map(upper).collect::<String>().into())),
    strict("lpad(text, int4, text?) text", |row| pad(row).map(|(text, fill)| (fill + text).into())),
    strict("rpad(text, int4, text?) text", |row| pad(row).map(|(text, fill)| [text, &fill].concat().into())),
    strict("md5(text) text", md5),
    strict("md5(bytea) text", md5),
    strict("overlay(text, text, int4, int4?) text", overlay),
    strict("repeat(text, int4) text", repeat),
    strict("replace(text, text, text) text", replace),
    strict("split_part(text, text, int4) text", split_part),
    strict("starts_with ^@(text, text) bool", |row| Ok(row.text(0).starts_with(row.text(1)).into())),
    nullable("string_to_array(text, text, text?) text[]", split),
    nullable("string_to_table(text, text, text?) setof text", split),
    strict("to_hex(int4) text", |row| Ok(format!("{:x}", row.integer(0) as i32).into())),
    strict("to_hex(int8) text", |row| Ok(format!("{:x}", row.integer(0)).into())),
    strict("length octet_length(bytea) int4", |row| Ok(row.bytes(0).len().into())),
    strict("convert_from(bytea, text) text", convert_from),
    strict("convert_to(text, text) bytea", convert_to),
    strict("encode(bytea, text) text", encode),
    strict("decode(text, text) bytea", decode),
];

/// The bytes in a line of Base64.
const BASE64_LINE_BYTES: usize = 57;

/// An argument as a cast to `text` gives it, which differs from the text format for a boolean.
pub(super) fn cast_to_text(row: &Row<'_>, position: usize) -> Result<Option<String>> {
    if let Some(Datum::Boolean(truth)) = row.datum(position)? {
        return Ok(Some(truth.to_string()));
    }
    row.output(position)
}

/// The offset in bytes after this many characters, or the end.
fn byte_offset(text: &str, characters: i64) -> usize {
    text.char_indices().nth(characters.max(0) as usize).map_or(text.len(), |(offset, _)| offset)
}

/// DataFusion's `left` and `right` return views, whereas the planner requires one Arrow type for `text`.
fn left<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let count = row.integer(1);
    let end = if count < 0 { text.chars().count() as i64 + count } else { count };
    Ok(text[..byte_offset(text, end)].into())
}

fn right<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let count = row.integer(1);
    let start = if count < 0 { -count } else { text.chars().count() as i64 - count };
    Ok(text[byte_offset(text, start)..].into())
}

fn concatenate<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let mut result = cast_to_text(row, 0)?.unwrap_or_default();
    row.append(&mut result, &cast_to_text(row, 1)?.unwrap_or_default())?;
    Ok(result.into())
}

fn concatenate_bytes<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    row.reserve(row.bytes(0).len() + row.bytes(1).len())?;
    Ok(Value::Bytes([row.bytes(0), row.bytes(1)].concat()))
}

fn concat_ws<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    row.optional_text(0).map_or(Ok(Value::Null), |separator| join(row, 1, separator))
}

fn join<'a>(row: &Row<'a>, first: usize, separator: &str) -> Result<Value<'a>> {
    let mut result = String::new();
    let mut before = "";
    for position in first..row.len() {
        let Some(text) = row.output(position)? else { continue };
        row.append(&mut result, before)?;
        row.append(&mut result, &text)?;
        before = separator;
    }
    Ok(result.into())
}

fn chr<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let code = row.integer(0);
    match u32::try_from(code).ok().and_then(char::from_u32) {
        None | Some('\0') => Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(format_args!("{code} is not a character"))),
        Some(character) => Ok(character.to_string().into()),
    }
}

/// PostgreSQL maps one character to one, whereas DataFusion turns `ß` into `SS`.
fn upper(character: char) -> char {
    let mut mapped = character.to_uppercase();
    if mapped.len() == 1 { mapped.next().unwrap_or(character) } else { character }
}

fn lower(character: char) -> char {
    character.to_lowercase().next().unwrap_or(character)
}

fn initcap<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let mut result = String::new();
    let mut in_word = false;
    for character in row.text(0).chars() {
        result.push(if in_word { lower(character) } else { upper(character) });
        in_word = character.is_alphanumeric();
    }
    Ok(result.into())
}

/// The text, truncated to the length, and the padding that it needs.
fn pad<'a>(row: &Row<'a>) -> Result<(&'a str, String)> {
    let length = row.integer(1).max(0);
    let text = &row.text(0)[..byte_offset(row.text(0), length)];
    let fill = row.optional_text(2).unwrap_or(" ");
    let missing = length as usize - text.chars().count();

    row.reserve(text.len() + missing.div_ceil(fill.chars().count().max(1)) * fill.len())?;
    Ok((text, fill.chars().cycle().take(missing).collect()))
}

fn md5<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    Ok(hex::encode(Md5::digest(row.bytes(0))).into())
}

fn overlay<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let start = row.integer(2) - 1;
    let length = row.optional_integer(3).unwrap_or_else(|| row.text(1).chars().count() as i64);
    if start < 0 {
        return Err(SqlState::SUBSTRING_ERROR.error("the position in overlay must be at least 1"));
    }

    let mut result = text[..byte_offset(text, start)].to_owned();
    row.append(&mut result, row.text(1))?;
    row.append(&mut result, &text[byte_offset(text, start + length)..])?;
    Ok(result.into())
}

fn repeat<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let count = row.integer(1).max(0) as usize;
    row.reserve(row.text(0).len().saturating_mul(count))?;
    Ok(row.text(0).repeat(count).into())
}

fn replace<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let from = row.text(1);
    let to = row.text(2);
    if from.is_empty() {
        return Ok(text.into());
    }

    if to.len() > from.len() {
        row.reserve(text.len() + text.matches(from).count() * (to.len() - from.len()))?;
    }
    Ok(text.replace(from, to).into())
}

/// DataFusion splits from the right for a negative position, which differs where delimiters overlap.
fn split_part<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let mut parts = row.text(0).split(row.text(1));
    let part = match row.integer(2) {
        0 => return Err(SqlState::INVALID_PARAMETER_VALUE.error("the position in split_part cannot be zero")),
        position if row.text(1).is_empty() => (position.abs() == 1).then(|| row.text(0)),
        position @ 1.. => parts.nth(position as usize - 1),
        position => parts.clone().count().checked_add_signed(position as isize).and_then(|index| parts.nth(index)),
    };
    Ok(part.unwrap_or_default().into())
}

fn split<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let Some(text) = row.optional_text(0) else { return Ok(Value::Null) };
    let null_text = row.optional_text(2);

    let mut parts = Texts::new();
    let mut push = |part| parts.push(Some(part).filter(|part| Some(*part) != null_text));
    match row.optional_text(1) {
        _ if text.is_empty() => {}
        None => text.split_inclusive(|_| true).try_for_each(push)?,
        Some("") => push(text)?,
        Some(delimiter) => text.split(delimiter).try_for_each(push)?,
    }
    Ok(parts.into())
}

fn convert_from<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    require_utf8(row.text(1))?;
    match str::from_utf8(row.bytes(0)) {
        Ok(text) if !text.contains('\0') => Ok(text.into()),
        _ => Err(SqlState::CHARACTER_NOT_IN_REPERTOIRE.error("the bytes are not valid text in UTF-8")),
    }
}

fn convert_to<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    require_utf8(row.text(1))?;
    Ok(Value::Bytes(row.bytes(0).to_vec()))
}

fn require_utf8(encoding: &str) -> Result<()> {
    if encoding.eq_ignore_ascii_case("utf8") || encoding.eq_ignore_ascii_case("utf-8") {
        return Ok(());
    }
    Err(unsupported_encoding(encoding))
}

fn encode<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let bytes = row.bytes(0);
    row.reserve(2 * bytes.len())?;
    match row.text(1).to_ascii_lowercase().as_str() {
        "hex" => Ok(hex::encode(bytes).into()),
        "base64" => Ok(bytes.chunks(BASE64_LINE_BYTES).map(base64_line).collect::<String>().into()),
        "escape" => escape(row, bytes),
        other => Err(unsupported_encoding(other)),
    }
}

fn base64_line(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes) + if bytes.len() == BASE64_LINE_BYTES { "\n" } else { "" }
}

fn escape<'a>(row: &Row<'a>, bytes: &[u8]) -> Result<Value<'a>> {
    let mut result = String::new();
    for &byte in bytes {
        match byte {
            b'\\' => row.append(&mut result, r"\\")?,
            0 | 128.. => row.append(&mut result, &format!("\\{byte:03o}"))?,
            _ => result.push(byte.into()),
        }
    }
    Ok(result.into())
}

fn decode<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let digits: Vec<_> = row.text(0).bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let bytes = match row.text(1).to_ascii_lowercase().as_str() {
        "hex" => hex::decode(digits).ok(),
        "base64" => BASE64_STANDARD.decode(digits).ok(),
        other => return Err(unsupported_encoding(other)),
    };
    let invalid = || SqlState::INVALID_PARAMETER_VALUE.error(format_args!("the text is not valid {}", row.text(1)));
    bytes.map(Value::Bytes).ok_or_else(invalid)
}

fn unsupported_encoding(name: &str) -> Error {
    SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("the encoding \"{name}\" is not supported"))
}
