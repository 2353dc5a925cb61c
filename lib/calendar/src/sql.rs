//! Dates and times as PostgreSQL and MySQL write them, in the proleptic Gregorian calendar.
//!
//! Times are microseconds since 1970-01-01 00:00, on a wall clock or in UTC.

use crate::{Calendar, Date, year_of_era};

/// A second in microseconds.
pub const SECOND_US: i64 = 1_000_000;
/// An hour in microseconds.
pub const HOUR_US: i64 = 3600 * SECOND_US;
/// A day in microseconds.
pub const DAY_US: i64 = 24 * HOUR_US;

/// Days since the Unix epoch as `2024-02-29`, or `0044-03-15 BC`.
pub fn print_date(days: i64) -> String {
    let (date, era) = date_and_era(days);
    date + era
}

/// Microseconds as `13:05:00.000250`. Hours go beyond 24 and below 0, as in an interval.
pub fn print_time(micros: i64) -> String {
    let sign = if micros < 0 { "-" } else { "" };
    let micros = micros.unsigned_abs();
    let seconds = micros / 1_000_000;
    format!("{sign}{:02}:{:02}:{:02}.{:06}", seconds / 3600, seconds / 60 % 60, seconds % 60, micros % 1_000_000)
}

/// A date and a time, without an offset.
pub fn print_timestamp(micros: i64) -> String {
    let (date, era) = date_and_era(micros.div_euclid(DAY_US));
    format!("{date} {}{era}", print_time(micros.rem_euclid(DAY_US)))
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
    Some(sign * (seconds * SECOND_US + fraction))
}

/// The microseconds of a timestamp from a session in UTC.
pub fn parse_timestamp(text: &str) -> Option<i64> {
    let (text, is_bc) = without_era(text);
    let (date, time) = text.strip_suffix("+00").unwrap_or(text).split_once(' ')?;
    days_of(date, is_bc)?.checked_mul(DAY_US)?.checked_add(parse_time(time)?)
}

/// The microseconds of an ISO 8601 time in UTC whose year is 0 or has a sign. No database reads that form.
pub fn parse_far_instant(text: &str) -> Option<i64> {
    let text = text.strip_suffix('Z').filter(|text| text.starts_with(['+', '-']) || text.starts_with("0000"))?;
    let (year, rest) = text.split_at(1 + text[1..].find('-')?);
    let year = i64::from(year.parse::<i32>().ok()?);
    parse_timestamp(&format!("{}{}{}", year_of_era(year), rest.replacen('T', " ", 1), era_suffix(year)))
}

fn date_and_era(days: i64) -> (String, &'static str) {
    let Date { year, month, day } = Calendar::Gregorian.date(days);
    (format!("{:04}-{month:02}-{day:02}", year_of_era(year)), era_suffix(year))
}

fn era_suffix(year: i64) -> &'static str {
    if year > 0 { "" } else { " BC" }
}

/// The text without its era, and whether that is BC.
fn without_era(text: &str) -> (&str, bool) {
    text.strip_suffix(" BC").map_or((text, false), |rest| (rest, true))
}

fn days_of(text: &str, is_bc: bool) -> Option<i64> {
    let mut parts = text.split('-');
    let year = i64::from(parts.next()?.parse::<u32>().ok()?);
    let year = if is_bc { 1 - year } else { year };
    let month = i64::from(parts.next()?.parse::<u8>().ok()?);
    let day = i64::from(parts.next()?.parse::<u8>().ok()?);
    Calendar::Gregorian.days(Date { year, month, day })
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
            (-62_135_596_801 * SECOND_US, "0001-12-31 23:59:59.000000 BC"),
            (253_402_300_800 * SECOND_US, "10000-01-01 00:00:00.000000"),
        ] {
            assert_eq!((print_timestamp(micros).as_str(), parse_timestamp(text)), (text, Some(micros)));
        }
        assert_eq!(parse_timestamp("1970-01-01 00:00:01.5+00"), Some(1_500_000));
        assert_eq!([parse_timestamp("infinity"), parse_date("0000-00-00"), parse_time("1:2")], [None; 3]);
    }
}
