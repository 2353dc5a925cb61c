//! The requests about share groups, and their partitions in `group describe`.

use highwater_client::{Clock, Session, SessionError};
use highwater_client_machine::admin::share_groups::{self, Backlog};
use highwater_client_machine::{CallError, Target};
use highwater_program::terminal::table::Table;
use highwater_wire::ErrorCode;
use highwater_wire::describe_share_group_offsets::DescribeShareGroupOffsetsResponseGroup;
use highwater_wire::share_group_describe::DescribedGroup;
use serde::Serialize;

use super::rejected;
use super::reset::Targets;
use crate::coordinator::call_with_retries;
use crate::error::{CliError, error_of};
use crate::options::ClientOptions;

/// A partition of a share group. Values are missing while its leader does not respond.
#[derive(Serialize)]
pub struct PartitionRow {
    topic: String,
    partition: i32,
    start_offset: Option<i64>,
    pub lag: Option<i64>,
    retrying: Option<i64>,
    pending_dead_letters: Option<i64>,
    oldest_age_ms: Option<i64>,
}

/// The group with its members; `None` unless it is a share group. Retries while the coordinator is loading.
pub async fn find(
    session: &mut Session,
    options: &ClientOptions,
    coordinator: &Target,
    group: &str,
) -> Result<Option<DescribedGroup>, CliError> {
    let request = share_groups::describe([group]);
    let outcome = call_with_retries(session, options, coordinator.clone(), request, |response| {
        response.groups.first().map(|row| row.error_code)
    })
    .await;
    let row = match outcome {
        Err(SessionError::Call(CallError::Unsupported(_))) => return Ok(None),
        response => response?.groups.into_iter().next().ok_or_else(|| omitted(group))?,
    };

    match error_of(row.error_code) {
        None => Ok(Some(row)),
        Some(ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId | ErrorCode::UnsupportedVersion) => Ok(None),
        Some(code) => Err(rejected(&format!("describe group {group}"), code)),
    }
}

/// The group's start offsets and lags.
pub async fn offsets(
    session: &mut Session,
    options: &ClientOptions,
    coordinator: &Target,
    group: &str,
) -> Result<DescribeShareGroupOffsetsResponseGroup, CliError> {
    let request = share_groups::describe_offsets([group]);
    let response = call_with_retries(session, options, coordinator.clone(), request, |response| {
        response.groups.first().map(|row| row.error_code)
    })
    .await?;

    let row = response.groups.into_iter().next().ok_or_else(|| omitted(group))?;
    match error_of(row.error_code) {
        None => Ok(row),
        Some(code) => Err(rejected(&format!("read the offsets of group {group}"), code)),
    }
}

/// Sets the start offsets, and creates the group if it does not exist.
pub async fn reset(
    session: &mut Session,
    options: &ClientOptions,
    coordinator: &Target,
    group: &str,
    targets: &Targets,
) -> Result<(), CliError> {
    let request = share_groups::alter_offsets(group, targets);
    let response =
        call_with_retries(session, options, coordinator.clone(), request, |response| Some(response.error_code)).await?;

    let action = format!("reset the offsets of group {group}");
    match share_groups::alter_error(&response) {
        None => Ok(()),
        Some(ErrorCode::GroupIdNotFound) => Err(CliError::Failed(format!("cannot {action}: it is not a share group"))),
        Some(ErrorCode::PolicyViolation) => {
            Err(CliError::Failed(format!("cannot {action}: {}", response.error_message.unwrap_or_default())))
        }
        Some(code) => Err(rejected(&action, code)),
    }
}

/// Fails if the coordinator would reject the reset because it skips a pending dead letter.
pub fn check_reset(group: &DescribeShareGroupOffsetsResponseGroup, targets: &Targets) -> Result<(), CliError> {
    for (topic, row) in share_groups::rows(group) {
        let Some(&target) = targets.get(&(topic.to_owned(), row.partition_index)) else { continue };
        if (0..target).contains(&row.first_letter_offset) {
            return Err(CliError::Failed(format!(
                "cannot reset the offsets of group {}: the reset would drop pending dead letters, from offset {} of \
                 {topic}-{}; redrive them first, or delete the group's offsets",
                group.group_id, row.first_letter_offset, row.partition_index
            )));
        }
    }
    Ok(())
}

/// The rows for the result of [`offsets`], sorted.
pub fn partition_rows(group: &DescribeShareGroupOffsetsResponseGroup) -> Vec<PartitionRow> {
    let now_ms = Clock::start().now().wall.0;
    let mut rows = Vec::new();
    for (topic, row) in share_groups::rows(group) {
        let backlog = Backlog::of(row, now_ms);
        rows.push(PartitionRow {
            topic: topic.to_owned(),
            partition: row.partition_index,
            start_offset: Some(row.start_offset).filter(|offset| *offset >= 0),
            lag: backlog.map(|backlog| backlog.lag),
            retrying: backlog.map(|backlog| backlog.retrying),
            pending_dead_letters: backlog.map(|backlog| backlog.pending_dead_letters),
            oldest_age_ms: backlog.and_then(|backlog| backlog.age_ms),
        });
    }
    rows.sort_by(|left, right| (&left.topic, left.partition).cmp(&(&right.topic, right.partition)));
    rows
}

/// Prints the rows as a table, unless there are none.
pub fn print_partitions(rows: &[PartitionRow]) -> Result<(), CliError> {
    if rows.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "START", "LAG", "RETRYING", "PENDING-LETTERS", "OLDEST"]);
    let number = |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
    for row in rows {
        table.row(vec![
            row.topic.clone(),
            row.partition.to_string(),
            number(row.start_offset),
            number(row.lag),
            number(row.retrying),
            number(row.pending_dead_letters),
            row.oldest_age_ms.map_or("-".to_owned(), format_age),
        ]);
    }
    Ok(table.print("  ")?)
}

fn format_age(ms: i64) -> String {
    match ms / 1000 {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ 120..7200 => format!("{}m", seconds / 60),
        seconds @ 7200..172_800 => format!("{}h", seconds / 3600),
        seconds => format!("{}d", seconds / 86_400),
    }
}

fn omitted(group: &str) -> CliError {
    CliError::Failed(format!("the broker's response omits group {group}"))
}

#[cfg(test)]
mod tests {
    use highwater_wire::describe_share_group_offsets::{
        DescribeShareGroupOffsetsResponsePartition as Partition, DescribeShareGroupOffsetsResponseTopic as Topic,
    };

    use super::*;

    #[test]
    fn a_dry_run_fails_only_if_the_reset_skips_a_letter() {
        let partitions = vec![
            Partition { partition_index: 0, first_letter_offset: 5, ..Default::default() },
            Partition { partition_index: 1, ..Default::default() },
        ];
        let topics = vec![Topic { topic_name: "jobs".into(), partitions, ..Default::default() }];
        let group = DescribeShareGroupOffsetsResponseGroup { topics, ..Default::default() };

        for (partition, target, is_allowed) in [(0, 5, true), (0, 6, false), (1, 6, true)] {
            let targets = Targets::from([(("jobs".to_owned(), partition), target)]);
            assert_eq!(check_reset(&group, &targets).is_ok(), is_allowed, "partition {partition} to {target}");
        }
    }
}
