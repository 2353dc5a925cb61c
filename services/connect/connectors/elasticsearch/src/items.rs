//! Derives the parts of a bulk item from a record.

use std::collections::BTreeMap;

use highwater_connect_api::model::Value;
use highwater_connect_api::{Error, Origin, Record, Result, repair};
use serde_json::value::{RawValue, to_raw_value};

use crate::bulk::{Action, Version};
use crate::document::DocumentWriter;
use crate::positions::Position;
use crate::settings::{DataStream, Settings, Tombstones};

/// A longer id makes the server reject the whole request.
const ID_BYTES_MAX: usize = 512;
/// What Debezium sends for a large column that an update has not changed, as a JSON string and as bytes in Base64.
const PLACEHOLDERS: [&str; 2] = [r#""__debezium_unavailable_value""#, r#""X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==""#];

/// The top-level fields of a document. Their values stay text, so numbers keep all digits.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Why the record has no item, if it has none.
pub(crate) fn reason_to_skip(record: &Record, settings: &Settings) -> Option<&'static str> {
    if !record.value.is_null() {
        return None;
    }
    if settings.tombstones == Tombstones::Ignore {
        return Some("tombstones, by behavior.on.null.values");
    }

    let has_no_key = record.key.is_null() || !settings.has_rows(&record.topic);
    has_no_key.then_some("tombstones that name no document, since their keys are null or ignored")
}

/// Whether the record is Debezium's truncate event, and documents stand for rows. Without keys they stand for events.
pub(crate) fn is_truncation(record: &Record, settings: &Settings) -> bool {
    repair::is_truncation(record)
        && !settings.ignored_keys.contains(&record.topic)
        && record.value.field("source").is_some()
}

pub(crate) fn action(record: &Record, settings: &Settings) -> Action {
    if record.value.is_null() {
        Action::Delete
    } else if settings.data_stream.is_some() {
        Action::Create
    } else if settings.is_upsert {
        Action::Upsert
    } else {
        Action::Index
    }
}

pub(crate) fn id(record: &Record, origin: &Origin, position: &Position, settings: &Settings) -> Result<String> {
    if settings.ignored_keys.contains(&record.topic) {
        return Ok(position.generated_id(origin));
    }
    key_id(record)
}

pub(crate) fn key_id(record: &Record) -> Result<String> {
    let cause = match &record.key.value {
        Value::String(key) if key.contains(char::REPLACEMENT_CHARACTER) => {
            return Err(Error::data("the key has U+FFFD, which replaces invalid text, so other keys may get its id")
                .with_remedy("Set key.converter to the keys' format, such as IntegerConverter or AvroConverter."));
        }
        Value::String(key) if (1..=ID_BYTES_MAX).contains(&key.len()) => return Ok(key.clone()),
        Value::String(key) => format!("the key has {} bytes, and an id must have 1 to {ID_BYTES_MAX}", key.len()),
        key => match integer(key) {
            Some(number) => return Ok(number.to_string()),
            None => format!("a key of type {} cannot be a document's id", key.kind_name()),
        },
    };
    Err(Error::data(cause)
        .with_remedy("Select a string or an integer with ValueToKey and ExtractField$Key, or set key.ignore=true."))
}

pub(crate) fn version(record: &Record, origin: &Origin, position: &Position, settings: &Settings) -> Result<Version> {
    if settings.is_upsert || settings.data_stream.is_some() || settings.ignored_keys.contains(&record.topic) {
        return Ok(Version::Internal);
    }
    let Some(name) = &settings.version_header else {
        return Ok(Version::Offset(position.versions(&origin.partition).plain(origin.offset)));
    };

    let header = record.headers.iter().rfind(|header| header.key == *name);
    let version = header.and_then(|header| match &header.data.value {
        Value::String(text) => text.parse().ok(),
        value => integer(value),
    });
    version.filter(|version| *version >= 0).map(Version::Header).ok_or_else(|| {
        Error::data(format_args!("the header {name} is missing, or is not an integer of at least 0"))
            .with_remedy("Check external.version.header and header.converter.")
    })
}

pub(crate) fn document(
    record: &Record,
    writer: &mut DocumentWriter,
    settings: &Settings,
    has_dates: bool,
) -> Result<String> {
    if record.value.is_null() {
        return Ok(String::new());
    }

    let document = writer.write(&record.value, settings.ignored_schemas.contains(&record.topic), has_dates)?;
    if let Some(stream) = &settings.data_stream {
        return with_timestamp(&document, stream, record.timestamp);
    }

    let is_keyed = !settings.ignored_keys.contains(&record.topic);
    if is_keyed && PLACEHOLDERS.iter().any(|placeholder| document.contains(placeholder)) {
        return without_placeholders(&document, settings.is_upsert);
    }
    Ok(document)
}

fn with_timestamp(document: &str, stream: &DataStream, record_timestamp: Option<i64>) -> Result<String> {
    let fallback = to_raw_value(&record_timestamp).map_err(Error::data)?;
    let mut fields: Fields<'_> = serde_json::from_str(document).map_err(Error::data)?;

    let names = stream.timestamp_sources.iter().chain([&stream.timestamp_field]);
    let mut candidates = names.filter_map(|name| fields.get(name).copied()).chain([&*fallback]);
    let Some(timestamp) = candidates.find(|value| value.get() != "null") else {
        return Err(Error::data("the record has no timestamp").with_remedy("Set data.stream.timestamp.field."));
    };

    fields.insert(stream.timestamp_field.clone(), timestamp);
    serde_json::to_string(&fields).map_err(Error::data)
}

/// An upsert keeps the stored value of a field that it leaves out. Any other write would lose that value.
fn without_placeholders(document: &str, is_upsert: bool) -> Result<String> {
    let is_placeholder = |value: &RawValue| PLACEHOLDERS.contains(&value.get().trim_matches(['[', ']']));
    let mut fields: Fields<'_> = serde_json::from_str(document).map_err(Error::data)?;
    if !is_upsert && let Some((name, _)) = fields.iter().find(|(_, value)| is_placeholder(value)) {
        return Err(Error::data(format_args!("the field {name} has Debezium's placeholder for an unchanged value"))
            .with_remedy("Set write.method=upsert, which keeps the stored value."));
    }

    fields.retain(|_, value| !is_placeholder(value));
    serde_json::to_string(&fields).map_err(Error::data)
}

fn integer(value: &Value) -> Option<i64> {
    match *value {
        Value::Int8(number) => Some(number.into()),
        Value::Int16(number) => Some(number.into()),
        Value::Int32(number) => Some(number.into()),
        Value::Int64(number) => Some(number),
        _ => None,
    }
}
