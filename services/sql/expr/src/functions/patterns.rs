//! `LIKE` and Java's regular expressions. Matching is linear, except for look-around and backreferences, whose steps are
//! limited.
//!
//! A constant pattern is compiled once, and any other for each row.

use highwater_regex::{Match, Regex, Replacement};
use highwater_sql_syntax::{Error, Result, fail};

use super::{Body, Function, function, optional, string, strings};
use crate::compile::{Args, check_size};
use crate::value::integer;
use crate::{Expr, Value};

const PATTERN_BYTES_MAX: usize = 4096;
/// The size of a compiled expression.
const PROGRAM_BYTES_MAX: usize = 1 << 20;
const LIKE: &str = "STRING, STRING, STRING? -> BOOLEAN";

/// The arguments of a function that takes a regular expression.
#[derive(Clone, Copy)]
pub(crate) enum Operands {
    /// The pattern, the text and maybe a group.
    Extract,
    /// The text, the pattern and a replacement.
    Replace,
    /// The text and the pattern.
    Split,
}

pub(super) const TABLE: &[Function] = &[
    function(
        "LIKE",
        LIKE,
        "`a LIKE b ESCAPE c`: `%` matches any text, and `_` any character.",
        Body::Like(|a| like(a, "s"), is_match),
    ),
    function("ILIKE", LIKE, "The same in any case.", Body::Like(|a| like(a, "si"), is_match)),
    function(
        "REGEXP_EXTRACT",
        "STRING, STRING, INT? -> STRING",
        "The first match of the first argument in the second, or a group of it.",
        Body::Regex(Operands::Extract, extract),
    ),
    function(
        "REGEXP_EXTRACT_ALL",
        "STRING, STRING, INT? -> ARRAY<STRING>",
        "The same for all matches.",
        Body::Regex(Operands::Extract, extract_all),
    ),
    function(
        "REGEXP_REPLACE",
        "STRING, STRING, STRING -> STRING",
        "Replaces the matches of the second argument in the first. `$1` in the third is a group.",
        Body::Regex(Operands::Replace, replace),
    ),
    function(
        "REGEXP_SPLIT_TO_ARRAY",
        "STRING, STRING -> ARRAY<STRING>",
        "The parts of the first argument between matches of the second.",
        Body::Regex(Operands::Split, split),
    ),
];

impl Operands {
    /// Compiles a constant pattern, and checks the constants that refer to its groups.
    pub(crate) fn check(self, args: &[Expr]) -> Result<Option<Regex>> {
        let Some(pattern) = self.constant_text(args) else { return Ok(None) };
        let regex = compile(&pattern)?;
        match (self, args.get(2).and_then(Expr::value)) {
            (Self::Extract, Some(group)) => check_group(&regex, integer(&group).unwrap_or(0))?,
            (Self::Replace, Some(Value::String(text))) => drop(Replacement::new(&text, &regex).map_err(Error::new)?),
            _ => {}
        }
        Ok(Some(regex))
    }

    /// Compiles the constant pattern of a plan. Only a plan of an earlier release can have one that is refused, and it
    /// keeps the meaning that it had there.
    pub(crate) fn constant(self, args: &[Expr]) -> Result<Option<Regex>> {
        self.check(args).or_else(|refusal| {
            let pattern = self.constant_text(args).unwrap_or_default();
            Regex::in_library_syntax(&pattern, PROGRAM_BYTES_MAX).map(Some).map_err(|_| refusal)
        })
    }

    pub(crate) fn of_row(self, args: &Args<'_>) -> Result<Regex> {
        compile(args.text(self.pattern_index()))
    }

    fn constant_text(self, args: &[Expr]) -> Option<String> {
        if let Value::String(text) = args.get(self.pattern_index())?.value()? { Some(text) } else { None }
    }

    fn pattern_index(self) -> usize {
        match self {
            Self::Extract => 0,
            Self::Replace | Self::Split => 1,
        }
    }
}

fn compile(pattern: &str) -> Result<Regex> {
    check_length(pattern)?;
    Regex::with_limit(pattern, PROGRAM_BYTES_MAX).map_err(Error::new)
}

fn check_length(pattern: &str) -> Result<()> {
    if pattern.len() > PATTERN_BYTES_MAX {
        fail!("a pattern has at most {PATTERN_BYTES_MAX} bytes");
    }
    Ok(())
}

/// A group that the pattern does not have is NULL.
fn check_group(regex: &Regex, group: i64) -> Result<()> {
    match usize::try_from(group).map(|group| regex.check_group(group)) {
        Ok(Err(error @ highwater_regex::Error::UnreadableGroup(..))) => Err(Error::new(error)),
        _ => Ok(()),
    }
}

fn like(args: &Args<'_>, flags: &str) -> Result<Regex> {
    check_length(args.text(1))?;
    let mut rest = args.text(1).chars();
    let escape = args.text(2).chars().next();
    let literal = |character: char| format!(r"\x{{{:X}}}", u32::from(character));
    let mut pattern = format!(r"(?{flags})\A");
    while let Some(next) = rest.next() {
        match next {
            _ if Some(next) == escape => pattern += &literal(rest.next().unwrap_or(next)),
            '%' => pattern += ".*",
            '_' => pattern += ".",
            _ => pattern += &literal(next),
        }
    }
    Regex::in_library_syntax(&(pattern + r"\z"), PROGRAM_BYTES_MAX).map_err(Error::new)
}

fn is_match(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    regex.is_found_in(args.text(0)).map(Value::Boolean).map_err(Error::new)
}

fn extract(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    check_group(regex, args.long(2))?;
    regex.find_all(args.text(1)).next().map_or(Ok(Value::Null), |found| group(args, &found.map_err(Error::new)?))
}

fn extract_all(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    check_group(regex, args.long(2))?;
    let groups = regex.find_all(args.text(1)).map(|found| group(args, &found.map_err(Error::new)?));
    groups.collect::<Result<_>>().map(Value::Array)
}

fn group(args: &Args<'_>, found: &Match<'_>) -> Result<Value> {
    optional(usize::try_from(args.long(2)).ok().and_then(|group| found.group(group)))
}

fn replace(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    let text = args.text(0);
    let mut matches = regex.find_all(text).peekable();
    if matches.peek().is_none() {
        return string(text);
    }

    let replacement = Replacement::new(args.text(2), regex).map_err(Error::new)?;
    let mut replaced = String::new();
    let mut copied = 0;
    for found in matches {
        let found = found.map_err(Error::new)?;
        replaced += &text[copied..found.range().start];
        copied = found.range().end;
        for part in replacement.parts(&found) {
            check_size(replaced.len() + part.len())?;
            replaced += part;
        }
    }
    string(replaced + &text[copied..])
}

fn split(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    if args.text(1).is_empty() {
        return strings(args.text(0).chars());
    }
    strings(regex.split(args.text(0)).map_err(Error::new)?)
}

#[cfg(test)]
mod tests {
    use highwater_sql_syntax::Type;

    use super::*;
    use crate::Op;

    #[test]
    fn a_stored_plan_keeps_a_pattern_that_a_new_statement_may_not_have() {
        let args = [Expr { op: Op::Literal(Some(r"(?P<name>\w+)".into())), ty: Type::String, args: Vec::new() }];
        assert!(Operands::Extract.check(&args).is_err());

        let regex = Operands::Extract.constant(&args).expect("the plan opens").expect("the pattern is constant");
        assert_eq!(regex.matches("Zoë"), Ok(true));
    }
}
