//! Parses a JSONPath by recursive descent.

use highwater_connect_api::{Error, Pattern, Result};
use highwater_formats::json::Json;

use super::{Condition, Operand, Operator, Path, Step};

const PATH_BYTES_MAX: usize = 16 << 10;
const NESTING_MAX: usize = 32;
const LENGTH_CALL: &str = ".length()";

impl Path {
    pub fn parse(text: &str) -> Result<Self> {
        if text.len() > PATH_BYTES_MAX {
            return Err(Error::config(format_args!("it is longer than {PATH_BYTES_MAX} bytes")));
        }

        let mut parser = Parser { text, rest: text, depth: 0 };
        if !text.starts_with('[') {
            parser.require("$")?;
        }
        let path = parser.path(false)?;
        if parser.rest.is_empty() { Ok(path) } else { Err(parser.expected("the end")) }
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    depth: usize,
}

impl<'a> Parser<'a> {
    /// Reads what follows `$` or `@`.
    fn path(&mut self, is_relative: bool) -> Result<Path> {
        let mut steps = Vec::new();
        while self.rest.starts_with(['.', '[']) && !self.rest.starts_with(LENGTH_CALL) {
            if self.take(".") && self.take(".") {
                steps.push(Step::Descendants);
            }
            steps.push(if self.take("[") { self.bracket()? } else { self.name()? });
        }
        Ok(Path { is_relative, steps })
    }

    fn name(&mut self) -> Result<Step> {
        match self.take_while(|character| !character.is_whitespace() && !".[]()<>=!&|,'\"".contains(character)) {
            "" => Err(self.expected("a name")),
            "*" => Ok(Step::Children),
            name => Ok(Step::Member(name.to_owned())),
        }
    }

    fn bracket(&mut self) -> Result<Step> {
        let step = if self.take("*") {
            Step::Children
        } else if self.take("?") {
            Step::Filter(self.disjunction()?)
        } else if self.rest.starts_with(['\'', '"']) {
            Step::Member(self.string()?)
        } else {
            let digits = self.take_while(|character| character == '-' || character.is_ascii_digit());
            Step::Index(digits.parse().map_err(|_| self.expected("an index, a quoted name, * or a filter"))?)
        };
        self.require("]")?;
        Ok(step)
    }

    fn disjunction(&mut self) -> Result<Condition> {
        if self.depth == NESTING_MAX {
            return Err(self.expected("less nesting"));
        }
        self.depth += 1;
        let alternatives = self.separated("||", |parser| parser.separated("&&", Self::term).map(Condition::All))?;
        self.depth -= 1;
        Ok(Condition::Any(alternatives))
    }

    fn term(&mut self) -> Result<Condition> {
        let is_negated = self.take("!");
        let condition = if self.take("(") {
            let inner = self.disjunction()?;
            self.require(")")?;
            inner
        } else {
            self.comparison()?
        };
        Ok(if is_negated { Condition::Not(condition.into()) } else { condition })
    }

    fn comparison(&mut self) -> Result<Condition> {
        let left = self.operand()?;
        if self.take("=~") {
            self.check_definite(&left)?;
            return Ok(Condition::Matches(left, self.pattern()?.into()));
        }
        let Some((_, operator)) = Operator::TOKENS.into_iter().find(|(token, _)| self.take(token)) else {
            let Operand::Value(path) = left else { return Err(self.expected("an operator")) };
            return Ok(Condition::Exists(path));
        };

        let right = self.operand()?;
        self.check_definite(&left)?;
        self.check_definite(&right)?;
        match (left, right) {
            (Operand::Value(path), Operand::Literal(Json::Null))
            | (Operand::Literal(Json::Null), Operand::Value(path)) => self.null_test(path, operator),
            (left, right) => Ok(Condition::Compares(left, operator, right)),
        }
    }

