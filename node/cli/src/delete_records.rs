//! `topic delete-records`. Every offset is resolved and checked before anything is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_client::Session;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Isolation, Position, Target, TopicPartition, admin};
use highwater_program::terminal::table::Table;
use highwater_wire::metadata::MetadataResponseTopic;
use serde::{Deserialize, Serialize};

use crate::admin::topics_of;
use crate::consume::parse_position;
use crate::error::{CliError, check};
use crate::offsets::required_offsets;
use crate::options::{ClientOptions, usage};
use crate::topic::{metadata, select_partitions};
use crate::{json, partition_file};

/// The flags of `topic delete-records`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The topics.
    #[arg(value_name = "TOPIC", required_unless_present = "file", requires = "before")]
    topics: Vec<String>,
    /// Only these partitions; repeatable [default: all].
    #[arg(long, short, value_name = "N", value_delimiter = ',')]
    partition: Vec<i32>,
    /// The first record to keep: an offset, `@` followed by a time like 2026-01-31T12:00:00Z, or `latest` to keep none.
    #[arg(long, value_name = "WHERE", value_parser = parse_position)]
    before: Option<Position>,
    /// A JSON file as for kafka-delete-records; `-` is standard input.
    #[arg(long, short, alias = "offset-json-file", conflicts_with_all = ["topics", "partition", "before"])]
    file: Option<PathBuf>,
    /// Print the new start offsets and delete nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// A row of Kafka's file, without its partition.
#[derive(Deserialize)]
struct FileRow {
    /// -1 is the high watermark.
    offset: i64,
}

/// What is deleted from one partition.
struct Deletion {
    partition: TopicPartition,
    leader: i32,
    start_before: i64,
    start_after: i64,
    end: i64,
}

#[derive(Serialize)]
struct DeletedRow<'a> {
    topic: &'a str,
    partition: i32,
    previous_start_offset: i64,
    start_offset: i64,
    end_offset: i64,
    deleted: bool,
}

/// Runs the subcommand.
pub async fn run(args: &Args) -> Result<(), CliError> {
    let mut session = args.client.session();
    let planned = plan(&mut session, args).await?;
    let (mut done, mut first_error) = (Vec::new(), None);
    let mut leaders: BTreeMap<i32, Vec<Deletion>> = BTreeMap::new();
    for deletion in planned {
        match args.dry_run || deletion.start_after == deletion.start_before {
            true => done.push(deletion),
            false => leaders.entry(deletion.leader).or_default().push(deletion),
        }
    }
    for (leader, deletions) in leaders {
        if let Err(error) = delete(&mut session, args.client.timeout_ms(), leader, deletions, &mut done).await {
            first_error.get_or_insert(error);
        }
    }
    done.sort_by(|a, b| a.partition.cmp(&b.partition));
    let printed = print(&done, args);
    first_error.map_or(printed, Err)
}

async fn plan(session: &mut Session, args: &Args) -> Result<Vec<Deletion>, CliError> {
    let mut wanted = BTreeMap::new();
    if let Some(path) = &args.file {
        for (partition, FileRow { offset }) in partition_file::read(path)? {
            let before = parse_position(&if offset == -1 { "latest".to_owned() } else { offset.to_string() });
            let before = before.map_err(|_| usage(format!("{partition}: the offset must be at least 0, or -1")))?;
            wanted.insert(partition, before);
        }
    }
    let names = args.topics.iter().cloned().chain(topics_of(wanted.keys()));
    let topics = metadata(session, Some(BTreeSet::from_iter(names).into_iter().collect())).await?;
    let existing = select_partitions(&topics, &args.partition)?;
    if let Some(missing) = wanted.keys().find(|partition| !existing.contains(partition)) {
        return Err(CliError::NotFound(format!("there is no partition {missing}; see `highwater topic describe`")));
    }
    if let Some(before) = args.before {
        if matches!(before, Position::Offset(_)) && args.partition.is_empty() && existing.len() > 1 {
            return Err(usage("offsets differ between partitions: name those that you mean with --partition"));
        }
        wanted.extend(existing.into_iter().map(|partition| (partition, before)));
    }
    let mut deletions = Vec::new();
    for topic in topics {
        deletions.extend(resolve(session, topic, &wanted, args.before).await?);
    }
    Ok(deletions)
}

