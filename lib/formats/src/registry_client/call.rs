//! A request to a registry as a value, for callers that cannot block on a [`Transport`](super::Transport).

use highwater_http::percent::encode;
use highwater_http::{Method, Response};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Definition, Location, Registered, RegistryError, SubjectVersion, Usage, Version, context, normalizing};
use crate::framing::SchemaRef;

/// A request whose response is an `R`.
#[derive(Debug)]
pub struct Call<R> {
    /// The method.
    pub method: Method,
    /// The encoded path with its query.
    pub target: String,
    /// The body, of the type [`MEDIA_TYPE`](super::MEDIA_TYPE).
    pub body: Option<Vec<u8>>,
    /// The result that an error stands for, if any.
    recover: fn(&RegistryError) -> Option<R>,
}

impl<R: DeserializeOwned> Call<R> {
    pub(super) fn new(method: Method, target: &str, body: Option<Value>) -> Self {
        let body = body.map(|body| body.to_string().into_bytes());
        Self { method, target: target.to_owned(), body, recover: |_| None }
    }

    pub(super) fn recovering(self, recover: fn(&RegistryError) -> Option<R>) -> Self {
        Self { recover, ..self }
    }

    /// The result that a response to this request stands for.
    pub fn read(&self, response: &Response) -> Result<R, RegistryError> {
        if !response.is_success() {
            let error = RegistryError::of(response);
            return (self.recover)(&error).ok_or(error);
        }
        serde_json::from_slice(&response.body)
            .map_err(|error| RegistryError::Malformed(format!("{} {}: {error}", self.method, self.target)))
    }
}

impl Call<SubjectVersion> {
    /// One version of a subject, on request also a soft-deleted one.
    pub fn version(subject: &str, version: Version, deleted: bool) -> Self {
        Self::new(Method::Get, &format!("/subjects/{}/versions/{version}?deleted={deleted}", encode(subject)), None)
    }

    /// The version of a subject that has this schema.
    pub fn look_up(subject: &str, schema: &Definition, normalize: bool) -> Self {
        let target = format!("/subjects/{}{}", encode(subject), normalizing('?', normalize));
        Self::new(Method::Post, &target, Some(json!(schema)))
    }
}

impl Call<Definition> {
    /// The schema with a GUID, or with an id of the default context.
    pub fn schema(schema: SchemaRef) -> Self {
        let target = match schema {
            SchemaRef::Id(_) => format!("/schemas/ids/{schema}"),
            SchemaRef::Guid(_) => format!("/schemas/guids/{schema}"),
        };
        Self::new(Method::Get, &target, None)
    }

    /// The schema that a record of `subject` names. The subject selects the context of an id.
    pub fn schema_in(schema: SchemaRef, subject: &str) -> Self {
        match schema {
            SchemaRef::Id(id) => {
                Self::new(Method::Get, &format!("/schemas/ids/{id}?subject={}", encode(subject)), None)
            }
            SchemaRef::Guid(_) => Self::schema(schema),
        }
    }
}

impl Call<Vec<Location>> {
    /// Where the result of [`Call::schema_in`] is registered.
    pub fn locations(schema: SchemaRef, subject: &str) -> Self {
        let target = match schema {
            SchemaRef::Id(id) => format!("/schemas/ids/{id}/versions?subject={}&deleted=true", encode(subject)),
            SchemaRef::Guid(_) => format!("/schemas/guids/{schema}/ids"),
        };
        Self::new(Method::Get, &target, None).recovering(context::none_if_unsupported)
    }
}

impl Call<Registered> {
    /// Registers a schema unless the subject has it already.
    pub fn register(subject: &str, schema: &Definition, normalize: bool) -> Self {
        let target = format!("/subjects/{}/versions{}", encode(subject), normalizing('?', normalize));
        Self::new(Method::Post, &target, Some(json!(schema)))
    }
}

impl Call<Vec<Usage>> {
    /// The live versions that have the schema with this id. `subject` selects the context.
    pub fn usages(id: i32, subject: &str) -> Self {
        Self::new(Method::Get, &format!("/schemas/ids/{id}/versions?subject={}", encode(subject)), None)
    }
}
