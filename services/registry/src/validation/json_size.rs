//! Estimates the memory that validating a JSON payload takes, before any is allocated.
//!
//! A payload is parsed into two trees, which can be a hundred times its size. A broker validates one at a time, so the
//! limit for one is the limit for all requests together.

/// The most memory for the trees of one payload.
const TREE_BYTES_MAX: usize = 160 << 20;

/// What both trees take for a value, with the spare capacity of its array.
const VALUE_BYTES: usize = 128;
/// What a key adds to that.
const KEY_BYTES: usize = 160;
/// The first node of an object's B-tree.
const OBJECT_BYTES: usize = 768;
/// The first allocation of an array.
const ARRAY_BYTES: usize = 256;

/// Fails, with the reason, if a payload is too large to validate.
pub(super) fn check(payload: &[u8]) -> Result<(), String> {
    let bytes = tree_bytes(payload);
    if bytes <= TREE_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "validating the payload would take {} MiB of memory, and the limit is {}; send smaller records, or set \
         schema.payload.validation=false",
        bytes.div_ceil(1 << 20),
        TREE_BYTES_MAX >> 20
    ))
}

fn tree_bytes(payload: &[u8]) -> usize {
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
