//! A schema in a file.

use std::path::Path;

use highwater_formats::registry_client::{Definition, Reference, Version};
use highwater_formats::{SCHEMA_BYTES_MAX, SchemaType};
use highwater_text::{Comments, text_file};

use crate::error::CliError;
use crate::options::usage;
use crate::registry::Registry;

/// The largest file. UTF-16 takes twice the bytes, after its byte-order mark.
const FILE_BYTES_MAX: u64 = 2 * SCHEMA_BYTES_MAX as u64 + 2;

/// The flags that describe a schema file.
#[derive(Debug, Default, clap::Args)]
pub struct SourceOptions {
    /// The schema's language: avro, json or protobuf [default: by the extension .avsc, .json or .proto].
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_type, requires = "file")]
    schema_type: Option<SchemaType>,
    /// A registered schema that this one refers to as NAME; repeatable [default version: the latest].
    #[arg(long, value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference, requires = "file")]
    reference: Vec<(String, String, Version)>,
}

impl SourceOptions {
    /// Reads a schema file; `-` is standard input.
    pub fn read(&self, file: &Path, registry: &Registry) -> Result<Definition, CliError> {
        let unknown = || {
            usage(format!(
                "the extension of {} names no schema type: use .avsc, .json or .proto, or `schema` with --type",
                file.display()
            ))
        };
        let schema_type = self.schema_type.or_else(|| type_of(file)).ok_or_else(unknown)?;
        let text = text_file::read_or_stdin(file, FILE_BYTES_MAX, Comments::Slashes)
            .map_err(|error| usage(format!("cannot read {}: {error}", file.display())))?;

        let mut references = Vec::new();
        for (name, subject, version) in self.reference.iter().cloned() {
            let version = match version {
                Version::Number(number) => number,
                Version::Latest => registry.version(&subject, version, false)?.version,
            };
            references.push(Reference { name, subject, version });
        }
        Ok(Definition { references, ..Definition::new(schema_type, text) })
    }
}

fn type_of(file: &Path) -> Option<SchemaType> {
    match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" => Some(SchemaType::Avro),
        "json" => Some(SchemaType::Json),
        "proto" => Some(SchemaType::Protobuf),
        _ => None,
    }
}

fn parse_type(text: &str) -> Result<SchemaType, &'static str> {
    SchemaType::parse(text).ok_or("expected avro, json or protobuf")
}

fn parse_reference(text: &str) -> Result<(String, String, Version), &'static str> {
    let (name, rest) = text.rsplit_once('=').unwrap_or_default();
    // A subject in a context has colons of its own.
    let versioned = rest.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
    let (subject, version) = versioned.unwrap_or((rest, Version::Latest));
    if name.is_empty() || subject.is_empty() {
        return Err("expected `NAME=SUBJECT` or `NAME=SUBJECT:VERSION`");
    }
    Ok((name.to_owned(), subject.to_owned(), version))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_may_have_a_version_and_colons_in_its_subject() {
        let check = |text, name: &str, subject: &str, version| {
            assert_eq!(parse_reference(text), Ok((name.to_owned(), subject.to_owned(), version)));
        };
        check("a.proto=a:2", "a.proto", "a", Version::Number(2));
        check("urn:a=:.context:a", "urn:a", ":.context:a", Version::Latest);
        for wrong in ["a", "=a", "a=", "a=:1"] {
            assert!(parse_reference(wrong).is_err(), "{wrong}");
        }
    }
}
