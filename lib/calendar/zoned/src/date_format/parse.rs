//! Reads dates as a lenient `SimpleDateFormat` does: a 13th month carries over, and text after the date is ignored.
//!
//! Deliberately absent: dates that are given by the week of a month or of a calendar year, and most names of time zones.

use highwater_calendar::iso::two_digits;
use highwater_calendar::java::read_number;
use highwater_calendar::{Calendar, DAY_MS, Date, MONTHS, WEEKDAYS, weekday};
use jiff::Timestamp;
use jiff::tz::Offset;

use super::{DateFormat, OFFSET_SEPARATORS, Part, nearest_instant};

/// How many years before now the century starts that a year of two digits is in.
const CENTURY_START_YEARS: i64 = 80;
/// Names of time zones, with their offsets in hours.
const ZONES: [(&str, i64); 12] = [
    ("UTC", 0),
    ("Coordinated Universal Time", 0),
    ("CET", 1),
    ("CEST", 2),
    ("EST", -5),
    ("EDT", -4),
    ("CST", -6),
    ("CDT", -5),
    ("MST", -7),
    ("MDT", -6),
    ("PST", -8),
    ("PDT", -7),
];

/// Why a text cannot be read with a pattern.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text lacks a field or a literal of the pattern.
    #[error("the text does not fit the date pattern")]
    Mismatch,
    /// The fields do not give an instant.
    #[error("the date is out of range, or is given by a week's number")]
    Unresolvable,
}

/// The fields read from a text. Each number fits 32 bits, so no sum of days overflows.
#[derive(Default)]
struct Fields {
    is_before_christ: bool,
    year: Option<i64>,
    has_short_year: bool,
    has_week_year: bool,
    month: Option<i64>,
    day: Option<i64>,
    week: Option<i64>,
    weekday: Option<i64>,
    hour_of_day: Option<i64>,
    hour_of_half: i64,
    half_of_day: i64,
    minute: i64,
    second: i64,
    millisecond: i64,
    offset_minutes: Option<i64>,
}

impl DateFormat {
    /// The milliseconds since the Unix epoch that `text` starts with. The letters have `SimpleDateFormat`'s meaning.
    pub fn parse(&self, text: &str) -> Result<i64, ParseError> {
        let fields = self.read(text).ok_or(ParseError::Mismatch)?;
        self.resolve(&fields).ok_or(ParseError::Unresolvable)
    }

    fn read(&self, mut text: &str) -> Option<Fields> {
        let mut fields = Fields::default();
        for (index, part) in self.parts.iter().enumerate() {
            text = match *part {
                Part::Literal(ref literal) => text.strip_prefix(literal)?,
                Part::Field(letter, count) if is_number(part) => {
                    // Only a number that abuts the next one has a fixed width.
                    let is_abutting = self.parts.get(index + 1).is_some_and(is_number);
                    let digits = (if is_abutting { text.get(..count)? } else { text }).trim_start_matches([' ', '\t']);
                    let (number, rest) = read_number(digits)?;
                    let length = digits.len() - rest.len();

                    let is_short = count <= 2 && length == 2 && number >= 0;
                    fields.set_number(letter, number, is_short)?;
                    &text.trim_start_matches([' ', '\t'])[length..]
                }
                Part::Field(letter @ ('z' | 'Z' | 'X'), count) => {
                    fields.read_zone(letter, count, text.trim_start_matches([' ', '\t']))?
                }
                Part::Field(letter, _) => fields.read_name(letter, text)?,
            };
        }
        (!self.parts.is_empty()).then_some(fields)
    }

    fn resolve(&self, fields: &Fields) -> Option<i64> {
        let year = fields.year.unwrap_or(1970);
        if !fields.has_short_year {
            return self.resolve_in(if fields.is_before_christ { 1 - year } else { year }, fields);
        }

        // A year of two digits is within the century that begins at `start_ms`.
        let now_ms = Timestamp::now().as_millisecond();
        let today = Calendar::Hybrid.date(now_ms.div_euclid(DAY_MS));
        let first_year = today.year - CENTURY_START_YEARS;
        let start_ms = Calendar::Hybrid.lenient_days(Date { year: first_year, ..today }) * DAY_MS + now_ms % DAY_MS;

        let year = first_year + (year - first_year).rem_euclid(100);
        let epoch_ms = self.resolve_in(year, fields)?;
        if year == first_year && epoch_ms < start_ms { self.resolve_in(year + 100, fields) } else { Some(epoch_ms) }
    }

    fn resolve_in(&self, year: i64, fields: &Fields) -> Option<i64> {
        let hour = fields.hour_of_day.unwrap_or(fields.hour_of_half + 12 * fields.half_of_day);
        let time_ms = ((hour * 60 + fields.minute) * 60 + fields.second) * 1000 + fields.millisecond;
        let local_ms = fields.day_in(year)?.checked_mul(DAY_MS)?.checked_add(time_ms)?;

        let offset_s = match fields.offset_minutes {
            Some(minutes) => minutes * 60,
            None => self.zone_offset_s(local_ms),
        };
        local_ms.checked_sub(offset_s * 1000)
    }

