//! Estimates of the memory that a conversion needs. They are checked before it allocates anything.

use highwater_formats::{SchemaType, json};

use crate::failure::Failure;
use crate::memory::too_large;

/// The most working memory of one conversion.
const WORK_BYTES_MAX: usize = 192 << 20;
/// The most bytes of a key or value as JSON.
const TEXT_BYTES_MAX: usize = 48 << 20;

/// The longest escape of a byte in a JSON string.
pub(crate) const ESCAPE_BYTES_MAX: usize = 6;
/// Each two bytes of a message can be a field, which takes an entry in an index that is then sorted.
const PROTOBUF_COST_PER_BYTE: usize = 24;

/// Fails if a payload with a schema of this type cannot be decoded within the limit.
pub(super) fn check_payload(kind: SchemaType, payload: &[u8]) -> Result<(), Failure> {
    match kind {
        // A string is escaped, and then copied.
        SchemaType::Avro => check_work(payload.len() * 2 * ESCAPE_BYTES_MAX),
        SchemaType::Protobuf => check_work(payload.len() * PROTOBUF_COST_PER_BYTE),
        SchemaType::Json => check_tree(payload),
    }
}

/// Fails if JSON text cannot be parsed into a tree within the limit.
pub(super) fn check_tree(text: &[u8]) -> Result<(), Failure> {
    // The result is one more copy.
    check_work(json::tree_bytes(text) + text.len())
}

/// Fails if text is too large once it is escaped.
pub(super) fn check_string(text: &str) -> Result<(), Failure> {
    let escaped = text.bytes().map(|byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        ..b' ' => ESCAPE_BYTES_MAX,
        _ => 1,
    });
    check_text(escaped.sum())
}

/// Fails if JSON text of this size is too large.
pub(super) fn check_text(bytes: usize) -> Result<(), Failure> {
    if bytes <= TEXT_BYTES_MAX { Ok(()) } else { Err(too_large("its JSON form", bytes, TEXT_BYTES_MAX)) }
}

fn check_work(bytes: usize) -> Result<(), Failure> {
    if bytes <= WORK_BYTES_MAX { Ok(()) } else { Err(too_large("parsing", bytes, WORK_BYTES_MAX)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_structure_of_a_document_counts_and_that_inside_its_strings_does_not() {
        let objects = "[[]],".repeat(400_000);
        assert_eq!(check_tree(format!("[{objects}0]").as_bytes()).unwrap_err().status, 422);
        assert_eq!(check_tree(format!(r#"["\"{objects}"]"#).as_bytes()), Ok(()));
    }
}
