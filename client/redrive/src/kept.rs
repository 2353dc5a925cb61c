//! Redrives the letters of a group without a dead-letter topic, which the brokers keep with the group's state.

use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::share_groups;
use highwater_wire::describe_share_group_offsets::DescribeShareGroupOffsetsResponsePartition as PartitionRow;
use highwater_wire::{ErrorCode, RedriveRecordsResponse};

use crate::cluster::{self, Backoff};
use crate::{Cause, Driver, Options, RedriveError, Report};

/// Redrives each partition's kept letters, in the order of their offsets.
pub(crate) async fn run(
    driver: &mut impl Driver,
    options: Options<'_>,
    report: &mut Report,
) -> Result<(), RedriveError> {
    let group = options.group;
    let action = format!("read the offsets of group {group}");
    let described =
        cluster::retry(driver, options.timeout, action, async |driver| cluster::describe_offsets(driver, group).await)
            .await?;

    // The lag is unknown where the leader has not responded.
    let rows = share_groups::rows(&described).filter(|(_, row)| row.start_offset >= 0);
    for (topic, row) in rows.filter(|(_, row)| row.pending_dead_letters > 0 || row.lag < 0) {
        if options.is_dry_run {
            let action = format!("count the letters of {topic}:{}", row.partition_index);
            let redrivable = cluster::retry(driver, options.timeout, action, async |driver| {
                redrivable_max(driver, topic, row).await
            })
            .await?;
            report.redriven += redrivable.unsigned_abs();
            report.deleted += (row.pending_dead_letters - redrivable).unsigned_abs();
            continue;
        }
        let outcome = redrive_partition(driver, options, topic, row.partition_index, report).await;
        outcome.map_err(|cause| cause.during(format!("redrive the letters of {topic}:{}", row.partition_index)))?;
    }

    if report.deleted > 0 && !options.skips_deleted && !options.is_dry_run {
        return Err(Cause::NoCopy("the letter has no copy").during(format!("redrive every letter of group {group}")));
    }
    Ok(())
}

/// How many of a partition's letters can still have their records. The brokers do not list the letters' offsets.
async fn redrivable_max(driver: &mut impl Driver, topic: &str, row: &PartitionRow) -> Result<i64, Cause> {
    let topic = cluster::topic(driver, topic).await?.ok_or(Cause::Rejected(ErrorCode::UnknownTopicOrPartition))?;
    let log_start = cluster::offset(driver, &topic, row.partition_index, EARLIEST).await?;
    if log_start <= row.start_offset {
        return Ok(row.pending_dead_letters);
    }

    // The first letter's record is deleted, and the others share the log with the deliverable records.
    let log_end = cluster::offset(driver, &topic, row.partition_index, LATEST).await?;
    let deliverable = (row.lag - row.pending_dead_letters).max(0);
    Ok((log_end - log_start - deliverable).min(row.pending_dead_letters - 1).max(0))
}

/// Retries while there is progress.
async fn redrive_partition(
    driver: &mut impl Driver,
    options: Options<'_>,
    topic: &str,
    partition_index: i32,
    report: &mut Report,
) -> Result<(), Cause> {
    let mut backoff = Backoff::new(options.timeout);
    let mut next = 0;
    while next >= 0 {
        if !driver.report(report).await {
            return Err(Cause::Stopped);
        }
        match attempt(driver, options, topic, partition_index, next).await {
            Ok(response) if response.kept_next == next => backoff.wait(driver, Cause::Busy).await?,
            Ok(response) => {
                report.redriven += response.kept_redriven.unsigned_abs();
                report.deleted += response.kept_deleted.unsigned_abs();
                next = response.kept_next;
                backoff = Backoff::new(options.timeout);
            }
            Err(cause) => backoff.wait(driver, cause).await?,
        }
    }
    Ok(())
}

async fn attempt(
    driver: &mut impl Driver,
    options: Options<'_>,
    topic: &str,
    partition_index: i32,
    kept_from: i64,
) -> Result<RedriveRecordsResponse, Cause> {
    let topic = cluster::topic(driver, topic).await?.ok_or(Cause::Rejected(ErrorCode::UnknownTopicOrPartition))?;
    cluster::redrive_kept(driver, options, &topic, partition_index, kept_from).await
}