    /// The zone's offset at a local time. Where a clock change makes that ambiguous, the later instant counts.
    fn zone_offset_s(&self, local_ms: i64) -> i64 {
        let as_utc = nearest_instant(local_ms);
        let local = Offset::UTC.to_datetime(as_utc);
        let instant = self.zone.to_ambiguous_timestamp(local).later().unwrap_or(as_utc);
        as_utc.as_second() - instant.as_second()
    }
}

impl Fields {
    fn set_number(&mut self, letter: char, number: i64, is_short: bool) -> Option<()> {
        match letter {
            'y' | 'Y' => {
                self.year = Some(number);
                self.has_short_year = is_short;
                self.has_week_year = letter == 'Y';
            }
            'M' | 'L' => self.month = Some(number),
            'd' => self.day = Some(number),
            'D' => {
                self.month = Some(1);
                self.day = Some(number);
            }
            'w' => self.week = Some(number),
            'u' => self.weekday = Some(number % 7),
            'H' => self.hour_of_day = Some(number),
            'k' => self.hour_of_day = Some(if number == 24 { 0 } else { number }),
            'K' => self.hour_of_half = number,
            'h' => self.hour_of_half = if number == 12 { 0 } else { number },
            'm' => self.minute = number,
            's' => self.second = number,
            'S' => self.millisecond = number,
            _ => return None,
        }
        Some(())
    }

    fn read_name<'a>(&mut self, letter: char, text: &'a str) -> Option<&'a str> {
        let names: &[&str] = match letter {
            'G' => &["AD", "BC"],
            'a' => &["AM", "PM"],
            'E' => &WEEKDAYS,
            _ => &MONTHS,
        };
        let (index, rest) = (0..).zip(names).find_map(|(index, name)| {
            let rest = strip_name(text, name).or_else(|| strip_name(text, name.get(..3)?))?;
            Some((index, rest))
        })?;

        match letter {
            'G' => self.is_before_christ = index == 1,
            'a' => self.half_of_day = index,
            'E' => self.weekday = Some(index),
            _ => self.month = Some(index + 1),
        }
        Some(rest)
    }

    fn read_zone<'a>(&mut self, letter: char, count: usize, text: &'a str) -> Option<&'a str> {
        let (minutes, rest) = match (letter, strip_name(text, "GMT")) {
            ('X', _) if text.starts_with('Z') => (0, &text[1..]),
            ('X', _) => read_offset(text, OFFSET_SEPARATORS[count - 1])?,
            (_, Some(rest)) if rest.starts_with(['+', '-']) => read_offset(rest, Some(":"))?,
            (_, Some(rest)) => (0, rest),
            _ if text.starts_with(['+', '-']) => read_offset(text, Some(""))?,
            _ => ZONES.iter().find_map(|(name, hours)| Some((hours * 60, strip_name(text, name)?)))?,
        };
        self.offset_minutes = Some(minutes);
        Some(rest)
    }

    /// The day, in days since the Unix epoch.
    fn day_in(&self, year: i64) -> Option<i64> {
        // This is why `YYYY-MM-dd` ignores the month and the day.
        if self.has_week_year {
            let new_year = Calendar::Hybrid.lenient_days(Date { year, month: 1, day: 1 });
            return Some(new_year - weekday(new_year) + 7 * (self.week.unwrap_or(1) - 1) + self.weekday.unwrap_or(0));
        }

        let date = Date { year, month: self.month.unwrap_or(1), day: self.day.unwrap_or(1) };
        let day = Calendar::Hybrid.lenient_days(date);
        match (self.day, self.week, self.weekday) {
            (_, Some(_), _) => None,
            (None, None, Some(wanted)) => Some(day + (wanted - weekday(day)).rem_euclid(7)),
            _ => Some(day),
        }
    }
}

fn is_number(part: &Part) -> bool {
    match part {
        Part::Field('M' | 'L', count) => *count <= 2,
        Part::Field(letter, _) => !"GEazZX".contains(*letter),
        Part::Literal(_) => false,
    }
}

/// Reads a sign and hours, and minutes if there is a separator for them.
fn read_offset<'a>(text: &'a str, separator: Option<&str>) -> Option<(i64, &'a str)> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let (hours, rest) = read_two_digits(text.strip_prefix(['+', '-'])?, 24)?;
    let (minutes, rest) = match separator {
        Some(separator) => read_two_digits(rest.strip_prefix(separator)?, 60)?,
        None => (0, rest),
    };
    Some((sign * (hours * 60 + minutes), rest))
}

fn read_two_digits(text: &str, end: i64) -> Option<(i64, &str)> {
    let (digits, rest) = text.split_at_checked(2)?;
    Some((two_digits(digits, end)?, rest))
}

fn strip_name<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split_at_checked(name.len()).filter(|(start, _)| start.eq_ignore_ascii_case(name)).map(|(_, rest)| rest)
}
