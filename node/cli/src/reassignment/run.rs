//! Carries out reassignments batch by batch, and reports their progress.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::pin::Pin;
use std::time::Duration;

use highwater_client_machine::{Target, TopicPartition, admin};
use highwater_program::signals::Signals;
use highwater_program::terminal::table::{counted, list, print_line};
use highwater_wire::ErrorCode;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::throttle::{self, Rate};
use crate::admin::{Admin, Reassignment, partition_sizes, topics_of};
use crate::error::{CliError, check, error_of};
use crate::json;
use crate::size::format_size;

/// Interval between two checks of the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between two progress lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// How long a broker's metadata may lag behind the controller's.
const METADATA_LAG_MAX: Duration = Duration::from_secs(5);

/// How fast reassignments are carried out.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Pace {
    /// Replication rate limit of each broker, in bytes per second, like 500kB or 200MB; or `none`. It must exceed the
    /// rate at which the partitions are written.
    #[arg(long, value_name = "RATE", default_value = "50MB", value_parser = Rate::parse)]
    pub throttle: Rate,
    /// Number of partitions that are reassigned at the same time.
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=500))]
    pub batch_size: u16,
}

/// A series of reassignments.
pub struct Run {
    sizes: BTreeMap<TopicPartition, u64>,
    /// The state after the last complete batch.
    progress: ProgressRow,
    report_at: Instant,
    is_json: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
struct ProgressRow {
    partitions_done: usize,
    partitions_total: usize,
    bytes_done: u64,
    bytes_total: u64,
    /// Brokers that are down and are to receive a replica.
    waiting_for_brokers: Vec<i32>,
}

impl Run {
    /// Measures the partitions. Starts nothing.
    pub async fn new(admin: &mut Admin, reassignments: &[Reassignment], is_json: bool) -> Result<Self, CliError> {
        let partitions: Vec<_> = reassignments.iter().map(|it| &it.partition).collect();
        let brokers = admin.brokers().await?;
        let sizes = partition_sizes(&admin.storage(&brokers, Some(&partitions)).await?);
        let mut run = Self { sizes, progress: ProgressRow::default(), report_at: Instant::now(), is_json };
        run.progress.partitions_total = reassignments.len();
        run.progress.bytes_total = run.bytes_of(reassignments);
        Ok(run)
    }

    /// Starts a batch and waits for it. Fails if another command cancels or replaces a part of it.
    pub async fn carry_out(&mut self, admin: &mut Admin, batch: &[Reassignment], rate: Rate) -> Result<(), CliError> {
        start(admin, batch, rate).await?;
        self.wait(admin, batch).await.map_err(unfinished)?;
        verify(admin, batch).await?;
        self.count_done(batch)
    }

    /// Takes reassignments out of the totals.
    pub fn skip(&mut self, skipped: &[Reassignment]) {
        self.progress.partitions_total -= skipped.len();
        self.progress.bytes_total = self.progress.bytes_total.saturating_sub(self.bytes_of(skipped));
    }

    /// Waits until no partition of `batch` is being reassigned, then removes their throttles.
    async fn wait(&mut self, admin: &mut Admin, batch: &[Reassignment]) -> Result<(), CliError> {
        loop {
            let running: BTreeSet<_> = admin.reassignments().await?.into_iter().map(|it| it.partition).collect();
            let (running, done): (Vec<_>, Vec<_>) = batch.iter().partition(|it| running.contains(&it.partition));
            if running.is_empty() {
                break;
            }
            if Instant::now() >= self.report_at {
                let progress = self.measure(admin, &running, &done).await?;
                self.report(&progress)?;
            }
            sleep(POLL_INTERVAL).await;
        }
        throttle::remove_finished(admin, Some(topics_of(batch.iter().map(|it| &it.partition)))).await.map(drop)
    }

    async fn measure(
        &self,
        admin: &mut Admin,
        running: &[&Reassignment],
        done: &[&Reassignment],
    ) -> Result<ProgressRow, CliError> {
        let receivers: BTreeSet<i32> = running.iter().flat_map(|it| it.adding()).collect();
        let mut brokers = admin.brokers().await?;
        brokers.retain(|broker| receivers.contains(&broker.id));
        let partitions: Vec<_> = running.iter().map(|it| &it.partition).collect();
        let storage = admin.storage(&brokers, Some(&partitions)).await?;
        let responding = |broker: i32| storage.get(&broker).and_then(|storage| storage.as_ref().ok());
        let copied = |partition: &TopicPartition, broker: i32| {
            Some(self.size_of(partition).min(*responding(broker)?.replicas.get(partition)?))
        };
        let copied = running.iter().flat_map(|it| it.adding().filter_map(|broker| copied(&it.partition, broker)));
        let bytes = copied.fold(self.bytes_of(done.iter().copied()), u64::saturating_add);
        Ok(ProgressRow {
            partitions_done: self.progress.partitions_done + done.len(),
            bytes_done: self.progress.bytes_done.saturating_add(bytes),
            waiting_for_brokers: receivers.iter().copied().filter(|broker| responding(*broker).is_none()).collect(),
            ..self.progress
        })
    }

    fn count_done(&mut self, batch: &[Reassignment]) -> Result<(), CliError> {
        self.progress.partitions_done += batch.len();
        self.progress.bytes_done = self.progress.bytes_done.saturating_add(self.bytes_of(batch));
        if self.progress.partitions_done == self.progress.partitions_total || Instant::now() >= self.report_at {
            self.report(&self.progress.clone())?;
        }
        Ok(())
    }

