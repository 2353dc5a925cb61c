//! Functions with regular expressions, and the patterns of `LIKE` and `SIMILAR TO`.

use std::rc::Rc;
use std::sync::Arc;

use datafusion::arrow::array::ListArray;
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, Field};
use fancy_regex::{Captures, Match};

use super::pattern::Pattern;
use super::row::Row;
use super::value::{Texts, Value};
use super::{Definition, strict};
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("~(text, text) bool", |row| Ok(is_match(row, "")?.into())),
    strict("~*(text, text) bool", |row| Ok(is_match(row, "i")?.into())),
    strict("!~(text, text) bool", |row| Ok((!is_match(row, "")?).into())),
    strict("!~*(text, text) bool", |row| Ok((!is_match(row, "i")?).into())),
    strict("regexp_like(text, text, text?) bool", |row| Ok(pattern(row, 2)?.is_match(row.text(0))?.into())),
    strict("regexp_count(text, text, int4?, text?) int4", count),
    strict("regexp_match(text, text, text?) text[]", first_match),
    strict("regexp_matches(text, text, text?) setof text[]", all_matches),
    strict("regexp_replace(text, text, text, text?) text", replace),
    strict("regexp_split_to_array(text, text, text?) text[]", split),
    strict("regexp_split_to_table(text, text, text?) setof text", split),
    strict("regexp_substr(text, text, int4?, int4?, text?) text", nth_match),
    strict("substring(text, text) text", substring),
    strict("substring(text, text, text) text", similar_substring),
    strict("like_escape(text, text) text", like_escape),
    strict("_similar_to_regex(text, text?) text", similar_to_regex),
];

fn is_match(row: &Row<'_>, flags: &str) -> Result<bool> {
    row.patterns.compile(row.text(1), flags)?.is_match(row.text(0))
}

/// The pattern of a function that does not have the flag `g`.
fn pattern(row: &Row<'_>, flags_position: usize) -> Result<Rc<Pattern>> {
    match global_pattern(row, flags_position)? {
        (pattern, 1) => Ok(pattern),
        _ => Err(SqlState::INVALID_PARAMETER_VALUE.error("only regexp_matches and regexp_replace have the flag \"g\"")),
    }
}

/// The pattern, and the number of matches that its flags ask for.
fn global_pattern(row: &Row<'_>, flags_position: usize) -> Result<(Rc<Pattern>, usize)> {
    let flags = row.optional_text(flags_position).unwrap_or_default();
    Ok((row.patterns.compile(row.text(1), flags)?, if flags.contains('g') { usize::MAX } else { 1 }))
}

/// An optional argument that counts from 1, as an index.
fn index(row: &Row<'_>, position: usize) -> Result<usize> {
    let number = row.optional_integer(position).unwrap_or(1);
    let invalid = |_| SqlState::INVALID_PARAMETER_VALUE.error(format_args!("{number} is not a position from 1 on"));
    usize::try_from(number - 1).map_err(invalid)
}

/// The offset of the character that the third argument names; `None` beyond the end.
fn start(row: &Row<'_>) -> Result<Option<usize>> {
    let text = row.text(0);
    Ok(text.char_indices().map(|(offset, _)| offset).chain([text.len()]).nth(index(row, 2)?))
}

fn whole<'t>(captures: &Captures<'t, str>) -> Match<'t> {
    captures.get(0).expect("group 0 is the match")
}

/// The groups, or the whole match if the pattern has none.
fn groups<'t>(pattern: &Pattern, text: &'t str, captures: &Captures<'t, str>) -> Result<Vec<Option<&'t str>>> {
    let mut groups = pattern.groups(text, captures)?;
    if groups.len() > 1 {
        groups.remove(0);
    }
    Ok(groups)
}

/// The first group of the first match.
fn first_group<'a>(pattern: &Pattern, text: &'a str) -> Result<Value<'a>> {
    let Some(captures) = pattern.find(text, 0)? else { return Ok(Value::Null) };
    Ok(groups(pattern, text, &captures)?[0].into())
}

fn count<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let pattern = pattern(row, 3)?;
    let matches = start(row)?.into_iter().flat_map(|start| pattern.matches(row.text(0), start));
    Ok(matches.map(|found| found.map(|_| 1)).sum::<Result<usize>>()?.into())
}

fn nth_match<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let wanted = index(row, 3)?;
    let Some(start) = start(row)? else { return Ok(Value::Null) };
    for (number, captures) in pattern(row, 4)?.matches(row.text(0), start).enumerate() {
        let captures = captures?;
        if number == wanted {
            return Ok(Some(whole(&captures).as_str()).into());
        }
    }
    Ok(Value::Null)
}

fn substring<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let pattern = pattern(row, 2)?;
    first_group(&pattern, row.text(0))
}

fn first_match<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let pattern = pattern(row, 2)?;
    let Some(captures) = pattern.find(row.text(0), 0)? else { return Ok(Value::Null) };
    let mut texts = Texts::new();
    for group in groups(&pattern, row.text(0), &captures)? {
        texts.push(group)?;
    }
    Ok(texts.into())
}

fn all_matches<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let (pattern, limit) = global_pattern(row, 2)?;
    let mut texts = Texts::new();
    let mut lengths = Vec::new();
    for captures in pattern.matches(row.text(0), 0).take(limit) {
        let groups = groups(&pattern, row.text(0), &captures?)?;
        row.reserve(size_of_val(lengths.as_slice()))?;
        lengths.push(groups.len());
        for group in groups {
            texts.push(group)?;
        }
    }

    let element = Arc::new(Field::new_list_field(DataType::Utf8, true));
    let matches = ListArray::try_new(element, OffsetBuffer::from_lengths(lengths), texts.finish(), None)?;
    Ok(Value::Elements(Arc::new(matches)))
}

