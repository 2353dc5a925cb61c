//! Which records a search finds: those that contain all of its texts, in any case.

use highwater_formats::framing::{Framed, KEY_HEADER, VALUE_HEADER};
use highwater_rest::Proxy;
use highwater_rest::internal::{Decoder, Failure, Part};
use highwater_wire::records::Record;
use regex_automata::meta::Regex;
use regex_automata::util::syntax;
use serde::Deserialize;

const TEXT_BYTES_MAX: usize = 1000;

/// An empty one is in every record.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Texts {
    key: String,
    value: String,
    /// In a header's `name=value`.
    header: String,
}

pub(super) struct Filter {
    key: Option<Regex>,
    value: Option<Regex>,
    header: Option<Regex>,
}

impl Filter {
    pub fn new(texts: &Texts) -> Result<Self, Failure> {
        Ok(Self { key: compile(&texts.key)?, value: compile(&texts.value)?, header: compile(&texts.header)? })
    }

    /// Only what has a schema is decoded. The rest is searched as it is, which is many times faster.
    pub async fn matches(&self, proxy: &Proxy, decoder: &mut Decoder, record: &Record) -> bool {
        let has_header = |wanted: &Regex| {
            let mut headers = record.headers.iter();
            headers.any(|(name, value)| {
                wanted.is_match(&[name.as_bytes(), b"=", value.as_deref().unwrap_or_default()].concat())
            })
        };
        if !self.header.as_ref().is_none_or(has_header) {
            return false;
        }
        let parts =
            [(&self.key, &record.key, Part::Key, KEY_HEADER), (&self.value, &record.value, Part::Value, VALUE_HEADER)];
        for (wanted, bytes, part, header) in parts {
            let Some(wanted) = wanted else { continue };
            let Some(bytes) = bytes else { return false };
            let may_have_schema = bytes.first().is_some_and(|magic| *magic <= 1) || !record.headers.is_empty();
            let is_found = wanted.is_match(&bytes[..])
                || may_have_schema
                    && Framed::new(&record.headers, header, bytes).is_ok()
                    && decoder
                        .detect(proxy, record, part)
                        .await
                        .is_some_and(|(format, json)| format.has_schema() && wanted.is_match(json.get()));
            if !is_found {
                return false;
            }
        }
        true
    }
}

fn compile(text: &str) -> Result<Option<Regex>, Failure> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Failure::new(400, format_args!("A search text may have {TEXT_BYTES_MAX} bytes.")));
    }
    let build = || {
        Regex::builder()
            .syntax(syntax::Config::new().case_insensitive(true))
            .build(&regex_syntax::escape(text))
            .map_err(|error| Failure::new(400, error))
    };
    (!text.is_empty()).then(build).transpose()
}
