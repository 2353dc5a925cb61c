//! The type and the value that Java infers from a header's text.
//!
//! The text is a sequence of tokens: one of the delimiters `:,{}[]"`, or the text between two of them. A backslash
//! hides the delimiter after it. Text that is not understood as a whole has no such value.

use highwater_connect_api::model::{Kind, Type, Value};
use highwater_formats::DEPTH_MAX;

use super::scalar::{self, Inferred};
use crate::json::distinct;

/// The text is not a literal.
struct NotALiteral;

/// `None` is null.
type Parsed = Result<Option<Inferred>, NotALiteral>;

/// `None` for text that is no literal, and for `null`.
pub(super) fn parse(text: &str) -> Option<Inferred> {
    Tokens { rest: text }.value(0).ok().flatten()
}

#[derive(Clone, Copy)]
struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    /// As in Java, what follows the outermost number, array or map is ignored.
    fn value(&mut self, depth: usize) -> Parsed {
        if depth > 0 && self.eat("\"") {
            return Ok(Some(self.quoted()));
        }

        for (word, value) in [("null", None), ("true", Some(true)), ("false", Some(false))] {
            let mut after = *self;
            if after.eat(word) && (depth > 0 || after.rest.is_empty()) {
                *self = after;
                return Ok(value.map(|value| (Kind::Boolean, Value::Boolean(value))));
            }
        }

        if depth < DEPTH_MAX && self.eat("[") {
            return self.array(depth + 1).map(Some);
        }
        if depth < DEPTH_MAX && self.eat("{") {
            return self.map(depth + 1).map(Some);
        }
        self.scalar().map(Some).ok_or(NotALiteral)
    }

    fn scalar(&mut self) -> Option<Inferred> {
        let token = self.next_trimmed()?;
        if !token.starts_with(|first: char| first.is_ascii_digit()) {
            return scalar::number(token);
        }
        self.time(token).or_else(|| scalar::instant(token)).or_else(|| scalar::number(token))
    }

    /// Reads the rest of a time or a timestamp whose first token is `start`. Consumes nothing if there is none.
    fn time(&mut self, start: &str) -> Option<Inferred> {
        // A time has two colons, so four more tokens.
        let mut after = *self;
        for _ in 0..4 {
            after.next()?;
        }

        let end = &self.rest[..self.rest.len() - after.rest.len()];
        let instant = scalar::instant(&[start, end].concat())?;
        *self = after;
        Some(instant)
    }

    /// Java keeps the backslashes, and drops text between delimiters that is only white space.
    fn quoted(&mut self) -> Inferred {
        let mut text = String::new();
        while let Some(token) = self.next_not_blank().filter(|token| *token != "\"") {
            text.push_str(token);
        }
        scalar::instant(&text).unwrap_or((Kind::String, Value::String(text)))
    }

    fn array(&mut self, depth: usize) -> Result<Inferred, NotALiteral> {
        let mut items = Vec::new();
        while !self.eat("]") {
            items.push(self.value(depth)?);
            let mut after = *self;
            if !after.eat("]") && !self.eat(",") {
                return Err(NotALiteral);
            }
        }

        let (ty, items) = align(items)?;
        Ok((Kind::Array(ty.into()), Value::Array(items)))
    }

    fn map(&mut self, depth: usize) -> Result<Inferred, NotALiteral> {
        let mut keys = Vec::new();
        let mut values = Vec::new();
        while !self.eat("}") {
            let key = self.value(depth)?;
            if key.is_none() || !self.eat(":") {
                return Err(NotALiteral);
            }
            keys.push(key);
            values.push(self.value(depth)?);
            self.eat(",");
        }

        let (key, keys) = align(keys)?;
        let (item, values) = if key.kind == Kind::Any { untyped(values) } else { align(values)? };
        Ok((Kind::Map(key.into(), item.into()), Value::Map(distinct(keys.into_iter().zip(values).collect()))))
    }

    /// Consumes the next token if it is `expected`.
    fn eat(&mut self, expected: &str) -> bool {
        let mut after = *self;
        let is_next = after.next_trimmed() == Some(expected);
        if is_next {
            *self = after;
        }
        is_next
    }

    fn next_trimmed(&mut self) -> Option<&'a str> {
        self.next_not_blank().map(trim)
    }

    fn next_not_blank(&mut self) -> Option<&'a str> {
        std::iter::from_fn(|| self.next()).find(|token| !trim(token).is_empty())
    }

    fn next(&mut self) -> Option<&'a str> {
        let (token, rest) = self.rest.split_at(token_length(self.rest));
        self.rest = rest;
        (!token.is_empty()).then_some(token)
    }
}

/// The bytes of the first token: a delimiter, or the text before the first delimiter that no backslash hides.
fn token_length(text: &str) -> usize {
    let mut is_escaped = false;
    for (position, byte) in text.bytes().enumerate() {
        if !is_escaped && b":,{}[]\"".contains(&byte) {
            return position.max(1);
        }
        is_escaped = !is_escaped && byte == b'\\';
    }
    text.len()
}

/// Trims as Java's `String.trim` does.
fn trim(text: &str) -> &str {
    text.trim_matches(|character| character <= ' ')
}

/// The common type of some values, and the values as that type.
fn align(items: Vec<Option<Inferred>>) -> Result<(Type, Vec<Value>), NotALiteral> {
    let mut kinds = items.iter().flatten().map(|(kind, _)| kind);
    let Some(common) = kinds.next().and_then(|first| kinds.try_fold(first, scalar::wider)).cloned() else {
        return Ok(untyped(items));
    };

    // Here Java takes the type of the last value, which the others do not fit.
    let misfits = |(kind, _): &Inferred| match (kind, &common) {
        (Kind::Array(_) | Kind::Map(..), _) | (Kind::Date | Kind::Time, Kind::Date | Kind::Time) => *kind != common,
        _ => false,
    };
    if items.iter().all(Option::is_some) && items.iter().flatten().any(misfits) {
        return Ok(untyped(items));
    }

    let values: Option<_> = items.into_iter().map(|item| scalar::widen(item?, &common)).collect();
    Ok((common.into(), values.ok_or(NotALiteral)?))
}

fn untyped(items: Vec<Option<Inferred>>) -> (Type, Vec<Value>) {
    (Kind::Any.into(), items.into_iter().map(|item| item.map_or(Value::Null, |(_, value)| value)).collect())
}
