//! `reassignment start|list|wait|cancel`.

pub mod run;
mod throttle;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Subcommand;
use highwater_base::ids::PartitionIndex;
use highwater_client_machine::TopicPartition;
use highwater_program::terminal::table::{Table, counted, list, print_line};
use serde::{Deserialize, Serialize};

use self::run::{Pace, Run, finish_running, until_interrupted};
use self::throttle::Rate;
use crate::admin::{Admin, Reassignment, partition_sizes, topics_of};
use crate::error::CliError;
use crate::options::{ClientOptions, usage};
use crate::size::format_size;
use crate::topic::{metadata, select_partitions};
use crate::{json, partition_file};

/// Move replicas to other brokers, or change a replication factor.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Reassign partitions, print the progress, and remove the throttle afterwards.
    ///
    /// After an interruption the partitions in progress continue, throttled. Run the command again for the rest.
    Start(StartArgs),
    /// List the reassignments in progress.
    List {
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Wait until no reassignment is in progress, then remove the throttles that were left behind.
    Wait {
        /// Change the rate of the throttled reassignments, in bytes per second, like 200MB; or `none`.
        #[arg(long, value_name = "RATE", value_parser = Rate::parse)]
        throttle: Option<Rate>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Cancel reassignments and remove their throttles. The partitions keep their previous replicas.
    Cancel {
        /// The topic whose reassignments to cancel.
        #[arg(required_unless_present = "all", conflicts_with = "all")]
        topic: Option<String>,
        /// Cancel only these partitions; repeatable [default: all of the topic].
        #[arg(long, short, value_name = "N", value_delimiter = ',', requires = "topic", conflicts_with = "all")]
        partition: Vec<i32>,
        /// Cancel every reassignment.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// The flags of `reassignment start`.
#[derive(Debug, clap::Args)]
pub struct StartArgs {
    /// The topic.
    #[arg(required_unless_present = "file", requires_all = ["partition", "replicas"])]
    topic: Option<String>,
    /// The partitions; repeatable.
    #[arg(long, short, value_name = "N", value_delimiter = ',')]
    partition: Vec<i32>,
    /// The brokers that are to hold each of them, the preferred leader first.
    #[arg(long, short, value_name = "BROKER,...", value_delimiter = ',')]
    replicas: Vec<i32>,
    /// A JSON file as for kafka-reassign-partitions, or from `cluster rebalance --dry-run --json`; `-` is standard
    /// input.
    #[arg(long, short, alias = "reassignment-json-file", conflicts_with_all = ["topic", "partition", "replicas"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    pace: Pace,
    /// Start all reassignments at once and return. The throttle stays until you run `reassignment wait`.
    #[arg(long, conflicts_with = "batch_size")]
    no_wait: bool,
    /// Validate and print the reassignments without starting them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientOptions,
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Start(args) => {
            // Before the signal handlers are installed, so that ctrl-c ends a read from a terminal.
            let targets = targets(&args)?;
            until_interrupted(Box::pin(start(&args, targets))).await
        }
        Command::List { client } => list_running(&client).await,
        Command::Wait { throttle, client } => until_interrupted(Box::pin(wait(&client, throttle))).await,
        Command::Cancel { topic, partition, client, .. } => cancel(&client, topic.as_deref(), &partition).await,
    }
}

/// A row of Kafka's file, without its partition.
#[derive(Deserialize)]
struct FileRow {
    replicas: Vec<i32>,
    #[serde(default)]
    log_dirs: Vec<String>,
}

/// A reassignment in JSON. The first three fields are those of Kafka's file.
#[derive(Serialize)]
pub struct ReassignmentRow<'a> {
    topic: &'a str,
    partition: i32,
    replicas: &'a [i32],
    previous_replicas: &'a [i32],
}

impl<'a> ReassignmentRow<'a> {
    /// The row of a reassignment.
    pub fn of(Reassignment { partition, from, to }: &'a Reassignment) -> Self {
        Self { topic: &partition.topic, partition: partition.index.0, replicas: to, previous_replicas: from }
    }
}

/// Prints one row for each reassignment.
pub fn print(reassignments: &[Reassignment], is_json: bool) -> Result<(), CliError> {
    if is_json {
        return Ok(reassignments.iter().try_for_each(|it| json::print(&ReassignmentRow::of(it)))?);
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO"]);
    for Reassignment { partition, from, to } in reassignments {
        table.row(vec![partition.topic.clone(), partition.index.to_string(), list(from), list(to)]);
    }
    Ok(table.print("")?)
}

/// The replicas that the command line asks for.
fn targets(args: &StartArgs) -> Result<BTreeMap<TopicPartition, Vec<i32>>, CliError> {
    let Some(path) = &args.file else {
        let partition = |index| TopicPartition::new(args.topic.clone().unwrap_or_default(), PartitionIndex(index));
        return Ok(args.partition.iter().map(|index| (partition(*index), args.replicas.clone())).collect());
    };
    let rows = partition_file::read::<FileRow>(path)?;
    if let Some((partition, _)) = rows.iter().find(|(_, row)| row.log_dirs.iter().any(|dir| dir != "any")) {
        return Err(usage(format!("{partition}: log directories cannot be chosen; remove log_dirs, or use \"any\"")));
    }
    Ok(rows.into_iter().map(|(partition, row)| (partition, row.replicas)).collect())
}

async fn start(args: &StartArgs, targets: BTreeMap<TopicPartition, Vec<i32>>) -> Result<(), CliError> {
    let (admin, is_json) = (&mut Admin::new(&args.client), args.client.json);
    let topics = topics_of(targets.keys());
    let reassignments = validate(admin, targets).await?;
    if !reassignments.is_empty() {
        print(&reassignments, is_json)?;
    } else if !is_json {
        print_line("The partitions already have these replicas")?;
    }
    if args.dry_run {
        return Ok(());
    }
    throttle::remove_finished(admin, Some(topics)).await?;
    if reassignments.is_empty() {
        return Ok(());
    }
    if args.no_wait {
        run::start(admin, &reassignments, args.pace.throttle).await?;
        if !is_json {
            print_line(
                "Started; `highwater reassignment wait` prints the progress and removes the throttle afterwards",
            )?;
        }
        return Ok(());
    }
    let mut run = Run::new(admin, &reassignments, is_json).await?;
    for batch in reassignments.chunks(args.pace.batch_size.into()) {
        run.carry_out(admin, batch, args.pace.throttle).await?;
    }
    Ok(())
}

/// Checks all targets before any is started, and leaves out those that are already reached.
async fn validate(
    admin: &mut Admin,
    targets: BTreeMap<TopicPartition, Vec<i32>>,
) -> Result<Vec<Reassignment>, CliError> {
    let brokers: BTreeSet<i32> = admin.brokers().await?.iter().map(|broker| broker.id).collect();
    let running: BTreeMap<_, _> = admin.reassignments().await?.into_iter().map(|it| (it.partition, it.from)).collect();
    let partitions = admin.partitions(Some(topics_of(targets.keys()))).await?;
    let mut reassignments = Vec::new();
    for (partition, to) in targets {
        let Some(current) = partitions.get(&partition) else {
            return Err(CliError::NotFound(format!(
                "there is no partition {partition}; see `highwater topic describe`"
            )));
        };
        if to.is_empty() || BTreeSet::from_iter(&to).len() < to.len() {
            return Err(usage(format!("{partition}: the replicas must be one or more distinct brokers")));
        }
        if let Some(unknown) = to.iter().find(|broker| !brokers.contains(broker)) {
            let hint = "see `highwater cluster describe`";
            return Err(CliError::NotFound(format!("{partition}: there is no broker {unknown}; {hint}")));
        }
        if running.contains_key(&partition) || current.replicas != to {
            let from = running.get(&partition).unwrap_or(&current.replicas).clone();
            reassignments.push(Reassignment { partition, from, to });
        }
    }
    Ok(reassignments)
}

#[derive(Serialize)]
struct RunningRow<'a> {
    #[serde(flatten)]
    reassignment: ReassignmentRow<'a>,
    bytes_done: u64,
    bytes_total: u64,
}

async fn list_running(options: &ClientOptions) -> Result<(), CliError> {
    let mut admin = Admin::new(options);
    let running = admin.reassignments().await?;
    if running.is_empty() {
        if !options.json {
            print_line("No reassignment is in progress")?;
        }
        return Ok(());
    }
    let (brokers, partitions) = (admin.brokers().await?, running.iter().map(|it| &it.partition).collect::<Vec<_>>());
    let storage = admin.storage(&brokers, Some(&partitions)).await?;
    let sizes = partition_sizes(&storage);
    let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "COPIED"]);
    for it in &running {
        let copied = |broker| storage.get(&broker)?.as_ref().ok()?.replicas.get(&it.partition).copied();
        let bytes_done = it.adding().filter_map(copied).fold(0, u64::saturating_add);
        let bytes_total = sizes.get(&it.partition).map_or(0, |size| size.saturating_mul(it.adding().count() as u64));
        if options.json {
            json::print(&RunningRow { reassignment: ReassignmentRow::of(it), bytes_done, bytes_total })?;
        }
        let copied = format!("{} of {}", format_size(bytes_done), format_size(bytes_total));
        table.row(vec![
            it.partition.topic.clone(),
            it.partition.index.to_string(),
            list(&it.from),
            list(&it.to),
            copied,
        ]);
    }
    Ok(table.print_unless(options.json)?)
}

