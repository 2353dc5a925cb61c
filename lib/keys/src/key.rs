//! The rows of a table of configuration keys.

use crate::error::{Refusal, invalid, nearest};
use crate::secrets::misplaced_secret;
use crate::{KeyType, Properties, Value};

/// The longest value of a broker's, topic's or group's key: responses carry it with a length of 16 bits.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// A configuration key. Tables of keys are constants, built with these methods.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Its name. A name that ends in `.*` stands for all keys with that prefix.
    pub name: &'static str,
    /// Other names with the same meaning, as another vendor's connector has them.
    pub aliases: &'static [&'static str],
    /// Which values it takes.
    pub ty: KeyType,
    /// What narrows or widens the values of its type.
    pub check: Option<Check>,
    /// The value that it has if it is not set; `None` is Kafka's null.
    pub default: Option<&'static str>,
    /// Whether it must be set, and whether setting it has an effect.
    pub presence: Presence,
    /// How prominently a form shows it.
    pub importance: Importance,
    /// Whether AlterConfigs may not change it.
    pub is_read_only: bool,
    /// Whether DescribeConfigs leaves it out: for tests and experts, as in Kafka.
    pub is_internal: bool,
    /// The broker keys that provide the default for a topic or group key, highest precedence first.
    pub synonyms: &'static [Synonym],
    /// What it does, for the manual.
    pub doc: &'static str,
}

/// A rule for the values of a [`Key`] that its type does not express.
#[derive(Clone, Copy, Debug)]
pub enum Check {
    /// This integer is valid too, although it is outside the bounds.
    Or(i64),
    /// Only this value is valid: any other would enable a feature that Highwater lacks.
    Only(&'static str),
    /// Only the values that this function accepts are valid. Its error is the reason for the rejection.
    With(fn(&str) -> Result<(), String>),
}

/// Whether a [`Key`] must be set, and whether setting it has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It may be set.
    Optional,
    /// It must be set.
    Required,
    /// It is accepted for compatibility, and has no effect.
    Ignored,
    /// It restricts, masks or secures and is not implemented, so it may have only these values.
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

/// A broker key that provides the default for a topic or group key.
#[derive(Clone, Copy, Debug)]
pub struct Synonym {
    /// The broker's key.
    pub key: &'static str,
    /// The factor between the units: 3,600,000 for a synonym in hours of a key in milliseconds.
    pub scale: i64,
}

impl Key {
    /// An optional key without a default.
    pub const fn new(name: &'static str, ty: KeyType, doc: &'static str) -> Self {
        Self {
            name,
            aliases: &[],
            ty,
            check: None,
            default: None,
            presence: Presence::Optional,
            importance: Importance::Medium,
            is_read_only: false,
            is_internal: false,
            synonyms: &[],
            doc,
        }
    }

    /// A key that takes any text and has no effect, for the reason `why`.
    pub const fn ignored(name: &'static str, why: &'static str) -> Self {
        Self::new(name, KeyType::String, why).without_effect()
    }

    /// A key that restricts, masks or secures and is not implemented. Setting it is an error, which ends with `remedy`.
    pub const fn unsupported(name: &'static str, remedy: &'static str) -> Self {
        Self::ignored(name, remedy).accepting(&[])
    }

    /// The same key, which is validated and has no effect.
    #[must_use]
    pub const fn without_effect(self) -> Self {
        Self { presence: Presence::Ignored, importance: Importance::Low, ..self }
    }

    /// The same unsupported key, with the values that ask for nothing but what happens anyway.
    #[must_use]
    pub const fn accepting(self, values: &'static [&'static str]) -> Self {
        Self { presence: Presence::Unsupported(values), ..self }
    }

    /// The same key, which must be set.
    #[must_use]
    pub const fn required(self) -> Self {
        Self { presence: Presence::Required, default: None, importance: Importance::High, ..self }
    }

    /// The same key with a default.
    #[must_use]
    pub const fn default(self, value: &'static str) -> Self {
        Self { default: Some(value), ..self }
    }

    /// The same key with a further rule for its values.
    #[must_use]
    pub const fn check(self, check: Check) -> Self {
        Self { check: Some(check), ..self }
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

    /// The same key, changeable only with a restart.
    #[must_use]
    pub const fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// The same key, left out by DescribeConfigs.
    #[must_use]
    pub const fn internal(self) -> Self {
        Self { is_internal: true, ..self }
    }

    /// The same key, with the broker keys that provide its default.
    #[must_use]
    pub const fn from(self, synonyms: &'static [Synonym]) -> Self {
        Self { synonyms, ..self }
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

    /// The same as [`Key::find`] by a binary search, for a table that is sorted and has no aliases or wildcards.
    pub fn find_sorted<'a>(keys: &'a [Self], name: &str) -> Option<&'a Self> {
        let row = keys.binary_search_by(|key| key.name.cmp(name)).ok()?;
        Some(&keys[row])
    }

