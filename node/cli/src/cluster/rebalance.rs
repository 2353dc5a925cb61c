//! `cluster rebalance`: measures the cluster, has `balance` make a plan, and carries it out.
//!
//! The command keeps no state. After an interruption it waits for what is in progress, and plans the rest again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::TopicPartition;
use highwater_program::terminal::table::{Table, counted, print_line};
use serde::Serialize;

use crate::admin::{Admin, Broker, Partition, Reassignment, Storage, partition_sizes, topics_of};
use crate::election::{self, Election};
use crate::error::CliError;
use crate::options::ClientOptions;
use crate::reassignment::run::{Pace, Run, finish_running, until_interrupted};
use crate::reassignment::{self, ReassignmentRow};
use crate::size::format_size;
use crate::{balance, json};

/// The flags of `cluster rebalance`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print the plan and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pace: Pace,
    /// Move nothing between brokers whose sizes differ by at most this percentage of the mean.
    #[arg(long, value_name = "PERCENT", default_value_t = 5, value_parser = clap::value_parser!(u8).range(0..=100))]
    tolerance: u8,
    /// Move nothing to or from these brokers; repeatable. Drained brokers are always excluded.
    #[arg(long, value_name = "BROKER", value_delimiter = ',')]
    exclude: Vec<i32>,
    #[command(flatten)]
    client: ClientOptions,
}

/// Runs the subcommand.
pub async fn run(args: &Args) -> Result<(), CliError> {
    until_interrupted(Box::pin(rebalance(args))).await
}

async fn rebalance(args: &Args) -> Result<(), CliError> {
    let (admin, is_json) = (&mut Admin::new(&args.client), args.client.json);
    if !args.dry_run {
        finish_running(admin, Some(args.pace.throttle), is_json).await?;
    }
    let cluster = Cluster::read(admin, &args.exclude).await?;
    let plan = cluster.plan(args.tolerance);
    plan.print(args)?;
    cluster.check_space(&plan)?;
    if args.dry_run {
        return Ok(());
    }
    carry_out(admin, &plan.reassignments, args).await?;
    // For all partitions, to include those of an interrupted run. A replica that cannot lead yet is left to the
    // controller's periodic election.
    election::elect(admin, Election::Preferred, None).await.map(drop)
}

async fn carry_out(admin: &mut Admin, reassignments: &[Reassignment], args: &Args) -> Result<(), CliError> {
    let mut run = Run::new(admin, reassignments, args.client.json).await?;
    for batch in reassignments.chunks(args.pace.batch_size.into()) {
        let current = admin.partitions(Some(topics_of(batch.iter().map(|it| &it.partition)))).await?;
        let is_current = |it: &Reassignment| current.get(&it.partition).is_some_and(|now| now.replicas == it.from);
        let (batch, outdated): (Vec<_>, Vec<_>) = batch.iter().cloned().partition(is_current);
        for Reassignment { partition, .. } in &outdated {
            eprintln!("highwater: skipping {partition}, which was reassigned or deleted after the plan was made");
        }
        run.skip(&outdated);
        run.carry_out(admin, &batch, args.pace.throttle).await?;
    }
    Ok(())
}

/// What a plan is made from.
struct Cluster {
    brokers: Vec<Broker>,
    /// The storage of the brokers that may gain and lose replicas.
    eligible: BTreeMap<i32, Storage>,
    /// The partitions, with the target replicas of those that are being reassigned.
    partitions: BTreeMap<TopicPartition, Partition>,
    running: BTreeSet<TopicPartition>,
    sizes: BTreeMap<TopicPartition, u64>,
}

