//! `topic elect-leaders`.

use std::collections::BTreeSet;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::{Target, TopicPartition, admin};
use highwater_program::terminal::table::{counted, print_line};
use highwater_wire::ErrorCode;
use highwater_wire::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use serde::Serialize;

use crate::admin::Admin;
use crate::error::{CliError, check, error_of, explain};
use crate::json;
use crate::options::ClientOptions;
use crate::topic::{metadata, select_partitions};

/// The flags of `topic elect-leaders`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The topics.
    #[arg(value_name = "TOPIC", required_unless_present = "all", conflicts_with = "all")]
    topics: Vec<String>,
    /// Only these partitions; repeatable [default: all].
    #[arg(long, short, value_name = "N", value_delimiter = ',', conflicts_with = "all")]
    partition: Vec<i32>,
    /// All partitions of all topics.
    #[arg(long)]
    all: bool,
    /// Give partitions without a leader any running replica as their leader. Acknowledged records may be lost.
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// An election type, with its code in requests.
#[derive(Clone, Copy, Debug)]
pub enum Election {
    /// The first replica, if it is in sync.
    Preferred = 0,
    /// Any running replica, if there is no leader.
    Unclean = 1,
}

#[derive(Serialize)]
struct ElectionRow<'a> {
    topic: &'a str,
    partition: i32,
    elected: bool,
    error: Option<String>,
}

/// Runs the subcommand.
pub async fn run(args: &Args) -> Result<(), CliError> {
    let admin = &mut Admin::new(&args.client);
    let named = match args.all {
        true => None,
        false => {
            Some(select_partitions(&metadata(admin.session(), Some(args.topics.clone())).await?, &args.partition)?)
        }
    };
    let election = if args.unclean { Election::Unclean } else { Election::Preferred };
    let outcomes = elect(admin, election, named.as_ref()).await?;
    for (partition, error) in &outcomes {
        let error = error.map(explain);
        if args.client.json {
            let (topic, elected) = (partition.topic.as_str(), error.is_none());
            json::print(&ElectionRow { topic, partition: partition.index.0, elected, error })?;
        } else if let Some(error) = error {
            eprintln!("highwater: {partition}: {error}");
        } else {
            print_line(&format!("Elected a leader for {partition}"))?;
        }
    }
    if outcomes.is_empty() && !args.client.json {
        print_line("No election is needed")?;
    }
    match outcomes.iter().filter(|(_, error)| error.is_some()).count() {
        0 => Ok(()),
        failed => Err(CliError::Failed(format!(
            "the election failed for {}; `highwater cluster health` shows which brokers are down",
            counted(failed, "partition")
        ))),
    }
}

/// Asks for elections in some partitions, or in all.
pub fn election_request(
    election: Election,
    partitions: Option<&BTreeSet<TopicPartition>>,
    timeout_ms: i32,
) -> ElectLeadersRequest {
    let topic_partitions = partitions.map(|partitions| {
        let topics = admin::by_topic(partitions.iter().map(|partition| (partition, partition.index.0))).into_iter();
        topics.map(|(topic, partitions)| TopicPartitions { topic, partitions }).collect()
    });
    ElectLeadersRequest { election_type: election as i8, topic_partitions, timeout_ms }
}

/// Holds elections in some partitions, or in all. Returns those that needed one, each with its error if it failed.
pub async fn elect(
    admin: &mut Admin,
    election: Election,
    partitions: Option<&BTreeSet<TopicPartition>>,
) -> Result<Vec<(TopicPartition, Option<ErrorCode>)>, CliError> {
    let request = election_request(election, partitions, admin.timeout_ms());
    let response = admin.call(Target::Any, request, |response| response.error_code).await?;
    check("elect leaders", response.error_code, &None)?;
    let mut outcomes = Vec::new();
    for topic in &response.replica_election_results {
        let partition = |index| TopicPartition::new(&topic.topic, PartitionIndex(index));
        outcomes
            .extend(topic.partition_result.iter().map(|row| (partition(row.partition_id), error_of(row.error_code))));
    }
    outcomes.retain(|(_, error)| *error != Some(ErrorCode::ElectionNotNeeded));
    outcomes.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(outcomes)
}
