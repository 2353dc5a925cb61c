//! A recursive descent parser. This module has its cursor, and the parts that all statements use.

mod expr;
mod over;
mod query;
mod statement;
#[cfg(test)]
mod tests;

use crate::ast::{Name, Properties, Statement, unit_ms};
use crate::tokens::{Token, tokenize};
use crate::{DECIMAL_DIGITS_MAX, DEPTH_MAX, Error, Result, Span, Type, did_you_mean, fail, script};

/// 1,000 years. Sums of such durations and timestamps cannot overflow.
const DURATION_MS_MAX: i64 = 365_000 * 86_400_000;
/// The words that are a name only in quotes. All other keywords are names wherever that is unambiguous.
const RESERVED: &[&str] = &[
    "AND", "AS", "CASE", "CROSS", "DISTINCT", "ELSE", "EMIT", "FROM", "FULL", "GROUP", "HAVING", "INNER", "JOIN",
    "LEFT", "LIMIT", "ON", "OR", "ORDER", "RIGHT", "SELECT", "THEN", "UNION", "WHEN", "WHERE", "WINDOW", "WITH",
    "WITHIN",
];
/// Syntax of other dialects, and what to use in its place.
const ALTERNATIVES: &[(&str, &str)] = &[
    ("FILTER ( WHERE", "put CASE WHEN into the aggregate's argument"),
    ("FOR SYSTEM_TIME", "join the stream with the table directly"),
    ("QUALIFY ROW_NUMBER", "select ROW_NUMBER() in a subquery, and limit it in the outer WHERE"),
    ("TABLE ( TUMBLE", "use WINDOW TUMBLING (SIZE ...) before GROUP BY"),
    ("TABLE ( HOP", "use WINDOW HOPPING (SIZE ..., ADVANCE BY ...) before GROUP BY"),
    ("TABLE ( SESSION", "use WINDOW SESSION (...) before GROUP BY"),
    ("OVER", "write the window in parentheses after OVER"),
];

struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(Token, Span)>,
    position: usize,
    depth: usize,
    /// The keywords that were tried at this position, for the nearest one in an error.
    tried: Vec<&'static str>,
}

/// Parses one statement, with or without its semicolon.
///
/// # Errors
/// It is malformed, too long or too deep.
pub fn parse(text: &str) -> Result<Statement> {
    script::check_length(text.len())?;
    Parser::whole(text, Parser::statement)
}

/// Parses a type.
///
/// # Errors
/// It is malformed or too deep.
pub fn parse_type(text: &str) -> Result<Type> {
    Parser::whole(text, Parser::ty)
}

impl<'a> Parser<'a> {
    fn whole<T>(text: &'a str, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let mut parser = Self { text, tokens: tokenize(text)?, position: 0, depth: 0, tried: Vec::new() };
        let parsed = parse(&mut parser)?;
        parser.take(";");
        if *parser.peek(0) == Token::End { Ok(parsed) } else { Err(parser.expected("the end of the statement")) }
    }

    fn peek(&self, ahead: usize) -> &Token {
        self.tokens.get(self.position + ahead).map_or(&Token::End, |(token, _)| token)
    }

    /// The span of the next token.
    fn span(&self) -> Span {
        self.tokens[self.position].1
    }

    /// From `start` to the last token that was taken.
    fn since(&self, start: Span) -> Span {
        start.to(self.tokens[self.position.saturating_sub(1)].1)
    }

    fn skip(&mut self, count: usize) {
        self.position = (self.position + count).min(self.tokens.len() - 1);
        self.tried.clear();
    }

    /// Takes these keywords or symbols, which spaces separate, if all of them are next.
    fn take(&mut self, words: &'static str) -> bool {
        let is_next = words.split(' ').enumerate().all(|(ahead, word)| self.peek(ahead).is(word));
        if is_next {
            self.skip(words.split(' ').count());
        } else {
            self.tried.extend(words.split(' ').next().filter(|first| !self.peek(0).is(first)));
        }
        is_next
    }

