//! Strings and bytes. Positions count characters or bytes, from 1.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_sql_syntax::{Error, Result, Type, fail};

use super::Body::Lenient;
use super::{Function, count, function, optional, strict, string, strings};
use crate::Value;
use crate::compile::{Args, check_size};
use crate::value::{self, Text, is_null};

const PLAIN: &str = "STRING -> STRING";
const LENGTH: &str = "STRING -> INT | BYTES -> INT";
const PADDED: &str = "STRING, INT, STRING -> STRING | BYTES, INT, BYTES -> BYTES";
const PARTLY_MASKED: &str = "STRING, INT, STRING?, STRING?, STRING?, STRING? -> STRING";

pub(super) const TABLE: &[Function] = &[
    strict("||", "ANY, ANY -> STRING", "The texts of both, joined.", |a| {
        string(format!("{}{}", Text(a.get(0), &a.about.arg_types[0]), Text(a.get(1), &a.about.arg_types[1])))
    }),
    function(
        "CONCAT",
        "STRING... -> STRING | BYTES... -> BYTES",
        "All that are not NULL, joined.",
        Lenient(|a| join(a, 0, b"")),
    ),
    function(
        "CONCAT_WS",
        "STRING, STRING... -> STRING | BYTES, BYTES... -> BYTES",
        "The same with the first as a separator.",
        Lenient(|a| if is_null(a.get(0)) { Ok(Value::Null) } else { join(a, 1, a.bytes(0)) }),
    ),
    strict("LEN", LENGTH, "The number of characters or bytes.", |a| count(units(a, 0).len())),
    strict("LENGTH", LENGTH, "The same as `LEN`.", |a| count(units(a, 0).len())),
    strict("LCASE", PLAIN, "In lower case.", |a| string(a.text(0).to_lowercase())),
    strict("LOWER", PLAIN, "The same as `LCASE`.", |a| string(a.text(0).to_lowercase())),
    strict("UCASE", PLAIN, "In upper case.", |a| string(a.text(0).to_uppercase())),
    strict("UPPER", PLAIN, "The same as `UCASE`.", |a| string(a.text(0).to_uppercase())),
    strict("INITCAP", PLAIN, "Each word with a capital, and the rest in lower case.", initcap),
    strict("TRIM", PLAIN, "Without white space at its ends.", |a| string(a.text(0).trim())),
    strict(
        "SUBSTRING",
        "STRING, INT, INT? -> STRING | BYTES, INT, INT? -> BYTES",
        "From a position, which counts from the end if negative, and of at most a length.",
        substring,
    ),
    strict(
        "REPLACE",
        "STRING, STRING, STRING -> STRING",
        "With each occurrence of the second replaced by the third.",
        |a| {
            check_size(a.text(0).matches(a.text(1)).count().saturating_mul(a.text(2).len()))?;
            string(a.text(0).replace(a.text(1), a.text(2)))
        },
    ),
    strict(
        "INSTR",
        "STRING, STRING, INT?, INT? -> INT",
        "The position of the second, or 0: from a position, backward if that is negative, and its nth occurrence.",
        instr,
    ),
    strict("LPAD", PADDED, "Padded on the left, or truncated, to a length.", |a| pad(a, true)),
    strict("RPAD", PADDED, "The same on the right.", |a| pad(a, false)),
    strict(
        "SPLIT",
        "STRING, STRING -> ARRAY<STRING>",
        "The parts between delimiters. An empty one splits into characters.",
        |a| match a.text(1) {
            "" if !a.text(0).is_empty() => strings(a.text(0).chars()),
            "" => strings([""]),
            delimiter => strings(a.text(0).split(delimiter)),
        },
    ),
    strict(
        "SPLIT_TO_MAP",
        "STRING, STRING, STRING -> MAP<STRING, STRING>",
        "A map, given the delimiters of entries and of their keys and values.",
        split_to_map,
    ),
    strict(
        "CHR",
        "INT -> STRING | STRING -> STRING",
        "The character of a code point, or of escapes such as `'\\u00e9'`.",
        chr,
    ),
    strict("UUID", "BYTES? -> STRING", "A random UUID, or the text of 16 bytes.", uuid),
    function(
        "MASK",
        "STRING, STRING?, STRING?, STRING?, STRING? -> STRING",
        "Replaces capitals, small letters, digits and the rest: by default with `X`, `x`, `n` and `-`. NULL keeps a class.",
        Lenient(|a| mask(a, 1, |_, _| true)),
    ),
    function(
        "MASK_LEFT",
        PARTLY_MASKED,
        "Masks the first characters.",
        Lenient(|a| mask(a, 2, |at, _| at < a.long(1))),
    ),
    function(
        "MASK_RIGHT",
        PARTLY_MASKED,
        "Masks the last characters.",
        Lenient(|a| mask(a, 2, |_, after| after < a.long(1))),
    ),
    function(
        "MASK_KEEP_LEFT",
        PARTLY_MASKED,
        "Masks all but the first.",
        Lenient(|a| mask(a, 2, |at, _| at >= a.long(1))),
    ),
    function(
        "MASK_KEEP_RIGHT",
        PARTLY_MASKED,
        "Masks all but the last.",
        Lenient(|a| mask(a, 2, |_, after| after >= a.long(1))),
    ),
    strict("TO_BYTES", "STRING, STRING -> BYTES", "Decodes `'hex'`, `'utf8'`, `'ascii'` or `'base64'`.", |a| {
        decode(a.text(0), a.text(1)).map(|bytes| Value::Bytes(bytes.into()))
    }),
    strict("FROM_BYTES", "BYTES, STRING -> STRING", "Encodes as one of these.", |a| {
        encode(a.bytes(0), a.text(1)).map(Value::String)
    }),
    strict("ENCODE", "STRING, STRING, STRING -> STRING", "Converts from one of these encodings to another.", |a| {
        let text = encode(&decode(a.text(0), a.text(1))?, a.text(2))?;
        string(if a.text(2).eq_ignore_ascii_case("hex") { text.to_ascii_lowercase() } else { text })
    }),
    strict(
        "INT_FROM_BYTES",
        "BYTES, STRING? -> INT",
        "Reads 4 bytes, `'BIG_ENDIAN'` by default or `'LITTLE_ENDIAN'`.",
        |a| big_endian(a).map(|bytes| Value::Int32(i32::from_be_bytes(bytes))),
    ),
    strict("BIGINT_FROM_BYTES", "BYTES, STRING? -> BIGINT", "The same for 8 bytes.", |a| {
        big_endian(a).map(|bytes| Value::Int64(i64::from_be_bytes(bytes)))
    }),
    strict("DOUBLE_FROM_BYTES", "BYTES, STRING? -> DOUBLE", "The same for a double.", |a| {
        big_endian(a).map(|bytes| Value::Float64(f64::from_be_bytes(bytes)))
    }),
];