    fn report(&mut self, progress: &ProgressRow) -> Result<(), CliError> {
        self.report_at = Instant::now() + REPORT_INTERVAL;
        if self.is_json {
            return Ok(json::print(progress)?);
        }
        let waiting = match progress.waiting_for_brokers.as_slice() {
            [] => String::new(),
            [broker] => format!("; waiting for broker {broker}, which is down"),
            brokers => format!("; waiting for brokers {}, which are down", list(brokers)),
        };
        Ok(print_line(&format!(
            "{} of {} reassigned, {} of {} copied{waiting}",
            progress.partitions_done,
            counted(progress.partitions_total, "partition"),
            format_size(progress.bytes_done),
            format_size(progress.bytes_total)
        ))?)
    }

    fn size_of(&self, partition: &TopicPartition) -> u64 {
        self.sizes.get(partition).copied().unwrap_or(0)
    }

    /// The bytes that reassignments copy.
    fn bytes_of<'a>(&self, reassignments: impl IntoIterator<Item = &'a Reassignment>) -> u64 {
        let copies = reassignments.into_iter().flat_map(|it| it.adding().map(|_| self.size_of(&it.partition)));
        copies.fold(0, u64::saturating_add)
    }
}

/// Waits until no reassignment is in progress, whoever started it, and removes all throttles that were left behind.
/// A `rate` replaces that of the throttled ones. Returns whether there was anything to do.
pub async fn finish_running(admin: &mut Admin, rate: Option<Rate>, is_json: bool) -> Result<bool, CliError> {
    let mut has_waited = false;
    loop {
        let running = admin.reassignments().await?;
        if running.is_empty() {
            return Ok(throttle::remove_finished(admin, None).await? || has_waited);
        }
        if !is_json {
            print_line(&format!("Waiting for {} in progress", counted(running.len(), "reassignment")))?;
        }
        if let Some(rate) = rate {
            throttle::adjust(admin, &running, rate).await?;
        }
        let mut run = Run::new(admin, &running, is_json).await?;
        run.wait(admin, &running).await.map_err(unfinished)?;
        run.count_done(&running)?;
        has_waited = true;
    }
}

/// Throttles and starts reassignments. If some are rejected, the others still run.
pub async fn start(admin: &mut Admin, reassignments: &[Reassignment], rate: Rate) -> Result<(), CliError> {
    let started = async {
        throttle::add(admin, reassignments, rate).await?;
        alter(admin, reassignments.iter().map(|it| (&it.partition, Some(it.to.clone())))).await
    };
    let started = started.await;
    if started.is_err() {
        // The first error is the one to report; the next command removes what this cannot.
        let _ = throttle::remove_finished(admin, Some(topics_of(reassignments.iter().map(|it| &it.partition)))).await;
    }
    started
}

/// Sets the target replicas of partitions; `None` cancels a reassignment, unless it has ended already.
pub async fn alter<'a>(
    admin: &mut Admin,
    targets: impl Iterator<Item = (&'a TopicPartition, Option<Vec<i32>>)>,
) -> Result<(), CliError> {
    let request = admin::partitions::reassign(targets, admin.timeout_ms());
    let response = admin.call(Target::Any, request, |response| response.error_code).await?;
    check("reassign partitions", response.error_code, &response.error_message)?;
    for topic in &response.responses {
        for row in &topic.partitions {
            if error_of(row.error_code) != Some(ErrorCode::NoReassignmentInProgress) {
                let what = format!("change the reassignment of {}-{}", topic.name, row.partition_index);
                check(&what, row.error_code, &row.error_message)?;
            }
        }
    }
    Ok(())
}

/// Checks that reassignments which have ended have reached their targets.
async fn verify(admin: &mut Admin, batch: &[Reassignment]) -> Result<(), CliError> {
    let deadline = Instant::now() + METADATA_LAG_MAX;
    loop {
        let partitions = admin.partitions(Some(topics_of(batch.iter().map(|it| &it.partition)))).await?;
        let mut existing = batch.iter().filter_map(|it| Some((it, &partitions.get(&it.partition)?.replicas)));
        let Some((missed, replicas)) = existing.find(|(it, replicas)| it.to != **replicas) else { return Ok(()) };
        if Instant::now() >= deadline {
            return Err(CliError::Failed(format!(
                "the reassignment of {} was cancelled or replaced: its replicas are {}, not {}; no more are started",
                missed.partition,
                list(replicas),
                list(&missed.to)
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Runs `work` until it ends or a signal arrives. Throttles stay after a signal, because the reassignments go on.
pub async fn until_interrupted(work: Pin<Box<dyn Future<Output = Result<(), CliError>> + '_>>) -> Result<(), CliError> {
    let mut signals =
        Signals::listen().map_err(|error| CliError::Failed(format!("cannot wait for signals: {error}")))?;
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = signals.next() => Err(unfinished("interrupted")),
    };
    match outcome {
        // Elsewhere a closed pipe is a success, but here it leaves the work unfinished.
        Err(error @ CliError::Output(_)) => Err(unfinished(error)),
        outcome => outcome,
    }
}

/// The error of a command that ends while its reassignments go on.
fn unfinished(cause: impl Display) -> CliError {
    CliError::Failed(format!(
        "{cause}; reassignments in progress continue, with their throttles. Run the command again to finish and remove \
         the throttles, or `highwater reassignment cancel --all`"
    ))
}
