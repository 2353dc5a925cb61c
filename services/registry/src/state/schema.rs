//! A schema as it is stored, and the two names by which records point to it: its id and its GUID.

use std::fmt;
use std::sync::Arc;

use highwater_base::time::WallMs;
use highwater_formats::SchemaType;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize, Serializer};

use super::{Metadata, RuleSet, Subject, SubjectVersion, Version};

/// The id of a schema within its context.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemaId(pub i32);

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The name of a schema in all contexts and registries, written as a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// Reads 32 hexadecimal digits in groups of 8, 4, 4, 4 and 12.
    pub fn parse(text: &str) -> Option<Self> {
        if !text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
            return None;
        }
        let mut digits = text.chars().filter(|&c| c != '-');
        let number = digits.try_fold(0, |number: u128, c| Some(number << 4 | u128::from(c.to_digit(16)?)))?;
        Some(Self(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

impl Serialize for Guid {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A version that a schema depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    /// What the schema's text calls it: a type, an import path or a URL.
    pub name: String,
    /// Its subject. Without a context, it is in that of the referring subject.
    pub subject: String,
    /// Its version.
    pub version: Version,
}

impl Reference {
    /// The version that is meant when a schema of `referrer` has this reference.
    pub fn target(&self, referrer: &Subject) -> SubjectVersion {
        SubjectVersion { subject: referrer.resolve(&self.subject), version: self.version }
    }
}

/// Everything that an id stands for. Serializes to the fields that records and responses share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Schema {
    /// The language.
    #[serde(skip)]
    pub kind: SchemaType,
    /// The direct dependencies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// Tags and properties.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Box<Metadata>>,
    /// Rules that clients run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Box<RuleSet>>,
    /// The definition.
    #[serde(rename = "schema", serialize_with = "as_str")]
    pub text: Arc<str>,
}

impl Schema {
    /// The GUID as Confluent's Java client computes it: the MD5 of the text, references, metadata and rules.
    ///
    /// Different schemas can have the same digest, so a match is confirmed by comparing them.
    pub fn digest(&self) -> Guid {
        let mut md5 = Md5::new();
        md5.update(self.text.as_bytes());
        for reference in &self.references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.0.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            md5.update([1]);
            for text in metadata.texts() {
                md5.update(text);
            }
        }
        if let Some(rule_set) = &self.rule_set {
            md5.update([1]);
            for text in rule_set.texts() {
                md5.update(text);
            }
        }
        Guid(md5.finalize().into())
    }

    /// The versions that this schema refers to when it is registered under `subject`.
    pub fn targets<'a>(&'a self, subject: &'a Subject) -> impl Iterator<Item = SubjectVersion> + 'a {
        self.references.iter().map(|reference| reference.target(subject))
    }

    /// The value of a property in the metadata.
    pub fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(name).map(String::as_str)
    }
}

fn as_str<S: Serializer>(text: &Arc<str>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(text)
}

/// What one version of a subject holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registration {
    /// The schema's id.
    pub id: SchemaId,
    /// The schema's GUID: its digest, unless the record names another.
    pub guid: Guid,
    /// The schema, shared with all versions that have an equal one.
    pub schema: Arc<Schema>,
    /// When it was registered, if the record says so.
    pub timestamp: Option<WallMs>,
    /// Whether the version is soft-deleted.
    pub is_deleted: bool,
    pub(crate) digest: Guid,
}

impl Registration {
    /// A version that is not deleted.
    pub(crate) fn new(id: SchemaId, guid: Option<Guid>, schema: Schema, timestamp: Option<WallMs>) -> Self {
        let digest = schema.digest();
        Self { id, guid: guid.unwrap_or(digest), schema: Arc::new(schema), timestamp, is_deleted: false, digest }
    }

    /// The same version, soft-deleted or not.
    pub(crate) fn with_deleted(self, is_deleted: bool) -> Self {
        Self { is_deleted, ..self }
    }

    /// Whether another registry may have reordered the text. Karapace does, and writes no timestamps.
    pub(crate) fn is_foreign(&self) -> bool {
        self.timestamp.is_none()
    }

    /// The keys under which the version is indexed.
    pub(super) fn guids(&self) -> impl Iterator<Item = Guid> + use<> {
        std::iter::once(self.digest).chain((self.guid != self.digest).then_some(self.guid))
    }
}
