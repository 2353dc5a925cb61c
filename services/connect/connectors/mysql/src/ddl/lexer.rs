//! Splits a statement into tokens, as the server did in the session that executed it.

use std::ops::RangeInclusive;

use crate::schema::{Session, SqlMode};

/// MariaDB skips the comments that are meant for these versions of MySQL.
const MYSQL_ONLY_VERSIONS: RangeInclusive<u32> = 50_700..=99_999;

#[derive(Clone, Debug, PartialEq)]
pub enum Token<'a> {
    /// A keyword, digits, or a name without quotes.
    Word(&'a str),
    QuotedName(String),
    Text(String),
    Symbol(&'a str),
    /// A quote that is never closed.
    Unterminated,
}

/// An iterator of tokens. The content of a versioned comment counts if the server has executed it.
#[derive(Clone)]
pub struct Lexer<'a> {
    rest: &'a str,
    session: &'a Session<'a>,
    is_in_versioned_comment: bool,
}

impl<'a> Lexer<'a> {
    pub fn new(text: &'a str, session: &'a Session<'a>) -> Self {
        Self { rest: text, session, is_in_versioned_comment: false }
    }

    /// Skips one comment, or one end of a versioned comment. Returns whether there was any.
    fn skip_comment(&mut self) -> bool {
        self.rest = self.rest.trim_start_matches(is_space);
        let after_dashes = self.rest.strip_prefix("--");
        if self.rest.starts_with('#') || after_dashes.is_some_and(|rest| rest.chars().next().is_none_or(is_space)) {
            self.skip_past("\n");
        } else if let Some(comment) = self.rest.strip_prefix("/*") {
            let executed = self.executed_part(comment);
            self.rest = executed.unwrap_or(comment);
            match executed {
                Some(_) => self.is_in_versioned_comment = true,
                None => self.skip_past("*/"),
            }
        } else if self.is_in_versioned_comment && self.rest.starts_with("*/") {
            self.is_in_versioned_comment = false;
            self.skip_past("*/");
        } else {
            return false;
        }
        true
    }

    /// The text after a comment's version, if the server executes it.
    fn executed_part(&self, comment: &'a str) -> Option<&'a str> {
        let server = self.session.server;
        let for_mariadb = comment.strip_prefix("M!").filter(|_| server.is_mariadb);
        let content = for_mariadb.or_else(|| comment.strip_prefix('!'))?;
        let digits = content.bytes().take(6).take_while(u8::is_ascii_digit).count();
        if digits < 5 {
            return Some(content);
        }

        let version = content[..digits].parse().ok()?;
        let is_foreign = server.is_mariadb && for_mariadb.is_none() && MYSQL_ONLY_VERSIONS.contains(&version);
        (version <= server.version && !is_foreign).then_some(&content[digits..])
    }

    fn skip_past(&mut self, end: &str) {
        self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
    }

    fn split_off(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    fn quoted(&mut self, quote: char, has_escapes: bool) -> Option<String> {
        let mut characters = std::mem::take(&mut self.rest)[1..].chars();
        let mut content = String::new();
        loop {
            let character = characters.next()?;
            if character == '\\' && has_escapes {
                push_escaped(&mut content, characters.next()?);
            } else if character != quote {
                content.push(character);
            } else if characters.as_str().starts_with(quote) {
                content.extend(characters.next());
            } else {
                self.rest = characters.as_str();
                return Some(content);
            }
        }
    }
}

impl<'a> Iterator for Lexer<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        while self.skip_comment() {}

        let first = self.rest.chars().next()?;
        Some(if first == '`' || first == '"' && self.session.has(SqlMode::AnsiQuotes) {
            self.quoted(first, false).map_or(Token::Unterminated, Token::QuotedName)
        } else if first == '\'' || first == '"' {
            self.quoted(first, !self.session.has(SqlMode::NoBackslashEscapes)).map_or(Token::Unterminated, Token::Text)
        } else if is_in_word(first) {
            let length = self.rest.find(|character| !is_in_word(character)).unwrap_or(self.rest.len());
            Token::Word(self.split_off(length))
        } else {
            Token::Symbol(self.split_off(1))
        })
    }
}

fn is_space(character: char) -> bool {
    character <= ' '
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '$') || !character.is_ascii()
}

fn push_escaped(content: &mut String, escaped: char) {
    match escaped {
        '0' => content.push('\0'),
        'b' => content.push('\x08'),
        'n' => content.push('\n'),
        'r' => content.push('\r'),
        't' => content.push('\t'),
        'Z' => content.push('\x1a'),
        '%' | '_' => content.extend(['\\', escaped]),
        other => content.push(other),
    }
}
