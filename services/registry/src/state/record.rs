//! The records of `_schemas`, in the format that Confluent's registry and Karapace read and write.
//!
//! Keys are written byte for byte as Confluent's, because compaction compares bytes. They are read in any spelling,
//! and unknown fields are ignored.

use bytes::Bytes;
use highwater_base::time::WallMs;
use highwater_formats::SchemaType;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    Config, ContextName, Guid, Metadata, Mode, Reference, Registration, RuleSet, Schema, SchemaId, Subject,
    SubjectVersion, Version,
};

/// The subject in the key of the `NOOP` record that keeps a context's highest id. Other registries ignore `NOOP`
/// records, and write their own with another subject or none.
const ID_MAX_SUBJECT: &str = "__highwater_id_max";
/// Confluent's name for the only tenant of a self-managed registry.
const TENANT: &str = "default";

/// Why a record was skipped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecord {
    /// The record has no key.
    #[error("the record has no key")]
    NoKey,
    /// The key is not one that a registry writes.
    #[error("the key is invalid: {0}")]
    Key(String),
    /// The value does not fit the key.
    #[error("the value is invalid: {0}")]
    Value(String),
}

/// What a record is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(SubjectVersion),
    Config(Subject),
    Mode(Subject),
    Context(ContextName),
    DeleteSubject(Subject),
    ClearSubject(Subject),
    IdMax(ContextName),
}

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<String>,
    version: Option<Version>,
    context: Option<String>,
}

