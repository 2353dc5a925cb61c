//! `kafka-consumer-groups`.

mod columns;
mod delete;
mod describe;
mod destination;
mod group;
mod list;
mod reset;

use std::collections::BTreeSet;

use highwater_cli::{Scope, parse_scope};
use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use highwater_wire::ErrorCode;

pub use self::list::all_groups;
use crate::Tool;
use crate::cluster::{Cluster, Topics};
use crate::error::{Result, ToolError, usage};
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG, Flag};
use crate::interrupts::interruptible;
use crate::settings::Settings;

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    about: "List, describe and delete consumer groups, and reset or delete their offsets.",
    subcommand: None,
    flags: FLAGS,
    run: |arguments| interruptible(run(arguments)),
};

const GROUPS: &[&str] = &["group", "all-groups"];
const RESET: &[&str] = &["reset-offsets"];

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    Flag::value("timeout", "MS", "The longest wait for a broker and for each request; 30000 by default."),
    Flag::switch("list", "Print the names of all groups."),
    Flag::switch("describe", "Print the offsets, the members or the state of groups.").only_with(GROUPS),
    Flag::switch("delete", "Delete groups that have no members.").only_with(GROUPS),
    Flag::switch("reset-offsets", "Set the offsets of groups that have no members.").only_with(GROUPS),
    Flag::switch("delete-offsets", "Delete one group's offsets in some topics.").only_with(&["topic"]),
    Flag::values("group", "GROUP", "A group.").only_with(&["describe", "delete", "reset-offsets", "delete-offsets"]),
    Flag::switch("all-groups", "All consumer groups."),
    Flag::values("topic", "TOPIC[:N,...]", "A topic, or some of its partitions.")
        .only_with(&["reset-offsets", "delete-offsets"]),
    Flag::switch("all-topics", "All partitions in which the group has an offset."),
    Flag::switch("offsets", "Describe each partition's offset and lag, which is the default."),
    Flag::switch("members", "Describe the members.").only_with(&["describe"]),
    Flag::optional_value("state", "[STATE,...]", "Describe or list the state; list only these.")
        .only_with(&["describe", "list"]),
    Flag::optional_value("type", "[TYPE,...]", "List the type, classic or consumer; only these.").only_with(&["list"]),
    Flag::switch("verbose", "Also describe epochs and assignments."),
    Flag::switch("to-earliest", "Reset to the start of the log.").only_with(RESET),
    Flag::switch("to-latest", "Reset to the end of the log.").only_with(RESET),
    Flag::switch("to-current", "Keep the committed offset, or without one reset to the end.").only_with(RESET),
    Flag::value("to-offset", "OFFSET", "Reset to an offset.").only_with(RESET),
    Flag::value("shift-by", "COUNT", "Add to the committed offset; may be negative.").only_with(RESET),
    Flag::value("to-datetime", "TIME", "Reset to a time, such as 2030-01-31T12:00:00.000 in UTC.").only_with(RESET),
    Flag::value("by-duration", "DURATION", "Reset to this long ago, such as P1DT2H30M.").only_with(RESET),
    Flag::value("from-file", "FILE", "Reset to the offsets in the output of --export.").only_with(RESET),
    Flag::switch("dry-run", "Only print the new offsets, which is the default.").only_with(RESET),
    Flag::switch("execute", "Commit the new offsets."),
    Flag::switch("export", "Print the new offsets as CSV.").only_with(RESET),
    Flag::refused("validate-regex", "the broker validates a pattern when a consumer subscribes"),
];

/// A topic's name and a partition's number.
type Partition = (String, i32);

async fn run(arguments: &Arguments) -> Result<()> {
    arguments.at_most_one(GROUPS)?;
    let outcome = match arguments.exactly_one(&["describe", "delete", "reset-offsets", "delete-offsets", "list"])? {
        "describe" => describe::run(arguments).await,
        "delete" => delete::groups(arguments).await,
        "reset-offsets" => reset::run(arguments).await,
        "delete-offsets" => delete::offsets(arguments).await,
        _ => list::run(arguments).await,
    };

    // Kafka's tool exits with 0 when a broker rejects a request, and scripts under `set -e` depend on that.
    let reason = match outcome {
        Err(ToolError::Rejected(ErrorCode::UnknownTopicOrPartition, message)) => message,
        Err(error @ ToolError::Rejected(..)) => error.with_class(),
        outcome => return outcome,
    };
    announce("Error", &format!("Executing consumer group command failed due to {reason}"));
    Ok(())
}

async fn connect(arguments: &Arguments) -> Result<Cluster> {
    let mut settings = Settings::of_client(arguments)?;
    match arguments.value("timeout") {
        Some(ms) => settings.set("default.api.timeout.ms", ms),
        None => settings.set_default("default.api.timeout.ms", "30000"),
    }
    Cluster::connect(&settings.into_config()?).await
}

async fn selected_groups(cluster: &mut Cluster, arguments: &Arguments) -> Result<BTreeSet<String>> {
    if arguments.has("all-groups") {
        return Ok(list::consumer_groups(cluster).await?.into_keys().collect());
    }
    Ok(arguments.values("group").into_iter().map(str::to_owned).collect())
}

fn scopes(arguments: &Arguments) -> Result<Vec<Scope>> {
    arguments.values("topic").into_iter().map(|text| parse_scope(text).map_err(usage)).collect()
}

/// The partitions that a scope names; `None` if it means all of a topic that does not exist.
fn partitions_of(scope: &Scope, topics: &Topics) -> Option<Vec<Partition>> {
    let mut indexes = scope.partitions.clone();
    if indexes.is_empty() {
        indexes.extend(topics.get(&scope.topic)?.partitions.iter().map(|partition| partition.partition_index));
    }
    Some(indexes.into_iter().map(|index| (scope.topic.clone(), index)).collect())
}

/// Prints an error or a warning on standard output. A closed pipe must not stop the changes that follow.
fn announce(severity: &str, message: &str) {
    _ = print_line(&format!("\n{severity}: {}", one_line(message)));
}
