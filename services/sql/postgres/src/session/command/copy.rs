//! Parses `COPY`, with its options in brackets or in the syntax from before PostgreSQL 9.0.
//!
//! Deliberately absent: files and programs on the server, and encodings other than UTF-8.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::ast::Statement;
use datafusion::sql::sqlparser::tokenizer::Token;

use super::{Command, Parser, read_only};
use crate::session::copy::{CopyOptions, Format};
use crate::session::select::Select;
use crate::types::parse_bool;
use crate::{Error, Result, SqlState, syntax};

/// What follows the name of an option.
enum Argument {
    None,
    Text(String),
    /// `None` is `*`.
    Columns(Option<Vec<String>>),
}

/// The options as they are written.
#[derive(Default)]
struct GivenOptions(BTreeMap<String, Argument>);

impl Parser {
    pub(super) fn copy(&mut self) -> Result<Command> {
        let mut given = GivenOptions::default();
        if self.accept("binary") {
            given.add("format", Argument::Text("binary".to_owned()))?;
        }
        let select = if self.accept_token(&Token::LParen) { self.copied_query()? } else { self.copied_table()? };

        if self.accept("from") {
            return Err(read_only());
        }
        if !self.accept("to") {
            return Err(self.unexpected());
        }
        if !self.accept("stdout") {
            return Err(
                SqlState::FEATURE_NOT_SUPPORTED.error(r"COPY only writes to STDOUT: for a file, use psql's \copy")
            );
        }

        self.accept("with");
        if self.accept_token(&Token::LParen) {
            self.listed_options(&mut given)?;
        } else {
            self.legacy_options(&mut given)?;
        }
        Ok(Command::Copy(given.resolve()?, select))
    }

    /// Parses a query and its closing bracket.
    fn copied_query(&mut self) -> Result<Select> {
        let mut query = Self(Default::default());
        let mut depth = 0;
        loop {
            let next = self.0.pop_front().ok_or_else(|| self.unexpected())?;
            match next.token {
                Token::RParen if depth == 0 => break,
                Token::RParen => depth -= 1,
                Token::LParen => depth += 1,
                _ => {}
            }
            query.0.push_back(next);
        }

        let select = query.select()?;
        if !matches!(*select.statement, Statement::Query(_)) {
            return Err(SqlState::SYNTAX_ERROR.error("syntax error: COPY takes a table or a query"));
        }
        Ok(select)
    }

    /// Parses a table and its columns as a SELECT, so that both forms are planned and authorized alike.
    fn copied_table(&mut self) -> Result<Select> {
        let quoted = |name: &String| format!("\"{}\"", name.replace('"', "\"\""));
        let path: Vec<_> = self.names(&Token::Period)?.iter().map(quoted).collect();
        let table = path.join(".");

        let mut items = vec!["*".to_owned()];
        if self.accept_token(&Token::LParen) {
            items = self.column_list()?.iter().map(|name| format!("copied.{}", quoted(name))).collect();
        }
        Self(syntax::tokenize(&format!("SELECT {} FROM {table} AS copied", items.join(", ")))?.into()).select()
    }

    fn listed_options(&mut self, given: &mut GivenOptions) -> Result<()> {
        loop {
            let name = self.name()?;
            given.add(&name, self.argument()?)?;
            if !self.accept_token(&Token::Comma) {
                return self.closing_bracket();
            }
        }
    }

    fn argument(&mut self) -> Result<Argument> {
        if matches!(self.peek(), Some(Token::Comma | Token::RParen)) {
            Ok(Argument::None)
        } else if self.accept_token(&Token::Mul) {
            Ok(Argument::Columns(None))
        } else if self.accept_token(&Token::LParen) {
            Ok(Argument::Columns(Some(self.column_list()?)))
        } else {
            self.value().map(Argument::Text)
        }
    }

    fn legacy_options(&mut self, given: &mut GivenOptions) -> Result<()> {
        while self.peek().is_some() {
            let word = self.name()?;
            match &*word {
                "binary" | "csv" => given.add("format", Argument::Text(word))?,
                "header" => given.add(&word, Argument::None)?,
                "force" if self.accept("quote") => {
                    let columns = if self.accept_token(&Token::Mul) { None } else { Some(self.names(&Token::Comma)?) };
                    given.add("force_quote", Argument::Columns(columns))?;
                }
                "delimiter" | "null" | "quote" | "escape" | "encoding" => {
                    self.accept("as");
                    given.add(&word, Argument::Text(self.value()?))?;
                }
                _ => return Err(malformed(&word, "is not recognized")),
            }
        }
        Ok(())
    }

    /// Parses names and their closing bracket.
    fn column_list(&mut self) -> Result<Vec<String>> {
        let names = self.names(&Token::Comma)?;
        self.closing_bracket()?;
        Ok(names)
    }

