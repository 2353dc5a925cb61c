//! Dates and times as the databases write them, in the proleptic Gregorian calendar.
//!
//! Times are microseconds since 1970-01-01 00:00, on a wall clock or in UTC. PostgreSQL's years go beyond `jiff`'s, so
//! dates are shifted by whole cycles of 400 years, after which the calendar repeats.

use jiff::civil::{Date, date};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

/// A second in microseconds.
pub const SECOND: i64 = 1_000_000;
/// An hour in microseconds.
pub const HOUR: i64 = 3600 * SECOND;
/// A day in microseconds.
pub const DAY: i64 = 24 * HOUR;

const EPOCH: Date = date(1970, 1, 1);
const CYCLE_DAYS: i64 = 146_097;

/// `2024-02-29`, or `0044-03-15 BC`.
pub fn print_date(days: i64) -> String {
    let (date, era) = date_and_era(days);
    date + era
}

/// `13:05:00.000250`. Hours go beyond 24 and below 0, as in an interval.
pub fn print_time(micros: i64) -> String {
    let (sign, micros) = (if micros < 0 { "-" } else { "" }, micros.unsigned_abs());
    let seconds = micros / 1_000_000;
    format!("{sign}{:02}:{:02}:{:02}.{:06}", seconds / 3600, seconds / 60 % 60, seconds % 60, micros % 1_000_000)
}

/// A date and a time, without an offset.
pub fn print_timestamp(micros: i64) -> String {
    let (date, era) = date_and_era(micros.div_euclid(DAY));
    format!("{date} {}{era}", print_time(micros.rem_euclid(DAY)))
}

fn date_and_era(days: i64) -> (String, &'static str) {
    let date = EPOCH + SignedDuration::from_hours(days.rem_euclid(CYCLE_DAYS) * 24);
    let year = i64::from(date.year()) + days.div_euclid(CYCLE_DAYS) * 400;
    let (year, era) = if year > 0 { (year, "") } else { (1 - year, " BC") };
    (format!("{year:04}-{:02}-{:02}", date.month(), date.day()), era)
}

/// The days of a date. Infinity and MySQL's zero dates have none.
pub fn parse_date(text: &str) -> Option<i64> {
    let (text, is_bc) = without_era(text);
    days_of(text, is_bc)
}

/// The microseconds of `[-]H:MM:SS[.ffffff]`.
pub fn parse_time(text: &str) -> Option<i64> {
    let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut parts = whole.split(':').map(|part| part.parse::<u16>().ok().map(i64::from));
    let seconds = parts.next()?? * 3600 + parts.next()?? * 60 + parts.next()??;
    let mut digits = fraction.chars().chain(std::iter::repeat('0')).take(6);
    let fraction = digits.try_fold(0, |micros, digit| Some(micros * 10 + i64::from(digit.to_digit(10)?)))?;
    Some(sign * (seconds * SECOND + fraction))
}

/// The microseconds of a timestamp from a session in UTC.
pub fn parse_timestamp(text: &str) -> Option<i64> {
    let (text, is_bc) = without_era(text);
    let (date, time) = text.strip_suffix("+00").unwrap_or(text).split_once(' ')?;
    days_of(date, is_bc)?.checked_mul(DAY)?.checked_add(parse_time(time)?)
}

/// The microseconds of an ISO 8601 time in UTC whose year is 0 or has a sign. No database reads that form.
pub fn parse_far_instant(text: &str) -> Option<i64> {
    let text = text.strip_suffix('Z').filter(|text| text.starts_with(['+', '-']) || text.starts_with("0000"))?;
    let (year, rest) = text.split_at(1 + text[1..].find('-')?);
    let year = i64::from(year.parse::<i32>().ok()?);
    let (year, era) = if year > 0 { (year, "") } else { (1 - year, " BC") };
    parse_timestamp(&format!("{year}{}{era}", rest.replacen('T', " ", 1)))
}

fn without_era(text: &str) -> (&str, bool) {
    text.strip_suffix(" BC").map_or((text, false), |rest| (rest, true))
}

fn days_of(text: &str, is_bc: bool) -> Option<i64> {
    let mut parts = text.split('-');
    let year = i64::from(parts.next()?.parse::<u32>().ok()?);
    let year = if is_bc { 1 - year } else { year };
    let date = Date::new(year.rem_euclid(400) as i16, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?).ok()?;
    Some(date.duration_since(EPOCH).as_hours() / 24 + year.div_euclid(400) * CYCLE_DAYS)
}

/// What a clock in `zone` shows at an instant. Beyond the year 9999 every zone is UTC.
pub fn to_wall_clock(instant: i64, zone: &TimeZone) -> i64 {
    let offset = Timestamp::from_microsecond(instant).map_or(0, |at| zone.to_offset(at).seconds());
    instant + i64::from(offset) * SECOND
}

/// The first instant at which a clock in `zone` shows this time.
pub fn to_instant(wall_clock: i64, zone: &TimeZone) -> i64 {
    let civil = Timestamp::from_microsecond(wall_clock).map(|at| TimeZone::UTC.to_datetime(at));
    civil.and_then(|civil| zone.to_timestamp(civil)).map_or(wall_clock, Timestamp::as_microsecond)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_of_any_era_survive_printing_and_parsing() {
        for (micros, text) in [
            (0, "1970-01-01 00:00:00.000000"),
            (-1, "1969-12-31 23:59:59.999999"),
            (1_709_211_900_000_250, "2024-02-29 13:05:00.000250"),
            (-62_135_596_801 * SECOND, "0001-12-31 23:59:59.000000 BC"),
            (253_402_300_800 * SECOND, "10000-01-01 00:00:00.000000"),
        ] {
            assert_eq!((print_timestamp(micros).as_str(), parse_timestamp(text)), (text, Some(micros)));
        }
        assert_eq!(parse_timestamp("1970-01-01 00:00:01.5+00"), Some(1_500_000));
        assert_eq!([parse_timestamp("infinity"), parse_date("0000-00-00"), parse_time("1:2")], [None; 3]);
    }

    #[test]
    fn a_wall_clock_follows_daylight_saving_time() {
        let zone = TimeZone::get("Europe/Paris").unwrap();
        for (text, hours) in [("2024-01-01 12:00:00", 1), ("2024-07-01 12:00:00", 2)] {
            let instant = parse_timestamp(text).unwrap();
            assert_eq!(to_wall_clock(instant, &zone), instant + hours * HOUR);
            assert_eq!(to_instant(instant + hours * HOUR, &zone), instant);
        }
    }
}
