//! The JSON of the REST Proxy's v3 produce API: a [`Record`] of a request, its encoding as a Kafka record, and the
//! [`Receipt`] that the response has for it.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_calendar::iso::{parse_timestamp, print_timestamp};
use highwater_client_machine::{OutgoingRecord, Produced};
use highwater_formats::SchemaType;
use highwater_metadata::config::SubjectNameStrategy;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::encoders::Encoders;
use crate::call::Call;
use crate::failure::Failure;
use crate::records::{Encoder, Format, Part, SchemaChoice};

/// The start of the year 10000, which RFC 3339 cannot express.
const TIMESTAMP_END_MS: i64 = 253_402_300_800_000;

/// A record to produce. Unknown fields are errors, since a misspelled `value` would be a tombstone.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a record")]
pub(super) struct Record<'a> {
    /// Only an entry of a batch has one.
    pub(super) id: Option<String>,
    partition_id: Option<i32>,
    headers: Option<Vec<Header>>,
    #[serde(borrow)]
    key: Option<Data<'a>>,
    #[serde(borrow)]
    value: Option<Data<'a>>,
    timestamp: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a name and a value")]
struct Header {
    name: String,
    value: Option<String>,
}

/// A key or a value.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a type and data")]
struct Data<'a> {
    #[serde(rename = "type")]
    kind: Option<DataType>,
    subject: Option<String>,
    subject_name_strategy: Option<Strategy>,
    schema_id: Option<i32>,
    schema_version: Option<i32>,
    schema: Option<String>,
    message: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

#[derive(Clone, Copy, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum DataType {
    Binary,
    String,
    Json,
    Avro,
    JsonSchema,
    Protobuf,
}

#[derive(Clone, Copy, Deserialize)]
enum Strategy {
    #[serde(rename = "TOPIC_NAME")]
    Topic,
    #[serde(rename = "RECORD_NAME")]
    Record,
    #[serde(rename = "TOPIC_RECORD_NAME")]
    TopicRecord,
}

/// What a receipt says about a record, apart from its position.
pub(super) struct Summary {
    timestamp: WallMs,
    key: Option<DataSummary>,
    value: Option<DataSummary>,
}

#[derive(Serialize)]
struct DataSummary {
    #[serde(rename = "type")]
    kind: DataType,
    size: usize,
    #[serde(flatten)]
    schema: Option<SchemaSummary>,
}

#[derive(Serialize)]
struct SchemaSummary {
    subject: String,
    schema_id: i32,
    schema_version: i32,
}

/// The outcome of a record.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Receipt<'a> {
    Success(Success<'a>),
    Failure { error_code: u32, message: String },
}

#[derive(Serialize)]
pub(super) struct Success<'a> {
    /// Always 200: the API has this field in a success too.
    error_code: u32,
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    /// Unknown with `acks=0`, and for a duplicate whose offset the broker no longer remembers.
    offset: Option<i64>,
    timestamp: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<DataSummary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<DataSummary>,
}

impl<'a> Record<'a> {
    pub(super) fn parse(json: &'a [u8]) -> Result<Self, Failure> {
        serde_json::from_slice(json)
            .map_err(|error| Failure::new(400, format_args!("The record is not valid: {error}.")))
    }

    pub(super) async fn encode(
        self,
        call: &Call,
        encoders: &mut Encoders,
    ) -> Result<(OutgoingRecord, Summary), Failure> {
        let timestamp = self.timestamp.map_or_else(|| Ok(call.proxy.host.now().wall), |text| timestamp_of(&text))?;
        let headers = self.headers.into_iter().flatten().map(Header::decode).collect::<Result<_, _>>()?;
        let (key, key_summary) = Data::encode(self.key, Part::Key, call, encoders).await?.unzip();
        let (value, value_summary) = Data::encode(self.value, Part::Value, call, encoders).await?.unzip();
        let partition = self.partition_id.map(PartitionIndex);
        let record =
            OutgoingRecord { partition, timestamp: Some(timestamp), key, value, headers, ..OutgoingRecord::default() };
        Ok((record, Summary { timestamp, key: key_summary, value: value_summary }))
    }
}

impl Header {
    fn decode(self) -> Result<(String, Option<Bytes>), Failure> {
        let Self { name, value } = self;
        match value.map(|value| STANDARD.decode(value)).transpose() {
            Ok(value) => Ok((name, value.map(Bytes::from))),
            Err(error) => Err(Failure::new(400, format_args!("The value of the header {name} is not Base64: {error}"))),
        }
    }
}

