//! `EXTRACT`, `date_part` and `date_trunc`.

use chrono::Datelike as _;

use super::calendar::{DAY_US, HOUR_US, MINUTE_US, SECOND_US, Zone, civil, start_of, subtract};
use super::intervals::Interval;
use super::row::Row;
use super::times::local;
use super::value::Value;
use super::{Definition, strict};
use crate::{Error, Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("date_part(text, date) float8", date_part),
    strict("date_part(text, time) float8", date_part),
    strict("date_part(text, timestamp) float8", date_part),
    strict("date_part(text, timestamptz) float8", date_part),
    strict("date_part(text, interval) float8", date_part),
    strict("_extract _extract_millis _extract_seconds(text, date) scale(0)", extract_from_date),
    strict("_extract(text, time) scale(0)", extract),
    strict("_extract(text, timestamp) scale(0)", extract),
    strict("_extract(text, timestamptz) scale(0)", extract),
    strict("_extract(text, interval) scale(0)", extract),
    strict("_extract_millis(text, timestamp) scale(3)", extract),
    strict("_extract_millis(text, timestamptz) scale(3)", extract),
    strict("_extract_millis(text, interval) scale(3)", extract),
    strict("_extract_seconds(text, timestamp) scale(6)", extract),
    strict("_extract_seconds(text, timestamptz) scale(6)", extract),
    strict("_extract_seconds(text, interval) scale(6)", extract),
    strict("date_trunc(text, timestamp) timestamp", |row| Ok(truncate(row, unit(row)?, row.integer(1))?.into())),
    strict("date_trunc(text, timestamptz, text?) timestamptz", truncate_instant),
    strict("date_trunc(text, interval) interval", truncate_interval),
];

const MILLISECOND_US: i64 = 1000;
/// 365.25 days.
const YEAR_US: i64 = 365 * DAY_US + DAY_US / 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    /// A part of a day with this many microseconds.
    Clock(i64),
    Calendar(CalendarUnit),
    /// A part of the offset from UTC with this many microseconds.
    Offset(i64),
    Epoch,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CalendarUnit {
    Day,
    Week,
    /// A month, quarter, year, decade, century or millennium.
    Months(i64),
    DayOfWeek,
    IsoDayOfWeek,
    DayOfYear,
    IsoYear,
}

const QUARTER: i64 = 3;
const YEAR: i64 = 12;
const DECADE: i64 = 10 * YEAR;

impl Unit {
    fn parse(name: &str) -> Result<Self> {
        Ok(match name {
            "microsecond" | "microseconds" | "us" => Self::Clock(1),
            "millisecond" | "milliseconds" | "ms" => Self::Clock(MILLISECOND_US),
            "second" | "seconds" | "sec" | "secs" | "s" => Self::Clock(SECOND_US),
            "minute" | "minutes" | "min" | "mins" | "m" => Self::Clock(MINUTE_US),
            "hour" | "hours" | "hr" | "hrs" | "h" => Self::Clock(HOUR_US),
            "day" | "days" | "d" => Self::Calendar(CalendarUnit::Day),
            "week" | "weeks" | "w" => Self::Calendar(CalendarUnit::Week),
            "month" | "months" | "mon" | "mons" => Self::Calendar(CalendarUnit::Months(1)),
            "quarter" | "qtr" => Self::Calendar(CalendarUnit::Months(QUARTER)),
            "year" | "years" | "yr" | "yrs" | "y" => Self::Calendar(CalendarUnit::Months(YEAR)),
            "decade" | "decades" => Self::Calendar(CalendarUnit::Months(DECADE)),
            "century" | "centuries" => Self::Calendar(CalendarUnit::Months(100 * YEAR)),
            "millennium" | "millennia" => Self::Calendar(CalendarUnit::Months(1000 * YEAR)),
            "dow" => Self::Calendar(CalendarUnit::DayOfWeek),
            "isodow" => Self::Calendar(CalendarUnit::IsoDayOfWeek),
            "doy" => Self::Calendar(CalendarUnit::DayOfYear),
            "isoyear" => Self::Calendar(CalendarUnit::IsoYear),
            "timezone" => Self::Offset(SECOND_US),
            "timezone_minute" => Self::Offset(MINUTE_US),
            "timezone_hour" => Self::Offset(HOUR_US),
            "epoch" => Self::Epoch,
            _ if name.bytes().any(|byte| byte.is_ascii_uppercase()) => return Self::parse(&name.to_ascii_lowercase()),
            _ => return Err(SqlState::INVALID_PARAMETER_VALUE.error(format_args!("unknown unit \"{name}\""))),
        })
    }

    /// A field with a fraction is computed in microseconds, and is then divided by this.
    fn divisor(self) -> i64 {
        match self {
            Self::Clock(micros @ ..=SECOND_US) => micros,
            Self::Epoch => SECOND_US,
            Self::Clock(_) | Self::Calendar(_) | Self::Offset(_) => 1,
        }
    }
}

/// The function for `EXTRACT`, whose result has a scale that depends on the unit.
pub(super) fn extract_function(unit: &str) -> Result<&'static str> {
    Ok(match Unit::parse(unit)?.divisor() {
        SECOND_US => "_extract_seconds",
        MILLISECOND_US => "_extract_millis",
        _ => "_extract",
    })
}

fn unit(row: &Row<'_>) -> Result<Unit> {
    Unit::parse(row.text(0))
}

fn date_part<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let unit = unit(row)?;
    Ok(Value::Float(field(row, unit)? as f64 / unit.divisor() as f64))
}

fn extract<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    field(row, unit(row)?).map(Value::Decimal)
}

