//! `to_date` and `to_timestamp` with a template.
//!
//! As in PostgreSQL, space around a field is skipped, any separator matches any other, and the text may end before or
//! after the template does.

use highwater_calendar::{MONTHS, WEEKDAYS};

use super::calendar::{DAY_US, HOUR_US, MINUTE_US, SECOND_US, out_of_range, start_of};
use super::date_template::{self, Field, Item, unsupported};
use super::row::Row;
use super::value::Value;
use super::{Definition, strict};
use crate::{Error, Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("to_date(text, text) date", |row| Ok(read(row)?.local()?.div_euclid(DAY_US).into())),
    strict("to_timestamp(text, text) timestamptz", to_timestamp),
];

/// The patterns that are not read as digits.
const WORD_PATTERNS: &[&str] = &["MONTH", "MON", "DAY", "DY", "AM", "PM", "A.M.", "P.M.", "TZH"];

#[derive(Default)]
struct Fields {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    weekday: Option<i64>,
    hour: Option<i64>,
    /// 0 for AM and 1 for PM.
    half_of_day: Option<i64>,
    has_twelve_hours: bool,
    minute: Option<i64>,
    second: Option<i64>,
    micros: Option<i64>,
    offset_hours: Option<i64>,
    offset_minutes: Option<i64>,
    is_west: bool,
}

struct Input<'a> {
    rest: &'a str,
    /// The spaces that were skipped since the last field, less the separators of the template.
    spare_spaces: isize,
    /// The last separator was a minus, and there were more separators in the text than in the template.
    is_after_minus: bool,
}

impl Fields {
    /// Reads a field. A number has a fixed width only if another one follows it directly.
    fn read(&mut self, input: &mut Input<'_>, pattern: &str, is_fixed: bool) -> Result<()> {
        self.has_twelve_hours |= matches!(pattern, "HH" | "HH12" | "AM" | "PM" | "A.M." | "P.M.");
        if pattern == "TZH" {
            self.is_west = input.word(&["+", "-"]).map_or(input.is_after_minus, |sign| sign == 1);
        }

        let mut digits = |width: usize| input.digits(is_fixed.then_some(width));
        let (slot, value) = match pattern {
            "YYYY" => (&mut self.year, digits(4).and_then(number)),
            "YY" => (&mut self.year, digits(2).and_then(short_year)),
            "MM" => (&mut self.month, digits(2).and_then(number)),
            "DD" => (&mut self.day, digits(2).and_then(number)),
            "DDD" => (&mut self.day_of_year, digits(3).and_then(number)),
            "HH24" | "HH12" | "HH" => (&mut self.hour, digits(2).and_then(number)),
            "MI" => (&mut self.minute, digits(2).and_then(number)),
            "SS" => (&mut self.second, digits(2).and_then(number)),
            "MS" | "FF3" => (&mut self.micros, digits(3).and_then(|digits| fraction(digits, 3))),
            "US" | "FF6" => (&mut self.micros, digits(6).and_then(|digits| fraction(digits, 6))),
            "TZH" => (&mut self.offset_hours, digits(2).and_then(number)),
            "TZM" => (&mut self.offset_minutes, digits(2).and_then(number)),
            "MONTH" => (&mut self.month, input.word(&MONTHS).map(|index| index + 1)),
            "MON" => (&mut self.month, input.word(&MONTHS.map(|name| &name[..3])).map(|index| index + 1)),
            "DAY" => (&mut self.weekday, input.word(&WEEKDAYS)),
            "DY" => (&mut self.weekday, input.word(&WEEKDAYS.map(|name| &name[..3]))),
            "AM" | "PM" => (&mut self.half_of_day, input.word(&["AM", "PM"])),
            "A.M." | "P.M." => (&mut self.half_of_day, input.word(&["A.M.", "P.M."])),
            _ => return Err(unsupported(pattern)),
        };

        let value = value.filter(|value| slot.is_none_or(|earlier| earlier == *value));
        *slot = Some(value.ok_or_else(|| invalid(pattern))?);
        Ok(())
    }

    fn local(&self) -> Result<i64> {
        let hour = match self.hour {
            Some(hour @ 1..=12) if self.has_twelve_hours => hour % 12 + 12 * self.half_of_day.unwrap_or(0),
            _ if self.has_twelve_hours => return Err(invalid("HH12")),
            hour => below(hour, 24)?,
        };
        let time = hour * HOUR_US + below(self.minute, 60)? * MINUTE_US + below(self.second, 60)? * SECOND_US;
        Ok(self.midnight()? + time + self.micros.unwrap_or(0))
    }

