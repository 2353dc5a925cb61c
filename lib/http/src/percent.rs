//! Percent-encoding of path segments and of the names and values in a query.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Why text is not valid percent-encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// An escape is incomplete.
    #[error("has a % without two hexadecimal digits")]
    Escape,
    /// The decoded bytes are not text.
    #[error("is not UTF-8")]
    Utf8,
}

/// Escapes every byte but the unreserved characters, so that the result is one path segment or one query value.
pub fn encode(text: &str) -> String {
    // Proxies resolve the segments `.` and `..`.
    let escaped = if matches!(text, "." | "..") { NON_ALPHANUMERIC } else { ESCAPED };
    utf8_percent_encode(text, escaped).to_string()
}

/// Decodes a path segment.
///
/// # Errors
/// The text is not valid percent-encoding of UTF-8.
pub fn decode(text: &str) -> Result<String, DecodeError> {
    // The library would take an incomplete escape literally.
    let has_two_digits = |escape: &str| escape.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(has_two_digits) {
        return Err(DecodeError::Escape);
    }

    percent_decode_str(text).decode_utf8().map(Cow::into_owned).map_err(|_| DecodeError::Utf8)
}

/// Decodes a name or a value of a query, where `+` is a space.
pub(crate) fn decode_query(text: &str) -> Result<String, DecodeError> {
    decode(&text.replace('+', " "))
}
