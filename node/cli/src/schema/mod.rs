//! `schema register|get|list|check|diff|delete|config`, and the schemas of `produce` and `consume`.

pub mod codec;
pub mod decode;
mod diff;
pub mod encode;
mod layout;
mod source;

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{Subcommand, value_parser};
use highwater_client_options::PropertiesOption;
use highwater_formats::framing::SchemaRef;
use highwater_formats::registry_client::{ErrorCode, Verdict, Version};
use highwater_program::terminal::sanitize::printable;
use highwater_program::terminal::table::{self, print_line};
use serde_json::{Value, json};

use self::layout::readable;
use self::source::SourceOptions;
use super::error::CliError;
use super::json;
use super::registry::{Registry, RegistryOption};

const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];

/// Register, inspect, compare and delete schemas in a schema registry.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Register a schema as the next version of a subject, unless the subject has it already.
    #[command(after_help = "Example: highwater schema register orders-value order.avsc")]
    Register(Connected<Candidate>),
    /// Print a schema.
    Get(Connected<GetArgs>),
    /// List the subjects, or the versions of one.
    List(Connected<ListArgs>),
    /// Check a schema against a subject without registering it. Exits 1 if it is incompatible.
    Check(Connected<CheckArgs>),
    /// Show what differs between two versions, or a version and a file, and whether the change is compatible.
    Diff(Connected<diff::Args>),
    /// Delete a subject or one version. Its schemas stay readable by id, unless the deletion is permanent.
    Delete(Connected<DeleteArgs>),
    /// Show or set the compatibility level of a subject, or the global one.
    Config(Connected<ConfigArgs>),
}

/// The flags of a subcommand, with those for connection and output.
#[derive(Debug, clap::Args)]
pub struct Connected<A: clap::Args> {
    #[command(flatten)]
    args: A,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    properties: PropertiesOption,
    /// Request timeout.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, help_heading = "Connection")]
    #[arg(value_parser = value_parser!(u64).range(1..=86_400))]
    timeout: u64,
    /// Print one JSON object per line.
    #[arg(long, help_heading = "Output")]
    json: bool,
}

#[derive(Debug, clap::Args)]
pub struct Candidate {
    /// The subject; TOPIC-value or TOPIC-key for the records of a topic.
    subject: String,
    /// The schema file; - is standard input.
    file: PathBuf,
    #[command(flatten)]
    source: SourceOptions,
    /// Normalize the schema, so that another spelling of it is not a new version.
    #[arg(long)]
    normalize: bool,
}

#[derive(Debug, clap::Args)]
pub struct GetArgs {
    /// The subject.
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// The version.
    #[arg(long, default_value = "latest")]
    version: Version,
    /// Print the schema with this id instead.
    #[arg(long, conflicts_with_all = ["subject", "version"])]
    id: Option<i32>,
}

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// List the versions of this subject.
    subject: Option<String>,
    /// Include what is soft-deleted.
    #[arg(long)]
    deleted: bool,
}

#[derive(Debug, clap::Args)]
pub struct CheckArgs {
    #[command(flatten)]
    candidate: Candidate,
    /// Check against this version only [default: the versions that the compatibility level requires].
    #[arg(long)]
    version: Option<Version>,
}

#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// The subject.
    subject: String,
    /// Delete only this version.
    #[arg(long, value_parser = value_parser!(i32).range(1..))]
    version: Option<i32>,
    /// Delete permanently. Records that were written with these schemas may become unreadable.
    #[arg(long)]
    permanent: bool,
}

#[derive(Debug, clap::Args)]
pub struct ConfigArgs {
    /// The subject [default: the global configuration].
    subject: Option<String>,
    /// Set the compatibility level.
    #[arg(long, value_name = "LEVEL", ignore_case = true, value_parser = PossibleValuesParser::new(LEVELS))]
    compatibility: Option<String>,
    /// Delete the configuration, so that the global or the default one applies.
    #[arg(long, conflicts_with = "compatibility")]
    reset: bool,
}

/// Runs a subcommand.
pub fn run(command: &Command) -> Result<(), CliError> {
    match command {
        Command::Register(command) => command.run(register),
        Command::Get(command) => command.run(get),
        Command::List(command) => command.run(list),
        Command::Check(command) => command.run(check),
        Command::Diff(command) => command.run(diff::run),
        Command::Delete(command) => command.run(delete),
        Command::Config(command) => command.run(config),
    }
}

