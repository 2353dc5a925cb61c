//! Decides whether a topic accepts a schema.
//!
//! The schema that a record's key or value names must be registered under the subject that the topic's subject name
//! strategy gives. With `TopicName` a *namesake* counts too: the subject of the same name in another context.

use std::sync::Arc;

use highwater_formats::framing::SchemaRef;
use highwater_formats::{ParsedSchema, SchemaType};
use highwater_metadata::config::SubjectNameStrategy;
use highwater_metadata::validation::ProducedBatch;

use super::{Accepted, Field, Payload, Problem};
use crate::api::Loader;
use crate::state::{ContextName, Found, Guid, SchemaId, State, Subject};

/// The lookups for one batch.
pub(super) struct Lookup<'a> {
    pub(super) batch: &'a ProducedBatch,
    pub(super) state: &'a State,
    pub(super) loader: Loader<'a>,
}

impl<'a> Lookup<'a> {
    /// The entry for a schema, and the bytes of text that its codec was built from.
    ///
    /// A soft-deleted version counts, since consumers can still fetch its schema.
    pub(super) fn accept(&mut self, field: Field<'_>) -> Result<(Accepted, usize), Problem> {
        let schema = field.framed.schema;
        let checks_payload = self.batch.rules.checks_payload;
        let unknown = || Problem::Invalid(format!("the schema {schema} is not in the registry"));
        let namesake = self.in_other_context(field);
        let found @ (_, registration) =
            namesake.or_else(|| self.first_from(schema, &Subject::default())).ok_or_else(unknown)?;

        let kind = registration.schema.kind;

        // A Protobuf schema can have several messages, each with its own codec and record name.
        let is_by_message =
            kind == SchemaType::Protobuf && (checks_payload || field.strategy != SubjectNameStrategy::TopicName);
        let indexes = if is_by_message { field.framed.payload(kind)?.0 } else { Vec::new() };

        let subject = self.subject(field, found, &indexes)?;
        if namesake.is_none() && self.first_from(schema, &subject).is_none_or(|(at, _)| at.subject != subject) {
            return Err(Problem::Invalid(format!(
                "the schema {schema} is not registered under the subject '{subject}'"
            )));
        }

        let (payload, text_bytes) = match checks_payload {
            true => {
                let codec = self.parse(found)?.codec(&indexes)?.into();
                let check = if kind == SchemaType::Json { Payload::CheckedByRegistry } else { Payload::Checked };
                (check(codec), registration.schema.text.len())
            }
            false => (Payload::Unchecked, 0),
        };
        let accepted =
            if is_by_message { Accepted::Messages([(indexes, payload)].into()) } else { Accepted::Schema(payload) };
        Ok((accepted, text_bytes))
    }

    /// The version with the schema in the topic's subject of another context, unless the default context has one.
    /// Consumers get the same version when they ask for an id with that subject.
    fn in_other_context(&self, field: Field<'_>) -> Option<Found<'a>> {
        if field.strategy != SubjectNameStrategy::TopicName {
            return None;
        }

        let own = Subject::parse(&format!("{}-{}", self.batch.topic, field.part.name()));
        let is_namesake = |(at, _): &Found<'_>| at.subject.name == own.name;
        let first = match field.framed.schema {
            SchemaRef::Id(id) => self.state.with_id_from(SchemaId(id), &own).find(is_namesake),
            SchemaRef::Guid(guid) => self.state.with_guid(Guid(guid), &own).find(is_namesake),
        };
        first.filter(|(at, _)| at.subject != own)
    }

    /// The subject that must have the schema.
    fn subject(&mut self, field: Field<'_>, found: Found<'_>, indexes: &[usize]) -> Result<Subject, Problem> {
        let topic = &*self.batch.topic;
        let mut record_name = || {
            let nameless = || Problem::Invalid(format!("the schema {} has no such record name", field.framed.schema));
            self.parse(found)?.record_name(indexes).ok_or_else(nameless)
        };
        let name = match field.strategy {
            SubjectNameStrategy::TopicName => format!("{topic}-{}", field.part.name()),
            SubjectNameStrategy::RecordName => record_name()?,
            SubjectNameStrategy::TopicRecordName => format!("{topic}-{}", record_name()?),
        };
        let subject = Subject { context: ContextName::default(), name: name.into() };
        Ok(self.state.alias_target(&subject).unwrap_or(subject))
    }

    /// The first version with this schema in the subject `first` or a later one. An id is one of the default context.
    fn first_from(&self, schema: SchemaRef, first: &Subject) -> Option<Found<'a>> {
        match schema {
            SchemaRef::Id(id) => {
                self.state.with_id_from(SchemaId(id), first).next().filter(|(at, _)| at.subject.context.is_default())
            }
            SchemaRef::Guid(guid) => self.state.with_guid(Guid(guid), first).next(),
        }
    }

    fn parse(&mut self, (at, registration): Found<'_>) -> Result<Arc<ParsedSchema>, Problem> {
        let parsed = self.loader.parse(&at.subject, &registration.schema);
        parsed.map_err(|failure| {
            Problem::Invalid(format!("the schema {} cannot be used: {}", registration.id, failure.message))
        })
    }
}
