//! The memory of a document's two trees: the parser's and the validator's.

/// What both trees take for a value, with the spare capacity of its array.
const VALUE_BYTES: usize = 128;
/// What a key adds to that.
const KEY_BYTES: usize = 160;
/// The first node of an object's B-tree.
const OBJECT_BYTES: usize = 768;
/// The first allocation of an array.
const ARRAY_BYTES: usize = 256;

/// Estimates the memory that validating a payload takes, without allocating any.
pub fn tree_bytes(payload: &[u8]) -> usize {
    let mut total = 2 * payload.len();
    let mut is_in_string = false;
    let mut bytes = payload.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b',' => total += VALUE_BYTES,
            b':' => total += KEY_BYTES,
            b'{' if !bytes.as_slice().starts_with(b"}") => total += OBJECT_BYTES,
            b'[' => total += ARRAY_BYTES,
            _ => {}
        }
    }
    total
}
