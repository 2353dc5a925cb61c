//! Tokens with their byte positions.

use sqlparser::dialect::Dialect;
use sqlparser::tokenizer::{Location, Token as Raw, Tokenizer};

use crate::{Error, Result, Span};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// A keyword or a name, in capitals.
    Word(String),
    /// A name in backticks or double quotes.
    Quoted(String),
    Number(String),
    Text(String),
    Symbol(String),
    End,
}

#[derive(Debug)]
struct Ksql;

/// Turns ascending lines and columns into byte positions.
struct Cursor<'a> {
    rest: std::str::Chars<'a>,
    position: usize,
    at: (u64, u64),
}

/// The last token is [`Token::End`].
pub(crate) fn tokenize(text: &str) -> Result<Vec<(Token, Span)>> {
    let mut cursor = Cursor { rest: text.chars(), position: 0, at: (1, 1) };
    let raw = Tokenizer::new(&Ksql, text).tokenize_with_location().map_err(|error| {
        let start = cursor.advance(error.location);
        Error::new(error.message.to_lowercase()).at(Span { start, end: start })
    })?;
    let mut tokens = Vec::new();
    for raw in raw {
        let mut span = Span { start: cursor.advance(raw.span.start), end: cursor.advance(raw.span.end) };
        let token = match raw.token {
            Raw::Whitespace(_) => continue,
            Raw::Word(word) if word.quote_style.is_some() => Token::Quoted(word.value),
            Raw::Word(word) => Token::Word(word.value.to_uppercase()),
            Raw::Number(digits, _) => Token::Number(digits),
            Raw::SingleQuotedString(text) => Token::Text(text),
            // `>>` closes two nested types, as in `ARRAY<ARRAY<INT>>`.
            Raw::ShiftRight => {
                tokens.push((Token::Symbol(">".to_owned()), Span { end: span.start + 1, ..span }));
                span.start += 1;
                Token::Symbol(">".to_owned())
            }
            other => Token::Symbol(other.to_string()),
        };
        tokens.push((token, span));
    }
    let end = tokens.last().map_or(0, |(_, span)| span.end);
    tokens.push((Token::End, Span { start: end, end }));
    Ok(tokens)
}

impl Token {
    /// Whether it is this keyword or symbol.
    pub fn is(&self, wanted: &str) -> bool {
        matches!(self, Self::Word(text) | Self::Symbol(text) if text == wanted)
    }

    /// The index of a parameter placeholder: 0 for `$1`.
    pub fn parameter(&self) -> Option<usize> {
        let Self::Symbol(symbol) = self else { return None };
        symbol.strip_prefix('$')?.parse::<u16>().ok()?.checked_sub(1).map(usize::from)
    }
}

impl Cursor<'_> {
    fn advance(&mut self, to: Location) -> usize {
        while self.at < (to.line, to.column)
            && let Some(next) = self.rest.next()
        {
            self.position += next.len_utf8();
            self.at = if next == '\n' { (self.at.0 + 1, 1) } else { (self.at.0, self.at.1 + 1) };
        }
        self.position
    }
}

impl Dialect for Ksql {
    fn is_identifier_start(&self, next: char) -> bool {
        next.is_alphabetic() || next == '_'
    }

    fn is_identifier_part(&self, next: char) -> bool {
        next.is_alphanumeric() || matches!(next, '_' | '@')
    }
}
