//! Writes an instant by the parts of a pattern.

use std::fmt::Write;

use highwater_calendar::DAY_MS;

use super::field::{Field, Local};
use super::part::{Brackets, Number, Part, Sign};
use super::{DateFormat, Dialect, UnnamedZone};

struct Printer<'a> {
    format: &'a DateFormat,
    brackets: Brackets,
    epoch_ms: i64,
    offset_s: i64,
    local: Local,
}

pub(super) fn print(format: &DateFormat, epoch_ms: i64, brackets: Brackets) -> Result<String, UnnamedZone> {
    let offset_s = format.zone.offset_s(epoch_ms, format.dialect);
    let local = Local::new(format.dialect, epoch_ms.div_euclid(DAY_MS), epoch_ms.rem_euclid(DAY_MS) + offset_s * 1000);
    let printer = Printer { format, brackets, epoch_ms, offset_s, local };

    let mut text = String::with_capacity(32);
    let mut width = 0_usize;
    for part in &format.parts {
        let start = text.len();
        printer.write(&mut text, part)?;

        for _ in text.len() - start..width {
            text.insert(start, ' ');
        }
        width = if let Part::Pad(width) = part { *width } else { 0 };
    }
    Ok(text)
}

impl Printer<'_> {
    fn write(&self, text: &mut String, part: &Part) -> Result<(), UnnamedZone> {
        let DateFormat { zone, dialect, .. } = self.format;
        match *part {
            Part::Literal(ref literal) => text.push_str(literal),
            Part::Number(Number { field, digits_min, sign, .. }) => {
                let value = self.local.value(field);
                if sign == Sign::IfWide && value > 0 && value.ilog10() as usize >= digits_min {
                    text.push('+');
                }
                write_number(text, value, digits_min);
            }
            Part::ShortYear(field) => {
                let year = self.local.value(field);
                if year < 0 && *dialect == Dialect::SimpleDateFormat {
                    text.push('-');
                }
                write_number(text, year.abs() % 100, 2);
            }
            Part::Fraction(digits) => {
                let end = text.len() + digits;
                write_number(text, self.local.value(Field::Millisecond), 3);
                text.extend(std::iter::repeat_n('0', digits.saturating_sub(3)));
                text.truncate(end);
            }
            Part::Name(field, length) => {
                let wanted = self.local.value(field);
                text.extend(field.names(length).find(|(value, _)| *value == wanted).map(|(_, name)| name));
            }
            Part::Offset(style) => style.write(text, self.offset_s),
            Part::ZoneId => text.push_str(zone.id()),
            Part::ZoneName(length) => {
                zone.write_name(text, self.epoch_ms, length, *dialect).ok_or_else(|| self.unnamed_zone())?;
            }
            Part::Open if self.brackets == Brackets::Text => text.push('['),
            Part::Close if self.brackets == Brackets::Text => text.push(']'),
            Part::Pad(_) | Part::Open | Part::Close => {}
        }
        Ok(())
    }

    fn unnamed_zone(&self) -> UnnamedZone {
        let alternatives = match self.format.dialect {
            Dialect::DateTimeFormatter => "VV for its id, or XXX for its offset",
            Dialect::SimpleDateFormat => "XXX for its offset",
            Dialect::Joda => "ZZZ for its id, or ZZ for its offset",
        };
        UnnamedZone { id: self.format.zone.id().to_owned(), alternatives }
    }
}

pub(super) fn write_number(text: &mut String, number: i64, digits_min: usize) {
    let sign = if number < 0 { "-" } else { "" };
    write!(text, "{sign}{:0digits_min$}", number.unsigned_abs()).expect("a string takes any text");
}
