//! Dates and times by `time.precision.mode`. Arguments are in microseconds.

use std::fmt::Write;

use highwater_calendar::sql::{DAY_US, SECOND_US};
use highwater_calendar::{Calendar, Date, iso};
use highwater_connect_api::model::{Kind, Type, Value};
use highwater_connect_capture::types::{Unit, date_type, named};

/// The most digits of a `DATETIME` that the adaptive mode sends in milliseconds.
pub const MILLISECOND_DIGITS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeMode {
    Adaptive,
    Connect,
    Micros,
    Nanos,
    Iso,
}

impl TimeMode {
    pub fn new(name: &str) -> Self {
        match name {
            "connect" => Self::Connect,
            "microseconds" => Self::Micros,
            "nanoseconds" => Self::Nanos,
            "isostring" => Self::Iso,
            _ => Self::Adaptive,
        }
    }

    pub fn date_type(self) -> Type {
        if self == Self::Iso { named(Kind::String, "time.IsoDate") } else { date_type(self == Self::Connect) }
    }

    pub fn time_type(self) -> Type {
        match self {
            Self::Adaptive | Self::Micros => Unit::Micros.time_type(),
            Self::Connect => Unit::Connect.time_type(),
            Self::Nanos => named(Kind::Int64, "time.NanoTime"),
            Self::Iso => named(Kind::String, "time.IsoTime"),
        }
    }

    pub fn date_time_type(self, digits: u32) -> Type {
        match self {
            Self::Adaptive if digits <= MILLISECOND_DIGITS => Unit::Millis.timestamp_type(),
            Self::Adaptive | Self::Micros => Unit::Micros.timestamp_type(),
            Self::Connect => Unit::Connect.timestamp_type(),
            Self::Nanos => named(Kind::Int64, "time.NanoTimestamp"),
            Self::Iso => named(Kind::String, "time.IsoTimestamp"),
        }
    }

    pub fn date(self, micros: i64) -> Value {
        let days = micros.div_euclid(DAY_US);
        match self {
            Self::Adaptive | Self::Micros | Self::Nanos => Value::Int32(days as i32),
            Self::Connect => Value::Date(days as i32),
            Self::Iso => Value::String(iso::print_date(days) + "Z"),
        }
    }

    /// `None` if the mode has only times of day, and this is none.
    pub fn time(self, micros: i64) -> Option<Value> {
        match self {
            Self::Adaptive | Self::Micros => Some(Value::Int64(micros)),
            Self::Nanos => micros.checked_mul(1000).map(Value::Int64),
            Self::Connect | Self::Iso if !(0..DAY_US).contains(&micros) => None,
            Self::Connect => Some(Value::Time((micros / 1000) as i32)),
            Self::Iso => Some(with_clock(String::new(), micros, 0)),
        }
    }

    /// `None` if the nanoseconds do not fit.
    pub fn date_time(self, micros: i64, digits: u32) -> Option<Value> {
        Some(match self {
            Self::Adaptive if digits <= MILLISECOND_DIGITS => Value::Int64(micros.div_euclid(1000)),
            Self::Adaptive | Self::Micros => Value::Int64(micros),
            Self::Connect => Value::Timestamp(micros.div_euclid(1000)),
            Self::Nanos => Value::Int64(micros.checked_mul(1000)?),
            Self::Iso => instant(micros, 0),
        })
    }
}

/// The time since the Unix epoch, if the date exists.
pub fn since_epoch(date: Date, time: i64) -> Option<i64> {
    Calendar::Gregorian.days(date)?.checked_mul(DAY_US)?.checked_add(time)
}

/// `enable.time.adjuster` moves the years below 100 to those from 1970 to 2069.
pub fn adjusted(date: Date) -> Date {
    let century = match date.year {
        0..70 => 2000,
        70..100 => 1900,
        _ => 0,
    };
    Date { year: date.year + century, ..date }
}

/// ISO 8601 in UTC, with at least `digits_min` after the second.
pub fn instant(micros: i64, digits_min: u32) -> Value {
    with_clock(iso::print_date(micros.div_euclid(DAY_US)) + "T", micros.rem_euclid(DAY_US), digits_min)
}

fn with_clock(mut text: String, micros: i64, digits_min: u32) -> Value {
    let seconds = micros / SECOND_US;
    write!(text, "{:02}:{:02}:{:02}.{:06}", seconds / 3600, seconds / 60 % 60, seconds % 60, micros % SECOND_US)
        .expect("a string takes any text");

    let length_min = text.len() - 6 + digits_min as usize;
    text.truncate(text.trim_end_matches('0').len().max(length_min));
    text.truncate(text.trim_end_matches('.').len());
    text.push('Z');
    Value::String(text)
}
