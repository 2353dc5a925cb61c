//! A schema as responses show it.

use std::borrow::Cow;

use highwater_formats::SchemaType;
use highwater_http::Response;
use serde::Serialize;

use super::{Failure, Handler, Loader, Outcome};
use crate::state::{Found, Guid, Schema, SchemaId, Subject, SubjectVersion};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct View<'a> {
    #[serde(flatten)]
    pub(super) at: Option<&'a SubjectVersion>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<SchemaId>,
    guid: Guid,
    schema_type: &'static str,
    #[serde(flatten)]
    schema: Cow<'a, Schema>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<SchemaId>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) aliases: Vec<&'a Subject>,
}

impl<'a> View<'a> {
    pub(super) fn new((at, registration): Found<'a>) -> Self {
        Self {
            at: Some(at),
            id: Some(registration.id),
            guid: registration.guid,
            schema_type: registration.schema.kind.name(),
            schema: Cow::Borrowed(&registration.schema),
            ts: registration.timestamp.map(|timestamp| timestamp.0),
            deleted: Some(registration.is_deleted),
            max_id: None,
            aliases: Vec::new(),
        }
    }

    /// Leaves out what belongs to one of the versions that have the schema.
    pub(super) fn without_version(self) -> Self {
        Self { at: None, id: None, ts: None, deleted: None, ..self }
    }
}

impl Handler<'_> {
    /// A version, with its text in the format that the request asks for.
    pub(super) fn view<'a>(self, found: Found<'a>, loader: &mut Loader<'_>) -> Result<View<'a>, Failure> {
        let mut view = View::new(found);
        if view.schema.kind == SchemaType::Protobuf
            && self.call.arguments.text("format") == Some("serialized")
            && let Some(serialized) = loader.parse(&found.0.subject, &view.schema)?.serialized()
        {
            view.schema.to_mut().text = serialized.into();
        }
        Ok(view)
    }

    pub(super) fn version(self, found: Found<'_>, loader: &mut Loader<'_>) -> Outcome {
        self.ok(&self.view(found, loader)?)
    }

    /// Only the text. Protobuf's is not JSON, so it has its own media type.
    pub(super) fn text(self, found: Found<'_>, loader: &mut Loader<'_>) -> Outcome {
        let schema = self.view(found, loader)?.schema;
        let is_json = schema.kind != SchemaType::Protobuf;
        let media_type = if is_json { self.call.media_type } else { "text/plain; charset=utf-8" };
        Ok(Response::new(200, media_type, schema.text.to_string()))
    }
}
