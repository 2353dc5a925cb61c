//! The date patterns of `SimpleDateFormat` and Joda-Time, such as `yyyy-MM-dd'T'HH:mm:ss.SSSXXX`.
//!
//! * Names are English, and `SimpleDateFormat`'s weeks are those of the United States, whatever the machine's locale.
//! * Every 64-bit number of milliseconds can be formatted.
//!
//! Sources: the documentation of `java.text.SimpleDateFormat` and of Joda-Time's `DateTimeFormat`.

mod parse;

use std::fmt::Write;

use highwater_calendar::{Calendar, DAY_MS, Date, MONTHS, WEEKDAYS, weekday, year_of_era};
use jiff::Timestamp;
use jiff::tz::TimeZone;

pub use self::parse::ParseError;

/// The longest pattern.
const PATTERN_BYTES_MAX: usize = 1024;
/// What precedes the minutes of an offset in `X`, which has none, in `XX` and in `XXX`.
const OFFSET_SEPARATORS: [Option<&str>; 3] = [None, Some(""), Some(":")];

/// A compiled pattern with its time zone.
#[derive(Clone, Debug)]
pub struct DateFormat {
    parts: Vec<Part>,
    dialect: Dialect,
    zone: TimeZone,
}

/// The library whose meaning the letters of a pattern have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// `SimpleDateFormat`: `Y` is the year of the week, `S` counts milliseconds, and dates before October 1582 are Julian.
    Java,
    /// Joda-Time: `Y` is the calendar year, `x` the year of the ISO week, and `S` a fraction of a second.
    Joda,
}

/// Why a pattern does not compile.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern exceeds the maximum length.
    #[error("the date pattern is longer than {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    /// Letters outside quotes have no meaning in the dialect.
    #[error("the date pattern \"{pattern}\" has the unknown field {field}; text needs quotes")]
    UnknownField {
        /// The whole pattern.
        pattern: String,
        /// The letters.
        field: String,
    },
    /// The pattern ends within quotes, which only Joda-Time allows.
    #[error("the date pattern \"{0}\" has a quote that is not closed")]
    UnclosedQuote(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(String),
    /// A letter, and how often it is repeated.
    Field(char, usize),
}

/// An instant in a time zone.
struct Local {
    instant: Timestamp,
    offset_s: i32,
    /// The local date, in days since the Unix epoch.
    days: i64,
    date: Date,
    time_ms: i64,
}

struct Week {
    /// Around New Year, this may differ from the year of a day in the week.
    year: i64,
    /// From 1.
    number: i64,
}

