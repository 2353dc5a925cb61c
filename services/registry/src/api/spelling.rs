//! Forms of a schema's text by which it is recognized however another registry has printed it.

use highwater_formats::ParsedSchema;
use md5::{Digest, Md5};
use serde_json::Value;

/// An MD5 hash. It only rules matches out, so a collision cannot return a wrong schema.
pub(super) type Fingerprint = [u8; 16];

pub(super) fn fingerprint(text: &str) -> Fingerprint {
    Md5::digest(text).into()
}

/// A JSON text as Karapace stores it: without white space, with sorted keys, and with its numbers printed anew.
pub(super) fn sorted_json(text: &str) -> Option<String> {
    let mut json: Value = serde_json::from_str(text).ok()?;
    json.sort_all_objects();
    Some(json.to_string())
}

/// The normalized text, with sorted keys and uniform numbers if it is JSON.
pub(super) fn unordered(schema: &ParsedSchema) -> String {
    let normalized = schema.normalized();
    let Ok(mut json) = serde_json::from_str::<Value>(&normalized) else { return normalized };
    json.sort_all_objects();
    unify_numbers(&mut json);
    json.to_string()
}

/// Gives `1000`, `1000.0` and `1e3` one spelling. The parser has limited the depth.
fn unify_numbers(json: &mut Value) {
    match json {
        Value::Array(items) => {
            for item in items {
                unify_numbers(item);
            }
        }
        Value::Object(members) => {
            for member in members.values_mut() {
                unify_numbers(member);
            }
        }
        Value::Number(number) if number.is_f64() => {
            if let Some(integer) = number.as_f64().and_then(|float| float.to_string().parse::<i64>().ok()) {
                *json = integer.into();
            }
        }
        _ => {}
    }
}
