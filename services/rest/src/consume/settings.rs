//! The configuration of a consumer instance, and the names of formats and isolation levels.

use std::time::Duration;

use highwater_client_machine::Isolation;
use highwater_formats::SchemaType;
use serde_json::{Map, Value};

use super::cluster::Boundary;
use crate::failure::Failure;
use crate::records::Format;

/// The longest name of an instance.
const NAME_BYTES_MAX: usize = 255;
/// How long a request waits for records by default.
const TIMEOUT: Duration = Duration::from_secs(1);

const FORMATS: [Format; 6] = [
    Format::Binary,
    Format::String,
    Format::Json,
    Format::Schema(SchemaType::Avro),
    Format::Schema(SchemaType::Json),
    Format::Schema(SchemaType::Protobuf),
];

/// What the creator of an instance has chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) name: Option<String>,
    /// The format of values.
    pub(super) format: Format,
    pub(super) key_format: Format,
    /// Where a partition starts if the group has no offset for it, or the offset is out of range.
    pub(super) reset: Boundary,
    /// Whether the creator has chosen that. Otherwise a subscriber skips only a topic's history.
    pub(super) is_reset_set: bool,
    pub(super) is_auto_commit: bool,
    /// The buffered bytes at which a request for records stops waiting.
    pub(super) bytes_min: usize,
    /// How long a request for records waits, unless it has its own timeout.
    pub(super) timeout: Duration,
    pub(super) isolation: Isolation,
    /// Whether a response counts as received although the caller has reset its connection afterwards.
    pub(super) ignores_resets: bool,
}

impl Settings {
    /// Parses the body that creates an instance. Values may be quoted, and unknown keys are ignored.
    pub(super) fn parse(body: &Map<String, Value>) -> Result<Self, Failure> {
        let value_format = |text: &str| parse_format(text).filter(|format| *format != Format::String);
        let format = setting(body, "format", "binary, json, avro, jsonschema or protobuf", value_format)?;
        let format = format.unwrap_or(Format::Binary);
        let key_format =
            setting(body, "key.format", "binary, string, json, avro, jsonschema or protobuf", parse_format)?;

        let name = name_setting(body, "name")?;
        let id = name_setting(body, "id")?;

        let reset = setting(body, "auto.offset.reset", "earliest or latest", parse_reset)?;
        let boolean = |text: &str| text.to_ascii_lowercase().parse().ok();
        let is_auto_commit = setting(body, "auto.commit.enable", "true or false", boolean)?;
        let ignores_resets = setting(body, "ignore.connection.resets", "true or false", boolean)?;
        let bytes_min = number_setting(body, "fetch.min.bytes")?;
        let timeout_ms = number_setting(body, "consumer.request.timeout.ms")?;
        let isolation = setting(body, "isolation.level", "read_uncommitted or read_committed", parse_isolation)?;

        Ok(Self {
            name: name.or(id),
            format,
            key_format: key_format.unwrap_or(format),
            reset: reset.unwrap_or(Boundary::End),
            is_reset_set: reset.is_some(),
            is_auto_commit: is_auto_commit.unwrap_or(true),
            bytes_min: bytes_min.map_or(1, |bytes| bytes as usize),
            timeout: timeout_ms.map_or(TIMEOUT, |millis| Duration::from_millis(millis.into())),
            isolation: isolation.unwrap_or(Isolation::ReadCommitted),
            ignores_resets: ignores_resets.unwrap_or(false),
        })
    }
}

pub(super) fn parse_format(name: &str) -> Option<Format> {
    FORMATS.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
}

pub(super) fn parse_isolation(name: &str) -> Option<Isolation> {
    match name.to_ascii_lowercase().as_str() {
        "read_uncommitted" => Some(Isolation::ReadUncommitted),
        "read_committed" => Some(Isolation::ReadCommitted),
        _ => None,
    }
}

fn parse_reset(name: &str) -> Option<Boundary> {
    match name.to_ascii_lowercase().as_str() {
        "earliest" | "smallest" => Some(Boundary::Start),
        "latest" | "largest" => Some(Boundary::End),
        _ => None,
    }
}

fn name_setting(body: &Map<String, Value>, key: &str) -> Result<Option<String>, Failure> {
    let parse = |text: &str| (1..=NAME_BYTES_MAX).contains(&text.len()).then(|| text.to_owned());
    setting(body, key, &format!("1 to {NAME_BYTES_MAX} bytes long"), parse)
}

/// The value of a numeric key. A negative number stands for the default, and is `None` too.
fn number_setting(body: &Map<String, Value>, key: &str) -> Result<Option<u32>, Failure> {
    let number = setting(body, key, "an integer", |text| text.parse::<i32>().ok())?;
    Ok(number.and_then(|number| u32::try_from(number).ok()))
}

/// The value of a key; `None` if it is absent or null.
fn setting<T>(
    body: &Map<String, Value>,
    key: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Failure> {
    let parsed = match body.get(key) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(text)) => parse(text),
        Some(scalar @ (Value::Bool(_) | Value::Number(_))) => parse(&scalar.to_string()),
        Some(Value::Array(_) | Value::Object(_)) => None,
    };
    let invalid = || Failure::new(42204, format_args!("Invalid consumer configuration: {key} must be {expected}."));
    parsed.map(Some).ok_or_else(invalid)
}
