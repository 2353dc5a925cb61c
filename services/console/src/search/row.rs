//! A record as a page gets it. Keys and values are texts, since JavaScript would round the large numbers in JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_rest::Proxy;
use highwater_rest::reading::{Decoder, Format, Part};
use highwater_wire::records::Record;
use serde_json::{Value, json};

use super::text::readable;

/// The bytes of a key's, a value's or a header's text in a record that is shortened, and its headers.
const TEXT_BYTES_MAX: usize = 4096;
const HEADERS_MAX: usize = 16;

pub(super) async fn of(proxy: &Proxy, decoder: &mut Decoder, partition: i32, record: &Record, is_whole: bool) -> Value {
    let mut is_shortened = !is_whole && record.headers.len() > HEADERS_MAX;
    let mut shorten = |mut text: String| {
        if !is_whole && text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            is_shortened = true;
        }
        text
    };
    let describe = |bytes: &Bytes, format: Format, text| {
        let base64 = is_whole.then(|| STANDARD.encode(bytes));
        json!({"format": format.name(), "text": text, "size": bytes.len(), "base64": base64})
    };
    let mut row = json!({"partition": partition, "offset": record.offset, "time": record.timestamp});
    for (name, part, bytes) in [("key", Part::Key, &record.key), ("value", Part::Value, &record.value)] {
        row[name] =
            json!(decoder.detect(proxy, record, part).await.zip(bytes.as_ref()).map(|((format, json), bytes)| {
                let is_quoted = matches!(format, Format::String | Format::Binary);
                let text = is_quoted.then(|| serde_json::from_str(json.get()).ok()).flatten();
                describe(bytes, format, shorten(text.unwrap_or_else(|| readable(json.get()))))
            }));
    }
    let headers = record.headers.iter().take(if is_whole { usize::MAX } else { HEADERS_MAX }).map(|(name, value)| {
        let value = value.as_ref().map(|bytes| match str::from_utf8(bytes) {
            Ok(text) if !text.contains(is_unprintable) => describe(bytes, Format::String, shorten(text.to_owned())),
            _ => describe(bytes, Format::Binary, shorten(STANDARD.encode(bytes))),
        });
        json!({"name": shorten(name.clone()), "value": value})
    });
    row["headers"] = headers.collect();
    row["is_shortened"] = is_shortened.into();
    row
}

/// Small binary numbers are valid UTF-8 too.
fn is_unprintable(character: char) -> bool {
    character.is_control() && !matches!(character, '\t' | '\n' | '\r')
}
