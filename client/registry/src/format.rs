//! The serde of one subject: Confluent's framing, and the codecs of its own schema and of its writers' schemas.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

use highwater_client::{Error, Serde, SerdeError};
use highwater_formats::framing::{Framed, SchemaRef, write_message_indexes};
use highwater_formats::model::Codec;
use highwater_formats::registry_client::{Call, Definition, ErrorCode, RulesCheck, encryption_refusal};
use highwater_formats::{ParsedSchema, SchemaType};
use highwater_serdes::{Form, json};
use highwater_text::without_bom;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Registry, mapping};

/// The most writers' schemas that one serde keeps.
const SCHEMAS_MAX: usize = 256;
/// The most codecs that are kept for the messages of one Protobuf schema.
const MESSAGES_MAX: usize = 64;
const FIRST_MESSAGE: &[usize] = &[0];

/// The format of one subject.
///
/// # Examples
/// ```
/// # use highwater_client::Topic;
/// # use highwater_registry_serdes::Registry;
/// let format = Registry::mock().avro("prices-value", r#""long""#)?;
/// let prices = Topic::<String, i64>::new("prices").values(format);
///
/// let mut bytes = Vec::new();
/// prices.encode_value(&3, &mut bytes)?;
/// // The magic byte, the schema id 1, and 3 in Avro's zigzag encoding.
/// assert_eq!(bytes, [0, 0, 0, 0, 1, 6]);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Format {
    registry: Registry,
    subject: String,
    definition: Definition,
    schema: ParsedSchema,
    encoder: OnceLock<Encoder>,
    rules_check: RulesCheck,
    created: Instant,
    writers: Mutex<BTreeMap<SchemaRef, WriterSchema>>,
}

struct Encoder {
    prefix: Vec<u8>,
    codec: Box<dyn Codec>,
}

struct WriterSchema {
    schema: ParsedSchema,
    /// By the indexes of the Protobuf message. Avro has one entry, without indexes.
    codecs: BTreeMap<Vec<usize>, Arc<dyn Codec>>,
}

enum Payload<'a> {
    Json(&'a [u8]),
    Binary(&'a [u8], Arc<dyn Codec>),
}

impl Format {
    pub(crate) fn new(registry: &Registry, subject: &str, schema_type: SchemaType, text: &str) -> Result<Self, Error> {
        let text = without_bom(text);
        let schema = ParsedSchema::parse(schema_type, text, &[])
            .map_err(|error| Error::Config(format!("the schema of {subject}: {error}")))?;
        Ok(Self {
            registry: registry.clone(),
            subject: subject.to_owned(),
            definition: Definition::new(schema_type, text.to_owned()),
            schema,
            encoder: OnceLock::new(),
            rules_check: RulesCheck::default(),
            created: Instant::now(),
            writers: Mutex::default(),
        })
    }

    fn encoder(&self) -> Result<&Encoder, SerdeError> {
        if let Some(encoder) = self.encoder.get() {
            return Ok(encoder);
        }

        let mut prefix = Vec::new();
        SchemaRef::Id(self.id()?).write(&mut prefix);
        if self.schema.kind() == SchemaType::Protobuf {
            write_message_indexes(FIRST_MESSAGE, &mut prefix);
        }
        let codec = exact_codec(&self.schema, FIRST_MESSAGE)?;
        Ok(self.encoder.get_or_init(|| Encoder { prefix, codec }))
    }

    /// No record is at fault if its own schema is rejected, so that error is never one to skip a record for.
    fn id(&self) -> Result<i32, SerdeError> {
        let Self { registry, subject, definition, .. } = self;
        let found = if registry.registers {
            let registered = registry.client.send(&Call::register(subject, definition, false));
            registered.map(|registered| (registered.id, registered.has_encryption_rules))
        } else {
            let version = registry.client.look_up(subject, definition, false);
            version.map(|version| (version.id, version.definition.has_encryption_rules))
        };
        let failed =
            |error| SerdeError::transient(format_args!("cannot get the id of the schema of {subject}: {error}"));
        let (id, has_encryption_rules) = found.map_err(failed)?;

        if has_encryption_rules {
            return Err(SerdeError::transient(encryption_refusal(subject)));
        }
        Ok(id)
    }

    fn check_rules(&self) -> Result<(), SerdeError> {
        let subject = &self.subject;
        match self
            .rules_check
            .conclude(self.created.elapsed(), self.registry.client.has_encryption_rules(subject, None))
        {
            Ok(false) => Ok(()),
            Ok(true) => Err(SerdeError::transient(encryption_refusal(subject))),
            Err(error) => Err(SerdeError::transient(format_args!("cannot get the rules of {subject}: {error}"))),
        }
    }

    fn write<T: Serialize + DeserializeOwned>(&self, value: &T, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let Encoder { prefix, codec } = self.encoder()?;
        if self.rules_check.is_due(self.created.elapsed()) {
            self.check_rules()?;
        }
        out.extend_from_slice(prefix);

        match self.schema.kind() {
            // A value of the model would lose the properties that the schema does not name.
            SchemaType::Json => {
                let start = out.len();
                json::encode(value, Form::Value, out)?;
                codec.validate(&out[start..]).map_err(SerdeError::new)
            }
            language @ (SchemaType::Avro | SchemaType::Protobuf) => {
                let value = mapping::to_value(value, codec.schema(), language).map_err(SerdeError::new)?;
                codec.encode(&value, out).map_err(SerdeError::new)
            }
        }
    }

    fn unframe<'a>(&self, bytes: &'a [u8]) -> Result<Payload<'a>, SerdeError> {
        let framed = Framed::with_header(None, bytes).map_err(SerdeError::new)?;
        let mut writers = self.writers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(writer) = writers.get_mut(&framed.schema) {
            return writer.payload(&framed);
        }

        let writer = WriterSchema { schema: self.fetch(framed.schema)?, codecs: BTreeMap::new() };
        if writers.len() == SCHEMAS_MAX {
            writers.clear();
        }
        writers.entry(framed.schema).or_insert(writer).payload(&framed)
    }

    fn fetch(&self, schema: SchemaRef) -> Result<ParsedSchema, SerdeError> {
        let error = match self.registry.client.closure(schema, &self.subject) {
            Ok(closure) => return closure.parse().map_err(SerdeError::new),
            Err(error) => error,
        };

        let message = format!("cannot get schema {schema}: {error}");
        let is_unknown = error.code() == Some(ErrorCode::SCHEMA_NOT_FOUND);
        Err(if is_unknown { SerdeError::new(message) } else { SerdeError::transient(message) })
    }
}

