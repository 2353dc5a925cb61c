//! The text of dates, times and timestamps.

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveDateTime};
use datafusion::arrow::array::timezone::Tz;
use highwater_calendar::MONTHS;

use crate::functions::Zone;
use crate::{Error, Result, SqlState};

pub(super) const SECOND_US: i64 = 1_000_000;
pub(super) const DAY_US: i64 = 86_400 * SECOND_US;
const TEXT_BYTES_MAX: usize = 128;

/// The parts of a date or a timestamp as it is written.
struct Written {
    days: i32,
    time_us: i64,
    zone: Option<Zone>,
}

/// Why a text is not accepted.
enum Invalid {
    Syntax,
    Range,
    /// A word such as `infinity` or `today`.
    Special,
}

pub(super) fn date_text(days: i32) -> Result<String> {
    Ok(with_date(NaiveDate::from_epoch_days(days).ok_or_else(out_of_range)?, ""))
}

/// The hours are not limited to those of a day.
pub(super) fn time_text(micros: u64) -> String {
    let seconds = micros / 1_000_000;
    let fraction = format!(".{:06}", micros % 1_000_000);
    format!(
        "{:02}:{:02}:{:02}{}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        fraction.trim_end_matches(['0', '.'])
    )
}

pub(super) fn timestamp_text(micros: i64, zone: Option<Zone>) -> Result<String> {
    let offset = zone.map(|zone| zone.offset(micros));
    let local = micros.saturating_add(offset.unwrap_or(0));

    let time = time_text(local.rem_euclid(DAY_US).unsigned_abs());
    Ok(with_date(civil(local)?.date(), &format!(" {time}{}", offset.map(offset_text).unwrap_or_default())))
}

pub(super) fn parse_date(text: &str) -> Result<i32> {
    Ok(Written::parse(text).map_err(|why| why.error("date", text))?.days)
}

pub(super) fn parse_time(text: &str) -> Result<i64> {
    let parsed = match time_and_zone(&text.trim_ascii().to_ascii_lowercase()) {
        _ if !text.contains(':') => Err(Invalid::Syntax),
        Err(Invalid::Syntax) => Written::parse(text).map(|written| written.time_us),
        parsed => parsed.map(|(time_us, _)| time_us),
    };
    parsed.map_err(|why| why.error("time", text))
}

/// Without a `default_zone` the result is a local time, and a zone in the text is ignored.
pub(super) fn parse_timestamp(text: &str, default_zone: Option<&str>) -> Result<i64> {
    let written = Written::parse(text).map_err(|why| why.error("timestamp", text))?;
    let local = i64::from(written.days) * DAY_US + written.time_us;
    match (default_zone, written.zone) {
        (None, _) => Ok(local),
        (_, Some(zone)) => zone.instant(local),
        (Some(name), None) => Zone::of_session(name)?.instant(local),
    }
}

/// The seconds of `+9`, `-0330` or `+05:30`.
pub(crate) fn parse_offset(text: &str) -> Option<i32> {
    let digits = text.strip_prefix(['+', '-'])?;
    let parts = digits.split(':').map(|part| number(part).ok()).collect::<Option<Vec<_>>>()?;
    let (hours, minutes, seconds) = match parts[..] {
        [packed] if digits.len() > 2 => (packed / 100, packed % 100, 0),
        [hours] => (hours, 0, 0),
        [hours, minutes] => (hours, minutes, 0),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let sign = if text.starts_with('-') { -1 } else { 1 };
    (hours < 16 && minutes < 60 && seconds < 60).then(|| sign * (hours * 3600 + minutes * 60 + seconds).cast_signed())
}

/// The IANA name that equals `name` apart from its case, if Arrow knows it too.
pub(crate) fn zone_name(name: &str) -> Option<String> {
    let zone = jiff::tz::TimeZoneDatabase::bundled().get(name).ok()?;
    zone.iana_name().filter(|name| name.parse::<Tz>().is_ok()).map(str::to_owned)
}

impl Written {
    fn parse(text: &str) -> Result<Self, Invalid> {
        let text = text.trim_ascii().to_ascii_lowercase();
        match text.as_str() {
            "epoch" => return Ok(Self { days: 0, time_us: 0, zone: zone("utc") }),
            "infinity" | "-infinity" | "now" | "today" | "tomorrow" | "yesterday" => return Err(Invalid::Special),
            _ if text.len() > TEXT_BYTES_MAX || !text.is_ascii() => return Err(Invalid::Syntax),
            _ => {}
        }

        let is_before_christ = text.split(' ').any(|word| word == "bc");
        let text = text.split(' ').filter(|word| !matches!(*word, "bc" | "ad")).collect::<Vec<_>>().join(" ");
        let (fields, rest) = date_fields(&text);
        let (time_us, zone) = time_and_zone(rest.strip_prefix(['t', ',']).unwrap_or(rest).trim_ascii())?;
        Ok(Self { days: date(fields, is_before_christ)?.to_epoch_days(), time_us, zone })
    }
}

impl Invalid {
    fn error(self, type_name: &str, text: &str) -> Error {
        match self {
            Self::Syntax => SqlState::INVALID_DATETIME_FORMAT
                .error(format_args!("invalid input syntax for type {type_name}: \"{text}\"")),
            Self::Range => {
                SqlState::DATETIME_FIELD_OVERFLOW.error(format_args!("date/time field value out of range: \"{text}\""))
            }
            Self::Special => {
                SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("the {type_name} \"{text}\" is not supported"))
            }
        }
    }
}

