//! Files of JSON values, which may span lines or share one.

use std::sync::Arc;

use highwater_connect_api::{Error, Result};
use highwater_formats::json::{Json, Splitter};
use highwater_text::without_bom;

use super::mapping::{Entry, Mapping, Schemas};
use crate::source::text::{Charset, End};

/// The most fields of a generated schema.
const FIELDS_MAX: usize = 1024;

/// Converts the objects of one file to structs.
pub(super) struct Objects {
    schemas: Arc<Schemas>,
    /// A generated one has the members of all objects so far.
    mapping: Option<Mapping>,
}

impl Objects {
    pub fn new(schemas: &Arc<Schemas>) -> Self {
        Self { schemas: Arc::clone(schemas), mapping: schemas.given.clone() }
    }

    pub fn entry(&mut self, json: &Json) -> Result<Entry> {
        let Some(object) = json.as_object() else {
            return Err(Error::data("the value is not an object").with_remedy("Use the schemaless JSON source."));
        };

        let is_new = |name: &&str| self.mapping.as_ref().is_none_or(|mapping| mapping.position(name).is_none());
        let new_names: Vec<_> = object.iter().map(|(name, _)| name).filter(is_new).collect();
        let mapping = match &self.mapping {
            Some(mapping) if new_names.is_empty() => mapping,
            Some(mapping) if self.schemas.given.is_some() => {
                if new_names.len() == object.iter().count() {
                    return Err(Error::data("no member is a field of value.schema").with_remedy("Correct either."));
                }
                mapping
            }
            _ => self.mapping.insert(self.extended(new_names)?),
        };
        Ok(mapping.entry(self.schemas.parser.members(&mapping.value, mapping.definition(), json)?))
    }

    fn extended(&self, new_names: Vec<&str>) -> Result<Mapping> {
        let known = self.mapping.as_ref().map_or(&[][..], Mapping::fields);
        if known.len() + new_names.len() > FIELDS_MAX {
            return Err(Error::data(format_args!("the objects have more than {FIELDS_MAX} different members"))
                .with_remedy("Set value.schema, or use the schemaless JSON source."));
        }
        self.schemas.generate(known.iter().map(|field| field.name.as_str()).chain(new_names))
    }
}

/// Parses what [`value_end`] has delimited. `None` for the space between values.
pub(super) fn parse(bytes: &[u8], charset: Charset) -> Result<Option<Json>> {
    let text = charset.decode(bytes)?;
    // Files that were joined have byte order marks in the middle.
    if without_bom(&*text).trim().is_empty() {
        return Ok(None);
    }
    let json = Json::parse(&text).map_err(|error| {
        // A truncated value can take the next line for its continuation.
        let cause = match text.trim_end().lines().count() {
            1 => format!("invalid JSON: {error}"),
            lines => format!("invalid JSON that spans {lines} lines: {error}"),
        };
        Error::data(cause).with_remedy("Correct it, or set errors.tolerance=all to skip it.")
    })?;
    Ok(Some(json))
}

/// Whether the file that starts with `head` and ends with `tail` is an array. It is an error if that is not closed.
pub(super) fn is_array(head: &[u8], tail: &[u8], charset: Charset) -> Result<bool> {
    let is_visible = |unit: &u8| !unit.is_ascii_whitespace();
    let is_array = units(head, charset).find(is_visible) == Some(b'[');
    if is_array && units(tail, charset).filter(is_visible).last() != Some(b']') {
        return Err(Error::data("the array is not closed").with_remedy("Replace the file by a complete one."));
    }
    Ok(is_array)
}

/// The end of the first value, or of the space before it. A malformed value has an end too, so that it can be skipped.
pub(super) fn value_end(bytes: &[u8], charset: Charset, is_in_array: bool) -> Option<End> {
    let is_space = |unit: &u8| unit.is_ascii_whitespace() || (is_in_array && b"[,]".contains(unit));
    let spaces = units(bytes, charset).take_while(is_space).count();
    if spaces > 0 {
        return Some(End { content: 0, next: spaces * charset.width() });
    }

    let length = value_length(units(bytes, charset))? * charset.width();
    Some(End { content: length, next: length })
}

/// The length of the truncated objects, one on each line, that have taken a whole one for their continuation.
pub(super) fn truncated_lines(bytes: &[u8], charset: Charset) -> Option<usize> {
    let mut start = charset.line_end(bytes)?.next;
    loop {
        let rest = &bytes[start..];
        let end = charset.line_end(rest).unwrap_or(End { content: rest.len(), next: rest.len() });
        let line = charset.decode_lossy(&rest[..end.content]);

        // The parts of a value that is meant to span lines must not become records.
        if !line.starts_with('{') || line.trim_end().ends_with("},") {
            return None;
        }
        if Json::parse(&line).is_ok() {
            return charset.decode_lossy(&rest[end.next..]).trim().is_empty().then_some(start);
        }
        start += end.next;
    }
}

/// The length, in code units, of a value that does not start with white space.
fn value_length(units: impl Iterator<Item = u8>) -> Option<usize> {
    let mut splitter = Splitter::default();
    let mut is_line_start = false;
    let mut expects_value = true;
    for (index, unit) in units.enumerate() {
        match unit {
            b'\r' | b'\n' if splitter.is_in_string() || !splitter.is_open() => return Some(index),
            // The value is truncated, and the next one starts here.
            b'{' if is_line_start && !expects_value => return Some(index),
            _ if splitter.push(unit) => return Some(index + 1),
            _ => {}
        }
        is_line_start = unit == b'\n';
        if !unit.is_ascii_whitespace() {
            expects_value = b":[,".contains(&unit);
        }
    }
    None
}

fn units(bytes: &[u8], charset: Charset) -> impl Iterator<Item = u8> {
    (0..).step_by(charset.width()).map_while(move |at| charset.unit(bytes, at))
}
