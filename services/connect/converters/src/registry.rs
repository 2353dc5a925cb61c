//! The converters of Avro, Protobuf and JSON Schema, whose records name a schema in a registry.
//!
//! Invariants:
//! * Only what the registry says about a record or its schema is a data error. An outage or a denial is not, so that
//!   `errors.tolerance` never skips a record for one.
//! * The registry is asked once for each schema and topic that is written, and once for each id and topic that is read.
//!   A written subject's encryption rules are looked at again every minute.
//!
//! A derived schema is generated from the record's Connect schema. A target is the schema that a record is written
//! with: the derived one, or one from the registry. A closure is a schema with all the schemas that it references.
//! Message indexes select a message in a Protobuf schema.

mod client;
mod keys;
mod omissions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{
    AclOperation, Config, Converter, Data, Error, ErrorKind, Pending, Plugin, Result, SchemaCache, Setup, Side,
    WarningKind, Warnings,
};
use highwater_formats::connect::{Decoding, Encoding, Options};
use highwater_formats::framing::{Framed, SchemaRef, write_message_indexes};
use highwater_formats::registry_client::{self, Call, Closure, Definition, RulesCheck, Version};
use highwater_formats::{ParsedSchema, SchemaType};

use self::client::Registry;
use crate::DROP_UNKNOWN_FIELDS;

/// The most topics for which a schema's id is remembered.
const TOPICS_MAX: usize = 4096;
/// The most pairs of a topic and an id whose schema is remembered for reading.
const READ_IDS_MAX: usize = 65_536;
/// The most text of the schemas that are kept for reading.
const READ_SCHEMA_BYTES_MAX: usize = 16 << 20;

pub(crate) const PLUGINS: [Plugin<dyn Converter>; 3] = [
    Plugin { description: keys::AVRO, create: |setup| RegistryConverter::create(SchemaType::Avro, setup) },
    Plugin { description: keys::PROTOBUF, create: |setup| RegistryConverter::create(SchemaType::Protobuf, setup) },
    Plugin { description: keys::JSON_SCHEMA, create: |setup| RegistryConverter::create(SchemaType::Json, setup) },
];

struct RegistryConverter {
    language: SchemaType,
    options: Options,
    registry: Registry,
    side: Side,
    warnings: Warnings,
    drops_unknown_fields: bool,
    subjects: Subjects,
    choice: Choice,
    rejects_encryption_rules: bool,
    /// The schemas of data without one: those of the scalars, and last that of anything.
    implied: Vec<Arc<Schema>>,
    writers: SchemaCache<Writers>,
    readers: registry_client::SchemaCache<Rc<Reader>, (Closure, Vec<usize>)>,
    /// By topic too, since topics in different contexts use one id for different schemas.
    readers_by_id: BTreeMap<(SchemaRef, String, Vec<usize>), Weak<Reader>>,
}

/// How a subject is named.
#[derive(Clone, Copy)]
enum Subjects {
    Topic,
    Record,
    TopicRecord,
}

/// Which schema a record is written with.
#[derive(Clone, Copy)]
enum Choice {
    Register {
        normalize: bool,
    },
    LookUp {
        normalize: bool,
    },
    Id(i32),
    Latest {
        lifetime: Option<Duration>,
    },
    /// For `connect try`, which registers nothing: the derived schema, with the id 0.
    Trial,
}

/// How the values of one schema are written.
#[derive(Default)]
struct Writers {
    derived: Option<Rc<Encoding>>,
    by_topic: BTreeMap<String, Writer>,
}

struct Writer {
    prefix: Vec<u8>,
    encoding: Rc<Encoding>,
    is_raw: bool,
    expires: Option<Instant>,
    rules_check: RulesCheck,
    created: Instant,
}

struct Reader {
    decoding: Decoding,
    is_raw: bool,
}

impl RegistryConverter {
    fn create(language: SchemaType, setup: &Setup) -> Result<Box<dyn Converter>> {
        let kinds = [Kind::Boolean, Kind::Int8, Kind::Int16, Kind::Int32, Kind::Int64, Kind::Float32, Kind::Float64];
        let kinds = kinds.into_iter().chain([Kind::String, Kind::Bytes, Kind::Any]);
        Ok(Box::new(Self {
            language,
            options: keys::options(language, &setup.config)?,
            registry: Registry::new(setup)?,
            side: setup.side,
            warnings: setup.warnings.clone(),
            drops_unknown_fields: language == SchemaType::Json && setup.config.boolean(DROP_UNKNOWN_FIELDS.name),
            subjects: Subjects::of(setup)?,
            choice: Choice::of(&setup.config, setup.is_trial),
            rejects_encryption_rules: setup.config.boolean("reject.encryption.rules"),
            implied: kinds.map(|kind| Arc::new(Schema::new(kind))).collect(),
            writers: SchemaCache::default(),
            readers: registry_client::SchemaCache::new(READ_SCHEMA_BYTES_MAX),
            readers_by_id: BTreeMap::new(),
        }))
    }