    /// Takes the first of the choices that is next.
    fn choose<T: Clone>(&mut self, choices: &[(&'static str, T)]) -> Option<T> {
        choices.iter().find(|(words, _)| self.take(words)).map(|(_, chosen)| chosen.clone())
    }

    fn expect(&mut self, words: &'static str) -> Result<()> {
        for word in words.split(' ') {
            if !self.take(word) {
                return Err(self.expected(word));
            }
        }
        Ok(())
    }

    /// What follows the keywords, if they are next.
    fn after<T>(&mut self, words: &'static str, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        self.take(words).then(|| parse(self)).transpose()
    }

    fn expected(&self, what: &str) -> Error {
        let Span { start, end } = self.span();
        let (found, hint) = match self.peek(0) {
            Token::End => ("the end", String::new()),
            _ if crate::error::may_have_secrets(self.text) => ("something else", String::new()),
            Token::Word(word) => (&self.text[start..end], did_you_mean(word, self.tried.iter().copied())),
            Token::Quoted(_) | Token::Number(_) | Token::Text(_) | Token::Symbol(_) => {
                (&self.text[start..end], String::new())
            }
        };
        let hint = self.alternative().map_or(hint, |advice| format!("; {advice}"));
        Error::new(format_args!("expected {what}, and found {found:.40}{hint}")).at(self.span())
    }

    /// The advice for one of [`ALTERNATIVES`], whose first word has just been taken as a name.
    fn alternative(&self) -> Option<&'static str> {
        let tokens = &self.tokens[self.position.checked_sub(1)?..];
        let is_here = |words: &str| words.split(' ').zip(tokens).all(|(word, (token, _))| token.is(word));
        ALTERNATIVES.iter().find(|(words, _)| is_here(words)).map(|(_, advice)| *advice)
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.depth += 1;
        check_depth(self.depth, self.span())?;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn list<T>(&mut self, mut parse: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![parse(self)?];
        while self.take(",") {
            items.push(parse(self)?);
        }
        Ok(items)
    }

    /// A list that may be empty, and the symbol after it.
    fn list_until<T>(&mut self, end: &'static str, parse: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let items = if self.peek(0).is(end) { Vec::new() } else { self.list(parse)? };
        self.expect(end).map(|()| items)
    }

    fn is_name(&self, ahead: usize) -> bool {
        matches!(self.peek(ahead), Token::Quoted(_))
            || matches!(self.peek(ahead), Token::Word(it) if !RESERVED.contains(&&**it))
    }

    fn name(&mut self) -> Result<Name> {
        if self.is_name(0) { self.word() } else { Err(self.expected("a name")) }
    }

    /// Parses a name in a position where reserved words are allowed too.
    fn word(&mut self) -> Result<Name> {
        let (Token::Word(text) | Token::Quoted(text)) = self.peek(0) else { return Err(self.expected("a name")) };
        let name = Name { text: text.clone(), span: self.span() };
        self.skip(1);
        Ok(name)
    }

    fn string(&mut self) -> Result<String> {
        let Token::Text(text) = self.peek(0).clone() else { return Err(self.expected("a string in single quotes")) };
        self.skip(1);
        Ok(text)
    }

    fn count(&mut self) -> Result<u64> {
        let count = if let Token::Number(digits) = self.peek(0) { digits.parse().ok() } else { None };
        let count = count.ok_or_else(|| self.expected("a whole number"))?;
        self.skip(1);
        Ok(count)
    }

    fn duration(&mut self) -> Result<i64> {
        let start = self.span();
        let count = self.count()?;
        let unit = self.word()?;
        let Some(unit_ms) = unit_ms(&unit.text) else {
            fail!(unit.span => "expected MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS")
        };

        let ms = i64::try_from(count).ok().and_then(|count| count.checked_mul(unit_ms));
        let ms = ms.filter(|ms| *ms <= DURATION_MS_MAX);
        ms.ok_or_else(|| Error::new("a duration has at most 1,000 years").at(self.since(start)))
    }

    /// An optional `WITH (key = literal, ...)`.
    fn properties(&mut self) -> Result<Properties> {
        let property = |parser: &mut Self| {
            let span = parser.span();
            let key = if let Token::Text(_) = parser.peek(0) {
                Name { text: parser.string()?, span }
            } else {
                parser.word()?
            };
            parser.expect("=")?;
            Ok((key, parser.literal()?))
        };
        Ok(self.after("WITH (", |parser| parser.list_until(")", property))?.unwrap_or_default())
    }

    fn literal(&mut self) -> Result<String> {
        let sign = if self.take("-") { "-" } else { "" };
        let text = match self.peek(0) {
            Token::Text(text) | Token::Number(text) => format!("{sign}{text}"),
            Token::Word(word) if word == "TRUE" || word == "FALSE" => word.to_lowercase(),
            _ => return Err(self.expected("a string in single quotes, a number, TRUE or FALSE")),
        };
        self.skip(1);
        Ok(text)
    }

    fn ty(&mut self) -> Result<Type> {
        let name = self.word()?;
        if self.take("<") {
            let mut parts = self.nested(|parser| match name.text.as_str() {
                "STRUCT" => parser.list_until(">", |parser| Ok((parser.word()?.text, parser.ty()?))),
                _ => parser.list_until(">", |parser| Ok((String::new(), parser.ty()?))),
            })?;
            return match (name.text.as_str(), parts.len()) {
                ("STRUCT", _) => Ok(Type::Struct(parts)),
                ("ARRAY", 1) => Ok(Type::Array(parts.remove(0).1.into())),
                ("MAP", 2) => Ok(Type::Map(parts.remove(0).1.into(), parts.remove(0).1.into())),
                _ => fail!(self.since(name.span) => "expected ARRAY<type>, MAP<type, type> or STRUCT<name type, ...>"),
            };
        }
        let sizes = self.after("(", |parser| parser.list_until(")", Self::count))?.unwrap_or_default();
        Ok(match name.text.as_str() {
            "NULL" => Type::Null,
            "BOOLEAN" | "BOOL" => Type::Boolean,
            "INT" | "INTEGER" | "SMALLINT" | "INT2" | "INT4" => Type::Int,
            "BIGINT" | "INT8" => Type::BigInt,
            "DOUBLE" | "FLOAT8" => {
                self.take("PRECISION");
                Type::Double
            }
            "STRING" | "VARCHAR" | "TEXT" => Type::String,
            "BYTES" | "BYTEA" => Type::Bytes,
            "DATE" => Type::Date,
            "TIME" => Type::Time,
            "TIMESTAMP" => Type::Timestamp,
            "DECIMAL" | "NUMERIC" => {
                match [sizes.first(), sizes.get(1)].map(|size| size.map_or(0, |size| *size.min(&99) as u8)) {
                    [precision @ 1..=DECIMAL_DIGITS_MAX, scale] if scale <= precision => {
                        Type::Decimal(precision, scale)
                    }
                    _ => {
                        fail!(self.since(name.span) => "expected DECIMAL(precision, scale) with 1 to {DECIMAL_DIGITS_MAX} digits")
                    }
                }
            }
            _ => Type::Named(name.text),
        })
    }
}

fn check_depth(depth: usize, span: Span) -> Result<()> {
    if depth > DEPTH_MAX {
        fail!(span => "the statement has more than {DEPTH_MAX} levels");
    }
    Ok(())
}
