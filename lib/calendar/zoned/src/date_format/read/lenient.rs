//! Reads as `SimpleDateFormat` does: a number has any width, a later field replaces an earlier one, and text after the
//! date is ignored.

use highwater_calendar::java;
use jiff::tz::TimeZone;

use super::{read_name, strip_name};
use crate::DateFormat;
use crate::date_format::field::{Field, Fields};
use crate::date_format::named_zone::NamedZone;
use crate::date_format::offset::OffsetStyle;
use crate::date_format::part::{Length, Number, Part};
use crate::date_format::zone_names::Names;

/// What may precede a number or a zone.
const BLANKS: [char; 2] = [' ', '\t'];
/// With more weeks, Java's count of days would overflow.
const WEEKS_MAX: i64 = 10_000_000;

pub(in crate::date_format) fn read(format: &DateFormat, whole: &str) -> Option<Fields> {
    let mut fields = Fields::default();
    let mut text = whole;
    for (index, part) in format.parts.iter().enumerate() {
        // Only a number that abuts the next one has a fixed width.
        let is_abutting = format.parts.get(index + 1).is_some_and(Part::is_numeric);
        text = match *part {
            Part::Literal(ref literal) => text.strip_prefix(literal)?,
            Part::Number(Number { field, digits_min, .. }) => {
                read_number(&mut fields, field, digits_min, is_abutting, text)?
            }
            Part::ShortYear(field) => read_number(&mut fields, field, 2, is_abutting, text)?,
            Part::Name(field, length) => {
                let longest = if field == Field::Era { length } else { Length::Full };
                let (value, rest) =
                    read_name(text, field, longest).or_else(|| read_name(text, field, Length::Short))?;
                fields.set(field, value);
                rest
            }
            Part::Offset(OffsetStyle::RFC_822) | Part::ZoneName(_) => read_zone(&mut fields, &format.zone, text)?,
            Part::Offset(style) => read_iso_offset(&mut fields, style, text.trim_start_matches(BLANKS))?,
            Part::Fraction(_) | Part::ZoneId | Part::Pad(_) | Part::Open | Part::Close => return None,
        };
    }
    (text.len() < whole.len()).then_some(fields)
}

fn read_number<'a>(
    fields: &mut Fields,
    field: Field,
    count: usize,
    is_abutting: bool,
    text: &'a str,
) -> Option<&'a str> {
    let visible = if is_abutting { text.get(..text.char_indices().nth(count)?.0)? } else { text };
    let digits = visible.trim_start_matches(BLANKS);
    let (value, rest) = java::read_number(digits)?;

    // Java would go on with an exponent, or with the digits of another script.
    let exponent = rest.strip_prefix("E-").or(rest.strip_prefix('E'));
    if exponent.unwrap_or(rest).starts_with(char::is_numeric) {
        return None;
    }

    fields.short_years.retain(|year| *year != field);
    let has_two_digits = digits.len() - rest.len() == 2 && !digits.starts_with('-');
    match field {
        Field::YearOfEra | Field::WeekYear if count <= 2 && has_two_digits => {
            fields.short_years.push(field);
            fields.set(field, value);
        }
        Field::WeekYear | Field::WeekOfYear | Field::WeekOfMonth | Field::WeekdayInMonth if value.abs() > WEEKS_MAX => {
            return None;
        }
        Field::IsoWeekday => fields.set(Field::Weekday, field.range()?.contains(&value).then_some(value % 7 + 1)?),
        Field::ClockHour => fields.set(Field::Hour, if value == 24 { 0 } else { value }),
        Field::ClockHourOfHalfDay => fields.set(Field::HourOfHalfDay, if value == 12 { 0 } else { value }),
        _ => fields.set(field, value),
    }
    Some(&text[visible.len() - rest.len()..])
}

fn read_iso_offset<'a>(fields: &mut Fields, style: OffsetStyle, text: &'a str) -> Option<&'a str> {
    let (offset_s, rest) = style.read(text).filter(|_| !text.starts_with('z'))?;
    set_offset(fields, offset_s)?;
    Some(rest)
}

/// Reads an offset or a name. The names of the pattern's own zone take precedence.
fn read_zone<'a>(fields: &mut Fields, own: &NamedZone, text: &'a str) -> Option<&'a str> {
    let has_blank = text.starts_with(BLANKS);
    let text = text.trim_start_matches(BLANKS);
    let (offset_s, rest) = match strip_name(text, "GMT") {
        // After a blank that the pattern lacks, Java would read `GMT` and ignore the offset.
        Some(rest) if has_blank && rest.starts_with(['+', '-']) => return None,
        Some(rest) if rest.starts_with(['+', '-']) => OffsetStyle::RFC_822.read_signed(rest, 1, ":")?,
        Some(rest) => (0, rest),
        None if text.starts_with(['+', '-']) => OffsetStyle::RFC_822.read(text)?,
        None => {
            // A region whose names we lack may share one with another, as Taipei shares `CST` with Chicago.
            let knows_own = own.names().is_some() || own.is_offset();
            let others = Names::readable().filter(|(id, _)| knows_own || *id == "UTC");
            let mut candidates = own.names().map(|names| (own.id(), names)).into_iter().chain(others);
            let (id, (is_daylight, rest)) = candidates.find_map(|(id, names)| {
                Some((id, names.read(text, Length::Full).or_else(|| names.read(text, Length::Short))?))
            })?;

            let rules = TimeZone::get(id).ok()?;
            let offset_s = NamedZone::from(rules.clone()).named_offset_s(is_daylight)?;
            fields.zone = Some(rules);
            (offset_s, rest)
        }
    };

    set_offset(fields, offset_s)?;
    Some(rest)
}

/// Java would mix two offsets that differ.
fn set_offset(fields: &mut Fields, offset_s: i64) -> Option<()> {
    (*fields.offset_s.get_or_insert(offset_s) == offset_s).then_some(())
}
