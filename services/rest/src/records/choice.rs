//! From the way a request names a schema to a version in the registry.

use std::cell::RefCell;
use std::rc::Rc;

use highwater_formats::framing::SchemaRef;
use highwater_formats::registry_client::{
    Call, Definition, Registered, RegistryError, RulesSearch, SubjectVersion, Usage, Version, encryption_refusal,
};
use highwater_formats::transcoder::Transcoder;
use highwater_formats::{ParsedSchema, SchemaType};
use highwater_metadata::config::SubjectNameStrategy;
use serde::de::DeserializeOwned;

use super::schemas::{self, Registry};
use super::{ChosenSchema, Part, SchemaChoice};
use crate::failure::Failure;

const KEY_SCHEMA_MISSING: u32 = 42201;
const VALUE_SCHEMA_MISSING: u32 = 42202;

type Chosen = Result<(ChosenSchema, Rc<RefCell<Transcoder>>), Failure>;

/// The schema that `choice` names, with its transcoder.
pub(super) async fn choose(registry: Registry<'_>, topic: &str, part: Part, choice: &SchemaChoice) -> Chosen {
    let search = Search { registry, topic, part, choice };
    let (schema, transcoder) = match (&choice.text, choice.id, choice.version) {
        (Some(text), None, None) => search.by_text(text).await?,
        (None, Some(id), None) => search.by_id(id).await?,
        (None, None, version) => search.by_version(version.map_or(Version::Latest, Version::Number)).await?,
        _ => return Err(Failure::new(422, format_args!("Give the {part}'s schema, its id or its version: only one"))),
    };

    search.check_subject_rules(&schema.subject).await?;
    let own_subject = format!("{topic}-{part}");
    if own_subject != schema.subject {
        search.check_subject_rules(&own_subject).await?;
    }

    if let Some(wanted) = choice.kind.filter(|&wanted| wanted != schema.kind) {
        return Err(Failure::new(422, format_args!("Schema {} has the type {}, not {wanted}", schema.id, schema.kind)));
    }
    Ok((schema, transcoder))
}

/// The indexes of the Protobuf message that `choice` names.
pub(super) fn message_indexes(schema: &ParsedSchema, choice: &SchemaChoice) -> Result<Vec<usize>, Failure> {
    let Some(name) = &choice.message else { return Ok(vec![0]) };
    match schema {
        ParsedSchema::Protobuf(schema) => schema.message_indexes(name).map_err(|error| Failure::new(422, error)),
        ParsedSchema::Avro(_) | ParsedSchema::Json(_) => Err(Failure::new(422, "Only a Protobuf schema has messages")),
    }
}

fn check_rules(subject: &str, has_encryption_rules: bool) -> Result<(), Failure> {
    if has_encryption_rules { Err(Failure::new(422, encryption_refusal(subject))) } else { Ok(()) }
}

struct Search<'a> {
    registry: Registry<'a>,
    topic: &'a str,
    part: Part,
    choice: &'a SchemaChoice,
}