fn extract_from_date<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let unit = unit(row)?;
    if matches!(unit, Unit::Clock(_)) {
        return Err(unsupported(row));
    }
    Ok(Value::Decimal(field(row, unit)? / i128::from(unit.divisor())))
}

fn field(row: &Row<'_>, unit: Unit) -> Result<i128> {
    let value = match (unit, row.type_name(1)) {
        (_, "interval") => return interval_field(unit, row.interval(1)).ok_or_else(|| unsupported(row)),
        (Unit::Epoch, "date") => local(row, 1)?,
        (Unit::Epoch, _) => row.integer(1),
        (Unit::Offset(SECOND_US), "timestamptz") => row.zone().offset(row.integer(1)) / SECOND_US,
        (Unit::Offset(length), "timestamptz") => clock_field(length, row.zone().offset(row.integer(1))),
        (Unit::Offset(_), _) | (Unit::Calendar(_), "time") => return Err(unsupported(row)),
        (Unit::Clock(length), "time") => clock_field(length, row.integer(1)),
        (Unit::Clock(length), _) => clock_field(length, local(row, 1)?.rem_euclid(DAY_US)),
        (Unit::Calendar(unit), _) => calendar_field(unit, local(row, 1)?)?,
    };
    Ok(value.into())
}

fn clock_field(length: i64, micros: i64) -> i64 {
    match length {
        HOUR_US => micros / HOUR_US,
        MINUTE_US => micros % HOUR_US / MINUTE_US,
        _ => micros % MINUTE_US,
    }
}

fn calendar_field(unit: CalendarUnit, local: i64) -> Result<i64> {
    let date = civil(local)?.date();
    let year = i64::from(date.year());
    // Years, centuries and millennia count from 1, and from -1 before Christ.
    let without_zero = |number: i64| number - i64::from(number <= 0);

    Ok(match unit {
        CalendarUnit::Day => date.day().into(),
        CalendarUnit::Week => date.iso_week().week().into(),
        CalendarUnit::Months(months @ ..YEAR) => i64::from(date.month0()) / months + 1,
        CalendarUnit::Months(DECADE) => year.div_euclid(10),
        CalendarUnit::Months(months) => without_zero((year - 1).div_euclid(months / YEAR) + 1),
        CalendarUnit::DayOfWeek => date.weekday().num_days_from_sunday().into(),
        CalendarUnit::IsoDayOfWeek => date.weekday().number_from_monday().into(),
        CalendarUnit::DayOfYear => date.ordinal().into(),
        CalendarUnit::IsoYear => without_zero(date.iso_week().year().into()),
    })
}

fn interval_field(unit: Unit, interval: Interval) -> Option<i128> {
    let months = interval.months % YEAR;
    Some(match unit {
        Unit::Epoch => {
            i128::from(interval.months / YEAR) * i128::from(YEAR_US) + Interval { months, ..interval }.span()
        }
        Unit::Clock(length) => clock_field(length, interval.micros).into(),
        Unit::Calendar(CalendarUnit::Day) => interval.days.into(),
        Unit::Calendar(CalendarUnit::Months(1)) => months.into(),
        Unit::Calendar(CalendarUnit::Months(QUARTER)) => (months / QUARTER + 1).into(),
        Unit::Calendar(CalendarUnit::Months(length)) => (interval.months / length).into(),
        Unit::Calendar(_) | Unit::Offset(_) => return None,
    })
}

fn truncate(row: &Row<'_>, unit: Unit, local: i64) -> Result<i64> {
    const MONDAY_US: i64 = 4 * DAY_US;
    match unit {
        Unit::Clock(length) => subtract(local, local.rem_euclid(length)),
        Unit::Calendar(CalendarUnit::Day) => subtract(local, local.rem_euclid(DAY_US)),
        Unit::Calendar(CalendarUnit::Week) => subtract(local, subtract(local, MONDAY_US)?.rem_euclid(7 * DAY_US)),
        Unit::Calendar(CalendarUnit::Months(length)) => {
            let time = civil(local)?;
            let month = i64::from(time.year()) * YEAR + i64::from(time.month0());
            // Centuries and millennia start in a year that ends in 1.
            let origin = if length > DECADE { YEAR } else { 0 };
            let first = month - (month - origin).rem_euclid(length);
            start_of(first.div_euclid(YEAR), first.rem_euclid(YEAR) + 1, 1)
        }
        Unit::Calendar(_) | Unit::Offset(_) | Unit::Epoch => Err(unsupported(row)),
    }
}

fn truncate_instant<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let named = row.optional_text(2).map(Zone::named).transpose()?;
    let zone = named.as_ref().unwrap_or(row.zone());
    let unit = unit(row)?;
    let local = zone.local(row.integer(1))?;
    let truncated = truncate(row, unit, local)?;

    // The offset stays within a day, so that a repeated hour is not merged with the first one.
    if matches!(unit, Unit::Clock(_)) {
        return Ok(subtract(row.integer(1), local - truncated)?.into());
    }
    Ok(zone.instant(truncated)?.into())
}

fn truncate_interval<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let given = row.interval(1);
    let truncated = match unit(row)? {
        Unit::Clock(length) => Interval { micros: given.micros / length * length, ..given },
        Unit::Calendar(CalendarUnit::Day) => Interval { micros: 0, ..given },
        Unit::Calendar(CalendarUnit::Months(length)) => {
            Interval { months: given.months / length * length, days: 0, micros: 0 }
        }
        Unit::Calendar(_) | Unit::Offset(_) | Unit::Epoch => return Err(unsupported(row)),
    };
    truncated.value()
}

fn unsupported(row: &Row<'_>) -> Error {
    let message =
        format!("the unit \"{}\" is not supported here for a value of type {}", row.text(0), row.type_name(1));
    SqlState::FEATURE_NOT_SUPPORTED.error(message)
}
