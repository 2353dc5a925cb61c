//! A column's value before a handling mode applies.

use std::borrow::Cow;

use highwater_calendar::Date;
use highwater_calendar::sql::{DAY_US, SECOND_US, parse_time};
use highwater_connect_api::model::Decimal;
use mysql_async::Value as Selected;

use super::packed::big_endian;
use crate::schema::{Base, ColumnType, Literal};

/// Times are in microseconds.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell<'a> {
    Null,
    /// Also a year, bits, the number of an `ENUM`'s label, or the members of a `SET`.
    Integer(i128),
    Float(f64),
    Decimal(Decimal),
    /// Bytes as the column stores them.
    Bytes(Cow<'a, [u8]>),
    Text(String),
    Duration(i64),
    /// A date, whose fields may be zero, and the time of day.
    Local(Date, i64),
    /// The time since the Unix epoch.
    Instant(i64),
}

impl Cell<'_> {
    pub const ZERO_DATE: Self = Self::Local(Date { year: 0, month: 0, day: 0 }, 0);

    /// Whether it is a time with fractions of a millisecond, or a decimal with more digits than a double keeps.
    pub fn needs_full_precision(&self) -> bool {
        match self {
            Self::Duration(micros) | Self::Local(_, micros) => micros % 1000 != 0,
            Self::Decimal(number) => {
                let digits = number.to_string().replace(['-', '.'], "");
                digits.trim_matches('0').len() > f64::DIGITS as usize
            }
            Self::Null | Self::Integer(_) | Self::Float(_) | Self::Bytes(_) | Self::Text(_) | Self::Instant(_) => false,
        }
    }

    /// A value of a query's result, in either protocol. `None` if it is not of this type.
    pub fn of_result(selected: Selected, ty: &ColumnType) -> Option<Self> {
        Some(match selected {
            Selected::NULL => Self::Null,
            Selected::Bytes(bytes) => Self::parse(bytes, ty)?,
            Selected::Int(number) => Self::Integer(number.into()),
            Selected::UInt(number) => Self::Integer(number.into()),
            Selected::Float(number) => Self::Float(number.into()),
            Selected::Double(number) => Self::Float(number),
            Selected::Date(year, month, day, hours, minutes, seconds, micros) => {
                let date = Date { year: year.into(), month: month.into(), day: day.into() };
                Self::Local(date, clock(hours.into(), minutes.into(), seconds.into()) + i64::from(micros))
            }
            Selected::Time(is_negative, days, hours, minutes, seconds, micros) => {
                let days = i64::from(u16::try_from(days).ok()?);
                let length = days * DAY_US + clock(hours.into(), minutes.into(), seconds.into()) + i64::from(micros);
                Self::Duration(if is_negative { -length } else { length })
            }
        })
    }

    /// The value of a default. `None` if it is no constant, or the server would have to round or reinterpret it.
    pub fn of_literal(literal: &Literal, ty: &ColumnType) -> Option<Self> {
        let has_date = matches!(ty.base, Base::Date | Base::DateTime | Base::Timestamp);
        let cell = match (literal, ty.base) {
            (Literal::Now | Literal::Expression, _) => return None,
            (Literal::Number(text) | Literal::Text(text), _) if text == "0" && has_date => Self::ZERO_DATE,
            (Literal::Number(text), Base::Bit) => Self::Integer(text.parse().ok()?),
            (Literal::Number(_), Base::Enum | Base::Set) => return None,
            (Literal::Text(text), Base::Char) => Self::Text(text.trim_end_matches(' ').to_owned()),
            (Literal::Number(text) | Literal::Text(text), base) if base.is_text() => Self::Text(text.clone()),
            (Literal::Number(text) | Literal::Text(text), _) => Self::parse(text.clone().into_bytes(), ty)?,
            (Literal::Bytes(bytes), base) if base.is_number() => Self::Integer(big_endian(bytes).into()),
            (Literal::Bytes(bytes), _) => Self::parse(bytes.clone(), ty)?,
        };

        let tick = SECOND_US / 10_i64.pow(ty.scale.min(6));
        let is_rounded = matches!(cell, Self::Duration(micros) | Self::Local(_, micros) if micros % tick != 0);
        let is_short_year = ty.base == Base::Year && matches!(cell, Self::Integer(1..100));
        (!is_rounded && !is_short_year).then_some(cell)
    }

    fn parse(bytes: Vec<u8>, ty: &ColumnType) -> Option<Self> {
        let text = || str::from_utf8(&bytes).ok();
        Some(match ty.base {
            Base::TinyInt | Base::SmallInt | Base::MediumInt | Base::Int | Base::BigInt | Base::Year => {
                Self::Integer(text()?.parse().ok()?)
            }
            Base::Decimal => Self::Decimal(text()?.parse::<Decimal>().ok()?.fit(None, ty.scale.cast_signed()).ok()?),
            Base::Float | Base::Double => Self::Float(text()?.parse().ok()?),
            Base::Bit => Self::Integer(big_endian(&bytes).into()),
            Base::Enum => Self::Integer(label_number(text()?, ty)?),
            Base::Set => Self::Integer(members(text()?, ty)?),
            Base::Time => Self::Duration(parse_time(text()?)?),
            Base::Date | Base::DateTime | Base::Timestamp => parse_local(text()?)?,
            Base::Json | Base::Uuid | Base::Inet4 | Base::Inet6 => Self::Text(String::from_utf8(bytes).ok()?),
            Base::Char
            | Base::VarChar
            | Base::Text
            | Base::Binary
            | Base::VarBinary
            | Base::Blob
            | Base::Point
            | Base::Geometry
            | Base::Vector => Self::Bytes(bytes.into()),
        })
    }
}

/// A time in microseconds.
pub fn clock(hours: i64, minutes: i64, seconds: i64) -> i64 {
    (hours * 3600 + minutes * 60 + seconds) * SECOND_US
}

/// Labels count from 1. The empty string that stands for an invalid value is 0.
fn label_number(label: &str, ty: &ColumnType) -> Option<i128> {
    let position = ty.labels.iter().position(|known| known == label);
    position.map(|position| position as i128 + 1).or(label.is_empty().then_some(0))
}

fn members(list: &str, ty: &ColumnType) -> Option<i128> {
    let mut members = 0;
    for label in list.split_terminator(',') {
        members |= 1 << ty.labels.iter().take(64).position(|known| known == label)?;
    }
    Some(members)
}

fn parse_local(text: &str) -> Option<Cell<'static>> {
    let (date, time) = text.split_once([' ', 'T']).unwrap_or((text, "0:0:0"));
    if date.find('-') != Some(4) {
        return None;
    }
    let mut fields = date.split('-').map(|field| field.parse::<u16>().ok().map(i64::from));
    let date = Date { year: fields.next()??, month: fields.next()??, day: fields.next()?? };
    Some(Cell::Local(date, parse_time(time)?))
}
