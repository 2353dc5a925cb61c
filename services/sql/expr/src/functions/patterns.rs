//! `LIKE` and regular expressions. Matching is linear, except for look-around and backreferences, whose steps are
//! limited.
//!
//! `Body::Regex` takes the indexes of the arguments that form the pattern, a function that compiles it, and one that
//! applies it. A pattern of literals is compiled once, and any other for each row.

use fancy_regex::{Captures, Regex, RegexBuilder};
use highwater_sql_syntax::{Error, Result, fail};

use super::{Body, Function, function, optional, string, strings};
use crate::Value;
use crate::compile::{Args, check_size};

const PATTERN_BYTES_MAX: usize = 4096;
const BACKTRACK_MAX: usize = 100_000;
/// The size of a compiled expression.
const PROGRAM_BYTES_MAX: usize = 1 << 20;
const LIKE: &str = "STRING, STRING, STRING? -> BOOLEAN";

pub(super) const TABLE: &[Function] = &[
    function(
        "LIKE",
        LIKE,
        "`a LIKE b ESCAPE c`: `%` matches any text, and `_` any character.",
        Body::Regex(&[1, 2], |a| like(a, "s"), is_match),
    ),
    function("ILIKE", LIKE, "The same in any case.", Body::Regex(&[1, 2], |a| like(a, "si"), is_match)),
    function(
        "REGEXP_EXTRACT",
        "STRING, STRING, INT? -> STRING",
        "The first match of the first argument in the second, or a group of it.",
        Body::Regex(&[0], |a| compile(a.text(0)), |a, regex| optional(groups(a, regex).next().transpose()?.flatten())),
    ),
    function(
        "REGEXP_EXTRACT_ALL",
        "STRING, STRING, INT? -> ARRAY<STRING>",
        "The same for all matches.",
        Body::Regex(
            &[0],
            |a| compile(a.text(0)),
            |a, regex| groups(a, regex).map(|group| optional(group?)).collect::<Result<_>>().map(Value::Array),
        ),
    ),
    function(
        "REGEXP_REPLACE",
        "STRING, STRING, STRING -> STRING",
        "Replaces the matches of the second argument in the first. `$1` in the third is a group.",
        Body::Regex(&[1], |a| compile(a.text(1)), replace),
    ),
    function(
        "REGEXP_SPLIT_TO_ARRAY",
        "STRING, STRING -> ARRAY<STRING>",
        "The parts of the first argument between matches of the second.",
        Body::Regex(&[1], |a| compile(a.text(1)), split),
    ),
];

fn compile(pattern: &str) -> Result<Regex> {
    if pattern.len() > PATTERN_BYTES_MAX {
        fail!("a pattern has at most {PATTERN_BYTES_MAX} bytes");
    }
    let built =
        RegexBuilder::new(pattern).backtrack_limit(BACKTRACK_MAX).delegate_size_limit(PROGRAM_BYTES_MAX).build();
    built.map_err(|error| Error::new(format_args!("invalid regular expression: {error}")))
}

fn like(args: &Args<'_>, flags: &str) -> Result<Regex> {
    let mut rest = args.text(1).chars();
    let escape = args.text(2).chars().next();
    let mut pattern = format!(r"(?{flags})\A");
    while let Some(next) = rest.next() {
        match next {
            _ if Some(next) == escape => pattern += &fancy_regex::escape(&rest.next().unwrap_or(next).to_string()),
            '%' => pattern += ".*",
            '_' => pattern += ".",
            _ => pattern += &fancy_regex::escape(&next.to_string()),
        }
    }
    compile(&(pattern + r"\z"))
}

fn is_match(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    regex.is_match(args.text(0)).map(Value::Boolean).map_err(Error::new)
}

fn groups<'a>(args: &'a Args<'_>, regex: &'a Regex) -> impl Iterator<Item = Result<Option<&'a str>>> {
    let group = usize::try_from(args.long(2)).unwrap_or(usize::MAX);
    regex
        .captures_iter(args.text(1))
        .map(move |captures| Ok(captures.map_err(Error::new)?.get(group).map(|found| found.as_str())))
}

fn replace(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    let text = args.text(0);
    let mut replaced = String::new();
    let mut copied = 0;
    for captures in regex.captures_iter(text) {
        let captures = captures.map_err(Error::new)?;
        let found = captures.get(0).expect("a match has group 0");
        replaced += &text[copied..found.start()];
        copied = found.end();
        expand(args.text(2), &captures, &mut replaced)?;
    }
    string(replaced + &text[copied..])
}

/// As in Java: `$1` and `${name}` are groups, and a backslash escapes.
fn expand(replacement: &str, captures: &Captures<'_, str>, out: &mut String) -> Result<()> {
    let mut rest = replacement.chars();
    while let Some(next) = rest.next() {
        let group = match (next, rest.clone().next()) {
            ('$', Some('{')) => {
                captures.name(&rest.by_ref().skip(1).take_while(|letter| *letter != '}').collect::<String>())
            }
            ('$', _) if let Some(number) = rest.next().and_then(|digit| digit.to_digit(10)) => {
                captures.get(number as usize)
            }
            ('$', _) => fail!("the replacement has a $ without a group"),
            _ => {
                out.extend(if next == '\\' { rest.next() } else { Some(next) });
                None
            }
        };
        out.extend(group.map(|found| found.as_str()));
        check_size(out.len())?;
    }
    Ok(())
}

fn split(args: &Args<'_>, regex: &Regex) -> Result<Value> {
    if args.text(1).is_empty() {
        return strings(args.text(0).chars());
    }
    strings(regex.split(args.text(0)).collect::<Result<Vec<_>, _>>().map_err(Error::new)?)
}
