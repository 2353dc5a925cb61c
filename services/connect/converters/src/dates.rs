//! Reads dates by a pattern of `SimpleDateFormat`, and rejects the texts that Java reads as another date.

use highwater_calendar_zoned::{DateFormat, Dialect, Purpose};
use highwater_connect_api::{Error, Result};

const ZONE_LETTERS: [char; 3] = ['z', 'Z', 'X'];

/// A date pattern that, unlike Java's, neither ignores the end of a text nor carries a 13th month over.
pub struct StrictPattern {
    /// The pattern followed by NUL, which marks the end of the text.
    whole: DateFormat,
    /// The pattern in UTC, without a zone at its end.
    local: DateFormat,
    /// Prints the numbers that a text must have. `None` if fields follow the zone, which shifts them.
    check: Option<DateFormat>,
    /// Whether years are printed with two digits. They are read with four as well.
    has_short_year: bool,
}

/// A date as an instant, and as its text shows it.
pub struct ParsedTime {
    /// Milliseconds since the Unix epoch.
    pub epoch_ms: i64,
    /// The same, if the text were in UTC.
    pub wall_clock_ms: i64,
}

impl StrictPattern {
    /// A pattern for texts that are in `zone` unless they name another.
    ///
    /// # Errors
    /// The pattern is invalid, or the zone unknown.
    pub fn new(pattern: &str, zone: &str) -> Result<Self> {
        let compile =
            |text: &str| DateFormat::new(text, Dialect::SimpleDateFormat, Purpose::Parse).map_err(Error::config);
        let local = pattern.trim_end_matches(ZONE_LETTERS);
        let letters: String = local.split('\'').step_by(2).collect();

        // Without AM or PM, `h` reads every hour of the day rightly but 12.
        let check = if letters.contains('a') { local.to_owned() } else { local.replace('h', "H") };
        let zone = highwater_calendar_zoned::time_zone(zone).map_err(Error::config)?;
        Ok(Self {
            local: compile(local)?,
            whole: compile(&format!("{pattern}\0"))?.in_zone(zone),
            check: (!letters.contains(ZONE_LETTERS)).then(|| compile(&check)).transpose()?,
            has_short_year: letters.contains("yy") && !letters.contains("yyy"),
        })
    }

    /// Reads a text that fits the pattern to its end.
    pub fn parse(&self, text: &str) -> Option<ParsedTime> {
        let epoch_ms = self.whole.parse(&format!("{text}\0")).ok()?;
        Some(ParsedTime { epoch_ms, wall_clock_ms: self.wall_clock_ms(text)? })
    }

    /// Reads the start of a text, as if that were in UTC.
    pub fn wall_clock_ms(&self, text: &str) -> Option<i64> {
        let wall_clock_ms = self.local.parse(text).ok()?;
        let Some(check) = &self.check else { return Some(wall_clock_ms) };

        // A field that has carried over is printed as another number.
        let is_same = |(printed, given): (&str, &str)| {
            let is_full_year = self.has_short_year && given.len() == 4 && given[2..] == *printed;
            is_full_year || printed.trim_start_matches('0') == given.trim_start_matches('0')
        };
        let printed = check.format(wall_clock_ms).ok()?;
        numbers(&printed).zip(numbers(text)).all(is_same).then_some(wall_clock_ms)
    }
}

/// The runs of digits.
fn numbers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_ascii_digit()).filter(|run| !run.is_empty())
}
