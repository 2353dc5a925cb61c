//! Reads MongoDB Extended JSON: canonical, relaxed, and the legacy forms of dates, binaries and regular expressions.
//!
//! Fields keep their order. Deliberately absent: the shell's syntax, such as `ObjectId("…")`.

use std::fmt;

use highwater_connect_api::{Error, Result};
use mongodb::bson::{self, Bson, DateTime, Document, Timestamp, Uuid, doc};
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::convert::{check_depth, integer};

/// The field names that make an object stand for a value of another type.
const TYPE_MARKERS: [&str; 16] = [
    "$binary",
    "$code",
    "$date",
    "$dbPointer",
    "$maxKey",
    "$minKey",
    "$numberDecimal",
    "$numberDouble",
    "$numberInt",
    "$numberLong",
    "$oid",
    "$regularExpression",
    "$symbol",
    "$timestamp",
    "$undefined",
    "$uuid",
];

/// The value that a JSON text stands for.
pub(crate) fn parse(text: &str) -> Result<Bson> {
    value(serde_json::from_str(text).map_err(invalid)?, 0)
}

/// Values are read from their text, because `serde_json` would round a large integer.
fn value(raw: &RawValue, depth: usize) -> Result<Bson> {
    check_depth(depth)?;
    let text = raw.get();
    match text.as_bytes().first() {
        Some(b'{') => {
            let mut document = Document::new();
            for (name, member) in raw.deserialize_map(Members).map_err(invalid)? {
                document.insert(name, value(member, depth + 1)?);
            }
            typed(document)
        }
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(text).map_err(invalid)?;
            items.into_iter().map(|item| value(item, depth + 1)).collect::<Result<_>>().map(Bson::Array)
        }
        Some(b'"') => serde_json::from_str(text).map(Bson::String).map_err(invalid),
        Some(b't' | b'f') => Ok(Bson::Boolean(text == "true")),
        Some(b'n') => Ok(Bson::Null),
        _ => number(text).ok_or_else(|| {
            Error::data("a number does not fit 64 bits").with_remedy("Write it as a string or as $numberDecimal.")
        }),
    }
}

fn number(text: &str) -> Option<Bson> {
    if text.contains(['.', 'e', 'E']) {
        return text.parse().ok().filter(|number: &f64| number.is_finite()).map(Bson::Double);
    }
    let number: i64 = text.parse().ok()?;
    Some(i32::try_from(number).map_or(Bson::Int64(number), Bson::Int32))
}

/// The value of another type that an object stands for, or else the object.
fn typed(document: Document) -> Result<Bson> {
    if !document.keys().any(|name| name.starts_with('$')) {
        return Ok(Bson::Document(document));
    }
    let document = from_legacy(&document).unwrap_or(document);
    let Some(marker) = TYPE_MARKERS.into_iter().find(|marker| document.contains_key(marker)) else {
        return Ok(Bson::Document(document));
    };

    let converted = match (marker, document.get(marker), document.len()) {
        ("$date", Some(Bson::Int32(ms)), 1) => Some(DateTime::from_millis((*ms).into()).into()),
        ("$uuid", Some(Bson::String(text)), 1) => Uuid::parse_str(text).ok().map(Bson::from),
        ("$timestamp", Some(Bson::Document(parts)), 1) => timestamp(parts),
        // The library's serializer interprets the canonical forms, and leaves a malformed one as a document.
        _ => bson::serialize_to_bson(&document).ok().filter(|value| value.as_document().is_none()),
    };
    converted.ok_or_else(|| Error::data(format_args!("it has a malformed {marker}")))
}

fn timestamp(parts: &Document) -> Option<Bson> {
    let part = |name| u32::try_from(integer(parts.get(name)?)?).ok();
    Some(Timestamp { time: part("t")?, increment: part("i")? }.into())
}

/// The canonical form of a binary or a regular expression in its legacy form.
fn from_legacy(document: &Document) -> Option<Document> {
    let text = |name: &str| document.get(name).and_then(Bson::as_str);
    if document.len() != 2 {
        return None;
    }
    if let Some(base64) = text("$binary") {
        let subtype = format!("{:0>2}", text("$type")?);
        return Some(doc! { "$binary": { "base64": base64, "subType": subtype } });
    }
    Some(doc! { "$regularExpression": { "pattern": text("$regex")?, "options": text("$options")? } })
}

fn invalid(error: serde_json::Error) -> Error {
    Error::data(format_args!("its text is not JSON: {error}"))
        .with_remedy("Produce JSON objects, or wrap plain text in one with the transform HoistField.")
}

/// Collects an object's members in order.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> std::result::Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = map.next_entry()? {
            members.push(member);
        }
        Ok(members)
    }
}
