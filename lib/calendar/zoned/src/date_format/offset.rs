//! Offsets from UTC as text.

use super::part::Length;
use super::print::write_number;
use super::read::{read_digits, strip_name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetStyle {
    /// Such as `+05:30`, and the text `zero` for UTC.
    Iso { precision: Precision, separator: &'static str, zero: &'static str },
    /// Such as `GMT+5:30` or `GMT+05:30`.
    Gmt(Length),
}

/// The smallest unit that an offset shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Precision {
    Hours,
    MinutesIfAny,
    Minutes,
    SecondsIfAny,
}

impl OffsetStyle {
    /// The largest offset that `DateTimeFormatter` accepts.
    pub const SECONDS_MAX: i64 = 18 * 3600;
    pub const RFC_822: Self = Self::Iso { precision: Precision::Minutes, separator: "", zero: "+0000" };
    /// As in the id of a zone.
    pub const ID: Self = Self::Iso { precision: Precision::SecondsIfAny, separator: ":", zero: "Z" };

    pub fn write(self, text: &mut String, offset_s: i64) {
        let units = [offset_s.abs() / 3600, offset_s.abs() / 60 % 60, offset_s.abs() % 60];
        let needed = units.iter().rposition(|unit| *unit != 0).map_or(0, |last| last + 1);
        let (fewest, most) = self.units();
        let shown = &units[..if units[1] == 0 && most < 3 { fewest } else { needed.clamp(fewest, most) }];

        let (hour_digits, separator) = match self {
            Self::Iso { zero, .. } if units[..most.max(2)].iter().all(|unit| *unit == 0) => return text.push_str(zero),
            Self::Iso { separator, .. } => (2, separator),
            Self::Gmt(_) if offset_s == 0 => return text.push_str("GMT"),
            Self::Gmt(length) => {
                text.push_str("GMT");
                (if length == Length::Full { 2 } else { 1 }, ":")
            }
        };

        text.push(if offset_s < 0 { '-' } else { '+' });
        write_number(text, shown[0], hour_digits);
        for unit in &shown[1..] {
            text.push_str(separator);
            write_number(text, *unit, 2);
        }
    }

    /// The seconds of the offset that a text starts with, and the rest.
    pub fn read(self, text: &str) -> Option<(i64, &str)> {
        match self {
            Self::Iso { zero, .. } if let Some(rest) = strip_name(text, zero) => Some((0, rest)),
            Self::Iso { separator, .. } => self.read_signed(text, 2, separator),
            Self::Gmt(length) => {
                let rest = strip_name(text, "GMT")?;
                if !rest.starts_with(['+', '-']) {
                    return Some((0, rest));
                }
                self.read_signed(rest, if length == Length::Full { 2 } else { 1 }, ":")
            }
        }
    }

    /// Reads the sign and what follows it. The hours have at least `hour_digits`.
    pub fn read_signed<'a>(self, text: &'a str, hour_digits: usize, separator: &str) -> Option<(i64, &'a str)> {
        let sign = if text.starts_with('-') { -1 } else { 1 };
        let (hours, mut rest) = read_digits(text.strip_prefix(['+', '-'])?, hour_digits, 2)?;

        // Java checks no unit after `GMT`.
        let is_valid = |value: i64, end: i64| value < end || matches!(self, Self::Gmt(_));
        let (fewest, most) = self.units();
        let mut seconds = hours * 3600;
        for (index, unit_s) in (1..most).zip([60, 1]) {
            let unit = rest.strip_prefix(separator).and_then(|digits| read_digits(digits, 2, 2));
            match unit.filter(|(value, _)| is_valid(*value, 60)) {
                Some((value, after)) => {
                    seconds += value * unit_s;
                    rest = after;
                }
                None if index < fewest => return None,
                None => break,
            }
        }
        is_valid(hours, 24).then_some((sign * seconds, rest))
    }

    /// How many of the hours, minutes and seconds it has at least, and at most.
    fn units(self) -> (usize, usize) {
        match self {
            Self::Iso { precision: Precision::Hours, .. } => (1, 1),
            Self::Iso { precision: Precision::MinutesIfAny, .. } => (1, 2),
            Self::Iso { precision: Precision::Minutes, .. } => (2, 2),
            Self::Iso { precision: Precision::SecondsIfAny, .. } | Self::Gmt(Length::Full) => (2, 3),
            Self::Gmt(Length::Short | Length::Narrow) => (1, 3),
        }
    }
}