    async fn write(&mut self, topic: &str, data: &Data) -> Result<Option<Bytes>> {
        if data.is_null() {
            return Ok(None);
        }

        let schema = data.schema.as_ref().unwrap_or_else(|| &self.implied[implied_position(&data.value)]);
        let known = self.writers.peek(schema).and_then(|writers| writers.by_topic.get(topic));
        let is_current = |writer: &Writer| writer.expires.is_none_or(|at| Instant::now() < at);
        if let Some(writer) =
            known.filter(|writer| is_current(writer) && !writer.rules_check.is_due(writer.created.elapsed()))
        {
            return writer.write(&data.value).map(Some);
        }

        let schema = Arc::clone(schema);
        let known = self.writers.entry(&schema, Writers::default).by_topic.remove(topic).filter(is_current);
        let is_new = known.is_none();
        let writer = match known {
            Some(writer) => writer,
            None => self.writer(topic, &schema).await?,
        };

        let response = self.subject_has_rules(topic, &schema, is_new).await;
        self.check_rules(topic, writer.rules_check.conclude(writer.created.elapsed(), response)?)?;
        let written = writer.write(&data.value);

        let by_topic = &mut self.writers.entry(&schema, Writers::default).by_topic;
        if by_topic.len() == TOPICS_MAX {
            by_topic.clear();
        }
        by_topic.insert(topic.to_owned(), writer);
        written.map(Some)
    }

    async fn writer(&mut self, topic: &str, schema: &Arc<Schema>) -> Result<Writer> {
        let (id, target, expires) = match self.choice {
            Choice::Trial => (0, None, None),
            Choice::Register { normalize } => {
                let subject = self.subject(topic, schema)?;
                let definition = self.definition(schema)?;
                self.registry.authorize(AclOperation::Write, &subject).await?;
                let registered = self.registry.send(&Call::register(&subject, &definition, normalize)).await;
                let registered = registered.map_err(|error| error.about(format_args!("registering in {subject}")))?;
                self.check_rules(topic, registered.has_encryption_rules)?;
                (registered.id, None, None)
            }
            Choice::LookUp { normalize } => {
                let subject = self.subject(topic, schema)?;
                let definition = self.definition(schema)?;
                self.registry.authorize(AclOperation::Describe, &subject).await?;
                let found = self.registry.send(&Call::look_up(&subject, &definition, normalize)).await;
                let found = found.map_err(|error| error.about(format_args!("looking up the schema in {subject}")))?;
                self.check_rules(topic, found.definition.has_encryption_rules)?;
                (found.id, None, None)
            }
            Choice::Id(id) => {
                let subject = self.topic_subject(topic);
                (id, Some(self.registry.schema(SchemaRef::Id(id), &subject).await.map_err(unusable)?), None)
            }
            Choice::Latest { lifetime } => {
                let subject = self.subject(topic, schema)?;
                self.registry.authorize(AclOperation::Describe, &subject).await?;
                let latest =
                    self.registry.send(&Call::version(&subject, Version::Latest, false)).await.map_err(unusable)?;
                let expires = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
                (latest.id, Some(latest.definition.in_context_of(&latest.subject)), expires)
            }
        };

        let encoding = match target {
            Some(target) => {
                self.check_rules(topic, target.has_encryption_rules)?;
                let closure = self.resolve(target).await.map_err(unusable)?;
                let target = closure.parse().map_err(Error::data).map_err(unusable)?;
                self.note_omissions(topic, schema, &target);
                Rc::new(Encoding::with_target(schema, target, self.options)?)
            }
            None => self.derived(schema)?,
        };

        let mut prefix = Vec::new();
        SchemaRef::Id(id).write(&mut prefix);
        if self.language == SchemaType::Protobuf {
            write_message_indexes(&[0], &mut prefix);
        }
        Ok(Writer {
            prefix,
            is_raw: is_raw(encoding.target()),
            encoding,
            expires,
            rules_check: RulesCheck::default(),
            created: Instant::now(),
        })
    }

