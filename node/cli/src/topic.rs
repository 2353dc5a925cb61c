//! `topic create|list|describe|alter|delete`, and the dispatch of its other subcommands.

use std::collections::BTreeSet;

use clap::Subcommand;
use highwater_base::ids::PartitionIndex;
use highwater_client::Session;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Target, TopicPartition, admin};
use highwater_program::terminal::table::{Table, counted, list, print_line};
use highwater_wire::create_topics::CreatableTopic;
use highwater_wire::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use highwater_wire::{ErrorCode, Uuid};
use serde::Serialize;

use super::admin::Samples;
use super::configs::{self, ChangedRow, Changes, Configured, configured};
use super::error::{CliError, error_of};
use super::offsets::offsets;
use super::options::{ClientOptions, parse_pair, usage};
use super::size::format_size;
use super::transaction::{OpenTransaction, open_transactions};
use super::{delete_records, election, json};

/// Create, list, describe, alter and delete topics; elect leaders and delete records.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create topics.
    #[command(after_help = "Example: highwater topic create orders --partitions 6 -c retention.ms=86400000")]
    Create {
        /// The topic names: letters, digits, `.`, `_` and `-`.
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
        /// Number of partitions [default: the broker's num.partitions].
        #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Number of replicas of each partition [default: the broker's default.replication.factor].
        #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// Set a topic configuration key, such as `retention.ms=86400000`; repeatable.
        #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse_pair)]
        config: Vec<(String, String)>,
        /// Succeed if the topic already exists, even with other settings.
        #[arg(long)]
        if_not_exists: bool,
        /// Validate the request without creating the topic.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// List topics.
    #[command(after_help = "Example: highwater topic list --bootstrap localhost:9092")]
    List {
        /// Include internal topics.
        #[arg(long)]
        internal: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Show partitions, replicas, offsets and configuration overrides.
    #[command(after_help = "Example: highwater topic describe orders")]
    Describe {
        /// The topics to describe [default: all except internal topics].
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Add partitions, or set or delete topic configuration.
    #[command(after_help = "Example: highwater topic alter orders -c retention.ms=3600000")]
    Alter {
        /// The topics to alter.
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
        /// The new number of partitions, which can only increase. Existing records are not repartitioned.
        #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        #[command(flatten)]
        changes: Changes,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Delete topics and all their records.
    #[command(after_help = "Example: highwater topic delete orders --if-exists")]
    Delete {
        /// The topics to delete.
        #[arg(required = true, value_name = "TOPIC")]
        topics: Vec<String>,
        /// Succeed if a topic does not exist.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Delete the oldest records of a topic, up to an offset or a time.
    DeleteRecords(delete_records::Args),
    /// Move leadership to each partition's preferred replica, or force a leader with --unclean.
    ElectLeaders(election::Args),
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Create { topics, partitions, replication_factor, config, if_not_exists, dry_run, client } => {
            let partitions = partitions.unwrap_or(-1);
            let replication_factor = replication_factor.unwrap_or(-1);

            let mut session = client.session();
            for name in topics {
                let configs = config.iter().map(|(key, value)| (key.as_str(), value.as_str()));
                let topic = admin::topics::new_topic(&name, partitions, replication_factor, configs);
                create(&mut session, &client, topic, if_not_exists, dry_run).await?;
            }
            Ok(())
        }
        Command::List { internal, client } => list_topics(&client, internal).await,
        Command::Describe { topics, client } => describe(&client, topics).await,
        Command::Alter { topics, partitions, changes, client } => alter(&client, &topics, partitions, &changes).await,
        Command::Delete { topics, if_exists, client } => delete(&client, &topics, if_exists).await,
        Command::DeleteRecords(args) => delete_records::run(&args).await,
        Command::ElectLeaders(args) => election::run(&args).await,
    }
}

/// The metadata of topics, or of all topics; creates none.
pub async fn metadata(
    session: &mut Session,
    names: Option<Vec<String>>,
) -> Result<Vec<MetadataResponseTopic>, CliError> {
    let request = names.map_or_else(admin::topics::describe_all, admin::topics::describe);
    let mut topics = session.call(Target::Any, request).await?.topics;
    for topic in &mut topics {
        topic.partitions.sort_by_key(|partition| partition.partition_index);
        if let Some(code) = error_of(topic.error_code) {
            return Err(CliError::rejected(
                &format!("find topic {}", topic.name.as_deref().unwrap_or("?")),
                code,
                None,
            ));
        }
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(topics)
}

/// The partitions `indexes` of each of `topics`, or all their partitions if none is named. All must exist.
pub fn select_partitions(
    topics: &[MetadataResponseTopic],
    indexes: &[i32],
) -> Result<BTreeSet<TopicPartition>, CliError> {
    let mut selected = BTreeSet::new();
    for topic in topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let existing: Vec<i32> = topic.partitions.iter().map(|partition| partition.partition_index).collect();
        if let Some(missing) = indexes.iter().find(|index| existing.binary_search(index).is_err()) {
            let last = existing.len().saturating_sub(1);
            return Err(CliError::NotFound(format!(
                "topic {name} has no partition {missing}; its partitions are 0 to {last}"
            )));
        }
        let wanted = if indexes.is_empty() { &existing } else { indexes };
        selected.extend(wanted.iter().map(|index| TopicPartition::new(name, PartitionIndex(*index))));
    }
    Ok(selected)
}

#[derive(Serialize)]
struct CreatedRow<'a> {
    topic: &'a str,
    id: Option<String>,
    created: bool,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
}

async fn create(
    session: &mut Session,
    options: &ClientOptions,
    topic: CreatableTopic,
    if_not_exists: bool,
    dry_run: bool,
) -> Result<(), CliError> {
    let name = topic.name.clone();
    let mut request = admin::topics::create(vec![topic], options.timeout_ms());
    request.validate_only = dry_run;
    let response = session.call(Target::Controller, request).await?;
    let result =
        response.topics.first().ok_or_else(|| CliError::Failed(format!("the broker's response omits topic {name}")))?;
    let exists = match error_of(result.error_code) {
        None => false,
        Some(ErrorCode::TopicAlreadyExists) if if_not_exists => true,
        Some(code) => {
            return Err(CliError::rejected(&format!("create topic {name}"), code, result.error_message.as_deref()));
        }
    };
    let partitions = (result.num_partitions > 0).then_some(result.num_partitions);
    if options.json {
        let replication_factor = (result.replication_factor > 0).then_some(result.replication_factor);
        let id = (result.topic_id != Uuid::ZERO).then(|| result.topic_id.to_string());
        json::print(&CreatedRow { topic: &name, id, created: !exists && !dry_run, partitions, replication_factor })?;
        return Ok(());
    }
    let with = partitions.map(|count| format!(" with {}", counted(count as usize, "partition"))).unwrap_or_default();
    print_line(&match (exists, dry_run) {
        (true, _) => format!("Topic {name} already exists"),
        (false, true) => format!("Topic {name} can be created{with}"),
        (false, false) => format!("Created topic {name}{with}"),
    })?;
    Ok(())
}

#[derive(Serialize)]
struct ListRow<'a> {
    topic: &'a str,
    id: String,
    partitions: usize,
    replication_factor: usize,
    internal: bool,
    /// Of all replicas.
    bytes: Option<u64>,
}

async fn list_topics(options: &ClientOptions, internal: bool) -> Result<(), CliError> {
    let topics = metadata(&mut options.session(), None).await?;
    let samples = Samples::for_list(options).await;
    let sizes = samples.topic_sizes();

    let mut table = Table::new(&["TOPIC", "PARTITIONS", "REPLICATION", "ID", "SIZE"]);
    for topic in topics.iter().filter(|topic| internal || !topic.is_internal) {
        let row = ListRow {
            topic: topic.name.as_deref().unwrap_or_default(),
            id: topic.topic_id.to_string(),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.first().map_or(0, |partition| partition.replica_nodes.len()),
            internal: topic.is_internal,
            bytes: topic.name.as_deref().and_then(|name| sizes.get(name)).copied(),
        };
        if options.json {
            json::print(&row)?;
        } else {
            table.row(vec![
                row.topic.to_owned(),
                row.partitions.to_string(),
                row.replication_factor.to_string(),
                row.id,
                row.bytes.map_or("-".to_owned(), format_size),
            ]);
        }
    }
    if !options.json {
        table.print("")?;
    }
    Ok(())
}

#[derive(Serialize)]
struct TopicRow {
    topic: String,
    id: String,
    internal: bool,
    config: Configured,
    partitions: Vec<PartitionRow>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    open_transactions: Vec<OpenTransaction>,
}

#[derive(Serialize)]
struct PartitionRow {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
}

async fn describe(options: &ClientOptions, names: Vec<String>) -> Result<(), CliError> {
    let mut session = options.session();
    let all = names.is_empty();
    let topics = metadata(&mut session, (!all).then_some(names)).await?;
    for topic in topics.into_iter().filter(|topic| !all || !topic.is_internal) {
        let name = topic.name.unwrap_or_default();
        let starts = offsets(&mut session, &name, &topic.partitions, EARLIEST).await?;
        let ends = offsets(&mut session, &name, &topic.partitions, LATEST).await?;
        let partition = |partition: &MetadataResponsePartition| PartitionRow {
            partition: partition.partition_index,
            leader: (partition.leader_id >= 0).then_some(partition.leader_id),
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_nodes.clone(),
            isr: partition.isr_nodes.clone(),
            start_offset: starts.get(&partition.partition_index).copied(),
            end_offset: ends.get(&partition.partition_index).copied(),
        };
        let row = TopicRow {
            id: topic.topic_id.to_string(),
            internal: topic.is_internal,
            config: configured(&mut session, Resource::Topic(&name)).await?,
            partitions: topic.partitions.iter().map(partition).collect(),
            open_transactions: open_transactions(&mut session, &name, &topic.partitions).await?.open,
            topic: name,
        };
        if options.json { json::print(&row)? } else { print_topic(&row)? }
    }
    Ok(())
}

fn print_topic(row: &TopicRow) -> Result<(), CliError> {
    let internal = if row.internal { ", internal" } else { "" };
    print_line(&format!(
        "Topic {} ({}, id {}{internal})",
        row.topic,
        counted(row.partitions.len(), "partition"),
        row.id
    ))?;
    configs::print(&row.config)?;
    let mut table = Table::new(&["PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END"]);
    let number = |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
    for partition in &row.partitions {
        table.row(vec![
            partition.partition.to_string(),
            number(partition.leader.map(i64::from)),
            partition.leader_epoch.to_string(),
            list(&partition.replicas),
            list(&partition.isr),
            number(partition.start_offset),
            number(partition.end_offset),
        ]);
    }
    table.print("  ")?;
    for open in row.open_transactions.chunk_by(|a, b| a.partition == b.partition) {
        let OpenTransaction { partition, first_offset, producer_id, .. } = open[0];
        print_line(&format!(
            "  Partition {partition} is stable up to {first_offset}, where producer {producer_id} has an open transaction"
        ))?;
    }
    Ok(())
}

#[derive(Serialize)]
struct AlteredRow<'a> {
    topic: &'a str,
    partitions: Option<i32>,
    #[serde(flatten)]
    changes: ChangedRow<'a>,
}

