//! What each letter of a pattern means in each dialect, by how often it is repeated.

use super::Dialect;
use super::field::Field::{self, *};
use super::offset::{OffsetStyle, Precision};
use super::part::{Length, Number, Part, Sign};

/// Letters of `DateTimeFormatter` whose meaning differs between Java 17 and its successors.
pub(super) const UNSTABLE: &str = "BFv";
/// The digits of the widest 64-bit number.
const DIGITS_MAX: usize = 19;

/// The part for a letter that is repeated `count` times, if the dialect has one.
pub(super) fn part(dialect: Dialect, letter: char, count: usize) -> Option<Part> {
    match dialect {
        Dialect::DateTimeFormatter => date_time_formatter(letter, count),
        Dialect::SimpleDateFormat => simple_date_format(letter, count),
        Dialect::Joda => joda(letter, count),
    }
}

fn date_time_formatter(letter: char, count: usize) -> Option<Part> {
    let number = |field, digits_max, sign| Part::Number(Number { field, digits_min: count, digits_max, sign });
    let plain =
        |field| if count == 1 { number(field, DIGITS_MAX, Sign::IfNegative) } else { number(field, 2, Sign::Never) };
    let name = |field| Part::Name(field, if count == 5 { Length::Narrow } else { length(count) });
    let year = |field| match count {
        2 => Part::ShortYear(field),
        1 | 3 => number(field, DIGITS_MAX, Sign::IfNegative),
        _ => number(field, DIGITS_MAX, Sign::IfWide),
    };

    Some(match (letter, count) {
        ('G', ..=5) => name(Era),
        ('u', ..=DIGITS_MAX) => year(Year),
        ('y', ..=DIGITS_MAX) => year(YearOfEra),
        ('Y', ..=DIGITS_MAX) => year(WeekYear),
        ('Q' | 'q', ..=2) => plain(Quarter),
        ('Q' | 'q', ..=5) => name(Quarter),
        ('M' | 'L', ..=2) => plain(Month),
        ('M' | 'L', ..=5) => name(Month),
        ('w', ..=2) => number(WeekOfYear, 2, Sign::Never),
        ('W', 1) => number(WeekOfMonth, 1, Sign::Never),
        ('d', ..=2) => plain(Day),
        ('D', 1) => plain(DayOfYear),
        ('D', ..=3) => number(DayOfYear, 3, Sign::Never),
        ('g', ..=DIGITS_MAX) => number(ModifiedJulianDay, DIGITS_MAX, Sign::IfNegative),
        ('e', ..=2) | ('c', 1) => number(Weekday, count, Sign::Never),
        ('E', ..=5) | ('e' | 'c', 3..=5) => name(Weekday),
        ('a', 1) => name(HalfDay),
        ('H', ..=2) => plain(Hour),
        ('k', ..=2) => plain(ClockHour),
        ('K', ..=2) => plain(HourOfHalfDay),
        ('h', ..=2) => plain(ClockHourOfHalfDay),
        ('m', ..=2) => plain(Minute),
        ('s', ..=2) => plain(Second),
        ('S', ..=9) => Part::Fraction(count),
        ('n', ..=DIGITS_MAX) => number(Nanosecond, DIGITS_MAX, Sign::Never),
        ('A', ..=DIGITS_MAX) => number(MillisecondOfDay, DIGITS_MAX, Sign::Never),
        ('N', ..=DIGITS_MAX) => number(NanosecondOfDay, DIGITS_MAX, Sign::Never),
        ('V', 2) => Part::ZoneId,
        ('z', ..=4) => Part::ZoneName(length(count)),
        ('O', 1) => Part::Offset(OffsetStyle::Gmt(Length::Short)),
        ('O' | 'Z', 4) => Part::Offset(OffsetStyle::Gmt(Length::Full)),
        ('X', 1) => offset(Precision::MinutesIfAny, "", "Z"),
        ('X', 2) => offset(Precision::Minutes, "", "Z"),
        ('X', 3) => offset(Precision::Minutes, ":", "Z"),
        ('X', 4) => offset(Precision::SecondsIfAny, "", "Z"),
        ('X' | 'Z', 5) => offset(Precision::SecondsIfAny, ":", "Z"),
        ('x', 1) => offset(Precision::MinutesIfAny, "", "+00"),
        ('x', 2) | ('Z', ..=3) => offset(Precision::Minutes, "", "+0000"),
        ('x', 3) => offset(Precision::Minutes, ":", "+00:00"),
        ('x', 4) => offset(Precision::SecondsIfAny, "", "+0000"),
        ('x', 5) => offset(Precision::SecondsIfAny, ":", "+00:00"),
        _ => return None,
    })
}

