//! Names for the languages that allow only identifiers, and that define each struct once.

use std::collections::{BTreeMap, BTreeSet};

use crate::DEPTH_MAX;
use crate::model::{CodecError, Field, Kind, Schema, StructId, Type};

/// An ASCII identifier. Other ASCII characters become `_`, and the rest `_uXXXX`, so names in other scripts differ.
pub(crate) fn scrub(name: &str) -> String {
    let starts_well = name.starts_with(|first: char| !first.is_ascii_digit());
    let mut scrubbed = String::from(if starts_well { "" } else { "_" });
    for character in name.chars() {
        match character {
            _ if character.is_ascii_alphanumeric() => scrubbed.push(character),
            _ if character.is_ascii() => scrubbed.push('_'),
            _ => scrubbed.push_str(&format!("_u{:04x}", u32::from(character))),
        }
    }
    scrubbed
}

/// Identifiers between dots.
pub(crate) fn scrub_path(name: &str) -> String {
    name.split('.').map(scrub).collect::<Vec<_>>().join(".")
}

/// The identifiers of a struct's fields.
pub(crate) fn scrub_fields(fields: &[Field]) -> Result<Vec<String>, CodecError> {
    let mut originals = BTreeMap::new();
    let identifier = |field: &Field| match originals.insert(scrub(&field.name), field.name.clone()) {
        None => Ok(scrub(&field.name)),
        Some(other) => Err(CodecError::new(format!(
            "the fields {other:?} and {:?} would both be {}: rename one",
            field.name,
            scrub(&field.name)
        ))),
    };
    fields.iter().map(identifier).collect()
}

/// The structs that a printer has defined, with their unique names.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    structs: Vec<(StructId, String)>,
    taken: BTreeSet<String>,
}

impl Definitions {
    /// The name of this struct, or of an equal one: a schema that was read from an envelope repeats its structs.
    pub(crate) fn find(&self, schema: &Schema, id: StructId) -> Option<&str> {
        let is_equal = |other| Comparison { schema, assumed: BTreeSet::new() }.structs(id, other, 0);
        self.structs.iter().find(|(other, _)| is_equal(*other)).map(|(_, name)| name.as_str())
    }

    /// Gives a struct the name, or the name with the first free number from 2.
    pub(crate) fn define(&mut self, id: StructId, name: &str) -> String {
        let name = self.reserve(name);
        self.structs.push((id, name.clone()));
        name
    }

    /// A name that nothing else will get.
    pub(crate) fn reserve(&mut self, name: &str) -> String {
        let mut candidates = [name.to_owned()].into_iter().chain((2_u64..).map(|number| format!("{name}{number}")));
        candidates.find(|candidate| self.taken.insert(candidate.clone())).expect("some number is free")
    }
}

struct Comparison<'a> {
    schema: &'a Schema,
    /// The pairs that are equal unless the comparison fails elsewhere.
    assumed: BTreeSet<(StructId, StructId)>,
}

impl Comparison<'_> {
    fn structs(&mut self, a: StructId, b: StructId, depth: usize) -> bool {
        let first = &self.schema[a];
        let second = &self.schema[b];
        if first.name() != second.name() || first.fields().len() != second.fields().len() || depth > DEPTH_MAX {
            return false;
        }
        let mut pairs = first.fields().iter().zip(second.fields());
        a == b
            || !self.assumed.insert((a, b))
            || pairs.all(|(a, b)| a.name == b.name && self.types(&a.ty, &b.ty, depth))
    }

    fn types(&mut self, a: &Type, b: &Type, depth: usize) -> bool {
        (a.optional, &a.default, &a.name, a.version, &a.doc, &a.parameters)
            == (b.optional, &b.default, &b.name, b.version, &b.doc, &b.parameters)
            && match (&a.kind, &b.kind) {
                (Kind::Struct(a), Kind::Struct(b)) => self.structs(*a, *b, depth + 1),
                (Kind::Array(a), Kind::Array(b)) => self.types(a, b, depth + 1),
                (Kind::Map(a, x), Kind::Map(b, y)) => self.types(a, b, depth + 1) && self.types(x, y, depth + 1),
                (a, b) => a == b,
            }
    }
}
