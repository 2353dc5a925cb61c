//! Which records a search finds: those that contain all of its texts, in any case.

use std::sync::Arc;

use highwater_formats::SchemaType;
use highwater_formats::framing::{Framed, KEY_HEADER, VALUE_HEADER};
use highwater_formats::model::CodecError;
use highwater_formats::transcoder::Transcoder;
use highwater_rest::reading::{Decoder, Inspection, Part};
use highwater_rest::{Failure, Proxy};
use highwater_wire::records::Record;
use regex_automata::meta::Regex;
use regex_automata::util::syntax;
use serde::Deserialize;

use super::scanner::Scanner;
use super::text;

const TEXT_BYTES_MAX: usize = 1000;

/// The texts to search for. An empty text matches every record.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Texts {
    key: String,
    value: String,
    /// In a header's `name=value`.
    header: String,
}

pub(super) struct Filter {
    key: Option<Arc<Regex>>,
    value: Option<Arc<Regex>>,
    header: Option<Arc<Regex>>,
}

/// Whether a record has the texts.
pub(super) enum Verdict {
    Hit,
    Miss,
    /// Its key or value cannot be searched, for this reason.
    Unknown(String),
}

impl Filter {
    pub fn new(texts: &Texts) -> Result<Self, Failure> {
        Ok(Self { key: compile(&texts.key)?, value: compile(&texts.value)?, header: compile(&texts.header)? })
    }

    /// Only what has a schema is decoded. The rest is searched without parsing, which is many times faster.
    pub async fn matches(&self, proxy: &Proxy, decoder: &mut Decoder, record: &Record) -> Result<Verdict, Failure> {
        let has_header = |wanted: &Regex| {
            let mut headers = record.headers.iter();
            headers.any(|(name, value)| {
                let value = value.as_deref().unwrap_or_default();
                contains(value, wanted) || wanted.is_match(&[name.as_bytes(), b"=", value].concat())
            })
        };
        if !self.header.as_deref().is_none_or(has_header) {
            return Ok(Verdict::Miss);
        }

        let mut verdict = Verdict::Hit;
        let parts =
            [(&self.key, &record.key, Part::Key, KEY_HEADER), (&self.value, &record.value, Part::Value, VALUE_HEADER)];
        for (wanted, bytes, part, header) in parts {
            let Some(wanted) = wanted else { continue };
            let Some(bytes) = bytes else { return Ok(Verdict::Miss) };

            let may_have_schema = bytes.first().is_some_and(|magic| *magic <= 1) || !record.headers.is_empty();
            let is_framed = may_have_schema && Framed::new(&record.headers, header, bytes).is_ok();
            let inspection = if is_framed {
                let wanted = Arc::clone(wanted);
                decoder
                    .inspect(proxy, record, part, move |transcoder, framed| shows(transcoder, framed, &wanted))
                    .await?
            } else {
                Inspection::Schemaless
            };

            let reason = match inspection {
                Inspection::Done(Ok(true)) => continue,
                Inspection::Done(Ok(false)) => return Ok(Verdict::Miss),
                Inspection::Done(Err(error)) => Some(error.message),
                Inspection::SchemaUnavailable(failure) => Some(failure.message),
                Inspection::Schemaless => None,
            };
            if !contains(bytes, wanted) {
                let Some(reason) = reason else { return Ok(Verdict::Miss) };
                verdict = Verdict::Unknown(format!("its {part} cannot be decoded: {reason}"));
            }
        }
        Ok(verdict)
    }
}

/// Whether the text is in the JSON form of a key or value, which may be too large to build.
fn shows(transcoder: &mut Transcoder, framed: &Framed<'_>, wanted: &Regex) -> Result<bool, CodecError> {
    if transcoder.schema().kind() == SchemaType::Json {
        let (_, document) = framed.payload(SchemaType::Json)?;
        return Ok(contains(document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document), wanted));
    }

    let mut scanner = Scanner::new(wanted);
    let streamed = transcoder.stream(framed, &mut |piece| scanner.push(piece));
    if scanner.is_found() { Ok(true) } else { streamed.map(|()| false) }
}

/// Whether the text is in the bytes, or in the strings of the JSON that they are.
fn contains(bytes: &[u8], wanted: &Regex) -> bool {
    if wanted.is_match(bytes) {
        return true;
    }
    let has_escapes = matches!(bytes.trim_ascii_start(), [b'{' | b'[' | b'"', ..]) && bytes.contains(&b'\\');
    has_escapes
        && str::from_utf8(bytes)
            .is_ok_and(|json| wanted.is_match(&text::unescaped(json)) || wanted.is_match(&text::readable(json)))
}

/// A text that looks like a piece of JSON matches with any white space around its punctuation.
fn pattern(text: &str) -> String {
    const PUNCTUATION: [char; 6] = ['{', '}', '[', ']', ':', ','];
    if !text.contains(['"', '{', '[']) {
        return regex_syntax::escape(text);
    }

    let pieces = text.split_inclusive(PUNCTUATION).flat_map(|piece| {
        let (word, punctuation) = piece.split_at(piece.trim_end_matches(PUNCTUATION).len());
        [word.trim_ascii(), punctuation]
    });
    pieces.filter(|piece| !piece.is_empty()).map(regex_syntax::escape).collect::<Vec<_>>().join(r"[ \t\r\n]*")
}

fn compile(text: &str) -> Result<Option<Arc<Regex>>, Failure> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Failure::new(400, format_args!("A search text may have {TEXT_BYTES_MAX} bytes.")));
    }
    let build = || {
        Regex::builder()
            .syntax(syntax::Config::new().case_insensitive(true))
            .build(&pattern(text))
            .map(Arc::new)
            .map_err(|error| Failure::new(400, error))
    };
    (!text.is_empty()).then(build).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_searched_by_its_values_and_not_by_its_spelling() {
        for (payload, text, is_found) in [
            (r#"{"to":"Z\u00fcrich \ud83d\ude00"}"#, "ZÜRICH 😀", true),
            (r#"["C:\\temp"]"#, r"C:\temp", true),
            (r#"{"a":"\u003c\"b\""}"#, r#"  "a": "<\"b\"""#, true),
            ("{\"a\" : [1,\n 2]}", r#""a":[1,2]"#, true),
            (r#"{"a":"b c"}"#, r#""bc""#, false),
            (r#"["\\u00fc"]"#, "ü", false),
            ("a,b", "a, b", false),
        ] {
            assert_eq!(contains(payload.as_bytes(), &compile(text).unwrap().unwrap()), is_found, "{text}");
        }
    }
}