fn replace<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let (pattern, limit) = global_pattern(row, 3)?;
    let text = row.text(0);
    let uses_groups = row.text(2).as_bytes().windows(2).any(|pair| matches!(pair, [b'\\', b'1'..=b'9']));

    let mut result = String::new();
    let mut copied = 0;
    for (count, captures) in pattern.matches(text, 0).take(limit).enumerate() {
        let captures = captures?;
        // References to empty groups take time without adding to the result.
        row.reserve(count * row.text(2).len())?;
        row.append(&mut result, &text[copied..whole(&captures).start()])?;
        let groups = if uses_groups { pattern.groups(text, &captures)? } else { vec![Some(whole(&captures).as_str())] };
        append_replacement(row, &mut result, &groups)?;
        copied = whole(&captures).end();
    }
    row.append(&mut result, &text[copied..])?;
    Ok(result.into())
}

fn append_replacement(row: &Row<'_>, result: &mut String, groups: &[Option<&str>]) -> Result<()> {
    let group = |number: usize| groups.get(number).copied().flatten();
    let mut rest = row.text(2);
    while let Some((literal, escaped)) = rest.split_once('\\') {
        let (inserted, length) = match escaped.bytes().next() {
            Some(digit @ b'1'..=b'9') => (group(usize::from(digit - b'0')), 1),
            Some(b'&') => (group(0), 1),
            next => (Some("\\"), usize::from(next == Some(b'\\'))),
        };
        row.append(result, literal)?;
        row.append(result, inserted.unwrap_or_default())?;
        rest = &escaped[length..];
    }
    row.append(result, rest)
}

fn split<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let mut parts = Texts::new();
    let mut start = 0;
    for captures in pattern(row, 2)?.matches(text, 0) {
        // An empty match does not split at either end or directly after another match.
        let delimiter = whole(&captures?);
        if delimiter.start() < text.len() && delimiter.end() > start {
            parts.push(Some(&text[start..delimiter.start()]))?;
            start = delimiter.end();
        }
    }
    parts.push(Some(&text[start..]))?;
    Ok(parts.into())
}

fn escape_character(text: &str) -> Result<Option<char>> {
    if text.chars().nth(1).is_some() {
        return Err(SqlState::INVALID_ESCAPE_SEQUENCE.error("ESCAPE takes at most one character"));
    }
    Ok(text.chars().next())
}

/// Converts a pattern of `LIKE` to one whose escape character is the backslash.
fn like_escape<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let escape = escape_character(row.text(1))?;
    let unfinished = || SqlState::INVALID_ESCAPE_SEQUENCE.error("the pattern of LIKE ends with its escape character");
    row.reserve(2 * row.text(0).len())?;

    let mut result = String::new();
    let mut rest = row.text(0).chars();
    while let Some(next) = rest.next() {
        let is_escaped = Some(next) == escape;
        let character = if is_escaped { rest.next().ok_or_else(unfinished)? } else { next };
        if character == '\\' || (is_escaped && matches!(character, '%' | '_')) {
            result.push('\\');
        }
        result.push(character);
    }
    Ok(result.into())
}

fn similar_to_regex<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let parts = similar_parts(row, 0)?;
    Ok(format!("^(?:{})$", parts.join(")(?:")).into())
}

/// The part between the markers of a `SIMILAR TO` pattern, after the shortest text that the part before them allows.
fn similar_substring<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let parts = similar_parts(row, 1)?;
    let source = match parts.as_slice() {
        [before, wanted, after] if before.is_empty() => format!("^({wanted})(?:{after})$"),
        [before, wanted, after] if before == ".*" => format!("({wanted})(?:{after})$"),
        _ => {
            let message = "substring supports an SQL pattern with two markers and at most % before them";
            return Err(SqlState::FEATURE_NOT_SUPPORTED.error(message));
        }
    };
    let pattern = row.patterns.compile(&source, "")?;
    first_group(&pattern, text)
}

/// Translates a `SIMILAR TO` pattern into regular expressions, one for each part between escaped double quotes.
fn similar_parts(row: &Row<'_>, position: usize) -> Result<Vec<String>> {
    let escape = escape_character(row.optional_text(position + 1).unwrap_or("\\"))?;
    row.reserve(size_of::<String>() * row.text(position).len())?;

    let mut parts = Vec::new();
    let mut part = String::new();
    let mut brackets = 0_usize;
    let mut rest = row.text(position).chars();
    while let Some(next) = rest.next() {
        match next {
            _ if Some(next) == escape => match rest.next() {
                Some('"') if brackets == 0 => parts.push(std::mem::take(&mut part)),
                Some(escaped) => part.extend(['\\', escaped]),
                None => {}
            },
            '\\' => part.push_str(r"\\"),
            '[' if brackets == 0 || rest.as_str().starts_with(':') => {
                brackets += 1;
                part.push(next);
            }
            _ if brackets > 0 => {
                brackets -= usize::from(next == ']');
                part.push(next);
            }
            '%' => part.push_str(".*"),
            '_' => part.push('.'),
            '(' => part.push_str("(?:"),
            '.' | '^' | '$' => part.extend(['\\', next]),
            _ => part.push(next),
        }
    }
    parts.push(part);
    Ok(parts)
}
