//! Other clients' strings in a response. Some clients crash on one that is not UTF-8, so they get what Kafka returns.

use highwater_wire::text::{has_escapes, to_lossy};

/// The longest string of the protocol's older versions.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Replaces what is not UTF-8 with U+FFFD.
pub(super) fn make_utf8<'a>(texts: impl IntoIterator<Item = &'a mut String>) {
    for text in texts.into_iter().filter(|text| has_escapes(text)) {
        *text = to_lossy(text).into_owned();
        // A replacement is longer than the byte that it stands for.
        text.truncate(text.floor_char_boundary(STRING_BYTES_MAX));
    }
}
