//! Limits the memory that validating a JSON payload takes, before any is allocated.
//!
//! A payload is parsed into two trees, which can be a hundred times its size. A broker validates one at a time, so the
//! limit for one is the limit for all requests together.

use highwater_formats::json::tree_bytes;

/// The most memory for the trees of one payload.
const TREE_BYTES_MAX: usize = 160 << 20;

/// The trees of a payload would exceed [`TREE_BYTES_MAX`].
#[derive(Debug, thiserror::Error)]
#[error(
    "validating the payload would take {needed_mib} MiB of memory, and the limit is {limit_mib}; send smaller records, \
     or set schema.payload.validation=false",
    limit_mib = TREE_BYTES_MAX >> 20
)]
pub(super) struct TooLarge {
    needed_mib: usize,
}

/// Fails if a payload is too large to validate.
pub(super) fn check(payload: &[u8]) -> Result<(), TooLarge> {
    let bytes = tree_bytes(payload);
    if bytes <= TREE_BYTES_MAX {
        return Ok(());
    }
    Err(TooLarge { needed_mib: bytes.div_ceil(1 << 20) })
}
