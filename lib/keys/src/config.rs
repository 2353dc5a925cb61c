//! A configuration that was checked against a table of keys.

use std::fmt::{self, Display};

use crate::{Key, KeyType, Presence, Properties, is_protective, list_items};

/// Properties whose values fit their keys, so reading one cannot fail.
///
/// The methods that take a key's name panic if the table does not have it, or has it with another type.
#[derive(Clone)]
pub struct Config {
    properties: Properties,
    keys: &'static [Key],
}

/// What is wrong with one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The key's name.
    pub key: String,
    /// What is wrong with its value, or why it is needed.
    pub message: String,
}

impl Config {
    /// Checks the properties that `keys` describes, and keeps the others as they are.
    pub fn new(properties: Properties, keys: &'static [Key]) -> Result<Self, Vec<Problem>> {
        let config = Self { properties, keys };

        let mut problems: Vec<_> = keys.iter().filter_map(|key| config.missing_or_invalid(key)).collect();
        for (name, value) in &config.properties {
            problems.extend(config.ineffective_protection(name, value.trim()));
        }

        if problems.is_empty() { Ok(config) } else { Err(problems) }
    }

    /// All properties, also those that the table does not have.
    pub fn properties(&self) -> &Properties {
        &self.properties
    }

    /// Whether the user has set the key.
    pub fn is_set(&self, name: &str) -> bool {
        Key::named(self.keys, name).entry_in(&self.properties).is_some()
    }

    /// The value or the default. It is trimmed unless it is a password, and a choice is spelled as in the table. An empty
    /// value counts as not set, except in a string, a password or a list.
    pub fn optional(&self, name: &str) -> Option<&str> {
        let key = Key::named(self.keys, name);
        let Some((_, value)) = key.entry_in(&self.properties) else { return key.default };

        let may_be_empty = matches!(key.ty, KeyType::String | KeyType::Password | KeyType::List);
        if value.is_empty() && !may_be_empty { key.default } else { Some(spelled_for(key, value)) }
    }

    /// The value of a key that is required or has a default.
    pub fn string(&self, name: &str) -> &str {
        self.optional(name).unwrap_or_else(|| panic!("{name} must be required or have a default"))
    }

    /// The value of a boolean key; false if it has none.
    pub fn boolean(&self, name: &str) -> bool {
        self.optional(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The value of an integer key that is required or has a default. Its bounds must fit `T`.
    pub fn integer<T: TryFrom<i64>>(&self, name: &str) -> T {
        self.optional_integer(name).unwrap_or_else(|| panic!("{name} must be required or have a default"))
    }

    /// The value of an integer key, if it has one. Its bounds must fit `T`.
    pub fn optional_integer<T: TryFrom<i64>>(&self, name: &str) -> Option<T> {
        let number = self.optional(name)?.parse::<i64>().ok().and_then(|number| T::try_from(number).ok());
        Some(number.unwrap_or_else(|| panic!("{name} must be an integer key whose bounds fit the type")))
    }

    /// The items of a list, trimmed, without empty ones.
    pub fn list(&self, name: &str) -> Vec<&str> {
        list_items(self.optional(name).unwrap_or_default()).collect()
    }

    fn missing_or_invalid(&self, key: &Key) -> Option<Problem> {
        match key.entry_in(&self.properties) {
            // Unlike a broker's, a service's list may have empty items.
            Some((_, value)) if !value.is_empty() && key.ty == KeyType::List => None,
            Some((name, value)) if !value.is_empty() => {
                key.value_of(spelled_for(key, value)).err().map(|reason| Problem::new(name, reason))
            }
            _ if key.presence == Presence::Required => Some(Problem::new(key.name, "is required")),
            _ => None,
        }
    }

    /// The problem with a property that restricts, masks or secures, and would have no effect.
    fn ineffective_protection(&self, name: &str, value: &str) -> Option<Problem> {
        if value.is_empty() {
            return None;
        }

        let key = Key::find(self.keys, name)?;
        if let Presence::Unsupported(harmless) = key.presence {
            let is_harmless = find_word(harmless, value).is_some();
            return (!is_harmless).then(|| Problem::new(name, format_args!("is not supported. {}", key.doc)));
        }

        // A row with a wildcard lists different keys, and not the names of one.
        let is_one_key = key.has_effect() && !key.has_wildcard();
        let (preferred, effective) = key.entry_in(&self.properties)?;
        let is_shadowed = is_one_key && effective.trim() != value && is_protective(name);
        is_shadowed.then(|| Problem::new(name, format_args!("is another name of {preferred}; set only one of them")))
    }
}

/// Shows only the keys, since the values may be secrets.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.properties.keys()).finish()
    }
}

