//! The parts of URLs (RFC 3986), and their encoding in forms.

use highwater_http::percent;
use highwater_sql_syntax::{Error, Result};

use super::{Function, optional, strict, string};
use crate::Value;

const PART: &str = "STRING -> STRING";

#[derive(Default)]
struct Url<'a> {
    scheme: Option<&'a str>,
    host: Option<&'a str>,
    port: Option<i32>,
    path: &'a str,
    query: Option<&'a str>,
    fragment: Option<&'a str>,
}

pub(super) const TABLE: &[Function] = &[
    strict("URL_ENCODE_PARAM", PART, "Encodes for a form.", |a| string(percent::encode(a.text(0)).replace("%20", "+"))),
    strict("URL_DECODE_PARAM", PART, "Decodes that.", |a| decoded(Some(&a.text(0).replace('+', " ")))),
    strict("URL_EXTRACT_PROTOCOL", PART, "The scheme.", |a| optional(split(a.text(0)).scheme)),
    strict("URL_EXTRACT_HOST", PART, "The host.", |a| optional(split(a.text(0)).host)),
    strict("URL_EXTRACT_PORT", "STRING -> INT", "The port.", |a| {
        Ok(split(a.text(0)).port.map_or(Value::Null, Value::Int32))
    }),
    strict("URL_EXTRACT_PATH", PART, "The decoded path.", |a| decoded(Some(split(a.text(0)).path))),
    strict("URL_EXTRACT_QUERY", PART, "The decoded query.", |a| decoded(split(a.text(0)).query)),
    strict("URL_EXTRACT_FRAGMENT", PART, "The decoded fragment.", |a| decoded(split(a.text(0)).fragment)),
    strict(
        "URL_EXTRACT_PARAMETER",
        "STRING, STRING -> STRING",
        "The decoded value of a parameter of the query.",
        |a| {
            let mut pairs = split(a.text(0))
                .query
                .unwrap_or_default()
                .split('&')
                .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
            decoded(pairs.find(|(name, _)| *name == a.text(1)).map(|(_, value)| value))
        },
    ),
];

/// Returns the parts as they are written. The crate `url` would normalize them and reject a relative reference, and
/// `fluent-uri` rejects characters that URLs in logs have, such as spaces and `|`.
fn split(text: &str) -> Url<'_> {
    let cut =
        |text, mark: char| str::split_once(text, mark).map_or((text, None), |(before, after)| (before, Some(after)));
    let (text, fragment) = cut(text, '#');
    let (text, query) = cut(text, '?');

    let (scheme, rest) = match text.split_once(':') {
        Some((scheme, rest)) if !scheme.contains('/') => (Some(scheme), rest),
        _ => (None, text),
    };
    let Some(rest) = rest.strip_prefix("//") else {
        return Url { scheme, path: rest, query, fragment, ..Url::default() };
    };

    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let address = authority.rsplit('@').next().unwrap_or_default();
    // A colon inside the brackets of an IPv6 address does not start a port.
    let (host, port) = address.rsplit_once(':').filter(|(_, port)| !port.contains(']')).unwrap_or((address, ""));
    Url { scheme, host: Some(host).filter(|host| !host.is_empty()), port: port.parse().ok(), path, query, fragment }
}

fn decoded(text: Option<&str>) -> Result<Value> {
    optional(text.map(|text| percent::decode(text).map_err(Error::new)).transpose()?)
}
