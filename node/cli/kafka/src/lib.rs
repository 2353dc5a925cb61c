//! Kafka's common command line tools and Confluent's `cub`, for health checks, init containers and scripts.
//!
//! Standard output and exit codes are those of Kafka 4.4, except as `docs/kafka-tools.md` says. Standard error and the
//! help are Highwater's own.
//!
//! Deliberately absent: settings from the `KAFKA_*` variables that configure a container's broker.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod api_versions;
mod cluster;
mod cluster_id;
mod configs;
mod consumer;
mod cub;
mod error;
mod flags;
mod groups;
mod interrupts;
mod java;
mod producer;
mod quorum;
mod settings;
mod topics;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::pin::Pin;
use std::process::ExitCode;

use highwater_program::terminal::table::print_line;

use self::error::{Result, ToolError, usage};
use self::flags::{Arguments, Flag};

const TOOLS: &[Tool] = &[
    topics::TOOL,
    producer::TOOL,
    consumer::TOOL,
    groups::TOOL,
    configs::TOOL,
    api_versions::TOOL,
    cluster_id::TOOL,
    quorum::TOOL,
];

/// One of Kafka's tools.
struct Tool {
    name: &'static str,
    about: &'static str,
    /// The word that must be among its arguments.
    subcommand: Option<&'static str>,
    flags: &'static [Flag],
    run: fn(&Arguments) -> Work<'_>,
}

type Work<'a> = Pin<Box<dyn Future<Output = Result<()>> + 'a>>;

/// Runs a tool if the program's file name or its first argument names one, with or without `.sh`.
pub fn maybe_run(mut command_line: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    let program = command_line.next()?;
    let name = Path::new(&program).file_name().and_then(tool_name).or_else(|| tool_name(&command_line.next()?))?;

    let outcome = match TOOLS.iter().find(|tool| tool.name == name) {
        Some(tool) => run(tool, command_line.collect()),
        None => cub::run(command_line.collect()),
    };
    Some(outcome.map_or_else(|error| error.report(name), |()| ExitCode::SUCCESS))
}

/// The line about the tools in `highwater --help`.
pub fn overview() -> String {
    format!("Kafka's tools, as `highwater NAME` or through a link of that name: {}", java::join(names(), ", "))
}

fn names() -> impl Iterator<Item = &'static str> {
    TOOLS.iter().map(|tool| tool.name).chain([cub::NAME])
}

fn tool_name(word: &OsStr) -> Option<&'static str> {
    let word = word.to_str()?;
    names().find(|name| *name == word.strip_suffix(".sh").unwrap_or(word))
}

fn run(tool: &Tool, words: Vec<OsString>) -> Result<()> {
    let words = words.into_iter().map(|word| word.into_string().map_err(|_| usage("an argument is not UTF-8")));
    let arguments = Arguments::parse(tool.flags, words.collect::<Result<_>>()?)?;

    if arguments.has("help") {
        let command = java::join([tool.name].into_iter().chain(tool.subcommand), " ");
        return Ok(print_line(&format!("{}\n\nUsage: {command} FLAG...\n\n{}", tool.about, flags::help(tool.flags)))?);
    }
    if arguments.has("version") {
        return Ok(print_line(&format!("highwater {}", highwater_usage::VERSION))?);
    }

    arguments.check_words(tool.subcommand)?;
    block_on((tool.run)(&arguments))
}

fn block_on(work: Work<'_>) -> Result<()> {
    highwater_cli::block_on(work).map_err(|error| ToolError::Failed(format!("cannot start: {error}")))?
}