impl<T: Serialize + DeserializeOwned> Serde<T> for Format {
    fn encode(&self, value: &T, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let start = out.len();
        self.write(value, out).inspect_err(|_| out.truncate(start))
    }

    fn decode(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        match self.unframe(bytes)? {
            Payload::Json(text) => json::decode(text),
            Payload::Binary(payload, codec) => {
                let value = codec.decode(payload).map_err(SerdeError::new)?;
                mapping::from_value(&value, codec.schema()).map_err(SerdeError::new)
            }
        }
    }
}

impl WriterSchema {
    fn payload<'a>(&mut self, framed: &Framed<'a>) -> Result<Payload<'a>, SerdeError> {
        let (indexes, payload) = framed.payload(self.schema.kind()).map_err(SerdeError::new)?;
        match self.schema.kind() {
            SchemaType::Json => Ok(Payload::Json(payload)),
            SchemaType::Avro | SchemaType::Protobuf => Ok(Payload::Binary(payload, self.codec(indexes)?)),
        }
    }

    fn codec(&mut self, indexes: Vec<usize>) -> Result<Arc<dyn Codec>, SerdeError> {
        if let Some(codec) = self.codecs.get(&indexes) {
            return Ok(Arc::clone(codec));
        }

        let codec: Arc<dyn Codec> = exact_codec(&self.schema, &indexes)?.into();
        if self.codecs.len() == MESSAGES_MAX {
            self.codecs.clear();
        }
        self.codecs.insert(indexes, Arc::clone(&codec));
        Ok(codec)
    }
}

/// The usual codec of a Protobuf message would lose the nanoseconds of its timestamps.
fn exact_codec(schema: &ParsedSchema, indexes: &[usize]) -> Result<Box<dyn Codec>, SerdeError> {
    match schema {
        ParsedSchema::Protobuf(schema) => Ok(Box::new(schema.exact_codec(indexes).map_err(SerdeError::new)?)),
        ParsedSchema::Avro(_) | ParsedSchema::Json(_) => schema.codec(indexes).map_err(SerdeError::new),
    }
}
