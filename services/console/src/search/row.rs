//! A record as a page gets it. Keys and values are texts, since JavaScript would round the large numbers in JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_formats::SchemaType;
use highwater_formats::framing::Framed;
use highwater_formats::transcoder::Transcoder;
use highwater_rest::reading::{Decoder, Format, Inspection, Part};
use highwater_rest::{Failure, Proxy};
use highwater_wire::records::Record;
use serde_json::{Value, json};

use super::Query;
use super::decoding::Decoding;
use super::text::{printable, readable};

/// The most bytes of a key's, a value's or a header's text in a shortened record.
const TEXT_BYTES_MAX: usize = 4096;
/// The most headers in a shortened record.
const HEADERS_MAX: usize = 16;

/// Turns the parts of one record into texts.
struct Renderer {
    is_whole: bool,
    /// Whether anything has been left out so far.
    is_shortened: bool,
}

/// The row for a record. Unless the query asks for it whole, long texts and lists of headers are truncated.
pub(super) async fn of(
    proxy: &Proxy,
    decoder: &mut Decoder,
    partition: i32,
    record: &Record,
    query: &Query,
) -> Result<Value, Failure> {
    let is_whole = query.is_whole;
    let headers_max = if is_whole { usize::MAX } else { HEADERS_MAX };
    let mut renderer = Renderer { is_whole, is_shortened: record.headers.len() > headers_max };
    let mut row = json!({"partition": partition, "offset": record.offset, "time": record.timestamp});

    for (name, part, bytes, decoding) in [
        ("key", Part::Key, &record.key, query.decoders.key),
        ("value", Part::Value, &record.value, query.decoders.value),
    ] {
        if let (Some(bytes), Some(decoding)) = (bytes, decoding) {
            row[name] = renderer.decode(proxy, bytes, decoding).await?;
            continue;
        }

        let detected = decoder.detect(proxy, record, part).await;
        row[name] = match (bytes, detected) {
            (Some(bytes), Some((format, json))) => renderer.describe(bytes, format, text_of(format, json.get())),
            (Some(bytes), None) => {
                let start = &bytes[..bytes.len().min(TEXT_BYTES_MAX)];
                renderer.describe(bytes, Format::Binary, STANDARD.encode(start))
            }
            (None, _) => Value::Null,
        };
    }

    let headers = record.headers.iter().take(headers_max);
    row["headers"] = headers.map(|(name, value)| renderer.header(name, value.as_ref())).collect();
    row["is_shortened"] = renderer.is_shortened.into();
    Ok(row)
}

/// Adds the names of the Protobuf messages to a row, so that an edited copy can be written as the same ones.
pub(super) async fn name_messages(
    proxy: &Proxy,
    decoder: &mut Decoder,
    record: &Record,
    row: &mut Value,
) -> Result<(), Failure> {
    for (name, part) in [("key", Part::Key), ("value", Part::Value)] {
        if row[name]["format"] != Format::Schema(SchemaType::Protobuf).name() {
            continue;
        }
        row[name]["message"] = match decoder.inspect(proxy, record, part, message_name).await? {
            Inspection::Done(message) => message.into(),
            Inspection::Schemaless => Value::Null,
            Inspection::SchemaUnavailable(failure) => return Err(failure),
        };
    }
    Ok(())
}

fn message_name(transcoder: &mut Transcoder, framed: &Framed<'_>) -> Option<String> {
    let (indexes, _) = framed.payload(SchemaType::Protobuf).ok()?;
    transcoder.schema().record_name(&indexes)
}

impl Renderer {
    /// Bytes that do not fit their decoder are shown in hexadecimal, with the reason.
    async fn decode(&mut self, proxy: &Proxy, bytes: &Bytes, decoding: Decoding) -> Result<Value, Failure> {
        let bytes_max = if self.is_whole { usize::MAX } else { TEXT_BYTES_MAX };
        let input = bytes.clone();
        let job = move || match decoding.text(&input, bytes_max) {
            Ok(text) => (decoding, text, None),
            Err(error) => {
                let text = Decoding::Hex.text(&input, bytes_max).expect("hexadecimal takes any size");
                (Decoding::Hex, text, Some(error.to_string()))
            }
        };
        let (used, text, problem) = proxy.convert(bytes.len(), job).await?;

        let mut described = self.describe(bytes, Format::String, text);
        described["format"] = json!(used);
        described["problem"] = problem.into();
        Ok(described)
    }

    fn header(&mut self, name: &str, value: Option<&Bytes>) -> Value {
        let value = value.map(|bytes| match printable(bytes) {
            Some(text) => self.describe(bytes, Format::String, text.to_owned()),
            None => self.describe(bytes, Format::Binary, STANDARD.encode(bytes)),
        });
        json!({"name": self.shorten(name.to_owned()), "value": value})
    }

    fn describe(&mut self, bytes: &Bytes, format: Format, text: String) -> Value {
        let text = self.shorten(text);
        let base64 = self.is_whole.then(|| STANDARD.encode(bytes));
        json!({"format": format.name(), "text": text, "size": bytes.len(), "base64": base64})
    }

    fn shorten(&mut self, mut text: String) -> String {
        if !self.is_whole && text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            self.is_shortened = true;
        }
        text
    }
}

/// The text to show for a decoded key or value. Strings and Base64 lose their quotes.
fn text_of(format: Format, json: &str) -> String {
    if matches!(format, Format::String | Format::Binary)
        && let Ok(text) = serde_json::from_str(json)
    {
        return text;
    }
    readable(json)
}
