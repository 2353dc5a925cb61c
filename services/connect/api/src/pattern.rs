//! Regular expressions as Java's configurations use them.

#![expect(clippy::disallowed_types, reason = "the cell belongs to one pattern, and is no global")]

use std::sync::{Arc, OnceLock};

use highwater_regex::{Regex, Replacement};

use crate::{Error, Result};

/// The longest pattern.
const PATTERN_BYTES_MAX: usize = 64 * 1024;

/// A regular expression of Java, whose matching takes bounded work.
#[derive(Clone, Debug)]
pub struct Pattern {
    regex: Regex,
    source: Arc<str>,
    /// The first error of [`Self::selects`]. Clones share it.
    failure: Arc<OnceLock<Error>>,
}

impl Pattern {
    /// Compiles a pattern.
    pub fn new(pattern: &str) -> Result<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Error::config(format_args!("the pattern is longer than {PATTERN_BYTES_MAX} bytes")));
        }

        let regex = Regex::new(pattern).map_err(Error::config)?;
        Ok(Self { regex, source: pattern.into(), failure: Arc::default() })
    }

    /// Compiles a pattern that ignores the case of ASCII letters, as with Java's `CASE_INSENSITIVE`.
    pub fn ignoring_case(pattern: &str) -> Result<Self> {
        Self::new(&format!("(?i){pattern}"))
    }

    /// Whether the whole name matches, as in Java's `Matcher.matches`. Too much work is an error that quotes the name.
    pub fn matches(&self, name: &str) -> Result<bool> {
        self.regex.matches(name).map_err(|error| {
            Error::config(format_args!("cannot match {name:.250} with {:.250}: {error}", self.source))
                .with_remedy("Simplify the pattern.")
        })
    }

    /// Whether one of the names matches.
    pub fn matches_any(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Result<bool> {
        for name in names {
            if self.matches(name.as_ref())? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// [`Self::matches`] as a predicate, for filters that are consulted in many places. An error is deferred: call
    /// [`Self::check`] before anything that depends on the result is written or sent.
    pub fn selects(&self, name: &str) -> bool {
        self.matches(name).unwrap_or_else(|error| {
            self.failure.get_or_init(|| error);
            false
        })
    }

    /// Fails if a call of [`Self::selects`] has failed.
    pub fn check(&self) -> Result<()> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// Refuses a replacement that reads a group which Java may fill differently. As in Java, other mistakes show only
    /// when the replacement is used.
    pub fn check_groups_of(&self, replacement: &str) -> Result<()> {
        match Replacement::new(replacement, &self.regex) {
            Err(error @ highwater_regex::Error::UnreadableGroup(..)) => Err(Error::config(error)),
            _ => Ok(()),
        }
    }

    /// Java's `Matcher.replaceFirst`: the replacement refers to groups by `$1` or `${name}`, and escapes with `\`.
    pub fn replace_first(&self, text: &str, replacement: &str) -> Result<String> {
        self.regex.replace_first(text, &self.replacement(replacement)?).map_err(Error::data)
    }

    /// Java's `Matcher.replaceAll`.
    pub fn replace_all(&self, text: &str, replacement: &str) -> Result<String> {
        self.regex.replace_all(text, &self.replacement(replacement)?).map_err(Error::data)
    }

    fn replacement(&self, replacement: &str) -> Result<Replacement> {
        Replacement::new(replacement, &self.regex).map_err(Error::config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_text_must_match() {
        let matches = |pattern, text| Pattern::new(pattern).unwrap().matches(text).unwrap();
        assert!(matches("a|ab", "ab") && !matches("a", "ab"));
        assert!(matches("(?!_).*", "orders") && !matches("(?!_).*", "_schemas"));
        assert!(matches(r"\Qa.b\E\d", "a.b1") && !matches(r"\Qa.b\E\d", "axb1"));
        assert!(matches(r"[\w-.]+", "shop.orders-1") && !matches(r"\w+", "Zoë"));
    }

    #[test]
    fn too_much_backtracking_is_an_error_at_once_or_at_the_check() {
        let pattern = Pattern::new(r"(a|aa)+\1b").unwrap();
        let name = format!("{}cb", "a".repeat(50));
        let error = pattern.matches(&name).unwrap_err();
        assert!(error.cause.contains(&name) && error.cause.ends_with("too much backtracking"), "{error}");

        assert!(pattern.selects("aab"));
        assert_eq!(pattern.check(), Ok(()));
        pattern.selects(&name);
        assert_eq!(pattern.check(), Err(error));
    }

    #[test]
    fn replacements_refer_to_groups_as_in_java() {
        let replace = |replacement| Pattern::new(r"(?<db>\w+)\.(\w+)").unwrap().replace_first("a.b!", replacement).ok();
        assert_eq!(replace(r"$2_x${db}\$$10").as_deref(), Some("b_xa$a0!"));
        assert_eq!([replace("$3"), replace("${no}"), replace("\\"), replace("$")], [None, None, None, None]);
    }
}