impl Data<'_> {
    /// Encodes the `key` or `value` field of a record. `None` stands for null, which needs no schema.
    async fn encode(
        field: Option<Self>,
        part: Part,
        call: &Call,
        encoders: &mut Encoders,
    ) -> Result<Option<(Bytes, DataSummary)>, Failure> {
        let Some(field) = field else { return Ok(None) };
        let Some(data) = field.data else { return Ok(None) };
        let declared_type = field.kind;
        let choice = field.into_choice();

        let encoded = match declared_type {
            // Data without a type has a schema too: by default, the latest one of the topic's subject.
            None | Some(DataType::Avro | DataType::JsonSchema | DataType::Protobuf) => {
                match encoders.find(call, part, choice).await {
                    Ok(encoder) => encode_with(call, &encoder, declared_type, data).await,
                    Err(failure) => Err(failure),
                }
            }
            Some(schemaless @ (DataType::Binary | DataType::String | DataType::Json)) => {
                let has_schema_fields = choice != SchemaChoice::default();
                if has_schema_fields {
                    Err(Failure::new(400, "only the types AVRO, JSONSCHEMA and PROTOBUF have a schema or subject"))
                } else {
                    encode_with(call, &Encoder::schemaless(schemaless.format()), declared_type, data).await
                }
            }
        };
        encoded
            .map_err(|failure| Failure { message: format!("Cannot encode the {part}: {}", failure.message), ..failure })
    }

    /// The fields that select a schema in the registry.
    fn into_choice(self) -> SchemaChoice {
        let kind = self.kind.and_then(|kind| if let Format::Schema(kind) = kind.format() { Some(kind) } else { None });
        let strategy = self.subject_name_strategy.map(|strategy| match strategy {
            Strategy::Topic => SubjectNameStrategy::TopicName,
            Strategy::Record => SubjectNameStrategy::RecordName,
            Strategy::TopicRecord => SubjectNameStrategy::TopicRecordName,
        });
        let Self { subject, schema_id: id, schema_version: version, schema: text, message, .. } = self;
        SchemaChoice { kind, subject, strategy, id, version, text, message }
    }
}

impl DataType {
    fn format(self) -> Format {
        match self {
            Self::Binary => Format::Binary,
            Self::String => Format::String,
            Self::Json => Format::Json,
            Self::Avro => Format::Schema(SchemaType::Avro),
            Self::JsonSchema => Format::Schema(SchemaType::Json),
            Self::Protobuf => Format::Schema(SchemaType::Protobuf),
        }
    }

    fn of_schema(kind: SchemaType) -> Self {
        match kind {
            SchemaType::Avro => Self::Avro,
            SchemaType::Json => Self::JsonSchema,
            SchemaType::Protobuf => Self::Protobuf,
        }
    }
}

impl<'a> Receipt<'a> {
    pub(super) fn new(call: &'a Call, outcome: Result<(Produced, Summary), Failure>) -> Self {
        match outcome {
            Ok((produced, Summary { timestamp, key, value })) => Self::Success(Success {
                error_code: 200,
                cluster_id: call.path("cluster_id"),
                topic_name: call.path("topic_name"),
                partition_id: produced.partition.0,
                offset: produced.offset.map(|offset| offset.0),
                timestamp: print_timestamp(produced.log_append_time.unwrap_or(timestamp).0),
                key,
                value,
            }),
            Err(Failure { error_code, message, .. }) => Self::Failure { error_code, message },
        }
    }
}

/// Encodes `data`, and summarizes it for the receipt. The type of the encoder's schema takes precedence there.
async fn encode_with(
    call: &Call,
    encoder: &Encoder,
    declared_type: Option<DataType>,
    data: &RawValue,
) -> Result<Option<(Bytes, DataSummary)>, Failure> {
    let Some(bytes) = encoder.encode(&call.proxy, data).await? else { return Ok(None) };
    let kind = encoder.schema().map(|schema| DataType::of_schema(schema.kind)).or(declared_type);
    let schema = encoder.schema().map(|schema| SchemaSummary {
        subject: schema.subject.clone(),
        schema_id: schema.id,
        schema_version: schema.version,
    });
    let summary = DataSummary { kind: kind.expect("data without a type has a schema"), size: bytes.len(), schema };
    Ok(Some((bytes, summary)))
}

/// Parses an RFC 3339 timestamp. Digits beyond milliseconds are dropped.
fn timestamp_of(text: &str) -> Result<WallMs, Failure> {
    let truncated = text.split_once('.').map_or(Cow::Borrowed(text), |(whole, rest)| {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        format!("{whole}.{}{}", &rest[..digits.min(3)], &rest[digits..]).into()
    });
    parse_timestamp(&truncated).filter(|ms| (0..TIMESTAMP_END_MS).contains(ms)).map(WallMs).ok_or_else(|| {
        let expected = "in RFC 3339 and not before 1970, such as 2030-01-31T12:00:00Z";
        Failure::new(400, format_args!("The timestamp {text:?} must be {expected}."))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_has_any_precision_and_offset() {
        for (text, expected) in [
            ("1970-01-01T00:00:01Z", Some(1000)),
            ("1970-01-01T00:00:01.5Z", Some(1500)),
            ("1970-01-01T01:00:00.123999999+01:00", Some(123)),
            ("9999-12-31T23:59:59.999Z", Some(TIMESTAMP_END_MS - 1)),
            ("9999-12-31T23:59:59.999-00:01", None),
            ("1969-12-31T23:59:59.999Z", None),
            ("1970-01-01T00:00:01.Z", None),
            ("1970-02-30T00:00:00Z", None),
            (".ü", None),
        ] {
            assert_eq!(timestamp_of(text).ok(), expected.map(WallMs), "{text}");
        }
    }
}
