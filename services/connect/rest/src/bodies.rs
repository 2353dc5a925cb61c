//! The bodies of requests.

use std::collections::BTreeMap;

use highwater_connect_api::Properties;
use highwater_text::without_bom;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::failure::Failure;

/// The largest body of a request. A server need not read more.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

/// A configuration as it is sent. `None` is JSON's `null`, which leaves a key out.
#[derive(Default, Deserialize)]
pub(crate) struct Changes(BTreeMap<String, Option<Scalar>>);

/// A string, or a number or a boolean as it is spelled.
pub(crate) struct Scalar(pub String);

/// Parses a body, which must be a JSON object.
pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    if body.len() > BODY_BYTES_MAX {
        return Err(Failure::new(413, format_args!("The body is over {BODY_BYTES_MAX} bytes")));
    }
    let body = without_bom(body);
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(Failure::bad_request("The body must be a JSON object in UTF-8"));
    }
    serde_json::from_slice(body).map_err(|error| Failure::bad_request(format_args!("The body is invalid: {error}")))
}

impl Changes {
    /// `config` with these changes.
    pub fn applied_to(&self, mut config: Properties) -> Properties {
        for (key, value) in &self.0 {
            match value {
                Some(Scalar(value)) => config.insert(key.clone(), value.clone()),
                None => config.remove(key),
            };
        }
        config
    }

    /// The value that is sent for a key.
    pub fn value(&self, key: &str) -> Option<&str> {
        Some(&self.0.get(key)?.as_ref()?.0)
    }
}

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        match raw.get().as_bytes().first() {
            Some(b'"') => serde_json::from_str(raw.get()).map(Self).map_err(D::Error::custom),
            Some(b'{' | b'[' | b'n') => Err(D::Error::custom("expected a string, a number or a boolean")),
            _ => Ok(Self(raw.get().to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_booleans_keep_their_spelling_and_null_removes_a_key() {
        let changes: Changes = parse(br#" {"a": 1.10, "b": true, "c": "x\n", "d": null, "e": 1e400}"#).unwrap();
        let config = changes.applied_to([("d".to_owned(), "old".to_owned())].into());
        assert_eq!(config.values().collect::<Vec<_>>(), ["1.10", "true", "x\n", "1e400"]);
    }

    #[test]
    fn a_byte_order_mark_is_skipped() {
        assert_eq!(parse::<Changes>(b"\xef\xbb\xbf{\"a\": 1}").unwrap().value("a"), Some("1"));
    }

    #[test]
    fn anything_but_a_flat_object_of_bounded_size_is_rejected() {
        let deep = format!(r#"{{"a": {}{}}}"#, "[".repeat(200_000), "]".repeat(200_000));
        let bodies: [&[u8]; 8] =
            [b"", b"null", b"[]", b"{", b"{} x", b"{\"a\": \"\xff\"}", br#"{"a": "\ud800"}"#, deep.as_bytes()];
        for body in bodies {
            assert_eq!(parse::<Changes>(body).err().map(|failure| failure.status), Some(400));
        }
        assert_eq!(parse::<Changes>(&vec![b' '; BODY_BYTES_MAX + 1]).err().unwrap().status, 413);
    }
}
