//! Parses the statements about a session. The library's parser lacks many of their forms, so it gets only queries.

mod copy;

use std::collections::VecDeque;

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::copy::CopyOptions;
use super::select::Select;
use super::settings::{READ_COMMITTED, REPEATABLE_READ, TRANSACTION_ISOLATION};
use crate::types::parse_offset;
use crate::{DATABASE, Error, Result, SqlState, syntax};

const NAME_BYTES_MAX: usize = 255;
/// The parameters that also have a name in keywords.
const PHRASES: [(&str, &str); 5] = [
    ("time zone", "timezone"),
    ("transaction isolation level", "transaction_isolation"),
    ("session authorization", "session_authorization"),
    ("schema", "search_path"),
    ("names", "client_encoding"),
];
/// The modes of a transaction that make no difference here.
const MODES: [&str; 4] = ["read only", "read write", "deferrable", "not deferrable"];

pub(super) enum Command {
    Empty,
    Select(Select),
    Declare(Declaration, Select),
    Copy(CopyOptions, Select),
    Fetch(Fetch),
    /// `None` is `ALL`.
    Show(Option<String>),
    Control(Control),
}

pub(super) struct Declaration {
    pub name: String,
    pub is_binary: bool,
    pub is_held: bool,
}

pub(super) struct Fetch {
    pub cursor: String,
    pub count: u64,
    pub is_move: bool,
}

