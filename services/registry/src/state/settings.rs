//! The configuration and the mode of a subject, a context or the registry.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Metadata, RuleSet};

/// Defines an enum whose variants have a name in the API and in records.
macro_rules! named {
    ($(#[$attribute:meta])* $type:ident { $($(#[$doc:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $type {
            $($(#[$doc])* #[serde(rename = $name)] $variant,)*
        }

        impl $type {
            /// The names of all values.
            pub const NAMES: &[&str] = &[$($name),*];

            /// The name in the API.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// The value with this name, in any case.
            pub fn parse(name: &str) -> Option<Self> {
                [$(Self::$variant),*].into_iter().find(|value| value.name().eq_ignore_ascii_case(name))
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

named! {
    /// What a new version must be compatible with.
    Compatibility {
        /// Nothing is checked.
        None = "NONE",
        /// The new version reads data of the latest one.
        Backward = "BACKWARD",
        /// The new version reads data of all earlier ones.
        BackwardTransitive = "BACKWARD_TRANSITIVE",
        /// The latest version reads data of the new one.
        Forward = "FORWARD",
        /// All earlier versions read data of the new one.
        ForwardTransitive = "FORWARD_TRANSITIVE",
        /// Backward and forward.
        Full = "FULL",
        /// Backward and forward, with all earlier versions.
        FullTransitive = "FULL_TRANSITIVE",
    }
}

named! {
    /// How JSON Schemas are compared.
    CompatibilityPolicy {
        /// The reader must accept every document that the writer allows.
        Strict = "STRICT",
        /// Optional properties may be added to an open content model.
        Lenient = "LENIENT",
    }
}

named! {
    /// Which writes are accepted.
    Mode {
        /// All but registrations with a given id.
        ReadWrite = "READWRITE",
        /// Only changes of the mode.
        ReadOnly = "READONLY",
        /// As `ReadOnly`, whatever the mode of the scopes inside.
        ReadOnlyOverride = "READONLY_OVERRIDE",
        /// Registrations must give an id, and are not checked for compatibility.
        Import = "IMPORT",
        /// Confluent sends writes to another registry. It is only read from records, and acts as `ReadOnly`.
        Forward = "FORWARD",
    }
}

/// The configuration of a scope. A field that is not set is inherited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Config {
    /// The subject that this one stands for. It is not inherited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// Whether schemas are normalized without the request asking for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    /// Stored and returned only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_fields: Option<bool>,
    /// Stored and returned only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub validate_rules: Option<bool>,
    /// What a new version must be compatible with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_level: Option<Compatibility>,
    /// How JSON Schemas are compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_policy: Option<CompatibilityPolicy>,
    /// The name of a metadata property. Only versions that agree in it are compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compatibility_group: Option<String>,
    /// Metadata that a new version's own takes precedence over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_metadata: Option<Box<Metadata>>,
    /// Metadata that takes precedence over a new version's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_metadata: Option<Box<Metadata>>,
    /// Rules that a new version's own take precedence over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_rule_set: Option<Box<RuleSet>>,
    /// Rules that take precedence over a new version's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub override_rule_set: Option<Box<RuleSet>>,
}

impl Config {
    /// Takes each field that is not set from `other`.
    pub(crate) fn or(self, other: &Self) -> Self {
        Self {
            alias: self.alias.or_else(|| other.alias.clone()),
            normalize: self.normalize.or(other.normalize),
            validate_fields: self.validate_fields.or(other.validate_fields),
            validate_rules: self.validate_rules.or(other.validate_rules),
            compatibility_level: self.compatibility_level.or(other.compatibility_level),
            compatibility_policy: self.compatibility_policy.or(other.compatibility_policy),
            compatibility_group: self.compatibility_group.or_else(|| other.compatibility_group.clone()),
            default_metadata: self.default_metadata.or_else(|| other.default_metadata.clone()),
            override_metadata: self.override_metadata.or_else(|| other.override_metadata.clone()),
            default_rule_set: self.default_rule_set.or_else(|| other.default_rule_set.clone()),
            override_rule_set: self.override_rule_set.or_else(|| other.override_rule_set.clone()),
        }
    }
}
