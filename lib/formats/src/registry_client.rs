//! A client for any schema registry with Confluent's API. It does no I/O of its own: see [`Transport`].
//! Asynchronous code sends each [`Call`] itself, and follows references with a [`Resolver`].
//!
//! A registry's responses are foreign input: the number, depth and size of references are limited.

mod cache;
mod call;
mod context;
mod error;
mod references;
mod rules;
mod rules_search;
#[cfg(test)]
mod tests;
mod types;

use highwater_http::percent::encode;
use highwater_http::{Method, Response};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

pub use self::cache::SchemaCache;
pub use self::call::Call;
pub use self::context::Location;
pub use self::error::{ErrorCode, RegistryError};
pub use self::references::{Closure, Resolver};
pub use self::rules::RulesCheck;
pub use self::rules_search::RulesSearch;
pub use self::types::{Definition, Reference, Registered, SubjectVersion, Usage, Verdict, Version, encryption_refusal};
use crate::framing::SchemaRef;

/// The media type of requests and responses.
pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The topic whose ACLs apply to the subjects that belong to no other.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Carries requests to a registry. It knows the address and the credentials, and limits time and response size.
pub trait Transport {
    /// Sends a request. `target` is an encoded path with its query, and a body has the type [`MEDIA_TYPE`].
    ///
    /// # Errors
    /// There is no response. A response with any status is not an error.
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String>;
}

/// The operations of a registry. Each fails with a [`RegistryError`].
#[derive(Debug)]
pub struct RegistryClient<T>(T);

impl<T: Transport> RegistryClient<T> {
    /// A client that uses this transport.
    pub fn new(transport: T) -> Self {
        Self(transport)
    }

    /// The names of the subjects, on request with the soft-deleted ones.
    pub fn subjects(&self, deleted: bool) -> Result<Vec<String>, RegistryError> {
        self.call(Method::Get, &format!("/subjects?deleted={deleted}"), None)
    }

    /// The versions of a subject, on request with the soft-deleted ones.
    pub fn versions(&self, subject: &str, deleted: bool) -> Result<Vec<i32>, RegistryError> {
        self.call(Method::Get, &format!("/subjects/{}/versions?deleted={deleted}", encode(subject)), None)
    }

    /// One version of a subject, on request also a soft-deleted one.
    pub fn version(&self, subject: &str, version: Version, deleted: bool) -> Result<SubjectVersion, RegistryError> {
        self.send(&Call::version(subject, version, deleted))
    }

    /// The schema that a record of `subject` names, with its references. The subject selects the context of an id.
    pub fn closure(&self, schema: SchemaRef, subject: &str) -> Result<Closure, RegistryError> {
        let mut definition = self.send(&Call::schema_in(schema, subject))?;
        if definition.has_relative_references() {
            definition = definition.located(&self.send(&Call::locations(schema, subject))?);
        }
        self.resolve(definition)
    }

    /// The schema with a GUID, or with an id of the default context. Records need [`closure`](Self::closure).
    pub fn schema(&self, schema: SchemaRef) -> Result<Definition, RegistryError> {
        self.send(&Call::schema(schema))
    }

    /// The subjects that have the schema which a record of `subject` names, also in soft-deleted versions.
    pub fn subjects_with(&self, schema: SchemaRef, subject: &str) -> Result<Vec<String>, RegistryError> {
        #[derive(serde::Deserialize)]
        struct IdInContext {
            context: String,
            id: i32,
        }

        if let SchemaRef::Id(id) = schema {
            let target = format!("/schemas/ids/{id}/subjects?subject={}&deleted=true", encode(subject));
            return self.call(Method::Get, &target, None);
        }

        let ids: Vec<IdInContext> = self.call(Method::Get, &format!("/schemas/guids/{schema}/ids"), None)?;
        let mut subjects = Vec::new();
        for IdInContext { context, id } in ids {
            subjects.extend(self.subjects_with(SchemaRef::Id(id), &format!(":{context}:"))?);
        }
        Ok(subjects)
    }