    /// Looks up a key in a sorted table and parses a value for it.
    ///
    /// # Errors
    /// The key is unknown or the value is invalid.
    pub fn parse_in(keys: &[Self], name: &str, value: &str) -> Result<Value, Refusal> {
        let Some(key) = Self::find_sorted(keys, name) else {
            let nearest = nearest(name, keys.iter().map(|key| key.name)).map(str::to_owned);
            return Err(Refusal::UnknownKey { key: name.to_owned(), nearest });
        };
        key.parse(value).map_err(|reason| invalid(name, value, reason))
    }

    /// Whether the key is neither ignored nor unsupported.
    pub fn has_effect(&self) -> bool {
        !matches!(self.presence, Presence::Ignored | Presence::Unsupported(_))
    }

    /// Whether one of the key's names stands for all keys with a prefix.
    pub fn has_wildcard(&self) -> bool {
        self.names().any(|name| name.ends_with('*'))
    }

    /// Whether its value must not be shown.
    pub fn is_sensitive(&self) -> bool {
        self.ty == KeyType::Password
    }

    /// The documentation for DescribeConfigs, with a note if the key is ignored.
    pub fn documentation(&self) -> String {
        if self.has_effect() {
            self.doc.to_owned()
        } else {
            format!("{} Highwater accepts this key but ignores it.", self.doc)
        }
    }

    /// Parses a value that a broker will log and send in responses, unless the key is sensitive.
    ///
    /// # Errors
    /// The reason, as the end of a sentence that starts with the value.
    pub fn parse(&self, text: &str) -> Result<Value, String> {
        if text.len() > VALUE_BYTES_MAX {
            return Err(format!("must not be longer than {VALUE_BYTES_MAX} bytes"));
        }
        if let Some(reason) = misplaced_secret(text).filter(|_| !self.is_sensitive()) {
            return Err(reason.to_owned());
        }
        self.value_of(text.trim())
    }

    /// Applies the type and the check to a trimmed text.
    pub(crate) fn value_of(&self, text: &str) -> Result<Value, String> {
        let value = self.ty.parse(self.name, text);
        match self.check {
            None => value,
            Some(Check::Or(other)) if text.parse() == Ok(other) => Ok(Value::Integer(other)),
            Some(Check::Or(other)) => value.map_err(|reason| format!("{reason}, or {other}")),
            Some(Check::Only(only)) if text.eq_ignore_ascii_case(only) => value,
            Some(Check::Only(only)) => value.and(Err(format!("is not supported: Highwater only has {only:?}"))),
            Some(Check::With(check)) => value.and_then(|value| check(text).map(|()| value)),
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
        Some((name, if self.is_sensitive() { value } else { value.trim() }))
    }
}

impl Synonym {
    /// A synonym in the same unit.
    pub const fn same(key: &'static str) -> Self {
        Self::scaled(key, 1)
    }

    /// A synonym whose unit is `scale` times as large.
    pub const fn scaled(key: &'static str, scale: i64) -> Self {
        Self { key, scale }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn key(name: &'static str) -> Key {
        Key::new(name, KeyType::String, "")
    }

    #[test]
    fn an_exact_name_takes_precedence_and_then_the_longest_prefix() {
        let keys = [key("a.*"), key("a.b.*"), key("c").aliases(&["a.b.c"])];
        for (name, expected) in [("a.x", Some("a.*")), ("a.b.x", Some("a.b.*")), ("a.b.c", Some("c")), ("a", None)] {
            assert_eq!(Key::find(&keys, name).map(|key| key.name), expected, "{name}");
        }
    }

    #[test]
    fn a_value_is_trimmed_and_rejected_if_no_response_could_carry_it() {
        assert_eq!(key("a").parse(" x "), Ok(Value::Text("x".into())));
        assert_eq!(key("a").parse(&"x".repeat(32767)), Ok(Value::Text("x".repeat(32767))));
        assert_eq!(key("a").parse(&"x".repeat(32768)).unwrap_err(), "must not be longer than 32767 bytes");
    }

    #[test]
    fn a_check_widens_or_narrows_the_type() {
        let level = Key::new("level", KeyType::Integer(1, 9), "").check(Check::Or(-1));
        assert_eq!(level.parse("-1"), Ok(Value::Integer(-1)));
        assert_eq!(level.parse("0").unwrap_err(), "must be between 1 and 9, or -1");

        let switch = Key::new("switch", KeyType::Boolean, "").check(Check::Only("false"));
        assert_eq!(switch.parse("FALSE"), Ok(Value::Boolean(false)));
        assert_eq!(switch.parse("true").unwrap_err(), "is not supported: Highwater only has \"false\"");
    }
}
