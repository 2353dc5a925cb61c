//! Finds the fields that a record loses when it is written with a schema from the registry.

use std::collections::BTreeSet;

use highwater_connect_api::model::{Field, Kind, Schema, Struct};
use highwater_formats::ParsedSchema;
use highwater_formats::connect::{Decoding, Options};

/// The names of the fields of `source`, at any depth, that `target` lacks.
pub(super) fn omitted_fields(source: &ParsedSchema, target: &ParsedSchema, options: Options) -> Vec<String> {
    let Some((source, target)) = model(source, options).zip(model(target, options)) else { return Vec::new() };

    let mut omitted = BTreeSet::new();
    // A struct may contain itself.
    let mut compared = BTreeSet::new();
    let mut pending = vec![(source.root(), target.root())];
    while let Some((from, to)) = pending.pop() {
        match (&from.kind, &to.kind) {
            (Kind::Array(from), Kind::Array(to)) | (Kind::Map(_, from), Kind::Map(_, to)) => pending.push((from, to)),
            (Kind::Struct(from), Kind::Struct(to)) if compared.insert((*from, *to)) => {
                for field in source[*from].fields() {
                    if let Some(kept) = find_field(&target[*to], &field.name) {
                        pending.push((&field.ty, &kept.ty));
                    } else {
                        omitted.insert(field.name.clone());
                    }
                }
            }
            _ => {}
        }
    }
    omitted.into_iter().collect()
}

/// The types that values are converted to before they are written.
fn model(schema: &ParsedSchema, options: Options) -> Option<Schema> {
    Some(match schema {
        ParsedSchema::Json(_) => Schema::clone(Decoding::new(schema, &[0], options).ok()?.schema()),
        ParsedSchema::Avro(_) | ParsedSchema::Protobuf(_) => Schema::clone(schema.codec(&[0]).ok()?.schema()),
    })
}

/// The field, or the branch of a oneof, that has this name.
fn find_field<'a>(definition: &'a Struct, name: &str) -> Option<&'a Field> {
    if let Some(position) = definition.position(name) {
        return Some(&definition.fields()[position]);
    }
    definition.fields().iter().find_map(|field| {
        let Kind::Union(branches) = &field.ty.kind else { return None };
        branches.iter().find(|branch| branch.name == name)
    })
}

#[cfg(test)]
mod tests {
    use highwater_formats::SchemaType;
    use highwater_formats::connect::Encoding;
    use serde_json::json;

    use super::*;
    use crate::json::Reader;

    fn with_columns(language: SchemaType, names: &[&str]) -> Encoding {
        let columns: Vec<_> = names.iter().map(|name| json!({"field": name, "type": "int32"})).collect();
        let row = json!({"field": "after", "type": "struct", "name": "Row", "optional": true, "fields": columns});
        let envelope = json!({"schema": {"type": "struct", "name": "Event", "fields": [row]}, "payload": {}});
        let data = Reader::default().read_envelope(envelope.to_string().as_bytes()).unwrap();
        Encoding::derive(language, &data.schema.unwrap(), Options::default()).unwrap()
    }

    #[test]
    fn a_nested_field_that_the_target_lacks_is_found_in_every_language() {
        for language in [SchemaType::Avro, SchemaType::Protobuf, SchemaType::Json] {
            let old = with_columns(language, &["order id"]);
            let new = with_columns(language, &["total", "order id"]);
            assert_eq!(omitted_fields(new.target(), old.target(), Options::default()), ["total"], "{language}");
            assert_eq!(omitted_fields(old.target(), new.target(), Options::default()), [""; 0], "{language}");
        }
    }
}
