//! Converts between instants and the wall clock of a time zone.
//!
//! A wall-clock time counts from when that clock showed 1970-01-01 00:00. Zones have rules for the years -9999 to 9999.

use highwater_calendar::sql::SECOND_US;
use jiff::fmt::temporal::Pieces;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

/// A text is neither the name of a time zone nor an offset.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no time zone '{0:.60}'")]
pub struct UnknownZone(String);

/// The year of an instant has more than four digits.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the time is out of range")]
pub struct OutOfRange;

/// The time zone with an IANA name such as `Europe/Berlin`, or with an offset such as `+02:00` or `GMT+2`.
pub fn time_zone(name: &str) -> Result<TimeZone, UnknownZone> {
    TimeZone::get(name).ok().or_else(|| fixed_zone(name)).ok_or_else(|| UnknownZone(name.to_owned()))
}

/// The date and time in `zone` at some milliseconds since the Unix epoch.
pub fn zoned(epoch_ms: i64, zone: TimeZone) -> Result<ZonedDateTime, OutOfRange> {
    let instant = Timestamp::from_millisecond(epoch_ms).map_err(|_| OutOfRange)?;
    Ok(instant.to_zoned_datetime(zone))
}

/// Like [`wall_clock_us`], in milliseconds.
pub fn wall_clock_ms(instant: i64, zone: &TimeZone) -> i64 {
    let offset = Timestamp::from_millisecond(instant).map_or(0, |at| zone.to_offset(at).seconds());
    instant + i64::from(offset) * 1000
}

/// What a clock in `zone` shows at an instant, in microseconds. Beyond the year 9999 every zone is UTC.
pub fn wall_clock_us(instant: i64, zone: &TimeZone) -> i64 {
    let offset = Timestamp::from_microsecond(instant).map_or(0, |at| zone.to_offset(at).seconds());
    instant + i64::from(offset) * SECOND_US
}

/// The first instant at which a clock in `zone` shows this time, in microseconds.
pub fn instant_us(wall_clock: i64, zone: &TimeZone) -> i64 {
    let civil = Timestamp::from_microsecond(wall_clock).map(|at| TimeZone::UTC.to_datetime(at));
    civil.and_then(|civil| zone.to_timestamp(civil)).map_or(wall_clock, Timestamp::as_microsecond)
}

fn fixed_zone(name: &str) -> Option<TimeZone> {
    let mut offset = name.trim_start_matches("GMT").trim_start_matches("UTC").to_owned();
    // ISO 8601 writes `+2` as `+02`.
    if offset.len() == 2 && offset.is_ascii() {
        offset.insert(1, '0');
    }

    let timestamp = format!("1970-01-01T00{offset}");
    Pieces::parse(&timestamp).ok()?.to_numeric_offset().map(TimeZone::fixed)
}

#[cfg(test)]
mod tests {
    use highwater_calendar::sql::{HOUR_US, parse_timestamp};

    use super::*;

    #[test]
    fn a_zone_is_a_name_or_an_offset() {
        for (name, minutes) in [("Asia/Kolkata", 330), ("GMT+2", 120), ("-01:30", -90)] {
            assert_eq!(wall_clock_ms(0, &time_zone(name).unwrap()), minutes * 60_000, "{name}");
        }
    }

    #[test]
    fn a_wall_clock_follows_daylight_saving_time() {
        let zone = TimeZone::get("Europe/Paris").unwrap();
        for (text, hours) in [("2024-01-01 12:00:00", 1), ("2024-07-01 12:00:00", 2)] {
            let instant = parse_timestamp(text).unwrap();
            assert_eq!(wall_clock_us(instant, &zone), instant + hours * HOUR_US);
            assert_eq!(instant_us(instant + hours * HOUR_US, &zone), instant);
        }
    }
}
