//! Java's date patterns, such as `yyyy-MM-dd'T'HH:mm:ss.SSSXXX`.
//!
//! A table for each dialect (`letters`) turns a pattern into parts. `print` writes them, `read` turns a text into
//! fields, and `resolve` turns those into an instant.
//!
//! * A result is that of Java 17 in the locale `en_US`, or an error. The suite `date-patterns` compares them.
//! * Every 64-bit number of milliseconds can be formatted.
//!
//! Sources: the documentation of `DateTimeFormatter`, `SimpleDateFormat`, `Calendar` and Joda-Time's `DateTimeFormat`.
//! Deliberately absent: other locales, and parsing as Joda-Time does, which no key asks for.

mod compile;
mod field;
mod letters;
mod named_zone;
mod offset;
mod part;
mod print;
mod read;
mod resolve;
#[cfg(test)]
mod tests;
mod zone_names;

use jiff::tz::TimeZone;

use self::compile::{Compiler, PATTERN_BYTES_MAX};
use self::field::Fields;
use self::named_zone::NamedZone;
use self::part::{Brackets, Part};
use crate::UnknownZone;

/// Instants whose fields have one digit, and two: 2001-02-03T04:05:06.007Z and 2024-11-23T22:44:55.678Z.
const SAMPLES_MS: [i64; 2] = [981_173_106_007, 1_732_401_895_678];

/// A compiled pattern, with the time zone in which it prints, and reads texts that name none.
#[derive(Clone, Debug)]
pub struct DateFormat {
    parts: Vec<Part>,
    dialect: Dialect,
    zone: NamedZone,
}

/// The library whose meaning the letters of a pattern have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The whole text must fit, in any case of its letters, and its fields must agree. `S` is a fraction of a second.
    DateTimeFormatter,
    /// A 13th month carries over, and text after the date is ignored. `S` counts milliseconds, and dates before
    /// October 1582 are Julian.
    SimpleDateFormat,
    /// Only for printing. `Y` is the calendar year, `x` the year of the ISO week, and `S` a fraction of a second.
    Joda,
}

/// What a pattern is given for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// [`DateFormat::format`].
    Print,
    /// [`DateFormat::parse`].
    Parse,
}

/// Why a pattern is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the date pattern \"{pattern:.80}\" {flaw}")]
pub struct PatternError {
    pattern: String,
    flaw: Flaw,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Flaw {
    #[error("is longer than {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    #[error("has the unknown field {0}; text needs quotes")]
    UnknownField(String),
    #[error("has the field {0}, whose meaning depends on the version of Java")]
    UnstableField(String),
    #[error("has a quote that is not closed")]
    UnclosedQuote,
    #[error("has a {0} that needs quotes")]
    Reserved(char),
    #[error("has a p that does not pad a name, or a number apart from others, to at least its greatest width")]
    Padding,
    #[error("has Y, the year of the week, in a calendar date; write y")]
    WeekYearInDate,
    #[error("cannot be parsed: it has an hour from h or K, or an a, without the other; write H for 24 hours")]
    HalfDay,
    #[error("cannot be parsed: it has a week or a quarter without a full date, such as yyyy-MM-dd or YYYY-ww-e")]
    PartialDate,
    #[error("cannot be parsed: a month or a day of one letter is ambiguous")]
    NarrowName,
    #[error("cannot parse what it prints; put text between numbers whose widths vary")]
    Unreadable,
    #[error("cannot be parsed: it has no field of a date or a time")]
    NoField,
}

/// A pattern prints the name of a time zone, which only common zones have here.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("z cannot print the name of the time zone {id}; write {alternatives}")]
pub struct UnnamedZone {
    id: String,
    alternatives: &'static str,
}

/// Why a text cannot be read with a pattern.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text lacks a field or a literal of the pattern, or has an unknown or ambiguous name.
    #[error("the text does not fit the date pattern")]
    Mismatch,
    /// The fields do not give an instant.
    #[error("the fields of the date are out of range, incomplete or contradictory")]
    Unresolvable,
    /// The fields lead from the Julian calendar into the Gregorian, or back.
    #[error("the fields of the date carry across the change of calendars in 1582")]
    CalendarChange,
}

impl DateFormat {
    /// Compiles a pattern for UTC.
    ///
    /// # Errors
    /// Java refuses the pattern, or it cannot serve the purpose.
    pub fn new(pattern: &str, dialect: Dialect, purpose: Purpose) -> Result<Self, PatternError> {
        let (format, tolerated) = Self::compile(pattern, dialect)?;
        let flaw = tolerated.or_else(|| match purpose {
            Purpose::Print => None,
            Purpose::Parse => format.flaw_in_parsing(),
        });
        flaw.map_or(Ok(format), |flaw| Err(PatternError { pattern: pattern.to_owned(), flaw }))
    }

