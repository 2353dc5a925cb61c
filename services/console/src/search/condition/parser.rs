//! The syntax of a filter by fields.
//!
//! ```text
//! filter:    condition [AND condition] ...
//! condition: name [.name | [index] | [*]] ... { = | != | < | <= | > | >= | CONTAINS } literal
//! ```
//!
//! A name or a literal is a word, a JSON string, or text in single quotes.

use highwater_rest::reading::Part;

use super::number::Number;
use super::{Condition, Literal, Operator, Step};

/// Each step reads a part of a record again, so this limit bounds both the time and the recursion.
const STEPS_MAX: usize = 32;

/// An operator precedes those that are a prefix of it.
const OPERATORS: [(&str, Operator); 9] = [
    ("==", Operator::Equal),
    ("=", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<>", Operator::NotEqual),
    ("<=", Operator::AtMost),
    ("<", Operator::Less),
    (">=", Operator::AtLeast),
    (">", Operator::Greater),
    ("contains ", Operator::Contains),
];

#[derive(Debug, thiserror::Error)]
pub(in crate::search) enum SyntaxError {
    #[error("The filter by fields needs {wanted} at character {position}. An example: customer.id = 7 and total > 9.5")]
    Expected { wanted: &'static str, position: usize },
    #[error("The filter by fields may have {STEPS_MAX} names and indexes.")]
    TooLong,
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

/// The conditions in a text, all of which must hold.
pub(in crate::search) fn parse(text: &str) -> Result<Vec<Condition>, SyntaxError> {
    let mut parser = Parser { text, rest: text };
    let mut conditions = Vec::new();
    while !parser.rest.trim_start().is_empty() {
        if !conditions.is_empty() && !parser.take("and ") {
            return Err(parser.expected("\"and\", or quotes around a text with spaces,"));
        }
        conditions.push(parser.condition()?);
    }

    let steps: usize = conditions.iter().map(|condition| condition.path.len().max(1)).sum();
    if steps > STEPS_MAX { Err(SyntaxError::TooLong) } else { Ok(conditions) }
}

impl<'a> Parser<'a> {
    fn condition(&mut self) -> Result<Condition, SyntaxError> {
        let first = self.name()?;
        let (part, mut path) = match first.as_str() {
            "key" => (Part::Key, Vec::new()),
            "value" => (Part::Value, Vec::new()),
            _ => (Part::Value, vec![Step::Name(first)]),
        };
        while let Some(step) = self.step()? {
            path.push(step);
        }

        let Some((_, operator)) = OPERATORS.into_iter().find(|(symbol, _)| self.take(symbol)) else {
            return Err(self.expected("one of =, !=, <, <=, >, >= and contains"));
        };
        Ok(Condition { part, path, operator, literal: self.literal()? })
    }

    fn step(&mut self) -> Result<Option<Step>, SyntaxError> {
        if self.take(".") {
            return Ok(Some(Step::Name(self.name()?)));
        }
        if self.take("[*]") {
            return Ok(Some(Step::Any));
        }
        if !self.take("[") {
            return Ok(None);
        }

        let index = self.word("]").and_then(|word| word.parse().ok()).ok_or_else(|| self.expected("an index or *"))?;
        if self.take("]") { Ok(Some(Step::Index(index))) } else { Err(self.expected("]")) }
    }

    fn name(&mut self) -> Result<String, SyntaxError> {
        let name = self.quoted()?.or_else(|| self.word(".[]()=!<>").map(str::to_owned));
        name.ok_or_else(|| self.expected("the name of a field"))
    }

    fn literal(&mut self) -> Result<Literal, SyntaxError> {
        if let Some(text) = self.quoted()? {
            return Ok(Literal { text, number: None, is_keyword: false });
        }
        let word = self.word("").ok_or_else(|| self.expected("a value"))?;
        let is_keyword = matches!(word, "true" | "false" | "null");
        Ok(Literal { text: word.to_owned(), number: Number::parse(word), is_keyword })
    }

    fn quoted(&mut self) -> Result<Option<String>, SyntaxError> {
        if self.take("'") {
            let (text, rest) =
                self.rest.split_once('\'').ok_or_else(|| self.expected("a text with a closing quote"))?;
            self.rest = rest;
            return Ok(Some(text.to_owned()));
        }
        if !self.rest.starts_with('"') {
            return Ok(None);
        }

        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter();
        let Some(Ok(text)) = strings.next() else { return Err(self.expected("a valid JSON string")) };
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(Some(text))
    }

    /// Takes the text up to white space or one of the `delimiters`.
    fn word(&mut self, delimiters: &str) -> Option<&'a str> {
        let end = self.rest.find(|character: char| character.is_whitespace() || delimiters.contains(character));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        (!word.is_empty()).then_some(word)
    }

    /// Skips white space, and then a token in any case if it is next.
    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        let is_next = self.rest.get(..token.len()).is_some_and(|next| next.eq_ignore_ascii_case(token));
        if is_next {
            self.rest = &self.rest[token.len()..];
        }
        is_next
    }

    fn expected(&self, wanted: &'static str) -> SyntaxError {
        SyntaxError::Expected { wanted, position: self.text.chars().count() - self.rest.chars().count() + 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_its_position() {
        for (text, expected) in
            [("ü", 2), ("a =", 4), ("= 1", 1), ("a = 1 or b = 2", 7), ("a[0 = 1", 5), ("a = \"b", 5)]
        {
            assert!(
                matches!(parse(text), Err(SyntaxError::Expected { position, .. }) if position == expected),
                "{text}"
            );
        }
        assert!(matches!(parse(&format!("a{} = 1", ".a".repeat(STEPS_MAX))), Err(SyntaxError::TooLong)));
    }
}