impl DateFormat {
    /// Compiles a pattern for UTC.
    pub fn new(pattern: &str, dialect: Dialect) -> Result<Self, PatternError> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooLong);
        }
        Ok(Self { parts: compile(pattern, dialect)?, dialect, zone: TimeZone::UTC })
    }

    /// The same pattern for another time zone.
    #[must_use]
    pub fn in_zone(self, zone: TimeZone) -> Self {
        Self { zone, ..self }
    }

    /// The text for milliseconds since the Unix epoch.
    pub fn format(&self, epoch_ms: i64) -> String {
        let instant = nearest_instant(epoch_ms);
        let offset_s = self.zone.to_offset(instant).seconds();
        let local_ms = epoch_ms.saturating_add(i64::from(offset_s) * 1000);
        let days = local_ms.div_euclid(DAY_MS);
        let date = self.dialect.calendar().date(days);
        let local = Local { instant, offset_s, days, date, time_ms: local_ms.rem_euclid(DAY_MS) };

        let mut text = String::new();
        for part in &self.parts {
            match part {
                Part::Literal(literal) => text.push_str(literal),
                Part::Field(letter, count) => self.write_field(&mut text, *letter, *count, &local),
            }
        }
        text
    }

    fn write_field(&self, text: &mut String, letter: char, count: usize, local: &Local) {
        let name = |name: &'static str| if count < 4 { &name[..3] } else { name };
        match (letter, self.dialect) {
            ('G', _) => text.push_str(if local.date.year > 0 { "AD" } else { "BC" }),
            ('M' | 'L', _) if count > 2 => text.push_str(name(MONTHS[local.date.month as usize - 1])),
            ('E', _) => text.push_str(name(WEEKDAYS[weekday(local.days) as usize])),
            ('a', _) => text.push_str(if local.time_ms < DAY_MS / 2 { "AM" } else { "PM" }),
            ('S', Dialect::Joda) => {
                let digits = format!("{:03}", local.time_ms % 1000);
                text.extend(digits.chars().chain(std::iter::repeat('0')).take(count));
            }
            ('z', _) if count > 3 && self.zone == TimeZone::UTC => text.push_str("Coordinated Universal Time"),
            ('z', _) => text.push_str(self.zone.to_offset_info(local.instant).abbreviation()),
            ('X', _) if local.offset_s == 0 => text.push('Z'),
            ('X', _) => write_offset(text, local.offset_s, OFFSET_SEPARATORS[count - 1]),
            ('Z', Dialect::Joda) if count > 2 => text.push_str(self.zone.iana_name().unwrap_or("UTC")),
            ('Z', Dialect::Joda) if count == 2 => write_offset(text, local.offset_s, Some(":")),
            ('Z', _) => write_offset(text, local.offset_s, Some("")),
            ('y' | 'Y' | 'x', _) if count == 2 => {
                let year = self.number(letter, local);
                text.push_str(if year < 0 { "-" } else { "" });
                write_number(text, year.abs() % 100, 2);
            }
            _ => write_number(text, self.number(letter, local), count),
        }
    }

    /// The value of a numeric field.
    fn number(&self, letter: char, local: &Local) -> i64 {
        let Local { days, date, time_ms, .. } = *local;
        let hour = time_ms / 3_600_000;
        match (letter, self.dialect) {
            ('y', Dialect::Java) | ('Y', Dialect::Joda) => year_of_era(date.year),
            ('y', Dialect::Joda) => date.year,
            ('Y', Dialect::Java) | ('x', _) => self.dialect.week(days).year,
            ('C', _) => year_of_era(date.year) / 100,
            ('w', _) => self.dialect.week(days).number,
            ('W', _) => {
                let weekday_of_first = weekday(days - date.day + 1);
                (weekday_of_first + date.day - 1) / 7 + 1
            }
            ('F', _) => (date.day - 1) / 7 + 1,
            ('M' | 'L', _) => date.month,
            ('D', _) => self.dialect.calendar().day_of_year(days),
            ('d', _) => date.day,
            ('u' | 'e', _) => (weekday(days) + 6) % 7 + 1,
            ('H', _) => hour,
            ('k', _) => (hour + 23) % 24 + 1,
            ('K', _) => hour % 12,
            ('h', _) => (hour + 11) % 12 + 1,
            ('m', _) => time_ms / 60_000 % 60,
            ('s', _) => time_ms / 1000 % 60,
            ('S', _) => time_ms % 1000,
            _ => unreachable!("`compile` admits no other letter that stands for a number"),
        }
    }
}

impl Dialect {
    fn calendar(self) -> Calendar {
        match self {
            Self::Java => Calendar::Hybrid,
            Self::Joda => Calendar::Gregorian,
        }
    }

    /// The week of the day that is `days` after the Unix epoch.
    fn week(self, days: i64) -> Week {
        // A week belongs to the year of its Saturday in the United States, and of its Thursday in ISO 8601.
        let deciding_day = match self {
            Self::Java => days + 6 - weekday(days),
            Self::Joda => days + 3 - (weekday(days) + 6) % 7,
        };

        let calendar = self.calendar();
        Week { year: calendar.date(deciding_day).year, number: (calendar.day_of_year(deciding_day) - 1) / 7 + 1 }
    }
}

