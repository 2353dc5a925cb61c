//! JSON for the types of serde.
//!
//! Invariants:
//! * A value that `serde_json` writes deterministically and reads back unchanged has the bytes of `serde_json`. Stored
//!   keys and their partitions depend on that.
//! * Equal keys have equal bytes, whatever the order of their hash maps and sets.
//! * Users' topics only get standard JSON.
//!
//! An internal value that JSON cannot express starts with the byte 1, and has *marks*: strings that start with an
//! escaped slash, which `serde_json` never writes.
//!
//! | | In a user's topic, and in a key | In an internal value |
//! |---|---|---|
//! | A float that is not finite | `"NaN"`, `"Infinity"`, `"-Infinity"` | `"\/NaN"` and so on |
//! | The map key `(1, 2)` | `"[1,2]"` | `"\/[1,2]"` |
//! | `Some(None)` | `null` | `["\/Some",null]` |

mod compound;
mod order;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

use highwater_text::without_bom;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::order::is_hash_container;
use self::reader::{Dialect, Reader};
use self::writer::Writer;
use crate::{Form, SerdeError};

/// The first byte of a value with marks. No JSON text starts with it.
const EXTENDED: u8 = 1;
/// How every mark starts.
const MARK: &str = r#""\/"#;
/// What precedes the content of a `Some` that would be read as `None`. A bracket follows the content.
const SOME: &str = r#"["\/Some","#;
/// The deepest nesting that `serde_json` reads.
const DEPTH_MAX: usize = 127;
/// The deepest nesting of an internal value, which may wrap the deepest input.
const INTERNAL_DEPTH_MAX: usize = 160;
/// How many copies of a key must have one order. Two entries of a randomly seeded map do so once in a million times.
const ORDER_TRIALS: usize = 20;
/// How the names start under which `serde_json` passes raw text through serde.
const RAW_PREFIX: &str = "$serde_json::private::";

/// Appends the JSON of a value.
///
/// # Errors
/// The value's `Serialize` fails, or the form cannot express it.
pub fn encode<T: Serialize + DeserializeOwned>(value: &T, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
    match form {
        Form::Legacy => return serde_json::to_writer(out, value).map_err(SerdeError::new),
        Form::LegacyKey => return encode_legacy_key(value, out),
        Form::Key | Form::Value | Form::Internal => {}
    }

    let start = out.len();
    let marks = Writer::new(out, form).write(value)?;

    // A field with `deserialize_with` may itself read null as `Some(None)`, and then misreads the mark.
    if marks.has_option && !survives_round_trip::<T>(&out[start..]) {
        out.truncate(start);
        Writer::new(out, form).without_option_marks().write(value)?;
    }
    Ok(())
}

/// Reads a value of any form.
///
/// # Errors
/// The bytes are not the JSON of this type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, SerdeError> {
    if let [EXTENDED, text @ ..] = bytes {
        return Reader::read(text, Dialect::Extended).map_err(SerdeError::new);
    }

    let text = without_bom(bytes);
    // One check of the whole text is faster than one of each name and string.
    let standard = str::from_utf8(text).map_or_else(|_| serde_json::from_slice(text), serde_json::from_str);
    standard.or_else(|error| {
        Reader::read(text, Dialect::Typed)
            .or_else(|_| Reader::read(text, Dialect::Untyped))
            .map_err(|_| SerdeError::new(error))
    })
}

/// Like [`decode`], and also reads what [`Form::Legacy`] has written for a float that is not finite.
pub(crate) fn decode_internal<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, SerdeError> {
    decode(bytes).or_else(|error| Reader::read(bytes, Dialect::Legacy).map_err(|_| error))
}

/// A map with a random seed had no bytes that could be found again, so it is sorted. Serde does not name the hasher of
/// a flattened map, but new copies of it differ.
#[cold]
fn encode_legacy_key<T: Serialize + DeserializeOwned>(key: &T, out: &mut Vec<u8>) -> Result<(), SerdeError> {
    let start = out.len();
    Writer::new(out, Form::Key).write(key)?;
    let canonical = &out[start..];
    let Some(legacy) = serde_json::to_vec(key).ok().filter(|legacy| legacy != canonical) else { return Ok(()) };

    let copy = || serde_json::to_vec(&decode::<T>(canonical).ok()?).ok();
    let first = copy();
    if (0..ORDER_TRIALS).all(|_| copy() == first) {
        out.truncate(start);
        out.extend(legacy);
    }
    Ok(())
}

#[cold]
fn survives_round_trip<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let Ok(value) = decode::<T>(bytes) else { return false };
    let mut rewritten = Vec::new();
    // A misread mark changes the length. The order may differ anyway, in a flattened hash map.
    Writer::new(&mut rewritten, Form::Internal).write(&value).is_ok() && rewritten.len() == bytes.len()
}

fn too_deep() -> serde_json::Error {
    serde::de::Error::custom(format_args!("it is nested more than {INTERNAL_DEPTH_MAX} levels deep"))
}
