//! The patterns of Java's `DateTimeFormatter`, translated to `strftime` formats.
//!
//! Unlike with `SimpleDateFormat`, the whole text must fit, no field carries over, and all dates are Gregorian.

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::TimeZone;

use crate::{OutOfRange, UnknownZone, time_zone, zoned};

const PATTERN_BYTES_MAX: usize = 256;
/// Each optional section doubles the forms that a text is tried with.
const OPTIONAL_SECTIONS_MAX: usize = 6;

/// A pattern such as `yyyy-MM-dd'T'HH:mm:ssX`, with the time zone of texts that name none.
#[derive(Clone, Debug)]
pub struct TimePattern {
    /// For `strftime`, if the offset is not zero, and if it is.
    formats: [String; 2],
    /// The same with square brackets as text.
    literal_formats: [String; 2],
    /// For `strptime`: with and without each optional section, and with each form of an offset. True if that is `Z`.
    alternatives: Vec<(String, bool)>,
    zone: TimeZone,
}

/// Why a pattern does not compile.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern exceeds the maximum length.
    #[error("a time pattern has at most {PATTERN_BYTES_MAX} bytes")]
    TooLong,
    /// These letters have no counterpart in `strftime`.
    #[error("the time pattern has the unsupported field {0}")]
    UnsupportedField(String),
    /// The time zone does not exist.
    #[error(transparent)]
    Zone(#[from] UnknownZone),
}

/// Why an instant cannot be written with a pattern.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// No pattern can express the instant.
    #[error(transparent)]
    OutOfRange(#[from] OutOfRange),
    /// A field of the pattern cannot express the instant.
    #[error(transparent)]
    Field(#[from] jiff::Error),
}

/// A text does not fit the pattern, or its date does not exist.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{0:.60}' does not fit the time pattern")]
pub struct ParseError(String);

impl TimePattern {
    /// Compiles a pattern. Without a zone it has UTC, so that a result does not depend on the server.
    ///
    /// # Errors
    /// The zone or a letter is unknown.
    pub fn new(pattern: &str, zone: Option<&str>) -> Result<Self, PatternError> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(PatternError::TooLong);
        }

        let variants = expand_optional_sections(pattern);
        let formats = [translate(&variants[0], None)?, translate(&variants[0], Some("Z"))?];
        let literal_formats = [translate(pattern, None)?, translate(pattern, Some("Z"))?];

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
        Ok(Self { formats, literal_formats, alternatives, zone: zone.map_or(Ok(TimeZone::UTC), time_zone)? })
    }

    /// The text for milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// The year has more than four digits.
    pub fn format(&self, ms: i64) -> Result<String, FormatError> {
        self.format_with(ms, false)
    }

    /// The same, where square brackets may be text, and not optional sections.
    ///
    /// # Errors
    /// The year has more than four digits.
    pub fn format_with(&self, ms: i64, prints_brackets: bool) -> Result<String, FormatError> {
        let time = zoned(ms, self.zone.clone())?;
        let formats = if prints_brackets { &self.literal_formats } else { &self.formats };
        let format = &formats[usize::from(time.offset().is_zero())];
        Ok(BrokenDownTime::from(&time).to_string(format)?)
    }

    /// The milliseconds since the Unix epoch. What the pattern lacks is taken from 1970-01-01T00:00.
    ///
    /// # Errors
    /// The text does not fit the pattern.
    pub fn parse(&self, text: &str) -> Result<i64, ParseError> {
        let mismatch = || ParseError(text.to_owned());
        for (format, is_zulu) in &self.alternatives {
            if let Ok(fields) = BrokenDownTime::parse(format, text) {
                return self.resolve(&fields, *is_zulu).map(Timestamp::as_millisecond).ok_or_else(mismatch);
            }
        }
        Err(mismatch())
    }

    /// The instant that the fields of a text stand for. `is_zulu` says that the text has the offset `Z`.
    fn resolve(&self, fields: &BrokenDownTime, is_zulu: bool) -> Option<Timestamp> {
        let year = fields.year().unwrap_or(1970);
        let month = fields.month().unwrap_or(1);
        let day = fields.day().unwrap_or(1);
        let date = fields.to_date().or_else(|_| Date::new(year, month, day)).ok()?;

        let minute = fields.minute().unwrap_or(0);
        let second = fields.second().unwrap_or(0);
        let nanosecond = fields.subsec_nanosecond().unwrap_or(0);
        let time = fields.to_time().or_else(|_| Time::new(0, minute, second, nanosecond)).ok()?;

        let zone = match (fields.offset(), fields.iana_time_zone()) {
            (Some(offset), _) => TimeZone::fixed(offset),
            (None, Some(name)) => time_zone(name).ok()?,
            (None, None) if is_zulu => TimeZone::UTC,
            (None, None) => self.zone.clone(),
        };
        zone.to_timestamp(date.to_datetime(time)).ok()
    }
}

/// The patterns with and without each section in square brackets. The first has all sections.
fn expand_optional_sections(pattern: &str) -> Vec<String> {
    let mut variants = vec![String::new()];
    // For each open section, the variants that leave it out.
    let mut without = Vec::new();
    let mut sections = 0;
    let mut is_quoted = false;

    for character in pattern.chars() {
        is_quoted ^= character == '\'';
        if character == '[' && !is_quoted {
            sections += 1;
            // Each optional section doubles the variants, so a text must have any further ones.
            without.push(if sections <= OPTIONAL_SECTIONS_MAX { variants.clone() } else { Vec::new() });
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
    variants
}

/// The `strftime` format of a pattern. `offset`, if given, stands for the letter `X`.
fn translate(pattern: &str, offset: Option<&str>) -> Result<String, PatternError> {
    let mut format = String::new();

    // With NUL in place of each doubled quote, every second part is quoted text.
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
                _ => return Err(PatternError::UnsupportedField(String::from_iter(run))),
            }
        }
    }
    Ok(format)
}

/// The `strftime` directive of a letter that is repeated `count` times.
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
