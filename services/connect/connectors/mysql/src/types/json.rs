//! Prints MySQL's binary JSON without spaces. Scalars are printed as the server prints them.
//!
//! Source: the description of the format in the server's `json_binary.h`.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_calendar::sql::SECOND_US;

use super::packed::{self, DecimalLayout, little_endian, signed, take_length};
use super::table_map::code;

const SMALL_OBJECT: u8 = 0;
const LARGE_OBJECT: u8 = 1;
const SMALL_ARRAY: u8 = 2;
const LARGE_ARRAY: u8 = 3;
const LITERAL: u8 = 4;
const INT16: u8 = 5;
const UINT16: u8 = 6;
const INT32: u8 = 7;
const UINT32: u8 = 8;
const INT64: u8 = 9;
const UINT64: u8 = 10;
const DOUBLE: u8 = 11;
const STRING: u8 = 12;
const OPAQUE: u8 = 15;

/// The server allows 100 levels.
const DEPTH_MAX: usize = 128;
/// No byte is printed longer than this, unless entries share their values, as they never do in a valid document.
const EXPANSION_MAX: usize = 8;

struct Printer {
    text: Vec<u8>,
    bytes_max: usize,
}

/// `None` if the document is malformed. An empty one is what a `NOT NULL` column has without a value.
pub fn print(document: &[u8]) -> Option<String> {
    let Some((&kind, data)) = document.split_first() else { return Some("null".to_owned()) };
    let mut printer = Printer { text: Vec::with_capacity(data.len()), bytes_max: EXPANSION_MAX * document.len() };
    printer.value(kind, data, 0)?;
    String::from_utf8(printer.text).ok()
}

impl Printer {
    fn value(&mut self, kind: u8, data: &[u8], depth: usize) -> Option<()> {
        if depth > DEPTH_MAX || self.text.len() > self.bytes_max {
            return None;
        }
        match kind {
            SMALL_OBJECT | LARGE_OBJECT | SMALL_ARRAY | LARGE_ARRAY => self.container(kind, data, depth),
            LITERAL => self.push(["null", "true", "false"].get(usize::from(*data.first()?))?),
            INT16 => self.push(signed(data.get(..2)?)),
            INT32 => self.push(signed(data.get(..4)?)),
            INT64 => self.push(signed(data.get(..8)?)),
            UINT16 => self.push(little_endian(data.get(..2)?)),
            UINT32 => self.push(little_endian(data.get(..4)?)),
            UINT64 => self.push(little_endian(data.get(..8)?)),
            DOUBLE => self.double(f64::from_le_bytes(*data.first_chunk()?)),
            STRING => self.string(counted(data)?),
            OPAQUE => self.opaque(*data.first()?, counted(data.get(1..)?)?),
            _ => None,
        }
    }

    /// A container has its count and size, an entry for each key and each value, and then what the entries point to.
    fn container(&mut self, kind: u8, data: &[u8], depth: usize) -> Option<()> {
        let is_object = matches!(kind, SMALL_OBJECT | LARGE_OBJECT);
        let width = if matches!(kind, LARGE_OBJECT | LARGE_ARRAY) { 4 } else { 2 };
        let mut entries = data;
        let count = take_length(&mut entries, width)?;
        let data = data.get(..take_length(&mut entries, width)?)?;
        let mut keys = entries.split_off(..if is_object { count.checked_mul(width + 2)? } else { 0 })?;

        self.text.push(if is_object { b'{' } else { b'[' });
        for index in 0..count {
            if index > 0 {
                self.text.push(b',');
            }
            if is_object {
                let key = data.get(take_length(&mut keys, width)?..)?;
                self.string(key.get(..take_length(&mut keys, 2)?)?)?;
                self.text.push(b':');
            }

            let kind = *entries.split_off_first()?;
            let is_inline = matches!((kind, width), (LITERAL | INT16 | UINT16, _) | (INT32 | UINT32, 4));
            let value =
                if is_inline { entries.split_off(..width)? } else { data.get(take_length(&mut entries, width)?..)? };
            self.value(kind, value, depth + 1)?;
        }
        self.push(if is_object { '}' } else { ']' })
    }

    fn double(&mut self, number: f64) -> Option<()> {
        if !number.is_finite() {
            None
        } else if number != 0.0 && !(1e-15..1e15).contains(&number.abs()) {
            self.push(format_args!("{number:e}"))
        } else {
            self.push(format_args!("{number}{}", if number.fract() == 0.0 { ".0" } else { "" }))
        }
    }

    fn string(&mut self, bytes: &[u8]) -> Option<()> {
        self.text.push(b'"');
        for &byte in bytes {
            match byte {
                b'"' | b'\\' => self.text.extend([b'\\', byte]),
                b'\x08' => self.text.extend(br"\b"),
                b'\x0c' => self.text.extend(br"\f"),
                b'\n' => self.text.extend(br"\n"),
                b'\r' => self.text.extend(br"\r"),
                b'\t' => self.text.extend(br"\t"),
                // Debezium's digits are in upper case.
                _ if byte < b' ' => self.push(format_args!("\\u{byte:04X}"))?,
                _ => self.text.push(byte),
            }
        }
        self.push('"')
    }

    /// A value of an SQL type that JSON lacks. A time is a number whose lowest 24 bits are microseconds.
    fn opaque(&mut self, code: u8, bytes: &[u8]) -> Option<()> {
        let fields = signed(bytes).unsigned_abs() >> 24;
        let micros = signed(bytes).unsigned_abs() & 0xff_ffff;
        let clock = |time: i64| {
            let seconds = time / SECOND_US;
            format!("{:02}:{:02}:{:02}.{micros:06}", seconds / 3600, seconds / 60 % 60, seconds % 60)
        };

        match (code, bytes) {
            (code::NEWDECIMAL, [precision, scale, digits @ ..]) => {
                self.push(DecimalLayout::new(*precision, *scale)?.read(digits)?)
            }
            (code::TIME, _) => {
                let sign = if signed(bytes) < 0 { "-" } else { "" };
                self.push(format_args!("\"{sign}{}\"", clock(packed::time(fields))))
            }
            (code::DATE | code::DATETIME | code::TIMESTAMP, _) => {
                let (date, time) = packed::date_time(fields);
                let time = if code == code::DATE { String::new() } else { format!(" {}", clock(time)) };
                self.push(format_args!("\"{:04}-{:02}-{:02}{time}\"", date.year, date.month, date.day))
            }
            _ => self.push(format_args!("\"base64:type{code}:{}\"", STANDARD.encode(bytes))),
        }
    }

    fn push(&mut self, text: impl std::fmt::Display) -> Option<()> {
        write!(self.text, "{text}").ok()
    }
}

/// The bytes that follow their length, which has seven bits in each byte.
fn counted(mut data: &[u8]) -> Option<&[u8]> {
    let mut length = 0;
    for shift in (0..32).step_by(7) {
        let byte = data.split_off_first()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return data.get(..length);
        }
    }
    None
}
