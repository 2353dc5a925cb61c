//! Dates, times and intervals, from a session in UTC whose `IntervalStyle` is `iso_8601`.

use highwater_calendar::iso;
use highwater_calendar::sql::{DAY_US, HOUR_US, SECOND_US, parse_date, parse_time, parse_timestamp, print_time};
use highwater_connect_api::Config;
use highwater_connect_api::model::{Kind, Type, Value};
use highwater_connect_capture::types::{Unit, date_type, named};

use super::SqlType;

/// The numbers by which JDBC, and so Debezium, represents `infinity` and `-infinity`.
const INFINITY_MS: i64 = 9_223_372_036_825_200_000;
const MINUS_INFINITY_MS: i64 = -9_223_372_036_832_400_000;
/// Debezium's text for `-infinity` and `infinity` with `isostring`.
const ISO_INFINITE_DATES: [&str; 2] = ["-5877611-06-22Z", "+5877611-06-21Z"];
const ISO_INFINITE_TIMESTAMPS: [&str; 2] = ["-292275055-05-16T23:00:00Z", "+292278994-08-16T23:00:00Z"];
/// A twelfth of 365.25 days.
const MONTH_US: i64 = 30 * DAY_US + 21 * HOUR_US / 2;

#[derive(Clone, Copy, Debug)]
pub enum Temporal {
    Date {
        is_connect: bool,
    },
    IsoDate,
    Time(Unit),
    Timestamp(Unit),
    ZonedTime,
    /// With at least this many digits after the second.
    ZonedTimestamp(usize),
    Interval {
        is_text: bool,
    },
}

impl Temporal {
    pub fn new(ty: &SqlType, config: &Config) -> Option<Self> {
        let mode = config.string("time.precision.mode");
        let digits = usize::try_from(ty.modifier).map_or(6, |digits| digits.min(6));

        Some(match ty.name.as_str() {
            "date" if mode == "isostring" => Self::IsoDate,
            "date" => Self::Date { is_connect: mode == "connect" },
            "time" => Self::Time(Unit::of_time(config, digits)),
            "timestamp" => Self::Timestamp(Unit::of_timestamp(config, digits)),
            "timetz" => Self::ZonedTime,
            "timestamptz" => Self::ZonedTimestamp(digits),
            "interval" => Self::Interval { is_text: config.string("interval.handling.mode") == "string" },
            _ => return None,
        })
    }

    pub fn ty(self) -> Type {
        match self {
            Self::Date { is_connect } => date_type(is_connect),
            Self::IsoDate => named(Kind::String, "time.IsoDate"),
            Self::Time(unit) => unit.time_type(),
            Self::Timestamp(unit) => unit.timestamp_type(),
            Self::ZonedTime => named(Kind::String, "time.ZonedTime"),
            Self::ZonedTimestamp(_) => named(Kind::String, "time.ZonedTimestamp"),
            Self::Interval { is_text: true } => named(Kind::String, "time.Interval"),
            Self::Interval { is_text: false } => named(Kind::Int64, "time.MicroDuration"),
        }
    }