/// A statement without rows. For a name, `None` is `ALL`.
pub(super) enum Control {
    /// With its tag, and the isolation level if it names one.
    Begin(&'static str, Option<&'static str>),
    End {
        commits: bool,
        is_chained: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    Set {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
    Reset(Option<String>),
    Close(Option<String>),
    Deallocate(Option<String>),
    DiscardAll,
    /// It has nothing to do here, and only returns this tag.
    Accepted(&'static str),
}

/// The tokens that remain.
struct Parser(VecDeque<TokenWithSpan>);

impl Command {
    /// Parses a text of at most one statement.
    pub fn parse(text: &str) -> Result<Self> {
        let mut statements = super::split(text);
        let Some(statement) = statements.next() else { return Ok(Self::Empty) };
        if statements.next().is_some() {
            return Err(SqlState::SYNTAX_ERROR.error("expected one statement, and found several"));
        }

        let mut parser = Parser(syntax::tokenize(statement)?.into());
        let command = parser.command()?;
        if parser.peek().is_some() { Err(parser.unexpected()) } else { Ok(command) }
    }

    /// Whether a failed transaction accepts it.
    pub fn may_recover(&self) -> bool {
        matches!(self, Self::Empty | Self::Control(Control::End { .. } | Control::RollbackTo(_)))
    }
}

impl Parser {
    fn command(&mut self) -> Result<Command> {
        let verb = self.peek().and_then(keyword).unwrap_or_default();
        if matches!(&*verb, "" | "select" | "with" | "values" | "table" | "explain") {
            return self.select().map(Command::Select);
        }

        self.advance();
        match &*verb {
            "declare" => Ok(Command::Declare(self.declaration()?, self.select()?)),
            "copy" => self.copy(),
            "fetch" | "move" => self.fetch(verb == "move").map(Command::Fetch),
            "show" => self.parameter_or_all().map(Command::Show),
            _ => self.control(&verb).map(Command::Control),
        }
    }

    fn control(&mut self, verb: &str) -> Result<Control> {
        match verb {
            "begin" => {
                self.accept_any(&["work", "transaction"]);
                self.modes().map(|isolation| Control::Begin("BEGIN", isolation))
            }
            "start" if self.accept("transaction") => {
                self.modes().map(|isolation| Control::Begin("START TRANSACTION", isolation))
            }
            "commit" | "end" => self.end(true),
            "rollback" | "abort" => self.end(false),
            "savepoint" => self.name().map(Control::Savepoint),
            "release" => self.savepoint().map(Control::Release),
            "set" => self.set(),
            "reset" => self.parameter_or_all().map(Control::Reset),
            "close" => self.name_or_all().map(Control::Close),
            "deallocate" => {
                self.accept("prepare");
                self.name_or_all().map(Control::Deallocate)
            }
            "discard" if self.accept("all") => Ok(Control::DiscardAll),
            "discard" if self.accept("plans") => Ok(Control::Accepted("DISCARD PLANS")),
            "discard" if self.accept("sequences") => Ok(Control::Accepted("DISCARD SEQUENCES")),
            "discard" if self.accept_any(&["temp", "temporary"]) => Ok(Control::Accepted("DISCARD TEMP")),
            "unlisten" if self.accept_token(&Token::Mul) || self.name().is_ok() => Ok(Control::Accepted("UNLISTEN")),
            _ => Err(rejection(verb)),
        }
    }

    fn select(&mut self) -> Result<Select> {
        let statement = syntax::parse_tokens(std::mem::take(&mut self.0).into())?.pop();
        Select::new(statement.ok_or_else(|| self.unexpected())?)
    }

    fn declaration(&mut self) -> Result<Declaration> {
        let name = self.name()?;
        let is_binary = self.accept("binary");
        while self.accept_any(&["asensitive", "insensitive", "no scroll"]) {}
        if self.accept("scroll") {
            return Err(forward_only());
        }

        let is_held = self.accept("cursor with hold for");
        if !is_held && !self.accept_any(&["cursor without hold for", "cursor for"]) {
            return Err(self.unexpected());
        }
        Ok(Declaration { name, is_binary, is_held })
    }

    fn fetch(&mut self, is_move: bool) -> Result<Fetch> {
        self.accept_any(&["next", "forward"]);
        if self.accept_any(&["prior", "first", "last", "absolute", "relative", "backward"])
            || self.accept_token(&Token::Minus)
        {
            return Err(forward_only());
        }

        let mut count = 1;
        if self.accept("all") {
            count = u64::MAX;
        } else if let Some(Token::Number(digits, _)) = self.peek() {
            count = digits.parse().map_err(|_| self.unexpected())?;
            self.advance();
        }
        self.accept_any(&["from", "in"]);
        Ok(Fetch { cursor: self.name()?, count, is_move })
    }

    /// Parses the modes of a transaction, and returns the isolation level among them.
    fn modes(&mut self) -> Result<Option<&'static str>> {
        let mut isolation = None;
        loop {
            if self.accept("isolation level repeatable read") {
                isolation = Some(REPEATABLE_READ);
            } else if self.accept_any(&["isolation level read committed", "isolation level read uncommitted"]) {
                isolation = Some(READ_COMMITTED);
            } else if !self.accept_any(&MODES) {
                break;
            }
            self.accept_token(&Token::Comma);
        }

        if self.accept_any(&["isolation level", "snapshot"]) {
            let message = "the isolation levels are READ COMMITTED and REPEATABLE READ, without shared snapshots";
            return Err(SqlState::FEATURE_NOT_SUPPORTED.error(message));
        }
        Ok(isolation)
    }

    /// Parses modes as an assignment to the parameter that has their isolation level.
    fn set_modes(&mut self, parameter: &str) -> Result<Control> {
        let Some(isolation) = self.modes()? else { return Ok(Control::Accepted("SET")) };
        Ok(Control::Set { name: parameter.to_owned(), value: Some(isolation.to_owned()), is_local: false })
    }

    fn end(&mut self, commits: bool) -> Result<Control> {
        self.accept_any(&["work", "transaction"]);
        if !commits && self.accept("to") {
            return self.savepoint().map(Control::RollbackTo);
        }
        Ok(Control::End { commits, is_chained: !self.accept("and no chain") && self.accept("and chain") })
    }

    fn savepoint(&mut self) -> Result<String> {
        self.accept("savepoint");
        self.name()
    }

    fn set(&mut self) -> Result<Control> {
        let is_local = self.accept("local");
        if !self.is_at("session authorization") {
            self.accept("session");
        }
        if self.accept("transaction") {
            return self.set_modes(TRANSACTION_ISOLATION);
        }
        if self.accept("characteristics as transaction") {
            return self.set_modes("default_transaction_isolation");
        }

        let name = self.parameter()?;
        if !self.accept("to") {
            self.accept_token(&Token::Eq);
        }
        let value = match &*name {
            _ if self.accept("default") => None,
            "timezone" if self.accept("local") => None,
            "timezone" if self.accept("interval") => Some(self.offset_in_hours()?),
            _ => Some(self.values(name == "search_path")?),
        };
        Ok(Control::Set { name, value, is_local })
    }

    fn offset_in_hours(&mut self) -> Result<String> {
        let offset = self.value()?;
        self.accept("hour to minute");
        let seconds = parse_offset(&offset).filter(|_| offset.contains(':')).ok_or_else(|| self.unexpected())?;
        Ok((f64::from(seconds) / 3600.0).to_string())
    }

    fn values(&mut self, are_names: bool) -> Result<String> {
        let mut values = Vec::new();
        loop {
            let value = self.value()?;
            let needs_quotes = are_names && value.contains(|next| !matches!(next, 'a'..='z' | '0'..='9' | '_'));
            values.push(if needs_quotes { format!("\"{}\"", value.replace('"', "\"\"")) } else { value });
            if !self.accept_token(&Token::Comma) {
                return Ok(values.join(", "));
            }
        }
    }

    fn value(&mut self) -> Result<String> {
        self.accept_token(&Token::Plus);
        let is_negative = self.accept_token(&Token::Minus);
        let value = match self.peek() {
            Some(Token::Number(digits, _)) if is_negative => format!("-{digits}"),
            _ if is_negative => return Err(self.unexpected()),
            Some(Token::Number(text, _) | Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)) => {
                text.clone()
            }
            Some(Token::DollarQuotedString(text)) => text.value.clone(),
            _ => return self.name(),
        };
        self.advance();
        Ok(value)
    }

    fn parameter_or_all(&mut self) -> Result<Option<String>> {
        if self.accept("all") { Ok(None) } else { self.parameter().map(Some) }
    }

    fn parameter(&mut self) -> Result<String> {
        if let Some((_, name)) = PHRASES.into_iter().find(|(phrase, _)| self.accept(phrase)) {
            return Ok(name.to_owned());
        }
        Ok(self.names(&Token::Period)?.join("."))
    }

    fn names(&mut self, separator: &Token) -> Result<Vec<String>> {
        let mut names = vec![self.name()?];
        while self.accept_token(separator) {
            names.push(self.name()?);
        }
        Ok(names)
    }

    fn name_or_all(&mut self) -> Result<Option<String>> {
        if self.accept("all") { Ok(None) } else { self.name().map(Some) }
    }

    fn name(&mut self) -> Result<String> {
        let Some(token @ Token::Word(word)) = self.peek() else { return Err(self.unexpected()) };
        let name = keyword(token).unwrap_or_else(|| word.value.clone());
        check_name(&name)?;
        self.advance();
        Ok(name)
    }

    fn accept_any(&mut self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.accept(phrase))
    }

