//! The rows of a table of configuration keys.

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

impl Key {
    /// An optional key.
    pub const fn new(name: &'static str, ty: KeyType, doc: &'static str) -> Self {
        Self { name, aliases: &[], ty, presence: Presence::Optional, importance: Importance::Medium, doc }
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
        self.names().any(|own| own.strip_suffix('*').map_or(own == name, |prefix| name.starts_with(prefix)))
    }

    /// The row of a table that describes a key of a configuration: the one with its name, or with its longest prefix.
    pub fn find<'a>(keys: &'a [Self], name: &str) -> Option<&'a Self> {
        let covering = keys.iter().rev().filter(|key| key.covers(name));
        covering.max_by_key(|key| if key.names().any(|own| own == name) { usize::MAX } else { key.name.len() })
    }

    /// Whether the key is neither ignored nor unsupported.
    pub fn has_effect(&self) -> bool {
        !matches!(self.presence, Presence::Ignored | Presence::Unsupported(_))
    }

    /// Checks a value that is not empty. The message leaves it out, since a provider may have supplied it.
    pub(crate) fn check(&self, value: &str) -> Result<(), String> {
        let is_among = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(value));
        match self.ty {
            KeyType::Boolean if !is_among(&["true", "false"]) => Err("must be true or false".to_owned()),
            KeyType::Choice(words) if !is_among(words) => Err(format!("must be one of: {}", words.join(", "))),
            KeyType::Integer(min, max) if !value.parse().is_ok_and(|number| (min..=max).contains(&number)) => {
                Err(format!("must be an integer from {min} to {max}"))
            }
            KeyType::String | KeyType::Password | KeyType::List | KeyType::Class => Ok(()),
            KeyType::Boolean | KeyType::Choice(_) | KeyType::Integer(..) => Ok(()),
        }
    }
}
