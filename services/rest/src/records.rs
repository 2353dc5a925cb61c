//! Keys and values: between their JSON form in the API and their bytes in a topic.

mod choice;
mod schemas;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::rc::{Rc, Weak};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_base::time::Instant;
use highwater_formats::framing::{Framed, KEY_HEADER, SchemaRef, VALUE_HEADER};
use highwater_formats::transcoder::{FramingEncoder, Transcoder};
use highwater_formats::{SchemaType, json};
use highwater_http::Caller;
use highwater_metadata::config::SubjectNameStrategy;
use highwater_wire::records::Record;
use serde_json::value::{RawValue, to_raw_value};

use self::schemas::Registry;
pub(crate) use self::schemas::Schemas;
use crate::Proxy;
use crate::failure::Failure;

/// The error code for data that does not fit its schema.
const CONVERSION_FAILED: u32 = 42203;
/// The error code for a schema that cannot be used.
const INVALID_SCHEMA: u32 = 42205;

/// How long a [`Decoder`] relies on a response of the registry. A changed ACL takes effect after this time.
const LOOKUP_AGE_MAX: Duration = Duration::from_secs(1);
/// The responses that one [`Decoder`] remembers.
const LOOKUPS_MAX: usize = 256;

/// How a key or value appears in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Any bytes, as a string in Base64.
    Binary,
    /// UTF-8, as a string.
    String,
    /// JSON text, as itself.
    Json,
    /// Confluent's framing and a registered schema of this type.
    Schema(SchemaType),
}

impl Format {
    /// Whether the bytes are written with a schema.
    pub fn has_schema(self) -> bool {
        matches!(self, Self::Schema(_))
    }
}

/// One half of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Its key.
    Key,
    /// Its value.
    Value,
}

impl Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

/// How a request names the schema to write with. With nothing set, it is the latest version of the topic's subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SchemaChoice {
    pub(crate) kind: Option<SchemaType>,
    pub(crate) subject: Option<String>,
    pub(crate) strategy: Option<SubjectNameStrategy>,
    pub(crate) id: Option<i32>,
    pub(crate) version: Option<i32>,
    /// A schema to register, unless the subject has it.
    pub(crate) text: Option<String>,
}

/// The schema that an [`Encoder`] writes with.
#[derive(Clone, Debug)]
pub(crate) struct ChosenSchema {
    pub(crate) kind: SchemaType,
    pub(crate) subject: String,
    pub(crate) id: i32,
    pub(crate) version: i32,
}

/// Turns the JSON form of keys or values into bytes.
pub(crate) struct Encoder(Encoding);

enum Encoding {
    Schemaless(Format),
    Schema { part: Part, schema: ChosenSchema, encoder: FramingEncoder },
}

impl Encoder {
    /// The encoder for a format other than [`Format::Schema`].
    pub(crate) fn schemaless(format: Format) -> Self {
        Self(Encoding::Schemaless(format))
    }

    /// Finds or registers the schema, with the caller's permissions. Of a Protobuf schema, the first message is used.
    pub(crate) async fn with_schema(
        proxy: &Proxy,
        caller: &Caller,
        topic: &str,
        part: Part,
        choice: &SchemaChoice,
    ) -> Result<Self, Failure> {
        let (schema, transcoder) = choice::choose(Registry { proxy, caller }, topic, part, choice).await?;
        let encoder = transcoder.borrow_mut().encoder(schema.id, choice::FIRST_MESSAGE).map_err(|error| {
            Failure::new(INVALID_SCHEMA, format_args!("Schema {} cannot be used: {error}", schema.id))
        })?;
        Ok(Self(Encoding::Schema { part, schema, encoder }))
    }

    pub(crate) fn schema(&self) -> Option<&ChosenSchema> {
        match &self.0 {
            Encoding::Schemaless(_) => None,
            Encoding::Schema { schema, .. } => Some(schema),
        }
    }

    /// The bytes of a key or value; `None` for JSON's null.
    pub(crate) fn encode(&self, data: &RawValue) -> Result<Option<Bytes>, Failure> {
        let string = || serde_json::from_str::<String>(data.get()).ok();
        Ok(Some(match &self.0 {
            _ if data.get() == "null" => return Ok(None),
            Encoding::Schemaless(Format::Binary) => {
                let bytes = string().and_then(|text| STANDARD.decode(text).ok());
                bytes.ok_or_else(|| Failure::new(422, "Binary data must be a string in Base64"))?.into()
            }
            Encoding::Schemaless(Format::String) => {
                string().ok_or_else(|| Failure::new(422, "String data must be a JSON string"))?.into()
            }
            Encoding::Schemaless(Format::Json) => Bytes::copy_from_slice(data.get().as_bytes()),
            Encoding::Schemaless(Format::Schema(kind)) => {
                return Err(Failure::new(422, format_args!("{kind} data needs a schema")));
            }
            Encoding::Schema { part, schema, encoder } => {
                let framed = encoder.encode(data.get().as_bytes());
                framed.map_err(|error| does_not_fit(*part, schema.id, error))?.into()
            }
        }))
    }
}

/// Turns the keys and values of records into their JSON form. It remembers the schemas that it has met.
pub struct Decoder {
    caller: Caller,
    topic: Rc<str>,
    is_for_display: bool,
    lookups: BTreeMap<(SchemaRef, Part, Rc<str>), Lookup>,
}

/// What the registry has responded for a schema. Failures count too, or every record would repeat the request.
struct Lookup {
    /// The proxy's cache owns the transcoder, so that its limit covers all decoders.
    result: Result<Weak<RefCell<Transcoder>>, Failure>,
    expiry: Instant,
}

