//! Percent-encoding of path segments and of the names and values in a query.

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
    let unreserved: &[u8] = if matches!(text, "." | "..") { b"" } else { b"-._~" };
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || unreserved.contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

/// Decodes a path segment.
///
/// # Errors
/// The text is not valid percent-encoding of UTF-8.
pub fn decode(text: &str) -> Result<String, DecodeError> {
    let mut decoded = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        let mut digit = || bytes.next().and_then(|digit| char::from(digit).to_digit(16)).ok_or(DecodeError::Escape);
        decoded.push(if byte == b'%' { (digit()? * 16 + digit()?) as u8 } else { byte });
    }
    String::from_utf8(decoded).map_err(|_| DecodeError::Utf8)
}

/// Decodes a name or a value of a query, where `+` is a space.
pub(crate) fn decode_query(text: &str) -> Result<String, DecodeError> {
    decode(&text.replace('+', " "))
}
