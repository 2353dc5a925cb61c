//! The bodies of the registry's API.

use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::rules_search;
use crate::SchemaType;

/// A schema as a registry stores it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Definition {
    /// Its language. The API leaves it out for Avro.
    #[serde(rename = "schemaType", default = "avro", serialize_with = "write_type", deserialize_with = "read_type")]
    pub schema_type: SchemaType,
    /// Its text.
    #[serde(rename = "schema")]
    pub text: String,
    /// The schemas that it refers to directly.
    #[serde(default, deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// Whether its rules ask writers to encrypt, which none of Highwater's does.
    #[serde(rename = "ruleSet", default, deserialize_with = "asks_for_encryption", skip_serializing)]
    pub has_encryption_rules: bool,
}

/// A reference to another schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reference {
    /// The name by which the text refers to it.
    pub name: String,
    /// Its subject.
    pub subject: String,
    /// Its version.
    pub version: i32,
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubjectVersion {
    /// The subject.
    pub subject: String,
    /// The version.
    pub version: i32,
    /// The id of its schema.
    pub id: i32,
    /// Its schema.
    #[serde(flatten)]
    pub definition: Definition,
}

/// The result of a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Registered {
    /// The id of the schema.
    pub id: i32,
    /// Its version in the subject, which older registries do not report.
    pub version: Option<i32>,
    /// See [`Definition::has_encryption_rules`]. A new version inherits the rules of its subject.
    #[serde(rename = "ruleSet", default, deserialize_with = "asks_for_encryption")]
    pub has_encryption_rules: bool,
}

/// A version that has a certain schema.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Usage {
    /// The subject.
    pub subject: String,
    /// The version.
    pub version: i32,
}

/// The result of a compatibility check.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Verdict {
    /// Whether the subject's compatibility level allows the schema.
    pub is_compatible: bool,
    /// The reasons if it does not.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub messages: Vec<String>,
}

/// Selects a version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The newest.
    Latest,
    /// The one with this number, from 1.
    Number(i32),
}

impl Definition {
    /// A schema without references and rules.
    pub fn new(schema_type: SchemaType, text: String) -> Self {
        Self { schema_type, text, references: Vec::new(), has_encryption_rules: false }
    }
}

impl FromStr for Version {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            _ if text == "latest" => Ok(Self::Latest),
            _ => Err("expected `latest` or a version number from 1"),
        }
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Number(number) => write!(f, "{number}"),
        }
    }
}

fn avro() -> SchemaType {
    SchemaType::Avro
}

/// Why a writer refuses a schema with encryption rules.
pub fn encryption_refusal(subject: &str) -> String {
    format!(
        "the schema of {subject} has encryption rules, which Highwater does not apply. Use a producer that does. To \
         write clear text, disable them in the latest version and in the registry's configuration"
    )
}

fn asks_for_encryption<'de, D: Deserializer<'de>>(rule_set: D) -> Result<bool, D::Error> {
    Ok(rules_search::asks_for_encryption(&serde_json::Value::deserialize(rule_set)?))
}

fn write_type<S: Serializer>(schema_type: &SchemaType, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(schema_type.name())
}

fn read_type<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SchemaType, D::Error> {
    let Some(name) = Option::<String>::deserialize(deserializer)? else { return Ok(avro()) };
    SchemaType::parse(&name).ok_or_else(|| D::Error::custom(format!("unknown schema type {name:?}")))
}

fn null_as_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