    /// PostgreSQL's text for this type's zero: the Unix epoch, midnight, or an empty interval.
    pub fn epoch(self) -> &'static str {
        match self {
            Self::Date { .. } | Self::IsoDate => "1970-01-01",
            Self::Time(_) => "00:00:00",
            Self::ZonedTime => "00:00:00+00",
            Self::Timestamp(_) | Self::ZonedTimestamp(_) => "1970-01-01 00:00:00+00",
            Self::Interval { .. } => "PT0S",
        }
    }

    /// Whether the value lacks a zone or the units of an interval, or is text that PostgreSQL would not read back.
    /// Precision that a mode gives up does not count.
    pub fn is_lossy(self, text: &str) -> bool {
        match self {
            Self::ZonedTime => !text.ends_with("+00") || text.starts_with("24"),
            Self::Interval { is_text } => !is_text && !text.starts_with("PT"),
            Self::Time(Unit::Iso) => text.starts_with("24"),
            Self::IsoDate | Self::Timestamp(Unit::Iso) => text.find('-') != Some(4) || text.ends_with("BC"),
            Self::Date { .. } | Self::Time(_) | Self::Timestamp(_) | Self::ZonedTimestamp(_) => false,
        }
    }

    pub fn value(self, text: &str) -> Option<Value> {
        Some(match self {
            Self::Date { is_connect } => {
                let days = finite_or(text, [i32::MIN, i32::MAX], |text| parse_date(text)?.try_into().ok())?;
                if is_connect { Value::Date(days) } else { Value::Int32(days) }
            }
            Self::IsoDate => Value::String(finite_or(text, ISO_INFINITE_DATES.map(String::from), iso_date)?),
            Self::Time(Unit::Connect) => Value::Time((parse_time(text)? % DAY_US / 1000) as i32),
            Self::Time(Unit::Millis) => Value::Int32((parse_time(text)? / 1000) as i32),
            Self::Time(Unit::Micros) => Value::Int64(parse_time(text)?),
            Self::Time(Unit::Nanos) => Value::Int64(parse_time(text)? * 1000),
            Self::Time(Unit::Iso) => Value::String(iso_time(parse_time(text)?)),
            Self::Timestamp(Unit::Connect) => Value::Timestamp(millis(text)?),
            Self::Timestamp(Unit::Millis) => Value::Int64(millis(text)?),
            Self::Timestamp(Unit::Micros) => Value::Int64(finite_or(text, [i64::MIN, i64::MAX], parse_timestamp)?),
            Self::Timestamp(Unit::Nanos) => Value::Int64(finite_or(text, [i64::MIN, i64::MAX], nanos)?),
            Self::Timestamp(Unit::Iso) => {
                Value::String(finite_or(text, ISO_INFINITE_TIMESTAMPS.map(String::from), iso_timestamp)?)
            }
            Self::ZonedTime => Value::String(zoned_time(text)?),
            Self::ZonedTimestamp(_) if text.ends_with("infinity") => Value::String(text.to_owned()),
            Self::ZonedTimestamp(digits) => Value::String(zoned_timestamp(text, digits)?),
            Self::Interval { is_text: true } if text.ends_with("infinity") => Value::String(text.to_owned()),
            Self::Interval { is_text: true } => {
                let [years, months, days, hours, minutes, seconds] = interval(text)?;
                Value::String(format!("P{years}Y{months}M{days}DT{hours}H{minutes}M{seconds}S"))
            }
            Self::Interval { is_text: false } => Value::Int64(finite_or(text, [i64::MIN, i64::MAX], duration)?),
        })
    }
}

fn finite_or<T>(text: &str, [least, greatest]: [T; 2], parse: impl Fn(&str) -> Option<T>) -> Option<T> {
    match text {
        "-infinity" => Some(least),
        "infinity" => Some(greatest),
        _ => parse(text),
    }
}

fn millis(text: &str) -> Option<i64> {
    finite_or(text, [MINUS_INFINITY_MS, INFINITY_MS], |text| Some(parse_timestamp(text)?.div_euclid(1000)))
}

/// `None` outside the years 1677 to 2262.
fn nanos(text: &str) -> Option<i64> {
    parse_timestamp(text)?.checked_mul(1000)
}

fn iso_date(text: &str) -> Option<String> {
    Some(iso::print_date(parse_date(text)?) + "Z")
}

/// The time of day at `micros` after a midnight, without trailing zeros.
fn iso_time(micros: i64) -> String {
    let time = print_time(micros.rem_euclid(DAY_US));
    format!("{}Z", time.trim_end_matches('0').trim_end_matches('.'))
}

fn iso_timestamp(text: &str) -> Option<String> {
    let micros = parse_timestamp(text)?;
    Some(format!("{}T{}", iso::print_date(micros.div_euclid(DAY_US)), iso_time(micros)))
}

fn zoned_time(text: &str) -> Option<String> {
    let (time, zone) = text.split_at(text.find(['+', '-'])?);
    let offset = parse_time(&format!("{}:00:00", zone.trim_start_matches('+')))?;
    Some(iso_time(parse_time(time)? - offset))
}

