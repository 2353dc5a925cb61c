//! Values that are checked when they are read.

use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::key::find_word;
use crate::{Key, Properties};

/// Reads properties with the aliases and defaults of a table. The caller chooses each value's type and bounds.
///
/// The methods panic if the table does not have the key.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    properties: &'a Properties,
    keys: &'static [Key],
}

/// Why a [`Reader`] rejects a value. Each variant starts with the key's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The value is not an integer between these inclusive bounds.
    #[error("{0} must be a number from {1} to {2}")]
    NotInRange(String, i64, i64),
    /// The value is none of these words.
    #[error("{0} must be one of {words}", words = .1.join(", "))]
    NotAChoice(String, &'static [&'static str]),
    /// The value does not parse as the requested type.
    #[error("{0} has an invalid value")]
    Malformed(String),
}

impl<'a> Reader<'a> {
    /// A reader of `properties` by the table `keys`.
    pub fn new(properties: &'a Properties, keys: &'static [Key]) -> Self {
        Self { properties, keys }
    }

    /// The value, trimmed unless it is a password. A key that is not set has its default, or else is empty.
    pub fn text(&self, name: &str) -> &'a str {
        let key = Key::named(self.keys, name);
        match key.entry_in(self.properties) {
            Some((_, value)) => value,
            None => key.default_value().unwrap_or_default(),
        }
    }

    /// The value as an integer in `range`. It may be in double quotes.
    pub fn integer(&self, name: &str, range: RangeInclusive<i64>) -> Result<i64, ReadError> {
        match self.unquoted(name).parse() {
            Ok(number) if range.contains(&number) => Ok(number),
            _ => Err(ReadError::NotInRange(name.to_owned(), *range.start(), *range.end())),
        }
    }

    /// The one of `words` that the value equals, ignoring case.
    pub fn choice(&self, name: &str, words: &'static [&'static str]) -> Result<&'static str, ReadError> {
        find_word(words, self.text(name)).ok_or_else(|| ReadError::NotAChoice(name.to_owned(), words))
    }

    /// The value as a number or a boolean. It may be in double quotes, and in any case.
    pub fn parsed<T: FromStr>(&self, name: &str) -> Result<T, ReadError> {
        self.unquoted(name).to_lowercase().parse().map_err(|_| ReadError::Malformed(name.to_owned()))
    }

    fn unquoted(&self, name: &str) -> &'a str {
        self.text(name).trim_matches('"')
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties::tests::properties;

    const KEYS: &[Key] = &[
        Key::text("threads", "1", "").aliases(&["workers"]),
        Key::text("reset", "earliest", ""),
        Key::text("enable", "", ""),
    ];

    #[test]
    fn only_a_key_that_is_not_set_has_its_default() {
        let written = properties(&[("threads", " ")]);
        let reader = Reader::new(&written, KEYS);
        assert_eq!(["threads", "reset", "enable"].map(|name| reader.text(name)), ["", "earliest", ""]);
    }

    #[test]
    fn values_are_read_through_aliases_quotes_and_any_case() {
        let written = properties(&[("workers", " \"8\" "), ("reset", "LATEST"), ("enable", "\"True\"")]);
        let reader = Reader::new(&written, KEYS);

        assert_eq!(reader.integer("threads", 1..=8), Ok(8));
        assert_eq!(reader.choice("reset", &["earliest", "latest"]), Ok("latest"));
        assert_eq!(reader.parsed("enable"), Ok(true));
    }

    #[test]
    fn an_error_names_the_key_and_not_the_value() {
        let written = properties(&[("threads", "9"), ("reset", "c"), ("enable", "yes")]);
        let reader = Reader::new(&written, KEYS);

        assert_eq!(reader.integer("threads", 1..=8).unwrap_err().to_string(), "threads must be a number from 1 to 8");
        assert_eq!(reader.choice("reset", &["a", "b"]).unwrap_err().to_string(), "reset must be one of a, b");
        assert_eq!(reader.parsed::<bool>("enable").unwrap_err().to_string(), "enable has an invalid value");
    }
}
