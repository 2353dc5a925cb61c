//! How a row image stores one column.

use std::borrow::Cow;
use std::io::Read;

use flate2::bufread::{DeflateDecoder, ZlibDecoder};
use highwater_calendar::Date;
use highwater_calendar::sql::SECOND_US;

use super::cell::{Cell, clock};
use super::json;
use super::packed::{self, DecimalLayout, big_endian, little_endian, signed};

/// The largest `max_allowed_packet`, which limits every value.
const VALUE_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub struct Storage {
    pub encoding: Encoding,
    /// The bytes of the value, or of the length before it.
    pub width: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum Encoding {
    Signed,
    Unsigned,
    Bits,
    Float,
    Double,
    Decimal(DecimalLayout),
    Year,
    Date,
    Time,
    DateTime,
    Timestamp,
    /// The old forms are those of tables that were created before MySQL 5.6.4 or MariaDB 10.1.2.
    OldTime,
    OldDateTime,
    OldTimestamp,
    Bytes,
    Compressed,
    Json,
}

impl Storage {
    /// Takes the bytes of one value off the front of an image.
    #[inline]
    pub fn take<'a>(&self, image: &mut &'a [u8]) -> Option<&'a [u8]> {
        let has_length = matches!(self.encoding, Encoding::Bytes | Encoding::Compressed | Encoding::Json);
        let length = if has_length { packed::take_length(image, self.width)? } else { self.width };
        image.split_off(..length)
    }

    /// Reads what [`take`](Self::take) has returned. `None` if it is malformed.
    #[inline]
    pub fn cell<'a>(&self, bytes: &'a [u8]) -> Option<Cell<'a>> {
        Some(match self.encoding {
            Encoding::Signed => Cell::Integer(signed(bytes).into()),
            Encoding::Unsigned => Cell::Integer(little_endian(bytes).into()),
            Encoding::Bits => Cell::Integer(big_endian(bytes).into()),
            Encoding::Float => Cell::Float(f32::from_le_bytes(bytes.try_into().ok()?).into()),
            Encoding::Double => Cell::Float(f64::from_le_bytes(bytes.try_into().ok()?)),
            Encoding::Decimal(layout) => Cell::Decimal(layout.read(bytes)?),
            Encoding::Year if bytes == [0] => Cell::Integer(0),
            Encoding::Year => Cell::Integer(1900 + i128::from(*bytes.first()?)),
            Encoding::Date => {
                let fields = little_endian(bytes).cast_signed();
                Cell::Local(Date { year: fields >> 9, month: fields >> 5 & 15, day: fields & 31 }, 0)
            }
            Encoding::Time => Cell::Duration(duration(bytes)?),
            Encoding::DateTime => {
                let (fields, micros) = with_fraction(bytes, 5)?;
                let (date, time) = packed::date_time(fields);
                Cell::Local(date, time + micros)
            }
            Encoding::Timestamp => {
                let (seconds, micros) = with_fraction(bytes, 4)?;
                instant(seconds, micros)
            }
            Encoding::OldTime => Cell::Duration(decimal_clock(signed(bytes))),
            Encoding::OldDateTime => {
                let digits = signed(bytes) / 1_000_000;
                let date = Date { year: digits / 10_000, month: digits / 100 % 100, day: digits % 100 };
                Cell::Local(date, decimal_clock(signed(bytes) % 1_000_000))
            }
            Encoding::OldTimestamp => instant(little_endian(bytes), 0),
            Encoding::Bytes => Cell::Bytes(bytes.into()),
            Encoding::Compressed => Cell::Bytes(decompress(bytes)?),
            Encoding::Json => Cell::Text(json::print(bytes)?),
        })
    }
}

/// A big-endian number of `width` bytes, and the microseconds of the fraction after it.
fn with_fraction(bytes: &[u8], width: usize) -> Option<(u64, i64)> {
    let (whole, fraction) = bytes.split_at_checked(width)?;
    Some((big_endian(whole), packed::fraction(big_endian(fraction), fraction.len())?))
}

/// A `TIME` and its fraction are one number, in which zero is the middle of the range.
fn duration(bytes: &[u8]) -> Option<i64> {
    let fraction_bytes = bytes.len().checked_sub(3)?;
    let number = big_endian(bytes).cast_signed() - (1 << (8 * bytes.len() - 1));
    let second = 1 << (8 * fraction_bytes);
    let micros = packed::fraction(number.unsigned_abs() % second, fraction_bytes)?;
    Some(number.signum() * (packed::time(number.unsigned_abs() / second) + micros))
}

fn instant(seconds: u64, micros: i64) -> Cell<'static> {
    match seconds.cast_signed() * SECOND_US + micros {
        0 => Cell::ZERO_DATE,
        micros => Cell::Instant(micros),
    }
}

/// The microseconds of the number `HHMMSS`.
fn decimal_clock(digits: i64) -> i64 {
    clock(digits / 10_000, digits / 100 % 100, digits % 100)
}

/// A value of MariaDB's `COMPRESSED` columns. Its first byte has the method, a flag, and the width of the original length.
fn decompress(mut bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
    const ZLIB: u8 = 8;
    const WITHOUT_WRAPPER: u8 = 8;

    let Some(&header @ 1..) = bytes.split_off_first() else { return Some(bytes.into()) };
    let length = big_endian(bytes.split_off(..usize::from(header & 7))?);
    if header >> 4 != ZLIB || length > VALUE_BYTES_MAX {
        return None;
    }

    let mut original = Vec::new();
    let read = match header & WITHOUT_WRAPPER {
        0 => ZlibDecoder::new(bytes).take(length + 1).read_to_end(&mut original),
        _ => DeflateDecoder::new(bytes).take(length + 1).read_to_end(&mut original),
    };
    (read.ok()? as u64 == length).then_some(original.into())
}
