//! What a search asks of a record's key, or of its value. Each criterion applies to the text that is shown.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_formats::framing::Framed;
use highwater_formats::model::CodecError;
use highwater_formats::transcoder::Transcoder;
use highwater_formats::{SchemaType, json};
use highwater_rest::Failure;
use highwater_text::without_bom;
use regex_automata::meta::Regex;
use regex_automata::util::syntax;

use super::condition::Condition;
use super::decoding::{Decoding, WrongSize};
use super::scanner::Scanner;
use super::text;

/// The longest text that is compared as a whole, or by its fields.
const COMPARED_BYTES_MAX: usize = 8 << 20;

pub(super) struct Criteria {
    pub decoding: Option<Decoding>,
    pub contained: Option<Regex>,
    pub exact: Option<String>,
    pub conditions: Vec<Condition>,
}

/// Why it is unknown whether a key or value meets the criteria.
#[derive(Debug, thiserror::Error)]
pub(super) enum Undecided {
    #[error("{}", .0.message)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    WrongSize(#[from] WrongSize),
    #[error("exact keys and fields are compared in up to {COMPARED_BYTES_MAX} bytes of text")]
    TooLarge,
}

impl Criteria {
    pub fn is_empty(&self) -> bool {
        self.contained.is_none() && !self.compares()
    }

    /// Whether the whole text is needed at once.
    pub fn compares(&self) -> bool {
        self.exact.is_some() || !self.conditions.is_empty()
    }

    pub fn match_null(&self) -> bool {
        self.contained.is_none() && self.exact.is_none() && self.conditions_hold("null", false)
    }

    /// For bytes with a schema.
    pub fn match_framed(&self, transcoder: &mut Transcoder, framed: &Framed<'_>) -> Result<bool, Undecided> {
        if let Some(wanted) = &self.contained
            && !shows(transcoder, framed, wanted)?
        {
            return Ok(false);
        }
        if !self.compares() {
            return Ok(true);
        }

        let json = json_of(transcoder, framed)?;
        let is_same = |wanted: &str| match serde_json::from_str::<String>(&json) {
            Ok(content) if content == wanted => true,
            _ => text::canonical(&json) == text::canonical(wanted),
        };
        let is_avro = transcoder.schema().kind() == SchemaType::Avro;
        Ok(self.exact.as_deref().is_none_or(is_same) && self.conditions_hold(&json, is_avro))
    }

    /// For bytes without a schema, or with a chosen decoder.
    pub fn match_plain(&self, bytes: &[u8]) -> Result<bool, Undecided> {
        if !self.is_contained_in(bytes)? {
            return Ok(false);
        }
        if !self.compares() {
            return Ok(true);
        }

        check_size(bytes.len())?;
        let shown = match self.decoding {
            Some(decoding) => decoding.text(bytes, COMPARED_BYTES_MAX)?,
            None => detected_text(bytes),
        };
        check_size(shown.len())?;

        let is_same = |wanted: &str| match self.decoding {
            Some(Decoding::Hex | Decoding::Uuid) => shown.eq_ignore_ascii_case(wanted),
            Some(_) => shown == wanted,
            None => bytes == wanted.as_bytes() || shown == wanted,
        };
        Ok(self.exact.as_deref().is_none_or(is_same) && self.conditions_hold(&shown, false))
    }

    fn is_contained_in(&self, bytes: &[u8]) -> Result<bool, WrongSize> {
        let Some(wanted) = &self.contained else { return Ok(true) };
        let Some(decoding) = self.decoding else { return Ok(contains(bytes, wanted)) };

        let mut scanner = Scanner::new(wanted);
        for piece in decoding.pieces(bytes) {
            scanner.push(&piece?);
        }
        Ok(scanner.is_found())
    }

    fn conditions_hold(&self, text: &str, is_avro: bool) -> bool {
        self.conditions.iter().all(|condition| condition.holds(text, is_avro))
    }
}

fn check_size(bytes: usize) -> Result<(), Undecided> {
    if bytes > COMPARED_BYTES_MAX { Err(Undecided::TooLarge) } else { Ok(()) }
}

/// What is shown for bytes without a schema: JSON, text, or else Base64.
fn detected_text(bytes: &[u8]) -> String {
    match json::one_line(bytes) {
        Ok(json) if json.contains('\\') => text::readable(&json),
        Ok(json) => json,
        Err(_) => text::printable(bytes).map_or_else(|| STANDARD.encode(bytes), str::to_owned),
    }
}

fn json_of(transcoder: &mut Transcoder, framed: &Framed<'_>) -> Result<String, Undecided> {
    if transcoder.schema().kind() == SchemaType::Json {
        let (_, document) = framed.payload(SchemaType::Json)?;
        check_size(document.len())?;
        return Ok(json::one_line(document)?);
    }

    let mut json = String::new();
    transcoder.stream(framed, &mut |piece| {
        if json.len() <= COMPARED_BYTES_MAX {
            json.push_str(piece);
        }
    })?;
    check_size(json.len()).map(|()| json)
}

/// Whether the text is in the JSON form of a key or value, which may be too large to build.
fn shows(transcoder: &mut Transcoder, framed: &Framed<'_>, wanted: &Regex) -> Result<bool, CodecError> {
    if transcoder.schema().kind() == SchemaType::Json {
        let (_, document) = framed.payload(SchemaType::Json)?;
        return Ok(contains(without_bom(document), wanted));
    }

    let mut scanner = Scanner::new(wanted);
    let streamed = transcoder.stream(framed, &mut |piece| scanner.push(piece));
    if scanner.is_found() { Ok(true) } else { streamed.map(|()| false) }
}

/// Whether the text is in the bytes, or in the strings of the JSON that they are.
pub(super) fn contains(bytes: &[u8], wanted: &Regex) -> bool {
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

/// The expression that finds a text in any case. `None` if the text is empty.
pub(super) fn compile(text: &str) -> Result<Option<Regex>, Failure> {
    let build = || {
        Regex::builder()
            .syntax(syntax::Config::new().case_insensitive(true))
            .build(&pattern(text))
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
