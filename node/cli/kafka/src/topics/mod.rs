//! `kafka-topics`.

mod change;
mod describe;

use highwater_program::terminal::sanitize::one_line;
use highwater_program::terminal::table::print_line;
use highwater_wire::Uuid;

use crate::Tool;
use crate::cluster::{Cluster, Topics};
use crate::error::{Result, ToolError, failed, usage};
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG, Flag};
use crate::interrupts::interruptible;
use crate::java::{Pattern, join};

pub const TOOL: Tool = Tool {
    name: "kafka-topics",
    about: "Create, list, describe and delete topics, or add partitions.",
    subcommand: None,
    flags: FLAGS,
    run: |arguments| interruptible(run(arguments)),
};

const DESCRIBE: &[&str] = &["describe"];
const CREATE_OR_ALTER: &[&str] = &["create", "alter"];

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    Flag::switch("create", "Create a topic.").only_with(&["topic"]),
    Flag::switch("list", "Print the names of topics."),
    Flag::switch("describe", "Print topics with their configuration and partitions."),
    Flag::switch("alter", "Add partitions.").only_with(&["topic"]),
    Flag::switch("delete", "Delete topics.").only_with(&["topic"]),
    Flag::value("topic", "TOPIC", "The name for --create, and otherwise a regular expression."),
    Flag::value("topic-id", "ID", "Describe the topic with this id.").only_with(DESCRIBE),
    Flag::value("partitions", "COUNT", "The total number of partitions.").only_with(CREATE_OR_ALTER),
    Flag::value("replication-factor", "COUNT", "The replicas of each partition.").only_with(&["create"]),
    Flag::value("replica-assignment", "ID:ID,...", "The brokers of each partition.").only_with(CREATE_OR_ALTER),
    Flag::values("config", "KEY=VALUE", "A key of a new topic; kafka-configs changes it.").only_with(&["create"]),
    Flag::switch("if-not-exists", "Succeed if the topic exists already.").only_with(&["create"]),
    Flag::switch("if-exists", "Succeed if no topic matches.").only_with(&["alter", "delete", "describe"]),
    Flag::switch("exclude-internal", "Omit internal topics.").only_with(&["list", "describe"]),
    Flag::switch("topics-with-overrides", "Only topics that differ from the defaults.").only_with(DESCRIBE),
    Flag::switch("under-replicated-partitions", "Only partitions with a replica out of sync.").only_with(DESCRIBE),
    Flag::switch("unavailable-partitions", "Only partitions without a leader.").only_with(DESCRIBE),
    Flag::switch("under-min-isr-partitions", "Only partitions below min.insync.replicas.").only_with(DESCRIBE),
    Flag::switch("at-min-isr-partitions", "Only partitions at min.insync.replicas.").only_with(DESCRIBE),
    Flag::refused("partition-size-limit-per-response", "the page size is fixed, and does not change the output"),
    Flag::refused("delete-config", "use `kafka-configs --alter --delete-config`"),
];

async fn run(arguments: &Arguments) -> Result<()> {
    let outcome = match arguments.exactly_one(&["create", "alter", "delete", "describe", "list"])? {
        "create" => change::create(arguments).await,
        "alter" => change::add_partitions(arguments).await,
        "delete" => change::delete(arguments).await,
        "describe" => describe::run(arguments).await,
        _ => list(arguments).await,
    };

    if let Err(error @ (ToolError::Rejected(..) | ToolError::Failed(_))) = &outcome {
        // A closed pipe must not hide the failure.
        _ = print_line(&format!("Error while executing topic command : {}", one_line(&error.to_string())));
    }
    outcome
}

async fn list(arguments: &Arguments) -> Result<()> {
    let mut cluster = Cluster::of(arguments).await?;
    Ok(print_line(&join(select(&mut cluster, arguments).await?.keys(), "\n"))?)
}

/// The topics that the flags select. Unless they are only listed, one must match.
async fn select(cluster: &mut Cluster, arguments: &Arguments) -> Result<Topics> {
    let mut topics = cluster.topics().await?;
    if arguments.has("exclude-internal") {
        topics.retain(|_, topic| !topic.is_internal);
    }

    let id = arguments.value("topic-id").map(str::parse::<Uuid>).transpose().map_err(usage)?;
    let wanted = if let Some(id) = id.filter(|id| *id != Uuid::ZERO) {
        topics.retain(|_, topic| topic.topic_id == id);
        format!("TopicId '{id}'")
    } else if let Some(text) = arguments.value("topic") {
        // Kafka's tool also takes a list with commas, and quotes that no shell has removed.
        let pattern = Pattern::new(text.trim().replace(',', "|").replace(' ', "").trim_matches(['"', '\'']))?;
        for (name, topic) in std::mem::take(&mut topics) {
            if pattern.matches(&name)? {
                topics.insert(name, topic);
            }
        }
        format!("Topic '{text}'")
    } else {
        return Ok(topics);
    };

    if topics.is_empty() && !arguments.has_any(&["list", "if-exists"]) {
        return Err(failed(format!("{wanted} does not exist as expected")));
    }
    Ok(topics)
}