impl Search<'_> {
    async fn by_text(&self, text: &str) -> Chosen {
        let kind = self.choice.kind.unwrap_or(SchemaType::Avro);
        let definition = Definition::new(kind, text.to_owned());
        let transcoder = self.load(definition.clone()).await?;
        let subject = self.subject(self.record_name(transcoder.borrow().schema())?)?;
        let registered = self.register(&subject, &definition).await.map_err(|error| self.failure(&error))?;
        check_rules(&subject, registered.has_encryption_rules)?;

        let malformed = || self.failure(&RegistryError::Malformed("a registration".to_owned()));
        let version = registered.version.ok_or_else(malformed)?;
        Ok((ChosenSchema { kind, subject, id: registered.id, version }, transcoder))
    }

    /// The look-up comes first because it needs fewer permissions, and works in a registry that is read-only.
    async fn register(&self, subject: &str, definition: &Definition) -> Result<Registered, RegistryError> {
        match self.registry.send(Call::look_up(subject, definition, false)).await {
            Err(error) if error.code().is_some_and(|code| code.status() == 404) => {
                self.registry.send(Call::register(subject, definition, false)).await
            }
            found => {
                let SubjectVersion { id, version, definition, .. } = found?;
                Ok(Registered { id, version: Some(version), has_encryption_rules: definition.has_encryption_rules })
            }
        }
    }

    /// An id may belong to any subject that the caller can see, unless the request names a subject or a strategy.
    async fn by_id(&self, id: i32) -> Chosen {
        let named = self.choice.subject.as_deref();
        let hint = named.map_or_else(|| format!("{}-{}", self.topic, self.part), str::to_owned);
        let definition = self.registry.definition(SchemaRef::Id(id), &hint).await;
        let definition = definition.map_err(|error| self.failure(&error))?;
        check_rules(&hint, definition.has_encryption_rules)?;
        let kind = definition.schema_type;
        let transcoder = self.load(definition).await?;

        let wanted = self.subject(self.record_name(transcoder.borrow().schema())?)?;
        let usages = self.send(Call::usages(id, &hint)).await?;
        let is_wanted = |usage: &&Usage| without_context(&usage.subject) == without_context(&wanted);
        let other = usages.first().filter(|_| named.is_none() && self.choice.strategy.is_none());
        let Some(Usage { subject, version }) = usages.iter().rfind(is_wanted).or(other).cloned() else {
            let message = format!("Schema {id} is not a live version of the subject '{wanted}'");
            return Err(Failure::new(self.missing_code(), message));
        };
        Ok((ChosenSchema { kind, subject, id, version }, transcoder))
    }

    async fn by_version(&self, version: Version) -> Chosen {
        let call = Call::version(&self.subject(None)?, version, false);
        let SubjectVersion { subject, version, id, definition } = self.send(call).await?;
        check_rules(&subject, definition.has_encryption_rules)?;
        let definition = definition.in_context_of(&subject);
        Ok((ChosenSchema { kind: definition.schema_type, subject, id, version }, self.load(definition).await?))
    }

    async fn check_subject_rules(&self, subject: &str) -> Result<(), Failure> {
        let mut rules = RulesSearch::new(subject, None);
        while let Some(call) = rules.next_call() {
            rules.handle_response(&self.send(call).await?);
        }
        check_rules(subject, rules.has_found())
    }

    async fn send<R: DeserializeOwned>(&self, call: Call<R>) -> Result<R, Failure> {
        self.registry.send(call).await.map_err(|error| self.failure(&error))
    }

    async fn load(&self, definition: Definition) -> Result<Rc<RefCell<Transcoder>>, Failure> {
        self.registry.load(definition).await.map_err(|error| self.failure(&error))
    }

    fn record_name(&self, schema: &ParsedSchema) -> Result<Option<String>, Failure> {
        Ok(schema.record_name(&message_indexes(schema, self.choice)?))
    }

    fn subject(&self, record_name: Option<String>) -> Result<String, Failure> {
        let Self { topic, part, choice, .. } = self;
        match (&choice.subject, choice.strategy, record_name) {
            (Some(subject), ..) => Ok(subject.clone()),
            (None, None | Some(SubjectNameStrategy::TopicName), _) => Ok(format!("{topic}-{part}")),
            (None, Some(SubjectNameStrategy::RecordName), Some(name)) => Ok(name),
            (None, Some(SubjectNameStrategy::TopicRecordName), Some(name)) => Ok(format!("{topic}-{name}")),
            (None, Some(SubjectNameStrategy::RecordName | SubjectNameStrategy::TopicRecordName), None) => {
                let advice = "give a schema that has a name or its id, or else a subject";
                Err(Failure::new(422, format_args!("The {part}'s subject name strategy needs a record name: {advice}")))
            }
        }
    }

    fn failure(&self, error: &RegistryError) -> Failure {
        schemas::failure(error, self.missing_code())
    }

    fn missing_code(&self) -> u32 {
        match self.part {
            Part::Key => KEY_SCHEMA_MISSING,
            Part::Value => VALUE_SCHEMA_MISSING,
        }
    }
}

fn without_context(subject: &str) -> &str {
    subject.strip_prefix(":.").and_then(|qualified| qualified.split_once(':')).map_or(subject, |(_, name)| name)
}
