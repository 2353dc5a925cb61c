//! Keys and values: between their JSON form in the API and their bytes in a topic.
//!
//! A *transcoder* converts between JSON and the bytes of one registered schema. *Framed* bytes name their schema, in a
//! prefix or a record header. A conversion runs in a *lane*: on the proxy's thread if it is cheap, else on a worker.

mod choice;
mod cost;
mod schemas;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_base::time::Instant;
use highwater_formats::framing::{Framed, KEY_HEADER, SchemaRef, VALUE_HEADER};
use highwater_formats::transcoder::{FramingEncoder, JsonForm, Transcoder};
use highwater_formats::{SchemaType, json};
use highwater_http::Caller;
use highwater_metadata::config::SubjectNameStrategy;
use highwater_wire::records::Record;
use serde_json::value::RawValue;

pub(crate) use self::cost::ESCAPE_BYTES_MAX;
use self::schemas::Registry;
pub(crate) use self::schemas::Schemas;
use crate::Proxy;
use crate::failure::Failure;
use crate::memory::Reservation;
use crate::workers::Lane;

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
    /// The format's name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Binary => "binary",
            Self::String => "string",
            Self::Json => "json",
            Self::Schema(SchemaType::Avro) => "avro",
            Self::Schema(SchemaType::Json) => "jsonschema",
            Self::Schema(SchemaType::Protobuf) => "protobuf",
        }
    }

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
    /// The name of a Protobuf message. The default is the first of the schema.
    pub(crate) message: Option<String>,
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
    Schema { part: Part, schema: ChosenSchema, encoder: Arc<FramingEncoder> },
}

impl Encoder {
    /// The encoder for a format other than [`Format::Schema`].
    pub(crate) fn schemaless(format: Format) -> Self {
        Self(Encoding::Schemaless(format))
    }

