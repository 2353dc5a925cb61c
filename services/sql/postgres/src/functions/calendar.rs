//! Converts between instants, local times and the calendar. Instants and local times count microseconds from 1970.

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveDateTime, NaiveTime};
use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

use crate::types::parse_offset;
use crate::{Error, Result, SqlState};

pub(super) const SECOND_US: i64 = 1_000_000;
pub(super) const MINUTE_US: i64 = 60 * SECOND_US;
pub(super) const HOUR_US: i64 = 60 * MINUTE_US;
pub(super) const DAY_US: i64 = 24 * HOUR_US;

/// Zones have rules for about this long before and after 1970. Beyond it the nearest offset holds.
const RULES_RANGE_S: i64 = 253_402_000_000;

/// Abbreviations with their hours east of Greenwich. They take precedence over the zones of the same name.
const ABBREVIATIONS: &[(&[&str], i32)] = &[
    (&["PST"], -8),
    (&["PDT", "MST"], -7),
    (&["MDT", "CST"], -6),
    (&["CDT", "EST"], -5),
    (&["EDT"], -4),
    (&["UTC", "GMT", "Z", "WET"], 0),
    (&["CET", "MET", "BST"], 1),
    (&["CEST", "EET"], 2),
    (&["EEST"], 3),
    (&["JST"], 9),
];

/// A time zone.
#[derive(Clone)]
pub(crate) struct Zone(TimeZone);

impl Zone {
    /// An IANA name, or an offset east of Greenwich.
    pub fn of_session(name: &str) -> Result<Self> {
        parse_offset(name).map_or_else(|| Self::of_database(name), |seconds| Self::fixed(seconds.into()))
    }

    /// A zone in a statement. As in POSIX, `UTC+3` and `+03` are west of Greenwich.
    pub fn named(name: &str) -> Result<Self> {
        let upper = name.to_ascii_uppercase();
        if let Some((_, hours)) = ABBREVIATIONS.iter().find(|(names, _)| names.contains(&upper.as_str())) {
            return Self::fixed(i64::from(*hours) * 3600);
        }

        // POSIX has no form such as `+0530`.
        let offset = upper.trim_start_matches(char::is_alphabetic);
        match parse_offset(offset).filter(|_| offset.len() <= "+00".len() || offset.contains(':')) {
            Some(seconds) => Self::fixed(-i64::from(seconds)),
            None => Self::of_database(name),
        }
    }

    pub fn fixed(seconds_east: i64) -> Result<Self> {
        let offset = i32::try_from(seconds_east).ok().and_then(|seconds| Offset::from_seconds(seconds).ok());
        Ok(Self(TimeZone::fixed(offset.ok_or_else(out_of_range)?)))
    }

    fn of_database(name: &str) -> Result<Self> {
        let unknown = |_| SqlState::INVALID_PARAMETER_VALUE.error(format_args!("unknown time zone \"{name}\""));
        TimeZone::get(name).map(Self).map_err(unknown)
    }

    /// The microseconds east of Greenwich.
    pub fn offset(&self, instant: i64) -> i64 {
        i64::from(self.0.to_offset(within_rules(instant)).seconds()) * SECOND_US
    }

    pub fn abbreviation(&self, instant: i64) -> String {
        self.0.to_offset_info(within_rules(instant)).abbreviation().to_owned()
    }

    pub fn local(&self, instant: i64) -> Result<i64> {
        add(instant, self.offset(instant))
    }

    /// Of the two readings of a local time that is skipped or repeated, PostgreSQL takes the later instant.
    pub fn instant(&self, local: i64) -> Result<i64> {
        let clock = within_rules(local);
        let instant = self.0.to_ambiguous_timestamp(Offset::UTC.to_datetime(clock)).later();
        add(local, instant.map_err(|_| out_of_range())?.as_microsecond() - clock.as_microsecond())
    }
}

pub(super) fn civil(local: i64) -> Result<NaiveDateTime> {
    DateTime::from_timestamp_micros(local).map(|time| time.naive_utc()).ok_or_else(out_of_range)
}

/// The local time at the start of a date, if that is valid.
pub(super) fn midnight(date: Option<NaiveDate>) -> Result<i64> {
    Ok(date.ok_or_else(out_of_range)?.and_time(NaiveTime::MIN).and_utc().timestamp_micros())
}

/// The local time at the start of a day. The year 0 is 1 BC.
pub(super) fn start_of(year: i64, month: i64, day: i64) -> Result<i64> {
    let date = || NaiveDate::from_ymd_opt(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?);
    midnight(date())
}

/// Moves to another month, and to its last day if it is too short.
pub(super) fn add_months(local: i64, months: i64) -> Result<i64> {
    let time = civil(local)?;
    let month = i64::from(time.year()) * 12 + i64::from(time.month0()) + months;
    let first = start_of(month.div_euclid(12), month.rem_euclid(12) + 1, 1)?;
    let day = time.day().min(civil(first)?.num_days_in_month().into());
    Ok(first + i64::from(day - 1) * DAY_US + local.rem_euclid(DAY_US))
}

pub(super) fn days_to_micros(days: i64) -> Result<i64> {
    days.checked_mul(DAY_US).ok_or_else(out_of_range)
}

pub(super) fn seconds_to_micros(seconds: f64) -> Result<i64> {
    let whole = round(seconds.trunc())?.checked_mul(SECOND_US).ok_or_else(out_of_range)?;
    add(whole, round(seconds.fract() * SECOND_US as f64)?)
}

pub(super) fn round(number: f64) -> Result<i64> {
    (number.abs() < i64::MAX as f64).then(|| number.round_ties_even() as i64).ok_or_else(out_of_range)
}

pub(super) fn add(left: i64, right: i64) -> Result<i64> {
    left.checked_add(right).ok_or_else(out_of_range)
}

pub(super) fn subtract(left: i64, right: i64) -> Result<i64> {
    left.checked_sub(right).ok_or_else(out_of_range)
}

pub(super) fn out_of_range() -> Error {
    SqlState::DATETIME_FIELD_OVERFLOW.error("date, time or interval out of range")
}

fn within_rules(micros: i64) -> Timestamp {
    let second = micros.div_euclid(SECOND_US).clamp(-RULES_RANGE_S, RULES_RANGE_S);
    Timestamp::from_second(second).expect("the range of the rules is within the library's")
}
