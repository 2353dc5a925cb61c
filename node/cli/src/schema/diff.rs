//! `schema diff`.

use std::path::PathBuf;

use highwater_formats::registry_client::{Definition, RegistryError, Version};
use serde_json::json;

use super::layout::{difference, readable};
use super::source::SourceOptions;
use super::{Output, describe};
use crate::error::CliError;
use crate::registry::Registry;

/// The flags of `schema diff`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The subject.
    subject: String,
    /// A file with the new schema, instead of a version; - is standard input.
    file: Option<PathBuf>,
    /// The old version [default: the latest for a file, else the one before --to].
    #[arg(long, value_name = "VERSION")]
    from: Option<Version>,
    /// The new version.
    #[arg(long, value_name = "VERSION", default_value = "latest", conflicts_with = "file")]
    to: Version,
    #[command(flatten)]
    source: SourceOptions,
}

/// Compares two schemas, and asks the registry whether the new one is compatible with the old.
pub fn run(args: &Args, registry: &Registry) -> Result<Output, CliError> {
    let subject = &args.subject;
    let (new, label, from) = match &args.file {
        Some(file) => {
            let new = canonical(args.source.read(file, registry)?, subject, registry)?;
            (new, file.display().to_string(), args.from.unwrap_or(Version::Latest))
        }
        None => {
            let new = registry.version(subject, args.to, false)?;
            let from = match args.from {
                Some(from) => from,
                None => version_before(subject, new.version, registry)?,
            };
            (new.definition, format!("{subject} version {}", new.version), from)
        }
    };

    let old = registry.version(subject, from, false)?;
    let verdict = registry.check(subject, Some(Version::Number(old.version)), &new, false)?;
    let lines = difference(&with_references(&old.definition), &with_references(&new));

    let changes = if lines.is_empty() { "no differences".to_owned() } else { lines.join("\n") };
    let text = format!("--- {subject} version {}\n+++ {label}\n{changes}\n\n{}", old.version, describe(&verdict));
    let row = json!({
        "subject": subject,
        "from": old.version,
        "diff": lines,
        "compatible": verdict.is_compatible,
        "reasons": verdict.messages,
    });
    Ok(Output::one(text, row))
}

/// The latest version before `version` that is not deleted.
fn version_before(subject: &str, version: i32, registry: &Registry) -> Result<Version, CliError> {
    let earlier = registry.versions(subject, false)?.into_iter().filter(|earlier| *earlier < version).max();
    earlier.map(Version::Number).ok_or_else(|| CliError::NotFound(format!("{subject} has no version before {version}")))
}

/// A file's schema as a registry would store it, so that comments and spelling do not show as changes.
fn canonical(schema: Definition, subject: &str, registry: &Registry) -> Result<Definition, RegistryError> {
    let closure = registry.resolve(schema.clone().in_context_of(subject))?;
    Ok(Definition { text: closure.parse()?.canonical(), ..schema })
}

fn with_references(schema: &Definition) -> String {
    let references =
        schema.references.iter().map(|each| format!("reference {}={}:{}\n", each.name, each.subject, each.version));
    references.chain([readable(schema)]).collect()
}
