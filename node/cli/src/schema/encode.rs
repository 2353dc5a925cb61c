//! Turns the JSON that `produce` reads into payloads in Confluent's wire format.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use highwater_formats::ParsedSchema;
use highwater_formats::framing::SchemaRef;
use highwater_formats::model::CodecError;
use highwater_formats::registry_client::{Closure, RegistryError, RulesCheck, Version, encryption_refusal};
use highwater_formats::transcoder::{FramingEncoder, JsonForm, Transcoder};

use super::source::SourceOptions;
use crate::error::CliError;
use crate::options::{ClientOptions, usage};
use crate::registry::{Registry, RegistryOption};

/// The schema flags of `produce`.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Schemas")]
pub struct EncodeOptions {
    /// Read values as JSON lines or as one JSON array, and encode them with the latest schema of the subject TOPIC-value.
    #[arg(long, group = "encoded_values")]
    schema: bool,
    /// The same with another schema: `latest`, `subject:NAME`, `id:N`, or `file:PATH`, which is registered.
    #[arg(long, value_name = "SOURCE", group = "encoded_values", value_parser = Source::parse)]
    value_schema: Option<Source>,
    /// The same for keys, whose subject is TOPIC-key.
    #[arg(long, value_name = "SOURCE", requires = "key_separator", value_parser = Source::parse)]
    key_schema: Option<Source>,
    /// The Protobuf message of the values [default: the first in the schema].
    #[arg(long, value_name = "NAME", requires = "encoded_values")]
    value_message: Option<String>,
    /// The Protobuf message of the keys [default: the first in the schema].
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    /// Read only Avro's JSON encoding or the proto3 JSON mapping. Avro's bytes are then not base64.
    #[arg(long)]
    standard_json: bool,
    /// Read only plain JSON [default: plain JSON, and standard JSON for a text that does not fit].
    #[arg(long, conflicts_with = "standard_json")]
    plain_json: bool,
    #[command(flatten)]
    registry: RegistryOption,
}

/// Where a schema comes from.
#[derive(Clone, Debug)]
enum Source {
    Latest,
    Subject(String),
    Id(i32),
    File(PathBuf),
}

impl Source {
    fn parse(text: &str) -> Result<Self, &'static str> {
        match text.split_once(':') {
            None if text == "latest" => Ok(Self::Latest),
            Some(("subject", name)) if !name.is_empty() => Ok(Self::Subject(name.to_owned())),
            Some(("id", id)) => id.parse().map(Self::Id).map_err(|_| "expected a number after `id:`"),
            Some(("file", path)) => Ok(Self::File(path.into())),
            _ => Err("expected `latest`, `subject:NAME`, `id:N` or `file:PATH`"),
        }
    }

    /// The schema and its id. `subject` is the topic's.
    fn fetch(&self, subject: &str, registry: &Registry) -> Result<(i32, Closure), CliError> {
        let subject = if let Self::Subject(named) = self { named } else { subject };
        let id = match self {
            Self::Latest | Self::Subject(_) => {
                let latest = registry.version(subject, Version::Latest, false)?;
                return Ok((latest.id, registry.resolve(latest.definition.in_context_of(&latest.subject))?));
            }
            Self::Id(id) => *id,
            Self::File(path) => registry.register(subject, &SourceOptions::default().read(path, registry)?, false)?,
        };
        Ok((id, registry.closure(SchemaRef::Id(id), subject)?))
    }
}

/// Encodes the parts of a record that have a schema, and passes the others through.
pub struct RecordEncoder {
    key: Option<Arc<FramingEncoder>>,
    value: Option<Arc<FramingEncoder>>,
    /// Whether a flag has chosen the form of the JSON.
    is_form_explicit: bool,
    has_warned_of_ambiguity: bool,
    /// The subjects that are written, each with the id of its schema and its registry.
    subjects: Vec<(String, i32, Registry, RulesCheck)>,
    created: Instant,
}

/// A key or a value does not fit its schema.
#[derive(Debug, thiserror::Error)]
#[error("the {part} does not fit its schema: {error}")]
pub struct SchemaMismatch {
    part: &'static str,
    error: CodecError,
}

