//! Finds the comments of a text, so that what is malformed in them can be ignored.
//!
//! A comment's marker means nothing inside a string, so strings are skipped. One that is not closed takes the rest of
//! the text, which can only make the check stricter.

use crate::properties;

/// How a format writes its comments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comments {
    /// It has none.
    None,
    /// Lines that start with `#` or `!`, unless they continue a value.
    Properties,
    /// Lines that start with `#` or `;`.
    Ini,
    /// From `#` to the end of the line, as in TOML.
    Hash,
    /// `//` and `/* */`, as in Protobuf, Avro's schemas and JAAS.
    Slashes,
    /// `--` and `/* */`, in the dialects of ksqlDB and PostgreSQL.
    Sql,
}

/// A piece of text, by its length in bytes.
enum Token {
    Comment(usize),
    Content(usize),
}

impl Comments {
    /// The position of the first `wanted` outside the comments. The lines of `text` end in LF or CR LF.
    pub(crate) fn find_outside(self, text: &str, wanted: char) -> Option<usize> {
        let mut position = 0;
        while position < text.len() {
            let rest = &text[position..];
            position += match self.first_token(rest) {
                Token::Content(length) if let Some(at) = rest[..length].find(wanted) => return Some(position + at),
                Token::Content(length) | Token::Comment(length) => length,
            };
        }
        None
    }

    fn first_token(self, text: &str) -> Token {
        match self {
            Self::None => Token::Content(text.len()),
            Self::Properties => properties_token(text),
            Self::Ini => ini_token(text),
            Self::Hash => hash_token(text),
            Self::Slashes => slashes_token(text),
            Self::Sql => sql_token(text),
        }
    }
}

fn properties_token(text: &str) -> Token {
    if properties::is_comment(first_line(text)) {
        return Token::Comment(first_line(text).len());
    }

    let mut length = 0;
    for line in text.split_inclusive('\n') {
        length += line.len();
        if !properties::is_continued(line.trim_end_matches('\n')) {
            break;
        }
    }
    Token::Content(length)
}

fn ini_token(text: &str) -> Token {
    let line = first_line(text);
    if line.trim_start().starts_with(['#', ';']) { Token::Comment(line.len()) } else { Token::Content(line.len()) }
}

fn hash_token(text: &str) -> Token {
    match text.as_bytes() {
        [b'#', ..] => Token::Comment(first_line(text).len()),
        [b'"', b'"', b'"', ..] => Token::Content(escaped_length(text, "\"\"\"", "\"\"\"")),
        [b'\'', b'\'', b'\'', ..] => Token::Content(literal_length(text, "'''", "'''")),
        [b'"', ..] => Token::Content(escaped_length(text, "\"", "\"")),
        [b'\'', ..] => Token::Content(literal_length(text, "'", "'")),
        _ => word(text),
    }
}

fn slashes_token(text: &str) -> Token {
    match text.as_bytes() {
        [b'/', b'/', ..] => Token::Comment(first_line(text).len()),
        [b'/', b'*', ..] => Token::Comment(literal_length(text, "/*", "*/")),
        [b'"' | b'\'', ..] => Token::Content(escaped_length(text, &text[..1], &text[..1])),
        _ => word(text),
    }
}

fn sql_token(text: &str) -> Token {
    match text.as_bytes() {
        [b'-', b'-', ..] => Token::Comment(first_line(text).len()),
        [b'/', b'*', ..] => Token::Comment(literal_length(text, "/*", "*/")),
        [b'\'' | b'"' | b'`', ..] => Token::Content(literal_length(text, &text[..1], &text[..1])),
        [b'E' | b'e', b'\'', ..] => Token::Content(escaped_length(text, &text[..2], "'")),
        [b'$', ..] if let Some(tag) = dollar_tag(text) => Token::Content(literal_length(text, tag, tag)),
        _ => word(text),
    }
}

/// The `$$` or `$name$` that starts a string of PostgreSQL.
fn dollar_tag(text: &str) -> Option<&str> {
    let after = text[1..].trim_start_matches(is_in_word).strip_prefix('$')?;
    Some(&text[..text.len() - after.len()])
}

/// A word, or else one character.
fn word(text: &str) -> Token {
    let length = text.len() - text.trim_start_matches(is_in_word).len();
    Token::Content(length.max(text.ceil_char_boundary(1)))
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// The first line, with its LF or CR.
fn first_line(text: &str) -> &str {
    text.split_inclusive(['\n', '\r']).next().unwrap_or_default()
}

/// The length from the `open` that `text` starts with to the end of the next `close`.
fn literal_length(text: &str, open: &str, close: &str) -> usize {
    text[open.len()..].find(close).map_or(text.len(), |inner| open.len() + inner + close.len())
}

/// Like [`literal_length`], where a backslash escapes the character after it.
fn escaped_length(text: &str, open: &str, close: &str) -> usize {
    let mut characters = text.char_indices().skip(open.len());
    while let Some((at, character)) = characters.next() {
        if character == '\\' {
            characters.next();
        } else if text[at..].starts_with(close) {
            return at + close.len();
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each `é` is in a comment, and each `ü` is not.
    #[test]
    fn a_marker_in_a_value_starts_no_comment() {
        for (comments, text) in [
            (Comments::None, "# ü"),
            (Comments::Properties, "# é\\\n  ! é\na=b\\\\\n# é\nc=d # ü"),
            (Comments::Properties, "a=b\\\n# ü"),
            (Comments::Ini, "; é\n # é\na = b # ü"),
            (Comments::Hash, "a = 'b\\' # é's\nc = \"\\\" # ü\" # é"),
            (Comments::Hash, "a = \"\"\"\n\" # ü\n\"\"\" # é"),
            (Comments::Hash, "a = '''\n' # ü\n''' # é"),
            (Comments::Slashes, "/* é\n\"é */ a = \"\\\"// ü\"; // é"),
            (Comments::Sql, "/* é' */ SELECT DATE'\\', $1 -- é\n'it''s -- ü' -- é"),
            (Comments::Sql, "SELECT `-- ü` -- é"),
            (Comments::Sql, "-- é\rSELECT 'ü' -- é\r\n"),
            (Comments::Sql, "SELECT E'\\' -- ü' -- é"),
            (Comments::Sql, "SELECT $a$ $$ -- ü $a$ -- é"),
        ] {
            assert_eq!(comments.find_outside(text, 'é'), None, "{text}");
            assert_eq!(comments.find_outside(text, 'ü'), text.find('ü'), "{text}");
        }
    }
}
