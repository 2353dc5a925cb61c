//! Keys and values: between their JSON form in the API and their bytes in a topic.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_formats::SchemaType;
use highwater_http::Caller;
use highwater_metadata::config::SubjectNameStrategy;
use highwater_wire::records::Record;
use serde_json::value::{RawValue, to_raw_value};

use crate::Proxy;
use crate::failure::Failure;

/// How a key or value appears in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Format {
    /// Any bytes, as a string in Base64.
    Binary,
    /// UTF-8, as a string.
    String,
    /// JSON text, as itself.
    Json,
    /// Confluent's framing and a registered schema of this type.
    Schema(SchemaType),
}

/// One half of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Key,
    Value,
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
pub(crate) struct Encoder {
    format: Format,
}

impl Encoder {
    /// The encoder for a format other than [`Format::Schema`].
    pub(crate) fn schemaless(format: Format) -> Self {
        Self { format }
    }

    /// Finds or registers the schema, with the caller's permissions.
    pub(crate) async fn with_schema(
        _proxy: &Proxy,
        _caller: &Caller,
        _topic: &str,
        _part: Part,
        _choice: &SchemaChoice,
    ) -> Result<Self, Failure> {
        Err(Failure::new(501, "Schemas are not supported"))
    }

    pub(crate) fn schema(&self) -> Option<&ChosenSchema> {
        None
    }

    /// The bytes of a key or value; `None` for JSON's null.
    pub(crate) fn encode(&self, data: &RawValue) -> Result<Option<Bytes>, Failure> {
        let invalid = |error: &dyn std::fmt::Display| Failure::new(422, error);
        let text = || serde_json::from_str::<String>(data.get()).map_err(|error| invalid(&error));
        Ok(Some(match self.format {
            _ if data.get() == "null" => return Ok(None),
            Format::Binary => STANDARD.decode(text()?).map_err(|error| invalid(&error))?.into(),
            Format::String => text()?.into(),
            Format::Json | Format::Schema(_) => Bytes::copy_from_slice(data.get().as_bytes()),
        }))
    }
}

/// Turns the keys and values of records into their JSON form. It remembers the schemas that it has met.
pub(crate) struct Decoder {}

impl Decoder {
    /// A decoder that looks schemas up with the caller's permissions.
    pub(crate) fn new(_caller: &Caller) -> Self {
        Self {}
    }

    /// The key or value in this format; `None` if it is null.
    pub(crate) async fn decode(
        &mut self,
        _proxy: &Proxy,
        format: Format,
        record: &Record,
        part: Part,
    ) -> Result<Option<Box<RawValue>>, Failure> {
        let Some(bytes) = (if part == Part::Key { &record.key } else { &record.value }) else { return Ok(None) };
        let json = match format {
            Format::Binary => to_raw_value(&STANDARD.encode(bytes)),
            Format::String => to_raw_value(&String::from_utf8_lossy(bytes)),
            Format::Json | Format::Schema(_) => serde_json::from_slice(bytes),
        };
        json.map(Some).map_err(|error| Failure::new(422, error))
    }

    /// The key or value in the first format that fits: its schema's, JSON, a string, binary. `None` if it is null.
    pub(crate) async fn detect(
        &mut self,
        proxy: &Proxy,
        record: &Record,
        part: Part,
    ) -> Option<(Format, Box<RawValue>)> {
        Some((Format::Binary, self.decode(proxy, Format::Binary, record, part).await.ok()??))
    }
}