impl RecordEncoder {
    /// Fetches the schemas. Without a schema flag, the registry is not used.
    pub fn new(options: &EncodeOptions, topic: &str, client: &ClientOptions) -> Result<Self, CliError> {
        let form = if options.standard_json { JsonForm::Standard } else { JsonForm::Plain };
        let mut subjects = Vec::new();
        let mut encoder = |part: &str, source: &Source, message: &Option<String>| {
            let registry = client.registry(&options.registry)?;
            let subject = format!("{topic}-{part}");
            let (id, closure) = source.fetch(&subject, &registry)?;
            if closure.definition.has_encryption_rules {
                return Err(CliError::Usage(encryption_refusal(&subject)));
            }

            // An id is unique only within a context.
            if let Source::Subject(named) = source
                && let Ok(found) = registry.closure(SchemaRef::Id(id), &subject)
                && found.definition.text != closure.definition.text
            {
                eprintln!(
                    "warning: readers of {topic} find another schema under the id {id}, unless they use the context of {named}"
                );
            }

            if let Source::Subject(named) = source {
                subjects.push((named.clone(), id, client.registry(&options.registry)?, RulesCheck::default()));
            }
            subjects.push((subject, id, registry, RulesCheck::default()));
            framing_encoder(id, &closure, message.as_deref(), form).map(Arc::new)
        };

        let value = options.value_schema.as_ref().or(options.schema.then_some(&Source::Latest));
        let encoder = Self {
            key: options.key_schema.as_ref().map(|source| encoder("key", source, &options.key_message)).transpose()?,
            value: value.map(|source| encoder("value", source, &options.value_message)).transpose()?,
            is_form_explicit: options.plain_json || options.standard_json,
            has_warned_of_ambiguity: false,
            subjects,
            created: Instant::now(),
        };
        encoder.check_rules()?;
        Ok(encoder)
    }

    /// Fails if a subject has encryption rules, also new ones.
    pub fn check_rules(&self) -> Result<(), CliError> {
        for (subject, id, registry, check) in &self.subjects {
            let uptime = self.created.elapsed();
            if check.is_due(uptime) && check.conclude(uptime, registry.has_encryption_rules(subject, Some(*id)))? {
                return Err(CliError::Usage(encryption_refusal(subject)));
            }
        }
        Ok(())
    }

    /// Whether values are read as JSON.
    pub fn encodes_values(&self) -> bool {
        self.value.is_some()
    }

    /// The encoder of the values, for another thread.
    pub fn value_encoder(&self) -> Option<Arc<FramingEncoder>> {
        self.value.clone()
    }

    /// Replaces a key and a value by their payloads. Null stays null.
    pub fn encode(&mut self, key: &mut Option<Bytes>, value: &mut Option<Bytes>) -> Result<(), SchemaMismatch> {
        for (part, encoder, bytes) in [("key", &self.key, key), ("value", &self.value, value)] {
            let Some((encoder, bytes)) = encoder.as_ref().zip(bytes.as_mut()) else { continue };
            let framed = if self.is_form_explicit { encoder.encode_strictly(bytes) } else { encoder.encode(bytes) };
            let framed = framed.map_err(|error| SchemaMismatch { part, error })?;

            if !self.is_form_explicit && !self.has_warned_of_ambiguity && encoder.is_ambiguous(bytes, &framed) {
                self.has_warned_of_ambiguity = true;
                eprintln!(
                    "warning: a {part} has different meanings as plain and as standard JSON. It and any later ones are \
                     read as plain JSON; choose the form with --plain-json or --standard-json"
                );
            }
            *bytes = framed.into();
        }
        Ok(())
    }
}

/// Registers the schema in a file, and returns an encoder of plain JSON.
pub(super) fn register_file(registry: &Registry, subject: &str, path: PathBuf) -> Result<FramingEncoder, CliError> {
    let (id, closure) = Source::File(path).fetch(subject, registry)?;
    framing_encoder(id, &closure, None, JsonForm::Plain)
}

fn framing_encoder(
    id: i32,
    closure: &Closure,
    message: Option<&str>,
    form: JsonForm,
) -> Result<FramingEncoder, CliError> {
    let unusable = |error: CodecError| usage(format!("cannot encode with schema {id}: {error}"));
    let schema = closure.parse().map_err(RegistryError::from)?;
    let indexes = match (&schema, message) {
        (_, None) => vec![0],
        (ParsedSchema::Protobuf(schema), Some(name)) => schema.message_indexes(name).map_err(unusable)?,
        (ParsedSchema::Avro(_) | ParsedSchema::Json(_), Some(_)) => {
            return Err(usage(format!("schema {id} is not Protobuf, so it has no messages")));
        }
    };
    Transcoder::new(schema, form).encoder(id, &indexes).map_err(unusable)
}
