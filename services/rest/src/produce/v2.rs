//! v2: a list of records in one format, which `Content-Type` names. None is produced unless all can be encoded.

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_client_machine::{OutgoingRecord, Produced};
use highwater_formats::SchemaType;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::list::{List, check_cost};
use super::producer::Producer;
use crate::call::{Call, Outcome};
use crate::failure::Failure;
use crate::records::{Encoder, Format, Part, SchemaChoice};
use crate::routes::JSON;

const EMBEDDED_JSON: &str = "application/vnd.kafka.json.v2+json";
const AVRO: &str = "application/vnd.kafka.avro.v2+json";
const JSON_SCHEMA: &str = "application/vnd.kafka.jsonschema.v2+json";
const PROTOBUF: &str = "application/vnd.kafka.protobuf.v2+json";

/// The accepted content types. Those that name no format mean binary.
pub(super) const MEDIA_TYPES: &[&str] = &[
    EMBEDDED_JSON,
    "application/vnd.kafka.binary.v2+json",
    AVRO,
    JSON_SCHEMA,
    PROTOBUF,
    "application/vnd.kafka.v2+json",
    "application/vnd.kafka+json",
    JSON,
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with records")]
struct Body {
    key_schema: Option<String>,
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    value_schema_id: Option<i32>,
    records: List<Record>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a record")]
struct Record {
    key: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
    partition: Option<i32>,
}

#[derive(Serialize)]
struct Offsets {
    offsets: Vec<RecordOutcome>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Default, Serialize)]
struct RecordOutcome {
    partition: Option<i32>,
    offset: Option<i64>,
    /// 2 if a retry may succeed, else 1.
    error_code: Option<u8>,
    error: Option<String>,
}

pub(super) async fn produce_to_topic(call: Call) -> Outcome {
    produce(&call, None).await
}

pub(super) async fn produce_to_partition(call: Call) -> Outcome {
    produce(&call, Some(call.path_integer("partition_id"))).await
}

async fn produce(call: &Call, partition: Option<i32>) -> Outcome {
    let mut producer = Producer::open(call, 40401).await?;
    let Body { key_schema, key_schema_id, value_schema, value_schema_id, records: List(records) } = call.body()?;
    check_partitions(&records, partition, producer.partition_count())?;

    let has_keys = records.iter().any(|record| record.key.is_some());
    let has_values = records.iter().any(|record| record.value.is_some());
    // Both are checked before either is registered.
    let key_choice = has_keys.then(|| choose(call, Part::Key, key_schema_id, key_schema)).transpose()?;
    let value_choice = has_values.then(|| choose(call, Part::Value, value_schema_id, value_schema)).transpose()?;
    let keys = encoder(call, Part::Key, key_choice.flatten()).await?;
    let values = encoder(call, Part::Value, value_choice.flatten()).await?;

    for (index, record) in records.into_iter().enumerate() {
        let key = encode(call, &keys, record.key, Part::Key, index).await?;
        let value = encode(call, &values, record.value, Part::Value, index).await?;
        let partition = partition.or(record.partition).map(PartitionIndex);
        producer.push(Ok((OutgoingRecord { partition, key, value, ..OutgoingRecord::default() }, ())));
        check_cost(&mut producer)?;
    }

    producer.submit();
    producer.settle().await;
    call.ok(&Offsets {
        offsets: std::iter::from_fn(|| producer.pop()).map(RecordOutcome::new).collect(),
        key_schema_id: keys.schema().map(|schema| schema.id),
        value_schema_id: values.schema().map(|schema| schema.id),
    })
}

impl RecordOutcome {
    fn new(outcome: Result<(Produced, ()), Failure>) -> Self {
        match outcome {
            Ok((Produced { partition, offset, .. }, ())) => {
                Self { partition: Some(partition.0), offset: offset.map(|offset| offset.0), ..Self::default() }
            }
            Err(Failure { status, message, .. }) => {
                let error_code = if matches!(status, 429 | 503) { 2 } else { 1 };
                Self { error_code: Some(error_code), error: Some(message), ..Self::default() }
            }
        }
    }
}

fn check_partitions(records: &[Record], in_path: Option<i32>, count: usize) -> Result<(), Failure> {
    for named in in_path.into_iter().chain(records.iter().filter_map(|record| record.partition)) {
        if in_path.is_some_and(|in_path| in_path != named) {
            return Err(Failure::new(422, format_args!("A record names partition {named}, and the path another.")));
        }
        if !usize::try_from(named).is_ok_and(|named| named < count) {
            return Err(Failure::new(40402, format_args!("Partition {named} does not exist: the topic has {count}.")));
        }
    }
    Ok(())
}

fn format_of(call: &Call) -> Format {
    let content_type = call.request.headers.get("content-type").and_then(|value| value.split(';').next());
    match content_type.unwrap_or_default().trim().to_ascii_lowercase().as_str() {
        EMBEDDED_JSON => Format::Json,
        AVRO => Format::Schema(SchemaType::Avro),
        JSON_SCHEMA => Format::Schema(SchemaType::Json),
        PROTOBUF => Format::Schema(SchemaType::Protobuf),
        _ => Format::Binary,
    }
}

/// The schema of the keys or values, if the format has schemas. An id takes precedence over a text.
fn choose(call: &Call, part: Part, id: Option<i32>, text: Option<String>) -> Result<Option<SchemaChoice>, Failure> {
    let Format::Schema(kind) = format_of(call) else { return Ok(None) };
    if id.is_none() && text.is_none() {
        let code = if part == Part::Key { 42201 } else { 42202 };
        return Err(Failure::new(
            code,
            format_args!("The records have {part}s: send {part}_schema or {part}_schema_id."),
        ));
    }
    Ok(Some(SchemaChoice { kind: Some(kind), id, text: text.filter(|_| id.is_none()), ..SchemaChoice::default() }))
}

async fn encoder(call: &Call, part: Part, choice: Option<SchemaChoice>) -> Result<Encoder, Failure> {
    match (choice, format_of(call)) {
        (Some(choice), _) => {
            Encoder::with_schema(&call.proxy, &call.request.caller, call.path("topic_name"), part, &choice).await
        }
        // Every key or value is null, so any encoder will do.
        (None, Format::Schema(_)) => Ok(Encoder::schemaless(Format::Binary)),
        (None, format @ (Format::Binary | Format::String | Format::Json)) => Ok(Encoder::schemaless(format)),
    }
}

/// The bytes of the key or value of the record at `index`.
async fn encode(
    call: &Call,
    encoder: &Encoder,
    data: Option<Box<RawValue>>,
    part: Part,
    index: usize,
) -> Result<Option<Bytes>, Failure> {
    let Some(data) = data else { return Ok(None) };
    encoder.encode(&call.proxy, &data).await.map_err(|Failure { status, error_code, message, is_busy }| {
        let code = if status == 422 { 42203 } else { error_code };
        let message = format!("Cannot encode the {part} of the record at index {index}: {message}");
        Failure { is_busy, ..Failure::new(code, message) }
    })
}