fn compile(pattern: &str, dialect: Dialect) -> Result<Vec<Part>, PatternError> {
    let letters = match dialect {
        Dialect::Java => "GyYMLwWDdFEuaHkKhmsSzZX",
        Dialect::Joda => "GCYxweEyDMdaKhHkmsSzZ",
    };

    let mut parts = Vec::new();
    let mut is_quoted = false;
    let mut rest = pattern.chars().peekable();
    while let Some(next) = rest.next() {
        // Two quotes stand for a literal one.
        if next == '\'' && rest.next_if_eq(&'\'').is_none() {
            is_quoted = !is_quoted;
        } else if is_quoted || !next.is_ascii_alphabetic() {
            match parts.last_mut() {
                Some(Part::Literal(literal)) => literal.push(next),
                _ => parts.push(Part::Literal(next.into())),
            }
        } else {
            let count = 1 + std::iter::from_fn(|| rest.next_if_eq(&next)).count();
            if !letters.contains(next) || (next == 'X' && count > 3) {
                let field = next.to_string().repeat(count);
                return Err(PatternError::UnknownField { pattern: pattern.to_owned(), field });
            }
            parts.push(Part::Field(next, count));
        }
    }

    if is_quoted && dialect == Dialect::Java {
        return Err(PatternError::UnclosedQuote(pattern.to_owned()));
    }
    Ok(parts)
}

/// Time zones have rules for the years -9999 to 9999 only.
fn nearest_instant(epoch_ms: i64) -> Timestamp {
    Timestamp::from_millisecond(epoch_ms).unwrap_or(if epoch_ms < 0 { Timestamp::MIN } else { Timestamp::MAX })
}

fn write_number(text: &mut String, number: i64, width: usize) {
    let sign = if number < 0 { "-" } else { "" };
    write!(text, "{sign}{:0width$}", number.unsigned_abs()).expect("a string takes any text");
}

/// Writes the hours, and the minutes if there is a separator for them.
fn write_offset(text: &mut String, offset_s: i32, separator: Option<&str>) {
    let minutes = i64::from(offset_s.abs() / 60);
    text.push(if offset_s < 0 { '-' } else { '+' });
    write_number(text, minutes / 60, 2);
    if let Some(separator) = separator {
        text.push_str(separator);
        write_number(text, minutes % 60, 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time_zone;

    /// Monday, 2024-12-30T23:04:05.067Z, in the first week of 2025.
    const INSTANT: i64 = 1_735_599_845_067;

    fn java(pattern: &str) -> DateFormat {
        DateFormat::new(pattern, Dialect::Java).unwrap()
    }

    #[test]
    fn the_dialects_differ_in_the_year_and_the_fraction() {
        let format = |dialect| DateFormat::new("YYYY-MM-dd ww S", dialect).unwrap().format(INSTANT);
        assert_eq!([format(Dialect::Java), format(Dialect::Joda)], ["2025-12-30 01 67", "2024-12-30 01 0"]);
    }

    #[test]
    fn a_path_is_formatted_in_its_time_zone() {
        let format = DateFormat::new("'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH ZZ", Dialect::Joda).unwrap();
        let format = format.in_zone(time_zone("Asia/Kolkata").unwrap());
        assert_eq!(format.format(INSTANT), "year=2024/month=12/day=31/hour=04 +05:30");
        assert!(time_zone("Mars/Olympus").is_err());
    }

    #[test]
    fn names_quotes_and_extreme_instants_are_javas() {
        assert_eq!(
            java("EEE, d MMMM yy h 'o''clock' a z X").format(INSTANT),
            "Mon, 30 December 24 11 o'clock PM UTC Z"
        );
        assert_eq!(java("G yyyy-MM-dd").format(i64::MAX), "AD 292278994-08-17");
        assert_eq!(java("G yyyy-MM-dd").format(i64::MIN), "BC 292269055-12-02");
        assert_eq!(java("yyyy-MM-dd").format(-12_219_292_800_001), "1582-10-04");
    }

    #[test]
    fn parsing_is_lenient_as_in_java() {
        let parse = |pattern, text| java(pattern).parse(text).ok();
        assert_eq!(parse("yyyy-MM-dd'T'HH:mm:ss.SSSXXX", "2024-12-31T01:04:05.067+02:00"), Some(INSTANT));
        assert_eq!(parse("yyyyMMdd", "19691301 and more"), Some(0));
        assert_eq!([parse("yyyy-MM-dd", "1970/01/01"), parse("yyyyMM", "19"), parse("HH", "")], [None; 3]);
    }

    #[test]
    fn a_bad_pattern_is_refused() {
        for pattern in ["yyyy-MM-ddTHH", "'open", "XXXX"] {
            assert!(DateFormat::new(pattern, Dialect::Java).is_err(), "{pattern}");
        }
    }
}
