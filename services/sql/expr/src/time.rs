//! Dates and times as text: ISO 8601, and the patterns of Java's `DateTimeFormatter`.

use std::fmt;

use highwater_sql_syntax::{Error, Result, Type, fail};
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

use crate::Value;

pub(crate) const DAY_MS: i64 = 86_400_000;
const PATTERN_BYTES_MAX: usize = 256;
/// Each optional section doubles the forms that a text is tried with.
const OPTIONAL_SECTIONS_MAX: usize = 6;

/// A pattern such as `yyyy-MM-dd'T'HH:mm:ssX`, with the time zone of texts that name none.
#[derive(Clone, Debug)]
pub struct TimePattern {
    /// For `strftime`, if the offset is not zero, and if it is.
    formats: [String; 2],
    /// For `strptime`: with and without each optional section, and with each form of an offset. True if that is `Z`.
    alternatives: Vec<(String, bool)>,
    zone: TimeZone,
}

impl TimePattern {
    /// Without a zone it has UTC, so that a result does not depend on the server.
    ///
    /// # Errors
    /// The zone or a letter is unknown.
    pub fn new(pattern: &str, zone: Option<&str>) -> Result<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            fail!("a time pattern has at most {PATTERN_BYTES_MAX} bytes");
        }

        let variants = expand_optional_sections(pattern)?;
        let formats = [translate(&variants[0], None)?, translate(&variants[0], Some("Z"))?];

        // A text may also have the brackets themselves, as the times of a web server's log do.
        let mut alternatives = Vec::new();
        for variant in variants.iter().map(String::as_str).chain([pattern]) {
            for offset in [None, Some("Z"), Some("%z"), Some("%:::z")] {
                let format = translate(variant, offset)?;
                if alternatives.iter().all(|(known, _)| *known != format) {
                    alternatives.push((format, offset == Some("Z")));
                }
            }
        }
        Ok(Self { formats, alternatives, zone: zone.map_or(Ok(TimeZone::UTC), time_zone)? })
    }

    /// The text for milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The year has more than four digits.
    pub fn format(&self, ms: i64) -> Result<String> {
        let time = zoned(ms, self.zone.clone())?;
        BrokenDownTime::from(&time).to_string(&self.formats[usize::from(time.offset().is_zero())]).map_err(Error::new)
    }

    /// The milliseconds since the Unix epoch. What the pattern lacks is taken from 1970-01-01T00:00.
    ///
    /// # Errors
    /// The text does not fit the pattern.
    pub fn parse(&self, text: &str) -> Result<i64> {
        let read = |(format, is_zulu): &(String, bool)| Some((BrokenDownTime::parse(format, text).ok()?, *is_zulu));
        let resolve = |(time, is_zulu): (BrokenDownTime, bool)| {
            let partial = || Date::new(time.year().unwrap_or(1970), time.month().unwrap_or(1), time.day().unwrap_or(1));
            let day = time.to_date().or_else(|_| partial()).ok()?;
            let zone = match (time.offset(), time.iana_time_zone()) {
                (Some(offset), _) => TimeZone::fixed(offset),
                (None, Some(name)) => time_zone(name).ok()?,
                (None, None) => {
                    if is_zulu {
                        TimeZone::UTC
                    } else {
                        self.zone.clone()
                    }
                }
            };
            let (minute, second) = (time.minute().unwrap_or(0), time.second().unwrap_or(0));
            let clock = time.to_time().or_else(|_| Time::new(0, minute, second, time.subsec_nanosecond().unwrap_or(0)));
            zone.to_timestamp(day.to_datetime(clock.ok()?)).ok()
        };
        let instant = self.alternatives.iter().find_map(read).and_then(resolve);
        instant
            .map(Timestamp::as_millisecond)
            .ok_or_else(|| Error::new(format_args!("'{text:.60}' does not fit the time pattern")))
    }
}

/// The patterns with and without each section in square brackets. The first has all sections.
fn expand_optional_sections(pattern: &str) -> Result<Vec<String>> {
    let mut variants = vec![String::new()];
    // For each open section, the variants that leave it out.
    let mut without = Vec::new();
    let mut sections = 0;
    let mut is_quoted = false;

    for character in pattern.chars() {
        is_quoted ^= character == '\'';
        if character == '[' && !is_quoted {
            sections += 1;
            if sections > OPTIONAL_SECTIONS_MAX {
                fail!("a time pattern has at most {OPTIONAL_SECTIONS_MAX} optional sections");
            }
            without.push(variants.clone());
        } else if character == ']'
            && !is_quoted
            && let Some(shorter) = without.pop()
        {
            variants.extend(shorter);
        } else {
            for variant in &mut variants {
                variant.push(character);
            }
        }
    }

    variants.extend(without.into_iter().flatten());
    Ok(variants)
}

/// `offset` stands for the letter `X`.
fn translate(pattern: &str, offset: Option<&str>) -> Result<String> {
    let mut format = String::new();
    for (index, part) in pattern.replace("''", "\0").split('\'').enumerate() {
        let letters: Vec<_> = part.chars().collect();
        for run in letters.chunk_by(|a, b| a == b) {
            match (run[0], run.len()) {
                ('\0', count) => format += &"'".repeat(count),
                ('%', count) => format += &"%%".repeat(count),
                (literal, _) if index % 2 == 1 || !literal.is_ascii_alphabetic() => format.extend(run),
                ('X', _) if let Some(offset) = offset => format += offset,
                ('S', count @ ..=9) => format += &format!("%{count}f"),
                (letter, count) if let Some(directive) = directive(letter, count) => format += directive,
                _ => fail!("the time pattern has the unsupported field {}", String::from_iter(run)),
            }
        }
    }
    Ok(format)
}

