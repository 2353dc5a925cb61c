//! Regular expressions as Java's configurations use them.

use fancy_regex::{Captures, Regex, RegexBuilder};

use crate::{Error, Result};

/// The longest pattern.
const PATTERN_BYTES_MAX: usize = 64 * 1024;
/// The most backtracking steps of one match. Only look-around and backreferences need any.
const BACKTRACK_MAX: usize = 100_000;

/// A regular expression, with look-around and backreferences, whose matching takes bounded work.
#[derive(Clone, Debug)]
pub struct Pattern {
    anywhere: Regex,
    whole: Regex,
}

impl Pattern {
    /// Compiles a pattern.
    pub fn new(pattern: &str) -> Result<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Error::config(format_args!("the pattern is longer than {PATTERN_BYTES_MAX} bytes")));
        }

        let pattern = unquote(pattern);
        let compile = |pattern: &str| {
            let regex = RegexBuilder::new(pattern).backtrack_limit(BACKTRACK_MAX).build();
            regex.map_err(|error| Error::config(format_args!("invalid regular expression: {error}")))
        };
        Ok(Self { anywhere: compile(&pattern)?, whole: compile(&format!(r"\A(?:{pattern})\z"))? })
    }

    /// Compiles a pattern that ignores case.
    pub fn ignoring_case(pattern: &str) -> Result<Self> {
        Self::new(&format!("(?i){pattern}"))
    }

    /// Whether the whole text matches, as in Java's `Matcher.matches`. A match that takes too much work fails.
    pub fn matches(&self, text: &str) -> bool {
        self.whole.is_match(text).unwrap_or(false)
    }

    /// Java's `Matcher.replaceFirst`: the replacement refers to groups by `$1` or `${name}`, and escapes with `\`.
    pub fn replace_first(&self, text: &str, replacement: &str) -> Result<String> {
        let Some(captures) = self.anywhere.captures(text).map_err(Error::data)? else { return Ok(text.to_owned()) };
        let found = captures.get(0).expect("a match has group 0");
        let invalid = || Error::config(format_args!("the replacement '{replacement}' has an invalid reference"));

        let mut replaced = text[..found.start()].to_owned();
        let mut rest = replacement;
        while let Some(at) = rest.find(['$', '\\']) {
            let (inserted, after) = match rest[at..].split_at(1) {
                ("$", reference) => self.group(&captures, reference).ok_or_else(invalid)?,
                (_, escaped) => split_first_char(escaped).ok_or_else(invalid)?,
            };
            replaced.push_str(&rest[..at]);
            replaced.push_str(inserted);
            rest = after;
        }
        Ok(replaced + rest + &text[found.end()..])
    }

    /// The text of the group that `reference` starts with, and what follows the reference.
    fn group<'a>(&self, captures: &Captures<'a, str>, reference: &'a str) -> Option<(&'a str, &'a str)> {
        let (index, rest) = match reference.strip_prefix('{') {
            Some(named) => {
                let (name, rest) = named.split_once('}')?;
                let index = self.anywhere.capture_names().position(|group| group == Some(name))?;
                (index, rest)
            }
            None => split_group_number(reference, captures.len())?,
        };
        Some((captures.get(index).map_or("", |group| group.as_str()), rest))
    }
}

/// Splits off the longest run of leading digits that is the number of a group.
fn split_group_number(reference: &str, group_count: usize) -> Option<(usize, &str)> {
    let digits_max = reference.bytes().take_while(u8::is_ascii_digit).count();
    for digits in (1..=digits_max).rev() {
        let (number, rest) = reference.split_at(digits);
        if let Ok(index) = number.parse()
            && index < group_count
        {
            return Some((index, rest));
        }
    }
    None
}

fn split_first_char(text: &str) -> Option<(&str, &str)> {
    let first = text.chars().next()?;
    Some(text.split_at(first.len_utf8()))
}

/// Replaces Java's `\Q...\E` with escaped text.
fn unquote(pattern: &str) -> String {
    let mut plain = String::new();
    let mut rest = pattern;
    while let Some((before, after)) = rest.split_once('\\') {
        plain.push_str(before);
        rest = match after.strip_prefix('Q') {
            Some(quoted) => {
                let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
                plain.push_str(&fancy_regex::escape(literal));
                after
            }
            None => {
                // Any other escape is copied whole, so that `\\Q` starts no quotation.
                let (escaped, after) = split_first_char(after).unwrap_or_default();
                plain.extend(["\\", escaped]);
                after
            }
        };
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_text_must_match() {
        let matches = |pattern, text| Pattern::new(pattern).unwrap().matches(text);
        assert!(matches("a|ab", "ab") && !matches("a", "ab"));
        assert!(matches("(?!_).*", "orders") && !matches("(?!_).*", "_schemas"));
        assert!(matches(r"\Qa.b\E\d", "a.b1") && !matches(r"\Qa.b\E\d", "axb1"));
    }

    #[test]
    fn replacements_refer_to_groups_as_in_java() {
        let replace = |replacement| Pattern::new(r"(?<db>\w+)\.(\w+)").unwrap().replace_first("a.b!", replacement).ok();
        assert_eq!(replace(r"$2_x${db}\$$10").as_deref(), Some("b_xa$a0!"));
        assert_eq!([replace("$3"), replace("${no}"), replace("\\"), replace("$")], [None, None, None, None]);
    }
}