    fn closing_bracket(&mut self) -> Result<()> {
        if self.accept_token(&Token::RParen) { Ok(()) } else { Err(self.unexpected()) }
    }
}

impl GivenOptions {
    fn add(&mut self, name: &str, argument: Argument) -> Result<()> {
        match self.0.insert(name.to_owned(), argument) {
            Some(_) => Err(malformed(name, "is given twice")),
            None => Ok(()),
        }
    }

    fn resolve(&self) -> Result<CopyOptions> {
        let format = match self.text("format")? {
            None | Some("text") => Format::Text,
            Some("csv") => Format::Csv,
            Some("binary") => Format::Binary,
            Some(_) => return Err(invalid("format", "must be text, csv or binary")),
        };
        self.check_names(format)?;

        let encoding = self.text("encoding")?.unwrap_or("utf8").to_lowercase();
        if !matches!(&*encoding, "utf8" | "utf-8" | "unicode") {
            return Err(unsupported("encoding", "can only be UTF8"));
        }

        let is_csv = format == Format::Csv;
        let quote = self.character("quote")?.unwrap_or(b'"');
        let options = CopyOptions {
            format,
            delimiter: self.character("delimiter")?.unwrap_or(if is_csv { b',' } else { b'\t' }),
            null: self.text("null")?.unwrap_or(if is_csv { "" } else { r"\N" }).to_owned(),
            has_header: self.flag("header")?,
            quote,
            escape: self.character("escape")?.unwrap_or(quote),
            quoted_columns: self.columns("force_quote")?,
        };
        check_characters(&options)?;
        Ok(options)
    }

    fn check_names(&self, format: Format) -> Result<()> {
        let is_binary = format == Format::Binary;
        for name in self.0.keys() {
            match name.as_str() {
                "delimiter" | "null" if is_binary => return Err(malformed(name, "needs text or CSV")),
                "header" if is_binary && self.flag(name)? => return Err(unsupported(name, "needs text or CSV")),
                "quote" | "escape" | "force_quote" if format != Format::Csv => {
                    return Err(unsupported(name, "needs CSV"));
                }
                "force_null" | "force_not_null" | "freeze" => return Err(unsupported(name, "is only for COPY FROM")),
                "format" | "encoding" | "delimiter" | "null" | "header" | "quote" | "escape" | "force_quote" => {}
                _ => return Err(malformed(name, "is not recognized")),
            }
        }
        Ok(())
    }

    fn text(&self, name: &str) -> Result<Option<&str>> {
        match self.0.get(name) {
            None => Ok(None),
            Some(Argument::Text(text)) => Ok(Some(text)),
            Some(Argument::None | Argument::Columns(_)) => Err(malformed(name, "needs a value")),
        }
    }

    fn character(&self, name: &str) -> Result<Option<u8>> {
        match self.text(name)?.map(str::as_bytes) {
            None => Ok(None),
            Some([byte]) => Ok(Some(*byte)),
            Some(_) => Err(unsupported(name, "must be a single one-byte character")),
        }
    }

    fn flag(&self, name: &str) -> Result<bool> {
        if let Some(Argument::None) = self.0.get(name) {
            return Ok(true);
        }
        parse_bool(self.text(name)?.unwrap_or("false")).ok_or_else(|| malformed(name, "needs a Boolean value"))
    }

    fn columns(&self, name: &str) -> Result<Option<Vec<String>>> {
        match self.0.get(name) {
            None => Ok(Some(Vec::new())),
            Some(Argument::Columns(names)) => Ok(names.clone()),
            Some(Argument::None | Argument::Text(_)) => Err(invalid(name, "needs a list of columns, or *")),
        }
    }
}

/// Rejects the characters with which the output could not be read back.
fn check_characters(options: &CopyOptions) -> Result<()> {
    let is_csv = options.format == Format::Csv;
    let is_reserved = match options.delimiter {
        b'\n' | b'\r' => true,
        other if is_csv => other == options.quote,
        other => matches!(other, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9'),
    };
    if is_reserved {
        return Err(invalid("delimiter", "has another meaning in this format"));
    }

    if options.null.contains(['\n', '\r']) {
        return Err(invalid("null", "cannot contain a line break"));
    }
    if options.null.bytes().any(|byte| byte == options.delimiter || (is_csv && byte == options.quote)) {
        return Err(unsupported("null", "cannot contain the delimiter or the quote"));
    }
    Ok(())
}

fn malformed(option: &str, problem: &str) -> Error {
    SqlState::SYNTAX_ERROR.error(format_args!("COPY option \"{option}\" {problem}"))
}

fn invalid(option: &str, problem: &str) -> Error {
    Error { state: SqlState::INVALID_PARAMETER_VALUE, ..malformed(option, problem) }
}

fn unsupported(option: &str, problem: &str) -> Error {
    Error { state: SqlState::FEATURE_NOT_SUPPORTED, ..malformed(option, problem) }
}