/// The characters of a string, or the bytes of bytes.
fn units<'a>(args: &'a Args<'_>, index: usize) -> Vec<&'a [u8]> {
    match args.get(index) {
        Value::String(text) => text.split_inclusive(|_| true).map(str::as_bytes).collect(),
        _ => args.bytes(index).chunks(1).collect(),
    }
}

/// A string or bytes, as the call's type says.
fn result(args: &Args<'_>, bytes: Vec<u8>) -> Result<Value> {
    if args.about.ty == Type::Bytes { Ok(Value::Bytes(bytes.into())) } else { optional(String::from_utf8(bytes).ok()) }
}

fn join(args: &Args<'_>, first: usize, separator: &[u8]) -> Result<Value> {
    let present: Vec<_> =
        (first..args.values.len()).filter(|index| !is_null(args.get(*index))).map(|index| args.bytes(index)).collect();
    check_size(present.len() * separator.len())?;
    result(args, present.join(separator))
}

fn initcap(args: &Args<'_>) -> Result<Value> {
    let capitalize = |word: &str| {
        let (first, rest) = word.split_at(word.ceil_char_boundary(1));
        first.to_uppercase() + &rest.to_lowercase()
    };
    string(args.text(0).split_inclusive(char::is_whitespace).map(capitalize).collect::<String>())
}

fn substring(args: &Args<'_>) -> Result<Value> {
    let units = units(args, 0);
    let position = args.long(1);
    let len = units.len() as i64;
    let start = if position < 0 { len + position } else { position - 1 }.clamp(0, len);
    let end = (start + args.long_or(2, len)).clamp(start, len);
    result(args, units[start as usize..end as usize].concat())
}

fn instr(args: &Args<'_>) -> Result<Value> {
    let text = args.text(0);
    let part = args.text(1);
    let position = args.long_or(2, 1);
    let nth = args.long_or(3, 1);
    let skipped = (position.unsigned_abs() as usize).saturating_sub(1);
    let nth = usize::try_from(nth - 1).unwrap_or(usize::MAX);

    // A negative position counts from the end, and the search then runs backwards.
    let found = match position {
        1.. => text
            .char_indices()
            .nth(skipped)
            .and_then(|(from, _)| Some(from + text[from..].match_indices(part).nth(nth)?.0)),
        0 => None,
        _ => text
            .char_indices()
            .nth_back(skipped)
            .and_then(|(start, last)| text[..start + last.len_utf8()].rmatch_indices(part).nth(nth).map(|(at, _)| at)),
    };
    count(found.map_or(0, |at| text[..at].chars().count() + 1))
}