async fn alter(
    options: &ClientOptions,
    topics: &[String],
    partitions: Option<i32>,
    changes: &Changes,
) -> Result<(), CliError> {
    if partitions.is_none() && changes.is_empty() {
        return Err(usage("nothing to change: give --partitions, --config or --delete-config"));
    }
    let mut session = options.session();
    for topic in topics {
        // Configuration first: it is more likely to be rejected, and added partitions cannot be removed.
        if !changes.is_empty() {
            changes.apply(&mut session, Resource::Topic(topic)).await?;
        }
        if let Some(count) = partitions {
            add_partitions(&mut session, options, topic, count).await?;
        }
        if options.json {
            json::print(&AlteredRow { topic, partitions, changes: changes.row() })?;
        } else {
            print_line(&format!("Changed topic {topic}"))?;
        }
    }
    Ok(())
}

async fn add_partitions(
    session: &mut Session,
    options: &ClientOptions,
    topic: &str,
    count: i32,
) -> Result<(), CliError> {
    let request = admin::topics::grow([(topic, count)], options.timeout_ms());
    let response = session.call(Target::Controller, request).await?;
    for result in &response.results {
        if let Some(code) = error_of(result.error_code) {
            return Err(CliError::rejected(
                &format!("add partitions to topic {topic}"),
                code,
                result.error_message.as_deref(),
            ));
        }
    }
    Ok(())
}

#[derive(Serialize)]
struct DeletedRow<'a> {
    topic: &'a str,
    deleted: bool,
}

async fn delete(options: &ClientOptions, names: &[String], if_exists: bool) -> Result<(), CliError> {
    let request = admin::topics::delete(names, options.timeout_ms());
    let response = options.session().call(Target::Controller, request).await?;
    let mut first_error = None;
    for result in &response.responses {
        let topic = result.name.as_deref().unwrap_or_default();
        let deleted = match error_of(result.error_code) {
            None => true,
            Some(ErrorCode::UnknownTopicOrPartition) if if_exists => false,
            Some(code) => {
                let error = CliError::rejected(&format!("delete topic {topic}"), code, result.error_message.as_deref());
                first_error.get_or_insert(error);
                continue;
            }
        };
        if options.json {
            json::print(&DeletedRow { topic, deleted })?;
        } else {
            print_line(&if deleted {
                format!("Deleted topic {topic}")
            } else {
                format!("Topic {topic} does not exist")
            })?;
        }
    }
    first_error.map_or(Ok(()), Err)
}
