//! Warns of changes to Avro's logical types, which registries accept as compatible.

use highwater_formats::registry_client::{Definition, Version};
use highwater_formats::{ParsedSchema, SchemaType, avro};

use crate::registry::Registry;

/// Warns where `new` gives the values of the version `old` another meaning. If that version cannot be read, as in a new
/// subject, there is no warning, and the command goes on.
pub fn warn_of_changes(subject: &str, old: Version, new: &Definition, registry: &Registry) {
    let Some(new) = parse_avro(subject, new, registry) else { return };
    let Ok(found) = registry.version(subject, old, false) else { return };
    let Some(old) = parse_avro(subject, &found.definition, registry) else { return };

    for change in new.logical_changes(&old) {
        eprintln!("warning: {change}, so this schema misreads the values of version {}", found.version);
    }
}

fn parse_avro(subject: &str, schema: &Definition, registry: &Registry) -> Option<avro::Schema> {
    if schema.schema_type != SchemaType::Avro {
        return None;
    }
    let closure = registry.resolve(schema.clone().in_context_of(subject)).ok()?;
    let Ok(ParsedSchema::Avro(parsed)) = closure.parse() else { return None };
    Some(parsed)
}