    /// Whether a record's subject has encryption rules that would stop this converter.
    async fn subject_has_rules(&mut self, topic: &str, schema: &Arc<Schema>, is_new_writer: bool) -> Result<bool> {
        let (subject, id) = match self.choice {
            _ if !self.rejects_encryption_rules => return Ok(false),
            Choice::Trial => return Ok(false),
            Choice::Id(id) => (self.topic_subject(topic), Some(id)),
            Choice::Register { .. } | Choice::LookUp { .. } | Choice::Latest { .. } => {
                (self.subject(topic, schema)?, None)
            }
        };

        if is_new_writer {
            self.registry.has_encryption_rules(&subject, id).await
        } else {
            Ok(self.registry.has_gained_encryption_rules(&subject, id).await)
        }
    }

    /// Fails if the schema asks for encryption, which no converter applies.
    fn check_rules(&self, topic: &str, has_encryption_rules: bool) -> Result<()> {
        if has_encryption_rules && self.rejects_encryption_rules {
            return Err(Error::config(registry_client::encryption_refusal(&self.topic_subject(topic))));
        }
        Ok(())
    }

    /// Warns of the fields that `target` lacks. Data without a schema is not checked.
    fn note_omissions(&mut self, topic: &str, schema: &Arc<Schema>, target: &ParsedSchema) {
        // The derived schema has the names in the form that the language allows.
        let Ok(derived) = self.derived(schema) else { return };
        let omitted = omissions::omitted_fields(derived.target(), target, self.options);
        if omitted.is_empty() {
            return;
        }

        let message = format!(
            "records of {topic} lose fields that the configured schema lacks. Use a schema that has them and copy the \
             records again, or remove them with ReplaceField: {}",
            omitted.join(", ")
        );
        self.warnings.raise_lasting(WarningKind::OmittedColumn, &self.topic_subject(topic), message);
    }

    fn derived(&mut self, schema: &Arc<Schema>) -> Result<Rc<Encoding>> {
        let derived = &mut self.writers.entry(schema, Writers::default).derived;
        let encoding = match derived.take() {
            Some(known) => known,
            None => Rc::new(Encoding::derive(self.language, schema, self.options)?),
        };
        Ok(Rc::clone(derived.insert(encoding)))
    }

    fn definition(&mut self, schema: &Arc<Schema>) -> Result<Definition> {
        let text = self.derived(schema)?.target().canonical();
        Ok(Definition::new(self.language, text))
    }

    fn subject(&mut self, topic: &str, schema: &Arc<Schema>) -> Result<String> {
        let prefix = match self.subjects {
            Subjects::Topic => return Ok(self.topic_subject(topic)),
            Subjects::Record => String::new(),
            Subjects::TopicRecord => format!("{topic}-"),
        };
        let name = self.derived(schema)?.target().record_name(&[0]).ok_or_else(|| {
            Error::data("the subject name strategy needs a required struct that has a name")
                .with_remedy("Name it with the transform SetSchemaMetadata, or use TopicNameStrategy.")
        })?;
        Ok(prefix + &name)
    }

    fn topic_subject(&self, topic: &str) -> String {
        match self.side {
            Side::Key => format!("{topic}-key"),
            Side::Value => format!("{topic}-value"),
        }
    }

    async fn read(&mut self, topic: &str, bytes: Option<&Bytes>) -> Result<Data> {
        let Some(bytes) = bytes else { return Ok(Data::NULL) };
        let framed = Framed::with_header(None, bytes).map_err(|error| {
            Error::data(error).with_remedy("Choose the converter that matches the topic's serializer.")
        })?;
        let (indexes, payload) = framed.payload(self.language)?;
        let Reader { decoding, is_raw } = &*self.reader(topic, framed.schema, indexes).await?;
        if *is_raw {
            return Ok(Data::new(decoding.schema(), Value::Bytes(bytes.slice_ref(payload))));
        }

        let (value, dropped) = decoding.decode_with_dropped(payload)?;
        if let Some(property) = dropped.filter(|_| !self.drops_unknown_fields) {
            return Err(Error::data(format_args!("the JSON Schema does not declare the property '{property:.100}'"))
                .with_remedy("Declare it in the producer's schema, or set the converter's drop.unknown.fields=true."));
        }
        Ok(Data::new(decoding.schema(), value))
    }