impl Decoder {
    /// A decoder that looks schemas up with the caller's permissions.
    pub fn new(caller: &Caller) -> Self {
        Self { caller: caller.clone(), topic: Rc::default(), is_for_display: false, lookups: BTreeMap::new() }
    }

    /// A decoder for the records of `topic` that writes values as [`Transcoder::display`] does.
    pub fn for_display(caller: &Caller, topic: &str) -> Self {
        Self { topic: topic.into(), is_for_display: true, ..Self::new(caller) }
    }

    /// Names the topic of the next records. Its subjects select the context of their schema ids.
    pub(crate) fn set_topic(&mut self, topic: &str) {
        if *self.topic != *topic {
            self.topic = topic.into();
        }
    }

    /// The key or value in this format, without line breaks; `None` if it is null.
    pub(crate) async fn decode(
        &mut self,
        proxy: &Proxy,
        format: Format,
        record: &Record,
        part: Part,
    ) -> Result<Option<Box<RawValue>>, Failure> {
        let Some(bytes) = bytes_of(record, part) else { return Ok(None) };
        Ok(Some(match format {
            Format::Binary => quoted(&STANDARD.encode(bytes)),
            Format::String => quoted(str::from_utf8(bytes).map_err(|error| is_not(part, "UTF-8", error))?),
            Format::Json => raw(json::one_line(bytes).map_err(|error| is_not(part, "JSON", error))?),
            Format::Schema(kind) => self.decode_framed(proxy, Some(kind), record, part, bytes).await?.1,
        }))
    }

    /// The key or value in the first format that fits: its schema's, JSON, a string, binary. `None` if it is null.
    pub async fn detect(&mut self, proxy: &Proxy, record: &Record, part: Part) -> Option<(Format, Box<RawValue>)> {
        let bytes = bytes_of(record, part)?;
        if let Ok((kind, json)) = self.decode_framed(proxy, None, record, part, bytes).await {
            return Some((Format::Schema(kind), json));
        }
        // Numbers and framed payloads are often valid UTF-8 too.
        let is_text = |text: &&str| !text.contains(|it: char| it.is_control() && !matches!(it, '\t' | '\n' | '\r'));
        Some(match (json::one_line(bytes), str::from_utf8(bytes).ok().filter(is_text)) {
            (Ok(json), _) => (Format::Json, raw(json)),
            (Err(_), Some(text)) => (Format::String, quoted(text)),
            (Err(_), None) => (Format::Binary, quoted(&STANDARD.encode(bytes))),
        })
    }

    async fn decode_framed(
        &mut self,
        proxy: &Proxy,
        wanted: Option<SchemaType>,
        record: &Record,
        part: Part,
        bytes: &[u8],
    ) -> Result<(SchemaType, Box<RawValue>), Failure> {
        let header = if part == Part::Key { KEY_HEADER } else { VALUE_HEADER };
        let framed = Framed::new(&record.headers, header, bytes)
            .map_err(|error| Failure::new(CONVERSION_FAILED, format_args!("The {part} names no schema: {error}")))?;
        let transcoder = self.transcoder(proxy, framed.schema, part).await?;
        let mut transcoder = transcoder.borrow_mut();
        let kind = transcoder.schema().kind();
        if let Some(wanted) = wanted.filter(|&wanted| wanted != kind) {
            let message = format!("The {part} has schema {}, whose type is {kind} and not {wanted}", framed.schema);
            return Err(Failure::new(CONVERSION_FAILED, message));
        }
        let json = if self.is_for_display { transcoder.display(&framed) } else { transcoder.decode(&framed) };
        let json = json.map_err(|error| does_not_fit(part, framed.schema, error))?;
        Ok((kind, raw(json)))
    }

    async fn transcoder(
        &mut self,
        proxy: &Proxy,
        schema: SchemaRef,
        part: Part,
    ) -> Result<Rc<RefCell<Transcoder>>, Failure> {
        let key = (schema, part, Rc::clone(&self.topic));
        if let Some(lookup) = self.lookups.get(&key).filter(|lookup| proxy.host.now().mono < lookup.expiry)
            && let Some(transcoder) = lookup.result.clone()?.upgrade()
        {
            return Ok(transcoder);
        }
        let found = Registry { proxy, caller: &self.caller }.find(schema, &format!("{}-{part}", self.topic)).await;
        let found = found.map_err(|error| schemas::failure(&error, CONVERSION_FAILED));
        if self.lookups.len() == LOOKUPS_MAX {
            self.lookups.clear();
        }
        let result = found.as_ref().map(Rc::downgrade).map_err(Failure::clone);
        self.lookups.insert(key, Lookup { result, expiry: proxy.host.now().mono + LOOKUP_AGE_MAX });
        found
    }
}

fn bytes_of(record: &Record, part: Part) -> Option<&[u8]> {
    match part {
        Part::Key => record.key.as_deref(),
        Part::Value => record.value.as_deref(),
    }
}

fn quoted(text: &str) -> Box<RawValue> {
    to_raw_value(text).expect("every string has a JSON form")
}

fn raw(json: String) -> Box<RawValue> {
    RawValue::from_string(json).expect("the text was checked or written as JSON")
}

fn is_not(part: Part, format: &str, error: impl Display) -> Failure {
    Failure::new(422, format_args!("The {part} is not {format}: {error}"))
}

fn does_not_fit(part: Part, schema: impl Display, error: impl Display) -> Failure {
    Failure::new(CONVERSION_FAILED, format_args!("The {part} does not fit schema {schema}: {error}"))
}