    /// Compiles a pattern of a stored statement for UTC. Earlier releases have accepted some that [`new`](Self::new)
    /// refuses, such as `YYYY-MM-dd hh:mm` or `ddd`, and those keep their meaning.
    ///
    /// # Errors
    /// No release has accepted the pattern.
    pub fn stored(pattern: &str) -> Result<Self, PatternError> {
        Self::compile(pattern, Dialect::DateTimeFormatter).map(|(format, _)| format)
    }

    /// The same pattern for another time zone.
    #[must_use]
    pub fn in_zone(self, zone: TimeZone) -> Self {
        Self { zone: zone.into(), ..self }
    }

    /// The same pattern for a zone that [`time_zone`](crate::time_zone) knows.
    ///
    /// # Errors
    /// There is no such zone.
    pub fn in_zone_named(self, name: &str) -> Result<Self, UnknownZone> {
        Ok(Self { zone: NamedZone::new(name)?, ..self })
    }

    /// The text for milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The pattern has `z`, and the zone's names are not known. That does not depend on the instant.
    pub fn format(&self, epoch_ms: i64) -> Result<String, UnnamedZone> {
        print::print(self, epoch_ms, Brackets::Sections)
    }

    /// The same, with the square brackets around optional sections.
    ///
    /// # Errors
    /// As for [`format`](Self::format).
    pub fn format_with_brackets(&self, epoch_ms: i64) -> Result<String, UnnamedZone> {
        print::print(self, epoch_ms, Brackets::Text)
    }

    /// The milliseconds since the Unix epoch. What the text lacks is taken from 1970-01-01T00:00.
    ///
    /// # Errors
    /// The text does not fit the pattern, or is no instant.
    pub fn parse(&self, text: &str) -> Result<i64, ParseError> {
        match self.dialect {
            Dialect::DateTimeFormatter => {
                // Unlike in Java, a text may have the brackets themselves, as the times of a web server's log do.
                let read = |brackets| read::strict::read(&self.parts, text, brackets);
                let fields = read(Brackets::Sections).or_else(|| read(Brackets::Text));
                resolve::strict::resolve(self, fields.ok_or(ParseError::Mismatch)?).ok_or(ParseError::Unresolvable)
            }
            Dialect::SimpleDateFormat | Dialect::Joda => {
                let fields = read::lenient::read(self, text);
                resolve::lenient::resolve(self, &fields.ok_or(ParseError::Mismatch)?)
            }
        }
    }

    /// Also returns the first flaw that only a stored pattern may have.
    fn compile(pattern: &str, dialect: Dialect) -> Result<(Self, Option<Flaw>), PatternError> {
        let compiled = Compiler::compile(pattern, dialect);
        let (parts, tolerated) = compiled.map_err(|flaw| PatternError { pattern: pattern.to_owned(), flaw })?;
        Ok((Self { parts, dialect, zone: TimeZone::UTC.into() }, tolerated))
    }

    fn flaw_in_parsing(&self) -> Option<Flaw> {
        // `SimpleDateFormat` makes an instant of any fields.
        if self.dialect != Dialect::DateTimeFormatter {
            return None;
        }
        if self.parts.iter().all(|part| part.field().is_none()) {
            return Some(Flaw::NoField);
        }
        if self.parts.iter().any(Part::is_ambiguous) {
            return Some(Flaw::NarrowName);
        }

        // Optional sections may be alternatives, which are all printed but never read together.
        let reads_from = |printer: &Self| {
            SAMPLES_MS.iter().any(|sample| printer.format(*sample).is_ok_and(|text| self.parse(&text).is_ok()))
        };
        let is_readable = reads_from(self) || reads_from(&self.without_sections());
        resolve::strict::missing(&self.fields()).or((!is_readable).then_some(Flaw::Unreadable))
    }

    fn without_sections(&self) -> Self {
        let mut parts = Vec::new();
        let mut depth = 0_usize;
        for part in &self.parts {
            match part {
                Part::Open => depth += 1,
                Part::Close => depth -= 1,
                _ if depth == 0 => parts.push(part.clone()),
                _ => {}
            }
        }
        Self { parts, dialect: self.dialect, zone: self.zone.clone() }
    }

    /// The fields that a text with all optional sections has. Their values mean nothing.
    fn fields(&self) -> Fields {
        let mut fields = Fields::default();
        for field in self.parts.iter().filter_map(Part::field) {
            fields.set(field, 0);
        }
        fields
    }
}