impl Key {
    /// Reads a key. `None` is another registry's `NOOP`.
    pub(super) fn decode(bytes: &[u8]) -> Result<Option<Self>, BadRecord> {
        let fields: KeyFields = serde_json::from_slice(bytes).map_err(|error| BadRecord::Key(error.to_string()))?;
        let lacks = |field| BadRecord::Key(format!("a key of type {} needs {field}", fields.keytype));
        let scope = fields.subject.as_deref().map(Subject::parse);

        Ok(Some(match fields.keytype.as_str() {
            "SCHEMA" => Self::Schema(SubjectVersion {
                subject: scope.ok_or_else(|| lacks("a subject"))?,
                version: fields.version.filter(|version| version.0 > 0).ok_or_else(|| lacks("a positive version"))?,
            }),
            "CONFIG" => Self::Config(scope.unwrap_or_default()),
            "MODE" => Self::Mode(scope.unwrap_or_default()),
            "CONTEXT" => {
                Self::Context(fields.context.as_deref().and_then(ContextName::parse).ok_or_else(|| lacks("a context"))?)
            }
            "DELETE_SUBJECT" => Self::DeleteSubject(scope.ok_or_else(|| lacks("a subject"))?),
            "CLEAR_SUBJECT" => Self::ClearSubject(scope.unwrap_or_default()),
            "NOOP" => {
                let marker = scope.filter(|scope| &*scope.name == ID_MAX_SUBJECT);
                return Ok(marker.map(|marker| Self::IdMax(marker.context)));
            }
            other => return Err(BadRecord::Key(format!("unknown keytype '{other:.64}'"))),
        }))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let of_scope = |keytype, scope| format!(r#"{{"keytype":"{keytype}","subject":{},"magic":0}}"#, name(scope));
        Bytes::from(match self {
            Self::Schema(SubjectVersion { subject, version }) => {
                format!(r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#, json!(subject))
            }
            Self::Config(scope) => of_scope("CONFIG", scope),
            Self::Mode(scope) => of_scope("MODE", scope),
            Self::Context(context) => {
                let context = json!(context.to_string());
                format!(r#"{{"keytype":"CONTEXT","tenant":"{TENANT}","context":{context},"magic":0}}"#)
            }
            Self::DeleteSubject(subject) => of_scope("DELETE_SUBJECT", subject),
            Self::ClearSubject(scope) => of_scope("CLEAR_SUBJECT", scope),
            Self::IdMax(context) => of_scope("NOOP", &context.scope().resolve(ID_MAX_SUBJECT)),
        })
    }
}

/// A record that has a value.
#[derive(Debug)]
pub(crate) enum Record {
    Schema(SubjectVersion, Registration),
    Config(Subject, Config),
    Mode(Subject, Mode),
    Context(ContextName),
    /// Soft-deletes the versions up to this one.
    DeleteSubject(SubjectVersion),
    /// Removes the soft-deleted versions in a scope.
    ClearSubject(Subject),
    IdMax(ContextName, SchemaId),
}

impl Record {
    pub(super) fn decode(key: Key, value: &[u8]) -> Result<Self, BadRecord> {
        Ok(match key {
            Key::Schema(at) => Self::Schema(at, read::<SchemaFields>(value)?.into_registration()?),
            Key::Config(scope) => Self::Config(scope, read(value)?),
            Key::Mode(scope) => Self::Mode(scope, read_field(value, "mode")?),
            Key::Context(context) => Self::Context(context),
            Key::DeleteSubject(subject) => Self::DeleteSubject(subject.at(read_field(value, "version")?)),
            Key::ClearSubject(scope) => Self::ClearSubject(scope),
            Key::IdMax(context) => Self::IdMax(context, read_field(value, "id")?),
        })
    }

    /// The key and the value.
    pub(crate) fn encode(self) -> (Bytes, Bytes) {
        let (value, key) = match self {
            Self::Schema(at, registration) => (write(&SchemaValue::new(&at, &registration)), Key::Schema(at)),
            Self::Config(scope, config) => (write(&ConfigValue { subject: name(&scope), config }), Key::Config(scope)),
            Self::Mode(scope, mode) => (write(&json!({"subject": name(&scope), "mode": mode})), Key::Mode(scope)),
            Self::Context(context) => {
                (write(&json!({"tenant": TENANT, "context": context.to_string()})), Key::Context(context))
            }
            Self::DeleteSubject(last) => (write(&last), Key::DeleteSubject(last.subject)),
            Self::ClearSubject(scope) => (write(&json!({"subject": name(&scope)})), Key::ClearSubject(scope)),
            Self::IdMax(context, id) => (write(&json!({"id": id})), Key::IdMax(context)),
        };
        (key.encode(), value)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaFields {
    id: SchemaId,
    guid: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<Metadata>>,
    rule_set: Option<Box<RuleSet>>,
    schema: String,
    ts: Option<i64>,
    deleted: Option<bool>,
}

impl SchemaFields {
    fn into_registration(self) -> Result<Registration, BadRecord> {
        if self.id.0 < 0 {
            return Err(BadRecord::Value(format!("the id {} is negative", self.id)));
        }
        let kind = self.schema_type.as_deref().unwrap_or(SchemaType::Avro.name());
        let schema = Schema {
            kind: SchemaType::parse(kind)
                .ok_or_else(|| BadRecord::Value(format!("unknown schemaType '{kind:.64}'")))?,
            references: self.references.unwrap_or_default(),
            metadata: self.metadata,
            rule_set: self.rule_set,
            text: self.schema.into(),
        };
        let guid = self.guid.as_deref().and_then(Guid::parse);
        Ok(Registration::new(self.id, guid, schema, self.ts.map(WallMs)).with_deleted(self.deleted == Some(true)))
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SchemaValue<'a> {
    #[serde(flatten)]
    at: &'a SubjectVersion,
    id: SchemaId,
    guid: Guid,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<&'static str>,
    #[serde(flatten)]
    schema: &'a Schema,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    deleted: bool,
}

impl<'a> SchemaValue<'a> {
    fn new(at: &'a SubjectVersion, registration: &'a Registration) -> Self {
        let Registration { id, guid, ref schema, timestamp, is_deleted, .. } = *registration;
        let schema_type = (schema.kind != SchemaType::Avro).then(|| schema.kind.name());
        Self { at, id, guid, schema_type, schema, ts: timestamp.map(|time| time.0), deleted: is_deleted }
    }
}

#[derive(Serialize)]
struct ConfigValue {
    subject: Value,
    #[serde(flatten)]
    config: Config,
}

/// What a bad record still shows.
pub(super) struct Remains {
    pub(super) subject: Subject,
    pub(super) version: Option<Version>,
    pub(super) id: Option<SchemaId>,
}

/// Reads what it can of a bad record, also of one that ends early.
pub(super) fn salvage(key: Option<&[u8]>, value: Option<&[u8]>) -> Remains {
    let value = value.unwrap_or_default();
    let id = number_after(value, "\"id\"").map(SchemaId);
    match key.map(Key::decode) {
        Some(Ok(Some(Key::Schema(at)))) => Remains { subject: at.subject, version: Some(at.version), id },
        Some(Ok(_)) => Remains { subject: Subject::default(), version: None, id: None },
        Some(Err(_)) | None => {
            let subject = read_field::<String>(value, "subject").ok().map(|name| Subject::parse(&name));
            let version =
                read_field::<Version>(value, "version").ok().filter(|version| version.0 > 0 && subject.is_some());
            Remains { subject: subject.unwrap_or_default(), version, id }
        }
    }
}

/// The first number that follows `label` and a colon. Inside a JSON string the quotes of a label would be escaped.
fn number_after(bytes: &[u8], label: &str) -> Option<i32> {
    String::from_utf8_lossy(bytes).split(label).skip(1).find_map(|rest| {
        let rest = rest.trim_start().strip_prefix(':')?.trim_start();
        rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
    })
}

/// A scope as records name it.
fn name(scope: &Subject) -> Value {
    if scope.is_global() { Value::Null } else { json!(scope) }
}

fn read<T: DeserializeOwned>(value: &[u8]) -> Result<T, BadRecord> {
    serde_json::from_slice(value).map_err(|error| BadRecord::Value(error.to_string()))
}

fn read_field<T: DeserializeOwned>(value: &[u8], field: &str) -> Result<T, BadRecord> {
    T::deserialize(&read::<Value>(value)?[field]).map_err(|error| BadRecord::Value(format!("{field}: {error}")))
}

fn write(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("a record has only strings as keys").into()
}