    /// Finds or registers the schema, with the caller's permissions.
    pub(crate) async fn with_schema(
        proxy: &Proxy,
        caller: &Caller,
        topic: &str,
        part: Part,
        choice: &SchemaChoice,
    ) -> Result<Self, Failure> {
        let (schema, transcoder) = choice::choose(Registry { proxy, caller }, topic, part, choice).await?;
        let id = schema.id;
        let indexes = choice::message_indexes(transcoder.borrow().schema(), choice)?;
        let build = move |transcoder: &mut Transcoder| transcoder.encoder(id, &indexes);
        let encoder =
            lend(proxy, lane_for(schema.kind, 0), &transcoder, build).await?.map(Arc::new).map_err(|error| {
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
    pub(crate) async fn encode(&self, proxy: &Proxy, data: &RawValue) -> Result<Option<Bytes>, Failure> {
        proxy.workers.maybe_yield().await;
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
                let turn = proxy.workers.turn(lane_for(schema.kind, data.get().len())).await?;
                let encoder = Arc::clone(encoder);
                let text = data.get().as_bytes().to_vec();
                let framed = turn.run(move || cost::check_tree(&text).map(|()| encoder.encode(&text))).await??;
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
    /// The memory of the current record's key and value as JSON.
    converted: [Reservation; 2],
    /// Why [`detect`](Self::detect) has no result for the current record.
    failure: Option<Failure>,
}

/// The outcome of [`Decoder::inspect`].
pub enum Inspection<T> {
    /// The result of the job.
    Done(T),
    /// The bytes name no schema that the registry has.
    Schemaless,
    /// The registry has failed, or denies the schema to the caller.
    SchemaUnavailable(Failure),
}

/// A key or value as JSON, with its format.
type Converted = Result<(Format, Box<RawValue>), Failure>;

/// What the registry has responded for a schema. Failures count too, or every record would repeat the request.
struct Lookup {
    /// The proxy's cache owns the transcoder, so that its limit covers all decoders.
    result: Result<Weak<RefCell<Transcoder>>, Failure>,
    expiry: Instant,
}

impl Decoder {
    /// A decoder that looks schemas up with the caller's permissions.
    pub fn new(caller: &Caller) -> Self {
        Self {
            caller: caller.clone(),
            topic: Rc::default(),
            is_for_display: false,
            lookups: BTreeMap::new(),
            converted: Default::default(),
            failure: None,
        }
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
        Ok(Some(self.convert_within_budget(proxy, Some(format), record, part, bytes).await?.1))
    }

    /// The key or value in the first format that fits: its schema's, JSON, a string, binary. `None` if it is null, or
    /// after a failure that [`finish_record`](Self::finish_record) will return.
    pub async fn detect(&mut self, proxy: &Proxy, record: &Record, part: Part) -> Option<(Format, Box<RawValue>)> {
        let bytes = bytes_of(record, part).filter(|_| self.failure.is_none())?;
        match self.convert_within_budget(proxy, None, record, part, bytes).await {
            Ok(converted) => Some(converted),
            Err(failure) => {
                self.failure = Some(failure);
                None
            }
        }
    }

    /// Runs a job on a key or value and the transcoder of its schema, on a worker unless it is small. The payload may
    /// have any size, so the job must bound its own memory.
    ///
    /// # Errors
    /// The broker is too busy.
    pub async fn inspect<T: Send + 'static>(
        &mut self,
        proxy: &Proxy,
        record: &Record,
        part: Part,
        job: impl FnOnce(&mut Transcoder, &Framed<'_>) -> T + Send + 'static,
    ) -> Result<Inspection<T>, Failure> {
        let transcoder = match self.transcoder_of(proxy, None, record, part).await {
            Ok(transcoder) => transcoder,
            Err(failure) if failure.error_code == CONVERSION_FAILED => return Ok(Inspection::Schemaless),
            Err(failure) => return Ok(Inspection::SchemaUnavailable(failure)),
        };

        let lane = Lane::for_linear(bytes_of(record, part).map_or(0, Bytes::len));
        let record = record.clone();
        lend(proxy, lane, &transcoder, move |lent| Ok(Inspection::Done(job(lent, &framed(&record, part)?)))).await?
    }

    /// Ends a record. Returns the memory of its converted key and value, which is to be held as long as they are.
    ///
    /// # Errors
    /// [`detect`](Self::detect) has failed: the record is too large, or the broker too busy.
    pub fn finish_record(&mut self) -> Result<[Reservation; 2], Failure> {
        let converted = std::mem::take(&mut self.converted);
        self.failure.take().map_or(Ok(converted), Err)
    }

    async fn convert_within_budget(
        &mut self,
        proxy: &Proxy,
        format: Option<Format>,
        record: &Record,
        part: Part,
        bytes: &Bytes,
    ) -> Converted {
        let budget = &proxy.memory.converted;
        let mut reservation = std::mem::take(&mut self.converted[part as usize]);
        let mut converted = self.convert(proxy, format, record, part, bytes).await?;

        // The size is known only now, and a result must not wait for the memory that it already takes.
        let size = converted.1.get().len();
        if !budget.try_resize(&mut reservation, size) {
            drop((converted, reservation));
            reservation = budget.reserve(size).await?;
            converted = self.convert(proxy, format, record, part, bytes).await?;
            if !budget.try_resize(&mut reservation, converted.1.get().len()) {
                return Err(budget.reject());
            }
        }
        self.converted[part as usize] = reservation;
        Ok(converted)
    }

    /// Without a format, it takes the first that fits.
    async fn convert(
        &mut self,
        proxy: &Proxy,
        format: Option<Format>,
        record: &Record,
        part: Part,
        bytes: &Bytes,
    ) -> Converted {
        let transcoder = match format {
            Some(Format::Schema(kind)) => Some(self.transcoder_of(proxy, Some(kind), record, part).await?),
            Some(Format::Binary | Format::String | Format::Json) => None,
            None => self.transcoder_of(proxy, None, record, part).await.ok(),
        };
        if let Some(transcoder) = transcoder {
            let lane = lane_for(transcoder.borrow().schema().kind(), bytes.len());
            let record = record.clone();
            let is_for_display = self.is_for_display;
            let converted =
                lend(proxy, lane, &transcoder, move |lent| decode_framed(lent, &record, part, is_for_display)).await?;
            if converted.is_ok() || format.is_some() {
                return converted;
            }
        }

        let turn = proxy.workers.turn(Lane::for_linear(bytes.len())).await?;
        let bytes = bytes.clone();
        turn.run(move || decode_schemaless(format, part, &bytes)).await?
    }

    /// The transcoder of the schema that a key or value names.
    async fn transcoder_of(
        &mut self,
        proxy: &Proxy,
        wanted: Option<SchemaType>,
        record: &Record,
        part: Part,
    ) -> Result<Rc<RefCell<Transcoder>>, Failure> {
        let framed = framed(record, part)?;
        let transcoder = self.transcoder(proxy, framed.schema, part).await?;
        let kind = transcoder.borrow().schema().kind();
        if let Some(wanted) = wanted.filter(|&wanted| wanted != kind) {
            let message = format!("The {part} has schema {}, whose type is {kind} and not {wanted}", framed.schema);
            return Err(Failure::new(CONVERSION_FAILED, message));
        }
        Ok(transcoder)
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

/// A JSON Schema's patterns and alternatives can be slow on any document.
fn lane_for(kind: SchemaType, bytes: usize) -> Lane {
    match kind {
        SchemaType::Json => Lane::for_slow(bytes),
        SchemaType::Avro | SchemaType::Protobuf => Lane::for_linear(bytes),
    }
}

/// Runs a job with a shared transcoder. While another thread has it, a new one stands in.
async fn lend<T: Send + 'static>(
    proxy: &Proxy,
    lane: Lane,
    shared: &RefCell<Transcoder>,
    job: impl FnOnce(&mut Transcoder) -> T + Send + 'static,
) -> Result<T, Failure> {
    let turn = proxy.workers.turn(lane).await?;
    if lane == Lane::Inline {
        return Ok(job(&mut shared.borrow_mut()));
    }
    let mut lent = shared.replace_with(|original| Transcoder::new(original.schema().clone(), JsonForm::Standard));
    let (result, lent) = turn.run(move || (job(&mut lent), lent)).await?;
    shared.replace(lent);
    Ok(result)
}

/// The JSON form of bytes in a format without a schema, by default in the first that fits.
fn decode_schemaless(format: Option<Format>, part: Part, bytes: &[u8]) -> Converted {
    cost::check_text(bytes.len())?;
    let Some(format) = format else {
        // Numbers and framed payloads are often valid UTF-8 too.
        let is_text = |text: &str| {
            !text.contains(|character: char| character.is_control() && !matches!(character, '\t' | '\n' | '\r'))
        };
        return decode_schemaless(Some(Format::Json), part, bytes).or_else(|_| {
            let format = if str::from_utf8(bytes).is_ok_and(is_text) { Format::String } else { Format::Binary };
            decode_schemaless(Some(format), part, bytes)
        });
    };

    let json = match format {
        Format::Binary => {
            cost::check_text(bytes.len().div_ceil(3) * 4)?;
            quoted(&STANDARD.encode(bytes))
        }
        Format::String => {
            let text = str::from_utf8(bytes).map_err(|error| is_not(part, "UTF-8", error))?;
            cost::check_string(text)?;
            quoted(text)
        }
        Format::Json => raw(json::one_line(bytes).map_err(|error| is_not(part, "JSON", error))?),
        Format::Schema(_) => unreachable!("a format with a schema needs a transcoder"),
    };
    Ok((format, json))
}

fn decode_framed(transcoder: &mut Transcoder, record: &Record, part: Part, is_for_display: bool) -> Converted {
    let kind = transcoder.schema().kind();
    let framed = framed(record, part)?;
    let misfit = |error| does_not_fit(part, framed.schema, error);
    cost::check_payload(kind, framed.payload(kind).map_err(misfit)?.1)?;
    let json = if is_for_display { transcoder.display(&framed) } else { transcoder.decode(&framed) };
    let json = json.map_err(misfit)?;
    Ok((Format::Schema(kind), raw(json)))
}

fn framed(record: &Record, part: Part) -> Result<Framed<'_>, Failure> {
    let header = if part == Part::Key { KEY_HEADER } else { VALUE_HEADER };
    Framed::new(&record.headers, header, bytes_of(record, part).map_or(&[], |bytes| bytes))
        .map_err(|error| Failure::new(CONVERSION_FAILED, format_args!("The {part} names no schema: {error}")))
}

fn bytes_of(record: &Record, part: Part) -> Option<&Bytes> {
    match part {
        Part::Key => record.key.as_ref(),
        Part::Value => record.value.as_ref(),
    }
}

fn quoted(text: &str) -> Box<RawValue> {
    // Without the capacity, the closing quote would double a large buffer.
    let mut json = Vec::with_capacity(text.len() + 2);
    serde_json::to_writer(&mut json, text).expect("every string has a JSON form");
    raw(String::from_utf8(json).expect("JSON is written in UTF-8"))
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
