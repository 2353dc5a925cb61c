//! JSON text without the escapes that its writer happened to choose.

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
