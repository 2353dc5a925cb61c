//! Reads as `DateTimeFormatter` does: numbers have the widths of the pattern, and nothing may follow the date.

use jiff::tz::{Offset, TimeZone};

use super::{count_digits, read_digits, read_name, strip_name};
use crate::date_format::field::Fields;
use crate::date_format::offset::OffsetStyle;
use crate::date_format::part::{Brackets, Length, Number, Part, Sign};
use crate::date_format::zone_names::Names;

/// A year of two digits counts from this one.
const CENTURY_START: i64 = 2000;
const ZONE_ID_BYTES_MAX: usize = 40;
/// Names in the time zone database that are no ids in Java.
const NOT_ZONE_IDS: [&str; 5] = ["EST", "HST", "MST", "ROC", "Factory"];

pub(in crate::date_format) fn read(parts: &[Part], mut text: &str, brackets: Brackets) -> Option<Fields> {
    let mut fields = Fields::default();
    // For each open section, the state before it.
    let mut sections = Vec::new();

    let mut rest = parts;
    while let [part, following @ ..] = rest {
        rest = following;
        match part {
            Part::Open if brackets == Brackets::Sections => sections.push((text, fields.clone())),
            Part::Close if brackets == Brackets::Sections => drop(sections.pop()),
            _ => {
                if let Some(after) = read_part(&mut fields, part, following, text) {
                    text = after;
                    rest = &following[usize::from(matches!(part, Part::Pad(_)))..];
                } else {
                    (text, fields) = sections.pop()?;
                    rest = after_section(following);
                }
            }
        }
    }
    text.is_empty().then_some(fields)
}

/// The parts after the end of the innermost open section.
fn after_section(parts: &[Part]) -> &[Part] {
    let mut depth = 0;
    for (index, part) in parts.iter().enumerate() {
        depth += i32::from(*part == Part::Open) - i32::from(*part == Part::Close);
        if depth < 0 {
            return &parts[index + 1..];
        }
    }
    &[]
}

/// Padding is read together with the part that it pads.
fn read_part<'a>(fields: &mut Fields, part: &Part, following: &[Part], text: &'a str) -> Option<&'a str> {
    let (value, rest) = match *part {
        Part::Number(number) => read_number(text, number, reserved_digits(following))?,
        Part::ShortYear(_) => read_digits(text, 2, 2).map(|(year, rest)| (CENTURY_START + year, rest))?,
        Part::Fraction(digits) => {
            read_digits(text, digits, digits).map(|(value, rest)| (value * 10_i64.pow(9 - digits as u32), rest))?
        }
        Part::Name(field, length) => read_name(text, field, length)?,
        Part::Literal(ref literal) => return strip_literal(text, literal),
        Part::Open => return text.strip_prefix('['),
        Part::Close => return text.strip_prefix(']'),
        Part::ZoneId => return read_zone(fields, text, None),
        Part::ZoneName(length) => return read_zone(fields, text, Some(length)),
        Part::Offset(style) => {
            let (offset_s, rest) = style.read(text)?;
            return (*fields.offset_s.get_or_insert(offset_s) == offset_s).then_some(rest);
        }
        Part::Pad(width) => {
            let (padded, rest) = text.split_at_checked(width)?;
            let unread = read_part(fields, following.first()?, &[], padded.trim_start_matches(' '))?;
            return unread.is_empty().then_some(rest);
        }
    };

    fields.agree(part.field()?, value)?;
    Some(rest)
}

/// The digits that a number leaves to those directly after it, as the year does in `yyyyMMdd`. It leaves none if one of
/// them varies in width too.
fn reserved_digits(following: &[Part]) -> usize {
    let adjacent = following.iter().take_while(|part| part.is_numeric());
    adjacent.map(Part::fixed_digits).sum::<Option<usize>>().unwrap_or(0)
}

fn read_number(text: &str, number: Number, reserved: usize) -> Option<(i64, &str)> {
    let Number { digits_min, digits_max, sign, .. } = number;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let digits = count_digits(unsigned, digits_max + reserved).saturating_sub(reserved).max(digits_min);
    let (value, rest) = read_digits(unsigned, digits, digits)?;

    let needs_plus = sign == Sign::IfWide && digits > digits_min;
    if text.starts_with('-') {
        (sign != Sign::Never && value != 0).then_some((-value, rest))
    } else {
        (text.starts_with('+') == needs_plus).then_some((value, rest))
    }
}

fn strip_literal<'a>(text: &'a str, literal: &str) -> Option<&'a str> {
    let is_same = |found: char, wanted: char| found == wanted || found.to_lowercase().eq(wanted.to_lowercase());
    let mut rest = text.chars();
    let fits = literal.chars().all(|wanted| rest.next().is_some_and(|found| is_same(found, wanted)));
    fits.then_some(rest.as_str())
}

/// Reads an offset or the id of a zone, or a name of this length. A name stands for its zone in any season.
fn read_zone<'a>(fields: &mut Fields, text: &'a str, length: Option<Length>) -> Option<&'a str> {
    let (zone, rest) = if text.starts_with(['+', '-']) {
        read_fixed_zone(text)?
    } else if let Some(rest) = ["UTC", "UT", "GMT0", "GMT"].iter().find_map(|prefix| strip_name(text, prefix)) {
        let has_offset = OffsetStyle::Gmt(Length::Full).read_signed(rest, 2, ":").is_some();
        if has_offset && strip_name(text, "GMT0").is_none() { read_fixed_zone(rest)? } else { (TimeZone::UTC, rest) }
    } else {
        let named = length.and_then(|length| read_zone_name(text, length));
        let name_bytes = named.as_ref().map_or(0, |(_, rest)| text.len() - rest.len());
        read_zone_id(text, name_bytes).or(named).or_else(|| Some((TimeZone::UTC, strip_name(text, "Z")?)))?
    };

    fields.zone = Some(zone);
    Some(rest)
}

fn read_fixed_zone(text: &str) -> Option<(TimeZone, &str)> {
    let (offset_s, rest) = OffsetStyle::ID.read(text)?;
    let offset = Offset::from_seconds(offset_s.try_into().ok()?).ok()?;
    (offset_s.abs() <= OffsetStyle::SECONDS_MAX).then_some((TimeZone::fixed(offset), rest))
}

fn read_zone_name(text: &str, length: Length) -> Option<(TimeZone, &str)> {
    let (id, (_, rest)) = Names::readable().find_map(|(id, names)| Some((id, names.read(text, length)?)))?;
    Some((TimeZone::get(id).ok()?, rest))
}

/// The longest id that a text starts with, if it has more than `bytes_min`.
fn read_zone_id(text: &str, bytes_min: usize) -> Option<(TimeZone, &str)> {
    let is_in_id = |byte: &u8| byte.is_ascii_alphanumeric() || b"/_+-".contains(byte);
    let bytes_max = text.bytes().take(ZONE_ID_BYTES_MAX).take_while(is_in_id).count();
    (bytes_min + 1..=bytes_max).rev().find_map(|bytes| {
        let zone = TimeZone::get(&text[..bytes]).ok()?;
        (!NOT_ZONE_IDS.contains(&zone.iana_name()?)).then_some((zone, &text[bytes..]))
    })
}