    async fn reader(&mut self, topic: &str, id: SchemaRef, indexes: Vec<usize>) -> Result<Rc<Reader>> {
        let key = (id, topic.to_owned(), indexes.clone());
        if let Some(known) = self.readers_by_id.get(&key).and_then(Weak::upgrade) {
            return Ok(known);
        }

        let about = |error: Error| error.about(format_args!("the schema {id}"));
        let subject = self.topic_subject(topic);
        let definition = self.registry.schema(id, &subject).await.map_err(about)?;
        let closure = self.resolve(definition).await.map_err(about)?;
        let reader = self.readers.get_or_build((closure, indexes), |(closure, indexes)| -> Result<_> {
            let source = closure.parse().map_err(Error::data).map_err(about)?;
            let reader = Reader { decoding: Decoding::new(&source, indexes, self.options)?, is_raw: is_raw(&source) };
            Ok((Rc::new(reader), closure.bytes()))
        })?;

        if self.readers_by_id.len() == READ_IDS_MAX {
            self.readers_by_id.clear();
        }
        self.readers_by_id.insert(key, Rc::downgrade(reader));
        Ok(Rc::clone(reader))
    }

    async fn resolve(&mut self, definition: Definition) -> Result<Closure> {
        if definition.schema_type != self.language {
            return Err(Error::data(format_args!("its language is {}, not {}", definition.schema_type, self.language))
                .with_remedy("Choose the converter of that language."));
        }
        self.registry.resolve(definition).await
    }
}

impl Converter for RegistryConverter {
    fn encode<'a>(&'a mut self, topic: &'a str, data: &'a Data) -> Pending<'a, Result<Option<Bytes>>> {
        Box::pin(self.write(topic, data))
    }

    fn decode<'a>(&'a mut self, topic: &'a str, bytes: Option<&'a Bytes>) -> Pending<'a, Result<Data>> {
        Box::pin(self.read(topic, bytes))
    }
}

impl Subjects {
    fn of(Setup { config, side, .. }: &Setup) -> Result<Self> {
        let key = if *side == Side::Key { "key.subject.name.strategy" } else { "value.subject.name.strategy" };
        match config.string(key).trim_start_matches("io.confluent.kafka.serializers.subject.") {
            "TopicNameStrategy" => Ok(Self::Topic),
            "RecordNameStrategy" => Ok(Self::Record),
            "TopicRecordNameStrategy" => Ok(Self::TopicRecord),
            _ => Err(Error::config(format_args!(
                "{key}: must be TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy"
            ))),
        }
    }
}

impl Choice {
    fn of(config: &Config, is_trial: bool) -> Self {
        let normalize = config.boolean("normalize.schemas");
        let lifetime = config.integer::<i64>("latest.cache.ttl.sec").try_into().ok().map(Duration::from_secs);
        match (config.boolean("auto.register.schemas"), config.integer("use.schema.id")) {
            (true, _) if is_trial => Self::Trial,
            (true, _) => Self::Register { normalize },
            (false, id @ 0..) => Self::Id(id),
            (false, _) if config.boolean("use.latest.version") => Self::Latest { lifetime },
            (false, _) => Self::LookUp { normalize },
        }
    }
}

impl Writer {
    fn write(&self, value: &Value) -> Result<Bytes> {
        let mut out = self.prefix.clone();
        match value {
            Value::Bytes(bytes) if self.is_raw => out.extend_from_slice(bytes),

            _ => self.encoding.encode(value, &mut out)?,
        }
        Ok(out.into())
    }
}

/// Confluent's serializers write a whole value of Avro's type `bytes` without its length.
fn is_raw(schema: &ParsedSchema) -> bool {
    matches!(schema, ParsedSchema::Avro(schema) if schema.canonical() == "\"bytes\"")
}

/// A problem with the schema that the configuration has chosen is no fault of the record.
fn unusable(error: Error) -> Error {
    let kind = if error.kind == ErrorKind::Data { ErrorKind::Config } else { error.kind };
    Error { kind, ..error }.about("the configured schema")
}

/// The position in `RegistryConverter::implied` of the schema for a value that has none.
fn implied_position(value: &Value) -> usize {
    match value {
        Value::Boolean(_) => 0,
        Value::Int8(_) => 1,
        Value::Int16(_) => 2,
        Value::Int32(_) => 3,
        Value::Int64(_) => 4,
        Value::Float32(_) => 5,
        Value::Float64(_) => 6,
        Value::String(_) => 7,
        Value::Bytes(_) => 8,
        _ => 9,
    }
}
