//! `to_char` for timestamps and intervals.

use chrono::{Datelike as _, NaiveDate};
use highwater_calendar::{MONTHS, WEEKDAYS};

use super::calendar::{DAY_US, HOUR_US, MINUTE_US, SECOND_US, civil};
use super::date_template::{self, Field, Item, unsupported};
use super::intervals::Interval;
use super::row::Row;
use super::times::{local, zone_of};
use super::value::Value;
use super::{Definition, strict};
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("to_char(timestamp, text) text", format_timestamp),
    strict("to_char(timestamptz, text) text", format_timestamp),
    strict("to_char(interval, text) text", format_interval),
];

/// The Julian day before the first of the year 1.
const JULIAN_DAY_OFFSET: i64 = 1_721_425;

/// A value, and the digits that it is padded to.
type Number = (i64, usize);

fn format_timestamp<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let local = local(row, 0)?;
    let date = civil(local)?.date();
    if date.year() < 1 {
        return Err(SqlState::FEATURE_NOT_SUPPORTED.error("to_char does not support dates before the year 1"));
    }

    render(row, &|field| {
        clock_text(field, local.rem_euclid(DAY_US))
            .or_else(|| date_number(field.pattern, date).map(|number| number_text(field, number)))
            .or_else(|| date_word(field, date))
            .or_else(|| zone_text(field, row))
    })
}

fn format_interval<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let Interval { months: months @ 0.., days: days @ 0.., micros: micros @ 0.. } = row.interval(0) else {
        return Err(SqlState::FEATURE_NOT_SUPPORTED.error("to_char does not support negative intervals"));
    };
    render(row, &|field| match field.pattern {
        "YYYY" => Some(number_text(field, (months / 12, 4))),
        "YY" => Some(number_text(field, (months / 12 % 100, 2))),
        "MM" => Some(number_text(field, (months % 12, 2))),
        "DD" => Some(number_text(field, (days, 2))),
        _ => clock_text(field, micros),
    })
}

fn render<'a>(row: &Row<'a>, text_of: &dyn Fn(&Field) -> Option<String>) -> Result<Value<'a>> {
    if row.text(1).is_empty() {
        return Ok(Value::Null);
    }

    let mut result = String::new();
    for item in date_template::parse(row.text(1))? {
        match item {
            Item::Literal(character) => result.push(character),
            Item::Field(field) => result += &text_of(&field).ok_or_else(|| unsupported(field.pattern))?,
        }
    }
    Ok(result.into())
}

fn clock_text(field: &Field, micros: i64) -> Option<String> {
    let hour = micros / HOUR_US;
    let fraction = |digits: usize| format!("{:06}", micros % SECOND_US)[..digits].to_owned();
    Some(match field.pattern {
        "HH24" => number_text(field, (hour, 2)),
        "HH12" | "HH" => number_text(field, ((hour + 11) % 12 + 1, 2)),
        "MI" => number_text(field, (micros / MINUTE_US % 60, 2)),
        "SS" => number_text(field, (micros / SECOND_US % 60, 2)),
        "SSSS" | "SSSSS" => number_text(field, (micros / SECOND_US, 1)),
        _ if field.ordinal.is_some() => return None,
        "AM" | "PM" => field.case.apply(if hour % 24 < 12 { "AM" } else { "PM" }),
        "A.M." | "P.M." => field.case.apply(if hour % 24 < 12 { "A.M." } else { "P.M." }),
        "MS" => fraction(3),
        "US" => fraction(6),
        other => fraction(other.strip_prefix("FF")?.parse().ok()?),
    })
}

fn date_number(pattern: &str, date: NaiveDate) -> Option<Number> {
    let last_digits = |year: i32| (i64::from(year) % 10_i64.pow(pattern.len() as u32), pattern.len());
    Some(match pattern {
        "YYYY" => (date.year().into(), 4),
        "YYY" | "YY" | "Y" => last_digits(date.year()),
        "IYYY" => (date.iso_week().year().into(), 4),
        "IYY" | "IY" | "I" => last_digits(date.iso_week().year()),
        "CC" => (i64::from(date.year() + 99) / 100, 2),
        "Q" => (date.quarter().into(), 1),
        "MM" => (date.month().into(), 2),
        "WW" => (date.ordinal().div_ceil(7).into(), 2),
        "IW" => (date.iso_week().week().into(), 2),
        "W" => (date.day().div_ceil(7).into(), 1),
        "DDD" => (date.ordinal().into(), 3),
        "IDDD" => ((date.iso_week().week0() * 7 + date.weekday().number_from_monday()).into(), 3),
        "DD" => (date.day().into(), 2),
        "D" => (date.weekday().number_from_sunday().into(), 1),
        "ID" => (date.weekday().number_from_monday().into(), 1),
        "J" => (i64::from(date.num_days_from_ce()) + JULIAN_DAY_OFFSET, 1),
        _ => return None,
    })
}

fn date_word(field: &Field, date: NaiveDate) -> Option<String> {
    let month = MONTHS[date.month0() as usize];
    let weekday = WEEKDAYS[date.weekday().num_days_from_sunday() as usize];
    let (word, width) = match field.pattern {
        "MONTH" => (month, "September".len()),
        "MON" => (&month[..3], 0),
        "DAY" => (weekday, "Wednesday".len()),
        "DY" => (&weekday[..3], 0),
        "AD" | "BC" => ("AD", 0),
        "A.D." | "B.C." => ("A.D.", 0),
        _ => return None,
    };
    let width = if field.is_padded { width } else { 0 };
    Some(format!("{:width$}", field.case.apply(word)))
}

fn zone_text(field: &Field, row: &Row<'_>) -> Option<String> {
    let zone = zone_of(row, 0);
    let offset = zone.map_or(0, |zone| zone.offset(row.integer(0)));
    let sign = if offset < 0 { '-' } else { '+' };
    let hours = offset.abs() / HOUR_US;
    let minutes = offset.abs() / MINUTE_US % 60;
    let width = if field.is_padded { 2 } else { 1 };

    Some(match field.pattern {
        "TZ" => zone.map(|zone| field.case.apply(&zone.abbreviation(row.integer(0)))).unwrap_or_default(),
        "TZH" => format!("{sign}{hours:02}"),
        "TZM" => format!("{minutes:02}"),
        "OF" if minutes == 0 => format!("{sign}{hours:0width$}"),
        "OF" => format!("{sign}{hours:0width$}:{minutes:02}"),
        _ => return None,
    })
}

fn number_text(field: &Field, (value, digits): Number) -> String {
    let suffix = match value % 10 {
        _ if value / 10 % 10 == 1 => "th",
        1 => "st",
        2 => "nd",
        3 => "rd",
        _ => "th",
    };
    let width = if field.is_padded { digits } else { 1 };
    format!("{value:0width$}{}", field.ordinal.map(|case| case.apply(suffix)).unwrap_or_default())
}
