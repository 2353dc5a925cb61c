//! `format`, and the quoting of names and constants.

use super::row::Row;
use super::text::cast_to_text;
use super::value::{Texts, Value};
use super::{Definition, nullable, strict};
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    nullable("format(text, any...) text", format),
    strict("parse_ident(text) text[]", parse_ident),
    strict("quote_ident(text) text", |row| Ok(quote_ident(row.text(0)).into())),
    strict("quote_literal(any) text", |row| Ok(quote_nullable(cast_to_text(row, 0)?).into())),
    nullable("quote_nullable(any) text", |row| Ok(quote_nullable(cast_to_text(row, 0)?).into())),
];

/// The key words of PostgreSQL 15 that are reserved in some position.
const KEY_WORDS: &str = "all analyse analyze and any array as asc asymmetric authorization between bigint binary bit \
    boolean both case cast char character check coalesce collate collation column concurrently constraint create cross \
    current_catalog current_date current_role current_schema current_time current_timestamp current_user dec decimal \
    default deferrable desc distinct do else end except exists extract false fetch float for foreign freeze from full \
    grant greatest group grouping having ilike in initially inner inout int integer intersect interval into is isnull \
    join lateral leading least left like limit localtime localtimestamp national natural nchar none normalize not \
    notnull null nullif numeric offset on only or order out outer overlaps overlay placing position precision primary \
    real references returning right row select session_user setof similar smallint some substring symmetric table \
    tablesample then time timestamp to trailing treat trim true union unique user using values varchar variadic \
    verbose when where window with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi \
    xmlroot xmlserialize xmltable";

/// What follows a `%`: `[position$][-][width]kind`.
struct Specifier {
    position: Option<usize>,
    aligns_left: bool,
    width: usize,
    kind: char,
}

impl Specifier {
    /// The specifier at the start of a text, and the rest.
    fn parse(text: &str) -> Option<(Self, &str)> {
        let (options, rest) = text.split_at(text.find(['s', 'I', 'L'])?);
        let (position, width) = match options.split_once('$') {
            Some((position, width)) => (Some(position.parse().ok().filter(|position| *position > 0)?), width),
            None => (None, options),
        };
        let digits = width.trim_start_matches('-');

        let specifier = Self {
            position,
            aligns_left: width.starts_with('-'),
            width: if digits.is_empty() { 0 } else { digits.parse().ok()? },
            kind: rest.chars().next()?,
        };
        Some((specifier, &rest[1..]))
    }

    fn render(&self, row: &Row<'_>, position: usize) -> Result<String> {
        if position >= row.len() {
            return Err(SqlState::INVALID_PARAMETER_VALUE.error("format has more specifiers than arguments"));
        }
        let text = match (self.kind, row.output(position)?) {
            ('L', text) => quote_nullable(text),
            ('I', Some(name)) => quote_ident(&name),
            ('I', None) => return Err(SqlState::NULL_VALUE_NOT_ALLOWED.error("the argument for %I is NULL")),
            (_, text) => text.unwrap_or_default(),
        };

        row.reserve(self.width)?;
        let padding = " ".repeat(self.width.saturating_sub(text.chars().count()));
        Ok(if self.aligns_left { text + &padding } else { padding + &text })
    }
}

/// A name, in double quotes if a statement needs them.
pub(crate) fn quote_ident(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|next| matches!(next, 'a'..='z' | '0'..='9' | '_'))
        && !KEY_WORDS.split(' ').any(|word| word == name);
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

fn parse_ident<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let invalid = || SqlState::INVALID_PARAMETER_VALUE.error(format_args!("\"{text:.60}\" is not a valid identifier"));

    let mut names = Texts::new();
    let mut rest = text.trim_ascii_end();
    loop {
        let (name, after) = split_identifier(rest.trim_ascii_start()).ok_or_else(invalid)?;
        names.push(Some(&name))?;
        if after.is_empty() {
            return Ok(names.into());
        }
        rest = after.trim_ascii_start().strip_prefix('.').ok_or_else(invalid)?;
    }
}

/// The name that a text starts with, and the rest.
fn split_identifier(text: &str) -> Option<(String, &str)> {
    if let Some(quoted) = text.strip_prefix('"') {
        let mut end = quoted.find('"')?;
        while let Some(after) = quoted[end..].strip_prefix("\"\"") {
            end += 2 + after.find('"')?;
        }
        return (end > 0).then(|| (quoted[..end].replace("\"\"", "\""), &quoted[end + 1..]));
    }

    let is_letter = |next: char| next.is_ascii_alphabetic() || next == '_' || !next.is_ascii();
    let rest =
        text.strip_prefix(is_letter)?.trim_start_matches(|next| is_letter(next) || matches!(next, '0'..='9' | '$'));
    Some((text[..text.len() - rest.len()].to_ascii_lowercase(), rest))
}

fn quote_nullable(text: Option<String>) -> String {
    let Some(text) = text else { return "NULL".to_owned() };
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\'', "''").replace('\\', r"\\"))
}

fn format<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let Some(mut rest) = row.optional_text(0) else { return Ok(Value::Null) };
    let invalid = || SqlState::INVALID_PARAMETER_VALUE.error("format supports %% and %[position$][-][width]{s|I|L}");

    let mut result = String::new();
    let mut position = 0;
    while let Some((literal, after)) = rest.split_once('%') {
        row.append(&mut result, literal)?;
        if let Some(after) = after.strip_prefix('%') {
            result.push('%');
            rest = after;
            continue;
        }

        let (specifier, after) = Specifier::parse(after).ok_or_else(invalid)?;
        position = specifier.position.unwrap_or(position + 1);
        row.append(&mut result, &specifier.render(row, position)?)?;
        rest = after;
    }
    row.append(&mut result, rest)?;
    Ok(result.into())
}