fn simple_date_format(letter: char, count: usize) -> Option<Part> {
    Some(match (letter, count) {
        ('y', 2) => Part::ShortYear(YearOfEra),
        ('y', _) => unlimited(YearOfEra, count),
        ('Y', 2) => Part::ShortYear(WeekYear),
        ('Y', _) => unlimited(WeekYear, count),
        ('L', _) => return common('M', count),
        ('W', _) => unlimited(WeekOfMonth, count),
        ('F', _) => unlimited(WeekdayInMonth, count),
        ('u', _) => unlimited(IsoWeekday, count),
        ('S', _) => unlimited(Millisecond, count),
        ('Z', _) => Part::Offset(OffsetStyle::RFC_822),
        ('X', 1) => offset(Precision::Hours, "", "Z"),
        ('X', 2) => offset(Precision::Minutes, "", "Z"),
        ('X', 3) => offset(Precision::Minutes, ":", "Z"),
        _ => return common(letter, count),
    })
}

fn joda(letter: char, count: usize) -> Option<Part> {
    Some(match (letter, count) {
        ('C', _) => unlimited(Century, count),
        ('y' | 'Y', 2) => Part::ShortYear(Year),
        ('y', _) => unlimited(Year, count),
        ('Y', _) => unlimited(YearOfEra, count),
        ('x', 2) => Part::ShortYear(WeekYear),
        ('x', _) => unlimited(WeekYear, count),
        ('e', _) => unlimited(IsoWeekday, count),
        ('S', ..=15) => Part::Fraction(count),
        ('Z', 1) => Part::Offset(OffsetStyle::RFC_822),
        ('Z', 2) => offset(Precision::Minutes, ":", "+00:00"),
        ('Z', _) => Part::ZoneId,
        _ => return common(letter, count),
    })
}

/// The letters on which `SimpleDateFormat` and Joda-Time agree.
fn common(letter: char, count: usize) -> Option<Part> {
    Some(match (letter, count) {
        ('G', _) => Part::Name(Era, Length::Short),
        ('M', ..=2) => unlimited(Month, count),
        ('M', _) => Part::Name(Month, length(count)),
        ('w', _) => unlimited(WeekOfYear, count),
        ('D', _) => unlimited(DayOfYear, count),
        ('d', _) => unlimited(Day, count),
        ('E', _) => Part::Name(Weekday, length(count)),
        ('a', _) => Part::Name(HalfDay, Length::Short),
        ('H', _) => unlimited(Hour, count),
        ('k', _) => unlimited(ClockHour, count),
        ('K', _) => unlimited(HourOfHalfDay, count),
        ('h', _) => unlimited(ClockHourOfHalfDay, count),
        ('m', _) => unlimited(Minute, count),
        ('s', _) => unlimited(Second, count),
        ('z', _) => Part::ZoneName(length(count)),
        _ => return None,
    })
}

fn unlimited(field: Field, digits_min: usize) -> Part {
    Part::Number(Number { field, digits_min, digits_max: usize::MAX, sign: Sign::IfNegative })
}

fn offset(precision: Precision, separator: &'static str, zero: &'static str) -> Part {
    Part::Offset(OffsetStyle::Iso { precision, separator, zero })
}

fn length(count: usize) -> Length {
    if count < 4 { Length::Short } else { Length::Full }
}