impl Problem {
    /// A problem with `key`.
    pub fn new(key: impl Into<String>, message: impl Display) -> Self {
        Self { key: key.into(), message: message.to_string() }
    }

    /// All problems in one line.
    pub fn joined(problems: &[Self]) -> String {
        problems.iter().map(Self::to_string).collect::<Vec<_>>().join("; ")
    }
}

impl Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.message)
    }
}

/// A choice as the table spells it. Only a text keeps the quotes that an environment file may put around a value.
fn spelled_for<'a>(key: &Key, value: &'a str) -> &'a str {
    match key.ty {
        KeyType::Choice(words) => find_word(words, value.trim_matches('"')).unwrap_or(value),
        KeyType::Boolean
        | KeyType::Short(..)
        | KeyType::Integer(..)
        | KeyType::Long(..)
        | KeyType::Double
        | KeyType::Fraction => value.trim_matches('"'),
        KeyType::String | KeyType::Password | KeyType::Class | KeyType::List | KeyType::Choices(_) => value,
    }
}

/// The one of `words` that `value` equals, ignoring case.
fn find_word(words: &[&'static str], value: &str) -> Option<&'static str> {
    words.iter().copied().find(|word| word.eq_ignore_ascii_case(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties::tests::properties;

    const KEYS: &[Key] = &[
        Key::new("user", KeyType::String, "").required().aliases(&["username"]),
        Key::new("password", KeyType::Password, ""),
        Key::new("port", KeyType::Integer(1, 65535), "").default("5432"),
        Key::new("mode", KeyType::Choice(&["insert", "upsert"]), "").default("insert"),
        Key::new("exclude", KeyType::List, "").aliases(&["blacklist"]),
        Key::unsupported("mask.*", "Use a transform.").accepting(&["false"]),
        Key::new("security", KeyType::String, "").aliases(&["ssl.*"]),
        Key::new("mask.character", KeyType::String, ""),
    ];

    fn config(pairs: &[(&str, &str)]) -> Result<Config, Vec<Problem>> {
        Config::new(properties(pairs), KEYS)
    }

    #[test]
    fn values_are_read_through_aliases_defaults_and_any_case() {
        let config = config(&[("username", " a "), ("password", " p "), ("port", ""), ("mode", "UPSERT")]).unwrap();
        assert_eq!([config.string("user"), config.string("password"), config.string("mode")], ["a", " p ", "upsert"]);
        assert_eq!(config.integer::<u16>("port"), 5432);
        assert!(!format!("{config:?}").contains(" p "));
    }

    #[test]
    fn a_number_may_be_quoted_and_a_text_keeps_its_quotes() {
        let config = config(&[("user", "\"a\""), ("port", " \"8\" ")]).unwrap();
        assert_eq!((config.string("user"), config.integer::<u16>("port")), ("\"a\"", 8));
    }

    #[test]
    fn a_key_that_restricts_is_obeyed_or_rejected() {
        let cause =
            |pairs: &[_]| config(&[pairs, &[("user", "a")]].concat()).err().map(|problems| Problem::joined(&problems));
        assert_eq!(cause(&[("mask.a", "FALSE"), ("mask.b", ""), ("mask.character", "x"), ("blacklist", "a")]), None);
        assert_eq!(cause(&[("security", "a"), ("ssl.key", "b")]), None);
        assert_eq!(cause(&[("mask.a", "b")]).unwrap(), "mask.a: is not supported. Use a transform.");
        assert_eq!(
            cause(&[("exclude", ""), ("blacklist", "a")]).unwrap(),
            "blacklist: is another name of exclude; set only one of them"
        );
    }

    #[test]
    fn every_bad_key_is_named() {
        let problems = config(&[("port", "0"), ("mode", "merge")]).unwrap_err();
        assert_eq!(
            Problem::joined(&problems),
            "user: is required; port: must be between 1 and 65535; mode: must be one of insert, upsert"
        );
    }
}
