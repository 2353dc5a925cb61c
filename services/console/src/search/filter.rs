//! Which records a search finds: those whose key, value and headers meet all of its criteria.

use std::sync::Arc;

use highwater_formats::framing::{Framed, KEY_HEADER, VALUE_HEADER};
use highwater_rest::reading::{Decoder, Inspection, Part};
use highwater_rest::{Failure, Proxy};
use highwater_wire::records::Record;
use regex_automata::meta::Regex;
use serde::Deserialize;

use super::condition;
use super::criteria::{Criteria, compile, contains};
use super::decoding::Decodings;

const TEXT_BYTES_MAX: usize = 1000;

/// The texts to search for. An empty text matches every record.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Texts {
    key: String,
    value: String,
    /// In a header's `name=value`.
    header: String,
    exact_key: String,
    /// A header's whole `name=value`.
    exact_header: String,
    /// Conditions on fields.
    fields: String,
}

pub(super) struct Filter {
    key: Arc<Criteria>,
    value: Arc<Criteria>,
    header: Option<Regex>,
    exact_header: Option<String>,
}

/// Whether a record meets the criteria.
pub(super) enum Verdict {
    Hit,
    Miss,
    /// Its key or value cannot be searched, for this reason.
    Unknown(String),
}

impl Filter {
    pub fn new(texts: &Texts, decodings: Decodings) -> Result<Self, Failure> {
        let Texts { key, value, header, exact_key, exact_header, fields } = texts;
        if [key, value, header, exact_key, exact_header, fields].iter().any(|text| text.len() > TEXT_BYTES_MAX) {
            return Err(Failure::new(400, format_args!("A search text may have {TEXT_BYTES_MAX} bytes.")));
        }

        let conditions = condition::parse(fields).map_err(|error| Failure::new(400, error))?;
        let (on_key, on_value) = conditions.into_iter().partition(|condition| condition.part == Part::Key);
        let exact = (!exact_key.is_empty()).then(|| exact_key.clone());

        let key = Criteria { decoding: decodings.key, contained: compile(key)?, exact, conditions: on_key };
        let value =
            Criteria { decoding: decodings.value, contained: compile(value)?, exact: None, conditions: on_value };
        let exact_header = (!exact_header.is_empty()).then(|| exact_header.clone());
        Ok(Self { key: Arc::new(key), value: Arc::new(value), header: compile(header)?, exact_header })
    }

    pub async fn matches(&self, proxy: &Proxy, decoder: &mut Decoder, record: &Record) -> Result<Verdict, Failure> {
        let has_header = |wanted: &Regex| {
            let mut headers = record.headers.iter();
            headers.any(|(name, value)| {
                let value = value.as_deref().unwrap_or_default();
                contains(value, wanted) || wanted.is_match(&[name.as_bytes(), b"=", value].concat())
            })
        };
        let has_exact_header = |wanted: &str| {
            record.headers.iter().any(|(name, value)| {
                let rest = wanted.strip_prefix(name).and_then(|rest| rest.strip_prefix('='));
                rest.is_some_and(|rest| value.as_deref() == Some(rest.as_bytes()))
            })
        };
        if !self.header.as_ref().is_none_or(has_header) || !self.exact_header.as_deref().is_none_or(has_exact_header) {
            return Ok(Verdict::Miss);
        }

        let mut verdict = Verdict::Hit;
        for (criteria, part) in [(&self.key, Part::Key), (&self.value, Part::Value)] {
            if criteria.is_empty() {
                continue;
            }
            match match_part(proxy, decoder, record, part, criteria).await? {
                Ok(true) => {}
                Ok(false) => return Ok(Verdict::Miss),
                Err(reason) => verdict = Verdict::Unknown(format!("its {part} cannot be decoded: {reason}")),
            }
        }
        Ok(verdict)
    }
}

/// Whether a key or value meets its criteria, or the reason why that is unknown.
async fn match_part(
    proxy: &Proxy,
    decoder: &mut Decoder,
    record: &Record,
    part: Part,
    criteria: &Arc<Criteria>,
) -> Result<Result<bool, String>, Failure> {
    let (bytes, header) = match part {
        Part::Key => (&record.key, KEY_HEADER),
        Part::Value => (&record.value, VALUE_HEADER),
    };
    let Some(bytes) = bytes else { return Ok(Ok(criteria.match_null())) };

    let may_have_schema = bytes.first().is_some_and(|magic| *magic <= 1) || !record.headers.is_empty();
    let is_framed =
        criteria.decoding.is_none() && may_have_schema && Framed::new(&record.headers, header, bytes).is_ok();
    let inspection = if is_framed {
        let criteria = Arc::clone(criteria);
        decoder
            .inspect(proxy, record, part, move |transcoder, framed| criteria.match_framed(transcoder, framed))
            .await?
    } else {
        Inspection::Schemaless
    };
    let schema_problem = match inspection {
        Inspection::Done(Ok(is_match)) => return Ok(Ok(is_match)),
        Inspection::Done(Err(error)) => Some(error.to_string()),
        Inspection::SchemaUnavailable(failure) => Some(failure.message),
        Inspection::Schemaless => None,
    };

    // A search for a text alone parses nothing, and is too fast to need a worker.
    let outcome = if criteria.decoding.is_none() && !criteria.compares() {
        criteria.match_plain(bytes)
    } else {
        let criteria = Arc::clone(criteria);
        let bytes = bytes.clone();
        proxy.convert(bytes.len(), move || criteria.match_plain(&bytes)).await?
    };
    Ok(match (outcome, schema_problem) {
        (outcome, None) => outcome.map_err(|error| error.to_string()),
        (Ok(true), Some(_)) if criteria.conditions.is_empty() => Ok(true),
        (_, Some(reason)) => Err(reason),
    })
}