    fn null_test(&self, path: Path, operator: Operator) -> Result<Condition> {
        if operator == Operator::Equal {
            Ok(Condition::Not(Condition::Exists(path).into()))
        } else if operator == Operator::NotEqual {
            Ok(Condition::Exists(path))
        } else {
            Err(self.expected("== or != with null"))
        }
    }

    fn check_definite(&self, operand: &Operand) -> Result<()> {
        let (Operand::Value(path) | Operand::Length(path)) = operand else { return Ok(()) };
        if path.definite_steps() < path.steps.len() {
            return Err(self.expected("only names and indexes in the paths of the comparison"));
        }
        Ok(())
    }

    fn operand(&mut self) -> Result<Operand> {
        let is_relative = self.take("@");
        if is_relative || self.take("$") {
            let path = self.path(is_relative)?;
            return Ok(if self.take(LENGTH_CALL) { Operand::Length(path) } else { Operand::Value(path) });
        }
        if !self.take("[") {
            return self.scalar().map(Operand::Literal);
        }

        let is_empty = self.rest.trim_start().starts_with(']');
        let items = if is_empty { Vec::new() } else { self.separated(",", Self::scalar)? };
        self.require("]")?;
        Ok(Operand::Literal(Json::Array(items)))
    }

    fn scalar(&mut self) -> Result<Json> {
        self.rest = self.rest.trim_start();
        if self.rest.starts_with(['\'', '"']) {
            return self.string().map(Json::String);
        }
        let token = self.take_while(|character| character.is_ascii_alphanumeric() || "+-.".contains(character));
        Json::parse(token).map_err(|_| self.expected("a path, a quoted string, a number, true, false or null"))
    }

    /// A string has JSON's escapes, and `\'`.
    fn string(&mut self) -> Result<String> {
        let parts = self.delimited()?.split(r"\\");
        let requoted: Vec<_> =
            parts.map(|part| part.replace(r"\'", "'").replace("\\\"", "\"").replace('"', "\\\"")).collect();
        serde_json::from_str(&format!("\"{}\"", requoted.join(r"\\"))).map_err(|_| self.expected("valid escapes"))
    }

    fn pattern(&mut self) -> Result<Pattern> {
        self.rest = self.rest.trim_start();
        if !self.rest.starts_with('/') {
            return Err(self.expected("a regular expression between slashes"));
        }
        let pattern = self.delimited()?;
        match self.take_while(|flag| "imsx".contains(flag)) {
            "" => Pattern::new(pattern),
            flags => Pattern::new(&format!("(?{flags}){pattern}")),
        }
    }

    /// The text between the next character, which is ASCII, and its next occurrence without a backslash.
    fn delimited(&mut self) -> Result<&'a str> {
        let (delimiter, rest) = self.rest.split_at(1);
        self.rest = rest;
        let mut is_escaped = false;
        let content = self.take_while(|character| {
            let is_content = is_escaped || !delimiter.starts_with(character);
            is_escaped = !is_escaped && character == '\\';
            is_content
        });
        self.require(delimiter)?;
        Ok(content)
    }

    fn separated<T>(&mut self, separator: &str, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Skips white space, and then `token` in any case. Returns whether that was there.
    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        let is_next = self.rest.get(..token.len()).is_some_and(|next| next.eq_ignore_ascii_case(token));
        if is_next {
            self.rest = &self.rest[token.len()..];
        }
        is_next
    }

    fn take_while(&mut self, mut belongs: impl FnMut(char) -> bool) -> &'a str {
        let (taken, rest) =
            self.rest.split_at(self.rest.find(|character| !belongs(character)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn require(&mut self, token: &str) -> Result<()> {
        if self.take(token) { Ok(()) } else { Err(self.expected(token)) }
    }

    fn expected(&self, what: &str) -> Error {
        let position = self.text[..self.text.len() - self.rest.len()].chars().count() + 1;
        Error::config(format_args!("expected {what} at character {position}"))
            .with_remedy("Write a JSONPath such as $[?(@.status == 'paid' && @.total > 100)].")
    }
}
