//! The checks of `.proto` text before `protox` sees it: limits, and numbers that it would misread.
//!
//! Its parser recurses once for each nested message, that of option values once for each `{` or `<`, and a value as
//! deep as the option's dotted name is built and dropped recursively. Comments are blanked here, so that the two lexers
//! cannot disagree on where one ends.

use super::invalid;
use crate::{SCHEMA_BYTES_MAX, SchemaError};

/// The most open brackets, and the most dots in a name. `protoc` has the same limit on nested messages, and a
/// descriptor with both at their limit is still within the 100 levels that decoders accept.
pub(super) const NESTING_MAX: usize = 32;
/// The longest name, with its package and enclosing messages. Everything declared in a scope holds a copy of its name.
pub(super) const NAME_BYTES_MAX: usize = 512;
/// The most ranges in an `extensions` statement with options, which `protox` copies for each.
const RANGES_WITH_OPTIONS_MAX: usize = 16;

/// How to read a number such as `08`, which starts like an octal one and is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BadOctal {
    /// As an error, like `protoc`.
    Rejected,
    /// As 8, for a text that may come from a more lenient registry.
    Decimal,
    /// As 0, like release aa540a3, which may have stored a text that is invalid otherwise.
    Zero,
}

impl BadOctal {
    /// What the parser gets in the place of `token`.
    fn rewrite(self, token: &str) -> &str {
        // `protox` reads these as 0 by itself, as it did for that release.
        if self == Self::Zero && (token.starts_with("08") || token.starts_with("09")) {
            return token;
        }
        token.trim_start_matches('0')
    }
}

/// Whether the reading of numbers such as `08` matters for this text.
pub(super) fn has_bad_octal(text: &str) -> bool {
    screen(text, BadOctal::Rejected).is_err() && screen(text, BadOctal::Decimal).is_ok()
}

/// Checks the limits and the octal numbers, and returns the text with spaces in the place of comments.
pub(super) fn screen(text: &str, bad_octal: BadOctal) -> Result<String, SchemaError> {
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(too_large());
    }

    let mut screened = String::with_capacity(text.len());
    let mut limits = Limits::default();
    let mut rest = text;
    while !rest.is_empty() {
        let before = &text[..text.len() - rest.len()];
        let at = |message| invalid(place_after(before), message);
        let is_bad_octal = starts_with_bad_octal(rest) && !continues_float(before);
        if is_bad_octal && bad_octal == BadOctal::Rejected {
            return Err(at("a number that starts with 0 is octal, and cannot have the digits 8 and 9".to_owned()));
        }

        let (token, after) = rest.split_at(token_length(rest).map_err(|message| at(message.to_owned()))?);
        if token.starts_with('/') {
            screened.extend(token.chars().map(|c| if c == '\n' { c } else { ' ' }));
        } else {
            limits.count(token).map_err(|limit| at(limit.to_string()))?;
            // Spaces in the place of its leading zeros make the number decimal, and keep the columns of errors.
            let kept = if is_bad_octal { bad_octal.rewrite(token) } else { token };
            screened.extend(std::iter::repeat_n(' ', token.len() - kept.len()));
            screened.push_str(kept);
        }
        rest = after;
    }
    Ok(screened)
}

pub(super) fn too_large() -> SchemaError {
    invalid("", format!("the schema has more than {SCHEMA_BYTES_MAX} bytes"))
}

/// The place of a line and a column, both counted from 1.
pub(super) fn place(line: usize, column: usize) -> String {
    format!("line {line}, column {column}")
}

pub(super) fn place_after(before: &str) -> String {
    let column = before.chars().rev().take_while(|&c| c != '\n').count();
    place(before.matches('\n').count() + 1, column + 1)
}

pub(super) fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// The length of the comment, string, word or single character that `text` starts with.
pub(super) fn token_length(text: &str) -> Result<usize, &'static str> {
    match text.as_bytes() {
        [b'/', b'/', ..] => Ok(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => text[2..].find("*/").map(|end| end + 4).ok_or("the comment is not closed"),
        // The library would encode the maps in an expanded `Any` in the order of a hash table.
        [b'/', ..] => Err("unexpected '/'; an Any in an option must be written as type_url and value"),
        [b'#', ..] => Err("unexpected '#'; a comment starts with //"),
        [b'"' | b'\'', ..] => string_length(text.as_bytes()).ok_or("the string is not closed"),
        _ if text.starts_with(is_word_char) => Ok(text.find(|c| !is_word_char(c)).unwrap_or(text.len())),
        _ => Ok(text.chars().next().map_or(0, char::len_utf8)),
    }
}

