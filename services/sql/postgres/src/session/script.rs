//! Divides a script into statements. It keeps no tokens, since a script may be far longer than a statement.

use highwater_text::without_bom;

/// The statements of a script, without their semicolons. An unfinished string or comment is part of the last.
pub fn split(script: &str) -> impl Iterator<Item = &str> {
    let mut rest = without_bom(script);
    std::iter::from_fn(move || {
        let (statement, after) = first_statement(rest)?;
        rest = after.unwrap_or_default();
        Some(statement)
    })
}

/// Whether each statement of a shell's input has its semicolon.
pub fn is_complete(mut input: &str) -> bool {
    while let Some((_, after)) = first_statement(input) {
        let Some(after) = after else { return false };
        input = after;
    }
    true
}

/// The first statement that is not empty, and the text after its semicolon if it has one.
fn first_statement(script: &str) -> Option<(&str, Option<&str>)> {
    let mut start = None;
    let mut position = 0;
    while position < script.len() {
        let rest = &script.as_bytes()[position..];
        let Some(length) = token_length(rest) else { return Some((&script[start.unwrap_or(position)..], None)) };

        match (rest, start) {
            ([b';', ..], Some(start)) => return Some((&script[start..position], Some(&script[position + 1..]))),
            ([b';' | b' ' | b'\t'..=b'\r', ..] | [b'-', b'-', ..] | [b'/', b'*', ..], _) | (_, Some(_)) => {}
            (_, None) => start = Some(position),
        }
        position += length;
    }
    Some((&script[start?..], None))
}

/// `None` if the token does not end.
fn token_length(text: &[u8]) -> Option<usize> {
    match text {
        [b'-', b'-', ..] => Some(text.iter().take_while(|next| !matches!(next, b'\n' | b'\r')).count()),
        [b'/', b'*', ..] => comment_length(text),
        [b'e' | b'E', b'\'', ..] => escaped_string_length(text),
        // A doubled quote looks like the start of another string.
        [quote @ (b'\'' | b'"'), rest @ ..] => Some(rest.iter().position(|next| next == quote)? + 2),
        [b'$', b'0'..=b'9', ..] => Some(1),
        [b'$', ..] => dollar_string_length(text),
        _ => Some(text.iter().take_while(|next| is_part_of_name(**next) || **next == b'$').count().max(1)),
    }
}

fn comment_length(text: &[u8]) -> Option<usize> {
    let mut depth = 1;
    let mut position = 2;
    while depth > 0 {
        let (change, length) = match text.get(position..position + 2)? {
            b"/*" => (1, 2),
            b"*/" => (-1, 2),
            _ => (0, 1),
        };
        depth += change;
        position += length;
    }
    Some(position)
}

fn escaped_string_length(text: &[u8]) -> Option<usize> {
    let mut position = 2;
    loop {
        position += match text.get(position..)? {
            [b'\\', ..] | [b'\'', b'\'', ..] => 2,
            [b'\'', ..] => return Some(position + 1),
            _ => 1,
        };
    }
}

fn dollar_string_length(text: &[u8]) -> Option<usize> {
    let name_length = text[1..].iter().take_while(|next| is_part_of_name(**next)).count();
    let Some((tag @ [.., b'$'], body)) = text.split_at_checked(name_length + 2) else { return Some(1) };
    Some(body.windows(tag.len()).position(|window| window == tag)? + 2 * tag.len())
}

fn is_part_of_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}