/// The deletions in one topic. Only `--before` can give a time, so there is at most one.
async fn resolve(
    session: &mut Session,
    topic: MetadataResponseTopic,
    wanted: &BTreeMap<TopicPartition, Position>,
    before: Option<Position>,
) -> Result<Vec<Deletion>, CliError> {
    let (name, mut partitions) = (topic.name.unwrap_or_default(), topic.partitions);
    let partition_of = |index| TopicPartition::new(&name, PartitionIndex(index));
    partitions.retain(|row| wanted.contains_key(&partition_of(row.partition_index)));
    let isolation = Isolation::ReadUncommitted;
    let starts = required_offsets(session, &name, &partitions, EARLIEST, isolation).await?;
    // Before the lookup by time: if that finds nothing, records that arrive meanwhile must be kept.
    let ends = required_offsets(session, &name, &partitions, LATEST, isolation).await?;
    let by_time = match before {
        Some(Position::Timestamp(time)) => {
            required_offsets(session, &name, &partitions, time.0.max(0), isolation).await?
        }
        _ => BTreeMap::new(),
    };
    let mut deletions = Vec::new();
    for row in &partitions {
        let index = row.partition_index;
        let (partition, start, end) = (partition_of(index), starts[&index], ends[&index]);
        let offset = match wanted[&partition] {
            Position::Earliest => start,
            Position::Latest => end,
            Position::Timestamp(_) => by_time.get(&index).copied().filter(|offset| *offset >= 0).unwrap_or(end),
            Position::Offset(offset) if offset.0 <= end => offset.0,
            Position::Offset(offset) => {
                return Err(CliError::Failed(format!(
                    "{partition} ends at offset {end}, before {offset}; `--before latest` deletes all its records"
                )));
            }
        };
        let start_after = offset.max(start);
        deletions.push(Deletion { partition, leader: row.leader_id, start_before: start, start_after, end });
    }
    Ok(deletions)
}

/// Deletes from the partitions of one leader, and adds those that succeed to `done`.
async fn delete(
    session: &mut Session,
    timeout_ms: i32,
    leader: i32,
    deletions: Vec<Deletion>,
    done: &mut Vec<Deletion>,
) -> Result<(), CliError> {
    let log_starts = deletions.iter().map(|deletion| (&deletion.partition, deletion.start_after));
    let request = admin::partitions::delete_records(log_starts, timeout_ms);
    let response = session.call(Target::Broker(BrokerId(leader)), request).await?;

    let mut pending: BTreeMap<_, _> = deletions.into_iter().map(|it| (it.partition.clone(), it)).collect();
    let mut outcome = Ok(());
    for topic in &response.topics {
        for row in &topic.partitions {
            let partition = TopicPartition::new(&topic.name, PartitionIndex(row.partition_index));
            match check(&format!("delete records from {partition}"), row.error_code, &None) {
                Ok(()) => {
                    done.extend(pending.remove(&partition).map(|it| Deletion { start_after: row.low_watermark, ..it }))
                }
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
    }
    outcome
}

fn print(deletions: &[Deletion], args: &Args) -> Result<(), CliError> {
    let new_start = if args.dry_run { "WOULD START AT" } else { "NEW START" };
    let mut table = Table::new(&["TOPIC", "PARTITION", "OLD START", new_start, "END"]);
    for Deletion { partition, start_before, start_after, end, .. } in deletions {
        if args.client.json {
            json::print(&DeletedRow {
                topic: &partition.topic,
                partition: partition.index.0,
                previous_start_offset: *start_before,
                start_offset: *start_after,
                end_offset: *end,
                deleted: !args.dry_run && start_after > start_before,
            })?;
        }
        let names = [partition.topic.clone(), partition.index.to_string()];
        table.row(names.into_iter().chain([start_before, start_after, end].map(i64::to_string)).collect());
    }
    Ok(table.print_unless(args.client.json || deletions.is_empty())?)
}
