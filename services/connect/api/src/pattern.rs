//! Regular expressions as Java's configurations use them.

use highwater_regex::{Regex, Replacement};

use crate::{Error, Result};

/// The longest pattern.
const PATTERN_BYTES_MAX: usize = 64 * 1024;

/// A regular expression of Java, whose matching takes bounded work.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles a pattern.
    pub fn new(pattern: &str) -> Result<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Error::config(format_args!("the pattern is longer than {PATTERN_BYTES_MAX} bytes")));
        }
        Regex::new(pattern).map(Self).map_err(Error::config)
    }

    /// Compiles a pattern that ignores the case of ASCII letters, as with Java's `CASE_INSENSITIVE`.
    pub fn ignoring_case(pattern: &str) -> Result<Self> {
        Self::new(&format!("(?i){pattern}"))
    }

    /// Whether the whole text matches, as in Java's `Matcher.matches`. A match that takes too much work fails.
    pub fn matches(&self, text: &str) -> bool {
        self.0.matches(text).unwrap_or(false)
    }

    /// Refuses a replacement that reads a group which Java may fill differently. As in Java, other mistakes show only
    /// when the replacement is used.
    pub fn check_groups_of(&self, replacement: &str) -> Result<()> {
        match Replacement::new(replacement, &self.0) {
            Err(error @ highwater_regex::Error::UnreadableGroup(..)) => Err(Error::config(error)),
            _ => Ok(()),
        }
    }

    /// Java's `Matcher.replaceFirst`: the replacement refers to groups by `$1` or `${name}`, and escapes with `\`.
    pub fn replace_first(&self, text: &str, replacement: &str) -> Result<String> {
        self.0.replace_first(text, &self.replacement(replacement)?).map_err(Error::data)
    }

    /// Java's `Matcher.replaceAll`.
    pub fn replace_all(&self, text: &str, replacement: &str) -> Result<String> {
        self.0.replace_all(text, &self.replacement(replacement)?).map_err(Error::data)
    }

    fn replacement(&self, replacement: &str) -> Result<Replacement> {
        Replacement::new(replacement, &self.0).map_err(Error::config)
    }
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
        assert!(matches(r"[\w-.]+", "shop.orders-1") && !matches(r"\w+", "Zoë"));
    }

    #[test]
    fn replacements_refer_to_groups_as_in_java() {
        let replace = |replacement| Pattern::new(r"(?<db>\w+)\.(\w+)").unwrap().replace_first("a.b!", replacement).ok();
        assert_eq!(replace(r"$2_x${db}\$$10").as_deref(), Some("b_xa$a0!"));
        assert_eq!([replace("$3"), replace("${no}"), replace("\\"), replace("$")], [None, None, None, None]);
    }
}
