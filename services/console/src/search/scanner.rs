//! Searches JSON that arrives in pieces, both as it is written and without its escapes.

use regex_automata::meta::Regex;

/// How much earlier text is searched again with each piece. It is many times the longest search text, whose match can
/// be longer in another case or with more white space.
const OVERLAP_BYTES: usize = 16 << 10;

pub(super) struct Scanner<'a> {
    wanted: &'a Regex,
    written: String,
    unescaped: String,
    is_found: bool,
}

impl<'a> Scanner<'a> {
    pub fn new(wanted: &'a Regex) -> Self {
        Self { wanted, written: String::new(), unescaped: String::new(), is_found: false }
    }

    pub fn is_found(&self) -> bool {
        self.is_found
    }

    /// Takes the next piece, which has only whole escapes, and only those that JSON requires.
    pub fn push(&mut self, piece: &str) {
        if self.is_found {
            return;
        }
        for text in [&mut self.written, &mut self.unescaped] {
            text.drain(..text.floor_char_boundary(text.len().saturating_sub(OVERLAP_BYTES)));
        }

        self.written.push_str(piece);
        push_unescaped(piece, &mut self.unescaped);
        self.is_found = self.wanted.is_match(&self.written)
            || (self.unescaped != self.written && self.wanted.is_match(&self.unescaped));
    }
}

fn push_unescaped(mut rest: &str, out: &mut String) {
    while let Some((before, escape)) = rest.split_once('\\')
        && let Some((character, after)) = split_escape(escape)
    {
        out.push_str(before);
        out.push(character);
        rest = after;
    }
    out.push_str(rest);
}

/// Splits the text after a backslash into the escaped character and the rest.
fn split_escape(text: &str) -> Option<(char, &str)> {
    let (letter, rest) = text.split_at_checked(1)?;
    let character = match letter {
        "b" => '\x08',
        "f" => '\x0c',
        "n" => '\n',
        "r" => '\r',
        "t" => '\t',
        "u" => {
            let (digits, rest) = rest.split_at_checked(4)?;
            return Some((char::from_u32(u32::from_str_radix(digits, 16).ok()?)?, rest));
        }
        _ => letter.chars().next()?,
    };
    Some((character, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_found_across_pieces_with_or_without_its_escapes() {
        let filler = "€".repeat(OVERLAP_BYTES);
        for (text, is_found) in [(r"€C:\temp", true), (r"C:\\temp", true), ("p\x01\n\"€", true), ("\temp", false)] {
            let wanted = Regex::new(&regex_syntax::escape(text)).unwrap();
            let mut scanner = Scanner::new(&wanted);
            for piece in ["\"", &filler, r"C:\\", r#"temp\u0001\n\""#, &filler, "\""] {
                scanner.push(piece);
            }
            assert_eq!(scanner.is_found(), is_found, "{text}");
        }
    }
}
