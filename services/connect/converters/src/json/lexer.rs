//! The tokens of JSON text.
//!
//! `serde_json` cannot serve here: a decimal needs a number's digits, a known schema is skipped without being read, and
//! Java's converter accepts leading zeros.

use std::borrow::Cow;

use highwater_connect_api::model::CodecError;
use highwater_formats::DEPTH_MAX;
use highwater_text::without_bom;

use super::encode::plain_length;

/// The longest number, as in Jackson.
const NUMBER_BYTES_MAX: usize = 1000;

type Read<T> = Result<T, CodecError>;

/// A value without parts, or the start of one that has parts.
pub(super) enum Token<'a> {
    Null,
    Boolean(bool),
    /// Without a fraction or an exponent.
    Integer(&'a str),
    Real(&'a str),
    String(Cow<'a, str>),
    Array,
    Object,
}

#[derive(Clone)]
pub(super) struct Lexer<'a> {
    bytes: &'a [u8],
    position: usize,
    /// Whether the last token opened an array or an object.
    is_first: bool,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, position: bytes.len() - without_bom(bytes).len(), is_first: false }
    }

    /// The text from the next token on.
    pub(super) fn rest(&mut self) -> &'a [u8] {
        while matches!(self.bytes.get(self.position), Some(b' ' | b'\n' | b'\r' | b'\t')) {
            self.position += 1;
        }
        &self.bytes[self.position..]
    }

    /// Skips a value that is known to be the first `length` bytes of [`rest`](Self::rest).
    pub(super) fn advance(&mut self, length: usize) {
        self.position += length;
    }

    pub(super) fn token(&mut self) -> Read<Token<'a>> {
        let (length, token) = match self.rest() {
            [b'"', ..] => return self.string().map(Token::String),
            [b'-' | b'0'..=b'9', ..] => return self.number(),
            [b'n', b'u', b'l', b'l', ..] => (4, Token::Null),
            [b't', b'r', b'u', b'e', ..] => (4, Token::Boolean(true)),
            [b'f', b'a', b'l', b's', b'e', ..] => (5, Token::Boolean(false)),
            [b'[', ..] => (1, Token::Array),
            [b'{', ..] => (1, Token::Object),
            _ => return Err(self.expected("a value")),
        };
        self.position += length;
        self.is_first = matches!(token, Token::Array | Token::Object);

        let continues_word =
            self.bytes.get(self.position).is_some_and(|&byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if continues_word && !self.is_first { Err(self.expected("the end of a word")) } else { Ok(token) }
    }

    /// Whether the open array has another element.
    pub(super) fn has_element(&mut self) -> Read<bool> {
        self.has_more(b']')
    }

    /// The name of the open object's next member.
    pub(super) fn name(&mut self) -> Read<Option<Cow<'a, str>>> {
        if !self.has_more(b'}')? {
            return Ok(None);
        }
        if !self.rest().starts_with(b"\"") {
            return Err(self.expected("a name in quotes"));
        }
        let name = self.string()?;
        if self.eat(b':') { Ok(Some(name)) } else { Err(self.expected("a colon")) }
    }

    /// Skips the next value, and returns its text.
    pub(super) fn skip_value(&mut self, depth: usize) -> Read<&'a [u8]> {
        let rest = self.rest();
        let start = self.position;
        let token = self.token()?;
        self.skip_parts(&token, depth)?;
        Ok(&rest[..self.position - start])
    }

    /// Skips the rest of the value that `token` starts.
    fn skip_parts(&mut self, token: &Token<'_>, depth: usize) -> Read<()> {
        match token {
            Token::Array | Token::Object if depth >= DEPTH_MAX => return Err(CodecError::too_deep()),
            Token::Array => {
                while self.has_element()? {
                    self.skip_value(depth + 1)?;
                }
            }
            Token::Object => {
                while self.name()?.is_some() {
                    self.skip_value(depth + 1)?;
                }
            }
            Token::Null | Token::Boolean(_) | Token::Integer(_) | Token::Real(_) | Token::String(_) => {}
        }
        Ok(())
    }

    pub(super) fn expected(&self, what: &str) -> CodecError {
        CodecError::new(format!("invalid JSON: expected {what} after {} bytes", self.position))
    }

    fn has_more(&mut self, close: u8) -> Read<bool> {
        let is_first = std::mem::take(&mut self.is_first);
        if self.eat(close) {
            return Ok(false);
        }
        if is_first || self.eat(b',') { Ok(true) } else { Err(self.expected("a comma or a closing bracket")) }
    }

    fn eat(&mut self, byte: u8) -> bool {
        self.rest();
        self.eat_any(&[byte])
    }

    /// Consumes the next byte if it is one of `bytes`, without skipping white space.
    fn eat_any(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.bytes.get(self.position).is_some_and(|next| bytes.contains(next));
        self.position += usize::from(is_next);
        is_next
    }

    fn number(&mut self) -> Read<Token<'a>> {
        let start = self.position;
        self.eat_any(b"-");
        self.digits()?;
        let integer_end = self.position;
        if self.eat_any(b".") {
            self.digits()?;
        }
        if self.eat_any(b"eE") {
            self.eat_any(b"+-");
            self.digits()?;
        }

        // A number that is the whole text ends at white space, so that `2030-01-31` is not read as 2030.
        let is_outermost = self.bytes[..start].iter().rev().all(|byte| *byte <= b' ' || *byte > 0x7f);
        if is_outermost && self.bytes.get(self.position).is_some_and(|next| !b" \n\r\t".contains(next)) {
            return Err(self.expected("the end of the number"));
        }
        if self.position - start > NUMBER_BYTES_MAX {
            return Err(self.expected("a shorter number"));
        }

        let text = std::str::from_utf8(&self.bytes[start..self.position]).expect("a number is ASCII");
        Ok(if self.position == integer_end { Token::Integer(text) } else { Token::Real(text) })
    }

    fn digits(&mut self) -> Read<()> {
        let count = self.bytes[self.position..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.position += count;
        if count > 0 { Ok(()) } else { Err(self.expected("a digit")) }
    }

    fn string(&mut self) -> Read<Cow<'a, str>> {
        self.position += 1;
        let mut text = Cow::Borrowed(self.unescaped()?);
        while self.eat_any(b"\\") {
            let escaped = self.escape()?;
            text.to_mut().push(escaped);
            text.to_mut().push_str(self.unescaped()?);
        }
        if self.eat_any(b"\"") { Ok(text) } else { Err(self.expected("a closing quote")) }
    }

    /// A part of a string up to a quote, a backslash or a control character.
    fn unescaped(&mut self) -> Read<&'a str> {
        let start = self.position;
        loop {
            self.position += plain_length(&self.bytes[self.position..]);

            // `plain_length` also stops at a character beyond U+FFFF, which only the writer escapes.
            if !self.eat_any(&[0xf0, 0xf1, 0xf2, 0xf3, 0xf4]) {
                return std::str::from_utf8(&self.bytes[start..self.position]).map_err(|_| self.expected("UTF-8"));
            }
        }
    }

    fn escape(&mut self) -> Read<char> {
        if let Some(position) = b"\"\\/nrtbf".iter().position(|&letter| self.eat_any(&[letter])) {
            return Ok(b"\"\\/\n\r\t\x08\x0c"[position].into());
        }

        let first = self.unit(self.position).ok_or_else(|| self.expected("an escape sequence"))?;
        self.position += "uXXXX".len();

        // A second escape is consumed only if it completes a surrogate pair.
        let second = self.unit(self.position + 1).filter(|_| self.bytes[self.position] == b'\\');
        let character = char::decode_utf16([first].into_iter().chain(second)).next().and_then(Result::ok);
        let character = character.ok_or_else(|| self.expected("a whole surrogate pair"))?;
        self.position += r"\uXXXX".len() * (character.len_utf16() - 1);
        Ok(character)
    }

    /// The `uXXXX` at `position`.
    fn unit(&self, position: usize) -> Option<u16> {
        let digits = self.bytes.get(position..position + 5)?.strip_prefix(b"u")?;
        digits.iter().try_fold(0, |unit, &digit| Some(unit << 4 | char::from(digit).to_digit(16)? as u16))
    }
}