/// ISO 8601, in which 1 BC is the year 0.
fn zoned_timestamp(text: &str, digits: usize) -> Option<String> {
    let (text, is_bc) = text.strip_suffix(" BC").map_or((text, false), |rest| (rest, true));
    let (year, rest) = text.strip_suffix("+00")?.split_once('-')?;
    let year = i64::from(year.parse::<u32>().ok()?);
    let (day, time) = rest.split_once(' ')?;
    let (time, fraction) = time.split_once('.').unwrap_or((time, ""));

    let (sign, year) = match (is_bc, year) {
        (true, 2..) => ("-", year - 1),
        (true, _) => ("", 0),
        (false, _) => (if year > 9999 { "+" } else { "" }, year),
    };
    let point = if digits == 0 && fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{year:04}-{day}T{time}{point}{fraction:0<digits$}Z"))
}

/// The years, months, days, hours, minutes and seconds.
fn interval(text: &str) -> Option<[&str; 6]> {
    let (date, time) = text.strip_prefix('P').map(|rest| rest.split_once('T').unwrap_or((rest, "")))?;
    let mut parts = ["0"; 6];
    for (mut rest, units, first) in [(date, "YMD", 0), (time, "HMS", 3)] {
        for (index, unit) in units.char_indices() {
            if let Some((count, after)) = rest.split_once(unit) {
                parts[first + index] = count;
                rest = after;
            }
        }
    }
    Some(parts)
}

/// Microseconds, which saturate after 292,000 years.
fn duration(text: &str) -> Option<i64> {
    let [whole @ .., seconds] = interval(text)?;
    let mut micros = (seconds.parse::<f64>().ok()? * 1e6).round() as i64;
    for (count, unit) in whole.into_iter().zip([12 * MONTH_US, MONTH_US, DAY_US, HOUR_US, 60 * SECOND_US]) {
        micros = micros.saturating_add(count.parse::<i64>().ok()?.saturating_mul(unit));
    }
    Some(micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_and_eras_become_iso_8601_in_utc() {
        assert_eq!(zoned_time("23:00:10-01:30").unwrap(), "00:30:10Z");
        assert_eq!(zoned_timestamp("0044-03-15 12:00:00.5+00 BC", 3).unwrap(), "-0043-03-15T12:00:00.500Z");
        assert_eq!(zoned_timestamp("10000-01-01 00:00:00+00", 0).unwrap(), "+10000-01-01T00:00:00Z");
    }

    #[test]
    fn iso_text_that_postgres_cannot_read_back_is_lossy() {
        for (temporal, text, expected, is_lossy) in [
            (Temporal::IsoDate, "2024-02-29", "2024-02-29Z", false),
            (Temporal::IsoDate, "0044-03-15 BC", "-0043-03-15Z", true),
            (Temporal::IsoDate, "-infinity", "-5877611-06-22Z", true),
            (Temporal::Time(Unit::Iso), "10:00:00", "10:00:00Z", false),
            (Temporal::Time(Unit::Iso), "24:00:00", "00:00:00Z", true),
            (Temporal::Timestamp(Unit::Iso), "1969-12-31 23:59:59.5", "1969-12-31T23:59:59.5Z", false),
            (Temporal::Timestamp(Unit::Iso), "10000-01-01 00:00:00", "+10000-01-01T00:00:00Z", true),
        ] {
            assert_eq!(temporal.value(text), Some(Value::String(expected.to_owned())));
            assert_eq!(temporal.is_lossy(text), is_lossy, "{text}");
        }
    }

    #[test]
    fn nanoseconds_do_not_wrap_around() {
        assert_eq!(nanos("1970-01-01 00:00:01.000001"), Some(1_000_001_000));
        assert_eq!(nanos("2263-01-01 00:00:00"), None);
    }

    #[test]
    fn each_part_of_an_interval_has_its_own_sign() {
        assert_eq!(duration("P-1M1DT1M-0.25S"), Some(-MONTH_US + DAY_US + 60 * SECOND_US - 250_000));
        assert_eq!(duration("P178000000Y"), Some(i64::MAX));
    }
}
