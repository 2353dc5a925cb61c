//! The position in a pattern, and the flags that hold there.

use std::fmt::Write as _;

use crate::{Error, Result};

/// The ranges of characters that all classes of a pattern may handle. It bounds the time and memory of a translation.
const RANGES_MAX: usize = 200_000;
/// How deeply groups may be nested, and classes.
pub(crate) const NESTING_MAX: usize = 50;
/// What ends a line in Java, unless the flag `d` is set.
pub(crate) const LINE_ENDS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Java,
    Re2,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Flags {
    pub ignores_case: bool,
    pub is_multiline: bool,
    pub dot_matches_all: bool,
    pub has_unix_lines: bool,
    pub has_comments: bool,
    pub has_unicode_case: bool,
    pub has_unicode_classes: bool,
}

pub(crate) struct Scanner<'a> {
    pub rest: &'a str,
    pub dialect: Dialect,
    pub flags: Flags,
    ranges: usize,
}

impl<'a> Scanner<'a> {
    pub fn new(pattern: &'a str, dialect: Dialect) -> Self {
        let is_re2 = dialect == Dialect::Re2;
        let flags = Flags { has_unix_lines: is_re2, has_unicode_case: is_re2, ..Flags::default() };
        Self { rest: pattern, dialect, flags, ranges: 0 }
    }

    pub fn is_java(&self) -> bool {
        self.dialect == Dialect::Java
    }

    /// The next character that is not white space or a comment under the flag `x`.
    pub fn peek(&mut self) -> Option<char> {
        while self.flags.has_comments {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\x0B', '\x0C', '\r']);
            if !self.rest.starts_with('#') {
                break;
            }
            self.rest = &self.rest[self.rest.find(self.line_ends()).unwrap_or(self.rest.len())..];
        }
        self.rest.chars().next()
    }

    pub fn take(&mut self) -> Option<char> {
        self.peek()?;
        self.take_verbatim()
    }

    /// The next character, even if it is white space.
    pub fn take_verbatim(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Skips `expected` if it comes next.
    pub fn accept(&mut self, expected: &str) -> bool {
        self.peek();
        let Some(rest) = self.rest.strip_prefix(expected) else { return false };
        self.rest = rest;
        true
    }

    /// Takes the text before `end`, and skips `end`.
    pub fn take_until(&mut self, end: &str) -> Result<&'a str> {
        let (taken, rest) =
            self.rest.split_once(end).ok_or_else(|| Error::invalid(format_args!("{end} is missing")))?;
        self.rest = rest;
        Ok(taken)
    }

    /// Appends the next digit to `number`, unless the result would exceed `max`.
    pub fn take_digit(&mut self, number: u32, radix: u32, max: u32) -> Option<u32> {
        let digit = self.peek()?.to_digit(radix)?;
        let longer = number.checked_mul(radix)?.checked_add(digit).filter(|longer| *longer <= max)?;
        self.take();
        Some(longer)
    }

    pub fn line_ends(&self) -> &'static [char] {
        if self.flags.has_unix_lines { &LINE_ENDS[..1] } else { &LINE_ENDS }
    }

    /// Counts work on ranges of characters against the limit of the pattern.
    pub fn charge(&mut self, ranges: usize) -> Result<()> {
        self.ranges += ranges;
        if self.ranges > RANGES_MAX { Err(Error::TooLarge) } else { Ok(()) }
    }
}

/// Replaces each character between `\Q` and `\E` with its escape.
pub(crate) fn unquote(pattern: &str, dialect: Dialect) -> String {
    let mut plain = String::new();
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('\\') {
        plain.push_str(before);
        if let Some(quoted) = after.strip_prefix('Q') {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            for character in literal.chars() {
                push_escaped(&mut plain, character);
            }
            // In RE2 an empty quotation still separates two quantifiers, as an empty list of flags does.
            if literal.is_empty() && dialect == Dialect::Re2 {
                plain.push_str("(?)");
            }
            rest = after;
        } else {
            // Any other escape is copied whole, so that `\\Q` starts no quotation.
            let mut characters = after.chars();
            plain.push('\\');
            plain.extend(characters.next());
            rest = characters.as_str();
        }
    }
    plain + rest
}

/// Writes a character in a form that Java, RE2 and the library read alike, in classes too.
pub(crate) fn push_escaped(pattern: &mut String, character: char) {
    write!(pattern, r"\x{{{:X}}}", u32::from(character)).expect("a string takes everything");
}
