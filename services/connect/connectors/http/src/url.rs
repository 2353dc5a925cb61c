//! A URL with parts of a record in it.
//!
//! Invariant: a record decides neither the host nor the number of path segments and query parameters.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Access, Config, Data, Error, Problem, Record, Result};
use highwater_connect_converters::json::java_string;
use highwater_connect_net::http::{self, Uri};
use highwater_http::percent;

use crate::settings::Checked;

pub(crate) struct UrlTemplate {
    /// The URL up to the first variable.
    start: String,
    /// Each variable with the text after it.
    rest: Vec<(String, String)>,
}

impl UrlTemplate {
    pub(crate) fn new(config: &Config, key: &str, access: &Access) -> Checked<Self> {
        let problem = |message: &dyn std::fmt::Display| Problem::new(key, message);
        let mut pieces = config.string(key).split("${");
        let start = pieces.next().unwrap_or_default().to_owned();
        let rest = pieces.map(|piece| piece.split_once('}').map(|(name, text)| (name.to_owned(), text.to_owned())));
        let rest: Vec<_> = rest.collect::<Option<_>>().ok_or_else(|| problem(&"has a ${ without its }"))?;

        if !rest.is_empty() && !start.split_once("://").is_some_and(|(_, after)| after.contains(['/', '?'])) {
            return Err(problem(&"may have variables only in its path and its query"));
        }

        // The URL is checked with a placeholder for each variable.
        let sample: String = rest.iter().fold(start.clone(), |url, (_, text)| url + "x" + text);
        let uri = http::parse_url(access, &sample).map_err(|error| problem(&error))?;
        if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
            return Err(problem(&"must not have a user and password: configure an authorization instead"));
        }
        Ok(Self { start, rest })
    }

    pub(crate) fn is_https(&self) -> bool {
        self.start.split_once(':').is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("https"))
    }

    /// Whether records can have different URLs within one topic.
    pub(crate) fn names_a_record(&self) -> bool {
        self.rest.iter().any(|(name, _)| name != "topic")
    }

    pub(crate) fn of(&self, record: &Record) -> Result<Uri> {
        let mut url = self.start.clone();
        for (name, after) in &self.rest {
            let text = match name.as_str() {
                "topic" => Some(record.topic.to_string()),
                "key" => text(&record.key),
                field => record.value.field(field).and_then(scalar_text),
            };
            // Servers resolve dots even if they are escaped, and without its last segment a path names the collection.
            let text = text.filter(|text| url.contains('?') || !matches!(text.as_str(), "" | "." | ".."));
            let text =
                text.ok_or_else(|| Error::data(format_args!("the record has no usable ${{{name}}} for the URL")))?;
            url.extend([percent::encode(&text).as_str(), after]);
        }
        url.parse().map_err(|error| Error::data(format_args!("the record's URL is invalid: {error}")))
    }
}

fn text(data: &Data) -> Option<String> {
    match &data.value {
        Value::Null => None,
        Value::Bytes(bytes) => String::from_utf8(bytes.to_vec()).ok(),
        _ => Some(java_string(data).into_owned()),
    }
}

fn scalar_text(value: &Value) -> Option<String> {
    let needs_schema =
        matches!(value, Value::Array(_) | Value::Map(_) | Value::Struct(_) | Value::Enum(_) | Value::Union(..));
    if needs_schema { None } else { text(&Data::schemaless(value.clone())) }
}
