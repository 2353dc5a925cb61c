//! A position in a statement, and the parts of the grammar that all statements share. Nothing recurses.

use super::Understood;
use super::lexer::{Lexer, Token};
use crate::schema::{Session, TableName};
use crate::types::Charset;

/// Reads a statement from left to right. A phrase is keywords and symbols with spaces between them.
#[derive(Clone)]
pub struct Parser<'a> {
    pub session: &'a Session<'a>,
    /// The database of the table that the statement defines, where its foreign keys look for their parents.
    pub target_database: String,
    current: Option<Token<'a>>,
    following: Lexer<'a>,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str, session: &'a Session<'a>) -> Self {
        let mut following = Lexer::new(text, session);
        Self { session, target_database: String::new(), current: following.next(), following }
    }

    pub fn peek(&self) -> Option<&Token<'a>> {
        self.current.as_ref()
    }

    pub fn peek_second(&self) -> Option<Token<'a>> {
        self.following.clone().next()
    }

    pub fn advance(&mut self) -> Option<Token<'a>> {
        std::mem::replace(&mut self.current, self.following.next())
    }

    pub fn is_done(&self) -> bool {
        self.current.is_none() || self.is_at(";")
    }

    /// Whether an item of a list ends here.
    pub fn is_item_done(&self) -> bool {
        self.is_done() || self.is_at_any(&[",", ")"])
    }

    pub fn is_at(&self, phrase: &str) -> bool {
        let mut tokens = self.current.clone().into_iter().chain(self.following.clone());
        phrase.split(' ').all(|wanted| {
            matches!(tokens.next(), Some(Token::Word(found) | Token::Symbol(found)) if found.eq_ignore_ascii_case(wanted))
        })
    }

    pub fn is_at_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.is_at(phrase))
    }

    /// Consumes the phrase if it is next.
    pub fn take(&mut self, phrase: &str) -> bool {
        if !self.is_at(phrase) {
            return false;
        }
        for _ in phrase.split(' ') {
            self.advance();
        }
        true
    }

    /// Consumes the first of the phrases that is next.
    pub fn take_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.take(phrase))
    }

    pub fn require(&mut self, phrase: &str) -> Understood<()> {
        if self.take(phrase) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Consumes a word and returns it in upper case. It is empty if something else is next.
    pub fn keyword(&mut self) -> String {
        let Some(Token::Word(word)) = self.current else { return String::new() };
        self.advance();
        word.to_ascii_uppercase()
    }

    /// Skips one token, or a pair of parentheses with their content.
    pub fn skip(&mut self) {
        let mut depth = 0_i64;
        while let Some(token) = self.advance() {
            depth += i64::from(token == Token::Symbol("(")) - i64::from(token == Token::Symbol(")"));
            if depth <= 0 {
                return;
            }
        }
    }

    pub fn skip_parentheses(&mut self) {
        if self.is_at("(") {
            self.skip();
        }
    }

    pub fn skip_item(&mut self) {
        while !self.is_item_done() {
            self.skip();
        }
    }

    pub fn skip_statement(&mut self) {
        while self.advance().is_some() {}
    }

    /// Items with commas between them.
    pub fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Understood<T>) -> Understood<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub fn name(&mut self) -> Understood<String> {
        let name = match &self.current {
            Some(Token::Word(word)) => (*word).to_owned(),
            Some(Token::QuotedName(name) | Token::Text(name)) => name.clone(),
            Some(Token::Symbol(_) | Token::Unterminated) | None => return Err(self.unexpected()),
        };
        if name.contains(char::REPLACEMENT_CHARACTER) {
            return Err(format!("a name cannot be read in the character set {}", self.session.client_charset));
        }
        self.advance();
        Ok(name)
    }

    /// The name of a database or a table, in the case in which the server stores it.
    pub fn object_name(&mut self) -> Understood<String> {
        Ok(self.session.fold_case(&self.name()?))
    }

    pub fn table_name(&mut self) -> Understood<TableName> {
        self.table_name_in(self.session.database)
    }

    /// The name of the table that the statement creates or alters.
    pub fn target_name(&mut self) -> Understood<TableName> {
        let name = self.table_name()?;
        self.target_database.clone_from(&name.database);
        Ok(name)
    }

    /// The name of a table, which is in `database` unless it is qualified.
    pub fn table_name_in(&mut self, database: &str) -> Understood<TableName> {
        self.take(".");
        let first = self.object_name()?;
        if self.take(".") {
            return Ok(TableName::new(first, self.object_name()?));
        }
        Ok(TableName::new(self.session.fold_case(database), first))
    }

    /// The name of a column, without the table's name that may precede it.
    pub fn column_name(&mut self) -> Understood<String> {
        let mut name = self.name()?;
        while self.take(".") {
            name = self.name()?;
        }
        Ok(name)
    }

    /// Consumes `CHARACTER SET` or `COLLATE` if it is next, and notes the character set that it implies.
    pub fn charset_option(&mut self, charset: &mut Option<String>) -> Understood<bool> {
        let is_collation = self.take("COLLATE");
        if !is_collation && !self.take_any(&["CHARACTER SET", "CHAR SET", "CHARSET"]) {
            return Ok(false);
        }

        self.take("=");
        let name = self.name()?;
        let name = Charset::canonical_name(name.split_once('_').map_or(&name, |(prefix, _)| prefix));
        // These collations apply to whichever character set is in effect.
        let is_relative = is_collation && (name == "default" || name.starts_with("uca"));
        if !is_relative {
            *charset = Some(name);
        }
        Ok(true)
    }

    pub fn unexpected(&self) -> String {
        match &self.current {
            Some(Token::Word(text) | Token::Symbol(text)) => format!("unexpected `{text:.64}`"),
            Some(Token::QuotedName(name)) => format!("unexpected name `{name:.64}`"),
            Some(Token::Text(_)) => "unexpected string".to_owned(),
            Some(Token::Unterminated) | None => "unexpected end".to_owned(),
        }
    }
}
