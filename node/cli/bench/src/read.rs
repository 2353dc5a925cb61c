//! `bench read`.

use std::collections::BTreeSet;
use std::time::Instant;

use highwater_base::ids::PartitionIndex;
use highwater_cli::error::CliError;
use highwater_cli::options::ClientOptions;
use highwater_cli::{json, topic_metadata};
use highwater_client_machine::{Event, Operation, Position, TopicPartition};
use highwater_program::terminal::table::print_line;

use crate::Throughput;

/// The flags of `bench read`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The topic to consume.
    topic: String,
    #[command(flatten)]
    client: ClientOptions,
}

#[derive(serde::Serialize)]
struct Row {
    #[serde(flatten)]
    throughput: Throughput,
    records_in_all: u64,
    bytes_in_all: u64,
}

/// Runs the subcommand.
pub async fn run(args: Args) -> Result<(), CliError> {
    let mut session = args.client.session();
    let found = topic_metadata(&mut session, Some(vec![args.topic.clone()])).await?;
    let indexes = found.iter().flat_map(|topic| &topic.partitions).map(|row| PartitionIndex(row.partition_index));
    let mut unread: BTreeSet<_> = indexes.map(|index| TopicPartition::new(&args.topic, index)).collect();
    let (began, mut records_in_all, mut bytes_in_all) = (Instant::now(), 0, 0);
    session.operate(unread.iter().cloned().map(|partition| Operation::Assign { partition, from: Position::Earliest }));
    let mut last_record = began;
    while !unread.is_empty() {
        match session.next_event().await? {
            Event::Fetched { records, .. } => {
                records_in_all += records.len() as u64;
                bytes_in_all +=
                    records.iter().flat_map(|record| &record.value).map(|value| value.len() as u64).sum::<u64>();
                last_record = Instant::now();
            }
            Event::ReachedEnd { partition, .. } => {
                unread.remove(&partition);
                session.operate([Operation::Unassign(partition)]);
            }
            Event::ConsumeFailed { partition, error } => {
                return Err(CliError::Failed(format!("cannot read {partition}: {error}")));
            }
            _ => {}
        }
    }
    if records_in_all == 0 {
        return Err(CliError::Failed(format!("{} has no records; fill it with `highwater bench write`", args.topic)));
    }
    let throughput = Throughput::of(records_in_all, bytes_in_all, last_record - began);
    match args.client.json {
        true => json::print(&Row { throughput, records_in_all, bytes_in_all })?,
        false => print_line(&throughput.to_string())?,
    }
    Ok(())
}