    /// The subject that `subject` is an alias of, if it is one.
    pub fn alias(&self, subject: &str) -> Result<Option<String>, RegistryError> {
        let target = format!("{}?defaultToGlobal=true", config_path(Some(subject)));
        let config: Value = self.call(Method::Get, &target, None)?;
        Ok(config["alias"].as_str().filter(|alias| !alias.is_empty()).map(str::to_owned))
    }

    /// Registers a schema unless the subject has it already, and returns its id.
    pub fn register(&self, subject: &str, schema: &Definition, normalize: bool) -> Result<i32, RegistryError> {
        self.send(&Call::register(subject, schema, normalize)).map(|registered| registered.id)
    }

    /// The version of a subject that has this schema.
    pub fn look_up(
        &self,
        subject: &str,
        schema: &Definition,
        normalize: bool,
    ) -> Result<SubjectVersion, RegistryError> {
        self.send(&Call::look_up(subject, schema, normalize))
    }

    /// Checks a schema against one version, or against those that registering it would.
    pub fn check(
        &self,
        subject: &str,
        version: Option<Version>,
        schema: &Definition,
        normalize: bool,
    ) -> Result<Verdict, RegistryError> {
        let subject = encode(subject);
        let version = version.map(|version| format!("/{version}")).unwrap_or_default();
        let normalize = normalizing('&', normalize);
        let target = format!("/compatibility/subjects/{subject}/versions{version}?verbose=true{normalize}");
        self.call(Method::Post, &target, Some(json!(schema)))
    }

    /// Deletes one version or all, and returns their numbers. Only what is soft-deleted can be deleted permanently.
    pub fn delete(&self, subject: &str, version: Option<i32>, permanent: bool) -> Result<Vec<i32>, RegistryError> {
        let subject = encode(subject);
        let Some(version) = version else {
            return self.call(Method::Delete, &format!("/subjects/{subject}?permanent={permanent}"), None);
        };
        let target = format!("/subjects/{subject}/versions/{version}?permanent={permanent}");
        self.call(Method::Delete, &target, None).map(|version| vec![version])
    }

    /// The compatibility level that applies to a subject, or the global one.
    pub fn compatibility(&self, subject: Option<&str>) -> Result<String, RegistryError> {
        #[derive(Deserialize)]
        struct Config {
            #[serde(rename = "compatibilityLevel")]
            level: String,
        }
        let target = format!("{}?defaultToGlobal=true", config_path(subject));
        self.call(Method::Get, &target, None).map(|Config { level }| level)
    }

    /// Sets the compatibility level of a subject, or the global one.
    pub fn set_compatibility(&self, subject: Option<&str>, level: &str) -> Result<(), RegistryError> {
        self.call(Method::Put, &config_path(subject), Some(json!({ "compatibility": level }))).map(|IgnoredAny| ())
    }

    /// Deletes the configuration of a subject, or the global one.
    pub fn delete_config(&self, subject: Option<&str>) -> Result<(), RegistryError> {
        self.call(Method::Delete, &config_path(subject), None).map(|IgnoredAny| ())
    }

    fn call<R: DeserializeOwned>(&self, method: Method, target: &str, body: Option<Value>) -> Result<R, RegistryError> {
        self.send(&Call::new(method, target, body))
    }

    /// Makes any call.
    ///
    /// # Errors
    /// The registry rejects it, or cannot be reached.
    pub fn send<R: DeserializeOwned>(&self, call: &Call<R>) -> Result<R, RegistryError> {
        call.read(&self.0.send(call.method, &call.target, call.body.as_deref()).map_err(RegistryError::Transport)?)
    }
}

/// The topic whose ACLs apply to a subject, in any context.
pub fn topic_of(subject: &str) -> &str {
    let name = match subject.strip_prefix(":.") {
        Some(qualified) => qualified.split_once(':').map_or("", |(_, name)| name),
        None => subject,
    };
    let topic = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
    topic.filter(|topic| !topic.is_empty()).unwrap_or(SCHEMAS_TOPIC)
}

fn config_path(subject: Option<&str>) -> String {
    subject.map_or_else(|| "/config".to_owned(), |subject| format!("/config/{}", encode(subject)))
}

/// Nothing unless it is asked for, so that the subject's own `normalize` setting applies.
fn normalizing(separator: char, normalize: bool) -> String {
    if normalize { format!("{separator}normalize=true") } else { String::new() }
}