/// `protox` reads `08` as 0. It calls `0088` out of range, or panics if it has debug assertions.
fn starts_with_bad_octal(text: &str) -> bool {
    if !text.starts_with('0') {
        return false;
    }

    let after = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let is_float = matches!(
        after.as_bytes(),
        [b'.', ..] | [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..]
    );
    !is_float && text[..text.len() - after.len()].contains(['8', '9'])
}

/// Whether digits after this text are the fraction or the exponent of a number.
fn continues_float(before: &str) -> bool {
    let before_exponent = before.strip_suffix(['+', '-']).and_then(|text| text.strip_suffix(['e', 'E']));
    before.ends_with('.') || before_exponent.is_some_and(ends_with_mantissa)
}

/// Whether the text ends with digits and an optional point that are not part of a name, as they are in `a1`.
fn ends_with_mantissa(text: &str) -> bool {
    let before = text.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    !before.ends_with(is_word_char) && text[before.len()..].parse::<f64>().is_ok()
}

fn string_length(text: &[u8]) -> Option<usize> {
    let mut escaped = false;
    for (index, &byte) in text.iter().enumerate().skip(1).take_while(|(_, byte)| **byte != b'\n') {
        if byte == text[0] && !escaped {
            return Some(index + 1);
        }
        escaped = byte == b'\\' && !escaped;
    }
    None
}

#[derive(Debug, thiserror::Error)]
enum LimitExceeded {
    #[error("the schema is nested more than {NESTING_MAX} levels deep")]
    Nesting,
    #[error("more than {RANGES_WITH_OPTIONS_MAX} extension ranges share these options")]
    RangesWithOptions,
    #[error("a name has more than {NESTING_MAX} dots")]
    Dots,
    #[error("a name has more than {NAME_BYTES_MAX} bytes")]
    NameBytes,
}

#[derive(Default)]
struct Limits<'a> {
    /// The closing brackets that are due. A wrong one closes nothing, so that depth is never underestimated.
    open: Vec<&'static str>,
    /// The first token of the current statement.
    keyword: Option<&'a str>,
    /// The commas in the current statement.
    commas: usize,
    /// The dots in the current name.
    dots: usize,
    /// The length of the current name, 0 between names.
    name_bytes: usize,
    after_dot: bool,
}

impl<'a> Limits<'a> {
    fn count(&mut self, token: &'a str) -> Result<(), LimitExceeded> {
        if token.trim().is_empty() {
            return Ok(());
        }
        self.count_statement(token)?;
        self.count_name(token)?;
        match token {
            "{" => self.open.push("}"),
            "<" => self.open.push(">"),
            _ if self.open.last() == Some(&token) => drop(self.open.pop()),
            _ => {}
        }
        if self.open.len() > NESTING_MAX {
            return Err(LimitExceeded::Nesting);
        }
        Ok(())
    }

    fn count_statement(&mut self, token: &'a str) -> Result<(), LimitExceeded> {
        match (*self.keyword.get_or_insert(token), token) {
            ("extensions", "[") if self.commas >= RANGES_WITH_OPTIONS_MAX => {
                return Err(LimitExceeded::RangesWithOptions);
            }
            (_, ",") => self.commas += 1,
            (_, ";" | "{" | "}") => {
                self.keyword = None;
                self.commas = 0;
            }
            _ => {}
        }
        Ok(())
    }

    fn count_name(&mut self, token: &str) -> Result<(), LimitExceeded> {
        match token {
            // They are part of an option's name, as in `(a.b).c`.
            "(" | ")" => return Ok(()),
            "." => {
                self.dots += 1;
                self.name_bytes += 1;
            }
            _ if !token.starts_with(is_word_char) => self.start_name(0),
            _ if self.after_dot => self.name_bytes += token.len(),
            _ => self.start_name(token.len()),
        }
        self.after_dot = token == ".";

        if self.dots > NESTING_MAX {
            return Err(LimitExceeded::Dots);
        }
        if self.name_bytes > NAME_BYTES_MAX {
            return Err(LimitExceeded::NameBytes);
        }
        Ok(())
    }

    fn start_name(&mut self, bytes: usize) {
        self.dots = 0;
        self.name_bytes = bytes;
    }
}
