//! What the three schema languages have in common.

use std::fmt;

/// The largest schema text, alone or as a dependency.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The most text that a schema and all of its dependencies may have together.
pub const CLOSURE_BYTES_MAX: usize = 8 << 20;
/// The deepest nesting of a schema or a value. Recursion to this depth fits a stack of 2 MiB without optimisation.
pub const DEPTH_MAX: usize = 100;
/// The most incompatibilities that one comparison reports.
pub const INCOMPATIBILITIES_MAX: usize = 100;

/// A schema language.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaType {
    /// Apache Avro.
    Avro,
    /// JSON Schema.
    Json,
    /// Protocol Buffers.
    Protobuf,
}

impl SchemaType {
    /// All languages.
    pub const ALL: [Self; 3] = [Self::Avro, Self::Json, Self::Protobuf];

    /// The name in the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// The language with this name, in any case.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name))
    }
}

impl fmt::Display for SchemaType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A schema that another one refers to, directly or not. Parsers take a list in which each dependency follows its own.
#[derive(Clone, Copy, Debug)]
pub struct Dependency<'a> {
    /// The name of the reference: an Avro type's full name, a Protobuf import path, or the URL in a `$ref`.
    pub name: &'a str,
    /// Its text, in the same language.
    pub text: &'a str,
}

/// Why a text is not a valid schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}{}{place}", if .place.is_empty() { "" } else { " at " })]
pub struct SchemaError {
    /// A line and column, or a path in the schema. Empty if the text as a whole is meant.
    pub place: String,
    /// What is wrong.
    pub message: String,
}

/// One reason why a reader's schema cannot read what a writer's schema allows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule} at {path}: {message}")]
pub struct Incompatibility {
    /// The rule that is broken, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The place in the schema.
    pub path: String,
    /// What differs.
    pub message: String,
}