impl Cluster {
    async fn read(admin: &mut Admin, excluded: &[i32]) -> Result<Self, CliError> {
        let brokers = admin.brokers().await?;
        if let Some(unknown) = excluded.iter().find(|id| brokers.iter().all(|broker| broker.id != **id)) {
            return Err(CliError::NotFound(format!("there is no broker {unknown}; see `highwater cluster describe`")));
        }
        let mut storage = admin.storage(&brokers, None).await?;
        let sizes = partition_sizes(&storage);
        let has_store = |storage: &Storage| storage.remote.as_ref().is_some_and(|remote| !remote.lacks_claim);
        let needs_store = storage.values().flatten().any(has_store);
        let mut eligible = BTreeMap::new();
        for id in brokers.iter().map(|broker| broker.id).filter(|id| !excluded.contains(id)) {
            let state = match storage.remove(&id) {
                Some(Ok(storage)) if needs_store && !has_store(&storage) && !storage.is_drained => {
                    "cannot use the cluster's object store; check its remote.storage.url".to_owned()
                }
                Some(Ok(storage)) => {
                    eligible.extend((!storage.is_drained).then_some((id, storage)));
                    continue;
                }
                Some(Err(reason)) => format!("does not respond ({reason}); start it"),
                None => "is down; start it".to_owned(),
            };
            return Err(CliError::Failed(format!(
                "broker {id} {state}, or rebalance the others with `--exclude {id}`"
            )));
        }
        let mut partitions = admin.partitions(None).await?;
        let mut running = BTreeSet::new();
        for Reassignment { partition, to, .. } in admin.reassignments().await? {
            partitions.entry(partition.clone()).and_modify(|partition| partition.replicas = to);
            running.insert(partition);
        }
        Ok(Self { brokers, eligible, partitions, running, sizes })
    }

    fn plan(&self, tolerance_percent: u8) -> Plan {
        let broker = |broker: &Broker| balance::Broker {
            id: broker.id,
            rack: broker.rack.clone(),
            is_eligible: self.eligible.contains_key(&broker.id),
        };
        let brokers: Vec<_> = self.brokers.iter().map(broker).collect();
        let before = self.planner_input();
        let (names, mut after): (Vec<_>, _) = (self.partitions.keys().collect(), before.clone());
        let mut changes = balance::plan(&brokers, &before, tolerance_percent);
        // Partitions of similar size share a batch, so that it does not wait for a single one.
        changes.sort_by_key(|change| Reverse(before[change.partition].bytes));
        let mut reassignments = Vec::new();
        let mut incoming = BTreeMap::new();
        for balance::Change { partition: at, replicas } in changes {
            after[at].replicas.clone_from(&replicas);
            let it = Reassignment { partition: names[at].clone(), from: before[at].replicas.clone(), to: replicas };
            for broker in it.adding() {
                let bytes: &mut u64 = incoming.entry(broker).or_default();
                *bytes = bytes.saturating_add(before[at].bytes);
            }
            reassignments.push(it);
        }
        let (before, after) = (Share::of_each(&before), Share::of_each(&after));
        let row = |broker: balance::Broker| BrokerRow {
            broker: broker.id,
            rack: broker.rack,
            excluded: !broker.is_eligible,
            before: before.get(&broker.id).copied().unwrap_or_default(),
            after: after.get(&broker.id).copied().unwrap_or_default(),
            bytes_incoming: incoming.get(&broker.id).copied().unwrap_or(0),
        };
        Plan { brokers: brokers.into_iter().map(row).collect(), reassignments }
    }

    fn planner_input(&self) -> Vec<balance::Partition> {
        let down: BTreeSet<i32> = self.brokers.iter().filter(|broker| broker.is_down).map(|broker| broker.id).collect();
        let topics = topics_of(self.partitions.keys());
        let partition = |(name, partition): (&TopicPartition, &Partition)| balance::Partition {
            topic: topics.partition_point(|topic| *topic < name.topic),
            bytes: self.sizes.get(name).copied().unwrap_or(0),
            replicas: partition.replicas.clone(),
            is_pinned: partition.leader.is_none()
                || self.running.contains(name)
                || partition.replicas.iter().any(|broker| down.contains(broker)),
        };
        self.partitions.iter().map(partition).collect()
    }

