//! The rows of a table of configuration keys.

use crate::Properties;

/// A configuration key. Tables of keys are constants, built with these methods.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Its name. A name that ends in `.*` stands for all keys with that prefix.
    pub name: &'static str,
    /// Other names with the same meaning, as another vendor's connector or an older version has them.
    pub aliases: &'static [&'static str],
    /// Which values it takes.
    pub ty: KeyType,
    /// What holds if it is not set.
    pub presence: Presence,
    /// How prominently a form shows it.
    pub importance: Importance,
    /// What it does, for the manual.
    pub doc: &'static str,
}

/// Which values a [`Key`] takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// Any text.
    String,
    /// Text that is never shown.
    Password,
    /// `true` or `false`, in any case.
    Boolean,
    /// An integer between two inclusive bounds.
    Integer(i64, i64),
    /// Items separated by commas.
    List,
    /// One of these words, in any case.
    Choice(&'static [&'static str]),
    /// A class name.
    Class,
}

/// What holds if a [`Key`] is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It has no value.
    Optional,
    /// The configuration is invalid.
    Required,
    /// It has this value.
    Default(&'static str),
    /// The same as if it is set: the key is accepted for compatibility, and its documentation says why it has no effect.
    Ignored,
    /// It has no value. The key restricts, masks or secures and is not implemented, so it may have only these values.
    Unsupported(&'static [&'static str]),
}

/// How prominently a form shows a [`Key`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    /// Most users set it.
    High,
    /// Some users set it.
    Medium,
    /// Few users set it.
    Low,
}

/// Why a value does not fit a [`KeyType`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum TypeMismatch {
    #[error("must be true or false")]
    Boolean,
    #[error("must be one of: {}", .0.join(", "))]
    Choice(&'static [&'static str]),
    #[error("must be an integer from {min} to {max}")]
    Integer { min: i64, max: i64 },
}

impl Key {
    /// An optional key.
    pub const fn new(name: &'static str, ty: KeyType, doc: &'static str) -> Self {
        Self { name, aliases: &[], ty, presence: Presence::Optional, importance: Importance::Medium, doc }
    }

    /// A key that gets its type from the caller of a [`Reader`](crate::Reader). An empty `default` stands for none.
    pub const fn text(name: &'static str, default: &'static str, doc: &'static str) -> Self {
        let key = Self::new(name, KeyType::String, doc);
        if default.is_empty() { key } else { key.default(default) }
    }

    /// A key that is accepted and has no effect, for the reason `why`.
    pub const fn ignored(name: &'static str, why: &'static str) -> Self {
        Self { presence: Presence::Ignored, importance: Importance::Low, ..Self::new(name, KeyType::String, why) }
    }

    /// A key that restricts, masks or secures and is not implemented. Setting it is an error, which ends with `remedy`.
    pub const fn unsupported(name: &'static str, remedy: &'static str) -> Self {
        Self::ignored(name, remedy).accepting(&[])
    }

    /// The same unsupported key, with the values that ask for nothing but what happens anyway.
    #[must_use]
    pub const fn accepting(self, values: &'static [&'static str]) -> Self {
        Self { presence: Presence::Unsupported(values), ..self }
    }

    /// The same key, which must be set.
    #[must_use]
    pub const fn required(self) -> Self {
        Self { presence: Presence::Required, importance: Importance::High, ..self }
    }

    /// The same key with a default.
    #[must_use]
    pub const fn default(self, value: &'static str) -> Self {
        Self { presence: Presence::Default(value), ..self }
    }

    /// The same key with other names.
    #[must_use]
    pub const fn aliases(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }

    /// The same key with another importance.
    #[must_use]
    pub const fn importance(self, importance: Importance) -> Self {
        Self { importance, ..self }
    }

    /// Its name and its aliases.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        [self.name].into_iter().chain(self.aliases.iter().copied())
    }

    /// Whether a key of a configuration is this one.
    pub fn covers(&self, name: &str) -> bool {
        self.names().any(|own| match own.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => own == name,
        })
    }

    /// The row of a table that describes a key of a configuration: the one with its name, or with its longest prefix.
    pub fn find<'a>(keys: &'a [Self], name: &str) -> Option<&'a Self> {
        let specificity = |key: &&Self| if key.names().any(|own| own == name) { usize::MAX } else { key.name.len() };

        // In reverse, because the first of equal rows must win and `max_by_key` returns the last.
        keys.iter().rev().filter(|key| key.covers(name)).max_by_key(specificity)
    }

    /// Whether the key is neither ignored nor unsupported.
    pub fn has_effect(&self) -> bool {
        !matches!(self.presence, Presence::Ignored | Presence::Unsupported(_))
    }

    /// Whether one of the key's names stands for all keys with a prefix.
    pub fn has_wildcard(&self) -> bool {
        self.names().any(|name| name.ends_with('*'))
    }

    /// The value that the key has if it is not set.
    pub fn default_value(&self) -> Option<&'static str> {
        match self.presence {
            Presence::Default(value) => Some(value),
            Presence::Optional | Presence::Required | Presence::Ignored | Presence::Unsupported(_) => None,
        }
    }

    /// The row with a name that the program itself has written, so a missing row is a bug.
    pub(crate) fn named<'a>(keys: &'a [Self], name: &str) -> &'a Self {
        keys.iter().find(|key| key.name == name).unwrap_or_else(|| panic!("{name} must be in the table of keys"))
    }

    /// The first of the key's names that is set, and its value, which is trimmed unless it is a password.
    pub(crate) fn entry_in<'a>(&self, properties: &'a Properties) -> Option<(&'static str, &'a str)> {
        let name = self.names().find(|name| properties.contains_key(*name))?;
        let value = &properties[name];
        Some((name, if self.ty == KeyType::Password { value } else { value.trim() }))
    }

    /// Checks a value that is not empty.
    pub(crate) fn check(&self, value: &str) -> Result<(), TypeMismatch> {
        match self.ty {
            KeyType::Boolean if find_word(&["true", "false"], value).is_none() => Err(TypeMismatch::Boolean),
            KeyType::Choice(words) if find_word(words, value).is_none() => Err(TypeMismatch::Choice(words)),
            KeyType::Integer(min, max) if !value.parse().is_ok_and(|number| (min..=max).contains(&number)) => {
                Err(TypeMismatch::Integer { min, max })
            }
            KeyType::String | KeyType::Password | KeyType::List | KeyType::Class => Ok(()),
            KeyType::Boolean | KeyType::Choice(_) | KeyType::Integer(..) => Ok(()),
        }
    }
}

/// The one of `words` that `value` equals, ignoring case.
pub(crate) fn find_word(words: &[&'static str], value: &str) -> Option<&'static str> {
    words.iter().copied().find(|word| word.eq_ignore_ascii_case(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exact_name_takes_precedence_and_then_the_longest_prefix() {
        let keys = [Key::text("a.*", "", ""), Key::text("a.b.*", "", ""), Key::text("c", "", "").aliases(&["a.b.c"])];
        for (name, expected) in [("a.x", Some("a.*")), ("a.b.x", Some("a.b.*")), ("a.b.c", Some("c")), ("a", None)] {
            assert_eq!(Key::find(&keys, name).map(|key| key.name), expected, "{name}");
        }
    }
}