    /// Consumes the keywords of a phrase, if all of them are next.
    fn accept(&mut self, phrase: &str) -> bool {
        if !self.is_at(phrase) {
            return false;
        }
        for _ in phrase.split(' ') {
            self.advance();
        }
        true
    }

    fn accept_token(&mut self, token: &Token) -> bool {
        let is_next = self.peek() == Some(token);
        if is_next {
            self.advance();
        }
        is_next
    }

    fn is_at(&self, phrase: &str) -> bool {
        let mut tokens = self.tokens();
        phrase.split(' ').all(|word| tokens.next().and_then(keyword).is_some_and(|next| next == word))
    }

    fn peek(&self) -> Option<&Token> {
        self.tokens().next()
    }

    fn advance(&mut self) {
        while self.0.pop_front().is_some_and(|next| matches!(next.token, Token::Whitespace(_))) {}
    }

    fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.0.iter().map(|next| &next.token).filter(|token| !matches!(token, Token::Whitespace(_)))
    }

    fn unexpected(&self) -> Error {
        match self.peek() {
            Some(token) => SqlState::SYNTAX_ERROR.error(format_args!("syntax error at or near \"{token}\"")),
            None => SqlState::SYNTAX_ERROR.error("syntax error at end of input"),
        }
    }
}

/// Bounds the name of something that a session keeps.
pub(super) fn check_name(name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX {
        return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(format_args!("a name has at most {NAME_BYTES_MAX} bytes")));
    }
    Ok(())
}

pub(super) fn forward_only() -> Error {
    SqlState::FEATURE_NOT_SUPPORTED.error("a cursor only moves forward, with NEXT, ALL or a positive count")
}

pub(super) fn read_only() -> Error {
    SqlState::READ_ONLY_SQL_TRANSACTION.error(format_args!("PostgreSQL's dialect is read-only: {}", other_dialect()))
}

fn other_dialect() -> String {
    format!("use ksqlDB's, which is the default, and that of each database other than {DATABASE}")
}

/// The error for a statement that starts with this word.
fn rejection(verb: &str) -> Error {
    let unsupported = format!("{} is not supported in PostgreSQL's dialect", verb.to_uppercase());
    match verb {
        "insert" | "update" | "delete" | "merge" | "truncate" | "create" | "alter" | "drop" | "grant" | "revoke"
        | "comment" | "refresh" => read_only(),
        "print" | "list" | "describe" | "terminate" | "pause" | "resume" | "define" | "assert" | "run" => {
            SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("{unsupported}: {}", other_dialect()))
        }
        "prepare" | "execute" | "listen" | "notify" | "lock" | "call" | "do" | "vacuum" | "analyze" | "cluster"
        | "reindex" | "checkpoint" | "load" => SqlState::FEATURE_NOT_SUPPORTED.error(unsupported),
        _ => SqlState::SYNTAX_ERROR.error(format_args!("syntax error at or near \"{verb}\"")),
    }
}

/// An unquoted word, in lower case.
fn keyword(token: &Token) -> Option<String> {
    let Token::Word(word) = token else { return None };
    word.quote_style.is_none().then(|| word.value.to_ascii_lowercase())
}