async fn wait(options: &ClientOptions, rate: Option<Rate>) -> Result<(), CliError> {
    let has_worked = finish_running(&mut Admin::new(options), rate, options.json).await?;
    if !options.json {
        let throttles = if has_worked { ", and no throttle is left" } else { "" };
        print_line(&format!("No reassignment is in progress{throttles}"))?;
    }
    Ok(())
}

async fn cancel(options: &ClientOptions, topic: Option<&str>, indexes: &[i32]) -> Result<(), CliError> {
    let admin = &mut Admin::new(options);
    if let Some(topic) = topic {
        select_partitions(&metadata(admin.session(), Some(vec![topic.to_owned()])).await?, indexes)?;
    }
    let mut cancelled = admin.reassignments().await?;
    cancelled.retain(|Reassignment { partition, .. }| {
        topic.is_none_or(|topic| topic == partition.topic)
            && (indexes.is_empty() || indexes.contains(&partition.index.0))
    });
    let outcome = run::alter(admin, cancelled.iter().map(|it| (&it.partition, None))).await;
    throttle::remove_finished(admin, topic.map(|topic| vec![topic.to_owned()])).await?;
    outcome?;
    if options.json {
        return print(&cancelled, true);
    }
    Ok(print_line(&format!("Cancelled {}", counted(cancelled.len(), "reassignment")))?)
}
