//! The manifest: a connector program's response to `describe`, with its class, capabilities and configuration keys.

use std::collections::BTreeSet;

use highwater_connect_api::{Config, Description, Key, KeyType, Properties};
use serde::Deserialize;

/// The version of the protocol.
pub(crate) const PROTOCOL: u32 = 1;
/// The most keys of a program.
const KEYS_MAX: usize = 1024;
/// The longest name of a class or a key.
const NAME_BYTES_MAX: usize = 200;

/// The key that every program has.
pub(crate) const TIMEOUT: Key = Key::new(
    "program.timeout.ms",
    KeyType::Integer(1, 3_600_000),
    "How long the program may take to respond to a request before its task fails.",
)
.default("30000");

/// The result of `describe`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    protocol: u32,
    class: String,
    #[serde(default)]
    summary: String,
    pub direction: Flow,
    #[serde(default)]
    pub exactly_once: bool,
    /// Whether it takes the request `plan`.
    #[serde(default)]
    pub plans: bool,
    /// Whether keys, values and headers are in the envelope of `JsonConverter`.
    #[serde(default)]
    pub schemas: bool,
    #[serde(default)]
    pub keys: Vec<Declared>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Flow {
    Source,
    Sink,
}

/// A key of a program.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Declared {
    pub name: String,
    #[serde(rename = "type", default)]
    pub ty: DeclaredType,
    #[serde(default)]
    doc: String,
    #[serde(default)]
    required: bool,
    default: Option<String>,
    min: Option<i64>,
    max: Option<i64>,
    #[serde(default)]
    choices: Vec<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DeclaredType {
    #[default]
    String,
    Password,
    Boolean,
    Integer,
    List,
    Choice,
    Path,
    Host,
}

/// Why a [`Manifest`] is rejected.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ManifestError {
    #[error("it needs protocol {0}, and this worker has protocol {PROTOCOL}")]
    UnsupportedProtocol(u32),
    #[error("it has more than {KEYS_MAX} keys")]
    TooManyKeys,
    #[error("the key {0} is reserved, or is declared twice")]
    KeyTaken(String),
    #[error("the key {0} is required, or its default does not fit")]
    InvalidDefault(String),
    #[error("the name {0:?} must have 1 to {NAME_BYTES_MAX} letters, digits, dots, hyphens and underscores")]
    InvalidName(String),
}

impl Manifest {
    /// Checks the manifest and describes its connector. The memory is never freed: programs are found only once.
    pub fn description(&self) -> Result<Description, ManifestError> {
        if self.protocol != PROTOCOL {
            return Err(ManifestError::UnsupportedProtocol(self.protocol));
        }
        if self.keys.len() > KEYS_MAX {
            return Err(ManifestError::TooManyKeys);
        }
        check_name(&self.class)?;

        let mut seen = BTreeSet::new();
        for key in &self.keys {
            if key.name.starts_with("program.") || !seen.insert(&key.name) {
                return Err(ManifestError::KeyTaken(key.name.clone()));
            }
        }

        let mut keys = self.keys.iter().map(Declared::key).collect::<Result<Vec<_>, _>>()?;
        keys.push(TIMEOUT);
        Ok(Description { classes: vec![leak(&self.class)].leak(), summary: leak(&self.summary), keys: keys.leak() })
    }
}

impl Declared {
    fn key(&self) -> Result<Key, ManifestError> {
        check_name(&self.name)?;
        let ty = match self.ty {
            DeclaredType::String | DeclaredType::Path | DeclaredType::Host => KeyType::String,
            DeclaredType::Password => KeyType::Password,
            DeclaredType::Boolean => KeyType::Boolean,
            DeclaredType::Integer => KeyType::Integer(self.min.unwrap_or(i64::MIN), self.max.unwrap_or(i64::MAX)),
            DeclaredType::List => KeyType::List,
            DeclaredType::Choice => {
                KeyType::Choice(self.choices.iter().map(|choice| leak(choice)).collect::<Vec<_>>().leak())
            }
        };
        let key = Key::new(leak(&self.name), ty, leak(&self.doc));
        let Some(default) = &self.default else { return Ok(if self.required { key.required() } else { key }) };

        let invalid_default = || ManifestError::InvalidDefault(self.name.clone());
        if self.required {
            return Err(invalid_default());
        }

        // `Config` trusts a default, so it is checked as if a user had written it.
        let properties = Properties::from([(self.name.clone(), default.clone())]);
        let config = Config::new(properties, vec![key].leak()).map_err(|_| invalid_default())?;
        let checked = config.optional(key.name).ok_or_else(invalid_default)?;
        Ok(key.default(leak(checked)))
    }
}

fn check_name(name: &str) -> Result<(), ManifestError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(ManifestError::InvalidName(name.to_owned()))
}

fn leak(text: &str) -> &'static str {
    text.to_owned().leak()
}
