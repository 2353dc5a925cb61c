//! The syntax of patterns.
//!
//! The `jsonschema` crate reads ECMA-262 in its Unicode mode. Schemas are often written for the laxer mode of its
//! Annex B, in which `\_`, `[\w-.]` and a lone brace are valid.

use std::borrow::Cow;

use jsonschema_regex::{is_valid_ecma_regex, to_rust_regex};

/// The longest pattern.
pub(super) const PATTERN_BYTES_MAX: usize = 4096;
const CLASS_ESCAPES: [&str; 6] = [r"\d", r"\D", r"\s", r"\S", r"\w", r"\W"];

/// The same pattern in the syntax that the crate reads.
pub(super) fn strict(pattern: &str) -> Cow<'_, str> {
    if pattern.len() > PATTERN_BYTES_MAX || (backtracking_parts(pattern) == 0 && to_rust_regex(pattern).is_ok()) {
        return pattern.into();
    }

    let mut out = String::new();
    let mut previous = "";
    for Token { text, after, is_in_class } in tokens(pattern) {
        let is_beside_class = || CLASS_ESCAPES.iter().any(|class| previous == *class || after.starts_with(class));
        match text {
            "[^]" => out += r"[\s\S]",
            "[]" => out += r"[^\s\S]",
            "-" if is_in_class && is_beside_class() => out += r"\-",
            "{" | "}" | "]" if !is_in_class => out.extend(["\\", text]),
            // Java's anchors, which Confluent's validators read.
            r"\A" if !is_in_class => out += "^",
            r"\Z" | r"\z" if !is_in_class => out += "$",
            _ => match text.as_bytes() {
                [b'\\', literal] if !literal.is_ascii_alphanumeric() => out += &format!(r"\x{literal:02x}"),
                [b'\\', 0x80..=0xff, ..] => out += &text[1..],
                _ => out += text,
            },
        }
        previous = text;
    }
    out.into()
}

/// Whether a meta-schema rejects `pattern` although it can be matched.
pub(super) fn is_lax(pattern: &str) -> bool {
    pattern.len() <= PATTERN_BYTES_MAX && !is_valid_ecma_regex(pattern) && to_rust_regex(&strict(pattern)).is_ok()
}

/// The number of look-arounds and backreferences.
pub(super) fn backtracking_parts(pattern: &str) -> usize {
    let backtracks = |token: &Token<'_>| match token.text.as_bytes() {
        b"(" => ["?=", "?!", "?<=", "?<!"].iter().any(|start| token.after.starts_with(start)),
        [b'\\', b'1'..=b'9' | b'k'] => true,
        _ => false,
    };
    tokens(pattern).filter(|token| !token.is_in_class).filter(backtracks).count()
}

/// An escape, a quantifier in braces, an empty class, or one character.
struct Token<'a> {
    text: &'a str,
    after: &'a str,
    is_in_class: bool,
}

fn tokens(mut rest: &str) -> impl Iterator<Item = Token<'_>> {
    let mut is_in_class = false;
    std::iter::from_fn(move || {
        let length = match rest.as_bytes() {
            [] => return None,
            [b'\\', b'p' | b'P' | b'u', b'{', ..] => rest.find('}').map_or(2, |last| last + 1),
            [b'\\', ..] => rest.ceil_char_boundary(2),
            [b'[', b']', ..] if !is_in_class => 2,
            [b'[', b'^', b']', ..] if !is_in_class => 3,
            [b'{', b'0'..=b'9', ..] => {
                let tail = rest[1..].trim_start_matches(|next: char| next.is_ascii_digit() || next == ',');
                tail.strip_prefix('}').map_or(1, |after| rest.len() - after.len())
            }
            _ => rest.ceil_char_boundary(1),
        };
        let (text, after) = rest.split_at(length);
        let token = Token { text, after, is_in_class };
        is_in_class = if is_in_class { text != "]" } else { text == "[" };
        rest = after;
        Some(token)
    })
}