fn directive(letter: char, count: usize) -> Option<&'static str> {
    let by_count: &[_] = match letter {
        'y' | 'u' | 'Y' => &["%Y", "%y", "%Y"],
        'M' | 'L' => &["%-m", "%m", "%b", "%B"],
        'd' => &["%-d", "%d"],
        'D' => &["%-j", "%02j", "%j"],
        'E' => &["%a", "%a", "%a", "%A"],
        'a' => &["%p"],
        'H' => &["%-H", "%H"],
        'h' => &["%-I", "%I"],
        'm' => &["%-M", "%M"],
        's' => &["%-S", "%S"],
        'w' => &["%-V", "%V"],
        'Q' => &["%q"],
        'X' | 'x' => &["%:::z", "%z", "%:z"],
        'Z' => &["%z", "%z", "%z", "GMT%:z", "%:z"],
        'z' => &["%Z"],
        'V' => &["%Q"],
        _ => return None,
    };
    by_count.get(count - 1).or(by_count.last()).copied()
}

/// By its IANA name, or an offset such as `+02:00` or `GMT+2`.
pub(crate) fn time_zone(name: &str) -> Result<TimeZone> {
    let offset = name.trim_start_matches("GMT").trim_start_matches("UTC");
    let padded = if offset.len() == 2 && offset.is_ascii() {
        format!("{}0{}", &offset[..1], &offset[1..])
    } else {
        offset.to_owned()
    };
    let fixed = || Pieces::parse(&format!("1970-01-01T00{padded}")).ok()?.to_numeric_offset().map(TimeZone::fixed);
    TimeZone::get(name)
        .ok()
        .or_else(fixed)
        .ok_or_else(|| Error::new(format_args!("there is no time zone '{name:.60}'")))
}

pub(crate) fn zoned(ms: i64, zone: TimeZone) -> Result<ZonedDateTime> {
    Timestamp::from_millisecond(ms)
        .map(|it| it.to_zoned_datetime(zone))
        .map_err(|_| Error::new("the time is out of range"))
}

/// The milliseconds of a date, a time or a timestamp.
pub(crate) fn milliseconds(value: &Value) -> Option<i64> {
    crate::value::integer(value).map(|number| if matches!(value, Value::Date(_)) { number * DAY_MS } else { number })
}

/// The date, time or timestamp at some milliseconds.
pub(crate) fn at(ms: i64, ty: &Type) -> Result<Value> {
    Ok(match ty {
        Type::Date => {
            Value::Date(ms.div_euclid(DAY_MS).try_into().map_err(|_| Error::new("the date is out of range"))?)
        }
        Type::Time => Value::Time(ms.rem_euclid(DAY_MS) as i32),
        Type::Timestamp => Value::Timestamp(ms),
        _ => Value::Int64(ms),
    })
}

/// Reads ISO 8601, also with a space for the `T`, or only a year or a month.
pub(crate) fn parse_iso(text: &str, ty: &Type) -> Option<Value> {
    let text = match text.len() {
        _ if *ty == Type::Time => format!("1970-01-01T{text}"),
        4 => format!("{text}-01-01"),
        7 => format!("{text}-01"),
        _ => text.to_owned(),
    };
    let pieces = Pieces::parse(&text).ok()?;
    let local = DateTime::from_parts(pieces.date(), pieces.time().unwrap_or_default());
    let offset = pieces.to_numeric_offset().filter(|_| *ty == Type::Timestamp).unwrap_or(Offset::UTC);
    let ms = local.duration_since(DateTime::constant(1970, 1, 1, 0, 0, 0, 0)).as_nanos().div_euclid(1_000_000) as i64;
    at(ms - i64::from(offset.seconds()) * 1000, ty).ok()
}

/// A value beyond the year 9999 is printed as its number.
pub(crate) fn print(value: &Value, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let ms = milliseconds(value).unwrap_or(0);
    let format = match value {
        Value::Date(_) => "%Y-%m-%d",
        Value::Time(_) if ms % 1000 == 0 => "%H:%M:%S",
        Value::Time(_) => "%H:%M:%S%.3f",
        _ => "%Y-%m-%dT%H:%M:%S%.3f",
    };
    match DateTime::constant(1970, 1, 1, 0, 0, 0, 0).checked_add(jiff::SignedDuration::from_millis(ms)) {
        Ok(time) => write!(f, "{}", time.strftime(format)),
        Err(_) => write!(f, "{}", crate::value::integer(value).unwrap_or(0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn optional_sections_are_printed_and_may_be_missing() {
        let pattern = TimePattern::new("'['HH:mm[:ss[.SSS]][XXX]", None).unwrap();
        assert_eq!(pattern.format(61_005).unwrap(), "[00:01:01.005Z");
        for (text, ms) in [("[00:01", 60_000), ("[00:01:01.005Z", 61_005), ("[01:00:02+01:00", 2000)] {
            assert_eq!(pattern.parse(text), Ok(ms), "{text}");
        }
    }
}
