//! Text as it is shown and compared: for JSON, without the spelling that its writer happened to choose.

/// The bytes as text, unless they are binary. Valid UTF-8 is no proof of text: small binary numbers are valid too.
pub(super) fn printable(bytes: &[u8]) -> Option<&str> {
    let is_unprintable = |character: char| character.is_control() && !matches!(character, '\t' | '\n' | '\r');
    str::from_utf8(bytes).ok().filter(|text| !text.contains(is_unprintable))
}

/// A form in which two spellings of the same JSON are equal. It has no white space, not even in strings.
pub(super) fn canonical(json: &str) -> String {
    let mut text =
        rewrite_strings(json, |content| serde_json::Value::from(content).to_string().replace(' ', r"\u0020"));
    text.retain(|character| !character.is_ascii_whitespace());
    text
}

/// The same JSON, with only the escapes that JSON requires.
pub(super) fn readable(json: &str) -> String {
    rewrite_strings(json, |content| serde_json::Value::from(content).to_string())
}

/// The text with no escapes at all, which need not be JSON.
pub(super) fn unescaped(json: &str) -> String {
    rewrite_strings(json, |content| format!("\"{content}\""))
}

/// Replaces each string by what `write` makes of its content, up to the first that is invalid.
fn rewrite_strings(mut rest: &str, write: fn(String) -> String) -> String {
    let mut out = String::with_capacity(rest.len());
    while let Some(start) = rest.find('"') {
        let mut strings = serde_json::Deserializer::from_str(&rest[start..]).into_iter();
        let Some(Ok(content)) = strings.next() else { break };
        out += &rest[..start];
        out += &write(content);
        rest = &rest[start + strings.byte_offset()..];
    }
    out + rest
}