/// Splits off the longest start whose characters are all accepted.
pub(super) fn split_while(text: &str, accepts: fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.len() - text.trim_start_matches(accepts).len())
}

/// The first three numbers or words, and the rest.
fn date_fields(text: &str) -> ([&str; 3], &str) {
    let (digits, rest) = split_while(text, |next| next.is_ascii_digit());
    if digits.len() == "yyyymmdd".len() {
        return ([&digits[..4], &digits[4..6], &digits[6..]], rest);
    }

    let mut fields = [""; 3];
    let mut rest = text;
    for (position, field) in fields.iter_mut().enumerate() {
        if position > 0 {
            rest = rest.trim_start_matches(['-', '/', '.', ',', ' ']);
        }
        (*field, rest) = match split_while(rest, |next| next.is_ascii_digit()) {
            ("", _) => split_while(rest, char::is_alphabetic),
            split => split,
        };
    }
    (fields, rest)
}

/// The year has at least three digits. If it is last, the month comes first unless it is a name.
fn date([first, second, third]: [&str; 3], is_before_christ: bool) -> Result<NaiveDate, Invalid> {
    let is_year = |field: &str| field.len() > 2 && number(field).is_ok();
    let (year, month, day) = match (is_year(first), is_year(third)) {
        (true, _) => (first, second, third),
        (false, true) if number(second).is_ok() => (third, first, second),
        (false, true) => (third, second, first),
        (false, false) => return Err(Invalid::Syntax),
    };

    let month =
        match MONTHS.iter().position(|name| month.eq_ignore_ascii_case(name) || month.eq_ignore_ascii_case(&name[..3]))
        {
            Some(position) => position as u32 + 1,
            None => number(month)?,
        };
    let day = number(day)?;
    let year = i32::try_from(number(year)?).ok().filter(|year| *year > 0).ok_or(Invalid::Range)?;
    NaiveDate::from_ymd_opt(if is_before_christ { 1 - year } else { year }, month, day).ok_or(Invalid::Range)
}

/// Both are optional.
fn time_and_zone(text: &str) -> Result<(i64, Option<Zone>), Invalid> {
    let (clock, rest) = split_while(text, |next| matches!(next, '0'..='9' | ':' | '.'));
    let mut time_us =
        if clock.is_empty() { 0 } else { parse_clock(clock).ok_or(Invalid::Syntax)?.ok_or(Invalid::Range)? };

    let mut rest = rest.trim_ascii();
    if let (half @ ("am" | "pm"), after) = split_while(rest, char::is_alphabetic) {
        if time_us >= 13 * 3600 * SECOND_US {
            return Err(Invalid::Range);
        }
        time_us = time_us % (DAY_US / 2) + if half == "pm" { DAY_US / 2 } else { 0 };
        rest = after.trim_ascii();
    }
    if time_us > DAY_US {
        return Err(Invalid::Range);
    }

    let zone = if rest.is_empty() { None } else { Some(zone(rest).ok_or(Invalid::Syntax)?) };
    Ok((time_us, zone))
}

/// The microseconds of `h:m`, `m:s.f` or `h:m:s[.f]`. `Some(None)` if a field is out of range.
pub(super) fn parse_clock(text: &str) -> Option<Option<i64>> {
    let (whole, fraction) = split_while(text, |next| next != '.');
    let parts = whole.split(':').map(|part| number(part).ok().map(i64::from)).collect::<Option<Vec<_>>>()?;
    let (hours, minutes, seconds) = match parts[..] {
        [hours, minutes] if fraction.is_empty() => (hours, minutes, 0),
        [minutes, seconds] => (0, minutes, seconds),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };

    let fraction_us = (format!("0{fraction}").parse::<f64>().ok()? * 1e6).round_ties_even() as i64;
    let is_in_range = hours <= i32::MAX.into() && minutes < 60 && seconds <= 60;
    Some(is_in_range.then(|| (hours * 3600 + minutes * 60 + seconds) * SECOND_US + fraction_us))
}

/// A bare offset counts east here, unlike in the name of a zone.
fn zone(text: &str) -> Option<Zone> {
    parse_offset(text).map_or_else(|| Zone::named(text), |seconds| Zone::fixed(seconds.into())).ok()
}

fn number(digits: &str) -> Result<u32, Invalid> {
    digits.parse().ok().filter(|_| !digits.starts_with('+')).ok_or(Invalid::Syntax)
}

fn offset_text(micros: i64) -> String {
    let clock = time_text(micros.unsigned_abs());
    format!("{}{}", if micros < 0 { '-' } else { '+' }, clock.trim_end_matches(":00"))
}

/// The era comes after the time.
fn with_date(date: NaiveDate, time: &str) -> String {
    let (is_common_era, year) = date.year_ce();
    format!("{year:04}-{:02}-{:02}{time}{}", date.month(), date.day(), if is_common_era { "" } else { " BC" })
}

fn civil(micros: i64) -> Result<NaiveDateTime> {
    Ok(DateTime::from_timestamp_micros(micros).ok_or_else(out_of_range)?.naive_utc())
}

pub(super) fn out_of_range() -> Error {
    SqlState::DATETIME_FIELD_OVERFLOW.error("date or timestamp out of range")
}