impl<A: clap::Args> Connected<A> {
    fn run(&self, action: fn(&A, &Registry) -> Result<Output, CliError>) -> Result<(), CliError> {
        let output = action(&self.args, &self.registry.client(&self.properties, self.timeout)?)?;
        let printed = output.rows.iter().try_for_each(|(text, row)| match self.json {
            true => json::print(row),
            false => print_line(&printable(text)),
        });

        // A closed pipe must not turn a failed check into a success.
        if output.is_negative { Err(CliError::No) } else { Ok(printed?) }
    }
}

/// The result of a subcommand.
pub struct Output {
    /// Each row as text and as JSON.
    rows: Vec<(String, Value)>,
    /// Whether a check has failed, so that the command exits with 1.
    is_negative: bool,
}

impl Output {
    fn one(text: String, row: Value) -> Self {
        Self { rows: vec![(text, row)], is_negative: false }
    }
}

fn register(args: &Candidate, registry: &Registry) -> Result<Output, CliError> {
    let subject = &args.subject;
    let schema = args.source.read(&args.file, registry)?;
    let id = registry.register(subject, &schema, args.normalize)?;
    // Older registries return only the id.
    let version = registry.look_up(subject, &schema, args.normalize)?.version;

    let row = json!({ "subject": subject, "version": version, "id": id });
    Ok(Output::one(format!("{subject} version {version} has id {id}"), row))
}

fn get(args: &GetArgs, registry: &Registry) -> Result<Output, CliError> {
    if let Some(id) = args.id {
        let schema = registry.schema(SchemaRef::Id(id))?;
        let mut row = json!(schema);
        row["id"] = id.into();
        return Ok(Output::one(readable(&schema), row));
    }

    let subject = args.subject.as_deref().expect("the parser requires a subject or an id");
    let found = registry.version(subject, args.version, false)?;
    Ok(Output::one(readable(&found.definition), json!(found)))
}

fn list(args: &ListArgs, registry: &Registry) -> Result<Output, CliError> {
    let rows = match &args.subject {
        Some(subject) => {
            let row = |version: i32| (version.to_string(), json!({ "subject": subject, "version": version }));
            registry.versions(subject, args.deleted)?.into_iter().map(row).collect()
        }
        None => {
            let row = |subject: String| (subject.clone(), json!({ "subject": subject }));
            registry.subjects(args.deleted)?.into_iter().map(row).collect()
        }
    };
    Ok(Output { rows, is_negative: false })
}

fn check(args: &CheckArgs, registry: &Registry) -> Result<Output, CliError> {
    let Candidate { subject, file, source, normalize } = &args.candidate;
    let schema = source.read(file, registry)?;
    let verdict = registry.check(subject, args.version, &schema, *normalize)?;

    let row = json!({ "subject": subject, "compatible": verdict.is_compatible, "reasons": verdict.messages });
    Ok(Output { is_negative: !verdict.is_compatible, ..Output::one(describe(&verdict), row) })
}

fn describe(verdict: &Verdict) -> String {
    let word = if verdict.is_compatible { "compatible" } else { "incompatible" };
    verdict.messages.iter().fold(word.to_owned(), |text, reason| text + "\n  " + reason)
}

fn delete(args: &DeleteArgs, registry: &Registry) -> Result<Output, CliError> {
    let DeleteArgs { subject, version, permanent } = args;
    // The API deletes permanently only what is soft-deleted. The second request reports what does not exist at all.
    let versions = match registry.delete(subject, *version, false) {
        Ok(_) if *permanent => registry.delete(subject, *version, true)?,
        Err(error) if *permanent && error.code().map(ErrorCode::status) == Some(404) => {
            registry.delete(subject, *version, true)?
        }
        outcome => outcome?,
    };

    let noun = if versions.len() == 1 { "version" } else { "versions" };
    let text = format!("deleted {noun} {} of {subject}", table::list(&versions));
    Ok(Output::one(text, json!({ "subject": subject, "versions": versions, "permanent": permanent })))
}

fn config(args: &ConfigArgs, registry: &Registry) -> Result<Output, CliError> {
    let subject = args.subject.as_deref();
    if let Some(level) = &args.compatibility {
        registry.set_compatibility(subject, &level.to_ascii_uppercase())?;
    } else if args.reset {
        registry.delete_config(subject)?;
    }
    let level = registry.compatibility(subject)?;
    Ok(Output::one(level.clone(), json!({ "subject": subject, "compatibility": level })))
}