    /// Fails if a broker has no space for its new replicas. Those that it loses may be deleted only afterwards.
    fn check_space(&self, plan: &Plan) -> Result<(), CliError> {
        for BrokerRow { broker, bytes_incoming, .. } in &plan.brokers {
            let disks = self.eligible.get(broker).into_iter().flat_map(|storage| &storage.disks);
            let free = disks.map(|(_, free)| *free).reduce(u64::saturating_add);
            if let Some(free) = free.filter(|free| free < bytes_incoming) {
                return Err(CliError::Failed(format!(
                    "broker {broker} would receive {} but has {} free; enlarge its disk, or use `--exclude {broker}`",
                    format_size(*bytes_incoming),
                    format_size(free)
                )));
            }
        }
        Ok(())
    }
}

struct Plan {
    brokers: Vec<BrokerRow>,
    reassignments: Vec<Reassignment>,
}

/// A plan in JSON, which is also a file for `reassignment start` and for Kafka's tool.
#[derive(Serialize)]
struct PlanRow<'a> {
    version: u32,
    bytes: u64,
    brokers: &'a [BrokerRow],
    partitions: Vec<ReassignmentRow<'a>>,
}

#[derive(Serialize)]
struct BrokerRow {
    broker: i32,
    rack: Option<String>,
    excluded: bool,
    before: Share,
    after: Share,
    bytes_incoming: u64,
}

/// What a broker holds.
#[derive(Clone, Copy, Default, Serialize)]
struct Share {
    replicas: usize,
    leaders: usize,
    bytes: u64,
}

impl Share {
    fn of_each(partitions: &[balance::Partition]) -> BTreeMap<i32, Self> {
        let mut shares: BTreeMap<i32, Self> = BTreeMap::new();
        for partition in partitions {
            for (at, broker) in partition.replicas.iter().enumerate() {
                let share = shares.entry(*broker).or_default();
                share.replicas += 1;
                share.leaders += usize::from(at == 0);
                share.bytes = share.bytes.saturating_add(partition.bytes);
            }
        }
        shares
    }
}

impl Plan {
    fn print(&self, args: &Args) -> Result<(), CliError> {
        let bytes = self.brokers.iter().map(|row| row.bytes_incoming).fold(0, u64::saturating_add);
        if args.client.json {
            let partitions = self.reassignments.iter().map(ReassignmentRow::of).collect();
            return Ok(json::print(&PlanRow { version: 1, bytes, brokers: &self.brokers, partitions })?);
        }
        if args.dry_run && !self.reassignments.is_empty() {
            reassignment::print(&self.reassignments, false)?;
            print_line("")?;
        }
        self.print_brokers()?;
        let (partitions, size) = (counted(self.reassignments.len(), "partition"), format_size(bytes));
        let limit = args.pace.throttle.0.map(|rate| format!(", at up to {}/s per broker", format_size(rate)));
        let limit = limit.unwrap_or_default();
        Ok(print_line(&match (self.reassignments.is_empty(), args.dry_run) {
            (true, _) => {
                "Nothing to move: the cluster is as balanced as its racks and partition sizes allow".to_owned()
            }
            (false, true) => format!("This would reassign {partitions} and copy {size}{limit}"),
            (false, false) => format!("Reassigning {partitions} and copying {size}{limit}"),
        })?)
    }

    fn print_brokers(&self) -> Result<(), CliError> {
        let change =
            |before: String, after: String| if before == after { after } else { format!("{before} -> {after}") };
        let mut table = Table::new(&["BROKER", "RACK", "REPLICAS", "LEADERS", "SIZE", ""]);
        for BrokerRow { broker, rack, excluded, before, after, .. } in &self.brokers {
            table.row(vec![
                broker.to_string(),
                rack.clone().unwrap_or_default(),
                change(before.replicas.to_string(), after.replicas.to_string()),
                change(before.leaders.to_string(), after.leaders.to_string()),
                change(format_size(before.bytes), format_size(after.bytes)),
                if *excluded { "excluded" } else { "" }.to_owned(),
            ]);
        }
        Ok(table.print("")?)
    }
}
