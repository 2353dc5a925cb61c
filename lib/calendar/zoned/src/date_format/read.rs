//! Reads the fields of a text by the parts of a pattern. Each reader returns the text that follows what it has read.

pub(super) mod lenient;
pub(super) mod strict;

use super::field::Field;
use super::part::Length;

/// Reads as many digits as there are, within limits. A number beyond 64 bits saturates.
pub(super) fn read_digits(text: &str, digits_min: usize, digits_max: usize) -> Option<(i64, &str)> {
    let (digits, rest) = text.split_at(count_digits(text, digits_max));
    (digits.len() >= digits_min).then(|| (digits.parse().unwrap_or(i64::MAX), rest))
}

/// Reads a name in any case.
pub(super) fn strip_name<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split_at_checked(name.len()).filter(|(start, _)| start.eq_ignore_ascii_case(name)).map(|(_, rest)| rest)
}

fn count_digits(text: &str, digits_max: usize) -> usize {
    text.bytes().take(digits_max).take_while(u8::is_ascii_digit).count()
}

fn read_name(text: &str, field: Field, length: Length) -> Option<(i64, &str)> {
    field.names(length).find_map(|(value, name)| Some((value, strip_name(text, name)?)))
}