fn pad(args: &Args<'_>, is_left: bool) -> Result<Value> {
    let mut own = units(args, 0);
    let padding = units(args, 2);
    let Some(len) = usize::try_from(args.long(1)).ok().filter(|_| !padding.is_empty()) else { return Ok(Value::Null) };
    check_size(len * size_of::<&[u8]>())?;
    own.truncate(len);
    let at = if is_left { 0 } else { own.len() };
    own.splice(at..at, padding.into_iter().cycle().take(len - own.len()));
    result(args, own.concat())
}

fn split_to_map(args: &Args<'_>) -> Result<Value> {
    if args.text(1).is_empty() || args.text(2).is_empty() || args.text(1) == args.text(2) {
        return Ok(Value::Null);
    }
    let entries = args.text(0).split(args.text(1)).filter_map(|entry| entry.split_once(args.text(2)));
    Ok(value::map(
        entries.map(|(key, value)| (Value::String(key.to_owned()), Value::String(value.to_owned()))).collect(),
    ))
}

fn chr(args: &Args<'_>) -> Result<Value> {
    match args.get(0) {
        Value::String(escapes) if escapes.starts_with("\\u") => {
            optional(serde_json::from_str::<String>(&format!("\"{escapes}\"")).ok())
        }
        Value::String(_) => Ok(Value::Null),
        _ => optional(args.long(0).try_into().ok().and_then(char::from_u32)),
    }
}

fn uuid(args: &Args<'_>) -> Result<Value> {
    let random = || u128::from(args.about.environment.random());
    let bits = if args.has(0) {
        u128::from_be_bytes(big_endian(args)?)
    } else {
        // The fixed bits are a random UUID's version (4) and variant (binary 10).
        (random() << 64 | random()) & !(0xf << 76 | 3 << 62) | 4 << 76 | 2 << 62
    };
    let digits = format!("{bits:032x}");
    string([0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-"))
}

/// Masks a string, with the arguments from `first` on as replacements. `is_masked` selects a character by the number of
/// characters before it and after it.
fn mask(args: &Args<'_>, first: usize, is_masked: impl Fn(i64, i64) -> bool) -> Result<Value> {
    if args.from(0).take(first).any(is_null) {
        return Ok(Value::Null);
    }
    let len = args.text(0).chars().count() as i64;
    let replace = |(next, at): (char, i64)| {
        let class = [next.is_uppercase(), next.is_lowercase(), next.is_numeric()]
            .iter()
            .position(|is_of_class| *is_of_class)
            .unwrap_or(3);
        let given = args.has(first + class).then(|| args.text(first + class).chars().next());
        given.unwrap_or(Some(['X', 'x', 'n', '-'][class])).filter(|_| is_masked(at, len - at - 1)).unwrap_or(next)
    };
    string(args.text(0).chars().zip(0..).map(replace).collect::<String>())
}

fn decode(text: &str, encoding: &str) -> Result<Vec<u8>> {
    let decoded = match encoding.to_ascii_lowercase().as_str() {
        "utf8" => Some(text.as_bytes().to_vec()),
        "ascii" => {
            Some(text.chars().map(|character| if character.is_ascii() { character as u8 } else { b'?' }).collect())
        }
        "base64" => BASE64.decode(text).ok(),
        "hex" => hex::decode(text.trim_start_matches("0x")).ok(),
        _ => fail!("the encoding must be hex, utf8, ascii or base64"),
    };
    decoded.ok_or_else(|| Error::new(format_args!("the text is not {encoding}")))
}

fn encode(bytes: &[u8], encoding: &str) -> Result<String> {
    Ok(match encoding.to_ascii_lowercase().as_str() {
        "utf8" => String::from_utf8_lossy(bytes).into_owned(),
        "ascii" => bytes
            .iter()
            .map(|byte| if byte.is_ascii() { char::from(*byte) } else { char::REPLACEMENT_CHARACTER })
            .collect(),
        "base64" => BASE64.encode(bytes),
        "hex" => hex::encode_upper(bytes),
        _ => fail!("the encoding must be hex, utf8, ascii or base64"),
    })
}

fn big_endian<const N: usize>(args: &Args<'_>) -> Result<[u8; N]> {
    let Ok(mut bytes) = <[u8; N]>::try_from(args.bytes(0)) else {
        fail!("it needs {N} bytes, not {}", args.bytes(0).len())
    };
    match args.text(1).to_ascii_uppercase().as_str() {
        "" | "BIG_ENDIAN" => {}
        "LITTLE_ENDIAN" => bytes.reverse(),
        _ => fail!("the order must be BIG_ENDIAN or LITTLE_ENDIAN"),
    }
    Ok(bytes)
}