    fn midnight(&self) -> Result<i64> {
        let year = self.year.unwrap_or(0);
        let Some(day_of_year) = self.day_of_year else {
            return start_of(year, self.month.unwrap_or(1).max(1), self.day.unwrap_or(1).max(1));
        };
        if self.year.is_none() || self.month.or(self.day).is_some() {
            return Err(unsupported("DDD"));
        }

        let first = start_of(year, 1, 1)?;
        let days = (start_of(year + 1, 1, 1)? - first) / DAY_US;
        Ok(first + below(Some(day_of_year.max(1) - 1), days)? * DAY_US)
    }
}

impl<'a> Input<'a> {
    fn skip_spaces(&mut self) {
        let trimmed = self.rest.trim_ascii_start();
        self.spare_spaces += (self.rest.len() - trimmed.len()) as isize;
        self.rest = trimmed;
    }

    fn literal(&mut self, expected: char) {
        let is_separator = |character: char| character.is_ascii_punctuation() || character.is_ascii_whitespace();
        let skips = if is_separator(expected) { self.rest.starts_with(is_separator) } else { self.spare_spaces <= 0 };
        self.is_after_minus = skips && self.spare_spaces > 0 && self.rest.starts_with('-');
        if skips {
            self.skip(1);
        } else {
            self.spare_spaces -= 1;
        }
    }

    fn skip(&mut self, characters: usize) {
        self.rest = self.rest.char_indices().nth(characters).map_or("", |(offset, _)| &self.rest[offset..]);
    }

    fn digits(&mut self, width: Option<usize>) -> Option<&'a str> {
        let available = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        let length = Some(width.unwrap_or(available)).filter(|length| (1..=available).contains(length))?;
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        Some(digits)
    }

    /// The index of the word that follows, in any case.
    fn word(&mut self, words: &[&str]) -> Option<i64> {
        let follows = |word: &&str| self.rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
        let index = words.iter().position(follows)?;
        self.skip(words[index].len());
        Some(index as i64)
    }
}

fn to_timestamp<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let fields = read(row)?;
    if fields.offset_hours.or(fields.offset_minutes).is_none() {
        return Ok(row.zone().instant(fields.local()?)?.into());
    }

    let offset = below(fields.offset_hours, 16)? * HOUR_US + below(fields.offset_minutes, 60)? * MINUTE_US;
    Ok((fields.local()? + if fields.is_west { offset } else { -offset }).into())
}

fn read(row: &Row<'_>) -> Result<Fields> {
    let items = date_template::parse(row.text(1))?;
    let mut input = Input { rest: row.text(0), spare_spaces: 0, is_after_minus: false };
    let mut fields = Fields::default();

    input.skip_spaces();
    for (index, item) in items.iter().enumerate() {
        match item {
            _ if input.rest.is_empty() => break,
            Item::Literal(expected) => input.literal(*expected),
            Item::Field(field) => {
                input.skip_spaces();
                fields.read(&mut input, field.pattern, has_fixed_width(field, items.get(index + 1)))?;
                input.skip(field.ordinal.map_or(0, |_| "th".len()));
                input.spare_spaces = 0;
                input.is_after_minus = false;
                input.skip_spaces();
            }
        }
    }
    Ok(fields)
}

fn has_fixed_width(field: &Field, next: Option<&Item>) -> bool {
    let digit_follows = next.is_some_and(|next| match next {
        Item::Literal(character) => character.is_ascii_digit(),
        Item::Field(next) => !WORD_PATTERNS.contains(&next.pattern),
    });
    digit_follows && field.is_padded && field.ordinal.is_none()
}

fn number(digits: &str) -> Option<i64> {
    digits.parse::<i32>().ok().map(i64::from)
}

/// Two digits are a year from 1970 to 2069.
fn short_year(digits: &str) -> Option<i64> {
    match number(digits)? {
        year if digits.len() >= 4 => Some(year),
        year @ ..70 => Some(2000 + year),
        year @ 70..100 => Some(1900 + year),
        _ => None,
    }
}

/// The microseconds of the digits after a decimal point.
fn fraction(digits: &str, length_max: usize) -> Option<i64> {
    if digits.len() > length_max { None } else { number(&format!("{digits:0<6}")) }
}

fn below(field: Option<i64>, end: i64) -> Result<i64> {
    Some(field.unwrap_or(0)).filter(|value| *value < end).ok_or_else(out_of_range)
}

fn invalid(pattern: &str) -> Error {
    SqlState::INVALID_DATETIME_FORMAT.error(format_args!("the text has no valid value for \"{pattern}\""))
}
